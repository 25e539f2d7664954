//! Follows the [automatic health check](crate::readiness) of starting tasks. Only their nodes know its results, and Swarm
//! waits for them without a limit.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures_util::future::join_all;
use skep_context::scaled;
use skep_engine::Engine;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{MAX_CACHE_AGE, SHOWN, observe::Observation};
use crate::{
    ServiceError, Services,
    api::{Id, Task, TaskState, UpdateState},
    cause::{Cause, inspect_container},
    readiness::{Finding, FindingKind, is_checked},
};

/// The latest findings by task, each with the time at which its kind was first seen.
#[derive(Debug, Default)]
pub(super) struct Findings {
    asked: Option<Instant>,
    /// Whether an update has left the service without a running task.
    is_interrupted: bool,
    of_tasks: HashMap<Id, (Finding, Instant)>,
}

impl Findings {
    pub(super) fn describe(&self, task: &Id) -> Option<&str> {
        self.of_tasks.get(task).map(|(finding, _)| finding.text.as_str())
    }

    /// Returns a task that is no longer expected to answer.
    pub(super) fn find_failed(&self) -> Option<&Id> {
        self.of_tasks.iter().find_map(|(task, (finding, since))| {
            (since.elapsed() >= scaled(choose_patience(finding.kind, self.is_interrupted)?))
                .then_some(task)
        })
    }

    fn replace(&mut self, found: impl IntoIterator<Item = (Id, Finding)>) {
        let now = Instant::now();
        let dated = found.into_iter().map(|(task, finding)| {
            let earlier = self.of_tasks.get(&task).filter(|(known, _)| known.kind == finding.kind);
            (task, (finding, earlier.map_or(now, |(_, since)| *since)))
        });
        self.of_tasks = dated.collect();
        self.asked = Some(now);
    }
}

/// Returns how long a finding must last to end the wait. The limit is shorter if the old task has stopped, because
/// the proxy then holds requests, and only for 30 s.
fn choose_patience(kind: FindingKind, is_interrupted: bool) -> Option<Duration> {
    match kind {
        FindingKind::Starting => None,
        FindingKind::Suspect if !is_interrupted => Some(Duration::from_secs(60)),
        FindingKind::Suspect | FindingKind::Unreachable => Some(Duration::from_secs(10)),
    }
}

/// Returns whether a task has yet to pass the automatic check.
pub(super) fn awaits_check(task: &Task) -> bool {
    task.status.state == TaskState::Starting
        && task.desired_state == TaskState::Running
        && is_checked(task)
}

impl Services {
    /// Lets [`converge`](Self::converge) ask the engines of these nodes why a task does not run.
    #[doc(hidden)]
    #[must_use]
    pub fn with_node_engines(self, engines: HashMap<Id, Engine>) -> Self {
        Self { node_engines: Arc::new(engines), ..self }
    }

    /// Explains a current task that has yet to pass the automatic check, if there is one; preferably the `failed` one.
    pub(crate) async fn explain_waiting_task(
        &self,
        service: &Id,
        failed: Option<&Id>,
        cancel: &CancellationToken,
    ) -> Result<Option<Cause>, ServiceError> {
        let Some(now) = self.observe(service, None, cancel).await? else { return Ok(None) };
        let waiting = now.tasks.iter().filter(|task| awaits_check(task));
        let Some(task) = waiting.max_by_key(|task| Some(&task.id) == failed) else {
            return Ok(None);
        };
        self.describe(&now.service, task, &now.nodes, cancel).await.map(Some)
    }

    pub(super) async fn update_findings(
        &self,
        findings: &mut Findings,
        Observation { service, tasks, .. }: &Observation,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let waiting = Vec::from_iter(tasks.iter().filter(|task| awaits_check(task)).take(SHOWN));
        findings.of_tasks.retain(|id, _| waiting.iter().any(|task| task.id == *id));
        if findings.asked.is_some_and(|asked| asked.elapsed() < MAX_CACHE_AGE) {
            return Ok(());
        }
        // A task whose node does not answer has no finding, so only the deadline ends its wait.
        let each = Vec::from_iter(waiting.into_iter().map(|task| async move {
            let engine = self.node_engines.get(&task.node_id)?;
            let container = inspect_container(engine, &task.id, cancel).await?;
            Some((task.id.clone(), Finding::of_container(&container)?))
        }));
        findings.replace(join_all(each).await.into_iter().flatten());
        let is_updating =
            service.update_status.as_ref().is_some_and(|one| one.state == UpdateState::Updating);
        findings.is_interrupted = is_updating && !findings.of_tasks.is_empty() && {
            let all = self.tasks(&[("service", service.id.as_str())], cancel).await?;
            all.iter().all(|task| task.status.state != TaskState::Running)
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{FindingKind::*, *};

    #[tokio::test(start_paused = true)]
    async fn only_a_lasting_wrong_answer_ends_the_wait() {
        for (order, history, has_failed) in [
            ("stop-first", &[(Starting, 900)][..], false),
            ("stop-first", &[(Suspect, 9), (Suspect, 9)], true),
            ("stop-first", &[(Suspect, 9), (Starting, 45), (Suspect, 9)], false),
            ("start-first", &[(Suspect, 45)], false),
            ("start-first", &[(Suspect, 60)], true),
            ("start-first", &[(Unreachable, 10)], true),
        ] {
            let mut findings =
                Findings { is_interrupted: order == "stop-first", ..Findings::default() };
            for &(kind, seconds) in history {
                findings.replace([(Id::new("t"), Finding { kind, text: String::new() })]);
                tokio::time::advance(Duration::from_secs(seconds)).await;
            }
            assert_eq!(findings.find_failed().is_some(), has_failed, "{order} {history:?}");
        }
    }
}
