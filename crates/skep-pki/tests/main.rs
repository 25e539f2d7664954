//! Tests of the public interface.

mod certificates;
mod issued;
