//! The commands about data, and the invariant that a backup has every volume, or names those that it lacks.

use std::{path::PathBuf, sync::Arc};

use serde_json::json;
use skep_cluster::{
    Cluster, ClusterError,
    backup::{Backup, BackupKey, BackupRequest, VolumeRestoration},
    backups::Selector,
    change,
    connect::nodes::SwarmAccess,
    deployment::Deployment,
    error::RecoveryError,
    recovery::RecoveryOptions,
    state::readings::take_readings,
    volumes::{VolumePlace, list_volumes, select_copy},
};
use skep_context::Context;
use skep_model::ReadingKind;
use skep_service::stack::Workflow;

use crate::{
    commands::{await_tasks, edit_spec, load_stack},
    history::{DataCommand, Edit, MountKind},
    images::IMAGE,
    planned::Runner,
    player::Player,
    restores::open_repository,
};

const VOLUME: &str = "shop_data";
const SPARE_VOLUME: &str = "spare";

/// In nanoseconds; longer than an upgrade needs to reach a node.
const RESTART_DELAY: u64 = 40_000_000_000;

/// Returns a Compose file with the service `db`.
fn write_stack(kind: MountKind, version: usize) -> String {
    let (mount, replicas) = match kind {
        MountKind::Named => ("data:/data", 1),
        MountKind::Anonymous => ("/data", 1),
        MountKind::Directory => ("/srv/db:/data", 1),
        MountKind::Replicated => ("data:/data", 2),
    };
    format!(
        "services:\n  db: {{image: {IMAGE}, command: [v{version}], volumes: ['{mount}'], deploy: {{replicas: {replicas}}}}}\n\
         volumes: {{data: {{}}}}"
    )
}

impl Player {
    pub(crate) async fn run_on_data(
        &self,
        cluster: &Cluster,
        command: DataCommand,
        runner: Runner<'_>,
    ) -> Result<(), ClusterError> {
        let (context, cancel) = (runner.context, runner.context.cancel);
        match command {
            DataCommand::Deploy(version) => {
                self.deploy_stack(cluster, write_stack(MountKind::Named, version), runner).await
            }
            DataCommand::DeployWith(kind, version) => {
                self.deploy_stack(cluster, write_stack(kind, version), runner).await
            }
            DataCommand::DeployByDocker(kind) => {
                let (manager, _) = cluster.manager(cancel).await?;
                for service in load_stack(write_stack(kind, 0)).services {
                    manager.post_json("/services/create", &[], &service.spec, cancel).await?;
                }
                await_tasks(&manager, cancel).await
            }
            DataCommand::Create => {
                let mounts = [json!({ "Type": "volume", "Source": VOLUME, "Target": "/data" })];
                let task = json!({
                    "ContainerSpec": { "Image": IMAGE, "Mounts": mounts },
                    "RestartPolicy": { "Condition": "any", "Delay": RESTART_DELAY },
                });
                let mode = json!({ "Replicated": { "Replicas": 1 } });
                let spec = json!({ "Name": "db", "TaskTemplate": task, "Mode": mode });
                let (manager, _) = cluster.manager(cancel).await?;
                manager.post_json("/services/create", &[], &spec, cancel).await?;
                await_tasks(&manager, cancel).await
            }
            DataCommand::CreateSecret(number) => {
                let spec = json!({ "Name": format!("secret{number}") });
                let (manager, _) = cluster.manager(cancel).await?;
                Ok(manager.post_json("/secrets/create", &[], &spec, cancel).await.map(drop)?)
            }
            DataCommand::Backup => self.back_up(cluster, runner).await,
            DataCommand::Restore => {
                let backup = self.open_backup(context).await?;
                runner
                    .execute_shown(change::restore_swarm(cluster, &backup, true, context))
                    .await?;
                await_tasks(&self.open_cluster()?.manager(cancel).await?.0, cancel).await
            }
            DataCommand::RestoreVolume => {
                let target = open_repository();
                let volumes = &[VOLUME.into()];
                let plan = VolumeRestoration::plan(
                    cluster,
                    &target,
                    &Selector::Newest,
                    volumes,
                    false,
                    context,
                );
                let change = change::restore_volume(cluster, Box::pin(plan).await?, context);
                runner.execute_shown(change).await
            }
            _ => {
                let access = SwarmAccess::of_cluster(cluster, cancel).await?;
                Box::pin(self.run_on_volumes(&access, command, runner)).await?;
                await_tasks(access.services().engine(), cancel).await
            }
        }
    }

    async fn run_on_volumes(
        &self,
        access: &SwarmAccess,
        command: DataCommand,
        runner: Runner<'_>,
    ) -> Result<(), ClusterError> {
        let context = runner.context;
        let place = |machine, name: &str| VolumePlace {
            node: self.machine(machine).map(|name| name.to_string()).unwrap_or_default(),
            name: name.into(),
        };
        match command {
            DataCommand::Move(machine) => {
                runner.execute(change::move_volume(access, &place(machine, VOLUME), context)).await
            }
            DataCommand::Evacuate(machine) => {
                let name = place(machine, VOLUME).node;
                let nodes = access.nodes().iter().filter(|node| node.hostname == name);
                let nodes = Vec::from_iter(nodes.map(|node| node.id.clone()));
                runner.execute(change::move_volumes_from(access, &nodes, context)).await
            }
            DataCommand::Copy(machine) => {
                let volumes = list_volumes(access, false, context.cancel).await?;
                let (from, to) = (select_copy(&volumes, VOLUME)?, place(machine, SPARE_VOLUME));
                runner.execute(change::copy_volume(access, from, &to, context)).await
            }
            DataCommand::Import(machine) => {
                let archive = self.bench.directory.path().join("volume.tar");
                std::fs::write(&archive, "[0]").unwrap();
                let to = place(machine, SPARE_VOLUME);
                runner.execute(change::import_volume(access, &archive, &to, context)).await
            }
            DataCommand::Prune => {
                let volumes = list_volumes(access, false, context.cancel).await?;
                let unused = Vec::from_iter(volumes.iter().filter(|volume| volume.is_unused()));
                runner.execute_shown(change::remove_volumes(access, &unused, false, context)).await
            }
            _ => unreachable!("{command:?} names no volume"),
        }
    }

    async fn deploy_stack(
        &self,
        cluster: &Cluster,
        file: String,
        runner: Runner<'_>,
    ) -> Result<(), ClusterError> {
        let Some(mut spec) = edit_spec(cluster, Edit::Nothing, self.bench.directory.path()) else {
            return Ok(());
        };
        let project = load_stack(file);
        let deployment = Deployment::new(project.clone(), Workflow::default());
        (spec.stacks, spec.deployments) = (Some(vec![project]), vec![deployment]);
        runner.apply(&self.with_driver(spec)).await
    }

    async fn back_up(&self, cluster: &Cluster, runner: Runner<'_>) -> Result<(), ClusterError> {
        let request = BackupRequest::new(self.backup_path(), BackupKey::None);
        let before = self.bench.world.list_volumes();
        runner.execute(change::back_up_swarm(cluster, &request, runner.context)).await?;
        let lasting = &before & &self.bench.world.list_volumes();
        let manifest = json!(self.open_backup(runner.context).await?.manifest());
        let listed =
            ["volumes", "omitted"].map(|key| manifest[key].as_array().into_iter().flatten());
        let name = |one: &serde_json::Value| {
            Some(format!("{}:{}", one["node"].as_str()?, one["name"].as_str()?))
        };
        let lacking = &lasting - &listed.into_iter().flatten().filter_map(name).collect();
        if !lacking.is_empty() {
            let text = format!("has written a backup that lacks {lacking:?}");
            self.bench.world.with_ledger(|ledger| ledger.violation = Some(text));
        }
        Ok(())
    }

    /// Ends an interrupted move as `status --check` advises. Returns whether it reports one.
    pub(crate) async fn end_move(
        &self,
        cluster: &Cluster,
        runner: Runner<'_>,
    ) -> Result<bool, ClusterError> {
        let cancel = runner.context.cancel;
        let readings = Box::pin(take_readings(cluster, None, cancel)).await;
        let mut problems = readings.into_iter().filter(|one| one.is_problem);
        let Some(found) = problems.find(|one| one.kind == ReadingKind::UnfinishedMove) else {
            return Ok(false);
        };
        let access = SwarmAccess::of_cluster(cluster, cancel).await?;
        let place = VolumePlace { node: found.machine, name: VOLUME.into() };
        runner.execute(change::move_volume(&access, &place, runner.context)).await?;
        Ok(true)
    }

    /// Runs `swarm recover`, which uses the last backup if no manager has a state.
    pub(crate) async fn recover(
        &self,
        managers_are_gone: bool,
        runner: Runner<'_>,
    ) -> Result<(), ClusterError> {
        let (cluster, context) = (self.open_cluster()?, runner.context);
        let mut options = RecoveryOptions::default();
        options.managers_are_gone = managers_are_gone;
        match runner.execute_shown(change::recover_swarm(&cluster, &options, context)).await {
            Err(ClusterError::Recovery(RecoveryError::NoState { last_backup: Some(_) })) => {
                options.backup = Some(self.open_backup(context).await?);
                runner.execute_shown(change::recover_swarm(&cluster, &options, context)).await
            }
            result => result,
        }
    }

    fn backup_path(&self) -> PathBuf {
        self.bench.directory.path().join("backup.tar")
    }

    async fn open_backup(&self, context: Context<'_>) -> Result<Arc<Backup>, ClusterError> {
        Ok(Backup::open(&self.backup_path(), BackupKey::None, context.cancel).await?.into())
    }
}
