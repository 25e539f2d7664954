//! Compares the files that a service's containers should have with those that each one has, and copies the difference.
//!
//! Each change of a path has a revision. A container has the revision of a path only once its engine has confirmed the copy
//! or the removal, so a path that fails is still due the next time.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use skep_access::ClusterError;

use super::snapshot::Change;

/// Limits the requests that search for the paths which a container rejects.
const MAX_REJECTIONS: usize = 32;

/// The files of a container.
pub(super) trait Destination: Sync {
    /// Whether a path must be neither written nor removed.
    fn spares(&self, target: &Path) -> bool;

    /// Copies entries of this host, each to its path in the container.
    fn write(
        &self,
        entries: Vec<(PathBuf, PathBuf)>,
    ) -> impl Future<Output = Result<(), ClusterError>> + Send;

    /// Removes paths with all below them.
    fn remove(
        &self,
        targets: Vec<PathBuf>,
    ) -> impl Future<Output = Result<(), ClusterError>> + Send;
}

/// The revisions that a container has, by their paths in it.
pub(super) type Revisions = BTreeMap<PathBuf, u64>;

/// The paths that have changed since the watch began, by their paths in the containers.
#[derive(Debug, Default)]
pub(super) struct Mirror {
    paths: BTreeMap<PathBuf, Desired>,
    revision: u64,
}

#[derive(Debug)]
struct Desired {
    source: PathBuf,
    /// For a path that is gone, what it was last.
    is_dir: bool,
    is_gone: bool,
    revision: u64,
    /// The revision that removed a directory for a file or link, or the reverse; else 0. Engines overwrite neither.
    replaced: u64,
}

impl Desired {
    /// Returns the revision of its last removal that a container must not skip.
    fn removal(&self) -> u64 {
        if self.is_gone { self.revision } else { self.replaced }
    }

    /// Returns whether the source is still of its kind. If not, the next comparison has another change.
    fn check_source(&self) -> Result<bool, ClusterError> {
        let checked = self.source.symlink_metadata().and_then(|found| {
            if found.is_file() {
                skep_read::open(&self.source)?;
            }
            Ok(found.is_dir() == self.is_dir)
        });
        checked.or_else(|error| match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Ok(false),
            _ => Err(ClusterError::of_file("read", &self.source)(error)),
        })
    }
}

impl Mirror {
    pub(super) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// Records changes as one new revision, each with its path in the containers.
    pub(super) fn record<'c>(&mut self, changes: impl IntoIterator<Item = (PathBuf, &'c Change)>) {
        // A replacement takes two: the removal, and the copy.
        self.revision += 2;
        for (target, change) in changes {
            let known = self.paths.get(&target);
            let was_dir = known.map(|known| known.is_dir).or(change.was_dir);
            let is_dir = change.is_dir.or(was_dir).unwrap_or_default();
            let replaced = match was_dir == Some(!is_dir) {
                true => self.revision - 1,
                false => known.map_or(0, |known| known.replaced),
            };
            let desired = Desired {
                source: change.path.clone(),
                is_dir,
                is_gone: change.is_dir.is_none(),
                revision: self.revision,
                replaced,
            };
            self.paths.insert(target, desired);
        }
    }

    /// Keeps the paths for which `keeps` is true of the source and the target.
    pub(super) fn retain(&mut self, keeps: impl Fn(&Path, &Path) -> bool) {
        self.paths.retain(|target, desired| keeps(&desired.source, target));
    }

    /// Returns the paths that a container lacks, or should not have.
    pub(super) fn list_due(&self, has: &Revisions, to: &impl Destination) -> Vec<&Path> {
        let mut due = Vec::new();
        for (target, desired) in &self.paths {
            if revision_of(has, target) < desired.revision && !to.spares(target) {
                due.push(target.as_path());
            }
        }
        due
    }

    /// Removes and copies what is due, and notes it in `has`. Continues after errors, and returns the first.
    pub(super) async fn update(
        &self,
        has: &mut Revisions,
        to: &impl Destination,
    ) -> Result<(), ClusterError> {
        let mut removals = self.list_due(has, to);
        // Below a removed path, the container may have a link to other files by now.
        removals.retain(|target| self.find_removal(target, has, to) == Some(target));
        let (removed, first) = self.apply_in_parts(removals, to, true).await;
        for root in removed {
            let below = self.paths.range(root.to_owned()..);
            let below = below.take_while(|(target, _)| target.starts_with(root));
            has.extend(below.map(|(target, desired)| (target.clone(), desired.removal())));
        }
        first.and(self.copy(has, to).await)
    }

    /// Copies what is due, except where something must be removed first.
    pub(super) async fn copy(
        &self,
        has: &mut Revisions,
        to: &impl Destination,
    ) -> Result<(), ClusterError> {
        let mut copies = self.list_due(has, to);
        let mut unreadable = Ok(());
        copies.retain(|target| {
            self.find_removal(target, has, to).is_none()
                && self.paths[*target].check_source().unwrap_or_else(|error| {
                    unreadable = Err(error);
                    false
                })
        });
        let (copied, ended) = self.apply_in_parts(copies, to, false).await;
        has.extend(copied.into_iter().map(|one| (one.to_owned(), self.paths[one].revision)));
        ended.and(unreadable)
    }

    /// Returns the highest path at or above `target` that the container must still remove.
    fn find_removal<'p>(
        &self,
        target: &'p Path,
        has: &Revisions,
        to: &impl Destination,
    ) -> Option<&'p Path> {
        let is_due = |path: &&Path| {
            self.paths.get(*path).is_some_and(|desired| revision_of(has, path) < desired.removal())
                && !to.spares(path)
        };
        target.ancestors().filter(is_due).last()
    }

    /// Removes or copies paths, and returns those that have succeeded. A rejected request is split, so that one path does
    /// not hold back the others.
    async fn apply_in_parts<'p>(
        &self,
        mut targets: Vec<&'p Path>,
        to: &impl Destination,
        removes: bool,
    ) -> (Vec<&'p Path>, Result<(), ClusterError>) {
        // The latest edit is tried before paths that have failed for long.
        targets.sort_by_key(|target| Reverse(self.paths[*target].revision));
        let mut parts = vec![targets.as_slice()];
        let mut done = Vec::new();
        let mut errors = Vec::new();
        while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
            let paths = part.iter().map(|target| target.to_path_buf());
            let applied = if removes {
                let targets = paths.collect();
                to.remove(targets).await
            } else {
                let entries = paths.map(|one| (self.paths[&one].source.clone(), one)).collect();
                to.write(entries).await
            };
            let Err(error) = applied else {
                done.extend(part);
                continue;
            };
            let continues = is_rejection(&error) && errors.len() < MAX_REJECTIONS;
            errors.push((part.len(), error));
            if !continues {
                break;
            }
            if part.len() > 1 {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
        }
        // The error of the smallest part is the most exact.
        let error = errors.into_iter().min_by_key(|(length, _)| *length);
        let ended = error.filter(|_| done.len() < targets.len());
        (done, ended.map_or(Ok(()), |(_, error)| Err(error)))
    }
}

fn revision_of(has: &Revisions, target: &Path) -> u64 {
    has.get(target).copied().unwrap_or_default()
}

/// Whether the container has answered, so that it may accept other paths.
fn is_rejection(error: &ClusterError) -> bool {
    match error {
        ClusterError::Engine(error) => error.api().is_some() && !is_stopped(error),
        error => matches!(error, ClusterError::Request { .. }),
    }
}

/// Whether an error means that the container is removed or no longer runs.
pub(super) fn is_stopped(error: &skep_engine::EngineError) -> bool {
    matches!(error.api(), Some((404 | 409, _)))
}

#[cfg(test)]
mod tests;
