//! Adds the scheduler to the stacks of a file.

use skep_access::{Cluster, ClusterError};
use skep_deploy::{deployment::Deployment, ownership::Checkout, scheduler};
use skep_service::{schedule::SCHEDULER_STACK, stack::Workflow};
use tokio_util::sync::CancellationToken;

use super::ClusterFile;

impl ClusterFile {
    /// Adds the scheduler if one of `deployments` has a schedule, or the file has the table `[scheduler]`.
    pub(super) async fn add_scheduler(
        &self,
        deployments: &mut Vec<Deployment>,
        checkout: &mut Checkout,
        cluster: Option<Cluster>,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let is_configured = self.document.scheduler.is_some();
        if !is_configured && !deployments.iter().any(|one| scheduler::has_jobs(&one.project)) {
            return Ok(());
        }
        if self.document.stack.contains_key(SCHEDULER_STACK) {
            let text = format!("the stack of the scheduler is called {SCHEDULER_STACK}");
            return Err(ClusterError::refusal(text, "rename yours"));
        }
        checkout.source.uses_scheduler = true;
        checkout.source.configures_scheduler = is_configured;
        // Default settings must not replace those of another project.
        if let Some(cluster) = cluster.filter(|_| !is_configured)
            && cluster.record().stacks.iter().any(|stack| stack == SCHEDULER_STACK)
            && self.find_ownership(&cluster, checkout, cancel).await?.keeps_scheduler_settings()
        {
            return Ok(());
        }
        let project = scheduler::build_project()?;
        deployments.push(Deployment::new(project, Workflow::default()));
        Ok(())
    }
}
