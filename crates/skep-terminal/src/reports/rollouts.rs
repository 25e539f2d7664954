//! What `up`, `stack deploy` and `stack rollback` say about their rollouts, above all when services do not converge.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
};

use futures_util::future::{join_all, try_join_all};
use skep_cluster::{
    ClusterError,
    connect::nodes::SwarmAccess,
    rollout::{Rollout, RolloutEvent, WayBack},
};
use skep_model::Advice;
use skep_service::{
    Kind, Services,
    converge::{Reason, Shortfall},
    stack::{Action, NAMESPACE_LABEL, Step},
};

use super::services::{combine_failures, fallen_short};
use crate::{
    failure::{Exit, Failure},
    screens::stack_plan::{announce_step, format_in_words},
    session::Session,
};

/// The rollouts that a command has begun.
#[derive(Debug, Default)]
pub struct Rollouts(Mutex<Vec<Arc<Rollout>>>);

impl Rollouts {
    /// Remembers the rollout of an event.
    pub fn note(&self, event: RolloutEvent<'_>) {
        if let RolloutEvent::Planned(rollout) = event {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).push(rollout.clone());
        }
    }

    /// The rollouts so far.
    pub fn list(&self) -> Vec<Arc<Rollout>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Explains services that have not converged as `skep service watch` does, and what the rollouts have left behind.
    /// Another error is returned as it is.
    pub async fn explain(
        &self,
        session: Session<'_>,
        connect: impl Future<Output = Result<Services, ClusterError>>,
        error: ClusterError,
    ) -> Result<Failure, ClusterError> {
        let rollouts = self.list();
        let mut ways = Vec::from_iter(rollouts.iter().filter_map(|rollout| rollout.way_back()));
        let all = match error {
            ClusterError::NotConverged(short) => vec![*short],
            ClusterError::SeveralNotConverged(all) => all,
            error if ways.iter().all(|way| way.taken.is_none()) => return Err(error),
            error => return Ok(describe_ways_back(session, error.into(), &ways)),
        };
        let services = connect.await?;
        let failures =
            join_all(all.iter().map(|short| fallen_short(session, &services, short))).await;
        let Err(mut failure) = combine_failures(failures) else {
            return Err(ClusterError::SeveralNotConverged(all));
        };
        if ways.is_empty() && rollouts.iter().all(|rollout| rollout.restores().is_none()) {
            // Without an answer, the failure only lacks this advice.
            ways = Box::pin(find_earlier_ways(session, &services, &all)).await.unwrap_or_default();
        }
        // The advice for a single service is to roll it back, or concerns tasks that a rollback has replaced.
        let is_paused = |short: &Shortfall| {
            matches!(short.reason, Reason::UpdatePaused(_) | Reason::RollbackPaused(_))
        };
        let lacks_image =
            all[0].cause.as_ref().is_some_and(|cause| cause.missing_image().is_some());
        if !lacks_image && ways.iter().any(|way| way.taken.is_some() || is_paused(&all[0])) {
            failure.fix = None;
        }

        let stays = |one: &&Arc<Rollout>| {
            one.restores().is_none() && one.way_back().is_none_or(|way| way.taken.is_none())
        };
        let rollouts = Vec::from_iter(rollouts.iter().filter(stays));
        let left: Vec<_> = rollouts.iter().flat_map(|rollout| rollout.list_unpruned()).collect();
        if !left.is_empty() {
            let text = format!("nothing was pruned; {} still running", left.join(", "));
            failure.causes.push(text.into());
        }
        // Swarm rolls back each service on its own. Without an answer, the failure only lacks this remark.
        let each =
            join_all(rollouts.iter().map(|rollout| rollout.list_updated(session.cancel))).await;
        let mut kept: Vec<_> = each.into_iter().flatten().flatten().collect();
        kept.sort();
        if !kept.is_empty() {
            failure
                .causes
                .push(format!("the new version stays deployed for {}", kept.join(", ")).into());
        }
        Ok(describe_ways_back(session, failure, &ways))
    }

    /// Returns the lines of `--dry-run`, if the command restores a revision.
    pub fn preview_restoration(&self) -> Option<Vec<String>> {
        let plan = format_in_words(self.list().last()?.plan(), false, true);
        Some(plan.lines().map(str::to_owned).collect())
    }

    /// Returns the last line of a command that restores a revision.
    pub fn describe_restoration(&self, is_preview: bool, is_detached: bool) -> Option<String> {
        let rollout = self.list().pop()?;
        let verb = match rollout.list_service_changes()[..] {
            [] => "already runs",
            _ if is_preview => "would return to",
            _ if is_detached => "is returning to",
            _ => "has returned to",
        };
        Some(format!("Stack {} {verb} revision {}.", rollout.plan().stack, rollout.restores()?))
    }
}

/// Returns the line for an object that a rollback changes.
pub fn describe_restored_step(step: &Step) -> Option<String> {
    match step.action {
        Action::Update(_) => Some(format!("Rolling back {} {}", step.kind, step.name)),
        _ => announce_step(step),
    }
}

/// Returns the ways back from deployments of earlier commands.
async fn find_earlier_ways(
    session: Session<'_>,
    services: &Services,
    broken: &[Shortfall],
) -> Result<Vec<WayBack>, Failure> {
    let cancel = session.cancel;
    if session.selection.options().engine.is_some() {
        return Ok(Vec::new());
    }
    let cluster = session.cluster()?;
    let access = SwarmAccess::connect(services.engine(), Some(&cluster), cancel).await?;
    let mut all = services.list(cancel).await?;
    all.retain(|one| broken.iter().any(|short| short.service == one.spec.name));
    let stacks =
        BTreeSet::from_iter(all.iter().filter_map(|one| one.spec.labels.get(NAMESPACE_LABEL)));
    let each =
        stacks.into_iter().map(|stack| WayBack::find(&access, stack, cluster.home().now(), cancel));
    Ok(try_join_all(each).await?.into_iter().flatten().collect())
}

/// Adds to a failure which revisions run now, and the commands that restore them.
fn describe_ways_back(session: Session<'_>, mut failure: Failure, ways: &[WayBack]) -> Failure {
    let option = session.selecting_options();
    let mut fixes = Vec::new();
    for WayBack { stack, revision, migration_note, taken } in ways {
        let command = format!("`skep stack rollback --to {revision}{option} {stack}`");
        let (state, fix) = match taken {
            None => (None, format!("{command} restores the last version that worked")),
            Some(Ok(())) => (
                Some(format!("stack {stack} runs revision {revision}, the last one that worked")),
                format!("{command} restores this revision at any time"),
            ),
            Some(Err(reason)) => (
                Some(format!("the rollback of stack {stack} has failed, too: {reason}")),
                format!("{command} tries the rollback again"),
            ),
        };
        failure.causes.extend(state.into_iter().chain(migration_note.clone()).map(Into::into));
        fixes.push(Advice::from(fix));
        if taken.is_some() {
            failure.exit =
                if session.cancel.is_cancelled() { Exit::Interrupted } else { Exit::NotConverged };
        }
    }
    if fixes.is_empty() {
        return failure;
    }
    fixes.insert(
        0,
        failure.fix.take().unwrap_or("correct the cause above, and deploy again".into()),
    );
    failure.with_fix(Advice::All(fixes))
}

/// Names the services that rollouts update.
pub fn describe_updates(rollouts: &Rollouts) -> String {
    let rollouts = rollouts.list();
    let steps = rollouts.iter().flat_map(|rollout| &rollout.plan().steps);
    let updated = steps.filter(|step| step.kind == Kind::Service && step.action != Action::Keep);
    match Vec::from_iter(updated.map(|step| step.name.as_str())).join(", ") {
        names if names.is_empty() => "the services are up to date".into(),
        names => format!("updating {names}"),
    }
}
