//! Saves what one node has.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use skep_api::{Container, Volume};

use super::{
    CACHE_VOLUME,
    dumps::{Dump, select_dumps},
    groups::{VolumeUse, group_volumes, is_anonymous, is_exempt, list_uses},
    host::{Host, skip_missing},
    moment::{Group, await_health},
    records::{ImageRecord, Record, VolumeRecord, format_records},
    report::Records,
    restic::{RESTIC_LABEL, Restic, Target},
};
use crate::{
    BINDS_DIRECTORY,
    storage::{AnonymousRules, Storage, classify_volume, is_path, is_system_path},
};

/// The variable of a node's task that has its [`Order`].
pub const ORDER_VARIABLE: &str = "ORDER";

const NOT_ADDED: &str = "it has not been added to the backups";

/// What a node needs to know of the swarm. A worker cannot ask for it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Order {
    pub(super) target: Target,
    pub(super) max_pause: Duration,
    /// When the run has begun, in seconds since 1970.
    pub(super) time: i64,
    /// The node of the job.
    pub(super) coordinator: String,
    /// The snapshot that the job has just saved there.
    pub(super) state: String,
    /// The mounts of all services, also of those without a task on this node.
    pub(super) uses: Vec<VolumeUse>,
    /// The directories and devices that were added to the backups.
    pub(super) added: BTreeSet<String>,
    /// The sources that the user keeps out of the backups.
    pub(super) excluded: BTreeSet<String>,
    /// The rules for anonymous volumes, by the name of their service.
    pub(super) anonymous: BTreeMap<String, AnonymousRules>,
    /// The sources that are pinned to this node.
    pub(super) pinned: BTreeSet<String>,
    /// The services whose volumes are copied, or whose dump another node has saved.
    pub(super) skipped_dumps: BTreeSet<String>,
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

impl Node<'_> {
    async fn save(&mut self) -> Result<()> {
        let Self { host, restic, order, .. } = *self;
        stop_leftovers(host).await?;
        if host.name != order.coordinator {
            let is_same = restic.list_snapshots().await?.iter().any(|one| one.id == order.state);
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
            let snapshot =
                restic.save(&["/binds"], &[format!("{BINDS_DIRECTORY}:/binds:ro")]).await?;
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
        self.records.all.extend(omitted.into_iter().map(|(name, reason)| Record::Omitted {
            node: host.name.clone(),
            name,
            reason: reason.into(),
        }));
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

        let dumps = select_dumps(&containers, &order.skipped_dumps);
        let mut uses = [list_uses(&containers), order.uses.clone()].concat();
        let dumped = list_dumped(&dumps, &uses);
        for dump in &dumps {
            let service = dump.service;
            host.say(&format!("dumping {service}"));
            let saved = dump.save(restic).await;
            let Some(snapshot) =
                self.records.add_failure(&format!("dump {service} on {}", host.name), saved)
            else {
                continue;
            };
            let own = dumped
                .iter()
                .filter(|(name, owner)| **owner == service && volumes.contains_key(*name));
            let replaced =
                Vec::from_iter(own.map(|(name, _)| describe(name, &snapshot, Some(service))));
            self.records.all.push(Record::Dump {
                node: host.name.clone(),
                service: service.into(),
                snapshot,
            });
            self.records.all.extend(replaced);
        }

        uses.retain(|one| dumps.iter().all(|dump| dump.service != one.owner));
        let copied = volumes.keys().filter(|name| !dumped.contains_key(*name)).cloned().collect();
        let mut healthy = BTreeSet::new();
        for volumes in &group_volumes(&copied, &uses) {
            let names = Vec::from_iter(volumes.iter().map(String::as_str)).join(" ");
            host.say(&format!("saving {names}"));
            let saved =
                Group { restic, volumes, max_pause: order.max_pause }.save(&mut healthy).await;
            if let Some(snapshot) =
                self.records.add_failure(&format!("save {names} on {}", host.name), saved)
            {
                self.records.all.extend(volumes.iter().map(|name| describe(name, &snapshot, None)));
            }
        }
        for id in healthy {
            let resumed = await_health(host, &id).await;
            self.records.add_failure(&format!("resume a task on {}", host.name), resumed);
        }
        Ok(())
    }

    /// An image has one snapshot, which all nodes and all backups share.
    async fn save_image(&mut self, name: &str, saved: &mut BTreeMap<String, String>) -> Result<()> {
        let host = self.host;
        let Some(image) = host.engine.image(name, &host.cancel).await? else { return Ok(()) };
        if !saved.contains_key(&image.id) {
            host.say(&format!("saving image {name}"));
            let archive = host.streams.export_image(&image.id).await?;
            let (ended, _) = self.restic.save_input("image.tar", "skep", archive).await?;
            saved.insert(image.id.clone(), ended.read_snapshot_id()?);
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

/// Returns the volumes whose writers all have a dump, each with the service whose dump replaces it.
fn list_dumped<'a>(dumps: &[Dump<'a>], uses: &[VolumeUse]) -> BTreeMap<String, &'a str> {
    let has_dump = |owner: &str| dumps.iter().any(|dump| dump.service == owner);
    let is_copied = |name: &str| {
        uses.iter().any(|one| one.volume == name && one.is_writable && !has_dump(&one.owner))
    };
    let written = dumps.iter().flat_map(|dump| {
        let mounts = dump.container.mounts.iter().filter(|mount| mount.is_writable);
        mounts.filter_map(|mount| Some((mount.name.clone()?, dump.service)))
    });
    written.filter(|(name, _)| !is_copied(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::{
        super::{DUMP_LABEL, RESTORE_LABEL},
        *,
    };

    fn describe_task(service: &str, mounts: &[&str], has_dump: bool) -> Container {
        let command = if has_dump { "cat" } else { "" };
        let labels = json!({"com.docker.swarm.service.name": service, DUMP_LABEL: command, RESTORE_LABEL: command});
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
        let tasks = [describe_task("web", &mounts, false)];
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
            let mut tasks = [describe_task(service, &[&volume], false)];
            tasks[0].mounts[0].destination = target.into();
            forget_scratch(&mut tasks, &[("web".into(), rules)].into());
            let (volumes, _) = select_volumes(&listed, &tasks, &BTreeSet::new(), &BTreeSet::new());
            assert_eq!(volumes.contains_key(&volume), is_saved, "{service} {replicas} {target}");
        }
    }

    #[test]
    fn a_dump_only_replaces_volumes_that_no_other_service_writes() {
        let containers = [
            describe_task("db", &["rows", "both", "read:ro"], true),
            describe_task("db", &["rows"], true),
            describe_task("web", &["both", "rows:ro"], false),
            describe_task("once", &["notes"], true),
        ];
        let dumps = select_dumps(&containers, &["once".into()].into());
        assert_eq!(dumps.len(), 1);
        assert_eq!(list_dumped(&dumps, &list_uses(&containers)), [("rows".into(), "db")].into());
    }
}
