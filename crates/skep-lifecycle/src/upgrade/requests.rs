//! Counts the requests that published services lose while a node is upgraded.

use std::{collections::BTreeMap, time::Duration};

use serde::Serialize;
use skep_access::{Cluster, ClusterError, MachineRecord, connect::urls::find_port_on};
use skep_context::{Context, scaled};
use skep_model::{Events, MachineName};
use skep_service::{
    Services,
    api::PortProtocol,
    probe::{self, Loss, ProbeRequest, Tally, Target},
};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Requests per second, for each service at each node.
const RATE: f64 = 2.0;

/// Limits the load in large clusters.
const MAX_NODES: usize = 5;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The requests to a service. None are sent to one that did not answer HTTP before.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RequestCount {
    pub sent: u64,
    /// Those without a response, or with a status of 500 or more.
    pub lost: u64,
}

fn count_lost(tally: &Tally) -> u64 {
    tally
        .losses
        .iter()
        .filter(|(loss, _)| !matches!(loss, Loss::Status(..500) | Loss::NotSent))
        .map(|(_, count)| count)
        .sum()
}

/// Sends requests to the published services, until it is finished or dropped.
#[derive(Debug)]
pub(super) struct RequestCounter {
    counts: BTreeMap<String, RequestCount>,
    /// The service of each target.
    names: Vec<String>,
    tallies: JoinHandle<Vec<Tally>>,
    stop: DropGuard,
}

impl RequestCounter {
    pub(super) async fn start(
        cluster: &Cluster,
        client: &Services,
        upgraded: &MachineName,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let request = ProbeRequest::new("HEAD", "/", "Server", scaled(REQUEST_TIMEOUT))
            .map_err(|error| ClusterError::request(error.to_string()))?;
        let events = Events::none();
        let stop = cancel.child_token();
        let services = list_targets(cluster, client, upgraded, cancel).await?;
        let counts = services.keys().map(|name| (name.clone(), RequestCount::default())).collect();
        let (names, targets): (Vec<_>, Vec<_>) = services
            .iter()
            .flat_map(|(name, own)| own.iter().map(move |one| (name.clone(), one.clone())))
            .unzip();

        let tried = probe::count(&targets, &request, 1, 1, Context::new(&events, &stop)).await;
        let answering =
            names.into_iter().zip(targets).zip(tried).filter(|(_, tally)| count_lost(tally) == 0);
        let (names, targets): (Vec<_>, Vec<_>) = answering.map(|(target, _)| target).unzip();
        let guard = stop.clone().drop_guard();
        // A task of its own, because the requests continue through several operations.
        let tallies = tokio::spawn(async move {
            probe::steady(&targets, &request, RATE, Context::new(&events, &stop)).await
        });
        Ok(Self { counts, names, tallies, stop: guard })
    }

    /// Returns the numbers for each service.
    pub(super) async fn finish(self) -> Result<BTreeMap<String, RequestCount>, ClusterError> {
        let Self { mut counts, names, tallies, stop } = self;
        drop(stop);
        let tallies = tallies.await.map_err(|error| ClusterError::request(error.to_string()))?;
        for (name, tally) in names.into_iter().zip(tallies) {
            let count = counts.entry(name).or_default();
            count.sent += tally.sent;
            count.lost += count_lost(&tally);
        }
        Ok(counts)
    }
}

/// Returns the addresses of each service's lowest TCP port at the nodes that stay up, or else at the upgraded one.
async fn list_targets(
    cluster: &Cluster,
    client: &Services,
    upgraded: &MachineName,
    cancel: &CancellationToken,
) -> Result<BTreeMap<String, Vec<Target>>, ClusterError> {
    let (services, tasks) = tokio::try_join!(
        client.list(cancel),
        client.tasks(&[("desired-state", "running")], cancel)
    )?;
    let mut all = BTreeMap::new();
    for service in services {
        let tcp = service.ports().into_iter().filter(|port| port.protocol == PortProtocol::Tcp);
        // Docker binds only one of several host ports with the same target.
        let lowest = tcp.min_by_key(|port| {
            let mut machines = cluster.record().machines.iter();
            let is_unbound =
                machines.all(|one| find_port_on(one, &service, port, &tasks).is_none());
            (port.target_port, is_unbound)
        });
        let Some(port) = lowest else { continue };
        let locate = |machine: &MachineRecord| {
            let address = cluster
                .published_address(machine, find_port_on(machine, &service, &port, &tasks)?)
                .ok()?;
            Some(Target { node: machine.name.to_string(), address })
        };
        let (own, mut others): (Vec<_>, Vec<_>) = cluster
            .record()
            .machines
            .iter()
            .filter_map(locate)
            .partition(|target| target.node == upgraded.as_str());
        others.truncate(MAX_NODES);
        all.insert(service.spec.name, if others.is_empty() { own } else { others });
    }
    Ok(all)
}
