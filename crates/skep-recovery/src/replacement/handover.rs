//! The swarm's side of a replacement: the successors join, get the pins, labels and roles, and run the services.

use std::collections::BTreeMap;

use skep_access::{
    Cluster, ClusterError,
    connect::nodes::SwarmAccess,
    state::{stale_nodes, survey::remember},
};
use skep_context::Context;
use skep_deploy::{proxy::RouteUpdate, revisions::share_histories};
use skep_model::Role;
use skep_service::{
    api::{RestartCondition, TaskState},
    pins::{HERE, MOVING, format_pin},
    placement::meets_constraints,
    routes::{Entrance, is_entrance, is_entrance_volume},
};
use skep_swarm::{NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

use super::{Replacement, swarm_facts::StateSource};
use crate::replacement_mark::{Origin, Progress};
use crate::{
    backup::{AwaitedServices, with_services_timeout},
    diagnosis::{RecoveryOptions, plan_recovery},
    pins::pin_services,
    swarm::Recovery,
};

/// No node has this label, so a service with the constraint has no task until a deployment replaces its placement.
const OUTDATED: &str = "node.labels.skep.outdated==true";

impl Replacement {
    /// Returns the recovery after which the swarm works, and the successors are paused nodes; `None` if that is so.
    ///
    /// # Errors
    /// As [`plan_recovery`].
    pub async fn plan_recovery(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<Option<Recovery>, ClusterError> {
        let cancel = context.cancel;
        let lost = self.list_lost();
        if self.swarm.as_ref().is_some_and(|swarm| swarm.source == StateSource::Quorum) {
            // A lost manager must not count for the quorum while its successor joins.
            let swarm = Swarm::new(&cluster.manager(cancel).await?.0);
            for node in swarm.nodes(cancel).await? {
                if !node.is_reachable_manager()
                    && lost.iter().any(|one| one.nodes.contains(&node.id))
                {
                    stale_nodes::demote(&swarm, &node, cancel).await?;
                }
            }
        }
        let placed = self.progress.placements.iter().map(|one| one.volume.clone());
        let options = RecoveryOptions {
            managers_are_gone: !lost.is_empty(),
            unlock_key: self.request.options.unlock_key.clone(),
            backup: self.state_backup.clone(),
            addresses: self.addresses.clone(),
            placed: Some(placed.collect()),
        };
        Box::pin(plan_recovery(cluster, &options, cancel)).await
    }

    /// Gives the successors the pins, labels and roles of the old nodes, lets them take tasks, and loads the dumps.
    ///
    /// # Errors
    /// Those of the swarm, of a move, and of a dump.
    pub async fn hand_over(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let context = with_services_timeout(context);
        let cancel = context.cancel;
        remember(cluster, cancel).await?;
        let cluster = &Cluster::open(cluster.home(), &cluster.record().name)?;
        if self.progress.successions.is_empty() {
            return Ok(());
        }
        let access = &SwarmAccess::of_cluster(cluster, cancel).await?;
        if !Progress::load(cluster)?.is_handed_over {
            Box::pin(self.move_volumes(cluster, access, context)).await?;
            Progress::update(cluster, |progress| {
                progress.is_handed_over = true;
                let moved = progress
                    .placements
                    .iter_mut()
                    .filter(|one| matches!(one.origin, Origin::Machine(_)));
                moved.for_each(|placement| placement.is_done = true);
            })
            .await?;
        }
        let progress = Progress::load(cluster)?;
        let step = context.events.step("", "handing over pins, labels and roles");
        step.end_with(Box::pin(update_swarm(access, &progress, cancel)).await)?;
        if let Some(backup) = &self.state_backup {
            Box::pin(backup.continue_backups(access, false, context)).await?;
        }
        remember(cluster, cancel).await?;
        Box::pin(self.load_dumps(cluster, access, context)).await
    }

    /// Gives the managers the history of deployments, before the old ones leave. A failure is only a warning.
    pub async fn share_histories(&self, cluster: &Cluster, context: Context<'_>) {
        let share = async {
            share_histories(
                &SwarmAccess::of_cluster(cluster, context.cancel).await?,
                context.cancel,
            )
            .await
        };
        if self.progress.successions.iter().any(|one| one.role == Role::Manager)
            && let Err(error) = Box::pin(share).await
        {
            context
                .events
                .warn("", format!("the history of deployments may be incomplete: {error}"));
        }
    }

    /// Ends the replacement, and waits until the services run and their host names answer.
    ///
    /// # Errors
    /// [`ClusterError::SeveralNotConverged`], [`ClusterError::Proxy`].
    pub async fn resume_services(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let context = with_services_timeout(context);
        let access = &SwarmAccess::of_cluster(cluster, context.cancel).await?;
        Box::pin(self.remove_surplus_entrances(access, context)).await?;
        let client = access.services();
        let tasks = client.tasks(&[("desired-state", "running")], context.cancel).await?;
        let mut counts = BTreeMap::new();
        for service in client.list(context.cancel).await? {
            let Some(&count) = self.progress.awaited.get(&service.spec.name) else { continue };
            let runs = tasks
                .iter()
                .any(|one| one.service_id == service.id && one.status.state == TaskState::Running);
            // A service that may end by itself only starts again if the replacement has stopped it.
            if service.spec.task_template.restart_policy.condition == RestartCondition::Any
                || count > 0 && !runs
            {
                counts.insert(service.spec.name, count.max(1));
            }
        }
        let awaited = AwaitedServices::start(access, Some(counts), context).await?;
        let entrances =
            self.progress.placements.iter().filter(|one| is_entrance_volume(&one.volume));
        let proxy = entrances.max_by_key(|one| one.origin == Origin::Empty);
        let resumed = async {
            Box::pin(awaited.await_new_tasks(access, context)).await?;
            if let Some(proxy) = proxy {
                // The routes in its volume are missing, or are those of the backup.
                let settings = self.request.proxy.clone().filter(|_| proxy.origin == Origin::Empty);
                let settings = settings.transpose().map_err(ClusterError::request)?;
                Box::pin(RouteUpdate::after_move(settings).run(
                    access,
                    cluster.home().now(),
                    context,
                ))
                .await?;
            }
            Ok::<_, ClusterError>(())
        };
        let resumed = resumed.await;
        // From here on, a deployment repairs what is left, and a kill before here leaves the mark.
        if !context.cancel.is_cancelled() {
            Progress::mark(cluster).clear()?;
        }
        resumed?;
        Box::pin(awaited.converge(access, context)).await?;
        Box::pin(awaited.request_routes(access, context)).await
    }

    /// Removes each entrance whose successor is an entrance already, because only one of them can have the ports.
    async fn remove_surplus_entrances(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let client = access.services();
        for moved in
            self.progress.placements.iter().filter(|one| one.former != one.machine.as_str())
        {
            let Some(entrance) = Entrance::of_volume(&moved.volume) else { continue };
            let id = &access.find_node(moved.machine.as_str())?.id;
            let Some(node) = access.nodes.iter().find(|node| node.id == *id) else { continue };
            let mut there = client.list(context.cancel).await?;
            there.retain(|one| is_entrance(&one.spec.name) && meets_constraints(one, node));
            if let Some(surplus) =
                there.iter().find(|one| there.len() > 1 && one.spec.name == entrance.service())
            {
                client.remove(&surplus.id, context.cancel).await?;
                let text = format!(
                    "{} is no longer an entrance; remove it from `nodes` of [proxy]",
                    moved.former
                );
                context.events.warn("", text);
            }
        }
        Ok(())
    }
}

/// No successor takes a task before the last loop.
async fn update_swarm(
    access: &SwarmAccess,
    progress: &Progress,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let client = access.services();
    let swarm = Swarm::new(&access.manager);
    for service in client.list(cancel).await? {
        if progress.outdated.contains(&service.spec.name) {
            client.constrain(&service, OUTDATED, cancel).await?;
        }
    }
    let pinned = Vec::from_iter(progress.placements.iter().filter(|one| one.is_pinned));
    let mut pins = BTreeMap::new();
    for placement in &pinned {
        let value = if placement.find_loader().is_some() { MOVING } else { HERE };
        let node = &access.find_node(placement.machine.as_str())?.id;
        pins.insert(format_pin(&placement.volume), (node, value));
    }
    // A pin leaves its former node before it reaches the next, so that no two tasks write at once.
    for node in swarm.nodes(cancel).await? {
        let is_stale = |label: &&String| pins.get(*label).is_some_and(|(own, _)| **own != node.id);
        let label_rm = node.labels.keys().filter(is_stale).cloned().collect();
        swarm.update(&node.id, &NodeUpdate { label_rm, ..NodeUpdate::default() }, cancel).await?;
    }
    for (label, (node, value)) in &pins {
        let label_add = [(label.clone(), (*value).to_owned())].into();
        swarm.update(node, &NodeUpdate { label_add, ..NodeUpdate::default() }, cancel).await?;
    }
    pin_services(access, &Vec::from_iter(pinned.iter().map(|one| &one.volume)), cancel).await?;
    for succession in &progress.successions {
        let nodes = swarm.nodes(cancel).await?;
        let id = &access.find_node(succession.successor.as_str())?.id;
        let mut label_add = succession.labels.clone();
        label_add.retain(|key, _| {
            !nodes.iter().any(|one| one.id == *id && one.labels.contains_key(key))
        });
        let role = Some(succession.role).filter(|role| *role == Role::Manager);
        swarm.update(id, &NodeUpdate { label_add, role, ..NodeUpdate::default() }, cancel).await?;
        swarm.until_role_settled(id, cancel).await?;
        // The manager that has restarted from a backup has the ID of the old node.
        let former = nodes.iter().filter(|node| {
            succession.nodes.contains(&node.id)
                && access.reached.iter().all(|one| one.id != node.id)
        });
        for node in former.filter(|_| succession.leaving.is_none()) {
            stale_nodes::remove(&swarm, node, cancel).await?;
        }
    }
    for node in &access.reached {
        let own = progress.paused.iter().find(|(name, _)| name.as_str() == node.name);
        let availability = own.map(|(_, availability)| availability.clone());
        if availability.is_some() {
            swarm
                .update(&node.id, &NodeUpdate { availability, ..NodeUpdate::default() }, cancel)
                .await?;
        }
    }
    Ok(())
}
