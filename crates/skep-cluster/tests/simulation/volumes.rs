//! The volumes of a simulated engine, and what skep's scripts do with their directories.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use skep_engine::memory::Asked;
use skep_guest::{
    Command,
    fake::{input_of, words_of},
};
use skep_swarm::fake::RunningTask;

use crate::guest::Output;

const ROOT: &str = "/var/lib/docker";

/// The content of a directory: what tasks have appended. No entry is written twice.
pub(crate) type Log = Vec<u64>;

#[derive(Default)]
pub(crate) struct Volumes {
    names: BTreeSet<String>,
    /// By path.
    directories: BTreeMap<String, Log>,
}

fn data_path(name: &str) -> String {
    format!("{ROOT}/volumes/{name}/_data")
}

/// Returns the volumes that a task mounts.
pub(crate) fn list_mounted(task: &RunningTask) -> impl Iterator<Item = &str> {
    let mounts = task.service["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array();
    mounts.into_iter().flatten().filter_map(|mount| mount["Source"].as_str())
}

impl Volumes {
    pub(crate) fn names(&self) -> &BTreeSet<String> {
        &self.names
    }

    /// Returns the content of a volume, which is created if it is missing.
    pub(crate) fn open(&mut self, name: &str) -> &mut Log {
        self.names.insert(name.into());
        self.directories.entry(data_path(name)).or_default()
    }

    /// Deletes a volume, as a cleanup on its node does.
    pub(crate) fn remove(&mut self, name: &str) {
        self.names.remove(name);
        self.directories.remove(&data_path(name));
    }

    /// Whether any volume has all of a log.
    pub(crate) fn has(&self, log: &Log) -> bool {
        let mut contents =
            self.names.iter().filter_map(|name| self.directories.get(&data_path(name)));
        contents.any(|content| content.starts_with(log))
    }

    /// Answers a request about volumes or containers to an engine with these tasks; `None` for other requests.
    pub(crate) fn answer(&mut self, asked: &Asked, tasks: &[RunningTask]) -> Option<(u16, Value)> {
        let (path, query) = asked.request.split_once('?').unwrap_or((&asked.request, ""));
        Some(match path {
            "GET /volumes" | "GET /system/df" => {
                let describe = |name: &String| {
                    let mut volume = json!({ "Name": name, "Driver": "local" });
                    if path == "GET /system/df" {
                        let size = self.directories.get(&data_path(name)).map_or(0, Vec::len);
                        volume["UsageData"] = json!({ "Size": size });
                    }
                    volume
                };
                (200, json!({ "Volumes": Vec::from_iter(self.names.iter().map(describe)) }))
            }
            "POST /volumes/create" => {
                self.open(asked.body["Name"].as_str()?);
                (201, json!({}))
            }
            "GET /containers/json" => {
                let passes = |task: &&RunningTask| {
                    !query.contains("filters=")
                        || list_mounted(task).any(|name| query.contains(&format!("%22{name}%22")))
                };
                (200, tasks.iter().filter(passes).map(describe_container).collect())
            }
            _ if path.starts_with("GET /containers/") => {
                let task = tasks
                    .iter()
                    .find(|task| path == format!("GET /containers/{}/json", task.container))?;
                (200, json!({"Config": task.service["Spec"]["TaskTemplate"]["ContainerSpec"]}))
            }
            _ if path.starts_with("DELETE /containers/") => (409, json!({ "message": "it runs" })),
            _ => {
                let name = path.strip_prefix("DELETE /volumes/")?;
                if tasks.iter().flat_map(list_mounted).any(|mounted| mounted == name) {
                    return Some((409, json!({ "message": "volume is in use" })));
                }
                self.remove(name);
                (204, Value::Null)
            }
        })
    }

    /// Runs a script about a volume; `None` for other commands.
    pub(crate) fn run(&mut self, command: &Command) -> Option<Output> {
        let (verb, _) = command.what().split_once(" volume ")?;
        let paths: Vec<_> =
            words_of(command).iter().filter(|word| word.starts_with(ROOT)).collect();
        let stdout = self.run_script(verb, &paths, command);
        Some(Output {
            code: stdout.is_none().into(),
            stdout: stdout.unwrap_or_default(),
            ..Output::default()
        })
    }

    /// Returns the output, or `None` if the script fails. The archive of a log is its JSON.
    fn run_script(&mut self, verb: &str, paths: &[&String], command: &Command) -> Option<String> {
        if verb == "copying" {
            return self.export(words_of(command));
        }
        let content = self.directories.get(paths[0]);
        match verb {
            "reading" | "verifying" => return Some(json!(content?).to_string()),
            "listing" => {
                return Some(content.and_then(|log| log.first()).map_or("", |_| "log").into());
            }
            "writing" => {
                self.directories.remove(paths[0]);
                let log = serde_json::from_slice(input_of(command)).ok()?;
                self.directories.insert(paths[0].clone(), log);
            }
            "downloading" => {
                let log = serde_json::from_str(words_of(command).last()?).ok()?;
                self.directories.insert(paths[0].clone(), log);
            }
            "discarding" => drop(self.directories.remove(paths[0])),
            "replacing" => self.rename(paths[0], paths[1])?,
            "renaming" => {
                self.rename(paths[0], paths[1])?;
                self.directories.insert(paths[0].clone(), Log::new());
            }
            "taking back" => {
                if content.is_some() {
                    self.rename(paths[0], paths[2])?;
                }
                self.rename(paths[1], paths[0])?;
                self.directories.insert(paths[1].clone(), Log::new());
            }
            other => panic!("the simulation does not know: {other} a volume"),
        }
        Some(String::new())
    }

    /// Returns a note and an archive for each volume, as records of 64 KiB.
    fn export(&self, words: &[String]) -> Option<String> {
        let [_, token, _, _, names @ ..] = &words[words.iter().position(|word| word == ROOT)?..]
        else {
            return None;
        };
        let pad = |text: String| text.clone() + &" ".repeat((64 << 10) - text.len());
        let records = names.iter().map(|name| {
            let log = json!(self.directories.get(&data_path(name))?);
            Some(pad(format!("{token} archive")) + &pad(log.to_string()))
        });
        records.collect()
    }

    /// As `mv -T`, it only replaces an empty directory.
    fn rename(&mut self, from: &str, to: &str) -> Option<()> {
        self.directories.get(to).is_none_or(Vec::is_empty).then_some(())?;
        let log = self.directories.remove(from)?;
        self.directories.insert(to.into(), log);
        Some(())
    }
}

fn describe_container(task: &RunningTask) -> Value {
    let mount =
        |name| json!({ "Type": "volume", "Name": name, "Destination": "/data", "RW": true });
    json!({
        "Id": task.container,
        "State": "running",
        "Labels": {
            "com.docker.swarm.task.id": task.id,
            "com.docker.swarm.service.id": task.service["ID"],
            "com.docker.swarm.service.name": task.service["Spec"]["Name"],
        },
        "Mounts": Vec::from_iter(list_mounted(task).map(mount)),
    })
}
