//! Machines leave their swarm before they are removed, so that its list keeps no stale nodes: tasks
//! move to other nodes, managers are demoted, each machine leaves, and a remaining manager removes
//! its node.
//!
//! Managers leave one by one, unreachable ones first, and each is judged on the list that the
//! previous one left. If no manager of a swarm remains, its machines do not leave it.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use skep_access::{Cluster, ClusterError, MachineFailure, MachineRecord, state::stale_nodes};
use skep_context::{Context, scaled};
use skep_engine::Engine;
use skep_machine::System;
use skep_model::{Advice, MachineName, MachineState, Reason};
use skep_service::{Services, api::Id, drain::DrainOutcome};
use skep_swarm::{
    Cause, Change, Judgement, Node, NodeId, NodeState, NodeUpdate, Swarm, quorum::judge,
};

use crate::guard::{GuardApproval, MachineMembership, corrected_nodes, has_quorum, membership_of};

/// Timeout for moving tasks to other nodes. The swarm replaces the remaining ones when it loses their node.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the other steps of leaving: the user wants the machine gone.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);

/// A machine that leaves, with its current and stale nodes in the swarm's list.
struct LeavingMachine<'a> {
    machine: &'a MachineRecord,
    entries: Vec<NodeId>,
}

/// The result of leaving swarms.
#[derive(Debug, Default)]
pub(super) struct LeaveOutcome {
    /// Managers that must not be removed, because their loss would endanger the swarm's quorum.
    pub(super) kept: Vec<MachineFailure>,
    /// Machines whose nodes remain in the list of a swarm that machines of the cluster manage.
    pub(super) listed: Vec<MachineName>,
}

pub(super) async fn leave_swarms(
    cluster: &Cluster,
    cleared: &GuardApproval,
    states: &BTreeMap<MachineName, MachineState>,
    force: bool,
    context: Context<'_>,
) -> LeaveOutcome {
    let record = cluster.record();
    let mut listed: BTreeMap<usize, Vec<LeavingMachine<'_>>> = BTreeMap::new();
    let mut alone = Vec::new();
    let is_everything = cleared.machines.len() == record.machines.len();
    let is_own = |machine: &MachineRecord| {
        let swarm = cleared.survey.swarm_of(&machine.name);
        swarm.is_some_and(|swarm| swarm.has_own_managers(&record.addresses()))
    };
    let goes_too = |machine: &MachineRecord| is_everything && is_own(machine);
    for machine in cleared.machines.iter().filter_map(|name| record.machine(name.as_str())) {
        match membership_of(record, &cleared.survey, machine) {
            MachineMembership::Listed(place, entries) => {
                listed.entry(place).or_default().push(LeavingMachine { machine, entries });
            }
            // A swarm that is removed as a whole needs no cleanup.
            MachineMembership::Free if goes_too(machine) => {}
            MachineMembership::Free => alone.push(machine),
            MachineMembership::Unasked => {}
        }
    }
    let mut left = LeaveOutcome::default();
    let ended = join_all(alone.iter().map(|one| leave_alone(cleared, one, force, context))).await;
    for (machine, ended) in alone.into_iter().zip(ended) {
        match ended {
            Ok(()) => left.listed.extend(is_own(machine).then(|| machine.name.clone())),
            Err(failure) => left.kept.push(failure),
        }
    }
    for (place, leaving) in listed {
        let swarm = &cleared.survey.swarms[place];
        // The machine may have been stopped since the survey.
        let stays = |name: &&MachineName| {
            !cleared.machines.contains(name)
                && states.get(*name).is_none_or(|state| *state == MachineState::Running)
        };
        let speaker = swarm.managers.iter().filter(stays);
        let mut speaker = speaker.filter_map(|name| cleared.survey.engine(name));
        let can_decide = has_quorum(&corrected_nodes(record, &cleared.survey, place));
        let Some(engine) = speaker.next().filter(|_| can_decide) else {
            let others = swarm.nodes.iter().flatten().any(|node| {
                node.is_reachable_manager()
                    && !leaving.iter().any(|one| one.entries.contains(&node.id))
            });
            // Its other managers are outside this cluster, or have no quorum and cannot demote a manager.
            for one in leaving {
                let local = cleared.survey.local(&one.machine.name);
                let is_manager = local.is_none_or(|local| local.is_manager);
                let by_itself = if can_decide { others } else { !is_manager };
                if by_itself && !goes_too(one.machine) {
                    left.kept.extend(leave_alone(cleared, one.machine, force, context).await.err());
                }
            }
            continue;
        };
        let departure = Departure { cluster, cleared, place, engine, force, context };
        let LeaveOutcome { kept, listed } = departure.leave(leaving).await;
        left.kept.extend(kept);
        left.listed.extend(listed);
    }
    left
}

/// A swarm that machines leave, with the engine of a manager that remains.
struct Departure<'a> {
    cluster: &'a Cluster,
    cleared: &'a GuardApproval,
    place: usize,
    engine: &'a Engine,
    force: bool,
    context: Context<'a>,
}

impl Departure<'_> {
    async fn leave(&self, leaving: Vec<LeavingMachine<'_>>) -> LeaveOutcome {
        let nodes = self.cleared.survey.swarms[self.place].nodes.clone().unwrap_or_default();
        let find = |id: &NodeId| nodes.iter().find(|node| node.id == *id);
        let is_manager = |one: &LeavingMachine<'_>| {
            one.entries.iter().filter_map(find).any(|node| node.manager.is_some())
        };
        let is_heard = |one: &LeavingMachine<'_>| {
            one.entries.iter().filter_map(find).any(Node::is_reachable_manager)
        };
        let (mut managers, workers): (Vec<_>, Vec<_>) = leaving.into_iter().partition(is_manager);
        // An unreachable manager only counts against the quorum: once it is removed, others may be allowed to leave.
        managers.sort_by_key(is_heard);
        let mut left = LeaveOutcome::default();
        let mut note = |one: &LeavingMachine<'_>, result| match result {
            Ok(true) => {}
            Ok(false) => left.listed.push(one.machine.name.clone()),
            Err(error) => {
                left.kept.push(MachineFailure { machine: one.machine.name.clone(), error });
            }
        };
        for one in &managers {
            note(one, self.one(one, true).await);
        }
        let results = join_all(workers.iter().map(|one| self.one(one, false))).await;
        workers.iter().zip(results).for_each(|(one, result)| note(one, result));
        left
    }

    /// Makes one machine leave, and returns whether its nodes are off the swarm's list. Only a
    /// danger to the quorum is an error; other failures are warnings with the command that removes
    /// the node later.
    async fn one(&self, one: &LeavingMachine<'_>, is_manager: bool) -> Result<bool, ClusterError> {
        let Context { events, cancel, .. } = self.context;
        let name = &one.machine.name;
        if is_manager && let Err(error) = self.may_go(one).await {
            let text = match one.machine.system() {
                System::Found => format!("the host remains a manager of its swarm: {error}"),
                _ if self.force => format!("removed without leaving the swarm: {error}"),
                _ => return Err(error),
            };
            events.warn(name, Reason::about(text, &error));
            // Both are intended: a host that remains a manager, and a forced removal.
            return Ok(true);
        }
        let step = events.step(name, "leaving the swarm");
        let left =
            tokio::time::timeout(scaled(DRAIN_TIMEOUT + LEAVE_TIMEOUT), self.depart(one)).await;
        let failed = match left {
            Ok(Ok(())) => {
                step.done();
                return Ok(true);
            }
            Ok(Err(error)) if error.is_cancelled() => return Err(error),
            Ok(Err(error)) => error,
            Err(_) => ClusterError::Unfinished { within: scaled(DRAIN_TIMEOUT + LEAVE_TIMEOUT) },
        };
        if cancel.is_cancelled() {
            return Err(ClusterError::Cancelled);
        }
        step.failed(Reason::of(&failed));
        if is_manager && !self.force && self.is_manager_still(one).await {
            // If it were removed now, its node would count against the quorum forever.
            return Err(failed);
        }
        let advice = Advice::RemoveNode { node: name.clone(), force: true };
        events.warn(name, Reason::new("its node entry remains in the swarm", advice));
        Ok(false)
    }

    /// Checks on the current node list whether a manager may leave.
    async fn may_go(&self, one: &LeavingMachine<'_>) -> Result<(), ClusterError> {
        let swarm = Swarm::new(self.engine);
        let mut nodes = swarm.nodes(self.context.cancel).await?;
        let mut off = corrected_nodes(self.cluster.record(), &self.cleared.survey, self.place);
        off.retain(|node| node.manager.is_some() && !node.is_reachable_manager());
        for node in nodes.iter_mut().filter(|node| off.iter().any(|other| other.id == node.id)) {
            if let Some(manager) = &mut node.manager {
                manager.reachability = skep_swarm::Reachability::Unreachable;
            }
        }
        match judge(&nodes, Change::Remove, &one.entries) {
            Judgement::Fine | Judgement::Warn { .. } => Ok(()),
            Judgement::Refuse { text, .. } => Err(ClusterError::Guarded {
                reason: text.into(),
                fix: "use --force to remove it anyway".into(),
            }),
        }
    }

    /// True if the queried manager cannot tell: it may have been demoted meanwhile, and left this one as the last.
    async fn is_manager_still(&self, one: &LeavingMachine<'_>) -> bool {
        let nodes = Swarm::new(self.engine).nodes(self.context.cancel).await;
        nodes.ok().is_none_or(|nodes| {
            nodes.iter().any(|node| node.manager.is_some() && one.entries.contains(&node.id))
        })
    }

    /// Drains and demotes a node, makes it leave, and removes the machine's nodes from the list.
    async fn depart(&self, one: &LeavingMachine<'_>) -> Result<(), ClusterError> {
        let cancel = self.context.cancel;
        let swarm = Swarm::new(self.engine);
        let nodes = swarm.nodes(cancel).await?;
        let local = self.cleared.survey.local(&one.machine.name);
        let own = local.and_then(|local| local.node.as_ref());
        if let Some(node) = nodes.iter().find(|node| Some(&node.id) == own)
            && node.state != NodeState::Down
        {
            self.drain(one.machine, &node.id).await?;
            stale_nodes::demote(&swarm, node, cancel).await?;
            if let Some(engine) = self.cleared.survey.engine(&one.machine.name) {
                // Forced, because the engine of a demoted manager may not know of its demotion yet.
                Swarm::new(engine).leave(true, cancel).await?;
            }
        }
        for node in nodes.iter().filter(|node| one.entries.contains(&node.id)) {
            stale_nodes::remove(&swarm, node, cancel).await?;
        }
        Ok(())
    }

    /// Moves a machine's tasks to other nodes. Its node is removed in any case, so tasks that no
    /// other node can take are a warning, and not waited for.
    async fn drain(&self, machine: &MachineRecord, node: &NodeId) -> Result<(), ClusterError> {
        let Context { events, cancel, .. } = self.context;
        let services = Services::new(self.engine);
        let target = [Id::new(node.as_str())];
        let planned = services.before_drain(&target, cancel).await;
        Swarm::new(self.engine).update(node, &NodeUpdate::drain(), cancel).await?;
        // Without a list of the tasks there is nothing to wait for.
        let Ok((plan, before)) = planned else { return Ok(()) };
        let unknown = if self.cleared.effects_are_known { &[] } else { &plan.unplaceable[..] };
        for unplaceable in unknown {
            let text = format!(
                "service {}: no other node can take {} of its tasks",
                unplaceable.service, unplaceable.tasks
            );
            events.warn(&machine.name, text);
        }
        if !plan.unplaceable.is_empty() {
            return Ok(());
        }
        match services.until_drained(&before, self.context.within(scaled(DRAIN_TIMEOUT))).await {
            Ok(DrainOutcome::NotDrained(stuck)) => {
                for one in stuck {
                    events.warn(&machine.name, one.to_string());
                }
            }
            Err(error) if error.is_cancelled() => return Err(ClusterError::Cancelled),
            Ok(DrainOutcome::Drained) | Err(_) => {}
        }
        Ok(())
    }
}

/// Makes a machine leave its swarm without the help of another manager, and warns that its node
/// remains in the list as down. Only fails for a worker that has become a manager since the guard cleared it.
async fn leave_alone(
    cleared: &GuardApproval,
    machine: &MachineRecord,
    force: bool,
    Context { events, cancel, .. }: Context<'_>,
) -> Result<(), MachineFailure> {
    let local = cleared.survey.local(&machine.name);
    let Some(local) = local.filter(|local| local.node.is_some()) else { return Ok(()) };
    let Some(engine) = cleared.survey.engine(&machine.name) else { return Ok(()) };
    let swarm = Swarm::new(engine);
    let left = async {
        if let (true, Some(node)) = (local.is_manager, &local.node) {
            swarm.update(node, &NodeUpdate::demote(), cancel).await?;
            // The other managers count it for their quorum until its demotion takes effect.
            swarm.until_role_settled(node, cancel).await?;
        }
        swarm.leave(local.is_manager, cancel).await
    };
    let text = match tokio::time::timeout(scaled(LEAVE_TIMEOUT), left).await {
        Ok(Ok(_)) => "it left its swarm; its node entry remains as down",
        Ok(Err(error)) if !force && error.cause() == Some(Cause::ManagerLeaves) => {
            let reason = "it has just become a manager, which the quorum may need".into();
            let error = ClusterError::Guarded { reason, fix: "run the command again".into() };
            return Err(MachineFailure { machine: machine.name.clone(), error });
        }
        _ => "its node entry remains in the swarm as down",
    };
    let advice = Advice::RemoveNode { node: machine.name.clone(), force: false };
    events.warn(&machine.name, Reason::new(text, advice));
    Ok(())
}
