//! Checks of the `qemu` driver before it changes anything.

use std::path::Path;

use skep_model::{Check, Size};
use skep_process::{ProcessError, platform};
use tokio_util::sync::CancellationToken;

use super::{
    ACCEL, Accel, EMULATED, QemuDriver, Segment,
    accel::{AccelHost, NATIVE, NativeSupport, check_access},
    addresses::{self, ALWAYS},
    bridge,
    create::Networks,
    power::MEMORY,
    processor_count,
    program::{self, OLDEST, Qemu},
};
use crate::{
    MachineError, Request,
    host::{self, HostRoot},
    limits::{self, Bounds, Flags},
};

/// The least memory for a swarm node, in bytes.
const LEAST_MEMORY: u64 = 512 << 20;
/// The smallest disk that holds an engine and an image or two, in bytes.
const LEAST_DISK: u64 = 2 << 30;
/// The largest disk, in bytes: ext4 limits files to less than 16 TB.
const MOST_DISK: u64 = (16 << 40) - (1 << 20);
/// The space that a machine needs on this host's disk until its swarm is ready, in bytes.
const DISK_PER_MACHINE: u64 = 100 << 20;
/// The space for files that all machines share, in bytes.
const DISK_SHARED: u64 = 1 << 30;
/// The memory that QEMU itself needs for each machine, in bytes.
const MEMORY_FOR_QEMU: u64 = 100 << 20;

pub(super) async fn run_checks(
    driver: &QemuDriver,
    request: &Request,
    cancel: &CancellationToken,
) -> Vec<Check> {
    if !platform::IS_LINUX {
        // Only Linux answers at all of 127.0.0.0/8, where each machine has its address on the host.
        let found =
            format!("not supported on {}: its machines' networks need Linux", platform::NAME);
        return vec![Check::fail("QEMU", found, "use the driver container or virtualbox")];
    }
    let cluster = driver.cluster(&request.cluster).ok();
    let binary = driver.binary(cluster.as_ref());
    let asked = driver.requested_accel(cluster.as_ref());
    let recorded = || cluster.as_ref().map(|cluster| cluster.segment.choice());
    let segment = driver.options.segment.clone().or_else(recorded);
    let mut checks = Vec::new();
    match Qemu::query(&binary, cancel).await {
        Err(error) => return vec![report_missing(&binary, &error)],
        Ok(qemu) => {
            checks.push(check_version(&binary, &qemu));
            checks.push(check_netdevs(&qemu, segment.as_ref()));
            checks.extend(driver.starts_warm(&qemu));
            if !request.mounts.is_empty() && !Qemu::has_directories(&binary, cancel).await {
                let found = "it was built without support for host directories (virtfs)";
                checks.push(Check::fail("host directories", found, program::how_to_install()));
            }
            let host = AccelHost {
                root: &driver.host,
                record: driver.storage.of_store(ACCEL),
                binary: &binary,
                version: &qemu.version,
            };
            match probe_acceleration(driver, &host, asked, cancel).await {
                Ok(native) => {
                    checks.push(native.check(asked));
                    let is_emulated = native.is_missing(asked);
                    checks.extend(
                        is_emulated
                            .then(|| check_emulation_load(driver, request.new_machines))
                            .flatten(),
                    );
                }
                Err(error) => checks.push(report_missing(&binary, &error)),
            }
        }
    }
    if let Some(Segment::Bridge(name)) = &segment {
        let is_root = rustix::process::geteuid().is_root();
        checks.extend(bridge::checks(&driver.host.path("/"), name, is_root));
    }
    let mut shared = 0;
    match (driver.os)() {
        Err(error) => {
            let fix = "run skep on Debian or Ubuntu";
            checks.push(Check::fail("guest system", error.to_string(), fix));
        }
        // Existing machines have their guest system.
        Ok(_) if request.new_machines == 0 && !request.new_network => {}
        Ok(os) if matches!(os.cached_vm(), Ok(Some(_))) => {}
        Ok(os) => {
            shared = DISK_SHARED;
            checks.extend(os.preflight_vm());
        }
    }
    checks.extend(check_size(request.size, processor_count(), driver.host.total_memory()));
    let machines = request.new_machines as u64;
    checks.extend(host::check_disk_space(
        driver.storage.layout.root(),
        shared + machines * DISK_PER_MACHINE,
    ));
    let each = request.size.memory.unwrap_or(MEMORY).saturating_add(MEMORY_FOR_QEMU);
    checks.extend(driver.host.memory(
        machines.saturating_mul(each),
        "close other programs, create fewer machines, or use a smaller --memory",
    ));
    checks.extend(addresses_at_host(driver, request));
    checks
}

/// Returns whether hardware acceleration works, as far as that is known or quick to test. A kernel
/// is only tried if the user requests the accelerator. Otherwise it is tried when a machine needs
/// it.
async fn probe_acceleration(
    driver: &QemuDriver,
    host: &AccelHost<'_>,
    asked: Option<Accel>,
    cancel: &CancellationToken,
) -> Result<NativeSupport, ProcessError> {
    if let Some(closed) = check_access(host.root) {
        return Ok(closed);
    }
    let guest = (driver.os)().ok().and_then(|os| os.cached_vm().ok().flatten());
    let Some(guest) = guest else { return host.try_firmware(cancel).await };
    match (host.cached_trial(&guest), asked) {
        (Some(NativeSupport::Works), _) => Ok(NativeSupport::Works),
        (_, Some(NATIVE)) => host.try_kernel(&guest, cancel).await,
        (Some(known), _) => Ok(known),
        (None, _) => host.try_firmware(cancel).await,
    }
}

/// Warns if this host would run more emulated machines than its processors can carry.
pub(super) fn check_emulation_load(driver: &QemuDriver, new: usize) -> Option<Check> {
    let machines = driver.running(None).ok()? + new;
    let most = EMULATED * processor_count();
    (new > 0 && machines > most).then(|| {
        let found = format!(
            "they can run about {most} emulated machines, not {machines}: nodes may lose contact \
             with each other"
        );
        Check::warn("processors", found, "create fewer machines, or suspend other clusters")
    })
}

fn report_missing(binary: &Path, error: &ProcessError) -> Check {
    let found = match error {
        ProcessError::NotFound { .. } => format!("`{}` not found", binary.display()),
        other => other.to_string(),
    };
    Check::fail("QEMU", found, program::how_to_install())
}

fn check_version(binary: &Path, qemu: &Qemu) -> Check {
    let found = format!("{} {}", binary.display(), qemu.version);
    if qemu.is_at_least(OLDEST) {
        Check::pass("QEMU", found)
    } else {
        let fix =
            format!("{}.{} or newer is needed: {}", OLDEST.0, OLDEST.1, program::how_to_install());
        Check::fail("QEMU", found, fix)
    }
}

fn check_netdevs(qemu: &Qemu, segment: Option<&Segment>) -> Check {
    const WHAT: &str = "networks of QEMU";
    let needed = match segment {
        Some(Segment::Bridge(_)) => ["user", "bridge"],
        Some(Segment::Multicast) | None => ["user", "socket"],
    };
    match qemu.missing_netdevs(&needed)[..] {
        [] => Check::pass(WHAT, needed.join(", ")),
        ref missing => {
            let found = format!("it was built without: {}", missing.join(", "));
            Check::fail(WHAT, found, program::how_to_install())
        }
    }
}

/// Checks for sizes that no machine can have.
fn check_size(size: Size, processors: usize, memory: Option<u64>) -> Vec<Check> {
    let memory = Bounds { least: LEAST_MEMORY, most: memory.map(|all| (all, limits::ALL_MEMORY)) };
    let disk = Bounds { least: LEAST_DISK, most: Some((MOST_DISK, "files cannot be larger")) };
    let processors = u32::try_from(processors).unwrap_or(u32::MAX);
    [
        Flags::ALL_DRIVERS.memory(size.memory, memory),
        Flags::ALL_DRIVERS.cpus(size.cpus, processors),
        Flags::ALL_DRIVERS.disk(size.disk, disk),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Checks the loopback addresses, the subnet and the published ports.
fn addresses_at_host(driver: &QemuDriver, request: &Request) -> Vec<Check> {
    const LOOPBACK: &str = "loopback addresses";
    const SUBNET: &str = "subnet";
    let Networks { own, taken, loopback } = match driver.networks(&request.cluster) {
        Ok(found) => found,
        Err(error) => return vec![Check::fail(SUBNET, error.to_string(), "remove the file")],
    };
    let mut checks = Vec::new();
    let host = match &own {
        Some(own) => Ok(own.host),
        None => {
            let candidates = addresses::host_networks(&driver.store, &request.cluster);
            let candidates = candidates.filter(|net| !loopback.contains(net));
            addresses::first_usable(candidates, &ALWAYS)
        }
    };
    checks.push(match &host {
        Ok(net) => Check::pass(LOOPBACK, net.to_string()),
        Err((why, fix)) => Check::fail(LOOPBACK, why, *fix),
    });
    if request.new_network {
        let fix = "choose another with --subnet";
        checks.push(match own {
            Some(own) if request.subnet.is_none_or(|wanted| wanted == own.subnet) => {
                Check::pass(SUBNET, format!("{}, exists already", own.subnet))
            }
            // The network of an earlier attempt is removed before another one is created.
            _ => match driver.choose_subnet(request.subnet, taken) {
                Ok(subnet) => Check::pass(SUBNET, subnet.to_string()),
                Err(MachineError::Subnet { subnet, reason }) => {
                    Check::fail(SUBNET, format!("{subnet}: {reason}"), fix)
                }
                Err(error) => Check::fail(SUBNET, error.to_string(), fix),
            },
        });
    }
    if let (Ok(host), true) = (host, request.new_machines > 0) {
        checks.extend(
            request
                .publish
                .iter()
                .filter_map(|port| check_published_port(&driver.host, host, *port)),
        );
    }
    checks
}

/// Checks whether machines can publish a port, at the network's last address. No machine has that
/// one, so ports of the cluster's own machines are not reported as in use.
fn check_published_port(
    root: &HostRoot,
    network: ipnet::Ipv4Net,
    port: skep_model::Port,
) -> Option<Check> {
    let what = format!("published port {}/{}", port.host, port.protocol);
    let probe = network.hosts().last()?;
    let found = if addresses::is_reserved(port.host, port.protocol) {
        "a machine's SSH server or engine uses it".to_owned()
    } else {
        let error = addresses::is_free(probe, port.host, port.protocol).err()?;
        super::power::explain_port_error(root, port, &error)
    };
    let fix = addresses::free_instead(probe, port);
    let fix = fix.map(|free| format!("--publish {free}:{}", port.machine));
    Some(Check::fail(what, found, fix.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use skep_model::Verdict;

    use super::*;

    #[test]
    fn a_size_that_is_none_is_refused_with_what_to_give() {
        assert_eq!(check_size(Size::default(), 2, None), []);
        let asked = Size { memory: Some(64 << 20), cpus: Some(3), disk: Some(1 << 30) };
        let told: Vec<String> = check_size(asked, 2, None)
            .into_iter()
            .map(|check| format!("{}: {}; {}", check.what, check.found, check.fix.words().unwrap()))
            .collect();
        assert_eq!(
            told,
            [
                "memory of a machine: 64 MB; use at least --memory 512",
                "processors of a machine: 3; use --cpus 1 to 2",
                "disk of a machine: 1024 MB; use at least --disk-size 2048",
            ]
        );
    }

    #[test]
    fn what_qemu_lacks_stands_in_the_way() {
        let qemu = Qemu { version: "5.2.0".into(), netdevs: vec!["socket".into()] };
        let old = check_version(Path::new("qemu"), &qemu);
        assert_eq!(old.verdict, Verdict::Fail);
        let fix = old.fix.words().unwrap();
        assert!(fix.starts_with("6.2 or newer"), "{fix}");
        let check = check_netdevs(&qemu, None);
        assert_eq!((check.verdict, &*check.found), (Verdict::Fail, "it was built without: user"));
        let bridge = Segment::Bridge("br0".into());
        assert!(check_netdevs(&qemu, Some(&bridge)).found.ends_with("user, bridge"));
    }

    #[test]
    fn a_reserved_port_is_refused_and_another_offered() {
        let network = "127.254.254.0/24".parse().unwrap();
        let check =
            check_published_port(&HostRoot::new("/"), network, "2222:80".parse().unwrap()).unwrap();
        assert_eq!(check.verdict, Verdict::Fail);
        assert_eq!(check.fix, "--publish 2223:80".into());
        assert_eq!(
            check_published_port(&HostRoot::new("/"), network, "2222:80/udp".parse().unwrap()),
            None
        );
    }
}
