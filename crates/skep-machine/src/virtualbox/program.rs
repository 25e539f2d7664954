//! Finds and runs VBoxManage.

use std::{
    ffi::{OsStr, OsString},
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_context::{cancellable, scaled};
use skep_process::{ProcessError, Program};
use skep_store::Lock;
use tokio::{sync::OnceCell, time::Instant};
use tokio_util::sync::CancellationToken;

use super::{parse::split_warning, version::Version};
use crate::{
    MachineError, storage,
    vbox_error::{Cause, Refusal, VBoxError},
};

/// Time limit for a call; most take a tenth of a second.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Factor of the time limit for calls that write disks or start machines.
const LONGER: u32 = 10;
/// Time limit for retries while VirtualBox is busy, from the first refusal on.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Names on the PATH, then the paths of installers that do not add VBoxManage to the PATH.
const PLACES: [&str; 7] = [
    "VBoxManage",
    "vboxmanage",
    "/usr/local/bin/VBoxManage",
    "/usr/lib/virtualbox/VBoxManage",
    "/opt/VirtualBox/VBoxManage",
    "/Applications/VirtualBox.app/Contents/MacOS/VBoxManage",
    r"C:\Program Files\Oracle\VirtualBox\VBoxManage.exe",
];

#[derive(Debug, Clone)]
pub(super) struct Installation {
    pub(super) program: PathBuf,
    pub(super) version: Version,
    /// The warning about its kernel module, if that is missing.
    pub(super) warning: Option<String>,
}

pub(super) struct VBoxManage {
    /// Names and paths to try, in order.
    pub(super) places: Vec<PathBuf>,
    pub(super) deadline: Duration,
    lock: PathBuf,
    holder: String,
    found: OnceCell<Installation>,
}

impl fmt::Debug for VBoxManage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VBoxManage").field("found", &self.found.get()).finish_non_exhaustive()
    }
}

impl VBoxManage {
    /// `lock` is the lock file of this user for operations that VirtualBox cannot run in parallel.
    /// `holder` describes this program to others.
    pub(super) fn new(lock: PathBuf, holder: String) -> Self {
        let places = PLACES.map(PathBuf::from).to_vec();
        Self { places, deadline: scaled(CALL_TIMEOUT), lock, holder, found: OnceCell::new() }
    }

    /// Finds VBoxManage and its version, once.
    pub(super) async fn find(
        &self,
        cancel: &CancellationToken,
    ) -> Result<&Installation, VBoxError> {
        self.found.get_or_try_init(|| self.locate(cancel)).await
    }

    async fn locate(&self, cancel: &CancellationToken) -> Result<Installation, VBoxError> {
        for program in &self.places {
            let asked = Program::new(program).arg("--version").deadline(self.deadline);
            let text = match capture_output(&asked, cancel).await {
                Ok(text) => text,
                Err(VBoxError::Process(ProcessError::NotFound { .. })) => continue,
                Err(error) => return Err(error),
            };
            let (warning, text) = split_warning(&text);
            let last = text.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default();
            let Some(version) = Version::parse(last.trim()) else {
                let text =
                    format!("`{}` is not VBoxManage: it printed {last:?}", program.display());
                return Err(VBoxError::Refused(Refusal { cause: Cause::Other, text }));
            };
            return Ok(Installation { program: program.clone(), version, warning });
        }
        Err(VBoxError::Missing)
    }

    /// Runs a call and returns its output. Retries while VirtualBox is busy.
    pub(super) async fn run(
        &self,
        call: Call,
        cancel: &CancellationToken,
    ) -> Result<String, VBoxError> {
        let found = self.find(cancel).await?;
        let deadline = self.deadline * if call.is_long { LONGER } else { 1 };
        let mut program = Program::new(&found.program).args(&call.arguments).deadline(deadline);
        if let Some(bytes) = call.stdin {
            program = program.stdin(bytes);
        }
        // VirtualBox's service takes time to start, and a stopped machine stays locked briefly.
        let mut first_refusal = None;
        loop {
            let answer = capture_output(&program, cancel).await;
            let is_busy = matches!(
                answer.as_ref().map_err(VBoxError::cause),
                Err(Some(Cause::NotReady | Cause::Busy | Cause::Locked))
            );
            // The first call alone can take longer than the limit.
            let waited = first_refusal.get_or_insert_with(Instant::now).elapsed();
            if !is_busy || waited >= scaled(RETRY_TIMEOUT) {
                return answer.map(|text| split_warning(&text).1.to_owned());
            }
            tokio::select! {
                () = cancel.cancelled() => return Err(VBoxError::Cancelled),
                () = tokio::time::sleep(scaled(RETRY_INTERVAL).max(waited / 4)) => {}
            }
        }
    }

    /// Acquires the lock for operations that VirtualBox cannot run in parallel: on host-only
    /// interfaces and DHCP servers, and the choice of a name. The time limits of calls also limit
    /// how long it is held, and the system releases it when its holder exits.
    pub(super) async fn lock(&self, cancel: &CancellationToken) -> Result<Lock, MachineError> {
        cancellable(cancel, async { Ok(storage::lock(&self.lock, &self.holder).await?) }).await
    }
}

async fn capture_output(
    program: &Program,
    cancel: &CancellationToken,
) -> Result<String, VBoxError> {
    match program.run_any(cancel).await {
        Ok((status, output)) if status.success() => {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        }
        Ok((_, output)) => {
            let mut said = String::from_utf8_lossy(&output.stderr).into_owned();
            if said.trim().is_empty() {
                let stdout = String::from_utf8_lossy(&output.stdout);
                said.push_str(split_warning(&stdout).1);
            }
            Err(VBoxError::Refused(Refusal::read(&said)))
        }
        Err(ProcessError::Cancelled { .. }) => Err(VBoxError::Cancelled),
        Err(ProcessError::Deadline { command, deadline, .. }) => {
            Err(VBoxError::Silent { command, deadline })
        }
        Err(error) => Err(VBoxError::Process(error)),
    }
}

#[derive(Debug, Clone)]
pub(super) struct Call {
    arguments: Vec<OsString>,
    stdin: Option<Vec<u8>>,
    is_long: bool,
}

impl Call {
    pub(super) fn new<A: AsRef<OsStr>>(words: impl IntoIterator<Item = A>) -> Self {
        let arguments = words.into_iter().map(|word| word.as_ref().to_owned()).collect();
        Self { arguments, stdin: None, is_long: false }
    }

    pub(super) fn words<A: AsRef<OsStr>>(mut self, words: impl IntoIterator<Item = A>) -> Self {
        self.arguments.extend(words.into_iter().map(|word| word.as_ref().to_owned()));
        self
    }

    /// Adds an argument that is a path.
    pub(super) fn path(self, path: &Path) -> Self {
        self.words([path])
    }

    pub(super) fn stdin(mut self, bytes: Vec<u8>) -> Self {
        self.stdin = Some(bytes);
        self
    }

    /// Allows more time, for a call that writes a disk or starts a machine.
    pub(super) fn long(mut self) -> Self {
        self.is_long = true;
        self
    }
}
