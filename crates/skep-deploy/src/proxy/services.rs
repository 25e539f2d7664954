//! What the proxy needs of the services with host names.

use serde_json::json;
use skep_access::ClusterError;
use skep_service::{
    api::{PortProtocol, PublishedPort, Service},
    routes::{PROXY_PORTS, Route, is_entrance},
    stack::{NAMESPACE_LABEL, Project},
};

pub(crate) const NETWORK: &str = "skep-proxy_default";

pub(crate) fn list_routes(project: &Project) -> Vec<Route> {
    project.services.iter().filter_map(|one| Route::of_spec(&one.spec)).collect()
}

pub(crate) fn has_proxy(services: &[Service]) -> bool {
    services.iter().any(|one| is_entrance(&one.spec.name))
}

/// Returns a warning for each path that lacks a rule of its host name, if one of `routes` is involved.
pub(crate) fn check_rules(routes: &[Route], others: &[Route]) -> Vec<String> {
    let own = routes
        .iter()
        .flat_map(|route| routes.iter().chain(others).map(move |other| (route, other)));
    let of_others = others.iter().flat_map(|other| routes.iter().map(move |route| (other, route)));
    own.chain(of_others).filter_map(|(route, other)| route.warn_of_other_path(other)).collect()
}

/// Returns the routes of the services that are not part of `stacks`.
pub(crate) fn list_other_routes(services: &[Service], stacks: &[String]) -> Vec<Route> {
    let is_other = |one: &&Service| {
        one.spec.labels.get(NAMESPACE_LABEL).is_none_or(|own| !stacks.contains(own))
    };
    services.iter().filter(is_other).filter_map(Route::of_service).collect()
}

/// Refuses a conflict between two of `routes`, or between one of them and one of `others`.
pub(crate) fn check_unique(routes: &[Route], others: &[Route]) -> Result<(), ClusterError> {
    for (index, route) in routes.iter().enumerate() {
        let mut earlier = others.iter().chain(&routes[..index]);
        if let Some(text) = earlier
            .find_map(|other| find_conflict(other, route).or_else(|| find_conflict(route, other)))
        {
            return Err(ClusterError::refusal(text, "change `x-skep-https` of one of them"));
        }
    }
    Ok(())
}

/// Describes an address or a redirect of `route` that `other` uses too.
fn find_conflict(route: &Route, other: &Route) -> Option<String> {
    let Route { service, path, .. } = route;
    if let Some(host) = route.find_shared_host(other) {
        let path = if path.is_empty() { String::new() } else { format!(" with the path {path}") };
        return Some(format!(
            "{service} and {} both have the host name {host}{path}",
            other.service
        ));
    }
    let target = &route.hosts[0];
    route.redirects.iter().find_map(|name| {
        let other_use = if other.hosts.contains(name) {
            "serves that name".into()
        } else if other.redirects.contains(name) && other.hosts[0] != *target {
            format!("redirects it to {}", other.hosts[0])
        } else {
            return None;
        };
        Some(format!("{service} redirects {name} to {target}, but {} {other_use}", other.service))
    })
}

/// Refuses a service that publishes a port of the proxy.
pub(crate) fn check_ports(
    service: &str,
    ports: &[PublishedPort],
    fix: &'static str,
) -> Result<(), ClusterError> {
    let taken = ports.iter().find(|port| {
        port.protocol == PortProtocol::Tcp && PROXY_PORTS.contains(&port.published_port)
    });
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
    if !gets_proxy && !has_proxy(services) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::table::tests::create_route;

    #[test]
    fn each_request_has_one_destination() {
        for (routes, conflict) in [
            (["web a", "api a /api"], None),
            (["web a /api/v2", "api a /api"], None),
            (["web a / www", "api a /api www"], None),
            (["web a,b", "api b /"], Some("web and api both have the host name b")),
            (
                ["web a /api", "api a /API/"],
                Some("web and api both have the host name a with the path /api"),
            ),
            (["web a / b", "api b /api"], Some("web redirects b to a, but api serves that name")),
            (["web a", "api b / a"], Some("api redirects a to b, but web serves that name")),
            (["web a / c", "api b / c"], Some("web redirects c to a, but api redirects it to b")),
        ] {
            let routes = routes.map(create_route);
            for checked in [check_unique(&routes, &[]), check_unique(&routes[1..], &routes[..1])] {
                assert_eq!(checked.err().map(|error| error.to_string()).as_deref(), conflict);
            }
        }
    }
}
