//! Applies a plan in the order of `depends_on`, and knows what remains to wait for.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use futures_util::future::try_join_all;
use serde_json::Value;
use skep_context::{Context, break_if, pause, poll_for, scaled};
use skep_model::Events;
use tokio_util::sync::CancellationToken;

use super::{
    Stacks,
    apply::Deployed,
    fault::StackError,
    plan::{Action, Desired, Plan, Step, TaskEffect},
    workflow::{Condition, Workflow, sort_into_waves},
};
use crate::{
    Kind, ServiceError,
    api::{Id, Task, TaskState, UpdateState},
    change::{Change, force_update},
    converge::{Convergence, Reason, Shortfall, judge, may_pass},
    job_labels::has_schedule,
    list::PRESENT,
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How far a service is from a condition.
#[derive(Debug, Default)]
struct Readiness {
    good: u64,
    wanted: u64,
    is_met: bool,
    /// Whether all its tasks have ended.
    is_over: bool,
}

impl Plan {
    /// Replaces the tasks of unchanged services that have `restart: true` for a dependency whose tasks are replaced.
    pub fn restart_dependents(&mut self, workflow: &Workflow) {
        let replaced = self.steps.iter().filter(|step| step.effect() == TaskEffect::Replaces);
        let replaced: BTreeSet<_> = replaced.map(|step| step.name.clone()).collect();
        let pairs = workflow.dependency_options.restarting.iter();
        let due: BTreeSet<_> =
            pairs.filter(|(_, other)| replaced.contains(other)).map(|(name, _)| name).collect();
        self.restart(|name| due.contains(name));
    }

    /// Replaces the tasks of the selected services, unless the plan does so anyway.
    pub fn restart(&mut self, is_due: impl Fn(&String) -> bool) {
        let is_kept = |step: &&mut Step| step.effect() != TaskEffect::Replaces;
        for step in self.steps.iter_mut().filter(is_kept).filter(|step| is_due(&step.name)) {
            let (Desired::Service(spec), Action::Keep | Action::Update(_)) =
                (&mut step.desired, &step.action)
            else {
                continue;
            };
            let before = spec.clone();
            force_update(spec);
            let count = |spec: &Value| {
                Some(spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or_default().into())
            };
            let mut changes =
                if let Action::Update(known) = &step.action { known.clone() } else { Vec::new() };
            changes.push(Change {
                field: "TaskTemplate.ForceUpdate".into(),
                old: count(&before),
                new: count(spec),
            });
            step.action = Action::Update(changes);
        }
    }
}

impl Stacks {
    /// As [`Stacks::apply`], but a service only changes once its dependencies meet their conditions. An unchanged
    /// dependency that should have completed, and has failed, runs again. One that is not required only delays the others.
    ///
    /// # Errors
    /// As [`Stacks::apply`]; [`StackError::Dependency`], which leaves the remaining services unchanged.
    pub async fn apply_in_order(
        &self,
        plan: &Plan,
        workflow: &Workflow,
        mut tell: impl FnMut(&Step) + Send,
        context: Context<'_>,
    ) -> Result<Vec<Deployed>, StackError> {
        let is_service = |step: &Step| step.kind == Kind::Service && step.action != Action::Prune;
        let services = plan.steps.iter().filter(|step| is_service(step));
        let changing = services.clone().filter(|step| step.action != Action::Keep);
        let changing: BTreeSet<_> = changing.map(|step| step.name.as_str()).collect();
        let jobs =
            Vec::from_iter(services.clone().filter(
                |step| matches!(&step.desired, Desired::Service(spec) if has_schedule(spec)),
            ));
        let mut waves = sort_into_waves(
            services.map(|step| step.name.as_str()).collect(),
            &workflow.dependencies,
        );
        // Scheduled jobs come last and one by one, because each may have to wait for the end of a run.
        for job in &jobs {
            for wave in &mut waves {
                wave.remove(job.name.as_str());
            }
            waves.push([job.name.as_str()].into());
        }
        let mut deployed: Vec<Deployed> = Vec::new();
        for (number, wave) in waves.iter().enumerate() {
            // For each dependency the strongest condition, once of those that require it and once of the others.
            let mut awaited = BTreeMap::new();
            for name in wave.intersection(&changing) {
                for (other, condition) in workflow.dependencies.get(*name).into_iter().flatten() {
                    let pair = ((*name).to_owned(), other.clone());
                    let is_optional = workflow.dependency_options.optional.contains(&pair);
                    let strongest = awaited.entry((is_optional, other)).or_insert(*condition);
                    *strongest = *condition.max(strongest);
                }
            }
            for is_optional in [false, true] {
                let waits = deployed.iter().filter_map(|one| {
                    let condition = *awaited.get(&(is_optional, &one.name))?;
                    Some(self.await_dependency(
                        one,
                        condition,
                        changing.contains(one.name.as_str()),
                        context,
                    ))
                });
                for short in try_join_all(Vec::from_iter(waits)).await?.into_iter().flatten() {
                    if !is_optional {
                        let waiting =
                            waves[number..].iter().flat_map(|wave| wave.intersection(&changing));
                        let waiting = waiting.map(ToString::to_string).collect();
                        return Err(StackError::Dependency { short, waiting });
                    }
                    let text =
                        format!("continuing without {}, which is not required", short.service);
                    context.events.warn("", text);
                }
            }
            for job in jobs.iter().filter(|job| wave.contains(job.name.as_str())) {
                if let (Action::Update(_), Some(id)) = (&job.action, &job.id) {
                    Box::pin(self.services().await_run(id, &job.name, context)).await?;
                }
            }
            let is_due = |step: &&Step| {
                if is_service(step) { wave.contains(step.name.as_str()) } else { number == 0 }
            };
            let steps = plan.steps.iter().filter(is_due).cloned().collect();
            let part = Plan { stack: plan.stack.clone(), steps, warnings: Vec::new() };
            let warn = |text: String| context.events.warn("", text);
            deployed.extend(self.apply_steps(&part, &mut tell, warn, context).await?);
        }
        Ok(deployed)
    }

    /// Returns the services of an applied plan to wait for: all but the unchanged ones that run.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn list_unsettled(
        &self,
        plan: &Plan,
        deployed: &[Deployed],
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<Vec<Id>, ServiceError> {
        let kept = plan.steps.iter().filter(|step| step.action == Action::Keep);
        let mut settled: BTreeSet<&Id> = kept.filter_map(|step| step.id.as_ref()).collect();
        for one in
            self.services().unhealthy(|service| settled.contains(&service.id), now, cancel).await?
        {
            settled.remove(&one.service.id);
        }
        Ok(deployed
            .iter()
            .map(|service| service.id.clone())
            .filter(|id| !settled.contains(id))
            .collect())
    }

    /// Waits until the dependents of a service can change. Returns the reason if the condition cannot be met.
    async fn await_dependency(
        &self,
        service: &Deployed,
        condition: Condition,
        has_changed: bool,
        context: Context<'_>,
    ) -> Result<Option<Box<Shortfall>>, ServiceError> {
        let first = self.check_condition(&service.id, condition, context.cancel).await?;
        if first.is_met && !has_changed {
            return Ok(None);
        }
        if first.is_over && !has_changed && condition == Condition::Completed {
            let mut again = |spec: &mut Value| {
                force_update(spec);
                Ok(())
            };
            self.services().change(&service.id, &mut again, context.cancel).await?;
        }
        let short = if first.is_met {
            None
        } else {
            self.await_condition(service, condition, context).await?
        };
        if condition == Condition::Completed {
            self.await_gossip(service, context).await?;
        }
        Ok(short)
    }

    /// Waits for a condition. Returns the reason if it cannot be met.
    async fn await_condition(
        &self,
        Deployed { id, name }: &Deployed,
        condition: Condition,
        context: Context<'_>,
    ) -> Result<Option<Box<Shortfall>>, ServiceError> {
        let cancel = context.cancel;
        let deadline = context.deadline();
        let step = context.events.step(
            name,
            match condition {
                Condition::Started => "waiting until it has started",
                Condition::Healthy => "waiting until it is healthy",
                Condition::Completed => "waiting until it has completed",
            },
        );
        let met = async {
            // A job that has just been started again still shows its last result.
            pause(cancel, scaled(POLL_INTERVAL)).await;
            let polled = poll_for("a dependency", cancel, POLL_INTERVAL, deadline, || async {
                let Readiness { good, wanted, is_met, .. } =
                    self.check_condition(id, condition, cancel).await?;
                let reason = Reason::Late(context.timeout);
                let short = Shortfall { service: name.clone(), reason, good, wanted, cause: None };
                Ok::<_, ServiceError>(break_if(is_met).map_continue(|()| Box::new(short)))
            });
            polled.await.map(|polled| polled.met().err())
        };
        // Convergence takes longer than the condition, but finds and explains failures.
        let silent = Events::none();
        let failed = async {
            loop {
                match self.services().converge(id, Context { events: &silent, ..context }).await? {
                    Convergence::NotConverged(short) => return Ok::<_, ServiceError>(Some(short)),
                    Convergence::Converged if condition != Condition::Completed => return Ok(None),
                    Convergence::Converged => pause(cancel, scaled(POLL_INTERVAL)).await,
                }
            }
        };
        let mut short = tokio::select! { short = met => short?, short = failed => short? };
        if let Some(short) = short.as_mut().filter(|short| short.cause.is_none()) {
            short.cause = self.services().explain_waiting_task(id, None, cancel).await?;
        }
        match &short {
            Some(short) => step.failed(short.to_string()),
            None => step.done(),
        }
        Ok(short)
    }

    async fn check_condition(
        &self,
        id: &Id,
        condition: Condition,
        cancel: &CancellationToken,
    ) -> Result<Readiness, ServiceError> {
        let (services, filters) = (self.services(), [("service", id.as_str()), PRESENT]);
        // The service last: after a rollback, the tasks of the old version are the current ones.
        let found = async {
            let (tasks, nodes) =
                tokio::try_join!(services.tasks(&filters, cancel), services.nodes(cancel))?;
            Ok(services.existing(id, cancel).await?.map(|service| (service, tasks, nodes)))
        };
        let (service, tasks, nodes) = match found.await {
            Ok(Some(found)) => found,
            Err(error) if !may_pass(&error) => return Err(error),
            _ => return Ok(Readiness::default()),
        };
        let meets = |task: &Task| match task.status.state {
            TaskState::Complete => condition != Condition::Healthy,
            TaskState::Running => condition != Condition::Completed,
            TaskState::Starting => condition == Condition::Started,
            _ => false,
        };
        let picture = judge(&service, &tasks, &nodes);
        let good = picture.slots.values().filter(|task| meets(task)).count() as u64;
        let is_rolled_back = service.update_status.is_some_and(|status| {
            matches!(
                status.state,
                UpdateState::RollbackStarted
                    | UpdateState::RollbackPaused
                    | UpdateState::RollbackCompleted
            )
        });
        Ok(Readiness {
            good,
            wanted: picture.wanted,
            is_met: good >= picture.wanted && !is_rolled_back,
            is_over: tasks.iter().all(|task| task.status.state.is_over()),
        })
    }
}
