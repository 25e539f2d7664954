//! macOS: system calls, mostly through `sysinfo`.

use std::{fs::File, io, path::Path};

use rustix::{
    fs::{CWD, CloneFlags, fclonefileat},
    process::{Pid, Signal, kill_process, test_kill_process},
};
use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};

use super::Route;

pub(super) const NAME: &str = "macOS";

pub(super) fn read_total_memory(_root: &Path) -> Option<u64> {
    read_memory(System::total_memory)
}

pub(super) fn read_available_memory(_root: &Path) -> Option<u64> {
    read_memory(System::available_memory)
}

pub(super) fn find_memory_directory() -> Option<&'static Path> {
    None
}

fn read_memory(amount: fn(&System) -> u64) -> Option<u64> {
    let mut system = System::new();
    system.refresh_memory();
    // sysinfo reports a failure as 0.
    Some(amount(&system)).filter(|bytes| *bytes > 0)
}

/// The routing table is only available through unsafe calls.
pub(super) fn read_routes(_root: &Path) -> Option<Vec<Route>> {
    None
}

pub(super) fn read_process_name(process: Pid) -> Option<String> {
    let pid = sysinfo::Pid::from_u32(process.as_raw_nonzero().get().unsigned_abs());
    let mut system = System::new();
    let only_name = ProcessRefreshKind::nothing();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, only_name);
    Some(system.process(pid)?.name().to_str()?.to_owned())
}

/// Signal dispositions are only available through unsafe calls.
pub(super) fn is_hangup_ignored() -> Option<bool> {
    None
}

pub(super) fn clone_file(from: &File, to: &Path) -> io::Result<()> {
    Ok(fclonefileat(from, CWD, to, CloneFlags::empty())?)
}

#[derive(Debug)]
pub(super) struct ProcessHandle(Pid);

impl ProcessHandle {
    pub(super) fn open(pid: Pid) -> rustix::io::Result<Self> {
        test_kill_process(pid).map(|()| Self(pid))
    }

    pub(super) fn kill(&self) -> rustix::io::Result<()> {
        kill_process(self.0, Signal::KILL)
    }

    /// Fails with `ESRCH` once the process is gone.
    pub(super) fn has_exited(&self) -> rustix::io::Result<bool> {
        test_kill_process(self.0).map(|()| false)
    }
}
