//! Common parts of packing for virtual machines and as an ISO: a layer with the kernel, and a
//! squashfs with the root file system and this layer.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use skep_model::{Check, Events, Reason, event::Span};
use skep_process::{Output, ProcessError, Program};
use tokio_util::sync::CancellationToken;

use crate::{
    Builder, Image, OsError,
    debootstrap::{EPOCH, Run, Variant, quote_path},
    kernel::{self, GATHER, GATHERED, Kernel},
    paths::BuildPaths,
    preflight::{self, SQFSTAR, Tool},
    progress,
};

/// The initramfs's init program.
pub(crate) const INIT: &str = include_str!("../guest/vm/init");

/// Concatenates two tars, the first without its end marker: `$1` bytes of `$2`, then `$3`. The
/// other arguments are sqfstar's.
pub(crate) const PACK: &str = "head=$1 first=$2 second=$3; shift 3
{ head -c \"$head\" \"$first\" && cat \"$second\"; } | \"$@\" boot";

/// Timeout for packing.
const PACK_TIMEOUT: Duration = Duration::from_secs(15 * 60);

impl Builder {
    /// Returns the root file system, and builds it if needed. Runs `checks` first.
    pub(crate) async fn rootfs_to_pack(
        &self,
        checks: Vec<Check>,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<Image, OsError> {
        match preflight::first_failure(checks) {
            Some(check) => Err(OsError::Preflight(check)),
            None => self.ensure_current(events, cancel).await,
        }
    }

    /// Creates the layer, a tar in `paths`: the kernel, its modules and the packages `more`. `hooks` run between
    /// gathering and downloading it.
    pub(crate) async fn layer(
        &self,
        kernel: Option<Kernel>,
        more: &[&'static str],
        hooks: Vec<String>,
        paths: &BuildPaths,
        span: &Span,
        cancel: &CancellationToken,
    ) -> Result<PathBuf, OsError> {
        let kernel = kernel.ok_or_else(|| OsError::NoKernel {
            release: self.source.release.to_string(),
            architecture: self.source.architecture.clone(),
        })?;
        let path = paths.directory().join("layer.tar");
        let download = format!("download {GATHERED} {}", quote_path(&path));
        let run = Run {
            variant: Variant::Extract,
            packages: [&kernel.packages(), more].concat(),
            dpkg: Vec::new(),
            mirror: None,
            pins: None,
            hooks: [vec![GATHER.to_owned()], hooks, vec![download]].concat(),
            environment: vec![("MODULES", kernel.modules())],
            result: None,
        };
        let show = |line: &str| {
            progress::parse_step(line).into_iter().for_each(|text| span.progress(text));
        };
        self.debootstrap().run(paths, run, cancel, show).await?;
        Ok(path)
    }
}

/// The previous result, if complete. A damaged one is reported and recreated.
pub(crate) fn discard_if_damaged<T>(
    packed: Result<Option<T>, OsError>,
    events: &Events,
) -> Result<Option<T>, OsError> {
    packed.or_else(|error| match error {
        OsError::Damaged { .. } => {
            events.warn("", Reason::of(&error));
            Ok(None)
        }
        error => Err(error),
    })
}

/// Packs the root file system and a layer into a squashfs, with `options` for sqfstar.
pub(crate) async fn pack_squashfs(
    rootfs: &Path,
    layer: &Path,
    to: &Path,
    options: &[&str],
    cancel: &CancellationToken,
) -> Result<(), OsError> {
    let head = kernel::content_length(rootfs)?;
    let program = Program::new("sh")
        .args(["-c", PACK, "sh", &head.to_string()])
        .args([rootfs, layer])
        .arg(SQFSTAR.path())
        .args(options)
        .arg(to)
        .env(EPOCH.0, EPOCH.1)
        .deadline(PACK_TIMEOUT);
    run_tool(SQFSTAR, program, cancel).await.map(drop)
}

/// Runs a packing program; errors name its package.
pub(crate) async fn run_tool(
    tool: Tool,
    program: Program,
    cancel: &CancellationToken,
) -> Result<Output, OsError> {
    match program.run(cancel).await {
        Ok(output) => Ok(output),
        Err(ProcessError::Cancelled { .. }) => Err(OsError::Cancelled),
        Err(source) => Err(OsError::Program { package: tool.package, source }),
    }
}
