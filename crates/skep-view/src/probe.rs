//! Measures a service's response times at each node.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use serde::Serialize;
use skep_context::Context;
use skep_engine::Engine;
use skep_model::{Events, Reason};
use skep_service::{
    Services,
    probe::{Line, PortError, Probe, ProbeError, ProbeRequest},
};
use tokio_util::sync::CancellationToken;

pub use skep_service::probe::NodePort;
#[doc(hidden)]
#[expect(deprecated, reason = "programs for earlier versions use it")]
#[deprecated]
pub use skep_service::probe::Place;

/// Number of requests per node and round.
const REQUESTS: u64 = 5;

/// Time limit for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// This header distinguishes versions of a service: most servers put theirs there.
const VERSION: &str = "Server";

/// The results of a round at one node.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Answers {
    pub node: String,
    pub sent: u64,
    pub lost: u64,
    /// Why requests failed, or why none was sent.
    pub why: String,
    /// Number of responses by the header `Server`.
    pub versions: BTreeMap<String, u64>,
    /// The median response time, in milliseconds.
    pub median: f64,
    /// The maximum response time, in milliseconds.
    pub slowest: f64,
}

/// Totals for a service at a node.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Count {
    pub answered: u64,
    pub lost: u64,
    /// The median response time of the last round, in milliseconds; NaN without a response.
    pub median: f64,
}

/// Totals by the names of service and node.
pub type Counts = BTreeMap<(String, String), Count>;

/// Adds a round to the totals.
pub fn add(counts: &mut Counts, service: &str, round: &[Answers]) {
    for one in round {
        let count = counts.entry((service.to_owned(), one.node.clone())).or_default();
        count.answered += one.sent - one.lost;
        count.lost += one.lost;
        // 0 would be the best time.
        count.median = if one.sent > one.lost { one.median } else { f64::NAN };
    }
}

/// Sends requests for `/` to the service's first TCP port at every node that publishes it. `reach`
/// returns the address at which this host reaches a node's port, or the reason why it cannot.
///
/// # Errors
/// [`ProbeError`] if the service does not exist or has no TCP port.
pub async fn round(
    manager: &Engine,
    service: &str,
    reach: impl Fn(&NodePort, u16) -> Result<SocketAddr, Reason>,
    cancel: &CancellationToken,
) -> Result<Vec<Answers>, ProbeError> {
    let services = Services::new(manager);
    let probe = match Probe::of(&services, service, None, cancel).await {
        Err(ProbeError::Port(PortError::Several { ports, .. })) => {
            let first = ports.first().map(|port| port.published_port.max(port.target_port));
            Probe::of(&services, service, first, cancel).await?
        }
        found => found?,
    };
    // These constants are valid.
    let Ok(ask) = ProbeRequest::new("GET", "/", VERSION, RESPONSE_TIMEOUT) else {
        return Ok(Vec::new());
    };
    let events = Events::none();
    let context = Context::new(&events, cancel);
    let lines = Box::pin(probe.count(&ask, REQUESTS, 1, reach, context)).await;
    let expected = |line: &Line| line.place.port.is_some();
    Ok(lines.unwrap_or_default().into_iter().filter(expected).map(summarize_line).collect())
}

fn summarize_line(line: Line) -> Answers {
    let node = line.place.node;
    let Some(tally) = line.tally else {
        let why = line.closed.map(|reason| reason.text).unwrap_or_default();
        return Answers { node, why, ..Answers::default() };
    };
    let latency = tally.latency().unwrap_or_default();
    let millis = |time: Duration| time.as_secs_f64() * 1000.0;
    let why: Vec<String> = tally.losses.keys().map(ToString::to_string).collect();
    Answers {
        node,
        sent: tally.sent,
        lost: tally.lost(),
        why: why.join(", "),
        versions: tally.values.into_iter().map(|(value, seen)| (value, seen.count)).collect(),
        median: millis(latency.p50),
        slowest: millis(latency.max),
    }
}
