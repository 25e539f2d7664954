//! Records a rollout as a [revision](crate::revisions), and finds the way back if the rollout fails.
//!
//! A history that cannot be read or written only causes a warning, because the deployment may be the urgent fix.

use std::{collections::BTreeSet, sync::Arc, time::SystemTime};

use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_service::{
    Kind,
    api::Service,
    routes::{RULES_LABEL, Route},
    stack::{Action, Step},
};
use tokio_util::sync::CancellationToken;

use super::Rollout;
use crate::{
    deployment::{Deployment, describe_migrations},
    ownership::name_deployer,
    proxy::{requests::list_unreached, services::list_routes},
    revisions::{ObservedStack, Outcome, Revision, storage},
};

/// The revision of a rollout, and the state of the stack before it.
#[derive(Debug, Clone)]
pub(super) struct Attempt {
    number: u32,
    jobs: BTreeSet<String>,
    last_good: Option<Revision>,
    /// The services that were unhealthy before the rollout, although they had the last good version.
    unhealthy: BTreeSet<String>,
    /// The services whose host names answered without a server error before the rollout.
    pub(super) answering: BTreeSet<String>,
}

/// The revision to which a stack can return after a failed deployment.
#[derive(Debug, Clone)]
pub struct WayBack {
    pub stack: String,
    pub revision: u32,
    /// Names the migrations that have run since that revision.
    pub migration_note: Option<String>,
    /// The result of the automatic rollback, if there was one.
    pub taken: Option<Result<(), String>>,
}

impl WayBack {
    /// Returns the way back of a stack that still has a deployment that has failed or was killed.
    ///
    /// # Errors
    /// As [`list_revisions`](crate::revisions::list_revisions).
    pub async fn find(
        access: &SwarmAccess,
        stack: &str,
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<Option<Self>, ClusterError> {
        let ObservedStack { history, running, .. } =
            Box::pin(ObservedStack::read(access, stack, now, cancel)).await?;
        Ok(history.find_last_good().filter(|_| !history.is_settled()).map(|good| Self {
            stack: stack.into(),
            revision: good.number,
            migration_note: describe_migrations(good, &running),
            taken: None,
        }))
    }
}

impl Rollout {
    /// Returns the number of the revision that it restores, if it is a rollback.
    pub fn restores(&self) -> Option<u32> {
        Some(self.deployment.restoration.as_ref()?.revision.number)
    }

    /// Returns the steps of the services that it creates, updates or removes.
    #[doc(hidden)]
    pub fn list_service_changes(&self) -> Vec<&Step> {
        let changes = |step: &&Step| match step.action {
            Action::Keep => false,
            Action::Prune => self.deployment.options.prunes,
            Action::Create | Action::Update(_) => true,
        };
        self.plan.steps.iter().filter(|step| step.kind == Kind::Service).filter(changes).collect()
    }

    /// Adds an unconfirmed revision to the history.
    pub(super) async fn begin_revision(&self, now: SystemTime, context: Context<'_>) {
        let Deployment { options, restoration, .. } = &self.deployment;
        let is_exempt =
            options.is_draft || restoration.as_ref().is_some_and(|one| one.is_automatic);
        if is_exempt
            || self.list_service_changes().is_empty()
            || !storage::is_supported(&self.access)
        {
            return;
        }
        let recorded = Box::pin(self.push_revision(now, context.cancel)).await;
        self.warn_of_history(recorded, context);
    }

    async fn push_revision(
        &self,
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let Self { deployment, plan, .. } = self;
        let (_observation, access) = &self.access.observe(&[]);
        let options = &deployment.options;
        let ObservedStack { mut history, running, mut unhealthy, unchecked } =
            ObservedStack::read(access, &plan.stack, now, cancel).await?;
        let last_jobs =
            history.find_last_good().map(|one| one.release.jobs.clone()).unwrap_or_default();
        let mut found = Revision::new(running.clone(), &[], now);
        found.release.jobs.extend(last_jobs);
        if history.lacks(&running)
            && unchecked.is_empty()
            && unhealthy.is_subset(&found.release.jobs)
        {
            found.outcome = Outcome::Good;
            history.push(found);
        }
        // Only a request shows that a service is down although its tasks run.
        let looks_healthy = |one: &Service| {
            running.services.contains_key(&one.spec.name) && !unhealthy.contains(&one.spec.name)
        };
        let unreached = Box::pin(list_unreached(access, looks_healthy, cancel)).await?;
        unhealthy.extend(unreached.down.into_iter().filter(|name| self.keeps(name)));
        let differing = history.find_last_good().map(|good| good.release.list_differing(&running));
        unhealthy.retain(|name| differing.as_ref().is_some_and(|all| !all.contains(name)));
        for kept in &mut history.revisions {
            kept.release.follow_renamed_images(plan, &running);
        }

        let release = running.after(plan, deployment.workflow(), options.prunes);
        let mut revision = Revision::new(release, &self.list_service_changes(), now);
        let answering = &unreached.answering | &history.list_expected_answers();
        revision.answering.clone_from(&answering);
        revision.deployer = access.cluster.as_ref().map(name_deployer);
        if let Some(restored) = deployment.restoration.as_ref().map(|one| &one.revision) {
            revision.restores = Some(restored.number);
            revision.commit.clone_from(&restored.commit);
            revision.is_modified = restored.is_modified;
            if options.prunes {
                revision.release = restored.release.clone();
            }
        } else if let Some(checkout) = &options.checkout
            && let Some(repository) = &checkout.source.repository
        {
            revision.commit = Some(repository.commit.clone());
            revision.is_modified = repository.is_modified;
        }

        let jobs = revision.release.jobs.clone();
        let last_good = history.find_last_good().cloned();
        let number = history.push(revision);
        // The way back is known from here on, even if the managers' disks are full.
        self.progress().attempt = Some(Attempt { number, jobs, last_good, unhealthy, answering });
        storage::write_history(access, history, cancel).await
    }

    /// Records how the rollout has ended. One that was not tested stays unconfirmed instead of good.
    #[doc(hidden)]
    pub async fn end_revision(&self, outcome: Outcome, context: Context<'_>) {
        let number = self.progress().attempt.as_ref().map(|attempt| attempt.number);
        if number.is_none() || outcome == Outcome::Good && !self.is_tested() {
            return;
        }
        let returned = self.way_back().filter(|way| way.taken == Some(Ok(())));
        let recorded = async {
            let mut history =
                storage::read_history(&self.access, &self.plan.stack, context.cancel).await?;
            let own = history.revisions.iter_mut().find(|one| Some(one.number) == number);
            // The beginning has warned if it could not record the revision.
            let Some(revision) = own else { return Ok(()) };
            revision.outcome = outcome;
            revision.returned_to = returned.map(|way| way.revision);
            storage::write_history(&self.access, history, context.cancel).await
        };
        self.warn_of_history(Box::pin(recorded).await, context);
    }

    /// Returns whether the rollout has waited for all its changes, and has requested its host names.
    fn is_tested(&self) -> bool {
        let progress = self.progress();
        !self.deployment.options.detaches
            && self.list_service_changes().iter().all(|step| self.awaits(&step.name))
            && progress.broken.is_some()
            && (progress.has_requested_routes || list_routes(&self.deployment.project).is_empty())
    }

    fn warn_of_history(&self, recorded: Result<(), ClusterError>, context: Context<'_>) {
        if let Some(error) = recorded.err().filter(|error| !error.is_cancelled()) {
            let stack = &self.plan.stack;
            let text = format!("the history of stack {stack} is not updated: {error}");
            context.events.warn("", text);
        }
    }

    /// Returns whether the stack's cluster file says `protect`.
    #[doc(hidden)]
    pub fn is_protected(&self) -> bool {
        self.deployment.options.checkout.as_ref().is_some_and(|one| one.source.protects)
    }

    /// Returns whether the stack has a service, and the rollout leaves it unchanged.
    fn keeps(&self, service: &str) -> bool {
        let is_own = |step: &&Step| step.kind == Kind::Service && step.name == service;
        self.plan.steps.iter().find(is_own).is_some_and(|step| step.action == Action::Keep)
    }

    /// Returns whether a failure is followed by an automatic rollback.
    #[doc(hidden)]
    pub fn can_roll_back(&self) -> bool {
        self.deployment.options.rolls_back
            && self.progress().attempt.as_ref().is_some_and(|one| one.last_good.is_some())
    }

    /// Returns whether the failure of one of its services is a reason to undo the rollout. It is not for an optional job,
    /// or for an unchanged service that was unhealthy before.
    pub(super) fn fails_with(&self, service: &str) -> bool {
        let was_unhealthy =
            self.progress().attempt.as_ref().is_some_and(|one| one.unhealthy.contains(service));
        let is_unrelated = was_unhealthy && self.keeps(service);
        !is_unrelated && !self.deployment.workflow().is_optional_job(service)
    }

    /// Notes that the rollout has failed as a whole, for example before all its objects were applied.
    #[doc(hidden)]
    pub fn abort(&self) {
        self.progress().is_aborted = true;
    }

    /// Returns whether there is a reason to undo the rollout.
    #[doc(hidden)]
    pub fn has_failed(&self) -> bool {
        let broken = self.progress().broken.clone();
        let is_aborted = self.progress().is_aborted;
        is_aborted || broken.iter().flatten().any(|name| self.fails_with(name))
    }

    /// Notes the way back after a failure. Returns the deployment that takes it, if that happens automatically.
    ///
    /// # Errors
    /// [`ClusterError::Stack`] if the services cannot be read.
    #[doc(hidden)]
    pub async fn plan_way_back(
        &self,
        context: Context<'_>,
    ) -> Result<Option<Deployment>, ClusterError> {
        let cancel = context.cancel;
        let attempt = self.progress().attempt.clone();
        let Some(Attempt { last_good: Some(mut good), jobs, mut unhealthy, .. }) = attempt else {
            return Ok(None);
        };
        if self.restores() == Some(good.number) {
            return Ok(None);
        }
        let stack = &self.plan.stack;
        let way = WayBack {
            stack: stack.clone(),
            revision: good.number,
            migration_note: None,
            taken: None,
        };
        self.progress().way_back = Some(way.clone());
        let mut running = Box::pin(self.stacks.read_release(stack, &good.release, cancel)).await?;
        running.jobs.extend(jobs);
        let migration_note = describe_migrations(&good, &running);
        self.progress().way_back = Some(WayBack { migration_note, ..way });
        if !self.can_roll_back() {
            return Ok(None);
        }
        for name in Box::pin(self.list_spared(&good.release, &running, context)).await? {
            let text = format!(
                "{name} keeps its new version, because it works, and may have converted its data"
            );
            context.events.warn("", text);
            good.release.services.insert(name.clone(), running.services[&name].clone());
        }
        for (name, spec) in &mut good.release.services {
            let present =
                running.services.get(name).and_then(Route::of_spec).filter(Route::has_password);
            let Some((present, earlier)) = present.zip(Route::of_spec(spec)) else { continue };
            // No user may be there to confirm the loss of a password.
            if present.describe_lost_rules(&earlier).is_some() {
                context
                    .events
                    .warn("", format!("{name} keeps its new rules, because they have a password"));
                spec["Labels"][RULES_LABEL] = present.rules.into();
            }
        }
        let mut deployment = Deployment::of_revision(stack, good, &running);
        if let Some(restoration) = &mut deployment.restoration {
            unhealthy.retain(|name| self.keeps(name));
            restoration.down_before = unhealthy;
            restoration.is_automatic = true;
        }
        deployment.options.is_quiet = self.deployment.options.is_quiet;
        Ok(Some(deployment))
    }

    /// Notes that the automatic `rollback` is applied.
    #[doc(hidden)]
    pub fn replace_with(&self, rollback: Arc<Self>) {
        self.progress().rollback = Some(rollback);
    }

    /// Returns the rollout whose services the stack has now: its automatic rollback, or else itself.
    #[doc(hidden)]
    pub fn latest(self: &Arc<Self>) -> Arc<Self> {
        self.progress().rollback.clone().unwrap_or_else(|| self.clone())
    }

    /// Notes the result of the automatic rollback.
    #[doc(hidden)]
    pub fn note_rollback(&self, result: Result<(), String>) {
        if let Some(way) = &mut self.progress().way_back {
            way.taken = Some(result);
        }
    }

    /// Returns the way back, once the rollout has failed.
    #[doc(hidden)]
    pub fn way_back(&self) -> Option<WayBack> {
        self.progress().way_back.clone()
    }
}
