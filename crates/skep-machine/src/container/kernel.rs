//! Detects IPVS in the host's kernel, which the routing mesh and service VIPs need, and ESP.
//!
//! Without IPVS, a swarm still looks healthy, but published ports and VIPs refuse connections, and
//! only the engine's log shows why.

use flate2::read::GzDecoder;

use crate::host::HostRoot;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ipvs {
    /// Built into the kernel, or a loaded module.
    Present,
    /// A module that can be loaded.
    Loadable,
    Absent,
}

/// Looks for IPVS in the kernel `release`, as `uname -r` prints it.
pub(super) fn find_ipvs(host: &HostRoot, release: &str) -> Ipvs {
    if host.path("/proc/net/ip_vs").exists() {
        return Ipvs::Present;
    }
    let modules = format!("/lib/modules/{release}");
    let named_in =
        |file: &str| host.text(&format!("{modules}/{file}")).is_ok_and(|text| names_ipvs(&text));
    if named_in("modules.builtin") {
        Ipvs::Present
    } else if named_in("modules.dep") {
        Ipvs::Loadable
    } else {
        Ipvs::Absent
    }
}

/// Returns whether the kernel's configuration shows that it lacks ESP, which encrypted overlay networks need.
pub(super) fn lacks_esp(host: &HostRoot, release: &str) -> bool {
    let running = || {
        let packed = GzDecoder::new(skep_read::open(host.path("/proc/config.gz"))?);
        skep_read::utf8(skep_read::to_end(packed, skep_read::limit::SYSTEM)?)
    };
    let config = running().or_else(|_| host.text(&format!("/boot/config-{release}")));
    config.is_ok_and(|config| config.contains("# CONFIG_INET_ESP is not set"))
}

/// Returns whether a list of modules, one path per line, has `ip_vs` itself, not only a scheduler.
fn names_ipvs(list: &str) -> bool {
    list.lines()
        .filter_map(|line| line.split(':').next()?.rsplit('/').next())
        .any(|file| file.split('.').next() == Some("ip_vs"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_module_is_told_from_its_schedulers() {
        assert!(names_ipvs("kernel/net/netfilter/ipvs/ip_vs.ko.xz: kernel/lib/libcrc32c.ko"));
        assert!(names_ipvs("kernel/net/netfilter/ipvs/ip_vs.ko\n"));
        assert!(!names_ipvs("kernel/net/netfilter/ipvs/ip_vs_rr.ko: kernel/…/ip_vs.ko"));
        assert!(!names_ipvs(""));
    }

    #[test]
    fn each_place_is_looked_at() {
        let root = tempfile::tempdir().unwrap();
        let host = HostRoot::new(root.path());
        let modules = host.path("/lib/modules/6.1");
        fs_err::create_dir_all(&modules).unwrap();
        assert_eq!(find_ipvs(&host, "6.1"), Ipvs::Absent);
        fs_err::write(modules.join("modules.dep"), "kernel/ip_vs.ko:\n").unwrap();
        assert_eq!(find_ipvs(&host, "6.1"), Ipvs::Loadable);
        fs_err::create_dir_all(root.path().join("proc/net")).unwrap();
        fs_err::write(root.path().join("proc/net/ip_vs"), "").unwrap();
        assert_eq!(find_ipvs(&host, "6.1"), Ipvs::Present);
    }
}
