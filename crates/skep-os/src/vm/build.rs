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
    builder::{Fallback, end_step, sync_and_rename},
    definition,
    kernel::{self, GATHER, Kernel, Layer},
    pack::{INIT, PACK, discard_if_damaged, pack_squashfs, run_tool},
    paths::BuildPaths,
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
        definition::digest_parts([&kind, &*packages, &texts, &SQUASHFS, &MODULES].concat())
    }

    /// The existing files for virtual machines.
    ///
    /// # Errors
    /// [`OsError::Damaged`] if a file has changed since the build; [`OsError::Io`],
    /// [`OsError::Store`].
    pub fn cached_vm(&self) -> Result<Option<VmImage>, OsError> {
        BuildPaths::new(&self.cache, &self.vm_digest()).vm_image()
    }

    /// The host's prerequisites for [`Builder::ensure_vm`], with the findings. Changes nothing.
    pub fn preflight_vm(&self) -> Vec<Check> {
        match self.check_vm() {
            // Each machine's disk is formatted here.
            Some(check) => {
                vec![check, MKE2FS.installed(), preflight::check_free_space(&self.cache, BYTES)]
            }
            None => self.preflight_vm_build(),
        }
    }

    fn preflight_vm_build(&self) -> Vec<Check> {
        let tools = [DEPMOD, MKE2FS, SQFSTAR, XZ, ZSTD].map(Tool::installed);
        let room = preflight::check_free_space(&self.cache, BYTES);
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
        if let Some(image) = discard_if_damaged(self.cached_vm(), events)? {
            return Ok(image);
        }
        if self.take_vm(events, cancel).await?
            && let Some(image) = self.vm_paths().vm_image()?
        {
            return Ok(image);
        }
        if let Fallback::Other(own) = &self.otherwise {
            return Box::pin(own.ensure_vm(events, cancel)).await;
        }
        if let Some(check) = preflight::first_failure(self.preflight_vm_build()) {
            return Err(OsError::Preflight(check));
        }
        let span = events.step("", "packing the guest system for virtual machines");
        let paths = self.vm_paths();
        let build = self.build_vm(&paths, &span, events, cancel);
        let built = self.build_once(&paths, &span, cancel, || paths.vm_image(), build).await;
        end_step(span, built)
    }

    async fn build_vm(
        &self,
        paths: &BuildPaths,
        span: &Span,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<VmImage, OsError> {
        let directory = paths.directory();
        skep_store::file::create_private_dir(&directory)?;
        // The kernel is downloaded while the root file system is built.
        let layer = Box::pin(self.layer(self.kernel(), &[], Vec::new(), paths, span, cancel));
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
        pack_squashfs(&rootfs.rootfs, &path, &partial, &SQUASHFS, cancel).await?;
        skep_store::file::remove(&path)?;
        sync_and_rename(&partial, &directory.join(BASE))?;
        let record = Record::of(paths, &rootfs, layer.release)?;
        record.write(paths)?;
        Ok(record.image(paths))
    }

    fn kernel(&self) -> Option<Kernel> {
        Kernel::for_virtual_machines(&self.source.release, &self.source.architecture)
    }

    fn vm_paths(&self) -> BuildPaths {
        BuildPaths::new(&self.cache, &self.current_vm_digest())
    }
}

/// Writes the kernel, decompressed if possible.
async fn write_kernel(layer: &Layer, to: &Path, cancel: &CancellationToken) -> Result<(), OsError> {
    let Some(payload) = kernel::zstd_payload(&layer.kernel) else {
        return fs::write(to, &layer.kernel).map_err(OsError::io("write", to));
    };
    let program = Program::new(ZSTD.path()).args(["-q", "-d", "-f", "-o"]).arg(to).stdin(payload);
    run_tool(ZSTD, program, cancel).await.map(drop)
}
