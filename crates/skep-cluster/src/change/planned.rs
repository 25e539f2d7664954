//! A command's plan with its executor.

use std::{fmt, future::ready, sync::Arc};

use skep_access::ClusterError;

use crate::{
    executor::{ActionPlan, Claim, Executor, Pending},
    operation::{Operation, Phase},
};

/// A change that has not begun, with the result `T`. Its plan and its execution have the same operations, and the
/// same refusals.
#[must_use = "nothing changes before `execute`"]
pub struct Change<'a, T> {
    executor: Arc<Executor<'a>>,
    /// The locks under which it is planned.
    claim: Claim,
    /// Returns the operations for the current state.
    planner: Box<dyn Fn() -> Pending<'a, Vec<Phase>> + Send + 'a>,
    /// A plan that was made in advance.
    plan: Option<ActionPlan>,
    take_result: fn(&Executor<'_>) -> Option<T>,
}

impl<'a, T: 'static> Change<'a, T> {
    /// Creates a change that results in the last result of this type among its operations.
    pub(crate) fn new<P: Future<Output = Result<Vec<Phase>, ClusterError>> + Send + 'a>(
        executor: Executor<'a>,
        planner: impl Fn() -> P + Send + 'a,
    ) -> Self {
        Self {
            executor: Arc::new(executor),
            claim: Claim::default(),
            planner: Box::new(move || Box::pin(planner())),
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
    /// Returns the steps, or why the change is refused. Changes nothing.
    pub fn plan(
        &self,
    ) -> impl Future<Output = Result<ActionPlan, ClusterError>> + Send + use<'a, T> {
        let executor = self.executor.clone();
        let phases = (self.planner)();
        let plan = self.plan.clone();
        let planned: Pending<'a, _> = Box::pin(async move {
            match plan {
                Some(plan) => Ok(plan),
                None => executor.preview(&phases.await?).await,
            }
        });
        planned
    }

    /// Changes the cluster. Steps that an earlier [`plan`](Self::plan) did not have are announced in a warning.
    ///
    /// # Errors
    /// Those of [`plan`](Self::plan) and [`ClusterError::PlanChanged`], before anything changes; those of the steps.
    /// Completed steps stay, and the same change continues with the others.
    pub async fn execute(self) -> Result<T, ClusterError> {
        self.execute_with(|_, _| {}).await
    }

    /// As [`execute`](Self::execute). `on_done` receives each operation that has succeeded, and `false` if it is known
    /// to have changed nothing.
    ///
    /// # Errors
    /// As [`execute`](Self::execute).
    pub async fn execute_with(
        self,
        on_done: impl Fn(&Operation, bool) + Sync,
    ) -> Result<T, ClusterError> {
        let phases = (self.planner)();
        self.executor.plan_and_run(&self.claim, phases, &on_done).await?;
        let missing = || ClusterError::Request { reason: "the change has no result".into() };
        (self.take_result)(&self.executor).ok_or_else(missing)
    }
}

impl<T> fmt::Debug for Change<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change").finish_non_exhaustive()
    }
}
