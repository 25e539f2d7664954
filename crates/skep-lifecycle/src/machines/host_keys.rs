//! The keys of existing hosts, from a `known_hosts` file that a team keeps with its cluster file.

use std::{path::Path, time::Duration};

use futures_util::future::try_join_all;
use skep_access::{Cluster, ClusterError, Home};
use skep_context::Context;
use skep_guest::{Access, Guest, adopt};
use skep_machine::{DriverKind, DriverOptions, MachineId};
use skep_model::{Check, ClusterName, MachineName};
use tokio_util::sync::CancellationToken;

use super::NewMachine;

/// The keys of a host.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct HostKeys {
    pub machine: MachineName,
    /// For a `known_hosts` file.
    pub lines: String,
    /// Whether only the host itself has named them.
    pub is_first_sight: bool,
}

impl HostKeys {
    /// Returns the fingerprint of the key that logins use: `ED25519 SHA256:…`.
    pub fn fingerprint(&self) -> String {
        adopt::describe_pin(&self.lines)
    }
}

/// Returns how the user's own `ssh` reaches a host as a machine of the cluster `name`.
pub(super) fn describe_access(
    home: &Home,
    name: &ClusterName,
    machine: &NewMachine,
) -> Result<Access, ClusterError> {
    let Some(DriverOptions::Ssh(Some(host))) = &machine.driver else {
        return Err(ClusterError::request(format!("{} is not an existing host", machine.name)));
    };
    let id = MachineId { cluster: name.clone(), machine: machine.name.clone() };
    Ok(Access {
        host: host.address.into(),
        port: host.ssh_port,
        user: host.user.clone(),
        jump: host.jump.clone(),
        key: Default::default(),
        ..home.login(&id).access(None)
    })
}

/// Returns a host's lines in a file; none if the file does not exist.
async fn look_up(
    file: &Path,
    access: &Access,
    cancel: &CancellationToken,
) -> Result<String, ClusterError> {
    Ok(adopt::known_keys(file, &access.host.to_string(), access, cancel).await?)
}

/// Returns a host's lines in the file of [`Home::known_hosts`], if there is one.
///
/// # Errors
/// [`ClusterError::Preflight`] if the file lacks the host.
pub(super) async fn require_keys(
    home: &Home,
    access: &Access,
    cancel: &CancellationToken,
) -> Result<Option<String>, ClusterError> {
    let Some(file) = home.known_hosts() else { return Ok(None) };
    let lines = look_up(file, access, cancel).await?;
    if lines.is_empty() {
        let found = format!("{} has no key of {}", file.display(), access.host);
        let checks = vec![Check::fail("host key", found, "add its keys to that file")];
        return Err(ClusterError::Preflight { driver: DriverKind::Ssh.to_string(), checks });
    }
    Ok(Some(lines))
}

/// Returns the keys that this store or the user's own `known_hosts` file has of a host, or else those that it shows now.
pub(super) async fn find_keys(
    machine: &MachineName,
    access: &Access,
    own_file: Option<&Path>,
    context: Context<'_>,
) -> Result<HostKeys, ClusterError> {
    let keys = |lines, is_first_sight| HostKeys { machine: machine.clone(), lines, is_first_sight };
    for file in [Some(access.known_hosts.as_path()), own_file].into_iter().flatten() {
        let lines = look_up(file, access, context.cancel).await?;
        if !lines.is_empty() {
            return Ok(keys(lines, false));
        }
    }
    Ok(keys(adopt::pin(access, context.within(Duration::ZERO)).await?, true))
}

/// Returns the keys of the hosts that `file` lacks, to add them. `own_file` is the user's `~/.ssh/known_hosts`.
///
/// # Errors
/// [`ClusterError::Guest`] for a host that does not respond; [`ClusterError::Host`].
pub async fn list_missing_keys(
    home: &Home,
    name: &ClusterName,
    hosts: &[NewMachine],
    file: &Path,
    own_file: Option<&Path>,
    context: Context<'_>,
) -> Result<Vec<HostKeys>, ClusterError> {
    let each = hosts.iter().map(|machine| async move {
        let access = describe_access(home, name, machine)?;
        if !look_up(file, &access, context.cancel).await?.is_empty() {
            return Ok(None);
        }
        find_keys(&machine.name, &access, own_file, context).await.map(Some)
    });
    Ok(try_join_all(each).await?.into_iter().flatten().collect())
}

/// Replaces the keys that the store has pinned by those in `file`, so that a reinstalled host needs one commit, and a key
/// that was removed from the file stops being trusted. Hosts that the file lacks keep their keys.
///
/// # Errors
/// [`ClusterError::Store`], [`ClusterError::Host`].
pub async fn update_pins(
    cluster: &Cluster,
    file: &Path,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let hosts =
        cluster.record().machines.iter().filter(|one| one.options.kind() == DriverKind::Ssh);
    let each = hosts.map(|machine| async move {
        let access = cluster.access(machine)?;
        let lines = look_up(file, &access, cancel).await?;
        let pinned =
            skep_read::text(&access.known_hosts, skep_read::limit::KEY).unwrap_or_default();
        if lines.is_empty() || lines == pinned {
            return Ok(());
        }
        skep_store::kept::write(&access.known_hosts, lines.as_bytes())?;
        if !pinned.lines().any(|old| lines.lines().any(|new| new == old)) {
            // An open connection does not check the key again.
            Guest::close_master(&access, cancel).await?;
        }
        Ok::<_, ClusterError>(())
    });
    try_join_all(each).await.map(drop)
}
