//! Builds the guest system once, even if several processes need it at the same time.

use std::{
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use fs_err as fs;
use skep_context::{deadline_after, poll_for};
use skep_model::{Check, Events, event::Span};
use skep_process::Program;
use skep_store::StoreError;
use tokio_util::sync::CancellationToken;

use crate::{
    Definition, Image, OsError, Source, SourceError,
    debootstrap::{Debootstrap, Run, Variant, quote_path},
    definition::{GuestFile, SETUP},
    image::Record,
    lock::{BUILD, POLL_INTERVAL, acquire_lock},
    paths::BuildPaths,
    prebuilt::Prebuilt,
    preflight::{self, CACHE_BYTES, Mode, SCRATCH_BYTES, User},
    progress,
};

/// Timeout for removing remains of a failed build.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(20);

/// What is done on a host that cannot build a definition itself.
#[derive(Debug, Clone, Default)]
pub(crate) enum Fallback {
    /// It can.
    #[default]
    Build,
    /// It builds that of its own release instead.
    Other(Box<Builder>),
    /// It builds none.
    Unsupported(Arc<SourceError>),
}

/// The digests of cached guest systems of an earlier release, which machines get instead of this program's.
#[derive(Debug, Clone, Default)]
pub(crate) struct EarlierDigests {
    pub(crate) rootfs: Option<String>,
    pub(crate) vm: Option<String>,
}

/// Builds guest systems and stores them in a cache.
#[derive(Debug, Clone)]
pub struct Builder {
    pub(crate) cache: PathBuf,
    pub(crate) source: Source,
    pub(crate) definition: Definition,
    pub(crate) digest: String,
    pub(crate) earlier: EarlierDigests,
    pub(crate) mmdebstrap: PathBuf,
    pub(crate) path: Vec<PathBuf>,
    pub(crate) prebuilt: Option<Arc<Prebuilt>>,
    pub(crate) otherwise: Fallback,
    pub(crate) scratch: PathBuf,
    pub(crate) host: PathBuf,
}

// The I/O error in `otherwise` is only read.
impl std::panic::UnwindSafe for Builder {}
impl std::panic::RefUnwindSafe for Builder {}

impl Builder {
    /// Creates a builder that stores its results in `cache` (see [`skep_store::Layout::os`]) and
    /// gets packages from `source`. It searches for mmdebstrap in the usual directories, and
    /// unpacks in `/var/tmp`.
    pub fn new(cache: impl Into<PathBuf>, source: Source) -> Self {
        let definition = Definition::new(source.release.clone(), source.architecture.clone());
        Self {
            cache: cache.into(),
            source,
            digest: definition.digest(),
            definition,
            earlier: EarlierDigests::default(),
            mmdebstrap: "mmdebstrap".into(),
            path: ["/usr/local/bin", "/usr/bin", "/bin"].map(PathBuf::from).to_vec(),
            prebuilt: None,
            otherwise: Fallback::Build,
            scratch: "/var/tmp".into(),
            host: "/".into(),
        }
    }

    pub(crate) fn debootstrap(&self) -> Debootstrap<'_> {
        let Self { mmdebstrap: program, source, cache, scratch, .. } = self;
        Debootstrap { program, source, cache, scratch }
    }

    /// Sets the path of mmdebstrap.
    #[must_use]
    pub fn with_mmdebstrap(mut self, program: impl Into<PathBuf>) -> Self {
        self.mmdebstrap = program.into();
        self
    }

    /// Sets the directory for unpacking. It needs about 700 MB, so it should not be in memory.
    #[must_use]
    pub fn with_scratch(mut self, directory: impl Into<PathBuf>) -> Self {
        self.scratch = directory.into();
        self
    }

    /// Sets the root directory for the host's settings (`proc/sys`, `etc/subuid`); by default `/`.
    #[must_use]
    pub fn with_host(mut self, root: impl Into<PathBuf>) -> Self {
        self.host = root.into();
        self
    }

    /// The digest of the definition: 64 hex digits.
    pub fn digest(&self) -> &str {
        self.earlier.rootfs.as_ref().unwrap_or(&self.digest)
    }

    /// The directory for results.
    pub fn cache(&self) -> &Path {
        &self.cache
    }

    /// The source of packages.
    pub fn source(&self) -> &Source {
        &self.source
    }

    /// The definition to build.
    pub fn definition(&self) -> &Definition {
        &self.definition
    }

    /// The image, if it has been built.
    ///
    /// # Errors
    /// [`OsError::Io`], [`OsError::Store`].
    pub fn cached(&self) -> Result<Option<Image>, OsError> {
        BuildPaths::new(&self.cache, self.digest()).image()
    }

    /// The host's prerequisites for [`Builder::ensure`], with the findings. Changes nothing.
    pub fn preflight(&self) -> Vec<Check> {
        match self.check_rootfs() {
            Some(check) => vec![check, preflight::check_free_space(&self.cache, CACHE_BYTES)],
            None => self.preflight_build(),
        }
    }

    /// The same for a build.
    pub(crate) fn preflight_build(&self) -> Vec<Check> {
        match &self.otherwise {
            Fallback::Build => {}
            Fallback::Other(own) => return own.preflight_build(),
            Fallback::Unsupported(error) => {
                let fix = skep_model::Hint::ImportGuestSystem;
                return vec![Check::fail("guest system", error.to_string(), fix)];
            }
        }
        let root = &self.host;
        vec![
            preflight::check_installed(&self.mmdebstrap, &self.path),
            preflight::check_permission(
                Mode::of_this_process(),
                root,
                &User::of_this_process(root),
            ),
            preflight::check_free_space(&self.scratch, SCRATCH_BYTES),
            preflight::check_free_space(&self.cache, CACHE_BYTES),
        ]
    }

    /// The image of this definition: from the cache, from another process's running build, from
    /// the release, or from a new build. A build takes about half a minute. A failed or cancelled
    /// build leaves nothing behind.
    pub async fn ensure(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<Image, OsError> {
        match self.cached()? {
            Some(image) => Ok(image),
            None => self.ensure_current(events, cancel).await,
        }
    }

    /// The same, never with the guest system of an earlier release.
    pub(crate) async fn ensure_current(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<Image, OsError> {
        let paths = self.paths();
        if let Some(image) = paths.image()? {
            return Ok(image);
        }
        if self.take_rootfs(events, cancel).await?
            && let Some(image) = paths.image()?
        {
            return Ok(image);
        }
        if let Fallback::Other(own) = &self.otherwise {
            return Box::pin(own.ensure(events, cancel)).await;
        }
        let with = self.definition.engine.map(|engine| format!(" with Docker {engine}"));
        let span =
            events.step("", format!("building the guest system{}", with.unwrap_or_default()));
        let build = self.build(&paths, &span, cancel);
        let built = self.build_once(&paths, &span, cancel, || paths.image(), build).await;
        end_step(span, built)
    }

    /// The existing content of `paths`, or the result of another process that held the lock, or
    /// else the result of `build`.
    pub(crate) async fn build_once<T>(
        &self,
        paths: &BuildPaths,
        span: &Span,
        cancel: &CancellationToken,
        there: impl Fn() -> Result<Option<T>, OsError>,
        build: impl Future<Output = Result<T, OsError>>,
    ) -> Result<T, OsError> {
        let _lock =
            acquire_lock(&paths.lock(), BUILD, span, cancel).await?.ok_or(OsError::Cancelled)?;
        match there() {
            Ok(Some(image)) => return Ok(image),
            Ok(None) | Err(OsError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
        // The record is missing, or a size is wrong: a build was killed, or a file truncated.
        self.sweep(paths).await?;
        let built = build.await;
        if built.is_err() {
            self.sweep(paths).await?;
        }
        built
    }

    /// Removes a build's remains. Recently killed processes may still be running, and without root
    /// they created files of subordinate users.
    pub(crate) async fn sweep(&self, paths: &BuildPaths) -> Result<(), OsError> {
        let uncancelled = CancellationToken::new();
        let polled = poll_for(
            "the removal of a build",
            &uncancelled,
            POLL_INTERVAL,
            deadline_after(CLEANUP_TIMEOUT),
            async || match paths.clear() {
                Err(error @ (OsError::Store(StoreError::Io { .. }) | OsError::Mounted { .. })) => {
                    self.remove_as_subordinate(paths).await;
                    Ok(ControlFlow::Continue(error))
                }
                ended => ended.map(ControlFlow::Break),
            },
        );
        polled.await?.met()
    }

    async fn remove_as_subordinate(&self, paths: &BuildPaths) {
        let Ok(scratch) = skep_read::text(paths.scratch_note(), skep_read::limit::RECORD) else {
            return;
        };
        if Mode::of_this_process() == Mode::Root {
            return;
        }
        let program = Program::new(&self.mmdebstrap)
            .args(["--unshare-helper", "find", &scratch, "-mindepth", "1", "-delete"])
            .directory("/")
            .deadline(CLEANUP_TIMEOUT);
        // Ignore errors: the next attempt to remove the directory reports them.
        let _ = program.run(&CancellationToken::new()).await;
    }

    async fn build(
        &self,
        paths: &BuildPaths,
        span: &Span,
        cancel: &CancellationToken,
    ) -> Result<Image, OsError> {
        if let Some(check) = preflight::first_failure(self.preflight_build()) {
            return Err(OsError::Preflight(check));
        }
        let directory = paths.directory();
        skep_store::file::create_private_dir(&directory)?;
        let partial = directory.join("partial.tar");
        let files = directory.join("files.tar");
        fs::write(&files, files_tar(self.definition.files()))
            .map_err(OsError::io("write", &files))?;

        let mut engine = None;
        let mut run = Run {
            variant: Variant::Minimal,
            packages: self.definition.packages(),
            dpkg: self.definition.dpkg_options(),
            hooks: vec![
                format!("tar-in {} /", quote_path(&files)),
                format!("chroot \"$1\" {SETUP}"),
            ],
            environment: Vec::new(),
            mirror: None,
            pins: None,
            result: Some(&partial),
        };
        Box::pin(self.select_engine_packages(&mut run, cancel)).await?;
        self.debootstrap()
            .run(paths, run, cancel, |line| {
                if let Some(text) = progress::parse_step(line) {
                    span.progress(text);
                }
                engine = engine.take().or_else(|| progress::engine_version(line));
            })
            .await?;

        skep_store::file::remove(&files)?;
        let size = fs::metadata(&partial).map_err(OsError::io("read", &partial))?.len();
        let rootfs = paths.rootfs();
        sync_and_rename(&partial, &rootfs)?;
        let release = self.source.release.to_string();
        paths.complete(&Record::new(size, release, self.source.architecture.clone(), engine))?;
        paths.image()?.ok_or_else(|| {
            OsError::io("read", rootfs)(std::io::Error::other(
                "it disappeared right after the build",
            ))
        })
    }

    fn paths(&self) -> BuildPaths {
        BuildPaths::new(&self.cache, &self.digest)
    }
}

/// Ends the build's step. A cancelled build is reported as abandoned, not as failed.
pub(crate) fn end_step<T>(span: Span, built: Result<T, OsError>) -> Result<T, OsError> {
    match built {
        Err(OsError::Cancelled) => Err(OsError::Cancelled),
        other => span.end_with(other),
    }
}

/// skep's own files as a tar archive, which is unpacked after the packages.
pub(crate) fn files_tar(files: &[GuestFile]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for file in files {
        let path = file.path.trim_start_matches('/');
        let regular = tar::EntryType::Regular;
        crate::seed::append_entry(&mut tar, path, regular, file.mode, file.content.as_bytes(), 0);
    }
    crate::seed::finish_archive(tar)
}

/// Syncs a file to disk, then moves it to its final path.
pub(crate) fn sync_and_rename(partial: &Path, path: &Path) -> Result<(), OsError> {
    skep_read::open(partial)
        .and_then(|file| file.sync_all())
        .and_then(|()| fs::rename(partial, path))
        .map_err(OsError::io("write", path))
}
