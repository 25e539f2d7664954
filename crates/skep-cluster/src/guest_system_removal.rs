//! Removes guest systems from the store's cache and from this host's engine.

#[cfg(feature = "container")]
mod images;

use skep_access::{ClusterError, Home};
use skep_lifecycle::snapshots::guest_systems::{User, users};
use skep_os::{Entry, cache};

#[cfg(feature = "container")]
pub use self::images::{list_engine_only, remove_built};

/// A guest system that cannot be removed.
#[derive(Debug)]
pub struct InUse {
    pub digest: String,
    /// The machines, snapshots and remaining templates that need it.
    pub users: Vec<User>,
}

/// Sorts guest systems, given by prefixes of their digests, so that each follows its templates. Results in the first one
/// that is in use instead.
pub fn order_removal(
    home: &Home,
    mut systems: Vec<String>,
) -> Result<Result<Vec<String>, InUse>, ClusterError> {
    let built = cache::list(&home.layout().os())?;
    let mut users = users(home, &built)?;
    let is_named = |digest: &str| systems.iter().any(|system| digest.starts_with(&**system));
    for entry in &built {
        // Damaged guest systems are always removable, because they must be removed before a rebuild.
        if matches!(entry, Entry::Unfinished { .. }) || !is_named(entry.digest()) {
            continue;
        }
        let mut users = Vec::from_iter(users.remove(entry.digest()).into_iter().flatten());
        users.retain(|user| !matches!(user, User::Template(digest) if is_named(digest)));
        if !users.is_empty() {
            return Ok(Err(InUse { digest: entry.digest().into(), users }));
        }
    }
    let is_template = |system: &String| {
        let mut templates = built.iter().filter(|entry| matches!(entry, Entry::Template(_)));
        templates.any(|template| template.digest().starts_with(&**system))
    };
    systems.sort_by_key(|system| !is_template(system));
    Ok(Ok(systems))
}
