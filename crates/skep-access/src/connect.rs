//! Connections to machines, their engines, and a manager of their swarm.

pub mod answers;
mod chosen_engines;
pub mod demotion;
mod diagnosis;
pub mod engines;
pub mod environment;
pub mod find;
pub mod forward;
mod hostnames;
#[doc(hidden)]
pub mod hosts;
pub(crate) mod identity;
pub mod nodes;
#[doc(hidden)]
pub mod observation;
pub mod published;
pub mod reach;
pub mod urls;
