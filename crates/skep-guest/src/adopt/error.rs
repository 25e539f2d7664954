//! Errors of adopting a host.

use std::{net::SocketAddr, path::PathBuf};

use skep_model::{Advice, Advise, Reason, Setting};
use skep_process::ProcessError;

use crate::GuestError;

/// Why a host cannot be adopted as requested. Each error names the machine and the fix.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdoptError {
    #[error("{machine} at {address} offers no host key: {reason}")]
    NoHostKey {
        machine: String,
        address: SocketAddr,
        /// The reason and the fix.
        reason: String,
    },
    /// The host's key differs from the pinned one.
    #[error(
        "{machine} at {address} has the host key {shown}, but {pinned} was recorded: if the host \
         was reinstalled, remove {}; otherwise another machine uses this address",
        .file.display()
    )]
    HostKeyChanged {
        machine: String,
        address: SocketAddr,
        /// The fingerprint of the pinned key: `ED25519 SHA256:…`.
        pinned: String,
        /// The fingerprint of the current key.
        shown: String,
        file: PathBuf,
    },
    #[error("cannot read the host key of {machine}")]
    Scan {
        machine: String,
        #[source]
        source: ProcessError,
    },
    /// The login user is not root, and there is no `sudo`.
    #[error(
        "{user} on {machine} is not root, and there is no sudo: log in as root (--ssh-user root), \
         or install sudo"
    )]
    NoSudo { machine: String, user: String },
    /// `sudo` asks for a password, or refuses.
    #[error(
        "sudo asks {user} on {machine} for a password: log in as root (--ssh-user root), or allow \
         {user} to use sudo without one, with the line `{user} ALL=(ALL) NOPASSWD: ALL` in \
         /etc/sudoers.d/{user}{}", quote_reason(.reason)
    )]
    SudoPassword {
        machine: String,
        user: String,
        /// The message of `sudo`, unless it asked for a password.
        reason: String,
    },
    /// The host belongs to another store or cluster, or to another swarm.
    #[error("{machine} {}", .reason.text)]
    Taken {
        machine: String,
        /// The owner, and how to release the host.
        reason: Reason,
    },
    /// No engine, and installation was not permitted.
    #[error("{machine} ({system}) has no Docker Engine")]
    NoEngine {
        machine: String,
        /// The distribution and its release.
        system: String,
    },
    /// No engine, and skep cannot install one.
    #[error("skep cannot install an engine on {machine} ({system}): {reason}")]
    CannotInstall {
        machine: String,
        system: String,
        /// The reason and the fix.
        reason: String,
    },
    /// The host's service manager is not supported.
    #[error(
        "{machine} ({system}) has no supported service manager (systemd, OpenRC, runit or \
         /etc/init.d)"
    )]
    NoInit { machine: String, system: String },
    /// An invalid file on the host.
    #[error("cannot extend {path} on {machine}: {reason}")]
    Damaged {
        machine: String,
        path: String,
        #[source]
        reason: Damage,
    },
    /// An engine option that the host's service manager cannot pass to the engine.
    #[error("cannot set the engine option `{option}` on {machine}: {reason}")]
    Option { machine: String, option: String, reason: &'static str },
    #[error(transparent)]
    Guest(#[from] GuestError),
}

/// The problem with a file on the host, and the fix.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Damage {
    #[error("it is not a JSON object ({0}); fix or remove it, then try again")]
    NoObject(#[source] serde_json::Error),
    #[error("its previous content is unreadable ({0})")]
    Before(#[source] serde_json::Error),
    #[error(transparent)]
    Unwritable(serde_json::Error),
    #[error("it sets {0}, which skep must set: remove it")]
    Flag(String),
}

impl Advise for AdoptError {
    fn advice(&self) -> Option<Advice> {
        match self {
            AdoptError::Taken { reason, .. } => reason.advice(),
            AdoptError::NoEngine { .. } => Some(Advice::set_instead(
                "{} installs one from the distribution's packages",
                [Setting::InstallEngine],
            )),
            _ => None,
        }
    }
}

impl AdoptError {
    /// Whether the host is unchanged after this error.
    pub fn is_refusal(&self) -> bool {
        match self {
            AdoptError::NoHostKey { .. }
            | AdoptError::HostKeyChanged { .. }
            | AdoptError::Scan { .. }
            | AdoptError::NoSudo { .. }
            | AdoptError::SudoPassword { .. }
            | AdoptError::Taken { .. }
            | AdoptError::NoEngine { .. }
            | AdoptError::CannotInstall { .. } => true,
            AdoptError::NoInit { .. }
            | AdoptError::Damaged { .. }
            | AdoptError::Option { .. }
            | AdoptError::Guest(_) => false,
        }
    }
}

fn quote_reason(reason: &str) -> String {
    if reason.is_empty() { String::new() } else { format!(" (it says: {reason})") }
}
