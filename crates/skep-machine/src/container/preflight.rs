//! Preflight checks of the `container` driver.

use std::path::Path;

use serde::Deserialize;
use skep_engine::EngineInfo;
use skep_model::{Advice, Check, Port, Protocol, Setting};

use super::{
    ContainerDriver, ESP, IPVS,
    engine_host::{self, EngineLocation},
    image, kernel, objects,
    privileges::Privileges,
    proxies,
};
use crate::{
    MachineError, Request, host,
    limits::{self, Bounds, Flags},
    subnet,
};

/// Disk space of a machine until its swarm is ready, in bytes (measured: 1 to 2 MB, without the
/// images of services).
const DISK_PER_MACHINE: u64 = 100 << 20;
/// Disk space of the guest's image in the engine, in bytes.
const DISK_IMAGE: u64 = 800 << 20;
/// Memory of a machine that is a swarm node without tasks, in bytes (measured: about 120 MB).
const MEMORY_PER_MACHINE: u64 = 160 << 20;
/// Minimum memory for an engine, and for a swarm node without tasks, in bytes (measured: 64 MB
/// suffice, 32 MB do not). Docker itself requires 6 MB.
const LEAST_MEMORY: u64 = 64 << 20;
/// inotify instances of a machine with a few tasks.
const INOTIFY_PER_MACHINE: usize = 10;

/// `GET /info`, with fields that [`EngineInfo`] lacks.
#[derive(Debug, Deserialize)]
struct Info {
    #[serde(flatten)]
    engine: EngineInfo,
    /// `name=userns`, `name=seccomp,profile=builtin`.
    #[serde(rename = "SecurityOptions")]
    security: Option<Vec<String>>,
    /// `1` or `2`.
    #[serde(rename = "CgroupVersion")]
    cgroups: Option<String>,
}

pub(super) async fn run_checks(driver: &ContainerDriver, request: &Request) -> Vec<Check> {
    let engine = match driver.engine().await {
        Ok(engine) => engine,
        Err(error) => {
            let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}"));
            // The error contains the fix.
            let found = format!("{error}{}", cause.unwrap_or_default());
            return vec![Check::fail("Docker Engine", found, "")];
        }
    };
    let cancel = tokio_util::sync::CancellationToken::new();
    let Info { engine: info, security, cgroups } =
        match engine.get_json("/info", &[], &cancel).await {
            Ok(info) => info,
            Err(error) => {
                return vec![Check::fail("Docker Engine", error.to_string(), "restart the engine")];
            }
        };
    let mut checks = vec![Check::pass(
        "Docker Engine",
        format!("{} (API {})", info.server_version, engine.api_version()),
    )];
    if info.os_type != "linux" {
        let fix = "switch the engine to Linux containers";
        checks.push(Check::fail("Linux containers", info.os_type.clone(), fix));
    }
    let location = driver.locate_engine(&info).await;
    let is_here = location != EngineLocation::Elsewhere;
    checks.push(check_location(location, driver.relays.is_some()));
    if is_here {
        checks.push(check_privileges(&driver.read_privileges().await));
    } else {
        checks.extend(check_architecture(&info.architecture));
    }
    checks.extend(user_namespaces(&security.unwrap_or_default()));
    checks.extend(proxies::check_proxies(&driver.host_engine.proxies));
    let release = &info.kernel_version;
    checks.push(check_ipvs(driver.find_ipvs(release, location).await, release));
    if is_here && kernel::lacks_esp(&driver.host, release) {
        let found = format!("missing in {release}: encrypted overlay networks carry nothing");
        checks.push(Check::warn(
            ESP,
            found,
            "omit the option `encrypted`, or use virtual machines",
        ));
    }
    if is_here && cgroups.as_deref() == Some("2") {
        checks.extend(check_inotify(&driver.host, request.new_machines));
    }
    let mut needed = request.new_machines as u64 * DISK_PER_MACHINE;
    match (driver.os)() {
        Err(error) => {
            checks.push(Check::fail(
                "guest system",
                error.to_string(),
                "run skep on Debian or Ubuntu",
            ));
        }
        // Existing machines have their image.
        Ok(_) if request.new_machines == 0 && !request.new_network => {}
        Ok(os) if image::is_present(driver, &os).await => {}
        Ok(os) => {
            needed += DISK_IMAGE;
            if !matches!(os.cached(), Ok(Some(_))) {
                checks.extend(os.preflight());
            }
        }
    }
    if is_here {
        checks.extend(host::check_disk_space(Path::new(&info.data_root), needed));
        let memory = request.new_machines as u64 * MEMORY_PER_MACHINE;
        checks.extend(driver.host.memory(memory, "close other programs, or create fewer machines"));
    }
    if request.new_network {
        checks.push(check_network(driver, request).await);
    }
    checks.extend(Box::pin(check_mounts(driver, request)).await);
    let most = Some(info.memory).filter(|&all| all > 0).map(|all| (all, limits::ALL_MEMORY));
    checks.extend(
        Flags::ALL_DRIVERS.memory(request.size.memory, Bounds { least: LEAST_MEMORY, most }),
    );
    // An engine that does not report its processors rejects too many itself.
    let processors = Some(info.processors).filter(|&all| all > 0).unwrap_or(u32::MAX);
    checks.extend(Flags::ALL_DRIVERS.cpus(request.size.cpus, processors));
    checks.extend(request.publish.iter().filter_map(|port| check_port(*port, location)));
    if request.size.disk.is_some() {
        let fix = "omit {}, or use {} qemu";
        let fix = Advice::set(fix, [Setting::Disk, Setting::Driver]);
        checks.push(Check::fail("disk size", "containers share the engine's own disk", fix));
    }
    checks
}

/// Returns a failed check for a directory that the engine does not see. An engine from a snap, for
/// example, has its own `/tmp`.
async fn check_mounts(driver: &ContainerDriver, request: &Request) -> Option<Check> {
    let path = engine_host::find_unmountable(
        driver,
        request.mounts.iter().map(objects::bind_mount).collect(),
    )
    .await?;
    let found = format!("the engine does not see {path}: it has other directories than this host");
    let fix = "use {} with a directory that both have, such as one in your home directory";
    Some(Check::fail("directories for machines", found, Advice::set(fix, [Setting::Mount])))
}

/// Returns a failed check for a UDP port that would have to be forwarded.
fn check_port(port: Port, location: EngineLocation) -> Option<Check> {
    match (port.protocol, location) {
        (Protocol::Tcp, _) => None,
        (_, EngineLocation::Here | EngineLocation::Around) => limits::same_port(port),
        (_, EngineLocation::Elsewhere) => Some(Check::fail(
            format!("published port {port}"),
            "only TCP is forwarded from an engine on another host",
            "omit this port",
        )),
    }
}

fn check_location(location: EngineLocation, can_relay: bool) -> Check {
    const WHAT: &str = "engine on this host";
    match location {
        EngineLocation::Here => Check::pass(WHAT, "machines are reached at their own addresses"),
        EngineLocation::Around => Check::pass(
            WHAT,
            "skep runs in one of its containers, which joins the machines' network",
        ),
        EngineLocation::Elsewhere if can_relay => {
            Check::pass("engine on another host", "machines are reached at ports of 127.0.0.1")
        }
        EngineLocation::Elsewhere => Check::fail(
            WHAT,
            "its machines would be unreachable",
            "run this program where the engine runs",
        ),
    }
}

/// Returns a failed check for an engine that cannot run this host's guest system.
fn check_architecture(found: &str) -> Option<Check> {
    let own = std::env::consts::ARCH;
    (!found.is_empty() && found != own).then(|| {
        let found = format!("the engine has {found}, but skep's guest system is for {own}");
        Check::fail("processor architecture", found, "run skep on the engine's host")
    })
}

fn check_privileges(found: &Privileges) -> Check {
    const WHAT: &str = "privileges of the engine";
    match found {
        Privileges::Full => Check::pass(WHAT, "full"),
        Privileges::Without(missing) if found.missing_required().is_empty() => {
            Check::pass(WHAT, format!("all but {}", missing.join(", ")))
        }
        Privileges::Without(_) => Check::fail(
            WHAT,
            format!("it lacks {}", found.missing_required().join(", ")),
            "run the Docker Engine outside a restricted container",
        ),
    }
}

/// Returns a failed check if the engine runs containers in user namespaces.
fn user_namespaces(security: &[String]) -> Option<Check> {
    let found = security.iter().find_map(|option| match option.as_str() {
        "name=userns" => {
            Some("the engine uses them (userns-remap), so it rejects privileged containers")
        }
        "name=rootless" => {
            Some("the engine is rootless, so its containers cannot have overlay networks")
        }
        _ => None,
    })?;
    Some(Check::fail("user namespaces", found, Advice::set("use {} qemu", [Setting::Driver])))
}

fn check_ipvs(found: kernel::Ipvs, release: &str) -> Check {
    const WHAT: &str = IPVS;
    match found {
        kernel::Ipvs::Present => Check::pass(WHAT, "present"),
        kernel::Ipvs::Loadable => {
            Check::pass(WHAT, "machines load ip_vs and br_netfilter, which stay loaded")
        }
        kernel::Ipvs::Absent => Check::warn(
            WHAT,
            format!("missing in {release}: published ports and service VIPs do not work"),
            "publish with mode=host and use the endpoint mode dnsrr, or use a kernel with ip_vs",
        ),
    }
}

/// With cgroup v2, containerd watches each container with an inotify instance. Machines and their tasks share root's
/// limit with the host's services, which report "Too many open files" beyond it.
fn check_inotify(host: &host::HostRoot, machines: usize) -> Option<Check> {
    const WHAT: &str = "inotify instances";
    let limit = host.text("/proc/sys/fs/inotify/max_user_instances").ok()?;
    let (limit, needed) = (limit.trim().parse::<usize>().ok()?, machines * INOTIFY_PER_MACHINE);
    let found = format!("{limit}, of which each machine and each task takes one");
    if needed <= limit {
        return Some(Check::pass(WHAT, found));
    }
    let enough = (2 * needed).next_power_of_two();
    let fix = format!("run `sudo sysctl fs.inotify.max_user_instances={enough}`");
    Some(Check::warn(WHAT, found, fix))
}

async fn check_network(driver: &ContainerDriver, request: &Request) -> Check {
    const WHAT: &str = "subnet";
    let fix = Advice::set("choose another with {}", [Setting::Subnet]);
    match driver.networks(&request.cluster).await {
        Err(error) => Check::fail(WHAT, error.to_string(), "restart the engine"),
        Ok((Some(own), _)) if request.subnet.is_none_or(|wanted| wanted == own) => {
            Check::pass(WHAT, format!("{own}, exists already"))
        }
        Ok((own, mut taken)) => {
            // It is left from an earlier attempt, and will be removed before a new one is created.
            taken.retain(|net| Some(net.subnet) != own);
            match subnet::choose(request.subnet, &taken) {
                Ok(subnet) => Check::pass(WHAT, subnet.to_string()),
                Err(MachineError::Subnet { subnet, reason }) => {
                    Check::fail(WHAT, format!("{subnet}: {reason}"), fix)
                }
                Err(error) => Check::fail(WHAT, error.to_string(), fix),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_engine::fake::FakeEngine;
    use skep_model::{Size, Verdict};

    use super::*;
    use crate::DriverOptions;

    #[tokio::test]
    async fn an_engine_that_maps_users_is_refused() {
        let info = json!({ "OSType": "linux", "NCPU": 2, "MemTotal": 4_294_967_296_u64,
            "SecurityOptions": ["name=seccomp,profile=builtin", "name=userns"] });
        let fake = FakeEngine::start([("GET /info", vec![(200, info)])]).await;
        let os = Box::new(|| Err(skep_os::OsError::Cancelled));
        let socket = Ok(fake.engine.socket().to_owned());
        let driver = ContainerDriver::new("/", socket, "store", os);
        let request = Request {
            cluster: "lab".parse().unwrap(),
            new_machines: 1,
            subnet: None,
            new_network: false,
            size: Size::default(),
            publish: Vec::new(),
            mounts: Vec::new(),
            options: DriverOptions::Container,
        };
        let checks = run_checks(&driver, &request).await;
        let check = checks.iter().find(|check| check.found.contains("userns-remap")).unwrap();
        assert_eq!(check.verdict, Verdict::Fail);
    }

    #[test]
    fn the_default_limit_of_inotify_is_too_low_for_large_clusters() {
        let root = tempfile::tempdir().unwrap();
        let host = host::HostRoot::new(root.path());
        assert!(check_inotify(&host, 4).is_none());
        let directory = host.path("/proc/sys/fs/inotify");
        fs_err::create_dir_all(&directory).unwrap();
        fs_err::write(directory.join("max_user_instances"), "128\n").unwrap();
        let verdicts = [4, 20].map(|machines| check_inotify(&host, machines).unwrap().verdict);
        assert_eq!(verdicts, [Verdict::Pass, Verdict::Warn]);
    }

    #[test]
    fn a_kernel_without_ipvs_is_told_plainly() {
        let check = check_ipvs(kernel::Ipvs::Absent, "6.18");
        assert_eq!(check.verdict, Verdict::Warn);
        assert!(check.found.contains("published ports"));
    }
}
