//! When the certificates of a cluster's machines expire.

use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use skep_context::scaled;
use skep_guest::Command;
use skep_model::MachineName;
use skep_pki::valid_until;
use tokio_util::sync::CancellationToken;

use crate::{
    Cluster, ClusterError, MachineRecord, certificates::tls::TLS_FILES,
    connect::identity::node_certificate,
};

/// The time limit for one machine.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// A certificate on a machine, and its end of validity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lifetime {
    pub machine: MachineName,
    /// `engine` for the engine's TLS endpoint, `node` for the membership in the swarm.
    pub holder: &'static str,
    pub until: SystemTime,
}

/// Returns the certificates of all machines that respond. A running engine renews its node's certificate by itself;
/// `up` renews the engine's.
pub async fn lifetimes(cluster: &Cluster, cancel: &CancellationToken) -> Vec<Lifetime> {
    let each = cluster.record().machines.iter();
    let each = each.map(|machine| {
        tokio::time::timeout(scaled(QUERY_TIMEOUT), machine_lifetimes(cluster, machine, cancel))
    });
    join_all(each).await.into_iter().filter_map(|one| one.ok()?.ok()).flatten().collect()
}

/// Returns the lifetimes of one machine's certificates.
pub async fn machine_lifetimes(
    cluster: &Cluster,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> Result<Vec<Lifetime>, ClusterError> {
    let read = async |holder, file: String| {
        let cat = Command::new("cat").arg(file).as_root();
        let held = cluster.guest(machine, cancel).await?.run_any(&cat, cancel).await?;
        let until = valid_until(&held.text());
        Ok::<_, ClusterError>(until.map(|until| Lifetime {
            machine: machine.name.clone(),
            holder,
            until,
        }))
    };
    let of_node = async {
        let engine = cluster.engine(machine, cancel).await?;
        read("node", node_certificate(&engine, cancel).await?).await
    };
    let of_engine = read("engine", format!("{TLS_FILES}/server-cert.pem"));
    let (of_engine, of_node) = tokio::try_join!(of_engine, of_node)?;
    Ok(of_engine.into_iter().chain(of_node).collect())
}
