//! Observes a cluster before anything is changed: its record, driver, engines and swarm.

pub(crate) mod down_hosts;
mod drift;
pub(crate) mod hosts;
mod logins;
mod lost_machines;
mod network;
mod occupants;
pub(crate) mod ownership;

pub(crate) mod refusal;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::future::{BoxFuture, join_all};
use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home, MachineRecord,
    certificates::{tls, trust},
    connect::observation::{Observation, Queries},
    drivers::{choose_as_step, require_passed},
    state::{
        quorum,
        readiness::Obstacle,
        stale_nodes::{former_nodes, handed_over, orphaned_nodes},
        survey::{Part, Survey},
    },
    store::{existing, marks},
};
use skep_context::Context;
use skep_deploy::ownership::Ownership;
use skep_engine::Engine;
use skep_guest::Command;
use skep_lifecycle::{
    machines::{
        engine_versions::{check_engines, choose_engines},
        gone, unfinished,
    },
    network::facts::Inspection,
};
use skep_machine::{DriverKind, Request, subnet::overlay_pools};
use skep_model::{Check, ClusterName, MachineName, MachineState, Role};
use skep_recovery::diagnosis::check_recovered;
use skep_service::{pins, schedule::HOLD_LABEL};
use skep_spec::{
    ClusterSpec, Nodes,
    file::{Availability, Settings},
};
use skep_swarm::{LocalNodeState, Node, NodeState, Swarm};
use tokio_util::sync::CancellationToken;

use self::{
    down_hosts::list_skipped_hosts,
    hosts::inspect_hosts,
    logins::Logins,
    lost_machines::check_lost_machines,
    network::{NetworkComparison, NetworkPlan},
    ownership::{find_ownership, keep_others},
};
use crate::state::{ClusterState, Health, Machine, Script};

/// A cluster before a change.
#[derive(Debug)]
pub(crate) struct Observed {
    /// `None` for a new cluster.
    pub(crate) cluster: Option<Cluster>,
    pub(crate) survey: Arc<Survey>,
    /// The desired record.
    pub(crate) target: ClusterRecord,
    pub(crate) state: ClusterState,
    /// A manager that responds.
    pub(crate) manager: Option<Engine>,
    /// The driver's warnings, if machines are added, and what lost machines return with.
    pub(crate) checks: Vec<Check>,
    pub(crate) logins: Logins,
    pub(crate) network: NetworkPlan,
    pub(crate) ownership: Ownership,
    /// The pinned volumes whose data was deleted with the disks of machines that return, and the restarts for repairs.
    pub(crate) risks: Vec<String>,
    /// The pinned data that is gone with its machines.
    pub(crate) losses: Vec<String>,
    pub(crate) skipped_hosts: Vec<MachineName>,
    /// The volumes that hosts have before they join the cluster.
    pub(crate) adopted_volumes: BTreeSet<String>,
    /// The processors of these hosts, as `uname -m` names them.
    pub(crate) adopted_processors: BTreeSet<String>,
}

impl Observed {
    /// Returns whether the record has deleted machines that the desired one omits.
    pub(crate) fn drops_machines(&self) -> bool {
        let machines = self.cluster.iter().flat_map(|cluster| &cluster.record().machines);
        let mut machines = machines.map(|machine| machine.name.as_str());
        machines.any(|name| self.target.machine(name).is_none())
    }
}

/// Observes a cluster, and checks whether it can be changed to match `spec`. Sets the spec's driver if it has none.
///
/// # Errors
/// [`ClusterError::Conflict`], [`ClusterError::Preflight`], [`ClusterError::SeveralSwarms`] and
/// [`ClusterError::NoSwarm`] if it cannot.
pub(crate) fn observe_cluster<'a>(
    home: &'a Home,
    name: &'a ClusterName,
    spec: &'a mut ClusterSpec,
    context: Context<'a>,
) -> BoxFuture<'a, Result<Observed, ClusterError>> {
    // Without the box, each crate that awaits a plan would compile all queries again.
    Box::pin(query_cluster(home, name, spec, context))
}

/// Sends the first questions of [`observe_cluster`] at once. The script for each host also gets the caller's `commands`.
pub(crate) fn ask_early(observation: &Observation, cluster: &Cluster, commands: Vec<Command>) {
    observation.ask_early(cluster, Queries::MACHINES);
    observation.ask_early(cluster, Queries::NETWORK);
    let inspection = Inspection::new(cluster.record(), false).with_setup();
    observation.run_early(cluster, [inspection.to_command()].into_iter().chain(commands));
}

async fn query_cluster(
    home: &Home,
    name: &ClusterName,
    spec: &mut ClusterSpec,
    context: Context<'_>,
) -> Result<Observed, ClusterError> {
    let cancel = context.cancel;
    let observation = Observation::begin(home);
    let home = &observation.include_store(home);
    let record = ClusterRecord::load(home, name)?;
    // An empty directory may be left of a command that failed.
    let is_new = record.is_none();
    let cluster = record.map(|record| Cluster::new(home, record));
    let mut ownership = Ownership::default();
    let mut of_others = Vec::new();
    if let Some(cluster) = &cluster {
        ask_early(&observation, cluster, Vec::new());
        ownership = find_ownership(cluster, spec, cancel).await?;
        of_others = keep_others(spec, cluster, &ownership);
    }
    let mut states = match &cluster {
        Some(cluster) => cluster.query_states().await,
        None => Ok(BTreeMap::new()),
    };
    if let (Some(cluster), Ok(states)) = (&cluster, &mut states) {
        let pending = unfinished::pending(home, cluster.record()).await?;
        states.retain(|machine, _| !pending.machines.contains(machine));
        spec.replace_swarm |= pending.loses_swarm;
    }
    // The preflight reports why a driver does not respond.
    let silent = states.as_ref().is_err();
    let unknown = BTreeMap::new();
    let known = states.as_ref().unwrap_or(&unknown);
    let survey = match &cluster {
        Some(cluster) => quorum::survey_after_election(cluster, known, cancel).await?,
        None => Survey::default(),
    };
    if let Some(cluster) = &cluster {
        if !spec.replace_swarm {
            Box::pin(check_recovered(cluster, &survey, cancel)).await?;
        }
        survey.only_one_swarm(cluster.record())?;
        let stays = |name: &MachineName| match &spec.nodes {
            Nodes::Exactly(nodes) => nodes.iter().any(|node| node.name == *name),
            _ => true,
        };
        if !silent {
            Box::pin(gone::check_repair(cluster, &survey, stays)).await?;
        }
    }
    let (before, mut target) = current_and_desired(home, name, spec, &survey).await?;
    let is_running =
        |machine: &MachineRecord| known.get(&machine.name) == Some(&MachineState::Running);
    let checks = match spec.driver {
        Some(driver) if driver.adopts_hosts() => Vec::new(),
        _ if !silent
            && target.machines.iter().all(|one| {
                is_running(one) && spec.mounts_of(&target, one) == target.mounts_of(one)
            }) =>
        {
            Vec::new()
        }
        _ => {
            let (kind, checks) = run_preflight(home, &target, spec, is_new, known, context).await?;
            spec.driver = Some(kind);
            target = self::current_and_desired(home, name, spec, &survey).await?.1;
            checks
        }
    };
    let network = NetworkComparison::new(cluster.as_ref(), &target, spec)?;
    let nodes = survey.swarm_of_cluster(&before).and_then(|swarm| swarm.nodes.as_deref());
    let nodes = nodes.filter(|_| !spec.replace_swarm).unwrap_or_default();
    let new_hosts = inspect_hosts(home, name, spec, &network.inspection(), nodes, context).await?;
    let adopted_processors =
        new_hosts.networks.values().map(|host| host.processor.clone()).collect();
    let network = Box::pin(network.plan(&survey, new_hosts.networks, cancel));
    let states = states?;
    Box::pin(choose_engines(home, &before, &target, &spec.engine_versions, context)).await?;
    let grows = target.machines.len() > before.machines.len();
    let mut checks = if grows { checks } else { Vec::new() };
    let returns = |machine: &MachineRecord| !survey.has_leader() || !is_omitted(spec, machine);
    let (lost, losses) =
        Box::pin(check_lost_machines(home, &target, &states, &survey, returns)).await?;
    checks.extend(lost.into_iter().chain(of_others).chain(new_hosts.warnings));
    let Some(cluster) = &cluster else {
        let mut network = network.await?;
        checks.append(&mut network.warnings);
        return Ok(Observed {
            cluster: None,
            survey: Arc::default(),
            target,
            state: ClusterState::default(),
            manager: None,
            checks,
            logins: Logins::default(),
            network,
            ownership,
            risks: Vec::new(),
            losses,
            skipped_hosts: Vec::new(),
            adopted_volumes: new_hosts.volumes,
            adopted_processors,
        });
    };
    let (network, looked, logins) = tokio::join!(
        network,
        Box::pin(observe_state(cluster, &target, spec, &states, &survey, cancel)),
        Box::pin(Logins::check(cluster, &target, spec, &survey, cancel))
    );
    let logins = logins?;
    // A change of a host explains why its engine or its swarm is missing.
    let mut network = network?;
    let (mut state, manager) = looked?;
    checks.append(&mut network.warnings);
    let risks = network.drift.list_risks();
    for (_, machine) in state.machines.iter_mut().filter(|(name, _)| logins.failing.contains(name))
    {
        machine.health = Health::Node;
    }
    refusal::another_shape(cluster.record(), spec, &state)?;
    // An upgrade needs a working cluster, so a repair comes first.
    if state.machines.values().all(|machine| machine.health == Health::Node) {
        check_engines(&survey, &spec.engine_versions, true)?;
    }
    for name in state.machines.keys().filter(|name| !logins.stuck.contains(name)) {
        if let Some(obstacle @ (Obstacle::Listed(NodeState::Down) | Obstacle::Unreachable)) =
            Obstacle::find(&survey, name)
        {
            let fix = "check its connection to the managers, or restart the machine";
            checks.push(Check::warn(name.to_string(), obstacle.to_string(), fix));
        }
    }
    let interrupted =
        state.machines.keys().filter(|name| marks::upgrade(&cluster.files(name)).is_set());
    checks.extend(interrupted.map(|name| {
        Check::warn(name.to_string(), "its upgrade was interrupted", "upgrade the cluster again")
    }));
    Ok(Observed {
        skipped_hosts: list_skipped_hosts(spec, &target, &survey),
        adopted_volumes: new_hosts.volumes,
        adopted_processors,
        cluster: Some(cluster.clone()),
        network,
        survey: Arc::new(survey),
        target,
        state,
        manager,
        checks,
        logins,
        ownership,
        risks,
        losses,
    })
}

/// Returns a cluster's record, updated from its engines or empty if it is new, and the desired record.
pub(crate) async fn current_and_desired(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    found: &Survey,
) -> Result<(ClusterRecord, ClusterRecord), ClusterError> {
    let mut before = match ClusterRecord::load(home, name)? {
        Some(record) => record,
        None => ClusterRecord::new(name.clone(), spec.driver.unwrap_or(DriverKind::Container)),
    };
    found.update(&mut before);
    let mut made = match before.machines[..] {
        [] => BTreeSet::new(),
        _ => {
            existing::existing_machines(home, home.provider(before.driver).as_ref(), &before)
                .await?
        }
    };
    if let Nodes::Exactly(nodes) = &spec.nodes {
        // A machine that was deleted outside of skep is not created again only to be removed.
        let is_gone = |name: &MachineName| {
            matches!(found.part(name), Some(Part::Off(MachineState::Absent)))
                && !nodes.iter().any(|node| node.name == *name)
        };
        if made.iter().any(is_gone) {
            // With its disk it still has data, which only a step of the plan may delete.
            let disks = home.provider(before.driver).disks(name).await?;
            made.retain(|name| !is_gone(name) || disks.contains(name));
        }
    }
    let mut record = before.clone();
    spec.apply_to(&mut record, &made)?;
    Ok((before, record))
}

/// Checks whether the driver can create and start the machines. Chooses a driver for a new cluster
/// without one.
async fn run_preflight(
    home: &Home,
    target: &ClusterRecord,
    spec: &ClusterSpec,
    is_new: bool,
    states: &BTreeMap<MachineName, MachineState>,
    context: Context<'_>,
) -> Result<(DriverKind, Vec<Check>), ClusterError> {
    let exists = |machine: &&MachineRecord| states.contains_key(&machine.name);
    let mut request = Request {
        cluster: target.name.clone(),
        new_machines: target.machines.len() - target.machines.iter().filter(exists).count(),
        subnet: spec.subnet,
        new_network: target.subnet.is_none(),
        size: target.size,
        publish: target.publish.clone(),
        mounts: target.machines.iter().flat_map(|one| spec.mounts_of(target, one)).collect(),
        options: spec.driver_options(target.driver),
    };
    let (kind, mut checks) = if is_new && spec.driver.is_none() {
        request.options = spec.driver_options(DriverKind::Qemu);
        choose_as_step(home, &request, context).await?
    } else {
        let driver = home.provider(request.options.clone());
        (target.driver, driver.preflight(&request, context).await)
    };
    if target.swarm.is_none() {
        let root = &home.settings().host_root;
        checks.extend(overlay_pools(root, &spec.swarm.address_pool).1);
    }
    Ok((kind, require_passed(kind, checks, context.cancel)?))
}

/// Returns the state of an existing cluster, and a manager that responds.
async fn observe_state(
    cluster: &Cluster,
    target: &ClusterRecord,
    spec: &ClusterSpec,
    states: &BTreeMap<MachineName, MachineState>,
    survey: &Survey,
    cancel: &CancellationToken,
) -> Result<(ClusterState, Option<Engine>), ClusterError> {
    let record = cluster.record();
    let swarm = survey.swarm_of_cluster(record).filter(|swarm| swarm.nodes.is_some());
    let nodes = swarm.and_then(|swarm| swarm.nodes.clone());
    let engine = swarm.and_then(|swarm| swarm.managers.iter().find_map(|name| survey.engine(name)));
    let settings = async {
        let Some(engine) = engine else {
            quorum::refuse_lost_quorum(cluster, survey).await?;
            let is_lost = refusal::lost_swarm(cluster, target, survey, spec).await?;
            return Ok((Settings::default(), is_lost));
        };
        let swarm = Swarm::new(engine);
        refusal::another_swarm(record, spec, &swarm, cancel).await?;
        Ok::<_, ClusterError>((swarm_settings(&swarm, cancel).await?, false))
    };
    let answers = |one: &&MachineRecord| survey.local(&one.name).is_some();
    let due = join_all(record.machines.iter().filter(answers).map(async |one| {
        let is_due = tls::is_due(cluster, one, cancel).await;
        is_due.then(|| one.name.clone())
    }));
    let (settings, due) = tokio::join!(settings, due);
    let due: BTreeSet<MachineName> = due.into_iter().flatten().collect();
    let machine = |own: &MachineRecord| {
        let machine = machine_state(record, own, survey, nodes.as_deref());
        (own.name.clone(), Machine { is_due: due.contains(&own.name), ..machine })
    };
    // An individually created machine outside the swarm is never removed by a plan.
    let is_ours = |own: &&MachineRecord| {
        let is_named = spec.named().iter().any(|node| node.name == own.name);
        // Only the disk is left of a machine that is kept, but neither exists nor is requested.
        let is_disk = matches!(spec.nodes, Nodes::Exactly(_))
            && !is_named
            && target.machine(own.name.as_str()).is_some();
        let is_node = survey.role_of(&own.name).or(own.role).is_some();
        (states.contains_key(&own.name) || is_disk) && (is_node || is_named)
    };
    let dropped = record.machines.iter().filter(|own| target.machine(own.name.as_str()).is_none());
    let dropped = dropped.map(|own| own.name.clone());
    let listed = nodes.iter().flat_map(|nodes| orphaned_nodes(target, nodes));
    let listed = listed.filter_map(|node| node.hostname.parse().ok());
    let (settings, is_given_up) = settings?;
    let directory = cluster.home().layout().cluster(&record.name).directory().to_owned();
    // An unfinished registry is completed if one is requested, and otherwise removed like a complete one.
    let is_unfinished = spec.registry == Some(true) && marks::registry(&directory).is_set();
    let mut publish = BTreeSet::from_iter(record.publish.iter().copied());
    let runs = |own: &&MachineRecord| states.get(&own.name) == Some(&MachineState::Running);
    if let Some(machine) = find_publishing_machine(spec, record).filter(runs) {
        let driver = cluster.home().provider(record.driver);
        let closed = driver.list_unpublished(&cluster.id(machine), &spec.publish).await?;
        publish.retain(|port| !closed.contains(port));
    }
    let state = ClusterState {
        is_given_up,
        lacks_leader: engine.is_none(),
        driver: Some(record.driver),
        machines: record.machines.iter().filter(is_ours).map(machine).collect(),
        leftovers: dropped.chain(listed).collect(),
        publish,
        certificates: Some(trust::system_certificates(cluster.home(), record)),
        settings,
        registry: Some(record.registry.is_some() && !is_unfinished),
    };
    Ok((state, engine.cloned()))
}

/// Returns the state of a machine. `nodes` are the swarm's, if a manager lists them.
fn machine_state(
    record: &ClusterRecord,
    own: &MachineRecord,
    survey: &Survey,
    nodes: Option<&[Node]>,
) -> Machine {
    let listed = nodes.iter().copied().flatten().find(|node| Some(&node.id) == own.node.as_ref());
    let now = survey.local(&own.name).and_then(|local| local.node.as_ref());
    let former = now
        .zip(nodes)
        .map(|(now, nodes)| former_nodes(record, own, nodes, now))
        .unwrap_or_default();
    // The removal of stale entries is the first change of a node, so the others start from what it inherits.
    let node = survey.node_of(&own.name).or(listed).cloned().map(|mut node| {
        let inherited = handed_over(&node, &former);
        node.labels.extend(inherited.label_add);
        Node { availability: inherited.availability.unwrap_or(node.availability), ..node }
    });
    let node = node.as_ref();
    let availability = node.and_then(|node| match &node.availability {
        skep_swarm::Availability::Active => Some(Availability::Active),
        skep_swarm::Availability::Pause => Some(Availability::Pause),
        skep_swarm::Availability::Drain => Some(Availability::Drain),
        _ => None,
    });
    let health = match survey.part(&own.name) {
        Some(Part::Silent(_)) => Health::Silent,
        // The engine of a machine that is only a URL is not queried.
        Some(Part::Off(MachineState::Running)) => Health::Node,
        Some(Part::Off(_)) | None => Health::Off,
        Some(Part::Known(local))
            if nodes.is_some()
                && (local.state != LocalNodeState::Active
                    || survey.node_of(&own.name).is_none()) =>
        {
            Health::Outside
        }
        Some(Part::Known(local)) if local.state == LocalNodeState::Inactive => Health::Outside,
        Some(Part::Known(_)) => Health::Node,
    };
    let script = own.script.clone().map(|digest| Script { name: String::new(), digest });
    // For a machine that is off, the list is newer than the record.
    let role = survey.role_of(&own.name).or_else(|| node?.role.known()).or(own.role);
    Machine {
        health,
        is_due: false,
        has_former: !former.is_empty(),
        role: role.unwrap_or(Role::Worker),
        availability,
        // Pins belong to the stacks, and a hold of the schedules outlasts deployments.
        labels: node.map(|node| {
            node.labels
                .clone()
                .into_iter()
                .filter(|(key, _)| !key.starts_with(pins::LABEL_PREFIX) && key != HOLD_LABEL)
                .collect()
        }),
        size: own.size.or(record.size),
        engine: Some(own.engine.settings.clone()),
        script,
    }
}

async fn swarm_settings(
    swarm: &Swarm,
    cancel: &CancellationToken,
) -> Result<Settings, ClusterError> {
    let there = swarm.settings(cancel).await?;
    Ok(Settings {
        autolock: there.autolock,
        certificate_expiry: there.cert_expiry,
        heartbeat: there.dispatcher_heartbeat,
        task_history: there.task_history_limit,
        ..Settings::default()
    })
}

/// Returns whether a spec lists all nodes, and not this machine.
pub(crate) fn is_omitted(spec: &ClusterSpec, machine: &MachineRecord) -> bool {
    matches!(&spec.nodes, Nodes::Exactly(nodes) if nodes.iter().all(|one| one.name != machine.name))
}

/// Returns the machine to which the published ports of 127.0.0.1 lead, if `spec` has any: the first node that stays.
pub(crate) fn find_publishing_machine<'r>(
    spec: &ClusterSpec,
    record: &'r ClusterRecord,
) -> Option<&'r MachineRecord> {
    let first = record.machines.iter().find(|one| one.role.is_some() && !is_omitted(spec, one));
    first.filter(|_| !spec.publish.is_empty())
}
