//! What the nodes have at the paths that services bind, or name as the device of a volume. An engine does not tell.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
};
use skep_guest::Command;
use skep_service::{
    api::{Mount, Service, ServiceSpec, Task},
    pins::VolumeGroup,
    storage::{is_disk, is_path, list_data, list_excluded},
};
use skep_swarm::{Node, NodeId};
use tokio_util::sync::CancellationToken;

use super::{
    contents::{Data, DataKind, is_shared},
    inventory::Inventory,
    probe::{PROBE, PathState, ProbedPath},
};

/// Returns the path of the node that has the files of a mount, unless they are in the engine's directory.
fn find_path<'m>(mount: &Mount<'m>) -> Option<&'m str> {
    Some(mount.source).filter(|source| is_path(source)).or(mount.device())
}

fn list_paths(services: &[Service]) -> impl Iterator<Item = (&str, &str)> {
    let mounts = services.iter().flat_map(|service| list_data(&service.spec));
    let paths = mounts.filter_map(|mount| Some((mount.source, find_path(&mount)?)));
    paths.filter(|(_, path)| !path.contains("{{"))
}

impl Inventory {
    /// Asks the nodes for the paths of the present and the `planned` services. A node that fails becomes silent.
    pub(super) async fn probe_paths(
        &mut self,
        access: &SwarmAccess,
        planned: &[Service],
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let all = list_paths(&self.services).chain(list_paths(planned));
        let own = all.filter(|(_, path)| !is_shared(path, &self.shared));
        let paths =
            BTreeMap::from_iter(own.map(|(source, path)| (source.to_owned(), path.to_owned())));
        if paths.is_empty() {
            return Ok(());
        }
        let command =
            &Command::script("looking for directories", PROBE).args(paths.values()).as_root();
        let ask = async |node: &NodeEngine| {
            let output = access.run_query(node, command, cancel).await?.text();
            let states: Option<Vec<_>> = output.lines().map(PathState::parse).collect();
            let invalid = || ClusterError::request("its list of directories is invalid");
            states.filter(|states| states.len() == paths.len()).ok_or_else(invalid)
        };
        let answers = access.ask_nodes(cancel, ask).await?;
        for (index, (source, path)) in paths.iter().enumerate() {
            let mut states = BTreeMap::new();
            for (node, own) in &answers.answered {
                states.insert(node.id.clone(), own[index]);
                let is_listed =
                    self.data.iter().any(|(id, data)| *id == node.id && data.name == *source);
                if is_path(source) && own[index] != PathState::Missing && !is_listed {
                    self.add_data(
                        &node.id,
                        Data::new(DataKind::Directory, source, &node.name, Value::Null),
                    );
                }
            }
            let probed = ProbedPath { path: path.clone(), states };
            for (_, data) in self.data.iter_mut().filter(|(_, data)| data.name == *source) {
                data.kind = if probed.is_shared() { DataKind::Remote } else { data.kind };
            }
            self.paths.insert(source.clone(), probed);
        }
        for node in answers.silent {
            if self.silent.iter().all(|known| known.id != node.id) {
                self.silent.push(node);
            }
        }
        Ok(())
    }

    /// Returns the sources that look like data in the specifications of services, but are on no node's disks.
    pub fn list_remote(&self, services: &[Service]) -> BTreeSet<String> {
        let listed = self.list_data().filter(|data| data.kind == DataKind::Remote);
        let is_remote = |(source, path): &(&str, &str)| {
            is_shared(path, &self.shared)
                || self.paths.get(*source).is_some_and(ProbedPath::is_shared)
        };
        let bound = list_paths(services).filter(is_remote).map(|(source, _)| source.to_owned());
        listed.map(|data| data.name.clone()).chain(bound).collect()
    }

    /// Returns the directories and the volumes on devices that the backups of a service should have.
    pub fn list_directories(&self, service: &Service) -> BTreeSet<String> {
        let spec: &ServiceSpec = &service.spec;
        let remote = self.list_remote(std::slice::from_ref(service));
        let is_device = |name: &str| {
            self.list_data().any(|data| data.name == name && data.kind == DataKind::Device)
        };
        let outside =
            list_data(spec).filter(|mount| find_path(mount).is_some() || is_device(mount.source));
        let mut sources = BTreeSet::from_iter(outside.map(|mount| mount.source.to_owned()));
        sources.retain(|source| {
            !remote.contains(source)
                && !source.contains("{{")
                && list_excluded(spec).all(|excluded| excluded != source)
        });
        sources
    }

    /// Returns the path of a directory or a device, if the nodes were asked for it.
    pub fn find_path(&self, source: &str) -> Option<&str> {
        self.paths.get(source).map(|probed| probed.path.as_str())
    }

    /// Returns the path of a source if a node has answered that it lacks that directory.
    pub fn find_missing_directory(&self, source: &str, node: &NodeId) -> Option<&str> {
        let probed = self.paths.get(source).filter(|probed| !is_disk(&probed.path))?;
        (probed.states.get(node) == Some(&PathState::Missing)).then_some(&probed.path)
    }

    /// Returns whether data is a single file or a whole disk, and so not a directory of its node.
    pub fn is_file(&self, data: &Data) -> bool {
        let probed =
            self.paths.get(&data.name).into_iter().flat_map(|probed| probed.states.values());
        data.find_path().is_some_and(is_disk)
            || probed.into_iter().any(|state| *state == PathState::File)
    }

    /// Returns whether a node has all directories and devices of a group.
    pub fn has_paths(&self, group: &VolumeGroup, node: &Node) -> bool {
        group.volumes.iter().all(|source| match self.paths.get(source) {
            Some(probed) => probed.is_on(&node.id),
            None => !is_path(source),
        })
    }

    /// Returns one of `nodes` for a group without data, preferably one that has its directories.
    pub fn choose_node<'n>(
        &self,
        group: &VolumeGroup,
        nodes: impl Iterator<Item = &'n Node> + Clone,
        running: &[Task],
    ) -> Option<&'n Node> {
        let prepared = nodes.clone().filter(|node| self.has_paths(group, node));
        group.choose_node(prepared, running).or_else(|| group.choose_node(nodes, running))
    }
}
