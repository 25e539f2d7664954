//! Interrupted commands, lost records and lost swarms.

pub(crate) mod addresses;
pub(crate) mod diagnosis;

mod pins;
pub(crate) mod rejoin;

pub(crate) mod swarm;

pub use skep_access::rebuild;
pub use skep_lifecycle::machines::gone::list_gone;
pub use skep_lifecycle::machines::unfinished;

pub use self::{
    addresses::read_node_addresses,
    diagnosis::{RecoveryOptions, check_recovered},
    swarm::Recovery,
};
