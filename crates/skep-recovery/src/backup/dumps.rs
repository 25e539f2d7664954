//! Loads the dump of a service. All kinds of restore use these steps.
//!
//! ```text
//! fill:  hold the pins ──► empty the volumes ──► a stand-in loads the dump ──► unchanged volumes get files
//! start: release the pins ──► the service's own task loads a dump that has filled no volume
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
};

use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_data::volumes::{BUFFER, VolumeFiles, label_node};
use skep_guest::GuestError;
use skep_model::Events;
use skep_node::backup::{dumps::DumpCommands, records::SavedDump};
use skep_service::{
    api::{Id, Service, Task, TaskState},
    pins::{HERE, MOVING, group_volumes, list_sources},
};
use tokio::io::{DuplexStream, duplex, sink};
use tokio_util::sync::CancellationToken;

use super::{
    dump_source::{TaskCommand, find_container},
    index::{EMPTY_ARCHIVE, Index},
    restore_mark::{self, is_held},
    saved_file::SavedFile,
};
use crate::pins::pin_services;

/// Where a dump and the files of its volumes are.
#[derive(Clone, Copy)]
pub(crate) enum DumpStore<'a> {
    File(&'a SavedFile),
    Repository(&'a Index),
}

/// A dump, and the service that loads it.
pub(crate) struct DumpLoad<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) access: &'a SwarmAccess,
    pub(crate) store: DumpStore<'a>,
    /// If it is only an addition, its volumes get their files.
    pub(crate) dump: &'a SavedDump,
    /// The service that has written the dump may have another name now.
    pub(crate) service: &'a str,
    pub(crate) machine: &'a str,
    /// The commands of the service in a swarm that the restore has replaced.
    pub(crate) correction: Option<&'a DumpCommands>,
    /// If the user has named volumes, the others keep their present data unless the dump fills them.
    pub(crate) requested: Option<&'a BTreeSet<String>>,
}

/// The result of [`DumpLoad::fill`].
#[derive(Debug, Default)]
pub(crate) struct Filling {
    /// The volumes whose pins keep the service stopped.
    held: BTreeSet<String>,
    /// The volumes to which the dump has written.
    pub(super) filled: BTreeSet<String>,
    /// The volumes for which the backup has no data.
    pub(crate) lacking: BTreeSet<String>,
    /// Whether the service must still load the dump in its own task.
    pub(crate) needs_task: bool,
}

/// A volume that a dump may fill, with its fingerprint before that.
type Watched = BTreeMap<String, (VolumeFiles, String)>;

/// Fills the volumes of several dumps, before any of their services starts.
pub(super) async fn fill_all(
    loads: &[DumpLoad<'_>],
    context: Context<'_>,
) -> Result<Vec<Filling>, ClusterError> {
    let mut fillings = Vec::new();
    for load in loads {
        fillings.push(Box::pin(load.fill(context)).await?);
    }
    Ok(fillings)
}

/// The pins of the volumes in a restore.
pub(super) struct Pins<'a> {
    pub(super) access: &'a SwarmAccess,
    /// The volumes, with the name of their machine.
    pub(super) volumes: Vec<(&'a str, BTreeSet<String>)>,
}

impl Pins<'_> {
    /// It cannot be canceled, because the services must not stay stopped, and only volumes with a held pin go back.
    pub(super) async fn set(&self, value: &str) -> Result<(), ClusterError> {
        let lasting = &CancellationToken::new();
        for (machine, volumes) in self.volumes.iter().filter(|(_, volumes)| !volumes.is_empty()) {
            let node = &self.access.find_node(machine)?.id;
            label_node(&self.access.manager, node, volumes, Some(value), lasting).await?;
        }
        Ok(())
    }

    /// Lets the services start. A database that keeps its data elsewhere, as in memory, then loads its dump. If that
    /// fails, the services stop again.
    pub(super) async fn start_services(
        &self,
        loads: &[DumpLoad<'_>],
        fillings: &[Filling],
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        self.set(HERE).await?;
        for (load, _) in loads.iter().zip(fillings).filter(|(_, filling)| filling.needs_task) {
            if let Err(error) = Box::pin(load.load_in_own_task(context)).await {
                self.set(MOVING).await?;
                return Err(error);
            }
        }
        Ok(())
    }
}

impl DumpLoad<'_> {
    /// Gives the volumes their data, while the service has no task. A [stand-in](skep_service::stand_in) loads the dump, so
    /// that no client finds the database empty. The pins say [`MOVING`] afterwards, also after a failure.
    pub(crate) async fn fill(&self, context: Context<'_>) -> Result<Filling, ClusterError> {
        let cancel = context.cancel;
        let client = self.access.services();
        let service = client.service(self.service, cancel).await?;
        let groups = group_volumes(slice::from_ref(&service), &BTreeSet::new());
        let held = groups.first().map(|one| &one.volumes & &self.dump.volumes).unwrap_or_default();
        let mut filling =
            Filling { held, needs_task: !self.dump.is_addition, ..Filling::default() };
        if filling.held.is_empty() {
            return Ok(filling);
        }
        self.to_pins(&filling.held).set(MOVING).await?;
        pin_services(self.access, &Vec::from_iter(&filling.held), cancel).await?;
        client.remove_stand_ins(cancel).await?;
        let mut volumes = Box::pin(self.open_volumes(&filling.held, context)).await?;
        if filling.needs_task {
            Box::pin(self.load_into(&service, &mut volumes, context)).await?;
        }
        for (name, (files, before)) in &volumes {
            if !self.dump.is_addition && files.take_fingerprint(cancel).await? != *before {
                filling.needs_task = false;
                filling.filled.insert(name.clone());
            } else if !Box::pin(self.refill(name, files, context)).await? {
                filling.lacking.insert(name.clone());
            }
        }
        Ok(filling)
    }

    /// As [`Pins::start_services`], for this service alone.
    pub(crate) async fn start(
        &self,
        filling: &Filling,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let pins = self.to_pins(&filling.held);
        pins.start_services(slice::from_ref(self), slice::from_ref(filling), context).await
    }

    async fn load_in_own_task(&self, context: Context<'_>) -> Result<(), ClusterError> {
        let service = self.access.services().service(self.service, context.cancel).await?;
        self.pipe_dump(&service, &service.id, &mut Watched::new(), context).await
    }

    fn to_pins(&self, volumes: &BTreeSet<String>) -> Pins<'_> {
        Pins { access: self.access, volumes: vec![(self.machine, volumes.clone())] }
    }

    /// Waits until the service has stopped, and empties what a task or an interrupted run has written.
    async fn open_volumes(
        &self,
        names: &BTreeSet<String>,
        context: Context<'_>,
    ) -> Result<Watched, ClusterError> {
        let cancel = context.cancel;
        // A global service may keep reading the volumes.
        let all = self.access.services().list(cancel).await?.into_iter();
        let global = Vec::from_iter(all.filter(|one| one.spec.mode.is_global()).map(|one| one.id));
        let machine = self.cluster.machine(self.machine)?;
        let mut volumes = Watched::new();
        for name in names {
            let files = VolumeFiles::of_machine(self.cluster, machine, name, cancel).await?;
            let files = files.shared_with(&global);
            files.await_unused(context).await?;
            // The restore has set the earlier data of such a volume aside already.
            if restore_mark::find_earlier(self.cluster, self.machine, name)?.is_some() {
                files.undo_first_commit(true, context).await?;
            }
            if files.has_files(cancel).await? {
                files.stage(EMPTY_ARCHIVE, "", cancel).await?;
                files.commit(&serde_json::Value::Null, context).await?;
            }
            volumes.insert(name.clone(), (files, String::new()));
        }
        Ok(volumes)
    }

    /// Loads the dump into the empty `volumes`, and waits until the database has closed its files.
    async fn load_into(
        &self,
        service: &Service,
        volumes: &mut Watched,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let lasting = &CancellationToken::new();
        let client = self.access.services();
        let node = &self.access.find_node(self.machine)?.id;
        let stand_in = client.create_stand_in(&service.id, node, context.cancel).await?;
        let mut loaded = self.pipe_dump(service, &stand_in, volumes, context).await;
        let tasks = client.tasks(&[("service", stand_in.as_str())], lasting).await?;
        client.remove(&stand_in, lasting).await?;
        // Only the service itself has the login for the registry of a private image.
        let is_rejected = |task: &Task| task.status.state == TaskState::Rejected;
        if tasks.iter().any(is_rejected) && tasks.iter().all(|task| find_container(task).is_none())
        {
            let nodes = client.nodes(context.cancel).await?;
            let mut held = list_sources(&service.spec);
            held.retain(|volume| is_held(&nodes, volume));
            self.to_pins(&held).set(HERE).await?;
            loaded = self.pipe_dump(service, &service.id, volumes, context).await;
            self.to_pins(&held).set(MOVING).await?;
        }
        loaded?;
        let stop = async {
            for (files, _) in volumes.values() {
                files.await_unused(context).await?;
            }
            Ok(())
        };
        context.events.step(self.machine, "waiting for the database to stop").end_with(stop.await)
    }

    /// Gives a volume that the dump has not filled the backup's files, or else its earlier ones, or else those of an older
    /// backup. Returns whether it has got the files of this backup.
    async fn refill(
        &self,
        name: &str,
        files: &VolumeFiles,
        context: Context<'_>,
    ) -> Result<bool, ClusterError> {
        let Self { cluster, dump, machine, service, .. } = *self;
        let record = cluster.machine(machine)?;
        let warn = |result: &str| {
            let text = format!("the dump of {service} has not filled volume {name}, {result}");
            context.events.warn(machine, text);
        };
        let earlier =
            restore_mark::find_earlier(cluster, machine, name)?.filter(|one| one.has_files);
        let is_spared = earlier.is_some() && self.requested.is_some_and(|all| !all.contains(name));
        let is_staged = match self.store {
            _ if is_spared => false,
            DumpStore::File(file) => {
                file.stage_volume(&dump.node, name, files, context.cancel).await?
            }
            DumpStore::Repository(index) => {
                index.stage_files((&dump.node, name), cluster, record, files, context).await?
            }
        };
        if is_staged {
            files.commit(&serde_json::Value::Null, context).await?;
            if !dump.is_addition {
                warn("which gets the backup's files");
            }
        } else if let Some(earlier) = earlier {
            files.undo_commit(&earlier.existing, context).await?;
            warn("which keeps its present data");
        } else if let DumpStore::Repository(index) = self.store
            && let Some(older) =
                index.find_older_files((&dump.node, name), cluster, context).await?
        {
            older.stage_files((&dump.node, name), cluster, record, files, context).await?;
            files.commit(&serde_json::Value::Null, context).await?;
            warn(&format!("which gets the files of backup {}", older.describe()));
        } else {
            warn("and no backup has its files");
        }
        Ok(is_staged)
    }

    async fn write_dump(
        &self,
        output: DuplexStream,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let service = &self.dump.service;
        match self.store {
            DumpStore::File(file) => file.write_dump(service, output).await,
            DumpStore::Repository(index) => {
                Box::pin(index.write_dump(service, self.cluster, output, context)).await
            }
        }
    }

    async fn choose_command(
        &self,
        service: &Service,
        context: Context<'_>,
    ) -> Result<String, ClusterError> {
        let present = DumpCommands::read(&service.spec);
        let saved = match self.store {
            DumpStore::Repository(index) => Some(
                Box::pin(index.read_commands(&self.dump.service, self.cluster, context)).await?,
            ),
            // The swarm has restarted from this file, so its service has the commands of that time.
            DumpStore::File(_) => self.dump.commands.clone().or(present.clone()),
        };
        let missing = || ClusterError::request(format!("{} has no restore command", self.service));
        Ok(saved.ok_or_else(missing)?.choose_restore(self.correction.or(present.as_ref())).into())
    }

    /// Waits until the service `id` is healthy, notes the fingerprints of the `watched` volumes, and pipes the dump into the
    /// restore command of a task, preferably on the machine.
    async fn pipe_dump(
        &self,
        service: &Service,
        id: &Id,
        watched: &mut Watched,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let Self { access, machine, service: name, .. } = *self;
        let cancel = context.cancel;
        let text = &self.choose_command(service, context).await?;
        let client = access.services();
        let silent = Events::none();
        let step = context.events.step(machine, format!("starting {name} for its dump"));
        let quiet = Context { events: &silent, ..context };
        let started = async {
            let mut broken = Box::pin(client.converge_all(std::slice::from_ref(id), quiet)).await?;
            let tasks = client.tasks(&[("service", id.as_str())], cancel).await?;
            let running = tasks.iter().filter_map(|task| {
                let node = access.find_node(task.node_id.as_str()).ok()?;
                Some((node, task.slot, find_container(task)?.to_owned()))
            });
            broken.iter_mut().for_each(|short| short.service = name.into());
            running.min_by_key(|(node, slot, _)| (node.name != machine, *slot)).ok_or_else(|| {
                match broken.is_empty() {
                    true => {
                        ClusterError::request(format!("{name} has no task that can load its dump"))
                    }
                    false => ClusterError::SeveralNotConverged(broken),
                }
            })
        };
        let (node, _, container) = &step.end_with(started.await)?;
        for (files, fingerprint) in watched.values_mut() {
            *fingerprint = files.take_fingerprint(cancel).await?;
        }
        let command = TaskCommand { what: format!("loading the dump of {name}"), container, text };
        let guest = access.log_in(node, cancel).await?;
        let step = context.events.step(&node.name, &command.what);
        let (output, input) = duplex(BUFFER);
        let load = async {
            command.run(&guest, input, sink(), cancel).await.map_err(|error| match error {
                GuestError::Failed { .. } => ClusterError::RestoreCommand {
                    service: name.into(),
                    has_files: self.has_files(),
                    cause: error.into(),
                },
                error => error.into(),
            })
        };
        step.end_with(tokio::try_join!(load, self.write_dump(output, context)).map(drop))
    }

    fn has_files(&self) -> bool {
        let service = &self.dump.service;
        match self.store {
            DumpStore::File(file) => file.has_files_of(service),
            DumpStore::Repository(index) => index.has_files_of(service),
        }
    }
}
