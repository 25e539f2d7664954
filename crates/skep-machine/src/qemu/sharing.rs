//! Shared memory for several copies of a suspended machine.

use std::path::Path;

use fs_err as fs;
use tokio_util::sync::CancellationToken;

use super::{
    QemuDriver,
    arguments::{Launch, StartMode},
    devices::Devices,
    kvmclock::copy_clock,
    monitor::{self, Memory},
    saved::{MEMORY, STATE, Saved},
    template::TemplateError,
};

impl QemuDriver {
    /// Moves the memory of a suspended machine to a file that copies can map. The guest does not
    /// run: QEMU loads the whole memory, and writes the state of the devices again.
    pub(super) async fn share_memory(
        &self,
        binary: &Path,
        launch: &Launch,
        cancel: &CancellationToken,
    ) -> Result<Saved, TemplateError> {
        let files = &launch.files;
        let saved = Saved::find(files).ok_or(TemplateError::Gone)?;
        let devices = Devices::read_from(&saved.state)?;
        if !devices.has_memory_object() {
            return Ok(saved);
        }
        let [memory, state] = ["memory.part", "state.part"].map(|name| files.other(name));
        [&memory, &state].iter().try_for_each(|part| skep_store::file::remove(part))?;
        // QEMU would create a world-readable file.
        skep_store::write_private(&memory, &[])?;
        let size = devices.memory().unwrap_or(launch.memory);
        fs::OpenOptions::new().write(true).open(&memory)?.set_len(size)?;
        let begin = StartMode::Shared { memory: memory.clone() };
        let own = devices.clone();
        let launch = Launch { begin, network: None, memory: size, devices: own, ..launch.clone() };
        let share = async {
            monitor::until_there(&launch.monitor, cancel).await?;
            monitor::load(&launch.monitor, &saved.state, Memory::Written).await?;
            monitor::save(&launch.monitor, &state, Memory::Mapped).await?;
            Ok(monitor::quit(&launch.monitor).await?)
        };
        self.run_attached(binary, &launch, cancel, share).await?;
        copy_clock(&saved.state, &state)?;
        devices.append_to(&state)?;
        for (part, name) in [(&memory, MEMORY), (&state, STATE)] {
            skep_read::open(part)?.sync_all()?;
            fs::rename(part, files.other(name))?;
        }
        skep_store::file::remove(&saved.state)?;
        Saved::find(files).ok_or(TemplateError::Gone)
    }
}
