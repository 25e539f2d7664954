//! Advisory locks that name their holder.
//!
//! A lock is a locked file whose content names its holder. The system releases it when the holder
//! exits, so locks never become stale. The file itself remains.

use std::{
    fs::{File, OpenOptions, TryLockError},
    io::{Seek, SeekFrom, Write},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt},
    path::Path,
};

use crate::{StoreError, file::create_private_dir};

/// Maximum length of the holder's description, in bytes: a command line.
const HOLDER: u64 = 64 * 1024;

/// A held lock; dropping it releases it.
#[derive(Debug)]
pub struct Lock {
    file: File,
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough: a program that another thread is just starting has a copy of the descriptor.
        let _ = self.file.unlock();
    }
}

impl Lock {
    /// Takes the lock at `path`.
    ///
    /// `what` names the locked subject in the error; `holder` describes this process for others,
    /// for example `process 4711, skep up`.
    ///
    /// # Errors
    /// [`StoreError::Locked`] with the holder if another process has it, [`StoreError::Io`].
    pub fn try_acquire(path: &Path, what: &str, holder: &str) -> Result<Self, StoreError> {
        Self::take(path, what, holder, File::try_lock)
    }

    /// The same for a lock that others may share, but not hold alone: for work that only needs the locked thing to
    /// stay.
    ///
    /// # Errors
    /// See [`Lock::try_acquire`].
    pub fn try_share(path: &Path, what: &str, holder: &str) -> Result<Self, StoreError> {
        Self::take(path, what, holder, File::try_lock_shared)
    }

    fn take(
        path: &Path,
        what: &str,
        holder: &str,
        lock: fn(&File) -> Result<(), TryLockError>,
    ) -> Result<Self, StoreError> {
        loop {
            let mut file = open_lock_file(path)?;
            match lock(&file) {
                Ok(()) if is_still_at(&file, path) => return Ok(write_holder(file, holder)),
                // The holder has removed the file with its directory. New processes would lock
                // another file, so start over.
                Ok(()) => {}
                Err(TryLockError::WouldBlock) => {
                    let holder = read_holder(&mut file);
                    return Err(StoreError::Locked { what: what.into(), holder });
                }
                Err(TryLockError::Error(source)) => {
                    return Err(StoreError::io("lock", path)(source));
                }
            }
        }
    }

    /// Takes the lock at `path`, and blocks this thread until it is free. If it is not, calls
    /// `waiting` once with the holder.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn acquire(
        path: &Path,
        holder: &str,
        waiting: impl FnOnce(&str),
    ) -> Result<Self, StoreError> {
        let mut file = open_lock_file(path)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                waiting(&read_holder(&mut file));
                file.lock().map_err(StoreError::io("lock", path))?;
            }
            Err(TryLockError::Error(source)) => return Err(StoreError::io("lock", path)(source)),
        }
        Ok(write_holder(file, holder))
    }
}

fn open_lock_file(path: &Path) -> Result<File, StoreError> {
    if let Some(directory) = path.parent() {
        create_private_dir(directory)?;
    }
    OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)
        .map_err(StoreError::io("lock", path))
}

/// Whether an open file is still the one at its path.
fn is_still_at(file: &File, path: &Path) -> bool {
    let same = |own: &std::fs::Metadata, found: &std::fs::Metadata| {
        (own.dev(), own.ino()) == (found.dev(), found.ino())
    };
    matches!((file.metadata(), fs_err::metadata(path)), (Ok(own), Ok(found)) if same(&own, &found))
}

fn write_holder(mut file: File, holder: &str) -> Lock {
    let write = |file: &mut File| {
        file.set_len(0)?;
        file.seek(SeekFrom::Start(0))?;
        file.write_all(holder.as_bytes())
    };
    // Ignore errors, for example of a full disk: the holder's name is optional.
    let _ = write(&mut file);
    Lock { file }
}

fn read_holder(file: &mut File) -> String {
    // The holder's name is informational: empty if unreadable.
    skep_read::to_end(file, HOLDER).and_then(skep_read::utf8).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_descriptor_does_not_keep_the_lock() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("lock");
        let held = Lock::try_acquire(&path, "it", "first").unwrap();
        let _inherited = held.file.try_clone().unwrap();
        drop(held);
        Lock::try_acquire(&path, "it", "second").unwrap();
    }

    #[test]
    fn the_second_is_told_who_is_first() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("lock");
        let held = Lock::try_acquire(&path, "cluster skep", "process 1, skep up").unwrap();
        let error = Lock::try_acquire(&path, "cluster skep", "process 2").unwrap_err();
        assert_eq!(
            error.to_string(),
            "cluster skep is in use by another skep (process 1, skep up)"
        );
        drop(held);
        Lock::try_acquire(&path, "cluster skep", "process 2").unwrap();
    }

    #[test]
    fn those_who_share_it_only_keep_out_who_wants_it_alone() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("lock");
        let first = Lock::try_share(&path, "machine a", "process 1").unwrap();
        let second = Lock::try_share(&path, "machine a", "process 2").unwrap();
        drop(first);
        let error = Lock::try_acquire(&path, "machine a", "process 3").unwrap_err();
        assert_eq!(error.to_string(), "machine a is in use by another skep (process 2)");
        drop(second);
        let _alone = Lock::try_acquire(&path, "machine a", "process 3").unwrap();
        Lock::try_share(&path, "machine a", "process 1").unwrap_err();
    }

    #[test]
    fn a_removed_lock_file_is_recreated() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("lock");
        let old = open_lock_file(&path).unwrap();
        assert!(is_still_at(&old, &path));
        crate::file::remove(&path).unwrap();
        assert!(!is_still_at(&old, &path));
        let _other = open_lock_file(&path).unwrap();
        assert!(!is_still_at(&old, &path), "another file of that name is another lock");
        let _held = Lock::try_acquire(&path, "x", "a").unwrap();
        Lock::try_acquire(&path, "x", "b").unwrap_err();
    }

    #[test]
    fn a_full_disk_does_not_keep_it_from_being_taken() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("lock");
        std::os::unix::fs::symlink("/dev/full", &path).unwrap();
        Lock::try_acquire(&path, "cluster skep", "process 1").unwrap();
    }

    #[test]
    fn one_that_waits_gets_it_in_the_end() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("lock");
        let held = Lock::try_acquire(&path, "the guest OS", "the first").unwrap();
        let (waits, waiting) = std::sync::mpsc::channel();
        let second = std::thread::spawn(move || {
            Lock::acquire(&path, "the second", |holder| waits.send(holder.to_owned()).unwrap())
        });
        assert_eq!(waiting.recv().unwrap(), "the first");
        drop(held);
        second.join().unwrap().unwrap();
    }
}
