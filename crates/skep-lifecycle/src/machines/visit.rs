//! Logins to hosts that the store does not have yet.

use std::path::Path;

use skep_access::{ClusterError, Home};
use skep_context::Context;
use skep_guest::{
    Access, Guest, KnownHosts,
    adopt::{self, AdoptError},
};
use skep_model::{ClusterName, Events};
use skep_store::{
    kept,
    layout::{ClusterLayout, MachineLayout},
};

use super::{
    NewMachine,
    host_keys::{HostKeys, find_keys, require_keys},
    ssh_routes::prepare_access,
};

/// Logs in to a host as a machine of the cluster `name`, and writes its login files to `staged`. The connection stays open
/// for the next visit.
pub(super) async fn visit_host(
    home: &Home,
    name: &ClusterName,
    host: &NewMachine,
    staged: &Path,
    own_file: Option<&Path>,
    context: Context<'_>,
) -> Result<(HostKeys, Guest), ClusterError> {
    let cancel = context.cancel;
    let silent = Events::none();
    let quiet = Context { events: &silent, ..context };
    let files = ClusterLayout::at(staged).machine(&host.name);
    let access = prepare_visit(home, name, host, staged)?;
    let mut keys = match require_keys(home, &access, cancel).await? {
        Some(lines) => HostKeys { machine: host.name.clone(), lines, is_first_sight: false },
        None => {
            let empty = &KnownHosts::default();
            Box::pin(find_keys(&host.name, &access, empty, own_file, empty, quiet)).await?
        }
    };
    if let Some(own) = own_file.and_then(|file| KnownHosts::read(file).ok()) {
        keys.lines = own.mark_revoked(&keys.lines);
    }
    kept::write(&files.known_hosts(), keys.lines.as_bytes())?;
    match Guest::visit(&access, &keys.lines, cancel).await {
        Ok(guest) => Ok((keys, guest)),
        Err(error) => Err(adopt::explain(&access, &keys.lines, error, cancel).await.into()),
    }
}

/// Writes the route and the key of a host to `staged`, and returns its login.
pub(super) fn prepare_visit(
    home: &Home,
    name: &ClusterName,
    host: &NewMachine,
    staged: &Path,
) -> Result<Access, ClusterError> {
    let files = ClusterLayout::at(staged).machine(&host.name);
    let mut access = prepare_access(home, name, host, staged)?;
    if copy_key(host, &files)? {
        access.key = files.ssh_key();
    } else if let Some(key) = host.key.as_ref().filter(|_| access.route().is_some()) {
        // A public or encrypted key selects one of the agent's keys.
        access.key = key.canonicalize().unwrap_or_default();
    }
    Ok(access)
}

/// Returns whether the host has a usable key. Otherwise the user's own `ssh` logs in: the file may name the key of a colleague.
pub(super) fn copy_key(host: &NewMachine, files: &MachineLayout) -> Result<bool, ClusterError> {
    let key = host.key.as_ref().and_then(|path| skep_read::text(path, skep_read::limit::KEY).ok());
    let Some(key) = key.filter(|key| skep_guest::check_private_key(key).is_ok()) else {
        return Ok(false);
    };
    kept::write(&files.ssh_key(), key.as_bytes())?;
    Ok(true)
}

/// Names the user's `file` in the error about a changed host key, instead of the staged pin.
pub(super) fn explain_other_key(error: ClusterError, file: Option<&Path>) -> ClusterError {
    let (
        ClusterError::Host(AdoptError::HostKeyChanged { machine, address, pinned, shown, .. }),
        Some(file),
    ) = (&error, file)
    else {
        return error;
    };
    let text = format!(
        "{machine} at {address} has the host key {shown}, but {} has {pinned}",
        file.display()
    );
    let fix = "if the host was reinstalled, replace its lines in that file; otherwise another machine uses this address";
    ClusterError::refusal(text, fix)
}
