//! Journal of announced, created and removed resources.
//!
//! One JSON object a line, appended and flushed to the disk before the effect it announces:
//!
//! ```text
//! {"intent":{"kind":"container","name":"skep-demo-worker1"}}
//! {"made":{"kind":"container","name":"skep-demo-worker1"}}
//! {"going":{"kind":"container","name":"skep-demo-worker1"}}
//! {"gone":{"kind":"container","name":"skep-demo-worker1"}}
//! ```
//!
//! A resource with an intent and no `gone` may exist and must be looked for by a command that
//! cleans up. One that is `going` was asked to be removed, which cannot be called back: a command
//! that needs it first completes the removal. A last line that was cut short by a crash announced
//! an effect that had not begun: the line is written, whole, before the effect.

use std::{
    collections::HashMap,
    fs::{File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use crate::{StoreError, file, kept};

/// A resource outside the store that skep creates and must remove.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Resource {
    /// Its kind, as named by the driver: `container`, `network`, `volume`.
    pub kind: String,
    pub name: String,
}

impl Resource {
    /// A resource of a kind, by name.
    pub fn new(kind: impl Into<String>, name: impl Into<String>) -> Self {
        Self { kind: kind.into(), name: name.into() }
    }
}

impl std::fmt::Display for Resource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    Intent(Resource),
    Made(Resource),
    Going(Resource),
    Gone(Resource),
}

/// The latest state of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Intent,
    Made,
    Going,
}

/// An open journal. Several processes can append to the same one, because each line is one write in
/// append mode. Read it as a whole only under a lock.
#[derive(Debug)]
pub struct Journal {
    path: PathBuf,
    file: std::sync::Mutex<File>,
}

impl Journal {
    /// Opens the journal at `path`, creating it if missing.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        if let Some(directory) = path.parent() {
            file::create_private_dir(directory)?;
        }
        let file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path);
        let file = file.map_err(StoreError::io("open", path))?;
        Ok(Self { path: path.to_owned(), file: std::sync::Mutex::new(file) })
    }

    /// Announces the creation of `resource`.
    ///
    /// # Errors
    /// [`StoreError::Io`]; do not create the resource then.
    pub fn intent(&self, resource: &Resource) -> Result<(), StoreError> {
        self.append(&Line::Intent(resource.clone()))
    }

    /// Records the creation of `resource`.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn made(&self, resource: &Resource) -> Result<(), StoreError> {
        self.append(&Line::Made(resource.clone()))
    }

    /// Announces the removal of `resource`.
    ///
    /// # Errors
    /// [`StoreError::Io`]; do not remove the resource then. A full disk is not an error, because
    /// the removal frees space, and the journal still lists the resource.
    pub fn going(&self, resource: &Resource) -> Result<(), StoreError> {
        unless_full(self.append(&Line::Going(resource.clone())))
    }

    /// Records that `resource` no longer exists.
    ///
    /// # Errors
    /// [`StoreError::Io`], except for a full disk: see [`Journal::going`].
    pub fn gone(&self, resource: &Resource) -> Result<(), StoreError> {
        unless_full(self.append(&Line::Gone(resource.clone())))
    }

    /// All announced resources that were not removed, in order. Invalid lines are skipped with a
    /// notice; their resources are found by their labels.
    ///
    /// # Errors
    /// [`StoreError::Io`]; [`StoreError::Newer`] for a line of a kind that only a newer skep knows,
    /// because it must not be ignored.
    pub fn outstanding(&self) -> Result<Vec<Resource>, StoreError> {
        self.replay(|_| true)
    }

    /// Resources of an interrupted removal, which the driver's program may still be executing.
    ///
    /// # Errors
    /// As [`Journal::outstanding`].
    pub fn leaving(&self) -> Result<Vec<Resource>, StoreError> {
        self.replay(|stage| stage == Stage::Going)
    }

    /// As [`Journal::leaving`] for the journal at `path`; empty if it does not exist. Changes
    /// nothing.
    ///
    /// # Errors
    /// As [`Journal::outstanding`].
    pub fn leaving_in(path: &Path) -> Result<Vec<Resource>, StoreError> {
        Self::read_resources(path, |stage| stage == Stage::Going)
    }

    /// Resources of an interrupted creation, which the driver's program may still be executing.
    ///
    /// # Errors
    /// As [`Journal::outstanding`].
    pub fn uncertain(&self) -> Result<Vec<Resource>, StoreError> {
        self.replay(|stage| stage == Stage::Intent)
    }

    /// Resources of the journal at `path` that were created and not removed; empty without a
    /// journal. Changes nothing.
    ///
    /// # Errors
    /// As [`Journal::outstanding`].
    pub fn made_in(path: &Path) -> Result<Vec<Resource>, StoreError> {
        Self::read_resources(path, |stage| stage == Stage::Made)
    }

    fn replay(&self, wanted: impl Fn(Stage) -> bool) -> Result<Vec<Resource>, StoreError> {
        Self::read_resources(&self.path, wanted)
    }

    fn read_resources(
        path: &Path,
        wanted: impl Fn(Stage) -> bool,
    ) -> Result<Vec<Resource>, StoreError> {
        let bytes = match skep_read::bytes(path, skep_read::limit::JOURNAL) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            read => read.map_err(StoreError::io("read", path))?,
        };
        let (found, foreign) = replay_lines(&String::from_utf8_lossy(&bytes), wanted)
            .map_err(|unknown| StoreError::Newer { path: path.to_owned(), unknown })?;
        if let Some(line) = foreign {
            kept::record_notice(format!(
                "{} is damaged (line {line}): skipping unreadable lines; affected objects are \
                 found by their labels",
                path.display()
            ));
        }
        Ok(found)
    }

    fn append(&self, line: &Line) -> Result<(), StoreError> {
        let write = || -> io::Result<()> {
            let mut text = serde_json::to_string(line)?;
            text.push('\n');
            let mut file = self.file.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
            if is_cut(&file)? {
                text.insert(0, '\n');
            }
            file.write_all(text.as_bytes())?;
            file.sync_data()
        };
        write().map_err(StoreError::io("write", &self.path))
    }
}

/// Whether the last line is incomplete, after a crash or on a full disk: a new line must not continue it.
fn is_cut(file: &File) -> io::Result<bool> {
    let length = file.metadata()?.len();
    let mut last = [b'\n'];
    if length > 0 {
        file.read_at(&mut last, length - 1)?;
    }
    Ok(last != [b'\n'])
}

/// The unknown kind of a complete line: `{"KIND":{"kind":…,"name":…}}`.
fn newer_kind(line: &str) -> Option<String> {
    let line: HashMap<String, Resource> = serde_json::from_str(line).ok()?;
    line.into_keys().next()
}

fn unless_full(written: Result<(), StoreError>) -> Result<(), StoreError> {
    match written {
        Err(error) if error.is_disk_full() => Ok(()),
        written => written,
    }
}

/// All existing resources in a `wanted` state, and the first invalid line, or the kind of a newer
/// skep's line.
fn replay_lines(
    text: &str,
    wanted: impl Fn(Stage) -> bool,
) -> Result<(Vec<Resource>, Option<usize>), String> {
    let mut foreign = None;
    let mut outstanding: Vec<(Resource, Stage)> = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let parsed = match serde_json::from_str::<Line>(line) {
            Ok(parsed) => parsed,
            // Truncated JSON comes from a crash.
            Err(error) if error.is_eof() => continue,
            Err(_) => match newer_kind(line) {
                Some(kind) => return Err(kind),
                None => {
                    foreign = foreign.or(Some(number + 1));
                    continue;
                }
            },
        };
        let (resource, stage) = match parsed {
            Line::Intent(resource) => (resource, Stage::Intent),
            Line::Made(resource) => (resource, Stage::Made),
            Line::Going(resource) => (resource, Stage::Going),
            Line::Gone(resource) => {
                outstanding.retain(|(other, _)| *other != resource);
                continue;
            }
        };
        match outstanding.iter_mut().find(|(other, _)| *other == resource) {
            Some((_, last)) => *last = stage,
            None => outstanding.push((resource, stage)),
        }
    }
    let outstanding = outstanding.into_iter().filter(|(_, stage)| wanted(*stage));
    Ok((outstanding.map(|(resource, _)| resource).collect(), foreign))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn container(name: &str) -> Resource {
        Resource::new("container", name)
    }

    #[test]
    fn a_full_disk_stops_what_is_made_and_not_what_is_removed() {
        let full = OpenOptions::new().append(true).open("/dev/full").unwrap();
        let journal = Journal { path: "/dev/full".into(), file: std::sync::Mutex::new(full) };
        assert!(journal.intent(&container("a")).unwrap_err().is_disk_full());
        journal.going(&container("a")).unwrap();
        journal.gone(&container("a")).unwrap();
    }

    #[test]
    fn an_entry_after_a_failed_write_begins_on_its_own_line() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("journal");
        let journal = Journal::open(&path).unwrap();
        // A full disk takes the first half of a line.
        let half = b"{\"intent\":{\"kind\":\"conta";
        OpenOptions::new().append(true).open(&path).unwrap().write_all(half).unwrap();
        journal.intent(&container("a")).unwrap();
        journal.intent(&container("b")).unwrap();
        assert_eq!(journal.outstanding().unwrap(), [container("a"), container("b")]);
    }

    #[test]
    fn what_was_announced_and_is_not_gone_is_outstanding() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("journal");
        let journal = Journal::open(&path).unwrap();
        for name in ["a", "b", "c"] {
            journal.intent(&container(name)).unwrap();
        }
        journal.made(&container("a")).unwrap();
        journal.gone(&container("b")).unwrap();
        drop(journal);
        let again = Journal::open(&path).unwrap();
        assert_eq!(again.outstanding().unwrap(), [container("a"), container("c")]);
    }

    #[test]
    fn what_was_announced_and_not_made_is_uncertain() {
        let home = tempfile::tempdir().unwrap();
        let journal = Journal::open(&home.path().join("journal")).unwrap();
        for name in ["a", "b", "c"] {
            journal.intent(&container(name)).unwrap();
        }
        journal.made(&container("a")).unwrap();
        journal.gone(&container("b")).unwrap();
        assert_eq!(journal.uncertain().unwrap(), [container("c")]);
        assert_eq!(Journal::made_in(&journal.path).unwrap(), [container("a")]);
        assert_eq!(Journal::made_in(&home.path().join("none")).unwrap(), []);
        // A repeated request may be in progress again.
        journal.intent(&container("a")).unwrap();
        assert_eq!(journal.uncertain().unwrap(), [container("a"), container("c")]);
    }

    #[test]
    fn what_was_to_be_removed_and_is_not_gone_is_leaving() {
        let home = tempfile::tempdir().unwrap();
        let journal = Journal::open(&home.path().join("journal")).unwrap();
        for name in ["a", "b", "c"] {
            journal.made(&container(name)).unwrap();
            journal.going(&container(name)).unwrap();
        }
        journal.gone(&container("b")).unwrap();
        assert_eq!(journal.leaving().unwrap(), [container("a"), container("c")]);
        assert_eq!(journal.uncertain().unwrap(), []);
        // It may still exist, and so it is looked for by the next command.
        assert_eq!(journal.outstanding().unwrap(), [container("a"), container("c")]);
        // A new creation implies that the old resource is gone.
        journal.intent(&container("a")).unwrap();
        assert_eq!(journal.leaving().unwrap(), [container("c")]);
    }

    proptest! {
        /// Killed after any byte, the journal still opens, and names every resource whose intent
        /// had reached the disk whole and that is not gone.
        #[test]
        fn a_journal_cut_anywhere_loses_nothing_that_was_begun(cut in 0usize..200) {
            let home = tempfile::tempdir().unwrap();
            let path = home.path().join("journal");
            let journal = Journal::open(&path).unwrap();
            journal.intent(&container("a")).unwrap();
            journal.made(&container("a")).unwrap();
            journal.intent(&container("b")).unwrap();
            let whole = fs_err::read(&path).unwrap();
            let cut = cut.min(whole.len());
            fs_err::write(&path, &whole[..cut]).unwrap();
            let first_end = whole.iter().position(|&b| b == b'\n').unwrap();
            let journal = Journal::open(&path).unwrap();
            journal.intent(&container("z")).unwrap();
            let left = journal.outstanding().unwrap();
            prop_assert_eq!(left.contains(&container("a")), cut >= first_end);
            prop_assert!(left.contains(&container("z")));
        }
    }

    #[test]
    fn a_foreign_line_is_passed_over_with_its_number() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("journal");
        fs_err::write(&path, b"{\"intent\":{\"kind\":\"x\",\"name\":\"y\"}}\n\xff\x00hello\n")
            .unwrap();
        let found = Journal::open(&path).unwrap().outstanding().unwrap();
        assert_eq!(found, [Resource::new("x", "y")]);
        let said = kept::notices();
        assert!(said.iter().any(|text| text.contains("line 2")), "{said:?}");
    }

    #[test]
    fn a_line_of_a_newer_skep_is_refused() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("journal");
        let line = "{\"lent\":{\"kind\":\"container\",\"name\":\"a\",\"to\":\"b\"}}\n";
        fs_err::write(&path, line).unwrap();
        let error = Journal::open(&path).unwrap().outstanding().unwrap_err();
        assert!(error.to_string().contains("created by a newer skep"), "{error}");
        assert!(error.to_string().contains("`lent`"), "{error}");
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_useless(noise in prop::collection::vec(any::<u8>(), 0..200)) {
            let home = tempfile::tempdir().unwrap();
            let path = home.path().join("journal");
            fs_err::write(&path, &noise).unwrap();
            let journal = Journal::open(&path).unwrap();
            journal.intent(&container("z")).unwrap();
            prop_assert!(journal.outstanding().unwrap().contains(&container("z")));
        }
    }
}
