//! Joins the machines of a cluster into one swarm.
//!
//! Each machine calls [`Membership::join`] when its engine responds, in any order, and first reports the engine's own
//! state. From these states, [`choose_swarm`] selects the swarm, which is all that the other machines wait for.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use skep_access::{
    Cluster, ClusterError, MachineFailure, MachineRecord,
    state::{
        first_manager::{Decision, Part, Seen, choose_swarm},
        participation::{is_on_its_way, membership_of},
        problems::set_clock,
        readiness::NodeWait,
        stale_nodes::{former_nodes, orphaned_nodes},
        survey::ELECTION_TIMEOUT,
    },
    swarms::SwarmConflict,
};
use skep_context::{Context, Polled, Unmet, deadline_after, poll_for, scaled};
use skep_deploy::overlay::encrypt_ingress;
use skep_engine::Engine;
use skep_lifecycle::network::pools::choose_pools;
use skep_model::{MachineName, Role};
use skep_recovery::addresses;
use skep_spec::ClusterSpec;
use skep_swarm::{
    Cause, JoinOptions, Joined, LocalNodeState, LocalState, Node, NodeId, NodeState, NodeUpdate,
    Quorum, Swarm, SwarmError, Tokens, options::MANAGER_PORT,
};
use tokio::sync::watch;

use super::{broken_nodes::BrokenNode, local_encryption::should_encrypt};
use crate::observe::is_omitted;

/// The interval of queries whether an engine has reconnected to its swarm.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time limit for an engine that was just started to reconnect to its swarm.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// What machines need to join: a manager that responds, its address, and the join tokens.
#[derive(Debug)]
struct JoinTarget {
    machine: MachineName,
    engine: Engine,
    address: SocketAddr,
    tokens: Tokens,
    nodes: Vec<Node>,
    /// The swarm's ID, if the engine has reported it.
    swarm: Option<String>,
}

/// The state of the swarm while machines arrive.
#[derive(Debug, Clone, Default)]
enum JoinState {
    /// Not decided yet.
    #[default]
    Open,
    Ready(Arc<JoinTarget>),
    /// No swarm can be joined, and none was initialized.
    Refused(SwarmConflict),
}

#[derive(Debug, Clone)]
enum Arrival {
    Here {
        engine: Box<Engine>,
        local: Option<Box<LocalState>>,
    },
    /// A node of a swarm template. Its state is known, and a query takes an emulated machine a second.
    Resumed,
    GaveUp,
}

/// The progress of the machines.
#[derive(Debug, Default)]
struct Progress {
    arrivals: BTreeMap<MachineName, Arrival>,
    /// The node ID of each machine that has joined.
    nodes: BTreeMap<MachineName, NodeId>,
    /// The machines that were in no swarm, or in another one, before.
    joined: BTreeSet<MachineName>,
}

/// The machines that become nodes, and the state of their swarm.
#[derive(Debug)]
pub(super) struct Membership<'a> {
    cluster: &'a Cluster,
    existed: BTreeSet<MachineName>,
    spec: &'a ClusterSpec,
    context: Context<'a>,
    progress: Mutex<Progress>,
    initialization: tokio::sync::Mutex<()>,
    standing: watch::Sender<JoinState>,
}

impl<'a> Membership<'a> {
    pub(super) fn new(
        cluster: &'a Cluster,
        existed: impl Iterator<Item = MachineName>,
        spec: &'a ClusterSpec,
        context: Context<'a>,
    ) -> Self {
        // Also machines that the driver has lost: if the record knows their node, their disk may still exist.
        let was_node = cluster.record().machines.iter().filter(|machine| machine.node.is_some());
        let was_node = was_node.map(|machine| machine.name.clone());
        Self {
            cluster,
            existed: existed.chain(was_node).collect(),
            spec,
            context,
            progress: Mutex::default(),
            initialization: tokio::sync::Mutex::default(),
            standing: watch::Sender::default(),
        }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a machine a node of the swarm, and initializes the swarm if necessary.
    pub(super) async fn join(
        &self,
        machine: &MachineRecord,
        engine: Engine,
    ) -> Result<(), ClusterError> {
        let swarm = Swarm::new(&engine);
        // A new machine is not a node yet, and a query costs 10 ms.
        let local = match self.existed.contains(&machine.name) {
            true => {
                let set = set_clock(self.cluster, machine, self.context);
                let (local, ()) = tokio::join!(self.observe(&swarm), set);
                Some(local?)
            }
            false => None,
        };
        let here = Arrival::Here { engine: Box::new(engine), local: local.clone().map(Box::new) };
        self.progress().arrivals.insert(machine.name.clone(), here);
        self.standing.send_modify(|_| {});
        // A machine without a role does not join, but its engine's state counts for the decision.
        let Some(role) = self.role_of(machine, &self.progress()) else { return Ok(()) };
        let entry = self.entry().await?;
        if entry.machine == machine.name {
            return Ok(());
        }
        let step = self.context.events.step(&machine.name, format!("joining as {role}"));
        let joined = match self.join_one(&swarm, machine, role, local, &entry).await {
            Ok(joined) if joined.already => {
                step.skipped("already in the swarm");
                joined
            }
            other => {
                let joined = step.end_with(other)?;
                self.progress().joined.insert(machine.name.clone());
                joined
            }
        };
        self.progress().nodes.insert(machine.name.clone(), joined.node);
        Ok(())
    }

    /// Returns the role of a machine in the swarm. One that is about to be removed has none, unless it is a node already.
    fn role_of(&self, machine: &MachineRecord, progress: &Progress) -> Option<Role> {
        let stays_outside = match progress.arrivals.get(&machine.name) {
            Some(Arrival::Here { local: Some(local), .. }) => {
                local.state == LocalNodeState::Inactive
            }
            Some(Arrival::GaveUp) => true,
            _ => false,
        };
        self.spec.role_of(machine).filter(|_| !(stays_outside && is_omitted(self.spec, machine)))
    }

    /// Accepts a machine that has resumed as a node of a swarm template. Others join through its first manager.
    pub(super) async fn resume(
        &self,
        machine: &MachineRecord,
        engine: Engine,
    ) -> Result<(), ClusterError> {
        let record = self.cluster.record();
        let cancel = self.context.cancel;
        if record.machines.iter().find(|one| one.role == Some(Role::Manager)) == Some(machine) {
            let swarm = Swarm::new(&engine);
            let entry = JoinTarget {
                machine: machine.name.clone(),
                address: SocketAddr::new(self.cluster.address(machine)?, MANAGER_PORT),
                nodes: swarm.nodes_once_led(scaled(ELECTION_TIMEOUT), cancel).await?,
                tokens: swarm.tokens(cancel).await?,
                swarm: record.swarm.clone(),
                engine,
            };
            self.standing.send_replace(JoinState::Ready(Arc::new(entry)));
        }
        self.progress().joined.insert(machine.name.clone());
        self.progress().arrivals.insert(machine.name.clone(), Arrival::Resumed);
        self.standing.send_modify(|_| {});
        Ok(())
    }

    /// Waits until each machine with a node on record has responded or failed.
    pub(super) async fn until_nodes_arrive(&self) {
        let machines = &self.cluster.record().machines;
        let is_awaited = |machine: &MachineRecord| {
            machine.node.is_some() && !self.progress().arrivals.contains_key(&machine.name)
        };
        // The sender lives as long as `self`.
        let _ = self.standing.subscribe().wait_for(|_| !machines.iter().any(is_awaited)).await;
    }

    /// Returns an engine's state in its swarm. An engine that was just started is pending until it finds its managers.
    async fn observe(&self, swarm: &Swarm) -> Result<LocalState, ClusterError> {
        let polled = poll_for(
            "a node to find its managers",
            self.context.cancel,
            POLL_INTERVAL,
            deadline_after(scaled(RECONNECT_TIMEOUT)),
            async || {
                let local = swarm.local(self.context.cancel).await?;
                let reason = is_on_its_way(&local).then(|| format!("it is {}", local.state));
                Ok::<_, SwarmError>(Unmet::continue_if(reason, local))
            },
        );
        match polled.await? {
            Polled::Met(local) => Ok(local),
            // Its managers may still be starting. Its join waits again, and reports a node that stays pending.
            Polled::Late(late) => Ok(late.seen),
            Polled::Cancelled(_) => Err(ClusterError::Cancelled),
        }
    }

    pub(super) fn gave_up(&self, machine: &MachineRecord) {
        self.progress().arrivals.entry(machine.name.clone()).or_insert(Arrival::GaveUp);
        // Another manager that waited for this one may initialize the swarm now.
        self.standing.send_modify(|_| {});
    }

    /// Returns whether a machine's engine has responded.
    pub(super) fn has_arrived(&self, machine: &MachineName) -> bool {
        matches!(self.progress().arrivals.get(machine), Some(Arrival::Here { .. }))
    }

    /// Returns why there is no swarm to join, if that was decided.
    pub(super) fn doubt(&self) -> Option<SwarmConflict> {
        match &*self.standing.borrow() {
            JoinState::Refused(doubt) => Some(doubt.clone()),
            JoinState::Open | JoinState::Ready(_) => None,
        }
    }

    /// Returns the manager that is queried about the swarm, once there is one.
    pub(super) fn manager(&self) -> Option<(MachineName, Engine)> {
        match &*self.standing.borrow() {
            JoinState::Ready(entry) => Some((entry.machine.clone(), entry.engine.clone())),
            JoinState::Open | JoinState::Refused(_) => None,
        }
    }

    /// Returns the swarm's ID, once there is one, and the node ID of each machine in it.
    pub(super) fn members(&self) -> (Option<String>, BTreeMap<MachineName, NodeId>) {
        let swarm = match &*self.standing.borrow() {
            JoinState::Ready(entry) => entry.swarm.clone(),
            JoinState::Open | JoinState::Refused(_) => None,
        };
        (swarm, self.progress().nodes.clone())
    }

    /// Waits until every machine that did not fail is a ready node. Removes the stale nodes of machines with the same
    /// name, and those of deleted machines. `on_stale` first receives the names of the latter.
    pub(super) async fn until_ready(
        &self,
        failed: &[MachineFailure],
        dropped: &[NodeId],
        on_stale: impl FnOnce(Vec<MachineName>),
    ) -> Result<(), ClusterError> {
        let JoinState::Ready(entry) = self.standing.borrow().clone() else { return Ok(()) };
        let swarm = Swarm::new(&entry.engine);
        let machines = self.cluster.record().machines.iter();
        let expected: Vec<_> = machines
            .filter(|machine| machine.role.and(self.role_of(machine, &self.progress())).is_some())
            .filter(|machine| !failed.iter().any(|failure| failure.machine == machine.name))
            .filter(|one| !matches!(self.progress().arrivals.get(&one.name), Some(Arrival::GaveUp)))
            .map(|machine| machine.name.clone())
            .collect();
        let record = self.cluster.record();
        let (_, selves) = self.members();
        let nodes = swarm.nodes(self.context.cancel).await?;
        for (name, own) in &selves {
            if !former_nodes(record, self.cluster.machine(name.as_str())?, &nodes, own).is_empty() {
                self.cluster.replace_former_nodes(&swarm, name, own, self.context).await?;
            }
        }
        let mut stale = orphaned_nodes(record, &nodes);
        // Their nodes may not be marked as down yet.
        let gone = nodes.iter().filter(|node| dropped.contains(&node.id));
        stale.extend(gone.filter(|node| node.state != NodeState::Down));
        on_stale(stale.iter().filter_map(|node| node.hostname.parse().ok()).collect());
        for node in stale {
            self.cluster.forget_node(&swarm, node, self.context).await;
        }
        let step = self.context.events.step("", "waiting for all nodes to be ready");
        let wait = NodeWait::new(self.cluster, &expected, self.context);
        step.end_with(wait.require_ready().await).map(drop)
    }

    /// Returns the machines that have just become nodes, in the record's order.
    pub(super) fn newcomers(&self) -> Vec<MachineName> {
        let progress = self.progress();
        let machines = self.cluster.record().machines.iter().map(|machine| &machine.name);
        machines.filter(|name| progress.joined.contains(*name)).cloned().collect()
    }

    /// Selects or initializes the swarm, if the machines that have responded so far allow a decision.
    async fn found(&self) -> Result<(), ClusterError> {
        let _one_at_a_time = self.initialization.lock().await;
        while matches!(*self.standing.borrow(), JoinState::Open) {
            let (place, opened) = match choose_swarm(&self.seen(), self.spec.replace_swarm) {
                Decision::Wait => break,
                Decision::Refuse(doubt) => {
                    self.standing.send_replace(JoinState::Refused(doubt));
                    break;
                }
                Decision::Found(place) => return self.open(place, true).await,
                Decision::Join(place) => (place, self.open(place, false).await),
                Decision::AwaitQuorum(place) => (place, self.await_quorum(place).await),
            };
            match opened {
                // A manager only learns of its demotion once there is a leader.
                Err(ClusterError::Swarm(error)) if error.cause() == Some(Cause::NotAManager) => {
                    self.note_demotion(place);
                }
                opened => opened?,
            }
        }
        Ok(())
    }

    /// Counts the manager at `place` as a worker in the next decision.
    fn note_demotion(&self, place: usize) {
        let name = &self.cluster.record().machines[place].name;
        if let Some(Arrival::Here { local: Some(local), .. }) =
            self.progress().arrivals.get_mut(name)
        {
            local.is_manager = false;
        }
    }

    /// Returns the known state of each machine, in the record's order.
    fn seen(&self) -> Vec<(MachineName, bool, Seen)> {
        let progress = self.progress();
        let machines = self.cluster.record().machines.iter().map(|machine| {
            let existed = self.existed.contains(&machine.name);
            let seen = match progress.arrivals.get(&machine.name) {
                None => Seen::Awaited { existed },
                Some(Arrival::Resumed) => Seen::Here(Part::Node),
                Some(Arrival::GaveUp) => Seen::GaveUp { existed },
                // A worker or a broken node of a replaced swarm can initialize the new one.
                Some(Arrival::Here { local: Some(local), .. })
                    if machine.role == Some(Role::Worker) && self.is_given_up(machine, local)
                        || self.is_broken_and_replaced(machine, local) =>
                {
                    Seen::Here(Part::Outside)
                }
                Some(Arrival::Here { local, .. }) => {
                    Seen::Here(membership_of(local.as_deref(), machine.role))
                }
            };
            (machine.name.clone(), self.role_of(machine, &progress) == Some(Role::Manager), seen)
        });
        machines.collect()
    }

    fn reachable_managers(&self) -> usize {
        let is_manager =
            |seen: &Seen| matches!(seen, Seen::Here(Part::NoQuorum | Part::Manager { .. }));
        self.seen().iter().filter(|(_, _, seen)| is_manager(seen)).count()
    }

    fn engine_at(&self, place: usize) -> Option<(MachineName, Engine)> {
        let name = &self.cluster.record().machines.get(place)?.name;
        match self.progress().arrivals.get(name)? {
            Arrival::Here { engine, .. } => Some((name.clone(), (**engine).clone())),
            Arrival::Resumed | Arrival::GaveUp => None,
        }
    }

    /// Lets all machines join through the manager at `place`, which first initializes the swarm if necessary. Leaves the
    /// decision open if that manager turns out to be demoted.
    async fn open(&self, place: usize, initializes: bool) -> Result<(), ClusterError> {
        let Some((machine, engine)) = self.engine_at(place) else { return Ok(()) };
        let swarm = Swarm::new(&engine);
        let address = self.address_of(&machine)?;
        if initializes {
            self.leave_what_is_gone(&machine, &swarm).await?;
            let step = self.context.events.step(&machine, "initializing the swarm");
            let mut options = self.spec.swarm.initial().options(address);
            let (pools, found) =
                Box::pin(choose_pools(self.cluster, &options.pools, self.context.cancel)).await;
            if let Some(check) = found {
                step.progress(format!("{}: {}", check.what, check.found));
            }
            options.pools = pools;
            step.end_with(swarm.init(&options, self.context.cancel).await)?;
            self.progress().joined.insert(machine.clone());
        }
        // An interrupted run has not recorded its swarm yet.
        if (initializes || self.cluster.record().swarm.is_none()) && should_encrypt(self.cluster)? {
            Box::pin(encrypt_ingress(&engine, self.context)).await?;
        }
        let local = swarm.local(self.context.cancel).await?;
        let tokens = swarm.tokens(self.context.cancel).await?;
        let nodes = swarm.nodes(self.context.cancel).await?;
        if let Some(node) = local.node {
            if let Some(own) = nodes.iter().find(|own| own.id == node && own.role == Role::Worker) {
                if !own.is_being_demoted() || self.reachable_managers() > 1 {
                    self.note_demotion(place);
                    return Ok(());
                }
                // The demotion of the only manager is pending, and the first one to join would complete it.
                swarm.update(&node, &NodeUpdate::promote(), self.context.cancel).await?;
            }
            self.progress().nodes.insert(machine.clone(), node);
        }
        // A manager that was set up with the docker CLI may listen at another address.
        let advertised = local.address.parse().unwrap_or(address);
        let address = SocketAddr::new(advertised, MANAGER_PORT);
        let entry = JoinTarget { machine, engine, address, tokens, nodes, swarm: local.cluster };
        self.standing.send_replace(JoinState::Ready(Arc::new(entry)));
        Ok(())
    }

    /// Waits until the existing managers have a leader again.
    async fn await_quorum(&self, place: usize) -> Result<(), ClusterError> {
        let Some((machine, engine)) = self.engine_at(place) else { return Ok(()) };
        let swarm = Swarm::new(&engine);
        let seen = self.seen();
        let locked = seen.iter().filter(|(_, _, seen)| *seen == Seen::Here(Part::Locked));
        let locked: Vec<_> = locked.map(|(name, ..)| name.clone()).collect();
        let reachable = self.reachable_managers();
        let members = swarm.local(self.context.cancel).await?.managers.len();
        // Without the unlock key, there can be no quorum.
        let quorum = Quorum { members, reachable };
        let is_hopeless = !locked.is_empty() && !quorum.is_there();
        let doubt = JoinState::Refused(SwarmConflict::NoQuorum { quorum, locked });
        if is_hopeless {
            self.standing.send_replace(doubt);
            return Ok(());
        }
        let step = self.context.events.step(&machine, "waiting for a leader election");
        match swarm.nodes_once_led(scaled(ELECTION_TIMEOUT), self.context.cancel).await {
            Ok(_) => {
                step.done();
                return self.open(place, false).await;
            }
            Err(error) if error.may_pass() => step.failed(error.to_string()),
            Err(error) => return step.end_with(Err(error.into())),
        }
        self.standing.send_replace(doubt);
        Ok(())
    }

    /// Returns the [`JoinTarget`] of the swarm, once it is known.
    async fn entry(&self) -> Result<Arc<JoinTarget>, ClusterError> {
        // Subscribed before the first decision, so that none is missed.
        let mut standing = self.standing.subscribe();
        loop {
            // A waiting machine initializes the swarm if the manager that it waited for has failed.
            self.found().await?;
            let now = standing.borrow_and_update().clone();
            match now {
                JoinState::Ready(entry) => return Ok(entry),
                JoinState::Refused(doubt) => {
                    let cluster = self.cluster.record().name.clone();
                    return Err(ClusterError::NoSwarm {
                        cluster,
                        doubt,
                        untouched: false,
                        failures: Vec::new(),
                    });
                }
                JoinState::Open => {}
            }
            tokio::select! {
                () = self.context.cancel.cancelled() => return Err(ClusterError::Cancelled),
                changed = standing.changed() => changed.map_err(|_| ClusterError::Cancelled)?,
            }
        }
    }

    async fn join_one(
        &self,
        swarm: &Swarm,
        machine: &MachineRecord,
        role: Role,
        mut local: Option<LocalState>,
        entry: &JoinTarget,
    ) -> Result<Joined, ClusterError> {
        if let Some(own) = local.as_ref().filter(|local| local.is_broken())
            && let Some(id) = &entry.swarm
        {
            let node =
                BrokenNode { cluster: self.cluster, machine, local: own, context: self.context };
            if Box::pin(node.leave_to_rejoin(id)).await? {
                local = None;
            } else if self.is_broken_and_replaced(machine, own) {
                Box::pin(node.leave_replaced_swarm()).await?;
                local = None;
            }
        }
        let token = entry.tokens.of(role).clone();
        let mut options = JoinOptions::new(entry.address, token, self.address_of(&machine.name)?);
        options.addresses = addresses::load(self.cluster, machine)?;
        let is_member = |id: &NodeId| entry.nodes.iter().any(|node| node.id == *id);
        // Engines that join in parallel respond late, so the user's time limit applies.
        options.deadline = self.context.timeout;
        options.members = Some(entry.nodes.iter().map(|node| node.id.clone()).collect());
        options.discard_leftover = machine.node.is_none()
            && !entry.nodes.iter().any(|node| node.hostname == machine.name.as_str());
        if options.discard_leftover
            && local.as_ref().is_some_and(|local| local.state == LocalNodeState::Error)
        {
            // A manager that cannot start, of any swarm, looks like a node whose join failed.
            let identity =
                self.cluster.has_identity(machine, swarm.engine(), self.context.cancel).await;
            options.discard_leftover = matches!(identity, Ok(false));
        }
        let node = local.as_ref().and_then(|local| local.node.clone());
        if let (Some(local), Some(node)) = (local, node)
            && !is_member(&node)
        {
            if !self.is_of_this_swarm(machine, &node, entry) && !self.is_given_up(machine, &local) {
                return Err(SwarmError::OtherSwarm { node }.into());
            }
            let text = if self.spec.replace_swarm {
                "leaving a swarm whose managers are lost"
            } else {
                "its node entry is missing: joining again"
            };
            self.context.events.warn(&machine.name, text);
            swarm.leave(true, self.context.cancel).await?;
        }
        Ok(swarm.join(&options, self.context.cancel).await?)
    }

    /// Returns whether a node that the swarm does not list was a member of this swarm. Its entry was then removed while
    /// its machine was off, and it has no data that the swarm lacks.
    fn is_of_this_swarm(&self, machine: &MachineRecord, node: &NodeId, entry: &JoinTarget) -> bool {
        let recorded = &self.cluster.record().swarm;
        recorded.is_some() && *recorded == entry.swarm && machine.node.as_ref() == Some(node)
    }

    /// Returns whether a node may leave its swarm because the user replaces that swarm. A manager and a locked
    /// node may still have its data.
    fn is_given_up(&self, machine: &MachineRecord, local: &LocalState) -> bool {
        let own = self.cluster.record().addresses();
        let is_ours =
            |address: &str| address.rsplit_once(':').is_some_and(|(host, _)| own.contains(host));
        // Managers that were removed are missing in the record, but it still has their nodes.
        let is_recorded = machine.node.is_some() && machine.node == local.node;
        self.spec.replace_swarm
            && !local.is_manager
            && local.state != LocalNodeState::Locked
            && (is_recorded || local.managers.iter().all(|manager| is_ours(&manager.address)))
    }

    fn is_broken_and_replaced(&self, machine: &MachineRecord, local: &LocalState) -> bool {
        self.spec.replace_swarm && machine.node.is_some() && local.is_broken()
    }

    /// Lets the new swarm's first manager leave the replaced swarm, if it is still a node of it.
    async fn leave_what_is_gone(
        &self,
        machine: &MachineName,
        swarm: &Swarm,
    ) -> Result<(), ClusterError> {
        let record = self.cluster.machine(machine.as_str())?;
        // The state at its arrival counts, because a broken node is pending during each attempt to start.
        let arrival = self.progress().arrivals.get(machine).cloned();
        let Some(Arrival::Here { local: Some(local), .. }) = arrival else { return Ok(()) };
        if self.is_broken_and_replaced(record, &local) {
            let cluster = self.cluster;
            let context = self.context;
            let node = BrokenNode { cluster, machine: record, local: &local, context };
            Box::pin(node.leave_replaced_swarm()).await?;
        } else if local.node.is_some() && self.is_given_up(record, &local) {
            self.context.events.warn(machine, "leaving a swarm without managers");
            swarm.leave(true, self.context.cancel).await?;
        }
        Ok(())
    }

    fn address_of(&self, machine: &MachineName) -> Result<IpAddr, ClusterError> {
        self.cluster.address(self.cluster.machine(machine.as_str())?)
    }
}
