//! Evaluates the effect of a change on the managers' quorum. Pure functions.
//!
//! Managers decide by majority. Of `n` managers, `n/2 + 1` must respond, so `(n-1)/2` can fail. An
//! even number tolerates no more failures than the next lower odd one, and two managers tolerate
//! none, with twice the risk of a failure.

use std::{collections::BTreeSet, fmt};

use crate::node::{Node, NodeId, NodeState};

/// More managers slow down every change and add little safety.
pub(crate) const MOST_MANAGERS: usize = 7;

/// The number of `managers` that a quorum needs.
pub const fn needed(managers: usize) -> usize {
    managers / 2 + 1
}

/// The number of `managers` that can fail without losing the quorum.
pub(crate) const fn fault_tolerance(managers: usize) -> usize {
    managers.saturating_sub(1) / 2
}

/// A planned change of some nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Change {
    Promote,
    Demote,
    /// Remove them from the swarm. Managers are demoted first.
    Remove,
    /// Stop their machines. They remain members and may return.
    Stop,
    /// Let them leave. A manager that leaves still counts as a member, but never returns.
    Leave,
}

impl fmt::Display for Change {
    /// The gerund, for messages: `stopping`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Change::Promote => "promoting",
            Change::Demote => "demoting",
            Change::Remove => "removing",
            Change::Stop => "stopping",
            Change::Leave => "leaving with",
        })
    }
}

/// The assessment of a change. Texts are lower-case fragments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Judgement {
    /// The change is safe.
    Fine,
    Warn {
        text: String,
    },
    /// The change needs `--force`, or is impossible.
    Refuse {
        /// The consequence and the fix.
        text: String,
        /// Whether `--force` helps. If not, the engine rejects the change, too.
        force_helps: bool,
    },
}

/// The number of managers, and of reachable ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quorum {
    /// Members of the Raft group.
    pub members: usize,
    /// Reachable members.
    pub reachable: usize,
}

impl Quorum {
    /// Counts the managers in a node list.
    pub fn of(nodes: &[Node]) -> Self {
        Self {
            members: nodes.iter().filter(|node| node.manager.is_some()).count(),
            reachable: nodes.iter().filter(|node| node.is_reachable_manager()).count(),
        }
    }

    /// Whether the reachable managers are a quorum.
    pub fn is_there(self) -> bool {
        self.reachable >= needed(self.members)
    }

    /// The number of reachable managers that can fail without losing the quorum.
    pub fn spare(self) -> usize {
        self.reachable.saturating_sub(needed(self.members))
    }

    /// `1 of 3 managers reachable (2 needed)`, for sentences.
    fn shown(self) -> String {
        format!("{} ({} needed)", self.counted(), needed(self.members))
    }

    /// `1 of 3 managers reachable`
    fn counted(self) -> String {
        let Quorum { members, reachable } = self;
        let s = if members == 1 { "" } else { "s" };
        format!("{reachable} of {members} manager{s} reachable")
    }
}

impl fmt::Display for Quorum {
    /// `quorum lost: 1 of 3 managers reachable, 2 needed`; without the prefix if there is a quorum.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lost = if self.is_there() { "" } else { "quorum lost: " };
        write!(f, "{lost}{}, {} needed", self.counted(), needed(self.members))
    }
}

/// Assesses a change to the nodes in `targets`, given all nodes from a manager's list. Ignores
/// targets that the change does not affect, for example a worker in a demotion.
pub fn judge(nodes: &[Node], change: Change, targets: &[NodeId]) -> Judgement {
    let targets: BTreeSet<&NodeId> = targets.iter().collect();
    let targets: Vec<&Node> = nodes.iter().filter(|node| targets.contains(&node.id)).collect();
    let before = Quorum::of(nodes);
    match change {
        Change::Promote => judge_promotion(before, &targets),
        Change::Demote | Change::Remove | Change::Stop | Change::Leave => {
            let managers: Vec<&Node> =
                targets.into_iter().filter(|node| node.manager.is_some()).collect();
            if managers.is_empty() {
                return Judgement::Fine;
            }
            judge_loss(before, change, &managers)
        }
    }
}

fn judge_promotion(before: Quorum, targets: &[&Node]) -> Judgement {
    let new: Vec<&Node> = targets.iter().copied().filter(|node| node.manager.is_none()).collect();
    if new.is_empty() {
        return Judgement::Fine;
    }
    if !before.is_there() {
        return no_quorum(before, Change::Promote, &new);
    }
    let down: Vec<&Node> =
        new.iter().copied().filter(|node| node.state != NodeState::Ready).collect();
    if !down.is_empty() {
        return Judgement::Warn {
            text: format!(
                "{} must be ready first: only a responding node can become a manager",
                format_names(&down)
            ),
        };
    }
    warn_if_some(advice(before.members + new.len()))
}

fn judge_loss(before: Quorum, change: Change, managers: &[&Node]) -> Judgement {
    let lost = managers.len();
    let lost_reachable = managers.iter().filter(|node| node.is_reachable_manager()).count();
    let who = format_names(managers);
    let stay_members = matches!(change, Change::Stop | Change::Leave);
    let after = Quorum {
        members: if stay_members { before.members } else { before.members - lost },
        reachable: before.reachable - lost_reachable,
    };
    if lost == before.members {
        return last_managers(change, &who);
    }
    if !before.is_there() {
        // Without a quorum, stopping more managers has no further effect.
        return if stay_members { Judgement::Fine } else { no_quorum(before, change, managers) };
    }
    if !after.is_there() {
        let text = match change {
            Change::Stop => format!(
                "stopping {who} leaves {}: running tasks continue, but the swarm cannot be changed \
                 until enough managers return; start or promote others first, or use --force",
                after.shown()
            ),
            Change::Leave => format!(
                "removing {who} from the swarm leaves {}: running tasks continue, but the swarm \
                 can no longer be changed; demote it first, or use --force",
                after.shown()
            ),
            // The engine rejects this, with or without force.
            Change::Promote | Change::Demote | Change::Remove => format!(
                "{change} {who} leaves {}: the swarm could no longer be changed; start or promote \
                 others first",
                after.shown()
            ),
        };
        return Judgement::Refuse { text, force_helps: stay_members };
    }
    if change == Change::Leave {
        return Judgement::Warn {
            text: format!(
                "{who} leaves without being demoted and still counts as a lost manager: {}; demote \
                 it first",
                after.shown()
            ),
        };
    }
    if change == Change::Stop {
        let spare = after.reachable - needed(after.members);
        return warn_if_some((spare == 0).then(|| {
            format!(
                "{change} {who} leaves {}: if another one fails, the swarm cannot be changed",
                after.shown()
            )
        }));
    }
    warn_if_some(advice(after.members))
}

fn last_managers(change: Change, who: &str) -> Judgement {
    let (text, force_helps) = match change {
        Change::Stop => (
            format!(
                "stopping {who} stops all managers: running tasks continue, but the swarm cannot \
                 be changed until a manager returns; promote another node first, or use --force"
            ),
            true,
        ),
        Change::Leave => (
            format!(
                "{who} is the last manager: without it the swarm with its services, networks, \
                 configs and secrets is lost; promote another node first, or use --force"
            ),
            true,
        ),
        Change::Promote | Change::Demote | Change::Remove => {
            (format!("{change} {who} leaves no manager; promote another node first"), false)
        }
    };
    Judgement::Refuse { text, force_helps }
}

fn no_quorum(before: Quorum, change: Change, targets: &[&Node]) -> Judgement {
    Judgement::Refuse {
        text: format!(
            "{change} {} needs a quorum of managers: {}; start the missing ones first",
            format_names(targets),
            before.shown()
        ),
        force_helps: false,
    }
}

/// A recommendation for a number of managers, if there is one.
pub fn advice(managers: usize) -> Option<String> {
    let lost = fault_tolerance(managers);
    match managers {
        0 => Some("a swarm needs at least one manager".to_owned()),
        2 => {
            Some("with 2 managers, the loss of either one breaks the quorum: use 1 or 3".to_owned())
        }
        _ if managers > MOST_MANAGERS => Some(format!(
            "{managers} managers slow down every change: use up to {MOST_MANAGERS}, and workers \
             for the rest"
        )),
        _ if managers.is_multiple_of(2) => Some(format!(
            "{managers} managers tolerate the loss of {lost}, as do {}: use {} or {}",
            managers - 1,
            managers - 1,
            managers + 1
        )),
        _ => None,
    }
}

fn warn_if_some(text: Option<String>) -> Judgement {
    text.map_or(Judgement::Fine, |text| Judgement::Warn { text })
}

fn format_names(nodes: &[&Node]) -> String {
    let names: Vec<&str> = nodes.iter().map(|node| node.called()).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests;
