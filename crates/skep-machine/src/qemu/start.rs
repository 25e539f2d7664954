//! Starting machines: by booting, from a template, or from saved memory.

use std::{io, ops::ControlFlow, path::Path, sync::LazyLock, time::Duration};

use skep_context::{Context, cancellable, deadline_after, poll_for, scaled};
use skep_model::{Advice, Reason};
use skep_process::{ProcessError, Program};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::{
    ACCEL, Accel, QemuDriver, SOCKETS,
    addresses::{self, ALWAYS},
    arguments::{Launch, Network, StartMode},
    devices::Devices,
    failure::{Failure, explain},
    monitor::{self, MonitorError, RunState},
    power::{MEMORY, MachinePaths, check_free_space, end_by_force, port_error, quit_or_kill},
    priority,
    process::{Claim, Process},
    processor_count, program,
    record::{Cluster, Machine, Wire},
    saved::Saved,
    signal::SCRIPT,
    template::TemplateError,
};
use crate::{MachineError, console, localhost, record::DesiredPower};

/// How long a QEMU whose monitor is closed or silent has to respond or to exit.
const MONITOR_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The exit status of a shell that does not find a program.
const NOT_FOUND: i32 = 127;

/// Limits how many machines start from memory in parallel, in this process: two per processor. Emulated machines share
/// those, and a guest with too little processor time does not respond in time.
static TURNS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(2 * processor_count()));

/// How a machine came to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StartOutcome {
    /// Its QEMU existed already.
    Continued,
    /// From saved memory.
    Resumed,
    Booting,
}

impl QemuDriver {
    /// Starts a machine, or resumes one that QEMU has paused.
    pub(super) async fn power_on(
        &self,
        paths: &MachinePaths,
        context: Context<'_>,
    ) -> Result<StartOutcome, MachineError> {
        let cancel = context.cancel;
        if cancel.is_cancelled() {
            return Err(MachineError::Cancelled);
        }
        let mut record = paths.record()?;
        let mut process = cancellable(cancel, paths.process("start")).await?;
        // An interrupted start left it without its identity, which it takes when it boots.
        if let Some(process) = process.take_if(|_| record.has_no_identity()) {
            end_by_force(paths, &process, "start").await?;
        }
        if let Some(process) = process {
            let status = cancel.run_until_cancelled(await_status(paths, &process)).await;
            match status.ok_or(MachineError::Cancelled)? {
                Err(_) if matches!(process.has_exited(), Ok(true)) => {}
                // It also runs if its sockets were deleted, for example at the end of a session.
                Ok(RunState::Running) | Err(MonitorError::Silent | MonitorError::Io(_)) => {
                    return paths
                        .record_desired_power(&mut record, DesiredPower::On)
                        .map(|()| StartOutcome::Continued);
                }
                // It was paused to be copied, by another program, or because the host's disk was full.
                Ok(
                    status @ (RunState::Paused
                    | RunState::Postmigrate
                    | RunState::IoError
                    | RunState::Suspended),
                ) => {
                    // The others resume on a full disk, too, and may never write to it.
                    if status == RunState::IoError {
                        check_free_space(paths)?;
                    }
                    Saved::discard(&paths.files)?;
                    monitor::resume(&paths.monitor)
                        .await
                        .map_err(|error| paths.id.refuse("start", error))?;
                    let devices = process.devices(&self.host);
                    let has_port = devices.is_ok_and(|devices| devices.has_control_port());
                    self.set_clock(paths, &record, has_port, context).await;
                    return paths
                        .record_desired_power(&mut record, DesiredPower::On)
                        .map(|()| StartOutcome::Continued);
                }
                other => {
                    if let Ok(RunState::InternalError) = other {
                        // The accelerator failed, so the results of its trials are outdated.
                        skep_store::file::remove(&self.storage.of_store(ACCEL))?;
                    }
                    quit_or_kill(paths, &process, "start").await?;
                }
            }
        }
        let cluster = self.cluster(&paths.id.cluster)?;
        self.check_before_start(paths, &cluster, &record)?;
        console::truncate_for_start(&paths.files.console())
            .map_err(|error| paths.id.refuse("start", error))?;
        let launch = self.launch(paths, &cluster, &record, context).await?;
        skep_store::file::create_private_dir(&self.sockets)?;
        if let Some(directory) = paths.monitor.parent().and_then(Path::to_str) {
            skep_store::write_private(&paths.files.other(SOCKETS), directory.as_bytes())?;
        }
        self.note_program(&paths.id, &paths.files.other(SCRIPT))?;
        let has_memory = record.template.is_some() || paths.saved().is_some();
        // Only new machines wait: a swarm would move the tasks of a node that returns late.
        if launch.accel == Accel::Tcg && record.wanted == DesiredPower::New && !has_memory {
            let first = self.boot_in_turn(paths, &cluster, &launch, &mut record, cancel);
            return Box::pin(first).await.map(|()| StartOutcome::Booting);
        }
        // Recorded before the effect, to recognize machines that ended by themselves.
        paths.record_desired_power(&mut record, DesiredPower::On)?;
        // The semaphore is never closed.
        let turn = if has_memory { TURNS.acquire().await.ok() } else { None };
        if let Some(digest) = record.template.clone() {
            match self.start_from_template(paths, &cluster, &launch, &mut record, cancel).await {
                Ok(started) => return started.map(|()| StartOutcome::Resumed),
                Err(TemplateError::Cancelled) => return Err(MachineError::Cancelled),
                Err(error) => {
                    // Other machines may fail with this template, too, and may have removed it already.
                    let _ = skep_os::cache::remove((self.os)()?.cache(), &digest);
                    let text = format!("booting instead of using the template: {error}");
                    context.events.warn(&paths.id.machine, text);
                }
            }
        }
        if let Some(saved) = paths.saved() {
            let resumed = self.resume(paths, &cluster, &launch, &saved, &mut record, context);
            match resumed.await {
                Ok(started) => return started.map(|()| StartOutcome::Resumed),
                Err(TemplateError::Cancelled) => return Err(MachineError::Cancelled),
                Err(error) => {
                    let text =
                        format!("booting, because its saved memory could not be resumed: {error}");
                    context.events.warn(&paths.id.machine, text);
                }
            }
        }
        drop(turn);
        // Its disk is a copy already: when the machine boots from it, it reads its own seed.
        if record.has_no_identity() {
            (record.template, record.becoming) = (None, false);
            paths.files.write(&record)?;
        }
        Saved::discard(&paths.files)?;
        self.run(paths, &cluster, &launch, cancel).await.map(|_| StartOutcome::Booting)
    }

    /// Boots a new machine once a processor is free: see [`boot_queue`](super::boot_queue).
    async fn boot_in_turn(
        &self,
        paths: &MachinePaths,
        cluster: &Cluster,
        launch: &Launch,
        record: &mut Machine,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let turn = async {
            let mut boots = self.boots.lock().await;
            boots.until_fewer_than(processor_count(), &self.host).await;
            boots
        };
        let mut boots = cancel.run_until_cancelled(turn).await.ok_or(MachineError::Cancelled)?;
        paths.record_desired_power(record, DesiredPower::On)?;
        self.run(paths, cluster, launch, cancel).await?;
        // The wait for the machine reports why a QEMU has ended.
        boots.add(monitor::vcpu_threads(&paths.monitor).await.unwrap_or_default());
        Ok(())
    }

    /// Starts QEMU. Returns `false` if another command has already started it.
    pub(super) async fn run(
        &self,
        paths: &MachinePaths,
        cluster: &Cluster,
        launch: &Launch,
        cancel: &CancellationToken,
    ) -> Result<bool, MachineError> {
        let claim = cancel.run_until_cancelled(Claim::take(paths.files.directory())).await;
        let claim = claim.ok_or(MachineError::Cancelled)?;
        let Some(claim) = claim.map_err(|reason| paths.id.refuse_for("start", reason))? else {
            return Ok(false);
        };
        let binary = self.binary(Some(cluster));
        let program = match launch.yields {
            true => Program::new("nice").args(["-n", priority::OF_COPIES]).arg(&binary),
            false => Program::new(&binary),
        };
        let program = claim.pass_to(program.args(launch.arguments()));
        // QEMU continues in the background. Its first process exits when the setup is complete.
        match program.directory("/").run(cancel).await {
            Ok(_) => {
                if launch.yields
                    && let Some(process) = paths.process("start").await?
                {
                    priority::lower_session(&self.host, process.pid(), cancel).await;
                }
                Ok(true)
            }
            Err(ProcessError::Cancelled { .. }) => Err(MachineError::Cancelled),
            Err(ProcessError::Failed { status, .. }) if status.code() == Some(NOT_FOUND) => {
                let fix = program::how_to_install();
                Err(paths.id.refuse("start", format!("`{}` not found: {fix}", binary.display())))
            }
            Err(ProcessError::Failed { stderr, .. }) => {
                self.not_started(paths, cluster, explain(&stderr)).map(|()| false)
            }
            Err(error) => Err(paths.id.refuse("start", error)),
        }
    }

    /// Checks for problems that skep can describe better than QEMU.
    fn check_before_start(
        &self,
        paths: &MachinePaths,
        cluster: &Cluster,
        record: &Machine,
    ) -> Result<(), MachineError> {
        for (path, what, fix) in [
            (paths.files.data(), "disk", Advice::Replace),
            (paths.files.config(), "configuration", Advice::WriteAgain),
        ] {
            if !path.exists() {
                let text = format!("its {what} {} is missing", path.display());
                return Err(paths.id.refuse_for("start", Reason::new(text, fix)));
            }
        }
        if let Some(gone) = record.mounts.iter().find(|mount| !mount.host.is_dir()) {
            let text = format!("its host directory {} is missing", gone.host.display());
            let fix = Advice::Words("restore it, or create an empty one".into());
            return Err(paths.id.refuse_for("start", Reason::new(text, fix)));
        }
        check_free_space(paths)?;
        let host = addresses::host_address(cluster.host, record.address);
        for port in ALWAYS.iter().chain(&record.publish) {
            if let Err(error) = addresses::is_free(host, port.host, port.protocol) {
                return Err(port_error(&self.host, paths, host, *port, &error));
            }
        }
        let Wire::Multicast { group, port } = cluster.segment else { return Ok(()) };
        let is_taken = || addresses::is_group_taken(&addresses::udp_table(&self.host), group, port);
        // The cluster's own machines share the group's port, and the last one may exit after the first look.
        let is_shared = || self.count_running(&paths.id.cluster).is_ok_and(|machines| machines > 0);
        if is_taken() && !is_shared() && is_taken() {
            return Err(group_error(paths, cluster));
        }
        Ok(())
    }

    fn not_started(
        &self,
        paths: &MachinePaths,
        cluster: &Cluster,
        failure: Failure,
    ) -> Result<(), MachineError> {
        let record = paths.record()?;
        let host = addresses::host_address(cluster.host, record.address);
        Err(match failure {
            // Another command started it first.
            Failure::Running => return Ok(()),
            Failure::Port(port) => {
                let refused = addresses::is_free(host, port.host, port.protocol);
                let error = refused.err().unwrap_or_else(|| io::ErrorKind::AddrInUse.into());
                port_error(&self.host, paths, host, port, &error)
            }
            Failure::Group => group_error(paths, cluster),
            Failure::Other(reason) => paths.id.refuse_for("start", reason),
        })
    }

    pub(super) async fn launch(
        &self,
        paths: &MachinePaths,
        cluster: &Cluster,
        record: &Machine,
        Context { events, cancel, .. }: Context<'_>,
    ) -> Result<Launch, MachineError> {
        let image = self.image_of(paths, record)?;
        let accel = self.accel(Some(cluster), &image, Some(events), cancel).await;
        let accel = accel.map_err(|error| match error {
            MachineError::Acceleration { why, fix, .. } => {
                paths.id.refuse_for("start", Reason::new(why, Advice::UpWith(fix)))
            }
            other => other,
        })?;
        let emulated_cpu = self.version(Some(cluster), cancel).await?.emulated_cpu();
        Ok(Launch {
            name: format!("{}/{}", paths.id.cluster, paths.id.machine),
            architecture: program::ARCHITECTURE,
            accel,
            emulated_cpu,
            yields: record.yields,
            memory: record.size.memory.unwrap_or(MEMORY),
            cpus: record.size.cpus.unwrap_or(accel.usual_cpus()),
            kernel: image.kernel,
            initramfs: image.initramfs,
            base: image.base,
            files: paths.files.clone(),
            monitor: paths.monitor.clone(),
            control: paths.control.clone(),
            macs: [record.outer_mac.clone(), record.inner_mac.clone()],
            mounts: record.mounts.clone(),
            network: Some(Network {
                host: addresses::host_address(cluster.host, record.address),
                is_isolated: record.is_isolated,
                publish: record.publish.clone(),
                on_ports: (!self.on_ports.is_empty()).then(|| paths.files.other(SCRIPT)),
                // If the port is in use, the machine starts without it.
                localhost: record
                    .localhost
                    .filter(|port| localhost::is_free(&paths.id, *port).is_ok()),
                at_localhost: Vec::from_iter(
                    record
                        .at_localhost
                        .iter()
                        .copied()
                        .filter(|port| localhost::can_publish(*port, events)),
                ),
                wire: cluster.segment.clone(),
            }),
            devices: Devices::default(),
            begin: StartMode::Boot,
        })
    }
}

/// Queries QEMU's state. Its monitor is closed or silent while it starts or exits, so this waits for either to end.
async fn await_status(paths: &MachinePaths, process: &Process) -> Result<RunState, MonitorError> {
    let look = || async {
        match monitor::status(&paths.monitor).await {
            Err(error @ (MonitorError::Io(_) | MonitorError::Silent))
                if !process.has_exited()? =>
            {
                Ok(ControlFlow::Continue(error))
            }
            status => status.map(ControlFlow::Break),
        }
    };
    let uncancelled = CancellationToken::new();
    let end = deadline_after(scaled(MONITOR_TIMEOUT));
    let polled = poll_for("QEMU's monitor", &uncancelled, POLL_INTERVAL, end, look);
    polled.await?.met()
}

fn group_error(paths: &MachinePaths, cluster: &Cluster) -> MachineError {
    let Wire::Multicast { group, port } = &cluster.segment else {
        return paths.id.refuse("start", "its network is in use");
    };
    paths.id.refuse(
        "start",
        format!(
            "another program uses {group}:{port}/udp, which connects this cluster's machines: stop \
             it (see `ss -lunp`)"
        ),
    )
}
