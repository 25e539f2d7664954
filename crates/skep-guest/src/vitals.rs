//! Checks what an engine does not report: the machine's clock, and free disk space.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio_util::sync::CancellationToken;

use crate::{Command, Guest, GuestError};

/// Timeout for the check, and for setting the clock.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// Prints the time, and the output of `df` for the file system with the engine's data.
const LOOK: &str = r#"
date +%s
for directory in /var/lib/docker /; do
    if [ -d "$directory" ]; then df -Pk "$directory" | tail -n 1; break; fi
done
"#;

/// Findings on a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vitals {
    /// Its current time, in seconds.
    pub clock: SystemTime,
    /// The size of the file system with the engine's data, in bytes.
    pub disk: u64,
    /// The free space for programs, in bytes.
    pub free: u64,
}

impl Vitals {
    fn parse(text: &str) -> Option<Self> {
        let (seconds, line) = text.trim().split_once('\n')?;
        // Filesystem, 1024-blocks, Used, Available, Capacity, Mounted on; a name may have spaces.
        let numbers: Vec<u64> =
            line.split_whitespace().filter_map(|word| word.parse().ok()).collect();
        let [disk, _used, free] = numbers[..] else { return None };
        let clock = UNIX_EPOCH + Duration::from_secs(seconds.trim().parse().ok()?);
        Some(Self { clock, disk: disk << 10, free: free << 10 })
    }
}

impl Guest {
    /// Checks the machine's clock and disk.
    ///
    /// # Errors
    /// As [`Guest::run`]; [`GuestError::Failed`] for unexpected output.
    pub async fn vitals(&self, cancel: &CancellationToken) -> Result<Vitals, GuestError> {
        let command =
            Command::script("checking its clock and disk", LOOK).deadline(COMMAND_TIMEOUT);
        let output = self.run(&command, cancel).await?;
        Vitals::parse(&output.text()).ok_or_else(|| self.failed(&command, 0, &output.stdout))
    }

    /// Sets the machine's clock.
    ///
    /// # Errors
    /// As [`Guest::run`].
    pub async fn set_clock(
        &self,
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<(), GuestError> {
        let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let command = Command::new("date").arg("-s").arg(format!("@{seconds}")).as_root();
        self.run(&command.deadline(COMMAND_TIMEOUT), cancel).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_machines_print_is_read() {
        let clock = UNIX_EPOCH + Duration::from_secs(1_766_000_000);
        let read = |line: &str| Vitals::parse(&format!("1766000000\n{line}\n"));
        assert_eq!(
            read("/dev/vdb          41023480  41010000         4     100% /var/lib/docker"),
            Some(Vitals { clock, disk: 41_023_480 << 10, free: 4 << 10 })
        );
        assert!(read("none 0 0 0 - /").is_some());
        assert_eq!(read("df: no such file"), None);
    }
}
