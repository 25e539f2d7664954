//! Errors of operations on a machine.

use std::{io, net::SocketAddr, path::PathBuf, time::Duration};

use skep_model::Advise;
use skep_process::ProcessError;

use crate::{obstacle::Obstacle, unmet::Unmet};

/// Why an operation on a machine failed. Each error names the machine.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GuestError {
    #[error("cannot log in to {machine} at {address}: {obstacle}{} ({})", waited_text(.waited), .obstacle.hint())]
    Unreachable {
        machine: String,
        /// The address of its sshd.
        address: SocketAddr,
        obstacle: Obstacle,
        /// The time spent waiting, if any.
        waited: Option<Duration>,
    },
    /// A path in the [`Access`](crate::Access) that `ssh` does not support.
    #[error("{} {reason}", .path.display())]
    BadPath { path: PathBuf, reason: &'static str },
    /// An invalid user name.
    #[error("the user name `{user}` {reason}")]
    BadUser {
        /// The name, with control characters escaped.
        user: String,
        reason: &'static str,
    },
    /// A host that cannot be reached as it is named.
    #[error("cannot log in to {host}: {reason}")]
    BadHost { host: String, reason: String },
    /// Invalid jump hosts.
    #[error("invalid jump host `{jump}`: use [USER@]HOST[:PORT]")]
    BadJump {
        /// With control characters escaped.
        jump: String,
    },
    #[error("cannot create an SSH key")]
    Key(#[source] ssh_key::Error),
    #[error("cannot start an SSH connection to {machine}")]
    Ssh {
        machine: String,
        #[source]
        source: ProcessError,
    },
    #[error("the SSH connection to {machine} cannot {action}")]
    Master {
        machine: String,
        /// The attempted action: `run a command`.
        action: &'static str,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("the connection to {machine} was lost during {what}; the result is unknown")]
    Lost { machine: String, what: String },
    /// A command's status was not 0.
    #[error("{what} failed on {machine} with status {code}{}", indent_output(.stderr))]
    Failed {
        machine: String,
        what: String,
        code: i32,
        /// The end of its output.
        stderr: String,
    },
    #[error("{what} did not finish on {machine} within {} s{}", .deadline.as_secs_f32(), indent_output(.stderr))]
    Deadline {
        machine: String,
        what: String,
        deadline: Duration,
        /// The end of its output.
        stderr: String,
    },
    #[error("{what} on {machine} was interrupted")]
    Cancelled { machine: String, what: String },
    /// The machine is reachable but not ready.
    #[error("{machine} is not ready after {:.1} s:{}", .waited.as_secs_f32(), unmet_text(.unmet))]
    NotReady {
        machine: String,
        waited: Duration,
        /// Unmet requirements, each with its reason and a hint.
        unmet: Vec<Unmet>,
    },
    /// The engine ends at its start, usually because of an invalid setting.
    #[error("the engine of {machine} does not start: {reason}")]
    EngineRefuses {
        machine: String,
        /// The engine's message, which names the setting.
        reason: String,
    },
    #[error("cannot {action} {}", .path.display())]
    Local {
        /// The attempted action: `read`, `write`, `lock`.
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

impl Advise for GuestError {}

impl GuestError {
    pub(crate) fn local(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| GuestError::Local { action, path, source }
    }
}

fn waited_text(waited: &Option<Duration>) -> String {
    waited.map(|time| format!(" after {:.1} s", time.as_secs_f32())).unwrap_or_default()
}

fn indent_output(text: &str) -> String {
    let text = text.trim();
    if text.is_empty() { String::new() } else { format!(":\n  {}", text.replace('\n', "\n  ")) }
}

fn unmet_text(unmet: &[Unmet]) -> String {
    let lines = |unmet: &Unmet| format!("\n  {}", unmet.to_string().replace('\n', "\n  "));
    unmet.iter().map(lines).collect()
}
