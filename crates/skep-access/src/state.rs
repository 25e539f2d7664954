//! The observed state of a cluster's machines and of their swarm.

pub mod first_manager;
pub mod participation;
pub mod problems;
pub mod quorum;
#[doc(hidden)]
pub mod readiness;
pub mod stale_nodes;
pub mod status;
pub mod survey;
