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
const LOCKED: i64 = 11;

/// The limits for the quoted messages of a program.
const MAX_LINES: usize = 3;
const MAX_CHARACTERS: usize = 400;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Target {
    /// The repository in restic's syntax.
    pub(super) location: String,
    /// The image of the job, which has restic.
    pub(super) image: String,
}

#[derive(Clone, Copy)]
pub(super) struct Restic<'a> {
    pub(super) host: &'a Host,
    pub(super) target: &'a Target,
}

impl Restic<'_> {
    /// Runs a function of `restic.sh`, or a program of the image. Also returns the errors in the `input`, unless
    /// the program has failed before the end of its input.
    async fn pipe(
        self,
        words: &[&str],
        volumes: &[String],
        mut binds: Vec<(String, String)>,
        mut input: Chunks,
    ) -> Result<(Ended, Option<Ended>)> {
        let Target { location, image } = self.target;
        if let Some((path, _)) =
            binds.iter().find(|(path, _)| Path::new(location).starts_with(path))
        {
            bail!("{path} contains the backups: move the target, or exclude that directory");
        }
        binds.extend(location.starts_with('/').then(|| (location.clone(), "/repository".into())));
        let command = ["sh", "-c", RESTIC_SCRIPT, "restic"].iter().chain(words);
        let launch = Launch {
            image: image.clone(),
            command: command.map(ToString::to_string).collect(),
            volumes: [&[format!("{CACHE_VOLUME}:/cache")], volumes].concat(),
            binds,
            label: RESTIC_LABEL,
            has_network: true,
        };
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
        Ok(self.pipe(words, volumes, binds, stream::empty().boxed_local()).await?.0)
    }

    /// Runs restic. It never ignores a lock by itself, not even one that no process has renewed for 30 minutes.
    pub(super) async fn run_unlocking(self, words: &[&str], volumes: &[String]) -> Result<Ended> {
        let ended = self.run(&[&["restic", "--retry-lock=0s"], words].concat(), volumes).await?;
        if ended.code != LOCKED {
            return Ok(ended);
        }
        self.run(&["restic", "unlock"], &[]).await?.check()?;
        self.run(&[&["restic"], words].concat(), volumes).await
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

    /// Saves what the arguments of `restic backup` name, and returns the snapshot's ID.
    pub(super) async fn save(self, words: &[&str], volumes: &[String]) -> Result<String> {
        let backup = ["backup", "--json", "--tag", "skep", "--host", &self.host.name];
        self.run_unlocking(&[&backup, words].concat(), volumes).await?.read_snapshot_id()
    }

    /// Saves `input` as a file. restic refuses an empty input. The result is that of [`pipe`](Self::pipe).
    pub(super) async fn save_input(
        self,
        name: &str,
        tags: &str,
        input: Chunks,
    ) -> Result<(Ended, Option<Ended>)> {
        let backup = ["restic", "backup", "--json", "--tag", tags, "--host", &self.host.name];
        self.pipe(
            &[&backup[..], &["--stdin", "--stdin-filename", name]].concat(),
            &[],
            Vec::new(),
            input,
        )
        .await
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
