//! Probes a service at every node that publishes it.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    net::SocketAddr,
    time::Duration,
};

use futures_util::future::join_all;
use skep_context::Context;
use skep_model::{Reason, natural};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{
    ProbeRequest, Tally, Target,
    answerer::Answerers,
    count,
    port::{self, NodePort, PortError, SilentNode},
    steady,
};
use crate::{
    Services,
    api::{Node, NodeState, PublishedPort, Service, Task, UpdateState},
    error::ServiceError,
    routes::{Entrance, PROXY_SERVICE, is_entrance},
};

/// How long requests continue after an update, while old tasks stop.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Timeout for listing the tasks afterwards.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a service cannot be probed.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    #[error(transparent)]
    Service(#[from] ServiceError),
    #[error(transparent)]
    Port(#[from] PortError),
}

/// A service to probe: one of its ports, and the nodes that publish it.
#[derive(Debug)]
pub struct Probe<'a> {
    services: &'a Services,
    service: Service,
    port: PublishedPort,
    nodes: Vec<Node>,
    tasks: Vec<Task>,
    /// The tasks that publish the port: its own, or the proxy's.
    publishers: Vec<Task>,
}

/// The results of one node.
#[derive(Debug)]
pub struct Line {
    pub place: NodePort,
    /// The results of the requests, if any were sent.
    pub tally: Option<Tally>,
    /// Why the node could not be probed.
    pub closed: Option<Reason>,
    /// Responses per task, if they identify it.
    pub tasks: BTreeMap<String, u64>,
}

impl Line {
    /// Whether it publishes the port but did not respond.
    pub fn is_silent(&self) -> bool {
        let answers = |tally: &Tally| tally.answered + tally.unexpected();
        self.place.port.is_some() && self.tally.as_ref().is_none_or(|tally| answers(tally) == 0)
    }
}

/// The result of watching a service.
#[derive(Debug)]
pub struct Watched {
    /// For how long.
    pub time: Duration,
    /// The result of the observed update, or an error if the service or the manager is unavailable.
    pub ended: Option<Result<UpdateState, ServiceError>>,
}

impl Watched {
    /// The result of the observed update.
    pub fn update(&self) -> Option<&UpdateState> {
        self.ended.as_ref()?.as_ref().ok()
    }
}

impl<'a> Probe<'a> {
    /// Returns the published port that gets the requests; 0 if each task has chosen its own.
    #[doc(hidden)]
    pub fn published_port(&self) -> u16 {
        self.port.published_port
    }

    /// Finds the service, the port (the only one, unless one is named) and the nodes.
    ///
    /// # Errors
    /// [`ProbeError::Port`] if the port is ambiguous; as [`Services::service`].
    pub async fn of(
        services: &'a Services,
        service: &str,
        port: Option<u16>,
        cancel: &CancellationToken,
    ) -> Result<Self, ProbeError> {
        let service = services.service_with_ports(service, cancel).await?;
        let port = port::select_port(&service, port)?;
        let mut nodes = drop_stale_nodes(services.nodes(cancel).await?);
        nodes.sort_by(|one, other| natural(&one.hostname, &other.hostname));
        let tasks = services.tasks(&[("service", service.id.as_str())], cancel).await?;
        Ok(Self { services, service, port, nodes, publishers: tasks.clone(), tasks })
    }

    /// As [`of`](Self::of), for requests to the HTTPS port of the [proxy](crate::routes).
    ///
    /// # Errors
    /// As [`of`](Self::of), also for the proxy.
    pub async fn through_proxy(
        services: &'a Services,
        service: Service,
        cancel: &CancellationToken,
    ) -> Result<Self, ProbeError> {
        let mut entrances = services.list(cancel).await?;
        entrances.retain(|one| is_entrance(&one.spec.name));
        entrances.sort_by_key(|one| Entrance::of_service(&one.spec.name));
        let mut names = entrances.iter().map(|one| one.spec.name.as_str());
        let first = names.next().unwrap_or(PROXY_SERVICE);
        let mut proxy = Self::of(services, first, Some(443), cancel).await?;
        for name in names {
            proxy.publishers.extend(Self::of(services, name, Some(443), cancel).await?.tasks);
        }
        let tasks = services.tasks(&[("service", service.id.as_str())], cancel).await?;
        Ok(Self { service, tasks, ..proxy })
    }

    /// Returns the nodes, each with its port if it publishes one.
    pub fn list_ports(&self) -> Vec<NodePort> {
        port::publishing_nodes(&self.port, &self.nodes, &self.publishers)
    }

    /// The service's name.
    pub fn service(&self) -> &str {
        &self.service.spec.name
    }

    /// Why no node can respond: no task is running. `None` if one is.
    pub fn no_task(&self) -> Option<String> {
        port::no_task(&self.service, &self.tasks)
    }

    /// Sends `requests` to each node, `concurrency` at once. `reach` returns the address at which
    /// this host reaches a node's port, or the reason why it cannot. `None` if cancelled.
    pub async fn count(
        &self,
        ask: &ProbeRequest,
        requests: u64,
        concurrency: usize,
        reach: impl Fn(&NodePort, u16) -> Result<SocketAddr, Reason>,
        context: Context<'_>,
    ) -> Option<Vec<Line>> {
        let (mut lines, targets) = self.lines(reach);
        let tallies = count(&targets, ask, requests, concurrency, context).await;
        if context.cancel.is_cancelled() {
            return None;
        }
        self.fill(&mut lines, tallies).await;
        Some(lines)
    }

    /// Sends `rate` requests per second to each node, until an update that is in progress or starts
    /// meanwhile has ended, `duration` has passed, or the probe is cancelled.
    pub async fn watch(
        &self,
        ask: &ProbeRequest,
        rate: f64,
        duration: Option<Duration>,
        reach: impl Fn(&NodePort, u16) -> Result<SocketAddr, Reason>,
        context: Context<'_>,
    ) -> (Vec<Line>, Watched) {
        let (mut lines, targets) = self.lines(reach);
        let stop = context.cancel.child_token();
        let begin = Instant::now();
        let sending = steady(&targets, ask, rate, context.ended_by(&stop));
        let ending = async {
            let update = async {
                let ended = self.services.until_updated(&self.service, &stop).await;
                if ended.is_ok() {
                    tokio::time::sleep(GRACE_PERIOD).await;
                }
                ended
            };
            let update = stop.run_until_cancelled(update);
            let ended = tokio::time::timeout(duration.unwrap_or(Duration::MAX), update).await;
            stop.cancel();
            ended.ok().flatten()
        };
        let (tallies, ended) = tokio::join!(Box::pin(sending), Box::pin(ending));
        let watched = Watched { time: begin.elapsed(), ended };
        self.fill(&mut lines, tallies).await;
        (lines, watched)
    }

    /// One line per node, and the targets: the reachable nodes, in order.
    fn lines(
        &self,
        reach: impl Fn(&NodePort, u16) -> Result<SocketAddr, Reason>,
    ) -> (Vec<Line>, Vec<Target>) {
        let mut targets = Vec::new();
        let line = |place: NodePort| {
            let mut line = Line { place, tally: None, closed: None, tasks: BTreeMap::new() };
            match line.place.port.map(|port| reach(&line.place, port)) {
                Some(Ok(address)) => {
                    targets.push(Target { node: line.place.node.clone(), address });
                    line.tally = Some(Tally::default());
                }
                Some(Err(reason)) => line.closed = Some(reason),
                // The node does not publish the port.
                None => {}
            }
            line
        };
        (self.list_ports().into_iter().map(line).collect(), targets)
    }

    async fn fill(&self, lines: &mut [Line], tallies: Vec<Tally>) {
        let answerers = self.answerers().await;
        let asked = lines.iter_mut().filter(|line| line.tally.is_some());
        for (line, tally) in asked.zip(tallies) {
            line.tasks = answerers.count(&tally.clues);
            line.tally = Some(tally);
        }
    }

    /// The tasks from before and after the probe, by ID.
    async fn answerers(&self) -> Answerers {
        let node = |id: &str| {
            let mut found = self.nodes.iter().filter(|node| node.id.as_str() == id);
            found.next().map_or_else(|| id.to_owned(), |node| node.hostname.clone())
        };
        let mut answerers = Answerers::default();
        answerers.add(&self.service, &self.tasks, node);
        // Also after cancellation. Without a response some tasks stay unidentified.
        let uncancelled = CancellationToken::new();
        let filters = [("service", self.service.id.as_str())];
        let now = self.services.tasks(&filters, &uncancelled);
        if let Ok(Ok(now)) = tokio::time::timeout(LIST_TIMEOUT, now).await {
            answerers.add(&self.service, &now, node);
        }
        answerers
    }

    /// Why nodes do not respond. `has_ipvs` tells whether a ready node's kernel has IPVS, if known.
    pub async fn problems(
        &self,
        lines: &[Line],
        has_ipvs: impl AsyncFn(&str) -> Option<bool>,
    ) -> Vec<Reason> {
        let silent = lines.iter().filter(|line| line.is_silent());
        let problem = silent.map(async |line| {
            let (Some(tally), Some(at)) = (&line.tally, line.place.port) else {
                return line.closed.clone().unwrap_or_else(|| "".into());
            };
            let node = &line.place.node;
            let state = self.nodes.iter().find(|one| one.hostname == *node);
            let state = state.map(|node| node.state.clone());
            let ipvs = match &state {
                Some(NodeState::Ready) if self.port.is_mesh() => has_ipvs(node).await,
                _ => None,
            };
            port::explain_silence(
                &SilentNode { node: node.clone(), state, ipvs },
                &self.port,
                at,
                tally,
            )
        });
        join_all(problem).await
    }
}

/// The nodes, without stale entries of machines that have rejoined.
fn drop_stale_nodes(nodes: Vec<Node>) -> Vec<Node> {
    let mut alive: BTreeMap<String, Node> = BTreeMap::new();
    for node in nodes {
        match alive.entry(node.hostname.clone()) {
            Entry::Vacant(place) => drop(place.insert(node)),
            Entry::Occupied(mut other) => {
                if node.state == NodeState::Ready && other.get().state != NodeState::Ready {
                    other.insert(node);
                }
            }
        }
    }
    alive.into_values().collect()
}
