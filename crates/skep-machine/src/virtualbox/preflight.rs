//! Preflight checks of the `virtualbox` driver.

use std::{
    io::{Read as _, Seek as _, SeekFrom},
    path::Path,
};

use skep_model::{Advice, Check, Setting, Size};
use tokio_util::sync::CancellationToken;

use super::{
    Iso, Options, Os, Share, VirtualBoxDriver,
    create::{MEMORY, options_or_default},
    options::{NIC_TYPES, PROMISCUOUS_MODES, UI_TYPES, nic_type},
    parse::{self, HostOnly, Hostinfo},
    program::{Call, Installation},
    record::{Cluster, Wire},
    version::{NEWEST, OLDEST},
};
use crate::{
    DriverOptions, MachineError, Request,
    host::{self, HostRoot},
    limits::{self, Bounds, Flags},
    unusable::{Unusable, not_allowed},
    vbox_error::{HOW_TO_INSTALL, VBoxError},
};

/// Minimum memory of a swarm node with skep's guest system, in bytes.
const LEAST_MEMORY: u64 = 512 << 20;
const LEAST_MEMORY_EVER: u64 = 4 << 20;
/// The smallest blank disk that skep's guest system uses, in bytes (`BLANK_SECTORS` in skep-os).
const LEAST_DISK: u64 = 2 << 30;
/// Maximum disk size of VirtualBox, in bytes: `VBoxManage list systemproperties`, "Virtual disk
/// limit (info)".
const MOST_DISK: u64 = (2 << 40) - (1 << 20);
const MOST_CPUS: u32 = 64;
/// Disk space of a machine until its swarm is ready, in bytes.
const DISK_PER_MACHINE: u64 = 200 << 20;

pub(super) async fn run_checks(
    driver: &VirtualBoxDriver,
    request: &Request,
    cancel: &CancellationToken,
) -> Vec<Check> {
    let found = match driver.vbox.find(cancel).await {
        Ok(found) => found,
        Err(error) => return vec![report_missing(&error)],
    };
    let host = HostRoot::new(&driver.host.root);
    let mut checks = vec![check_version(found)];
    checks.extend(found.warning.as_deref().map(report_kernel_module));
    let options = options_or_default(&request.options);
    if let Some(vm) = &options.vm {
        checks.push(check_existing_vm(driver, "machine to take over", vm, cancel).await);
        return checks;
    }
    let asked = driver.vbox.run(Call::new(["list", "hostinfo"]), cancel).await;
    let info = match asked {
        Ok(text) => parse::hostinfo(&text),
        Err(error) => {
            checks.push(Check::fail("VirtualBox", "it does not respond", error.to_string()));
            return checks;
        }
    };
    if !options.no_vtx_check {
        checks.push(check_virtualization(&info, driver.host.os, &host.processor("flags")));
    }
    checks.extend(check_choices(&options));
    let flags = match request.options {
        DriverOptions::Virtualbox(Some(_)) => Flags::VIRTUALBOX,
        _ => Flags::ALL_DRIVERS,
    };
    checks.extend(check_size(request.size, flags, &options.iso, &info));
    checks.extend(limits::no_mounts(&request.mounts));
    if request.new_network || request.new_machines > 0 {
        // Existing machines have their image.
        checks.extend(check_image(driver, &options));
    }
    checks.extend(check_share(&options.share, &options.iso));
    if let Some(vm) = &options.import_vm {
        checks.push(check_existing_vm(driver, "machine to import", vm, cancel).await);
    }
    if request.new_network || request.new_machines > 0 {
        checks.extend(check_network(driver, request, &options, cancel).await);
    }
    let machines = request.new_machines as u64;
    checks
        .extend(host::check_disk_space(driver.storage.layout.root(), machines * DISK_PER_MACHINE));
    checks.extend(host.memory(
        machines.saturating_mul(request.size.memory.unwrap_or(MEMORY)),
        "close other programs, create fewer machines, or use less memory",
    ));
    checks
}

fn report_missing(error: &VBoxError) -> Check {
    match error {
        VBoxError::Missing => Check::fail("VirtualBox", "VBoxManage not found", HOW_TO_INSTALL),
        error => Check::fail("VirtualBox", "VBoxManage does not respond", error.to_string()),
    }
}

fn check_version(found: &Installation) -> Check {
    let what = format!("{} {}", found.program.display(), found.version);
    if found.version < OLDEST {
        let fix = format!("6.1 or newer is needed: {HOW_TO_INSTALL}");
        Check::fail("VirtualBox", what, fix)
    } else if found.version > NEWEST {
        let fix = "nothing if it works: skep supports 6.1 to 7.2";
        Check::warn("VirtualBox", what, fix)
    } else {
        Check::pass("VirtualBox", what)
    }
}

fn report_kernel_module(warning: &str) -> Check {
    let fix = "`sudo /sbin/vboxconfig` builds and loads it; on Debian `apt-get install \
               virtualbox-dkms` with the kernel's headers";
    Check::fail("VirtualBox's kernel module", warning, fix)
}

/// Checks hardware virtualization. What VirtualBox reports takes precedence; the processor's flags
/// show why it is unavailable.
fn check_virtualization(info: &Hostinfo, os: Os, flags: &str) -> Check {
    const WHAT: &str = "hardware virtualization";
    let unchecked = |fix| Advice::set(fix, [Setting::VirtualboxNoVtxCheck]);
    let flag = flags.split_whitespace().find(|flag| ["vmx", "svm"].contains(flag));
    match (info.virtualization, flag) {
        (Some(true), _) => Check::pass(WHAT, "VT-x or AMD-V"),
        (None, Some(flag)) => Check::pass(WHAT, format!("the processor's flag {flag}")),
        (_, None) if os == Os::Windows => Check::fail(
            WHAT,
            "VirtualBox cannot use it: it is disabled in the firmware, or Hyper-V uses it",
            unchecked(
                "enable it in the firmware settings; disable Hyper-V with `bcdedit /set \
                 hypervisorlaunchtype off` as administrator and restart Windows; or {}",
            ),
        ),
        (_, Some(flag)) => Check::fail(
            WHAT,
            format!("the processor has it ({flag}), but VirtualBox cannot use it"),
            unchecked(
                "enable VT-x or AMD-V in the firmware settings, stop other hypervisors, and load \
                 VirtualBox's kernel module; or {}",
            ),
        ),
        (_, None) => Check::fail(
            WHAT,
            "this host has no VT-x or AMD-V, or the firmware disables it",
            unchecked(
                "enable it in the firmware settings; in a virtual machine, enable nested \
                 virtualization on its host; or {}",
            ),
        ),
    }
}

/// Checks the options with a fixed set of values.
fn check_choices(options: &Options) -> Vec<Check> {
    let one_of = |what: &str, given: &str, known: &[&str], setting| {
        let fix = format!("use {{}} with one of: {}", known.join(", "));
        Check::fail(what, format!("unknown value `{given}`"), Advice::set(fix, [setting]))
    };
    let mut checks = Vec::new();
    for (given, what, setting) in [
        (&options.nat_nic, "type of the NAT card", Setting::VirtualboxNatNic),
        (&options.host_only_nic, "type of the host-only card", Setting::VirtualboxHostOnlyNic),
    ] {
        if nic_type(given).is_none() {
            checks.push(one_of(what, given, &NIC_TYPES, setting));
        }
    }
    let given = &*options.host_only_promiscuous;
    if !PROMISCUOUS_MODES.contains(&given) {
        let setting = Setting::VirtualboxPromiscuous;
        checks.push(one_of("promiscuous mode", given, &PROMISCUOUS_MODES, setting));
    }
    if !UI_TYPES.contains(&&*options.ui) {
        checks.push(one_of("kind of window", &options.ui, &UI_TYPES, Setting::VirtualboxUi));
    }
    checks
}

/// Checks the size of machines.
fn check_size(size: Size, flags: Flags, iso: &Iso, info: &Hostinfo) -> Vec<Check> {
    let is_skep = *iso == Iso::Skep;
    let mut checks = Vec::new();
    let memory = Bounds {
        least: if is_skep { LEAST_MEMORY } else { LEAST_MEMORY_EVER },
        most: info.memory.map(|all| (all, limits::ALL_MEMORY)),
    };
    checks.extend(flags.memory(size.memory, memory));
    let all = info.processors.unwrap_or(MOST_CPUS).clamp(1, MOST_CPUS);
    checks.extend(flags.cpus(size.cpus.filter(|&cpus| cpus == 0 || cpus > MOST_CPUS), all));
    if let Some(cpus) = size.cpus.filter(|&cpus| (all + 1..=MOST_CPUS).contains(&cpus)) {
        let fix = format!("this host has {all}: more are slower");
        checks.push(Check::warn("processors of a machine", cpus.to_string(), fix));
    }
    let disk = Bounds {
        least: if is_skep { LEAST_DISK } else { 1 << 20 },
        most: Some((MOST_DISK, "VirtualBox does not support larger ones")),
    };
    checks.extend(flags.disk(size.disk, disk));
    checks
}

fn check_image(driver: &VirtualBoxDriver, options: &Options) -> Vec<Check> {
    if let Iso::Boot2docker(path) = &options.iso {
        return vec![check_iso(path)];
    }
    if let Some(path) = &driver.given_iso {
        return vec![check_iso(path)];
    }
    match (driver.os)() {
        Err(error) => {
            let fix = "run skep on Debian or Ubuntu, or choose an ISO with {}";
            let fix = Advice::set(fix, [Setting::VirtualboxBoot2docker]);
            vec![Check::fail("guest system", error.to_string(), fix)]
        }
        Ok(os) if matches!(os.cached_iso(), Ok(Some(_))) => Vec::new(),
        Ok(os) => os.preflight_iso(),
    }
}

/// Checks whether a file is an ISO 9660 volume, by its first descriptor.
fn check_iso(path: &Path) -> Check {
    const WHAT: &str = "ISO";
    const DESCRIPTOR: u64 = 32_768;
    let name = path.display().to_string();
    let read = || {
        let mut file = skep_read::open(path)?;
        file.seek(SeekFrom::Start(DESCRIPTOR + 1))?;
        let mut magic = [0; 5];
        file.read_exact(&mut magic)?;
        Ok::<_, std::io::Error>(magic)
    };
    let fix = Advice::set("choose another with {}", [Setting::VirtualboxBoot2docker]);
    match read() {
        Ok(magic) if &magic == b"CD001" => Check::pass(WHAT, name),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            Check::fail(WHAT, format!("{name} not found"), fix)
        }
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
            Check::fail(WHAT, format!("{name} cannot be read"), fix)
        }
        _ => Check::fail(WHAT, format!("{name} is not an ISO image, or is truncated"), fix),
    }
}

fn check_share(share: &Share, iso: &Iso) -> Option<Check> {
    const WHAT: &str = "shared directory";
    let Share::Directory { path, .. } = share else { return None };
    if !path.is_dir() {
        let fix = Advice::set("create it, or choose another with {}", [Setting::VirtualboxShare]);
        return Some(Check::fail(WHAT, format!("no {}", path.display()), fix));
    }
    let found = "skep's own guest cannot mount it";
    (*iso == Iso::Skep).then(|| Check::warn(WHAT, found, Advice::CopyFiles))
}

async fn check_existing_vm(
    driver: &VirtualBoxDriver,
    what: &str,
    vm: &str,
    cancel: &CancellationToken,
) -> Check {
    let fix = "`VBoxManage list vms` lists them";
    match driver.vm(vm, cancel).await {
        Ok(Some(found)) => Check::pass(what, format!("{} {}", found.name, found.uuid)),
        Ok(None) => Check::fail(what, format!("VirtualBox has no machine {vm}"), fix),
        Err(error) => Check::fail(what, vm, error.to_string()),
    }
}

/// Checks the cluster's host-only network, or the one that would be created for it.
async fn check_network(
    driver: &VirtualBoxDriver,
    request: &Request,
    options: &Options,
    cancel: &CancellationToken,
) -> Vec<Check> {
    const WHAT: &str = "host-only network";
    let (there, allowed) = match (driver.host_only(cancel).await, driver.allowed(cancel).await) {
        (Ok(there), Ok(allowed)) => (there, allowed),
        (Err(error), _) | (_, Err(error)) => {
            return vec![Check::fail(WHAT, "VirtualBox lists none", error.to_string())];
        }
    };
    let record = match driver.storage.read_cluster::<Cluster>(&request.cluster) {
        Ok(record) => record,
        Err(error) => return vec![Check::fail(WHAT, error.to_string(), "remove the file")],
    };
    let is_given = matches!(request.options, DriverOptions::Virtualbox(Some(_)));
    let wanted = request.subnet.or_else(|| options.network().filter(|_| is_given));
    let chosen = match record {
        Some(record) if request.subnet.is_none_or(|wanted| wanted == record.subnet) => {
            Ok((record.subnet, Some(record.wire)))
        }
        // A network of an earlier attempt will be removed before a new one is created.
        _ => driver.choose(&request.cluster, wanted, &there, allowed.as_ref()),
    };
    let fix = "choose another with {}, or {} for a single machine";
    let set = |fix: String| Advice::set(fix, [Setting::Subnet, Setting::VirtualboxHostOnlyCidr]);
    let mut checks = Vec::new();
    match chosen {
        Ok((net, Some(wire))) => {
            checks.push(Check::pass(WHAT, format!("{net} on {}", wire.name())));
            checks.extend(check_dhcp_range(driver, &wire, &there, cancel).await);
            if let (Iso::Boot2docker(_), Wire::Net(_)) = (&options.iso, &wire) {
                let found = "boot2docker gets a random address from macOS";
                checks.push(Check::warn(WHAT, found, "use skep's own guest system"));
            }
        }
        Ok((net, None)) => checks.push(Check::pass(WHAT, format!("{net}, will be created"))),
        Err(MachineError::Subnet { subnet, reason }) => match reason {
            Unusable::NotAllowed { allowed, fix: allow } => {
                let found = format!("{subnet}: {}", not_allowed(&allowed));
                checks.push(Check::fail(WHAT, found, set(format!("{allow}; or {fix}"))));
            }
            reason => {
                checks.push(Check::fail(WHAT, format!("{subnet}: {reason}"), set(fix.into())));
            }
        },
        Err(error) => checks.push(Check::fail(WHAT, error.to_string(), set(fix.into()))),
    }
    checks
}

/// Returns a warning if an existing DHCP server can assign a machine's address to another client.
async fn check_dhcp_range(
    driver: &VirtualBoxDriver,
    wire: &Wire,
    there: &[HostOnly],
    cancel: &CancellationToken,
) -> Option<Check> {
    let net = there.iter().find(|one| one.wire == *wire)?.address?;
    // This only selects a warning; other checks report a broken `VBoxManage`.
    let text = driver.vbox.run(Call::new(["list", "dhcpservers"]), cancel).await.ok()?;
    let network = wire.network();
    let server = parse::dhcpservers(&text).into_iter().find(|it| it.network == network)?;
    let gives = server.gives?;
    let is_ours = |address: &std::net::Ipv4Addr| net.contains(address);
    let machines = (0..crate::subnet::MAX_MACHINES)
        .filter_map(|place| crate::subnet::machine_address(net.trunc(), place));
    let overlaps = machines.filter(is_ours).any(|address| gives.contains(&address));
    (server.is_enabled && overlaps).then(|| {
        Check::warn(
            "addresses",
            format!(
                "the DHCP server of {} assigns {} to {}",
                wire.name(),
                gives.start(),
                gives.end()
            ),
            format!(
                "if other machines use it, change its range: `VBoxManage dhcpserver modify \
                 --network {network} --lower-ip {} --upper-ip {}`",
                super::network::nth_address(net, 200),
                super::network::nth_address(net, 254)
            ),
        )
    })
}

#[cfg(test)]
mod tests {
    use skep_model::Verdict;

    use super::*;

    fn told(checks: impl IntoIterator<Item = Check>) -> String {
        let line = |check: Check| {
            let fix = match &check.fix {
                Advice::Set(text, settings) => format!("{text} {settings:?}"),
                other => other.words().unwrap().to_owned(),
            };
            format!("{:?} {}: {}; {fix}\n", check.verdict, check.what, check.found)
        };
        checks.into_iter().map(line).collect()
    }

    #[test]
    fn words_that_are_none_are_refused_with_those_that_are() {
        assert_eq!(check_choices(&Options::default()), []);
        let fine = Options { nat_nic: "am79c973".into(), ..Options::default() };
        assert_eq!(check_choices(&fine), []);
        let options = Options {
            nat_nic: "rtl8139".into(),
            host_only_nic: "nosuch".into(),
            host_only_promiscuous: "sometimes".into(),
            ui: "web".into(),
            ..Options::default()
        };
        insta::assert_snapshot!(told(check_choices(&options)), @r"
        Fail type of the NAT card: unknown value `rtl8139`; use {} with one of: Am79C973, Am79C970A, 82540EM, 82543GC, 82545EM, virtio, usbnet [VirtualboxNatNic]
        Fail type of the host-only card: unknown value `nosuch`; use {} with one of: Am79C973, Am79C970A, 82540EM, 82543GC, 82545EM, virtio, usbnet [VirtualboxHostOnlyNic]
        Fail promiscuous mode: unknown value `sometimes`; use {} with one of: deny, allow-vms, allow-all [VirtualboxPromiscuous]
        Fail kind of window: unknown value `web`; use {} with one of: gui, sdl, headless, separate [VirtualboxUi]
        ");
    }

    #[test]
    fn a_size_that_is_none_is_refused_with_what_to_give() {
        let info = Hostinfo { memory: Some(4 << 30), processors: Some(2), ..Hostinfo::default() };
        let of = |memory, cpus, disk, iso| {
            told(check_size(Size { memory, cpus, disk }, Flags::VIRTUALBOX, iso, &info))
        };
        assert_eq!(of(Some(1 << 30), Some(2), Some(4 << 30), &Iso::Skep), "");
        let b2d = Iso::Boot2docker("/b2d.iso".into());
        assert_eq!(of(Some(256 << 20), None, Some(64 << 20), &b2d), "");
        insta::assert_snapshot!(
            [
                of(Some(0), Some(0), Some(64 << 20), &Iso::Skep),
                of(Some(0), Some(65), None, &b2d),
                of(Some(8 << 30), Some(4), None, &Iso::Skep),
            ]
            .concat(),
            @r"
        Fail memory of a machine: 0 MB; use at least --virtualbox-memory 512
        Fail processors of a machine: 0; use --virtualbox-cpu-count 1 to 2
        Fail disk of a machine: 64 MB; use at least --virtualbox-disk-size 2048
        Fail memory of a machine: 0 MB; use at least --virtualbox-memory 4
        Fail processors of a machine: 65; use --virtualbox-cpu-count 1 to 2
        Fail memory of a machine: 8192 MB; this host does not have more: use at most --virtualbox-memory 4096
        Warn processors of a machine: 4; this host has 2: more are slower
        "
        );
    }

    #[test]
    fn why_there_is_no_virtualization_is_told_apart() {
        let no = Hostinfo { virtualization: Some(false), ..Hostinfo::default() };
        let yes = Hostinfo { virtualization: Some(true), ..Hostinfo::default() };
        let verdict = |info: &Hostinfo, os, flags| check_virtualization(info, os, flags).verdict;
        assert_eq!(verdict(&yes, Os::Linux, ""), Verdict::Pass);
        assert_eq!(verdict(&Hostinfo::default(), Os::Linux, "fpu vmx sse"), Verdict::Pass);
        assert_eq!(verdict(&Hostinfo::default(), Os::Linux, "fpu"), Verdict::Fail);
        assert!(check_virtualization(&no, Os::Linux, "svm").found.contains("has it (svm)"));
        assert!(check_virtualization(&no, Os::Linux, "fpu").found.contains("no VT-x"));
        assert!(check_virtualization(&no, Os::Windows, "").found.contains("Hyper-V"));
    }

    #[test]
    fn only_an_iso_is_one() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("b2d.iso");
        assert!(check_iso(&path).found.ends_with(" not found"));
        fs_err::write(&path, vec![0; 40_000]).unwrap();
        assert!(check_iso(&path).found.ends_with("is not an ISO image, or is truncated"));
        let mut volume = vec![0; 40_000];
        volume[32_769..32_774].copy_from_slice(b"CD001");
        fs_err::write(&path, &volume).unwrap();
        assert_eq!(check_iso(&path).verdict, Verdict::Pass);
        fs_err::write(&path, &volume[..1000]).unwrap();
        assert_eq!(check_iso(&path).verdict, Verdict::Fail);
    }
}
