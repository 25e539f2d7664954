//! Takes one backup of the swarm. It runs on a manager, as a scheduled job.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use skep_api::{Availability, Node, NodeState, Service};

use super::{
    BACKUP_JOB, COPY_MARK, TAKE_OVER,
    catalog::{Snapshot, list_backups},
    completeness::{
        self, Pins, check_pins, check_volumes, describe_lost_images, judge_omissions, list_pins,
    },
    dumps::{DumpCommands, DumpRule},
    host::{Chunk, Ended, Host},
    locks::Lock,
    node::{CHECKED_TAG, Order, save_node},
    owner::{self, Owner, Rival},
    records::{FORMAT, ImageRecord, Record, format_records, parse_records},
    remote::{remove_service, save_remote_node},
    report::{Records, Reports},
    restic::{LOCKED, Restic, Target},
    retention::{Policy, select_unused},
};
use crate::{
    TASK_PROGRAM,
    schedule::HOLD_LABEL,
    storage::{AnonymousRules, list_unsaved},
};

/// The variables of the job's service.
#[derive(Debug)]
pub struct Settings {
    target: String,
    keep: Policy,
    max_pause: Duration,
    heartbeat: String,
    task: String,
}

impl Settings {
    /// # Errors
    /// If a variable is missing or invalid.
    pub fn read(variable: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let read = |name| variable(name).with_context(|| format!("the variable {name} is missing"));
        Ok(Self {
            target: read("TARGET")?,
            keep: read("KEEP")?.parse().map_err(|problem: String| anyhow!(problem))?,
            max_pause: Duration::from_secs(read("MAX_PAUSE")?.parse()?),
            heartbeat: read("HEARTBEAT")?,
            task: read("RUN_ID")?,
        })
    }
}

/// Takes a backup, and writes the report.
///
/// # Errors
/// If anything has failed. The log and the report have the reasons.
pub async fn run_job(host: &Host, settings: &Settings) -> Result<()> {
    let time = host.now().as_second();
    let reports = Reports::read(host, &settings.target).await?;
    let mut job: Value = host.get(&format!("/services/{BACKUP_JOB}")).await?;
    let container = job["Spec"]["TaskTemplate"]["ContainerSpec"].take();
    let image = container["Image"].as_str().unwrap_or_default().into();
    let target = Target { location: settings.target.clone(), image, generation: 0 };
    let earlier = &reports.last;
    let mut run =
        Run { host, target, settings, time, container, earlier, records: Records::new(host) };
    let taken = run.take_backup().await;
    run.records.add_failure("take a backup", taken);
    let report = reports.replace(&run.records, &settings.task, &settings.target, time);
    report.await.context("cannot write the report")?;
    ensure!(!run.records.has_errors(), "{}: the backup has failed", host.name);
    host.say("the backup is complete");
    Ok(())
}

struct Run<'a> {
    host: &'a Host,
    target: Target,
    settings: &'a Settings,
    time: i64,
    /// The `ContainerSpec` of the job.
    container: Value,
    /// The records of the last report.
    earlier: &'a [Record],
    records: Records<'a>,
}

impl Run<'_> {
    fn restic(&self) -> Restic<'_> {
        Restic { host: self.host, target: &self.target }
    }

    async fn take_backup(&mut self) -> Result<()> {
        let host = self.host;
        let is_held = |node: &Node| node.labels.contains_key(HOLD_LABEL);
        ensure!(
            !list_nodes(host).await?.iter().any(is_held),
            "a node has the label {HOLD_LABEL}: this swarm is a copy, or its restore is unfinished"
        );
        remove_service(host).await?;
        let (owner, snapshots) = self.open_repository().await?;
        self.target.generation = owner.generation;
        let nodes = list_nodes(host).await?;
        let pins = list_pins(&nodes);
        let services: Vec<Service> = host.get("/services").await?;
        let objects = describe_objects(host, &nodes, &services).await?;
        let state = self.save_state().await?;

        let images = self.find_saved_images(&owner, &snapshots, &services).await;
        let images =
            self.records.add_failure("read the previous backup", images).unwrap_or_default();
        let is_checked = |image: &&ImageRecord| {
            snapshots.iter().any(|one| one.id == image.snapshot && one.has_tag(CHECKED_TAG))
        };
        let checked = Vec::from_iter(images.iter().filter(is_checked).cloned());
        for node in &nodes {
            let mut order = self.write_order(&services, Some(&state), &checked);
            order.excluded.extend(completeness::list_awaited(&services, &pins));
            let own = pins.keys().filter(|(id, _)| id == node.id.as_str());
            order.pinned = own.map(|(_, source)| source.clone()).collect();
            let saved = self.save_node(node, &pins, &order).await;
            let records = self.records.add_failure(&format!("back up {}", node.hostname), saved);
            self.records.all.extend(records.into_iter().flatten());
        }
        let placed = list_nodes(host).await.and_then(|nodes| check_pins(&pins, &list_pins(&nodes)));
        self.records.add_failure("place the volumes", placed);
        if !self.records.has_errors() {
            let checked = check_volumes(&services, &pins, &self.records.all, self.earlier);
            self.records.add_failure("save all volumes", checked);
        }
        for record in describe_lost_images(&services, &self.records.all, &images) {
            if let Record::Omitted { name, reason, .. } = &record {
                host.say(&format!("the backup lacks {name}: {reason}"));
            }
            self.records.all.push(record);
        }
        for text in judge_omissions(&mut self.records.all) {
            self.records.add_error(text);
        }

        let index = self.save_index(&owner, &services, &objects).await?;
        let removed = self.remove_expired(&owner, &index).await;
        self.records.add_failure("remove expired backups", removed);
        if !self.records.has_errors() && !self.settings.heartbeat.is_empty() {
            // This program has no TLS, which would need a C compiler for each processor.
            let wget = ["wget", "-q", "-T", "30", "-O", "/dev/null", &self.settings.heartbeat];
            let called = self.restic().run(&wget, &[]).await.and_then(|ended| ended.check());
            self.records.add_failure("call the heartbeat URL", called);
        }
        Ok(())
    }

    /// Creates the repository if there is none, and refuses that of another swarm. Returns its snapshots.
    async fn open_repository(&self) -> Result<(Owner, Vec<Snapshot>)> {
        let host = self.host;
        let restic = self.restic();
        let target = &self.settings.target;
        let takes_over = host.remove(&format!("/configs/{TAKE_OVER}")).await?;
        let mark = format!("/configs/{COPY_MARK}");
        let is_copy = host.find::<Value>(&mark).await?.is_some();
        ensure!(
            !is_copy || takes_over,
            "this swarm is a copy: use --take-over if it should write to {target}"
        );
        let snapshots = match restic.find_snapshots().await? {
            Some(snapshots) => snapshots,
            None if !takes_over && self.earlier.iter().any(|one| one.find_part().is_some()) => {
                bail!(
                    "the earlier backups are not at {target}; use --take-over to start a new repository"
                )
            }
            None => {
                host.say("creating the repository");
                restic.run(&["restic", "init"], &[]).await?.check()?;
                Vec::new()
            }
        };
        let swarm =
            host.info["Swarm"]["Cluster"]["ID"].as_str().context("the swarm has no leader")?;
        let generation = match takes_over {
            true => {
                let rival = owner::find_last_generation(&snapshots);
                owner::begin_generation(&host.engine, host.now(), rival, &host.cancel).await?
            }
            false => owner::read_generation(&host.engine, &host.cancel).await?,
        };
        let owner = Owner { swarm: swarm.into(), generation };
        if !takes_over {
            self.check_owner(&owner, &snapshots)?;
        }
        // The state that is saved next must not have the mark.
        if is_copy {
            host.remove(&mark).await?;
        }
        Ok((owner, snapshots))
    }

    fn check_owner(&self, owner: &Owner, snapshots: &[Snapshot]) -> Result<()> {
        let target = &self.settings.target;
        match owner.find_rival(snapshots) {
            None => Ok(()),
            Some(Rival::OtherSwarm) => bail!(
                "{target} has the backups of another swarm: restore them, or use --take-over to continue them with this swarm's data"
            ),
            Some(Rival::Successor) => bail!(
                "{target} belongs to the hosts that have replaced this swarm: switch this one off, or use --take-over to continue the backups with its data"
            ),
        }
    }

    async fn save_state(&mut self) -> Result<String> {
        let read_info = |key: &str| self.host.info[key].as_str().unwrap_or_default();
        self.host.say("saving the swarm's state");
        let command = [
            "--stdin-filename",
            "swarm.tar.gz",
            "--stdin-from-command",
            "--",
            TASK_PROGRAM,
            "pack-state",
            "/swarm",
        ];
        let files = format!("{}/swarm:/swarm:ro", read_info("DockerRootDir"));
        let restic = self.restic();
        let words = [&restic.format_backup("skep")[..], &command].concat();
        let snapshot = self.run_unlocking(&words, &[files], "1m").await?.read_snapshot_id()?;
        let engine = read_info("ServerVersion").into();
        self.records.all.push(Record::State { engine, snapshot: snapshot.clone() });
        Ok(snapshot)
    }

    /// Returns the images of earlier runs. The report lacks them after a restore, or after a run with another target.
    async fn find_saved_images(
        &self,
        owner: &Owner,
        snapshots: &[Snapshot],
        services: &[Service],
    ) -> Result<Vec<ImageRecord>> {
        let reported = list_saved_images(self.earlier, snapshots);
        if !reported.is_empty() || completeness::list_images(services).is_empty() {
            return Ok(reported);
        }
        let mut backups = list_backups(snapshots).into_iter();
        let Some(newest) = backups.rfind(|one| one.swarm == owner.swarm) else {
            return Ok(reported);
        };
        let index = self
            .restic()
            .run(&["restic", "--no-lock", "dump", &newest.id, "/index.jsonl"], &[])
            .await?;
        let records = parse_records(&index.check()?.output)
            .map_err(|line| anyhow!("line {line} of its index has an unknown format"))?;
        Ok(list_saved_images(&records, snapshots))
    }

    /// Returns the order for the next node. `earlier` are the images of earlier runs.
    fn write_order(
        &self,
        services: &[Service],
        state: Option<&str>,
        earlier: &[ImageRecord],
    ) -> Order {
        let read_rule = |one: &Service| Some((one.spec.name.clone(), DumpRule::read(&one.spec)?));
        let mut order = Order {
            target: self.target.clone(),
            max_pause: self.settings.max_pause,
            time: self.time,
            coordinator: self.host.name.clone(),
            state: state.map(String::from),
            uses: completeness::list_uses(services),
            added: completeness::list_added(services),
            excluded: list_unsaved(services),
            anonymous: services
                .iter()
                .map(|one| (one.spec.name.clone(), AnonymousRules::read(&one.spec)))
                .collect(),
            pinned: BTreeSet::new(),
            dumps: services.iter().filter_map(read_rule).collect(),
            saved_dumps: BTreeSet::new(),
            images: completeness::list_images(services).into_keys().map(String::from).collect(),
            saved_images: earlier
                .iter()
                .map(|one| (one.id.clone(), one.snapshot.clone()))
                .collect(),
            has_binds: completeness::has_binds(services),
        };
        for record in &self.records.all {
            match record {
                Record::Dump { dump, .. } => order.saved_dumps.extend([dump.service.clone()]),
                Record::Image(image) => {
                    order.saved_images.extend([(image.id.clone(), image.snapshot.clone())]);
                }
                _ => {}
            }
        }
        order
    }

    async fn save_node(&self, node: &Node, pins: &Pins, order: &Order) -> Result<Vec<Record>> {
        let id = node.id.as_str();
        // A drained node runs no task, so only a pin says that a service needs its data.
        if node.availability == Availability::Drain && pins.keys().all(|(pinned, _)| pinned != id) {
            return Ok(Vec::new());
        }
        ensure!(node.state == NodeState::Ready, "the node is {}", node.state.as_str());
        ensure!(
            node.availability == Availability::Active,
            "the node accepts no tasks, because its availability is {}",
            node.availability.as_str()
        );
        match self.host.info["Swarm"]["NodeID"] == id {
            true => Ok(save_node(self.host, order).await),
            false => save_remote_node(self.host, &self.container, id, order).await,
        }
    }

    /// The index is the last snapshot of a backup, and its tags name the others. Without it, they do not count.
    async fn save_index(
        &mut self,
        owner: &Owner,
        services: &[Service],
        objects: &[Record],
    ) -> Result<String> {
        let mut own = self.records.all.clone();
        for record in &mut own {
            if let Record::Dump { dump, .. } = record {
                let service = services.iter().find(|one| one.spec.name == dump.service);
                dump.commands = service.and_then(|one| DumpCommands::read(&one.spec));
            }
        }
        let mut tags =
            format!("skep,index,format={FORMAT},time={},swarm={}", self.time, owner.swarm);
        tags += &format!(",{}", owner::format_tag(owner.generation));
        tags += if self.records.has_errors() { "" } else { ",complete" };
        let parts = BTreeSet::from_iter(own.iter().filter_map(Record::find_part));
        tags.extend(parts.iter().map(|part| format!(",part={part}")));
        let text = Chunk::Output(format_records(own.iter().chain(objects)).into());
        let (ended, _) = self
            .restic()
            .save_input("index.jsonl", &tags, stream::iter([Ok(text)]).boxed_local())
            .await?;
        let snapshot = ended.read_snapshot_id()?;
        self.records.all.push(Record::Index { snapshot: snapshot.clone() });
        Ok(snapshot)
    }

    /// Each step follows from a new list, because a removal can fail.
    async fn remove_expired(&self, owner: &Owner, index: &str) -> Result<()> {
        let mut snapshots = self.restic().list_snapshots().await?;
        // Another swarm may have taken the repository over during this run.
        self.check_owner(owner, &snapshots)?;
        self.host.say("removing expired backups");
        let backups = list_backups(&snapshots);
        let is_whole = backups.iter().any(|one| one.id == index && one.is_complete);
        ensure!(
            is_whole || self.records.has_errors(),
            "another client has removed a snapshot of the new backup"
        );
        let expired = self.settings.keep.select_expired(&backups, index);
        if !expired.is_empty() {
            let Some(messages) = self.forget(&expired, false).await? else { return Ok(()) };
            snapshots = self.check_removal(&expired, &messages).await?;
        }
        let unused = select_unused(&snapshots);
        if !unused.is_empty()
            && let Some(messages) = self.forget(&unused, true).await?
            && !messages.is_empty()
        {
            self.check_removal(&unused, &messages).await?;
        }
        Ok(())
    }

    /// Returns restic's messages. Before 0.19, they are its only sign of a snapshot that the target has not removed.
    /// Returns `None` if a lock postpones the removal.
    async fn forget(&self, ids: &[String], prunes: bool) -> Result<Option<String>> {
        let mut words = vec!["restic", "forget"];
        words.extend(prunes.then_some("--prune"));
        words.extend(ids.iter().map(String::as_str));
        let ended = self.run_unlocking(&words, &[], "0s").await?;
        if ended.code == LOCKED {
            self.host
                .say("a later run removes them, because another program has locked the target");
            return Ok(None);
        }
        Ok(Some(ended.check()?.summarize_errors()))
    }

    /// Runs a command of restic. If that meets a lock, this removes the stale ones, and waits `patience` for the others.
    async fn run_unlocking(
        &self,
        words: &[&str],
        volumes: &[String],
        patience: &str,
    ) -> Result<Ended> {
        let run = async |patience: &str| {
            let retry = format!("--retry-lock={patience}");
            self.restic().run(&[&words[..1], &[&*retry], &words[1..]].concat(), volumes).await
        };
        let ended = run("0s").await?;
        if ended.code != LOCKED {
            return Ok(ended);
        }
        self.remove_stale_locks().await?;
        run(patience).await
    }

    /// A lock of this swarm is stale once its node has confirmed that no restic runs there.
    async fn remove_stale_locks(&self) -> Result<()> {
        let restic = self.restic();
        restic.run(&["restic", "unlock"], &[]).await?.check()?;
        let locks = Lock::list(restic).await?;
        let stop = self.write_order(&[], None, &[]);
        for node in list_nodes(self.host).await? {
            let is_own = |lock: &&Lock| lock.is_of(node.id.as_str(), self.target.generation);
            let own = Vec::from_iter(locks.iter().filter(is_own));
            if own.is_empty() || node.availability != Availability::Active {
                continue;
            }
            let stopped = self.save_node(&node, &Pins::new(), &stop).await;
            if stopped.is_ok_and(|errors| errors.is_empty()) {
                self.host
                    .say(&format!("removing the locks of an earlier run on {}", node.hostname));
                for lock in own {
                    lock.remove(restic).await?;
                }
            }
        }
        Ok(())
    }

    async fn check_removal(&self, ids: &[String], messages: &str) -> Result<Vec<Snapshot>> {
        let snapshots = self.restic().list_snapshots().await?;
        let left = snapshots.iter().filter(|one| ids.contains(&one.id)).count();
        ensure!(
            left == 0,
            "the target has kept {left} of {} snapshots, so check that the login may delete: {messages}",
            ids.len()
        );
        Ok(snapshots)
    }
}

async fn list_nodes(host: &Host) -> Result<Vec<Node>> {
    let mut nodes: Vec<Node> = host.get("/nodes").await?;
    nodes.sort_by_key(|node| (node.hostname.clone(), node.id.clone()));
    Ok(nodes)
}

/// Returns the records that only the index gets, because the others reach logs and the report.
async fn describe_objects(
    host: &Host,
    nodes: &[Node],
    services: &[Service],
) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    let unlock: Value = host.get("/swarm/unlockkey").await?;
    let key = unlock["UnlockKey"].as_str().filter(|key| !key.is_empty());
    records.extend(key.map(|key| Record::UnlockKey(key.into())));
    for Node { id, hostname, role, .. } in nodes {
        let role = role.known().with_context(|| format!("{hostname} has an unknown role"))?;
        records.push(Record::Node { id: id.clone(), name: hostname.clone(), role });
    }
    records
        .extend(services.iter().map(|one| Record::Object("service".into(), one.spec.name.clone())));
    for kind in ["secret", "config"] {
        let objects: Vec<Value> = host.get(&format!("/{kind}s")).await?;
        let names = objects.iter().filter_map(|one| one["Spec"]["Name"].as_str());
        records.extend(names.map(|name| Record::Object(kind.into(), name.into())));
    }
    Ok(records)
}

/// Returns the images of a report or an index that the repository still has.
fn list_saved_images(records: &[Record], snapshots: &[Snapshot]) -> Vec<ImageRecord> {
    let images = records.iter().filter_map(|record| match record {
        Record::Image(image) => Some(image),
        _ => None,
    });
    images.filter(|image| snapshots.iter().any(|one| one.id == image.snapshot)).cloned().collect()
}
