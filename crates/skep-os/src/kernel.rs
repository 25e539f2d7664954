//! The kernel layer: additional files for machines with their own kernel.
//!
//! The root file system has no kernel, because containers use the host's. The layer is a tar with
//! `boot/vmlinuz`, `usr/lib/modules/RELEASE` (the needed modules, unpacked) and `usr/bin/busybox`
//! for the initramfs.

use std::path::{Path, PathBuf};

use fs_err as fs;

use crate::{
    OsError,
    source::{Distribution, Release},
};

/// The hook that creates the layer as [`GATHERED`]; it runs on the build host.
pub(crate) const GATHER: &str = include_str!("../guest/vm/kernel-layer");

/// The layer's path, in the root file system that the packages are extracted to.
pub(crate) const GATHERED: &str = "/layer.tar";

/// The static busybox for the initramfs.
const BUSYBOX: &str = "busybox-static";

/// Modules that a machine may need, by path below `kernel/`: a directory or one module. All common
/// network modules are included, because services may need any of them.
const MODULES: [&str; 73] = [
    "arch/arm64/crypto",
    "arch/x86/crypto",
    "crypto",
    "lib",
    "drivers/acpi/button",
    "drivers/block/loop",
    "drivers/block/nbd",
    "drivers/block/virtio_blk",
    "drivers/char/hw_random",
    "drivers/firmware/qemu_fw_cfg",
    "drivers/input/evdev",
    "drivers/net/bonding",
    "drivers/net/dummy",
    "drivers/net/geneve",
    "drivers/net/ifb",
    "drivers/net/ipvlan",
    "drivers/net/macvlan",
    "drivers/net/macvtap",
    "drivers/net/net_failover",
    "drivers/net/tap",
    "drivers/net/tun",
    "drivers/net/veth",
    "drivers/net/virtio_net",
    "drivers/net/vrf",
    "drivers/net/vxlan",
    "drivers/net/wireguard",
    "drivers/ptp",
    "drivers/rtc",
    "drivers/virt",
    "drivers/virtio",
    "fs/9p",
    "fs/autofs",
    "fs/binfmt_misc",
    "fs/configfs",
    "fs/ext4",
    "fs/fat",
    "fs/fuse",
    "fs/isofs",
    "fs/jbd2",
    "fs/lockd",
    "fs/mbcache",
    "fs/netfs",
    "fs/nfs",
    "fs/nfs_common",
    "fs/nls",
    "fs/overlayfs",
    "fs/smb/client",
    "fs/smb/common",
    "fs/squashfs",
    "mm",
    "net/802",
    "net/8021q",
    "net/9p",
    "net/bpfilter",
    "net/bridge",
    "net/core",
    "net/dns_resolver",
    "net/ife",
    "net/ipv4",
    "net/ipv6",
    "net/key",
    "net/llc",
    "net/mpls",
    "net/netfilter",
    "net/netlink",
    "net/packet",
    "net/psample",
    "net/sched",
    "net/sctp",
    "net/sunrpc",
    "net/tls",
    "net/vmw_vsock",
    "net/xfrm",
];

/// Maximum size of a file in the layer, in bytes. A kernel has about 10 MB.
const LONGEST: u64 = 256 << 20;

/// A layer's kernel and its selected modules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Kernel {
    package: &'static str,
    modules: Vec<&'static str>,
}

impl Kernel {
    /// The kernel for virtual machines, without drivers for physical hardware; `None` if virtual
    /// machines of this architecture are not supported.
    pub(crate) fn for_virtual_machines(release: &Release, architecture: &str) -> Option<Self> {
        let package = kernel_package(release, architecture, "linux-image-virtual")?;
        // QEMU's ARM machine has no ACPI without firmware: its power button is a GPIO line.
        let button = (architecture == "arm64").then_some("drivers/input/keyboard/gpio_keys");
        Some(Self { package, modules: MODULES.into_iter().chain(button).collect() })
    }

    /// A kernel for physical hardware, and for virtual machines that emulate it, with these
    /// drivers, in the format of [`MODULES`].
    pub(crate) fn for_hardware(
        release: &Release,
        architecture: &str,
        drivers: &[&'static str],
    ) -> Option<Self> {
        let package = kernel_package(release, architecture, "linux-image-generic")?;
        Some(Self { package, modules: [&MODULES, drivers].concat() })
    }

    pub(crate) fn packages(&self) -> [&'static str; 2] {
        [self.package, BUSYBOX]
    }

    /// The paths of modules for the hook: one word each.
    pub(crate) fn modules(&self) -> String {
        self.modules.join(" ")
    }
}

/// The kernel package of a release. Ubuntu has several by platform.
fn kernel_package(
    release: &Release,
    architecture: &str,
    ubuntus: &'static str,
) -> Option<&'static str> {
    match (release.distribution, architecture) {
        (Distribution::Debian, "amd64") => Some("linux-image-amd64"),
        (Distribution::Debian, "arm64") => Some("linux-image-arm64"),
        (Distribution::Ubuntu, "amd64" | "arm64") => Some(ubuntus),
        _ => None,
    }
}

#[derive(Debug)]
pub(crate) struct Layer {
    path: PathBuf,
    /// The kernel's version: `6.12.107+deb13-cloud-amd64`.
    pub(crate) release: String,
    pub(crate) kernel: Vec<u8>,
    pub(crate) busybox: Vec<u8>,
    dependencies: String,
}

impl Layer {
    /// Reads the layer's tar.
    ///
    /// # Errors
    /// [`OsError::Io`], also for a tar that lacks a part.
    pub(crate) fn read(path: &Path) -> Result<Self, OsError> {
        let (mut kernel, mut busybox, mut dependencies) = (Vec::new(), Vec::new(), None);
        let whole = |content: &mut dyn std::io::Read| skep_read::to_end(content, LONGEST);
        each_file(path, |name, content| {
            let release = name
                .strip_prefix("usr/lib/modules/")
                .and_then(|rest| rest.strip_suffix("/modules.dep"));
            if name == "boot/vmlinuz" {
                kernel = whole(content)?;
            } else if name == "usr/bin/busybox" {
                busybox = whole(content)?;
            } else if let Some(release) = release {
                dependencies = Some((release.to_owned(), skep_read::utf8(whole(content)?)?));
            }
            Ok(())
        })?;
        let (release, dependencies) =
            dependencies.ok_or_else(|| missing_part_error(path, "modules.dep"))?;
        for (part, name) in [(&kernel, "vmlinuz"), (&busybox, "busybox")] {
            if part.is_empty() {
                return Err(missing_part_error(path, name));
            }
        }
        Ok(Self { path: path.to_owned(), release, kernel, busybox, dependencies })
    }

    /// The named modules and their dependencies, as files in load order. Omits built-in ones.
    pub(crate) fn modules(&self, names: &[&str]) -> Result<Vec<(String, Vec<u8>)>, OsError> {
        let order = load_order(&self.dependencies, names);
        let mut found = vec![Vec::new(); order.len()];
        let directory = format!("usr/lib/modules/{}/", self.release);
        each_file(&self.path, |name, content| {
            let place = name
                .strip_prefix(&directory)
                .and_then(|path| order.iter().position(|wanted| *wanted == path));
            if let Some(place) = place {
                found[place] = skep_read::to_end(content, LONGEST)?;
            }
            Ok(())
        })?;
        let name = |path: &str| path.rsplit('/').next().unwrap_or(path).to_owned();
        Ok(order.into_iter().map(name).zip(found).collect())
    }
}

fn missing_part_error(path: &Path, part: &str) -> OsError {
    OsError::io("read", path)(std::io::Error::other(format!("the kernel layer has no {part}")))
}

/// Calls `file` for each regular file of a tar, with its path without `./`.
fn each_file(
    path: &Path,
    mut file: impl FnMut(&str, &mut dyn std::io::Read) -> std::io::Result<()>,
) -> Result<(), OsError> {
    let mut archive = tar::Archive::new(skep_read::open(path).map_err(OsError::io("read", path))?);
    let entries = archive.entries_with_seek().map_err(OsError::io("read", path))?;
    for entry in entries {
        let mut entry = entry.map_err(OsError::io("read", path))?;
        if entry.header().entry_type().is_file() {
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            file(name.trim_start_matches("./"), &mut entry).map_err(OsError::io("read", path))?;
        }
    }
    Ok(())
}

/// Rewrites the layer at `path` without the signatures of its modules. Under emulation, verifying a
/// signature takes longer than the rest of loading a module. A locked-down kernel (Secure Boot)
/// would reject unsigned modules.
pub(crate) fn remove_signatures(path: &Path) -> Result<(), OsError> {
    let partial = path.with_extension("unsigned");
    let rewrite = || -> std::io::Result<()> {
        let mut archive = tar::Archive::new(skep_read::open(path)?);
        let mut result = tar::Builder::new(fs::File::create(&partial)?);
        for entry in archive.entries()? {
            let mut entry = entry?;
            let name = entry.path()?.into_owned();
            let mut header = entry.header().clone();
            let mut content = skep_read::to_end(&mut entry, LONGEST)?;
            if name.extension().is_some_and(|extension| extension == "ko") {
                content.truncate(unsigned_length(&content));
                header.set_size(content.len() as u64);
            }
            // The top directory has an empty name.
            if name.components().any(|part| matches!(part, std::path::Component::Normal(_))) {
                result.append_data(&mut header, name, &content[..])?;
            }
        }
        result.finish()?;
        fs::rename(&partial, path)
    };
    rewrite().map_err(OsError::io("rewrite", path))
}

/// A module's length without its signature. The signature, a description of 12 bytes and a marker
/// follow the module. See the kernel's `include/linux/module_signature.h`.
fn unsigned_length(module: &[u8]) -> usize {
    const MARK: &[u8] = b"~Module signature appended~\n";
    let description = module.strip_suffix(MARK).and_then(|rest| rest.last_chunk::<12>());
    let Some([_, _, _, signer, key, _, _, _, length @ ..]) = description else {
        return module.len();
    };
    let signature = u32::from_be_bytes(*length) as usize + usize::from(*signer) + usize::from(*key);
    module.len().checked_sub(MARK.len() + 12 + signature).unwrap_or(module.len())
}

/// The length of a tar without the empty blocks at its end, so that another tar can be appended.
pub(crate) fn content_length(path: &Path) -> Result<u64, OsError> {
    let mut archive = tar::Archive::new(skep_read::open(path).map_err(OsError::io("read", path))?);
    let mut end = 0;
    for entry in archive.entries_with_seek().map_err(OsError::io("read", path))? {
        let entry = entry.map_err(OsError::io("read", path))?;
        let size = entry.header().entry_size().map_err(OsError::io("read", path))?;
        end = entry.raw_file_position() + size.next_multiple_of(512);
    }
    Ok(end)
}

/// The load order of the named modules, from `modules.dep` (`PATH: PATH…`, with all dependencies of
/// a module, the most basic last).
fn load_order<'a>(dependencies: &'a str, names: &[&str]) -> Vec<&'a str> {
    // A module's name has `_` where its file's name may have `-`.
    let is = |path: &str, name: &str| {
        let file = path.rsplit('/').next().unwrap_or(path);
        file.split('.').next().is_some_and(|stem| stem.replace('-', "_") == name)
    };
    let mut order = Vec::new();
    for name in names {
        let lines = dependencies.lines().filter_map(|line| line.split_once(':'));
        let Some((path, needed)) = lines.into_iter().find(|(path, _)| is(path, name)) else {
            continue;
        };
        for path in needed.split_whitespace().rev().chain([path]) {
            if !order.contains(&path) {
                order.push(path);
            }
        }
    }
    order
}

/// The compressed kernel in an x86 `bzImage`, if it uses zstd. Under emulation, decompressing it at
/// each boot would take longer than the rest of the kernel's start.
///
/// See the kernel's `Documentation/arch/x86/boot.rst`, "The Real-Mode Kernel Header".
pub(crate) fn zstd_payload(kernel: &[u8]) -> Option<&[u8]> {
    let number = |offset: usize| {
        let bytes = kernel.get(offset..offset + 4)?;
        Some(u32::from_le_bytes(bytes.try_into().ok()?) as usize)
    };
    if kernel.get(0x202..0x206)? != b"HdrS" {
        return None;
    }
    // A value of 0 means 4 sectors. The boot sector comes before them.
    let sectors = match *kernel.get(0x1f1)? {
        0 => 4,
        sectors => usize::from(sectors),
    };
    let start = (sectors + 1) * 512 + number(0x248)?;
    // The last four bytes are the uncompressed size.
    let payload = kernel.get(start..start.checked_add(number(0x24c)?)?.checked_sub(4)?)?;
    payload.starts_with(&[0x28, 0xb5, 0x2f, 0xfd]).then_some(payload)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const DEPENDENCIES: &str = "kernel/fs/overlayfs/overlay.ko:\n\
        kernel/drivers/net/virtio_net.ko: kernel/drivers/net/net_failover.ko kernel/net/core/failover.ko\n\
        kernel/crypto/crc32c-intel.ko: kernel/net/core/failover.ko\n";

    #[test]
    fn what_a_module_needs_is_loaded_before_it_and_once() {
        assert_eq!(
            load_order(DEPENDENCIES, &["virtio_net", "ext4", "crc32c_intel", "overlay"]),
            [
                "kernel/net/core/failover.ko",
                "kernel/drivers/net/net_failover.ko",
                "kernel/drivers/net/virtio_net.ko",
                "kernel/crypto/crc32c-intel.ko",
                "kernel/fs/overlayfs/overlay.ko"
            ]
        );
    }

    #[test]
    fn the_kernel_proper_is_found_where_the_header_says() {
        let mut kernel = vec![0; 4096];
        kernel[0x1f1] = 1;
        kernel[0x202..0x206].copy_from_slice(b"HdrS");
        kernel[0x248..0x24c].copy_from_slice(&100_u32.to_le_bytes());
        kernel[0x24c..0x250].copy_from_slice(&14_u32.to_le_bytes());
        kernel[1124..1128].copy_from_slice(&[0x28, 0xb5, 0x2f, 0xfd]);
        assert_eq!(zstd_payload(&kernel).map(<[u8]>::len), Some(10));
        kernel[1124] = 0x1f;
        assert_eq!(zstd_payload(&kernel), None);
        assert_eq!(zstd_payload(b"MZ, an EFI image"), None);
    }

    #[test]
    fn a_tar_ends_before_its_empty_blocks() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("a.tar");
        let mut tar = tar::Builder::new(Vec::new());
        let regular = tar::EntryType::Regular;
        crate::seed::append_entry(&mut tar, "boot/vmlinuz", regular, 0o644, &[0; 600], 0);
        fs::write(&path, crate::seed::finish_archive(tar)).unwrap();
        assert_eq!(content_length(&path).unwrap(), 512 + 1024);
    }

    #[test]
    fn a_module_loses_its_signature_and_nothing_else() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("layer.tar");
        let signed =
            b"\x7fELFmodulesignature\0\0\x02\0\0\0\0\0\0\0\0\x09~Module signature appended~\n";
        assert_eq!(unsigned_length(signed), 10);
        assert_eq!(unsigned_length(&signed[20..]), signed.len() - 20, "a signature cut short");
        assert_eq!(unsigned_length(b"\x7fELF"), 4);
        let mut tar = tar::Builder::new(Vec::new());
        let (regular, directory) = (tar::EntryType::Regular, tar::EntryType::Directory);
        crate::seed::append_entry(&mut tar, "./usr/lib/", directory, 0o755, &[], 0);
        crate::seed::append_entry(&mut tar, "./usr/lib/a.ko", regular, 0o644, signed, 0);
        crate::seed::append_entry(&mut tar, "./usr/lib/b.txt", regular, 0o644, signed, 0);
        fs::write(&path, crate::seed::finish_archive(tar)).unwrap();
        remove_signatures(&path).unwrap();
        let mut found = Vec::new();
        each_file(&path, |name, content| {
            let mut bytes = Vec::new();
            content.read_to_end(&mut bytes)?;
            found.push((name.to_owned(), bytes.len()));
            Ok(())
        })
        .unwrap();
        assert_eq!(found, [("usr/lib/a.ko".into(), 10), ("usr/lib/b.txt".into(), signed.len())]);
    }

    #[test]
    fn a_layer_without_a_part_says_which() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("layer.tar");
        let mut tar = tar::Builder::new(Vec::new());
        let regular = tar::EntryType::Regular;
        crate::seed::append_entry(&mut tar, "./boot/vmlinuz", regular, 0o644, b"MZ", 0);
        let name = "./usr/lib/modules/6.1/modules.dep";
        crate::seed::append_entry(&mut tar, name, regular, 0o644, b"", 0);
        fs::write(&path, crate::seed::finish_archive(tar)).unwrap();
        let OsError::Io { source, .. } = Layer::read(&path).unwrap_err() else { panic!() };
        assert_eq!(source.to_string(), "the kernel layer has no busybox");
    }

    #[test]
    fn a_machine_has_a_kernel_where_there_is_one() {
        let debian = Release { distribution: Distribution::Debian, suite: "trixie".into() };
        let kernel = Kernel::for_virtual_machines(&debian, "arm64").unwrap();
        assert_eq!(kernel.packages(), ["linux-image-arm64", "busybox-static"]);
        assert!(kernel.modules().contains(" net/netfilter "));
        assert_eq!(Kernel::for_virtual_machines(&debian, "s390x"), None);
    }

    proptest! {
        #[test]
        fn any_file_is_looked_at_for_a_kernel(bytes in prop::collection::vec(any::<u8>(), 0..2000)) {
            zstd_payload(&bytes);
        }
    }
}
