//! The certificates of the proxy.

use std::time::SystemTime;

use skep_access::connect::nodes::SwarmAccess;
use skep_deploy::proxy::{HostCertificate, list_certificates};
use skep_model::{Reading, ReadingKind as Kind};
use tokio_util::sync::CancellationToken;

use super::{DAY, judge_certificate};

/// Caddy renews a certificate when a third of its time is left.
const MARGIN: i64 = 7 * DAY;

/// Returns a reading for each host name; `None` if the proxy does not answer.
pub(super) async fn read_certificates(
    access: &SwarmAccess,
    now: SystemTime,
    cancel: &CancellationToken,
) -> Option<Vec<Reading>> {
    // The caller reports the proxy as unanswered.
    let all = Box::pin(list_certificates(access, cancel)).await.ok()?;
    Some(all.iter().map(|one| judge_host(one, now)).collect())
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
