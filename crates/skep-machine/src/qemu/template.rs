//! Starting machines from a template's memory instead of booting them.
//!
//! ```text
//!  the template, created once                    each machine
//!  boots without a name, keys and addresses      copies the disk, maps the memory copy-on-write,
//!  its engine responds, nothing else happens     loads the state of the devices
//!  memory, devices and disk are saved            reads its seed, takes its identity, joins the network
//! ```
//!
//! A template's key covers all that it depends on, such as the guest system, QEMU's version and arguments, and the
//! common part of all seeds. If a template cannot be used, the machine boots, with a warning.

use std::{ops::ControlFlow, path::Path, time::Duration};

use ipnet::Ipv4Net;
use skep_context::{Context, Polled, break_if, deadline_after, pause, poll_for};
use skep_model::{Check, Mount};
use skep_os::{Entry, Template, TemplateKey, VmImage, vm};
use skep_process::{ProcessError, Program};
use tokio_util::sync::CancellationToken;

use super::{
    QemuDriver,
    arguments::{Launch, StartMode, control_port},
    control::{Control, ControlError},
    devices::Devices,
    monitor::{self, MonitorError},
    power::{MEMORY, MachinePaths, end_by_force},
    program::{self, Qemu},
    record::{Cluster, Machine},
};
use crate::{MachineError, MachinePlan, host::HostRoot, identity, storage::MachineFiles};

/// The size of a configuration disk, in bytes. It must be the same for a template and its machines.
pub(super) const CONFIGURATION: usize = 1 << 20;
/// The oldest QEMU that can map a memory file without writing to it.
pub(super) const OLDEST: (u32, u32) = (8, 2);
/// The range from which the engine of a machine without a network takes its own networks.
const ENGINE_NETWORKS: Ipv4Net = Ipv4Net::new_assert(std::net::Ipv4Addr::new(172, 16, 0, 0), 12);
/// How long QEMU has to open its sockets.
const SOCKET_TIMEOUT: Duration = Duration::from_secs(10);
/// How long creating a template can take, on a busy host.
const CREATE_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A machine is idle if its processors have used less than a tenth of this interval.
const IDLE_WINDOW: Duration = Duration::from_millis(300);
/// How long to wait for that.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, thiserror::Error)]
pub(super) enum TemplateError {
    #[error(transparent)]
    Os(#[from] skep_os::OsError),
    #[error(transparent)]
    Store(#[from] skep_store::StoreError),
    #[error("QEMU ended")]
    Ended(#[source] ProcessError),
    #[error(transparent)]
    Monitor(#[from] MonitorError),
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error(transparent)]
    Disk(#[from] std::io::Error),
    #[error("its template is missing or has changed")]
    Gone,
    #[error("interrupted")]
    Cancelled,
}

impl TemplateError {
    /// Converts it to the error of an action on a machine.
    pub(super) fn of(self, paths: &MachinePaths, action: &'static str) -> MachineError {
        match self {
            Self::Cancelled => MachineError::Cancelled,
            error => paths.id.refuse(action, error),
        }
    }
}

impl QemuDriver {
    /// Reports whether new machines start from a template; `None` if that is unsupported or unknown.
    pub(super) fn starts_warm(&self, qemu: &Qemu) -> Option<Check> {
        const WHAT: &str = "template";
        control_port(program::ARCHITECTURE)?;
        if !qemu.is_at_least(OLDEST) {
            let found = format!(
                "QEMU {} cannot start machines from shared memory: new machines boot without a \
                 template",
                qemu.version
            );
            return Some(Check::warn(
                WHAT,
                found,
                format!("upgrade QEMU to {}.{}", OLDEST.0, OLDEST.1),
            ));
        }
        let os = (self.os)().ok()?;
        let image = os.vm_digest();
        let is_there = |entry: &Entry| matches!(entry, Entry::Template(one) if one.image == image);
        let made = skep_os::cache::list(os.cache()).ok()?.iter().any(is_there);
        Some(Check::pass(
            WHAT,
            match made {
                true => "a template exists",
                false => "the first machine boots, and new ones start from its memory",
            },
        ))
    }

    /// Returns the template for a new machine, after creating it if necessary. `None` if the machine must boot.
    pub(super) async fn template(
        &self,
        plan: &MachinePlan,
        cluster: &Cluster,
        image: &VmImage,
        context: Context<'_>,
    ) -> Result<Option<Template>, MachineError> {
        if self.options.cold
            || self.configuration(plan, cluster, None)?.len() > CONFIGURATION
            || control_port(program::ARCHITECTURE).is_none()
            || !self.version(Some(cluster), context.cancel).await?.is_at_least(OLDEST)
            // The engine's bridge would hide the other nodes.
            || ENGINE_NETWORKS.contains(&cluster.subnet.network())
        {
            return Ok(None);
        }
        let size = plan.size;
        let events = Some(context.events);
        let accel = self.accel(Some(cluster), image, events, context.cancel).await?;
        let disk = size.disk.unwrap_or(vm::DEFAULT_DISK_BYTES);
        let binary = self.binary(Some(cluster));
        let config = vm::configuration_disk(&plan.seed.shared_tar()?);
        let emulated_cpu = self.version(Some(cluster), context.cancel).await?.emulated_cpu();
        let launch = |image: &VmImage, directory: &Path, sockets: &Path| Launch {
            name: "template".into(),
            architecture: program::ARCHITECTURE,
            accel,
            yields: false,
            emulated_cpu: emulated_cpu.clone(),
            memory: size.memory.unwrap_or(MEMORY),
            cpus: size.cpus.unwrap_or(accel.usual_cpus()),
            kernel: image.kernel.clone(),
            initramfs: image.initramfs.clone(),
            base: image.base.clone(),
            files: MachineFiles::new(directory.to_owned(), "img"),
            monitor: sockets.with_extension("qmp"),
            control: sockets.with_extension("ctl"),
            macs: ["52:54:00:00:00:01".into(), "52:54:00:00:00:02".into()],
            // The same number of devices. The guest does not see which directories they are, and whether they are
            // writable.
            mounts: vec![
                Mount { host: directory.into(), machine: "/mnt".into(), read_only: true };
                plan.mounts.len()
            ],
            network: None,
            devices: Devices::default(),
            begin: StartMode::Template { memory: Template::files_in(directory)[0].clone() },
        };
        // The key does not depend on paths.
        let nowhere = Path::new("");
        let [kernel, initramfs, base] = ["kernel", "initramfs", "base"].map(Into::into);
        let anywhere =
            launch(&VmImage { kernel, initramfs, base, ..image.clone() }, nowhere, nowhere);
        let (memory, cpus) = (anywhere.memory, anywhere.cpus);
        let mut parts: Vec<String> =
            anywhere.arguments().iter().map(|word| word.to_string_lossy().into_owned()).collect();
        parts.push(self.version(Some(cluster), context.cancel).await?.version.clone());
        parts.extend([disk.to_string(), String::from_utf8_lossy(&config).into_owned()]);
        // Even an emulated guest depends on it: its clock counts the cycles of the host's processor.
        parts.push(self.host.processor("model name"));
        let processors = if cpus == 1 { "processor" } else { "processors" };
        let name = format!("{} MB, {cpus} {processors}, {accel}", memory >> 20);
        let key = TemplateKey::new(image, memory, name, &parts);

        // Machines that are created in parallel share the template.
        let mut failures = self.trial.lock().await;
        if failures.templates.contains(&parts) {
            return Ok(None);
        }
        let make = async |directory: &Path| {
            let hash = identity::digest_number(&[&self.store, &directory.display().to_string()]);
            let launch = launch(image, directory, &self.sockets.join(format!("{hash:016x}")));
            self.create_template(&binary, &launch, config.clone(), disk, context.cancel).await
        };
        let os = (self.os)()?;
        let made = os.ensure_template(&key, context.events, context.cancel, make);
        match Box::pin(made).await {
            Ok(template) => Ok(Some(template)),
            Err(skep_os::OsError::Cancelled) => Err(MachineError::Cancelled),
            Err(error) => {
                let mut text = format!("machines boot, because no template is available: {error}");
                let mut source = std::error::Error::source(&error);
                while let Some(error) = source {
                    text.push_str(&format!(": {error}"));
                    source = error.source();
                }
                context.events.warn("", text);
                failures.templates.push(parts);
                Ok(None)
            }
        }
    }

    /// Boots a machine without an identity, and saves it.
    async fn create_template(
        &self,
        binary: &Path,
        launch: &Launch,
        mut config: Vec<u8>,
        disk: u64,
        cancel: &CancellationToken,
    ) -> Result<(), TemplateError> {
        config.resize(CONFIGURATION, 0);
        vm::make_data_disk(&launch.files.data(), disk, cancel).await?;
        skep_store::write_private(&launch.files.config(), &config)?;
        let StartMode::Template { memory } = &launch.begin else { return Ok(()) };
        let state = memory.with_file_name("state");
        let save = async {
            let mut control = connect_control(&launch.control, cancel).await?;
            control.hello().await?;
            control.ready().await?;
            wait_until_idle(&self.host, &launch.monitor, cancel).await?;
            monitor::pause(&launch.monitor).await?;
            monitor::save(&launch.monitor, &state, monitor::Memory::Mapped).await?;
            Ok(monitor::quit(&launch.monitor).await?)
        };
        let saved = self.run_attached(binary, launch, cancel, save).await;
        for file in [launch.files.config(), launch.files.console()] {
            skep_store::file::remove(&file)?;
        }
        saved
    }

    /// Runs QEMU while `work` uses it, which must end it. QEMU also ends with this process.
    pub(super) async fn run_attached(
        &self,
        binary: &Path,
        launch: &Launch,
        cancel: &CancellationToken,
        work: impl Future<Output = Result<(), TemplateError>>,
    ) -> Result<(), TemplateError> {
        skep_store::file::create_private_dir(&self.sockets)?;
        // QEMU must not outlive skep, even if skep is killed.
        let program = Program::new(binary)
            .tie_to_parent()
            .args(launch.arguments())
            .directory("/")
            .deadline(skep_context::scaled(CREATE_TIMEOUT));
        let ended = cancel.child_token();
        let work = Box::pin(async {
            cancel.run_until_cancelled(work).await.unwrap_or(Err(TemplateError::Cancelled))
        });
        let done = until_both_end(work, program.run(&ended), &ended).await;
        for socket in [&launch.monitor, &launch.control] {
            skep_store::file::remove(socket)?;
        }
        done
    }

    /// Starts a new machine from its template. It joins the network once it has its own identity. If this fails after
    /// QEMU was started, QEMU is ended, and the machine can boot from its disk.
    ///
    /// The inner error is one of starting QEMU, which would keep the machine from booting as well.
    pub(super) async fn start_from_template(
        &self,
        paths: &MachinePaths,
        cluster: &Cluster,
        launch: &Launch,
        record: &mut Machine,
        cancel: &CancellationToken,
    ) -> Result<Result<(), MachineError>, TemplateError> {
        let os = (self.os)()?;
        let digest = record.template.clone().unwrap_or_default();
        let template = Template::find(os.cache(), &digest)?.ok_or(TemplateError::Gone)?;
        let begin = StartMode::Warm { memory: template.memory.clone() };
        match self.run(paths, cluster, &Launch { begin, ..launch.clone() }, cancel).await {
            Ok(true) => {}
            other => return Ok(other.map(drop)),
        }
        let wake = async {
            monitor::load(&launch.monitor, &template.state, monitor::Memory::Mapped).await?;
            let mut control = connect_control(&launch.control, cancel).await?;
            // Once the machine runs, its disk differs from the template's, so it never starts from that again.
            (record.template, record.becoming) = (None, true);
            paths.files.write(record)?;
            monitor::resume(&launch.monitor).await?;
            control.apply_identity().await?;
            record.becoming = false;
            Ok(paths.files.write(record)?)
        };
        let resumed =
            cancel.run_until_cancelled(wake).await.unwrap_or(Err(TemplateError::Cancelled));
        if resumed.is_err()
            && let Ok(Some(process)) = paths.process("start").await
        {
            // Without its identity, no client can use the machine.
            let _ = end_by_force(paths, &process, "start").await;
        }
        resumed.map(Ok)
    }
}

/// Waits until `work` is done, which ends QEMU, and until QEMU has exited, in either order.
async fn until_both_end<T>(
    work: impl Future<Output = Result<(), TemplateError>>,
    run: impl Future<Output = Result<T, ProcessError>>,
    end: &CancellationToken,
) -> Result<(), TemplateError> {
    tokio::pin!(work, run);
    let (worked, ran) = tokio::select! {
        worked = &mut work => {
            if worked.is_err() {
                end.cancel();
            }
            (worked, run.await)
        }
        ran = &mut run => match ran {
            Ok(_) => (work.await, ran),
            Err(_) => (Ok(()), ran),
        },
    };
    worked?;
    ran.map(drop).map_err(|error| match error {
        ProcessError::Cancelled { .. } => TemplateError::Cancelled,
        error => TemplateError::Ended(error),
    })
}

/// Connects to a control port that QEMU is about to open.
pub(super) async fn connect_control(
    socket: &Path,
    cancel: &CancellationToken,
) -> Result<Control, TemplateError> {
    let limit = skep_context::scaled(SOCKET_TIMEOUT);
    let polled =
        poll_for("the control port", cancel, POLL_INTERVAL, deadline_after(limit), || async {
            let connected = Control::connect(socket).await;
            Ok::<_, TemplateError>(connected.map_or_else(ControlFlow::Continue, ControlFlow::Break))
        });
    match polled.await? {
        Polled::Met(control) => Ok(control),
        Polled::Late(_) => Err(ControlError::Silent(limit).into()),
        Polled::Cancelled(_) => Err(TemplateError::Cancelled),
    }
}

/// Waits until a machine's processors are almost idle, but not forever: every machine that starts from the template
/// would repeat the work that is left.
pub(super) async fn wait_until_idle(
    host: &HostRoot,
    socket: &Path,
    cancel: &CancellationToken,
) -> Result<(), TemplateError> {
    let threads = monitor::vcpu_threads(socket).await?;
    let used = || host.processor_time_of_all(&threads);
    let mut before = used();
    pause(cancel, IDLE_WINDOW).await;
    let looked = poll_for(
        "idle processors",
        cancel,
        IDLE_WINDOW,
        deadline_after(skep_context::scaled(IDLE_TIMEOUT)),
        || {
            let now = used();
            let is_quiet = now.saturating_sub(before) < IDLE_WINDOW / 10;
            before = now;
            std::future::ready(Ok::<_, TemplateError>(break_if(is_quiet && !before.is_zero())))
        },
    );
    looked.await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_qemu_may_be_gone_before_its_answer_is_read() {
        let slow = async {
            tokio::task::yield_now().await;
            Ok(())
        };
        let gone = std::future::ready(Ok(()));
        until_both_end(slow, gone, &CancellationToken::new()).await.unwrap();
    }

    #[tokio::test]
    async fn a_qemu_that_is_of_no_use_any_more_is_ended() {
        let end = CancellationToken::new();
        let runs = async {
            end.cancelled().await;
            Ok(())
        };
        let failed = std::future::ready(Err(TemplateError::Gone));
        let error = until_both_end(failed, runs, &end).await.unwrap_err();
        assert!(matches!(error, TemplateError::Gone), "{error}");
    }
}
