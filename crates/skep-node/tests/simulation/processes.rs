//! The containers that a backup starts: the real watchdog, and a model of restic.

use std::{future::pending, time::Duration};

use anyhow::{Result, bail};
use futures_util::{
    FutureExt as _, StreamExt as _, TryStreamExt as _,
    future::{LocalBoxFuture, ready},
    stream,
};
use jiff::Timestamp;
use serde_json::{Value, json};
use skep_node::{
    TASK_PROGRAM,
    backup::{
        host::{Chunk, Chunks, Launch, Process, Streams},
        pause::watch,
    },
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex, sink},
    time::sleep,
};
use tokio_util::io::ReaderStream;

use crate::world::{Actor, Fault, World};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The exit code of a killed process.
const KILLED: i64 = 137;

/// The exit code of restic for a locked repository.
const LOCKED: i64 = 11;

pub(crate) struct Processes {
    pub(crate) world: World,
    pub(crate) node: &'static str,
}

impl World {
    async fn take_failing_step(&self) -> Result<()> {
        match self.take_step().await {
            Some(Fault::Refusal | Fault::LostResponse) => bail!("the step has failed"),
            _ => Ok(()),
        }
    }

    /// Returns a stream whose second half can break off.
    fn stream_data(&self, first: Vec<u8>, second: &'static str) -> Chunks {
        let world = self.clone();
        let rest =
            async move { world.take_failing_step().await.map(|()| Chunk::Output(second.into())) };
        stream::once(ready(Ok(Chunk::Output(first.into())))).chain(rest.into_stream()).boxed_local()
    }

    /// Returns standard output and standard error.
    async fn run_restic(&self, launch: &Launch, input: &str) -> Result<(String, &'static str)> {
        let words = Vec::from_iter(launch.command.iter().skip(4).map(String::as_str));
        self.take_failing_step().await?;
        if words == ["list_snapshots"] {
            return Ok((json!(self.lock().snapshots).to_string(), ""));
        }
        match words[..] {
            ["restic", "unlock"] => return Ok((String::new(), "")),
            ["list_locks"] => {
                let locks = self.lock().locks.clone().into_iter();
                let lines = locks.map(|(name, _)| json!({"hostname": name, "pid": 9}).to_string());
                return Ok((lines.collect(), ""));
            }
            ["remove_lock", _] => {
                self.lock().locks.retain(|(name, _)| Some(name) != launch.hostname.as_ref());
                return Ok((String::new(), ""));
            }
            _ => {}
        }
        if let [.., "dump", id, path] = words[..] {
            let state = self.lock();
            let snapshot = state.snapshots.iter().find(|one| one["id"] == id).unwrap();
            return Ok((snapshot["content"][&path[1..]].as_str().unwrap().into(), ""));
        }
        let is_exclusive = words.contains(&"forget");
        if self.lock().locks.iter().any(|(_, is_alone)| *is_alone || is_exclusive) {
            bail!("locked");
        }
        // A restic that is killed or fails leaves its lock.
        let name = format!("{}{}", launch.hostname.as_ref().unwrap(), self.lock().create_id());
        self.lock().locks.push((name.clone(), is_exclusive));
        let written = self.write_repository(launch, &words, input).await?;
        self.lock().locks.retain(|(other, _)| *other != name);
        Ok(written)
    }

    async fn write_repository(
        &self,
        launch: &Launch,
        words: &[&str],
        input: &str,
    ) -> Result<(String, &'static str)> {
        let list_values = |option: &'static str| {
            words.windows(2).filter(move |pair| pair[0] == option).map(|pair| pair[1])
        };
        if words.contains(&"forget") {
            let mut errors = "";
            // restic removes several snapshots in no particular order.
            for id in words.iter().rev().take_while(|word| word.starts_with('s')) {
                self.take_failing_step().await?;
                let mut state = self.lock();
                let place = state.snapshots.iter().position(|one| one["id"] == *id).unwrap();
                match state.snapshots[place]["tags"]
                    .as_array()
                    .unwrap()
                    .contains(&json!(state.undeletable))
                {
                    true => errors = "unable to remove a snapshot",
                    false => drop(state.snapshots.remove(place)),
                }
            }
            return Ok((String::new(), errors));
        }
        let mut content =
            Value::from_iter(list_values("--stdin-filename").map(|name| (name, input)));
        for (name, _) in launch.volumes.iter().filter_map(|volume| volume.split_once(":/volumes/"))
        {
            content[name] = self.lock().counter.into();
            self.take_failing_step().await?;
        }
        let tags = Vec::from_iter(list_values("--tag").flat_map(|tags| tags.split(',')));
        let id = self.lock().add_snapshot(&tags, content);
        self.take_failing_step().await?;
        Ok((json!({"snapshot_id": id}).to_string(), ""))
    }
}

impl Processes {
    fn start_watchdog(
        &self,
        launch: Launch,
        input: DuplexStream,
        output: DuplexStream,
    ) -> LocalBoxFuture<'static, Result<i64>> {
        let world = self.world.clone();
        let node = self.node;
        let task = self.world.spawn(Actor::Watchdog, async move {
            let limit = Duration::from_secs(launch.command[2].parse().unwrap());
            let containers = Vec::from_iter(launch.command[3..].iter().map(String::as_str));
            watch(&world.connect(node).await, &containers, limit, input, output, pending()).await
        });
        task.map(|ended| Ok(ended.map_or(KILLED, |watched| watched.is_err().into()))).boxed_local()
    }
}

impl Streams for Processes {
    fn start_container(&self, launch: Launch) -> LocalBoxFuture<'_, Result<Process>> {
        Box::pin(async move {
            self.world.take_failing_step().await?;
            let (input, mut own_input) = duplex(1 << 20);
            let (mut own_output, output) = duplex(1 << 20);
            let (mut own_errors, errors) = duplex(1 << 20);
            let exit = if launch.command[0] == TASK_PROGRAM {
                drop(own_errors);
                self.start_watchdog(launch, own_input, own_output)
            } else {
                let world = self.world.clone();
                let task = self.world.spawn(Actor::Restic, async move {
                    let mut text = String::new();
                    own_input.read_to_string(&mut text).await?;
                    let (output, errors) =
                        world.run_restic(&launch, text.trim_start_matches("login\n")).await?;
                    own_output.write_all(output.as_bytes()).await?;
                    anyhow::Ok(own_errors.write_all(errors.as_bytes()).await?)
                });
                let read_code = |run: Result<()>| match run {
                    Err(error) if error.to_string() == "locked" => LOCKED,
                    run => run.is_err().into(),
                };
                task.map(move |ended| Ok(ended.map_or(KILLED, read_code))).boxed_local()
            };
            let errors = ReaderStream::new(errors).map_ok(Chunk::Errors);
            let output = ReaderStream::new(output)
                .map_ok(Chunk::Output)
                .chain(errors)
                .err_into()
                .boxed_local();
            Ok(Process { input: Box::pin(input), output, exit })
        })
    }

    fn start_command<'a>(
        &'a self,
        _: &'a str,
        _: Vec<String>,
        _: Vec<String>,
    ) -> LocalBoxFuture<'a, Result<Process>> {
        let output = self.world.stream_data("half".into(), " and rest");
        ready(Ok(Process { input: Box::pin(sink()), output, exit: ready(Ok(0)).boxed_local() }))
            .boxed_local()
    }

    fn export_image<'a>(&'a self, _: &'a str) -> LocalBoxFuture<'a, Result<Chunks>> {
        let mut archive = tar::Builder::new(Vec::new());
        let layer = if self.world.lock().lacks_layer { "other" } else { "layer" };
        let manifest = r#"[{"Config": "config", "Layers": ["layer"]}]"#;
        for (name, text) in [("config", ""), (layer, ""), ("manifest.json", manifest)] {
            let mut header = tar::Header::new_ustar();
            header.set_size(text.len() as u64);
            archive.append_data(&mut header, name, text.as_bytes()).unwrap();
        }
        ready(Ok(self.world.stream_data(archive.into_inner().unwrap(), ""))).boxed_local()
    }

    fn follow_log(&self, _: &str) -> Chunks {
        let world = self.world.clone();
        let answer = async move {
            world.take_failing_step().await?;
            loop {
                let output = world.lock().node_task.as_ref().map(|(_, output)| output.clone());
                match output.filter(|output| !output.is_empty()) {
                    Some(output) => return Ok(Chunk::Output(output.into())),
                    None => sleep(POLL_INTERVAL).await,
                }
            }
        };
        answer.into_stream().boxed_local()
    }

    fn list_resumed(&self, since: Timestamp) -> LocalBoxFuture<'_, Result<Vec<String>>> {
        let resumed =
            self.world.lock().resumed.clone().into_iter().filter(|(time, _)| *time >= since);
        ready(Ok(resumed.map(|(_, id)| id).collect())).boxed_local()
    }
}
