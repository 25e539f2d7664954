//! Limits for the size of a machine, checked before anything is created.
//!
//! A failed check suggests the nearest valid value, with its flag.

use skep_model::{Advice, Check, Mount, Port, Setting};

use crate::host::format_megabytes;

/// Names of the sizes in checks.
const MEMORY: &str = "memory of a machine";
const CPUS: &str = "processors of a machine";
const DISK: &str = "disk of a machine";

/// The reason why a machine cannot have more memory than its host.
pub(crate) const ALL_MEMORY: &str = "this host does not have more";

#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    /// The minimum.
    pub(crate) least: u64,
    /// The maximum and its reason, if known.
    pub(crate) most: Option<(u64, &'static str)>,
}

/// The flags that set a size, for suggested fixes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flags {
    memory: &'static str,
    cpus: &'static str,
    disk: &'static str,
}

impl Flags {
    /// The flags for all drivers.
    pub(crate) const ALL_DRIVERS: Self =
        Self { memory: "--memory", cpus: "--cpus", disk: "--disk-size" };
    /// docker-machine's flags for VirtualBox.
    pub(crate) const VIRTUALBOX: Self = Self {
        memory: "--virtualbox-memory",
        cpus: "--virtualbox-cpu-count",
        disk: "--virtualbox-disk-size",
    };

    pub(crate) fn memory(self, asked: Option<u64>, bounds: Bounds) -> Option<Check> {
        check_bounds(MEMORY, self.memory, asked?, bounds)
    }

    pub(crate) fn disk(self, asked: Option<u64>, bounds: Bounds) -> Option<Check> {
        check_bounds(DISK, self.disk, asked?, bounds)
    }

    /// Checks the requested number of processors; `all` is the maximum.
    pub(crate) fn cpus(self, asked: Option<u32>, all: u32) -> Option<Check> {
        let asked = asked.filter(|&cpus| cpus == 0 || cpus > all)?;
        let several = if all == 1 { String::new() } else { format!(" to {all}") };
        Some(Check::fail(CPUS, asked.to_string(), format!("use {} 1{several}", self.cpus)))
    }
}

fn check_bounds(
    what: &str,
    flag: &str,
    asked: u64,
    Bounds { least, most }: Bounds,
) -> Option<Check> {
    if asked < least {
        let fix = format!("use at least {flag} {}", least >> 20);
        return Some(Check::fail(what, format_megabytes(asked), fix));
    }
    let (most, why) = most.filter(|(most, _)| asked > *most)?;
    Some(Check::fail(
        what,
        format_megabytes(asked),
        format!("{why}: use at most {flag} {}", most >> 20),
    ))
}

/// Returns a failed check for mounts, if the driver does not support them.
pub(crate) fn no_mounts(mounts: &[Mount]) -> Option<Check> {
    let first = mounts.first()?;
    let found = "this driver cannot mount directories of this host";
    let fix = "omit {}, or use {} container";
    let fix = Advice::set(fix, [Setting::Mount, Setting::Driver]);
    Some(Check::fail(format!("directory {}", first.host.display()), found, fix))
}

/// Returns a failed check for a port that is published as another one, if machines have their own
/// addresses: no program in between could translate the port.
pub(crate) fn same_port(port: Port) -> Option<Check> {
    (port.host != port.machine).then(|| {
        let what = format!("published port {}/{}", port.host, port.protocol);
        let found = format!(
            "machines of this driver have their own addresses and use port {} directly",
            port.machine
        );
        let own = Port { host: port.machine, ..port };
        Check::fail(what, found, format!("use --publish {own}, or --driver qemu"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLAGS: Flags = Flags::ALL_DRIVERS;
    const BOUNDS: Bounds =
        Bounds { least: 64 << 20, most: Some((1 << 30, "this host has 1024 MB")) };

    fn told(check: Option<Check>) -> String {
        check.map_or(String::new(), |check| {
            format!(
                "{:?} {}: {}; {}",
                check.verdict,
                check.what,
                check.found,
                check.fix.words().unwrap()
            )
        })
    }

    #[test]
    fn what_lies_within_the_bounds_is_fine() {
        assert_eq!(FLAGS.memory(None, BOUNDS), None);
        assert_eq!(FLAGS.memory(Some(64 << 20), BOUNDS), None);
        assert_eq!(FLAGS.disk(Some(1 << 30), BOUNDS), None);
        assert_eq!(FLAGS.cpus(Some(2), 2), None);
        assert_eq!(same_port("80".parse().unwrap()), None);
    }

    #[test]
    fn values_outside_the_limits_are_refused_with_the_limits() {
        insta::assert_snapshot!(
            [
                told(FLAGS.memory(Some(5 << 20), BOUNDS)),
                told(FLAGS.disk(Some(u64::MAX), BOUNDS)),
                told(FLAGS.cpus(Some(3), 2)),
                told(FLAGS.cpus(Some(0), 1)),
                told(same_port("8080:80/udp".parse().unwrap())),
            ]
            .join("\n"),
            @r"
        Fail memory of a machine: 5 MB; use at least --memory 64
        Fail disk of a machine: 17592186044415 MB; this host has 1024 MB: use at most --disk-size 1024
        Fail processors of a machine: 3; use --cpus 1 to 2
        Fail processors of a machine: 0; use --cpus 1
        Fail published port 8080/udp: machines of this driver have their own addresses and use port 80 directly; use --publish 80/udp, or --driver qemu
        "
        );
    }
}
