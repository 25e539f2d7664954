//! Tests of the public interface.

mod images;
#[cfg(feature = "fake")]
mod observation;
mod reach;
