//! QEMU's process: finding it, and ending it.
//!
//! QEMU writes its process ID to a file, and keeps that file locked while it runs. The lock, not
//! the number in the file, shows whether QEMU runs, and as which process: the number may belong to
//! another process by now. Signals are sent through a handle of the process, and cannot reach another one.
//!
//! A QEMU that exits normally removes the file; one that is killed, or crashes, leaves it.
//!
//! QEMU exists longer than that lock. It leaves skep's process group before it writes the file, so it outlives an
//! interrupted start, and it removes the file before its ports are closed. So QEMU also inherits a [`Claim`], which
//! lasts from before its start until its exit.

use std::{
    fs::{File, OpenOptions, TryLockError},
    io,
    ops::ControlFlow,
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
    time::Duration,
};

use rustix::process::{Flock, FlockType, Pid, fcntl_getlk};
use skep_context::{deadline_after, poll_for, scaled};
use skep_guest::command::quote;
use skep_model::Reason;
use skep_process::{Program, platform::ProcessHandle};
use tokio_util::sync::CancellationToken;

use super::{
    devices::Devices,
    record::{LOCK, PID},
};
use crate::host::HostRoot;

/// How often to check whether a process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long QEMU has to write its process ID file after its start, and to exit after it has removed the file.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A QEMU that runs, or has just exited.
#[derive(Debug)]
pub(super) struct Process {
    handle: ProcessHandle,
    pid: Pid,
}

/// The lock on a machine's file [`LOCK`], which only one QEMU has at a time. One that an earlier release of skep has
/// started only locks its process ID file.
#[derive(Debug)]
pub(super) struct Claim(File);

impl Claim {
    /// Claims the machine in `directory` for a new QEMU. Returns `None` if the machine already has one.
    pub(super) async fn take(directory: &Path) -> Result<Option<Self>, Reason> {
        let lock_file = directory.join(LOCK);
        let created = OpenOptions::new().append(true).create(true).mode(0o600).open(lock_file);
        created.map_err(|error| error.to_string())?;
        Ok(match await_presence(directory).await? {
            Presence::Present(_) => None,
            Presence::Absent(claim) => Some(claim),
        })
    }

    /// Returns `None` if another process has the claim.
    fn try_take(lock_file: &Path) -> io::Result<Option<Self>> {
        // NFS only locks files that are open for writing.
        let file = OpenOptions::new().append(true).open(lock_file)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self(file))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Passes the claim to QEMU. Linux releases the files of an exiting process from the highest descriptor down, so
    /// the claim outlasts QEMU's sockets.
    pub(super) fn pass_to(self, qemu: Program) -> Program {
        qemu.keep_open(self.0)
    }
}

/// Returns the QEMU of the machine in `directory`, after waiting for one that is starting or exiting. Creates no file,
/// so that it works on a full disk.
pub(super) async fn find_settled(directory: &Path) -> Result<Option<Process>, Reason> {
    if !directory.join(LOCK).exists() {
        return find(&directory.join(PID)).map_err(|error| error.to_string().into());
    }
    Ok(match await_presence(directory).await? {
        Presence::Present(process) => Some(process),
        Presence::Absent(_) => None,
    })
}

/// Whether the machine in `directory` has a QEMU, even one that is starting or exiting. Unreadable locks count as free.
pub(super) fn exists(directory: &Path) -> bool {
    matches!(is_alive(&directory.join(PID)), Ok(true))
        || matches!(Claim::try_take(&directory.join(LOCK)), Ok(None))
}

/// The result of [`await_presence`].
enum Presence {
    Present(Process),
    Absent(Claim),
}

/// Waits until QEMU has locked its process ID file, or no QEMU has the claim.
async fn await_presence(directory: &Path) -> Result<Presence, Reason> {
    let lock_file = directory.join(LOCK);
    let look = || async {
        let presence = match find(&directory.join(PID))? {
            Some(process) => Some(Presence::Present(process)),
            None => Claim::try_take(&lock_file)?.map(Presence::Absent),
        };
        Ok::<_, io::Error>(presence.map_or(ControlFlow::Continue(()), ControlFlow::Break))
    };
    let uncancelled = CancellationToken::new();
    let end = deadline_after(scaled(SETTLE_TIMEOUT));
    let polled = poll_for("the start or exit of QEMU", &uncancelled, POLL_INTERVAL, end, look);
    polled.await.map_err(|error| error.to_string())?.met().map_err(|()| {
        let fix =
            format!("end the process that `fuser {}` shows", quote(&lock_file.to_string_lossy()));
        Reason::new("its QEMU has no process ID file and does not exit", fix.into())
    })
}

/// Whether a process holds the lock on a process ID file.
pub(super) fn is_alive(pid_file: &Path) -> io::Result<bool> {
    lock_holder(pid_file).map(|holder| holder.is_some())
}

/// Returns the process that holds the lock on a process ID file.
pub(super) fn find(pid_file: &Path) -> io::Result<Option<Process>> {
    loop {
        let pid = match lock_holder(pid_file)? {
            None => return Ok(None),
            Some(Some(pid)) => pid,
            Some(None) => {
                return Err(io::Error::other("it runs in another container: run skep there"));
            }
        };
        let Some(handle) = ProcessHandle::open(pid.as_raw_nonzero().get())? else { continue };
        // The process held the lock before and holds it now, so the handle is not of a later
        // process with the same ID.
        if lock_holder(pid_file)? == Some(Some(pid)) {
            return Ok(Some(Process { handle, pid }));
        }
    }
}

/// Returns the lock's holder. The inner `None` is a process in another container, which is not
/// visible here.
fn lock_holder(pid_file: &Path) -> io::Result<Option<Option<Pid>>> {
    // Write locks need a file that is open for writing.
    let file = match OpenOptions::new().read(true).write(true).open(pid_file) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let lock = fcntl_getlk(&file, &Flock::from(FlockType::WriteLock))?;
    Ok(lock.map(|lock| lock.pid))
}

impl Process {
    pub(super) fn pid(&self) -> Pid {
        self.pid
    }

    /// Reads the machine's devices from the arguments of the process, whichever release of skep
    /// started it.
    pub(super) fn devices(&self, host: &HostRoot) -> io::Result<Devices> {
        Ok(Devices::of(self.arguments(host)?.iter().map(String::as_str)))
    }

    /// Whether the machine has booted in this process, rather than continued from saved memory.
    pub(super) fn has_booted(&self, host: &HostRoot) -> io::Result<bool> {
        Ok(!self.arguments(host)?.iter().any(|word| word == "-incoming"))
    }

    fn arguments(&self, host: &HostRoot) -> io::Result<Vec<String>> {
        let path = host.path(&format!("/proc/{}/cmdline", self.pid.as_raw_nonzero()));
        let line = skep_read::bytes(path, skep_read::limit::SYSTEM)?;
        let line = String::from_utf8_lossy(&line);
        Ok(line.trim_end_matches('\0').split('\0').skip(1).map(str::to_owned).collect())
    }

    pub(super) fn kill(&self) -> io::Result<()> {
        self.handle.kill()
    }

    pub(super) fn has_exited(&self) -> io::Result<bool> {
        self.handle.has_exited()
    }

    /// Waits until the process has exited, which also releases its locks and sockets.
    pub(super) async fn ended(&self) -> io::Result<()> {
        while !self.has_exited()? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use skep_process::{Output, ProcessError};
    use tokio::task::JoinHandle;

    use super::*;

    /// Locks a file as QEMU does, reports that, and keeps running. A `struct flock` begins with its type, and zeros
    /// select the whole file. Perl comes with git.
    const HOLDER: &str = r#"use Fcntl;
open my $file, ">", $ARGV[0] or die;
fcntl $file, F_SETLK, my $lock = pack "s x62", F_WRLCK or die;
syswrite STDOUT, "locked\n";
sleep 60"#;

    /// Starts a process that holds the lock on a process ID file, with further arguments, as QEMU would have them.
    pub(in super::super) async fn hold(
        path: &Path,
        arguments: &[&str],
    ) -> JoinHandle<Result<Output, ProcessError>> {
        let (locked, is_locked) = tokio::sync::oneshot::channel();
        let holder = Program::new("perl").args(["-e", HOLDER]).arg(path).args(arguments);
        let run = tokio::spawn(async move {
            let mut locked = Some(locked);
            let cancel = CancellationToken::new();
            holder
                .run_with(&cancel, |line| {
                    assert_eq!(line, "locked");
                    locked.take().unwrap().send(()).unwrap();
                })
                .await
        });
        is_locked.await.unwrap();
        run
    }

    #[tokio::test]
    async fn who_holds_the_lock_is_found_killed_and_gone() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("pid");
        assert!(!is_alive(&path).unwrap());
        std::fs::write(&path, "1\n").unwrap();
        assert!(!is_alive(&path).unwrap(), "a number in a file is not a process");

        let run = hold(&path, &[]).await;
        let process = find(&path).unwrap().unwrap();
        process.kill().unwrap();
        process.ended().await.unwrap();
        assert!(!is_alive(&path).unwrap());
        process.kill().unwrap();
        run.await.unwrap().unwrap_err();
    }

    #[tokio::test(start_paused = true)]
    async fn a_claim_that_never_ends_is_an_error() {
        let home = tempfile::tempdir().unwrap();
        let _claim = Claim::take(home.path()).await.unwrap().unwrap();
        let advice = find_settled(home.path()).await.unwrap_err().advice().unwrap();
        let command = format!("`fuser {}/lock`", home.path().display());
        assert!(advice.words().unwrap().contains(&command), "{advice:?}");
    }
}
