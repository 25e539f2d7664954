//! Why a swarm is not backed up, restored or recovered.

use std::path::PathBuf;

use skep_model::{ClusterName, MachineName};

use crate::swarms::format_names;

/// A refusal before any change.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryError {
    #[error("managers that do not respond may still have the swarm: {}", .managers.join(", "))]
    ManagersMayRun { managers: Vec<String> },
    #[error("no manager has an intact copy of the swarm's state")]
    NoState { last_backup: Option<PathBuf> },
    #[error(
        "the swarm's state is encrypted with its unlock key; without that or a backup, its services, secrets, configs, \
         networks and node labels are lost, and only volumes and images remain"
    )]
    NeedsUnlockKey,
    #[error("the unlock key is wrong")]
    WrongUnlockKey,
    #[error("the swarm's state is damaged: {reason}")]
    DamagedState { reason: String },
    #[error("{machine} no longer has the address {address} at which the nodes know it")]
    AddressChanged { machine: MachineName, address: String },
    /// With a `backup`, it was the restoration of that file.
    #[error("the swarm's recovery was interrupted")]
    Interrupted { backup: Option<PathBuf> },
    /// `volumes` are those of a restore of single volumes.
    #[error("the restore of backup {} is unfinished", .backup.display())]
    RestoreUnfinished {
        backup: PathBuf,
        is_data_only: bool,
        uses_dumps: bool,
        volumes: Vec<String>,
    },
    #[error("the swarm's recovery was interrupted, and {manager} has started another swarm since")]
    OtherSwarm { manager: MachineName },
    #[error(
        "the swarm has continued without {}, whose old state could start a second one",
        Vec::from_iter(.machines.iter().map(MachineName::as_str)).join(", ")
    )]
    Gone { machines: Vec<MachineName> },
    #[error(
        "{machine} has autolock, with which its engine would stop the swarm and not restart it"
    )]
    Autolock { machine: MachineName },
    #[error("the node of {machine} has stopped, but its disk still has the swarm's state")]
    Stopped { machine: MachineName },
    #[error("cluster {cluster} runs a swarm with {content}")]
    SwarmRuns { cluster: ClusterName, content: String },
    #[error(
        "the backup is from Docker {backup}, whose state the older Docker {engine} of {machine} would read only partly"
    )]
    OlderEngine { machine: MachineName, engine: String, backup: String },
    #[error("no running machine is left for node {node} of the backup")]
    #[doc(hidden)]
    TooFewMachines { node: String },
    #[error("{} {} unreachable", format_names(.machines), if .machines.len() == 1 { "is" } else { "are" })]
    #[doc(hidden)]
    Unreachable { machines: Vec<MachineName> },
    /// Machines that do not respond are in the way of a replacement of the `named` ones.
    #[error("the replacement also needs {}, but got no response", format_names(.silent))]
    #[doc(hidden)]
    NeedsMachines { named: Vec<MachineName>, silent: Vec<MachineName> },
    #[error("the replacement of {} was interrupted", format_names(.machines))]
    #[doc(hidden)]
    ReplacementInterrupted { machines: Vec<MachineName>, with: Option<MachineName> },
    #[error("{machine} is not running, but its disk with the newest data still exists")]
    #[doc(hidden)]
    HasDisk { machine: MachineName },
    /// The host is the node of its machine.
    #[error("{machine} shows the host key {key}, which skep does not know")]
    #[doc(hidden)]
    UnknownKey { machine: MachineName, key: String },
    #[error("no backup has {}", .lost.join(", "))]
    #[doc(hidden)]
    NoBackup { lost: Vec<String> },
    #[error(
        "cannot tell whether the copy of volume {volume} on {} is newer than the backup",
        format_names(.holders)
    )]
    #[doc(hidden)]
    UncertainVolume { volume: String, holders: Vec<MachineName> },
    #[error("the backup is encrypted with a passphrase")]
    NeedsPassphrase,
    #[error("the backup is encrypted for a recipient's key")]
    NeedsIdentity,
    #[error("the passphrase or key does not decrypt the backup")]
    WrongBackupKey,
    #[error("{} is not an intact backup: {reason}", .path.display())]
    DamagedBackup { path: PathBuf, reason: String },
    #[error("the backup has format {format}, which needs a newer skep")]
    NewerFormat { format: u64 },
    /// The file was to be imported as `volume`, which has the form `[NODE:]NAME`.
    #[error(
        "{} is {}, not the archive of a volume",
        .path.display(),
        if *.is_encrypted { "an encrypted backup" } else { "a backup of a swarm" }
    )]
    #[doc(hidden)]
    NotAVolume { path: PathBuf, is_encrypted: bool, volume: String },
}

impl RecoveryError {
    /// Returns [`RecoveryError::DamagedState`].
    pub fn damaged(reason: impl std::fmt::Display) -> Self {
        Self::DamagedState { reason: reason.to_string() }
    }
}
