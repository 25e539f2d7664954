//! Measures the [`Usage`] of a swarm. Managers have no such figures, so each engine is asked.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use futures_util::future::{join_all, try_join_all};
use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SilentNode, SwarmAccess},
    error::with_causes,
};
use skep_context::scaled;
use skep_deploy::proxy::request_log::{RequestLog, Traffic};
use skep_engine::Engine;
use skep_service::{
    Services,
    api::{Container, Id, Node},
};
use skep_view::usage::{Disk, Load, Measurements, RouteUsage, Stats, Usage};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// The time between the two first samples of a container, whose difference is its processor use.
const FIRST_INTERVAL: Duration = Duration::from_millis(500);

/// Reading the routes starts programs in the proxy.
const ROUTES_INTERVAL: Duration = Duration::from_secs(5);

/// Reading a disk can write a line of `sudo` to the host's log.
const DISKS_INTERVAL: Duration = Duration::from_secs(60);

/// A node that has just died is still listed as ready.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The counters of a node's running containers, by their IDs.
type Counters = BTreeMap<String, Stats>;

/// Measures a swarm repeatedly.
#[derive(Debug, Default)]
pub struct Monitor {
    counters: BTreeMap<Id, Counters>,
    disks: Recent<BTreeMap<Id, Disk>>,
    /// The routes, with the gaps of the request log.
    routes: Recent<Usage>,
    /// Whether a new connection could reach other nodes than the last sample did.
    is_outdated: bool,
}

/// A value that is read less often than the containers.
#[derive(Debug, Default)]
struct Recent<T> {
    value: T,
    expires: Option<Instant>,
}

impl<T> Recent<T> {
    async fn refresh(&mut self, lifetime: Duration, read: impl Future<Output = T>) {
        if self.expires.is_none_or(|time| time <= Instant::now()) {
            self.value = read.await;
            self.expires = Some(Instant::now() + lifetime);
        }
    }
}

impl Monitor {
    /// Takes one sample. The processor use is that since the previous sample.
    ///
    /// # Errors
    /// [`ClusterError::Service`] if the manager does not answer; [`ClusterError::Cancelled`].
    pub async fn measure(
        &mut self,
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<Usage, ClusterError> {
        let manager = Services::new(&access.manager.with_deadline(scaled(2 * ANSWER_TIMEOUT)));
        let previous = &self.counters;
        let (lists, answers, (), ()) = tokio::join!(
            async {
                tokio::try_join!(
                    manager.nodes(cancel),
                    manager.list(cancel),
                    manager.tasks(&[], cancel)
                )
            },
            access.ask_nodes(cancel, |node| measure_containers(
                node,
                previous.get(&node.id),
                cancel
            )),
            Box::pin(self.disks.refresh(DISKS_INTERVAL, read_disks(access, cancel))),
            Box::pin(self.routes.refresh(ROUTES_INTERVAL, read_routes(access, cancel))),
        );
        let answers = answers?;
        let (nodes, services, tasks) = lists?;
        let mut measured = Measurements::default();
        self.counters.clear();
        for (node, (counters, loads)) in answers.answered {
            self.counters.insert(node.id.clone(), counters);
            measured.containers.insert(node.id.clone(), loads);
            measured
                .disks
                .extend(self.disks.value.get(&node.id).map(|disk| (node.id.clone(), *disk)));
        }
        let is_known = |node: &Node| {
            access.nodes.iter().any(|one| one.id == node.id && one.state == node.state)
        };
        self.is_outdated = answers.silent.iter().any(SilentNode::is_unexpected)
            || nodes.len() != access.nodes.len()
            || !nodes.iter().all(is_known);
        let Usage { routes, gaps, lacks_request_log, .. } = self.routes.value.clone();
        let gaps = answers.silent.iter().map(ToString::to_string).chain(gaps).collect();
        Ok(Usage {
            routes,
            gaps,
            lacks_request_log,
            ..Usage::of(&nodes, &services, &tasks, &measured)
        })
    }

    /// Sends a sample after each `pause`. Without a manager, a sample only has the reason, so that no view shows old figures.
    pub async fn keep(
        &mut self,
        samples: &watch::Sender<Arc<Usage>>,
        pause: Duration,
        connect: impl AsyncFn() -> Result<SwarmAccess, String>,
    ) -> Infallible {
        let cancel = CancellationToken::new();
        let mut known = None;
        loop {
            let sample = async {
                let access = match known.take() {
                    Some(access) => access,
                    None => connect().await?,
                };
                let usage =
                    self.measure(&access, &cancel).await.map_err(|error| with_causes(&error))?;
                known = (!self.is_outdated).then_some(access);
                Ok(usage)
            };
            let sample = Box::pin(sample).await;
            samples.send_replace(Arc::new(
                sample.unwrap_or_else(|reason| Usage { gaps: vec![reason], ..Usage::default() }),
            ));
            sleep(pause).await;
        }
    }
}

async fn measure_containers(
    node: &NodeEngine,
    previous: Option<&Counters>,
    cancel: &CancellationToken,
) -> Result<(Counters, BTreeMap<String, Load>), ClusterError> {
    let engine = node.engine.unobserved().with_deadline(scaled(ANSWER_TIMEOUT));
    let running: Vec<Container> = engine.get_json("/containers/json", &[], cancel).await?;
    let mut earlier = previous.cloned().unwrap_or_default();
    let new = Vec::from_iter(running.iter().filter(|one| !earlier.contains_key(&one.id)));
    if !new.is_empty() {
        earlier.extend(read_counters(&engine, new, cancel).await?);
        sleep(FIRST_INTERVAL).await;
    }
    let counters = read_counters(&engine, Vec::from_iter(&running), cancel).await?;
    let loads = counters.iter().map(|(id, stats)| {
        let cpu_percent = earlier.get(id).and_then(|earlier| stats.measure_cpu(earlier));
        (id.clone(), Load { cpu_percent, memory_bytes: stats.measure_memory(), ..Load::default() })
    });
    let loads = loads.collect();
    Ok((counters, loads))
}

/// Asks for all containers at once, because an engine before 25 only answers once a second.
async fn read_counters(
    engine: &Engine,
    containers: Vec<&Container>,
    cancel: &CancellationToken,
) -> Result<Counters, ClusterError> {
    let each = containers.into_iter().map(async |container| {
        let path = format!("/containers/{}/stats", container.id);
        match engine
            .get_json::<Stats>(&path, &[("stream", "false"), ("one-shot", "true")], cancel)
            .await
        {
            Ok(stats) => Ok(stats.is_running().then(|| (container.id.clone(), stats))),
            // The container has ended since it was listed.
            Err(error) if matches!(error.api(), Some((404 | 409, _))) => Ok(None),
            Err(error) => Err(error),
        }
    });
    Ok(try_join_all(Vec::from_iter(each)).await?.into_iter().flatten().collect())
}

async fn read_disks(access: &SwarmAccess, cancel: &CancellationToken) -> BTreeMap<Id, Disk> {
    let each = access.reached.iter().map(async |node| {
        let vitals = async {
            Ok::<_, ClusterError>(access.log_in(node, cancel).await?.vitals(cancel).await?)
        };
        // The disk of a node without a login is unknown.
        let vitals = timeout(scaled(ANSWER_TIMEOUT), vitals).await.ok()?.ok()?;
        Some((
            node.id.clone(),
            Disk { used_bytes: vitals.disk.saturating_sub(vitals.free), size_bytes: vitals.disk },
        ))
    });
    join_all(Vec::from_iter(each)).await.into_iter().flatten().collect()
}

async fn read_routes(access: &SwarmAccess, cancel: &CancellationToken) -> Usage {
    let mut usage = Usage::default();
    match timeout(scaled(ANSWER_TIMEOUT), RequestLog::open(access, cancel)).await {
        Ok(Ok(None)) => {}
        Ok(Ok(Some(log))) => {
            let found = log.measure_traffic(cancel).await;
            usage.routes = found.items.into_iter().map(to_route_usage).collect();
            usage.gaps = found.gaps;
            usage.lacks_request_log = log.is_off();
        }
        Ok(Err(error)) => {
            usage.gaps.push(format!("the requests are unknown: {}", with_causes(&error)));
        }
        Err(_) => usage.gaps.push("the requests are unknown: an entrance does not respond".into()),
    }
    usage
}

fn to_route_usage(traffic: Traffic) -> RouteUsage {
    RouteUsage {
        name: traffic.route,
        service: traffic.service,
        requests_per_second: traffic.requests_per_second,
        errors_per_second: traffic.errors_per_second,
        p95_seconds: traffic.p95.map(|duration| duration.as_secs_f64()),
    }
}
