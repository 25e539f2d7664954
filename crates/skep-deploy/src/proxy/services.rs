//! What the proxy needs of the services with host names.

use std::collections::BTreeMap;

use serde_json::json;
use skep_access::ClusterError;
use skep_service::{
    api::{PortProtocol, PublishedPort, Service},
    routes::{PROXY_SERVICE, Route},
    stack::{NAMESPACE_LABEL, Project},
};

use super::PORTS;

pub(crate) const NETWORK: &str = "skep-proxy_default";

pub(crate) fn list_routes(project: &Project) -> Vec<Route> {
    project.services.iter().filter_map(|one| Route::of_spec(&one.spec)).collect()
}

/// Returns the routes of the services that are not part of `stacks`.
pub(super) fn list_other_routes(services: &[Service], stacks: &[String]) -> Vec<Route> {
    let is_other = |one: &&Service| {
        one.spec.labels.get(NAMESPACE_LABEL).is_none_or(|own| !stacks.contains(own))
    };
    services.iter().filter(is_other).filter_map(Route::of_service).collect()
}

/// Refuses a host name that two of `routes` have, or one of them and one of `others`.
pub(crate) fn check_unique(routes: &[Route], others: &[Route]) -> Result<(), ClusterError> {
    fn list_hosts(routes: &[Route]) -> impl Iterator<Item = (&String, &String)> {
        routes.iter().flat_map(|route| route.hosts.iter().map(|host| (host, &route.service)))
    }
    let mut owners = BTreeMap::from_iter(list_hosts(others));
    for (host, service) in list_hosts(routes) {
        if let Some(other) = owners.insert(host, service) {
            let text = format!("{other} and {service} both have the host name {host}");
            return Err(ClusterError::refusal(text, "change `x-skep-https` of one of them"));
        }
    }
    Ok(())
}

/// Refuses a service that publishes a port of the proxy.
pub(crate) fn check_ports(
    service: &str,
    ports: &[PublishedPort],
    fix: &'static str,
) -> Result<(), ClusterError> {
    let taken = ports
        .iter()
        .find(|port| port.protocol == PortProtocol::Tcp && PORTS.contains(&port.published_port));
    let Some(port) = taken else { return Ok(()) };
    let text = format!("{service} publishes port {}, which the proxy needs", port.published_port);
    Err(ClusterError::refusal(text, fix))
}

/// Attaches the services with host names to the proxy's network. `replaced` are the stacks whose present routes do not
/// count. Returns a warning if the swarm has no proxy and gets none.
pub(crate) fn attach_services(
    project: &mut Project,
    services: &[Service],
    replaced: &[String],
    gets_proxy: bool,
) -> Result<Option<String>, ClusterError> {
    let routes = list_routes(project);
    let Some(first) = routes.first() else { return Ok(None) };
    if !gets_proxy && services.iter().all(|one| one.spec.name != PROXY_SERVICE) {
        let host = &first.hosts[0];
        return Ok(Some(format!(
            "https://{host} is not served: only a cluster file gives the swarm a proxy"
        )));
    }
    check_unique(&routes, &list_other_routes(services, replaced))?;
    for service in project.services.iter_mut().filter(|one| Route::of_spec(&one.spec).is_some()) {
        if let Some(networks) = service.spec["TaskTemplate"]["Networks"].as_array_mut()
            && networks.iter().all(|one| one["Target"] != NETWORK)
        {
            // Without an alias, which services of other stacks may have, too.
            networks.push(json!({"Target": NETWORK}));
            networks.sort_by(|one, other| one["Target"].as_str().cmp(&other["Target"].as_str()));
        }
    }
    Ok(None)
}
