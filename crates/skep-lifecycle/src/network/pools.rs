//! Keeps overlay networks away from the networks that existing hosts reach, such as that of a managed database.

use std::collections::BTreeMap;

use ipnet::Ipv4Net;
use skep_access::Cluster;
use skep_machine::subnet::{Taken, overlay_pools_beside};
use skep_model::{Check, MachineName};
use tokio_util::sync::CancellationToken;

use super::{
    facts::{HostNetwork, Inspection},
    state::NetworkState,
};

/// Omits the halves of a default route that VPNs add, because they overlap every network.
fn list_routes(hosts: &BTreeMap<MachineName, HostNetwork>) -> impl Iterator<Item = Taken> {
    hosts.iter().flat_map(|(name, host)| {
        let routes = host.routes.iter().filter(|(subnet, _)| subnet.prefix_len() >= 8);
        routes.map(move |(subnet, interface)| Taken {
            subnet: *subnet,
            by: format!("the route of {name} through {interface}"),
        })
    })
}

/// As [`overlay_pools`](skep_machine::subnet::overlay_pools), with the routes of the cluster's existing hosts.
pub async fn choose_pools(
    cluster: &Cluster,
    asked: &[Ipv4Net],
    cancel: &CancellationToken,
) -> (Vec<Ipv4Net>, Option<Check>) {
    let mut hosts = BTreeMap::new();
    if cluster.record().driver.adopts_hosts() {
        hosts =
            NetworkState::observe_hosts(cluster, &Inspection::default(), &[], cancel).await.hosts;
    }
    overlay_pools_beside(&cluster.home().settings().host_root, asked, list_routes(&hosts).collect())
}

/// Returns a warning if pools that are given, or that a swarm already has, overlap a route of `hosts`.
pub fn check_pools(pools: &[Ipv4Net], hosts: &BTreeMap<MachineName, HostNetwork>) -> Option<Check> {
    list_routes(hosts).find_map(|Taken { subnet, by }| {
        let pool = pools.iter().find(|pool| pool.contains(&subnet) || subnet.contains(*pool))?;
        let found = format!("{pool} overlaps {subnet}, {by}, which containers may not reach");
        let fix = "give a new swarm another `address-pool`, or the networks of an existing one subnets of their own";
        Some(Check::warn("address pool", found, fix))
    })
}
