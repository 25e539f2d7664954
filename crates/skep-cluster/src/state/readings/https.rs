//! The certificates and the routes of the proxy.

use std::time::SystemTime;

use skep_access::connect::nodes::SwarmAccess;
use skep_deploy::proxy::{
    EntranceState, HostCertificate, RouteAnswer, inspect_entrances, list_certificates,
    request_health, request_routes,
};
use skep_model::{Reading, ReadingKind as Kind};
use skep_node::judge::limits::choose_certificate_margin;
use skep_service::api::Service;
use tokio_util::sync::CancellationToken;

use super::judge_certificate;

/// Returns a reading for each of several entrances and for each certificate, and one for all routes. Returns `None` if the
/// proxy does not answer.
pub(super) async fn read_proxy(
    access: &SwarmAccess,
    services: &[Service],
    now: SystemTime,
    cancel: &CancellationToken,
) -> Option<Vec<Reading>> {
    // The caller reports the proxy as unanswered.
    let (entrances, certificates, answers) = tokio::try_join!(
        Box::pin(inspect_entrances(access, cancel)),
        Box::pin(list_certificates(access, cancel)),
        Box::pin(request_routes(access, services, cancel))
    )
    .ok()?;
    let health = Box::pin(request_health(access, services, &answers, cancel)).await.ok()?;
    Some(
        entrances
            .into_iter()
            .map(judge_entrance)
            .chain(certificates.iter().map(|one| judge_host(one, now)))
            .chain([judge_routes(&answers, &health)])
            .collect(),
    )
}

fn judge_entrance(EntranceState { node, problem, .. }: EntranceState) -> Reading {
    let is_problem = problem.is_some();
    let text = problem.unwrap_or_else(|| "it has the current routes".into());
    Reading::new(Kind::HttpsEntrance, &node, Some(is_problem.into()), text, is_problem)
}

/// Names the routes that fail, or else all. Among the `health` answers, a server error fails.
fn judge_routes(answers: &[RouteAnswer], health: &[RouteAnswer]) -> Reading {
    let mut failures = Vec::from_iter(answers.iter().filter(|one| one.outcome.is_failure()));
    failures.extend(health.iter().filter(|one| one.find_failing_service().is_some()));
    let named = if failures.is_empty() { Vec::from_iter(answers) } else { failures.clone() };
    let named = Vec::from_iter(named.iter().map(ToString::to_string));
    let text = if named.is_empty() { "none".into() } else { named.join(", ") };
    let count = failures.len().try_into().ok();
    let mut reading = Reading::new(Kind::HttpsRoutes, "", count, text, !failures.is_empty());
    reading.services = failures.iter().map(|one| one.service().into()).collect();
    reading
}

fn judge_host(one: &HostCertificate, now: SystemTime) -> Reading {
    let mut reading = match one.until {
        Some(until) => judge_certificate(
            Kind::HttpsCertificate,
            &one.node,
            until,
            choose_certificate_margin(one.is_local),
            now,
        ),
        None => {
            Reading::new(Kind::HttpsCertificate, &one.node, None, "no certificate".into(), true)
        }
    };
    reading.text = format!("{}: {}", one.host, reading.text);
    if let Some(reason) = &one.failure {
        reading.text += &format!("; the last order has failed: {reason}");
        reading.is_problem = true;
    }
    reading
}
