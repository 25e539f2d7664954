//! Runs one command with the image, networks, secrets and volumes of a service.

use std::time::Duration;

use serde_json::{Value, json};
use skep_context::{Context, pause, scaled};
use skep_model::Events;
use tokio_util::sync::CancellationToken;

use crate::{
    ServiceError, Services,
    api::{Id, Service, Task, TaskState},
    converge::{Convergence, Shortfall, may_pass},
    logs::{LogItem, LogQuery, Stream},
    pins::list_local_volumes,
    readiness::NODE_DIRECTORY,
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The label of a temporary service, with the name of its original.
const RUN_LABEL: &str = "skep.run-of";

impl Services {
    /// Runs `command`, or the service's own, as the only task of a temporary service, and passes on its output. Returns
    /// its exit code, or why it has not started within the context's time limit. The temporary service is removed in any case.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn run_once(
        &self,
        service: &Service,
        command: &[String],
        context: Context<'_>,
        output: impl FnMut(Stream, &[u8]),
    ) -> Result<Result<i64, Box<Shortfall>>, ServiceError> {
        let mut spec =
            derive_spec(&self.inspect(&service.id, context.cancel).await?["Spec"], command);
        if !list_local_volumes(&service.spec).is_empty()
            && let Some(running) = self.running(service.id.as_str(), context.cancel).await?
        {
            spec["TaskTemplate"]["Placement"] =
                json!({"Constraints": [format!("node.id=={}", running.node)]});
        }
        // Neither request is canceled, so that nothing is left.
        let lasting = CancellationToken::new();
        let id = self.create_from(&spec, &lasting).await?.id;
        let ended = Box::pin(self.follow_to_end(&id, context, output)).await;
        self.remove(&id, &lasting).await?;
        Ok(ended?
            .map_err(|short| Box::new(Shortfall { service: service.spec.name.clone(), ..*short })))
    }

    async fn follow_to_end(
        &self,
        id: &Id,
        context: Context<'_>,
        mut output: impl FnMut(Stream, &[u8]),
    ) -> Result<Result<i64, Box<Shortfall>>, ServiceError> {
        let (cancel, silent) = (context.cancel, Events::none());
        let has_run =
            |task: &Task| task.status.state == TaskState::Running || find_exit_code(task).is_some();
        tokio::select! {
            biased;
            task = self.await_task(id, has_run, cancel) => drop(task?),
            watched = self.converge(id, Context { events: &silent, ..context }) => {
                if let Convergence::NotConverged(short) = watched? {
                    return Ok(Err(short));
                }
            }
        }
        let (source, query) = (self.log_source(id.as_str(), cancel).await?, LogQuery::default());
        // A followed log never ends, so it is read again after the task, without the bytes that were passed on.
        let mut passed = [0, 0];
        let mut pass_on = |read: &mut [usize; 2], item| match item {
            LogItem::Entry(entry) => {
                let stream = usize::from(entry.stream != Stream::Stdout);
                let known = (passed[stream] - read[stream]).min(entry.text.len());
                output(entry.stream, &entry.text[known..]);
                read[stream] += entry.text.len();
                passed[stream] = passed[stream].max(read[stream]);
            }
            LogItem::Missing(missing) => {
                context.events.warn(&missing.node, "the output is incomplete");
            }
            _ => {}
        };
        let (mut followed, mut reread) = ([0, 0], [0, 0]);
        let follow = self.follow_log(&source, &query, (true, false, false), cancel, |item| {
            pass_on(&mut followed, item);
        });
        let is_over =
            |task: &Task| task.status.state.is_over() || task.desired_state > TaskState::Running;
        let task = tokio::select! {
            task = self.await_task(id, is_over, cancel) => task?,
            Err(error) = follow => return Err(error),
        };
        self.merge_log(&source, &query, cancel, |item| pass_on(&mut reread, item)).await?;
        let code = find_exit_code(&task)
            .ok_or(ServiceError::Stopped { node: task.node_id.to_string() })?;
        Ok(Ok(code))
    }

    async fn await_task(
        &self,
        service: &Id,
        is_met: impl Fn(&Task) -> bool,
        cancel: &CancellationToken,
    ) -> Result<Task, ServiceError> {
        loop {
            match self
                .tasks(&[("service", service.as_str())], cancel)
                .await
                .map(|tasks| tasks.into_iter().find(&is_met))
            {
                Ok(Some(task)) => return Ok(task),
                Err(error) if !may_pass(&error) => return Err(error),
                _ => pause(cancel, scaled(POLL_INTERVAL)).await,
            }
        }
    }
}

/// Returns the exit code of a task whose command has run and ended.
fn find_exit_code(task: &Task) -> Option<i64> {
    let has_ended =
        task.status.state == TaskState::Complete || task.status.err.contains("non-zero exit");
    Some(task.status.container_status.as_ref().filter(|_| has_ended)?.exit_code)
}

/// Returns a service that gets none of the original's requests, and is not part of its stack. The swarm names it.
fn derive_spec(original: &Value, command: &[String]) -> Value {
    let mut task = original["TaskTemplate"].clone();
    task["RestartPolicy"] = json!({"Condition": "none"});
    task["LogDriver"] = json!({"Name": "local", "Options": {"max-size": "1g"}});
    for network in task["Networks"].as_array_mut().into_iter().flatten() {
        network["Aliases"] = Value::Null;
    }
    let container = &mut task["ContainerSpec"];
    container["Healthcheck"] = json!({"Test": ["NONE"]});
    if let Some(mounts) = container.get_mut("Mounts").and_then(Value::as_array_mut) {
        mounts.retain(|mount| mount["Source"] != NODE_DIRECTORY);
    }
    for key in ["Labels", "TTY", "OpenStdin"] {
        container[key] = Value::Null;
    }
    if !command.is_empty() {
        container["Args"] = command.into();
    }
    json!({"Labels": {RUN_LABEL: original["Name"]}, "TaskTemplate": task, "EndpointSpec": {"Mode": "dnsrr"}})
}
