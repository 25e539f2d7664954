//! Links to published ports.

use std::sync::Arc;

use axum::{
    extract::{Path, State as Extract},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use skep_view::{NodeColumn, Phase, Picture, probe::NodePort};

use crate::State;

/// Redirects to a published TCP port of a service, given by the service's ID.
///
/// The page cannot know the address in advance: a port may be forwarded to this host at any time.
pub(crate) async fn redirect_to_port(
    Extract(state): Extract<Arc<State>>,
    Path((service, port)): Path<(String, u16)>,
) -> Response {
    let seen = state.live.now();
    let (Some(reach), Some(scheme)) =
        (&state.options.reach, guess_scheme(&seen.picture, &service, port))
    else {
        return (StatusCode::NOT_FOUND, "Port not found.\n").into_response();
    };
    let mut reason = "No running task on a ready node.".to_owned();
    for place in serving_nodes(&seen.picture, &service, port) {
        match reach(&place, port) {
            Ok(address) => {
                let location = [(header::LOCATION, format!("{scheme}://{address}/"))];
                return (StatusCode::FOUND, location).into_response();
            }
            Err(error) => reason = error.text,
        }
    }
    (StatusCode::BAD_GATEWAY, reason + "\n").into_response()
}

/// The scheme that a published port most likely speaks; `None` if the service does not publish it.
fn guess_scheme(picture: &Picture, service: &str, port: u16) -> Option<&'static str> {
    let row = picture.services.iter().find(|row| row.id.as_str() == service)?;
    let prefix = format!("{port}→");
    let target = row.ports.iter().find_map(|port| port.strip_prefix(&prefix)?.strip_suffix("/tcp"));
    target.map(|target| if matches!(target, "443" | "8443") { "https" } else { "http" })
}

/// Ready nodes with a running task: without the routing mesh, the others do not answer.
fn serving_nodes<'a>(
    picture: &'a Picture,
    service: &'a str,
    port: u16,
) -> impl Iterator<Item = NodePort> + 'a {
    let has_task = move |node: &&NodeColumn| {
        let mut running = node.tasks.iter().filter(|task| task.phase == Phase::Runs);
        running.any(|task| picture.services[task.service].id.as_str() == service)
    };
    let nodes = picture.nodes.iter().filter(|node| node.is_ready()).filter(has_task);
    nodes.map(move |node| NodePort {
        node: node.name.clone(),
        address: node.address.clone(),
        port: Some(port),
    })
}
