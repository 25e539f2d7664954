//! Packages the root file system for virtual machines once, as [`crate::builder`] does.

use std::path::Path;

use fs_err as fs;
use skep_model::{Check, Events, event::Span};
use skep_process::Program;
use tokio_util::sync::CancellationToken;

use super::{
    Record, VmImage,
    image::{BASE, INITRAMFS, KERNEL},
    initramfs,
};
use crate::{
    Builder, OsError,
    builder::{Otherwise, ended, finish},
    definition,
    kernel::{self, GATHER, Kernel, Layer},
    pack::{INIT, PACK, pack, run, whole},
    place::Place,
    preflight::{self, DEPMOD, MKE2FS, SQFSTAR, Tool, XZ, ZSTD},
};

/// Modules for the disks, and those that every machine needs immediately, which load faster here
/// than later. Built-in ones are skipped. The kernel loads all others on demand.
const MODULES: [&str; 11] = [
    "virtio_pci",
    "virtio_blk",
    // ext4 loads it through an alias, which `modules.dep` does not contain.
    "crc32c_generic",
    "crc32c_intel",
    "ext4",
    "squashfs",
    "overlay",
    "virtio_net",
    "button",
    "gpio_keys",
    "evdev",
];

/// Options for the base disk. It is uncompressed, because under emulation decompressing takes
/// longer than reading.
const SQUASHFS: [&str; 7] =
    ["-quiet", "-no-progress", "-no-duplicates", "-noI", "-noD", "-noF", "-noX"];

/// Space for the result and its sources in the cache, in bytes, with a margin.
const BYTES: u64 = 700 << 20;

impl Builder {
    /// The digest of what [`Builder::ensure_vm`] builds: 64 hex digits.
    pub fn vm_digest(&self) -> String {
        self.earlier.vm.clone().unwrap_or_else(|| self.current_vm_digest())
    }

    /// The digest of this program's definition for virtual machines.
    pub(crate) fn current_vm_digest(&self) -> String {
        let kernel = self.kernel();
        let modules = kernel.as_ref().map_or(String::new(), Kernel::modules);
        let packages = kernel.as_ref().map_or(Vec::new(), |kernel| kernel.packages().to_vec());
        let kind = ["vm, modules without signatures", &self.digest];
        let texts = [&*modules, GATHER, INIT, PACK];
        definition::digest([&kind, &*packages, &texts, &SQUASHFS, &MODULES].concat())
    }

    /// The existing files for virtual machines.
    ///
    /// # Errors
    /// [`OsError::Damaged`] if a file has changed since the build; [`OsError::Io`],
    /// [`OsError::Store`].
    pub fn cached_vm(&self) -> Result<Option<VmImage>, OsError> {
        Place::new(&self.cache, &self.vm_digest()).vm_image()
    }

    /// The host's prerequisites for [`Builder::ensure_vm`], with the findings. Changes nothing.
    pub fn preflight_vm(&self) -> Vec<Check> {
        match self.check_vm() {
            // Each machine's disk is formatted here.
            Some(check) => vec![check, MKE2FS.installed(), preflight::room(&self.cache, BYTES)],
            None => self.preflight_vm_build(),
        }
    }

    fn preflight_vm_build(&self) -> Vec<Check> {
        let tools = [DEPMOD, MKE2FS, SQFSTAR, XZ, ZSTD].map(Tool::installed);
        let room = preflight::room(&self.cache, BYTES);
        self.preflight_build().into_iter().chain(tools).chain([room]).collect()
    }

    /// The files for virtual machines of this definition: from the cache, from another process's
    /// running build, or from a new build, which also builds the root file system if needed.
    /// Replaces damaged files. A failed or cancelled build leaves nothing behind.
    pub async fn ensure_vm(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<VmImage, OsError> {
        if let Some(image) = whole(self.cached_vm(), events)? {
            return Ok(image);
        }
        if self.take_vm(events, cancel).await?
            && let Some(image) = self.vm_place().vm_image()?
        {
            return Ok(image);
        }
        if let Otherwise::Other(own) = &self.otherwise {
            return Box::pin(own.ensure_vm(events, cancel)).await;
        }
        if let Some(check) = preflight::obstacle(self.preflight_vm_build()) {
            return Err(OsError::Preflight(check));
        }
        let span = events.step("", "packing the guest system for virtual machines");
        let place = self.vm_place();
        let build = self.build_vm(&place, &span, events, cancel);
        let built = self.once(&place, &span, cancel, || place.vm_image(), build).await;
        ended(span, built)
    }

    async fn build_vm(
        &self,
        place: &Place,
        span: &Span,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<VmImage, OsError> {
        let directory = place.directory();
        skep_store::file::create_private_dir(&directory)?;
        // The kernel is downloaded while the root file system is built.
        let layer = Box::pin(self.layer(self.kernel(), &[], Vec::new(), place, span, cancel));
        let (rootfs, path) =
            tokio::try_join!(Box::pin(self.ensure_current(events, cancel)), layer)?;
        kernel::remove_signatures(&path)?;
        let layer = Layer::read(&path)?;

        span.progress("writing the kernel and the initramfs");
        write_kernel(&layer, &directory.join(KERNEL), cancel).await?;
        let initramfs = initramfs::archive(&layer.busybox, INIT, None, &layer.modules(&MODULES)?);
        let file = directory.join(INITRAMFS);
        fs::write(&file, initramfs).map_err(OsError::io("write", &file))?;

        span.progress("writing the base disk");
        let partial = directory.join("partial.squashfs");
        pack(&rootfs.rootfs, &path, &partial, &SQUASHFS, cancel).await?;
        skep_store::file::remove(&path)?;
        finish(&partial, &directory.join(BASE))?;
        let record = Record::of(place, &rootfs, layer.release)?;
        record.write(place)?;
        Ok(record.image(place))
    }

    fn kernel(&self) -> Option<Kernel> {
        Kernel::for_virtual_machines(&self.source.release, &self.source.architecture)
    }

    fn vm_place(&self) -> Place {
        Place::new(&self.cache, &self.current_vm_digest())
    }
}

/// Writes the kernel, decompressed if possible.
async fn write_kernel(layer: &Layer, to: &Path, cancel: &CancellationToken) -> Result<(), OsError> {
    let Some(payload) = kernel::zstd_payload(&layer.kernel) else {
        return fs::write(to, &layer.kernel).map_err(OsError::io("write", to));
    };
    let program = Program::new(ZSTD.path()).args(["-q", "-d", "-f", "-o"]).arg(to).stdin(payload);
    run(ZSTD, program, cancel).await.map(drop)
}
