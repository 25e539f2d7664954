//! What happens to the tasks of a node that is upgraded: they move, unless they have local data or no other place.

use std::collections::BTreeMap;

use skep_access::{Cluster, ClusterError, MachineRecord};
use skep_context::Context;
use skep_data::volumes::{Data, DataKind, TaskMount};
use skep_service::{
    Services,
    api::{Id, Mode, RestartCondition, Service, Task, TaskState},
    health::Trouble,
    kept::needs_name,
    pins::{declines_pins, has_local_data, has_pin, is_held},
    schedule::is_any_job,
    storage::list_data,
};
use skep_swarm::{Availability, Node};
use tokio_util::sync::CancellationToken;

use crate::restarts::drain_node;

/// The tasks of a node.
#[derive(Debug, Default)]
pub(super) struct Evacuation {
    pub(super) tasks: Vec<Id>,
    /// Their services, each with the number of its tasks on all nodes.
    pub(super) services: BTreeMap<Id, usize>,
    /// The services whose tasks wait for the node, each with the reason.
    pub(super) staying: Vec<(Service, &'static str)>,
    /// The anonymous volumes with data, which are adopted before the drain.
    pub(super) anonymous: Vec<Data>,
    /// Those of them that Swarm would move away from their data.
    held: Vec<Id>,
    /// The services that could run elsewhere but run only here, as after the upgrade of their other node.
    concentrated: Vec<Id>,
    /// The services without a task here. After an interruption, some already wait for the node.
    absent: Vec<Id>,
}

impl Evacuation {
    pub(super) async fn plan(
        client: &Services,
        node: &Node,
        data: &[Data],
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let (services, mut tasks, (drain, _)) = tokio::try_join!(
            client.list(cancel),
            client.tasks(&[("desired-state", "running"), ("desired-state", "ready")], cancel),
            client.before_drain(std::slice::from_ref(&node.id), cancel)
        )?;
        // A task that is still starting, or in its restart delay, has its data here, too.
        tasks.retain(|task| !task.status.state.is_over());
        let is_data = |mount: &TaskMount| {
            let mut owner = services.iter().filter(|one| one.spec.name == mount.service);
            owner.any(|one| needs_name(&one.spec, &mount.target))
        };
        let anonymous = data
            .iter()
            .filter(|one| one.kind == DataKind::Anonymous && one.mounts.iter().any(is_data));
        let mut plan = Self { anonymous: anonymous.cloned().collect(), ..Self::default() };
        for service in services.into_iter().filter(|service| !is_any_job(&service.spec)) {
            let own = tasks.iter().filter(|task| task.service_id == service.id);
            let here: Vec<_> = own
                .clone()
                .filter(|task| task.node_id == node.id)
                .map(|task| task.id.clone())
                .collect();
            if here.is_empty() {
                plan.absent.push(service.id);
                continue;
            }
            plan.services.insert(
                service.id.clone(),
                own.filter(|task| task.status.state == TaskState::Running).count(),
            );
            let unplaceable = drain
                .unplaceable
                .iter()
                .find(|one| one.service == service.spec.name)
                .map_or(0, |one| one.tasks);
            // The container of a task that was just assigned may not exist yet.
            let has_volume = has_local_data(&service.spec);
            let has_data = has_volume
                || data.iter().any(|one| {
                    one.needs_its_node()
                        && one.services.contains(&service.spec.name)
                        && list_data(&service.spec).any(|mount| mount.source == one.name)
                });
            if has_data {
                refuse_unequal_tasks(&service, &tasks)?;
            }
            let is_held = has_data
                && unplaceable < here.len()
                && matches!(service.spec.mode, Mode::Replicated { .. });
            // Any change of the service would resume its update.
            if let Some(paused) = Trouble::paused(&service).filter(|_| is_held) {
                return Err(ClusterError::refusal(
                    format!("service {}: {paused}", service.spec.name),
                    "complete it or roll it back first",
                ));
            }
            let runs_only_here =
                drain.interrupted.iter().any(|(name, _)| *name == service.spec.name)
                    && plan.services[&service.id] == here.len();
            plan.tasks.extend(here);
            plan.held.extend(is_held.then(|| service.id.clone()));
            if is_held
                || unplaceable > 0
                || service.spec.task_template.restart_policy.condition == RestartCondition::None
            {
                let reason = match (has_volume, has_data) {
                    (true, _) => "it has a local volume",
                    (false, true) => "it has data on that node",
                    (false, false) => "no other node takes its tasks",
                };
                plan.staying.push((service, reason));
            } else if runs_only_here && Trouble::paused(&service).is_none() {
                plan.concentrated.push(service.id);
            }
        }
        if node.availability == Availability::Pause && !plan.tasks.is_empty() {
            let text = format!("{} is paused, so its tasks could not return to it", node.called());
            return Err(ClusterError::refusal(text, "activate or drain it first"));
        }
        Ok(plan)
    }

    /// Drains the node, and waits until its tasks have stopped, and the moving ones run elsewhere.
    pub(super) async fn run(
        &self,
        client: &Services,
        cluster: &Cluster,
        machine: &MachineRecord,
        node: &Node,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        // A drain stops all tasks before it starts others, also with `start-first`.
        let mut spread = Vec::new();
        for service in &self.concentrated {
            spread.extend(
                client
                    .replace_tasks_without_outage(service, context.cancel)
                    .await?
                    .then(|| service.clone()),
            );
        }
        if let Some(short) = client.converge_all(&spread, context).await?.pop() {
            return Err(ClusterError::NotConverged(short.into()));
        }
        for service in &self.held {
            client.hold_tasks(service, context.cancel).await?;
        }
        let staying = Vec::from_iter(
            self.staying.iter().map(|(service, _)| &service.id).chain(&self.absent).cloned(),
        );
        drain_node(cluster, machine, &node.id, &node.availability, &staying, context).await
    }
}

/// A hold only limits the tasks on each node to their highest number. A node with fewer could take a task from another,
/// and that task would start on another copy of its data.
fn refuse_unequal_tasks(
    Service { id, spec, .. }: &Service,
    tasks: &[Task],
) -> Result<(), ClusterError> {
    let mut counts = BTreeMap::<_, usize>::new();
    for task in
        tasks.iter().filter(|task| task.service_id == *id && !task.node_id.as_str().is_empty())
    {
        *counts.entry(&task.node_id).or_default() += 1;
    }
    let may_move = !has_pin(spec) && !declines_pins(spec) && !is_held(spec);
    if !may_move || counts.values().min() == counts.values().max() {
        return Ok(());
    }
    Err(ClusterError::refusal(
        format!(
            "the nodes run unequal numbers of tasks of {}, so one could restart without its data",
            spec.name
        ),
        format!("scale {} to the same number of tasks on each of its nodes first", spec.name),
    ))
}
