//! Saves a group of volumes as they were at one moment, and checks the containers that have paused for it.

use std::{collections::BTreeSet, ops::ControlFlow, time::Duration};

use anyhow::{Result, anyhow, bail};
use serde_json::Value;
use skep_api::Container;
use skep_context::{deadline_after, poll_until};
use tokio::time::{Instant, timeout};

use super::{
    STEP_BEGINS, STEP_ENDS,
    groups::{can_write, is_exempt, name_owner},
    host::{Ended, Host, Process},
    pause::while_paused,
    restic::{FILES_UNREAD, Restic},
};
use crate::storage::{encode_source, is_path};

/// The limit for live copies, and for copies that a writer disturbs.
const MAX_COPIES: usize = 3;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// A container that can write to the group.
#[derive(Debug, PartialEq, Eq)]
struct Writer {
    id: String,
    owner: String,
    status: String,
    started: String,
    is_healthy: bool,
}

impl Writer {
    fn is_running(&self) -> bool {
        self.status == "running"
    }
}

pub(super) struct Group<'a> {
    pub(super) restic: Restic<'a>,
    pub(super) volumes: &'a BTreeSet<String>,
    pub(super) max_pause: Duration,
}

impl Group<'_> {
    /// Returns the snapshot. Adds the containers that were healthy before their pause to `healthy`.
    pub(super) async fn save(&self, healthy: &mut BTreeSet<String>) -> Result<String> {
        // A job or a deployment can start a writer at any time.
        for _ in 0..MAX_COPIES {
            if let Some(copied) = self.copy_at_one_moment(healthy).await? {
                return copied.read_snapshot_id();
            }
        }
        bail!("a writer has started or ended during each of three copies")
    }

    async fn copy_at_one_moment(&self, healthy: &mut BTreeSet<String>) -> Result<Option<Ended>> {
        let host = self.restic.host;
        let mut writers = self.list_writers().await?;
        if writers.iter().any(Writer::is_running) {
            self.copy_live().await?;
            writers = self.list_writers().await?;
        }
        writers.retain(Writer::is_running);
        if writers.is_empty() {
            return self.copy_still("sync_and_copy_volumes").await;
        }
        healthy.extend(writers.iter().filter(|one| one.is_healthy).map(|one| one.id.clone()));
        let owners = Vec::from_iter(BTreeSet::from_iter(writers.iter().map(|one| &*one.owner)));
        let seconds = self.max_pause.as_secs();
        host.say(&format!("pausing {} for up to {seconds} s{STEP_BEGINS}", owners.join(" ")));
        let ids = Vec::from_iter(writers.iter().map(|one| &*one.id));
        let copy = self.copy_still("copy_volumes");
        let copied =
            while_paused(host, &self.restic.target.image, &ids, self.max_pause, copy).await;
        host.say(&format!("{STEP_ENDS}resumed"));
        copied?.unwrap_or(Ok(None))
    }

    /// Copies while the writers run, until a copy is so quick that little has changed during it.
    async fn copy_live(&self) -> Result<()> {
        for _ in 0..MAX_COPIES {
            let begun = Instant::now();
            let ended = self.copy(&["sync_and_copy_volumes", "--tag", "live"]).await?;
            if ended.code != FILES_UNREAD {
                ended.check()?;
            }
            if begun.elapsed() <= self.max_pause / 3 {
                break;
            }
        }
        Ok(())
    }

    /// Returns `None` if a writer has run meanwhile.
    async fn copy_still(&self, function: &str) -> Result<Option<Ended>> {
        let host = self.restic.host;
        let since = host.now();
        let before = self.list_writers().await?;
        if before.iter().any(Writer::is_running) {
            return Ok(None);
        }
        let copied = self.copy(&[function]).await?;
        let after = self.list_writers().await?;
        // A backup to a file pauses the same containers, and may have resumed them for a moment.
        let resumed = host.streams.list_resumed(since).await?;
        let is_still = before == after && before.iter().all(|one| !resumed.contains(&one.id));
        Ok(is_still.then_some(copied))
    }

    async fn copy(&self, words: &[&str]) -> Result<Ended> {
        let (paths, names): (Vec<_>, Vec<_>) = self.volumes.iter().partition(|one| is_path(one));
        let mounts = names.iter().map(|name| format!("{name}:/volumes/{name}:nocopy"));
        let bind = |path: &&String| ((*path).clone(), format!("/volumes/{}", encode_source(path)));
        let binds = Vec::from_iter(paths.iter().map(bind));
        let words = [words, &["--host", &self.restic.host.name]].concat();
        self.restic.run_binding(&words, &Vec::from_iter(mounts), binds).await
    }

    async fn list_writers(&self) -> Result<Vec<Writer>> {
        let host = self.restic.host;
        let mut all: Vec<Container> =
            host.engine.get_json("/containers/json", &[("all", "1")], &host.cancel).await?;
        all.retain(|one| !is_exempt(&one.labels) && can_write(one, self.volumes));
        all.sort_by_key(|one| one.id.clone());
        let mut writers = Vec::new();
        for container in all {
            let Some(details) = inspect_container(host, &container.id).await? else { continue };
            let state = &details["State"];
            let status = state["Status"].as_str().unwrap_or_default();
            writers.push(Writer {
                owner: name_owner(&container).into(),
                id: container.id,
                status: status.into(),
                started: state["StartedAt"].to_string(),
                is_healthy: status == "running" && state["Health"]["Status"] == "healthy",
            });
        }
        Ok(writers)
    }
}

async fn inspect_container(host: &Host, id: &str) -> Result<Option<Value>> {
    Ok(host.find(&format!("/containers/{id}/json")).await?)
}

/// The engine reports a container as unhealthy from its pause until its next check, which can be minutes away. So this
/// first runs the check itself.
pub(super) async fn await_health(host: &Host, id: &str) -> Result<()> {
    let Some(container) = inspect_container(host, id).await? else { return Ok(()) };
    let check = async {
        let command = read_check(&container);
        let Process { output, exit, input: _input } =
            host.streams.start_command(id, command, Vec::new()).await?;
        Ended::collect(output, exit).await?.check()
    };
    if matches!(timeout(CHECK_TIMEOUT, check).await, Ok(Ok(_))) {
        return Ok(());
    }
    let polled =
        poll_until(&host.cancel, POLL_INTERVAL, deadline_after(HEALTH_TIMEOUT), || async {
            inspect_container(host, id)
                .await?
                .as_ref()
                .map_or(Ok(ControlFlow::Break(())), judge_health)
        });
    polled.await?.met().map_err(|problem| anyhow!(problem))
}

/// Returns the command of a container's health check.
fn read_check(container: &Value) -> Vec<String> {
    let test = container["Config"]["Healthcheck"]["Test"].as_array().into_iter().flatten();
    let mut words = test.filter_map(Value::as_str);
    let shell = if words.next() == Some("CMD-SHELL") { &["sh", "-c"][..] } else { &[] };
    shell.iter().copied().chain(words).map(String::from).collect()
}

fn judge_health(container: &Value) -> Result<ControlFlow<(), String>> {
    let name = container["Name"].as_str().unwrap_or_default().trim_start_matches('/');
    let health = &container["State"]["Health"];
    match container["State"]["Status"].as_str().unwrap_or_default() {
        "running" if health["Status"] == "healthy" => Ok(ControlFlow::Break(())),
        "running" | "paused" => {
            Ok(ControlFlow::Continue(format!("{name} has not passed its health check")))
        }
        // A deployment has replaced it.
        _ if health["FailingStreak"] == 0 => Ok(ControlFlow::Break(())),
        _ => bail!("{name} has failed its health check"),
    }
}
