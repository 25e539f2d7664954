//! The existing hosts of a file: their keys, and the cluster that they may be already.

mod identity;
mod new_hosts;

use std::path::{Path, PathBuf};

#[doc(hidden)]
pub use skep_access::team::forget_lost;
use skep_access::{Cluster, ClusterError, Home, store::user_ssh::UserSsh, team};
use skep_context::Context;
use skep_lifecycle::machines::{
    attach,
    host_keys::{self, refresh_pins},
    moved_hosts::follow_hosts,
    ssh_routes::{follow_users, update_routes},
};
pub use skep_lifecycle::machines::{
    attach::{ExistingCluster, list_foreign_logins},
    host_keys::{HostKeys, update_pins},
};
#[doc(hidden)]
pub use skep_lifecycle::machines::{key_file::replace_keys, unknown_host::VisitedHost};
use skep_machine::DriverKind;
use skep_model::{Advice, ClusterName};
use skep_spec::{ClusterFile, ClusterSpec, UserEnvironment};

pub use self::identity::{find_replaced, find_store, select_store};
#[doc(hidden)]
pub use self::new_hosts::NewHosts;
use crate::{
    consent::{Consent, Question},
    observe::hosts::list_hosts,
};

/// Brings the store up to date with the hosts of a shared cluster, or adds the cluster to it if the hosts of `file` are that
/// cluster already. No host is changed. Returns the error if the store lacks the cluster, and no host has answered.
///
/// # Errors
/// [`ClusterError::Guarded`] if nothing confirms the keys of the hosts; as [`find_cluster`] for a host with another key, and
/// as [`team::refresh_store`].
pub async fn attach(
    home: &Home,
    name: &ClusterName,
    file: Option<&ClusterFile>,
    user: UserEnvironment<'_>,
    consent: &Consent,
    context: Context<'_>,
) -> Result<Option<ClusterError>, ClusterError> {
    let file = file.filter(|file| has_hosts_of(file, name));
    let hosts = match file {
        Some(file) => Some(file.to_hosts(user, context).await),
        None => None,
    };
    if let Some(Ok(spec)) = &hosts
        && let Ok(cluster) = Cluster::open(&spec.configure_home(home), name)
    {
        let hosts = list_hosts(name, spec);
        Box::pin(update_routes(&cluster, &hosts, context)).await?;
        Box::pin(follow_hosts(&cluster, &hosts, context)).await?;
    }
    if let Ok(cluster) = Cluster::open(home, name) {
        let team_file = file.and_then(ClusterFile::known_hosts);
        let team_file = team_file.as_deref();
        let own_file = find_own_keys(user);
        let own_file = own_file.as_deref();
        let mut revoked =
            Box::pin(refresh_pins(&cluster, team_file, own_file, context.cancel)).await?;
        if let Some(Ok(spec)) = &hosts {
            Box::pin(follow_users(&cluster, &list_hosts(name, spec), context)).await?;
        }
        Box::pin(team::refresh_store(home, name, context)).await?;
        // The hosts that colleagues have added come with their pins.
        if let Ok(cluster) = Cluster::open(home, name)
            && !list_foreign_logins(&cluster).is_empty()
        {
            revoked = Box::pin(refresh_pins(&cluster, team_file, own_file, context.cancel)).await?;
        }
        for machine in &revoked {
            let text = "the host key is revoked: give the host new keys, and pin them";
            context.events.warn(machine, text);
        }
    }
    let Some(hosts) = hosts else { return Ok(None) };
    // The refresh may have added hosts, or deleted the cluster.
    match Cluster::open(home, name) {
        Ok(cluster) if list_foreign_logins(&cluster).is_empty() => Ok(None),
        // The command reports a host that it cannot reach, and a plan an invalid one.
        Ok(cluster) => match hosts {
            Ok(spec) => replace_logins(&cluster, &spec, context).await.map(|()| None),
            Err(_) => Ok(None),
        },
        Err(ClusterError::NoCluster { .. }) => match hosts {
            Ok(spec) => {
                attach_hosts(home, name, &spec, find_own_keys(user).as_deref(), consent, context)
                    .await
            }
            Err(error) => Ok(Some(error)),
        },
        // The command reports a damaged record.
        Err(_) => Ok(None),
    }
}

/// Returns the keys of the hosts of `file` that the `known_hosts` file at `path` lacks.
///
/// # Errors
/// As [`ClusterFile::to_hosts`], [`select_store`] and [`list_missing_keys`].
#[doc(hidden)]
pub async fn list_unpinned_keys(
    home: &Home,
    name: &ClusterName,
    file: &ClusterFile,
    path: &Path,
    user: UserEnvironment<'_>,
    context: Context<'_>,
) -> Result<Vec<HostKeys>, ClusterError> {
    let spec = file.to_hosts(user, context).await?;
    // The keys that the store has of another cluster's hosts do not count.
    let home = select_store(home, name, file, user, context).await?;
    list_missing_keys(&home, name, &spec, path, find_own_keys(user).as_deref(), context).await
}

/// Returns whether a file lists existing hosts for the cluster `name`.
fn has_hosts_of(file: &ClusterFile, name: &ClusterName) -> bool {
    let content = file.content();
    content.driver.is_some_and(DriverKind::is_shared)
        && content.name.as_ref().is_none_or(|own| own == name)
}

/// Returns the path of the user's `~/.ssh/known_hosts`.
fn find_own_keys(user: UserEnvironment<'_>) -> Option<PathBuf> {
    UserSsh::new(user.home_directory).known_hosts
}

/// As [`attach`], for a store that lacks the cluster.
pub(crate) async fn attach_hosts(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    own_file: Option<&Path>,
    consent: &Consent,
    context: Context<'_>,
) -> Result<Option<ClusterError>, ClusterError> {
    let existing = match find_cluster(home, name, spec, own_file, context).await {
        Ok(Some(existing)) => existing,
        Ok(None) => return Ok(None),
        Err(error @ (ClusterError::Guarded { .. } | ClusterError::Host(_))) => return Err(error),
        Err(error) if error.is_cancelled() => return Err(error),
        Err(error) => return Ok(Some(error)),
    };
    let host_keys = existing.unverified().to_vec();
    let keys = String::from_iter(
        host_keys.iter().map(|keys| format!("\n  {} has {}", keys.machine, keys.fingerprint())),
    );
    if host_keys.is_empty()
        || consent.ask(Question { is_required: true, host_keys, ..Question::default() }).await
    {
        Box::pin(existing.attach(context)).await?;
        let Ok(cluster) = Cluster::open(&spec.configure_home(home), name) else { return Ok(None) };
        return Box::pin(follow_hosts(&cluster, &list_hosts(name, spec), context))
            .await
            .map(|()| None);
    }
    existing.abandon().await?;
    let text = format!("the hosts are cluster {name}, but nothing confirms their keys:{keys}");
    Err(ClusterError::refusal(text, Advice::from("name a file with their keys in `known-hosts`")))
}

/// Asks the hosts of `spec` whether another store has made them the cluster `name`. `own_file` is the user's
/// `~/.ssh/known_hosts`.
///
/// # Errors
/// As [`ExistingCluster::find`].
pub async fn find_cluster(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    own_file: Option<&Path>,
    context: Context<'_>,
) -> Result<Option<ExistingCluster>, ClusterError> {
    let home = spec.configure_home(home);
    Box::pin(ExistingCluster::find(&home, name, &list_hosts(name, spec), own_file, context)).await
}

/// Gives the hosts that colleagues have added the logins that they have in `spec`.
///
/// # Errors
/// As [`attach::replace_logins`].
pub async fn replace_logins(
    cluster: &Cluster,
    spec: &ClusterSpec,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cluster = &Cluster::new(&spec.configure_home(cluster.home()), cluster.record().clone());
    Box::pin(attach::replace_logins(cluster, &list_hosts(&cluster.record().name, spec), context))
        .await
}

/// Returns the keys of the hosts of `spec` that the `known_hosts` file `file` lacks.
///
/// # Errors
/// As [`host_keys::list_missing_keys`].
pub async fn list_missing_keys(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    file: &Path,
    own_file: Option<&Path>,
    context: Context<'_>,
) -> Result<Vec<HostKeys>, ClusterError> {
    let home = &spec.configure_home(home);
    host_keys::list_missing_keys(home, name, &list_hosts(name, spec), file, own_file, context).await
}
