//! CA certificates on the machines of a cluster. [`skep_lifecycle::certificates`] describes the order of a change.

pub use skep_access::certificates::{lifetimes, trust};
pub use skep_lifecycle::certificates::{Installed, Removal, find, list, verify};

pub use crate::change::direct::{install_certificates as install, remove_certificates as remove};
