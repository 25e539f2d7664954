//! Tests of the public interface.

mod build;
mod image_store;
mod template;
