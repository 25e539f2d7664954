//! Upgrades guest systems and engines, one machine at a time: workers, managers, the leader.
//!
//! ```text
//!  all ready? ─► mark ─► hold local data ─► drain ─► new system ─► node ready ─► activate ─► tasks run ─► release
//!                                                        └─────┬─────┘            └─────┬─────┘
//!                       if one fails, the old system returns ───┘   the new engine stays ┘
//! ```
//!
//! After a failure the upgrade stops. A manager keeps a newer major version that may have written its state.
//! A machine with a mark is the first of the next upgrade. `skep_cluster::change::upgrade` runs one.

mod evacuation;
mod health;
mod image_store;
pub(crate) mod node;
mod packages;
pub mod plan;
mod requests;
pub mod systems;

pub use self::{
    node::{Attempt, NodeUpgrade, UpgradedNode},
    requests::RequestCount,
};
