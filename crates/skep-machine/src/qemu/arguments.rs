//! QEMU's arguments, a pure function of a machine's properties.

use std::{
    ffi::{OsStr, OsString},
    net::Ipv4Addr,
    os::unix::ffi::{OsStrExt, OsStringExt},
    path::{Path, PathBuf},
};

use skep_model::{Mount, Port};
use skep_os::vm;

use super::{
    Accel,
    addresses::{self, ALWAYS},
    devices::Devices,
    monitor,
    record::{PID, Wire},
    signal,
};
use crate::{network_cards::Nat, storage::MachineFiles};

/// Everything that QEMU's arguments depend on.
#[derive(Debug, Clone)]
pub(super) struct Launch {
    /// The guest's name, visible in process lists: `demo/worker1`.
    pub(super) name: String,
    /// The architecture, as Rust names it.
    pub(super) architecture: &'static str,
    pub(super) accel: Accel,
    /// Whether QEMU runs with a lower priority, as copies do.
    pub(super) yields: bool,
    /// See [`Qemu::emulated_cpu`](super::program::Qemu::emulated_cpu).
    pub(super) emulated_cpu: String,
    /// Memory, in bytes.
    pub(super) memory: u64,
    pub(super) cpus: u32,
    pub(super) kernel: PathBuf,
    pub(super) initramfs: PathBuf,
    pub(super) base: PathBuf,
    pub(super) files: MachineFiles,
    pub(super) monitor: PathBuf,
    /// The socket of the guest's control port.
    pub(super) control: PathBuf,
    /// The MAC addresses of its network interfaces: to the outside, to the other nodes.
    pub(super) macs: [String; 2],
    /// Directories of this host that the machine mounts.
    pub(super) mounts: Vec<Mount>,
    /// `None` for [`StartMode::Template`] and [`StartMode::Shared`].
    pub(super) network: Option<Network>,
    /// The devices of the suspended machine that is resumed; empty otherwise.
    pub(super) devices: Devices,
    pub(super) begin: StartMode,
}

/// A machine's ports on this host, and its connection to the other nodes.
#[derive(Debug, Clone)]
pub(super) struct Network {
    pub(super) host: Ipv4Addr,
    /// Published ports at that address, besides SSH and the engine.
    pub(super) publish: Vec<Port>,
    /// The script that QEMU starts when the guest signals further published ports.
    pub(super) on_ports: Option<PathBuf>,
    /// The port of 127.0.0.1 that is forwarded to the same port of the machine.
    pub(super) localhost: Option<u16>,
    /// The published ports that are open at 127.0.0.1, too.
    pub(super) at_localhost: Vec<Port>,
    /// Whether the guest can open no connection to this host and beyond.
    pub(super) is_isolated: bool,
    pub(super) wire: Wire,
}

/// How a machine starts.
#[derive(Debug, Clone)]
pub(super) enum StartMode {
    Boot,
    /// Boots with its memory in a file from which other machines start. QEMU ends with skep.
    Template {
        memory: PathBuf,
    },
    /// Reads saved memory into such a file without running the guest. QEMU ends with skep.
    Shared {
        memory: PathBuf,
    },
    /// Waits for its memory and the state of its devices.
    Saved,
    /// Maps that memory copy-on-write, and waits for the state of its devices.
    Warm {
        memory: PathBuf,
    },
}

/// The ID of the memory object.
const MEMORY: &str = "ram";

/// Returns the guest's name of the serial port on which it takes commands from this host. Only
/// x86-64 machines have one: others have a single serial port, the console.
pub(super) fn control_port(architecture: &str) -> Option<&'static str> {
    (architecture == "x86_64").then_some("ttyS1")
}

/// Returns arguments for an accelerator, and for a processor with all features that it supports.
pub(super) fn accel_arguments(accel: Accel, emulated_cpu: &str) -> [&str; 4] {
    match accel {
        Accel::Tcg => ["-accel", "tcg,thread=multi", "-cpu", emulated_cpu],
        Accel::Kvm => ["-accel", "kvm", "-cpu", "host"],
        Accel::Hvf => ["-accel", "hvf", "-cpu", "host"],
    }
}

/// Returns arguments for a machine without default devices, user configuration and display.
pub(super) fn bare_machine(architecture: &str) -> [&'static str; 6] {
    ["-machine", machine_type(architecture), "-nodefaults", "-no-user-config", "-display", "none"]
}

fn machine_type(architecture: &str) -> &'static str {
    if architecture == "aarch64" { "virt" } else { "q35" }
}

/// Returns the guest's name of its first serial port.
pub(super) fn serial_port(architecture: &str) -> &'static str {
    if architecture == "aarch64" { "ttyAMA0" } else { "ttyS0" }
}

impl Launch {
    pub(super) fn arguments(&self) -> Vec<OsString> {
        let mut all: Vec<OsString> = vec!["-name".into(), format!("guest={}", self.name).into()];
        all.extend(bare_machine(self.architecture).map(OsString::from));
        all[3] = format!("{},memory-backend={MEMORY}", machine_type(self.architecture)).into();
        all.extend(accel_arguments(self.accel, &self.emulated_cpu).map(OsString::from));
        let mut add = |option: &str, value: &dyn AsRef<OsStr>| {
            all.extend([OsString::from(option), value.as_ref().to_owned()]);
        };
        add("-smp", &self.cpus.to_string());
        add("-m", &format!("{}M", self.memory >> 20));
        add("-object", &self.memory_backend());

        add("-kernel", &self.kernel);
        add("-initrd", &self.initramfs);
        add("-append", &self.command_line());

        let console = with_path("file,id=console,append=on,path=", &self.files.console());
        add("-chardev", &console);
        add("-serial", &"chardev:console");
        if control_port(self.architecture).is_some() {
            let control = with_path("socket,id=control,server=on,wait=off,path=", &self.control);
            add("-chardev", &control);
            add("-serial", &"chardev:control");
            // A new ID at each start, so that Linux reseeds its random numbers.
            add("-device", &"vmgenid,guid=auto");
        }
        add("-chardev", &with_path("socket,id=monitor,server=on,wait=off,path=", &self.monitor));
        add("-mon", &"chardev=monitor,mode=control");

        for (name, path, options) in [
            ("base", &self.base, "read-only=on"),
            (monitor::DATA, &self.files.data(), "discard=unmap"),
            ("config", &self.files.config(), "read-only=on"),
        ] {
            let file = format!("driver=raw,node-name={name},{options},file.driver=file");
            add("-blockdev", &with_path(&format!("{file},file.filename="), path));
            add("-device", &format!("virtio-blk-pci,drive={name},serial=skep-{name}"));
        }

        add("-netdev", &self.outer_network());
        add("-netdev", &self.inner_network());
        for (name, mac) in [monitor::OUTER, "inner"].iter().zip(&self.macs) {
            // No boot ROM: QEMU loads the kernel itself, and no machine boots from a network.
            add("-device", &format!("virtio-net-pci,netdev={name},mac={mac},romfile="));
        }
        for (number, mount) in self.mounts.iter().enumerate() {
            let tag = vm::mount_tag(number);
            // Files that the guest writes belong to this user: only root could change their owner.
            let read_only = if mount.read_only { ",readonly=on" } else { "" };
            let options =
                format!("local,id={tag},security_model=none,multidevs=remap{read_only},path=");
            add("-fsdev", &with_path(&options, &mount.host));
            add("-device", &format!("virtio-9p-pci,fsdev={tag},mount_tag={tag}"));
        }
        add("-device", &"virtio-rng-pci");
        // A kernel that panics ends QEMU instead of rebooting in a loop.
        all.push("-no-reboot".into());
        if matches!(
            self.begin,
            StartMode::Warm { .. } | StartMode::Saved | StartMode::Shared { .. }
        ) {
            all.extend(["-incoming".into(), "defer".into()]);
        }
        if !matches!(self.begin, StartMode::Template { .. } | StartMode::Shared { .. }) {
            all.extend(["-pidfile".into(), self.files.other(PID).into(), "-daemonize".into()]);
        }
        self.devices.put_into(all)
    }

    fn memory_backend(&self) -> OsString {
        let size = format!("id={MEMORY},size={}M", self.memory >> 20);
        match &self.begin {
            StartMode::Boot | StartMode::Saved => format!("memory-backend-ram,{size}").into(),
            StartMode::Template { memory } | StartMode::Shared { memory } => {
                with_path(&format!("memory-backend-file,{size},share=on,mem-path="), memory)
            }
            StartMode::Warm { memory } => {
                let private = "share=off,readonly=on,rom=off";
                with_path(&format!("memory-backend-file,{size},{private},mem-path="), memory)
            }
        }
    }

    fn command_line(&self) -> String {
        let line = vm::kernel_command_line(serial_port(self.architecture));
        let control = control_port(self.architecture).map(vm::control_port);
        let emulated = (self.accel == Accel::Tcg).then(|| vm::EMULATED_OPTIONS.to_owned());
        let signal = Some(vm::port_signal(signal::ADDRESS));
        let words = [Some(line), emulated, control, signal];
        words.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    fn outer_network(&self) -> String {
        let Nat { net, gateway: host, names, .. } = addresses::OUTER;
        let mut text =
            format!("user,id={},ipv6=off,net={net},host={host},dns={names}", monitor::OUTER);
        let Some(Network { host, publish, on_ports, localhost, at_localhost, is_isolated, .. }) =
            &self.network
        else {
            return text;
        };
        text.extend(is_isolated.then_some(",restrict=on"));
        let own = ALWAYS.iter().chain(publish).map(|port| addresses::format_forward(*host, port));
        let local =
            at_localhost.iter().map(|port| addresses::format_forward(Ipv4Addr::LOCALHOST, port));
        for rule in own.chain(local).chain(localhost.map(addresses::forward_localhost)) {
            text.push_str(",hostfwd=");
            text.push_str(&rule);
        }
        text.extend(on_ports.as_deref().and_then(signal::guestfwd_rule));
        text
    }

    fn inner_network(&self) -> String {
        let Some(network) = &self.network else { return "hubport,id=inner,hubid=0".into() };
        match &network.wire {
            Wire::Multicast { group, port } => {
                // On the host's loopback interface, so no frame of the segment leaves the host.
                format!("socket,id=inner,mcast={group}:{port},localaddr=127.0.0.1")
            }
            Wire::Bridge { name } => format!("bridge,id=inner,br={name}"),
        }
    }
}

/// Returns an option that ends with a path. QEMU ends a value at a comma, so commas are doubled.
fn with_path(option: &str, path: &Path) -> OsString {
    let mut bytes = option.as_bytes().to_vec();
    for &byte in path.as_os_str().as_bytes() {
        bytes.push(byte);
        if byte == b',' {
            bytes.push(byte);
        }
    }
    OsString::from_vec(bytes)
}

#[cfg(test)]
mod tests {
    use skep_store::Layout;

    use super::*;
    use crate::{MachineId, storage::DriverStorage};

    fn launch() -> Launch {
        let id =
            MachineId { cluster: "demo".parse().unwrap(), machine: "worker1".parse().unwrap() };
        let storage = DriverStorage::new(Layout::new("/store"), "qemu");
        Launch {
            name: "demo/worker1".into(),
            architecture: "x86_64",
            accel: Accel::Tcg,
            yields: false,
            emulated_cpu: "max".into(),
            memory: 1 << 30,
            cpus: 1,
            kernel: "/store/os/d/vmlinuz".into(),
            initramfs: "/store/os/d/initramfs".into(),
            base: "/store/os/d/base.squashfs".into(),
            files: storage.files(&id, "img"),
            monitor: "/run/skep/0123.qmp".into(),
            control: "/run/skep/0123.ctl".into(),
            macs: ["52:54:00:00:00:01".into(), "52:54:00:00:00:02".into()],
            mounts: Vec::new(),
            network: Some(Network {
                host: Ipv4Addr::new(127, 70, 3, 101),
                publish: vec!["8080:80".parse().unwrap(), "53/udp".parse().unwrap()],
                on_ports: Some("/store/ports.sh".into()),
                localhost: Some(5000),
                at_localhost: Vec::new(),
                is_isolated: false,
                wire: Wire::Multicast { group: Ipv4Addr::new(239, 192, 1, 2), port: 20_123 },
            }),
            devices: Devices::default(),
            begin: StartMode::Boot,
        }
    }

    /// Formats arguments with one option per line.
    fn shown(launch: &Launch) -> String {
        let mut text = String::new();
        for word in launch.arguments() {
            let word = word.to_str().unwrap().to_owned();
            let first = text.is_empty();
            text.push_str(match word.starts_with('-') {
                true if first => "",
                true => "\n",
                false => " ",
            });
            text.push_str(&word);
        }
        // The kernel's command line is tested with the guest.
        text.replace(&launch.command_line(), "…")
    }

    #[test]
    fn an_emulated_machine_on_a_multicast_group() {
        insta::assert_snapshot!(shown(&launch()));
    }

    /// An accelerated guest has the hypervisor's clock, and its kernel must keep checking the TSC.
    #[test]
    fn only_an_emulated_guest_trusts_the_time_stamp_counter() {
        let trusts = |accel| Launch { accel, ..launch() }.command_line().contains(" tsc=reliable");
        assert_eq!([Accel::Tcg, Accel::Kvm].map(trusts), [true, false]);
    }

    #[test]
    fn an_accelerated_machine_on_a_bridge() {
        let launch = Launch {
            architecture: "aarch64",
            accel: Accel::Kvm,
            cpus: 2,
            network: Some(Network {
                host: Ipv4Addr::new(127, 70, 3, 101),
                publish: Vec::new(),
                on_ports: None,
                localhost: None,
                at_localhost: Vec::new(),
                is_isolated: false,
                wire: Wire::Bridge { name: "br0".into() },
            }),
            ..launch()
        };
        insta::assert_snapshot!(shown(&launch));
    }

    #[test]
    fn one_that_others_start_from_is_connected_to_nothing_and_ends_with_skep() {
        let begin = StartMode::Template { memory: "/store/os/t/memory".into() };
        insta::assert_snapshot!(shown(&Launch { network: None, begin, ..launch() }));
    }

    #[test]
    fn one_that_starts_from_it_has_its_memory_and_waits() {
        let begin = StartMode::Warm { memory: "/store/os/t/memory".into() };
        insta::assert_snapshot!(shown(&Launch { begin, ..launch() }));
    }

    #[test]
    fn directories_of_this_host_are_devices() {
        let mounts = ["/home/me/src:/srv/src", "/data,old:/srv/data:ro"];
        let mounts = mounts.map(|text| text.parse().unwrap()).into();
        let shown = shown(&Launch { mounts, ..launch() });
        let lines = shown.lines().filter(|line| line.contains("skep0") || line.contains("skep1"));
        insta::assert_snapshot!(lines.collect::<Vec<_>>().join("\n"), @r"
        -fsdev local,id=skep0,security_model=none,multidevs=remap,path=/home/me/src
        -device virtio-9p-pci,fsdev=skep0,mount_tag=skep0
        -fsdev local,id=skep1,security_model=none,multidevs=remap,readonly=on,path=/data,,old
        -device virtio-9p-pci,fsdev=skep1,mount_tag=skep1
        ");
    }
}
