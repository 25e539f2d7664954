//! Why a node is not ready.

use std::fmt;

use skep_model::{MachineName, MachineState, Role};
use skep_swarm::{LocalNodeState, ManagerRank, NodeRow, NodeState};

use crate::state::survey::{Part, Survey};

/// Why a machine's node is not ready. Its text follows the machine's name.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    Off,
    /// Its engine does not respond, with this error.
    Silent(String),
    /// Its engine is in no swarm.
    Outside,
    Locked,
    /// Its node cannot start, with this error.
    Broken(String),
    /// No machine of the cluster can list the nodes of its swarm.
    NoLeader,
    /// Its node was removed from the swarm.
    Unlisted,
    /// Its engine has not reached the managers since it started.
    Connecting,
    /// The leader lists it in this state.
    Listed(NodeState),
    Unreachable,
    ChangingRole,
}

impl Obstacle {
    /// Judges a machine by a survey; `None` if its node is ready.
    pub fn find(survey: &Survey, machine: &MachineName) -> Option<Self> {
        let local = match survey.part(machine) {
            Some(Part::Known(local)) => local,
            Some(Part::Silent(error)) => return Some(Self::Silent(error.to_string())),
            // A machine that is only a URL is not queried.
            Some(Part::Off(MachineState::Running)) => return Some(Self::Outside),
            Some(Part::Off(_)) | None => return Some(Self::Off),
        };
        let Some(node) = survey.node_of(machine).filter(|_| !local.is_broken()) else {
            let has_list = survey.swarm_of(machine).map(|swarm| swarm.nodes.is_some());
            return Some(match local.state {
                LocalNodeState::Inactive => Self::Outside,
                LocalNodeState::Locked => Self::Locked,
                _ if local.is_broken() => Self::Broken(local.problem()),
                _ if has_list == Some(true) => Self::Unlisted,
                _ if has_list.is_none() && survey.has_leader() => Self::Connecting,
                _ => Self::NoLeader,
            });
        };
        let is_member = node.manager.is_some();
        // A manager's engine only learns the ID of its swarm from the leader.
        let is_cut_off = local.is_manager && local.cluster.is_none();
        let is_unreachable = is_member && (!node.is_reachable_manager() || is_cut_off);
        let has_role = (node.role == Role::Manager) == is_member && local.is_manager == is_member;
        Self::of_listed(local.state, &node.state, is_unreachable)
            .or((!has_role).then_some(Self::ChangingRole))
    }

    /// Judges a machine by its engine's state and its row of `node ls`.
    pub fn of_row(membership: Option<LocalNodeState>, row: &NodeRow) -> Option<Self> {
        let is_unreachable =
            matches!(row.manager, Some(ManagerRank::Unreachable | ManagerRank::Unknown));
        // The status has the error of an engine that has not responded.
        Self::of_listed(membership.unwrap_or(LocalNodeState::Active), &row.state, is_unreachable)
    }

    fn of_listed(own: LocalNodeState, listed: &NodeState, is_unreachable: bool) -> Option<Self> {
        if own != LocalNodeState::Active {
            Some(Self::Connecting)
        } else if *listed != NodeState::Ready {
            Some(Self::Listed(listed.clone()))
        } else {
            is_unreachable.then_some(Self::Unreachable)
        }
    }

    /// Whether it stays until another command removes it.
    pub(super) fn is_lasting(&self) -> bool {
        matches!(self, Self::Off | Self::Outside | Self::Locked | Self::Broken(_) | Self::Unlisted)
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("it is not running"),
            Self::Silent(error) => write!(f, "its engine does not respond: {error}"),
            Self::Outside => f.write_str("it is no longer in a swarm"),
            Self::Locked => f.write_str("it is locked"),
            Self::Broken(error) => write!(f, "its node cannot start: {error}"),
            Self::NoLeader => {
                f.write_str("the state of its node is unknown, because no manager lists the nodes")
            }
            Self::Unlisted => f.write_str("it is missing from the manager's node list"),
            Self::Connecting => f.write_str("its engine has not reached the managers"),
            Self::Listed(state) => write!(f, "its node is {state}"),
            Self::Unreachable => f.write_str("it is unreachable for the other managers"),
            Self::ChangingRole => f.write_str("its role is changing"),
        }
    }
}
