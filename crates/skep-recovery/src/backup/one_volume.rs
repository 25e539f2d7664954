//! Restores one volume from an off-site backup, while the other services keep running.
//!
//! ```text
//! download ──► hold the schedules ──► stop its services ──► replace ──► start them ──► load a dump ──► release
//! ```

use std::collections::BTreeSet;

use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_data::volumes::{BUFFER, Depth, Inventory, VolumeFiles, VolumePlace, label_node};
use skep_deploy::backups::{BACKUP_JOB, Repository, Restic, Selector, VolumeRecord};
use skep_service::{
    api::RestartCondition,
    pins::{HERE, MOVING, VolumeGroup},
};
use tokio::io::{duplex, sink};
use tokio_util::sync::CancellationToken;

use super::{dumps::load_dump, index::Index, schedules::edit_held_volumes};

/// The plan for one volume.
#[derive(Debug, Clone)]
pub struct VolumeRestoration {
    /// Where the volume is now, which need not be where it was.
    pub place: VolumePlace,
    index: Index,
    /// The backup's ID and time.
    origin: String,
    /// The volume, and any others that the same dump fills.
    saved: Vec<VolumeRecord>,
    /// The services that a pin can stop, with these volumes.
    group: VolumeGroup,
}

impl VolumeRestoration {
    /// Finds the newest selected backup that has the volume `[NODE:]NAME`, and the node that gets it.
    ///
    /// # Errors
    /// [`ClusterError::Request`] if no such backup has it; [`ClusterError::Guarded`] if its node is unknown, or if skep
    /// cannot stop its services.
    pub async fn plan(
        cluster: &Cluster,
        repository: &Repository,
        selector: &Selector,
        volume: &str,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let cancel = context.cancel;
        let (named, name) =
            volume.split_once(':').map_or((None, volume), |(node, name)| (Some(node), name));
        let access = SwarmAccess::of_cluster(cluster, cancel).await?;
        let inventory = Inventory::take(&access, Depth::Names, cancel).await?;
        let mut groups = inventory.group_volumes(&inventory.services).into_iter();
        let mut group = groups.find(|group| group.volumes.contains(name)).unwrap_or_default();
        group.volumes.insert(name.into());
        let holders = inventory
            .locate(&group, &access.nodes)
            .map_err(|silent| silent.refuse(&format!("find volume {name}")))?;
        // A volume may have moved since a backup. Copies on several nodes have different data.
        let source = named.filter(|_| holders.len() > 1);
        let (index, origin) =
            Box::pin(find_index(cluster, repository, selector, source, name, context)).await?;
        let own = select_copy(&index, named, name)?;
        let is_restored = |one: &&VolumeRecord| {
            one.node == own.node
                && (one.name == name || own.dump_of.is_some() && one.dump_of == own.dump_of)
        };
        let saved = Vec::from_iter(index.volumes.iter().filter(is_restored).cloned());
        let node = match (named, &holders[..]) {
            (_, [holder]) if named.is_none() || !group.services.is_empty() => holder.id.as_str(),
            (Some(named), _) => named,
            (None, []) if access.find_node(&own.node).is_ok() => &own.node,
            (None, _) => {
                return Err(ClusterError::refusal(
                    format!("cannot tell which node should get volume {name}"),
                    format!("name the volume as NODE:{name}"),
                ));
            }
        };
        let place = VolumePlace { node: access.find_node(node)?.name.clone(), name: name.into() };
        group.volumes = saved.iter().map(|one| one.name.clone()).collect();
        group.services.retain(|service| {
            group.volumes.iter().any(|name| skep_service::pins::uses_volume(&service.spec, name))
        });
        let restoration = Self { place, index, origin, saved, group };
        Box::pin(restoration.check_services(&access, cancel)).await?;
        Ok(restoration)
    }

    /// Refuses containers that would not stop, and a dump that no service would load.
    async fn check_services(
        &self,
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let stopped = BTreeSet::from_iter(self.group.services.iter().map(|one| &one.spec.name));
        if let Some(service) = self.saved[0].dump_of.as_ref().filter(|name| !stopped.contains(name))
        {
            return Err(ClusterError::refusal(
                format!("the backup has a dump of {service} instead of volume {}", self.place.name),
                "deploy that service with one task first",
            ));
        }
        // A task of these services may start at any moment, for example after a move.
        let ids = Vec::from_iter(self.group.services.iter().map(|one| one.id.clone()));
        for name in &self.group.volumes {
            let place = VolumePlace { node: self.place.node.clone(), name: name.clone() };
            let files = VolumeFiles::open(access, &place, cancel).await?;
            files.shared_with(&ids).check_unused(cancel).await?;
        }
        Ok(())
    }

    /// Returns its lines in a plan, each with its consequence.
    pub fn list_steps(&self) -> Vec<(String, &'static str)> {
        let Self { place, origin, saved, group, .. } = self;
        let volumes = saved.iter().map(|one| {
            let source = match one.node == place.node {
                true => String::new(),
                false => format!("{}'s copy in ", one.node),
            };
            (
                format!(
                    "~ restore volume {}:{} from {source}backup {origin}",
                    place.node, one.name
                ),
                "present data stays under another name",
            )
        });
        let restarts = group
            .services
            .iter()
            .map(|one| (format!("~ restart {}", one.spec.name), "it stops briefly"));
        let dump = saved[0].dump_of.iter().map(|service| {
            (format!("~ load the dump of {service}"), "the service is empty until then")
        });
        volumes.chain(restarts).chain(dump).collect()
    }

    /// Restores the volume, and waits for its services. Another run repairs an interrupted one.
    ///
    /// # Errors
    /// Those of the target and of the node; [`ClusterError::SeveralNotConverged`].
    pub async fn run(&self, cluster: &Cluster, context: Context<'_>) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        let access = &SwarmAccess::of_cluster(cluster, cancel).await?;
        let node = &access.find_node(&self.place.node)?.id;
        let staged = Box::pin(self.stage_volumes(cluster, context)).await?;
        edit_held_volumes(access, node, |held| held | &self.group.volumes, cancel).await?;
        // A backup that is in progress has the volume mounted, or would dump the emptied service.
        let client = access.services();
        if let Some(job) = client.list(cancel).await?.iter().find(|one| one.spec.name == BACKUP_JOB)
        {
            Box::pin(client.await_run(&job.id, BACKUP_JOB, context)).await?;
        }
        let lasting = &CancellationToken::new();
        let set_pins = async |value| match self.group.services.is_empty() {
            true => Ok(()),
            false => {
                label_node(&access.manager, node, &self.group.volumes, Some(value), lasting).await
            }
        };
        // Swarm stops the services while no node has their pin, as during a move.
        set_pins(HERE).await?;
        client.pin_volumes(&self.group, cancel).await?;
        set_pins(MOVING).await?;
        let replaced = Box::pin(self.replace_volumes(&staged, context)).await;
        set_pins(HERE).await?;
        let evicted = client.restart_evicted(&self.group, lasting).await;
        replaced?;
        let mut ids = evicted?;
        if let Some(service) = &self.saved[0].dump_of {
            let (output, input) = duplex(BUFFER);
            let load = Box::pin(load_dump(access, service, &self.place.node, input, context));
            tokio::try_join!(
                Box::pin(self.index.write_dump(service, cluster, output, context)),
                load
            )?;
        }
        edit_held_volumes(access, node, |held| held - &self.group.volumes, lasting).await?;
        let restarted = self.group.services.iter().filter(|one| {
            !one.spec.mode.is_job()
                && one.spec.task_template.restart_policy.condition != RestartCondition::None
        });
        ids.extend(restarted.map(|one| one.id.clone()));
        let broken = Box::pin(client.converge_all(&ids, context)).await?;
        if broken.is_empty() { Ok(()) } else { Err(ClusterError::SeveralNotConverged(broken)) }
    }

    async fn stage_volumes(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<Vec<VolumeFiles>, ClusterError> {
        let machine = cluster.machine(&self.place.node)?;
        if let Some(service) = &self.saved[0].dump_of {
            // A dump that is unreadable must not cost the present data.
            self.index.write_dump(service, cluster, sink(), context).await?;
        }
        let mut staged = Vec::new();
        for volume in &self.saved {
            staged.push(self.index.stage_volume(volume, cluster, machine, context).await?);
        }
        Ok(staged)
    }

    async fn replace_volumes(
        &self,
        staged: &[VolumeFiles],
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        for (files, volume) in staged.iter().zip(&self.saved) {
            let step =
                context.events.step(&self.place.node, format!("restoring volume {}", volume.name));
            let replace = async {
                files.await_unused(context).await?;
                files.commit(&volume.labels, context).await
            };
            step.end_with(replace.await)?;
        }
        Ok(())
    }
}

/// Returns the newest selected backup that has a volume of `node`, or else of any node, with its ID and time.
async fn find_index(
    cluster: &Cluster,
    repository: &Repository,
    selector: &Selector,
    node: Option<&str>,
    name: &str,
    context: Context<'_>,
) -> Result<(Index, String), ClusterError> {
    let restic = Restic::connect_to_any(repository, cluster, context).await?;
    let all = restic.list_backups(context.cancel).await?;
    let is_wanted = |one: &VolumeRecord| {
        one.name == name && node.is_none_or(|node| node.eq_ignore_ascii_case(&one.node))
    };
    for listed in selector.list_matches(&all)? {
        // Only an index says which volumes a dump replaces.
        if listed.volumes.contains(name) || !listed.dumps.is_empty() {
            let index = Index::read(&restic, listed, context.cancel).await?;
            if index.volumes.iter().any(is_wanted) {
                return Ok((index, format!("{:.8} of {}", listed.id, listed.time)));
            }
        }
    }
    let volume = node.map_or(name.into(), |node| format!("{node}:{name}"));
    Err(ClusterError::request(format!("volume {volume} not found in the selected backups")))
}

/// Returns a backup's only copy of a volume, or that of the `named` node.
fn select_copy<'i>(
    index: &'i Index,
    named: Option<&str>,
    name: &str,
) -> Result<&'i VolumeRecord, ClusterError> {
    let copies = Vec::from_iter(index.volumes.iter().filter(|one| one.name == name));
    let is_named =
        |one: &VolumeRecord| named.is_some_and(|node| node.eq_ignore_ascii_case(&one.node));
    copies.iter().copied().find(|one| copies.len() == 1 || is_named(one)).ok_or_else(|| {
        let places = Vec::from_iter(copies.iter().map(|one| format!("{}:{name}", one.node)));
        ClusterError::request(format!(
            "the backup has several copies of the volume: use one of {}",
            places.join(", ")
        ))
    })
}
