//! Starts the runs of a job. The scheduler's `start.sh` sends the same requests.

use std::{ops::ControlFlow, time::Duration};

use jiff::Timestamp;
use serde_json::Value;
use skep_context::{Context, break_if, deadline_after, poll_for, scaled};
use tokio_util::sync::CancellationToken;

use crate::{
    Kind, ServiceError, Services,
    api::{Id, Node, Task},
    converge::{OUTAGE_TIMEOUT, may_pass},
    drain::is_down,
    job_labels::{CLAIM_LABEL, RULE_LABEL, forget_runs, has_schedule},
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The result of [`Services::start_run`], with the ID of the run's task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Run {
    Started(Id),
    /// An earlier run has not ended, so none was started.
    InProgress(Id),
}

/// Returns whether a task runs or waits for its start. A node that is down never reports the end of its tasks.
pub(super) fn is_in_progress(task: &Task, nodes: &[Node]) -> bool {
    !task.status.state.is_over()
        && match task.node_id.as_str() {
            "" => !task.desired_state.is_over(),
            _ => !is_down(nodes, &task.node_id),
        }
}

impl Services {
    /// Starts a run of a scheduled job now, also while schedules are on hold. Does not wait for its end.
    ///
    /// # Errors
    /// [`ServiceError::Unknown`] if the service has no schedule; [`ServiceError::Late`] if the swarm creates no task;
    /// [`ServiceError::Engine`].
    #[doc(hidden)]
    pub async fn start_run(
        &self,
        job: &Id,
        cancel: &CancellationToken,
    ) -> Result<Run, ServiceError> {
        let own = [("service", job.as_str())];
        let (earlier, nodes) = tokio::try_join!(self.tasks(&own, cancel), self.nodes(cancel))?;
        if let Some(task) = earlier.iter().find(|task| is_in_progress(task, &nodes)) {
            return Ok(Run::InProgress(task.id.clone()));
        }
        let waited = scaled(OUTAGE_TIMEOUT);
        let end = deadline_after(waited);
        let late = |()| ServiceError::Late {
            service: job.to_string(),
            waited,
            reason: "the swarm has created no task for the run".into(),
        };
        let mut stage = Stage::Begin;
        while stage != Stage::Requested {
            let step = || self.advance_start(job, stage, cancel);
            let polled = poll_for("a job's update", cancel, POLL_INTERVAL, end, step).await?;
            stage = polled.met().map_err(late)?;
        }
        let polled = poll_for("the task of a run", cancel, POLL_INTERVAL, end, || async {
            let mut ids = self.tasks(&own, cancel).await?.into_iter().map(|task| task.id);
            let new = ids.find(|id| earlier.iter().all(|task| task.id != *id));
            Ok::<_, ServiceError>(new.map_or(ControlFlow::Continue(()), ControlFlow::Break))
        });
        polled.await?.met().map(Run::Started).map_err(late)
    }

    /// Sends the next request of a start. Continues if another client has changed the job first.
    async fn advance_start(
        &self,
        job: &Id,
        stage: Stage,
        cancel: &CancellationToken,
    ) -> Result<ControlFlow<Stage>, ServiceError> {
        let found = self.engine.get_json::<Value>(&format!("/services/{job}"), &[], cancel).await;
        let found = found.map_err(ServiceError::of("read the service"))?;
        let mut spec = found["Spec"].clone();
        if !has_schedule(&spec) {
            let name = format!("{job} with a schedule");
            return Err(ServiceError::Unknown { kind: Kind::Service, name });
        }
        let has_replica = spec["Mode"]["Replicated"]["Replicas"] != 0;
        let version = found["Version"]["Index"].to_string();
        let mut query = vec![("version", version.as_str())];
        let next = match stage {
            Stage::Copied if found["PreviousSpec"] == spec => {
                query.push(("rollback", "previous"));
                if has_replica { Stage::Requested } else { Stage::Cleared }
            }
            Stage::Cleared => {
                spec["Mode"]["Replicated"]["Replicas"] = 1.into();
                Stage::Requested
            }
            _ => Stage::Copied,
        };
        match self.engine.post_json(&format!("/services/{job}/update"), &query, &spec, cancel).await
        {
            Ok(_) => Ok(ControlFlow::Break(next)),
            Err(error) if error.api().is_some_and(|(_, text)| text.contains("out of sequence")) => {
                Ok(ControlFlow::Continue(()))
            }
            Err(error) => Err(ServiceError::of("start the job")(error)),
        }
    }

    /// Returns whether a run is in progress on a node.
    async fn is_job_running(
        &self,
        job: &Id,
        cancel: &CancellationToken,
    ) -> Result<bool, ServiceError> {
        let own = [("service", job.as_str())];
        let (tasks, nodes) = tokio::try_join!(self.tasks(&own, cancel), self.nodes(cancel))?;
        Ok(tasks
            .iter()
            .any(|task| !task.node_id.as_str().is_empty() && is_in_progress(task, &nodes)))
    }

    /// Waits for the end of a run, up to the context's time limit. Returns at once for a service without a schedule.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    #[doc(hidden)]
    pub async fn await_run(
        &self,
        job: &Id,
        name: &str,
        context: Context<'_>,
    ) -> Result<(), ServiceError> {
        let cancel = context.cancel;
        if !has_schedule(&self.fetch_raw(job, cancel).await?.spec)
            || !self.is_job_running(job, cancel).await?
        {
            return Ok(());
        }
        let step = context.events.step(name, "waiting for the end of its run");
        let polled =
            poll_for("the end of a run", cancel, POLL_INTERVAL, context.deadline(), || async {
                match self.is_job_running(job, cancel).await {
                    Err(error) if may_pass(&error) => Ok(ControlFlow::Continue(())),
                    runs => runs.map(|runs| break_if(!runs)),
                }
            });
        match polled.await?.met() {
            Ok(()) => step.done(),
            Err(()) => step.failed("the run has not ended in time"),
        }
        Ok(())
    }

    /// Changes the `new` specification of a job so that the update starts no run, neither at once nor for a time that
    /// has passed. Returns a warning if the update stops a run.
    pub(crate) async fn prepare_job_update(
        &self,
        job: &Id,
        old: &Value,
        new: &mut Value,
        cancel: &CancellationToken,
    ) -> Result<Option<String>, ServiceError> {
        if has_schedule(new) {
            forget_runs(new);
            new["Labels"][CLAIM_LABEL] = match old["Labels"].get(CLAIM_LABEL) {
                Some(claim) if old["Labels"][RULE_LABEL] == new["Labels"][RULE_LABEL] => {
                    claim.clone()
                }
                _ => self.read_manager_time(cancel).await?.as_second().to_string().into(),
            };
        }
        let stops = has_schedule(old) && self.is_job_running(job, cancel).await?;
        let name = old["Name"].as_str().unwrap_or_default();
        Ok(stops.then(|| format!("the update of {name} stops a run that is in progress")))
    }

    async fn read_manager_time(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Timestamp, ServiceError> {
        let action = "read the manager's clock";
        let info: Value =
            self.engine.get_json("/info", &[], cancel).await.map_err(ServiceError::of(action))?;
        let time = info["SystemTime"].as_str().and_then(|text| text.parse().ok());
        time.ok_or(ServiceError::Answer { action, field: "SystemTime" })
    }
}

/// How far a start is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Begin,
    /// The previous specification equals the current one.
    Copied,
    /// A rollback without a replica has deleted the tasks of earlier versions.
    Cleared,
    Requested,
}
