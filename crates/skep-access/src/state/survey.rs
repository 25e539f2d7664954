//! The swarm states that the engines of a cluster's machines report, all queried in parallel.
//!
//! The record only has what was requested. Before a command changes a swarm or gives advice about it, it queries
//! the engines: users may have initialized a swarm with the docker CLI (as the walkthrough does), promoted
//! nodes, or let them leave.
//!
//! The engine of a machine reports the ID of its node. While it responds, only that ID counts, because several
//! nodes may have the same name.

use std::{collections::BTreeMap, thread, time::Duration};

use futures_util::future::join_all;
use skep_context::scaled;
use skep_engine::Engine;
use skep_machine::DriverKind;
use skep_model::{ClusterName, MachineName, MachineState, Role};
use skep_store::StoreError;
use skep_swarm::{LocalNodeState, LocalState, Node, NodeId, Quorum, Swarm, quorum};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

#[doc(hidden)]
#[expect(deprecated, reason = "programs for earlier versions use it")]
#[deprecated]
pub use crate::swarms::Found;
use crate::{Cluster, ClusterError, ClusterRecord, Home, MachineRecord, swarms::SwarmConflict};
pub use crate::{connect::engines::role_in, swarms::ObservedSwarm};

/// The time limit for one engine. An emulated machine on a busy host takes seconds.
const QUERY_TIMEOUT: Duration = Duration::from_secs(15);

/// The number of emulated machines per processor for which that limit is enough.
const PER_PROCESSOR: usize = 2;

/// Timeout for an election.
pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// The swarm state of a machine, as far as it is known.
#[derive(Debug)]
pub enum Part {
    /// The machine does not run, so its engine cannot be queried.
    Off(MachineState),
    Silent(Box<ClusterError>),
    Known(Box<LocalState>),
}

impl Part {
    /// Returns the state that the engine reported, if it responded.
    pub fn local(&self) -> Option<&LocalState> {
        match self {
            Part::Known(local) => Some(local),
            Part::Off(_) | Part::Silent(_) => None,
        }
    }
}

/// The responses of all engines.
#[derive(Debug, Default)]
pub struct Survey {
    /// The state of each machine, in the record's order.
    pub parts: Vec<(MachineName, Part)>,
    /// The swarms of the machines. If there are several, the user must decide between them.
    pub swarms: Vec<ObservedSwarm>,
    engines: BTreeMap<MachineName, Engine>,
}

/// Returns the time limit for one engine. Emulated machines share this host's processors, and all of them are busy at the
/// same time while nodes join or renew their certificates.
pub fn query_timeout(record: &ClusterRecord) -> Duration {
    if record.driver != DriverKind::Qemu {
        return scaled(QUERY_TIMEOUT);
    }
    let processors = thread::available_parallelism().map_or(1, usize::from);
    let turns = record.machines.len().div_ceil(PER_PROCESSOR * processors).max(1);
    scaled(QUERY_TIMEOUT) * u32::try_from(turns).unwrap_or(u32::MAX)
}

/// Queries the engines of all running machines. An engine that does not respond within 15 s is [`Part::Silent`]. QEMU
/// machines have a multiple of that time if there are more than two per processor.
///
/// # Errors
/// [`ClusterError::Machine`] if the driver does not respond; [`ClusterError::Cancelled`].
pub async fn survey(cluster: &Cluster, cancel: &CancellationToken) -> Result<Survey, ClusterError> {
    let states = cluster.query_states().await?;
    survey_with(cluster, &states, cancel).await
}

/// As [`survey`], but waits for managers that are electing a leader, and therefore cannot list the nodes.
/// An election takes 10 to 20 s after a loss, and longer on emulated machines. Also waits for demotions of
/// an interrupted command, after which fewer managers can fail.
pub async fn survey_once_led(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<Survey, ClusterError> {
    let found = survey(cluster, cancel).await?;
    let mut nodes = found.swarms.iter().flat_map(|swarm| swarm.nodes.iter().flatten());
    if nodes.any(Node::is_being_demoted) {
        cluster.settled_nodes(cancel).await?;
        return survey(cluster, cancel).await;
    }
    let elects = |swarm: &&ObservedSwarm| swarm.nodes.is_none() && swarm.quorum().is_there();
    let mut managers = found.swarms.iter().filter(elects).flat_map(|swarm| &swarm.managers);
    let Some(engine) = managers.find_map(|name| found.engine(name)) else { return Ok(found) };
    match Swarm::new(engine).nodes_once_led(scaled(ELECTION_TIMEOUT), cancel).await {
        Ok(_) => survey(cluster, cancel).await,
        Err(_) => Ok(found),
    }
}

/// Records the current roles and nodes, because machines may be off the next time. For commands that have just changed
/// them. If another command is changing the cluster, that one records them.
///
/// # Errors
/// As [`survey`]; [`ClusterError::Store`].
pub async fn remember(cluster: &Cluster, cancel: &CancellationToken) -> Result<(), ClusterError> {
    let found = survey(cluster, cancel).await?;
    let home = cluster.home();
    let name = &cluster.record().name;
    let Ok(_lock) = home.lock(name) else { return Ok(()) };
    Ok(found.save_in(home, name, |_| {})?)
}

/// As [`survey`], with the states that the driver has just reported.
pub(crate) async fn survey_with(
    cluster: &Cluster,
    states: &BTreeMap<MachineName, MachineState>,
    cancel: &CancellationToken,
) -> Result<Survey, ClusterError> {
    let within = query_timeout(cluster.record());
    let asked = join_all(cluster.record().machines.iter().map(|machine| async move {
        let state = states.get(&machine.name).copied().unwrap_or(MachineState::Absent);
        if state != MachineState::Running || !machine.system().has_login() {
            return (machine.name.clone(), Part::Off(state), None, None);
        }
        match query_engine(cluster, machine, within, cancel).await {
            Ok((engine, local, nodes)) => {
                (machine.name.clone(), Part::Known(Box::new(local)), Some(engine), nodes)
            }
            Err(error) => (machine.name.clone(), Part::Silent(Box::new(error)), None, None),
        }
    }))
    .await;
    if cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    let mut survey = Survey::default();
    let mut lists = Vec::new();
    for (name, part, engine, nodes) in asked {
        lists.extend(nodes.map(|nodes| (name.clone(), nodes)));
        survey.engines.extend(engine.map(|engine| (name.clone(), engine)));
        survey.parts.push((name, part));
    }
    survey.swarms = group_by_swarm(cluster.record(), &survey.parts, &lists);
    let demoted = |name: &MachineName| survey.role_of(name) == Some(Role::Worker);
    let demoted: Vec<_> =
        survey.parts.iter().map(|(name, _)| name).filter(|name| demoted(name)).cloned().collect();
    for swarm in &mut survey.swarms {
        // Their engines will soon reject queries about the swarm.
        swarm.managers.retain(|name| !demoted.contains(name));
    }
    Ok(survey)
}

async fn query_engine(
    cluster: &Cluster,
    machine: &MachineRecord,
    within: Duration,
    cancel: &CancellationToken,
) -> Result<(Engine, LocalState, Option<Vec<Node>>), ClusterError> {
    let silent = |_| ClusterError::Silent { within };
    // The login has its own limit, because the first one to a machine that has just resumed takes as long as the rest.
    let engine = timeout(within, cluster.engine(machine, cancel)).await.map_err(silent)??;
    let swarm = Swarm::new(&engine);
    let asked = async {
        let local = swarm.local(cancel).await?;
        // A manager without a quorum rejects the query.
        let nodes = if local.is_manager { swarm.nodes(cancel).await.ok() } else { None };
        Ok((engine, local, nodes))
    };
    timeout(within, asked).await.map_err(silent)?
}

impl Survey {
    /// Returns a machine's swarm state.
    pub fn part(&self, machine: &MachineName) -> Option<&Part> {
        self.parts.iter().find(|(name, _)| name == machine).map(|(_, part)| part)
    }

    /// Returns the state that a machine's engine reported.
    pub fn local(&self, machine: &MachineName) -> Option<&LocalState> {
        self.part(machine).and_then(Part::local)
    }

    /// Returns the engine of a machine, if it responded.
    pub fn engine(&self, machine: &MachineName) -> Option<&Engine> {
        self.engines.get(machine)
    }

    /// Returns the swarm that a machine is in, if known.
    pub fn swarm_of(&self, machine: &MachineName) -> Option<&ObservedSwarm> {
        self.swarms.iter().find(|swarm| swarm.machines.contains(machine))
    }

    /// Returns the cluster's swarm: the one on record, or else the first with managers among the machines. Others
    /// may be left of removed managers.
    pub fn swarm_of_cluster(&self, record: &ClusterRecord) -> Option<&ObservedSwarm> {
        let known = self.swarms.iter().find(|swarm| swarm.id.is_some() && swarm.id == record.swarm);
        known
            .or_else(|| self.swarms.iter().find(|swarm| !swarm.managers.is_empty()))
            .or_else(|| self.swarms.first())
    }

    /// Returns a machine's node in its swarm's list.
    pub fn node_of(&self, machine: &MachineName) -> Option<&Node> {
        let own = self.local(machine)?.node.as_ref()?;
        self.swarm_of(machine)?.nodes.as_ref()?.iter().find(|node| node.id == *own)
    }

    /// Returns a machine's role from its swarm's list, or else from its engine. `None` if neither is known.
    pub fn role_of(&self, machine: &MachineName) -> Option<Role> {
        if let Some(node) = self.node_of(machine) {
            // The desired role counts, because a demotion takes effect later.
            let member = node.manager.as_ref().map(|_| Role::Manager);
            return node.role.known().or(member);
        }
        role_in(self.local(machine)?)
    }

    /// Returns whether a manager of any swarm has listed its nodes, which needs a leader.
    pub fn has_leader(&self) -> bool {
        self.swarms.iter().any(|swarm| swarm.nodes.is_some())
    }

    /// Returns the machines whose engines need the swarm's unlock key.
    pub fn locked(&self) -> Vec<MachineName> {
        let is_locked =
            |part: &Part| part.local().is_some_and(|local| local.state == LocalNodeState::Locked);
        let locked = self.parts.iter().filter(|(_, part)| is_locked(part));
        locked.map(|(name, _)| name.clone()).collect()
    }

    /// Returns why a swarm cannot be managed.
    pub fn doubt(&self, swarm: &ObservedSwarm) -> SwarmConflict {
        let locked = self.locked();
        let reachable = swarm.managers.len();
        if reachable > 0 {
            let members = swarm.known_managers.max(quorum::needed(reachable));
            SwarmConflict::NoQuorum { quorum: Quorum { members, reachable }, locked }
        } else if locked.is_empty() {
            SwarmConflict::ManagersAway(swarm.machines.clone())
        } else {
            SwarmConflict::Locked(locked)
        }
    }

    /// Updates a record with the nodes and roles that were found.
    pub fn update(&self, record: &mut ClusterRecord) {
        if let [only] = self.swarms.as_slice()
            && only.id.is_some()
        {
            record.swarm.clone_from(&only.id);
        }
        for machine in &mut record.machines {
            if let Some(role) = self.role_of(&machine.name) {
                machine.role = Some(role);
            }
            let local = self.local(&machine.name);
            if let Some(node) = local.and_then(|local| local.node.clone()) {
                machine.node = Some(node);
            }
        }
    }

    /// As [`Survey::update`], for the record in the store, with a further change. The caller holds the cluster's lock.
    pub fn save_in(
        &self,
        home: &Home,
        name: &ClusterName,
        also: impl FnOnce(&mut ClusterRecord),
    ) -> Result<(), StoreError> {
        let Some(before) = ClusterRecord::load(home, name)? else { return Ok(()) };
        let mut record = before.clone();
        self.update(&mut record);
        also(&mut record);
        if record == before { Ok(()) } else { record.save(home) }
    }

    /// Returns an error if another machine is in a swarm or may be, so `machine` must not initialize one. If `machine`
    /// itself is in a swarm, its engine rejects the request.
    ///
    /// # Errors
    /// [`ClusterError::SwarmExists`], [`ClusterError::NoSwarm`].
    pub fn may_found(
        &self,
        machine: &MachineName,
        record: &ClusterRecord,
    ) -> Result<(), ClusterError> {
        if self.swarm_of(machine).is_some() {
            return Ok(());
        }
        if let Some(swarm) = self.swarms.first() {
            let machine = machine.clone();
            let members = swarm.machines.clone();
            let cluster = record.name.clone();
            return Err(ClusterError::SwarmExists { cluster, machine, members });
        }
        let others = |wanted: &dyn Fn(&Part) -> bool| -> Vec<MachineName> {
            let others = self.parts.iter().filter(|(name, part)| name != machine && wanted(part));
            others.map(|(name, _)| name.clone()).collect()
        };
        let locked = self.locked();
        // A machine that is off and was never seen as a node can at most have a separate swarm, which the
        // user has left on purpose.
        let was_node = |name: &MachineName| {
            record.machine(name.as_str()).is_some_and(|machine| machine.node.is_some())
        };
        let mut unasked = others(&|part| part.local().is_none());
        unasked.retain(was_node);
        let doubt = match (locked.is_empty(), unasked.is_empty()) {
            (true, true) => return Ok(()),
            (false, _) => SwarmConflict::Locked(locked),
            (true, false) => SwarmConflict::Unasked(unasked),
        };
        Err(ClusterError::no_swarm(&record.name, doubt))
    }

    /// Returns an error if the machines are in several swarms. Ignores nodes whose managers do not respond, because
    /// they may belong to the other swarm.
    ///
    /// # Errors
    /// [`ClusterError::SeveralSwarms`], with the machines in each.
    pub fn only_one_swarm(&self, record: &ClusterRecord) -> Result<(), ClusterError> {
        let own = record.addresses();
        let counts = |swarm: &&ObservedSwarm| !swarm.lacks_its_managers(&own);
        if self.swarms.iter().filter(counts).count() < 2 {
            return Ok(());
        }
        Err(ClusterError::SeveralSwarms {
            cluster: record.name.clone(),
            swarms: self.swarms.clone(),
        })
    }
}

/// Groups the machines by swarm.
///
/// Managers that know their swarm's ID come first. Any other machine belongs to the swarm that lists its node,
/// or that has a manager it knows. If there is none, it is in a separate swarm, whose managers are not among
/// the machines that responded.
fn group_by_swarm(
    record: &ClusterRecord,
    parts: &[(MachineName, Part)],
    lists: &[(MachineName, Vec<Node>)],
) -> Vec<ObservedSwarm> {
    let mut swarms: Vec<Group> = Vec::new();
    let members = parts.iter().filter_map(|(name, part)| Some((name, part.local()?)));
    let members = members.filter(|(_, local)| local.node.is_some());
    let (knowing, others): (Vec<_>, Vec<_>) =
        members.partition(|(_, local)| local.cluster.is_some());
    // Managers without a quorum before workers, because they know each other.
    let (managers, workers): (Vec<_>, Vec<_>) =
        others.into_iter().partition(|(_, local)| local.is_manager);
    for (name, local) in knowing.into_iter().chain(managers).chain(workers) {
        let place = match swarms.iter().position(|swarm| swarm.has(local)) {
            Some(place) => place,
            None => {
                swarms.push(Group::default());
                swarms.len() - 1
            }
        };
        let nodes = lists.iter().find(|(asked, _)| asked == name).map(|(_, nodes)| nodes);
        swarms[place].add(name, local, nodes);
    }
    let place = |name: &MachineName| record.machines.iter().position(|one| one.name == *name);
    let mut found: Vec<ObservedSwarm> = swarms.into_iter().map(|group| group.found).collect();
    for swarm in &mut found {
        swarm.machines.sort_by_key(place);
        swarm.managers.sort_by_key(place);
    }
    found.sort_by_key(|swarm| swarm.machines.first().and_then(place));
    found
}

/// A swarm while its machines are being collected.
#[derive(Debug, Default)]
struct Group {
    found: ObservedSwarm,
    /// The nodes that certainly belong to it.
    known: Vec<NodeId>,
}

impl Group {
    fn has(&self, local: &LocalState) -> bool {
        if let (Some(own), Some(other)) = (&self.found.id, &local.cluster) {
            return own == other;
        }
        let is_known = |node: &NodeId| self.known.contains(node);
        local.node.as_ref().is_some_and(is_known)
            || local.managers.iter().any(|manager| is_known(&manager.node))
    }

    fn add(&mut self, name: &MachineName, local: &LocalState, nodes: Option<&Vec<Node>>) {
        self.found.machines.push(name.clone());
        if local.is_manager {
            self.found.managers.push(name.clone());
        }
        if self.found.id.is_none() {
            self.found.id.clone_from(&local.cluster);
        }
        self.known.extend(local.node.clone());
        // The ID is empty for an address that was never contacted.
        let managers = local.managers.iter().map(|manager| &manager.node);
        self.known.extend(managers.filter(|node| !node.as_str().is_empty()).cloned());
        let hosts = local.managers.iter().filter_map(|manager| manager.address.rsplit_once(':'));
        self.found.manager_hosts.extend(hosts.map(|(host, _)| host.to_owned()));
        if self.found.nodes.is_none() {
            self.found.known_managers = self.found.known_managers.max(local.managers.len());
        }
        if let (None, Some(nodes)) = (&self.found.nodes, nodes) {
            self.known.extend(nodes.iter().map(|node| node.id.clone()));
            self.found.known_managers = nodes.iter().filter(|node| node.manager.is_some()).count();
            self.found.nodes = Some(nodes.clone());
        }
    }
}

#[cfg(test)]
mod tests;
