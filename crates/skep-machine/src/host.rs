//! Kernel information of the machines' host, and its free disk space and memory, for all drivers.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_model::Check;
use skep_process::platform;

use crate::unusable;

/// The host's root directory: `/`, except in tests, or if the host's root is mounted elsewhere.
#[derive(Debug, Clone)]
pub(crate) struct HostRoot(PathBuf);

impl HostRoot {
    pub(crate) fn new(root: impl Into<PathBuf>) -> Self {
        Self(root.into())
    }

    /// Returns the path here of a file that the host has at an absolute path.
    pub(crate) fn path(&self, absolute: &str) -> PathBuf {
        self.0.join(absolute.trim_start_matches('/'))
    }

    /// Reads a text file that the host has at an absolute path.
    pub(crate) fn text(&self, absolute: &str) -> io::Result<String> {
        skep_read::text(self.path(absolute), skep_read::limit::SYSTEM)
    }

    /// Returns the networks that the host has routes to; empty if the system does not show them.
    pub(crate) fn routes(&self) -> Vec<unusable::Taken> {
        platform::list_routes(&self.0).into_iter().filter_map(unusable::reserve_route).collect()
    }

    /// Checks whether `needed` bytes of memory are available; `remedy` is the fix if not. Too
    /// little memory is only a warning, because a machine takes memory as its guest uses it. `None`
    /// if the system does not show it.
    pub(crate) fn memory(&self, needed: u64, remedy: &str) -> Option<Check> {
        let available = platform::read_available_memory(&self.0)?;
        let found = format!("{} available", format_megabytes(available));
        Some(if available >= needed {
            Check::pass("memory", found)
        } else {
            Check::warn("memory", found, format!("{remedy}: {} needed", format_megabytes(needed)))
        })
    }

    /// Returns a line about the first processor, such as `model name : …`, or an empty string.
    pub(crate) fn processor(&self, field: &str) -> String {
        let text = self.text("/proc/cpuinfo").unwrap_or_default();
        let line = text.lines().find(|line| line.starts_with(field));
        line.unwrap_or_default().to_owned()
    }

    /// Returns the processor time of a thread; `None` if the system does not show it.
    pub(crate) fn processor_time(&self, thread: i64) -> Option<Duration> {
        let text = self.text(&format!("/proc/{thread}/stat")).ok()?;
        // The program's name, in brackets, may contain spaces.
        let mut fields = text.rsplit_once(')')?.1.split_whitespace().skip(11);
        // In hundredths of a second (proc_pid_stat(5); USER_HZ is 100 on every Linux).
        let (user, system) = (fields.next()?, fields.next()?);
        let ticks = user.parse::<u64>().ok()? + system.parse::<u64>().ok()?;
        Some(Duration::from_millis(ticks * 10))
    }

    /// As [`processor_time`](Self::processor_time), summed over the threads that still exist.
    pub(crate) fn processor_time_of_all(&self, threads: &[i64]) -> Duration {
        threads.iter().filter_map(|thread| self.processor_time(*thread)).sum()
    }

    /// Returns the unused time of all processors since the boot; `None` if the system does not show it.
    pub(crate) fn idle_time(&self) -> Option<Duration> {
        // `cpu USER NICE SYSTEM IDLE IOWAIT …`, in hundredths of a second (proc_stat(5)).
        let text = self.text("/proc/stat").ok()?;
        let ticks = text.split_whitespace().skip(4).take(2).map(|field| field.parse::<u64>().ok());
        Some(Duration::from_millis(ticks.sum::<Option<u64>>()? * 10))
    }

    /// Returns the host's total memory in bytes; `None` if the system does not show it.
    pub(crate) fn total_memory(&self) -> Option<u64> {
        platform::read_total_memory(&self.0)
    }
}

/// Checks whether the file system of a directory has `needed` free bytes. The directory can be
/// missing or inaccessible. `None` if the file system cannot be queried.
pub(crate) fn check_disk_space(directory: &Path, needed: u64) -> Option<Check> {
    // A parent directory shows the same file system.
    let stat = directory.ancestors().find_map(|above| rustix::fs::statvfs(above).ok())?;
    let free = stat.f_bavail * stat.f_frsize;
    let found = format!("{} free at {}", format_megabytes(free), directory.display());
    Some(if free >= needed {
        Check::pass("disk space", found)
    } else {
        Check::fail(
            "disk space",
            found,
            format!("free some space: {} needed", format_megabytes(needed)),
        )
    })
}

/// Formats a size as `512 MB`.
pub(crate) fn format_megabytes(bytes: u64) -> String {
    format!("{} MB", bytes >> 20)
}

#[cfg(test)]
mod tests {
    use skep_model::Verdict;

    use super::*;

    #[test]
    fn a_full_disk_stands_in_the_way() {
        assert_eq!(check_disk_space(Path::new("/"), 0).unwrap().verdict, Verdict::Pass);
        for missing in ["/no/such/directory", "/no/such"] {
            let check = check_disk_space(Path::new(missing), u64::MAX).unwrap();
            assert_eq!(check.verdict, Verdict::Fail);
            assert!(check.fix.words().unwrap().contains("needed"));
        }
    }

    #[test]
    fn what_a_host_tells_is_read_below_its_root() {
        let root = tempfile::tempdir().unwrap();
        let host = HostRoot::new(root.path());
        assert_eq!((host.routes(), host.total_memory()), (Vec::new(), None));
        fs_err::create_dir_all(host.path("/proc/net")).unwrap();
        let meminfo = "MemTotal:  2048 kB\nMemAvailable:  1024 kB\n";
        fs_err::write(host.path("/proc/meminfo"), meminfo).unwrap();
        let routes = "Iface Destination Gateway Flags RefCnt Use Metric Mask\n\
                      eth0 00000000 010200C0 0003 0 0 0 00000000\n\
                      tun0 00000000 010200C0 0003 0 0 0 00000080\n\
                      eth7 0012A8C0 00000000 0001 0 0 0 00FFFFFF\n";
        fs_err::write(host.path("/proc/net/route"), routes).unwrap();
        assert_eq!(host.total_memory(), Some(2 << 20));
        assert!(HostRoot::new("/").total_memory().unwrap() > 0);
        let enough = host.memory(1 << 20, "wait").unwrap();
        assert_eq!((enough.verdict, &*enough.found), (Verdict::Pass, "1 MB available"));
        let little = host.memory(1 << 30, "wait").unwrap();
        assert_eq!(little.verdict, Verdict::Warn);
        assert_eq!(little.fix.words(), Some("wait: 1024 MB needed"));
        let (subnet, by) =
            ("192.168.18.0/24".parse().unwrap(), "the host's route through eth7".into());
        assert_eq!(host.routes(), [unusable::Taken { subnet, by }], "default routes are omitted");
    }
}
