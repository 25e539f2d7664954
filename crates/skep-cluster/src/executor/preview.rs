//! Previews: the steps of phases that the guard has cleared, without those whose goals are reached.

mod refusals;
mod steps;

use std::sync::atomic::Ordering;

use skep_access::{
    ClusterError, MachineFailure,
    connect::{answers::Scope, engines::swarm_part},
};
use skep_context::Context;
use skep_data::volumes::check_archive;
use skep_deploy::images;
use skep_lifecycle::{
    guard::{GuardApproval, Loss},
    machines::maintenance::check_machine,
    machines::switch::Power,
    restarts::list_first_wave,
    snapshots::{check_restore, check_save, clones::check_clone},
};
use skep_machine::DriverKind;
use skep_model::{ClusterName, Events};
use skep_service::drain::DrainPlan;
use skep_swarm::{Cause, LocalNodeState, NodeState, SwarmError, SwarmUpdate};

use self::{
    refusals::{of_machine, refuse_host, refuse_if_all_fail, require_running, warn_of_failures},
    steps::{
        Steps, is_initialized, preview_creation, preview_distrust, preview_images,
        preview_registry, preview_rollout, preview_trust, with_consequence,
    },
};
use super::{Executor, clearance::Needs};
use crate::{
    images::registry::choose,
    operation::{NEEDS_HOST, Operation, Order, Phase, RELEASES_HOST, Risk, Step},
    planner::{Plan, Preview},
};

/// The steps of a [`Change`](crate::change::Change).
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ActionPlan {
    /// `None` for changes of nodes, which work with any swarm.
    pub cluster: Option<ClusterName>,
    /// Each step, such as `~ stop worker1`, and its consequence, if any.
    pub steps: Vec<(String, &'static str)>,
    /// The services that lose tasks.
    pub effects: DrainPlan,
    /// The operations that run, in their order.
    pub operations: Vec<Operation>,
    /// The whole plan, if the change has a desired state.
    pub preview: Option<Preview>,
    /// The data that services would start without: see [`Consent::check_losses`](crate::change::Consent::check_losses).
    pub losses: Vec<String>,
}

impl Executor<'_> {
    /// Returns what [`run`](Self::run) would do, or why it would refuse. Changes nothing.
    pub(crate) async fn preview(&self, phases: &[Phase]) -> Result<ActionPlan, ClusterError> {
        let needs = Needs::of(phases);
        let (mut cleared, copies) = self.clear(&needs).await?;
        let cluster =
            self.place.as_ref().filter(|_| self.swarm.is_none()).map(|(_, name)| name.clone());
        let mut plan = ActionPlan { cluster, ..ActionPlan::default() };
        if let Some(Risk::Loss { loss: Loss::Stop | Loss::Remove, .. }) = needs.risk {
            let cluster = self.open_cluster()?;
            // A swarm that cannot list its tasks does not prevent the change.
            plan.effects =
                cleared.effects(cluster.record(), self.context.cancel).await.unwrap_or_default();
            self.has_shown_effects.store(cleared.effects_are_known, Ordering::Relaxed);
        }
        self.note_shown([]);
        for phase in [&copies].into_iter().chain(phases) {
            let is_first_change = plan.steps.is_empty();
            let mut failures = Vec::new();
            for operation in &phase.operations {
                self.note_shown(operation.list_goals());
                let steps = self.preview_operation(
                    operation,
                    &cleared,
                    &mut plan.cluster,
                    &mut plan.losses,
                );
                plan.steps.extend(match Box::pin(steps).await {
                    Err(ClusterError::Partly { failures: own, .. })
                        if !matches!(phase.order, Order::Sequence) =>
                    {
                        failures.extend(own);
                        operation.steps()
                    }
                    steps => steps?,
                });
                plan.operations.push(operation.clone());
            }
            if is_first_change && self.fails_at_once(phase, &failures).await? {
                return Err(ClusterError::Partly { of: failures.len(), failures });
            }
            warn_of_failures(&failures, self.context.events);
        }
        plan.steps.splice(..0, Box::pin(self.preview_protection(&needs)).await?);
        Ok(plan)
    }

    /// Returns the services that lose tasks with the machines that a plan removes. If it also changes which nodes or
    /// services there are, the new places of the tasks are not known before.
    pub(crate) async fn preview_removals(&self, plan: &Plan) -> Result<DrainPlan, ClusterError> {
        let mut names = Vec::new();
        for step in &plan.steps {
            match step {
                Step::Remove { machine, .. } => names.push(machine.clone()),
                Step::Demote { .. } | Step::Promote { .. } => {}
                _ => return Ok(DrainPlan::default()),
            }
        }
        if names.is_empty() {
            return Ok(DrainPlan::default());
        }
        // What the guard has to say is in the plan.
        let quiet = Events::none();
        let executor =
            Executor::of_cluster(&self.open_cluster()?, Context { events: &quiet, ..self.context });
        let removal = Operation::RemoveMachines { names, is_last: false, is_forced: true };
        Ok(executor.with_force(true).preview(&[removal.into()]).await?.effects)
    }

    /// Returns whether all machines with which a phase begins are among those that would fail.
    async fn fails_at_once(
        &self,
        phase: &Phase,
        failures: &[MachineFailure],
    ) -> Result<bool, ClusterError> {
        if failures.is_empty() {
            return Ok(false);
        }
        let mut first: Vec<_> = phase.operations.iter().flat_map(Operation::machines).collect();
        if let Order::Rolling(how) = phase.order {
            let cluster = self.open_cluster()?;
            first = list_first_wave(&cluster, &cluster.machines(&first)?, how, self.context.cancel)
                .await?;
        }
        Ok(first.iter().all(|name| failures.iter().any(|failure| failure.machine == *name)))
    }

    /// Returns the steps of an operation in the current state, or its refusal.
    #[expect(clippy::too_many_lines, reason = "one arm for each operation")]
    async fn preview_operation(
        &self,
        operation: &Operation,
        cleared: &GuardApproval,
        cluster_name: &mut Option<ClusterName>,
        losses: &mut Vec<String>,
    ) -> Result<Steps, ClusterError> {
        let context = self.context;
        let mut steps = operation.steps();
        match operation {
            // The steps of these depend on the machines.
            Operation::CreateMachine(new) => {
                let (name, creation) = preview_creation(self.place()?.0, new, context).await?;
                *cluster_name = Some(name);
                steps = creation;
            }
            Operation::InitSwarm { machine, options } => {
                if is_initialized(cleared.survey.local(machine), options)? {
                    steps.clear();
                }
            }
            Operation::JoinSwarm { machine, .. } => {
                let local =
                    swarm_part(&self.open_cluster()?, machine.as_str(), context.cancel).await?;
                steps.retain(|_| local.state != LocalNodeState::Active);
            }
            Operation::LeaveSwarm { machine } => {
                let local = cleared.survey.local(machine);
                steps.retain(|_| local.is_none_or(|local| local.state != LocalNodeState::Inactive));
            }
            Operation::DissolveSwarm if cleared.survey.swarms.is_empty() => steps.clear(),
            Operation::InstallCertificates { machines, certificates, registry, .. } => {
                let scope = Scope { cluster: &self.open_cluster()?, machines, context };
                steps = with_consequence(
                    &steps,
                    preview_trust(scope, certificates, registry.as_ref()).await?,
                );
            }
            Operation::RemoveCertificates { machines, selectors, registry, .. } => {
                let scope = Scope { cluster: &self.open_cluster()?, machines, context };
                steps = with_consequence(
                    &steps,
                    preview_distrust(scope, selectors, registry.as_ref()).await?,
                );
            }
            Operation::LoadImages { machines, sources } => {
                steps = preview_images(
                    Scope { cluster: &self.open_cluster()?, machines, context },
                    sources,
                )
                .await?;
            }
            Operation::DeployStack { deployment, .. } => {
                let rollout = self.preview_stack(deployment).await?;
                losses.extend(rollout.needs().losses.clone());
                steps = preview_rollout(deployment, &rollout);
            }
            Operation::RemoveImage { machines, image } => {
                let scope = Scope { cluster: &self.open_cluster()?, machines, context };
                let checked = images::check_removal(scope, image, self.force).await;
                if refuse_if_all_fail(checked, context.events)? == Some(false) {
                    steps.clear();
                }
            }

            // These may refuse.
            Operation::Power { machine, power, .. } if power.loss() == Some(Loss::Stop) => {
                refuse_host(&self.open_cluster()?, machine)?;
            }
            Operation::StopCluster { states, .. } => {
                let cluster = self.open_cluster()?;
                states.iter().try_for_each(|(machine, _)| refuse_host(&cluster, machine))?;
            }
            Operation::Provision { machine }
            | Operation::SetEnginePort { machine, .. }
            | Operation::RenewCertificates { machine, .. }
            | Operation::UpgradeEngine { machine } => {
                let cluster = self.open_cluster()?;
                let upgrades = matches!(operation, Operation::UpgradeEngine { .. });
                of_machine(machine, check_machine(&cluster, machine, upgrades))?;
                require_running(&cluster, machine, context).await?;
            }
            // Only the preview needs the record.
            Operation::RemoveCluster { .. } => drop(self.open_cluster()?),
            Operation::UpdateSwarm { update, .. } => self.check_update(update).await?,
            Operation::RotateCa(rotation) => {
                let cert_expiry = rotation.cert_expiry;
                self.check_update(&SwarmUpdate { cert_expiry, ..SwarmUpdate::default() }).await?;
            }
            Operation::RotateJoinToken(_) => self.check_update(&SwarmUpdate::default()).await?,
            Operation::RotateUnlockKey => {
                let settings = self.find_swarm().await?.settings(context.cancel).await?;
                if settings.autolock != Some(true) {
                    return Err(SwarmError::NotAutolocked.into());
                }
            }
            Operation::RemoveNode(node) if node.state == NodeState::Ready && !self.force => {
                let action = "remove the node";
                return Err(SwarmError::Foreseen { action, cause: Cause::NotDown }.into());
            }
            Operation::CreateRegistry(request) => {
                let cluster = self.open_cluster()?;
                let chosen = choose(cluster.record(), request)?;
                require_running(&cluster, &chosen.machine, context).await?;
                steps = preview_registry(&cluster, &chosen);
            }
            Operation::PullImage { machines, image, .. } => {
                let scope = Scope { cluster: &self.open_cluster()?, machines, context };
                refuse_if_all_fail(images::check_name(scope, image).await, context.events)?;
            }
            Operation::PruneImages { machines, .. } => {
                let scope = Scope { cluster: &self.open_cluster()?, machines, context };
                refuse_if_all_fail(images::check_prune(scope).await, context.events)?;
            }
            Operation::ImportVolume { archive, .. } => check_archive(archive)?,
            Operation::SaveSnapshot { name, .. } => check_save(&self.open_cluster()?, name)?,
            Operation::RestoreSnapshot { name, running_too, .. } => {
                let (home, cluster) = self.place()?;
                check_restore(home, cluster, name, *running_too, context).await?;
            }
            Operation::CloneCluster { snapshot, names, .. } => {
                let (home, of) = self.place()?;
                check_clone(home, of, snapshot.as_deref(), names)?;
            }

            Operation::Power { .. }
            | Operation::RemoveMachines { .. }
            | Operation::DissolveSwarm
            | Operation::UpdateNode { .. }
            | Operation::RemoveNode(_) => {
                // The guard has decided.
            }
            Operation::ImportMachine(_)
            | Operation::StartCluster { .. }
            | Operation::UnlockNodes { .. }
            | Operation::BackUpSwarm { .. }
            | Operation::RunBackup { .. }
            | Operation::RestoreVolume(_)
            | Operation::RestoreData { .. }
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
            | Operation::LoadNamedImages { .. } => {
                // Their planners have refused what they would.
            }
            Operation::AwaitTasks(_)
            | Operation::AwaitLogin { .. }
            | Operation::ReconnectNode { .. }
            | Operation::ConfigureNetwork { .. }
            | Operation::UpdateFirewall(_)
            | Operation::RepairHost(_)
            | Operation::ConfigureOverlay { .. }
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
            | Operation::SupplyMachines(_)
            | Operation::ReplaceNodes { .. }
            | Operation::ResumeServices { .. }
            | Operation::CopyImage { .. }
            | Operation::BuildImages(_)
            | Operation::SendImage(_)
            | Operation::AdoptVolumes(_)
            | Operation::PinVolumes(_)
            | Operation::CreateDirectory(_)
            | Operation::CopyBind(_)
            | Operation::InstallHealthCheck(_)
            | Operation::UpdateRoutes(_)
            | Operation::ApplyStack(_)
            | Operation::AwaitStack(_)
            | Operation::PruneStack(_)
            | Operation::RestartService(_)
            | Operation::RemoveStack { .. }
            | Operation::RemoveStacks { .. }
            | Operation::ChangeService(_)
            | Operation::AwaitRollback { .. }
            | Operation::RemoveService { .. } => {
                // These refuse nothing, or follow an operation that has changed something.
            }
        }
        if let Some(own) = self.find_consequence_for_driver(operation)? {
            steps.iter_mut().for_each(|(_, consequence)| *consequence = own);
        }
        Ok(steps)
    }

    /// Returns the consequence of an operation if it differs for machines that skep has not created.
    fn find_consequence_for_driver(
        &self,
        operation: &Operation,
    ) -> Result<Option<&'static str>, ClusterError> {
        let (of_host, of_url) = match operation {
            Operation::RemoveMachines { .. } | Operation::RemoveCluster { .. } => {
                (RELEASES_HOST, Some("skep forgets its URL, and its data stays"))
            }
            Operation::Power { power: Power::On, .. } | Operation::StartCluster { .. } => {
                (NEEDS_HOST, None)
            }
            _ => return Ok(None),
        };
        Ok(match self.open_cluster()?.record().driver {
            DriverKind::Ssh => Some(of_host),
            DriverKind::None => of_url,
            _ => None,
        })
    }

    /// Checks new settings, and that a manager would receive them.
    async fn check_update(&self, update: &SwarmUpdate) -> Result<(), ClusterError> {
        update.check()?;
        Ok(self.find_swarm().await?.settings(self.context.cancel).await.map(drop)?)
    }
}
