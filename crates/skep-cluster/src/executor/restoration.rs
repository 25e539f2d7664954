//! Ends a whole restore, or takes it back.

use skep_access::ClusterError;
use skep_lifecycle::network::state::Upcoming;
use skep_recovery::{backup::Backup, diagnosis::plan_return, swarm::Recovery};

use super::Run;
use crate::operation::list_recovery_phases;

impl Run<'_> {
    pub(super) async fn resume_services(
        &self,
        backup: &Backup,
        recovery: &Recovery,
    ) -> Result<(), ClusterError> {
        let executor = self.executor;
        let context = executor.context;
        // The restored services have their ports during the wait.
        executor.try_to_update_firewall(Upcoming::default()).await?;
        let resumed =
            Box::pin(recovery.resume_services(backup, &executor.open_cluster()?, context)).await;
        if resumed.is_err() && !context.cancel.is_cancelled() {
            match Box::pin(self.return_to_earlier_swarm(recovery)).await {
                Ok(false) => {}
                Ok(true) => {
                    context.events.warn("", "the swarm has its earlier state and data again");
                }
                Err(error) => {
                    context.events.warn("", format!("cannot return to the earlier swarm: {error}"));
                }
            }
        }
        resumed
    }

    /// Returns `false` if the restore has not failed on a dump, or has replaced nothing.
    async fn return_to_earlier_swarm(&self, restoration: &Recovery) -> Result<bool, ClusterError> {
        let executor = self.executor;
        let cluster = &executor.open_cluster()?;
        let Some(recovery) =
            Box::pin(plan_return(cluster, restoration, executor.context.cancel)).await?
        else {
            return Ok(false);
        };
        for phase in list_recovery_phases(recovery.clone()) {
            self.run_nested(phase).await?;
        }
        executor.try_to_update_firewall(Upcoming::default()).await?;
        Box::pin(recovery.await_services(&executor.open_cluster()?, executor.context)).await?;
        Ok(true)
    }
}
