//! The streams of a real engine, through bollard.

use std::{ops::ControlFlow, time::Duration};

use anyhow::{Context as _, Result, bail};
use bollard::{
    ClientVersion,
    container::LogOutput,
    exec::StartExecResults,
    models::{ContainerCreateBody, ExecConfig, HostConfig, HostConfigLogConfig, Mount, MountType},
    query_parameters::{AttachContainerOptions, EventsOptions, LogsOptions},
};
use futures_util::{
    FutureExt as _, Stream, StreamExt as _, TryStreamExt as _, future::LocalBoxFuture, stream,
};
use jiff::Timestamp;
use serde_json::Value;
use skep_api::NAMESPACE_LABEL;
use skep_context::{deadline_after, poll_until};
use skep_engine::{Engine, EngineStream, engine::REQUEST_DEADLINE};
use tokio_util::sync::CancellationToken;

use super::{Chunk, Chunks, Ended, Launch, Process, Streams};
use crate::{NODE_DIRECTORY, TASK_DIRECTORY, backup::BACKUP_STACK};

/// The limit for the head of a response. Its body can stream without a limit.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// An engine writes the whole archive of an image to its disk before it responds.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(60 * 60);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// bollard's models drop unknown fields and refuse unknown values, so objects are only read through [`Engine`].
#[derive(Debug)]
pub struct Docker {
    client: bollard::Docker,
    engine: Engine,
    cancel: CancellationToken,
}

impl Docker {
    /// # Errors
    /// If bollard refuses its settings.
    pub fn new(engine: &Engine) -> Result<Self> {
        let version = engine.api_version();
        let version = ClientVersion {
            major_version: version.major.into(),
            minor_version: version.minor.into(),
        };
        let own = engine.clone();
        let transport = move |request| {
            let engine = own.clone();
            async move { Ok(engine.pass_on(request).await?) }
        };
        let client = bollard::Docker::connect_with_custom_transport(
            transport,
            Some("http://engine"),
            RESPONSE_TIMEOUT.as_secs(),
            &version,
        )?;
        Ok(Self { client, engine: engine.clone(), cancel: CancellationToken::new() })
    }

    async fn attach_and_start(&self, id: &str) -> Result<Process> {
        let all = AttachContainerOptions {
            stream: true,
            stdin: true,
            stdout: true,
            stderr: true,
            ..Default::default()
        };
        let attached = self.client.attach_container(id, Some(all)).await?;
        // The engine confirms the wait with the head of its response, so the container cannot be gone before it.
        let path = format!("/containers/{id}/wait");
        let wait =
            self.engine.post_stream(&path, &[("condition", "removed")], &self.cancel).await?;
        self.client.start_container(id, None).await?;
        let exit = async move {
            let response = Ended::collect(read_stream(wait), async { Ok(0) }).await?.output;
            let response: Value = serde_json::from_slice(&response)?;
            response["StatusCode"].as_i64().context("the engine has sent no exit code")
        };
        Ok(Process {
            input: attached.input,
            output: convert_output(attached.output),
            exit: exit.boxed_local(),
        })
    }

    /// Starts a command that reads its standard input. Other commands find theirs empty.
    pub(crate) async fn start_with_input(
        &self,
        container: &str,
        command: Vec<String>,
    ) -> Result<Process> {
        let config =
            ExecConfig { cmd: Some(command), attach_stdin: Some(true), ..Default::default() };
        self.start_exec(container, config).await
    }

    async fn start_exec(&self, container: &str, config: ExecConfig) -> Result<Process> {
        let config = ExecConfig { attach_stdout: Some(true), attach_stderr: Some(true), ..config };
        let id = self.client.create_exec(container, config).await?.id;
        let StartExecResults::Attached { output, input } =
            self.client.start_exec(&id, None).await?
        else {
            bail!("the engine has detached the command");
        };
        let exit = await_command(self.engine.clone(), id).boxed_local();
        Ok(Process { input, output: convert_output(output), exit })
    }
}

impl Streams for Docker {
    fn start_container(&self, launch: Launch) -> LocalBoxFuture<'_, Result<Process>> {
        Box::pin(async move {
            let uuid = skep_read::text("/proc/sys/kernel/random/uuid", 64)?;
            let body = describe_container(launch, uuid.trim());
            let id = self.client.create_container(None, body).await?.id;
            let started = self.attach_and_start(&id).await;
            if started.is_err() {
                // The first error is the cause, and the engine may have removed the container already.
                let path = format!("/containers/{id}");
                let _ = self.engine.delete(&path, &[("force", "1")], &self.cancel).await;
            }
            started
        })
    }

    fn start_command<'a>(
        &'a self,
        container: &'a str,
        command: Vec<String>,
        variables: Vec<String>,
    ) -> LocalBoxFuture<'a, Result<Process>> {
        let config = ExecConfig { cmd: Some(command), env: Some(variables), ..Default::default() };
        Box::pin(self.start_exec(container, config))
    }

    fn export_image<'a>(&'a self, id: &'a str) -> LocalBoxFuture<'a, Result<Chunks>> {
        Box::pin(async move {
            let engine = self.engine.with_deadline(EXPORT_TIMEOUT);
            Ok(read_stream(engine.save_image(id, &self.cancel).await?))
        })
    }

    fn follow_log(&self, service: &str) -> Chunks {
        let all = LogsOptions { follow: true, stdout: true, stderr: true, ..Default::default() };
        convert_output(self.client.service_logs(service, Some(all)))
    }

    fn list_resumed(&self, since: Timestamp) -> LocalBoxFuture<'_, Result<Vec<String>>> {
        Box::pin(async move {
            let now: Value = self.engine.get_json("/info", &[], &self.cancel).await?;
            let now: Timestamp = now["SystemTime"].as_str().unwrap_or_default().parse()?;
            let format =
                |time: Timestamp| format!("{}.{:09}", time.as_second(), time.subsec_nanosecond());
            let options = EventsOptions {
                since: Some(format(since)),
                until: Some(format(now)),
                filters: Some([("event".into(), vec!["unpause".into()])].into()),
            };
            let events: Vec<_> = self.client.events(Some(options)).try_collect().await?;
            Ok(events.into_iter().filter_map(|event| event.actor?.id).collect())
        })
    }
}

fn describe_container(launch: Launch, uuid: &str) -> ContainerCreateBody {
    let bind = |(source, target): (String, String)| Mount {
        typ: Some(MountType::BIND),
        source: Some(source),
        target: Some(target),
        ..Default::default()
    };
    let program = format!("{NODE_DIRECTORY}:{TASK_DIRECTORY}:ro");
    let host_config = HostConfig {
        auto_remove: Some(true),
        init: Some(true),
        binds: Some([program].into_iter().chain(launch.volumes).collect()),
        mounts: Some(launch.binds.into_iter().map(bind).collect()),
        // The host's network has IPv6 and the host's names.
        network_mode: Some(if launch.has_network { "host" } else { "none" }.into()),
        // A log would keep a copy of the output.
        log_config: Some(HostConfigLogConfig { typ: Some("none".into()), config: None }),
        // SELinux denies a confined container the engine's socket, and the files of other containers.
        security_opt: Some(vec!["label=disable".into()]),
        ..Default::default()
    };
    let labels =
        [(launch.label.into(), String::new()), (NAMESPACE_LABEL.into(), BACKUP_STACK.into())];
    ContainerCreateBody {
        image: Some(launch.image),
        entrypoint: Some(launch.command),
        hostname: launch.hostname.map(|name| match name.ends_with('-') {
            true => format!("{name}{uuid:.8}"),
            false => name,
        }),
        user: Some("0".into()),
        env: Some(vec!["TINI_KILL_PROCESS_GROUP=1".into()]),
        labels: Some(labels.into()),
        attach_stdin: Some(true),
        open_stdin: Some(true),
        stdin_once: Some(true),
        host_config: Some(host_config),
        ..Default::default()
    }
}

/// The engine records the exit code of a command a moment after the end of its output.
async fn await_command(engine: Engine, id: String) -> Result<i64> {
    let cancel = &CancellationToken::new();
    let path = format!("/exec/{id}/json");
    let polled = poll_until(cancel, POLL_INTERVAL, deadline_after(REQUEST_DEADLINE), || async {
        let command: Value = engine.get_json(&path, &[], cancel).await?;
        let code = command["ExitCode"].as_i64().filter(|_| command["Running"] == false);
        anyhow::Ok(code.map_or(ControlFlow::Continue(()), ControlFlow::Break))
    });
    polled.await?.met().ok().context("its output has ended, but the command still runs")
}

fn convert_output(
    output: impl Stream<Item = Result<LogOutput, bollard::errors::Error>> + 'static,
) -> Chunks {
    let convert = |item| match item? {
        LogOutput::StdOut { message } => Ok(Chunk::Output(message)),
        LogOutput::StdErr { message } => Ok(Chunk::Errors(message)),
        // bollard passes on the rest of a frame that has broken off.
        _ => bail!("the engine's stream has broken off"),
    };
    output.map(convert).boxed_local()
}

fn read_stream(body: EngineStream) -> Chunks {
    let read = async |mut body: EngineStream| {
        Ok(body.next().await?.map(|bytes| (Chunk::Output(bytes), body)))
    };
    stream::try_unfold(body, read).boxed_local()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_not_confined_by_selinux_and_cannot_change_the_program() {
        let sent = &serde_json::to_value(describe_container(Launch::default(), "1")).unwrap()["HostConfig"];
        assert_eq!(sent["SecurityOpt"][0], "label=disable");
        assert_eq!(sent["Binds"][0], "/var/lib/skep-node:/skep:ro");
    }
}
