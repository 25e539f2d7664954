//! Single changes of a cluster, such as a restart or a new certificate: what a command stands for if it has no
//! [`ClusterSpec`](crate::ClusterSpec).
//!
//! ```no_run
//! # use skep_cluster::{Cluster, ClusterError, change, machines::standby::Rest};
//! # async fn stop(cluster: &Cluster, context: skep_context::Context<'_>) -> Result<(), ClusterError> {
//! let stop = change::stop(cluster, Rest::Stopped, context);
//! for (step, consequence) in stop.plan().await?.steps {
//!     println!("{step}: {consequence}");
//! }
//! stop.execute().await
//! # }
//! ```

mod certificates;
mod machines;
mod nodes;
mod registry;

use std::{fmt, future::ready};

use futures_util::future::BoxFuture;

pub use self::{
    certificates::{install_certificates, remove_certificates},
    machines::{create_machine, dissolve, down, machines, remove_machines, start, stop},
    nodes::SelectedNodes,
    registry::{create_registry, remove_registry},
};
pub use crate::guard::enforce;
use crate::{ClusterError, planner::ActionPlan};

type Pending<'a, T> = BoxFuture<'a, Result<T, ClusterError>>;

/// A change that has not begun, with the result `T`. Its plan refuses what its execution would refuse.
#[must_use = "nothing changes before `execute`"]
pub struct Change<'a, T> {
    /// Lazy, because most executions query the machines again once they hold their locks.
    plan: Box<dyn Fn() -> Pending<'a, ActionPlan> + Send + 'a>,
    work: Pending<'a, T>,
}

impl<'a, T> Change<'a, T> {
    fn new<P: Future<Output = Result<ActionPlan, ClusterError>> + Send + 'a>(
        plan: impl Fn() -> P + Send + 'a,
        work: impl Future<Output = Result<T, ClusterError>> + Send + 'a,
    ) -> Self {
        Self { plan: Box::new(move || Box::pin(plan())), work: Box::pin(work) }
    }

    pub(crate) fn planned(
        plan: ActionPlan,
        work: impl Future<Output = Result<T, ClusterError>> + Send + 'a,
    ) -> Self {
        Self::new(move || ready(Ok(plan.clone())), work)
    }

    /// Returns the steps, or why the change is refused. Changes nothing.
    pub fn plan(
        &self,
    ) -> impl Future<Output = Result<ActionPlan, ClusterError>> + Send + use<'a, T> {
        (self.plan)()
    }

    /// Changes the cluster.
    ///
    /// # Errors
    /// Those of [`plan`](Self::plan), before anything changes, and those of the steps. Completed steps stay, and the same
    /// change continues with the others.
    pub async fn execute(self) -> Result<T, ClusterError> {
        self.work.await
    }
}

impl<T> fmt::Debug for Change<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change").finish_non_exhaustive()
    }
}
