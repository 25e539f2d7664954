//! The addresses and ports at which clients arrive.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use futures_util::future::join_all;
use skep_access::{ClusterError, ClusterRecord, MachineRecord, connect::nodes::SwarmAccess};
use skep_context::scaled;
use skep_guest::Command;
use skep_model::natural;
use skep_service::{
    api::Service,
    routes::{PROXY_PORTS, Route, is_entrance, is_local},
};
use tokio::{net::TcpStream, time::timeout};
use tokio_util::sync::CancellationToken;

use super::{Proxy, services::check_ports};

const NETWORK_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the addresses of a name; none if it is unknown.
async fn resolve_host(host: &str) -> BTreeSet<IpAddr> {
    let found = timeout(scaled(NETWORK_TIMEOUT), tokio::net::lookup_host((host, 443))).await;
    found.into_iter().flatten().flatten().map(|address| address.ip()).collect()
}

/// Returns the machine that a name leads to, and the name's addresses. Only the first machine has ports of 127.0.0.1.
async fn find_machine<'r>(
    host: &str,
    record: &'r ClusterRecord,
) -> (Option<&'r MachineRecord>, BTreeSet<IpAddr>) {
    if is_local(host) && !record.driver.is_public() {
        return (record.machines.first(), BTreeSet::new());
    }
    let addresses = resolve_host(host).await;
    let has_address = |one: &&MachineRecord| {
        one.ssh_address()
            .into_iter()
            .chain(record.address(one))
            .any(|own| addresses.contains(&own.into()))
    };
    (record.machines.iter().find(has_address), addresses)
}

impl Proxy {
    /// Returns each name once, in the order of the routes.
    pub(super) fn list_hosts(&self) -> Vec<&String> {
        let mut seen = BTreeSet::new();
        self.routes.iter().flat_map(Route::list_names).filter(|name| seen.insert(*name)).collect()
    }

    /// Returns the machine for a new proxy: the one that a host name leads to, else the first node.
    pub(crate) async fn choose_entrance<'r>(
        &self,
        record: &'r ClusterRecord,
    ) -> Option<&'r MachineRecord> {
        let found = join_all(Vec::from_iter(
            self.list_hosts().into_iter().map(|host| find_machine(host, record)),
        ))
        .await;
        let mut machines = Vec::from_iter(&record.machines);
        if record.driver.adopts_hosts() {
            // Hosts are recorded in the order in which their adoption ends.
            machines.sort_by(|one, other| natural(one.name.as_str(), other.name.as_str()));
        }
        found
            .into_iter()
            .filter_map(|(machine, _)| machine)
            .chain(machines)
            .find(|machine| machine.role.is_some())
    }
}

/// Returns a warning for each name that leads to none of the `entrances`. It is not an error: a load balancer or a floating
/// address may be in front of them.
pub(super) async fn check_hosts(
    hosts: &[&String],
    entrances: &[String],
    record: &ClusterRecord,
) -> Vec<String> {
    let describe = |name: &String| {
        let address =
            record.machine(name).and_then(|one| one.ssh_address().or(record.address(one)));
        address.map_or_else(|| name.clone(), |address| format!("{name} ({address})"))
    };
    let own = Vec::from_iter(entrances.iter().map(describe)).join(", ");
    let found = join_all(Vec::from_iter(hosts.iter().map(|host| find_machine(host, record)))).await;
    let warnings = hosts.iter().zip(found).filter_map(|(host, found)| {
        let actual = match found {
            (Some(machine), addresses)
                if entrances.iter().any(|one| one == machine.name.as_str()) =>
            {
                return check_ipv6(host, &addresses);
            }
            (Some(machine), _) => format!("leads to {}", machine.name),
            (None, addresses) if addresses.is_empty() => "has no address".into(),
            (None, addresses) => format!(
                "leads to {}",
                Vec::from_iter(addresses.iter().map(IpAddr::to_string)).join(", ")
            ),
        };
        Some(format!("{host} {actual}, but the proxy is on {own}"))
    });
    warnings.collect()
}

/// Returns a warning for a name with an IPv6 address. `docker_gwbridge` has none, so the engine relays such connections.
fn check_ipv6(host: &str, addresses: &BTreeSet<IpAddr>) -> Option<String> {
    let address =
        addresses.iter().find(|one| one.to_canonical().is_ipv6() && !one.is_loopback())?;
    Some(format!(
        "{host} has an AAAA record ({address}), but services see one private address for all IPv6 clients"
    ))
}

/// Returns a warning for each port that answers on a host that cannot be asked yet.
pub(super) async fn probe_ports(machine: &MachineRecord) -> Vec<String> {
    let each = PROXY_PORTS.map(async |port| {
        let connected = timeout(
            scaled(NETWORK_TIMEOUT),
            TcpStream::connect(SocketAddr::from((machine.ssh_address()?, port))),
        )
        .await;
        matches!(connected, Ok(Ok(_))).then(|| {
            format!("port {port} of {} answers already, and the proxy needs it", machine.name)
        })
    });
    join_all(each).await.into_iter().flatten().collect()
}

/// Refuses a new entrance on `node` if a service or a program has one of its ports.
pub(crate) async fn check_free_ports(
    access: &SwarmAccess,
    services: &[Service],
    node: Option<&str>,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    for service in services.iter().filter(|one| !is_entrance(&one.spec.name)) {
        check_ports(
            &service.spec.name,
            &service.ports(),
            "deploy it without that port first, then add `x-skep-https`",
        )?;
    }
    let Some(node) = access.reached.iter().find(|one| Some(one.id.as_str()) == node) else {
        return Ok(());
    };
    let list = Command::script("listing the ports in use", "cat /proc/net/tcp*");
    let table = access.log_in(node, cancel).await?.run(&list, cancel).await?.text();
    let Some(port) = PROXY_PORTS.into_iter().find(|port| has_listener(&table, *port)) else {
        return Ok(());
    };
    let text = format!("a program on {} listens on port {port}, which the proxy needs", node.name);
    Err(ClusterError::refusal(text, "stop that program"))
}

/// Source: `proc_net_tcp` in the documentation of Linux.
fn has_listener(table: &str, port: u16) -> bool {
    table.lines().map(|line| Vec::from_iter(line.split_whitespace())).any(
        |fields| matches!(fields[..], [_, local, _, "0A", ..] if local.ends_with(&format!(":{port:04X}"))),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listeners_take_a_port() {
        let table = "  sl  local_address rem_address   st\n 0: 00000000:0050 00000000:0000 0A 0\n \
                     1: 0100007F:01BB 0100007F:0050 06 0\n";
        assert_eq!(PROXY_PORTS.map(|port| has_listener(table, port)), [true, false]);
    }

    #[test]
    fn an_ipv6_address_gets_a_warning() {
        let warns = |address: &str| check_ipv6("a", &[address.parse().unwrap()].into()).is_some();
        assert_eq!(
            ["192.0.2.1", "::ffff:192.0.2.1", "::1", "2001:db8::1"].map(warns),
            [false, false, false, true]
        );
    }
}
