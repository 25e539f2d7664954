//! Images on the machines' engines, with or without a registry. [`skep_deploy::images`] describes their transfer.

pub mod registry;

pub use skep_deploy::images::*;
