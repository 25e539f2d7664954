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
use skep_context::{Context, scaled};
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
    life::{Place, end, end_by_force},
    monitor::{self, Memory, MonitorError},
    not_asked,
    process::Process,
    program::{self, Types},
    record::{Cluster, Machine},
    saved::{After, Saved},
    template::{TemplateError, connect},
};
use crate::{Login, MachineError, MachineId, record};

const ACTION: &str = "suspend";
/// How long a guest has to set its clock through its control port, before skep logs in to set it.
const CLOCK: Duration = Duration::from_secs(15);
/// The timeout for that login.
const LOGIN: Duration = Duration::from_secs(30);

impl QemuDriver {
    /// Suspends the running machines among `ids`.
    pub(super) async fn save_all(
        &self,
        ids: &[MachineId],
        after: After,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let places: Vec<_> = ids.iter().map(|id| self.place(id)).collect();
        let (mut running, mut nobodies) = (Vec::new(), Vec::new());
        for place in &places {
            let Some(process) = place.process(ACTION)? else { continue };
            let record = place.record()?;
            if let Some(mount) = record.mounts.first() {
                return Err(no_memory(place, &mount.host));
            }
            if record.has_no_identity() {
                nobodies.push((place, process));
            } else {
                let refuse = |error: io::Error| place.id.refuse(ACTION, error);
                let devices = process.devices(&self.host).map_err(refuse)?;
                running.push((place, process, devices));
            }
        }
        let first = running.iter().map(|(place, ..)| *place).next();
        if let Some(first) = first {
            let cluster = self.cluster(&first.id.cluster)?;
            let types = self.types(&cluster, cancel).await?;
            try_join_all(running.iter().map(|(place, ..)| can_resume(place, &types))).await?;
        }
        for (place, process) in &nobodies {
            // It takes its identity when it boots.
            end_by_force(place, process, ACTION).await?;
        }
        let refuse = |place: &Place, error: MonitorError| place.id.refuse(ACTION, error);
        let save = async {
            let hold = |(place, ..): &(&Place, Process, Devices)| {
                let place = (*place).clone();
                async move { monitor::hold(&place.monitor).await.map_err(|error| refuse(&place, error)) }
            };
            try_join_all(running.iter().map(hold)).await?;
            let write = |(place, ..): &(&Place, Process, Devices)| {
                let place = (*place).clone();
                async move {
                    let saved =
                        monitor::save(&place.monitor, &Saved::part(&place.files), Memory::Written)
                            .await;
                    saved.map_err(|error| refuse(&place, error))
                }
            };
            let parts = running.iter().map(|(place, ..)| Saved::part(&place.files)).collect();
            tokio::select! {
                written = try_join_all(running.iter().map(write)) => written,
                never = Saved::bring_to_disk(parts) => match never {},
            }
        };
        let saved = cancel.run_until_cancelled(save).await.ok_or(MachineError::Cancelled);
        let named = saved.and_then(|saved| saved).and_then(|_| {
            running.iter().try_for_each(|(place, _, devices)| {
                let kept = devices.append_to(&Saved::part(&place.files));
                let kept = kept.and_then(|()| Saved::keep(&place.files, after));
                kept.map_err(|error| place.id.refuse(ACTION, error))
            })
        });
        if let Err(error) = named {
            join_all(running.iter().map(|(place, ..)| async {
                let _ = monitor::cancel_save(&place.monitor).await;
                let _ = Saved::forget(&place.files);
            }))
            .await;
            return Err(error);
        }
        if after == After::Held {
            return Ok(());
        }
        let ends = running.iter().map(|(place, process, _)| end(place, process, ACTION));
        try_join_all(ends).await.map(drop)
    }

    /// Queries the machine types of the QEMU with which the cluster's machines start now.
    async fn types(
        &self,
        cluster: &Cluster,
        cancel: &CancellationToken,
    ) -> Result<Types, MachineError> {
        Types::ask(&self.binary(Some(cluster)), cancel).await.map_err(not_asked)
    }

    /// Refuses suspended machines, in a cluster's directory at `of`, whose type this host's QEMU does not support.
    pub(super) async fn look_at_saved(
        &self,
        cluster: &ClusterName,
        of: &Path,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let Some(network) = record::read::<Cluster>(&self.shelf.cluster_record_in(of))? else {
            return Ok(());
        };
        let files = ClusterLayout::at(of.to_owned());
        let mut kinds = Vec::new();
        for machine in files.machine_names()? {
            let own = self.shelf.files_in(files.machine(&machine).directory(), DISKS);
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
        place: &Place,
        cluster: &Cluster,
        launch: &Launch,
        saved: &Saved,
        record: &mut Machine,
        context: Context<'_>,
    ) -> Result<Result<(), MachineError>, TemplateError> {
        if is_older(&saved.state, &place.files.data())? {
            return Err(TemplateError::Gone);
        }
        let devices = Devices::read_from(&saved.state)?;
        let has_port = devices.has_control_port();
        let kind = devices.kind.clone();
        let memory = devices.memory().unwrap_or(launch.memory);
        let launch = Launch { begin: saved.begin(), memory, devices, ..launch.clone() };
        match self.run(place, cluster, &launch, context.cancel).await {
            Ok(true) => {}
            other => return Ok(other.map(drop)),
        }
        let becomes = record.becoming;
        let wake = async {
            monitor::load(&launch.monitor, &saved.state, saved.kept()).await?;
            Saved::forget(&place.files)?;
            monitor::resume(&launch.monitor).await?;
            if becomes {
                control_port(launch.architecture).ok_or(TemplateError::Gone)?;
                let mut control = connect(&launch.control, context.cancel).await?;
                control.become_another().await?.warn(&place.id.machine, context.events);
                record.becoming = false;
                place.files.write(record)?;
            }
            Ok(())
        };
        let resumed = context.cancel.run_until_cancelled(wake).await;
        if let Err(error) = resumed.unwrap_or(Err(TemplateError::Cancelled)) {
            if let Ok(Some(process)) = place.process("start") {
                let _ = end_by_force(place, &process, "start").await;
            }
            if let Some(kind) = kind
                && place.saved().is_some()
                && !matches!(error, TemplateError::Cancelled)
                && !self.types(cluster, context.cancel).await.is_ok_and(|all| all.is_usual(&kind))
            {
                let text = format!(
                    "it was suspended by another QEMU version, as machine type {kind}: {error}"
                );
                return Ok(Err(place.id.refuse_for("start", other_qemu(text))));
            }
            return Err(error);
        }
        if !becomes {
            self.set_clock(place, record, has_port, context).await;
        }
        Ok(Ok(()))
    }

    /// Sets the clock of a resumed machine, which was paused as well: through the guest's control port, or by SSH if
    /// the guest's release has no such port.
    pub(super) async fn set_clock(
        &self,
        place: &Place,
        record: &Machine,
        has_port: bool,
        context: Context<'_>,
    ) {
        if has_port && control_port(program::ARCHITECTURE).is_some() {
            let set = async {
                let mut control = connect(&place.control, context.cancel).await?;
                Ok::<_, TemplateError>(control.set_clock().await?)
            };
            if let Ok(Ok(resumed)) = tokio::time::timeout(scaled(CLOCK), set).await {
                return resumed.warn(&place.id.machine, context.events);
            }
        }
        // The machine runs without problems, and its clock can be set by hand.
        if let Err(error) = self.set_clock_by_login(place, record, context).await {
            let text = format!("its clock could not be set: {error}");
            context.events.warn(&place.id.machine, text);
        }
    }

    async fn set_clock_by_login(
        &self,
        place: &Place,
        record: &Machine,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        let reach = addresses::reach(self.cluster(&place.id.cluster)?.host, record.address);
        let login = Login::new(&self.shelf.layout, &self.sockets, &self.store, &place.id);
        let guest = Guest::wait(&login.access(Some(reach)), context.within(scaled(LOGIN))).await?;
        let set = Command::new("date").args(["-s", &format!("@{}", control::now())]).as_root();
        guest.run(&set, context.cancel).await?;
        Ok(())
    }
}

/// Refuses to suspend a machine that the installed QEMU cannot resume, because a newer one started it.
async fn can_resume(place: &Place, types: &Types) -> Result<(), MachineError> {
    let found = monitor::machine_type(&place.monitor).await;
    let kind = found.map_err(|error| place.id.refuse(ACTION, error))?;
    if types.has(&kind) {
        return Ok(());
    }
    let text = format!(
        "it runs in another QEMU version; the installed one does not support its machine type \
         {kind}"
    );
    let fix =
        Advice::Words("reinstall that QEMU version, or stop the machine: its disk is kept".into());
    Err(place.id.refuse_for(ACTION, Reason::new(text, fix)))
}

/// Returns the error for machines with host directories, which QEMU cannot save: their memory does not contain the
/// files that are open there.
fn no_memory(place: &Place, directory: &Path) -> MachineError {
    let text = format!(
        "it mounts the host directory {}, and such machines cannot be suspended",
        directory.display()
    );
    place.id.refuse_for(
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
