//! The certificates and the routes of the proxy.

use std::time::SystemTime;

use skep_access::connect::nodes::SwarmAccess;
use skep_deploy::proxy::{HostCertificate, RouteAnswer, list_certificates, request_routes};
use skep_model::{Reading, ReadingKind as Kind};
use skep_service::api::Service;
use tokio_util::sync::CancellationToken;

use super::{DAY, judge_certificate};

/// Caddy renews a certificate when a third of its time is left.
const MARGIN: i64 = 7 * DAY;

/// Returns a reading for each certificate, and one for all routes; `None` if the proxy does not answer.
pub(super) async fn read_proxy(
    access: &SwarmAccess,
    services: &[Service],
    now: SystemTime,
    cancel: &CancellationToken,
) -> Option<Vec<Reading>> {
    // The caller reports the proxy as unanswered.
    let (certificates, answers) = tokio::try_join!(
        Box::pin(list_certificates(access, cancel)),
        Box::pin(request_routes(access, services, cancel))
    )
    .ok()?;
    Some(
        certificates
            .iter()
            .map(|one| judge_host(one, now))
            .chain([judge_routes(&answers)])
            .collect(),
    )
}

/// Names the routes that fail, or else all.
fn judge_routes(answers: &[RouteAnswer]) -> Reading {
    let failures = answers.iter().filter(|one| one.outcome.is_failure()).count();
    let named = answers.iter().filter(|one| failures == 0 || one.outcome.is_failure());
    let named = Vec::from_iter(named.map(ToString::to_string));
    let text = if named.is_empty() { "none".into() } else { named.join(", ") };
    Reading::new(Kind::HttpsRoutes, "", failures.try_into().ok(), text, failures > 0)
}

fn judge_host(one: &HostCertificate, now: SystemTime) -> Reading {
    let mut reading = match one.until {
        Some(until) => judge_certificate(
            Kind::HttpsCertificate,
            &one.node,
            until,
            if one.is_local { 0 } else { MARGIN },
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
