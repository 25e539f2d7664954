//! Previews: the steps of phases that the guard has cleared, without those whose goals are reached.

use std::{collections::BTreeMap, sync::atomic::Ordering};

use skep_access::{
    Cluster, ClusterError,
    connect::{
        answers::{Scope, all},
        engines::swarm_part,
    },
};
use skep_deploy::images::{self, ImageSource};
use skep_guest::certificate::{Listed, restart_due};
use skep_lifecycle::{
    certificates::update as certificates,
    guard::{GuardApproval, Loss},
    machines::{NewMachine, create::can_take},
};
use skep_model::{ClusterName, MachineName};
use skep_pki::{Anchor, CaCertificate, Registry};
use skep_service::drain::DrainPlan;
use skep_swarm::{Cause, LocalNodeState, SwarmError};

use super::{Executor, clearance::Needs};
use crate::{
    images::registry::{RegistryRequest, choose},
    operation::{Operation, Phase, Risk, Step},
};

type Steps = Vec<(String, &'static str)>;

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
        for operation in [&copies].into_iter().chain(phases).flat_map(|phase| &phase.operations) {
            self.note_shown(operation.list_goals());
            Box::pin(self.check(operation)).await?;
            Box::pin(self.add_steps(&mut plan, operation, &cleared)).await?;
            plan.operations.push(operation.clone());
        }
        Ok(plan)
    }

    /// Adds the steps of an operation. Those that look at the machines when they run do the same here.
    async fn add_steps(
        &self,
        plan: &mut ActionPlan,
        operation: &Operation,
        cleared: &GuardApproval,
    ) -> Result<(), ClusterError> {
        let context = self.context;
        let mut steps = operation.steps();
        match operation {
            Operation::CreateMachine(new) => steps = self.preview_creation(plan, new).await?,
            Operation::InitSwarm { machine, options } if !options.force_new_cluster => {
                match cleared.survey.local(machine).filter(|local| local.node.is_some()) {
                    Some(local)
                        if local.is_manager
                            && local.address == options.addresses.advertise.host() =>
                    {
                        steps.clear();
                    }
                    Some(_) => {
                        let action = "initialize a swarm";
                        return Err(
                            SwarmError::Foreseen { action, cause: Cause::AlreadyInSwarm }.into()
                        );
                    }
                    None => {}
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
            Operation::CreateRegistry(request) => {
                steps = preview_registry(&self.open_cluster()?, request)?;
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
                let stack = deployment.project.stack.clone();
                let changes = rollout.list_changes();
                // The builds are an operation of their own.
                let mut needs = rollout.needs().clone();
                needs.builds = None;
                steps =
                    Operation::of_preparations(&needs).iter().flat_map(Operation::steps).collect();
                steps.extend(
                    (!changes.is_empty()).then(|| Step::Stack { stack, changes }.to_line()),
                );
            }
            Operation::RemoveImage { machines, image } => {
                let scope = Scope { cluster: &self.open_cluster()?, machines, context };
                if !images::check_removal(scope, image, self.force).await? {
                    steps.clear();
                }
            }
            // The steps of the others say what they do in any state.
            _ => {}
        }
        plan.steps.extend(steps);
        Ok(())
    }

    async fn preview_creation(
        &self,
        plan: &mut ActionPlan,
        new: &NewMachine,
    ) -> Result<Steps, ClusterError> {
        let home = self.place()?.0;
        let (name, driver) = can_take(home, new, self.context).await?;
        let mut steps = vec![(format!("+ create {}, with driver {driver}", new.name), "")];
        if let Ok(cluster) = Cluster::open(home, &name) {
            let new = std::slice::from_ref(&new.name);
            let copies = images::plan_copies_for_services(&cluster, &[], new, self.context).await;
            // Copies that cannot be planned yet are announced when they run.
            steps.extend(
                copies
                    .into_iter()
                    .flatten()
                    .flat_map(|copy| Operation::copy_image(copy, true).steps()),
            );
        }
        plan.cluster = Some(name);
        Ok(steps)
    }
}

fn with_consequence(described: &Steps, steps: Vec<String>) -> Steps {
    let consequence = described.first().map_or("", |(_, consequence)| consequence);
    steps.into_iter().map(|step| (step, consequence)).collect()
}

async fn preview_trust(
    scope: Scope<'_>,
    roots: &[CaCertificate],
    registry: Option<&Registry>,
) -> Result<Vec<String>, ClusterError> {
    let record = scope.cluster.record();
    let machines = scope.meant()?;
    let listed = all(certificates::list(scope).await?.answers)?;
    let step = |anchor: Anchor| {
        let is_anchor = |found: &Listed| {
            found.registry == anchor.registry
                && found.certificate.as_ref() == Some(&anchor.certificate)
        };
        let installed = |name: &MachineName| listed.iter().find(|(own, _)| own == name);
        let lacking = machines.iter().filter(|machine| match installed(&machine.name) {
            Some((_, installed)) => !installed.iter().any(is_anchor),
            // A machine that is off gets the recorded ones when it starts.
            None => !record.anchors_of(machine).contains(&anchor),
        });
        let lacking: Vec<_> = lacking.map(|machine| machine.name.as_str()).collect();
        (!lacking.is_empty())
            .then(|| format!("+ trust {} on {}", anchor.certificate.subject(), lacking.join(", ")))
    };
    let mut steps: Vec<_> = Anchor::all_for(roots, registry).into_iter().filter_map(step).collect();
    // An interrupted installation has copied the files, but not restarted all engines.
    if steps.is_empty() && registry.is_none() {
        let Scope { cluster, context, .. } = scope;
        for (name, _) in &listed {
            let guest = cluster.guest(cluster.machine(name.as_str())?, context.cancel).await?;
            let is_due = restart_due(&guest, context.cancel).await?;
            steps.extend(is_due.then(|| format!("~ restart the engine of {name}")));
        }
    }
    Ok(steps)
}

async fn preview_distrust(
    scope: Scope<'_>,
    selectors: &[String],
    registry: Option<&Registry>,
) -> Result<Vec<String>, ClusterError> {
    let (found, silent) = certificates::find(scope, selectors, registry).await?;
    if found.is_empty() {
        // They may have the certificate.
        all(silent)?;
    }
    let subjects = found
        .iter()
        .map(|(name, one)| one.as_ref().map_or(&*name.fingerprint, CaCertificate::subject));
    Ok(subjects.map(|subject| format!("- stop trusting {subject}")).collect())
}

fn preview_registry(cluster: &Cluster, request: &RegistryRequest) -> Result<Steps, ClusterError> {
    let chosen = choose(cluster.record(), request)?;
    Ok(match &cluster.record().registry {
        None => vec![(format!("+ {} on {}", Step::MakeRegistry, chosen.machine), "")],
        Some(own) if own.upstream == chosen.upstream => Vec::new(),
        Some(_) => vec![(format!("~ change what the registry on {} mirrors", chosen.machine), "")],
    })
}

async fn preview_images(scope: Scope<'_>, sources: &[ImageSource]) -> Result<Steps, ClusterError> {
    let mut lacking: BTreeMap<String, Vec<MachineName>> = BTreeMap::new();
    for (machine, images) in all(images::check_load(scope, sources).await?)? {
        for image in images {
            lacking.entry(image).or_default().push(machine.clone());
        }
    }
    Ok(lacking
        .into_iter()
        .map(|(image, machines)| Step::Image { image, machines }.to_line())
        .collect())
}
