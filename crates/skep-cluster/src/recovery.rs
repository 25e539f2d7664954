//! Interrupted commands, lost records and lost swarms.

pub(crate) mod diagnosis;
pub mod rebuild;
pub(crate) mod swarm;
pub mod unfinished;

pub use self::{
    diagnosis::{RecoveryOptions, check_recovered},
    swarm::Recovery,
};
