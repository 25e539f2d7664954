//! Explains why a service has not converged, with the details of its most informative task.

use std::{fmt, time::Duration};

use serde_json::Value;
use skep_context::scaled;
use skep_engine::{Engine, filters_json};
use skep_model::Bytes;
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Id, Mode, Node, Service, Task, TaskState, UpdateState},
    converge::{RolloutState, is_refused, judge},
    error::ServiceError,
    list::PRESENT,
    logs::{LogQuery, Silence},
    placement::{Obstacle, Site, evaluate_nodes},
    readiness::{Finding, is_automatic},
};

/// Number of log lines of a failed task.
const LINES: u64 = 10;

/// Timeout for the log lines, which are optional.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// Explanation for a task whose engine has the image but rejects it. Source: moby, a7cf7eac0a
/// (29.6.0), reverted by 898a7d799e (29.7.0).
const PREFERS_REGISTRY: &str = " (Docker Engine 29.6 rejects a task if the registry refuses the image, \
    even one that was loaded: upgrade to 29.7, or set DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1 for the engine)";

/// Explanation for a task whose overlay interface exists already. An engine that ends while it removes the network
/// leaves the interface behind (moby/libnetwork#1765).
const STALE_INTERFACE: &str = " (an earlier engine has left that interface on the node: `ip link show type vxlan` \
    lists it as vx-…, and `sudo ip link delete NAME` removes it)";

/// The beginnings of the details that an error already has after [`Cause::add_details`].
const DETAILS: [&str; 2] = ["; killed ", "; its health check "];

/// One task's state, error and last lines.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cause {
    /// The task's name: `web.3`.
    pub task: String,
    pub id: Id,
    /// Its node's name; empty if it has none.
    pub node: String,
    pub state: TaskState,
    /// The full error, or the engine's message without one.
    pub error: String,
    /// The container's exit code, if it has exited.
    pub exit_code: Option<i64>,
    /// The last lines of its log, without newlines, oldest first.
    pub log: Vec<String>,
    /// Why log lines are missing.
    pub log_missing: Option<Silence>,
    /// For a task without a node: why each node is unsuitable.
    pub sites: Vec<Site>,
}

impl Cause {
    /// Whether a task waits for a node's port that is still in use by the task that it replaces.
    pub fn waits_for_its_predecessor(&self) -> bool {
        let is_own = |one: &Obstacle| matches!(one, Obstacle::Port { is_own: true, .. });
        self.sites.iter().any(|site| site.obstacles.iter().any(is_own))
    }

    /// The image that the task's node does not have and could not pull.
    pub fn missing_image(&self) -> Option<&str> {
        let (_, image) = self.error.split_once("No such image: ")?;
        image.split_whitespace().next()
    }

    /// Adds what only the engine of the task's node knows: that the task was killed at its memory limit, or the output of
    /// its last health check. Does nothing if that engine does not have its container.
    pub async fn add_details(&mut self, node: &Engine, cancel: &CancellationToken) {
        if DETAILS.iter().any(|start| self.error.contains(start)) {
            return;
        }
        let Some(container) = inspect_container(node, &self.id, cancel).await else { return };
        if is_automatic(&container["Config"]["Healthcheck"])
            && container["State"]["OOMKilled"] != true
        {
            // This check never ends a task, so it only explains one that is starting.
            let finding = Finding::of_container(&container);
            if let Some(finding) = finding.filter(|_| self.state == TaskState::Starting) {
                self.error = finding.text;
            }
        } else if let Some(details) = describe_container(&container) {
            self.error = format!("{}; {details}", self.error);
        }
    }

    /// The cause for a global service without a suitable node.
    pub(crate) fn without_a_task(service: &Service, sites: Vec<Site>) -> Self {
        Self { task: service.spec.name.clone(), sites, ..Self::default() }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.id.as_str().is_empty() {
            write!(f, "{} has an unplaced task", self.task)?;
            return self.sites.iter().try_for_each(|site| write!(f, "\n  {site}"));
        }
        write!(f, "task {} ({})", self.task, self.id.short())?;
        if !self.node.is_empty() {
            write!(f, " on {}", self.node)?;
        }
        match &self.state {
            TaskState::Failed => f.write_str(" failed")?,
            TaskState::Rejected => f.write_str(" was rejected")?,
            TaskState::Complete => f.write_str(" completed")?,
            state => write!(f, " is {}", state.as_str())?,
        }
        if !self.error.is_empty() {
            write!(f, ": {}", self.error)?;
        }
        if let Some(code) = self.exit_code {
            write!(f, "; exit code {code}")?;
        }
        for site in &self.sites {
            write!(f, "\n  {site}")?;
        }
        if !self.log.is_empty() {
            f.write_str("\nits last lines:")?;
        }
        for line in &self.log {
            write!(f, "\n  {line}")?;
        }
        if let Some(reason) = &self.log_missing {
            write!(f, "\nits log is unavailable: {reason}")?;
        }
        Ok(())
    }
}

/// Returns the container of a task, if its node tells in time. A cause is complete without it.
pub(crate) async fn inspect_container(
    node: &Engine,
    task: &Id,
    cancel: &CancellationToken,
) -> Option<Value> {
    // A container that cannot be inspected only leaves its task without details.
    let inspect = async {
        let label = format!("com.docker.swarm.task.id={task}");
        let filters = filters_json(&[("label", &label)]);
        let query = [("all", "true"), ("filters", filters.as_str())];
        let found: Value = node.get_json("/containers/json", &query, cancel).await.ok()?;
        let path = format!("/containers/{}/json", found[0]["Id"].as_str()?);
        node.get_json::<Value>(&path, &[], cancel).await.ok()
    };
    tokio::time::timeout(scaled(LOG_TIMEOUT), inspect).await.ok().flatten()
}

/// Why a container has ended or is unhealthy, from `GET /containers/ID/json`.
fn describe_container(container: &Value) -> Option<String> {
    if container["State"]["OOMKilled"] == true {
        return Some(match container["HostConfig"]["Memory"].as_u64() {
            Some(limit @ 1..) => format!("killed at its memory limit of {}", Bytes(limit)),
            _ => "killed because its node ran out of memory".to_owned(),
        });
    }
    let checks = container["State"]["Health"]["Log"].as_array()?;
    // A check that the container's end has interrupted has no output.
    let failed = checks.iter().rev().take_while(|check| check["ExitCode"] != 0);
    let output = |check: &Value| Some(check["Output"].as_str()?.trim().replace('\n', " "));
    match failed.clone().filter_map(output).find(|output| !output.is_empty()) {
        Some(output) => Some(format!("its health check printed \"{output}\"")),
        None => {
            failed.last().map(|check| format!("its health check exited with {}", check["ExitCode"]))
        }
    }
}

/// The task that best explains why a service has not converged: the last one that failed recently,
/// else one without a node, else any that is not running yet.
///
/// `is_new` selects failures since the watch began. If there are none, an older failure is used.
pub(crate) fn most_informative_task<'a>(
    tasks: &'a [Task],
    is_new: impl Fn(&Task) -> bool,
) -> Option<&'a Task> {
    let failed = |task: &&Task| {
        matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
            || (task.status.state == TaskState::Complete
                && task.desired_state > TaskState::Complete)
    };
    // A rollback stops the successor of a crashed task. The engine rejects that successor if another cleanup has removed
    // its network first, which says nothing about the crash.
    let rank = |task: &&Task| {
        (!task.status.err.contains("error while removing network"), task.status.timestamp)
    };
    let latest = |tasks: &mut dyn Iterator<Item = &'a Task>| tasks.max_by_key(rank);
    let live = |task: &&Task| task.desired_state <= TaskState::Running;
    latest(&mut tasks.iter().filter(failed).filter(|task| is_new(task)))
        .or_else(|| tasks.iter().filter(live).find(|task| is_refused(task)))
        .or_else(|| latest(&mut tasks.iter().filter(failed)))
        .or_else(|| {
            let waits = |task: &&Task| live(task) && task.status.state != TaskState::Running;
            latest(&mut tasks.iter().filter(waits))
        })
}

/// A task's name in lists: `web.3`; for global services `web.` and the node's ID.
pub(crate) fn task_name(service: &Service, task: &Task) -> String {
    match service.spec.mode {
        Mode::Global {} | Mode::GlobalJob {} => format!("{}.{}", service.spec.name, task.node_id),
        _ => format!("{}.{}", service.spec.name, task.slot),
    }
}

/// Whether an engine may have rejected a task although it has the image.
fn rejects_loaded_images(release: &str, error: &str) -> bool {
    let error = error.to_lowercase();
    release.starts_with("29.6.")
        && ["unauthorized", "access denied", "authentication"].iter().any(|one| error.contains(one))
}

/// Whether an error is that of a pull, which Engine 29.7 reports instead of the missing image (moby,
/// `daemon/cluster/executor/container/controller.go`).
fn is_failed_pull(error: &str) -> bool {
    let signs = [
        "pull access denied",
        "unauthorized",
        "failed to resolve reference",
        "/v2/\"",
        "/manifests/",
        "manifest unknown",
    ];
    !error.contains("No such image") && signs.iter().any(|sign| error.contains(sign))
}

impl Services {
    /// Why a service has fewer running tasks than it should; `None` if it has all of them. `service` is its name or ID.
    ///
    /// # Errors
    /// As [`Services::service`].
    pub async fn cause(&self, service: &str) -> Result<Option<Cause>, ServiceError> {
        let cancel = CancellationToken::new();
        let service = self.service(service, &cancel).await?;
        let own = [("service", service.id.as_str())];
        let (tasks, nodes) = tokio::try_join!(self.tasks(&own, &cancel), self.nodes(&cancel))?;
        if matches!(
            judge(&service, &tasks, &nodes).verdict,
            RolloutState::Going | RolloutState::Paused
        ) {
            return self.find_cause(&service, &tasks, &nodes, |_| true, &cancel).await;
        }
        Ok(None)
    }

    /// The cause why a service has not converged: its most informative task, or the reasons why no
    /// node is suitable. `is_new`: see [`most_informative_task`].
    pub(crate) async fn find_cause(
        &self,
        service: &Service,
        tasks: &[Task],
        nodes: &[Node],
        is_new: impl Fn(&Task) -> bool,
        cancel: &CancellationToken,
    ) -> Result<Option<Cause>, ServiceError> {
        // A task of another version only explains the rollback that it has caused.
        let state = service.update_status.as_ref().map(|update| &update.state);
        let is_undone = matches!(
            state,
            Some(
                UpdateState::RollbackStarted
                    | UpdateState::RollbackPaused
                    | UpdateState::RollbackCompleted
            )
        );
        let present = self.tasks(&[("service", service.id.as_str()), PRESENT], cancel).await?;
        let mut tasks = tasks.to_vec();
        tasks.retain(|task| {
            is_undone && is_new(task) || present.iter().any(|one| one.id == task.id)
        });
        if let Some(task) = most_informative_task(&tasks, is_new) {
            return self.describe(service, task, nodes, cancel).await.map(Some);
        }
        let is_global = service.spec.mode.is_global();
        Ok(is_global.then(|| Cause::without_a_task(service, evaluate_nodes(service, nodes, &[]))))
    }

    /// The details of a task. Omits details whose query fails.
    pub(crate) async fn describe(
        &self,
        service: &Service,
        task: &Task,
        nodes: &[Node],
        cancel: &CancellationToken,
    ) -> Result<Cause, ServiceError> {
        let node = nodes.iter().find(|node| node.id == task.node_id);
        let over = task.status.state.is_over();
        let container = task.status.container_status.as_ref();
        // Containers that were never created have no exit code.
        let container = container.filter(|container| !container.container_id.is_empty());
        let status = &task.status;
        let mut cause = Cause {
            task: task_name(service, task),
            id: task.id.clone(),
            node: node.map(|node| node.hostname.clone()).unwrap_or_default(),
            state: status.state.clone(),
            error: if status.err.is_empty() { &status.message } else { &status.err }.clone(),
            exit_code: container.filter(|_| over).map(|container| container.exit_code),
            ..Cause::default()
        };
        if status.state == TaskState::Rejected
            && let Some(node) = node
            && rejects_loaded_images(&node.engine_version, &cause.error)
        {
            cause.error.push_str(PREFERS_REGISTRY);
        } else if status.state == TaskState::Rejected && is_failed_pull(&cause.error) {
            cause.error += &format!("; No such image: {}", task.spec.container_spec.image);
        } else if cause.error.contains("error creating vxlan interface: file exists") {
            cause.error.push_str(STALE_INTERFACE);
        }
        if is_refused(task) {
            let tasks = self.tasks(&[], cancel).await?;
            cause.sites = evaluate_nodes(service, nodes, &tasks);
        }
        let has_terminal = task.spec.container_spec.rest.get("TTY").is_some_and(|tty| tty == true);
        if container.is_some() && !has_terminal {
            let query = LogQuery { since: None, tail: Some(LINES) };
            let log = self.task_log(&task.id, &query, scaled(LOG_TIMEOUT), cancel).await;
            let (mut entries, wrong) = log.map_err(ServiceError::of("read the logs"))?;
            entries.sort_by(|a, b| a.at.cmp(&b.at));
            let text: Vec<u8> = entries.into_iter().flat_map(|entry| entry.text).collect();
            cause.log = String::from_utf8_lossy(&text).lines().map(str::to_owned).collect();
            cause.log_missing = wrong;
        }
        // A rollback may remove the container before the cause is shown.
        if let Some(engine) = self.node_engines.get(&task.node_id) {
            cause.add_details(engine, cancel).await;
        }
        Ok(cause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_that_is_missing_is_known_by_its_name() {
        let missing = |error: &str| {
            let cause = Cause { error: error.into(), ..Cause::default() };
            cause.missing_image().map(str::to_owned)
        };
        assert_eq!(missing("No such image: app:1").as_deref(), Some("app:1"));
        assert_eq!(missing("task: non-zero exit (1)"), None);
    }

    #[test]
    fn a_failed_cleanup_does_not_hide_a_crash() {
        let tasks = [
            ("failed", "task: non-zero exit (3)"),
            ("rejected", "error while removing network: unknown network a"),
        ];
        let tasks = tasks.map(|(state, error)| {
            let task = serde_json::json!({"ID": state, "Status": {"State": state, "Err": error}});
            serde_json::from_value(task).unwrap()
        });
        assert_eq!(most_informative_task(&tasks, |_| true).unwrap().id.as_str(), "failed");
    }

    #[test]
    fn a_failed_pull_is_told_from_other_rejections() {
        assert!(is_failed_pull(
            r#"Head "https://r.example/v2/a/manifests/1": no basic auth credentials"#
        ));
        assert!(is_failed_pull("pull access denied for a, repository does not exist"));
        assert!(!is_failed_pull("bind source path does not exist: /srv/v2/a"));
        assert!(!is_failed_pull("No such image: unauthorized:1"));
    }

    #[test]
    fn only_some_engines_reject_what_was_loaded() {
        let refused = "errors: unauthorized: authentication required";
        assert!(rejects_loaded_images("29.6.1", refused));
        assert!(!rejects_loaded_images("29.7.0", refused));
        assert!(!rejects_loaded_images("29.6.1", "No such image: app:1"));
    }
}
