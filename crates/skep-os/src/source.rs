//! The host's source of packages: release, mirrors and keyring.
//!
//! Mirrors come only from the host's apt configuration, so a host behind a company mirror uses
//! that. Other archives (vendors' repositories, PPAs) are ignored.

mod apt;
mod os_release;

use std::{
    fmt, io,
    path::{Path, PathBuf},
};

use fs_err as fs;
use skep_process::platform;

use self::{apt::Repository, os_release::OsRelease};

/// The Debian release for guests on every Debian host: the first one with Engine 26 and a separate
/// package for its client.
pub(crate) const DEBIAN_SUITE: &str = "trixie";

/// The engine of that release. A stable release keeps its version.
pub(crate) const DEBIAN_ENGINE: &str = "26.1.5";

/// The releases before and after it, whose engines run on it.
const OTHER_DEBIAN_SUITES: [&str; 2] = ["bookworm", "sid"];

/// A distribution with its own archives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Distribution {
    Debian,
    Ubuntu,
}

impl Distribution {
    /// The archive's keyring from its package, under its old and new name.
    fn keyrings(self) -> [&'static str; 2] {
        match self {
            Self::Debian => [
                "/usr/share/keyrings/debian-archive-keyring.gpg",
                "/usr/share/keyrings/debian-archive-keyring.pgp",
            ],
            Self::Ubuntu => [
                "/usr/share/keyrings/ubuntu-archive-keyring.gpg",
                "/usr/share/keyrings/ubuntu-archive-keyring.pgp",
            ],
        }
    }

    pub(crate) fn keyring_package(self) -> &'static str {
        match self {
            Self::Debian => "debian-archive-keyring",
            Self::Ubuntu => "ubuntu-keyring",
        }
    }

    fn components(self) -> &'static str {
        match self {
            Self::Debian => "main",
            // docker.io and runit are in universe.
            Self::Ubuntu => "main universe",
        }
    }
}

impl fmt::Display for Distribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Debian => "Debian",
            Self::Ubuntu => "Ubuntu",
        })
    }
}

/// One release of a distribution; shown as `Debian trixie`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    pub distribution: Distribution,
    /// The code name, which is also the suite's name in the archive.
    pub suite: String,
}

impl Release {
    /// A release as it is shown: `Debian trixie`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (name, suite) = text.split_once(' ')?;
        let known = [Distribution::Debian, Distribution::Ubuntu];
        let distribution = known.into_iter().find(|known| known.to_string() == name)?;
        Some(Self { distribution, suite: suite.to_owned() })
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.distribution, self.suite)
    }
}

/// Why the host's configuration has no usable source of packages.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SourceError {
    /// The host is neither Debian nor Ubuntu.
    #[error(
        "the guest system is built from the packages of a Debian or Ubuntu host; this host is \
         {found}: build it on one of those, or in a container of one"
    )]
    NotSupported { found: String },
    /// The processor architecture is not supported.
    #[error("the processor architecture `{0}` is not supported")]
    Architecture(String),
    /// apt's configuration does not contain the distribution's own archive.
    #[error(
        "apt on this host has no source for {release}: add one to /etc/apt/sources.list, as in \
         `deb http://MIRROR/{} {} main`", .release.distribution.to_string().to_lowercase(), .release.suite
    )]
    NoSource { release: Release },
    /// The archive's keyring is missing.
    #[error("the archive's keyring {} is missing: install it with `apt-get install {package}`", .path.display())]
    KeyringMissing { path: PathBuf, package: &'static str },
    #[error("cannot read {}", .path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

/// An archive of packages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mirror {
    /// The URL, without a final slash.
    pub uri: String,
    /// The suite: `trixie`, `trixie-security`.
    pub suite: String,
    /// The components, separated by spaces.
    pub components: &'static str,
    pub keyring: PathBuf,
}

impl Mirror {
    /// The line for apt's configuration.
    pub fn line(&self) -> String {
        let Self { uri, suite, components, keyring } = self;
        format!("deb [signed-by={}] {uri} {suite} {components}", keyring.display())
    }
}

/// The source of a guest's packages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    pub release: Release,
    /// The guest's architecture with Debian's name; the same as the host's.
    pub architecture: String,
    /// The archives. The first one is the release itself.
    pub mirrors: Vec<Mirror>,
}

impl Source {
    /// Reads `etc/os-release` and apt's configuration below `root` (`/` except in tests).
    pub fn detect(root: &Path) -> Result<Self, SourceError> {
        let host = host_release(root)?;
        let architecture = host_architecture()?;
        let repositories = read_repositories(root)?;
        let mut source = choose_source(&host, &architecture, &repositories)
            .ok_or_else(|| SourceError::NoSource { release: host.clone() })?;
        let default = default_keyring(root, host.distribution);
        for mirror in &mut source.mirrors {
            if mirror.keyring.as_os_str().is_empty() {
                mirror.keyring.clone_from(&default);
            }
            if !under_root(root, &mirror.keyring).exists() {
                return Err(SourceError::KeyringMissing {
                    path: mirror.keyring.clone(),
                    package: host.distribution.keyring_package(),
                });
            }
        }
        Ok(source)
    }

    /// Returns the archives that may have engines for the guest: its own, Debian's other suites, and Docker's repository
    /// if the host below `root` has it with a keyring file.
    pub(crate) fn list_engine_mirrors(&self, root: &Path) -> Result<Vec<Mirror>, SourceError> {
        let (mut mirrors, distribution) = (self.mirrors.clone(), self.release.distribution);
        if let (Distribution::Debian, Some(main)) = (distribution, self.mirrors.first()) {
            mirrors.extend(
                OTHER_DEBIAN_SUITES.map(|suite| Mirror { suite: suite.into(), ..main.clone() }),
            );
        }
        let path = format!("/linux/{}", distribution.to_string().to_lowercase());
        for Repository { uri, suite, components, keyring, .. } in read_repositories(root)? {
            let is_dockers = uri.ends_with(&path) && components.iter().any(|one| one == "stable");
            let Some(keyring) = keyring.filter(|_| is_dockers) else { continue };
            let configured = Mirror { uri, suite, components: "stable", keyring };
            mirrors.extend([
                Mirror { suite: self.release.suite.clone(), ..configured.clone() },
                configured,
            ]);
        }
        mirrors.dedup();
        Ok(mirrors)
    }
}

fn under_root(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

fn default_keyring(root: &Path, distribution: Distribution) -> PathBuf {
    let names = distribution.keyrings().map(PathBuf::from);
    let found = names.iter().find(|path| under_root(root, path).exists());
    found.unwrap_or(&names[0]).clone()
}

fn host_release(root: &Path) -> Result<Release, SourceError> {
    if !platform::IS_LINUX {
        return Err(SourceError::NotSupported { found: platform::NAME.to_owned() });
    }
    let text = read_if_present(&root.join("etc/os-release"))?
        .or(read_if_present(&root.join("usr/lib/os-release"))?);
    let host = text.as_deref().map(OsRelease::parse).unwrap_or_default();
    host.release().ok_or_else(|| SourceError::NotSupported { found: host.name() })
}

/// This host's processor architecture, in Debian's words.
pub(crate) fn host_architecture() -> Result<String, SourceError> {
    let name = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "arm" => "armhf",
        "riscv64" => "riscv64",
        "s390x" => "s390x",
        "powerpc64" => "ppc64el",
        other => return Err(SourceError::Architecture(other.into())),
    };
    Ok(name.into())
}

/// All repositories in apt's configuration, in apt's order.
fn read_repositories(root: &Path) -> Result<Vec<Repository>, SourceError> {
    let apt = root.join("etc/apt");
    let mut found = read_if_present(&apt.join("sources.list"))?
        .map_or_else(Vec::new, |text| apt::parse_list(&text));
    let directory = apt.join("sources.list.d");
    let mut paths: Vec<PathBuf> = match fs::read_dir(&directory) {
        Ok(entries) => entries.filter_map(|entry| entry.ok().map(|entry| entry.path())).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(source) => return Err(SourceError::Io { path: directory, source }),
    };
    paths.sort();
    for path in paths {
        let parse = match path.extension().and_then(|extension| extension.to_str()) {
            Some("list") => apt::parse_list,
            Some("sources") => apt::parse_sources,
            _ => continue,
        };
        found.extend(read_if_present(&path)?.map_or_else(Vec::new, |text| parse(&text)));
    }
    for repository in &mut found {
        resolve_mirror_list(root, repository)?;
    }
    Ok(found)
}

/// Cloud images refer to a file with a list of mirrors, which the guest does not have. Use the
/// first mirror in it.
fn resolve_mirror_list(root: &Path, repository: &mut Repository) -> Result<(), SourceError> {
    let Some(path) = repository.uri.strip_prefix("mirror+file:") else { return Ok(()) };
    let path = Path::new("/").join(path.trim_start_matches('/'));
    let text = read_if_present(&under_root(root, &path))?.unwrap_or_default();
    let mut addresses = text.lines().filter_map(|line| line.split_whitespace().next());
    if let Some(address) = addresses.find(|word| !word.starts_with('#')) {
        repository.uri = address.trim_end_matches('/').to_owned();
    }
    Ok(())
}

/// A file's text, or `None` if it does not exist.
fn read_if_present(path: &Path) -> Result<Option<String>, SourceError> {
    match skep_read::bytes(path, skep_read::limit::SYSTEM) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(SourceError::Io { path: path.to_owned(), source }),
    }
}

/// Selects the archives for the guest; `None` if none is the distribution's own.
fn choose_source(
    host: &Release,
    architecture: &str,
    repositories: &[Repository],
) -> Option<Source> {
    let own = |suites: &[String]| {
        let candidates = repositories.iter().filter(|repository| {
            suites.contains(&repository.suite)
                && repository.components.iter().any(|component| component == "main")
                && repository.serves(architecture)
                && host.distribution.is_own(repository)
        });
        candidates.max_by_key(|repository| {
            // Use the first match, as apt does.
            (
                host.distribution.likelihood(repository),
                std::cmp::Reverse(index_of(repositories, repository)),
            )
        })
    };
    let suite = match host.distribution {
        Distribution::Debian => DEBIAN_SUITE.to_owned(),
        Distribution::Ubuntu => host.suite.clone(),
    };
    let mirror = |repository: &Repository, suite: String| Mirror {
        uri: repository.uri.clone(),
        suite,
        components: host.distribution.components(),
        keyring: repository.keyring.clone().unwrap_or_default(),
    };
    let main = own(&main_suites(host))?;
    let mut mirrors = vec![mirror(main, suite.clone())];
    for pocket in host.distribution.pockets() {
        let of_host = [format!("{}-{pocket}", host.suite), format!("{}/{pocket}", host.suite)];
        let of_class = main_suites(host).into_iter().map(|suite| format!("{suite}-{pocket}"));
        if let Some(found) = own(&of_host.into_iter().chain(of_class).collect::<Vec<_>>()) {
            mirrors.push(mirror(found, format!("{suite}-{pocket}")));
        }
    }
    Some(Source {
        release: Release { distribution: host.distribution, suite },
        architecture: architecture.to_owned(),
        mirrors,
    })
}

fn index_of(repositories: &[Repository], one: &Repository) -> usize {
    repositories.iter().position(|other| std::ptr::eq(other, one)).unwrap_or(usize::MAX)
}

/// Names of the host's release in apt's configuration.
fn main_suites(host: &Release) -> Vec<String> {
    let mut suites = vec![host.suite.clone()];
    if host.distribution == Distribution::Debian {
        let classes =
            ["stable", "testing", "unstable", "oldstable", "oldoldstable", "sid", DEBIAN_SUITE];
        suites.extend(classes.map(String::from));
    }
    suites
}

impl Distribution {
    /// The suites with updates for the release.
    fn pockets(self) -> &'static [&'static str] {
        match self {
            Self::Debian => &["security"],
            Self::Ubuntu => &["updates", "security"],
        }
    }

    /// Whether a repository can be the distribution's own archive, according to its keyring.
    fn is_own(self, repository: &Repository) -> bool {
        let fetched =
            ["http://", "https://"].iter().any(|scheme| repository.uri.starts_with(scheme));
        let personal = repository.uri.contains("://ppa.launchpad");
        let keyring = repository.keyring.as_ref().map(|path| path.to_string_lossy().into_owned());
        let own_keyring = keyring.is_none_or(|path| {
            path.contains(&format!("{}-archive", self.to_string().to_lowercase()))
        });
        fetched && !personal && own_keyring && !repository.inline_key
    }

    /// Ranks a repository by its similarity to the distribution's own archive.
    fn likelihood(self, repository: &Repository) -> u8 {
        let name = self.to_string().to_lowercase();
        let last = repository.uri.rsplit('/').next().unwrap_or_default();
        u8::from(repository.keyring.is_some()) * 4
            + u8::from(
                last == name
                    || last == format!("{name}-ports")
                    || last == format!("{name}-security"),
            ) * 2
            + u8::from(repository.components.iter().any(|component| component == "universe"))
    }
}

#[cfg(test)]
mod tests;
