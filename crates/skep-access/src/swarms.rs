//! The swarms of a cluster's machines, and why none of them is joined.

use std::{collections::BTreeSet, fmt};

use skep_model::MachineName;
use skep_swarm::{Node, Quorum};

/// A swarm that machines of the cluster are in.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ObservedSwarm {
    /// Its ID, if a manager with a quorum has responded.
    pub id: Option<String>,
    pub machines: Vec<MachineName>,
    /// The machines that report to be managers.
    pub managers: Vec<MachineName>,
    /// Its nodes as a manager lists them; `None` if no manager with a quorum has responded.
    pub nodes: Option<Vec<Node>>,
    /// The number of its managers, as far as its machines know.
    pub known_managers: usize,
    /// The addresses at which its machines reach its managers, without ports.
    pub manager_hosts: BTreeSet<String>,
}

impl ObservedSwarm {
    /// Returns the number of its managers, and how many of them respond as such.
    pub fn quorum(&self) -> Quorum {
        Quorum { members: self.known_managers, reachable: self.managers.len() }
    }

    /// Returns whether no manager has responded, although all are at addresses of the cluster's own
    /// machines. Their machines are then off, or were deleted with their disks.
    pub(crate) fn lacks_its_managers(&self, own_addresses: &BTreeSet<String>) -> bool {
        self.managers.is_empty() && self.has_own_managers(own_addresses)
    }

    /// Returns whether all of its managers are at addresses of the cluster's own machines.
    pub fn has_own_managers(&self, own_addresses: &BTreeSet<String>) -> bool {
        self.manager_hosts.is_subset(own_addresses)
    }
}

/// Why no swarm is joined or initialized.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SwarmConflict {
    /// These are managers of different swarms, each with its swarm's ID.
    Several(Vec<(MachineName, String)>),
    /// These need the swarm's unlock key.
    Locked(Vec<MachineName>),
    /// These existed before and cannot be queried.
    Unasked(Vec<MachineName>),
    /// These are nodes of a swarm whose managers are on none of the machines.
    ManagersAway(Vec<MachineName>),
    /// The existing managers have no quorum.
    NoQuorum {
        quorum: Quorum,
        /// Those that could restore it, given the swarm's unlock key.
        locked: Vec<MachineName>,
    },
    /// None of the machines that should be managers has started.
    NoManager,
}

impl fmt::Display for SwarmConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SwarmConflict::Several(managers) => {
                let each = managers.iter().map(|(name, id)| format!("{name} is a manager of {id}"));
                let each = each.collect::<Vec<_>>().join(", ");
                write!(f, "the machines are in several swarms: {each}")
            }
            SwarmConflict::Locked(machines) => {
                write!(f, "the swarm is locked: {} waiting for the unlock key", is_are(machines))
            }
            SwarmConflict::Unasked(machines) => {
                write!(
                    f,
                    "{} may have the swarm's state, but cannot be queried",
                    format_names(machines)
                )
            }
            SwarmConflict::ManagersAway(machines) => {
                write!(f, "{} in a swarm whose managers do not respond", is_are(machines))
            }
            SwarmConflict::NoQuorum { quorum, .. } => {
                let missing = if quorum.is_there() { "no leader yet: " } else { "" };
                write!(f, "{missing}{quorum}")
            }
            SwarmConflict::NoManager => f.write_str("no manager started"),
        }
    }
}

/// `worker1 is`, `worker1, worker2 are`
pub fn is_are(names: &[MachineName]) -> String {
    format!("{} {}", format_names(names), if names.len() == 1 { "is" } else { "are" })
}

/// `manager1, worker1`
pub fn format_names(names: &[MachineName]) -> String {
    names.iter().map(MachineName::as_str).collect::<Vec<_>>().join(", ")
}

/// Earlier name of [`ObservedSwarm`].
#[doc(hidden)]
#[deprecated(note = "use `ObservedSwarm`")]
pub type Found = ObservedSwarm;

/// Earlier name of [`SwarmConflict`].
#[doc(hidden)]
#[deprecated(note = "use `SwarmConflict`")]
pub use self::SwarmConflict as Doubt;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubts_are_sentences_for_one_and_several_machines() {
        let text = |doubt: fn(Vec<MachineName>) -> SwarmConflict, names: &[&str]| {
            doubt(names.iter().map(|name| name.parse().unwrap()).collect()).to_string()
        };
        let one: &[&str] = &["m0"];
        let two: &[&str] = &["m0", "m1"];
        let unasked = "may have the swarm's state, but cannot be queried";
        assert_eq!(text(SwarmConflict::Unasked, one), format!("m0 {unasked}"));
        assert_eq!(text(SwarmConflict::Unasked, two), format!("m0, m1 {unasked}"));
        let locked = "the swarm is locked:";
        assert_eq!(
            text(SwarmConflict::Locked, one),
            format!("{locked} m0 is waiting for the unlock key")
        );
        assert_eq!(
            text(SwarmConflict::Locked, two),
            format!("{locked} m0, m1 are waiting for the unlock key")
        );
        let away = "in a swarm whose managers do not respond";
        assert_eq!(text(SwarmConflict::ManagersAway, one), format!("m0 is {away}"));
        assert_eq!(text(SwarmConflict::ManagersAway, two), format!("m0, m1 are {away}"));
    }
}
