//! Builds the ISO once, as [`crate::builder`] does for the root file system.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use fs_err as fs;
use skep_model::{Check, Events, event::Span};
use skep_process::Program;
use tokio_util::sync::CancellationToken;

use super::{ISO, IsoImage};
use crate::{
    Builder, Image, OsError, Release,
    archive::Kind,
    builder::{Fallback, end_step, files_tar, sync_and_rename},
    debootstrap::quote_path,
    definition::{self, GuestFile},
    kernel::{GATHER, Kernel, Layer},
    pack::{INIT, PACK, discard_if_damaged, pack_squashfs, run_tool},
    paths::BuildPaths,
    preflight::{self, DEPMOD, SQFSTAR, Tool, XZ, ZSTD},
    vm::initramfs,
};

/// Writes ISO images that boot with BIOS and UEFI, as far as GRUB supports them.
const MKRESCUE: Tool = Tool { name: "grub-mkrescue", package: "grub-common" };
/// Programs for writing the ISO and the UEFI partition.
const XORRISO: Tool = Tool { name: "xorriso", package: "xorriso" };
const MFORMAT: Tool = Tool { name: "mformat", package: "mtools" };

/// Drivers for the hardware of VirtualBox, QEMU, VMware and physical machines: drives, network
/// cards, keyboards and the power button.
const DRIVERS: [&str; 42] = [
    "drivers/ata",
    "drivers/cdrom",
    "drivers/dca",
    "drivers/hid/hid",
    "drivers/hid/hid-generic",
    "drivers/hid/usbhid",
    "drivers/i2c/algos",
    "drivers/input/keyboard",
    "drivers/input/serio",
    "drivers/message/fusion",
    "drivers/net/ethernet/amd/pcnet32",
    "drivers/net/ethernet/broadcom/bnx2",
    "drivers/net/ethernet/broadcom/tg3",
    "drivers/net/ethernet/intel/e1000",
    "drivers/net/ethernet/intel/e1000e",
    "drivers/net/ethernet/intel/igb",
    "drivers/net/ethernet/intel/igc",
    "drivers/net/ethernet/intel/ixgbe",
    "drivers/net/ethernet/realtek",
    "drivers/net/mdio",
    "drivers/net/mii",
    "drivers/net/phy",
    "drivers/net/vmxnet3",
    "drivers/nvme/common",
    "drivers/nvme/host",
    "drivers/pps",
    "drivers/scsi/BusLogic",
    "drivers/scsi/scsi_common",
    "drivers/scsi/scsi_mod",
    "drivers/scsi/scsi_transport_sas",
    "drivers/scsi/scsi_transport_spi",
    "drivers/scsi/sd_mod",
    "drivers/scsi/sg",
    "drivers/scsi/sr_mod",
    "drivers/scsi/virtio_scsi",
    "drivers/scsi/vmw_pvscsi",
    "drivers/usb/common",
    "drivers/usb/core",
    "drivers/usb/host",
    "drivers/usb/storage",
    "drivers/virt/vboxguest",
    "fs/udf",
];

/// Modules that the init program needs for the ISO, the data disk and the power button. Drivers
/// come first: loading the next module waits until the previous one has detected its drives.
const MODULES: [&str; 28] = [
    "virtio_pci",
    "virtio_blk",
    "virtio_scsi",
    "ahci",
    "ata_piix",
    "ata_generic",
    "mptspi",
    "mptsas",
    "BusLogic",
    "vmw_pvscsi",
    "nvme",
    "xhci_pci",
    "ehci_pci",
    "uhci_hcd",
    "ohci_pci",
    "usb_storage",
    "uas",
    "sd_mod",
    "sr_mod",
    "loop",
    "isofs",
    "squashfs",
    // ext4 loads it through an alias, which `modules.dep` does not contain.
    "crc32c_generic",
    "crc32c_intel",
    "ext4",
    "overlay",
    "button",
    "evdev",
];

/// The package of the program that formats a data disk.
const FORMATTER: &str = "e2fsprogs";

/// Compression of the base, for an ISO that is small enough to download.
const SQUASHFS: [&str; 4] = ["-quiet", "-no-progress", "-comp", "zstd"];

/// GRUB's modules that the ISO needs; with all of them it is 10 MB bigger.
const GRUB_MODULES: &str = "all_video boot configfile echo ext2 fat iso9660 linux normal part_gpt \
                            part_msdos search";

/// GRUB's configuration. The menu is hidden.
const MENU: &str = include_str!("../../guest/iso/grub.cfg");
/// The part of the initramfs that finds the disks.
const DISKS: &str = include_str!("../../guest/iso/disks");
/// The hook that adds [`FORMATTER`]'s files to the layer.
const LAYER: &str = include_str!("../../guest/iso/layer");

const FILES: [GuestFile; 4] = [
    GuestFile {
        path: "/etc/sv/host-clock/run",
        mode: 0o755,
        content: include_str!("../../guest/iso/sv/host-clock/run"),
    },
    GuestFile {
        path: "/usr/lib/skep/boot2docker",
        mode: 0o644,
        content: include_str!("../../guest/iso/boot2docker"),
    },
    GuestFile {
        path: "/usr/lib/skep/dhcp",
        mode: 0o755,
        content: include_str!("../../guest/iso/dhcp"),
    },
    GuestFile {
        path: "/etc/sv/network/run",
        mode: 0o755,
        content: include_str!("../../guest/iso/sv/network/run"),
    },
];

const BUILD_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Required space in the cache, in bytes, with a margin.
const BYTES: u64 = 800 << 20;

/// The kernel of a release with drivers for real hardware.
fn hardware_kernel(release: &Release, architecture: &str) -> Option<Kernel> {
    Kernel::for_hardware(release, architecture, &DRIVERS)
}

/// The GRUB directories that an ISO needs by architecture, with their packages. Without one of them
/// the ISO would be written, but not boot everywhere.
fn grub_parts(architecture: &str) -> &'static [(&'static str, &'static str)] {
    match architecture {
        "amd64" => &[
            ("/usr/lib/grub/i386-pc", "grub-pc-bin"),
            ("/usr/lib/grub/x86_64-efi", "grub-efi-amd64-bin"),
        ],
        _ => &[("/usr/lib/grub/arm64-efi", "grub-efi-arm64-bin")],
    }
}

impl Builder {
    /// The digest of what [`Builder::ensure_iso`] builds: 64 hex digits.
    pub fn iso_digest(&self) -> String {
        let kernel = self.iso_kernel();
        let modules = kernel.as_ref().map_or(String::new(), Kernel::modules);
        let packages = kernel.as_ref().map_or(Vec::new(), |kernel| kernel.packages().to_vec());
        let texts = [&*modules, GATHER, INIT, PACK, MENU, DISKS, LAYER, GRUB_MODULES];
        let files: Vec<_> = FILES.iter().flat_map(|file| [file.path, file.content]).collect();
        definition::digest_parts(
            [&["iso", &self.digest], &*packages, &[FORMATTER], &texts, &SQUASHFS, &MODULES, &files]
                .concat(),
        )
    }

    /// The bootable ISO, if it has been built.
    ///
    /// # Errors
    /// [`OsError::Damaged`] if it has changed since the build; [`OsError::Io`], [`OsError::Store`].
    pub fn cached_iso(&self) -> Result<Option<IsoImage>, OsError> {
        IsoImage::read(&self.iso_paths())
    }

    /// The host's prerequisites for [`Builder::ensure_iso`], with the findings. Changes nothing.
    pub fn preflight_iso(&self) -> Vec<Check> {
        match self.check_archive(Kind::Iso) {
            Some(check) => vec![check, preflight::check_free_space(&self.cache, BYTES)],
            None => self.preflight_iso_build(),
        }
    }

    fn preflight_iso_build(&self) -> Vec<Check> {
        if matches!(self.otherwise, Fallback::Unsupported(_)) {
            // No tool would help.
            return self.preflight_build();
        }
        let tools = [DEPMOD, SQFSTAR, XZ, ZSTD, MKRESCUE, XORRISO, MFORMAT].map(Tool::installed);
        let parts = grub_parts(&self.source.architecture).iter().map(|(directory, package)| {
            if Path::new(directory).is_dir() {
                return Check::pass(*package, "installed");
            }
            let fix = format!("install it with `apt-get install {package}`");
            Check::fail(*package, "it is not installed", fix)
        });
        let room = preflight::check_free_space(&self.cache, BYTES);
        self.preflight_build().into_iter().chain(tools).chain(parts).chain([room]).collect()
    }

    /// The bootable ISO of this definition: from the cache, from another process's running build,
    /// from the release, or from a new build, which also builds the root file system if needed. Replaces a damaged
    /// image. A failed or cancelled build leaves nothing behind.
    pub async fn ensure_iso(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<IsoImage, OsError> {
        if let Some(image) = discard_if_damaged(self.cached_iso(), events)? {
            return Ok(image);
        }
        if self.import_prebuilt(Kind::Iso, events, cancel).await?
            && let Some(image) = self.cached_iso()?
        {
            return Ok(image);
        }
        if let Fallback::Other(own) = &self.otherwise {
            return Box::pin(own.ensure_iso(events, cancel)).await;
        }
        let rootfs = self.rootfs_to_pack(self.preflight_iso_build(), events, cancel).await?;
        let span = events.step("", "packing the guest system as a bootable ISO");
        let paths = self.iso_paths();
        let build = self.build_iso(&rootfs, &paths, &span, cancel);
        let built = self.build_once(&paths, &span, cancel, || IsoImage::read(&paths), build).await;
        end_step(span, built)
    }

    async fn build_iso(
        &self,
        rootfs: &Image,
        paths: &BuildPaths,
        span: &Span,
        cancel: &CancellationToken,
    ) -> Result<IsoImage, OsError> {
        let directory = paths.directory();
        skep_store::file::create_private_dir(&directory)?;
        let files = directory.join("files.tar");
        fs::write(&files, files_tar(&FILES)).map_err(OsError::io("write", &files))?;
        let hooks = vec![format!("tar-in {} /skep", quote_path(&files)), LAYER.to_owned()];
        let path = self.layer(self.iso_kernel(), &[FORMATTER], hooks, paths, span, cancel).await?;
        skep_store::file::remove(&files)?;
        let layer = Layer::read(&path)?;

        span.progress("writing the kernel and the initramfs");
        let tree = Tree::new(&directory)?;
        tree.write("boot/kernel", &layer.kernel)?;
        tree.write("boot/grub/grub.cfg", MENU.as_bytes())?;
        let modules = layer.modules(&MODULES)?;
        let initramfs = initramfs::archive(&layer.busybox, INIT, Some(DISKS), &modules);
        // Compress the initramfs well, because firmware reads it slowly.
        let program = Program::new(ZSTD.path())
            .args(["-q", "-15", "-f", "-o"])
            .arg(tree.path("boot/initramfs"));
        run_tool(ZSTD, program.stdin(initramfs), cancel).await?;

        span.progress("writing the base");
        let base = tree.path("skep/base.squashfs");
        pack_squashfs(&rootfs.rootfs, &path, &base, &SQUASHFS, cancel).await?;
        skep_store::file::remove(&path)?;

        span.progress("writing the ISO");
        let partial = directory.join("partial.iso");
        let program = Program::new(MKRESCUE.path())
            .args(["--compress=xz", "--locales=", "--fonts=", "--themes="])
            .arg(format!("--install-modules={GRUB_MODULES}"))
            .arg("-o")
            .args([&partial, &tree.root])
            .args(["--", "-volid", "SKEP"])
            .env("TMPDIR", &directory)
            .deadline(BUILD_TIMEOUT);
        run_tool(MKRESCUE, program, cancel).await?;
        skep_store::file::remove_dir(&tree.root)?;
        let iso = directory.join(ISO);
        sync_and_rename(&partial, &iso)?;
        let Image { release, architecture, engine, .. } = rootfs.clone();
        IsoImage::write_record(paths, release, architecture, layer.release, engine)?;
        IsoImage::read(paths)?.ok_or_else(|| {
            OsError::io("read", iso)(std::io::Error::other("it disappeared right after the build"))
        })
    }

    fn iso_kernel(&self) -> Option<Kernel> {
        hardware_kernel(&self.source.release, &self.source.architecture)
    }

    fn iso_paths(&self) -> BuildPaths {
        BuildPaths::new(&self.cache, &self.iso_digest())
    }
}

#[derive(Debug)]
struct Tree {
    root: PathBuf,
}

impl Tree {
    fn new(directory: &Path) -> Result<Self, OsError> {
        let tree = Self { root: directory.join("tree") };
        for name in ["boot/grub", "skep"] {
            let path = tree.path(name);
            fs::create_dir_all(&path).map_err(OsError::io("create", &path))?;
        }
        Ok(tree)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    fn write(&self, name: &str, content: &[u8]) -> Result<(), OsError> {
        let path = self.path(name);
        fs::write(&path, content).map_err(OsError::io("write", &path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Source, source::Distribution};

    fn debian() -> Release {
        Release { distribution: Distribution::Debian, suite: "trixie".into() }
    }

    #[test]
    fn a_pc_starts_by_either_firmware_and_others_by_theirs() {
        assert_eq!(hardware_kernel(&debian(), "amd64").unwrap().packages()[0], "linux-image-amd64");
        assert_eq!(hardware_kernel(&debian(), "s390x"), None);
        assert_eq!(grub_parts("amd64").len(), 2);
        assert_eq!(grub_parts("arm64"), [("/usr/lib/grub/arm64-efi", "grub-efi-arm64-bin")]);
    }

    #[test]
    fn the_iso_is_told_apart_from_what_it_is_made_of() {
        let source =
            Source { release: debian(), architecture: "amd64".into(), mirrors: Vec::new() };
        let builder = Builder::new("/nowhere", source.clone());
        let others = [builder.digest().to_owned(), builder.vm_digest()];
        assert!(!others.contains(&builder.iso_digest()));
        let arm = Builder::new("/nowhere", Source { architecture: "arm64".into(), ..source });
        assert_ne!(builder.iso_digest(), arm.iso_digest());
    }

    #[test]
    fn every_file_is_a_program_or_is_read_by_one() {
        for file in FILES {
            let runs = file.content.starts_with("#!/bin/sh\n");
            assert_eq!(file.mode, if runs { 0o755 } else { 0o644 }, "{}", file.path);
            assert!(file.content.ends_with('\n'), "{}", file.path);
        }
    }
}
