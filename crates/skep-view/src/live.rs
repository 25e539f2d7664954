//! Keeps the state of a swarm up to date.
//!
//! An engine sends events for changed nodes and services, and for its own containers, but not for
//! tasks on other nodes. So the state is polled: immediately after an event, often while tasks or
//! updates are in progress, and rarely otherwise.
//!
//! ```text
//!            an event, a change                    nothing in progress
//!   settled ────────────────────► in progress ───────────────────────────► settled
//!   polls every 2 s               polls every 150 ms                          (after 2 s)
//! ```

use std::{
    collections::{BTreeSet, VecDeque},
    convert::Infallible,
    error::Error,
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use skep_api::{Id, Node, NodeState, Service, Task};
use skep_engine::{Engine, EngineError, EngineStream, filters_json};
use skep_model::Reading;
use skep_service::{ServiceError, Services};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{
    CrashLoop, News, Picture, Slots,
    crash::{SwarmClock, crash_loops},
    details::ServiceDetails,
    usage::Usage,
};

/// Poll interval while tasks or updates are in progress.
const BUSY_INTERVAL: Duration = Duration::from_millis(150);

/// Poll interval otherwise, for changes without events.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);

/// Minimum time between two polls, because events come in bursts.
const MIN_INTERVAL: Duration = Duration::from_millis(40);

/// Frequent polls continue for this long after a change, because tasks start some time after their
/// service's event.
const SETTLE_PERIOD: Duration = Duration::from_secs(2);

/// Frequent polls end after this long without a change: a task can wait for a node for hours.
const STUCK_THRESHOLD: Duration = Duration::from_secs(60);

/// Time limit for a response before another manager is tried.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// First and maximum time limit for finding a manager. A short one helps if a manager is dead
/// while the others elect a leader; distant managers need a longer one.
const SEARCH_TIMEOUT: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(60));

/// Delay before the next search for a manager.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Maximum number of events.
const MAX_EVENTS: usize = 100;

/// A reachable manager.
#[derive(Debug, Clone)]
pub struct Manager {
    pub engine: Engine,
    /// Its machine's name, or its address.
    pub name: String,
}

/// The latest state of a swarm.
#[derive(Debug, Clone, Default)]
pub struct Seen {
    pub picture: Picture,
    /// The manager that sent the state; `None` before the first response.
    pub manager: Option<Manager>,
    /// Why the state is outdated, for example because no manager responds. Usually empty.
    pub trouble: String,
    /// Events, oldest first.
    pub news: VecDeque<News>,
    /// Services whose tasks fail repeatedly.
    pub crash_loops: Vec<CrashLoop>,
    services: Vec<Service>,
    tasks: Vec<Task>,
    nodes: Vec<Node>,
    /// Events about lost and new connections since the last data.
    connections: BTreeSet<String>,
}

impl Seen {
    /// The task history of a service; `None` if the service does not exist.
    pub fn slots(&self, service: &Id) -> Option<Slots> {
        let service = self.services.iter().find(|one| one.id == *service)?;
        Some(Slots::of(service, &self.tasks, &self.nodes))
    }

    /// The details of a service; `None` if it does not exist.
    pub fn details(&self, service: &Id) -> Option<ServiceDetails> {
        Some(ServiceDetails::of(self.services.iter().find(|one| one.id == *service)?, &self.tasks))
    }

    fn add_event(&mut self, at: Timestamp, text: String) {
        self.news.push_back(News { at, text });
        let old = self.news.len().saturating_sub(MAX_EVENTS);
        self.news.drain(..old);
    }

    /// Adds an event about a connection, once until data arrives: without a leader, managers that
    /// are tried in turn would displace all other events.
    fn add_connection_event(&mut self, at: Timestamp, text: String) {
        if self.connections.insert(text.clone()) {
            self.add_event(at, text);
        }
    }
}

/// A live view of a swarm. Clones share the state.
#[derive(Debug, Clone, Default)]
pub struct Live {
    seen: Arc<watch::Sender<Arc<Seen>>>,
    readings: Arc<watch::Sender<Vec<Reading>>>,
    usage: Arc<watch::Sender<Arc<Usage>>>,
}

impl Live {
    /// Sets what the caller has measured on the machines, and notifies the subscribers.
    pub fn set_readings(&self, readings: Vec<Reading>) {
        self.readings.send_replace(readings);
        self.seen.send_modify(|_| {});
    }

    /// The latest readings.
    pub fn readings(&self) -> Vec<Reading> {
        self.readings.borrow().clone()
    }

    /// The latest sample of the nodes' engines. The caller replaces it, and views subscribe to it.
    #[doc(hidden)]
    pub fn usage(&self) -> &watch::Sender<Arc<Usage>> {
        &self.usage
    }

    /// The latest state.
    pub fn now(&self) -> Arc<Seen> {
        self.seen.borrow().clone()
    }

    /// Subscribes to changes.
    pub fn subscribe(&self) -> watch::Receiver<Arc<Seen>> {
        self.seen.subscribe()
    }

    /// Keeps the state up to date until cancelled. `find` connects to a manager, or returns the
    /// reason why none is reachable; it is called again after each lost connection. `clock`
    /// returns the time.
    pub async fn keep(
        &self,
        find: impl AsyncFn() -> Result<Manager, String>,
        clock: impl Fn() -> Timestamp,
        cancel: &CancellationToken,
    ) {
        let keeping = async {
            let mut search = SEARCH_TIMEOUT.0;
            loop {
                let lost = match timeout(search, find()).await {
                    Ok(Ok(manager)) => {
                        search = SEARCH_TIMEOUT.0;
                        self.connected(&manager, clock());
                        let Err(error) = self.watch(&manager, &clock).await;
                        format!("{} {}; trying other managers", manager.name, describe_loss(&error))
                    }
                    Ok(Err(reason)) => reason,
                    Err(_elapsed) => {
                        search = (search * 3 / 2).min(SEARCH_TIMEOUT.1);
                        "no manager is reachable yet".to_owned()
                    }
                };
                self.disconnected(lost, clock());
                // Keep trying, because the only manager may return.
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        cancel.run_until_cancelled(keeping).await;
    }

    fn change(&self, change: impl FnOnce(&mut Seen)) {
        self.seen.send_modify(|seen| change(Arc::make_mut(seen)));
    }

    fn connected(&self, manager: &Manager, at: Timestamp) {
        self.change(|seen| {
            let was = seen.manager.replace(manager.clone());
            if was.is_some_and(|was| was.name != manager.name) {
                seen.add_connection_event(at, format!("connected to {}", manager.name));
            }
        });
    }

    fn disconnected(&self, trouble: String, at: Timestamp) {
        if self.seen.borrow().trouble != trouble {
            self.change(|seen| {
                seen.add_connection_event(at, trouble.clone());
                seen.trouble = trouble;
            });
        }
    }

    /// Polls until the manager fails.
    async fn watch(
        &self,
        manager: &Manager,
        clock: &impl Fn() -> Timestamp,
    ) -> Result<Infallible, ServiceError> {
        let cancel = CancellationToken::new();
        let services =
            Services::new(&manager.engine.with_deadline(skep_context::scaled(RESPONSE_TIMEOUT)));
        let mut events = None;
        let mut moved = Instant::now();
        let mut swarm_clock = SwarmClock::default();
        loop {
            if events.is_none() {
                events = subscribe_to_events(services.engine(), &cancel).await;
            }
            let (is_changed, is_settled) =
                self.poll(&services, clock, &mut swarm_clock, &cancel).await?;
            if is_changed {
                moved = Instant::now();
            }
            if wait_for_event(&mut events, poll_delay(moved.elapsed(), is_settled)).await {
                moved = Instant::now();
            }
        }
    }

    /// Polls once. Returns whether the state changed, and whether it is settled.
    async fn poll(
        &self,
        services: &Services,
        clock: &impl Fn() -> Timestamp,
        swarm_clock: &mut SwarmClock,
        cancel: &CancellationToken,
    ) -> Result<(bool, bool), ServiceError> {
        let (mut nodes, all, tasks) = tokio::try_join!(
            services.nodes(cancel),
            services.list(cancel),
            services.tasks(&[], cancel)
        )?;
        let before = self.now();
        keep_known_states(&mut nodes, &before.nodes);
        let picture = Picture::of(&nodes, &all, &tasks);
        let is_settled = picture.is_settled();
        let is_first = before.picture == Picture::default();
        let crash_loops = crash_loops(&all, &tasks, swarm_clock.read(&tasks, clock()));
        let is_changed = before.picture != picture || before.crash_loops != crash_loops;
        if is_changed || !before.trouble.is_empty() {
            let news = if is_first { Vec::new() } else { picture.news(&before.picture) };
            self.change(|seen| {
                news.into_iter().for_each(|text| seen.add_event(clock(), text));
                seen.trouble.clear();
                seen.connections.clear();
                seen.crash_loops = crash_loops;
                (seen.picture, seen.nodes, seen.services, seen.tasks) =
                    (picture, nodes, all, tasks);
            });
        }
        Ok((is_changed, is_settled))
    }
}

/// The time until the next poll, if no event arrives.
fn poll_delay(unchanged: Duration, is_settled: bool) -> Duration {
    let is_moving = unchanged < SETTLE_PERIOD || (!is_settled && unchanged < STUCK_THRESHOLD);
    if is_moving { BUSY_INTERVAL } else { IDLE_INTERVAL }
}

/// Subscribes to relevant events of the engine. Polling also works without them.
async fn subscribe_to_events(engine: &Engine, cancel: &CancellationToken) -> Option<EngineStream> {
    let types = ["node", "service", "container"].map(|kind| ("type", kind));
    let events = ["create", "update", "remove", "start", "die"].map(|event| ("event", event));
    let filters = filters_json(&[types.as_slice(), &events].concat());
    // The next poll reports an engine that does not answer.
    engine.get_stream("/events", &[("filters", &filters)], cancel).await.ok()
}

/// Waits for an event or until the time has passed. Returns whether an event arrived.
async fn wait_for_event(events: &mut Option<EngineStream>, pause: Duration) -> bool {
    tokio::time::sleep(MIN_INTERVAL).await;
    let Some(stream) = events else {
        tokio::time::sleep(pause).await;
        return false;
    };
    match timeout(pause, stream.next()).await {
        Err(_elapsed) => false,
        Ok(Ok(Some(_))) => true,
        Ok(Ok(None) | Err(_)) => {
            *events = None;
            tokio::time::sleep(pause).await;
            false
        }
    }
}

/// A new leader reports all nodes as unknown for some seconds, until it has heard from them. Keeps
/// their previous states meanwhile.
fn keep_known_states(nodes: &mut [Node], before: &[Node]) {
    for node in nodes.iter_mut().filter(|node| node.state == NodeState::Unknown) {
        if let Some(was) = before.iter().find(|was| was.id == node.id) {
            node.state = was.state.clone();
        }
    }
}

/// Describes a lost manager: its own error message, if there is one.
fn describe_loss(error: &ServiceError) -> String {
    let error: &(dyn Error + 'static) = error;
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    let said = causes.filter_map(|error| error.downcast_ref::<EngineError>()?.api()).last();
    said.map_or_else(|| "does not respond".to_owned(), |(_, message)| format!("reports: {message}"))
}

#[cfg(test)]
mod tests;
