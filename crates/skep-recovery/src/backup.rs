//! Backups of a swarm's state and volumes. `skep_cluster::change` takes, verifies and restores them.
//!
//! A backup is a file (`docs/backup-files.md`), or in a repository of restic (`docs/backups.md`). Encrypted files need
//! the feature `encryption`.

mod catalog;
#[cfg(feature = "encryption")]
mod cipher;
mod contents;
mod data_only;
mod dumps;
mod file;
mod health;
mod index;
mod manifest;
pub(crate) mod schedules;
mod services;
mod short_names;
mod single_volumes;
mod take;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::Duration,
};

use secrecy::SecretString;
use skep_access::{
    Cluster, ClusterError, Home, connect::nodes::SwarmAccess, engine_versions::EngineVersions,
    error::RecoveryError, store::marks,
};
use skep_context::{Context, scaled};
use skep_data::{
    manager_state::{ManagerState, StoredService},
    volumes::{BUFFER, VolumeFiles},
};
use skep_deploy::backups::{Report, Restic, Selector};
use skep_model::{EngineVersion, MachineName};
use skep_service::{
    pins::{MOVING, format_pin},
    routes::is_entrance_volume,
    writers::describe_source,
};
use skep_spec::{ClusterSpec, Nodes, file::Node};
use tokio::io::{DuplexStream, duplex, sink};
use tokio_util::sync::CancellationToken;

pub(crate) use self::{
    catalog::{Catalog, CatalogReader},
    contents::CACHE_VOLUME,
    dumps::{DumpWriter, check_dumps_loaded, load_dump},
    index::Index,
    manifest::describe_objects,
    services::AwaitedServices,
    short_names::expand_volume_name,
};
#[doc(hidden)]
pub use self::{
    data_only::{DataRestoration, Permissions},
    single_volumes::VolumeRestoration,
};
use self::{
    dumps::EMPTY_ARCHIVE,
    file::{MANIFEST, Reader, STATE},
    manifest::{SavedDump, name_volume_directory},
};
pub use self::{
    manifest::{Manifest, list_objects},
    take::{BackupRequest, choose_manager, take_backup},
};

/// The limit for each wait for restored services, unless the caller has one.
const SERVICES_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Returns the context with a limit for the waits for services.
pub(crate) fn with_services_timeout(context: Context<'_>) -> Context<'_> {
    match context.timeout {
        Duration::MAX => context.within(scaled(SERVICES_TIMEOUT)),
        _ => context,
    }
}

/// What protects a backup.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum BackupKey {
    None,
    Passphrase(SecretString),
    /// Public keys of age, for writing.
    Recipients(Vec<String>),
    /// The text of an identity file of age, for reading.
    Identities(SecretString),
}

/// A backup whose checksum is correct.
#[derive(Debug, Clone)]
pub struct Backup {
    /// The absolute path of its file, or its ID in a repository.
    pub(crate) path: PathBuf,
    storage: Storage,
    pub manifest: Manifest,
    pub(crate) state: ManagerState,
}

/// Where the volumes and the dumps of a backup are.
#[derive(Debug, Clone)]
enum Storage {
    File(BackupKey),
    Repository(Box<Index>),
}

impl Backup {
    /// Reads a whole file.
    ///
    /// # Errors
    /// [`ClusterError::Recovery`] if it is damaged, too new, or needs another key; [`ClusterError::Local`].
    pub async fn open(
        path: &Path,
        key: BackupKey,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let mut reader = Reader::open(path, &key);
        let manifest = Manifest::parse(&reader.read_entry(MANIFEST).await?, path)?;
        let state = reader.read_entry(STATE).await?;
        cancel.run_until_cancelled(reader.finish()).await.ok_or(ClusterError::Cancelled)??;
        let path = std::path::absolute(path).map_err(ClusterError::of_file("read", path))?;
        Ok(Self {
            path,
            storage: Storage::File(key),
            manifest,
            state: ManagerState::unpack(&*state)?,
        })
    }

    /// Reads the state of an off-site backup. If the restored swarm `is_copy`, it orders no
    /// certificate, runs no scheduled job, and writes no backup.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] if the repository cannot be opened; as [`Selector::select`].
    #[doc(hidden)]
    pub async fn fetch(
        restic: &Restic<'_>,
        selector: &Selector,
        is_copy: bool,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let cancel = context.cancel;
        let all = restic.list_backups(cancel).await?;
        let listed = selector.select(&all)?;
        let mut index = Box::new(Index::read(restic, listed, cancel).await?);
        index.is_for_copy = is_copy;
        let (state, manifest) = index.read_swarm(restic, cancel).await?;
        for error in &index.errors {
            context.events.warn("", format!("the backup is incomplete: {error}"));
        }
        let path = format!("{:.8}", listed.id).into();
        Ok(Self { path, storage: Storage::Repository(index), manifest, state })
    }

    /// A file does not say where it is from, so local machines get a copy.
    fn is_copy_in(&self, cluster: &Cluster) -> bool {
        match &self.storage {
            Storage::File(_) => cluster.record().driver.features().makes_machines,
            Storage::Repository(index) => index.is_for_copy,
        }
    }

    /// Returns whether an interrupted restoration has begun a copy on `nodes` although the original is wanted now, or
    /// the reverse. The two differ in their volumes.
    pub(crate) fn was_begun_differently(&self, nodes: &[skep_swarm::Node]) -> bool {
        match &self.storage {
            Storage::File(_) => false,
            Storage::Repository(index) => index.is_for_copy != schedules::has_copy_hold(nodes),
        }
    }

    /// Returns the finding of a plan if the scheduled jobs stay suspended after a restoration.
    pub(crate) fn plan_hold(
        &self,
        cluster: &Cluster,
    ) -> Result<Option<(String, &'static str)>, ClusterError> {
        if !schedules::needs_hold(&self.manifest) {
            return Ok(None);
        }
        schedules::read_labels(&self.state)?;
        let text = "this copy runs no scheduled job, and writes no backup".into();
        Ok(self.is_copy_in(cluster).then_some((text, "its nodes get the label skep.schedules")))
    }

    /// Suspends the scheduled jobs in the `state` from which the swarm restarts.
    pub(crate) fn hold_schedules(
        &self,
        cluster: &Cluster,
        state: &mut ManagerState,
    ) -> Result<(), ClusterError> {
        if !schedules::needs_hold(&self.manifest) {
            return Ok(());
        }
        schedules::hold_in_state(state, self.is_copy_in(cluster))
    }

    /// Returns the volumes of one of its nodes that dumps fill.
    fn list_dumped(&self, node: &str) -> BTreeSet<String> {
        let own = self.manifest.volumes.iter().filter(|one| one.node == node);
        // The proxy of a copy starts empty without a dump.
        own.filter(|one| one.dumped && !is_entrance_volume(&one.name))
            .map(|one| one.name.clone())
            .collect()
    }

    /// Keeps services from starting on the volumes that dumps fill, in the `state` from which the swarm restarts.
    pub(crate) fn hold_dumped(&self, state: &mut ManagerState) -> Result<(), ClusterError> {
        if self.manifest.dumps.is_empty() {
            return Ok(());
        }
        // The services of an unreadable state load their dumps while they run.
        let mut nodes = schedules::read_labels(state).unwrap_or_default();
        for node in &self.manifest.nodes {
            let Some(labels) = nodes.get_mut(&node.id) else { continue };
            for volume in self.list_dumped(&node.name) {
                labels.entry(format_pin(&volume)).and_modify(|value| *value = MOVING.into());
            }
        }
        Ok(state.set_labels(&nodes)?)
    }

    /// Returns its table of contents.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Returns a cluster with a machine for each of its nodes.
    pub fn to_spec(&self) -> ClusterSpec {
        let nodes = self
            .manifest
            .nodes
            .iter()
            .filter_map(|node| Some(Node::new(node.name.parse().ok()?, node.role)));
        let mut spec = ClusterSpec::default();
        spec.nodes = Nodes::Including(nodes.collect());
        spec
    }

    /// Returns the engines that new machines need to read its state; none if the default engine can.
    pub fn needed_engines(&self, home: &Home) -> EngineVersions {
        // Without a guest system, the creation of machines fails with the reason.
        let default = home.os().ok().and_then(|os| os.default_engine());
        let own = EngineVersion::of_release(&self.manifest.engine).map(EngineVersion::major);
        own.filter(|own| default.is_some_and(|default| default < *own))
            .map(|own| (None, own))
            .into_iter()
            .collect()
    }

    /// Returns its services, without the images and bound files that it has itself.
    /// Returns `None` if its state is that of an unknown engine.
    #[doc(hidden)]
    pub fn list_services(&self) -> Option<Vec<StoredService>> {
        let mut services = self.state.read_objects().ok()?.list_services()?;
        if let Storage::Repository(index) = &self.storage {
            services.iter_mut().for_each(|service| index.remove_saved_needs(service));
        }
        Some(services)
    }

    /// Opens the file again, and reads up to a dump, or else up to the volumes.
    async fn skip_to(
        &self,
        key: &BackupKey,
        wanted: Option<&SavedDump>,
    ) -> Result<Reader, ClusterError> {
        let mut reader = Reader::open(&self.path, key);
        if Manifest::parse(&reader.read_entry(MANIFEST).await?, &self.path)? != self.manifest {
            return Err(RecoveryError::DamagedBackup {
                path: self.path.clone(),
                reason: "it was replaced meanwhile".into(),
            }
            .into());
        }
        reader.read_entry(STATE).await?;
        for dump in &self.manifest.dumps {
            if Some(dump) == wanted {
                break;
            }
            reader.copy_pieces(&dump.name_directory(), sink()).await?;
        }
        Ok(reader)
    }

    async fn write_dump(
        &self,
        cluster: &Cluster,
        dump: &SavedDump,
        output: DuplexStream,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        match &self.storage {
            Storage::File(key) => {
                self.skip_to(key, Some(dump))
                    .await?
                    .copy_pieces(&dump.name_directory(), output)
                    .await
            }
            Storage::Repository(index) => {
                Box::pin(index.write_dump(&dump.service, cluster, output, context)).await
            }
        }
    }

    /// Loads its dumps if the volumes of `machines` were just restored, and waits for the services that were running.
    #[doc(hidden)]
    pub async fn resume_services(
        &self,
        cluster: &Cluster,
        machines: Option<&BTreeMap<String, MachineName>>,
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
        if let Some(machines) = machines {
            // One bad dump must not keep the other services from their data.
            let mut loaded = Ok(());
            for dump in &self.manifest.dumps {
                let machine = machines.get(&dump.node).map_or(&*dump.node, MachineName::as_str);
                let volumes = &self.list_dumped(&dump.node);
                let write: DumpWriter<'_> =
                    &|output| Box::pin(self.write_dump(cluster, dump, output, context));
                let load = load_dump(&access, &dump.service, machine, volumes, write, context);
                loaded = loaded.and(Box::pin(load).await);
            }
            loaded?;
            marks::pending_dumps(cluster.home(), &cluster.record().name).clear()?;
        }
        schedules::release_hold(&access, context.cancel).await?;
        Box::pin(awaited.converge(&access, context)).await?;
        if self.manifest.volumes.iter().any(|one| is_entrance_volume(&one.name) && !one.dumped) {
            Box::pin(awaited.request_routes(&access, context)).await?;
        }
        Ok(())
    }

    /// Prepares the backup job of a swarm that has restarted from this backup.
    pub(crate) async fn continue_backups(
        &self,
        access: &SwarmAccess,
        is_copy: bool,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        Box::pin(schedules::reset_backups(access, is_copy, cancel)).await?;
        let (Storage::Repository(index), false) = (&self.storage, is_copy) else { return Ok(()) };
        let Index { repository, volumes, errors, .. } = &**index;
        Box::pin(schedules::claim_repository(access, repository, context)).await?;
        let time = self.manifest.created;
        Report::write_restored(&access.manager, &repository.target, time, volumes, errors, cancel)
            .await
    }

    /// Gives machines the images and the bound files that it has. A file has none.
    pub(crate) async fn supply_machines(
        &self,
        cluster: &Cluster,
        machines: &[MachineName],
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let Storage::Repository(index) = &self.storage else { return Ok(()) };
        Box::pin(index.supply_machines(cluster, machines, context)).await
    }

    /// Unpacks its volumes beside those of the `machines` that replace its nodes.
    pub(crate) async fn stage_volumes(
        &self,
        cluster: &Cluster,
        machines: &BTreeMap<String, MachineName>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let mut reader = match &self.storage {
            Storage::File(key) => self.skip_to(key, None).await?,
            Storage::Repository(index) => {
                return Box::pin(index.stage_all(cluster, machines, context)).await;
            }
        };
        for volume in &self.manifest.volumes {
            let machine = cluster
                .machine(machines.get(&volume.node).map_or(&*volume.node, MachineName::as_str))?;
            let files =
                VolumeFiles::of_machine(cluster, machine, &volume.name, context.cancel).await?;
            // It fails for a volume that cannot be replaced.
            files.inspect(context.cancel).await?;
            if volume.dumped {
                files.stage(EMPTY_ARCHIVE, "", context.cancel).await?;
                continue;
            }
            let step =
                context.events.step(&machine.name, format!("unpacking volume {}", volume.name));
            let (writer, input) = duplex(BUFFER);
            let directory = name_volume_directory(&volume.node, &volume.name);
            let feed = reader.copy_pieces(&directory, writer);
            step.end_with(tokio::try_join!(feed, async {
                Ok(files.stage(input, "", context.cancel).await?)
            }))?;
        }
        reader.finish().await
    }

    /// Replaces volumes by the unpacked ones.
    pub async fn commit_volumes(
        &self,
        cluster: &Cluster,
        machines: &BTreeMap<String, MachineName>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        // A machine that replaces several nodes has one volume of each name.
        let mut staged = BTreeMap::new();
        for volume in &self.manifest.volumes {
            let machine = machines.get(&volume.node).map_or(&*volume.node, MachineName::as_str);
            staged.insert((machine, &volume.name), &volume.labels);
        }
        for ((machine, name), labels) in staged {
            let machine = cluster.machine(machine)?;
            let files = VolumeFiles::of_machine(cluster, machine, name, context.cancel).await?;
            let step =
                context.events.step(&machine.name, format!("restoring {}", describe_source(name)));
            step.end_with(files.commit(labels, context).await)?;
        }
        Ok(())
    }
}
