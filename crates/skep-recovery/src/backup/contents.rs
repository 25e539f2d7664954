//! Selects the volumes and dumps of a backup, and cuts them into the entries of its file.

use std::time::Duration;

use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
};
use skep_context::Context;
use skep_data::volumes::{BUFFER, DataKind, Depth, Inventory, SharedVolumes, is_anonymous};
pub(crate) use skep_node::backup::CACHE_VOLUME;
use skep_service::api::Container;
use tokio::{
    io::{AsyncReadExt as _, DuplexStream, duplex},
    sync::mpsc,
};
use tokio_util::sync::CancellationToken;

use super::{
    dumps::DumpSource,
    file::{Entry, PIECE_BYTES, name_piece},
    manifest::{OmittedData, SavedVolume, name_volume_directory},
};

/// The data of a backup.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) dumps: Vec<DumpSource>,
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
        let dumps = DumpSource::list(&inventory, &nodes);
        for volume in &mut volumes {
            volume.dumped = dumps
                .iter()
                .any(|one| one.dump.node == volume.node && one.volumes.contains(&volume.name));
        }
        // A new task gets an empty anonymous volume anyway.
        volumes.retain(|volume| !volume.dumped || volume.anonymous.is_none());
        let mut groups = Vec::from_iter(nodes.iter().flat_map(|(node, containers)| {
            let own = volumes.iter().filter(|volume| volume.node == *node && !volume.dumped);
            SharedVolumes::group(node, &own.map(|volume| volume.name.clone()).collect(), containers)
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
            let cut = send_pieces(input, source.dump.name_directory(), sender);
            let (written, size) = tokio::join!(source.write_to(access, output, context), cut);
            written?;
            if size == 0 {
                return Err(ClusterError::refusal(
                    format!("the dump of {} is empty", source.dump.service),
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
    for data in inventory.list_data().filter(|data| data.name != CACHE_VOLUME) {
        let node = data.node.clone();
        let name = data.name.clone();
        let task = data.mounts.first().filter(|_| data.kind == DataKind::Anonymous);
        let reason = match data.kind {
            DataKind::Anonymous if task.is_none() => "it is anonymous, and no task uses it",
            DataKind::Device => "its options name a directory or disk of the node",
            DataKind::Directory => "it is a directory of the node",

            DataKind::Named | DataKind::Anonymous => {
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
