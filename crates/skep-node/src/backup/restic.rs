//! Runs restic in a container of its own, which can mount any volume of the node.

use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail};
use futures_util::{StreamExt as _, stream};
use secrecy::ExposeSecret as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;

use super::{
    CACHE_VOLUME, RESTIC_SCRIPT,
    catalog::Snapshot,
    host::{Chunk, Chunks, Ended, Host, Launch, Process},
};

/// The label of restic's containers.
pub(super) const RESTIC_LABEL: &str = "skep.backup.restic";

/// restic's exit codes.
pub(super) const FILES_UNREAD: i64 = 3;
const NO_REPOSITORY: i64 = 10;
pub(super) const LOCKED: i64 = 11;

/// The limits for the quoted messages of a program.
const MAX_LINES: usize = 3;
const MAX_CHARACTERS: usize = 400;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Target {
    /// The repository in restic's syntax.
    pub(super) location: String,
    /// The image of the job, which has restic.
    pub(super) image: String,
    /// The generation of the swarm, which the locks of its restic name.
    pub(super) generation: i64,
}

#[derive(Clone, Copy)]
pub(super) struct Restic<'a> {
    pub(super) host: &'a Host,
    pub(super) target: &'a Target,
}

/// Returns the start of the host names of restic's containers on a node.
pub(super) fn format_host_prefix(node: &str, generation: i64) -> String {
    format!("skep-{node}-{generation}-")
}

impl Restic<'_> {
    /// Describes a container that runs a function of `restic.sh`, or a program of the image.
    fn describe_launch(
        self,
        words: &[&str],
        volumes: &[String],
        mut binds: Vec<(String, String)>,
    ) -> Result<Launch> {
        let Target { location, image, generation } = self.target;
        if let Some((path, _)) =
            binds.iter().find(|(path, _)| Path::new(location).starts_with(path))
        {
            bail!("{path} contains the backups: move the target, or exclude that directory");
        }
        binds.extend(location.starts_with('/').then(|| (location.clone(), "/repository".into())));
        let command = ["sh", "-c", RESTIC_SCRIPT, "restic"].iter().chain(words);
        let node = self.host.info["Swarm"]["NodeID"].as_str().unwrap_or_default();
        Ok(Launch {
            image: image.clone(),
            command: command.map(ToString::to_string).collect(),
            volumes: [&[format!("{CACHE_VOLUME}:/cache")], volumes].concat(),
            binds,
            label: RESTIC_LABEL,
            hostname: Some(format_host_prefix(node, *generation)),
            has_network: true,
        })
    }

    /// Runs a container. Also returns the errors in the `input`, unless the program has failed before the end of its input.
    async fn pipe(self, launch: Launch, mut input: Chunks) -> Result<(Ended, Option<Ended>)> {
        let Process { input: mut pipe, output, exit } =
            self.host.streams.start_container(launch).await.context("cannot start restic")?;
        let write = async {
            let mut source = Ended::default();
            let copied = async {
                pipe.write_all(self.host.login.expose_secret().as_bytes()).await?;
                while let Some(chunk) = input.next().await {
                    match chunk? {
                        Chunk::Output(bytes) => pipe.write_all(&bytes).await?,
                        Chunk::Errors(bytes) => source.add_errors(&bytes),
                    }
                }
                anyhow::Ok(())
            };
            let copied = copied.await;
            // restic must see the end of its input in any case. If it has ended already, its exit code says why.
            let _ = pipe.shutdown().await;
            copied.map(|()| source)
        };
        let mut write = std::pin::pin!(write);
        let mut end = std::pin::pin!(Ended::collect(output, exit));
        // restic's own failure is the cause of a broken pipe, and the source may still be silent then.
        let (source, ended) = tokio::select! {
            biased;
            source = &mut write => (source, end.await?),
            ended = &mut end => (Err(anyhow!("restic has not read all of its input")), ended?),
        };
        match source {
            Err(error) if ended.code == 0 => Err(error),
            source => Ok((ended, source.ok())),
        }
    }

    pub(super) async fn run(self, words: &[&str], volumes: &[String]) -> Result<Ended> {
        self.run_binding(words, volumes, Vec::new()).await
    }

    /// As [`run`](Self::run), with the [`binds`](Launch::binds) of a launch.
    pub(super) async fn run_binding(
        self,
        words: &[&str],
        volumes: &[String],
        binds: Vec<(String, String)>,
    ) -> Result<Ended> {
        let launch = self.describe_launch(words, volumes, binds)?;
        Ok(self.pipe(launch, stream::empty().boxed_local()).await?.0)
    }

    /// As [`run`](Self::run), in a container with this host name.
    pub(super) async fn run_as(self, hostname: &str, words: &[&str]) -> Result<Ended> {
        let launch = self.describe_launch(words, &[], Vec::new())?;
        let launch = Launch { hostname: Some(hostname.into()), ..launch };
        Ok(self.pipe(launch, stream::empty().boxed_local()).await?.0)
    }

    /// Returns skep's snapshots, the oldest first; `None` if the target has no repository.
    pub(super) async fn find_snapshots(self) -> Result<Option<Vec<Snapshot>>> {
        let ended = self.run(&["list_snapshots"], &[]).await?;
        if ended.code == NO_REPOSITORY {
            return Ok(None);
        }
        serde_json::from_slice(&ended.check()?.output)
            .map(Some)
            .context("cannot read restic's list")
    }

    pub(super) async fn list_snapshots(self) -> Result<Vec<Snapshot>> {
        self.find_snapshots()
            .await?
            .with_context(|| format!("{} has no repository", self.target.location))
    }

    /// Returns the start of a command that saves a snapshot.
    pub(super) fn format_backup<'w>(&'w self, tags: &'w str) -> [&'w str; 7] {
        ["restic", "backup", "--json", "--tag", tags, "--host", &self.host.name]
    }

    /// Saves `input` as a file. restic refuses an empty input. The result is that of [`pipe`](Self::pipe).
    pub(super) async fn save_input(
        self,
        name: &str,
        tags: &str,
        input: Chunks,
    ) -> Result<(Ended, Option<Ended>)> {
        let words =
            [&self.format_backup(tags)[..], &["--stdin", "--stdin-filename", name]].concat();
        self.pipe(self.describe_launch(&words, &[], Vec::new())?, input).await
    }
}

impl Ended {
    /// Fails with the program's last messages, unless it has succeeded.
    pub(super) fn check(self) -> Result<Self> {
        match self.summarize_errors() {
            _ if self.code == 0 => Ok(self),
            text if text.is_empty() => bail!("exit code {}", self.code),
            text => bail!(text),
        }
    }

    /// Returns the last lines of standard error as one line. With `--json`, restic also writes its errors as JSON.
    pub(super) fn summarize_errors(&self) -> String {
        let unwrap = |line: &str| {
            let parsed: Value = serde_json::from_str(line).unwrap_or_default();
            let message = parsed["message"].as_str().or(parsed["error"]["message"].as_str());
            let text = message.unwrap_or(line).trim().chars().take(MAX_CHARACTERS);
            String::from_iter(text.map(|one| if one.is_control() { ' ' } else { one }))
        };
        let text = String::from_utf8_lossy(&self.errors);
        let lines = Vec::from_iter(text.lines().map(unwrap).filter(|line| !line.is_empty()));
        lines[lines.len().saturating_sub(MAX_LINES)..].join(" ")
    }

    /// Returns the snapshot in the summary of `restic backup --json`.
    pub(super) fn read_snapshot_id(self) -> Result<String> {
        let output = self.check()?.output;
        let lines = output.split(|byte| *byte == b'\n').flat_map(serde_json::from_slice::<Value>);
        let mut ids = lines.filter_map(|line| Some(line["snapshot_id"].as_str()?.to_owned()));
        ids.next_back().context("restic has saved no snapshot")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_has_the_last_messages_in_one_line() {
        let errors =
            b"a\nb \xff\n\n{\"message_type\":\"exit_error\",\"message\":\"Fatal:\\nwrong\"}\nc\r\n";
        let fail =
            |errors: &[u8]| Ended { code: 1, output: Vec::new(), errors: errors.into() }.check();
        assert_eq!(fail(errors).unwrap_err().to_string(), "b \u{fffd} Fatal: wrong c");
        assert_eq!(fail(b"").unwrap_err().to_string(), "exit code 1");
    }
}
