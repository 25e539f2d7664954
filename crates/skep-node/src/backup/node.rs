//! Saves what one node has.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use futures_util::{StreamExt as _, TryStreamExt as _};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use skep_api::{Container, Volume};

use super::{
    CACHE_VOLUME,
    completeness::{LACKS_LAYERS, NOT_ADDED, NOT_PAUSED},
    dumps::{COMMAND_VARIABLE, DumpRule, DumpedVolumes, PIPELINE_PROBE, RUN_COMMAND},
    groups::{VolumeUse, group_volumes, is_anonymous, is_exempt, list_uses},
    host::{Chunk, Ended, Host, Process, skip_missing},
    image_check::ImageCheck,
    moment::{Group, await_health},
    records::{ImageRecord, Record, SavedDump, VolumeRecord, format_records},
    report::Records,
    restic::{RESTIC_LABEL, Restic, Target},
};
use crate::{
    BINDS_DIRECTORY,
    storage::{AnonymousRules, Storage, classify_volume, is_path, is_system_path},
};

/// The variable of a node's task that has its [`Order`].
pub const ORDER_VARIABLE: &str = "ORDER";

/// The tag of an image's snapshot that was checked for missing layers.
pub(super) const CHECKED_TAG: &str = "checked";

/// What a node needs to know of the swarm. A worker cannot ask for it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Order {
    pub(super) target: Target,
    pub(super) max_pause: Duration,
    /// When the run has begun, in seconds since 1970.
    pub(super) time: i64,
    /// The node of the job.
    pub(super) coordinator: String,
    /// The snapshot that the job has just saved there. Without one, the node only stops the restic of earlier runs.
    pub(super) state: Option<String>,
    /// The mounts of all services, also of those without a task on this node.
    pub(super) uses: Vec<VolumeUse>,
    /// The directories and devices that were added to the backups.
    pub(super) added: BTreeSet<String>,
    /// The sources that the user keeps out of the backups, and those that wait for their data.
    pub(super) excluded: BTreeSet<String>,
    /// The rules for anonymous volumes, by the name of their service.
    pub(super) anonymous: BTreeMap<String, AnonymousRules>,
    /// The sources that are pinned to this node.
    pub(super) pinned: BTreeSet<String>,
    /// The rules for dumps, by the name of their service.
    pub(super) dumps: BTreeMap<String, DumpRule>,
    /// The services whose dumps another node has saved.
    pub(super) saved_dumps: BTreeSet<String>,
    /// The names of the images that no registry is known to have.
    pub(super) images: BTreeSet<String>,
    /// The snapshot of each image that the repository has, by the image's ID.
    pub(super) saved_images: BTreeMap<String, String>,
    pub(super) has_binds: bool,
}

/// Returns the output of a node's task: its records, and then their number, because a log can lose lines.
pub fn format_answer(records: &[Record]) -> String {
    format!("{}{}\n", format_records(records), json!({"finished": records.len()}))
}

/// Returns the records of this node, including its errors.
pub async fn save_node(host: &Host, order: &Order) -> Vec<Record> {
    let restic = Restic { host, target: &order.target };
    let mut node = Node { host, restic, order, records: Records::new(host) };
    let saved = node.save().await;
    node.records.add_failure(&format!("back up {}", host.name), saved);
    node.records.all
}

struct Node<'a> {
    host: &'a Host,
    restic: Restic<'a>,
    order: &'a Order,
    records: Records<'a>,
}

/// A task whose dump command has run.
struct Dump<'c> {
    service: &'c str,
    task: &'c Container,
    volumes: DumpedVolumes,
    /// `None` if the command has failed.
    snapshot: Option<String>,
}

impl Node<'_> {
    async fn save(&mut self) -> Result<()> {
        let Self { host, restic, order, .. } = *self;
        stop_leftovers(host).await?;
        let Some(state) = &order.state else { return Ok(()) };
        if host.name != order.coordinator {
            let is_same = restic.list_snapshots().await?.iter().any(|one| one.id == *state);
            ensure!(
                is_same,
                "{} is another repository than on {}",
                order.target.location,
                order.coordinator
            );
        }
        self.save_volumes().await?;
        let mut saved = order.saved_images.clone();
        for name in &order.images {
            let result = self.save_image(name, &mut saved).await;
            self.records.add_failure(&format!("save image {name} on {}", host.name), result);
        }
        if order.has_binds {
            let words = [&restic.format_backup("skep")[..], &["/binds"]].concat();
            let saved = restic.run(&words, &[format!("{BINDS_DIRECTORY}:/binds:ro")]).await?;
            let snapshot = saved.read_snapshot_id()?;
            self.records.all.push(Record::Binds { snapshot });
        }
        Ok(())
    }

    async fn save_volumes(&mut self) -> Result<()> {
        let Self { host, restic, order, .. } = *self;
        let mut containers: Vec<Container> = host.get("/containers/json").await?;
        containers.retain(|one| !is_exempt(&one.labels));
        forget_scratch(&mut containers, &order.anonymous);
        let listed: Value = host.get("/volumes").await?;
        let listed = listed["Volumes"].as_array().map_or(&[][..], Vec::as_slice);
        let (mut volumes, mut omitted) =
            select_volumes(listed, &containers, &order.added, &order.pinned);
        volumes.retain(|source, _| !order.excluded.contains(source));
        omitted.retain(|source, _| !order.excluded.contains(source));
        omitted.into_iter().for_each(|(name, reason)| self.omit(&name, reason));
        let describe = |name: &String, snapshot: &str, dump_of: Option<&str>| {
            Record::Volume(VolumeRecord {
                node: host.name.clone(),
                name: name.clone(),
                time: order.time,
                snapshot: snapshot.into(),
                dump_of: dump_of.map(String::from),
                labels: volumes[name].clone(),
            })
        };

        let uses = [list_uses(&containers), order.uses.clone()].concat();
        let mut dumps = self.save_dumps(&containers, &uses).await;
        let mut copied = BTreeSet::from_iter(volumes.keys().cloned());
        for dump in &mut dumps {
            dump.volumes.names.retain(|name| volumes.contains_key(name));
            if dump.volumes.are_replaced {
                copied = &copied - &dump.volumes.names;
            } else if !order.dumps[dump.service].may_pause() {
                dump.volumes.names.iter().for_each(|name| self.omit(name, NOT_PAUSED));
                copied = &copied - &dump.volumes.names;
            }
        }
        let mut healthy = BTreeSet::new();
        for volumes in &group_volumes(&copied.clone(), &uses) {
            let names = Vec::from_iter(volumes.iter().map(String::as_str)).join(" ");
            host.say(&format!("saving {names}"));
            let saved =
                Group { restic, volumes, max_pause: order.max_pause }.save(&mut healthy).await;
            match self.records.add_failure(&format!("save {names} on {}", host.name), saved) {
                Some(snapshot) => {
                    let records = volumes.iter().map(|name| describe(name, &snapshot, None));
                    self.records.all.extend(records);
                }
                None => copied = &copied - volumes,
            }
        }
        for Dump { service, task, volumes, snapshot } in dumps {
            let Some(snapshot) = snapshot else { continue };
            let replaced = &volumes.names - &copied;
            let records = replaced.iter().map(|name| describe(name, &snapshot, Some(service)));
            self.records.all.extend(records);
            let dump = SavedDump::describe(&host.name, task, volumes.names, &copied);
            self.records.all.push(Record::Dump { dump, snapshot });
        }
        for id in healthy {
            let resumed = await_health(host, &id).await;
            self.records.add_failure(&format!("resume a task on {}", host.name), resumed);
        }
        Ok(())
    }

    fn omit(&mut self, name: &str, reason: &str) {
        let node = self.host.name.clone();
        self.records.all.push(Record::Omitted { node, name: name.into(), reason: reason.into() });
    }

    /// Saves the dump of one running task of each service.
    async fn save_dumps<'c>(
        &mut self,
        containers: &'c [Container],
        uses: &[VolumeUse],
    ) -> Vec<Dump<'c>> {
        let Self { host, restic, order, .. } = *self;
        let mut seen = order.saved_dumps.clone();
        let mut dumps = Vec::new();
        for task in containers.iter().filter(|one| one.state == "running") {
            let Some(service) = task.service() else { continue };
            let Some(rule) = order.dumps.get(service) else { continue };
            if !seen.insert(service.into()) {
                continue;
            }
            let mut volumes = rule.select_volumes(task, uses);
            if rule.needs_probe() && !notices_broken_pipelines(host, task).await {
                host.say(&format!(
                    "no shell of {service} has pipefail, so its files are saved too"
                ));
                volumes.are_replaced = false;
            }
            host.say(&format!("dumping {service}"));
            let saved = save_dump(restic, service, task, &rule.commands.dump).await;
            let action = format!("dump {service} on {}", host.name);
            dumps.push(Dump {
                service,
                task,
                volumes,
                snapshot: self.records.add_failure(&action, saved),
            });
        }
        dumps
    }

    /// An image has one snapshot, which all nodes and all backups share.
    async fn save_image(&mut self, name: &str, saved: &mut BTreeMap<String, String>) -> Result<()> {
        let host = self.host;
        let Some(image) = host.engine.image(name, &host.cancel).await? else { return Ok(()) };
        if !saved.contains_key(&image.id) {
            host.say(&format!("saving image {name}"));
            let check = Rc::new(RefCell::new(ImageCheck::default()));
            let reader = check.clone();
            let archive = host.streams.export_image(&image.id).await?.inspect_ok(move |chunk| {
                if let Chunk::Output(bytes) = chunk {
                    reader.borrow_mut().read(bytes);
                }
            });
            let tags = format!("skep,{CHECKED_TAG}");
            let (ended, _) =
                self.restic.save_input("image.tar", &tags, archive.boxed_local()).await?;
            let snapshot = ended.read_snapshot_id()?;
            if !check.borrow().is_whole() {
                self.omit(name, LACKS_LAYERS);
                return Ok(());
            }
            saved.insert(image.id.clone(), snapshot);
        }
        self.records.all.push(Record::Image(ImageRecord {
            name: name.into(),
            architecture: image.architecture,
            snapshot: saved[&image.id].clone(),
            id: image.id,
        }));
        Ok(())
    }
}

async fn start_command(host: &Host, task: &Container, command: &str) -> Result<Process> {
    let shell = ["sh", "-c", RUN_COMMAND].map(String::from).into();
    host.streams.start_command(&task.id, shell, vec![format!("{COMMAND_VARIABLE}={command}")]).await
}

/// A probe that cannot run only costs a pause.
async fn notices_broken_pipelines(host: &Host, task: &Container) -> bool {
    let probe = async {
        let Process { output, exit, input: _input } =
            start_command(host, task, PIPELINE_PROBE).await?;
        Ended::collect(output, exit).await?.check()
    };
    probe.await.is_ok()
}

/// Returns the snapshot.
async fn save_dump(
    restic: Restic<'_>,
    service: &str,
    task: &Container,
    command: &str,
) -> Result<String> {
    let Process { output, exit, input: _input } = start_command(restic.host, task, command).await?;
    let (saved, source) = restic.save_input(&format!("{service}.dump"), "skep", output).await?;
    // Without a source, restic has failed first, and the command has lost its reader.
    let Some(source) = source else { return saved.read_snapshot_id() };
    match (exit.await?, source.summarize_errors()) {
        (0, _) => saved.read_snapshot_id(),
        (code, text) if text.is_empty() => bail!("its command has ended with exit code {code}"),
        (code, text) => bail!("its command has ended with exit code {code}: {text}"),
    }
}

/// A killed backup can have left its restic running.
async fn stop_leftovers(host: &Host) -> Result<()> {
    for container in host.list::<Container>("/containers/json", ("label", RESTIC_LABEL)).await? {
        let path = format!("/containers/{}/stop", container.id);
        match skip_missing(host.engine.post_json(&path, &[], &(), &host.cancel).await) {
            // It has just ended by itself.
            Err(error) if matches!(error.api(), Some((304, _))) => {}
            stopped => drop(stopped.context("cannot stop the restic of an earlier run")?),
        }
    }
    Ok(())
}

/// Removes the mounts of the anonymous volumes that backups leave out, so that no task pauses for them either.
fn forget_scratch(containers: &mut [Container], rules: &BTreeMap<String, AnonymousRules>) {
    for container in containers {
        let Some(own) = container.service().and_then(|name| rules.get(name)) else { continue };
        container.mounts.retain(|mount| {
            !is_anonymous(mount.name_or_path()) || own.is_saved(&mount.destination)
        });
    }
}

/// Returns the labels of each volume and directory with data of this node, and the data that is left out, with the reason.
fn select_volumes(
    listed: &[Value],
    containers: &[Container],
    added: &BTreeSet<String>,
    pinned: &BTreeSet<String>,
) -> (BTreeMap<String, Value>, BTreeMap<String, &'static str>) {
    let written =
        || containers.iter().flat_map(|one| &one.mounts).filter(|mount| mount.is_writable);
    let mut volumes = BTreeMap::new();
    let mut omitted = BTreeMap::new();
    for details in listed {
        let volume = Volume::read(details);
        let name = volume.name.clone();
        if is_disposable(&name) && written().all(|mount| mount.name.as_ref() != Some(&name)) {
            continue;
        }
        if classify_volume(&volume.driver, volume.device()) != Storage::Data {
            omitted.insert(name, "its data is not on the node");
        } else if volume.device().is_some() && !added.contains(&name) {
            omitted.insert(name, NOT_ADDED);
        } else {
            volumes.insert(name, details["Labels"].clone());
        }
    }
    let tasks = containers.iter().filter(|one| one.service().is_some());
    let mounts = tasks.flat_map(|one| &one.mounts).filter(|one| one.is_writable);
    let sources = mounts.map(|mount| mount.name_or_path()).chain(pinned.iter().map(String::as_str));
    for path in sources.filter(|source| is_path(source) && !is_system_path(source)) {
        if added.contains(path) {
            volumes.insert(path.into(), Value::Null);
        } else {
            omitted.insert(path.into(), NOT_ADDED);
        }
    }
    (volumes, omitted)
}

/// These are restic's cache, the data that skep has replaced, and anonymous volumes, unless a container writes to them.
fn is_disposable(name: &str) -> bool {
    let stem = name.trim_end_matches(|one: char| one.is_ascii_digit());
    name == CACHE_VOLUME
        || stem.ends_with(".old")
        || stem.ends_with(".restored")
        || is_anonymous(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe_task(service: &str, mounts: &[&str]) -> Container {
        let labels = json!({"com.docker.swarm.service.name": service});
        let mounts = Vec::from_iter(mounts.iter().map(|mount| {
            let source = mount.trim_end_matches(":ro");
            json!({"Name": (!source.starts_with('/')).then_some(source), "Source": source, "RW": source == *mount})
        }));
        serde_json::from_value(json!({"State": "running", "Labels": labels, "Mounts": mounts}))
            .unwrap()
    }

    #[test]
    fn data_is_saved_or_named_as_omitted() {
        let [used, unused] = ["a", "b"].map(|digit| digit.repeat(64));
        let names = ["data", "data.old2", "used.old", CACHE_VOLUME, &used, &unused];
        let mut listed = Vec::from(names.map(|name| json!({"Name": name, "Driver": "local"})));
        listed.push(json!({"Name": "nfs", "Driver": "local", "Options": {"device": ":/export"}}));
        listed.push(json!({"Name": "plugin", "Driver": "other"}));
        let mounts =
            ["used.old", &used, "/srv/bü cher", "/etc/app:ro", "/var/run/docker.sock", "/running"];
        for name in ["added", "disk"] {
            listed
                .push(json!({"Name": name, "Driver": "local", "Options": {"device": "/dev/sdb"}}));
        }
        let added =
            ["/srv/bü cher", "/srv/idle", "/srv/elsewhere", "added"].map(String::from).into();
        let tasks = [describe_task("web", &mounts)];
        let (volumes, omitted) =
            select_volumes(&listed, &tasks, &added, &["/srv/idle".into()].into());
        let saved = ["/srv/bü cher", "/srv/idle", &used, "added", "data", "used.old"];
        assert_eq!(Vec::from_iter(volumes.keys()), saved);
        assert_eq!(Vec::from_iter(omitted.keys()), ["/running", "disk", "nfs", "plugin"]);
    }

    #[test]
    fn an_anonymous_volume_is_only_saved_if_it_is_data() {
        let volume = "a".repeat(64);
        let listed = [json!({"Name": volume, "Driver": "local"})];
        for (service, replicas, target, is_saved) in [
            ("web", 1, "/data", true),
            ("web", 2, "/data", false),
            ("web", 1, "/tmp", false),
            ("web", 1, "/work/files", false),
            ("web", 1, "/videos", false),
            ("newer", 1, "/tmp", true),
        ] {
            let labels = json!({"skep.data.scratch": "/work", "skep.backup.exclude": "/videos"});
            let spec = json!({"Mode": {"Replicated": {"Replicas": replicas}}, "Labels": labels});
            let rules = AnonymousRules::read(&serde_json::from_value(spec).unwrap());
            let mut tasks = [describe_task(service, &[&volume])];
            tasks[0].mounts[0].destination = target.into();
            forget_scratch(&mut tasks, &[("web".into(), rules)].into());
            let (volumes, _) = select_volumes(&listed, &tasks, &BTreeSet::new(), &BTreeSet::new());
            assert_eq!(volumes.contains_key(&volume), is_saved, "{service} {replicas} {target}");
        }
    }
}
