//! Changes of the volumes on a swarm's nodes.

use std::path::Path;

use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_data::volumes::{
    ArchiveKind, Volume, VolumeFiles, VolumePlace, plan_moves, refuse_backup,
};
use skep_deploy::images::{check_pullable, plan_copies_for_drain};
use skep_swarm::NodeId;

use super::planned::Change;
use crate::{
    executor::{Claim, Executor},
    operation::{Locks, Operation, Order, Phase},
};

/// Removes volumes. Refuses those that a container mounts, and without `force` those that a service names.
pub fn remove_volumes<'a>(
    access: &SwarmAccess,
    volumes: &'a [&Volume],
    force: bool,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::of_access(access, context), move || async move {
        if let Some(used) =
            volumes.iter().find(|one| one.has_container || !force && !one.services.is_empty())
        {
            let users = if used.services.is_empty() {
                "a container".into()
            } else {
                used.services.join(", ")
            };
            let fix = if used.has_container {
                "remove that first"
            } else {
                "remove that first, or force the removal"
            };
            return Err(ClusterError::refusal(
                format!("volume {} is used by {users}", VolumePlace::from(*used)),
                fix,
            ));
        }
        Ok(vec![Phase::new(
            Order::Sequence,
            volumes.iter().map(|one| Operation::RemoveVolume(Box::new((*one).clone()))),
        )])
    })
}

/// Returns a change that replaces the files of a volume.
fn write_volume<'a>(
    access: &'a SwarmAccess,
    to: &'a VolumePlace,
    operation: Operation,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::of_access(access, context), move || {
        let operation = operation.clone();
        async move {
            if let Operation::ImportVolume { archive, .. } = &operation {
                refuse_backup(ArchiveKind::of_file(archive), archive, &to.to_string())?;
            }
            VolumeFiles::open(access, to, context.cancel)
                .await?
                .check_unused(context.cancel)
                .await?;
            Ok(vec![operation.into()])
        }
    })
    .claiming(claim_nodes(access, [to.node.as_str()]))
}

/// Copies a volume, and verifies the copy. Files that the target has already stay in a volume `NAME.old`.
pub fn copy_volume<'a>(
    access: &'a SwarmAccess,
    from: &Volume,
    to: &'a VolumePlace,
    context: Context<'a>,
) -> Change<'a, ()> {
    write_volume(access, to, Operation::CopyVolume { from: from.into(), to: to.clone() }, context)
}

/// As [`copy_volume`], from a tar archive. Refuses one with paths outside of the volume.
pub fn import_volume<'a>(
    access: &'a SwarmAccess,
    archive: &Path,
    to: &'a VolumePlace,
    context: Context<'a>,
) -> Change<'a, ()> {
    write_volume(
        access,
        to,
        Operation::ImportVolume { archive: archive.into(), to: to.clone() },
        context,
    )
}

/// Moves a volume to a node, with its services and their other volumes.
pub fn move_volume<'a>(
    access: &'a SwarmAccess,
    to: &'a VolumePlace,
    context: Context<'a>,
) -> Change<'a, ()> {
    move_selected(access, &[], Some(to), context)
}

/// Moves the volumes of services with one task from `nodes` to others.
pub fn move_volumes_from<'a>(
    access: &'a SwarmAccess,
    nodes: &'a [NodeId],
    context: Context<'a>,
) -> Change<'a, ()> {
    move_selected(access, nodes, None, context)
}

fn move_selected<'a>(
    access: &'a SwarmAccess,
    leaving: &'a [NodeId],
    single: Option<&'a VolumePlace>,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::of_access(access, context), move || async move {
        let moves = plan_moves(access, leaving, single, context.cancel).await?;
        for one in &moves {
            let taker = access.find_node(&one.to)?;
            for service in &one.group.services {
                Box::pin(check_pullable(service, &[taker], context.cancel)).await?;
            }
        }
        let sources: Vec<_> = moves
            .iter()
            .filter_map(|one| Some(access.find_node(&one.from).ok()?.id.clone()))
            .collect();
        let copies = match &access.cluster {
            Some(cluster) => plan_copies_for_drain(cluster, &sources, context).await?,
            None => Vec::new(),
        };
        let copies = copies.into_iter().map(|copy| Operation::copy_image(copy, false));
        Ok(vec![Phase::new(
            Order::Sequence,
            copies.chain(moves.into_iter().map(Operation::MoveVolumes)),
        )])
    })
    .claiming(claim_nodes(
        access,
        leaving.iter().map(NodeId::as_str).chain(single.map(|to| to.node.as_str())),
    ))
}

/// Returns the locks for the volumes of nodes, by their names or IDs. A plan refuses those that are not reached.
pub(super) fn claim_nodes<'n>(
    access: &SwarmAccess,
    nodes: impl IntoIterator<Item = &'n str>,
) -> Claim {
    let machines =
        nodes.into_iter().filter_map(|node| access.find_node(node).ok()?.name.parse().ok());
    Claim { locks: Locks::Machines, machines: machines.collect() }
}
