//! Known faults of engines that affect a cluster's services.

use serde_json::Value;
use skep_access::ClusterError;
use skep_engine::Engine;
use skep_service::{
    api::{EndpointMode, PublishedPort, raw_spec},
    routes::Route,
    schedule::has_schedule,
};
use skep_swarm::Node;
use tokio_util::sync::CancellationToken;

/// These engines remove a stopping task of another node from their load balancer at once (moby, commit 9ec65542a0).
fn cuts_connections(release: &str) -> bool {
    let numbers = release.split(|c: char| !c.is_ascii_digit()).map_while(|one| one.parse().ok());
    matches!(Vec::<u32>::from_iter(numbers)[..], [29, 0, ..] | [29, 1, 0..=4, ..])
}

/// Returns whether a service keeps serving through a load balancer while its tasks are replaced.
fn is_balanced(spec: &Value) -> bool {
    let endpoint = raw_spec::read_endpoint(spec);
    // The proxy connects to tasks directly.
    let has_clients =
        endpoint.ports.iter().any(PublishedPort::is_mesh) || Route::of_spec(spec).is_none();
    let overlaps = spec["UpdateConfig"]["Order"] == "start-first"
        || spec["Mode"]["Replicated"]["Replicas"].as_u64() > Some(1)
        || spec["Mode"]["Global"].is_object();
    let is_own = spec["Name"].as_str().is_some_and(|name| name.starts_with("skep-"));
    endpoint.mode != EndpointMode::Dnsrr
        && has_clients
        && overlaps
        && !is_own
        && !has_schedule(spec)
}

/// Returns a note if updates of the cluster's services lose running requests.
pub(super) async fn describe_cut_connections(
    manager: &Engine,
    nodes: &[Node],
    cancel: &CancellationToken,
) -> Result<Option<String>, ClusterError> {
    let faulty = nodes.iter().find(|node| cuts_connections(&node.engine_version));
    let Some(node) = faulty.filter(|_| nodes.len() > 1) else { return Ok(None) };
    let services: Vec<Value> = manager.get_json("/services", &[], cancel).await?;
    let specs = services.iter().map(|service| &service["Spec"]).filter(|spec| is_balanced(spec));
    let names = Vec::from_iter(specs.filter_map(|spec| spec["Name"].as_str())).join(", ");
    Ok((!names.is_empty()).then(|| {
        format!(
            "Engine {} cuts the open connections of {names} during an update; use `endpoint_mode: dnsrr` for a service \
             without published ports, or Engine 29.2.1 or later, which on Ubuntu may need Docker's own packages \
             (servers.md#know-the-faults-of-ubuntus-engine)",
            node.engine_version
        )
    }))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use skep_service::stack::{ComposeFile, Project};

    use super::*;

    #[test]
    fn only_some_engines_and_services_are_affected() {
        let releases = ["28.5.2", "29.0.0", "29.1.3", "29.1.4", "29.1.5", "29.2.1", ""];
        assert_eq!(
            Vec::from_iter(releases.into_iter().filter(|one| cuts_connections(one))),
            releases[1..4]
        );
        let route = "x-skep-https: {host: a.example, port: 80}";
        for (keys, expected) in [
            ("deploy: {replicas: 2}".to_owned(), true),
            ("deploy: {update_config: {order: start-first}}".into(), true),
            (format!("{route}, ports: ['81:80']"), true),
            (route.into(), false),
            ("deploy: {replicas: 2, endpoint_mode: dnsrr}".into(), false),
            (String::new(), false),
        ] {
            let text = format!("services: {{a: {{image: a, {keys}}}}}");
            let files = [ComposeFile { name: "c.yaml".into(), text }];
            let project = Project::load("s", &files, "/".as_ref(), &BTreeMap::new()).unwrap();
            assert_eq!(is_balanced(&project.services[0].spec), expected, "{keys}");
        }
    }
}
