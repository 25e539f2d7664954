//! Runs `skep` and calls a function when a step begins, as reported in its events.

use std::os::unix::process::ExitStatusExt as _;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use skep_process::{ProcessError, Program};
use tokio_util::sync::CancellationToken;

use crate::{Lab, lab, run};

/// The result of a watched `skep`.
#[derive(Debug)]
pub struct Watched {
    /// The exit status; `None` if a signal ended the process.
    pub code: Option<i32>,
    /// All lines of the output.
    pub lines: Vec<String>,
    /// Whether the step began.
    pub happened: bool,
}

/// Runs `skep` on a lab's cluster. When `step` begins for the first time on any machine, calls
/// `act` with the process ID.
///
/// # Panics
/// If `skep` cannot be started, or exceeds the time limit.
pub fn watch(lab: &Lab, words: &str, step: &str, mut act: impl FnMut(Pid)) -> Watched {
    let mut happened = false;
    let watched = each_step(lab, words, |begun, _, pid| {
        if begun == step && !std::mem::replace(&mut happened, true) {
            act(pid);
        }
    });
    Watched { happened, ..watched }
}

/// As [`watch`], but calls `act` for every step, with its name, its subject and the process ID.
///
/// # Panics
/// As [`watch`].
pub fn each_step(lab: &Lab, words: &str, mut act: impl FnMut(&str, &str, Pid)) -> Watched {
    // `exec` keeps the process ID that the shell prints.
    let words: Vec<_> = words.split_whitespace().collect();
    let mut program = Program::new("sh")
        .args(["-c", "echo $$ >&2; exec \"$@\"", "sh"])
        .arg(run::skep())
        .args(&words)
        .args(lab::driver(&words))
        .args(["--progress", "json", "--name", lab.cluster()])
        .deadline(std::time::Duration::from_secs(300));
    for (name, value) in lab.environment() {
        program = program.env(name, value);
    }
    let (mut pid, mut happened, mut lines) = (None, false, Vec::new());
    let look = |line: &str| {
        lines.push(line.to_owned());
        pid = pid.or_else(|| Pid::from_raw(line.parse().ok()?));
        let event = serde_json::from_str::<Value>(line).unwrap_or_default();
        let step = event["step"].as_str().filter(|_| event["event"] == "started");
        if let (Some(step), Some(pid)) = (step, pid) {
            happened = true;
            act(step, event["subject"].as_str().unwrap_or_default(), pid);
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime can be made");
    let cancel = CancellationToken::new();
    let code = match runtime.block_on(program.run_with(&cancel, look)) {
        Ok(_) => Some(0),
        Err(ProcessError::Failed { status, .. }) => status.signal().map_or(status.code(), |_| None),
        Err(error) => panic!("{error}"),
    };
    Watched { code, lines, happened }
}

/// As [`watch`], but sends a signal.
///
/// # Panics
/// As [`watch`], and if the step never began.
#[track_caller]
pub fn interrupt(lab: &Lab, words: &str, step: &str, signal: Signal) -> Watched {
    let watched = watch(lab, words, step, |pid| {
        // The process may have exited; its status shows that.
        let _ = kill_process(pid, signal);
    });
    assert!(watched.happened, "`{step}` never began:\n{}", watched.lines.join("\n"));
    watched
}
