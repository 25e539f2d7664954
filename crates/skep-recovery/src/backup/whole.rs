//! The steps of a whole restore that a recovery lacks: its mark, its dumps, and the wait for its services.

use std::collections::{BTreeMap, BTreeSet};

use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess, store::marks::Restoring};
use skep_context::Context;
use skep_data::volumes::label_node;
use skep_model::MachineName;
use skep_node::backup::{dumps::DumpCommands, records::SavedDump};
use skep_service::{
    pins::{HERE, format_pin},
    routes::is_entrance_volume,
};
use tokio_util::sync::CancellationToken;

use super::{
    AwaitedServices, Backup, DumpLoad, DumpStore, Storage,
    restore_mark::{self, is_held},
    schedules::release_holds,
    with_services_timeout,
};

/// What is left to do once the swarm has restarted.
pub(crate) struct Remainder<'a> {
    /// The services whose dumps are not loaded yet.
    pub(crate) dumps: &'a BTreeSet<String>,
    /// The dump commands of the services that the restore has replaced.
    pub(crate) corrections: &'a BTreeMap<String, DumpCommands>,
    /// The machines that replace the backup's nodes; `None` if an earlier run has restarted the swarm.
    pub(crate) machines: Option<&'a BTreeMap<String, MachineName>>,
    pub(crate) manager: &'a MachineName,
}

impl Backup {
    /// Sets the mark of a whole restore on the `machines` that replace the backup's nodes.
    pub(crate) async fn begin_restore(
        &self,
        cluster: &Cluster,
        machines: &BTreeMap<String, MachineName>,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let loaded = Vec::from_iter(self.manifest.list_loaded_dumps());
        let dumps = loaded.iter().map(|dump| dump.service.clone()).collect();
        let uses_dumps = match &self.storage {
            Storage::File(file) => loaded.iter().any(|dump| file.has_files_of(&dump.service)),
            Storage::Repository(index) => index.uses_dumps,
        };
        let restoring =
            Restoring { backup: self.path.clone(), uses_dumps, dumps, ..Restoring::default() };
        let mut volumes = Vec::new();
        for dump in loaded {
            let Some(machine) = machines.get(&dump.node) else { continue };
            volumes.extend(dump.volumes.iter().map(|name| (machine.as_str(), name.as_str())));
        }
        restore_mark::begin(cluster, restoring, volumes, None, cancel).await?;
        // The earlier data cannot get the name of another volume in the backup.
        restore_mark::update(cluster, |mark| {
            for earlier in &mut mark.volumes {
                let own = self
                    .manifest
                    .volumes
                    .iter()
                    .filter(|one| machines.get(&one.node) == Some(&earlier.machine));
                earlier.existing.extend(own.map(|one| one.name.clone()));
            }
        })
        .await
    }

    /// Loads the dumps that remain, ends the restore, and waits for the services that were running.
    pub(crate) async fn resume_services(
        &self,
        cluster: &Cluster,
        remainder: &Remainder<'_>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let context = with_services_timeout(context);
        let access = SwarmAccess::of_cluster(cluster, context.cancel).await?;
        Box::pin(self.continue_backups(&access, self.is_copy_in(cluster), context)).await?;
        let counts = self.list_services().map(|all| {
            all.into_iter().map(|service| (service.name, service.running_tasks)).collect()
        });
        let awaited = AwaitedServices::start(&access, counts, context).await?;
        Box::pin(awaited.await_new_tasks(&access, context)).await?;
        // One bad dump must not keep the other services from their data.
        let mut loaded = Ok(());
        for dump in &self.manifest.dumps {
            let result = Box::pin(self.load_dump(cluster, &access, dump, remainder, context)).await;
            match (&loaded, result) {
                (Ok(()), result) => loaded = result,
                (Err(_), Err(error)) if !error.is_cancelled() => {
                    context.events.warn("", error.to_string());
                }
                (Err(_), _) => {}
            }
        }
        loaded?;
        release_holds(&access, context.cancel).await?;
        restore_mark::store(cluster, None).await?;
        Box::pin(awaited.converge(&access, context)).await?;
        if self.manifest.volumes.iter().any(|one| is_entrance_volume(&one.name) && !one.dumped) {
            Box::pin(awaited.request_routes(&access, context)).await?;
        }
        Ok(())
    }

    async fn load_dump(
        &self,
        cluster: &Cluster,
        access: &SwarmAccess,
        dump: &SavedDump,
        remainder: &Remainder<'_>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let service = &dump.service;
        let machine = &find_machine(access, dump, remainder)?;
        if !remainder.dumps.contains(service) {
            // An interrupted run may have loaded it, and not have started its service.
            let mut held = dump.volumes.clone();
            held.retain(|volume| is_held(&access.nodes, volume));
            if !held.is_empty() && remainder.machines.is_none() {
                let node = &access.find_node(machine)?.id;
                label_node(&access.manager, node, &held, Some(HERE), context.cancel).await?;
            }
            return Ok(());
        }
        let store = match &self.storage {
            Storage::File(file) => DumpStore::File(file),
            Storage::Repository(index) => DumpStore::Repository(index),
        };
        let correction = remainder.corrections.get(service);
        let load = DumpLoad {
            cluster,
            access,
            store,
            dump,
            service,
            machine,
            correction,
            requested: None,
        };
        let note_loaded = || {
            restore_mark::update(cluster, |mark| {
                mark.dumps.remove(service);
                mark.volumes.retain(|one| !dump.volumes.contains(&one.name));
            })
        };
        let filling = Box::pin(load.fill(context)).await?;
        // Once its service runs, another run must not empty the volumes again.
        if !filling.needs_task {
            note_loaded().await?;
        }
        Box::pin(load.start(&filling, context)).await?;
        if filling.needs_task { note_loaded().await } else { Ok(()) }
    }
}

/// Returns the machine that has the pin of a dump's volumes, or else the one that replaces its node.
fn find_machine(
    access: &SwarmAccess,
    dump: &SavedDump,
    remainder: &Remainder<'_>,
) -> Result<String, ClusterError> {
    let pinned = access.nodes.iter().find(|node| {
        dump.volumes.iter().any(|volume| node.labels.contains_key(&format_pin(volume)))
    });
    let successor = remainder.machines.and_then(|all| all.get(&dump.node)).map(MachineName::as_str);
    let names = [successor, pinned.map(|node| node.id.as_str()), Some(&dump.node)];
    let found = names.into_iter().flatten().find_map(|name| access.find_node(name).ok());
    Ok(found.map_or_else(|| access.find_node(remainder.manager.as_str()), Ok)?.name.clone())
}
