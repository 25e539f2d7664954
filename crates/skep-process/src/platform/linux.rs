//! Linux: files in `/proc`, and process file descriptors.

use std::{
    fs::File,
    io,
    os::{fd::OwnedFd, unix::fs::OpenOptionsExt as _},
    path::Path,
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal},
};

use super::Route;

pub(super) const NAME: &str = "Linux";

pub(super) fn find_memory_directory() -> Option<&'static Path> {
    /// Source: statfs(2).
    const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
    let is_tmpfs =
        |path: &&Path| rustix::fs::statfs(*path).is_ok_and(|found| found.f_type == TMPFS_MAGIC);
    ["/dev/shm", "/tmp"].into_iter().map(Path::new).find(is_tmpfs)
}

fn read_system_file(path: impl AsRef<Path>) -> Option<String> {
    skep_read::text(path, skep_read::limit::SYSTEM).ok()
}

pub(super) fn read_total_memory(root: &Path) -> Option<u64> {
    read_meminfo(root, "MemTotal:")
}

pub(super) fn read_available_memory(root: &Path) -> Option<u64> {
    read_meminfo(root, "MemAvailable:")
}

fn read_meminfo(root: &Path, field: &str) -> Option<u64> {
    let text = read_system_file(root.join("proc/meminfo"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok().map(|kilobytes| kilobytes << 10)
}

pub(super) fn read_routes(root: &Path) -> Option<Vec<Route>> {
    let text = read_system_file(root.join("proc/net/route"))?;
    Some(text.lines().skip(1).filter_map(parse_route).collect())
}

/// Parses a line of `/proc/net/route`, whose addresses are in little-endian hexadecimal.
fn parse_route(line: &str) -> Option<Route> {
    let parse_address = |hex: &str| Some(u32::from_str_radix(hex, 16).ok()?.swap_bytes().into());
    let mut fields = line.split_whitespace();
    let interface = fields.next()?.to_owned();
    let network = parse_address(fields.next()?)?;
    let netmask = parse_address(fields.nth(5)?)?;
    Some(Route { network, netmask, interface })
}

pub(super) fn read_process_name(process: Pid) -> Option<String> {
    let name = read_system_file(format!("/proc/{}/comm", process.as_raw_nonzero()))?;
    Some(name.trim_end().to_owned())
}

pub(super) fn is_hangup_ignored() -> Option<bool> {
    parse_ignored_hangup(&read_system_file("/proc/self/status")?)
}

/// Signals are the bits of a number, and SIGHUP is the lowest (proc_pid_status(5)).
fn parse_ignored_hangup(status: &str) -> Option<bool> {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    Some(u64::from_str_radix(mask.trim(), 16).ok()? & 1 == 1)
}

pub(super) fn clone_file(from: &File, to: &Path) -> io::Result<()> {
    let to = File::options().write(true).create_new(true).mode(0o600).open(to)?;
    Ok(rustix::fs::ioctl_ficlone(&to, from)?)
}

#[derive(Debug)]
pub(super) struct ProcessHandle(OwnedFd);

impl ProcessHandle {
    pub(super) fn open(pid: Pid) -> rustix::io::Result<Self> {
        pidfd_open(pid, PidfdFlags::empty()).map(Self)
    }

    pub(super) fn kill(&self) -> rustix::io::Result<()> {
        pidfd_send_signal(&self.0, Signal::KILL)
    }

    pub(super) fn has_exited(&self) -> rustix::io::Result<bool> {
        // The descriptor becomes readable when the process exits.
        Ok(poll(&mut [PollFd::new(&self.0, PollFlags::IN)], Some(&Timespec::default()))? > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_are_parsed_and_invalid_lines_ignored() {
        let route = parse_route("docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0");
        let (network, netmask) = ([172, 17, 0, 0].into(), [255, 255, 0, 0].into());
        assert_eq!(route, Some(Route { network, netmask, interface: "docker0".into() }));
        for invalid in ["", "eth0 000011AC", "eth0 é 0 0 0 0 0 0000FFFF"] {
            assert_eq!(parse_route(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn an_ignored_hangup_is_read_from_the_status() {
        let parse = |mask: &str| parse_ignored_hangup(&format!("SigIgn:\t{mask}\nSigCgt:\t01\n"));
        assert_eq!(parse("0000000000001001"), Some(true));
        assert_eq!(parse("0000000000001000"), Some(false));
        assert_eq!(parse_ignored_hangup(""), None);
    }
}
