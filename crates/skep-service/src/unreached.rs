//! Describes a service whose tasks run, but accept no connection from the proxy.

use skep_context::Context;

use crate::{
    Services,
    api::TaskState,
    cause::Cause,
    converge::{Reason, Shortfall},
    error::ServiceError,
};

impl Shortfall {
    /// Returns whether it is a result of [`Services::describe_unreached`]. No other cause is a task that runs.
    #[doc(hidden)]
    pub fn is_unreached(&self) -> bool {
        self.cause.as_ref().is_some_and(|cause| cause.state == TaskState::Running)
    }
}

impl Services {
    /// Returns the shortfall of a service whose `url` has failed with the proxy's `error` until the context's timeout.
    ///
    /// # Errors
    /// As [`Services::service`].
    #[doc(hidden)]
    pub async fn describe_unreached(
        &self,
        service: &str,
        url: &str,
        error: &str,
        context: Context<'_>,
    ) -> Result<Shortfall, ServiceError> {
        let cancel = context.cancel;
        let service = self.service(service, cancel).await?;
        let own = [("service", service.id.as_str())];
        let (tasks, nodes) = tokio::try_join!(self.tasks(&own, cancel), self.nodes(cancel))?;
        let current = tasks.iter().filter(|task| !task.desired_state.is_over());
        let wanted = current.clone().count() as u64;
        let running = current.clone().find(|task| task.status.state == TaskState::Running);
        let cause = match running {
            Some(task) => Some(Cause {
                error: format!("the proxy cannot connect for {url}: {error}"),
                ..self.describe(&service, task, &nodes, cancel).await?
            }),
            None => self.find_cause(&service, &tasks, &nodes, |_| true, cancel).await?,
        };
        Ok(Shortfall {
            service: service.spec.name,
            reason: Reason::Late(context.timeout),
            good: 0,
            wanted,
            cause,
        })
    }
}
