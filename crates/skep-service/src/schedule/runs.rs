//! Starts the runs of a job, with the same requests as the scheduler.

use std::{ops::ControlFlow, time::Duration};

use jiff::Timestamp;
use serde_json::Value;
use skep_context::{Context, break_if, deadline_after, poll_for, scaled};
use skep_node::schedule::{Progress, advance_start, is_in_progress, update_job};
use tokio_util::sync::CancellationToken;

use super::times::Schedule;
use crate::{
    Kind, ServiceError, Services,
    api::Id,
    converge::{OUTAGE_TIMEOUT, may_pass},
    job_labels::{CLAIM_LABEL, RULE_LABEL, forget_runs, has_schedule},
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The time that a scheduler needs to start a run, and that Swarm needs to stop the schedulers of all managers.
const IDLE_MARGIN: Duration = Duration::from_secs(15);

/// The result of [`Services::start_run`], with the ID of the run's task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Run {
    Started(Id),
    /// An earlier run has not ended, so none was started.
    InProgress(Id),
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
        let failed = || ServiceError::of("start the job");
        let begun = poll_for("a job's update", cancel, POLL_INTERVAL, end, || async {
            let found = self.read_job(job, cancel).await?;
            update_job(&self.engine, &found, None, cancel).await.map(break_if).map_err(failed())
        });
        begun.await?.met().map_err(late)?;
        let mut progress = Progress::Updated;
        while progress != Progress::Started {
            if tokio::time::Instant::now() >= end {
                return Err(late(()));
            }
            let found = self.read_job(job, cancel).await?;
            advance_start(&self.engine, found, &mut progress, cancel).await.map_err(failed())?;
        }
        let polled = poll_for("the task of a run", cancel, POLL_INTERVAL, end, || async {
            let mut ids = self.tasks(&own, cancel).await?.into_iter().map(|task| task.id);
            let new = ids.find(|id| earlier.iter().all(|task| task.id != *id));
            Ok::<_, ServiceError>(new.map_or(ControlFlow::Continue(()), ControlFlow::Break))
        });
        polled.await?.met().map(Run::Started).map_err(late)
    }

    async fn read_job(&self, job: &Id, cancel: &CancellationToken) -> Result<Value, ServiceError> {
        let found = self.engine.get_json::<Value>(&format!("/services/{job}"), &[], cancel).await;
        let found = found.map_err(ServiceError::of("read the service"))?;
        if !has_schedule(&found["Spec"]) {
            let name = format!("{job} with a schedule");
            return Err(ServiceError::Unknown { kind: Kind::Service, name });
        }
        Ok(found)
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

    /// Waits until no job is due within some seconds, before or after the present. The scheduler of earlier releases loses
    /// a run if it is stopped while it starts that run.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    #[doc(hidden)]
    pub async fn await_idle_scheduler(
        &self,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let services = self.list(cancel).await?;
        let schedules =
            Vec::from_iter(services.iter().filter_map(|one| Schedule::of_service(&one.spec)));
        let end = deadline_after(4 * IDLE_MARGIN);
        let polled = poll_for("an idle scheduler", cancel, POLL_INTERVAL, end, || async {
            let now = self.read_manager_time(cancel).await?;
            let mut times = schedules.iter().filter_map(|one| one.find_last_due(now + IDLE_MARGIN));
            Ok(break_if(times.all(|due| due + IDLE_MARGIN < now)))
        });
        polled.await.map(drop)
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
