//! What skep takes from its user's environment: variables, directories, the clock, and the engines that the docker CLI
//! is configured for. No other library reads them.
//!
//! ```no_run
//! # async fn release() -> Result<(), skep_environment::ConnectError> {
//! let address = skep_environment::variable("DOCKER_HOST").unwrap_or_default();
//! let engine = skep_environment::connect(&address).await?;
//! println!("Docker {}", engine.release());
//! # Ok(())
//! # }
//! ```
//!
//! Empty variables count as unset, as for the docker CLI. The feature `selection` is for the command `skep`: it chooses
//! the cluster and the file of a command.
//!
//! **Never here:** changes of variables or of the user's configuration.
//!
//! **Start reading** at [`connect()`].

mod connect;
#[cfg(feature = "selection")]
#[doc(hidden)]
pub mod downloads;
#[cfg(feature = "selection")]
#[doc(hidden)]
pub mod selection;

use std::{collections::BTreeMap, env, ffi::OsString, path::PathBuf, time::SystemTime};
#[cfg(feature = "ssh")]
use std::{os::unix::fs::MetadataExt as _, path::Path};

#[cfg(feature = "store")]
use skep_cluster::{Home, HostEngine, Settings, connect::environment::CONTEXT_PREFIX};
#[cfg(feature = "store")]
use skep_engine::{Endpoint, docker_context};

pub use crate::connect::{ConnectError, connect};

/// Maximum length of a directory's path, so that `skep/` and a socket's name still fit into a
/// socket path.
#[cfg(feature = "ssh")]
const RUNTIME_PATH: usize = 58;

/// A variable's value.
#[expect(clippy::disallowed_methods, reason = "this crate reads the environment for the others")]
pub fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// All variables with UTF-8 values, for Compose files.
pub fn variables() -> BTreeMap<String, String> {
    let text = |text: OsString| text.into_string().ok();
    env::vars_os().filter_map(|(name, value)| Some((text(name)?, text(value)?))).collect()
}

/// The value of a variable that contains a path, which need not be UTF-8.
#[expect(clippy::disallowed_methods, reason = "this crate reads the environment for the others")]
pub fn path(name: &str) -> Option<PathBuf> {
    env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// A path in the user's home directory.
pub fn in_home(path: &str) -> Option<PathBuf> {
    Some(self::path("HOME")?.join(path))
}

/// The docker CLI's configuration directory.
pub fn docker_config() -> Option<PathBuf> {
    path("DOCKER_CONFIG").or_else(|| in_home(".docker"))
}

/// The docker CLI's certificate directory for an engine at a TCP address, if TLS is enabled.
pub fn docker_certificates() -> Option<PathBuf> {
    variable("DOCKER_TLS_VERIFY")?;
    path("DOCKER_CERT_PATH").or_else(docker_config)
}

/// A directory for sockets, with a short path. It may not exist yet.
#[cfg(feature = "ssh")]
pub fn runtime_dir() -> PathBuf {
    let user = rustix::process::getuid().as_raw();
    let temporary = env::temp_dir().join(format!("skep-{user}"));
    path("XDG_RUNTIME_DIR")
        .filter(|directory| is_runtime_directory(directory))
        .map(|directory| directory.join("skep"))
        .or_else(|| Some(temporary).filter(|directory| is_short(directory)))
        .unwrap_or_else(|| format!("/tmp/skep-{user}").into())
}

/// Whether `$XDG_RUNTIME_DIR` is usable. After `su` and in jobs it may belong to another user, or
/// not exist.
#[cfg(feature = "ssh")]
fn is_runtime_directory(directory: &Path) -> bool {
    let own = |found: std::fs::Metadata| {
        found.is_dir() && found.uid() == rustix::process::geteuid().as_raw()
    };
    directory.is_absolute() && is_short(directory) && directory.metadata().is_ok_and(own)
}

/// Whether a directory's path is short enough for sockets in it.
#[cfg(feature = "ssh")]
fn is_short(directory: &Path) -> bool {
    directory.as_os_str().len() <= RUNTIME_PATH
}

/// The directory of the user's store: `skep` in `$XDG_DATA_HOME`, else in `~/.local/share`. The command `skep` and
/// `Skep::open` use `$SKEP_HOME` instead, if it is set.
#[cfg(feature = "store")]
pub fn store_dir() -> Option<PathBuf> {
    // The XDG Base Directory Specification requires ignoring relative paths.
    let data = path("XDG_DATA_HOME").filter(|path| path.is_absolute());
    Some(data.or_else(|| in_home(".local/share"))?.join("skep"))
}

/// The settings of the store at `root`. `program` names this process to others that wait for a lock.
#[cfg(feature = "store")]
pub fn settings(root: PathBuf, program: &str) -> Settings {
    let endpoint = Endpoint::resolve(find_engine().0.as_deref());
    Settings {
        root,
        runtime: runtime_dir(),
        host_root: PathBuf::from("/"),
        docker_socket: endpoint.and_then(|endpoint| endpoint.local_socket().map(PathBuf::from)),
        now: now(),
        holder: format!("process {}, {program}", std::process::id()),
    }
}

/// Opens a store, with the certificates and proxies of the docker CLI.
///
/// # Errors
/// As [`Home::open`].
#[cfg(feature = "store")]
pub fn open_home(settings: Settings) -> Result<Home, skep_store::StoreError> {
    let engine = HostEngine::new(settings.docker_socket.clone());
    let engine = engine.with_certificates(find_engine().1).with_proxies(find_proxies());
    let mut home = Home::open(settings)?.with_engine(engine).with_user(describe_user());
    home.node_programs.extend(path("SKEP_NODE_PROGRAM").iter().flat_map(env::split_paths));
    Ok(home)
}

/// Returns `ann@laptop`.
#[cfg(feature = "store")]
fn describe_user() -> String {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    match variable("USER").or_else(|| variable("LOGNAME")) {
        Some(user) => format!("{user}@{host}"),
        None => host,
    }
}

/// The engine that the docker CLI uses, for callers without a store.
#[cfg(feature = "store")]
pub fn host_engine() -> HostEngine {
    HostEngine::new(settings(PathBuf::new(), "").docker_socket).with_certificates(find_engine().1)
}

/// The proxies that the docker CLI gives to containers; else those of the variables.
#[cfg(feature = "store")]
fn find_proxies() -> BTreeMap<String, String> {
    let configured = docker_config().map(|directory| docker_context::read_proxies(&directory));
    configured.filter(|proxies| !proxies.is_empty()).unwrap_or_else(|| {
        let read = |name: &str| {
            Some((name.to_owned(), variable(name).or_else(|| variable(&name.to_lowercase()))?))
        };
        ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"].into_iter().filter_map(read).collect()
    })
}

/// The current time.
#[expect(clippy::disallowed_methods, reason = "this crate reads the clock for the others")]
pub fn now() -> SystemTime {
    SystemTime::now()
}

/// The current time, for ages. Development builds read it from `$SKEP_NOW`, so that tests can compare the output of two
/// commands.
#[cfg(feature = "selection")]
#[doc(hidden)]
pub fn command_time() -> SystemTime {
    let set = variable("SKEP_NOW").filter(|_| cfg!(debug_assertions));
    set.and_then(|text| text.parse::<jiff::Timestamp>().ok()).map_or_else(now, SystemTime::from)
}

/// The address and the certificates of the engine that the docker CLI uses: `$DOCKER_HOST`, else the one of its context.
/// Variables set by `skep env` are ignored: they select a machine's engine, not the one that runs the machines.
#[cfg(feature = "store")]
fn find_engine() -> (Option<String>, Option<PathBuf>) {
    let of_machine = path("DOCKER_CERT_PATH").filter(|path| is_a_stores(path));
    let named = match (variable("DOCKER_HOST"), of_machine) {
        (Some(_), Some(certificates)) => certificates.parent().and_then(HostEngine::recall),
        (host, _) => host.map(|host| (host, docker_certificates())),
    };
    let of_context = || {
        let (directory, name) = (docker_config()?, variable("DOCKER_CONTEXT"));
        let found = docker_context::find_current(&directory, name.as_deref(), CONTEXT_PREFIX)?;
        Some((found.host, found.certificates))
    };
    named
        .or_else(of_context)
        .map_or((None, None), |(host, certificates)| (Some(host), certificates))
}

/// Whether this is the certificate directory of any skep store.
#[cfg(feature = "store")]
fn is_a_stores(certificates: &Path) -> bool {
    let Some(root) = certificates.parent() else { return false };
    let layout = skep_store::Layout::new(root);
    layout.certs() == certificates && layout.store_record().is_file()
}

/// Earlier name of [`runtime_dir`].
#[cfg(feature = "ssh")]
#[doc(hidden)]
#[deprecated(note = "use `runtime_dir`")]
pub use self::runtime_dir as runtime;

/// Earlier name of [`store_dir`].
#[cfg(feature = "store")]
#[doc(hidden)]
#[deprecated(note = "use `store_dir`")]
pub use self::store_dir as store;

#[cfg(all(test, feature = "store"))]
mod tests {
    use super::*;

    #[test]
    fn a_stores_certificates_are_known_by_the_store_around_them() {
        let root = tempfile::tempdir().unwrap();
        let certificates = root.path().join("certs");
        assert!(!is_a_stores(&certificates));
        std::fs::write(root.path().join("store.json"), "{}").unwrap();
        assert!(is_a_stores(&certificates));
        assert!(!is_a_stores(root.path()));
        assert!(!is_a_stores(Path::new("/")));
    }

    #[test]
    fn a_runtime_directory_is_there_ones_own_and_short() {
        let root = tempfile::tempdir_in("/tmp").unwrap();
        assert!(is_runtime_directory(root.path()));
        assert!(!is_runtime_directory(&root.path().join("missing")));
        assert!(!is_runtime_directory(Path::new(".")));
        let long = root.path().join("x".repeat(RUNTIME_PATH));
        std::fs::create_dir(&long).unwrap();
        assert!(!is_runtime_directory(&long));
    }

    #[test]
    fn a_socket_fits_into_the_longest_runtime_directory() {
        let socket = format!("{}/skep/0123456789abcdef.sock", "x".repeat(RUNTIME_PATH));
        assert!(socket.len() <= skep_guest::access::MAX_SOCKET_PATH);
    }
}
