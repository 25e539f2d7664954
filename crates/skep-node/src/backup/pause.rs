//! Pauses containers through a watchdog. It runs in a container of its own, and so outlives a backup that is killed.

use std::{ops::ControlFlow, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use futures_util::{StreamExt as _, future::join_all};
use serde_json::Value;
use skep_context::{deadline_after, poll_until};
use skep_engine::Engine;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use super::host::{Chunk, Ended, Host, Launch, Process, skip_missing};
use crate::{ENGINE_SOCKET, TASK_PROGRAM};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RESUME_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// The watchdog: pauses `containers` and prints a line. Resumes them when a byte arrives, the input ends, the time is
/// over, or `stop` completes.
///
/// # Errors
/// Unless the byte has arrived in time.
pub async fn watch(
    engine: &Engine,
    containers: &[&str],
    limit: Duration,
    mut input: impl AsyncRead + Unpin,
    mut output: impl AsyncWrite + Unpin,
    stop: impl Future<Output = ()>,
) -> Result<()> {
    let cancel = &CancellationToken::new();
    // A request that is abandoned could still arrive after the resumption, so each is awaited.
    let patient = &engine.with_deadline(RESUME_TIMEOUT);
    let pause =
        async |id| patient.post_json(&format!("/containers/{id}/pause"), &[], &(), cancel).await;
    let paused = join_all(containers.iter().map(pause)).await;
    let hold = async {
        paused.into_iter().collect::<Result<Vec<_>, _>>()?;
        output.write_all(b"paused\n").await?;
        output.flush().await?;
        tokio::select! {
            byte = timeout(limit, input.read_u8()) => byte.context("the time is over")?.context("the backup has ended")?,
            () = stop => bail!("the watchdog was stopped"),
        };
        Ok(())
    };
    let held = hold.await;
    resume_containers(engine, containers).await.and(held)
}

/// Only the state of a container tells whether it has resumed: the engine also refuses a request that is not needed.
async fn resume_containers(engine: &Engine, containers: &[&str]) -> Result<()> {
    let cancel = &CancellationToken::new();
    let deadline = deadline_after(RESUME_TIMEOUT);
    let each = containers.iter().map(|id| async move {
        let polled = poll_until(cancel, POLL_INTERVAL, deadline, || async {
            let Err(refusal) =
                engine.post_json(&format!("/containers/{id}/unpause"), &[], &(), cancel).await
            else {
                return anyhow::Ok(ControlFlow::Break(()));
            };
            let found =
                engine.get_json::<Value>(&format!("/containers/{id}/json"), &[], cancel).await;
            Ok(match skip_missing(found) {
                Ok(found) if found.as_ref().is_none_or(|one| one["State"]["Paused"] != true) => {
                    ControlFlow::Break(())
                }
                _ => ControlFlow::Continue(refusal),
            })
        });
        polled.await?.met().with_context(|| format!("container {id:.12} is still paused"))
    });
    join_all(each).await.into_iter().collect()
}

/// Runs `work` while `containers` are paused. Returns `None` if they were not paused all the time, for example because
/// one has just ended.
pub(super) async fn while_paused<T>(
    host: &Host,
    image: &str,
    containers: &[&str],
    limit: Duration,
    work: impl Future<Output = T>,
) -> Result<Option<T>> {
    let seconds = limit.as_secs().to_string();
    let command = [&[TASK_PROGRAM, "pause", &seconds], containers].concat();
    let launch = Launch {
        image: image.into(),
        command: command.into_iter().map(String::from).collect(),
        volumes: vec![format!("{ENGINE_SOCKET}:{ENGINE_SOCKET}")],
        label: "skep.backup.watchdog",
        ..Launch::default()
    };
    let Process { mut input, mut output, exit } =
        host.streams.start_container(launch).await.context("cannot start the watchdog")?;
    let begun = Instant::now();
    let is_paused = matches!(output.next().await, Some(Ok(Chunk::Output(_))));
    let work = async {
        let result = if is_paused { Some(work.await) } else { None };
        // The watchdog's exit code says whether the byte has arrived.
        let _ = input.write_all(b"\n").await;
        let _ = input.shutdown().await;
        result
    };
    // The watchdog itself may be killed, and the work may last much longer than that.
    let guard = async {
        if Ended::collect(output, exit).await.is_ok_and(|ended| ended.code == 0) {
            return Ok(true);
        }
        let is_late = begun.elapsed() >= limit;
        resume_containers(&host.engine, containers).await?;
        ensure!(
            !is_late,
            "the pause has reached its limit of {seconds} s: raise `max-pause`, or let a dump replace the volume"
        );
        Ok(false)
    };
    let (result, has_held) = tokio::join!(work, guard);
    let has_held = has_held?;
    Ok(result.filter(|_| has_held))
}
