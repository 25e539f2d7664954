//! What an operation refuses before its first change, for previews. A run learns that from the operation itself.

use skep_access::{
    Cluster, ClusterError,
    connect::answers::{Answer, Scope, all},
};
use skep_data::volumes::check_archive;
use skep_deploy::images;
use skep_lifecycle::{
    guard::Loss,
    machines::{maintenance::check_machine, registry::choose},
    snapshots::{self, clones},
};
use skep_model::{MachineName, MachineState};
use skep_swarm::{Cause, NodeState, SwarmError, SwarmUpdate};

use super::Executor;
use crate::operation::Operation;

impl Executor<'_> {
    /// Returns the refusal of an operation, apart from the guard's and those that its steps already show.
    #[expect(clippy::too_many_lines, reason = "one arm for each operation")]
    pub(super) async fn check(&self, operation: &Operation) -> Result<(), ClusterError> {
        let context = self.context;
        match operation {
            Operation::Power { machine, power, .. } if power.loss() == Some(Loss::Stop) => {
                refuse_host(&self.open_cluster()?, machine)
            }
            Operation::StopCluster { states, .. } => {
                let cluster = self.open_cluster()?;
                states.iter().try_for_each(|(machine, _)| refuse_host(&cluster, machine))
            }
            Operation::Provision { machine }
            | Operation::RenewCertificates { machine, .. }
            | Operation::UpgradeEngine { machine } => {
                let cluster = self.open_cluster()?;
                let upgrades = matches!(operation, Operation::UpgradeEngine { .. });
                of_machine(machine, check_machine(&cluster, machine, upgrades))?;
                require_running(&cluster, machine).await
            }
            // Only the preview needs the record.
            Operation::RemoveCluster { .. } => self.open_cluster().map(drop),
            Operation::UpdateSwarm { update, .. } => self.check_update(update).await,
            Operation::RotateCa(rotation) => {
                let cert_expiry = rotation.cert_expiry;
                self.check_update(&SwarmUpdate { cert_expiry, ..SwarmUpdate::default() }).await
            }
            Operation::RotateJoinToken(_) => self.check_update(&SwarmUpdate::default()).await,
            Operation::RotateUnlockKey => {
                match self.find_swarm().await?.settings(context.cancel).await?.autolock {
                    Some(true) => Ok(()),
                    _ => Err(SwarmError::NotAutolocked.into()),
                }
            }
            Operation::RemoveNode(node) if node.state == NodeState::Ready && !self.force => {
                Err(SwarmError::Foreseen { action: "remove the node", cause: Cause::NotDown }.into())
            }
            Operation::CreateRegistry(request) => {
                let cluster = self.open_cluster()?;
                require_running(&cluster, &choose(cluster.record(), request)?.machine).await
            }
            Operation::PullImage { machines, image, .. } => {
                let scope = Scope { cluster: &self.open_cluster()?, machines, context };
                images::check_name(scope, image).await
            }
            Operation::PruneImages { machines, .. } => {
                images::check_prune(Scope { cluster: &self.open_cluster()?, machines, context }).await
            }
            Operation::ImportVolume { archive, .. } => check_archive(archive),
            Operation::SaveSnapshot { name, .. } => snapshots::check_save(&self.open_cluster()?, name),
            Operation::RestoreSnapshot { name, running_too, .. } => {
                let (home, cluster) = self.place()?;
                snapshots::check_restore(home, cluster, name, *running_too, context).await.map(drop)
            }
            Operation::CloneCluster { snapshot, names, .. } => {
                let (home, of) = self.place()?;
                clones::check_clone(home, of, snapshot.as_deref(), names).map(drop)
            }

            // Their steps depend on the same queries.
            Operation::CreateMachine(_)
            | Operation::InitSwarm { .. }
            | Operation::JoinSwarm { .. }
            | Operation::InstallCertificates { .. }
            | Operation::RemoveCertificates { .. }
            | Operation::LoadImages { .. }
            | Operation::RemoveImage { .. }
            | Operation::DeployStack { .. }
            // The guard has decided.
            | Operation::Power { .. }
            | Operation::RemoveMachines { .. }
            | Operation::LeaveSwarm { .. }
            | Operation::DissolveSwarm
            | Operation::UpdateNode { .. }
            | Operation::RemoveNode(_)
            // Their planners have refused what they would.
            | Operation::ImportMachine(_)
            | Operation::StartCluster { .. }
            | Operation::UnlockNodes { .. }
            | Operation::BackUpSwarm { .. }
            | Operation::ExplainRecovery(_)
            | Operation::BeginUpgrade(_)
            | Operation::RemoveRegistry
            | Operation::CopyVolume { .. }
            | Operation::MoveVolumes(_)
            | Operation::RemoveVolume(_)
            | Operation::RemoveSnapshot { .. }
            | Operation::AdoptHost(_)
            | Operation::Assemble(_)
            | Operation::Revive { .. }
            | Operation::ConfigureEngine { .. }
            | Operation::RunScript { .. }
            | Operation::Resize { .. }
            | Operation::Remount { .. }
            | Operation::SetClock { .. }
            | Operation::UpdateMachineNode { .. }
            | Operation::RemoveStaleNodes { .. }
            | Operation::LoadNamedImages { .. }
            // These refuse nothing, or follow an operation that has changed something.
            | Operation::AwaitTasks(_)
            | Operation::AwaitLogin { .. }
            | Operation::AwaitServices { .. }
            | Operation::RenewStoreCertificates { .. }
            | Operation::PrepareGuestSystem(_)
            | Operation::DrainForUpgrade { .. }
            | Operation::ReplaceSystem { .. }
            | Operation::UpgradeNode(_)
            | Operation::ReleaseServices { .. }
            | Operation::SaveSwarmState { .. }
            | Operation::BeginRecovery(_)
            | Operation::ResetNode { .. }
            | Operation::RestoreVolumes { .. }
            | Operation::RestartSwarm(_)
            | Operation::RejoinNode { .. }
            | Operation::FinishRecovery(_)
            | Operation::CopyImage { .. }
            | Operation::BuildImages(_)
            | Operation::SendImage(_)
            | Operation::PinVolumes(_)
            | Operation::CreateDirectory(_)
            | Operation::ApplyStack(_)
            | Operation::AwaitStack(_)
            | Operation::PruneStack(_)
            | Operation::RestartService(_)
            | Operation::RemoveStack { .. }
            | Operation::RemoveService { .. } => Ok(()),
        }
    }

    /// Checks new settings, and that a manager would receive them.
    async fn check_update(&self, update: &SwarmUpdate) -> Result<(), ClusterError> {
        update.check()?;
        Ok(self.find_swarm().await?.settings(self.context.cancel).await.map(drop)?)
    }
}

/// Returns an error as a phase does for one of its machines.
fn of_machine(machine: &MachineName, result: Result<(), ClusterError>) -> Result<(), ClusterError> {
    all(vec![Answer { machine: machine.clone(), result }]).map(drop)
}

fn refuse_host(cluster: &Cluster, machine: &MachineName) -> Result<(), ClusterError> {
    match cluster.record().driver.features().makes_machines {
        true => Ok(()),
        false => {
            of_machine(machine, Err(ClusterError::request("existing hosts cannot be stopped")))
        }
    }
}

async fn require_running(cluster: &Cluster, machine: &MachineName) -> Result<(), ClusterError> {
    let record = cluster.record();
    let states = cluster.home().provider(record.driver).states(&record.name).await?;
    match states.get(machine).copied().unwrap_or(MachineState::Absent) {
        MachineState::Running => Ok(()),
        state => of_machine(machine, Err(ClusterError::Off { state })),
    }
}
