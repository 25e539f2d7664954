//! The tasks on each node of a swarm.

use std::collections::{BTreeMap, BTreeSet};

use skep_access::{Cluster, ClusterError, MachineRecord};
use skep_model::{MachineName, MachineState};
use skep_service::{
    ServiceError, Services,
    api::{Id, Mode, Service, Task, TaskState},
    schedule::is_any_job,
};
use skep_swarm::{Availability, Node, NodeId, NodeRole, NodeState, Swarm};
use tokio_util::sync::CancellationToken;

/// The known state of the swarm that machines are in.
#[derive(Debug)]
pub(super) enum SwarmLoad {
    None,
    /// No manager responds.
    Silent {
        reason: String,
    },
    /// A manager has responded.
    Swarm {
        /// The load of each node, by host name.
        loads: BTreeMap<String, NodeLoad>,
        any_tasks: bool,
    },
}

/// A node and its tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NodeLoad {
    pub(super) node: NodeId,
    pub(super) is_manager: bool,
    pub(super) is_leader: bool,
    pub(super) was_ready: bool,
    pub(super) availability: Availability,
    /// The number of running tasks of each service, by its name.
    pub(super) tasks: BTreeMap<String, usize>,
    pub(super) ids: BTreeSet<Id>,
    /// The tasks of the swarm that are about to run in addition to the present ones.
    pub(super) starting: BTreeSet<Id>,
    /// The number of tasks in the whole swarm, for each service with tasks on this node. Omits
    /// jobs, which end by themselves.
    pub(super) services: BTreeMap<Id, usize>,
}

pub(super) async fn observe_load(
    cluster: &Cluster,
    machines: &[&MachineRecord],
    cancel: &CancellationToken,
) -> Result<SwarmLoad, ClusterError> {
    if machines.iter().all(|machine| !machine.system().has_login()) {
        return Ok(SwarmLoad::None);
    }
    let asked = async {
        let (engine, _) = cluster.manager(cancel).await?;
        let services = Services::new(&engine);
        let nodes = Swarm::new(&engine).nodes(cancel).await?;
        let all = services.list(cancel).await.map_err(query_error)?;
        let tasks = services.tasks(&[], cancel).await.map_err(query_error)?;
        let mut world = compute_load(&nodes, &all, &tasks);
        // Managers notice only after some seconds that a machine is off: the driver already knows.
        let record = cluster.record();
        let states = cluster.query_states().await?;
        let is_off =
            |machine: &&MachineRecord| states.get(&machine.name) != Some(&MachineState::Running);
        world.are_off(record.machines.iter().filter(is_off).map(|machine| &machine.name));
        Ok::<_, ClusterError>(world)
    };
    let reason = match asked.await {
        Ok(world) => return Ok(world),
        Err(error) if error.is_cancelled() => return Err(ClusterError::Cancelled),
        Err(error) => error.to_string(),
    };
    // Either there is no swarm, or no manager responds. The engines' states decide, or else the record.
    let asked = machines.iter().map(|machine| async {
        let info = async {
            Ok::<_, ClusterError>(cluster.engine(machine, cancel).await?.info(cancel).await?)
        };
        match info.await {
            Ok(info) => !matches!(info.swarm.local_node_state.as_str(), "inactive" | ""),
            Err(_) => machine.node.is_some(),
        }
    });
    let in_one = futures_util::future::join_all(asked).await;
    if cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    Ok(if in_one.contains(&true) { SwarmLoad::Silent { reason } } else { SwarmLoad::None })
}

/// Converts the error of a query about services.
pub(super) fn query_error(error: ServiceError) -> ClusterError {
    match error {
        ServiceError::Engine { source, .. } => source.into(),
        other => ClusterError::Request { reason: other.to_string().into() },
    }
}

/// Returns the tasks that are running, and should be.
pub(super) fn running_tasks(tasks: &[Task]) -> impl Iterator<Item = &Task> {
    tasks.iter().filter(|task| {
        task.status.state == TaskState::Running && task.desired_state <= TaskState::Running
    })
}

/// Describes the newest task of a service that should run and does not, as the end of a sentence.
pub(super) fn describe_pending(tasks: &[Task], service: &Id) -> String {
    let waits = |task: &&Task| {
        task.service_id == *service
            && task.desired_state <= TaskState::Running
            && task.status.state != TaskState::Running
    };
    let newest = tasks.iter().filter(waits).max_by_key(|task| task.created_at);
    newest.map_or_else(String::new, |task| match task.status.err.as_str() {
        "" => format!(", one is {}", task.status.state),
        error => format!(", one is {}: {error}", task.status.state),
    })
}

/// Returns the number of replicas of a service, if its mode has one.
pub(super) fn replica_count(service: &Service) -> Option<usize> {
    match service.spec.mode {
        Mode::Replicated { replicas } => replicas.and_then(|count| usize::try_from(count).ok()),
        _ => None,
    }
}

/// Returns the load of all nodes. If several nodes have the same name, the ready one is the machine's.
pub(super) fn compute_load(nodes: &[Node], services: &[Service], tasks: &[Task]) -> SwarmLoad {
    let ready: BTreeSet<&str> = nodes
        .iter()
        .filter(|node| node.state == NodeState::Ready)
        .map(|node| node.id.as_str())
        .collect();
    // The last report about tasks on a node that is down is outdated.
    let live: Vec<&Task> =
        running_tasks(tasks).filter(|task| ready.contains(task.node_id.as_str())).collect();
    let slots: BTreeSet<_> = live.iter().map(|task| (&task.service_id, task.slot)).collect();
    let starting = tasks.iter().filter(|task| {
        (TaskState::Assigned..TaskState::Running).contains(&task.status.state)
            && !slots.contains(&(&task.service_id, task.slot))
    });
    let starting: BTreeSet<_> = starting.map(|task| task.id.clone()).collect();
    let mut loads: BTreeMap<String, NodeLoad> = BTreeMap::new();
    for node in nodes {
        let was_ready = node.state == NodeState::Ready;
        if loads.get(&node.hostname).is_some_and(|other| other.was_ready || !was_ready) {
            continue;
        }
        let mut load = NodeLoad {
            node: node.id.clone(),
            // A restarted manager is missing in the list of managers for a moment.
            is_manager: node.manager.is_some() || node.role == NodeRole::Manager,
            is_leader: node.is_leader(),
            was_ready,
            availability: node.availability.clone(),
            tasks: BTreeMap::new(),
            ids: BTreeSet::new(),
            starting: starting.clone(),
            services: BTreeMap::new(),
        };
        for task in live.iter().filter(|task| task.node_id.as_str() == node.id.as_str()) {
            let service = services.iter().find(|service| service.id == task.service_id);
            let name = service.map_or(task.service_id.as_str(), |service| &service.spec.name);
            *load.tasks.entry(name.to_owned()).or_default() += 1;
            load.ids.insert(task.id.clone());
            if service.is_some_and(|service| !is_any_job(&service.spec)) {
                let others = live.iter().filter(|other| other.service_id == task.service_id);
                // An engine that was just restarted may still report the task that it has replaced.
                let places: BTreeSet<_> = others.map(|task| (task.slot, &task.node_id)).collect();
                load.services.insert(task.service_id.clone(), places.len());
            }
        }
        loads.insert(node.hostname.clone(), load);
    }
    SwarmLoad::Swarm { loads, any_tasks: !live.is_empty() }
}

impl SwarmLoad {
    /// Returns the node of this name and its tasks.
    pub(super) fn load(&self, name: impl AsRef<str>) -> Option<&NodeLoad> {
        match self {
            SwarmLoad::Swarm { loads, .. } => loads.get(name.as_ref()),
            SwarmLoad::None | SwarmLoad::Silent { .. } => None,
        }
    }

    /// Marks the nodes of machines that are off as not ready, even if the swarm still lists them as ready.
    fn are_off<'m>(&mut self, machines: impl Iterator<Item = &'m MachineName>) {
        let SwarmLoad::Swarm { loads, .. } = self else { return };
        for machine in machines {
            if let Some(load) = loads.get_mut(machine.as_str()) {
                load.was_ready = false;
            }
        }
    }

    /// Returns the names of all ready nodes.
    pub(super) fn ready(&self) -> Vec<&str> {
        match self {
            SwarmLoad::Swarm { loads, .. } => {
                let ready = loads.iter().filter(|(_, load)| load.was_ready);
                ready.map(|(name, _)| name.as_str()).collect()
            }
            SwarmLoad::None | SwarmLoad::Silent { .. } => Vec::new(),
        }
    }

    /// Returns the number of nodes that run a service.
    pub(super) fn nodes_of(&self, service: &Id) -> usize {
        let SwarmLoad::Swarm { loads, .. } = self else { return 0 };
        let runs = |load: &&NodeLoad| load.was_ready && load.services.contains_key(service);
        loads.values().filter(runs).count()
    }
}

#[cfg(test)]
pub(super) mod tests;
