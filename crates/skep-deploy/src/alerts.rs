//! The stack that sends [alerts](skep_node::alerts): the node program on each node.

use std::{collections::BTreeMap, time::Duration};

use serde_json::json;
use skep_access::{ClusterError, connect::nodes::SwarmAccess, error::with_causes};
use skep_context::scaled;
pub use skep_node::alerts::{ALERTS_STACK, WATCHER_SERVICE};
use skep_node::{
    EMPTY_IMAGE, TASK_PROGRAM,
    alerts::{
        NODE_SETTINGS,
        settings::{Receivers, Settings},
        watcher::Report,
    },
};
use skep_service::{api::TaskState, stack::Project};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::{
    node_program::stacks::{add_program, load_connected_stack},
    tasks::{TaskContainer, list_containers},
};

/// A node that has just died is still listed as ready.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// It is longer than the watcher's own limits for two requests.
const TEST_TIMEOUT: Duration = Duration::from_secs(45);

/// Returns the stack of the watchers.
///
/// # Errors
/// [`ClusterError::Stack`].
pub fn build_project(settings: &Settings, receivers: &Receivers) -> Result<Project, ClusterError> {
    let variables =
        settings.list_variables().into_iter().chain([("NODE", "{{.Node.Hostname}}".into())]);
    let mut watcher = json!({
        "image": EMPTY_IMAGE,
        "environment": BTreeMap::from_iter(variables),
        "secrets": ["receivers"],
        "logging": {"driver": "json-file", "options": {"max-size": "1m", "max-file": "2"}},
    });
    add_program(&mut watcher, "watcher");
    watcher["deploy"] = json!({"mode": "global", "endpoint_mode": "dnsrr"});
    if let Some(volumes) = watcher["volumes"].as_array_mut() {
        volumes.push(format!("/etc:{NODE_SETTINGS}:ro").into());
    }
    let compose = json!({"services": {"watcher": watcher}, "secrets": {"receivers": {"environment": "RECEIVERS"}}});
    let secrets = BTreeMap::from([("RECEIVERS".into(), json!(receivers).to_string())]);
    load_connected_stack(ALERTS_STACK, "[alerts]", &compose, &secrets)
}

/// The watchers of a swarm.
#[derive(Debug, Default)]
pub struct Watchers {
    answered: Vec<(TaskContainer, Report)>,
    /// Why each of the other running watchers could not be asked.
    pub errors: Vec<String>,
}

impl Watchers {
    /// Asks each running watcher for its report.
    ///
    /// # Errors
    /// [`ClusterError::Service`], also for a swarm without alerts.
    pub async fn ask(
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let running =
            list_containers(access, WATCHER_SERVICE, &[TaskState::Running], cancel).await?;
        let each = running.into_iter().map(|(node, id)| async move {
            let container = TaskContainer { node: access.find_node(node.as_str())?.clone(), id };
            let report = run_program(&container, "alert-report", REPORT_TIMEOUT, cancel).await?;
            let report = serde_json::from_slice(&report).map_err(|_| {
                ClusterError::refusal(
                    format!("the watcher on {} has a newer format", container.node.name),
                    "upgrade skep",
                )
            })?;
            Ok((container, report))
        });
        let mut watchers = Self::default();
        for answer in futures_util::future::join_all(Vec::from_iter(each)).await {
            match answer {
                Ok(answered) => watchers.answered.push(answered),
                Err(error @ ClusterError::Cancelled) => return Err(error),
                Err(error) => watchers.errors.push(with_causes(&error)),
            }
        }
        Ok(watchers)
    }

    /// Returns the reports of those that have answered.
    pub fn list_reports(&self) -> Vec<&Report> {
        self.answered.iter().map(|(_, report)| report).collect()
    }

    /// Makes the watcher that would send an alert send a test, and call the heartbeat URL. Returns its node.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] if no watcher would send an alert; [`ClusterError::Alert`] if a request fails.
    pub async fn send_test(&self, cancel: &CancellationToken) -> Result<String, ClusterError> {
        let Some((container, report)) =
            self.answered.iter().max_by_key(|(_, report)| report.is_sender)
        else {
            let reason = self.errors.first().map_or("no watcher runs", String::as_str);
            return Err(ClusterError::Alert { problem: format!("cannot send a test: {reason}") });
        };
        if report.layout.as_ref().is_some_and(|layout| layout.is_copy) {
            return Err(ClusterError::refusal(
                "this swarm is a copy, so it sends no alerts",
                "see the manual (alerts.md#keep-copies-silent)",
            ));
        }
        run_program(container, "alert-test", TEST_TIMEOUT, cancel).await?;
        Ok(container.node.name.clone())
    }
}

async fn run_program(
    container: &TaskContainer,
    argument: &str,
    limit: Duration,
    cancel: &CancellationToken,
) -> Result<Vec<u8>, ClusterError> {
    let run = container.run_command(json!({"Cmd": [TASK_PROGRAM, argument]}), cancel);
    let problem = match timeout(scaled(limit), run).await {
        Ok(exited) => match exited? {
            exited if exited.code == 0 => return Ok(exited.stdout),
            exited => exited.output,
        },
        Err(_) => format!("the watcher on {} does not answer", container.node.name),
    };
    Err(ClusterError::Alert { problem })
}

#[cfg(test)]
mod tests {
    use skep_node::alerts::settings::{DEFAULT_DELAY, Format};

    use super::*;

    #[test]
    fn only_the_secret_has_the_urls() {
        let settings =
            Settings { cluster: "prod".into(), delay: DEFAULT_DELAY, format: Format::Text };
        let parse = |text: &str| text.to_owned().try_into().unwrap();
        let receivers = Receivers {
            alerts: parse("https://a.example/hidden$1"),
            heartbeat: Some(parse("http://hidden")),
        };
        let project = build_project(&settings, &receivers).unwrap();
        let spec = &project.services[0].spec;
        assert!(!format!("{project:?}").contains("hidden"));
        assert_eq!(
            spec["TaskTemplate"]["ContainerSpec"]["Secrets"][0]["File"]["Name"],
            "receivers"
        );
        assert_eq!(spec["TaskTemplate"]["Networks"][0]["Target"], "skep-alerts_default");
    }
}
