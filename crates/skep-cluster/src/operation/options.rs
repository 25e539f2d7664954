//! The larger arguments of operations.

use std::sync::Arc;

use skep_access::state::survey::Survey;
use skep_model::{MachineName, Role};
use skep_spec::ClusterSpec;
use skep_swarm::{Availability, NodeAddress};

use super::step::Step;

/// The machines of a cluster that become one swarm.
#[derive(Debug, Clone)]
pub struct Assembly {
    pub(crate) spec: ClusterSpec,
    /// The states of the engines when this was planned.
    pub(crate) survey: Arc<Survey>,
    /// All machines that the cluster will have.
    pub(crate) machines: Vec<MachineName>,
    /// The planned changes of machines.
    pub(crate) steps: Vec<Step>,
    /// Whether the store has nothing of the cluster.
    pub(crate) is_new: bool,
}

/// How machines join a swarm. An address that is not set is the machine's.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct JoinRequest {
    pub role: Role,
    pub availability: Availability,
    pub advertise: Option<NodeAddress>,
    pub data_path: Option<NodeAddress>,
    pub listen: Option<NodeAddress>,
}

impl JoinRequest {
    /// Creates the request for active nodes with their machines' addresses.
    pub fn new(role: Role) -> Self {
        let availability = Availability::Active;
        Self { role, availability, advertise: None, data_path: None, listen: None }
    }
}
