//! The memory and the devices' state of a suspended machine.
//!
//! ```text
//! saved           both in one file, as suspending writes them
//! memory, state   separate files: all copies of the machine map the memory copy-on-write
//! ```
//!
//! These files never change, so copies of them are hard links.

use std::{
    convert::Infallible,
    io::ErrorKind,
    path::{Path, PathBuf},
    time::Duration,
};

use fs_err as fs;
use skep_store::StoreError;

use super::{arguments::StartMode, monitor::Memory};
use crate::storage::MachineFiles;

/// The names of these files in a machine's directory: memory and devices of a suspended machine.
pub const SAVED: [&str; 3] = [WHOLE, MEMORY, STATE];

const WHOLE: &str = "saved";
pub(super) const MEMORY: &str = "memory";
pub(super) const STATE: &str = "state";

/// How often partly written files are flushed to the disk.
const FLUSH_INTERVAL: Duration = Duration::from_millis(50);

/// What happens to a machine's QEMU once the machine is saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterSave {
    /// It exits: everything is on the disk.
    Ended,
    /// It stays paused, and can resume at once.
    Held,
}

/// The files from which a suspended machine resumes.
#[derive(Debug, Clone)]
pub(super) struct Saved {
    /// The state of its devices, and its memory unless that has its own file.
    pub(super) state: PathBuf,
    pub(super) memory: Option<PathBuf>,
}

impl Saved {
    pub(super) fn find(files: &MachineFiles) -> Option<Self> {
        let [whole, memory, state] = SAVED.map(|name| files.other(name));
        // The state is written last.
        match (state.exists(), whole.exists()) {
            (true, _) => Some(Self { state, memory: Some(memory) }),
            (false, true) => Some(Self { state: whole, memory: None }),
            (false, false) => None,
        }
    }

    pub(super) fn start_mode(&self) -> StartMode {
        self.memory.clone().map_or(StartMode::Saved, |memory| StartMode::Warm { memory })
    }

    /// Returns how the memory was saved, which QEMU must know to load the state.
    pub(super) fn memory_mode(&self) -> Memory {
        if self.memory.is_some() { Memory::Mapped } else { Memory::Written }
    }

    /// Returns the path of an incomplete `saved`.
    pub(super) fn partial_path(files: &MachineFiles) -> PathBuf {
        files.other("saved.part")
    }

    /// Flushes files while QEMU writes them. The disk needs as long as QEMU does, and would otherwise be idle until
    /// QEMU is done. Runs until it is dropped.
    pub(super) async fn flush_while_written(parts: Vec<PathBuf>) -> Infallible {
        loop {
            tokio::time::sleep(FLUSH_INTERVAL).await;
            let parts = parts.clone();
            let begin = move || {
                // Missing files and errors are noticed when QEMU is done.
                for part in parts {
                    let _ = skep_read::open(part).and_then(|file| file.sync_data());
                }
            };
            let _ = tokio::task::spawn_blocking(begin).await;
        }
    }

    /// Renames the written file to `saved`. If QEMU exits, the file must be on the disk first.
    pub(super) fn commit(files: &MachineFiles, after: AfterSave) -> std::io::Result<()> {
        let part = Self::partial_path(files);
        if after == AfterSave::Ended {
            skep_read::open(&part)?.sync_all()?;
        }
        fs::rename(part, files.other(WHOLE))
    }

    /// Deletes saved memory. Running machines that map it keep it.
    pub(super) fn discard(files: &MachineFiles) -> Result<(), StoreError> {
        skep_store::file::remove(&Self::partial_path(files))?;
        // The state first: without it, the memory is ignored.
        [STATE, WHOLE, MEMORY]
            .iter()
            .try_for_each(|name| skep_store::file::remove(&files.other(name)))
    }

    /// Links the saved memory into the directory of a copy of the machine.
    pub(super) fn link(&self, files: &MachineFiles) -> std::io::Result<()> {
        if let Some(memory) = &self.memory {
            link_file(memory, files.other(MEMORY))?;
        }
        let name = if self.memory.is_some() { STATE } else { WHOLE };
        link_file(&self.state, files.other(name))
    }
}

/// Creates a hard link, or a symbolic one to a template on another file system.
fn link_file(from: &Path, to: PathBuf) -> std::io::Result<()> {
    match fs::hard_link(from, &to) {
        Err(error) if error.kind() == ErrorKind::CrossesDevices => {
            fs::os::unix::fs::symlink(fs::canonicalize(from)?, to)
        }
        linked => linked,
    }
}
