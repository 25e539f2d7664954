//! Checks what an engine does not report: the machine's clock, and free disk space.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio_util::sync::CancellationToken;

use crate::{Command, Guest, GuestError, data_root::FIND_DATA};

/// Timeout for the check, and for setting the clock.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// Prints the time, and runs the script `$1`, as root if possible. skep's own guest saves the time for `sudo`.
const LOOK: &str = r#"
date +%s
if [ -d /var/lib/skep/seed ] || ! sudo -n sh -euc "$1" 2>/dev/null; then eval "$1"; fi
"#;

/// Prints a line of `df` for each file system with the engine's data. The containerd image store has its own directory.
const MEASURE: &str = r#"
[ -d "$data" ] || data=/
df -Pk "$data" | tail -n 1
images=/var/lib/containerd/io.containerd.content.v1.content/blobs/sha256
if [ -n "$(ls "$images" 2>/dev/null)" ]; then df -Pk "$images" | tail -n 1; fi
"#;

/// Findings on a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vitals {
    /// Its current time, in seconds.
    pub clock: SystemTime,
    /// The used and the free space of the file system with the engine's data, in bytes. As for the percentage of `df`, the
    /// space that is reserved for root does not count. If images and volumes are on two file systems, it is the fuller one.
    pub disk: u64,
    /// The free space for programs, in bytes.
    pub free: u64,
}

impl Vitals {
    /// Returns the percentage of the disk that is used, as `df` prints it.
    pub fn used_percent(&self) -> u64 {
        (self.disk.saturating_sub(self.free) * 100).div_ceil(self.disk.max(1))
    }

    fn parse(text: &str) -> Option<Self> {
        let (seconds, lines) = text.trim().split_once('\n')?;
        let clock = UNIX_EPOCH + Duration::from_secs(seconds.trim().parse().ok()?);
        let disks = lines.lines().filter_map(|line| {
            // Filesystem, 1024-blocks, Used, Available, Capacity, Mounted on; a name may have spaces.
            let words = line.split_whitespace().take_while(|word| !word.ends_with('%'));
            let numbers: Vec<u64> = words.filter_map(|word| word.parse().ok()).collect();
            let [.., _size, used, free] = numbers[..] else { return None };
            Some(Self { clock, disk: (used + free) << 10, free: free << 10 })
        });
        disks.max_by_key(Self::used_percent)
    }
}

impl Guest {
    /// Checks the machine's clock and disk.
    ///
    /// # Errors
    /// As [`Guest::run`]; [`GuestError::Failed`] for unexpected output.
    pub async fn vitals(&self, cancel: &CancellationToken) -> Result<Vitals, GuestError> {
        let command = Command::script("checking its clock and disk", LOOK)
            .arg(format!("root={FIND_DATA}{MEASURE}"))
            .deadline(COMMAND_TIMEOUT);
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
            Some(Vitals { clock, disk: 41_010_004 << 10, free: 4 << 10 })
        );
        let root = "/dev/sda1 41023480 33500000 5400000 87% /";
        assert_eq!(read(root).unwrap().used_percent(), 87);
        assert_eq!(
            read(&format!("tmpfs 1000 941 59 95% /mnt/disk 2\n{root}")).unwrap().used_percent(),
            95
        );
        assert!(read("none 0 0 0 - /").is_some());
        assert_eq!(read("df: no such file"), None);
    }
}
