//! What `up` and `stack deploy` say when services do not converge.

use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::join_all;
use skep_cluster::{
    ClusterError,
    rollout::{Rollout, RolloutEvent},
};
use skep_service::{Kind, Services, stack::Action};

use super::services::{combine_failures, fallen_short};
use crate::{failure::Failure, session::Session};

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
        let all = match error {
            ClusterError::NotConverged(short) => vec![*short],
            ClusterError::SeveralNotConverged(all) => all,
            error => return Err(error),
        };
        let services = connect.await?;
        let failures =
            join_all(all.iter().map(|short| fallen_short(session, &services, short))).await;
        let mut failure =
            combine_failures(failures).err().ok_or(ClusterError::SeveralNotConverged(all))?;

        let rollouts = self.list();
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
        if let Some(first) = kept.first() {
            let text = format!(
                "the new version stays deployed for {}; `skep service rollback{} {first}` restores a previous one",
                kept.join(", "),
                session.selecting_options()
            );
            failure.causes.push(text.into());
        }
        Ok(failure)
    }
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
