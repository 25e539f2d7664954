//! Protects swarms from commands that remove, stop or restart managers or their engines.
//!
//! First, all engines are queried. Then `judge` decides from their answers, and from the record of
//! machines that are off. It is a pure function, and errs on the side of the swarm: a manager whose
//! swarm cannot be queried counts as needed.
//!
//! ```text
//!  a promotion or demotion of one of them ───────────────────────────► waited for; refused if it does not end
//!  no manager among them, or only former ones ───────────────────────► allowed
//!  a swarm that cannot be queried (off, silent, locked, no quorum) ──► refused, with what to do first;
//!                                                                      a restart is allowed
//!  the last manager, or one that the quorum needs ───────────────────► refused, with the consequences
//!  a restart of managers that are all reachable ─────────────────────► allowed, one by one
//! ```
//!
//! With `--force`, [`guard`] only warns of what it would refuse.

mod decision;
pub mod membership;
mod node_lookup;
mod roles;
mod tasks;
mod unreachable;

use std::collections::{BTreeMap, BTreeSet};

use skep_access::{
    Cluster, ClusterError, ClusterRecord, MachineRecord,
    state::survey::{self, Part, Survey},
    swarms::format_names,
};
use skep_context::Context;
use skep_machine::System;
use skep_model::{Advice, Events, MachineName, Reason};
use skep_swarm::{
    Change, Judgement, Node, NodeId, Quorum,
    quorum::{judge as judge_change, needed},
};

pub use self::decision::{GuardDecision, Loss};
use self::{decision::SWARM_GONE, node_lookup::worst_case};
pub(crate) use self::{
    node_lookup::{MachineMembership, corrected_nodes, membership_of},
    roles::survey_after_role_changes,
};

#[doc(hidden)]
#[deprecated(note = "use `GuardDecision`")]
pub type Verdict = GuardDecision;

/// Machines that the guard has cleared, and the answers of the engines.
#[derive(Debug, Default)]
pub struct GuardApproval {
    pub survey: Survey,
    pub machines: Vec<MachineName>,
    /// Whether the caller knows the effects on services.
    pub effects_are_known: bool,
    pub is_forced: bool,
}

impl GuardApproval {
    /// The nodes of the machines that a manager lists.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.machines
            .iter()
            .filter_map(|name| Some(self.survey.node_of(name)?.id.clone()))
            .collect()
    }

    /// Whether a manager is among the machines.
    pub fn takes_managers(&self, record: &ClusterRecord) -> bool {
        let is_manager =
            |machine: &MachineRecord| match membership_of(record, &self.survey, machine) {
                MachineMembership::Free => false,
                MachineMembership::Unasked => true,
                MachineMembership::Listed(place, ids) => {
                    let nodes = self.survey.swarms[place].nodes.iter().flatten();
                    nodes.filter(|node| ids.contains(&node.id)).any(|node| node.manager.is_some())
                }
            };
        self.machines.iter().filter_map(|name| record.machine(name.as_str())).any(is_manager)
    }
}

/// Checks whether machines may be removed, stopped or restarted. Refuses this if their swarm would
/// lose its quorum, or be lost. Changes nothing. With `force`, a refusal is only a warning.
///
/// # Errors
/// [`ClusterError::Guarded`], with the consequences and an alternative; [`ClusterError::Request`] for
/// the machine with the cluster's registry;
/// [`ClusterError::NoMachine`]; [`ClusterError::Machine`] if the driver cannot list running
/// machines, unless forced; [`ClusterError::Cancelled`].
pub async fn guard(
    cluster: &Cluster,
    names: &[MachineName],
    loss: Loss,
    force: bool,
    context: Context<'_>,
) -> Result<GuardApproval, ClusterError> {
    let Context { events, cancel, .. } = context;
    let machines = cluster.machine_names(names)?;
    if loss == Loss::Remove && !force {
        keep_registry(cluster.record(), &machines)?;
    }
    let (survey, changing) = match survey_after_role_changes(cluster, &machines, cancel).await {
        Ok(found) => found,
        Err(error) if force && !error.is_cancelled() => Default::default(),
        Err(error) => return Err(error),
    };
    let decision = assess_loss(cluster.record(), &survey, loss, &machines);
    refuse_role_changes(&changing).and(decision).enforce(force, events)?;
    Ok(GuardApproval { survey, machines, effects_are_known: false, is_forced: force })
}

/// As [`guard`], for machines that leave their swarm without being demoted. Without a quorum there is no list to judge
/// by; the engine of a manager then refuses by itself.
///
/// # Errors
/// [`ClusterError::Guarded`] unless forced; [`ClusterError::NoMachine`]; as [`survey::survey`].
pub async fn guard_leaving(
    cluster: &Cluster,
    names: &[MachineName],
    force: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (survey, changing) = survey_after_role_changes(cluster, names, context.cancel).await?;
    guard_leaving_with(cluster, &survey, &changing, names, force, context.events)
}

/// As [`guard_leaving`], with a survey and the machines whose roles are still changing.
fn guard_leaving_with(
    cluster: &Cluster,
    survey: &Survey,
    changing: &[MachineName],
    names: &[MachineName],
    force: bool,
    events: &Events,
) -> Result<(), ClusterError> {
    refuse_role_changes(changing).enforce(force, events)?;
    let nodes = names.iter().filter_map(|name| survey.local(name)?.node.clone());
    let judgements = judge_nodes(cluster.record(), survey, Change::Leave, &Vec::from_iter(nodes));
    judgements.into_iter().try_for_each(|one| enforce(one, force, events))
}

/// Refuses demotions that leave no quorum of managers whose machines respond. A manager lists a frozen one as reachable
/// for some seconds.
pub async fn guard_demotion(
    cluster: &Cluster,
    targets: &[NodeId],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let survey = survey::survey(cluster, context.cancel).await?;
    let judgements = judge_nodes(cluster.record(), &survey, Change::Demote, targets).into_iter();
    let mut refusals = judgements.filter(|one| matches!(one, Judgement::Refuse { .. }));
    refusals.try_for_each(|one| enforce(one, false, context.events))
}

/// Judges a change of nodes in each swarm, because machines may be in different ones.
fn judge_nodes(
    record: &ClusterRecord,
    survey: &Survey,
    change: Change,
    targets: &[NodeId],
) -> Vec<Judgement> {
    let judge = |place| judge_change(&worst_case(record, survey, place, targets), change, targets);
    (0..survey.swarms.len()).map(judge).collect()
}

/// Reports a judgement about the quorum: as a warning, or as a refusal.
///
/// # Errors
/// [`ClusterError::Guarded`] for a refusal that is not forced, or cannot be.
pub fn enforce(judgement: Judgement, force: bool, events: &Events) -> Result<(), ClusterError> {
    let (decision, force_helps) = match judgement {
        Judgement::Fine => return Ok(()),
        Judgement::Warn { text } => (GuardDecision::Warn(text.into()), true),
        Judgement::Refuse { text, force_helps } => (GuardDecision::refuse(text, ""), force_helps),
    };
    decision.enforce(force && force_helps, events)
}

fn refuse_role_changes(changing: &[MachineName]) -> GuardDecision {
    if changing.is_empty() {
        return GuardDecision::Fine;
    }
    GuardDecision::refuse(
        format!(
            "the role of {} is still changing, so the quorum may depend on it",
            format_names(changing)
        ),
        Advice::First(vec!["wait for the change to complete".into()]),
    )
}

/// Returns an error if a registry's machine would be removed, but not the whole cluster.
pub fn keep_registry(record: &ClusterRecord, going: &[MachineName]) -> Result<(), ClusterError> {
    let stays = record.machines.iter().any(|machine| !going.contains(&machine.name));
    match &record.registry {
        Some(own) if stays && going.contains(&own.machine) => {
            let text = format!("the cluster's registry is on {}, with its images", own.machine);
            Err(ClusterError::Request { reason: Reason::new(text, Advice::RemoveRegistry) })
        }
        _ => Ok(()),
    }
}

/// Decides whether machines may be removed, stopped or restarted, from the answers of the engines.
pub(crate) fn assess_loss(
    record: &ClusterRecord,
    survey: &Survey,
    loss: Loss,
    targets: &[MachineName],
) -> GuardDecision {
    let mut listed: BTreeMap<usize, Vec<NodeId>> = BTreeMap::new();
    let mut unasked = Vec::new();
    for machine in targets.iter().filter_map(|name| record.machine(name.as_str())) {
        // Stopping or restarting a machine that is already off costs nothing.
        if loss != Loss::Remove && matches!(survey.part(&machine.name), Some(Part::Off(_))) {
            continue;
        }
        // An adopted host is released with its engine, which remains a node.
        if loss == Loss::Remove && machine.system() == System::Found {
            continue;
        }
        match membership_of(record, survey, machine) {
            MachineMembership::Free => {}
            MachineMembership::Listed(place, ids) => listed.entry(place).or_default().extend(ids),
            MachineMembership::Unasked => unasked.push(machine.name.clone()),
        }
    }
    let is_everything = record.machines.iter().all(|machine| targets.contains(&machine.name));
    let mut verdict = GuardDecision::Fine;
    for (place, ids) in listed {
        let nodes = worst_case(record, survey, place, &ids);
        let mut managers = survey.swarms[place].managers.iter();
        let locks = managers.any(|name| survey.local(name).is_some_and(|local| local.auto_lock));
        verdict = verdict.and(match loss {
            Loss::Remove => judge_removal(&nodes, &ids, is_everything, &record.name),
            Loss::Stop => judge_stop(&nodes, &ids),
            Loss::Restart => judge_restart(&nodes, &ids, locks),
        });
    }
    // Without a quorum, a restart does no harm, and may help.
    if !unasked.is_empty() && loss != Loss::Restart {
        verdict = verdict.and(unreachable::refuse(record, survey, loss, &unasked, targets));
    }
    verdict
}

/// The managers among the targets, and the numbers of all managers.
struct Managers<'a> {
    targets: Vec<&'a Node>,
    members: usize,
    reachable: usize,
}

impl<'a> Managers<'a> {
    fn of(nodes: &'a [Node], targets: &[NodeId]) -> Self {
        let ids: BTreeSet<&NodeId> = targets.iter().collect();
        let managers = || nodes.iter().filter(|node| node.manager.is_some());
        Self {
            targets: managers().filter(|node| ids.contains(&node.id)).collect(),
            members: managers().count(),
            reachable: managers().filter(|node| node.is_reachable_manager()).count(),
        }
    }

    fn lost(&self) -> usize {
        self.targets.iter().filter(|node| node.is_reachable_manager()).count()
    }

    fn names(&self) -> String {
        self.targets.iter().map(|node| node.called()).collect::<Vec<_>>().join(", ")
    }

    /// `leaves 1 of 3 managers reachable (2 needed)`
    fn leaves(&self, reachable: usize) -> String {
        let s = if self.members == 1 { "" } else { "s" };
        format!(
            "leaves {reachable} of {} manager{s} reachable ({} needed)",
            self.members,
            needed(self.members)
        )
    }
}

fn judge_removal(
    nodes: &[Node],
    targets: &[NodeId],
    is_everything: bool,
    cluster: &skep_model::ClusterName,
) -> GuardDecision {
    let managers = Managers::of(nodes, targets);
    let judgement = judge_change(nodes, Change::Remove, targets);
    let who = managers.names();
    match judgement {
        Judgement::Fine => GuardDecision::Fine,
        Judgement::Warn { text } => GuardDecision::Warn(text.into()),
        Judgement::Refuse { .. } if managers.targets.len() == managers.members => {
            let (last, them) = match managers.members {
                1 => ("is the last manager", "it"),
                _ => ("are the last managers", "them"),
            };
            let fix = match is_everything {
                true => Advice::RemoveCluster(cluster.clone()),
                false => Advice::Promote,
            };
            GuardDecision::refuse(format!("{who} {last}: without {them} {SWARM_GONE}"), fix)
        }
        Judgement::Refuse { .. } => {
            // Without a quorum, managers cannot be demoted, so removed ones still count.
            let left = managers.reachable - managers.lost();
            let had = managers.reachable >= needed(managers.members);
            let then = if had { "could no longer" } else { "cannot" };
            GuardDecision::refuse(
                format!(
                    "removing {who} {}: running tasks continue, but the swarm {then} be changed",
                    managers.leaves(left)
                ),
                match (format_unreachable(nodes).as_str(), had) {
                    ("", _) => "promote others first, or use --force".to_owned(),
                    (missing, true) => {
                        format!("start {missing} or promote others first, or use --force")
                    }
                    (missing, false) => format!("start {missing} first, or use --force"),
                },
            )
        }
    }
}

fn judge_stop(nodes: &[Node], targets: &[NodeId]) -> GuardDecision {
    const FIX: &str = "start or promote others first, or use --force";
    let managers = Managers::of(nodes, targets);
    if managers.lost() > 0 && managers.reachable < needed(managers.members) {
        let lost = Quorum { members: managers.members, reachable: managers.reachable };
        return GuardDecision::refuse(format!("stopping {}: {lost}", managers.names()), FIX);
    }
    match judge_change(nodes, Change::Stop, targets) {
        Judgement::Fine => GuardDecision::Fine,
        Judgement::Warn { text } => GuardDecision::Warn(text.into()),
        // The last clause of the text is the advice.
        Judgement::Refuse { text, .. } => match text.rsplit_once("; ") {
            Some((reason, fix)) => GuardDecision::refuse(reason, fix.to_owned()),
            None => GuardDecision::refuse(text, FIX),
        },
    }
}

/// Managers restart one by one, so only one is unavailable at a time, unless they return locked.
fn judge_restart(nodes: &[Node], targets: &[NodeId], locks: bool) -> GuardDecision {
    let managers = Managers::of(nodes, targets);
    let Managers { members, reachable, .. } = managers;
    let lost = if locks { managers.lost() } else { managers.lost().min(1) };
    if lost == 0 || reachable < needed(members) {
        return GuardDecision::Fine;
    }
    let who = managers.names();
    let left = reachable - lost;
    let has_quorum = left >= needed(members);
    let locked = |text: String| Reason::new(text, Advice::NoteUnlockKey);
    match (locks, has_quorum) {
        (false, true) => GuardDecision::Fine,
        (true, true) => GuardDecision::Warn(locked(format!(
            "the swarm locks its managers: unlock {who} after the restart"
        ))),
        // A single manager has no other way to restart.
        (true, false) if members == 1 => GuardDecision::Warn(locked(
            "the swarm locks its managers: the swarm cannot be changed after the restart until \
             they are unlocked"
                .to_owned(),
        )),
        (true, false) => GuardDecision::refuse(
            locked(format!(
                "the swarm locks its managers, and restarting {who} {}: the swarm cannot be \
                 changed until they are unlocked",
                managers.leaves(left)
            )),
            "restart and unlock them one by one, or use --force",
        ),
        (false, false) if reachable == members => {
            let restart = match managers.targets.len() {
                1 => "restarts",
                _ => "restart, one after the other",
            };
            GuardDecision::Warn(
                format!(
                    "the swarm cannot be changed while {who} {restart}; tasks on other nodes keep \
                     running"
                )
                .into(),
            )
        }
        (false, false) => GuardDecision::refuse(
            format!(
                "restarting {who} {}: if it does not return, the swarm can no longer be changed",
                managers.leaves(left)
            ),
            format!(
                "start or remove the missing {} first, or use --force",
                format_unreachable(nodes)
            ),
        ),
    }
}

fn format_unreachable(nodes: &[Node]) -> String {
    let missing = nodes
        .iter()
        .filter(|node| node.manager.is_some() && !node.is_reachable_manager())
        .map(Node::called);
    missing.collect::<Vec<_>>().join(", ")
}

/// Whether the managers in a list of nodes have a quorum.
pub(crate) fn has_quorum(nodes: &[Node]) -> bool {
    let managers = Managers::of(nodes, &[]);
    managers.reachable >= needed(managers.members)
}

/// Earlier name of [`GuardApproval`].
#[doc(hidden)]
#[deprecated(note = "use `GuardApproval`")]
pub type Cleared = GuardApproval;

#[cfg(test)]
mod tests;
