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
    MachineError, MachineId, console, host::HostRoot, record::Wanted, shelf::Files,
    shutdown::await_shutdown,
};

/// How often the power button is pressed: a booting guest ignores it.
const PRESS: Duration = Duration::from_secs(1);
const END: Duration = Duration::from_secs(5);
/// The free space on this host's disk below which a machine would soon be paused, in bytes.
const ROOM: u64 = 16 << 20;
/// A machine's default memory, in bytes.
pub(super) const MEMORY: u64 = 1 << 30;

/// A machine's name, and the paths of its files and sockets.
#[derive(Debug, Clone)]
pub(super) struct Place {
    pub(super) id: MachineId,
    pub(super) files: Files,
    pub(super) monitor: PathBuf,
    /// The socket of the guest's control port.
    pub(super) control: PathBuf,
}

impl Place {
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

    pub(super) fn process(&self, action: &'static str) -> Result<Option<Process>, MachineError> {
        process::find(&self.pid()).map_err(|error| self.id.refuse(action, error))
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
            return Some(self.state_at_rest(&record));
        }
        // Every command that checks the machine also limits the size of its console log.
        let _ = console::bound(&self.files.console());
        Some(match monitor::status(&self.monitor).await {
            Ok(status) => state_of(status),
            // The process exists, even if its monitor does not respond.
            Err(MonitorError::Silent | MonitorError::Refused(_)) => MachineState::Running,
            // QEMU may have exited since.
            Err(MonitorError::Io(_)) if process::is_alive(&self.pid()).unwrap_or(false) => {
                MachineState::Running
            }
            Err(MonitorError::Io(_)) => self.state_at_rest(&record),
        })
    }

    /// Records the requested power state, before the effect. A machine that was never started stays
    /// new when it is stopped: `create` may still replace its seed.
    pub(super) fn note(&self, record: &mut Machine, wanted: Wanted) -> Result<(), MachineError> {
        if record.wanted != wanted && (record.wanted, wanted) != (Wanted::New, Wanted::Off) {
            record.wanted = wanted;
            self.files.write(record)?;
        }
        Ok(())
    }

    /// Returns the state of a machine without a process. QEMU removes its process ID file when it
    /// exits normally. If the file exists, QEMU was killed or crashed, or the host did.
    fn state_at_rest(&self, record: &Machine) -> MachineState {
        let is_whole = self.files.data().exists();
        match record.wanted {
            _ if !is_whole => MachineState::Failed,
            _ if self.saved().is_some() => MachineState::Saved,
            Wanted::Made | Wanted::New | Wanted::Off => MachineState::Stopped,
            Wanted::On if self.pid().exists() => MachineState::Failed,
            Wanted::On => MachineState::Stopped,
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
pub(super) fn held(status: RunState) -> Option<String> {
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
        place: &Place,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        let mut record = place.record()?;
        let process = place.process("stop")?;
        if process.is_none() && place.saved().is_some() {
            return Ok(());
        }
        Saved::forget(&place.files)?;
        place.note(&mut record, Wanted::Off)?;
        let Some(process) = process else { return Ok(()) };
        let has_booted = process.has_booted(&self.host).unwrap_or(false);
        let shutdown = ask_until_gone(place, &process, has_booted);
        match await_shutdown(&place.id.machine, context, shutdown).await {
            Some(true) => Ok(()),
            Some(false) | None => end(place, &process, "stop").await,
        }
    }

    pub(super) async fn cut_off(&self, place: &Place) -> Result<(), MachineError> {
        let mut record = place.record()?;
        let process = place.process("kill")?;
        Saved::forget(&place.files)?;
        place.note(&mut record, Wanted::Off)?;
        match process {
            None => Ok(()),
            Some(process) => end_by_force(place, &process, "kill").await,
        }
    }
}

/// Presses the power button until QEMU has exited, and returns whether it has. Does not wait for a
/// guest that has crashed, or that has nothing to lose because it has not written to its disk since
/// it booted. One that continued from saved memory can have data that is not on its disk yet.
async fn ask_until_gone(place: &Place, process: &Process, has_booted: bool) -> bool {
    let can_resume = |status| match status {
        // It was paused because the host's disk was full.
        RunState::IoError => look_for_room(place).is_ok(),
        status => state_of(status) != MachineState::Failed,
    };
    loop {
        match monitor::status(&place.monitor).await {
            Ok(status) if !can_resume(status) => return false,
            // A paused machine ignores the button.
            Ok(_) => drop(monitor::resume(&place.monitor).await),
            Err(_) => {}
        }
        if has_booted && matches!(monitor::has_written(&place.monitor).await, Ok(false)) {
            return false;
        }
        // If this fails, the button is pressed again.
        let _ = monitor::press_power_button(&place.monitor).await;
        if let Ok(ended) = tokio::time::timeout(scaled(PRESS), process.ended()).await {
            return ended.is_ok();
        }
    }
}

/// Asks QEMU to exit, and kills it if it does not.
pub(super) async fn end(
    place: &Place,
    process: &Process,
    action: &'static str,
) -> Result<(), MachineError> {
    let asked =
        async { monitor::quit(&place.monitor).await.is_ok() && process.ended().await.is_ok() };
    match tokio::time::timeout(scaled(END), asked).await {
        Ok(true) => Ok(()),
        Ok(false) | Err(_) => end_by_force(place, process, action).await,
    }
}

pub(super) async fn end_by_force(
    place: &Place,
    process: &Process,
    action: &'static str,
) -> Result<(), MachineError> {
    process.kill().map_err(|error| place.id.refuse(action, error))?;
    match tokio::time::timeout(scaled(END), process.ended()).await {
        Ok(ended) => ended.map_err(|error| place.id.refuse(action, error)),
        Err(_) => {
            Err(place.id.refuse(action, "QEMU was killed but does not exit: is a disk hanging?"))
        }
    }
}

/// Refuses to run a machine that could not write to its disk.
pub(super) fn look_for_room(place: &Place) -> Result<(), MachineError> {
    let Ok(stat) = rustix::fs::statvfs(place.files.data()) else { return Ok(()) };
    let free = stat.f_bavail * stat.f_frsize;
    if free >= ROOM {
        return Ok(());
    }
    let data = place.files.data();
    let reason = format!(
        "this host's disk is full ({} MB left for {}): free some space, then start it again",
        free >> 20,
        data.display()
    );
    Err(place.id.refuse("start", reason))
}

pub(super) fn port_error(
    root: &HostRoot,
    place: &Place,
    host: std::net::Ipv4Addr,
    port: Port,
    error: &io::Error,
) -> MachineError {
    let mut reason = refusal(root, port, error);
    let mut free = None;
    if ALWAYS.contains(&port) {
        reason.push_str(": stop it, because every machine uses this port");
    } else {
        free = addresses::free_instead(host, port);
    }
    MachineError::Port {
        machine: place.id.machine.clone(),
        address: host.into(),
        port,
        reason,
        free,
    }
}

/// Explains why this user cannot open a port.
pub(super) fn refusal(root: &HostRoot, port: Port, error: &io::Error) -> String {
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
        let gave_up = held(RunState::InternalError).unwrap();
        assert!(gave_up.contains("the accelerator failed"), "{gave_up}");
        assert!(gave_up.contains("use emulation (tcg)"), "{gave_up}");
        assert!(held(RunState::IoError).unwrap().contains("disk is full"));
        for status in [RunState::InternalError, RunState::IoError, RunState::GuestPanicked] {
            assert_eq!(state_of(status), MachineState::Failed);
        }
        assert_eq!(held(RunState::Running), None);
        assert_eq!(held(RunState::Paused), None);
    }
}
