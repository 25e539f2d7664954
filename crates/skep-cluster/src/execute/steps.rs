//! The steps of a plan after all machines have started: changes inside machines, nodes, services, and finally removals.

use std::collections::BTreeMap;

use skep_context::Context;
use skep_model::{Advice, MachineName, Reason};
use skep_service::converge::Shortfall;
use skep_swarm::{NodeUpdate, Swarm, SwarmUpdate};

use super::{guests, services};
use crate::{
    Cluster, ClusterError, ClusterSpec,
    change::{self, SelectedNodes},
    connect::answers::{Scope, all},
    images,
    machines::configure,
    planner::{MachineAction, Plan, Step},
    state::{stale_nodes::leftovers, survey},
};

/// Changes certificates, scripts and engine settings inside machines. `is_renewed` means that all machines were just
/// started, with current certificates.
pub(super) async fn inside(
    cluster: &Cluster,
    spec: &ClusterSpec,
    plan: &Plan,
    is_renewed: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let due = plan.machines(|step| match step {
        Step::Renew { machine } => Some(machine),
        _ => None,
    });
    if !due.is_empty() && !is_renewed {
        let due: Vec<_> = due.iter().map(ToString::to_string).collect();
        change::machines(cluster, &due, MachineAction::Provision, false, context).execute().await?;
    }
    let scripts = plan.machines(|step| match step {
        Step::Run { machine, .. } => Some(machine),
        _ => None,
    });
    if !scripts.is_empty() {
        guests::run_scripts(cluster, spec, &scripts, context).await?;
    }
    let engines = plan.machines(|step| match step {
        Step::Configure { machine, .. } => Some(machine),
        _ => None,
    });
    let settings = spec.named().iter().filter(|node| engines.contains(&node.name));
    let settings = settings.filter_map(|node| Some((node.name.clone(), node.engine.clone()?.0)));
    let settings: BTreeMap<_, _> = settings.collect();
    if settings.is_empty() { Ok(()) } else { configure(cluster, &settings, context).await }
}

/// Executes the other steps in order, and returns the services that do not converge. Machines are only demoted or
/// removed once all deployed services run.
pub(super) async fn outside(
    cluster: &Cluster,
    spec: &ClusterSpec,
    plan: &Plan,
    context: Context<'_>,
) -> Result<Vec<Shortfall>, ClusterError> {
    // What the plan removes may be gone already: an interrupted removal is completed before the steps.
    let (doing, record) = (Doing { cluster, spec, context }, cluster.record());
    let (mut settings, mut loads) = (false, false);
    let (mut deployed, mut demoted, mut going) = (Vec::new(), Vec::new(), Vec::new());
    for step in &plan.steps {
        match step {
            Step::Promote { machine } => doing.node(machine, NodeUpdate::promote()).await?,
            Step::Demote { machine } => demoted.push(machine),
            Step::Resize { machine, to, .. } => {
                Box::pin(guests::resize(cluster, machine, *to, context)).await?;
            }
            Step::ForgetFormer { machine } => doing.forget_former(machine).await?,
            Step::Availability { machine, to } => {
                let availability = Some((*to).into());
                doing.node(machine, NodeUpdate { availability, ..NodeUpdate::default() }).await?;
            }
            Step::Labels { machine, set, unset } => {
                let (label_add, label_rm) = (set.clone(), unset.clone());
                let update = NodeUpdate { label_add, label_rm, ..NodeUpdate::default() };
                doing.node(machine, update).await?;
            }
            Step::Set { .. } if !settings => {
                settings = true;
                doing.settings().await?;
            }
            Step::MakeRegistry => {
                change::create_registry(cluster, &Default::default(), context).execute().await?;
            }
            Step::RemoveRegistry if record.registry.is_some() => {
                // Forced, because the plan was confirmed, and may remove its services later.
                change::remove_registry(cluster, true, context).await?.execute().await?;
            }
            Step::Image { .. } if !loads => {
                loads = true;
                doing.images().await?;
            }
            Step::Stack { stack, .. } => {
                let project = spec.stacks.iter().flatten().find(|one| one.stack == *stack);
                if let Some(project) = project {
                    deployed.push(services::deploy(cluster, project, context).await?);
                }
            }
            Step::RemoveStack { stack } => {
                services::remove_stack(cluster, stack, context).await?;
            }
            Step::Remove { machine, .. } if record.machine(machine.as_str()).is_some() => {
                going.push(machine.to_string());
            }
            _ => {}
        }
    }
    let broken = services::settle(deployed, context).await?;
    if broken.is_empty() {
        for machine in demoted {
            doing.node(machine, NodeUpdate::demote()).await?;
        }
        if !going.is_empty() {
            let cluster = Cluster::open(cluster.home(), &cluster.record().name)?;
            change::machines(&cluster, &going, MachineAction::Remove, false, context)
                .execute()
                .await?;
        }
    }
    Ok(broken)
}

/// The arguments of all steps.
struct Doing<'a> {
    cluster: &'a Cluster,
    spec: &'a ClusterSpec,
    context: Context<'a>,
}

impl Doing<'_> {
    async fn node(&self, machine: &MachineName, update: NodeUpdate) -> Result<(), ClusterError> {
        let Self { cluster, context, .. } = *self;
        let (selected, _) = SelectedNodes::of_machine(cluster, machine.as_str(), context).await?;
        let changes = selected.update(&update, false, context)?;
        let step = match update.role {
            Some(role) => context.events.step(machine, format!("changing its role to {role}")),
            None => context.events.step(machine, "updating the node"),
        };
        let changed = async {
            for change in changes {
                change.execute().await?;
            }
            if update.role.is_some() {
                // The next step reads from the record which machines are managers.
                survey::remember(cluster, context.cancel).await?;
            }
            Ok(())
        };
        step.end_with(changed.await)
    }

    /// Removes a machine's stale nodes from the list, and keeps their settings. Also those of a machine
    /// that was deleted.
    async fn forget_former(&self, machine: &MachineName) -> Result<(), ClusterError> {
        if self.cluster.record().machine(machine.as_str()).is_none() {
            let (swarm, nodes) = self.cluster.settled_nodes(self.context.cancel).await?;
            let stale = leftovers(self.cluster.record(), &nodes).into_iter();
            for node in stale.filter(|node| node.hostname == machine.as_str()) {
                self.cluster.forget_node(&swarm, node, self.context).await;
            }
            return Ok(());
        }
        let (selected, own) =
            SelectedNodes::of_machine(self.cluster, machine.as_str(), self.context).await?;
        self.cluster.replace_former_nodes(selected.swarm(), machine, &own, self.context).await
    }

    async fn settings(&self) -> Result<(), ClusterError> {
        let wanted = &self.spec.swarm;
        let update = SwarmUpdate {
            autolock: wanted.autolock,
            cert_expiry: wanted.certificate_expiry,
            dispatcher_heartbeat: wanted.heartbeat,
            task_history_limit: wanted.task_history,
            ..SwarmUpdate::default()
        };
        let (engine, _) = self.cluster.manager(self.context.cancel).await?;
        if Swarm::new(&engine).update_swarm(&update, self.context.cancel).await? {
            let text = "managers now need the swarm's unlock key when they start";
            self.context.events.warn("", Reason::new(text, Advice::NoteUnlockKey));
        }
        Ok(())
    }

    async fn images(&self) -> Result<(), ClusterError> {
        let sources = images::open(self.cluster.home(), &self.spec.images, self.context).await?;
        let machines: Vec<_> = self.spec.named().iter().map(|node| node.name.to_string()).collect();
        let scope = Scope { cluster: self.cluster, machines: &machines, context: self.context };
        all(images::load(scope, &sources).await?).map(drop)
    }
}
