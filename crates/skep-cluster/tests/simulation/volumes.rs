//! The volumes and directories of a simulated machine, and what skep's scripts do with them.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use serde_json::{Value, json};
use skep_engine::memory::Asked;
use skep_guest::{
    Command,
    fake::{input_of, words_of},
};
use skep_service::kept::name_volume;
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
    /// The new path of each directory that was renamed under a running task, whose mount follows it.
    adopted: BTreeMap<String, String>,
    pub(crate) has_broken_restore: bool,
    /// How many more dumps are loaded without a write to their volume, as by a database in memory.
    pub(crate) loads_into_memory: usize,
}

/// A mount of a task.
pub(crate) struct Mounted {
    /// The name of the volume, or the path on the machine.
    pub(crate) source: String,
    /// The name under which the next task must find the data. It differs for an anonymous volume.
    pub(crate) lasting_name: String,
    target: String,
}

fn data_path(name: &str) -> String {
    if name.starts_with('/') { name.into() } else { format!("{ROOT}/volumes/{name}/_data") }
}

/// Returns the mounts of a task, with its anonymous volumes.
pub(crate) fn list_mounts(task: &RunningTask) -> impl Iterator<Item = Mounted> {
    let spec = &task.service["Spec"];
    let mounts = spec["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array();
    mounts.into_iter().flatten().map(|mount| {
        let target = mount["Target"].as_str().unwrap().to_owned();
        if let Some(source) = mount["Source"].as_str().filter(|source| !source.is_empty()) {
            return Mounted { source: source.into(), lasting_name: source.into(), target };
        }
        let mut hasher = DefaultHasher::new();
        (&task.id, &target).hash(&mut hasher);
        let lasting_name = name_volume(spec["Name"].as_str().unwrap(), &target);
        Mounted { source: format!("{:064x}", hasher.finish()), lasting_name, target }
    })
}

/// Returns the sources that the specification of a task names.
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
        self.names.extend((!name.starts_with('/')).then(|| name.to_owned()));
        let path = data_path(name);
        self.directories.entry(self.adopted.get(&path).cloned().unwrap_or(path)).or_default()
    }

    /// Deletes the anonymous volumes of the tasks that have ended, as an engine does with their containers.
    pub(crate) fn remove_anonymous(&mut self, tasks: &[RunningTask]) {
        for name in &Vec::from_iter(self.names.iter().filter(|name| name.len() == 64).cloned()) {
            if !tasks.iter().flat_map(list_mounts).any(|mount| mount.source == *name) {
                self.remove(name);
            }
        }
    }

    /// Deletes a volume, as a cleanup on its node does.
    pub(crate) fn remove(&mut self, name: &str) {
        self.names.remove(name);
        self.directories.remove(&data_path(name));
    }

    /// Whether any volume, or any directory that is not the engine's, has all of a log.
    pub(crate) fn has(&self, log: &Log) -> bool {
        let volumes = self.names.iter().filter_map(|name| self.directories.get(&data_path(name)));
        let outside = self.directories.iter().filter(|(path, _)| !path.starts_with(ROOT));
        volumes.chain(outside.map(|(_, content)| content)).any(|content| content.starts_with(log))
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
                        || list_mounts(task).any(|mount| {
                            query.contains(&format!("%22{}%22", mount.source.replace('/', "%2F")))
                        })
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
                if tasks.iter().flat_map(list_mounts).any(|mount| mount.source == name) {
                    return Some((409, json!({ "message": "volume is in use" })));
                }
                self.remove(name);
                (204, Value::Null)
            }
        })
    }

    /// Runs a script about volumes or directories; `None` for other commands.
    pub(crate) fn run(&mut self, command: &Command) -> Option<Output> {
        let what = command.what();
        if let Some(service) = what.strip_prefix("loading the dump of ") {
            let dump = input_of(command).split(|byte| *byte == b'\n').nth(1)?;
            if let Some(left) = self.loads_into_memory.checked_sub(1) {
                self.loads_into_memory = left;
                return Some(Output::default());
            }
            let is_broken = self.has_broken_restore;
            let log = self.open(&service.replace("_db", "_data"));
            // A command that fails has loaded a part.
            *log = serde_json::from_slice(dump).unwrap();
            log.truncate(if is_broken { 1 } else { usize::MAX });
            return Some(Output { code: is_broken.into(), ..Output::default() });
        }
        let verb = match what.split_once(" volume ").or(what.split_once(" directory /")) {
            Some((verb, _)) => verb,
            None => what.strip_suffix(" directories")?,
        };
        let is_path = |word: &&String| word.starts_with(ROOT) || word.starts_with("/srv/");
        let paths = Vec::from_iter(words_of(command).iter().filter(is_path));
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
            "reading" | "verifying" | "looking for changes in" => {
                return Some(json!(content?).to_string());
            }
            "looking for" => {
                let describe = |path: &&String| match self.directories.get(*path) {
                    None => "missing\n",
                    Some(log) if log.is_empty() => "empty\n",
                    Some(_) => "filled\n",
                };
                return Some(paths.iter().map(describe).collect());
            }
            "creating" => {
                for path in paths {
                    self.open(path);
                }
            }
            "locating" => {
                return Some(format!("{}\n/\n/\n{}", paths[0], content.map_or("", |_| "exists")));
            }
            "finding earlier copies of" => {
                let earlier = self.directories.keys().filter(|path| path.starts_with(paths[0]));
                return Some(earlier.map(|path| path.clone() + "\n").collect());
            }
            "adopting" => {
                self.rename(paths[0], paths[1])?;
                self.adopted.insert(paths[0].clone(), paths[1].clone());
            }
            "listing" if paths[0].ends_with(".adopted") => {
                return Some(
                    self.adopted
                        .get(paths[0].trim_end_matches(".adopted"))
                        .cloned()
                        .unwrap_or_default(),
                );
            }
            "listing" => {
                return Some(content.and_then(|log| log.first()).map_or("", |_| "log").into());
            }
            "writing" => {
                self.directories.remove(paths[0]);
                let is_empty = input_of(command).starts_with(&[0]);
                let log = serde_json::from_slice(if is_empty { b"[]" } else { input_of(command) })
                    .ok()?;
                self.directories.insert(paths[0].clone(), log);
            }
            "downloading" => {
                let log = serde_json::from_str(words_of(command).last()?).ok()?;
                self.directories.insert(paths[0].clone(), log);
            }
            "discarding" => drop(self.directories.remove(paths[0])),
            "replacing" => {
                content?;
                if let Some(aside) = paths.get(2) {
                    let numbered = (2..).map(|number| format!("{aside}{number}"));
                    let mut names = [(*aside).clone()].into_iter().chain(numbered);
                    self.rename(
                        paths[1],
                        &names.find(|name| !self.directories.contains_key(name))?,
                    );
                }
                self.rename(paths[0], paths[1])?;
            }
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
        let [_, token, _, _, sources @ ..] =
            &words[words.iter().position(|word| word == ROOT)?..]
        else {
            return None;
        };
        let pad = |text: String| text.clone() + &" ".repeat((64 << 10) - text.len());
        let records = sources[sources.len() / 2..].iter().map(|path| {
            let log = json!(self.directories.get(self.adopted.get(path).unwrap_or(path))?);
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
    let mount = |Mounted { source, target, .. }| match source.starts_with('/') {
        true => json!({ "Type": "bind", "Source": source, "Destination": target, "RW": true }),
        false => json!({ "Type": "volume", "Name": source, "Destination": target, "RW": true }),
    };
    json!({
        "Id": task.container,
        "State": "running",
        "Labels": {
            "com.docker.swarm.task.id": task.id,
            "com.docker.swarm.service.id": task.service["ID"],
            "com.docker.swarm.service.name": task.service["Spec"]["Name"],
        },
        "Mounts": Vec::from_iter(list_mounts(task).map(mount)),
    })
}
