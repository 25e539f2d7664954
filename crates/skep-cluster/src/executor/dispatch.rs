//! The code of each operation.

use std::time::UNIX_EPOCH;

use skep_access::{
    ClusterError,
    connect::answers::{self, Scope},
    state::{problems::set_clock, readiness::NodeWait},
};
use skep_data::volumes;
use skep_deploy::{images, node_program::equip_machines};
use skep_guest::Guest;
use skep_lifecycle::{
    certificates::update as certificates,
    import::machine::import_machine,
    machines::{
        adopt::without_force, create::create, dissolution::dissolve_swarm, down::down, maintenance,
        registry, remove::remove_cleared, reset, switch::switch_and_check, switch_all,
    },
    network::state::Upcoming,
    snapshots::{self, clones},
    upgrade::{Attempt, systems::prepare_guest_system},
};
use skep_recovery::{backup::take_backup, rejoin::rejoin_node};
use skep_service::Services;
use tokio_util::sync::CancellationToken;

use super::{Executor, Output, Pending, Run, assembly};
use crate::operation::Operation;

/// Boxes an operation, so that the executor's future is not as large as the largest one.
fn boxed<'a, T: Send + 'static>(
    work: impl Future<Output = Result<T, ClusterError>> + Send + 'a,
) -> Pending<'a, Output> {
    Box::pin(async move { Ok(Box::new(work.await?) as Output) })
}

/// Reports a cancellation instead of the error that it has caused, which would claim a failed upgrade.
async fn unless_cancelled<T>(
    cancel: &CancellationToken,
    work: impl Future<Output = Result<T, ClusterError>>,
) -> Result<T, ClusterError> {
    match Box::pin(work).await {
        Err(_) if cancel.is_cancelled() => Err(ClusterError::Cancelled),
        ended => ended,
    }
}

impl Executor<'_> {
    /// Returns the result of the previous phase of a node's upgrade.
    fn take_attempt(&self) -> Result<Attempt, ClusterError> {
        self.take_outputs().pop().ok_or_else(|| ClusterError::request("no upgrade has begun"))
    }
}

impl Run<'_> {
    #[expect(clippy::too_many_lines, reason = "one arm for each operation")]
    pub(super) fn dispatch<'o>(
        &'o self,
        operation: &'o Operation,
    ) -> Result<Pending<'o, Output>, ClusterError> {
        let executor = self.executor;
        let context = executor.context;
        let cancel = executor.context.cancel;
        let force = executor.force;
        let open = move || executor.open_cluster();
        Ok(match operation {
            Operation::CreateMachine(new) => boxed(async move {
                // The machine's cluster is only known now.
                let cluster = self.create_machine(new).await?;
                super::Executor::of_cluster(&cluster, context).finish_firewall().await?;
                Ok(cluster)
            }),
            Operation::AdoptHost(new) => boxed(async move {
                let home = executor.place()?.0;
                create(home, (**new).clone(), |_| {}, context)
                    .await
                    .map(drop)
                    .map_err(without_force)
            }),
            Operation::ImportMachine(machine) => {
                boxed(import_machine(executor.place()?.0, machine, context))
            }
            Operation::Power { machine, power, from, .. } => {
                boxed(
                    async move { switch_and_check(&open()?, machine, *power, *from, context).await },
                )
            }
            Operation::AwaitTasks(ended) => {
                boxed(async move { ended.until_running_again(&open()?, context).await })
            }
            Operation::AwaitLogin { machine } => boxed(async move {
                let cluster = open()?;
                Ok(Guest::wait(&cluster.access(cluster.machine(machine.as_str())?)?, context)
                    .await
                    .map(drop)?)
            }),
            Operation::Revive { machine } => boxed(self.revive(machine)),
            Operation::ReconnectNode { machine } => boxed(async move {
                let step = context.events.step(machine, "waiting for its node");
                step.end_with(
                    NodeWait::new(&open()?, std::slice::from_ref(machine), context).repair().await,
                )
            }),
            Operation::Provision { machine } => boxed(async move {
                maintenance::provision_machine(&open()?, machine, false, context).await
            }),
            Operation::RepairHost(repair) => boxed(async move {
                let cluster = open()?;
                if repair.interrupts {
                    // The restart waits for its tasks, and the same cleanup may have deleted their health check.
                    equip_machines(&cluster, std::slice::from_ref(&repair.machine), context).await;
                }
                repair.run(&cluster, context).await
            }),
            Operation::UpgradeEngine { machine } => {
                boxed(
                    async move { maintenance::upgrade_engine(&open()?, machine, "", context).await },
                )
            }
            Operation::PrepareGuestSystem(engine) => {
                boxed(async move { prepare_guest_system(&open()?, *engine, context).await })
            }
            Operation::BeginUpgrade(upgrade) => {
                boxed(unless_cancelled(
                    cancel,
                    async move { upgrade.begin(&open()?, context).await },
                ))
            }
            Operation::DrainForUpgrade { .. } => {
                boxed(unless_cancelled(cancel, executor.take_attempt()?.drain(context)))
            }
            Operation::ReplaceSystem { .. } => {
                boxed(unless_cancelled(cancel, executor.take_attempt()?.replace_system(context)))
            }
            Operation::UpgradeNode(_) => {
                boxed(unless_cancelled(cancel, executor.take_attempt()?.finish(context)))
            }
            Operation::ReleaseServices { .. } => boxed(async move {
                Ok(Services::new(executor.find_swarm().await?.engine())
                    .release_held_tasks(cancel)
                    .await?)
            }),
            Operation::ConfigureEngine { machine, settings, .. } => boxed(async move {
                maintenance::configure_engine(&open()?, machine, settings, context).await
            }),
            Operation::RenewStoreCertificates { client } => boxed(async move {
                maintenance::renew_store_certificates(executor.place()?.0, *client, context)
            }),
            Operation::RenewCertificates { machine, is_forced } => boxed(async move {
                maintenance::provision_machine(&open()?, machine, *is_forced, context).await
            }),
            Operation::RunScript { machine, script, text } => {
                boxed(self.run_script(machine, script, text))
            }
            Operation::Resize { machine, to, .. } => boxed(self.resize(machine, *to)),
            Operation::Remount { machine, mounts } => boxed(self.remount(machine, mounts)),
            Operation::SetClock { machine } => boxed(async move {
                let cluster = open()?;
                set_clock(&cluster, cluster.machine(machine.as_str())?, context).await;
                Ok(())
            }),
            Operation::RemoveMachines { is_forced, .. } => boxed(async move {
                remove_cleared(
                    &open()?,
                    &self.cleared,
                    *is_forced,
                    || self.release_locks(),
                    context,
                )
                .await
            }),

            Operation::ConfigureNetwork {
                settings,
                encrypts_by_default,
                addresses,
                newcomers,
                ..
            } => boxed(executor.configure_network(
                settings,
                *encrypts_by_default,
                addresses,
                newcomers,
            )),
            Operation::UpdateFirewall(update) => {
                boxed(async move { update.run(&open()?, context).await })
            }
            Operation::SetEnginePort { machine, is_open } => boxed(async move {
                maintenance::set_engine_port(&open()?, machine, *is_open, context).await
            }),
            Operation::ConfigureOverlay { replaces_ingress } => {
                boxed(executor.configure_overlay(*replaces_ingress))
            }

            Operation::Assemble(assembly) => {
                let (home, name) = executor.place()?;
                boxed(assembly::assemble_cluster(home, name, assembly, context))
            }
            Operation::StartCluster { .. } => {
                boxed(async move { switch_all::start_all(&open()?, context).await })
            }
            Operation::StopCluster { how, .. } => {
                boxed(async move { switch_all::stop_all(&open()?, *how, context).await })
            }
            Operation::RemoveCluster { .. } => {
                let (home, name) = executor.place()?;
                boxed(down(home, name, context))
            }

            Operation::InitSwarm { machine, options } => boxed(self.init_swarm(machine, options)),
            Operation::JoinSwarm { machine, request } => boxed(self.join_swarm(machine, request)),
            Operation::LeaveSwarm { machine } => boxed(self.leave_swarm(machine)),
            Operation::DissolveSwarm => {
                boxed(async move { dissolve_swarm(&open()?, &self.cleared.survey, context).await })
            }
            Operation::UnlockNodes { nodes, key } => boxed(self.unlock_nodes(nodes, key)),
            Operation::UpdateSwarm { update, .. } => boxed(self.update_swarm(update)),
            Operation::RotateCa(rotation) => {
                boxed(
                    async move { Ok(executor.find_swarm().await?.rotate_ca(rotation, cancel).await?) },
                )
            }
            Operation::RotateJoinToken(role) => {
                boxed(async move { Ok(executor.find_swarm().await?.rotate(*role, cancel).await?) })
            }
            Operation::RotateUnlockKey => {
                boxed(
                    async move { Ok(executor.find_swarm().await?.rotate_unlock_key(cancel).await?) },
                )
            }
            Operation::UpdateNode { node, update, .. } => boxed(self.update_node(node, update)),
            Operation::UpdateMachineNode { machine, update } => {
                boxed(self.update_machine_node(machine, update))
            }
            Operation::RemoveNode(node) => boxed(async move {
                Ok(executor.find_swarm().await?.remove(&node.id, force, cancel).await?)
            }),
            Operation::RemoveStaleNodes { machine } => boxed(self.remove_stale_nodes(machine)),

            Operation::BackUpSwarm { manager, request } => {
                boxed(async move { take_backup(&open()?, manager, request, context).await })
            }
            Operation::RunBackup { takes_over } => boxed(async move {
                let client = Services::new(executor.find_swarm().await?.engine());
                skep_deploy::backups::run_backup(&client, *takes_over, context).await
            }),
            Operation::RestoreVolume(volume) => {
                boxed(async move { volume.run(&open()?, context).await })
            }
            Operation::RestoreData { restoration, loads_dumps } => boxed(async move {
                match loads_dumps {
                    false => restoration.restore_files(&open()?, context).await,
                    true => restoration.load_dumps(&open()?, context).await,
                }
            }),
            Operation::ExplainRecovery(_) => boxed(async { Ok(()) }),
            Operation::BeginRecovery(recovery) => {
                boxed(async move { recovery.begin(&open()?, context).await })
            }
            Operation::SaveSwarmState { machine } => {
                boxed(async move { reset::save_state(&open()?, machine, context).await })
            }
            Operation::ResetNode { machine } => {
                boxed(async move { reset::reset_node(&open()?, machine, context).await })
            }
            Operation::RestoreVolumes { backup, machines } => {
                boxed(async move { backup.commit_volumes(&open()?, machines, context).await })
            }
            Operation::RestartSwarm(recovery) => {
                boxed(async move {
                    // The machines may have new addresses.
                    executor.try_to_update_firewall(Upcoming::default()).await?;
                    recovery.restart_swarm(&open()?, context).await
                })
            }
            Operation::RejoinNode { machine, role, manager } => {
                boxed(async move { rejoin_node(&open()?, machine, *role, manager, context).await })
            }
            Operation::FinishRecovery(recovery) => boxed(async move {
                let cluster = open()?;
                recovery.finish(&cluster, context).await?;
                let nodes = cluster.record().machines.iter().filter(|one| one.role.is_some());
                let nodes = Vec::from_iter(nodes.map(|one| one.name.clone()));
                equip_machines(&cluster, &nodes, context).await;
                Ok(())
            }),
            Operation::ReplaceNodes { replacement, stage } => {
                boxed(self.replace_nodes(replacement, *stage))
            }
            Operation::SupplyMachines(supplies) => {
                boxed(async move { supplies.run(&open()?, context).await })
            }
            Operation::ResumeServices { backup, recovery } => {
                boxed(self.resume_services(backup, recovery))
            }

            Operation::InstallCertificates { machines, certificates, registry, drain } => {
                boxed(async move {
                    let scope = Scope { cluster: &open()?, machines, context };
                    certificates::install_on_machines(
                        scope,
                        certificates,
                        registry.as_ref(),
                        *drain,
                    )
                    .await
                })
            }
            Operation::RemoveCertificates { machines, selectors, registry, drain } => {
                boxed(async move {
                    let scope = Scope { cluster: &open()?, machines, context };
                    certificates::remove_from_machines(scope, selectors, registry.as_ref(), *drain)
                        .await
                })
            }

            Operation::CreateRegistry(request) => {
                boxed(async move { registry::create_registry(&open()?, request, context).await })
            }
            Operation::RemoveRegistry => {
                boxed(async move { registry::remove_registry(&open()?, context).await })
            }
            Operation::LoadImages { machines, sources } => boxed(async move {
                images::load(Scope { cluster: &open()?, machines, context }, sources).await
            }),
            Operation::LoadNamedImages { machines, names, .. } => boxed(async move {
                let cluster = open()?;
                let sources = images::open(cluster.home(), names, context).await?;
                answers::all(
                    images::load(Scope { cluster: &cluster, machines, context }, &sources).await?,
                )
                .map(drop)
            }),
            Operation::CopyImage { image, from, to, is_optional } => boxed(async move {
                images::copy_image(&open()?, image, from, to, *is_optional, context).await
            }),
            Operation::PullImage { machines, image, credentials } => boxed(async move {
                images::pull(Scope { cluster: &open()?, machines, context }, image, credentials)
                    .await
            }),
            Operation::RemoveImage { machines, image } => boxed(async move {
                images::remove(Scope { cluster: &open()?, machines, context }, image, force).await
            }),
            Operation::PruneImages { machines, all } => boxed(async move {
                images::prune(Scope { cluster: &open()?, machines, context }, *all).await
            }),

            Operation::BuildImages(builds) => boxed(builds.run(context)),
            Operation::SendImage(transfer) => boxed(transfer.run(context)),

            Operation::AdoptVolumes(adoption) => {
                boxed(async move { adoption.run(&executor.reach_nodes().await?, context).await })
            }
            Operation::PinVolumes(pin) => {
                boxed(async move { pin.run(&executor.reach_nodes().await?, context).await })
            }
            Operation::MoveVolumes(volumes) => {
                boxed(async move { volumes.run(&executor.reach_nodes().await?, context).await })
            }
            Operation::CopyVolume { from, to } => boxed(async move {
                volumes::copy_volume(&executor.reach_nodes().await?, from, to, context).await
            }),
            Operation::ImportVolume { archive, to } => boxed(async move {
                volumes::import_volume(&executor.reach_nodes().await?, to, archive, context).await
            }),
            Operation::RemoveVolume(volume) => boxed(async move {
                volumes::remove_volume(&executor.reach_nodes().await?, volume, cancel).await
            }),
            Operation::CreateDirectory(path) => boxed(async move {
                std::fs::create_dir_all(path).map_err(ClusterError::of_file("create", path))
            }),
            Operation::InstallHealthCheck(install) => {
                boxed(async move { install.run(&executor.reach_nodes().await?, context).await })
            }
            Operation::CopyBind(copy) => {
                boxed(async move { copy.run(&executor.reach_nodes().await?, context).await })
            }
            Operation::UpdateRoutes(update) => boxed(async move {
                // Only the update of a deployment reads the clock.
                let now = executor.host.as_ref().map_or(UNIX_EPOCH, super::Host::now);
                update.run(&executor.reach_nodes().await?, now, context).await
            }),

            Operation::ApplyStack(rollout) => {
                let host = executor.host()?;
                boxed(rollout.apply(move || host.now(), executor.on_rollout, context))
            }
            Operation::AwaitStack(rollout) => boxed(rollout.wait(context)),
            Operation::PruneStack(rollout) => boxed(rollout.prune(executor.on_rollout, cancel)),
            Operation::RestartService(restart) => boxed(restart.run(cancel)),
            Operation::DeployStack { deployment, .. } => boxed(self.deploy_stack(deployment)),
            Operation::RemoveStack { stack } => boxed(self.replace_stack(stack)),
            Operation::RemoveStacks { stacks, wait } => boxed(self.remove_stacks(stacks, *wait)),
            Operation::ChangeService(change) => boxed(async move {
                executor.prepare_service_ports(change).await?;
                if change.data.has_preparations() {
                    Box::pin(change.data.prepare(&executor.reach_nodes().await?, context)).await?;
                }
                change.run(context).await
            }),
            Operation::AwaitRollback { services, is_quiet } => {
                boxed(self.await_rollback(services, *is_quiet))
            }
            Operation::RemoveService { id, .. } => boxed(async move {
                Ok(Services::new(executor.find_swarm().await?.engine())
                    .remove(id, cancel)
                    .await
                    .map(drop)?)
            }),
            Operation::AwaitServices { stacks, healthy, is_last } => {
                boxed(self.await_services(stacks, healthy, *is_last))
            }
            Operation::SaveSnapshot { name, now } => {
                boxed(async move { snapshots::save(&open()?, name, now.as_secs(), context).await })
            }
            Operation::RestoreSnapshot { name, running_too, now } => {
                let (home, cluster) = executor.place()?;
                boxed(snapshots::restore(home, cluster, name, *running_too, now.as_secs(), context))
            }
            Operation::RemoveSnapshot { name } => {
                let (home, cluster) = executor.place()?;
                boxed(async move { snapshots::remove(home, cluster, name) })
            }
            Operation::CloneCluster { snapshot: Some(snapshot), names, options, .. } => {
                let (home, of) = executor.place()?;
                boxed(clones::clone(home, of, snapshot, names, *options, context))
            }
            Operation::CloneCluster { snapshot: None, names, options, now } => boxed(async move {
                clones::clone_now(&open()?, names, *options, now.as_secs(), context).await
            }),
        })
    }
}
