//! The mark of a restore: `restore.json`, schema 1. The hosts of a shared cluster get it before any data changes.
//!
//! ```text
//! begin ──► pins say `moving` ──► replace the files ──► load the dumps ──► end
//!                     └─────── a failure, or a recovery ───────► go back ──┘
//! ```

use std::collections::BTreeSet;

use skep_access::{
    Cluster, ClusterError,
    connect::nodes::SwarmAccess,
    store::marks::{self, EarlierData, Mark, RestoreScope, Restoring},
    team::publish_state,
};
use skep_context::Context;
use skep_data::volumes::{VolumeFiles, label_node};
use skep_deploy::backups::VolumeRecord;
use skep_service::{
    pins::{HERE, MOVING, format_pin, group_volumes},
    writers::describe_source,
};
use skep_swarm::{Node, Swarm};
use tokio_util::sync::CancellationToken;

use super::{schedules::release_holds, with_services_timeout};

fn mark(cluster: &Cluster) -> Mark<Restoring> {
    marks::restore(cluster.home(), &cluster.record().name)
}

pub(crate) fn load(cluster: &Cluster) -> Result<Option<Restoring>, ClusterError> {
    Ok(mark(cluster).get()?)
}

/// Replaces or removes the mark, and tells the hosts at once.
pub(crate) async fn store(
    cluster: &Cluster,
    restoring: Option<Restoring>,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let name = &cluster.record().name;
    match restoring {
        Some(restoring) => mark(cluster).set(restoring)?,
        None => {
            mark(cluster).clear()?;
            marks::pending_dumps(home, name).clear()?;
        }
    }
    Box::pin(publish_state(home, name)).await
}

/// Changes the mark, if it is set.
pub(crate) async fn update(
    cluster: &Cluster,
    change: impl FnOnce(&mut Restoring),
) -> Result<(), ClusterError> {
    let Some(mut restoring) = load(cluster)? else { return Ok(()) };
    change(&mut restoring);
    store(cluster, Some(restoring)).await
}

/// Returns whether a pin keeps the services of a volume stopped.
pub(crate) fn is_held(nodes: &[Node], volume: &str) -> bool {
    nodes
        .iter()
        .any(|node| node.labels.get(&format_pin(volume)).is_some_and(|value| value == MOVING))
}

/// Sets the mark, with the present data of `volumes`, each of which has a machine and a name. An unfinished restore has
/// replaced some data already, so what its mark says about a volume stays. `nodes` are those of a swarm that stays.
pub(crate) async fn begin(
    cluster: &Cluster,
    mut restoring: Restoring,
    volumes: Vec<(&str, &str)>,
    nodes: Option<&[Node]>,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let unfinished = load(cluster)?.unwrap_or_default();
    restoring.volumes = unfinished.volumes;
    if restoring.scope == RestoreScope::Volumes {
        restoring.named.extend(unfinished.named);
    }
    // Its services have run since, so the volume has newer data than the mark knows.
    restoring.volumes.retain(|one| nodes.is_none_or(|nodes| is_held(nodes, &one.name)));
    for (machine, name) in volumes {
        if restoring.volumes.iter().any(|one| one.machine.as_str() == machine && one.name == name) {
            continue;
        }
        let machine = cluster.machine(machine)?;
        let files = VolumeFiles::of_machine(cluster, machine, name, cancel).await?;
        // Without a mark, the files behind a held pin may be a part of a dump.
        let has_files =
            !is_held(nodes.unwrap_or_default(), name) && files.has_files(cancel).await?;
        restoring.volumes.push(EarlierData {
            machine: machine.name.clone(),
            name: name.into(),
            existing: files.list_existing(cancel).await?,
            has_files,
            is_usable: has_files || files.is_mounted(cancel).await?,
        });
    }
    store(cluster, Some(restoring)).await
}

/// Returns what the mark says about a volume.
pub(crate) fn find_earlier(
    cluster: &Cluster,
    machine: &str,
    name: &str,
) -> Result<Option<EarlierData>, ClusterError> {
    let mut volumes = load(cluster)?.unwrap_or_default().volumes.into_iter();
    Ok(volumes.find(|one| one.machine.as_str() == machine && one.name == name))
}

/// Gives a volume its staged files, once its services have stopped. What a killed run has left there is not the earlier
/// data, so this first takes that run back.
pub(crate) async fn replace_files(
    cluster: &Cluster,
    machine: &str,
    saved: &VolumeRecord,
    files: &VolumeFiles,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let replace = async {
        files.await_unused(context).await?;
        if let Some(earlier) =
            find_earlier(cluster, machine, &saved.name)?.filter(|one| one.has_files)
        {
            files.undo_commit(&earlier.existing, context).await?;
        }
        files.commit(&saved.labels, context).await
    };
    let step = context.events.step(machine, format!("restoring {}", describe_source(&saved.name)));
    step.end_with(Box::pin(replace).await)
}

/// Gives `volumes` their earlier data, and then lets their services start. Without such data, the services wait for their
/// volume. A volume whose services run is left alone. It cannot be canceled, because the services must not stay stopped.
pub(crate) async fn go_back(
    access: &SwarmAccess,
    volumes: &[EarlierData],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cancel = &CancellationToken::new();
    let context = with_services_timeout(context.ended_by(cancel));
    let client = access.services();
    client.remove_stand_ins(cancel).await?;
    let services = client.list(cancel).await?;
    let nodes = Swarm::new(&access.manager).nodes(cancel).await?;
    let global = services.iter().filter(|one| one.spec.mode.is_global());
    let global = Vec::from_iter(global.map(|one| one.id.clone()));
    let groups = group_volumes(&services, &BTreeSet::new());
    let mut held = Vec::new();
    for earlier @ EarlierData { machine, name, .. } in volumes {
        let is_held = is_held(&nodes, name);
        let Some(cluster) = &access.cluster else { continue };
        let Some(record) = cluster.record().machine(machine.as_str()) else { continue };
        let files =
            VolumeFiles::of_machine(cluster, record, name, cancel).await?.shared_with(&global);
        files.discard_staged(cancel).await?;
        if !is_held && groups.iter().any(|group| group.volumes.contains(name)) {
            continue;
        }
        let undo = async {
            files.await_unused(context).await?;
            match earlier.has_files {
                true => files.undo_commit(&earlier.existing, context).await,
                false => files.undo_first_commit(earlier.is_usable, context).await,
            }
        };
        let step = context.events.step(machine, format!("taking back {}", describe_source(name)));
        step.end_with(Box::pin(undo).await)?;
        held.extend(is_held.then_some(earlier));
    }
    for EarlierData { machine, name, is_usable, .. } in held {
        let node = &access.find_node(machine.as_str())?.id;
        let names = BTreeSet::from([name.clone()]);
        label_node(&access.manager, node, &names, is_usable.then_some(HERE), cancel).await?;
        let source = describe_source(name);
        context.events.warn(machine, match is_usable {
            true => format!("{source} has its earlier data again"),
            false => format!("{source} has no earlier data, so its services stay stopped until it is restored"),
        });
    }
    Ok(())
}

/// Ends an unfinished restore in a swarm that works.
pub(crate) async fn abandon(cluster: &Cluster, context: Context<'_>) -> Result<(), ClusterError> {
    let Some(restoring) = load(cluster)? else { return Ok(()) };
    let access = &SwarmAccess::of_cluster(cluster, context.cancel).await?;
    Box::pin(go_back(access, &restoring.volumes, context)).await?;
    release_holds(access, context.cancel).await?;
    store(cluster, None).await
}
