//! Requests host names through the proxy, to see whether it reaches their tasks.
//!
//! The client is `wget` in the proxy's own container, so the result depends on no DNS record, certificate or firewall.

use std::{collections::BTreeSet, fmt, time::Duration};

use futures_util::future::{join_all, try_join_all};
use serde_json::json;
use skep_access::{ClusterError, connect::nodes::SwarmAccess, error::with_causes};
use skep_context::{Context, scaled};
use skep_node::judge::site::Answer;
use skep_service::{
    api::{Mode, Service},
    converge::{Reason, Shortfall},
    routes::{HEALTH_PATH_LABEL, Route},
};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    caddy::{Caddy, POLL_INTERVAL},
    config::{CHECK_ADDRESS, UPSTREAM_HEADER, format_upstream},
    entrances::Entrances,
    services::has_proxy,
};

/// It is longer than the proxy's own limits for such a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a new version may answer with a server error other than those of a slow start.
const ERROR_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of a request for one host name of a service. It is displayed as a sentence.
#[derive(Debug, Clone)]
pub struct RouteAnswer {
    route: Route,
    host: String,
    /// Whether visitors must have the route by now.
    is_public: bool,
    /// The path and query of the request.
    path: String,
    /// The node of the entrance with the outcome, if other entrances have a better one.
    entrance: Option<String>,
    pub outcome: RouteOutcome,
}

/// How far a request has come.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RouteOutcome {
    /// A task has answered with this status.
    Answered(u16),
    /// A task has accepted the connection, but has not answered. Some applications do that for paths that they do not serve.
    Silent(String),
    /// The proxy cannot connect to any task.
    Unreached(String),
    /// The proxy's configuration lacks the route.
    Unrouted,
    /// The request could not be sent.
    Unknown(String),
    /// This proxy cannot send such requests at all.
    Unsupported(String),
}

impl RouteOutcome {
    /// Returns whether visitors reach no task.
    pub fn is_failure(&self) -> bool {
        matches!(self, Self::Unreached(_) | Self::Unrouted)
    }

    fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }

    fn is_unreached(&self) -> bool {
        matches!(self, Self::Unreached(_))
    }

    /// Returns a number that is higher for an outcome that the user needs to know more urgently.
    fn rank(&self) -> u8 {
        match self {
            Self::Answered(..500) => 0,
            Self::Unknown(_) | Self::Unsupported(_) => 1,
            Self::Silent(_) => 2,
            Self::Answered(_) => 3,
            Self::Unrouted => 4,
            Self::Unreached(_) => 5,
        }
    }

    /// Reads the exit code and the output of `wget`.
    fn parse(code: i64, output: &str) -> Self {
        match (code, Answer::parse(output)) {
            (126 | 127, _) => Self::Unsupported("the proxy's image has no `wget`".into()),
            (0, Some(Answer::Status(status))) => Self::Answered(status),
            (0, Some(Answer::Silent(error))) => Self::Silent(error.into()),
            (_, Some(Answer::Unreached(error))) => Self::Unreached(error.into()),
            _ => Self::Unknown(format!("`wget` in the proxy has printed `{output}`")),
        }
    }

    /// Takes the outcome of a later request. One that could not be sent does not end a failure.
    fn update(&mut self, later: Self) {
        if !(self.is_failure() && matches!(later, Self::Unknown(_) | Self::Unsupported(_))) {
            *self = later;
        }
    }
}

impl RouteAnswer {
    fn url(&self) -> String {
        let entrance = self.entrance.as_ref().map(|node| format!(" at {node}"));
        format!("https://{}{}{}", self.host, self.path, entrance.unwrap_or_default())
    }

    /// Returns the service of its route.
    #[doc(hidden)]
    pub fn service(&self) -> &str {
        &self.route.service
    }

    /// Returns the service, if it has answered with a server error.
    #[doc(hidden)]
    pub fn find_failing_service(&self) -> Option<&str> {
        matches!(self.outcome, RouteOutcome::Answered(500..)).then_some(&self.route.service)
    }
}

impl fmt::Display for RouteAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = self.url();
        let service = &self.route.service;
        match &self.outcome {
            RouteOutcome::Answered(status) => write!(f, "{url} answers {status}"),
            RouteOutcome::Silent(error) => {
                write!(f, "{url} reaches {service}, which has not answered ({error})")
            }
            RouteOutcome::Unreached(error) => {
                write!(f, "{url} reaches no task of {service} ({error})")
            }
            RouteOutcome::Unrouted => write!(f, "{url} is not routed to {service}"),
            RouteOutcome::Unknown(reason) | RouteOutcome::Unsupported(reason) => {
                write!(f, "{url} was not checked: {reason}")
            }
        }
    }
}

/// Requests each host name of `services` once. Skips the services whose desired state has no task.
///
/// # Errors
/// [`ClusterError::Service`], [`ClusterError::Cancelled`].
pub async fn request_routes(
    access: &SwarmAccess,
    services: &[Service],
    cancel: &CancellationToken,
) -> Result<Vec<RouteAnswer>, ClusterError> {
    request_services(access, services, true, cancel).await
}

/// Returns the `answers` that say whether their applications work. For a service with a health path, that takes another
/// request.
///
/// # Errors
/// [`ClusterError::Cancelled`].
pub async fn request_health(
    access: &SwarmAccess,
    services: &[Service],
    answers: &[RouteAnswer],
    cancel: &CancellationToken,
) -> Result<Vec<RouteAnswer>, ClusterError> {
    let mut answers =
        Vec::from_iter(answers.iter().filter(|one| !one.outcome.is_failure()).cloned());
    let due = Vec::from_iter(answers.iter_mut().filter_map(|answer| {
        let service = services.iter().find(|one| one.spec.name == answer.route.service)?;
        let path =
            service.spec.labels.get(HEALTH_PATH_LABEL).filter(|path| path.starts_with('/'))?;
        answer.path.clone_from(path);
        Some(answer)
    }));
    if !due.is_empty() {
        send_requests(access, due, cancel).await?;
    }
    Ok(answers)
}

async fn request_services(
    access: &SwarmAccess,
    services: &[Service],
    is_public: bool,
    cancel: &CancellationToken,
) -> Result<Vec<RouteAnswer>, ClusterError> {
    let mut answers = Vec::new();
    let routed =
        Vec::from_iter(services.iter().filter_map(|one| Some((one, Route::of_service(one)?))));
    let each = routed.iter().map(|(service, _)| wants_tasks(access, service, cancel));
    for ((_, route), is_wanted) in routed.iter().zip(try_join_all(Vec::from_iter(each)).await?) {
        if is_wanted {
            answers.extend(route.hosts.iter().map(|host| RouteAnswer {
                route: route.clone(),
                host: host.clone(),
                is_public,
                path: route.path.clone(),
                entrance: None,
                outcome: RouteOutcome::Unknown(String::new()),
            }));
        }
    }
    if !answers.is_empty() {
        send_requests(access, answers.iter_mut().collect(), cancel).await?;
    }
    Ok(answers)
}

/// The result of the requests for several routes.
#[derive(Debug, Default)]
pub(crate) struct Reachability {
    pub(crate) unreached: Vec<Shortfall>,
    /// Whether a request could not be sent this time.
    pub(crate) has_gaps: bool,
}

/// Repeats the requests that have failed, and judges the last `answers`. A server error is a failure of the services that
/// `have_answered` without one before.
pub(crate) async fn settle_answers(
    access: &SwarmAccess,
    mut answers: Vec<RouteAnswer>,
    have_answered: &BTreeSet<String>,
    deadline: Instant,
    context: Context<'_>,
) -> Result<Reachability, ClusterError> {
    let client = access.services();
    Box::pin(repeat_failures(access, &mut answers, have_answered, deadline, context)).await?;
    let mut broken: Vec<Shortfall> = Vec::new();
    let mut unrouted = Vec::new();
    for answer in &answers {
        let service = &answer.route.service;
        match &answer.outcome {
            RouteOutcome::Answered(..500) => {}
            _ if broken.iter().any(|short| short.service == *service) => {}
            RouteOutcome::Unreached(error) => {
                let error = format!("the proxy cannot connect for {}: {error}", answer.url());
                let reason = Reason::Late(context.timeout);
                broken
                    .push(client.describe_unserved(service, reason, error, context.cancel).await?);
            }
            RouteOutcome::Answered(_) if have_answered.contains(service) => {
                let described = client.describe_unserved(
                    service,
                    Reason::ServerError,
                    answer.to_string(),
                    context.cancel,
                );
                broken.push(described.await?);
            }
            RouteOutcome::Unrouted => unrouted.push(answer.to_string()),
            _ => context.events.warn("", answer.to_string()),
        }
    }
    if broken.is_empty() && !unrouted.is_empty() {
        return Err(ClusterError::Proxy {
            problem: "the proxy lacks routes".into(),
            reasons: unrouted,
        });
    }
    Ok(Reachability {
        unreached: broken,
        has_gaps: answers.iter().any(|one| one.outcome.is_unknown()),
    })
}

/// Requests each host name of `routes` once, if the swarm has a proxy.
pub(crate) async fn request_once(
    access: &SwarmAccess,
    routes: &[Route],
    are_public: bool,
    cancel: &CancellationToken,
) -> Result<Vec<RouteAnswer>, ClusterError> {
    let (_observation, access) = &access.observe(&[]);
    let client = access.services();
    // The requests find the proxy's containers in the same answers.
    let mut services = tokio::join!(client.list(cancel), Entrances::list_tasks(access, cancel)).0?;
    let has_proxy = has_proxy(&services);
    services.retain(|one| has_proxy && routes.iter().any(|route| route.service == one.spec.name));
    request_services(access, &services, are_public, cancel).await
}

/// The names of services by the results of their requests.
#[derive(Debug)]
pub(crate) struct UnreachedServices {
    /// These include the services that answer with a server error.
    pub(crate) down: BTreeSet<String>,
    pub(crate) answering: BTreeSet<String>,
    /// A request for these services could not be sent, so they may or may not work.
    pub(crate) unknown: BTreeSet<String>,
}

/// Returns the selected services that the proxy does not reach now. Without a proxy, there are none.
pub(crate) async fn list_unreached(
    access: &SwarmAccess,
    is_selected: impl Fn(&Service) -> bool,
    cancel: &CancellationToken,
) -> Result<UnreachedServices, ClusterError> {
    let mut services = access.services().list(cancel).await?;
    let has_proxy = has_proxy(&services);
    services.retain(|one| has_proxy && is_selected(one));
    let answers = request_routes(access, &services, cancel).await?;
    let list = |matches: fn(&RouteOutcome) -> bool| {
        answers
            .iter()
            .filter(|one| matches(&one.outcome))
            .map(|one| one.route.service.clone())
            .collect()
    };
    let down: BTreeSet<_> =
        list(|one| one.is_failure() || matches!(one, RouteOutcome::Answered(500..)));
    Ok(UnreachedServices {
        answering: &list(|one| matches!(one, RouteOutcome::Answered(..500))) - &down,
        down,
        unknown: list(RouteOutcome::is_unknown),
    })
}

/// Repeats the requests that no task has received, and those with a server error of the services that `have_answered`.
async fn repeat_failures(
    access: &SwarmAccess,
    answers: &mut [RouteAnswer],
    have_answered: &BTreeSet<String>,
    deadline: Instant,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let start = Instant::now();
    let find_deadline = |answer: &RouteAnswer| match answer.outcome {
        RouteOutcome::Unreached(_) => Some(deadline),
        _ if !have_answered.contains(answer.service()) => None,
        RouteOutcome::Answered(502..=504) => Some(deadline),
        RouteOutcome::Answered(500..) => Some(deadline.min(start + scaled(ERROR_TIMEOUT))),
        _ => None,
    };
    let urls = Vec::from_iter(
        answers.iter().filter(|one| find_deadline(one).is_some()).map(RouteAnswer::url),
    );
    if urls.is_empty() {
        return Ok(());
    }
    let step = context.events.step("", format!("waiting for an answer at {}", urls.join(", ")));
    loop {
        let failed = Vec::from_iter(answers.iter_mut().filter(|one| find_deadline(one).is_some()));
        let Some(first) = failed.first() else { return step.end_with(Ok(())) };
        step.progress(first.to_string());
        if failed.iter().all(|one| find_deadline(one) <= Some(Instant::now())) {
            step.failed(if first.outcome.is_unreached() {
                "the proxy reaches no task"
            } else {
                "server error"
            });
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
        send_requests(access, failed, context.cancel).await?;
    }
}

async fn wants_tasks(
    access: &SwarmAccess,
    service: &Service,
    cancel: &CancellationToken,
) -> Result<bool, ClusterError> {
    Ok(match service.spec.mode {
        Mode::Replicated { replicas } => replicas != Some(0),
        Mode::Global {} => {
            let tasks =
                access.services().tasks(&[("service", service.id.as_str())], cancel).await?;
            tasks.iter().any(|task| !task.desired_state.is_over())
        }
        Mode::ReplicatedJob { .. } | Mode::GlobalJob {} => false,
    })
}

/// Updates the outcomes. It looks for the entrances each time, because their tasks may have been replaced.
async fn send_requests(
    access: &SwarmAccess,
    mut answers: Vec<&mut RouteAnswer>,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let entrances = &Entrances::find(access, cancel).await;
    let first = entrances.iter().flat_map(|all| &all.running).next();
    let engine = first.map_or(&access.manager, |one| &one.container.node.engine);
    for chunk in answers.chunks_mut(engine.concurrency()) {
        let each = chunk.iter_mut().map(|answer| async move {
            let (outcome, entrance) = match entrances {
                Ok(entrances) => entrances.request(answer, cancel).await,
                Err(error) => (RouteOutcome::Unknown(with_causes(error)), None),
            };
            answer.entrance = entrance;
            answer.outcome.update(outcome);
        });
        join_all(Vec::from_iter(each)).await;
    }
    if cancel.is_cancelled() { Err(ClusterError::Cancelled) } else { Ok(()) }
}

impl Entrances {
    /// Returns the worst outcome at the running entrances, and its node if another entrance has a better one.
    async fn request(
        &self,
        answer: &RouteAnswer,
        cancel: &CancellationToken,
    ) -> (RouteOutcome, Option<String>) {
        // A new entrance gets its routes last, and no visitor before that.
        let needs_routes = answer.is_public && self.running.iter().any(Caddy::has_routes);
        let asked = self.running.iter().filter(|caddy| !needs_routes || caddy.has_routes());
        let each =
            asked.map(|caddy| async move { (caddy.request(answer, cancel).await, caddy.node()) });
        let mut outcomes = join_all(Vec::from_iter(each)).await;
        outcomes.sort_by_key(|(outcome, _)| outcome.rank());
        let Some((worst, node)) = outcomes.pop() else {
            return (RouteOutcome::Unreached("the proxy has no running task".into()), None);
        };
        let differs = outcomes.first().is_some_and(|(best, _)| best.rank() < worst.rank());
        (worst, differs.then(|| node.into()))
    }
}

impl Caddy {
    async fn request(&self, answer: &RouteAnswer, cancel: &CancellationToken) -> RouteOutcome {
        let RouteAnswer { route, host, is_public, path, .. } = answer;
        let Some(config) = &self.config else { return RouteOutcome::Unrouted };
        if *is_public && !config.list_routes().serves(route, host) {
            return RouteOutcome::Unrouted;
        }
        if !config.can_check() {
            return RouteOutcome::Unsupported(
                "an earlier release of skep has configured the proxy".into(),
            );
        }
        let agent = concat!("skep/", env!("CARGO_PKG_VERSION"));
        let url = format!("http://{CHECK_ADDRESS}{path}");
        let upstream =
            format!("{UPSTREAM_HEADER}: {}", format_upstream(&route.service, route.port));
        let wget = json!({
            "Cmd": ["wget", "-q", "-O", "-", "-U", agent, "--header", format!("Host: {host}"), "--header", upstream, url],
            "Env": ["http_proxy="],
        });
        match timeout(scaled(REQUEST_TIMEOUT), self.container.run_command(wget, cancel)).await {
            Ok(Ok(exited)) => RouteOutcome::parse(exited.code, &exited.output),
            Ok(Err(error)) => RouteOutcome::Unknown(with_causes(&error)),
            Err(_) => RouteOutcome::Unknown("the proxy has not answered".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_no_task_has_received_is_a_failure() {
        assert_eq!(RouteOutcome::parse(0, "status 502"), RouteOutcome::Answered(502));
        for (code, output, is_failure) in [
            (0, "status 502", false),
            (0, "error EOF", false),
            (0, "error net/http: timeout awaiting response headers", false),
            (0, "error dial tcp 10.0.1.4:80: connect: connection refused", true),
            (0, "error dial tcp: lookup tasks.web. on 127.0.0.11:53: no such host", true),
            (0, "error no upstreams available", true),
            (1, "wget: can't connect to remote host (127.0.0.1): Connection refused", true),
            (126, "OCI runtime exec failed", false),
        ] {
            assert_eq!(RouteOutcome::parse(code, output).is_failure(), is_failure, "{output}");
        }
    }

    #[test]
    fn a_request_that_was_not_sent_does_not_end_a_failure() {
        let mut outcome = RouteOutcome::Unreached("refused".into());
        outcome.update(RouteOutcome::parse(0, ""));
        assert!(outcome.is_failure());
        outcome.update(RouteOutcome::Answered(200));
        assert!(!outcome.is_failure());
    }
}
