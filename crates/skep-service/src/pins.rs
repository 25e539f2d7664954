//! Keeps services on the nodes that have their local volumes.
//!
//! The node with the data of the volume `db` has the label `skep.volume.db=here`, and the services have a constraint for
//! it. A move changes only labels, so no rollback of a service leads to an old copy.

mod hold;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tokio_util::sync::CancellationToken;

pub use self::hold::is_held;
use crate::{
    ServiceError, Services,
    api::{
        Id, Mode, Mount, Node, RestartCondition, Service, ServiceSpec, Task, TaskState, raw_spec,
    },
    job_labels::{is_any_job, is_one_off},
    placement::{Obstacle, evaluate_nodes},
};

/// The beginning of the labels. The volume's name follows.
pub const LABEL_PREFIX: &str = skep_node::PIN_PREFIX;

/// The label's value on the node with the data.
pub const HERE: &str = "here";

/// Its value while the data is copied to another node. No task runs then.
pub const MOVING: &str = "moving";

/// Returns the node label for a volume.
pub fn format_label(volume: &str) -> String {
    format!("{LABEL_PREFIX}{volume}")
}

/// Returns the volumes that are pinned to the node with these labels, also those that are being moved.
#[doc(hidden)]
pub fn list_pinned_volumes(labels: &BTreeMap<String, String>) -> Vec<&str> {
    labels.keys().filter_map(|label| label.strip_prefix(LABEL_PREFIX)).collect()
}

/// Returns the constraint of the services that only run where a volume's data is.
#[doc(hidden)]
pub fn format_constraint(volume: &str) -> String {
    format!("node.labels.{LABEL_PREFIX}{volume}=={HERE}")
}

/// Whether a service only runs where a volume's data is.
pub fn is_pinned(spec: &ServiceSpec, volume: &str) -> bool {
    spec.task_template.placement.constraints.contains(&format_constraint(volume))
}

/// Adds the constraint for a volume to a `ServiceSpec`.
pub fn add_constraint(spec: &mut Value, volume: &str) {
    let new = format_constraint(volume);
    let mut constraints = raw_spec::read_placement(spec).constraints;
    constraints.retain(|one| *one != new);
    raw_spec::set_constraints(spec, constraints.into_iter().chain([new]));
}

/// Removes the constraints for all volumes from a `ServiceSpec`. Returns whether it had any.
#[doc(hidden)]
pub fn remove_constraints(spec: &mut Value) -> bool {
    let prefix = format!("node.labels.{LABEL_PREFIX}");
    let mut constraints = raw_spec::read_placement(spec).constraints;
    let had_any = constraints.extract_if(.., |one| one.starts_with(&prefix)).count() > 0;
    if had_any {
        raw_spec::set_constraints(spec, constraints);
    }
    had_any
}

fn list_volume_mounts(spec: &ServiceSpec) -> impl Iterator<Item = Mount<'_>> {
    spec.task_template.container_spec.mounts().filter(Mount::is_named_volume)
}

/// Whether a service mounts a volume. A template in a name, such as `data-{{.Task.Slot}}`, matches any text.
pub fn uses_volume(spec: &ServiceSpec, volume: &str) -> bool {
    list_volume_mounts(spec).any(|Mount { source: name, .. }| {
        match (name.split_once("{{"), name.rsplit_once("}}")) {
            (Some((begin, _)), Some((_, end))) => {
                volume.starts_with(begin) && volume.ends_with(end)
            }
            _ => name == volume,
        }
    })
}

/// Returns the named volumes of a service whose data is on one node, without those whose names are templates.
pub fn list_local_volumes(spec: &ServiceSpec) -> BTreeSet<String> {
    let local =
        list_volume_mounts(spec).filter(|mount| mount.is_local() && !mount.source.contains("{{"));
    local.map(|mount| mount.source.to_owned()).collect()
}

/// Whether the tasks of a service have named volumes on their nodes.
pub fn has_local_data(spec: &ServiceSpec) -> bool {
    list_volume_mounts(spec).any(|mount| mount.is_local())
}

/// Volumes that must be on one node, with the services that connect them.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct VolumeGroup {
    pub volumes: BTreeSet<String>,
    pub services: Vec<Service>,
}

/// Groups the local volumes of services that have at most one task, or are pinned. Volumes that are `remote` have another
/// driver on the nodes. One-off commands are in no group, because a new pin could repeat them.
pub fn group_volumes(services: &[Service], remote: &BTreeSet<String>) -> Vec<VolumeGroup> {
    let mut groups: Vec<VolumeGroup> = Vec::new();
    for service in services.iter().filter(|one| !is_one_off(&one.spec)) {
        let tasks = match service.spec.mode {
            Mode::Replicated { replicas } => replicas.unwrap_or(1),
            Mode::ReplicatedJob { max_concurrent, .. } => max_concurrent.unwrap_or(1),
            Mode::Global {} | Mode::GlobalJob {} => continue,
        };
        let volumes = &list_local_volumes(&service.spec) - remote;
        if volumes.is_empty()
            || tasks > 1 && !volumes.iter().any(|one| is_pinned(&service.spec, one))
        {
            continue;
        }
        let mut group = VolumeGroup { volumes: volumes.clone(), services: vec![service.clone()] };
        for other in groups.extract_if(.., |other| !other.volumes.is_disjoint(&volumes)) {
            group.volumes.extend(other.volumes);
            group.services.splice(..0, other.services);
        }
        groups.push(group);
    }
    groups
}

impl VolumeGroup {
    /// Returns the nodes that have its data: for each volume, the one with its label, else those of the running tasks, else
    /// that of the last task that has run, else all with a copy. `copies` are the nodes of each volume.
    pub fn locate<'n>(
        &self,
        nodes: &'n [Node],
        tasks: &[Task],
        copies: &BTreeMap<String, BTreeSet<Id>>,
    ) -> Vec<&'n Node> {
        let mut found = BTreeSet::new();
        for volume in &self.volumes {
            let label = format_label(volume);
            let labeled = |value| {
                nodes
                    .iter()
                    .filter(|node| node.labels.get(&label).is_some_and(|own| own == value))
                    .map(|node| &node.id)
                    .collect()
            };
            let has_used = |task: &&Task| {
                let spec =
                    ServiceSpec { task_template: task.spec.clone(), ..ServiceSpec::default() };
                task.status
                    .container_status
                    .as_ref()
                    .is_some_and(|one| !one.container_id.is_empty())
                    && uses_volume(&spec, volume)
            };
            let own = tasks
                .iter()
                .filter(|task| self.services.iter().any(|one| one.id == task.service_id))
                .filter(has_used);
            let running = own.clone().filter(|task| task.desired_state <= TaskState::Running);
            let evidence: [Vec<&Id>; 5] = [
                labeled(HERE),
                labeled(MOVING),
                running.map(|task| &task.node_id).collect(),
                own.max_by_key(|task| task.created_at)
                    .map(|task| &task.node_id)
                    .into_iter()
                    .collect(),
                copies.get(volume).into_iter().flatten().collect(),
            ];
            found.extend(
                evidence
                    .into_iter()
                    .find(|ids| nodes.iter().any(|node| ids.contains(&&node.id)))
                    .into_iter()
                    .flatten(),
            );
        }
        nodes.iter().filter(|node| found.contains(&node.id)).collect()
    }

    /// Returns what keeps its services from a node, apart from the pins.
    pub fn list_obstacles(&self, node: &Node, tasks: &[Task]) -> Vec<Obstacle> {
        let is_other = |task: &&Task| {
            task.node_id == node.id && self.services.iter().all(|own| own.id != task.service_id)
        };
        let tasks: Vec<_> = tasks.iter().filter(is_other).cloned().collect();
        let obstacles = self.services.iter().cloned().flat_map(|mut service| {
            service
                .spec
                .task_template
                .placement
                .constraints
                .retain(|one| !one.contains(LABEL_PREFIX));
            evaluate_nodes(&service, std::slice::from_ref(node), &tasks)
                .into_iter()
                .flat_map(|site| site.obstacles)
        });
        obstacles.collect()
    }

    /// Returns the node that can run all its services, and has the fewest pinned volumes and tasks. Prefers workers.
    pub fn choose_node<'n>(
        &self,
        nodes: impl IntoIterator<Item = &'n Node>,
        tasks: &[Task],
    ) -> Option<&'n Node> {
        nodes.into_iter().filter(|node| self.list_obstacles(node, tasks).is_empty()).min_by_key(
            |node| {
                let pins =
                    node.labels.keys().filter(|label| label.starts_with(LABEL_PREFIX)).count();
                let own = tasks.iter().filter(|task| {
                    task.node_id == node.id && task.desired_state <= TaskState::Running
                });
                (pins, node.manager.is_some(), own.count(), &node.hostname)
            },
        )
    }

    /// `shop_db, shop_logs`
    pub fn format_volumes(&self) -> String {
        self.volumes.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
    }
}

impl Services {
    /// Restarts the services of a group that the absence of their pin has stopped, and whose restart policy is `none`.
    /// Returns them. Skips jobs.
    ///
    /// # Errors
    /// As [`Services::replace_tasks`].
    #[doc(hidden)]
    pub async fn restart_evicted(
        &self,
        group: &VolumeGroup,
        cancel: &CancellationToken,
    ) -> Result<Vec<Id>, ServiceError> {
        let mut restarted = Vec::new();
        for Service { id, spec, .. } in &group.services {
            if spec.task_template.restart_policy.condition != RestartCondition::None
                || is_any_job(spec)
            {
                continue;
            }
            let tasks = self.tasks(&[("service", id.as_str())], cancel).await?;
            let newest = tasks.iter().max_by_key(|task| task.created_at);
            // Swarm rejects a task whose node stops meeting its constraints.
            if newest.is_some_and(|task| task.status.state == TaskState::Rejected) {
                self.replace_tasks(id, cancel).await?;
                restarted.push(id.clone());
            }
        }
        Ok(restarted)
    }

    /// Adds a constraint to a service, unless it has it.
    ///
    /// # Errors
    /// [`ServiceError::Engine`], [`ServiceError::OutOfSequence`].
    #[doc(hidden)]
    pub async fn constrain(
        &self,
        service: &Service,
        constraint: &str,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let mut all = service.spec.task_template.placement.constraints.clone();
        if all.iter().any(|own| own == constraint) {
            return Ok(());
        }
        all.push(constraint.into());
        let mut constrain = |spec: &mut Value| {
            spec["TaskTemplate"]["Placement"]["Constraints"] = all.clone().into();
            Ok(())
        };
        self.change(&service.id, &mut constrain, cancel).await.map(drop)
    }

    /// Adds the missing constraints to the services of a group. Tasks on a node with the labels keep running. Skips jobs,
    /// which would run again.
    ///
    /// # Errors
    /// [`ServiceError::Engine`], [`ServiceError::OutOfSequence`].
    pub async fn pin_volumes(
        &self,
        group: &VolumeGroup,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        for Service { id, spec, .. } in &group.services {
            let own = &list_local_volumes(spec) & &group.volumes;
            if !spec.mode.is_job() && !own.iter().all(|volume| is_pinned(spec, volume)) {
                let mut pin = |spec: &mut Value| {
                    own.iter().for_each(|volume| add_constraint(spec, volume));
                    Ok(())
                };
                self.change(id, &mut pin, cancel).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
