//! Tests of the public interface.

mod images;
mod log;
#[cfg(feature = "fake")]
mod observation;
mod reach;
