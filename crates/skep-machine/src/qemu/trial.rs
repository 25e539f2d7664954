//! Short runs of a guest, to test whether an accelerator works.
//!
//! The guest has no disk, network and name, and its files are only read. It passes if it prints a line that proves that
//! all earlier steps have worked: the first line of the firmware, or the guest's message about the missing base disk,
//! which needs a booted kernel.

use std::{path::Path, time::Duration};

use skep_context::scaled;
use skep_os::{VmImage, vm};
use skep_process::{ProcessError, Program};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    Accel,
    arguments::{accel_arguments, bare_machine, serial_port},
    failure::accelerator_gave_up,
    program::ARCHITECTURE,
};

/// How long a firmware has to print its first line.
const FIRMWARE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a starting kernel can print nothing before the accelerator counts as broken. With a working one, the whole
/// start takes a second, and no pause is longer than half a second, on a busy host, too.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a trial can take, even if the guest keeps printing: longer than emulation needs on any host.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Both limits for a user who has requested the accelerator: there is no fallback that a quick verdict would speed up.
const REQUESTED: Limits =
    Limits { silence: Duration::from_secs(60), whole: Duration::from_secs(300) };
/// The guest's memory: the minimum for machines.
const MEMORY: &str = "512M";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The guest has started.
    Good,
    /// The guest has not started, for a reason that fits in parentheses.
    Bad(String),
    /// The guest has not started in time, for such a reason. The host may only be slow.
    Late(String),
}

/// The time limits of a kernel's trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Limits {
    silence: Duration,
    whole: Duration,
}

impl Limits {
    pub(super) fn new(is_requested: bool) -> Self {
        let limits = if is_requested {
            REQUESTED
        } else {
            Self { silence: SILENCE_TIMEOUT, whole: TRIAL_TIMEOUT }
        };
        Self { silence: scaled(limits.silence), whole: scaled(limits.whole) }
    }

    /// Returns the limit of an automatic trial if it is extended for a slow host.
    pub(super) fn extended() -> Option<Duration> {
        Some(scaled(TRIAL_TIMEOUT)).filter(|limit| *limit > TRIAL_TIMEOUT)
    }
}

pub(super) async fn boot_firmware(
    binary: &Path,
    accel: Accel,
    cancel: &CancellationToken,
) -> Result<Outcome, ProcessError> {
    // The firmware of PCs prints to its own port. Other architectures' firmware prints nothing, and passes if QEMU
    // keeps running.
    let speaks = ARCHITECTURE == "x86_64";
    let words: &[&str] = if speaks {
        &[
            "-chardev",
            "stdio,id=words,signal=off",
            "-device",
            "isa-debugcon,iobase=0x402,chardev=words",
        ]
    } else {
        &[]
    };
    let program = Program::new(binary)
        .args(bare_machine(ARCHITECTURE))
        .args(accel_arguments(accel, "max"))
        .args(words)
        .deadline(scaled(TRIAL_TIMEOUT));
    // A silent firmware passes by waiting, which must not take longer on a slow host.
    let silence = if speaks { scaled(FIRMWARE_TIMEOUT) } else { FIRMWARE_TIMEOUT };
    let trial = Trial { proof: "SeaBIOS", silence, silence_is_good: !speaks };
    trial.run(program, cancel).await
}

/// Boots the kernel that machines use.
pub(super) async fn boot_kernel(
    binary: &Path,
    accel: Accel,
    guest: &VmImage,
    limits: Limits,
    cancel: &CancellationToken,
) -> Result<Outcome, ProcessError> {
    let trial = Trial { proof: vm::NO_BASE_DISK, silence: limits.silence, silence_is_good: false };
    trial.run(with_kernel(binary, accel, guest).deadline(limits.whole), cancel).await
}

fn with_kernel(binary: &Path, accel: Accel, guest: &VmImage) -> Program {
    let console = serial_port(ARCHITECTURE);
    // With kernel messages, a slow boot is not mistaken for a failure.
    let line = format!("{} loglevel=7", vm::kernel_command_line(console));
    // A booting kernel's processors wait for each other, which takes very long if they share one of this host.
    let available = std::thread::available_parallelism().map_or(1, usize::from);
    let cpus = available.min(accel.usual_cpus() as usize);
    Program::new(binary)
        .args(bare_machine(ARCHITECTURE))
        .args(accel_arguments(accel, "max"))
        .args(["-smp", &cpus.to_string(), "-m", MEMORY])
        .arg("-kernel")
        .arg(&guest.kernel)
        .arg("-initrd")
        .arg(&guest.initramfs)
        .args(["-append", &line])
        .args(["-chardev", "stdio,id=console,signal=off", "-serial", "chardev:console"])
        .arg("-no-reboot")
}

/// The line that a guest must print, and how long it can be silent.
#[derive(Debug, Clone, Copy)]
struct Trial {
    proof: &'static str,
    silence: Duration,
    silence_is_good: bool,
}

impl Trial {
    async fn run(
        self,
        program: Program,
        cancel: &CancellationToken,
    ) -> Result<Outcome, ProcessError> {
        // The guest is ended once its output proves success or failure.
        let heard = cancel.child_token();
        let (spoke, mut speaks) = watch::channel(());
        let mut outcome = None;
        let ran = {
            let ran = program.run_with(&heard, |line| {
                spoke.send_replace(());
                if outcome.is_none() {
                    outcome = self.judge(line);
                }
                if outcome.is_some() {
                    heard.cancel();
                }
            });
            tokio::select! {
                ran = ran => Some(ran),
                // Dropping the other future kills QEMU.
                () = wait_for_silence(&mut speaks, self.silence) => None,
            }
        };
        let bad = |said: String| Ok(Outcome::Bad(said));
        let late = |said: String| Ok(Outcome::Late(said));
        match (outcome, ran) {
            (_, Some(Err(error))) if cancel.is_cancelled() => Err(error),
            (Some(outcome), _) => Ok(outcome),
            (None, None) if self.silence_is_good => Ok(Outcome::Good),
            (None, None) => late(format!("no output for {} s", self.silence.as_secs())),
            (None, Some(Ok(_))) => bad("it exited at once".into()),
            (None, Some(Err(ProcessError::Failed { status, stderr, .. }))) => {
                bad(first_complaint(&stderr).unwrap_or_else(|| format!("QEMU ended with {status}")))
            }
            (None, Some(Err(ProcessError::Deadline { deadline, .. }))) => {
                late(format!("it did not finish within {} s", deadline.as_secs()))
            }
            (None, Some(Err(error))) => Err(error),
        }
    }

    /// Returns the outcome that a line proves, if any.
    fn judge(self, line: &str) -> Option<Outcome> {
        if line.contains(self.proof) {
            return Some(Outcome::Good);
        }
        // Kernel messages begin with the time.
        let text = line.split_once("] ").map_or(line, |(_, text)| text).trim();
        let is_end = text.starts_with("Kernel panic") || accelerator_gave_up(text);
        is_end.then(|| Outcome::Bad(text.to_owned()))
    }
}

/// Waits until there was no output for this long.
async fn wait_for_silence(speaks: &mut watch::Receiver<()>, silence: Duration) {
    while let Ok(Ok(())) = tokio::time::timeout(silence, speaks.changed()).await {}
}

/// Returns QEMU's first error, without the program's name. If QEMU printed nothing, `stderr` is the output of the
/// guest, whose lines begin with the time.
fn first_complaint(stderr: &str) -> Option<String> {
    let is_complaint = |line: &&str| !line.contains("warning:") && !line.starts_with('[');
    let complaint = stderr.lines().find(is_complaint)?;
    let text = complaint.split_once(": ").map_or(complaint, |(_, rest)| rest).trim();
    (!text.is_empty()).then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::{super::fake::guest_system, *};

    fn program(home: &Path, text: &str) -> PathBuf {
        let path = home.join("qemu");
        skep_process::script::write_script(&path, format!("#!/bin/sh\n{text}\n")).unwrap();
        path
    }

    /// Returns the outcome for a kernel, with this script as QEMU.
    async fn tried(text: &str) -> Outcome {
        tried_within(SILENCE_TIMEOUT, text).await
    }

    async fn tried_within(silence: Duration, text: &str) -> Outcome {
        let home = tempfile::tempdir().unwrap();
        let trial = Trial { proof: vm::NO_BASE_DISK, silence, silence_is_good: false };
        let program = Program::new(program(home.path(), text)).deadline(TRIAL_TIMEOUT);
        trial.run(program, &CancellationToken::new()).await.unwrap()
    }

    fn bad(text: &str) -> Outcome {
        Outcome::Bad(text.into())
    }

    const BOOTS: &str = "echo '[    0.000000] Linux version 6.12.107+deb13-cloud-amd64'";
    const COMES_UP: &str =
        "echo '[    2.127104] skep: there is no base disk: the machine needs its squashfs'";

    #[tokio::test]
    async fn a_kernel_that_comes_up_is_proof_and_is_ended() {
        assert_eq!(tried(&format!("{BOOTS}; {COMES_UP}; exec sleep 60")).await, Outcome::Good);
        assert_eq!(tried(COMES_UP).await, Outcome::Good);
    }

    /// QEMU keeps running at full speed, as with a kernel whose instructions KVM cannot execute.
    #[tokio::test]
    async fn a_kernel_that_says_nothing_is_not_waited_for_to_the_end() {
        let silence = Duration::from_secs(1);
        for text in ["while :; do :; done", &format!("{BOOTS}; exec sleep 60")] {
            assert_eq!(
                tried_within(silence, text).await,
                Outcome::Late("no output for 1 s".into())
            );
        }
    }

    /// The boot takes longer than the permitted silence, but no pause is longer than a third of that.
    #[tokio::test]
    async fn a_kernel_that_is_slow_is_on_its_way_as_long_as_it_speaks() {
        let slow = format!("for word in 1 2 3 4 5; do echo $word; sleep 0.5; done; {COMES_UP}");
        assert_eq!(tried_within(Duration::from_secs(2), &slow).await, Outcome::Good);
    }

    #[tokio::test]
    async fn a_requested_accelerator_may_be_silent_for_longer() {
        let home = tempfile::tempdir().unwrap();
        let binary = program(home.path(), &format!("sleep 7; {COMES_UP}"));
        let (guest, cancel) = (guest_system(home.path(), "1"), CancellationToken::new());
        let run = |is_requested| {
            boot_kernel(&binary, Accel::Kvm, &guest, Limits::new(is_requested), &cancel)
        };
        let (automatic, requested) = tokio::join!(run(false), run(true));
        assert_eq!(automatic.unwrap(), Outcome::Late("no output for 5 s".into()));
        assert_eq!(requested.unwrap(), Outcome::Good);
    }

    #[tokio::test]
    async fn a_kernel_that_dies_is_none_and_its_last_words_are_kept() {
        let panics = "echo '[    0.7] Kernel panic - not syncing: Attempted to kill init!'; \
                      echo '[    0.8] Rebooting.'";
        let said = bad("Kernel panic - not syncing: Attempted to kill init!");
        assert_eq!(tried(&format!("{BOOTS}; {panics}; exec sleep 60")).await, said);
        assert_eq!(tried(BOOTS).await, bad("it exited at once"));
        let killed = format!("{BOOTS}; kill -9 $$");
        assert_eq!(tried(&killed).await, bad("QEMU ended with signal: 9 (SIGKILL)"));
    }

    #[tokio::test]
    async fn a_failed_accelerator_is_detected_while_its_qemu_still_runs() {
        let text = format!("{BOOTS}; echo 'KVM internal error. Suberror: 1' >&2; exec sleep 60");
        assert_eq!(tried(&text).await, bad("KVM internal error. Suberror: 1"));
        let text = "echo 'qemu-system-x86_64: warning: old' >&2; \
                    echo 'qemu-system-x86_64: error: failed to set MSR 0x10a' >&2; exit 134";
        assert_eq!(tried(text).await, bad("error: failed to set MSR 0x10a"));
    }

    #[tokio::test]
    async fn a_trial_that_was_cancelled_or_did_not_start_has_no_result() {
        let cancel = CancellationToken::new();
        let gone = boot_firmware(Path::new("/no/such/qemu"), Accel::Tcg, &cancel).await;
        assert!(matches!(gone, Err(ProcessError::NotFound { .. })), "{gone:?}");
        cancel.cancel();
        let home = tempfile::tempdir().unwrap();
        let binary = program(home.path(), "exec sleep 60");
        let cancelled = boot_firmware(&binary, Accel::Tcg, &cancel).await;
        assert!(matches!(cancelled, Err(ProcessError::Cancelled { .. })), "{cancelled:?}");
    }

    #[tokio::test]
    async fn a_firmware_that_speaks_is_enough_for_the_firmware() {
        let home = tempfile::tempdir().unwrap();
        let binary = program(home.path(), "echo 'SeaBIOS (version 1.16.3)'; exec sleep 60");
        let cancel = CancellationToken::new();
        assert_eq!(boot_firmware(&binary, Accel::Tcg, &cancel).await.unwrap(), Outcome::Good);
    }

    /// Trials use the arguments of machines, except for those that belong to one machine.
    #[test]
    fn a_kernel_is_tried_without_disks_networks_and_files() {
        let guest = guest_system(Path::new("/os"), "1");
        let line = with_kernel(Path::new("qemu"), Accel::Kvm, &guest).command_line();
        for given in
            ["-accel kvm -cpu host -smp ", "-kernel /os/kernel -initrd /os/initramfs", "panic=-1"]
        {
            assert!(line.contains(given), "{line}");
        }
        for own in ["/os/base", "-netdev", "-blockdev", "-pidfile", "-daemonize", "-name"] {
            assert!(!line.contains(own), "{line}");
        }
    }
}
