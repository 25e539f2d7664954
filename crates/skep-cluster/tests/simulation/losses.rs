//! The loss of any machines of clusters with up to five, and their replacement. Each node has a label, and a database with
//! a pinned volume. The invariants:
//!
//! - A volume of a surviving machine keeps all its entries, and one of a lost machine has those of its last backup.
//! - No task starts on another copy, or on an empty one.
//! - The nodes have the roles and the labels of the lost ones, and no old node stays listed.
//! - After a kill, the same command continues, and no repair runs until then.

use std::{collections::BTreeMap, sync::Arc, thread};

use serde_json::{Value, json};
use skep_cluster::{
    Cluster, ClusterError, ClusterSpec, change,
    connect::nodes::SwarmAccess,
    error::RecoveryError,
    file::UserEnvironment,
    plan::plan,
    recovery::{ReplacementOptions, ReplacementReport, ReplacementRequest, check_replaced},
    volumes::VolumePlace,
};
use skep_machine::MachineId;
use skep_service::pins::{HERE, format_constraint, format_pin};
use skep_swarm::{NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

use crate::{
    history::Command,
    images::IMAGE,
    player::{Player, kill_after},
    restores::open_repository,
    site::Site,
    variable,
    volumes::{Log, list_mounted},
};

const MOST_MACHINES: usize = 5;

#[derive(Debug, Clone, Default)]
pub(crate) struct Loss {
    managers: usize,
    workers: usize,
    lost: Vec<String>,
    with: Option<String>,
    /// The first run is killed after so many steps.
    kill: Option<usize>,
}

impl Loss {
    pub(crate) fn new(managers: usize, workers: usize, lost: &[&str]) -> Self {
        let lost = lost.iter().map(ToString::to_string).collect();
        Self { managers, workers, lost, ..Self::default() }
    }

    fn list_machines(&self) -> Vec<String> {
        let managers = (1..=self.managers).map(|number| format!("manager{number}"));
        managers.chain((1..=self.workers).map(|number| format!("worker{number}"))).collect()
    }

    fn to_options(&self) -> ReplacementOptions {
        let mut options = ReplacementOptions::default();
        options.with.clone_from(&self.with);
        options
    }
}

fn name_volume(machine: &str) -> String {
    format!("{machine}_data")
}

impl Site {
    pub(crate) async fn with_databases(loss: &Loss) -> Self {
        let player = Player::new(variable("SKEP_SEED").is_some());
        let cancel = CancellationToken::new();
        let up = Command::Up { managers: loss.managers, workers: loss.workers };
        Box::pin(player.run_command(&up, true, &cancel)).await.unwrap();
        let site = Self { cluster: player.open_cluster().unwrap(), player, cancel };
        let access = site.connect().await;
        for node in &access.reached {
            let volume = name_volume(&node.name);
            let label_add = [(format_pin(&volume), HERE.into()), (node.name.clone(), "yes".into())];
            let update = NodeUpdate { label_add: label_add.into(), ..NodeUpdate::default() };
            Swarm::new(&access.manager).update(&node.id, &update, &site.cancel).await.unwrap();
            let spec = json!({
                "Name": format!("{}_db", node.name),
                "Mode": {"Replicated": {"Replicas": 1}},
                "TaskTemplate": {
                    "ContainerSpec": {"Image": IMAGE, "Mounts": [{"Type": "volume", "Source": volume, "Target": "/data"}]},
                    "Placement": {"Constraints": [format_constraint(&volume)]},
                    "RestartPolicy": {"Condition": "any"},
                },
            });
            access.manager.post_json("/services/create", &[], &spec, &site.cancel).await.unwrap();
        }
        site.settle().await;
        site
    }

    pub(crate) fn open(&self) -> Cluster {
        self.player.open_cluster().unwrap()
    }

    pub(crate) async fn connect(&self) -> SwarmAccess {
        SwarmAccess::of_cluster(&self.open(), &self.cancel).await.unwrap()
    }

    pub(crate) fn lose(&self, machine: &str) {
        let world = &self.player.bench.world;
        world.with_ledger(|ledger| ledger.condemn(machine.into()));
        world.driver.lose(&MachineId {
            cluster: self.player.name.clone(),
            machine: machine.parse().unwrap(),
        });
    }

    async fn move_volume(&self, volume: &str, node: &str) {
        let to = VolumePlace { node: node.into(), name: volume.into() };
        let context = self.player.context(&self.cancel);
        Box::pin(change::move_volume(&self.connect().await, &to, context).execute()).await.unwrap();
        self.settle().await;
    }

    /// Runs `node replace`, again after a plan that only creates the machines.
    async fn replace(
        &self,
        names: &[String],
        options: &ReplacementOptions,
    ) -> Result<ReplacementReport, ClusterError> {
        let context = self.player.context(&self.cancel);
        let user = UserEnvironment { variables: &BTreeMap::new(), home_directory: None };
        loop {
            let cluster = self.open();
            let request =
                ReplacementRequest::read(&cluster, names, None, user, options.clone(), context);
            let repository = open_repository();
            let request = Arc::new(Box::pin(request).await?.with_repository(repository));
            let change = change::replace_nodes(&cluster, &request, context);
            change.plan().await?;
            let report = Box::pin(change.execute()).await?;
            if !report.is_preliminary {
                return Ok(report);
            }
        }
    }

    /// Returns the machine and the content of each volume that a task uses.
    pub(crate) async fn read_used(&self) -> BTreeMap<String, (String, Log)> {
        let world = &self.player.bench.world;
        let tasks = self.settle().await;
        let used = tasks.iter().flat_map(|task| {
            let machine = world.name_of(&task.host).unwrap().to_string();
            list_mounted(task).map(move |volume| {
                (volume.to_owned(), (machine.clone(), world.read_volume(&task.host, volume)))
            })
        });
        used.collect()
    }
}

/// Returns whether the kill has come before the end.
async fn play(loss: &Loss) -> Result<bool, String> {
    let site = Box::pin(Site::with_databases(loss)).await;
    let world = &site.player.bench.world;
    let saved = world.take_off_site_backup();
    let before = site.read_used().await;
    loss.lost.iter().for_each(|machine| site.lose(machine));
    site.settle().await;
    if world.swarms.has_leader() {
        // The backups of the following nights lack the lost machines.
        world.take_off_site_backup();
    }
    let options = loss.to_options();
    let run = || Box::pin(site.replace(&loss.lost, &options));
    let mut ended = kill_after(loss.kill.unwrap_or(usize::MAX), run()).await;
    let is_killed = ended.is_none();
    if is_killed {
        site.settle().await;
        let cluster = site.open();
        let context = site.player.context(&site.cancel);
        let repair =
            Box::pin(plan(cluster.home(), &site.player.name, &ClusterSpec::default(), context))
                .await;
        let has_mark = check_replaced(&cluster).is_err();
        if has_mark && repair.is_ok() {
            return Err("a repair would run".into());
        }
        let is_running = |name: &String| {
            world.driver.machines().iter().any(|(id, ..)| id.machine.as_str() == name)
        };
        let has_ended = !has_mark
            && loss
                .lost
                .iter()
                .all(|name| is_running(name) || cluster.record().machine(name).is_none());
        ended = Some(if has_ended { Ok(ReplacementReport::default()) } else { run().await });
    }
    ended.unwrap().map_err(|error| format!("it fails: {error}: {error:?}"))?;
    let after = site.read_used().await;
    site.player.check_data()?;
    let access = site.connect().await;
    let mut places = Vec::new();
    for machine in loss.list_machines() {
        let is_lost = loss.lost.contains(&machine);
        let successor = loss.with.as_ref().filter(|_| is_lost).unwrap_or(&machine);
        let volume = name_volume(&machine);
        let wanted = if is_lost { &saved[&volume] } else { &before[&volume].1 };
        if !after.get(&volume).is_some_and(|(own, log)| own == successor && log.starts_with(wanted))
        {
            return Err(format!(
                "{volume} is {:?}, instead of {wanted:?} on {successor}",
                after.get(&volume)
            ));
        }
        places.push(format!("{successor}:{volume}"));
        let id = &access.find_node(successor).map_err(|error| error.to_string())?.id;
        let node = access.nodes.iter().find(|node| node.id == *id).unwrap();
        let lacks_role = machine.starts_with("manager") && node.manager.is_none();
        if lacks_role || !node.labels.contains_key(&machine) {
            return Err(format!("{successor} lacks the role or the label of {machine}: {node:?}"));
        }
    }
    let mut volumes = world.list_volumes();
    // A killed run may have restored a volume without noting that.
    volumes.retain(|place| !(places.contains(place) || is_killed && place.ends_with(".old")));
    if !volumes.is_empty() || access.nodes.len() != site.open().record().machines.len() {
        return Err(format!("it leaves the volumes {volumes:?}, and the nodes {:?}", access.nodes));
    }
    Ok(is_killed)
}

pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> T {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(Box::pin(work))
}

/// Plays losses on all processors, and returns the number of kills.
fn check(losses: &[Loss]) -> usize {
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let share = |offset| {
        let own = losses.iter().skip(offset).step_by(threads);
        Vec::from_iter(
            own.map(|loss| block_on(play(loss)).map_err(|error| format!("{loss:?}: {error}"))),
        )
    };
    let results: Vec<_> = thread::scope(|scope| {
        let shares = Vec::from_iter((0..threads).map(|offset| scope.spawn(move || share(offset))));
        shares.into_iter().flat_map(|share| share.join().unwrap()).collect()
    });
    let failures = Vec::from_iter(results.iter().filter_map(|result| result.clone().err()));
    assert!(failures.is_empty(), "{} fail:\n{}", failures.len(), failures.join("\n\n"));
    results.into_iter().flatten().filter(|is_killed| *is_killed).count()
}

/// Lists each loss of each cluster. Only the first manager differs from the others, because the backup has its state.
fn list_losses() -> Vec<Loss> {
    let mut losses = Vec::new();
    for managers in 1..=MOST_MACHINES {
        for workers in 0..=MOST_MACHINES - managers {
            let cluster = Loss::new(managers, workers, &[]);
            let names = cluster.list_machines();
            for (first, last) in
                (0..2).flat_map(|first| (1..=managers).map(move |last| (first, last)))
            {
                for lost_workers in 0..=workers {
                    let lost =
                        [&names[first..last], &names[managers..managers + lost_workers]].concat();
                    losses.extend((!lost.is_empty()).then(|| Loss { lost, ..cluster.clone() }));
                }
            }
        }
    }
    losses
}

/// Returns the number of steps from one kill to the next.
pub(crate) fn read_stride() -> usize {
    usize::try_from(variable("SKEP_STRIDE").unwrap_or(57)).unwrap()
}

#[test]
fn new_machines_replace_any_loss() {
    check(&list_losses());
}

#[test]
fn a_survivor_takes_over_after_any_loss() {
    let taken_over = list_losses().into_iter().filter_map(|loss| {
        let with = loss.list_machines().into_iter().rfind(|name| !loss.lost.contains(name))?;
        Some(Loss { with: Some(with), ..loss })
    });
    check(&Vec::from_iter(taken_over));
}

#[test]
fn the_same_command_continues_after_a_kill() {
    let stride = read_stride();
    let with = |name: &str, loss| Loss { with: Some(name.into()), ..loss };
    for loss in [
        Loss::new(1, 0, &["manager1"]),
        Loss::new(1, 1, &["worker1"]),
        Loss::new(1, 1, &["manager1"]),
        Loss::new(3, 0, &["manager1"]),
        Loss::new(3, 1, &["manager1", "manager2"]),
        with("worker1", Loss::new(1, 1, &["manager1"])),
        with("worker1", Loss::new(3, 1, &["manager2"])),
    ] {
        let mut steps = (1..).step_by(stride);
        // The kills continue until a run ends before its kill.
        while {
            let batch =
                steps.by_ref().take(4).map(|kill| Loss { kill: Some(kill), ..loss.clone() });
            check(&Vec::from_iter(batch)) == 4
        } {}
        assert!(steps.next() > Some(4 * stride), "{loss:?} has no steps");
    }
}

#[test]
fn the_newest_copy_counts_although_the_state_is_that_of_a_backup() {
    block_on(async {
        let loss = Loss::new(1, 2, &["manager1"]);
        let site = Box::pin(Site::with_databases(&loss)).await;
        let saved = site.player.bench.world.take_off_site_backup();
        site.move_volume("manager1_data", "worker1").await;
        site.move_volume("worker2_data", "manager1").await;
        let before = site.read_used().await;
        site.lose("manager1");
        site.replace(&loss.lost, &loss.to_options()).await.unwrap();
        let after = site.read_used().await;
        assert_eq!(after["manager1_data"].0, "worker1");
        assert!(after["manager1_data"].1.starts_with(&before["manager1_data"].1));
        assert!(after["worker2_data"].1.starts_with(&saved["worker2_data"]));
    });
}

#[test]
fn a_volume_that_has_moved_to_the_lost_machine_comes_from_its_former_node() {
    block_on(async {
        let loss = Loss::new(1, 2, &["worker2"]);
        let site = Box::pin(Site::with_databases(&loss)).await;
        let world = &site.player.bench.world;
        let saved = world.take_off_site_backup();
        site.move_volume("worker1_data", "worker2").await;
        site.lose("worker2");
        // The next backup has only a stray copy.
        world.damage(&"manager1".parse().unwrap(), |guest| {
            guest.volumes.open("worker1_data").push(0);
        });
        world.take_off_site_backup();
        site.replace(&loss.lost, &loss.to_options()).await.unwrap();
        let (machine, log) = &site.read_used().await["worker1_data"];
        assert!(
            machine == "worker2" && log.starts_with(&saved["worker1_data"]),
            "{machine}: {log:?}"
        );
    });
}

#[test]
fn no_old_version_starts_on_newer_data() {
    block_on(async {
        let loss = Loss::new(1, 1, &["manager1"]);
        let site = Box::pin(Site::with_databases(&loss)).await;
        site.player.bench.world.take_off_site_backup();
        let manager = site.connect().await.manager;
        let mut service: Value =
            manager.get_json("/services/worker1_db", &[], &site.cancel).await.unwrap();
        service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = "localhost/tool:2".into();
        let path = format!("/services/{}/update", service["ID"].as_str().unwrap());
        let version = service["Version"]["Index"].to_string();
        manager
            .post_json(&path, &[("version", &version)], &service["Spec"], &site.cancel)
            .await
            .unwrap();
        site.settle().await;
        site.lose("manager1");
        site.player.bench.world.observe_tasks(|tasks| {
            let mut own = tasks.iter().filter(|task| task.service["Spec"]["Name"] == "worker1_db");
            assert!(own.all(
                |task| task.service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] != IMAGE
            ));
        });
        let report = site.replace(&loss.lost, &loss.to_options()).await.unwrap();
        assert_eq!(Vec::from_iter(report.waiting), ["worker1_db"]);
        assert_eq!(Vec::from_iter(site.read_used().await.into_keys()), ["manager1_data"]);
    });
}

#[test]
fn data_without_a_backup_is_only_lost_on_request() {
    block_on(async {
        let loss = Loss::new(1, 1, &["worker1"]);
        let site = Box::pin(Site::with_databases(&loss)).await;
        site.lose("worker1");
        let mut options = loss.to_options();
        let refused = site.replace(&loss.lost, &options).await.unwrap_err();
        assert!(
            matches!(refused, ClusterError::Recovery(RecoveryError::NoBackup { .. })),
            "{refused:?}"
        );
        assert_eq!(site.player.bench.world.driver.machines().len(), 1);
        options.accepts_data_loss = true;
        site.replace(&loss.lost, &options).await.unwrap();
        assert_eq!(site.read_used().await["worker1_data"].0, "worker1");
    });
}

#[test]
fn the_volumes_of_a_working_machine_move_whatever_is_killed() {
    for kill in (0..).step_by(read_stride()) {
        let is_killed = block_on(async {
            let loss = Loss { with: Some("worker1".into()), ..Loss::new(1, 1, &["manager1"]) };
            let site = Box::pin(Site::with_databases(&loss)).await;
            let before = site.read_used().await;
            let options = loss.to_options();
            let ended = kill_after(kill, Box::pin(site.replace(&loss.lost, &options))).await;
            let is_killed = ended.transpose().unwrap().is_none();
            if check_replaced(&site.open()).is_err() || site.open().record().machines.len() > 1 {
                site.settle().await;
                site.replace(&loss.lost, &options)
                    .await
                    .unwrap_or_else(|error| panic!("{kill}: {error:?}"));
            }
            let (machine, log) = &site.read_used().await["manager1_data"];
            assert!(machine == "worker1" && log.starts_with(&before["manager1_data"].1), "{kill}");
            site.player.check_data().unwrap();
            assert_eq!(site.connect().await.nodes.len(), 1, "{kill}");
            is_killed
        });
        if !is_killed {
            return assert!(kill > read_stride());
        }
    }
}
