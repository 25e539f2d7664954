//! Restores single volumes from an off-site backup, while the other services keep running.
//!
//! ```text
//! download ──► mark ──► hold the schedules ──► stop their services ──► replace ──► load dumps ──► start them
//!                                                        └──── on a failure ──► go back ──────────────┘
//! ```

use std::collections::BTreeSet;

use skep_access::{
    Cluster, ClusterError,
    connect::nodes::SwarmAccess,
    store::marks::{self, EarlierData, RestoreScope, Restoring},
};
use skep_context::Context;
use skep_data::volumes::{Depth, Inventory, VolumeFiles, VolumePlace};
use skep_deploy::backups::{BACKUP_JOB, Repository, Selector, VolumeRecord};
use skep_node::backup::dumps::is_unrestarted;
use skep_service::{
    api::{Id, Service},
    pins::{HERE, MOVING, VolumeGroup, is_pinned, list_local_volumes, uses_volume},
    placement::meets_constraints,
    stand_in::is_stand_in,
    writers::{describe_sources, name_kind},
};
use tokio_util::sync::CancellationToken;

use super::{
    dumps::{DumpLoad, DumpStore, Filling, Pins, fill_all},
    index::Index,
    restore_mark::{self, is_held},
    schedules::edit_held_volumes,
    short_names::expand_volume_name,
    volume_request::{RequestedVolume, RestoredPart, find_index, mounts_any},
};

/// The plan for some volumes of one backup. Their services stop once.
#[derive(Debug, Clone)]
pub struct VolumeRestoration {
    index: Index,
    /// The volumes that the user has named.
    requested: BTreeSet<String>,
    parts: Vec<RestoredPart>,
    /// The services that a pin can stop, with all these volumes.
    group: VolumeGroup,
}

impl VolumeRestoration {
    /// Finds the newest selected backup that has all the `volumes`, each `[NODE:]NAME`, and the nodes that get them. With
    /// `uses_dumps`, their services load dumps instead of getting the files.
    ///
    /// # Errors
    /// [`ClusterError::Request`] if no such backup has them; [`ClusterError::Guarded`] if a node is unknown, or if skep
    /// cannot stop their services.
    pub async fn plan(
        cluster: &Cluster,
        repository: &Repository,
        selector: &Selector,
        volumes: &[String],
        uses_dumps: bool,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        if restore_mark::load(cluster)?.is_some_and(|mark| mark.scope != RestoreScope::Volumes) {
            marks::check_restored(cluster.home(), &cluster.record().name)?;
        }
        let cancel = context.cancel;
        let access = SwarmAccess::of_cluster(cluster, cancel).await?;
        let inventory = Inventory::take(&access, Depth::Names, cancel).await?;
        let mounted = inventory.services.iter().flat_map(|one| list_local_volumes(&one.spec));
        let known = mounted.chain(inventory.list_data().map(|data| data.name.clone())).collect();
        let volumes = volumes.iter().map(|text| expand_volume_name(text, &known));
        let volumes = volumes.collect::<Result<Vec<_>, _>>()?;
        let requested = volumes.iter().map(|text| RequestedVolume::find(text, &inventory));
        let requested = requested.collect::<Result<Vec<_>, _>>()?;
        let index =
            Box::pin(find_index(cluster, repository, selector, &requested, uses_dumps, context))
                .await?;
        let mut parts: Vec<RestoredPart> = Vec::new();
        let mut group = VolumeGroup::default();
        for volume in &requested {
            let part = volume.to_part(&index, &access)?;
            if parts
                .iter()
                .any(|other| other.node == part.node && other.list_volumes().contains(volume.name))
            {
                continue;
            }
            group.volumes.extend(part.list_volumes());
            for service in volume.group.services.iter().filter(|one| mounts_any(one, &part.saved)) {
                if group.services.iter().all(|known| known.id != service.id) {
                    group.services.push(service.clone());
                }
            }
            parts.push(part);
        }
        let requested = requested.iter().map(|one| one.name.to_owned()).collect();
        let restoration = Self { index, requested, parts, group };
        Box::pin(restoration.check_services(&access, cancel)).await?;
        Ok(restoration)
    }

    /// Returns where the volumes are now.
    pub fn list_places(&self) -> Vec<VolumePlace> {
        let places = self.parts.iter().flat_map(|part| {
            part.saved
                .iter()
                .map(|one| VolumePlace { node: part.node.clone(), name: one.name.clone() })
        });
        places.collect()
    }

    /// Returns whether the user has named a volume. Any other only changes if a dump fills it.
    pub fn is_requested(&self, name: &str) -> bool {
        self.requested.contains(name)
    }

    /// Refuses containers that would not stop, and a dump that no service would load.
    async fn check_services(
        &self,
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let stopped = BTreeSet::from_iter(self.group.services.iter().map(|one| &one.spec.name));
        for part in &self.parts {
            if let Some(service) = part.find_dumped_service().filter(|name| !stopped.contains(name))
            {
                let volumes = Vec::from_iter(part.list_volumes()).join(", ");
                return Err(ClusterError::refusal(
                    format!("the backup has a dump of {service} instead of volume {volumes}"),
                    "deploy that service with one task first",
                ));
            }
        }
        // A task of these services may start at any moment, for example after a move.
        let mut ids = Vec::from_iter(self.group.services.iter().map(|one| one.id.clone()));
        let all = access.services().list(cancel).await?;
        ids.extend(all.into_iter().filter(is_stand_in).map(|one| one.id));
        for place in self.list_places() {
            let files = VolumeFiles::open(access, &place, cancel).await?;
            files.shared_with(&ids).check_unused(cancel).await?;
        }
        Ok(())
    }

    /// Returns its lines in a plan, each with its consequence.
    pub fn list_steps(&self) -> Vec<(String, &'static str)> {
        let Self { index, parts, group, .. } = self;
        let origin = index.describe();
        let mut steps = Vec::new();
        for RestoredPart { node, saved, .. } in parts {
            steps.extend(saved.iter().map(|one| {
                let source = match one.node == *node {
                    true => String::new(),
                    false => format!("{}'s copy in ", one.node),
                };
                let form = match (&one.dump_of, index.find_dump(one)) {
                    (Some(_), _) => "the dump in ",
                    (None, Some(_)) => "the files in ",
                    (None, None) => "",
                };
                (
                    format!(
                        "~ restore {} {node}:{} from {form}{source}backup {origin}",
                        name_kind(&one.name),
                        one.name
                    ),
                    match self.is_requested(&one.name) {
                        true => "present data stays under another name",
                        false => "only if the dump writes to it",
                    },
                )
            }));
        }
        steps.extend(
            group
                .services
                .iter()
                .map(|one| (format!("~ restart {}", one.spec.name), "it stops briefly")),
        );
        steps.extend(parts.iter().filter_map(RestoredPart::find_dumped_service).map(|service| {
            (format!("~ load the dump of {service}"), "the service starts afterwards")
        }));
        steps
    }

    /// Restores the volumes, and waits for their services. After a failure, all volumes have their earlier data again.
    /// Another run repairs one that was killed.
    ///
    /// # Errors
    /// Those of the target, of the nodes and of the dumps; [`ClusterError::SeveralNotConverged`].
    pub async fn run(&self, cluster: &Cluster, context: Context<'_>) -> Result<(), ClusterError> {
        let access = &SwarmAccess::of_cluster(cluster, context.cancel).await?;
        let staged = Box::pin(self.stage_volumes(cluster, context)).await?;
        let backup = self.index.name().into();
        let mark = Restoring {
            backup,
            scope: RestoreScope::Volumes,
            named: self.requested.clone(),
            uses_dumps: self.index.uses_dumps,
            ..Restoring::default()
        };
        let volumes = staged.iter().map(|one| (one.node, &*one.record.name)).collect();
        Box::pin(restore_mark::begin(cluster, mark, volumes, Some(&access.nodes), context.cancel))
            .await?;
        let loads = self.list_loads(cluster, access);
        let replaced = Box::pin(self.replace_data(cluster, access, &staged, &loads, context)).await;
        let ended = Box::pin(self.end(cluster, access, replaced.is_ok(), context)).await;
        let started = async {
            let mut ids = ended?;
            let nodes = access.services().nodes(context.cancel).await?;
            // Without earlier data, a service stays stopped.
            let runs = |one: &&Service| {
                !is_unrestarted(&one.spec)
                    && (replaced.is_ok() || nodes.iter().any(|node| meets_constraints(one, node)))
            };
            ids.extend(self.group.services.iter().filter(runs).map(|one| one.id.clone()));
            let broken = Box::pin(access.services().converge_all(&ids, context)).await?;
            if broken.is_empty() { Ok(()) } else { Err(ClusterError::SeveralNotConverged(broken)) }
        };
        let started = Box::pin(started).await;
        if let (Err(_), Err(error)) = (&replaced, &started)
            && !error.is_cancelled()
        {
            context
                .events
                .warn("", format!("the services are not back on their earlier data: {error}"));
        }
        replaced.and(started)
    }

    fn list_loads<'a>(
        &'a self,
        cluster: &'a Cluster,
        access: &'a SwarmAccess,
    ) -> Vec<DumpLoad<'a>> {
        let store = DumpStore::Repository(&self.index);
        let describe = |part: &'a RestoredPart| {
            let service = part.find_dumped_service()?;
            let dump = self.index.find_dump(&part.saved[0])?;
            Some(DumpLoad {
                cluster,
                access,
                store,
                dump,
                service,
                machine: &part.node,
                correction: None,
                requested: Some(&self.requested),
            })
        };
        self.parts.iter().filter_map(describe).collect()
    }

    /// Stops the services, and gives all volumes their data.
    async fn replace_data(
        &self,
        cluster: &Cluster,
        access: &SwarmAccess,
        staged: &[StagedVolume<'_>],
        loads: &[DumpLoad<'_>],
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        for part in &self.parts {
            let node = &access.find_node(&part.node)?.id;
            edit_held_volumes(access, node, |held| held | &part.list_volumes(), cancel).await?;
        }
        // A backup that is in progress has the volume mounted, or would dump the emptied service.
        let client = access.services();
        if let Some(job) = client.list(cancel).await?.iter().find(|one| one.spec.name == BACKUP_JOB)
        {
            Box::pin(client.await_run(&job.id, BACKUP_JOB, context)).await?;
        }
        client.remove_stand_ins(cancel).await?;
        // A service without a pin must keep its node while it gets the constraint. One that waits must not start.
        let mut unpinned = Vec::from_iter(&self.parts);
        unpinned.retain(|part| {
            self.group.services.iter().any(|service| {
                part.saved.iter().any(|one| {
                    uses_volume(&service.spec, &one.name) && !is_pinned(&service.spec, &one.name)
                })
            })
        });
        unpinned.retain(|part| part.saved.iter().all(|one| !is_held(&access.nodes, &one.name)));
        to_pins(access, unpinned).set(HERE).await?;
        client.pin_volumes(&self.group, cancel).await?;
        // Swarm stops the services while no node has their pin, as during a move.
        to_pins(access, &self.parts).set(MOVING).await?;
        for StagedVolume { node, record, files } in staged {
            restore_mark::replace_files(cluster, node, record, files, context).await?;
        }
        let fillings = Box::pin(fill_all(loads, context)).await?;
        self.check_fillings(loads, &fillings)?;
        if fillings.iter().all(|one| !one.needs_task) {
            return Ok(());
        }
        Box::pin(to_pins(access, &self.parts).start_services(loads, &fillings, context)).await
    }

    /// Refuses dumps that have not brought back the volumes that the user has named.
    fn check_fillings(
        &self,
        loads: &[DumpLoad<'_>],
        fillings: &[Filling],
    ) -> Result<(), ClusterError> {
        for (load, filling) in loads.iter().zip(fillings) {
            if !filling.filled.is_empty()
                && filling.filled.is_disjoint(&self.requested)
                && filling.lacking.is_disjoint(&self.requested)
            {
                let filled = describe_sources(&filling.filled);
                let text = format!("the dump of {} only fills {filled}", load.service);
                return Err(ClusterError::refusal(
                    text,
                    "name that volume too, or leave out --dump",
                ));
            }
        }
        let mut lacking = fillings.iter().flat_map(|filling| &filling.lacking);
        match lacking.find(|name| self.requested.contains(*name)) {
            Some(name) => Err(ClusterError::refusal(
                format!(
                    "backup {} has neither files of volume {name} nor a dump that fills it",
                    self.index.describe()
                ),
                "choose an earlier backup with --at",
            )),
            None => Ok(()),
        }
    }

    /// Lets the services start on the new data if that `is_whole`, and else on the earlier data. Returns those that Swarm
    /// does not start by itself. It cannot be canceled.
    async fn end(
        &self,
        cluster: &Cluster,
        access: &SwarmAccess,
        is_whole: bool,
        context: Context<'_>,
    ) -> Result<Vec<Id>, ClusterError> {
        let lasting = &CancellationToken::new();
        let mut mark = restore_mark::load(cluster)?.unwrap_or_default();
        let places = self.list_places();
        let is_own = |one: &mut EarlierData| {
            places.iter().any(|place| place.name == one.name && place.node == one.machine.as_str())
        };
        let own = Vec::from_iter(mark.volumes.extract_if(.., is_own));
        mark.named.retain(|name| own.iter().all(|one| one.name != *name));
        if !is_whole {
            Box::pin(restore_mark::go_back(access, &own, context)).await?;
        }
        // With the mark, a recovery would take back the volumes that a kill has left held, but not the others.
        restore_mark::store(cluster, Some(mark).filter(|mark| !mark.volumes.is_empty())).await?;
        if is_whole {
            to_pins(access, &self.parts).set(HERE).await?;
        }
        let evicted = access.services().restart_evicted(&self.group, lasting).await?;
        for part in &self.parts {
            let node = &access.find_node(&part.node)?.id;
            edit_held_volumes(access, node, |held| held - &part.list_volumes(), lasting).await?;
        }
        Ok(evicted)
    }

    async fn stage_volumes(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<Vec<StagedVolume<'_>>, ClusterError> {
        let mut staged = Vec::new();
        for part in &self.parts {
            let machine = cluster.machine(&part.node)?;
            if let Some(service) = part.find_dumped_service() {
                self.index.check_dump(service, cluster, context).await?;
            }
            for record in &part.saved {
                let files = self.index.stage_volume(record, cluster, machine, context).await?;
                staged.push(StagedVolume { node: &part.node, record, files });
            }
        }
        Ok(staged)
    }
}

fn to_pins<'a>(
    access: &'a SwarmAccess,
    parts: impl IntoIterator<Item = &'a RestoredPart>,
) -> Pins<'a> {
    let used = parts.into_iter().filter(|part| part.has_services);
    Pins { access, volumes: used.map(|part| (&*part.node, part.list_volumes())).collect() }
}

/// A volume whose new files are on its node.
struct StagedVolume<'a> {
    node: &'a str,
    record: &'a VolumeRecord,
    files: VolumeFiles,
}
