//! Interrupted commands, lost records and lost swarms.

pub(crate) mod addresses;
pub(crate) mod diagnosis;
pub(crate) mod gone;
pub(crate) mod nodes;
mod pins;
pub(crate) mod pruned;
pub mod rebuild;
pub(crate) mod swarm;
pub mod unfinished;

pub use self::{
    addresses::read_node_addresses,
    diagnosis::{RecoveryOptions, check_recovered},
    gone::list_gone,
    swarm::Recovery,
};
