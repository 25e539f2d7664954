//! Describes a service whose tasks run, but do not serve the proxy's requests.

use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::TaskState,
    cause::Cause,
    converge::{Reason, Shortfall},
    error::ServiceError,
};

impl Shortfall {
    /// Returns whether the proxy could not connect. Only [`Services::describe_unserved`] gives a task that runs as the cause.
    #[doc(hidden)]
    pub fn is_unreached(&self) -> bool {
        self.reason != Reason::ServerError
            && self.cause.as_ref().is_some_and(|cause| cause.state == TaskState::Running)
    }
}

impl Services {
    /// Returns the shortfall of a service whose request has failed with `error`.
    ///
    /// # Errors
    /// As [`Services::service`].
    #[doc(hidden)]
    pub async fn describe_unserved(
        &self,
        service: &str,
        reason: Reason,
        error: String,
        cancel: &CancellationToken,
    ) -> Result<Shortfall, ServiceError> {
        let service = self.service(service, cancel).await?;
        let own = [("service", service.id.as_str())];
        let (tasks, nodes) = tokio::try_join!(self.tasks(&own, cancel), self.nodes(cancel))?;
        let current = tasks.iter().filter(|task| !task.desired_state.is_over());
        let wanted = current.clone().count() as u64;
        let running = current.clone().find(|task| task.status.state == TaskState::Running);
        let cause = match running {
            Some(task) => {
                Some(Cause { error, ..self.describe(&service, task, &nodes, cancel).await? })
            }
            None => self.find_cause(&service, &tasks, &nodes, |_| true, cancel).await?,
        };
        Ok(Shortfall { service: service.spec.name, reason, good: 0, wanted, cause })
    }
}
