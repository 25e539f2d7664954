//! States of machines, and powering them off.

use std::{io, path::PathBuf, time::Duration};

use skep_context::{Context, scaled};
use skep_model::{MachineState, Port, Protocol};

use super::{
    QemuDriver,
    accel::NATIVE,
    addresses::{self, ALWAYS},
    monitor::{self, MonitorError, RunState},
    process::{self, Process},
    record::{Machine, PID},
    saved::Saved,
};
use crate::{
    MachineError, MachineId, console, host::HostRoot, record::DesiredPower,
    shutdown::await_shutdown, storage::MachineFiles,
};

/// How often the power button is pressed: a booting guest ignores it.
const POWER_BUTTON_INTERVAL: Duration = Duration::from_secs(1);
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The free space on this host's disk below which a machine would soon be paused, in bytes.
const ROOM: u64 = 16 << 20;
/// A machine's default memory, in bytes.
pub(super) const MEMORY: u64 = 1 << 30;

/// A machine's name, and the paths of its files and sockets.
#[derive(Debug, Clone)]
pub(super) struct MachinePaths {
    pub(super) id: MachineId,
    pub(super) files: MachineFiles,
    pub(super) monitor: PathBuf,
    /// The socket of the guest's control port.
    pub(super) control: PathBuf,
}

impl MachinePaths {
    /// Returns the file with QEMU's process ID.
    pub(super) fn pid(&self) -> PathBuf {
        self.files.other(PID)
    }

    /// Returns the memory and devices with which the machine resumes, if it is suspended.
    pub(super) fn saved(&self) -> Option<Saved> {
        Saved::find(&self.files)
    }

    /// Reads the machine's record, which must exist.
    pub(super) fn record(&self) -> Result<Machine, MachineError> {
        self.files.read()?.ok_or_else(|| self.id.missing())
    }

    /// Returns the machine's QEMU, after waiting for one that is starting or exiting.
    pub(super) async fn process(
        &self,
        action: &'static str,
    ) -> Result<Option<Process>, MachineError> {
        let found = process::find_settled(self.files.directory()).await;
        found.map_err(|reason| self.id.refuse_for(action, reason))
    }

    /// Returns the machine's state; `None` if it does not exist or is incomplete.
    pub(super) async fn state(&self) -> Option<MachineState> {
        let record = match self.files.read() {
            Ok(record) => record?,
            // It exists, but its record is unusable.
            Err(_) => return Some(MachineState::Failed),
        };
        // If the lock cannot be read, the machine counts as off.
        if !process::is_alive(&self.pid()).unwrap_or(false) {
            return Some(self.state_without_process(&record));
        }
        // Every command that checks the machine also limits the size of its console log.
        let _ = console::truncate_if_long(&self.files.console());
        Some(match monitor::status(&self.monitor).await {
            Ok(status) => state_of(status),
            // The process exists, even if its monitor does not respond.
            Err(MonitorError::Silent | MonitorError::Refused(_)) => MachineState::Running,
            // QEMU may have exited since.
            Err(MonitorError::Io(_)) if process::is_alive(&self.pid()).unwrap_or(false) => {
                MachineState::Running
            }
            Err(MonitorError::Io(_)) => self.state_without_process(&record),
        })
    }

    /// Records the requested power state, before the effect. A machine that was never started stays
    /// new when it is stopped: `create` may still replace its seed.
    pub(super) fn record_desired_power(
        &self,
        record: &mut Machine,
        wanted: DesiredPower,
    ) -> Result<(), MachineError> {
        if record.wanted != wanted
            && (record.wanted, wanted) != (DesiredPower::New, DesiredPower::Off)
        {
            record.wanted = wanted;
            self.files.write(record)?;
        }
        Ok(())
    }

    /// Returns the state of a machine without a process. QEMU removes its process ID file when it
    /// exits normally. If the file exists, QEMU was killed or crashed, or the host did.
    fn state_without_process(&self, record: &Machine) -> MachineState {
        let is_whole = self.files.data().exists();
        match record.wanted {
            _ if !is_whole => MachineState::Failed,
            _ if self.saved().is_some() => MachineState::Saved,
            DesiredPower::Made | DesiredPower::New | DesiredPower::Off => MachineState::Stopped,
            DesiredPower::On if self.pid().exists() => MachineState::Failed,
            DesiredPower::On => MachineState::Stopped,
        }
    }
}

/// Converts QEMU's state. A machine that crashed, or that QEMU paused because the disk is full, has
/// failed.
fn state_of(status: RunState) -> MachineState {
    match status {
        RunState::InternalError
        | RunState::IoError
        | RunState::GuestPanicked
        | RunState::Shutdown
        | RunState::Watchdog => MachineState::Failed,
        RunState::Postmigrate => MachineState::Saved,
        _ => MachineState::Running,
    }
}

/// Returns why QEMU paused a machine that has failed, and how to fix it.
pub(super) fn pause_reason(status: RunState) -> Option<String> {
    match status {
        RunState::IoError => {
            Some("this host's disk is full. Free some space, then start the machine".into())
        }
        RunState::InternalError => {
            let name = NATIVE.name().to_uppercase();
            Some(format!(
                "the accelerator failed: {name} internal error; see `dmesg` on this host, or use \
                 emulation (tcg)"
            ))
        }
        RunState::GuestPanicked => Some("its kernel crashed. Start it again".into()),
        _ => None,
    }
}

impl QemuDriver {
    /// Asks the guest to power off, and ends QEMU if it does not.
    pub(super) async fn power_off(
        &self,
        paths: &MachinePaths,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        let mut record = paths.record()?;
        let process = paths.process("stop").await?;
        if process.is_none() && paths.saved().is_some() {
            return Ok(());
        }
        Saved::discard(&paths.files)?;
        paths.record_desired_power(&mut record, DesiredPower::Off)?;
        let Some(process) = process else { return Ok(()) };
        let has_booted = process.has_booted(&self.host).unwrap_or(false);
        let shutdown = press_power_until_exit(paths, &process, has_booted);
        match await_shutdown(&paths.id.machine, context, shutdown).await {
            Some(true) => Ok(()),
            Some(false) | None => quit_or_kill(paths, &process, "stop").await,
        }
    }

    pub(super) async fn force_off(&self, paths: &MachinePaths) -> Result<(), MachineError> {
        let mut record = paths.record()?;
        let process = paths.process("kill").await?;
        Saved::discard(&paths.files)?;
        paths.record_desired_power(&mut record, DesiredPower::Off)?;
        match process {
            None => Ok(()),
            Some(process) => end_by_force(paths, &process, "kill").await,
        }
    }
}

/// Presses the power button until QEMU has exited, and returns whether it has. Does not wait for a
/// guest that has crashed, or that has nothing to lose because it has not written to its disk since
/// it booted. One that continued from saved memory can have data that is not on its disk yet.
async fn press_power_until_exit(paths: &MachinePaths, process: &Process, has_booted: bool) -> bool {
    let can_resume = |status| match status {
        // It was paused because the host's disk was full.
        RunState::IoError => check_free_space(paths).is_ok(),
        status => state_of(status) != MachineState::Failed,
    };
    loop {
        match monitor::status(&paths.monitor).await {
            Ok(status) if !can_resume(status) => return false,
            // A paused machine ignores the button.
            Ok(_) => drop(monitor::resume(&paths.monitor).await),
            Err(_) => {}
        }
        if has_booted && matches!(monitor::has_written(&paths.monitor).await, Ok(false)) {
            return false;
        }
        // If this fails, the button is pressed again.
        let _ = monitor::press_power_button(&paths.monitor).await;
        if let Ok(ended) =
            tokio::time::timeout(scaled(POWER_BUTTON_INTERVAL), process.ended()).await
        {
            return ended.is_ok();
        }
    }
}

/// Asks QEMU to exit, and kills it if it does not.
pub(super) async fn quit_or_kill(
    paths: &MachinePaths,
    process: &Process,
    action: &'static str,
) -> Result<(), MachineError> {
    let asked =
        async { monitor::quit(&paths.monitor).await.is_ok() && process.ended().await.is_ok() };
    match tokio::time::timeout(scaled(EXIT_TIMEOUT), asked).await {
        Ok(true) => Ok(()),
        Ok(false) | Err(_) => end_by_force(paths, process, action).await,
    }
}

pub(super) async fn end_by_force(
    paths: &MachinePaths,
    process: &Process,
    action: &'static str,
) -> Result<(), MachineError> {
    process.kill().map_err(|error| paths.id.refuse(action, error))?;
    match tokio::time::timeout(scaled(EXIT_TIMEOUT), process.ended()).await {
        Ok(ended) => ended.map_err(|error| paths.id.refuse(action, error)),
        Err(_) => {
            Err(paths.id.refuse(action, "QEMU was killed but does not exit: is a disk hanging?"))
        }
    }
}

/// Refuses to run a machine that could not write to its disk.
pub(super) fn check_free_space(paths: &MachinePaths) -> Result<(), MachineError> {
    let Ok(stat) = rustix::fs::statvfs(paths.files.data()) else { return Ok(()) };
    let free = stat.f_bavail * stat.f_frsize;
    if free >= ROOM {
        return Ok(());
    }
    let data = paths.files.data();
    let reason = format!(
        "this host's disk is full ({} MB left for {}): free some space, then start it again",
        free >> 20,
        data.display()
    );
    Err(paths.id.refuse("start", reason))
}

pub(super) fn port_error(
    root: &HostRoot,
    paths: &MachinePaths,
    host: std::net::Ipv4Addr,
    port: Port,
    error: &io::Error,
) -> MachineError {
    let mut reason = explain_port_error(root, port, error);
    let mut free = None;
    if ALWAYS.contains(&port) {
        reason.push_str(": stop it, because every machine uses this port");
    } else {
        free = addresses::free_instead(host, port);
    }
    MachineError::Port {
        machine: paths.id.machine.clone(),
        address: host.into(),
        port,
        reason,
        free,
    }
}

/// Explains why this user cannot open a port.
pub(super) fn explain_port_error(root: &HostRoot, port: Port, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            let first = root.text("/proc/sys/net/ipv4/ip_unprivileged_port_start");
            let first = first.ok().and_then(|text| text.trim().parse::<u16>().ok());
            format!(
                "ports below {} need a permission (`sudo sysctl \
                 net.ipv4.ip_unprivileged_port_start={}` grants it to all users)",
                first.unwrap_or(1024),
                port.host
            )
        }
        io::ErrorKind::AddrInUse => {
            let table = if port.protocol == Protocol::Udp { "ss -lunp" } else { "ss -ltnp" };
            format!("another program uses it (see `{table}`)")
        }
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_is_held_says_by_what_and_one_that_runs_says_nothing() {
        let gave_up = pause_reason(RunState::InternalError).unwrap();
        assert!(gave_up.contains("the accelerator failed"), "{gave_up}");
        assert!(gave_up.contains("use emulation (tcg)"), "{gave_up}");
        assert!(pause_reason(RunState::IoError).unwrap().contains("disk is full"));
        for status in [RunState::InternalError, RunState::IoError, RunState::GuestPanicked] {
            assert_eq!(state_of(status), MachineState::Failed);
        }
        assert_eq!(pause_reason(RunState::Running), None);
        assert_eq!(pause_reason(RunState::Paused), None);
    }
}
