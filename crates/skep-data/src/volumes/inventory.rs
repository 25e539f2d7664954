//! The data of all nodes of a swarm, the services that mount it, and its current copies.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use skep_access::{
    ClusterError,
    connect::nodes::{NodeAnswers, SilentNode, SwarmAccess},
};
use skep_context::scaled;
use skep_service::{
    api::{Service, Task, TaskState, Volume},
    pins::{VolumeGroup, declines_pins, format_pin, group_volumes, is_pinned, uses_volume},
    storage::is_path,
};
use skep_swarm::{Node, NodeId};
use tokio_util::sync::CancellationToken;

use super::{
    contents::{Data, DataKind, WARNING_TIMEOUT, list_shared, read_engine},
    probe::ProbedPath,
};

/// The data of a swarm's nodes. Every command that moves, restarts, removes or saves data asks it.
#[derive(Debug)]
pub struct Inventory {
    /// By name and node.
    pub(super) data: Vec<(NodeId, Data)>,
    /// The nodes whose data is unknown.
    pub silent: Vec<SilentNode>,
    pub nodes: Vec<Node>,
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
    /// What the nodes have at the paths of directories and devices, by their sources. Without logins it is empty.
    pub(super) paths: BTreeMap<String, ProbedPath>,
    /// The directories of this host in the machines.
    pub(super) shared: Vec<PathBuf>,
}

/// How much an inventory asks of the engines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// An engine that does not answer at once is silent.
    Brief,
    Names,
    /// Each engine reads the size of every file.
    Sizes,
}

/// A copy of a volume that its service has left behind.
#[derive(Debug)]
pub struct StrayCopy<'a> {
    pub left: &'a Data,
    pub used: &'a Data,
}

impl Inventory {
    /// Asks the manager and all nodes. It does not wait long for a node, so it suits warnings.
    ///
    /// # Errors
    /// [`ClusterError::Service`] if the manager does not answer; [`ClusterError::Cancelled`].
    pub async fn take_briefly(
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        Self::take(access, Depth::Brief, cancel).await
    }

    /// Asks the manager and all nodes. Those that do not answer are [`silent`](Self::silent).
    pub async fn take(
        access: &SwarmAccess,
        depth: Depth,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        Self::take_for(access, &[], depth, cancel).await
    }

    /// As [`take`](Self::take), and also looks for the directories of `planned` services.
    pub async fn take_for(
        access: &SwarmAccess,
        planned: &[Service],
        depth: Depth,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let answers = access.ask_nodes(cancel, |node| async move {
            let shared = access.cluster.as_ref().and_then(|cluster| {
                Some(list_shared(cluster, cluster.record().machine(&node.name)?))
            });
            let engine = match depth {
                Depth::Brief => node.engine.with_deadline(scaled(WARNING_TIMEOUT)),
                _ => node.engine.clone(),
            };
            let shared = shared.unwrap_or_default();
            Ok(read_engine(&node.name, &engine, &shared, depth == Depth::Sizes, cancel).await?)
        });
        let client = access.services();
        let (answers, services, tasks) =
            tokio::join!(Box::pin(answers), client.list(cancel), client.tasks(&[], cancel));
        let NodeAnswers { answered, silent } = answers?;
        let data = answered.into_iter().map(|(node, data)| (node.id.clone(), data)).collect();
        let mut inventory = Self::new(data, silent, access.nodes.clone(), services?, tasks?);
        if let Some(cluster) = &access.cluster {
            let machines = cluster.record().machines.iter();
            inventory.shared = machines.flat_map(|machine| list_shared(cluster, machine)).collect();
            Box::pin(inventory.probe_paths(access, planned, cancel)).await?;
        }
        Ok(inventory)
    }

    /// Completes what the engines know with the pins and the services.
    pub(super) fn new(
        answered: Vec<(NodeId, Vec<Data>)>,
        silent: Vec<SilentNode>,
        nodes: Vec<Node>,
        services: Vec<Service>,
        tasks: Vec<Task>,
    ) -> Self {
        let mut inventory = Self {
            data: Vec::new(),
            silent,
            nodes,
            services,
            tasks,
            paths: BTreeMap::new(),
            shared: Vec::new(),
        };
        for (id, own) in answered {
            own.into_iter().for_each(|data| inventory.add_data(&id, data));
        }
        inventory.data.sort_by(|(_, one), (_, other)| one.name.cmp(&other.name));
        inventory
    }

    pub(super) fn add_data(&mut self, id: &NodeId, mut data: Data) {
        let label = format_pin(&data.name);
        data.is_pinned =
            self.nodes.iter().any(|node| node.id == *id && node.labels.contains_key(&label));
        let users = self.services.iter().map(|service| &service.spec).filter(|spec| {
            uses_volume(spec, &data.name) && (data.is_pinned || !is_pinned(spec, &data.name))
        });
        let users: Vec<_> = users.map(|spec| spec.name.clone()).collect();
        data.services.extend(users);
        self.data.push((id.clone(), data));
    }

    /// Returns the data of the nodes that have answered.
    pub fn list_data(&self) -> impl Iterator<Item = &Data> {
        self.data.iter().map(|(_, data)| data)
    }

    /// Returns why the data of a node is unknown, by its name.
    pub fn explain_silence(&self, node: &str) -> Option<String> {
        // A stale entry has the name of a node that answers.
        let is_silent = |own: &Node| self.silent.iter().any(|one| one.id == own.id);
        let all_are = self.nodes.iter().filter(|own| own.called() == node).all(is_silent);
        self.silent.iter().find(|one| one.name == node && all_are).map(ToString::to_string)
    }

    /// Returns the nodes of each volume, and of each directory that is not empty.
    pub(super) fn list_copies(&self) -> BTreeMap<String, BTreeSet<NodeId>> {
        let mut copies = BTreeMap::<_, BTreeSet<_>>::new();
        for (node, data) in &self.data {
            if data.kind != DataKind::Remote && !self.paths.contains_key(&data.name) {
                copies.entry(data.name.clone()).or_default().insert(node.clone());
            }
        }
        for (source, probed) in &self.paths {
            copies.insert(source.clone(), probed.list_holders().cloned().collect());
        }
        copies.retain(|_, nodes| !nodes.is_empty());
        copies
    }

    /// Returns whether a node that has answered has a volume, or files in a directory.
    pub fn has_data(&self, source: &str) -> bool {
        match self.paths.get(source) {
            Some(probed) => probed.list_holders().next().is_some() || probed.is_shared(),
            None => self.list_data().any(|data| data.name == source),
        }
    }

    /// Returns whether a task that the swarm still lists has mounted a source.
    pub fn was_mounted(&self, source: &str) -> bool {
        self.tasks.iter().any(|task| {
            task.status.container_status.as_ref().is_some_and(|one| !one.container_id.is_empty())
                && task.spec.container_spec.mounts().any(|mount| mount.source == source)
        })
    }

    /// Groups the data of services that can be pinned.
    pub fn group_volumes(&self, services: &[Service]) -> Vec<VolumeGroup> {
        group_volumes(services, &self.list_remote(services))
    }

    /// Returns each volume or directory of which the running tasks of one service use several copies, with that service
    /// and these copies.
    pub fn list_diverged(&self) -> Vec<(Service, Vec<&Data>)> {
        let mut found = Vec::new();
        for group in self.group_volumes(&self.services) {
            for service in group.services.iter().filter(|one| !declines_pins(&one.spec)) {
                for source in group.list_mounted(&service.spec) {
                    let is_used = |data: &&Data| {
                        data.name == *source
                            && data.mounts.iter().any(|mount| mount.service == service.spec.name)
                    };
                    let copies = Vec::from_iter(self.list_data().filter(is_used));
                    let is_split = copies.len() > 1 && !is_pinned(&service.spec, source);
                    found.extend(is_split.then(|| (service.clone(), copies)));
                }
            }
        }
        found
    }

    /// Whether only the disks can tell where a group's data is, because a volume has no pin and no task has used it.
    pub(crate) fn depends_on_disks(&self, group: &VolumeGroup, nodes: &[Node]) -> bool {
        group.volumes.iter().any(|volume| {
            let mut single = group.clone();
            single.volumes = [volume.clone()].into();
            single.locate(nodes, &self.tasks, &BTreeMap::new()).is_empty()
        })
    }

    /// Returns the `nodes` that have the current data of a group.
    ///
    /// # Errors
    /// A node that should have answered, if it may have that data.
    pub fn locate<'n>(
        &self,
        group: &VolumeGroup,
        nodes: &'n [Node],
    ) -> Result<Vec<&'n Node>, &SilentNode> {
        match self.silent.iter().find(|one| one.is_unexpected()) {
            Some(silent) if self.depends_on_disks(group, nodes) => Err(silent),
            _ => Ok(group.locate(nodes, &self.tasks, &self.list_copies())),
        }
    }

    /// Returns the copies of volumes that a service has left: it runs with a newer one, or has run with both. Copies
    /// that are known to be empty do not count.
    pub fn list_stray_copies(&self) -> Vec<StrayCopy<'_>> {
        let mut found = Vec::new();
        for group in self.group_volumes(&self.services) {
            let is_own = |task: &&Task| group.services.iter().any(|one| one.id == task.service_id);
            let has_run_on = |node: &NodeId| {
                self.tasks.iter().filter(is_own).any(|task| {
                    task.node_id == *node
                        && task.status.state >= TaskState::Running
                        && task.status.container_status.is_some()
                })
            };
            let is_used = |data: &Data| {
                let mut users = data.mounts.iter().map(|mount| &mount.service);
                users.any(|user| group.services.iter().any(|one| one.spec.name == *user))
            };
            for volume in group.volumes.iter().filter(|source| !is_path(source)) {
                let copies = self.data.iter().filter(|(_, data)| data.name == *volume);
                let used = copies.clone().map(|(_, data)| data).filter(|data| is_used(data));
                let Some(used) = used.max_by_key(|data| read_creation(data)) else { continue };
                for (node, left) in copies.filter(|(_, data)| !is_used(data)) {
                    // A global service creates a copy on every node.
                    let is_older = !left.is_mounted && read_creation(left) <= read_creation(used);
                    if (is_older || has_run_on(node)) && left.size() != Some(0) {
                        found.push(StrayCopy { left, used });
                    }
                }
            }
        }
        found
    }
}

fn read_creation(data: &Data) -> Option<jiff::Timestamp> {
    Volume::read(&data.details).created()
}
