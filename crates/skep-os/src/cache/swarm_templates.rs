//! The swarm templates in a cache, and the limits of their number and age.

use std::{
    cmp::Reverse,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use fs_err as fs;

use super::Entry;
use crate::{
    OsError,
    paths::BuildPaths,
    template::{Record, SCHEMA, Template},
};

/// The number of swarm templates in a cache. Each has a third of its machines' memory as size.
const KEPT: usize = 3;
/// Certificates of nodes are valid for 90 days, and are renewed after 45 at the earliest.
const LIFETIME: Duration = Duration::from_secs(30 * 24 * 60 * 60);

impl Template {
    /// The digests and directories of all complete swarm templates.
    ///
    /// # Errors
    /// [`OsError::Io`], [`OsError::Store`] if the cache cannot be listed.
    pub fn swarms(cache: &Path) -> Result<Vec<(String, PathBuf)>, OsError> {
        Ok(list_swarm_templates(cache)?
            .map(|(template, paths)| (template.digest, paths.directory()))
            .collect())
    }

    /// The directory of a swarm template, if it is complete. Records `now` as its last use.
    ///
    /// # Errors
    /// [`OsError::Io`], [`OsError::Store`].
    pub fn use_swarm(
        cache: &Path,
        digest: &str,
        now: SystemTime,
    ) -> Result<Option<PathBuf>, OsError> {
        let paths = BuildPaths::new(cache, digest);
        if paths.template()?.is_none() {
            return Ok(None);
        }
        // A read-only cache works without it.
        let _ = skep_read::open(paths.template_record()).and_then(|file| file.set_modified(now));
        Ok(Some(paths.directory()))
    }

    /// Removes swarm templates that are older than 30 days, and all but the three that were used last. Machines that
    /// started from them are not affected.
    ///
    /// # Errors
    /// [`OsError::Io`], [`OsError::Store`] if the cache cannot be listed.
    pub fn prune_swarms(cache: &Path, now: SystemTime) -> Result<(), OsError> {
        let ranked = |(template, paths): (Self, BuildPaths)| {
            let is_expired = now.duration_since(template.made).is_ok_and(|age| age > LIFETIME);
            let used = fs::metadata(paths.template_record()).ok()?.modified().ok()?;
            Some((is_expired, Reverse(used), template.digest))
        };
        let mut swarms: Vec<_> = list_swarm_templates(cache)?.filter_map(ranked).collect();
        swarms.sort();
        for (rank, (is_expired, _, digest)) in swarms.iter().enumerate() {
            if *is_expired || rank >= KEPT {
                // Another command may be removing it.
                let _ = super::remove(cache, digest);
            }
        }
        Ok(())
    }
}

fn list_swarm_templates(
    cache: &Path,
) -> Result<impl Iterator<Item = (Template, BuildPaths)>, OsError> {
    Ok(super::list(cache)?.into_iter().filter_map(|entry| {
        let Entry::Template(template) = entry else { return None };
        let paths = BuildPaths::new(cache, &template.digest);
        let record = skep_store::read_json::<Record>(&paths.template_record(), SCHEMA).ok()??;
        record.swarm.then_some((template, paths))
    }))
}
