//! Runs one command with the image, networks, secrets and volumes of a service.

use std::time::Duration;

use serde_json::{Value, json};
use skep_context::{Context, pause, scaled};
use skep_engine::Engine;
use skep_model::Events;
use tokio_util::sync::CancellationToken;

use crate::{
    ServiceError, Services,
    api::{Id, Service, Task, TaskState, raw_spec},
    converge::{Convergence, Shortfall, may_pass},
    job_labels::RUN_LABEL,
    logs::{LogItem, LogQuery, Stream},
    pins::list_sources,
    readiness::NODE_DIRECTORY,
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The label of a temporary service with [`OneOff::id`].
pub const ID_LABEL: &str = "skep.run-id";

/// How a temporary task differs from the tasks of its service.
#[derive(Clone, Default)]
pub struct OneOff {
    /// The command. If it is empty, the task runs the service's own.
    pub command: Vec<String>,
    /// Variables as `NAME=VALUE`, or `NAME` to remove one.
    pub variables: Vec<String>,
    /// A text by which the caller can find the temporary service without having seen its creation.
    pub id: String,
    /// Whether the task only waits, so that the caller can execute the command in it. A client that attached to a task
    /// would miss its first output, and could not end its input.
    pub idles: bool,
}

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
        let one_off = OneOff { command: command.into(), ..OneOff::default() };
        let id = self.create_one_off(service, &one_off, context.cancel).await?;
        let work = async {
            match self.await_start(&id, context).await? {
                Ok(_) => self.follow_to_end(&id, context, output).await.map(Ok),
                Err(short) => {
                    Ok(Err(Box::new(Shortfall { service: service.spec.name.clone(), ..*short })))
                }
            }
        };
        let ended = Box::pin(work).await;
        self.remove(&id, &CancellationToken::new()).await?;
        ended
    }

    /// Creates a temporary service, which the caller must remove.
    #[doc(hidden)]
    pub async fn create_one_off(
        &self,
        service: &Service,
        one_off: &OneOff,
        cancel: &CancellationToken,
    ) -> Result<Id, ServiceError> {
        let mut spec = derive_spec(&self.inspect(&service.id, cancel).await?["Spec"], one_off);
        if !list_sources(&service.spec).is_empty()
            && let Some(running) = self.running(service.id.as_str(), cancel).await?
        {
            spec["TaskTemplate"]["Placement"] =
                json!({"Constraints": [format!("node.id=={}", running.node)]});
        }
        // The request is not canceled, so that the caller learns of the service.
        Ok(self.create_from(&spec, &CancellationToken::new()).await?.id)
    }

    /// Returns the task of a temporary service once it has started, or why it has not within the context's time limit.
    #[doc(hidden)]
    pub async fn await_start(
        &self,
        id: &Id,
        context: Context<'_>,
    ) -> Result<Result<Task, Box<Shortfall>>, ServiceError> {
        let silent = Events::none();
        let has_run =
            |task: &Task| task.status.state == TaskState::Running || find_exit_code(task).is_some();
        tokio::select! {
            biased;
            task = self.await_task(id, has_run, context.cancel) => task.map(Ok),
            watched = self.converge(id, Context { events: &silent, ..context }) => match watched? {
                Convergence::NotConverged(short) => Ok(Err(short)),
                Convergence::Converged => self.await_task(id, |_| true, context.cancel).await.map(Ok),
            }
        }
    }

    /// Returns the entrypoint and the arguments that an idle `task` would have run. `node` is the engine with its image.
    #[doc(hidden)]
    pub async fn resolve_command(
        &self,
        service: &Service,
        one_off: &OneOff,
        task: &Task,
        node: &Engine,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ServiceError> {
        let read = async |path: String| {
            node.get_json::<Value>(&path, &[], cancel)
                .await
                .map_err(ServiceError::of("read the task's image"))
        };
        let container = task.status.container_status.clone().unwrap_or_default().container_id;
        let container = read(format!("/containers/{container}/json")).await?;
        let image =
            read(format!("/images/{}/json", container["Image"].as_str().unwrap_or_default()))
                .await?;
        let spec = self.fetch_raw(&service.id, cancel).await?.spec;
        Ok(join_command(&spec["TaskTemplate"]["ContainerSpec"], &image["Config"], &one_off.command))
    }

    /// Passes on the output of a temporary service that has started, and returns its exit code.
    #[doc(hidden)]
    pub async fn follow_to_end(
        &self,
        id: &Id,
        context: Context<'_>,
        mut output: impl FnMut(Stream, &[u8]),
    ) -> Result<i64, ServiceError> {
        let cancel = context.cancel;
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
        find_exit_code(&task).ok_or(ServiceError::Stopped { node: task.node_id.to_string() })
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

/// As in the engine, an entrypoint of the service also replaces the image's command, and `[""]` means none.
fn join_command(container: &Value, image: &Value, given: &[String]) -> Vec<String> {
    let read =
        |words: &Value| serde_json::from_value::<Vec<String>>(words.clone()).unwrap_or_default();
    let mut entrypoint = read(&container["Command"]);
    let mut args = if given.is_empty() { read(&container["Args"]) } else { given.into() };
    if entrypoint.is_empty() {
        entrypoint = read(&image["Entrypoint"]);
        if args.is_empty() {
            args = read(&image["Cmd"]);
        }
    }
    if entrypoint == [""] { args } else { [entrypoint, args].concat() }
}

/// Returns a service that gets none of the original's requests, and is not part of its stack. The swarm names it.
fn derive_spec(original: &Value, one_off: &OneOff) -> Value {
    let mut original = original.clone();
    raw_spec::remove_mounts(&mut original, |mount| mount.source == NODE_DIRECTORY);
    let mut task = original["TaskTemplate"].take();
    task["RestartPolicy"] = json!({"Condition": "none"});
    task["LogDriver"] = json!({"Name": "local", "Options": {"max-size": "1g"}});
    for network in task["Networks"].as_array_mut().into_iter().flatten() {
        network["Aliases"] = Value::Null;
    }
    let container = &mut task["ContainerSpec"];
    container["Healthcheck"] = json!({"Test": ["NONE"]});
    for key in ["Labels", "TTY", "OpenStdin"] {
        container[key] = Value::Null;
    }
    if one_off.idles {
        container["Command"] = json!(["sh", "-c", "read -r _"]);
        container["Args"] = Value::Null;
        container["OpenStdin"] = true.into();
        container["StopSignal"] = "SIGKILL".into();
    } else if !one_off.command.is_empty() {
        container["Args"] = one_off.command.clone().into();
    }
    for variable in &one_off.variables {
        let mut all: Vec<String> =
            serde_json::from_value(container["Env"].take()).unwrap_or_default();
        all.retain(|other| other.split('=').next() != variable.split('=').next());
        all.push(variable.clone());
        container["Env"] = all.into();
    }
    let labels = json!({RUN_LABEL: original["Name"], ID_LABEL: one_off.id});
    json!({"Labels": labels, "TaskTemplate": task, "EndpointSpec": {"Mode": "dnsrr"}})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_has_its_own_variables_and_neither_a_schedule_nor_backup_labels() {
        let container = json!({"Env": ["A=1", "AB=2"], "Labels": {"skep.backup.dump": "pg_dump"}});
        let mut original = json!({"Name": "db", "TaskTemplate": {"ContainerSpec": container}});
        crate::schedule::Schedule::parse("@daily", None).unwrap().write_to(&mut original);
        let spec = derive_spec(
            &original,
            &OneOff { variables: vec!["A=3=4".into()], ..OneOff::default() },
        );
        assert_eq!(spec["TaskTemplate"]["ContainerSpec"]["Env"], json!(["AB=2", "A=3=4"]));
        for inherited in ["skep.schedule", "skep.backup", "Replicas"] {
            assert!(!spec.to_string().contains(inherited), "{spec}");
        }
    }

    #[test]
    fn a_command_follows_the_entrypoint() {
        let image = json!({"Entrypoint": ["init"], "Cmd": ["serve"]});
        for (container, given, expected) in [
            (json!({}), None, "init serve"),
            (json!({"Args": ["work"]}), None, "init work"),
            (json!({"Args": ["work"]}), Some("sh"), "init sh"),
            (json!({"Command": ["own"]}), None, "own"),
            (json!({"Command": [""]}), Some("sh"), "sh"),
        ] {
            let given = Vec::from_iter(given.map(String::from));
            assert_eq!(join_command(&container, &image, &given).join(" "), expected);
        }
    }
}
