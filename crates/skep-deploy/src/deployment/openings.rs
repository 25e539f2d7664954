//! The changes that let more visitors in as a side effect. The user must confirm them.

use std::collections::BTreeSet;

use skep_access::{Cluster, ClusterError, store::network::NetworkSettings};
use skep_service::{api::Service, routes::Route};

/// Returns a subject and a sentence for each rule that the `restored` services of a rollback lack, and for each port that they
/// open.
///
/// # Errors
/// [`ClusterError::Store`].
pub fn list_openings(
    running: &[Service],
    restored: &[Service],
    cluster: Option<&Cluster>,
) -> Result<Vec<(String, String)>, ClusterError> {
    let mut openings = Vec::new();
    let present = Vec::from_iter(running.iter().filter_map(Route::of_service));
    for earlier in restored.iter().filter_map(Route::of_service) {
        let replaced = present.iter().find(|one| one.find_shared_host(&earlier).is_some());
        let text = replaced.and_then(|one| one.describe_lost_rules(&earlier));
        openings.extend(text.map(|text| (format!("rules of {}", earlier.service), text)));
    }
    let Some(cluster) = cluster.filter(|one| one.record().driver.is_public()) else {
        return Ok(openings);
    };
    let settings = NetworkSettings::load(cluster.home(), &cluster.record().name)?;
    let list_open = |service: &Service| {
        let ports = service.spec.endpoint_spec.iter().flat_map(|one| &one.ports);
        let open = ports.filter(|port| !settings.closes(service, port.published_port));
        BTreeSet::from_iter(open.map(|port| format!("{}/{}", port.published_port, port.protocol)))
    };
    let open = BTreeSet::from_iter(running.iter().flat_map(list_open));
    for service in restored {
        let name = &service.spec.name;
        let ports = Vec::from_iter(&list_open(service) - &open).join(", ");
        let text = format!("the rollback opens {ports} of {name} to everyone");
        openings.extend((!ports.is_empty()).then(|| (format!("ports of {name}"), text)));
    }
    Ok(openings)
}

/// Returns a subject and a sentence for each new one of `routes` that takes a path from behind the password of another.
pub(super) fn list_bypasses(
    routes: &[Route],
    others: &[Route],
    present: &[Route],
) -> Vec<(String, String)> {
    let is_new = |route: &&Route| present.iter().all(|old| old.find_shared_host(route).is_none());
    let bypasses =
        routes.iter().filter(is_new).filter(|route| !route.has_password()).filter_map(|route| {
            let is_above = |outer: &&Route| {
                let prefix = format!("{}/", outer.path.trim_end_matches('/'));
                outer.has_password() && route.path.starts_with(&prefix)
            };
            let mut outer = routes.iter().chain(others).filter(is_above);
            Some((
                format!("route of {}", route.service),
                outer.find_map(|one| one.warn_of_other_path(route))?,
            ))
        });
    bypasses.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Reads the name of a service, its host name and its path.
    fn create_route(text: &str) -> Route {
        let words = Vec::from_iter(text.split(' '));
        let labels = json!({"skep.https.hosts": words[1], "skep.https.port": "80", "skep.https.path": words.get(2)});
        Route::of_spec(&json!({"Name": words[0], "Labels": labels})).unwrap()
    }

    #[test]
    fn only_a_new_path_behind_a_password_needs_a_confirmation() {
        for (guarded, open, is_present, expected) in [
            ("web a", "api a /api", false, 1),
            ("web a /shop", "api a /shop/api", false, 1),
            ("web a", "api a /api", true, 0),
            ("web a", "api b /api", false, 0),
            ("web a /shop", "api a /shopping", false, 0),
            ("admin a /admin", "web a", false, 0),
        ] {
            let mut routes = [guarded, open].map(create_route);
            routes[0].rules = "basic_auth {\nann hash\n}".into();
            let present = &routes[..=usize::from(is_present)];
            assert_eq!(list_bypasses(&routes, &[], present).len(), expected, "{guarded}, {open}");
            assert_eq!(list_bypasses(&routes[1..], &routes[..1], present).len(), expected);
        }
    }
}
