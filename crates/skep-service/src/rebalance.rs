//! Measures the balance of a service's tasks across nodes, and rebalances them.
//!
//! A swarm does not move running tasks: a node that returns stays empty until something changes. A
//! forced update replaces every task with the service's update settings, and the scheduler places
//! each on the node with the fewest tasks.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_model::natural;
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Id, Mode, Node, Service, Task, TaskState},
    error::ServiceError,
    placement::{Obstacle, evaluate_nodes, is_eligible},
};

/// The distribution of a service's tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Spread {
    /// The number of tasks per node, for nodes with tasks and eligible ones, in natural order of
    /// names.
    pub nodes: Vec<(String, usize)>,
    /// Whether replacing the tasks would improve the balance.
    pub uneven: bool,
}

/// Calculates the distribution of the running tasks of `service`. `tasks` are those of all
/// services.
///
/// It is unbalanced if a node has at least two tasks more than another one that could take one.
/// With placement preferences, which first spread tasks over groups of nodes, groups are compared,
/// and nodes within a group.
pub(crate) fn measure_spread(service: &Service, nodes: &[Node], tasks: &[Task]) -> Spread {
    let count = |id: &Id| {
        let here = |task: &&Task| {
            task.service_id == service.id
                && task.node_id == *id
                && task.desired_state <= TaskState::Running
                && !task.status.state.is_over()
        };
        tasks.iter().filter(here).count()
    };
    // Ports and resources of the service's own tasks become free when these move.
    let takes_more = |id: &Id| {
        let others: Vec<Task> =
            tasks.iter().filter(|task| task.service_id != service.id).cloned().collect();
        evaluate_nodes(service, nodes, &others).iter().any(|site| {
            site.node == *id
                && !site.obstacles.iter().any(|one| !matches!(one, Obstacle::MaxReplicas { .. }))
        })
    };
    let mut lying: Vec<(&Node, usize)> = nodes
        .iter()
        .map(|node| (node, count(&node.id)))
        .filter(|(node, count)| *count > 0 || is_eligible(service, node))
        .collect();
    lying.sort_by(|(a, _), (b, _)| natural(&a.hostname, &b.hostname));
    let mut groups: BTreeMap<String, Group> = BTreeMap::new();
    for (node, count) in &lying {
        let group = groups.entry(preference_group(service, node)).or_default();
        group.sum += count;
        group.most = group.most.max(*count);
        if takes_more(&node.id) {
            group.least = Some(group.least.map_or(*count, |least| least.min(*count)));
        }
    }
    let most = groups.values().map(|group| group.sum).max().unwrap_or_default();
    let uneven = groups.values().any(|group| {
        let within = group.least.is_some_and(|least| least + 1 < group.most);
        within || (group.least.is_some() && group.sum + 1 < most && groups.len() > 1)
    });
    let nodes = lying.iter().map(|(node, count)| (node.hostname.clone(), *count)).collect();
    Spread { nodes, uneven: uneven && matches!(service.spec.mode, Mode::Replicated { .. }) }
}

/// A group of nodes for the first placement preference.
#[derive(Default)]
struct Group {
    sum: usize,
    most: usize,
    /// The lowest number of tasks on a node that could take another one.
    least: Option<usize>,
}

fn preference_group(service: &Service, node: &Node) -> String {
    let first = service.spec.task_template.placement.preferences.first();
    let by = first.and_then(|one| one["Spread"]["SpreadDescriptor"].as_str()).unwrap_or_default();
    if let Some(label) = by.strip_prefix("node.labels.") {
        return node.labels.get(label).cloned().unwrap_or_default();
    }
    let label = by.strip_prefix("engine.labels.").unwrap_or_default();
    node.engine_labels.get(label).cloned().unwrap_or_default()
}

impl Services {
    /// The current distribution of a service's tasks.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn spread(
        &self,
        service: &Service,
        cancel: &CancellationToken,
    ) -> Result<Spread, ServiceError> {
        let nodes = self.nodes(cancel).await?;
        let tasks = self.tasks(&[("desired-state", "running")], cancel).await?;
        Ok(measure_spread(service, &nodes, &tasks))
    }

    /// Calls [`Services::replace_tasks`] if the service's update settings keep a task running meanwhile, and returns
    /// whether they do.
    ///
    /// # Errors
    /// As that function.
    pub async fn replace_tasks_without_outage(
        &self,
        service: &Id,
        cancel: &CancellationToken,
    ) -> Result<bool, ServiceError> {
        let spec = self.fetch_raw(service, cancel).await?.spec;
        let (update, replicas) = (&spec["UpdateConfig"], &spec["Mode"]["Replicated"]["Replicas"]);
        let at_once = update["Parallelism"].as_u64().unwrap_or(1);
        if update["Order"] != "start-first"
            && !(1..replicas.as_u64().unwrap_or(1)).contains(&at_once)
        {
            return Ok(false);
        }
        self.replace_tasks(service, cancel).await.map(|()| true)
    }

    /// Replaces every task of a service without other changes, as `docker service update --force`.
    /// Keeps a concurrent change of another client.
    ///
    /// # Errors
    /// [`ServiceError::Engine`], [`ServiceError::OutOfSequence`].
    pub async fn replace_tasks(
        &self,
        service: &Id,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let mut force = |spec: &mut Value| {
            let count = &mut spec["TaskTemplate"]["ForceUpdate"];
            *count = (count.as_u64().unwrap_or_default() + 1).into();
            Ok(())
        };
        self.change(service, &mut force, cancel).await.map(drop)
    }
}

#[cfg(test)]
mod tests;
