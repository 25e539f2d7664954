//! Upgrades guest systems and engines, one machine at a time: workers, managers, the leader.
//!
//! ```text
//!  all ready? ─► mark ─► hold local data ─► drain ─► new system ─► node ready ─► activate ─► tasks run ─► release
//!                                                        └───────────┴─── if one fails ────────┘
//!                                                        the same with the old system; the upgrade stops
//! ```
//!
//! A machine with a mark is the first of the next upgrade. [`change::upgrade`](crate::change::upgrade()) runs one.

mod evacuation;
mod health;
pub(crate) mod node;
mod packages;
pub(crate) mod plan;
mod requests;
pub(crate) mod systems;

pub use self::{
    node::{NodeUpgrade, UpgradedNode},
    requests::RequestCount,
};
