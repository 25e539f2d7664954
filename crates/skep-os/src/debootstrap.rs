//! Runs mmdebstrap to build from packages.

use std::{
    collections::BTreeSet,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use fs_err as fs;
use skep_process::{ProcessError, Program};
use tokio_util::sync::CancellationToken;

use crate::{
    OsError, Source, apt_options::AptOptions, diagnosis::Diagnosis, paths::BuildPaths,
    preflight::Mode, scratch,
};

/// Timeout of a run. Long enough for slow mirrors.
const RUN_TIMEOUT: Duration = Duration::from_secs(45 * 60);

/// The time that new files get: with a constant one, the same packages give the same bytes. It is the day of Debian
/// trixie's release, in seconds since 1970. See <https://reproducible-builds.org/specs/source-date-epoch/>.
pub(crate) const EPOCH: (&str, &str) = ("SOURCE_DATE_EPOCH", "1754697600");

/// The extent of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variant {
    /// A root file system with these packages installed.
    Minimal,
    /// The packages and their dependencies, only extracted.
    Extract,
}

impl Variant {
    fn name(self) -> &'static str {
        match self {
            Self::Minimal => "minbase",
            Self::Extract => "extract",
        }
    }

    /// The last hook that runs for extracted packages. The customize hooks only run after an
    /// installation.
    fn last_hook(self) -> &'static str {
        match self {
            Self::Minimal => "customize-hook",
            Self::Extract => "extract-hook",
        }
    }
}

#[derive(Debug)]
pub(crate) struct Run<'a> {
    pub(crate) variant: Variant,
    pub(crate) packages: Vec<&'static str>,
    /// dpkg options.
    pub(crate) dpkg: Vec<String>,
    /// mmdebstrap's hooks after the installation.
    pub(crate) hooks: Vec<String>,
    pub(crate) environment: Vec<(&'static str, String)>,
    /// An archive besides those of the source.
    pub(crate) mirror: Option<crate::source::Mirror>,
    /// apt_preferences(5), which stay in the guest.
    pub(crate) pins: Option<String>,
    /// The tar to create; `None` if the hooks extract the result.
    pub(crate) result: Option<&'a Path>,
}

/// A prepared run of mmdebstrap.
#[derive(Debug)]
pub(crate) struct Debootstrap<'a> {
    pub(crate) program: &'a Path,
    pub(crate) source: &'a Source,
    pub(crate) cache: &'a Path,
    /// Parent of the temporary directories.
    pub(crate) scratch: &'a Path,
}

impl Debootstrap<'_> {
    /// Runs mmdebstrap in a temporary directory, which is recorded in `paths` and removed
    /// afterwards. `line` receives the output.
    ///
    /// # Errors
    /// [`OsError`], derived from the messages of mmdebstrap, apt and dpkg.
    pub(crate) async fn run(
        &self,
        paths: &BuildPaths,
        run: Run<'_>,
        cancel: &CancellationToken,
        mut line: impl FnMut(&str),
    ) -> Result<(), OsError> {
        let scratch = self.create_scratch(paths)?;
        let apt = apt_options(cancel).await?;
        let isolation = isolation_prefix(cancel).await?;
        let mut diagnosis = Diagnosis::default();
        let ran = self
            .command(&isolation, &scratch, &run, &apt)
            .run_with(cancel, |text| {
                diagnosis.note(text);
                line(text);
            })
            .await;
        ran.map_err(|error| diagnosis.explain(error, self.source, self.cache, self.scratch))?;
        scratch::remove(&scratch)?;
        Ok(skep_store::file::remove(&paths.scratch_note())?)
    }

    fn command(
        &self,
        isolation: &[&str],
        scratch: &Path,
        run: &Run<'_>,
        apt: &AptOptions,
    ) -> Program {
        let mirrors = self.source.mirrors.iter().chain(&run.mirror);
        let keyrings: BTreeSet<_> =
            mirrors.clone().map(|mirror| mirror.keyring.as_path()).collect();
        let pin = |pins: &String| {
            format!(
                "--setup-hook=echo {} >\"$1\"/etc/apt/preferences.d/skep",
                quote_path(Path::new(pins))
            )
        };
        let mmdebstrap = match isolation.split_first() {
            Some((first, rest)) => Program::new(first).args(rest).arg(self.program),
            None => Program::new(self.program),
        };
        let (format, result) = match run.result {
            Some(path) => ("tar", path),
            None => ("null", Path::new("-")),
        };
        let program = mmdebstrap
            .arg(format!("--mode={}", Mode::of_this_process().name()))
            .arg(format!("--variant={}", run.variant.name()))
            .arg(format!("--format={format}"))
            .arg("--verbose")
            .arg(format!("--architectures={}", self.source.architecture))
            .arg(format!("--include={}", run.packages.join(",")))
            .args(apt.options.iter().map(|option| format!("--aptopt={option}")))
            .args(run.dpkg.iter().map(|option| format!("--dpkgopt={option}")))
            .args(run.hooks.iter().map(|hook| format!("--{}={hook}", run.variant.last_hook())))
            .args(run.pins.iter().map(pin))
            .args(
                keyrings.into_iter().filter(|_| run.variant == Variant::Minimal).map(copy_keyring),
            )
            .arg(&self.source.release.suite)
            .arg(result)
            .args(mirrors.map(crate::source::Mirror::line))
            .env("TMPDIR", scratch)
            .env("LC_ALL", "C.UTF-8")
            .env(EPOCH.0, EPOCH.1)
            .directory("/")
            .deadline(RUN_TIMEOUT);
        let program =
            run.environment.iter().fold(program, |program, (name, value)| program.env(name, value));
        apt.proxies
            .iter()
            .fold(program, |program, (name, value)| program.env(name, value).secret(value))
    }

    /// Creates a directory for unpacking. It is recorded in the cache first, so that the remains of
    /// a killed build are found. Without root, subordinate users must be able to create files in
    /// it.
    fn create_scratch(&self, paths: &BuildPaths) -> Result<PathBuf, OsError> {
        let mode = match Mode::of_this_process() {
            Mode::Root => 0o700,
            Mode::Unshare => 0o1777,
        };
        let name = format!("skep-os-{}-{}", &paths.digest()[..12], std::process::id());
        let scratch = self.scratch.join(name);
        let note = paths.scratch_note();
        skep_store::write_private(&note, scratch.to_string_lossy().as_bytes())?;
        fs::create_dir(&scratch).map_err(OsError::io("create", &scratch))?;
        fs::set_permissions(&scratch, std::fs::Permissions::from_mode(mode))
            .map_err(OsError::io("create", &scratch))?;
        Ok(scratch)
    }
}

/// Returns the hook that gives the guest a keyring of this host, unless a package has installed it. The guest's sources
/// name it by the same path.
fn copy_keyring(path: &Path) -> String {
    let path = quote_path(path);
    format!(r#"--customize-hook=chroot "$1" test -e {path} || install -D -m 644 {path} "$1"{path}"#)
}

/// The command prefix that runs a build as root in its own mount and process namespaces, so that
/// its mounts and processes always end with it. Empty if root cannot create them (in a container);
/// then mmdebstrap cannot mount either and works without mounts.
async fn isolation_prefix(cancel: &CancellationToken) -> Result<Vec<&'static str>, OsError> {
    const UNSHARE: [&str; 8] = [
        "unshare",
        "--mount",
        "--propagation",
        "private",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
    ];
    if Mode::of_this_process() == Mode::Unshare {
        // mmdebstrap creates its own namespaces.
        return Ok(Vec::new());
    }
    match Program::new(UNSHARE[0]).args(&UNSHARE[1..]).arg("true").run(cancel).await {
        Ok(_) => Ok(UNSHARE.to_vec()),
        Err(ProcessError::Cancelled { .. }) => Err(OsError::Cancelled),
        Err(_) => Ok(Vec::new()),
    }
}

/// The host's apt options. Errors are ignored, because the defaults may work.
pub(crate) async fn apt_options(cancel: &CancellationToken) -> Result<AptOptions, OsError> {
    match Program::new("apt-config").args(["dump", "Acquire"]).run(cancel).await {
        Ok(output) => Ok(AptOptions::parse(&output.text())),
        Err(ProcessError::Cancelled { .. }) => Err(OsError::Cancelled),
        Err(_) => Ok(AptOptions::default()),
    }
}

/// Quotes a path for a hook, which a shell parses.
pub(crate) fn quote_path(path: &Path) -> String {
    format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"))
}
