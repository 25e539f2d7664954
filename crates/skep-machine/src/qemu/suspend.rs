//! Suspending machines with their memory, and resuming them.
//!
//! ```text
//!  all are paused ─► memory and devices are written in parallel ─► files are renamed ─► QEMUs exit
//!                         │ one fails                                │ if skep is killed from here on,
//!                         ▼                                          ▼ each file is complete or missing
//!                    all resume, no file is left
//! ```
//!
//! A machine is suspended if it has saved memory and no process. The memory is deleted before the machine resumes,
//! because it no longer fits the disk once the machine runs.

use std::{io, path::Path, time::Duration};

use fs_err as fs;
use futures_util::future::{join_all, try_join_all};
use skep_context::{Context, cancellable, scaled};
use skep_guest::{Command, Guest};
use skep_model::{Advice, ClusterName, Reason};
use skep_store::layout::ClusterLayout;
use tokio_util::sync::CancellationToken;

use super::{
    DISKS, QemuDriver, addresses,
    arguments::{Launch, control_port},
    control,
    devices::Devices,
    failure::other_qemu,
    monitor::{self, Memory, MonitorError},
    not_asked,
    power::{MachinePaths, end_by_force, quit_or_kill},
    process::Process,
    program::{self, MachineTypes},
    record::{Cluster, Machine},
    saved::{AfterSave, Saved},
    template::{TemplateError, connect_control},
};
use crate::{Login, MachineError, MachineId, record};

const ACTION: &str = "suspend";
/// How long a guest has to set its clock through its control port, before skep logs in to set it.
const SET_CLOCK_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for that login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

impl QemuDriver {
    /// Suspends the running machines among `ids`.
    pub(super) async fn save_all(
        &self,
        ids: &[MachineId],
        after: AfterSave,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let places: Vec<_> = ids.iter().map(|id| self.paths(id)).collect();
        let (mut running, mut nobodies) = (Vec::new(), Vec::new());
        for paths in &places {
            let Some(process) = cancellable(cancel, paths.process(ACTION)).await? else { continue };
            let record = paths.record()?;
            if let Some(mount) = record.mounts.first() {
                return Err(no_memory(paths, &mount.host));
            }
            if record.has_no_identity() {
                nobodies.push((paths, process));
            } else {
                let refuse = |error: io::Error| paths.id.refuse(ACTION, error);
                let devices = process.devices(&self.host).map_err(refuse)?;
                running.push((paths, process, devices));
            }
        }
        let first = running.iter().map(|(paths, ..)| *paths).next();
        if let Some(first) = first {
            let cluster = self.cluster(&first.id.cluster)?;
            let types = self.types(&cluster, cancel).await?;
            try_join_all(running.iter().map(|(paths, ..)| can_resume(paths, &types))).await?;
        }
        for (paths, process) in &nobodies {
            // It takes its identity when it boots.
            end_by_force(paths, process, ACTION).await?;
        }
        let refuse = |paths: &MachinePaths, error: MonitorError| paths.id.refuse(ACTION, error);
        let save = async {
            let hold = |(paths, ..): &(&MachinePaths, Process, Devices)| {
                let paths = (*paths).clone();
                async move {
                    monitor::pause(&paths.monitor).await.map_err(|error| refuse(&paths, error))
                }
            };
            try_join_all(running.iter().map(hold)).await?;
            let write = |(paths, ..): &(&MachinePaths, Process, Devices)| {
                let paths = (*paths).clone();
                async move {
                    let saved = monitor::save(
                        &paths.monitor,
                        &Saved::partial_path(&paths.files),
                        Memory::Written,
                    )
                    .await;
                    saved.map_err(|error| refuse(&paths, error))
                }
            };
            let parts =
                running.iter().map(|(paths, ..)| Saved::partial_path(&paths.files)).collect();
            tokio::select! {
                written = try_join_all(running.iter().map(write)) => written,
                never = Saved::flush_while_written(parts) => match never {},
            }
        };
        let saved = cancel.run_until_cancelled(save).await.ok_or(MachineError::Cancelled);
        let named = saved.and_then(|saved| saved).and_then(|_| {
            running.iter().try_for_each(|(paths, _, devices)| {
                let kept = devices.append_to(&Saved::partial_path(&paths.files));
                let kept = kept.and_then(|()| Saved::commit(&paths.files, after));
                kept.map_err(|error| paths.id.refuse(ACTION, error))
            })
        });
        if let Err(error) = named {
            join_all(running.iter().map(|(paths, ..)| async {
                let _ = monitor::cancel_save(&paths.monitor).await;
                let _ = Saved::discard(&paths.files);
            }))
            .await;
            return Err(error);
        }
        if after == AfterSave::Held {
            return Ok(());
        }
        let ends = running.iter().map(|(paths, process, _)| quit_or_kill(paths, process, ACTION));
        try_join_all(ends).await.map(drop)
    }

    /// Queries the machine types of the QEMU with which the cluster's machines start now.
    async fn types(
        &self,
        cluster: &Cluster,
        cancel: &CancellationToken,
    ) -> Result<MachineTypes, MachineError> {
        MachineTypes::query(&self.binary(Some(cluster)), cancel).await.map_err(not_asked)
    }

    /// Refuses suspended machines, in a cluster's directory at `of`, whose type this host's QEMU does not support.
    pub(super) async fn check_saved_types(
        &self,
        cluster: &ClusterName,
        of: &Path,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let Some(network) = record::read::<Cluster>(&self.storage.cluster_record_in(of))? else {
            return Ok(());
        };
        let files = ClusterLayout::at(of.to_owned());
        let mut kinds = Vec::new();
        for machine in files.machine_names()? {
            let own = self.storage.files_in(files.machine(&machine).directory(), DISKS);
            let Some(saved) = Saved::find(&own) else { continue };
            let id = MachineId { cluster: cluster.clone(), machine };
            let devices = Devices::read_from(&saved.state);
            let kind = devices.map_err(|error| id.refuse("resume", error))?.kind;
            kinds.extend(kind.map(|kind| (id, kind)));
        }
        if kinds.is_empty() {
            return Ok(());
        }
        let types = self.types(&network, cancel).await?;
        match kinds.into_iter().find(|(_, kind)| !types.has(kind)) {
            None => Ok(()),
            Some((id, kind)) => {
                let text = format!(
                    "another QEMU version saved it; the installed one does not support its machine type {kind}"
                );
                let fix = Advice::Words("install the QEMU version that saved the snapshot".into());
                Err(id.refuse_for("resume", Reason::new(text, fix)))
            }
        }
    }

    /// Starts a suspended machine from its memory and sets its clock; a copy takes its own identity. If this fails
    /// after QEMU was started, QEMU is ended.
    ///
    /// The inner error means that the machine must not boot instead: QEMU does not start at all, or another version of
    /// QEMU saved the memory, which is kept then.
    pub(super) async fn resume(
        &self,
        paths: &MachinePaths,
        cluster: &Cluster,
        launch: &Launch,
        saved: &Saved,
        record: &mut Machine,
        context: Context<'_>,
    ) -> Result<Result<(), MachineError>, TemplateError> {
        if is_older(&saved.state, &paths.files.data())? {
            return Err(TemplateError::Gone);
        }
        let devices = Devices::read_from(&saved.state)?;
        let has_port = devices.has_control_port();
        let kind = devices.kind.clone();
        let memory = devices.memory().unwrap_or(launch.memory);
        let launch = Launch { begin: saved.start_mode(), memory, devices, ..launch.clone() };
        match self.run(paths, cluster, &launch, context.cancel).await {
            Ok(true) => {}
            other => return Ok(other.map(drop)),
        }
        let becomes = record.becoming;
        let wake = async {
            monitor::load(&launch.monitor, &saved.state, saved.memory_mode()).await?;
            Saved::discard(&paths.files)?;
            monitor::resume(&launch.monitor).await?;
            if becomes {
                control_port(launch.architecture).ok_or(TemplateError::Gone)?;
                let mut control = connect_control(&launch.control, context.cancel).await?;
                control.apply_identity().await?.warn(&paths.id.machine, context.events);
                record.becoming = false;
                paths.files.write(record)?;
            }
            Ok(())
        };
        let resumed = context.cancel.run_until_cancelled(wake).await;
        if let Err(error) = resumed.unwrap_or(Err(TemplateError::Cancelled)) {
            if let Ok(Some(process)) = paths.process("start").await {
                let _ = end_by_force(paths, &process, "start").await;
            }
            if let Some(kind) = kind
                && paths.saved().is_some()
                && !matches!(error, TemplateError::Cancelled)
                && !self.types(cluster, context.cancel).await.is_ok_and(|all| all.is_usual(&kind))
            {
                let text = format!(
                    "it was suspended by another QEMU version, as machine type {kind}: {error}"
                );
                return Ok(Err(paths.id.refuse_for("start", other_qemu(text))));
            }
            return Err(error);
        }
        if !becomes {
            self.set_clock(paths, record, has_port, context).await;
        }
        Ok(Ok(()))
    }

    /// Sets the clock of a resumed machine, which was paused as well: through the guest's control port, or by SSH if
    /// the guest's release has no such port.
    pub(super) async fn set_clock(
        &self,
        paths: &MachinePaths,
        record: &Machine,
        has_port: bool,
        context: Context<'_>,
    ) {
        if has_port && control_port(program::ARCHITECTURE).is_some() {
            let set = async {
                let mut control = connect_control(&paths.control, context.cancel).await?;
                Ok::<_, TemplateError>(control.set_clock().await?)
            };
            if let Ok(Ok(resumed)) = tokio::time::timeout(scaled(SET_CLOCK_TIMEOUT), set).await {
                return resumed.warn(&paths.id.machine, context.events);
            }
        }
        // The machine runs without problems, and its clock can be set by hand.
        if let Err(error) = self.set_clock_by_login(paths, record, context).await {
            let text = format!("its clock could not be set: {error}");
            context.events.warn(&paths.id.machine, text);
        }
    }

    async fn set_clock_by_login(
        &self,
        paths: &MachinePaths,
        record: &Machine,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        let reach = addresses::reach(self.cluster(&paths.id.cluster)?.host, record.address);
        let login = Login::new(&self.storage.layout, &self.sockets, &self.store, &paths.id);
        let guest =
            Guest::wait(&login.access(Some(reach)), context.within(scaled(LOGIN_TIMEOUT))).await?;
        let set =
            Command::new("date").args(["-s", &format!("@{}", control::unix_seconds())]).as_root();
        guest.run(&set, context.cancel).await?;
        Ok(())
    }
}

/// Refuses to suspend a machine that the installed QEMU cannot resume, because a newer one started it.
async fn can_resume(paths: &MachinePaths, types: &MachineTypes) -> Result<(), MachineError> {
    let found = monitor::machine_type(&paths.monitor).await;
    let kind = found.map_err(|error| paths.id.refuse(ACTION, error))?;
    if types.has(&kind) {
        return Ok(());
    }
    let text = format!(
        "it runs in another QEMU version; the installed one does not support its machine type \
         {kind}"
    );
    let fix =
        Advice::Words("reinstall that QEMU version, or stop the machine: its disk is kept".into());
    Err(paths.id.refuse_for(ACTION, Reason::new(text, fix)))
}

/// Returns the error for machines with host directories, which QEMU cannot save: their memory does not contain the
/// files that are open there.
fn no_memory(paths: &MachinePaths, directory: &Path) -> MachineError {
    let text = format!(
        "it mounts the host directory {}, and such machines cannot be suspended",
        directory.display()
    );
    paths.id.refuse_for(
        ACTION,
        Reason::new(text, Advice::Words("stop it instead: its disk is kept".into())),
    )
}

/// Whether a machine's disk has changed since its memory was saved: a program that does not know about saved memory has
/// started it.
fn is_older(saved: &Path, data: &Path) -> io::Result<bool> {
    let modified = |path: &Path| fs::metadata(path)?.modified();
    Ok(modified(saved)? < modified(data)?)
}
