//! Tests of the public interface.

mod making;
mod probe;
#[cfg(feature = "stacks")]
mod stacks;
mod watching;
