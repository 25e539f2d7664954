//! Tests of the public interface.

mod images;
mod reach;
