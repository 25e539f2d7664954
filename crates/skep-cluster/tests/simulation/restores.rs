//! A whole restore that is killed at each step, or whose dump fails. A colleague, who only has the marks of the hosts, then
//! deploys and restores. The invariants:
//!
//! - Once anything has changed, a deployment is refused until the restore ends.
//! - The colleague's restore needs no `--force`, and brings all data back.
//! - After that, no restore rewinds the cluster without `--force`.

use std::{collections::BTreeMap, future::poll_fn, sync::Arc, task::Poll};

use skep_cluster::{
    ClusterError, ClusterSpec,
    backup::{Backup, Permissions, VolumeRestoration},
    backups::{Repository, Restic, Selector},
    change::{self, Change},
    deployment::Deployment,
    error::RecoveryError,
    plan::plan,
    recovery::is_restoring,
};
use skep_service::stack::Workflow;

use crate::{
    commands::load_named_stack,
    history::Command,
    images::IMAGE,
    losses::{Loss, block_on, read_stride},
    planned::Runner,
    player::kill_after,
    site::Site,
    volumes::Log,
};

const WAYS: [&str; 3] = ["whole", "volume", "data only"];

pub(crate) fn open_repository() -> Repository {
    Repository::new("/backups", "restic@sha256:0", &[])
}

impl Site {
    /// Returns two nodes with databases, and the volumes in their backup.
    async fn with_backup() -> (Self, BTreeMap<String, Log>) {
        let site = Box::pin(Self::with_databases(&Loss::new(1, 1, &[]))).await;
        let saved = site.player.bench.world.take_off_site_backup();
        site.settle().await;
        (site, saved)
    }

    async fn replace_all_machines(&self) {
        for command in [Command::Down, Command::Up { managers: 1, workers: 1 }] {
            Box::pin(self.player.run_command(&command, true, &self.cancel)).await.unwrap();
        }
    }

    async fn fetch_backup(
        &self,
        uses_dumps: bool,
        is_copy: bool,
    ) -> Result<Arc<Backup>, ClusterError> {
        let context = self.player.context(&self.cancel);
        let cluster = self.open();
        let repository = open_repository();
        let restic = Restic::connect_to_any(&repository, &cluster, context).await?;
        let mut backup =
            Box::pin(Backup::fetch(&restic, &Selector::Newest, is_copy, context)).await?;
        if uses_dumps {
            backup.use_dumps()?;
        }
        Ok(Arc::new(backup))
    }

    async fn restore(&self, force: bool, uses_dumps: bool) -> Result<(), ClusterError> {
        let context = self.player.context(&self.cancel);
        let backup = Box::pin(self.fetch_backup(uses_dumps, false)).await?;
        self.show_and_execute(change::restore_swarm(&self.open(), &backup, force, context)).await
    }

    /// Loads the dump of `worker1_db` in a running swarm, with one of the [`WAYS`].
    async fn load_dump(&self, way: &str, force: bool) -> Result<(), ClusterError> {
        let context = self.player.context(&self.cancel);
        let cluster = &self.open();
        match way {
            "whole" => Box::pin(self.restore(force, true)).await,
            "volume" => {
                let target = &open_repository();
                let volumes = &["worker1_data".into()];
                let newest = &Selector::Newest;
                let plan = VolumeRestoration::plan(cluster, target, newest, volumes, true, context);
                let change = change::restore_volume(cluster, Box::pin(plan).await?, context);
                self.show_and_execute(change).await
            }
            _ => {
                let file = format!(
                    "{{services: {{db: {{image: {IMAGE}, volumes: ['data:/data']}}}}, volumes: {{data: }}}}"
                );
                let stacks =
                    [Deployment::new(load_named_stack("worker1", file), Workflow::default())];
                let backup = Box::pin(self.fetch_backup(true, false)).await?;
                let allowed = Permissions { force, takes_over: false };
                self.show_and_execute(change::restore_data(
                    cluster, &backup, &stacks, allowed, context,
                ))
                .await
            }
        }
    }

    async fn show_and_execute(&self, change: Change<'_, ()>) -> Result<(), ClusterError> {
        for (text, _) in change.plan().await?.steps {
            let text = text.replace("~ empty volume", "~ restore volume");
            self.player.bench.world.with_ledger(|ledger| ledger.note_told(&text));
        }
        Box::pin(change.execute()).await
    }

    async fn plan_deployment(&self) -> Result<(), ClusterError> {
        let context = self.player.context(&self.cancel);
        let home = &self.player.bench.home;
        Box::pin(plan(home, &self.player.name, &ClusterSpec::default(), context)).await.map(drop)
    }

    fn break_restore_command(&self, is_broken: bool) {
        let worker = &"worker1".parse().unwrap();
        self.player
            .bench
            .world
            .damage(worker, |guest| guest.volumes.has_broken_restore = is_broken);
    }

    async fn has_data(&self, wanted: &BTreeMap<String, Log>) -> bool {
        let used = self.read_used().await;
        wanted.iter().all(|(name, log)| used.get(name).is_some_and(|own| own.1.starts_with(log)))
    }
}

/// Returns whether the kill has come before the end.
async fn play_kill(steps: usize, uses_dumps: bool) -> bool {
    let (site, saved) = Box::pin(Site::with_backup()).await;
    Box::pin(site.replace_all_machines()).await;
    let ended = kill_after(steps, Box::pin(site.restore(false, uses_dumps))).await;
    let is_killed = ended.transpose().unwrap().is_none();
    let cluster = site.open();
    let layout = cluster.home().layout().cluster(&site.player.name);
    skep_store::file::remove(&layout.directory().join("recovery.tar.gz")).unwrap();
    site.settle().await;
    let is_untouched = site.player.bench.world.list_volumes().is_empty();
    if is_restoring(&cluster) {
        assert!(site.plan_deployment().await.is_err(), "{steps}");
    }
    if is_restoring(&cluster) || is_untouched {
        let restored = Box::pin(site.restore(false, uses_dumps)).await;
        restored.unwrap_or_else(|error| panic!("{steps}: {error:?}"));
    }
    assert!(site.has_data(&saved).await, "{steps}");
    site.plan_deployment().await.unwrap_or_else(|error| panic!("{steps}: {error:?}"));
    let again = Box::pin(site.restore(false, uses_dumps)).await;
    assert!(
        matches!(again, Err(ClusterError::Recovery(RecoveryError::SwarmRuns { .. }))),
        "{steps}"
    );
    is_killed
}

#[test]
fn a_colleague_finishes_a_killed_restore_and_deploys_nothing_until_then() {
    // The load of a dump has many steps that only wait.
    for (uses_dumps, divisor) in [(false, 8), (true, 3)] {
        let stride = read_stride().div_ceil(divisor);
        let kills =
            (1..).step_by(stride).take_while(|steps| block_on(play_kill(*steps, uses_dumps)));
        assert!(kills.count() > 10);
    }
}

#[test]
fn a_failed_dump_returns_a_running_swarm_to_its_state_and_its_data() {
    block_on(async {
        let (site, _) = Box::pin(Site::with_backup()).await;
        let secret = &serde_json::json!({"Name": "newer"});
        let manager = site.connect().await.manager;
        manager.post_json("/secrets/create", &[], secret, &site.cancel).await.unwrap();
        let used = site.read_used().await.into_iter();
        let before = used.map(|(name, (_, log))| (name, log)).collect();
        site.break_restore_command(true);
        let failed = Box::pin(site.restore(true, true)).await;
        assert!(matches!(failed, Err(ClusterError::RestoreCommand { .. })), "{failed:?}");
        assert!(site.has_data(&before).await);
        let manager = site.connect().await.manager;
        let secrets: serde_json::Value =
            manager.get_json("/secrets", &[], &site.cancel).await.unwrap();
        assert_eq!(secrets[0]["Spec"]["Name"], "newer");
        site.plan_deployment().await.unwrap();
    });
}

#[test]
fn a_dump_that_fails_in_the_services_own_task_is_taken_back_too() {
    for way in WAYS {
        block_on(async {
            let (site, _) = Box::pin(Site::with_backup()).await;
            let used = site.read_used().await.into_iter();
            let before = used.map(|(name, (_, log))| (name, log)).collect();
            site.break_restore_command(true);
            let world = &site.player.bench.world;
            world.damage(&"worker1".parse().unwrap(), |guest| guest.volumes.loads_into_memory = 1);
            let failed = Box::pin(site.load_dump(way, true)).await;
            assert!(
                matches!(failed, Err(ClusterError::RestoreCommand { .. })),
                "{way}: {failed:?}"
            );
            assert!(site.has_data(&before).await, "{way}");
            assert!(!is_restoring(&site.open()), "{way}");
        });
    }
}

#[test]
fn a_restore_that_is_killed_after_its_services_have_started_continues_without_force() {
    for way in WAYS {
        block_on(async {
            let (site, saved) = Box::pin(Site::with_backup()).await;
            let world = &site.player.bench.world;
            let worker = &"worker1".parse().unwrap();
            world.damage(worker, |guest| guest.volumes.loads_into_memory = 2);
            // The stand-in has loaded the dump, and now the service's own task does.
            let mut restore = Box::pin(site.load_dump(way, true));
            poll_fn(|context| {
                assert!(restore.as_mut().poll(context).is_pending(), "{way}");
                let mut loads_left = 0;
                world.damage(worker, |guest| loads_left = guest.volumes.loads_into_memory);
                if loads_left == 0 { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
            drop(restore);
            assert!(is_restoring(&site.open()), "{way}");
            let repeated = Box::pin(site.load_dump(way, false)).await;
            repeated.unwrap_or_else(|error| panic!("{way}: {error:?}"));
            assert!(!is_restoring(&site.open()), "{way}");
            let saved = saved.into_iter().filter(|(name, _)| name == "worker1_data").collect();
            assert!(site.has_data(&saved).await, "{way}");
        });
    }
}

#[test]
fn after_a_failed_dump_on_new_machines_the_service_waits_for_its_data() {
    for way_out in ["files", "correction", "abandon"] {
        block_on(async {
            let (site, saved) = Box::pin(Site::with_backup()).await;
            Box::pin(site.replace_all_machines()).await;
            site.break_restore_command(true);
            Box::pin(site.restore(false, true)).await.unwrap_err();
            site.plan_deployment().await.unwrap_err();
            assert_eq!(Vec::from_iter(site.read_used().await.into_keys()), ["manager1_data"]);
            site.break_restore_command(way_out == "files");
            if way_out == "abandon" {
                let context = site.player.context(&site.cancel);
                let runner = Runner { player: &site.player, context, is_undisturbed: false };
                Box::pin(site.player.recover(false, runner)).await.unwrap();
                assert_eq!(Vec::from_iter(site.read_used().await.into_keys()), ["manager1_data"]);
                assert!(!site.player.bench.world.list_volumes().contains("worker1:worker1_data"));
            } else {
                Box::pin(site.restore(false, way_out == "correction")).await.unwrap();
                assert!(site.has_data(&saved).await, "{way_out}");
            }
            assert!(!is_restoring(&site.open()));
        });
    }
}

#[test]
fn a_copy_refuses_a_service_that_it_cannot_isolate() {
    block_on(async {
        let (mut site, _) = Box::pin(Site::with_backup()).await;
        let file = format!(
            "{{services: {{mail: {{image: {IMAGE}, networks: [host]}}}}, networks: {{host: {{external: true}}}}}}"
        );
        let stacks = [Deployment::new(load_named_stack("shop", file), Workflow::default())];
        let is_refusal =
            |error: ClusterError| error.to_string().contains("cannot isolate shop_mail");
        Box::pin(site.replace_all_machines()).await;
        site.cluster = site.open();
        let context = site.player.context(&site.cancel);
        let cluster = &site.cluster;
        let backup = &Box::pin(site.fetch_backup(false, true)).await.unwrap();
        let restore =
            |stacks| change::restore_data(cluster, backup, stacks, Permissions::default(), context);
        assert!(is_refusal(Box::pin(restore(&stacks).execute()).await.unwrap_err()));
        assert!(!is_restoring(cluster));
        Box::pin(restore(&[]).execute()).await.unwrap();
        assert!(is_refusal(Box::pin(site.run_deployment(&stacks[0])).await.unwrap_err()));
    });
}

#[test]
fn an_incomplete_backup_takes_the_missing_volume_from_an_earlier_one() {
    block_on(async {
        let (site, mut saved) = Box::pin(Site::with_backup()).await;
        site.lose("worker1");
        site.settle().await;
        saved.extend(site.player.bench.world.take_off_site_backup());
        Box::pin(site.replace_all_machines()).await;
        Box::pin(site.restore(false, false)).await.unwrap();
        assert!(site.has_data(&saved).await);
    });
}
