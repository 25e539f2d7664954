//! Copies of irreplaceable files: records and keys.
//!
//! The copy of `DIR/NAME` is `DIR/.kept/NAME`, with the same mode. It is written after the file and removed before
//! it, so that it never outlives a removed file. If the file is damaged or missing, the copy replaces it; a damaged
//! file is kept as `DIR/.kept/NAME.damaged`.

use std::{
    ffi::OsString,
    io,
    path::Path,
    sync::{Mutex, PoisonError},
};

use fs_err as fs;

pub use crate::file::copy_of as place;
use crate::{StoreError, file};

/// Maximum size of a file with a copy, in bytes.
const LONGEST: u64 = skep_read::limit::RECORD;

/// A message about a restored file.
static NOTICES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Writes a file as [`file::write_private`] does, and its copy.
///
/// # Errors
/// [`StoreError::Io`].
pub fn write(path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
    file::write_private(path, bytes)?;
    file::write_private(&place(path), bytes)
}

/// Checks the file at `path`, and restores it from its copy if only the copy is valid. Creates a
/// missing copy. Returns whether the file is valid now.
///
/// # Errors
/// [`StoreError::Io`] if one of them cannot be written.
pub fn restore(path: &Path, is_good: impl Fn(&[u8]) -> bool) -> Result<bool, StoreError> {
    let read = |path: &Path| skep_read::bytes(path, LONGEST).ok();
    let copy = place(path);
    match (read(path).filter(|own| is_good(own)), read(&copy)) {
        (Some(own), Some(kept)) if own == kept => Ok(true),
        (Some(own), _) => file::write_private(&copy, &own).map(|()| true),
        (None, Some(kept)) if is_good(&kept) => restore_from_copy(path, &kept).map(|()| true),
        (None, _) => Ok(false),
    }
}

/// Replaces a damaged or missing file with `bytes`, the copy's content.
pub(crate) fn restore_from_copy(path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
    let what = if path.exists() { "damaged" } else { "missing" };
    set_aside(path)?;
    file::write_private(path, bytes)?;
    record_notice(format!("{} was {what} and was restored from its copy", path.display()));
    Ok(())
}

/// Moves a damaged file to `DIR/.kept/NAME.damaged`. A missing file is not an error.
///
/// # Errors
/// [`StoreError::Io`].
pub fn set_aside(path: &Path) -> Result<(), StoreError> {
    let mut aside = place(path).into_os_string();
    aside.push(OsString::from(".damaged"));
    match fs::rename(path, aside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(StoreError::io("move aside", path)(error))
        }
        _ => Ok(()),
    }
}

/// Records a notice that is not an error of the current operation.
pub(crate) fn record_notice(text: String) {
    let mut notices = NOTICES.lock().unwrap_or_else(PoisonError::into_inner);
    if !notices.contains(&text) {
        notices.push(text);
    }
}

/// Notices about restored files and skipped data since the last call.
pub fn notices() -> Vec<String> {
    std::mem::take(&mut *NOTICES.lock().unwrap_or_else(PoisonError::into_inner))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_damaged_or_missing_file_is_restored_with_a_notice() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("key");
        let is_good = |bytes: &[u8]| bytes.starts_with(b"key ");
        assert!(!restore(&path, is_good).unwrap());
        write(&path, b"key 1").unwrap();
        for damage in [Some(&b""[..]), Some(b"\xff\x00\x13"), None] {
            match damage {
                Some(bytes) => fs::write(&path, bytes).unwrap(),
                None => fs::remove_file(&path).unwrap(),
            }
            assert!(restore(&path, is_good).unwrap());
            assert_eq!(fs::read(&path).unwrap(), b"key 1");
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        }
        assert!(notices().iter().any(|text| text.contains("was missing and was restored")));
        // A newer file is kept in place of the older copy, and one without a copy is given one.
        fs::write(&path, "key 2").unwrap();
        assert!(restore(&path, is_good).unwrap());
        assert_eq!(fs::read(place(&path)).unwrap(), b"key 2");
        file::remove(&path).unwrap();
        assert!(!restore(&path, is_good).unwrap(), "what was removed does not come back");
    }
}
