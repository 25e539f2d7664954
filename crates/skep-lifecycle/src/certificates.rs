//! CA certificates on the machines of a cluster.
//!
//! The desired certificates are recorded before any machine is changed. Then all running machines get them in parallel,
//! and the engines that must read them are restarted in the order of [`restarts`](crate::restarts). A machine that is off is updated
//! when it is started (`machine::catch_up`), or by `up`. New machines have the certificates from the start.

pub mod update;

pub use self::update::{Installed, Removal, find, list, verify};
