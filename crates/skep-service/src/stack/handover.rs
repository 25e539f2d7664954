//! Passes data and ports from the services that have them to their successors.

use std::{collections::BTreeMap, ops::ControlFlow, time::Duration};

use serde_json::Value;
use skep_context::{Context, Polled, break_if, deadline_after, poll_for, scaled};
use skep_engine::EngineError;
use tokio_util::sync::CancellationToken;

use super::{Stacks, fault::StackError};
use crate::{
    ServiceError,
    api::{Id, Service, raw_spec},
    converge::may_pass,
    drain::is_down,
    schedule::is_scheduled,
    spec::port::Claims,
    writers::{describe_source, is_writing, list_written, stop_writer},
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The leader frees a port within a moment of the update that removes it.
const PORT_TIMEOUT: Duration = Duration::from_secs(30);

/// The services that must have stopped writing to a volume or a directory before another service starts to.
#[derive(Debug, Clone, Default)]
pub struct Handover {
    pub source: String,
    /// The services that the deployment stops, with their names.
    pub stopped: BTreeMap<Id, String>,
    /// Those of them that keep the source as scheduled jobs.
    pub future_jobs: Vec<Id>,
    /// The services whose writing tasks end by themselves. They may have been removed already.
    pub ending: Vec<Id>,
    pub timeout: Duration,
}

impl Stacks {
    /// Stops the old writers, and waits until they have exited. Does nothing if that has happened already.
    pub(super) async fn hand_over(
        &self,
        handover: &Handover,
        context: Context<'_>,
    ) -> Result<(), StackError> {
        let Handover { source, stopped, future_jobs, timeout, .. } = handover;
        let context = context.within(*timeout);
        let cancel = context.cancel;
        let services = self.services();
        for (id, name) in stopped {
            let service = services.existing(id, cancel).await?;
            let is_old = |one: &Service| !future_jobs.contains(id) || !is_scheduled(&one.spec);
            if service
                .filter(is_old)
                .is_some_and(|one| list_written(&one.spec).contains(source.as_str()))
            {
                Box::pin(services.await_run(id, name, context)).await?;
                let mut stop = |spec: &mut Value| {
                    stop_writer(spec, source);
                    Ok(())
                };
                services.change(id, &mut stop, cancel).await?;
            }
        }
        if !self.has_old_writer(handover, cancel).await? {
            return Ok(());
        }
        let data = describe_source(source);
        let step = context.events.step("", format!("waiting for the old writer of {data} to exit"));
        let exited = async {
            let deadline = context.deadline();
            let polled = poll_for("an old writer", cancel, POLL_INTERVAL, deadline, || async {
                match self.has_old_writer(handover, cancel).await {
                    Err(error) if may_pass(&error) => Ok(ControlFlow::Continue(())),
                    found => found.map(|has_writer| break_if(!has_writer)),
                }
            });
            match polled.await? {
                Polled::Met(()) => Ok(()),
                Polled::Late(()) => Err(StackError::StillWritten { data, timeout: *timeout }),
                Polled::Cancelled(()) => {
                    let cancelled = EngineError::Cancelled { request: "GET /tasks".into() };
                    Err(ServiceError::of("wait for an old writer")(cancelled).into())
                }
            }
        };
        let exited = exited.await;
        match &exited {
            Ok(()) => step.done(),
            Err(_) if cancel.is_cancelled() => drop(step),
            Err(error) => step.failed(error.to_string()),
        }
        exited
    }

    async fn has_old_writer(
        &self,
        Handover { source, stopped, ending, .. }: &Handover,
        cancel: &CancellationToken,
    ) -> Result<bool, ServiceError> {
        let services = self.services();
        // An engine refuses a filter for a service that was removed.
        let (tasks, nodes) = tokio::try_join!(services.tasks(&[], cancel), services.nodes(cancel))?;
        Ok(tasks.iter().any(|task| {
            (stopped.contains_key(&task.service_id) || ending.contains(&task.service_id))
                && is_writing(task, source)
                && !is_down(&nodes, &task.node_id)
        }))
    }

    /// Removes the ports from the service `holder` that the `ServiceSpec` of its successor publishes. The swarm would
    /// refuse that successor.
    pub(super) async fn free_ports(
        &self,
        holder: &Id,
        successor: &Value,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let claims: Claims = raw_spec::read_endpoint(successor).ports.iter().collect();
        let services = self.services();
        let Some(service) = services.existing(holder, cancel).await? else { return Ok(()) };
        let asked = service.spec.endpoint_spec.iter().flat_map(|spec| &spec.ports);
        if asked.into_iter().any(|port| claims.collides(port)) {
            let mut free = |spec: &mut Value| {
                raw_spec::remove_ports(spec, |port| claims.collides(port));
                Ok(())
            };
            services.change(holder, &mut free, cancel).await?;
        }
        let deadline = deadline_after(scaled(PORT_TIMEOUT));
        let polled = poll_for("a free port", cancel, POLL_INTERVAL, deadline, || async {
            let service = services.existing(holder, cancel).await?;
            let mut ports = service.iter().flat_map(|one| &one.endpoint.ports);
            Ok::<_, ServiceError>(break_if(!ports.any(|port| claims.collides(port))))
        });
        // If the port is still in use, the engine's refusal of the successor names it.
        polled.await.map(drop)
    }
}
