//! The pure functions that decide whether a part of a cluster is healthy.
//!
//! skep's own checks and the [watcher](crate::alerts) on the nodes both call them, so the two cannot disagree.

pub mod constraint;
pub mod crash;
pub mod job;
pub mod limits;
pub mod rollout;
pub mod site;
