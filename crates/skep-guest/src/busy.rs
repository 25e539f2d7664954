//! Keeps the connection to an existing host through a large transfer, and through a stall of the network.

use std::{
    fs::{File, OpenOptions, TryLockError},
    os::unix::fs::OpenOptionsExt as _,
    path::PathBuf,
    time::Duration,
};

use crate::Access;

/// The time for which an existing host may stay silent, before its connection, its lock or an upload ends. TCP doubles the
/// time between its attempts, so it can take 60 s to resume after a stall of 30 s.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(90);

/// Marks a machine's connection as busy, until it is dropped.
///
/// A transfer delays all other data of its connection. Without the mark, another command would take that delay for a dead
/// connection, and replace it.
#[derive(Debug)]
#[must_use]
pub struct BusyMark {
    _lock: Option<File>,
}

impl BusyMark {
    /// Sets the mark. A transfer also works without it, so an error is ignored.
    pub fn set(access: &Access) -> Self {
        let mut options = OpenOptions::new();
        let file = options.append(true).create(true).mode(0o600).open(locate_mark(access));
        Self { _lock: file.ok().filter(|file| file.lock_shared().is_ok()) }
    }
}

/// Returns whether any process has marked the connection.
pub(crate) fn is_busy(access: &Access) -> bool {
    let file = File::open(locate_mark(access));
    file.is_ok_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)))
}

pub(crate) fn locate_mark(access: &Access) -> PathBuf {
    access.beside_control(".busy")
}
