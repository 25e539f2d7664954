//! The two kinds of changes, at each stage of [`Change::submit`](super::Change::submit): single ones, which know their
//! operations, and desired states, which the planner compares with the cluster.

use skep_access::{
    Cluster, ClusterError,
    team::{self, SharedLock},
};
use skep_deploy::ownership::Ownership;
use skep_model::Reason;

use super::desired_state::{DesiredState, UpPlan};
use crate::{
    consent::Question,
    executor::{ActionPlan, Claim, Executor, HeldLocks, Observer, Pending, Review},
    operation::{Operation, Phase},
};

type Planner<'a> = Box<dyn Fn() -> Pending<'a, Vec<Phase>> + Send + Sync + 'a>;

pub(crate) enum Request<'a> {
    /// Returns the operations for the current state.
    Phases(Planner<'a>),
    State(Box<DesiredState<'a>>),
}

/// A plan with the locks that it was made under.
pub(super) enum Planned {
    Phases(Vec<Phase>, HeldLocks),
    State(Box<UpPlan>),
}

impl Request<'_> {
    pub(super) fn preview<'r>(&'r self, executor: &'r Executor<'_>) -> Pending<'r, ActionPlan> {
        Box::pin(async move {
            let (mut plan, review) = match self {
                Self::Phases(planner) => {
                    let phases = planner().await?;
                    let review = review_phases(executor, &phases).await?;
                    review.check_ownership()?;
                    (executor.preview(&phases).await?, review)
                }
                Self::State(state) => Box::pin(state.preview(executor)).await?,
            };
            executor.warn(&review).await;
            plan.losses.extend(executor.list_losses(&review).await);
            Ok(plan)
        })
    }

    /// Adds a cluster that only its hosts know to the store.
    pub(super) fn attach<'r>(&'r self, executor: &'r Executor<'_>) -> Pending<'r, ()> {
        match self {
            Self::Phases(_) => Box::pin(executor.refresh_unlocked()),
            Self::State(state) => Box::pin(state.attach(executor)),
        }
    }

    /// Takes the lock of a shared cluster, and reads what colleagues have changed.
    pub(super) fn lock_hosts<'r>(
        &'r self,
        executor: &'r Executor<'_>,
    ) -> Pending<'r, Option<SharedLock>> {
        match self {
            Self::Phases(_) => Box::pin(executor.lock_shared()),
            // It is planned from the machines that there are by then.
            Self::State(_) => Box::pin(async {
                let (home, name) = executor.place()?;
                team::lock_hosts(home, name, executor.context()).await
            }),
        }
    }

    pub(super) fn plan<'r>(
        &'r self,
        executor: &'r Executor<'_>,
        claim: &'r Claim,
    ) -> Pending<'r, (Planned, Review)> {
        Box::pin(async move {
            match self {
                Self::Phases(planner) => {
                    let (phases, locks) = executor.plan_under_locks(claim, planner()).await?;
                    let review = review_phases(executor, &phases).await?;
                    Ok((Planned::Phases(phases, locks), review))
                }
                Self::State(state) => {
                    let plan = Box::pin(state.plan(executor)).await?;
                    let review = plan.review();
                    Ok((Planned::State(Box::new(plan)), review))
                }
            }
        })
    }

    /// Asks the user, who may take long, without the locks of this store. Returns the plan that holds afterwards.
    pub(super) fn ask<'r>(
        &'r self,
        executor: &'r Executor<'_>,
        claim: &'r Claim,
        plan: Planned,
        question: Question,
    ) -> Pending<'r, (Planned, Review)> {
        Box::pin(async move {
            match plan {
                Planned::Phases(phases, locks) => {
                    drop(locks);
                    // The quorum's refusal and warnings precede the question. A damaged cluster has no preview.
                    let mut operations = phases.iter().flat_map(|phase| &phase.operations);
                    match operations.find(|one| matches!(one, Operation::RemoveCluster { .. })) {
                        Some(removal) => executor.note_shown(removal.list_goals()),
                        None => drop(Box::pin(executor.preview(&phases)).await?),
                    }
                    executor.ask(question).await?;
                    self.plan(executor, claim).await
                }
                Planned::State(plan) => {
                    let has_waited = question.is_required;
                    executor.ask(question).await?;
                    let mut review = plan.review();
                    if has_waited {
                        review.refusal = Box::pin(plan.preview_again(executor)).await?.refusal;
                    }
                    Ok((Planned::State(plan), review))
                }
            }
        })
    }
}

impl Planned {
    pub(super) fn run<'r>(
        self,
        executor: &'r Executor<'r>,
        observer: Observer<'r>,
    ) -> Pending<'r, ()> {
        match self {
            Self::Phases(phases, locks) => {
                Box::pin(async move { executor.run_holding(&phases, locks, observer).await })
            }
            Self::State(plan) => Box::pin(plan.run(executor)),
        }
    }
}

async fn review_phases(executor: &Executor<'_>, phases: &[Phase]) -> Result<Review, ClusterError> {
    let mut review = Review::of_phases(phases);
    review.refusal = Box::pin(find_refusal(executor, review.operations())).await?;
    Ok(review)
}

/// Returns why operations must not deploy the stacks of a cluster file: one of them belongs to another project.
async fn find_refusal(
    executor: &Executor<'_>,
    operations: &[Operation],
) -> Result<Option<Reason>, ClusterError> {
    let deployments = operations.iter().filter_map(|operation| match operation {
        Operation::DeployStack { deployment, .. } => Some(deployment),
        _ => None,
    });
    let Some(checkout) = deployments.clone().find_map(|one| one.options.checkout.as_ref()) else {
        return Ok(None);
    };
    let Ok((home, name)) = executor.place() else { return Ok(None) };
    let wanted = Vec::from_iter(deployments.map(|one| one.project.stack.clone()));
    let cluster = Cluster::open(home, name)?;
    Ok(Ownership::find(&cluster, checkout, &wanted, executor.context().cancel)
        .await?
        .find_refusal())
}
