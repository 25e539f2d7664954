//! The status of a cluster, from its driver, engines and swarm, which are queried in parallel.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

use futures_util::future::join_all;
use skep_context::scaled;
use skep_model::{MachineName, MachineState, Role};
use skep_swarm::{LocalNodeState, NodeId, NodeRow, NodeState, Swarm};
use tokio_util::sync::CancellationToken;

use crate::{
    Cluster, ClusterError, ClusterRecord, MachineRecord,
    connect::engines::engine_release,
    connect::observation::{Observation, Queries},
    state::{
        problems::{MachineProblem, find_problems},
        readiness::Obstacle,
        survey::{ObservedSwarm, Part, Survey, query_timeout, survey_with},
    },
    swarms::SwarmConflict,
};

/// The time limit for nodes to report to a new leader.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(10);

/// The status of a cluster.
#[derive(Debug)]
pub struct Status {
    pub machines: Vec<MachineStatus>,
    /// Nodes of the swarm that belong to no machine on record, also former nodes of recreated machines.
    pub strays: Vec<NodeRow>,
    /// Why the swarm could not be queried, if so.
    pub swarm: Result<(), ClusterError>,
}

/// The status of a machine.
#[derive(Debug)]
pub struct MachineStatus {
    pub name: MachineName,
    /// Its current role, or the last known one.
    pub role: Option<Role>,
    pub state: MachineState,
    /// Its address for this host, once it has one.
    pub address: Option<IpAddr>,
    /// Its address among the nodes, once it has one.
    pub cluster_address: Option<Ipv4Addr>,
    /// The release of its engine, or why it is unknown.
    pub engine: Result<String, ClusterError>,
    /// The swarm state that its engine reports, if it responds.
    pub membership: Option<LocalNodeState>,
    /// The ID of its swarm if that is not the cluster's; empty if unknown.
    pub other_swarm: Option<String>,
    /// Its node in the swarm, if it is one.
    pub node: Option<NodeRow>,
    /// Its problems, apart from an engine that does not respond.
    pub ailments: Vec<MachineProblem>,
}

impl Status {
    /// Returns whether no machine is in a swarm or should be. The cluster then needs none.
    pub fn are_alone(&self) -> bool {
        self.machines.iter().all(|machine| {
            machine.role.is_none()
                && machine.membership.is_none_or(|state| state == LocalNodeState::Inactive)
        })
    }

    /// Returns whether the swarm has lost its quorum.
    pub fn quorum_is_lost(&self) -> bool {
        matches!(
            &self.swarm,
            Err(ClusterError::NoSwarm { doubt: SwarmConflict::NoQuorum { .. }, .. })
        )
    }

    /// Returns whether all machines run without problems, and all nodes that exist or should exist are ready.
    pub fn is_as_desired(&self) -> bool {
        (self.swarm.is_ok() || self.are_alone())
            && self.machines.iter().all(|machine| {
                machine.state == MachineState::Running
                    && machine.engine.is_ok()
                    && machine.ailments.is_empty()
                    && machine.other_swarm.is_none()
                    && machine.node.as_ref().map_or(machine.role.is_none(), |node| {
                        Obstacle::of_row(machine.membership, node).is_none()
                    })
            })
    }
}

/// Queries all machines, their engines and the swarm in parallel.
///
/// # Errors
/// [`ClusterError::Machine`] if the driver does not respond; [`ClusterError::Cancelled`]. Machines or a swarm that do
/// not respond are part of the [`Status`].
pub async fn status(cluster: &Cluster, cancel: &CancellationToken) -> Result<Status, ClusterError> {
    let record = cluster.record();
    let patience = query_timeout(record);
    let observation = Observation::begin(cluster.home());
    observation.ask_early(cluster, Queries::MACHINES);
    let cluster = &observation.include(cluster);
    let states = cluster.query_states().await?;
    let urls = record.machines.iter().filter(|one| !one.system().has_login());
    let releases = join_all(urls.map(|machine| async {
        let release = engine_release(cluster, machine.name.as_str(), cancel).await;
        (machine.name.clone(), release)
    }));
    let runs = |machine: &&MachineRecord| {
        machine.system().has_login() && states.get(&machine.name) == Some(&MachineState::Running)
    };
    let ailments = join_all(record.machines.iter().filter(runs).map(|machine| async {
        let found = tokio::time::timeout(patience, find_problems(cluster, machine, cancel)).await;
        (machine.name.clone(), found.unwrap_or_default())
    }));
    let (survey, releases, ailments) =
        tokio::join!(survey_with(cluster, &states, cancel), releases, ailments);
    // The list of the nodes may have to wait for a leader.
    drop(observation);
    let survey = survey?;
    let main = survey.swarm_of_cluster(record);
    let (mut nodes, swarm) = match node_rows(record, &survey, main, patience, cancel).await {
        Ok(nodes) => (nodes, Ok(())),
        Err(error) => (Vec::new(), Err(error)),
    };
    if cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    // If two nodes have the same name, the ready one belongs to the machine.
    nodes.sort_by_key(|node| node.state != NodeState::Ready);
    let other = |machine: &MachineRecord| {
        let own = survey.swarm_of(&machine.name)?;
        main.is_some_and(|main| main != own).then(|| own.id.clone().unwrap_or_default())
    };
    let seen: Vec<_> = record
        .machines
        .iter()
        .map(|one| (survey.role_of(&one.name), other(one), survey.engine(&one.name).cloned()))
        .collect();
    let mut parts: BTreeMap<MachineName, Part> = survey.parts.into_iter().collect();
    let mut releases: BTreeMap<MachineName, _> = releases.into_iter().collect();
    let mut ailments: BTreeMap<MachineName, _> = ailments.into_iter().collect();
    let mut machines = Vec::new();
    for (machine, (role, other_swarm, engine)) in record.machines.iter().zip(seen) {
        let part = parts.remove(&machine.name);
        let place = place_of(&nodes, machine, part.as_ref());
        machines.push(MachineStatus {
            name: machine.name.clone(),
            role: role.or(machine.role),
            state: states.get(&machine.name).copied().unwrap_or(MachineState::Absent),
            address: cluster.reach(machine).ok().map(|reach| reach.host),
            cluster_address: record.address(machine),
            membership: part.as_ref().and_then(Part::local).map(|local| local.state),
            other_swarm,
            node: place.map(|place| nodes.remove(place)),
            ailments: ailments.remove(&machine.name).unwrap_or_default(),
            engine: match (releases.remove(&machine.name), engine, part) {
                (Some(asked), _, _) => asked,
                (None, Some(engine), _) => match cluster.find_lost_key(machine) {
                    Some(lost) => Err(lost),
                    None => Ok(engine.release().to_owned()),
                },
                (None, None, Some(Part::Silent(error))) => Err(*error),
                (None, None, Some(Part::Off(state))) => Err(ClusterError::Off { state }),
                (None, None, Some(Part::Known(_)) | None) => {
                    Err(ClusterError::Off { state: MachineState::Absent })
                }
            },
        });
    }
    Ok(Status { machines, strays: nodes, swarm })
}

/// Returns the swarm's nodes, or why they cannot be listed.
async fn node_rows(
    record: &ClusterRecord,
    survey: &Survey,
    main: Option<&ObservedSwarm>,
    patience: Duration,
    cancel: &CancellationToken,
) -> Result<Vec<NodeRow>, ClusterError> {
    // A quorum of managers without a list is electing a leader, which takes seconds.
    let asked = main.and_then(|found| {
        let answers = found.nodes.is_some() || found.quorum().is_there();
        let engine = || found.managers.iter().find_map(|name| survey.engine(name));
        Some((found, answers.then(engine)??))
    });
    if let Some((found, engine)) = asked {
        let swarm = Swarm::new(engine);
        let rows = async {
            if found.nodes.is_none() {
                swarm.nodes_once_led(patience, cancel).await?;
            }
            swarm.rows_once_heard(scaled(HEARTBEAT_TIMEOUT), cancel).await
        };
        match tokio::time::timeout(2 * patience, rows).await {
            // The managers have not elected a leader.
            Ok(Err(error)) if error.may_pass() => {}
            Ok(ended) => return Ok(ended?),
            Err(_elapsed) => return Err(ClusterError::Silent { within: 2 * patience }),
        }
    }
    let locked = survey.locked();
    match main {
        Some(swarm) => Err(ClusterError::no_swarm(&record.name, survey.doubt(swarm))),
        None if !locked.is_empty() => {
            Err(ClusterError::no_swarm(&record.name, SwarmConflict::Locked(locked)))
        }
        None => Err(ClusterError::NoManager { name: record.name.clone(), tried: Vec::new() }),
    }
}

/// Returns the place of a machine's node in the list: by the ID that its engine reports, or if it does not respond, by
/// the last known ID or the name.
fn place_of(nodes: &[NodeRow], machine: &MachineRecord, part: Option<&Part>) -> Option<usize> {
    let local = part.and_then(Part::local);
    if let Some(local) = local {
        let own = local.node.as_ref()?;
        return nodes.iter().position(|node| node.id == *own);
    }
    let by_id = |own: &NodeId| nodes.iter().position(|node| node.id == *own);
    let by_name = || nodes.iter().position(|node| node.hostname == machine.name.as_str());
    machine.node.as_ref().and_then(by_id).or_else(by_name)
}

/// Returns the machines of a cluster with their states, without querying the machines themselves.
///
/// # Errors
/// [`ClusterError::Machine`].
pub async fn states(cluster: &Cluster) -> Result<Vec<(MachineRecord, MachineState)>, ClusterError> {
    let record = cluster.record();
    let states = cluster.query_states().await?;
    let state = |machine: &MachineRecord| states.get(&machine.name).copied();
    let machines = record.machines.iter();
    Ok(machines
        .map(|machine| (machine.clone(), state(machine).unwrap_or(MachineState::Absent)))
        .collect())
}
