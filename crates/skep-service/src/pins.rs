//! Keeps services on the nodes that have their data. Here, a directory of a node counts as a volume whose name is its path.
//!
//! The node with the data of the volume `db` has the label `skep.volume.db=here`, and the services have a constraint for
//! it. A move changes only labels, so no rollback of a service leads to an old copy.

mod hold;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
pub use skep_node::storage::{format_pin, read_pin};
use tokio_util::sync::CancellationToken;

pub use self::hold::is_held;
use crate::{
    ServiceError, Services,
    api::{
        Id, Mode, Mount, Node, RestartCondition, Service, ServiceSpec, Task, TaskState, raw_spec,
    },
    job_labels::{is_any_job, is_one_off},
    placement::{Obstacle, evaluate_nodes},
    storage::{UNPINNED_LABEL, is_path, list_data},
};

/// The beginning of the labels. The volume's name follows.
pub const LABEL_PREFIX: &str = skep_node::PIN_PREFIX;

/// The label's value on the node with the data.
pub const HERE: &str = "here";

/// Its value while the data is copied to another node. No task runs then.
pub const MOVING: &str = "moving";

/// Returns the volumes that are pinned to the node with these labels, also those that are being moved.
#[doc(hidden)]
pub fn list_pinned_volumes(labels: &BTreeMap<String, String>) -> Vec<String> {
    labels.keys().filter_map(|label| read_pin(label)).collect()
}

/// Returns the constraint of the services that only run where a volume's data is.
#[doc(hidden)]
pub fn format_constraint(volume: &str) -> String {
    format!("node.labels.{}=={HERE}", format_pin(volume))
}

/// Whether a service only runs where a volume's data is.
pub fn is_pinned(spec: &ServiceSpec, volume: &str) -> bool {
    spec.task_template.placement.constraints.contains(&format_constraint(volume))
}

/// Whether a service has any pin.
pub fn has_pin(spec: &ServiceSpec) -> bool {
    spec.task_template.placement.constraints.iter().any(|one| one.contains(LABEL_PREFIX))
}

/// Whether the user has said that a service gets no pin.
pub fn declines_pins(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(UNPINNED_LABEL)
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

/// Removes the constraint for a volume from a `ServiceSpec`.
pub fn remove_constraint(spec: &mut Value, volume: &str) {
    let old = format_constraint(volume);
    let constraints = raw_spec::read_placement(spec).constraints;
    if constraints.contains(&old) {
        raw_spec::set_constraints(spec, constraints.into_iter().filter(|one| *one != old));
    }
}

/// Whether a service mounts a volume. A template in a name, such as `data-{{.Task.Slot}}`, matches any text.
pub fn uses_volume(spec: &ServiceSpec, volume: &str) -> bool {
    let mounts = spec.task_template.container_spec.mounts();
    let mut alike = mounts.filter(|mount| is_path(mount.source) == is_path(volume));
    alike.any(|Mount { source: name, .. }| match (name.split_once("{{"), name.rsplit_once("}}")) {
        (Some((begin, _)), Some((_, end))) => volume.starts_with(begin) && volume.ends_with(end),
        _ => name == volume,
    })
}

/// Returns the named volumes of a service whose data is on one node, without those whose names are templates.
pub fn list_local_volumes(spec: &ServiceSpec) -> BTreeSet<String> {
    let local = list_data(spec).filter(|mount| mount.is_named_volume() && mount.is_local());
    local.map(|mount| mount.source.to_owned()).filter(|name| !name.contains("{{")).collect()
}

/// Returns all data of a service that a pin can name: its volumes, devices and directories.
pub fn list_sources(spec: &ServiceSpec) -> BTreeSet<String> {
    list_data(spec)
        .map(|mount| mount.source.to_owned())
        .filter(|name| !name.contains("{{"))
        .collect()
}

/// Whether the tasks of a service have named volumes on their nodes.
pub fn has_local_data(spec: &ServiceSpec) -> bool {
    list_data(spec).any(|mount| mount.is_named_volume() && mount.is_local())
}

/// Volumes that must be on one node, with the services that connect them.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct VolumeGroup {
    pub volumes: BTreeSet<String>,
    pub services: Vec<Service>,
}

/// Groups the data of services, without the sources that are `remote`. Global services are in no group. Nor are one-off
/// commands, which a new pin could repeat, and replicas that decline pins, or whose volumes no service writes to.
pub fn group_volumes(services: &[Service], remote: &BTreeSet<String>) -> Vec<VolumeGroup> {
    let placed = services.iter().filter(|one| !is_one_off(&one.spec) && !one.spec.mode.is_global());
    let data = placed.clone().flat_map(|one| list_data(&one.spec));
    let written = BTreeSet::from_iter(data.filter(|one| one.is_writable).map(|one| one.source));
    let mut groups: Vec<VolumeGroup> = Vec::new();
    for service @ Service { spec, .. } in placed {
        let tasks = match spec.mode {
            Mode::Replicated { replicas } => replicas.unwrap_or(1),
            Mode::ReplicatedJob { max_concurrent, .. } => max_concurrent.unwrap_or(1),
            Mode::Global {} | Mode::GlobalJob {} => continue,
        };
        let mut volumes = list_sources(spec);
        // A service that only reads a directory must follow the one that writes to it.
        let read = spec.task_template.container_spec.mounts().filter(|one| !one.is_writable);
        let read = read.map(|one| one.source).filter(|one| is_path(one) && written.contains(one));
        volumes.extend(read.map(String::from));
        let volumes = &volumes - remote;
        let may_spread =
            declines_pins(spec) || volumes.iter().all(|volume| !written.contains(volume.as_str()));
        if volumes.is_empty() || tasks > 1 && may_spread && !has_pin(spec) {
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
    /// Returns those of its volumes that a service mounts.
    pub fn list_mounted<'s>(&'s self, spec: &'s ServiceSpec) -> impl Iterator<Item = &'s String> {
        self.volumes.iter().filter(|volume| uses_volume(spec, volume))
    }

    /// Returns whether its data has no pin on any of `nodes`, and the user wants none.
    pub fn stays_unpinned(&self, nodes: &[Node]) -> bool {
        let is_labeled = |volume: &String| {
            nodes.iter().any(|node| node.labels.contains_key(&format_pin(volume)))
        };
        self.services.iter().all(|one| declines_pins(&one.spec))
            && !self.volumes.iter().any(is_labeled)
    }

    /// `shop_db, shop_web`
    pub fn format_services(&self) -> String {
        Vec::from_iter(self.services.iter().map(|one| one.spec.name.as_str())).join(", ")
    }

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
            let label = format_pin(volume);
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

    /// Returns whether the constraints of one of its services exclude a node.
    pub fn excludes(&self, node: &Node) -> bool {
        self.list_obstacles(node, &[]).iter().any(|one| matches!(one, Obstacle::Constraint { .. }))
    }

    /// Returns the node that can run all its services, and has the fewest pinned volumes and tasks. Prefers workers. A node
    /// on which a task with its volumes is starting comes first, because that task may write before the pin is set.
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
                let mut mounts = own.clone().flat_map(|task| task.spec.container_spec.mounts());
                let is_starting = mounts.any(|mount| self.volumes.contains(mount.source));
                (!is_starting, pins, node.manager.is_some(), own.count(), &node.hostname)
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
            let own = Vec::from_iter(group.list_mounted(spec));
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
