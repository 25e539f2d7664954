//! Selects the volumes and dumps of a backup, and cuts them into the entries of its file.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
};
use skep_context::Context;
use skep_data::volumes::{BUFFER, Data, DataKind, Depth, Inventory, SharedVolumes, is_anonymous};
pub(crate) use skep_node::backup::CACHE_VOLUME;
use skep_node::{
    backup::records::SavedDump,
    storage::{AnonymousRules, list_unsaved},
};
use skep_service::api::Container;
use tokio::{
    io::{AsyncReadExt as _, DuplexStream, duplex},
    sync::mpsc,
};
use tokio_util::sync::CancellationToken;

use super::{
    dump_source::DumpSource,
    file::{Entry, PIECE_BYTES, name_piece},
    manifest::{OmittedData, SavedVolume, name_dump_directory, name_volume_directory},
};

/// The data of a backup.
#[derive(Default)]
pub(super) struct Contents {
    dumps: Vec<DumpSource>,
    /// In the order of the file.
    pub(super) volumes: Vec<SavedVolume>,
    pub(super) omitted: Vec<OmittedData>,
    groups: Vec<SharedVolumes>,
}

impl Contents {
    /// Asks all nodes, and refuses if one does not answer.
    pub(super) async fn select(
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let inventory = Inventory::take(access, Depth::Names, cancel).await?;
        let (mut volumes, omitted) = select_volumes(&inventory)?;
        let mut nodes: Vec<(String, Vec<Container>)> = Vec::new();
        for node in &access.reached {
            let containers = node.engine.get_json("/containers/json", &[("all", "1")], cancel);
            nodes.push((node.name.clone(), containers.await?));
        }
        let mut dumps = DumpSource::list(access, &inventory, &nodes, cancel).await?;
        for volume in &mut volumes {
            volume.dumped = dumps.iter().any(|one| {
                one.node == volume.node
                    && one.volumes.are_replaced
                    && one.volumes.names.contains(&volume.name)
            });
        }
        for dump in &mut dumps {
            let is_saved = |name: &String| volumes.iter().any(|one| one.name == *name);
            dump.volumes.names.retain(is_saved);
        }
        // A new task gets an empty anonymous volume anyway.
        volumes.retain(|volume| !volume.dumped || volume.anonymous.is_none());
        let mut groups = Vec::from_iter(nodes.iter().flat_map(|(node, containers)| {
            let is_copied = |data: &&Data| {
                data.node == *node
                    && volumes
                        .iter()
                        .any(|one| one.node == *node && one.name == data.name && !one.dumped)
            };
            group_data(
                &inventory,
                node,
                &Vec::from_iter(inventory.list_data().filter(is_copied)),
                containers,
            )
        }));
        // The anonymous volume of a task that keeps failing is soon removed.
        groups.sort_by_key(|group| !group.names.iter().any(|name| is_anonymous(name)));
        volumes.sort_by_cached_key(|SavedVolume { node, name, .. }| {
            (
                groups.iter().position(|one| one.node == *node && one.names.contains(name)),
                name.clone(),
            )
        });
        Ok(Self { dumps, volumes, omitted, groups })
    }

    pub(super) fn describe_dumps(&self) -> Vec<SavedDump> {
        let describe = |source: &DumpSource| {
            let copied = self.volumes.iter().filter(|one| one.node == source.node && !one.dumped);
            source.describe(&copied.map(|one| one.name.clone()).collect())
        };
        self.dumps.iter().map(describe).collect()
    }

    /// Sends the dumps first, so that nothing pauses if one fails. Returns the containers that have paused.
    pub(super) async fn send(
        &self,
        access: &SwarmAccess,
        max_pause: Option<Duration>,
        sender: &mpsc::Sender<Entry>,
        context: Context<'_>,
    ) -> Result<Vec<(NodeEngine, String)>, ClusterError> {
        for source in &self.dumps {
            let (output, input) = duplex(BUFFER);
            let cut = send_pieces(input, name_dump_directory(&source.service), sender);
            let (written, size) = tokio::join!(source.write_to(access, output, context), cut);
            written?;
            if size == 0 {
                return Err(ClusterError::refusal(
                    format!("the dump of {} is empty", source.service),
                    "let its dump command write to standard output",
                ));
            }
        }
        let mut paused = Vec::new();
        for group in &self.groups {
            let (outputs, inputs): (_, Vec<_>) = group.names.iter().map(|_| duplex(BUFFER)).unzip();
            let cut = async {
                for (name, input) in group.names.iter().zip(inputs) {
                    send_pieces(input, name_volume_directory(&group.node, name), sender).await;
                }
            };
            let ids =
                tokio::join!(Box::pin(group.export(access, max_pause, outputs, context)), cut).0?;
            let node = access.find_node(&group.node)?;
            paused.extend(ids.into_iter().map(|id| (node.clone(), id)));
        }
        Ok(paused)
    }
}

/// Groups the data of a node that is copied. A single file or a disk is a group of its own.
fn group_data(
    inventory: &Inventory,
    node: &str,
    data: &[&Data],
    containers: &[Container],
) -> Vec<SharedVolumes> {
    let (files, directories): (Vec<&Data>, Vec<_>) =
        data.iter().partition(|one| inventory.is_file(one));
    let names = directories.iter().map(|one| one.name.clone()).collect();
    let mut groups = SharedVolumes::group(node, &names, containers);
    let outside =
        directories.iter().filter_map(|one| Some((one.name.clone(), one.find_path()?.into())));
    let outside = BTreeMap::from_iter(outside);
    groups.iter_mut().for_each(|group| group.directories.clone_from(&outside));
    for file in files {
        let mut own = SharedVolumes::group(node, &[file.name.clone()].into(), containers);
        own.iter_mut().for_each(|group| group.is_file = true);
        groups.extend(own);
    }
    groups
}

/// Returns the number of bytes. Ignores that the receiver has stopped, because it reports why.
async fn send_pieces(
    mut input: DuplexStream,
    directory: String,
    sender: &mpsc::Sender<Entry>,
) -> u64 {
    let mut size = 0;
    for number in 0.. {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        let length = (&mut input).take(PIECE_BYTES as u64).read_to_end(&mut piece).await;
        size += piece.len() as u64;
        let _ = sender.send((name_piece(&directory, number), piece)).await;
        if length.unwrap_or_default() < PIECE_BYTES {
            break;
        }
    }
    size
}

/// Returns the volumes to save, and the data that is left out. Refuses if that of a node is unknown.
fn select_volumes(
    inventory: &Inventory,
) -> Result<(Vec<SavedVolume>, Vec<OmittedData>), ClusterError> {
    if let Some(silent) = inventory.silent.first() {
        return Err(silent.refuse("read the volumes"));
    }
    let mut saved = Vec::new();
    let mut omitted = Vec::new();
    let excluded = list_unsaved(&inventory.services);
    let directories = inventory.services.iter().flat_map(|one| inventory.list_directories(one));
    let directories = BTreeSet::from_iter(directories);
    // Another node may have a directory with the same path for its own purposes.
    let is_wanted = |data: &&Data| match data.kind {
        DataKind::Directory => {
            directories.contains(&data.name) && (data.is_pinned || !data.mounts.is_empty())
        }
        DataKind::Anonymous if !data.mounts.is_empty() => data.mounts.iter().any(|mount| {
            let mut owner = inventory.services.iter().filter(|one| one.spec.name == mount.service);
            owner.any(|one| AnonymousRules::read(&one.spec).is_saved(&mount.target))
        }),
        _ => data.name != CACHE_VOLUME && !excluded.contains(&data.name),
    };
    for data in inventory.list_data().filter(is_wanted) {
        let node = data.node.clone();
        let name = data.name.clone();
        let task = data.mounts.first().filter(|_| data.kind == DataKind::Anonymous);
        let reason = match data.kind {
            DataKind::Anonymous if task.is_none() => "it is anonymous, and no task uses it",
            DataKind::Named | DataKind::Anonymous | DataKind::Device | DataKind::Directory => {
                let may_move = !data.is_pinned && !data.services.is_empty();
                saved.push(SavedVolume {
                    node,
                    name,
                    labels: data.details["Labels"].clone(),
                    unpinned: task.is_none() && may_move && inventory.nodes.len() > 1,
                    anonymous: task.map(|task| format!("{} at {}", task.service, task.target)),
                    dumped: false,
                });
                continue;
            }
            _ => "its data is not on the node",
        };
        omitted.push(OmittedData { node, name, reason: reason.into() });
    }
    Ok((saved, omitted))
}
