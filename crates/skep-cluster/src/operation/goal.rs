//! What identifies an operation when a run is compared with the plan that was shown.

use std::mem::{Discriminant, discriminant};

use skep_data::volumes::VolumePlace;
use skep_lifecycle::machines::switch::Power;
use skep_model::{EngineVersion, MachineName, MachineState};
use skep_service::api::Id;
use skep_swarm::NodeUpdate;

use super::{Operation, Step};

/// One change that an operation makes.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Goal {
    /// Several kinds of operations can take a step of the planner.
    Step(Step),
    Removal(MachineName),
    Of(Discriminant<Operation>, Subject),
}

/// What an operation changes, as far as that depends on the observed state.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Subject {
    /// The caller's arguments say everything.
    Given,
    Machine(MachineName),
    Power(MachineName, Power),
    Upgrade(MachineName, Option<EngineVersion>),
    Node(Id, NodeUpdate),
    NodeOf(MachineName, NodeUpdate),
    /// A node or a service. Another one may have its name by now.
    Object(Id),
    /// A stack, a snapshot or a service.
    Named(String),
    Image(String, MachineName),
    Volume(VolumePlace),
    /// A volume, and the node that it moves to.
    Move(VolumePlace, String),
    /// What an operation says that it keeps or loses. Users confirm these words.
    Finding(String),
}

impl From<Step> for Goal {
    fn from(step: Step) -> Self {
        match step {
            Step::Remove { machine, .. } => Self::Removal(machine),
            step => Self::Step(step),
        }
    }
}

impl Operation {
    /// Returns its changes: none if it only waits, or was unnecessary when it was planned.
    pub(crate) fn list_goals(&self) -> Vec<Goal> {
        let steps = self.steps();
        let findings = steps.iter().map(|(text, _)| Subject::Finding(text.clone()));
        let machines_that = |states: &[(MachineName, MachineState)], run: bool| {
            let found = states.iter().filter(|(_, state)| (*state == MachineState::Running) == run);
            found.map(|(machine, _)| Subject::Machine(machine.clone())).collect()
        };
        let subjects: Vec<Subject> = match self {
            _ if steps.is_empty() => Vec::new(),
            Self::Assemble(assembly) => {
                return assembly.steps.iter().cloned().map(Goal::from).collect();
            }
            Self::LoadNamedImages { steps, .. } => {
                return steps.iter().cloned().map(Goal::from).collect();
            }
            Self::UpdateSwarm { changes, .. } => {
                return changes
                    .iter()
                    .cloned()
                    .map(|(name, to)| Step::Set { name, to }.into())
                    .collect();
            }
            Self::RenewCertificates { machine, .. } => {
                return vec![Step::Renew { machine: machine.clone() }.into()];
            }
            Self::DeployStack { deployment, changes } => {
                let stack = deployment.project.stack.clone();
                return vec![Step::Stack { stack, changes: changes.clone() }.into()];
            }
            Self::RemoveMachines { names, .. } | Self::RemoveCluster { names } => {
                return names.iter().cloned().map(Goal::Removal).collect();
            }
            Self::Power { machine, power, .. } => vec![Subject::Power(machine.clone(), *power)],
            Self::StartCluster { states } => machines_that(states, false),
            Self::StopCluster { states, .. } => machines_that(states, true),
            Self::UpgradeNode(upgrade) => {
                let own = Subject::Upgrade(upgrade.machine.clone(), upgrade.to.engine);
                [own].into_iter().chain(findings.skip(1)).collect()
            }
            Self::ExplainRecovery(_)
            | Self::SupplyMachines(_)
            | Self::RestoreData { .. }
            | Self::ReplaceNodes { .. } => findings.collect(),
            Self::RepairHost(repair) => vec![Subject::Named(repair.to_line().0)],
            Self::RestartSwarm(recovery) => vec![Subject::Machine(recovery.manager.clone())],
            Self::BackUpSwarm { manager: machine, .. }
            | Self::AwaitLogin { machine }
            | Self::Revive { machine }
            | Self::ReconnectNode { machine }
            | Self::Provision { machine }
            | Self::SetEnginePort { machine, .. }
            | Self::UpgradeEngine { machine }
            | Self::ConfigureEngine { machine, .. }
            | Self::RunScript { machine, .. }
            | Self::Resize { machine, .. }
            | Self::Remount { machine, .. }
            | Self::SetClock { machine }
            | Self::InitSwarm { machine, .. }
            | Self::JoinSwarm { machine, .. }
            | Self::LeaveSwarm { machine }
            | Self::RemoveStaleNodes { machine }
            | Self::SaveSwarmState { machine }
            | Self::ResetNode { machine }
            | Self::RejoinNode { machine, .. } => vec![Subject::Machine(machine.clone())],
            Self::UpdateNode { node, update, .. } => {
                vec![Subject::Node(node.id.clone(), update.clone())]
            }
            Self::UpdateMachineNode { machine, update } => {
                vec![Subject::NodeOf(machine.clone(), update.clone())]
            }
            Self::RemoveNode(node) => vec![Subject::Object(node.id.clone())],
            Self::RemoveService { id, .. } => vec![Subject::Object(id.clone())],
            Self::RemoveStack { stack: name } | Self::RemoveSnapshot { name } => {
                vec![Subject::Named(name.clone())]
            }
            Self::ChangeService(change) => vec![Subject::Named(change.name.clone())],
            Self::ReleaseServices { names } | Self::RemoveStacks { stacks: names, .. } => {
                names.iter().cloned().map(Subject::Named).collect()
            }
            Self::CopyImage { image, to, .. } => {
                to.iter().map(|machine| Subject::Image(image.clone(), machine.clone())).collect()
            }
            Self::RemoveVolume(volume) => vec![Subject::Volume(VolumePlace::from(&**volume))],
            Self::MoveVolumes(one) => {
                let place =
                    |name: &String| VolumePlace { node: one.from.clone(), name: name.clone() };
                one.group
                    .volumes
                    .iter()
                    .map(|name| Subject::Move(place(name), one.to.clone()))
                    .collect()
            }
            Self::CreateMachine(_)
            | Self::AdoptHost(_)
            | Self::ImportMachine(_)
            | Self::AwaitTasks(_)
            | Self::PrepareGuestSystem(_)
            | Self::BeginUpgrade(_)
            | Self::DrainForUpgrade { .. }
            | Self::ReplaceSystem { .. }
            | Self::RenewStoreCertificates { .. }
            | Self::ConfigureNetwork { .. }
            | Self::UpdateFirewall(_)
            | Self::ConfigureOverlay { .. }
            | Self::DissolveSwarm
            | Self::UnlockNodes { .. }
            | Self::RotateCa(_)
            | Self::RotateJoinToken(_)
            | Self::RotateUnlockKey
            | Self::BeginRecovery(_)
            | Self::RestoreVolumes { .. }
            | Self::FinishRecovery(_)
            | Self::ResumeServices { .. }
            | Self::InstallCertificates { .. }
            | Self::RemoveCertificates { .. }
            | Self::CreateRegistry(_)
            | Self::RemoveRegistry
            | Self::LoadImages { .. }
            | Self::PullImage { .. }
            | Self::RemoveImage { .. }
            | Self::PruneImages { .. }
            | Self::BuildImages(_)
            | Self::SendImage(_)
            | Self::AdoptVolumes(_)
            | Self::PinVolumes(_)
            | Self::CopyVolume { .. }
            | Self::ImportVolume { .. }
            | Self::RunBackup { .. }
            | Self::RestoreVolume(_)
            | Self::CreateDirectory(_)
            | Self::CopyBind(_)
            | Self::InstallHealthCheck(_)
            | Self::UpdateRoutes(_)
            | Self::ApplyStack(_)
            | Self::AwaitStack(_)
            | Self::PruneStack(_)
            | Self::RestartService(_)
            | Self::AwaitRollback { .. }
            | Self::AwaitServices { .. }
            | Self::SaveSnapshot { .. }
            | Self::RestoreSnapshot { .. }
            | Self::CloneCluster { .. } => vec![Subject::Given],
        };
        subjects.into_iter().map(|subject| Goal::Of(discriminant(self), subject)).collect()
    }
}
