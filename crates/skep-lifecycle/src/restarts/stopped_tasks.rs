//! Tasks that restarts have stopped: waits for their replacements, and starts those that Swarm does not replace.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    time::Duration,
};

use skep_access::{Cluster, ClusterError, MachineRecord};
use skep_context::{Context, Polled, deadline_after, poll_for, scaled};
use skep_model::{Advice, Reason};
use skep_service::{
    Services,
    api::{Id, RestartCondition, Service, Task},
    schedule::is_any_job,
};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::workload;

/// Timeout for services to have as many tasks as before.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// A machine must also start and restart if its managers do not respond.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The tasks that restarts have stopped, and their services, each with its total number of tasks before.
#[derive(Debug, Clone, Default)]
pub struct StoppedTasks {
    pub(crate) services: BTreeMap<Id, usize>,
    pub(crate) ids: BTreeSet<Id>,
    /// Tasks that were starting before, and so replace none of them.
    pub(crate) starting: BTreeSet<Id>,
}

fn is_always_restarted(service: &Service) -> bool {
    service.spec.task_template.restart_policy.condition == RestartCondition::Any
}

impl StoppedTasks {
    /// Returns the tasks that the swarm lists as running on machines, and may not replace once they have ended. None if no
    /// manager responds.
    pub async fn find_at_risk(
        cluster: &Cluster,
        machines: &[&MachineRecord],
        cancel: &CancellationToken,
    ) -> Self {
        let nodes: Vec<_> = machines.iter().filter_map(|machine| machine.node.as_ref()).collect();
        if nodes.is_empty() {
            return Self::default();
        }
        // A start must not depend on the managers. `status` reports the services that stay without tasks.
        let find = async {
            let services = Services::new(&cluster.manager(cancel).await.ok()?.0);
            let mut all = services.list(cancel).await.ok()?;
            all.retain(|service| !is_always_restarted(service) && !is_any_job(&service.spec));
            all.first()?;
            let tasks = services.tasks(&[], cancel).await.ok()?;
            let mut ended = Self::default();
            for service in all {
                let own =
                    || workload::running_tasks(&tasks).filter(|task| task.service_id == service.id);
                for task in own().filter(|task| nodes.contains(&&task.node_id)) {
                    ended.ids.insert(task.id.clone());
                    ended.services.insert(service.id.clone(), own().count());
                }
            }
            Some(ended)
        };
        tokio::time::timeout(scaled(QUERY_TIMEOUT), find).await.ok().flatten().unwrap_or_default()
    }

    /// Waits until every service has as many tasks as before. The stopped tasks do not count: managers learn of their end
    /// from the nodes, a moment later.
    pub async fn until_running_again(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        self.until_running_within(cluster, Duration::ZERO, context).await
    }

    /// As [`until_running_again`](Self::until_running_again), for at least this long.
    pub(crate) async fn until_running_within(
        &self,
        cluster: &Cluster,
        timeout: Duration,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let timeout = timeout.max(scaled(RECOVERY_TIMEOUT));
        if self.services.is_empty() {
            return Ok(());
        }
        let step = context.events.step("", "waiting for the tasks to run again");
        let replaced = Mutex::default();
        let context = context.within(timeout);
        let back = poll_for(
            "stopped tasks",
            context.cancel,
            POLL_INTERVAL,
            deadline_after(timeout),
            async || {
                let missing = match self.start_missing(cluster, &replaced, context).await {
                    Ok(missing) if missing.is_empty() => return Ok(ControlFlow::Break(())),
                    Ok(missing) => missing.join(", "),
                    Err(error) if error.is_cancelled() => return Err(ClusterError::Cancelled),
                    // The manager that was queried may be the one that restarted.
                    Err(error) => error.to_string(),
                };
                step.progress(&missing);
                Ok(ControlFlow::Continue(missing))
            },
        );
        let back = back.await.and_then(|polled| match polled {
            Polled::Met(()) => Ok(()),
            Polled::Cancelled(_) => Err(ClusterError::Cancelled),
            Polled::Late(missing) => {
                let seconds = timeout.as_secs();
                let text = format!("some tasks are not running again after {seconds} s: {missing}");
                Err(ClusterError::Request { reason: Reason::new(text, Advice::ShowTasks) })
            }
        });
        step.end_with(back)
    }

    /// Returns the services that lack tasks, each with its number of tasks. Starts the tasks that their restart policy does
    /// not replace, once for each service; `replaced` has those services.
    async fn start_missing(
        &self,
        cluster: &Cluster,
        replaced: &Mutex<BTreeSet<Id>>,
        context: Context<'_>,
    ) -> Result<Vec<String>, ClusterError> {
        let cancel = context.cancel;
        let services = Services::new(&cluster.manager(cancel).await?.0);
        let all = services.list(cancel).await;
        let tasks = services.tasks(&[], cancel).await;
        let all = all.map_err(workload::query_error)?;
        let tasks = tasks.map_err(workload::query_error)?;
        let mut missing = Vec::new();
        let mut replaced = replaced.lock().await;
        for service in &all {
            let Some(before) = self.services.get(&service.id) else { continue };
            // A service that was scaled down meanwhile needs fewer tasks.
            let wanted = (*before).min(workload::replica_count(service).unwrap_or(*before));
            let is_own = |task: &&Task| task.service_id == service.id;
            let was_stopped = |task: &&Task| self.ids.contains(&task.id);
            let there = workload::running_tasks(&tasks)
                .filter(is_own)
                .filter(|task| !was_stopped(task) && !self.starting.contains(&task.id))
                .count();
            if there >= wanted {
                continue;
            }
            if !is_always_restarted(service)
                && !replaced.contains(&service.id)
                && tasks
                    .iter()
                    .filter(is_own)
                    .filter(was_stopped)
                    .all(|task| task.status.state.is_over())
                && services.replace_ended_tasks(&service.id, &self.ids, context).await?
            {
                replaced.insert(service.id.clone());
            }
            let name = &service.spec.name;
            let waits = workload::describe_pending(&tasks, &service.id);
            missing.push(format!("service {name}: {there} of {wanted} tasks{waits}"));
        }
        Ok(missing)
    }
}
