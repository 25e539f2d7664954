//! Interrupted commands, lost records and lost swarms.

pub use skep_access::rebuild;
pub use skep_lifecycle::machines::{gone::list_gone, unfinished};
pub use skep_recovery::{
    addresses::read_node_addresses,
    diagnosis::{RecoveryOptions, check_recovered},
    swarm::Recovery,
};
