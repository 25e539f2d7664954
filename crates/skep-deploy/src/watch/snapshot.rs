//! The state of a rule's files, and how it differs from an earlier one.

use std::{
    collections::BTreeMap,
    fs::Metadata,
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use sha2::{Digest as _, Sha256};
use walkdir::WalkDir;

use super::rules::Rule;

/// Writes that are closer together may get the same time. Kernels advance the clock of files every 1 to 10 ms.
const FINE_TICK: Duration = Duration::from_millis(20);

/// The same on file systems without fractions of a second. FAT has the longest.
const COARSE_TICK: Duration = Duration::from_secs(2);

/// Larger files are only compared by their stamps.
const MAX_DIGESTED: u64 = 1 << 20;

/// What every change of a file alters, except a second one within a tick.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) inode: u64,
    /// With the type.
    mode: u32,
    size: u64,
    changed: Duration,
}

impl Stamp {
    fn of(found: &Metadata) -> Self {
        let seconds = found.ctime().try_into().unwrap_or_default();
        let changed = Duration::new(seconds, found.ctime_nsec().try_into().unwrap_or_default());
        Self { inode: found.ino(), mode: found.mode(), size: found.len(), changed }
    }
}

#[derive(Debug, Clone)]
struct Entry {
    is_dir: bool,
    stamp: Stamp,
    /// Of a file that could still be written within the tick of its stamp.
    digest: Option<[u8; 32]>,
}

impl Entry {
    fn of(found: &Metadata) -> Self {
        let stamp = match found.is_dir() {
            // The rest changes with the content, also with ignored files.
            true => Stamp { mode: found.mode(), ..Stamp::default() },
            false => Stamp::of(found),
        };
        Self { is_dir: found.is_dir(), stamp, digest: None }
    }
}

/// The files, links and directories of a rule, by their absolute paths.
#[derive(Debug, Default)]
pub(super) struct Snapshot(BTreeMap<PathBuf, Entry>);

/// A path that was created, written or removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) path: PathBuf,
    /// `None` if it is new.
    pub(super) was_dir: Option<bool>,
    /// `None` if it is gone.
    pub(super) is_dir: Option<bool>,
}

impl Change {
    /// Whether something must be removed from a copy.
    pub(super) fn removes(&self) -> bool {
        self.was_dir.is_some() && self.was_dir != self.is_dir
    }
}

/// The result of reading a rule's files.
#[derive(Debug, Default)]
pub(super) struct Scan {
    pub(super) snapshot: Snapshot,
    pub(super) changes: Vec<Change>,
    /// The directories in which the next change can happen.
    pub(super) directories: BTreeMap<PathBuf, Stamp>,
    /// Paths whose state is unknown. They keep the previous one.
    pub(super) unreadable: BTreeMap<PathBuf, io::ErrorKind>,
}

impl Snapshot {
    /// Reads the files of `rule`, and compares them with this snapshot.
    pub(super) fn scan(&self, rule: &Rule) -> Scan {
        let mut scan = Scan::default();
        scan.read_tree(rule);
        self.compare(rule, scan)
    }

    fn compare(&self, rule: &Rule, mut scan: Scan) -> Scan {
        let entries = &mut scan.snapshot.0;
        let newest = entries.values().map(|entry| entry.stamp.changed).max().unwrap_or_default();
        let tick = if newest.subsec_nanos() == 0 { COARSE_TICK } else { FINE_TICK };
        for (path, entry) in entries.iter_mut() {
            let old = self.0.get(path);
            let same = old.filter(|old| old.stamp == entry.stamp);
            let old_digest = same.and_then(|old| old.digest);
            // The tick of every other file is over, because the clock has reached `newest`.
            let is_recent = !entry.is_dir && newest - entry.stamp.changed <= tick;
            let digest = (is_recent || old_digest.is_some()).then(|| digest_file(path)).flatten();
            entry.digest = digest.filter(|_| is_recent);
            if same.is_none() || old_digest.is_some_and(|old| Some(old) != digest) {
                let was_dir = old.map(|old| old.is_dir);
                let is_dir = Some(entry.is_dir);
                scan.changes.push(Change { path: path.clone(), was_dir, is_dir });
            }
        }
        for (path, old) in &self.0 {
            if entries.contains_key(path) {
                continue;
            }
            if path.ancestors().any(|one| scan.unreadable.contains_key(one)) {
                entries.insert(path.clone(), old.clone());
            } else if rule.matches(path) {
                let was_dir = Some(old.is_dir);
                scan.changes.push(Change { path: path.clone(), was_dir, is_dir: None });
            }
        }
        scan
    }
}

impl Scan {
    fn read_tree(&mut self, rule: &Rule) {
        if !rule.path.is_dir() {
            // Editors replace files, and tools recreate directories.
            let parent = rule.path.ancestors().find_map(|path| {
                let found = path.metadata().ok().filter(Metadata::is_dir)?;
                Some((path.to_owned(), Stamp::of(&found)))
            });
            self.directories.extend(parent);
        }
        let walk = WalkDir::new(&rule.path).into_iter();
        for entry in walk.filter_entry(|entry| rule.reaches(entry.path())) {
            match entry.and_then(|entry| Ok((entry.metadata()?, entry.into_path()))) {
                Ok((found, path)) => self.add_entry(rule, path, &found),
                Err(error) => {
                    let kind = error.io_error().map_or(io::ErrorKind::Other, io::Error::kind);
                    if !matches!(kind, io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) {
                        self.unreadable.insert(error.path().unwrap_or(&rule.path).into(), kind);
                    }
                }
            }
        }
    }

    fn add_entry(&mut self, rule: &Rule, path: PathBuf, found: &Metadata) {
        if found.is_dir() {
            self.directories.insert(path.clone(), Stamp::of(found));
        }
        // The rule's own directory is not an entry, so its target keeps its owner and is never removed.
        let is_copyable = match path == rule.path {
            true => found.is_file(),
            false => found.is_file() || found.is_dir() || found.is_symlink(),
        };
        if !is_copyable || !rule.matches(&path) {
            return;
        }
        // With `include` or an exception, a file counts although its directories do not.
        let entries = &mut self.snapshot.0;
        let parents = path.ancestors().skip(1);
        for parent in parents.take_while(|one| *one != rule.path && path != rule.path) {
            if entries.contains_key(parent) {
                break;
            }
            let found = parent.symlink_metadata().ok();
            entries.extend(found.map(|found| (parent.to_owned(), Entry::of(&found))));
        }
        entries.insert(path, Entry::of(found));
    }
}

fn digest_file(path: &Path) -> Option<[u8; 32]> {
    let content = match path.read_link() {
        Ok(target) => target.into_os_string().into_encoded_bytes(),
        Err(_) => skep_read::bytes(path, MAX_DIGESTED).ok()?,
    };
    Some(Sha256::digest(content).into())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn list_changed(scan: &Scan, root: &Path) -> Vec<String> {
        let name = |one: &Change| one.path.strip_prefix(root).unwrap().display().to_string();
        scan.changes.iter().map(name).collect()
    }

    #[test]
    fn a_write_that_keeps_the_stamp_is_found() {
        let root = tempfile::tempdir().unwrap();
        let rule = Rule::syncing(root.path(), &[], &[]);
        let file = rule.path.join("a");
        fs::write(&file, "one").unwrap();
        let mut before = Snapshot::default().scan(&rule).snapshot;
        assert_eq!(before.scan(&rule).changes, []);
        fs::write(&file, "two").unwrap();
        before.0.get_mut(&file).unwrap().stamp = Stamp::of(&file.metadata().unwrap());
        assert_eq!(list_changed(&before.scan(&rule), &rule.path), ["a"]);
    }

    #[test]
    fn files_in_an_unreadable_directory_are_not_gone() {
        let root = tempfile::tempdir().unwrap();
        let rule = Rule::syncing(root.path(), &[], &[]);
        fs::create_dir(rule.path.join("data")).unwrap();
        ["data/a", "b"].iter().for_each(|name| fs::write(rule.path.join(name), "").unwrap());
        let before = Snapshot::default().scan(&rule).snapshot;
        // Root reads every directory, so permissions cannot cause this in a test.
        let unreadable = [(rule.path.join("data"), io::ErrorKind::PermissionDenied)].into();
        let scan = before.compare(&rule, Scan { unreadable, ..Scan::default() });
        assert_eq!(list_changed(&scan, &rule.path), ["b"]);
        assert_eq!(list_changed(&scan.snapshot.scan(&rule), &rule.path), ["b"]);
    }

    #[test]
    fn ignored_directories_are_not_entered_and_newly_ignored_files_are_not_gone() {
        let root = tempfile::tempdir().unwrap();
        let all = Rule::syncing(root.path(), &[], &[]);
        for name in ["data/db/a.go", "src/b.go", "src/c.md"] {
            fs::create_dir_all(all.path.join(name).parent().unwrap()).unwrap();
            fs::write(all.path.join(name), "").unwrap();
        }
        let some = Rule::syncing(root.path(), &["data"], &["**/*.go"]);
        let scan = Snapshot::default().scan(&some);
        assert_eq!(list_changed(&scan, &all.path), ["src", "src/b.go"]);
        assert!(scan.directories.keys().eq([&all.path, &all.path.join("src")]));
        assert_eq!(Snapshot::default().scan(&all).snapshot.scan(&some).changes, []);
    }
}
