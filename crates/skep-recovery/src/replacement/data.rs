//! Gives the successors their images, bound files and volumes.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use skep_access::{Cluster, ClusterError, MachineRecord, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_data::{manager_state::StoredService, volumes::VolumeFiles};
use skep_deploy::{
    backups::{Restic, VolumeRecord},
    deployment::{Supplies, is_bind_copy, pass_bind_copies},
};
use skep_engine::Engine;
use skep_model::MachineName;
use skep_swarm::{NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

use super::{Replacement, swarm_facts::StateSource};
use crate::backup::{DumpLoad, DumpStore, EMPTY_ARCHIVE, Index};
use crate::pins::pin_services;
use crate::replacement_mark::{Origin, Placement, Progress};

impl Replacement {
    /// Returns the backup of a volume, unless it comes from elsewhere.
    fn find_saved(
        &self,
        placement: &Placement,
    ) -> Result<Option<(&Index, &VolumeRecord)>, ClusterError> {
        let Origin::Backup { id, node, .. } = &placement.origin else { return Ok(None) };
        let volume = &placement.volume;
        let found = self.indexes.get(id).and_then(|index| {
            let saved =
                index.volumes.iter().find(|one| one.node == *node && one.name == *volume)?;
            Some((&**index, saved))
        });
        let missing =
            || ClusterError::request(format!("cannot read volume {volume} of backup {id:.8}"));
        found.ok_or_else(missing).map(Some)
    }

    /// Sends images and bound files, and restores the volumes that a backup has as files. The swarm does not change.
    ///
    /// # Errors
    /// Those of the machines and of the backups' target.
    pub async fn supply_data(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let placements = Progress::load(cluster)?.placements;
        let (running, engines): (Vec<_>, Vec<_>) =
            list_running(cluster, context).await.into_iter().unzip();
        // Otherwise the download and the images would each send restic's image.
        if let Some(index) = self.indexes.values().next() {
            for machine in cluster.machines(self.list_newcomers())? {
                let restic = Restic::connect(&index.repository, cluster, machine, context).await?;
                Box::pin(restic.borrow_image(&engines, context)).await?;
            }
        }
        let mut staged = Vec::new();
        let download = async {
            for placement in placements.iter().filter(|one| !one.is_done) {
                let Some((index, saved)) = self.find_saved(placement)? else { continue };
                match &saved.dump_of {
                    Some(service) => index.check_dump(service, cluster, context).await?,
                    None => {
                        let machine = cluster.machine(placement.machine.as_str())?;
                        staged.push((
                            placement,
                            saved,
                            index.stage_volume(saved, cluster, machine, context).await?,
                        ));
                    }
                }
            }
            Ok(())
        };
        tokio::try_join!(
            Box::pin(download),
            Box::pin(self.send_images(cluster, &running, &engines, context))
        )?;
        for (placement, saved, files) in staged {
            let step =
                context.events.step(&placement.machine, format!("restoring volume {}", saved.name));
            let commit = async {
                self.evict_tasks(cluster, placement, &files, context).await?;
                files.commit(&saved.labels, context).await
            };
            step.end_with(Box::pin(commit).await)?;
            mark_done(cluster, |one| one == placement).await?;
        }
        if self.progress.successions.is_empty() {
            return Ok(());
        }
        Progress::update(cluster, |progress| progress.is_supplied = true).await
    }

    /// Stops the service without a pin that has started on a successor, on another copy than the one that it gets now.
    async fn evict_tasks(
        &self,
        cluster: &Cluster,
        placement: &Placement,
        files: &VolumeFiles,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        if files.is_mounted(context.cancel).await? && placement.is_pinned {
            let access = SwarmAccess::of_cluster(cluster, context.cancel).await?;
            pin_services(&access, &[&placement.volume], context.cancel).await?;
            files.await_unused(context).await?;
        }
        Ok(())
    }

    async fn send_images(
        &self,
        cluster: &Cluster,
        running: &[&MachineRecord],
        engines: &[Engine],
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let Some(swarm) = self.swarm.as_ref().filter(|_| !self.progress.successions.is_empty())
        else {
            return Ok(());
        };
        let cancel = context.cancel;
        let successors =
            BTreeSet::from_iter(self.progress.successions.iter().map(|one| &one.successor));
        let targets = running
            .iter()
            .copied()
            .filter(|one| swarm.source == StateSource::Backup || successors.contains(&one.name));
        let targets = Vec::from_iter(targets);
        let has_binds =
            swarm.services.iter().flat_map(|one| &one.mount_sources).any(|one| is_bind_copy(one));
        if has_binds {
            Box::pin(pass_binds(cluster, running, &targets, cancel)).await?;
        }
        // A machine's image is at least as new as that of a backup.
        let mut indexes = Vec::from_iter(self.indexes.values());
        indexes.sort_by_key(|index| std::cmp::Reverse(index.created()));
        let mut missing = list_missing_images(engines, &swarm.services, cancel).await?;
        for index in indexes {
            let each = targets
                .iter()
                .map(|machine| index.supply_some(cluster, machine, &missing, has_binds, context));
            try_join_all(Vec::from_iter(each)).await?;
            missing.retain(|image| !index.has_image(image));
        }
        let names = Vec::from_iter(running.iter().map(|machine| machine.name.clone()));
        let services = swarm.services.iter().cloned().map(|mut service| {
            service.mount_sources.clear();
            service
        });
        let supplies =
            Box::pin(Supplies::plan(cluster, &names, &Vec::from_iter(services), &[], cancel))
                .await?;
        supplies.warn_of_missing(context.events);
        Box::pin(supplies.run(cluster, context)).await
    }

    /// Stops the tasks of the old machines that still work, and copies their volumes. After an error, the node has its
    /// earlier availability.
    pub(super) async fn move_volumes(
        &self,
        cluster: &Cluster,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let swarm = Swarm::new(&access.manager);
        let placements = Progress::load(cluster)?.placements;
        for old in self.list_leaving() {
            let origin = Origin::Machine(old.clone());
            let own = Vec::from_iter(placements.iter().filter(|one| one.origin == origin));
            if own.is_empty() {
                continue;
            }
            let node = &access.find_node(old.as_str())?.id;
            let pinned = BTreeSet::from_iter(
                own.iter().filter(|one| one.is_pinned).map(|one| one.volume.clone()),
            );
            // Without pins, the drain would start the services on other nodes.
            let here = Some(skep_service::pins::HERE);
            skep_data::volumes::label_node(&access.manager, node, &pinned, here, context.cancel)
                .await?;
            pin_services(access, &Vec::from_iter(&pinned), context.cancel).await?;
            let before =
                access.nodes.iter().find(|one| one.id == *node).map(|one| one.availability.clone());
            swarm.update(node, &NodeUpdate::drain(), context.cancel).await?;
            if let Err(error) = Box::pin(copy_volumes(cluster, &old, &own, context)).await {
                let undo = NodeUpdate { availability: before, ..NodeUpdate::default() };
                if let Err(undone) = swarm.update(node, &undo, &CancellationToken::new()).await {
                    context.events.warn(&old, format!("it stays drained: {undone}"));
                }
                return Err(error);
            }
        }
        Ok(())
    }

    /// Loads the dumps. Their services have no task until then.
    pub(super) async fn load_dumps(
        &self,
        cluster: &Cluster,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let placements = Progress::load(cluster)?.placements;
        let mut dumps = BTreeMap::<_, Vec<_>>::new();
        for placement in &placements {
            if let Some(loader) = placement.find_loader() {
                dumps.entry((loader, &placement.machine)).or_default().push(placement);
            }
        }
        access.services().remove_stand_ins(context.cancel).await?;
        // One bad dump must not keep the other services from their data.
        let mut loaded = Ok(());
        for ((loader, machine), own) in dumps {
            loaded = loaded.and(
                Box::pin(self.load_one(cluster, access, (loader, machine), &own, context)).await,
            );
        }
        loaded
    }

    async fn load_one(
        &self,
        cluster: &Cluster,
        access: &SwarmAccess,
        (loader, machine): (&str, &MachineName),
        placements: &[&Placement],
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let mut found = None;
        for placement in placements {
            let Some((index, saved)) = self.find_saved(placement)? else { continue };
            let record = cluster.machine(machine.as_str())?;
            let files =
                VolumeFiles::of_machine(cluster, record, &saved.name, context.cancel).await?;
            // Only a new volume gets labels.
            if files.inspect(context.cancel).await?.is_none() {
                files.stage(EMPTY_ARCHIVE, "", context.cancel).await?;
                files.commit(&saved.labels, context).await?;
            }
            found = Some(index).zip(index.find_dump(saved));
        }
        let Some((index, dump)) = found else { return Ok(()) };
        let mut dump = dump.clone();
        // The machine may keep a newer copy of another volume of the service.
        dump.volumes.retain(|name| placements.iter().any(|one| one.volume == *name));
        let load = DumpLoad {
            cluster,
            access,
            store: DumpStore::Repository(index),
            dump: &dump,
            service: loader,
            machine: machine.as_str(),
            correction: None,
            requested: None,
        };
        let filling = Box::pin(load.fill(context)).await.inspect_err(|_| {
            context.events.warn(machine, format!("{loader} waits for its dump, and stays stopped"));
        })?;
        // Once its service runs, another run must not empty the volumes again.
        if !filling.needs_task {
            mark_done(cluster, |one| placements.contains(&one)).await?;
        }
        Box::pin(load.start(&filling, context)).await?;
        mark_done(cluster, |one| placements.contains(&one)).await
    }
}

/// Returns the nodes' machines with their engines. A machine that is down is neither a source nor a target.
async fn list_running<'a>(
    cluster: &'a Cluster,
    context: Context<'_>,
) -> Vec<(&'a MachineRecord, Engine)> {
    let nodes = cluster.record().machines.iter().filter(|one| one.role.is_some());
    let engines = nodes.map(|machine| async move {
        cluster.engine(machine, context.cancel).await.map(|engine| (machine, engine))
    });
    futures_util::future::join_all(Vec::from_iter(engines)).await.into_iter().flatten().collect()
}

async fn mark_done(
    cluster: &Cluster,
    is_meant: impl Fn(&Placement) -> bool,
) -> Result<(), ClusterError> {
    Progress::update(cluster, |progress| {
        for placement in progress.placements.iter_mut().filter(|one| is_meant(one)) {
            placement.is_done = true;
        }
    })
    .await
}

async fn copy_volumes(
    cluster: &Cluster,
    old: &MachineName,
    placements: &[&Placement],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let open = async |machine: &MachineName, volume: &str| {
        VolumeFiles::of_machine(cluster, cluster.machine(machine.as_str())?, volume, context.cancel)
            .await
    };
    let mut pairs = Vec::new();
    for Placement { volume, machine, .. } in placements {
        pairs.push((open(old, volume).await?, open(machine, volume).await?));
    }
    let stop = async {
        for (source, _) in &pairs {
            source.await_unused(context).await?;
        }
        Ok::<_, ClusterError>(())
    };
    context.events.step(old, "stopping its tasks").end_with(stop.await)?;
    for (source, target) in &pairs {
        source.copy_to(target, context).await?;
    }
    Ok(())
}

/// Gives the `targets` the bound files that the `sources` have.
async fn pass_binds(
    cluster: &Cluster,
    sources: &[&MachineRecord],
    targets: &[&MachineRecord],
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    for target in targets {
        let to = cluster.guest(target, cancel).await?;
        for source in sources {
            if source.name != target.name {
                pass_bind_copies(&cluster.guest(source, cancel).await?, &to, cancel).await?;
            }
        }
    }
    Ok(())
}

/// Returns the images of services that no machine has.
async fn list_missing_images(
    engines: &[Engine],
    services: &[StoredService],
    cancel: &CancellationToken,
) -> Result<BTreeSet<String>, ClusterError> {
    let mut missing = BTreeSet::from_iter(services.iter().map(|one| one.image.clone()));
    missing.retain(|image| !image.is_empty() && !image.contains('@'));
    for engine in engines {
        for image in missing.clone() {
            match engine
                .get_json::<serde_json::Value>(&format!("/images/{image}/json"), &[], cancel)
                .await
            {
                Ok(_) => drop(missing.remove(&image)),
                Err(error) if matches!(error.api(), Some((400 | 404, _))) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(missing)
}
