//! Notices kills for lack of memory. Only the engine's events have them: a task's state shows the same exit code as for any
//! other kill, and nothing at all if a child process was killed.

use std::{cell::RefCell, collections::BTreeMap, convert::Infallible, time::Duration};

use jiff::SignedDuration;
use serde_json::Value;
use skep_engine::{Engine, EngineError, filters_json};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::alerts::finding::Finding;

const RECONNECT_INTERVAL: Duration = Duration::from_secs(5);

/// A kill is a finding for this many delays, so that a single one gives a message, and a series gives only one.
const DELAYS: i32 = 5;

/// The time of the last kill for each service.
#[derive(Default)]
pub(super) struct Kills(RefCell<BTreeMap<String, Instant>>);

impl Kills {
    pub(super) async fn follow(&self, engine: &Engine) -> Infallible {
        loop {
            // The rounds report an engine that stays away.
            let _ = self.read_events(engine).await;
            sleep(RECONNECT_INTERVAL).await;
        }
    }

    pub(super) fn list_recent(&self, node: &str, delay: SignedDuration) -> Vec<Finding> {
        let mut kills = self.0.borrow_mut();
        kills.retain(|_, time| time.elapsed() < (delay * DELAYS).unsigned_abs());
        kills.keys().map(|service| Finding::of_kill(service, node)).collect()
    }

    async fn read_events(&self, engine: &Engine) -> Result<(), EngineError> {
        let filters = filters_json(&[("type", "container"), ("event", "oom")]);
        let mut events = engine
            .get_stream("/events", &[("filters", &filters)], &CancellationToken::new())
            .await?;
        let mut unread = Vec::new();
        while let Some(bytes) = events.next().await? {
            unread.extend_from_slice(&bytes);
            while let Some(end) = unread.iter().position(|byte| *byte == b'\n') {
                let event: Value =
                    serde_json::from_slice(unread.drain(..=end).as_slice()).unwrap_or_default();
                if let Some(service) =
                    event["Actor"]["Attributes"]["com.docker.swarm.service.name"].as_str()
                {
                    self.0.borrow_mut().insert(service.into(), Instant::now());
                }
            }
        }
        Ok(())
    }
}
