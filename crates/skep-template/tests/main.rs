//! Tests of the public interface.

mod templates;
mod types;
