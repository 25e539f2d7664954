//! A change that has not begun, and the one entry point that runs it.

use std::{fmt, future::ready, sync::Arc};

use skep_access::ClusterError;

use super::request::Request;
use crate::{
    consent::Consent,
    executor::{ActionPlan, Claim, Executor, Observer, Pending},
    operation::{Operation, Phase},
};

/// A change that has not begun, with the result `T`. Its plan and its execution have the same operations, and the
/// same refusals.
#[must_use = "nothing changes before `submit` or `execute`"]
pub struct Change<'a, T> {
    executor: Arc<Executor<'a>>,
    request: Arc<Request<'a>>,
    /// The locks under which it is planned.
    claim: Claim,
    /// A plan that was made in advance.
    plan: Option<ActionPlan>,
    take_result: fn(&Executor<'_>) -> Option<T>,
}

impl<'a, T: 'static> Change<'a, T> {
    /// Creates a change that results in the last result of this type among its operations.
    pub(crate) fn new<P: Future<Output = Result<Vec<Phase>, ClusterError>> + Send + 'a>(
        executor: Executor<'a>,
        planner: impl Fn() -> P + Send + Sync + 'a,
    ) -> Self {
        Self::of_request(executor, Request::Phases(Box::new(move || Box::pin(planner()))))
    }

    pub(crate) fn of_request(executor: Executor<'a>, request: Request<'a>) -> Self {
        Self {
            executor: Arc::new(executor),
            request: Arc::new(request),
            claim: Claim::default(),
            plan: None,
            take_result: |executor| executor.take_outputs().pop(),
        }
    }

    /// Creates a change whose operations do not depend on the current state.
    pub(crate) fn of_phase(executor: Executor<'a>, phase: impl Into<Phase>) -> Self {
        let phase = phase.into();
        Self::new(executor, move || ready(Ok(vec![phase.clone()])))
    }

    /// Takes these locks before it observes the cluster for the execution.
    pub(crate) fn claiming(self, claim: impl Into<Claim>) -> Self {
        Self { claim: claim.into(), ..self }
    }

    /// Results in the default value if there is no operation.
    pub(crate) fn or_default(self) -> Self
    where
        T: Default,
    {
        Self {
            take_result: |executor| Some(executor.take_outputs().pop().unwrap_or_default()),
            ..self
        }
    }

    /// Makes the plan now, so that a refusal precedes the caller's questions.
    pub(crate) async fn planned_now(self) -> Result<Self, ClusterError> {
        let plan = Some(self.plan().await?);
        Ok(Self { plan, ..self })
    }
}

impl<T: 'static> Change<'_, Vec<T>> {
    /// Results in those of all its operations.
    pub(crate) fn with_all_results(self) -> Self {
        Self { take_result: |executor| Some(executor.take_outputs()), ..self }
    }
}

impl<'a, T> Change<'a, T> {
    /// Returns the steps, or why the change is refused, and warns of what they do to data. Changes nothing.
    pub fn plan(
        &self,
    ) -> impl Future<Output = Result<ActionPlan, ClusterError>> + Send + use<'a, T> {
        let executor = self.executor.clone();
        let request = self.request.clone();
        let plan = self.plan.clone();
        let planned: Pending<'a, _> = Box::pin(async move {
            match plan {
                Some(plan) => Ok(plan),
                None => request.preview(&executor).await,
            }
        });
        planned
    }

    /// Changes the cluster, as far as the user's consent allows. Steps that an earlier [`plan`](Self::plan) did not have
    /// are announced in a warning.
    ///
    /// # Errors
    /// Before anything changes: those of [`plan`](Self::plan); [`ClusterError::Guarded`] for the stack of another project, and for a loss of data;
    /// [`ClusterError::Protected`], [`ClusterError::Unconfirmed`] and [`ClusterError::PlanChanged`]. Afterwards: those of the
    /// steps. Completed steps stay, and the same change continues with the others.
    pub async fn submit(self, consent: Consent) -> Result<T, ClusterError> {
        self.submit_with(consent, |_, _| {}).await
    }

    /// As [`submit`](Self::submit). `on_done` receives each operation that has succeeded, and `false` if it is known to
    /// have changed nothing.
    ///
    /// # Errors
    /// As [`submit`](Self::submit).
    pub async fn submit_with(
        self,
        consent: Consent,
        on_done: impl Fn(&Operation, bool) + Sync,
    ) -> Result<T, ClusterError> {
        let Self { executor, request, claim, take_result, .. } = self;
        executor.set_consent(consent);
        run_request(&request, &executor, &claim, &on_done).await?;
        take_result(&executor).ok_or_else(|| ClusterError::request("the change has no result"))
    }

    /// As [`submit`](Self::submit), for a user who has named the cluster and confirms the change.
    ///
    /// # Errors
    /// As [`submit`](Self::submit).
    pub async fn execute(self) -> Result<T, ClusterError> {
        self.submit(Consent::given()).await
    }

    /// As [`execute`](Self::execute), with the `on_done` of [`submit_with`](Self::submit_with).
    ///
    /// # Errors
    /// As [`submit`](Self::submit).
    pub async fn execute_with(
        self,
        on_done: impl Fn(&Operation, bool) + Sync,
    ) -> Result<T, ClusterError> {
        self.submit_with(Consent::given(), on_done).await
    }
}

/// Checks and runs a change. Unlike its caller, it is compiled once, and not for each result, observer and crate.
fn run_request<'r>(
    request: &'r Request<'_>,
    executor: &'r Executor<'_>,
    claim: &'r Claim,
    on_done: Observer<'r>,
) -> Pending<'r, ()> {
    Box::pin(async move {
        request.attach(executor).await?;
        let _hosts = request.lock_hosts(executor).await?;
        let (mut plan, mut review) = request.plan(executor, claim).await?;
        executor.check_consent(&review)?;
        executor.consent().check_losses(&executor.list_losses(&review).await)?;
        let warnings = executor.warn(&review).await;
        if let Some(question) = executor.prepare_question(&review, warnings) {
            (plan, review) = request.ask(executor, claim, plan, question).await?;
            // Another command may have run while the user was deciding.
            executor.check_consent(&review)?;
        }
        Box::pin(executor.adopt_removed()).await?;
        let routes = executor.prepare_routes(review.operations()).await;
        let ended = plan.run(executor, on_done).await;
        let ended = executor.update_routes(routes, ended).await;
        executor.settle_firewall(review.operations(), ended).await
    })
}

impl<T> fmt::Debug for Change<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change").finish_non_exhaustive()
    }
}
