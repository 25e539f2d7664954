//! Decides on which node each volume and directory of a stack stays: see [`skep_service::pins`].

mod pin;

use std::{collections::BTreeSet, path::Path};

use serde_json::json;
use skep_access::{ClusterError, connect::nodes::Silence};
use skep_data::volumes::Inventory;
use skep_service::{
    api::{Mode, Service, TaskState},
    pins::{
        HERE, MOVING, VolumeGroup, add_constraint, format_pin, group_volumes, is_pinned,
        list_sources, uses_volume,
    },
    stack::Project,
    storage::is_path,
    writers::{describe_source, describe_sources, is_stopped},
};
use skep_swarm::{Node, NodeId};
use tokio_util::sync::CancellationToken;

pub use self::pin::VolumePin;
use super::{Current, Deployment, Preparations};
use crate::proxy::assignment::find_node;

/// Returns the services of a stack, without IDs.
pub fn list_services(project: &Project) -> Vec<Service> {
    list_desired(project, None)
}

/// Returns the desired services, with the IDs of those that exist.
pub(super) fn list_desired(project: &Project, current: Option<&Current<'_>>) -> Vec<Service> {
    let services = project.services.iter().filter_map(|wanted| {
        let id = current
            .and_then(|current| current.find_service(&wanted.name))
            .map_or("", |known| known.id.as_str());
        serde_json::from_value(json!({"ID": id, "Spec": wanted.spec})).ok()
    });
    services.collect()
}

impl Deployment {
    pub(super) fn list_new_pins(&self) -> Vec<VolumePin> {
        let services = list_services(&self.project);
        // Only the nodes can tell what a path is.
        let paths =
            services.iter().flat_map(|one| list_sources(&one.spec)).filter(|one| is_path(one));
        let groups = group_volumes(&services, &paths.collect()).into_iter();
        groups
            .filter(|_| self.pins_volumes)
            .map(|group| VolumePin::new(group.volumes, None, true))
            .collect()
    }

    /// Returns the node for a new proxy, if this is its stack.
    async fn choose_entrance(&self, current: &Current<'_>) -> Option<NodeId> {
        let record = current.access.cluster.as_ref()?.record();
        let machine = Box::pin(self.as_proxy()?.choose_entrance(record)).await?;
        Some(
            current
                .access
                .reached
                .iter()
                .find(|node| node.name == machine.name.as_str())?
                .id
                .clone(),
        )
    }

    /// Pins each entrance to the machine that the file names. A machine that is not a node yet gets its pin later.
    fn pin_entrances(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        needs: &mut Preparations,
    ) {
        for (entrance, name) in &self.entrances {
            let volume = entrance.volume();
            let node = name.as_ref().and_then(|name| find_node(current.access, name));
            if node.is_none_or(|node| !node.labels.contains_key(&format_pin(&volume))) {
                needs.pins.push(VolumePin::new([volume.clone()].into(), node.cloned(), true));
            }
            let service = project.services.iter_mut().find(|one| one.name == entrance.service());
            service.into_iter().for_each(|one| add_constraint(&mut one.spec, &volume));
        }
    }

    /// Adds constraints to the services of `project`, and the missing labels to `needs`. Returns warnings.
    pub(super) async fn plan_pins(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        renewed: &BTreeSet<String>,
        needs: &mut Preparations,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        if self.entrances.values().any(Option::is_some) {
            self.pin_entrances(project, current, needs);
            return Ok(Vec::new());
        }
        let desired = list_desired(project, Some(current));
        if group_volumes(&desired, &BTreeSet::new()).is_empty() {
            return Ok(Vec::new());
        }
        let inventory = current.take_inventory(cancel).await?;
        let mut nodes = current.access.nodes.clone();
        for adoption in &needs.adoptions {
            pin_in_advance(&mut nodes, &adoption.node.id, &adoption.list_names());
        }
        let mut remote = inventory.list_remote(&desired);
        let mounts = self.outlook.mounts.iter().flatten();
        let is_mounted =
            |path: &String| mounts.clone().any(|one| Path::new(path).starts_with(&one.machine));
        remote.extend(desired.iter().flat_map(|one| list_sources(&one.spec)).filter(is_mounted));
        let mut planner =
            PinPlanner { deployment: self, current, inventory, nodes, needs, warnings: Vec::new() };
        for group in group_volumes(&desired, &remote) {
            let entrance = self.choose_entrance(current).await;
            if planner.plan_group(&group, entrance.as_ref())? {
                constrain_services(project, &group, current, renewed);
            }
        }
        Ok(planner.warnings)
    }
}

/// Gives `nodes` the labels that an earlier step of the plan is going to set.
fn pin_in_advance(nodes: &mut [Node], id: &NodeId, sources: &BTreeSet<String>) {
    for label in sources.iter().map(|source| format_pin(source)) {
        for node in nodes.iter_mut() {
            match node.id == *id {
                true => node.labels.insert(label.clone(), HERE.into()),
                false => node.labels.remove(&label),
            };
        }
    }
}

/// Places the groups of one deployment, one after the other.
struct PinPlanner<'a> {
    deployment: &'a Deployment,
    current: &'a Current<'a>,
    inventory: &'a Inventory,
    /// The nodes, with the pins of the plan so far.
    nodes: Vec<Node>,
    needs: &'a mut Preparations,
    warnings: Vec<String>,
}

impl PinPlanner<'_> {
    /// Returns whether the services of the group get constraints. `preferred` is the node for a group without data.
    fn plan_group(
        &mut self,
        group: &VolumeGroup,
        preferred: Option<&NodeId>,
    ) -> Result<bool, ClusterError> {
        let holders = self.inventory.locate(group, &self.nodes);
        if group.stays_unpinned(&self.nodes) {
            if holders.is_ok_and(|holders| holders.is_empty()) {
                self.needs.losses.extend(describe_lost_data(group, &group.volumes, self.current));
            }
            return Ok(false);
        }
        let holders = match holders {
            Ok(holders) => Vec::from_iter(holders.into_iter().cloned()),
            Err(silent) => {
                let text = format!("cannot find the data of {}: {silent}", group.format_volumes());
                self.needs.unanswered.push(text);
                return Ok(false);
            }
        };
        let node = match &holders[..] {
            [] => self.choose_node(group, preferred),
            [node] => self.check_holder(group, node)?,
            _ => self.choose_copy(group, &holders),
        };
        let Some(node) = node else { return Ok(false) };
        check_replicas(group, self.current)?;
        self.add_pin(group, node, holders.is_empty());
        Ok(true)
    }

    /// Returns the node for a group whose data no node has.
    fn choose_node(&mut self, group: &VolumeGroup, preferred: Option<&NodeId>) -> Option<Node> {
        let Self { deployment, inventory, .. } = *self;
        let down = inventory.silent.iter().filter(|one| {
            matches!(one.silence, Silence::Down) && inventory.explain_silence(&one.name).is_some()
        });
        let volumes = group.format_volumes();
        self.warnings.extend(down.map(|one| format!("{one}, and may have data of {volumes}")));
        let mut running = inventory.tasks.clone();
        running.retain(|task| task.desired_state <= TaskState::Running);
        let leaving = &deployment.outlook.leaving;
        let staying = self
            .nodes
            .iter()
            .filter(|node| leaving.iter().all(|one| one.as_str() != node.hostname));
        let node =
            group.choose_node(staying.clone().filter(|node| Some(&node.id) == preferred), &running);
        let node = node.or_else(|| inventory.choose_node(group, staying, &running))?;
        // As with docker, the commands for single services create no directory.
        let can_create = self.current.access.cluster.is_some() && !deployment.is_single_service;
        (can_create || inventory.has_paths(group, node)).then(|| node.clone())
    }

    /// Refuses constraints that exclude the only node with the data of a group.
    fn check_holder(&self, group: &VolumeGroup, node: &Node) -> Result<Option<Node>, ClusterError> {
        if !group.excludes(node) || self.deployment.outlook.changes_labels {
            return Ok(Some(node.clone()));
        }
        let has_paths = group.volumes.iter().any(|source| is_path(source));
        // The path means another directory on the nodes that the constraints allow.
        if group.volumes.iter().all(|source| is_path(source)) && !self.is_mounted_already(group) {
            return Ok(None);
        }
        self.current.access.check_hostname(node)?;
        let text = format!(
            "the constraints of {} exclude {}, which has the data of {}",
            group.format_services(),
            node.called(),
            group.format_volumes()
        );
        let fix = match has_paths {
            true => {
                "move the directory first (volumes.md#move-a-directory), or change the constraints"
            }
            false => "move the volume to another node first, or change the constraints",
        };
        Err(ClusterError::refusal(text, fix))
    }

    /// Returns whether a service of the group runs with its data now.
    fn is_mounted_already(&self, group: &VolumeGroup) -> bool {
        let known =
            group.services.iter().filter_map(|one| self.current.find_service(&one.spec.name));
        known
            .filter(|one| !is_stopped(&one.spec))
            .any(|one| group.list_mounted(&one.spec).next().is_some())
    }

    /// Returns the one of several `holders` that the constraints of a new group allow. Otherwise nothing moves.
    fn choose_copy(&mut self, group: &VolumeGroup, holders: &[Node]) -> Option<Node> {
        let allowed = Vec::from_iter(holders.iter().filter(|node| !group.excludes(node)));
        let is_running = self.is_mounted_already(group);
        if let ([node], false) = (&allowed[..], is_running) {
            return Some((*node).clone());
        }
        let may_move = |service: &Service| {
            !is_stopped(&service.spec) && self.inventory.list_sites(service).len() > 1
        };
        if group.services.iter().any(may_move) {
            let names = Vec::from_iter(holders.iter().map(Node::called)).join(", ");
            let labels =
                group.volumes.iter().map(|source| format!("{}={HERE}", format_pin(source)));
            let text = format!(
                "{} is not pinned, because several nodes have data: {names}; to choose one, give it the label {}",
                group.format_volumes(),
                Vec::from_iter(labels).join(", ")
            );
            if is_running { &mut self.warnings } else { &mut self.needs.losses }.push(text);
        }
        None
    }

    /// Adds the pin, unless the node has all that the group needs.
    fn add_pin(&mut self, group: &VolumeGroup, node: Node, is_empty: bool) {
        let Self { deployment, current, inventory, .. } = *self;
        let labels =
            Vec::from_iter(group.volumes.iter().map(|one| node.labels.get(&format_pin(one))));
        if labels.iter().flatten().any(|value| *value == MOVING) {
            // A restore creates a service in this way before it loads the dump.
            let is_intended = deployment.options.is_draft && deployment.options.detaches;
            self.warnings.extend((!is_intended).then(|| format!(
                "{} waits for the move of {} from {}, or for a restore: repeat that if it was interrupted",
                group.format_services(),
                group.format_volumes(),
                node.called()
            )));
            return;
        }
        let mut pin = VolumePin::new(group.volumes.clone(), Some(node.clone()), is_empty);
        let mut lacking = BTreeSet::new();
        for (source, label) in group.volumes.iter().zip(&labels) {
            let mut single = group.clone();
            single.volumes = [source.clone()].into();
            // The history of tasks names their node even after the volume and its label are gone.
            let is_gone = label.is_none()
                && !is_path(source)
                && !inventory.has_data(source)
                && inventory.silent.iter().all(|silent| silent.id != node.id);
            if is_gone
                || inventory.locate(&single, &self.nodes).is_ok_and(|holders| holders.is_empty())
            {
                lacking.insert(source.clone());
            }
            let Some(path) = inventory.find_missing_directory(source, &node.id) else { continue };
            let is_used = current.services.iter().any(|one| uses_volume(&one.spec, source));
            let has_pinned_user = is_used && label.is_some();
            if has_pinned_user || inventory.was_mounted(source) && !lacking.contains(source) {
                self.needs.losses.push(format!(
                    "{} starts with an empty {}, which is missing on {}; to keep the data, mount its disk, copy it there, \
                     or restore it from a backup first",
                    group.format_services(),
                    describe_source(path),
                    node.called()
                ));
            }
            pin.directories.push(path.into());
        }
        // The proxy orders its certificates again.
        if deployment.as_proxy().is_none() {
            self.needs.losses.extend(describe_lost_data(group, &lacking, current));
        }
        if labels.contains(&None) || !pin.directories.is_empty() {
            pin.prepare_for(group, &lacking);
            pin_in_advance(&mut self.nodes, &node.id, &group.volumes);
            self.needs.pins.push(pin);
        }
    }
}

/// Refuses new replicas that share data, and cannot run on one node.
fn check_replicas(group: &VolumeGroup, current: &Current<'_>) -> Result<(), ClusterError> {
    for Service { spec, .. } in &group.services {
        let limit = spec.task_template.placement.max_replicas;
        let is_unchanged = current.find_service(&spec.name).is_some_and(|known| {
            known.spec.mode == spec.mode && known.spec.task_template.placement.max_replicas == limit
        });
        if matches!(spec.mode, Mode::Replicated { replicas: Some(count) } if (1..count).contains(&limit))
            && !is_unchanged
        {
            let data = describe_sources(group.list_mounted(spec));
            return Err(ClusterError::refusal(
                format!(
                    "the replicas of {} share {data}, but a node may only run {limit} of them",
                    spec.name
                ),
                "remove that limit; if each node should have its own copy, list the path under `x-skep-scratch`, or use a global service",
            ));
        }
    }
    Ok(())
}

/// Returns whether a volume without a pin was on a node that has left the swarm: a service is still pinned to that node,
/// or requires it by name.
pub(super) fn was_on_lost_node(volume: &str, current: &Current<'_>) -> bool {
    let names_lost_node = |constraint: &String| {
        let Some((key, name)) = constraint.split_once("==") else { return false };
        let is_named = |node: &Node| {
            node.hostname.eq_ignore_ascii_case(name.trim()) || node.id.as_str() == name.trim()
        };
        matches!(key.trim(), "node.hostname" | "node.id")
            && !current.access.nodes.iter().any(is_named)
    };
    current.services.iter().any(|Service { spec, .. }| {
        is_pinned(spec, volume)
            || list_sources(spec).contains(volume)
                && spec.task_template.placement.constraints.iter().any(names_lost_node)
    })
}

/// Describes those of the `lacking` volumes whose data was on a node that has left the swarm.
fn describe_lost_data(
    group: &VolumeGroup,
    lacking: &BTreeSet<String>,
    current: &Current<'_>,
) -> Option<String> {
    let lost = Vec::from_iter(lacking.iter().filter(|one| was_on_lost_node(one, current)));
    (!lost.is_empty()).then(|| {
        format!(
            "{} starts with an empty {}, because the node with its data is gone; to keep the data, import it \
             from a backup first",
            group.format_services(),
            describe_sources(lost)
        )
    })
}

fn constrain_services(
    project: &mut Project,
    group: &VolumeGroup,
    current: &Current<'_>,
    renewed: &BTreeSet<String>,
) {
    for wanted in &mut project.services {
        let Some(Service { spec, .. }) =
            group.services.iter().find(|one| one.spec.name == wanted.name)
        else {
            continue;
        };
        for volume in group.list_mounted(spec) {
            // Any change would run an existing job again.
            if !spec.mode.is_job()
                || renewed.contains(&spec.name)
                || current
                    .find_service(&spec.name)
                    .is_none_or(|known| is_pinned(&known.spec, volume))
            {
                add_constraint(&mut wanted.spec, volume);
            }
        }
    }
}
