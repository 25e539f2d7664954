//! The cluster to use if the command line does not name one.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::{Mutex, OnceLock, PoisonError},
};

use skep_cluster::{
    Cluster, ClusterRecord, Home,
    file::{self, File},
};
use skep_model::ClusterName;
use skep_read::limit;

/// The default name, unless the store has exactly one cluster.
const DEFAULT_CLUSTER: &str = "skep";

/// The cluster that `skep use` chose, for this process.
static CHOSEN: OnceLock<ClusterName> = OnceLock::new();

/// The cluster that the environment selects, for this process and the user's next ones.
static OF_SESSION: OnceLock<ClusterName> = OnceLock::new();

/// The clusters that this command uses.
static WORKED_ON: Mutex<BTreeSet<ClusterName>> = Mutex::new(BTreeSet::new());

/// The selected cluster's own file, such as `skep.prod.toml`.
static OWN_FILE: OnceLock<PathBuf> = OnceLock::new();

/// Returns a cluster's own file, unless the cluster is from another one.
pub(super) fn find_own_file(
    name: &ClusterName,
    home: impl FnOnce() -> Option<Home>,
) -> Option<PathBuf> {
    let here = std::env::current_dir().ok()?;
    let path = file::find_environment(&here, name)?;
    let cluster = home().and_then(|home| Cluster::open(&home, name).ok());
    cluster.is_none_or(|cluster| file::is_from_own_file(&cluster, &here)).then_some(path)
}

/// Makes a cluster's own file the one of this command.
pub(super) fn select_file(own: Option<PathBuf>) {
    if let Some(path) = own {
        // Fails only if it is already set to the same value.
        let _ = OWN_FILE.set(path);
    }
}

/// The selected cluster's own file, else the `skep.toml` in the current directory or the nearest one above.
pub fn find_file() -> Option<PathBuf> {
    OWN_FILE.get().cloned().or_else(|| file::find_nearest(&std::env::current_dir().ok()?))
}

/// The cluster that the command's file describes, if it names one.
pub(super) fn cluster_of_file() -> Option<ClusterName> {
    read_name(&find_file()?).ok().flatten()
}

fn read_name(path: &Path) -> Result<Option<ClusterName>, String> {
    let wrong = |why: &dyn std::fmt::Display| format!("cannot read {}: {why}", path.display());
    let text = skep_read::text(path, limit::RECORD).map_err(|error| wrong(&error))?;
    File::name_in(&text).map_err(|error| wrong(&error))
}

/// The nearest `skep.toml`, if it is the command's file and not in the current directory.
pub(super) fn find_file_above() -> Option<PathBuf> {
    find_file().filter(|path| path.starts_with("..") && OWN_FILE.get().is_none())
}

/// The cluster of the nearest `skep.toml`, if there is one.
///
/// # Errors
/// The reason why the file's cluster is unknown.
pub fn cluster_here() -> Result<Option<ClusterName>, String> {
    static HERE: OnceLock<Result<Option<ClusterName>, String>> = OnceLock::new();
    let read = || {
        let nearest = std::env::current_dir().ok().and_then(|here| file::find_nearest(&here));
        nearest.map_or(Ok(None), |path| read_name(&path))
    };
    HERE.get_or_init(read).clone()
}

/// Whether a cluster belongs to a file with the name `of`: it has this name, or the file created it
/// under another name.
pub(super) fn is_of_file(home: &Home, name: &ClusterName, of: &ClusterName) -> bool {
    let made_by = || ClusterRecord::load(home, name).ok().flatten()?.of_file;
    name == of || made_by().as_ref() == Some(of)
}

/// Stores the default cluster, which advice can omit: the one of the directory's file, else the one
/// chosen with `skep use`. `of_session` is the cluster of the environment, which also applies to
/// the user's next command.
pub(super) fn remember_chosen(home: &Home, of_session: Option<&ClusterName>) {
    if let Some(name) = of_session {
        let _ = OF_SESSION.set(name.clone());
    }
    if CHOSEN.get().is_none()
        && let Some(name) = cluster_here().ok().flatten().or_else(|| home.chosen())
    {
        // Fails only if it is already set to the same value.
        let _ = CHOSEN.set(name);
    }
}

/// Records the command's cluster for its advice. An only cluster needs no name.
pub(super) fn work_on(home: &Home, name: &ClusterName) {
    // Without the name, `skep.toml` would select another cluster.
    if OWN_FILE.get().is_some() || home.clusters().is_ok_and(|all| all != [name.clone()]) {
        WORKED_ON.lock().unwrap_or_else(PoisonError::into_inner).insert(name.clone());
    }
}

/// This command's cluster, unless it is the only one or the command uses several.
pub fn worked_on() -> Option<ClusterName> {
    let all = WORKED_ON.lock().unwrap_or_else(PoisonError::into_inner);
    all.first().filter(|_| all.len() == 1).cloned()
}

/// Whether the user's next command selects this cluster without its name.
pub fn is_implied(name: &ClusterName) -> bool {
    *name == default_cluster() && OF_SESSION.get().is_none_or(|of_session| of_session == name)
}

/// The default cluster: the one chosen with `skep use`, else the one that `up` creates.
pub fn default_cluster() -> ClusterName {
    if let Some(name) = CHOSEN.get() {
        return name.clone();
    }
    #[expect(clippy::expect_used, reason = "a constant that a test of this module parses")]
    DEFAULT_CLUSTER.parse().expect("the default name should be valid")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_cluster_has_a_legal_name() {
        assert_eq!(default_cluster().as_str(), DEFAULT_CLUSTER);
    }
}
