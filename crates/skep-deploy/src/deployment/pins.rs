//! Decides on which node each local volume of a stack stays: see [`skep_service::pins`].

use std::collections::BTreeSet;

use serde_json::json;
use skep_access::{ClusterError, connect::nodes::Silence};
use skep_context::Context;
use skep_data::volumes::label_node;
use skep_engine::Engine;
use skep_service::{
    api::{Service, TaskState},
    pins::{
        HERE, MOVING, VolumeGroup, add_constraint, format_label, group_volumes, is_pinned,
        list_local_volumes,
    },
    placement::Obstacle,
    stack::Project,
};
use skep_swarm::{Node, NodeId};
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment, Preparations};
use crate::proxy::assignment::find_node;

/// Volumes that a node keeps.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct VolumePin {
    pub volumes: BTreeSet<String>,
    /// `None` before the cluster exists.
    pub node: Option<Node>,
    /// Whether no node has their data.
    pub is_empty: bool,
}

impl VolumePin {
    /// Labels the node, unless it is still unknown.
    ///
    /// # Errors
    /// [`ClusterError::Swarm`].
    pub async fn run(&self, manager: &Engine, context: Context<'_>) -> Result<(), ClusterError> {
        let Some(node) = &self.node else { return Ok(()) };
        let names = Vec::from_iter(self.volumes.clone()).join(", ");
        let step = context.events.step(node.called(), format!("pinning volume {names}"));
        step.end_with(
            label_node(manager, &node.id, &self.volumes, Some(HERE), context.cancel).await,
        )
    }
}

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
        let groups =
            group_volumes(&list_desired(&self.project, None), &BTreeSet::new()).into_iter();
        groups
            .filter(|_| self.pins_volumes)
            .map(|group| VolumePin { volumes: group.volumes, node: None, is_empty: true })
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
            if node.is_none_or(|node| !node.labels.contains_key(&format_label(&volume))) {
                needs.pins.push(VolumePin {
                    volumes: [volume.clone()].into(),
                    node: node.cloned(),
                    is_empty: true,
                });
            }
            let service = project.services.iter_mut().find(|one| one.name == entrance.service());
            service.into_iter().for_each(|one| add_constraint(&mut one.spec, &volume));
        }
    }

    /// Adds constraints to the services of `project`, and the missing labels to `needs`.
    pub(super) async fn plan_pins(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        needs: &mut Preparations,
        warnings: &mut Vec<String>,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        if self.entrances.values().any(Option::is_some) {
            self.pin_entrances(project, current, needs);
            return Ok(());
        }
        let desired = list_desired(project, Some(current));
        if group_volumes(&desired, &BTreeSet::new()).is_empty() {
            return Ok(());
        }
        let inventory = current.take_inventory(cancel).await?;
        let mut running = inventory.tasks.clone();
        running.retain(|task| task.desired_state <= TaskState::Running);
        let mut nodes = current.access.nodes.clone();
        for group in inventory.group_volumes(&desired) {
            let volumes = group.format_volumes();
            let labels = Vec::from_iter(group.volumes.iter().map(|one| format_label(one)));
            let is_excluded = |node: &Node| {
                group
                    .list_obstacles(node, &[])
                    .iter()
                    .any(|one| matches!(one, Obstacle::Constraint { .. }))
            };
            if !self.pins_volumes
                && !nodes
                    .iter()
                    .any(|node| labels.iter().any(|label| node.labels.contains_key(label)))
            {
                if nodes.iter().filter(|node| !is_excluded(node)).count() > 1 {
                    needs.unpinned.push((format_services(&group), volumes));
                }
                if inventory.locate(&group, &nodes).is_ok_and(|holders| holders.is_empty()) {
                    needs.risks.extend(describe_lost_data(&group, &group.volumes, current));
                }
                continue;
            }
            let holders = match inventory.locate(&group, &nodes) {
                Ok(holders) => holders,
                Err(silent) => {
                    needs.unanswered.push(format!("cannot find the data of {volumes}: {silent}"));
                    continue;
                }
            };
            if holders.is_empty() {
                let down = inventory.silent.iter().filter(|one| {
                    matches!(one.silence, Silence::Down)
                        && inventory.explain_silence(&one.name).is_some()
                });
                warnings.extend(down.map(|one| format!("{one}, and may have data of {volumes}")));
            }
            let staying = nodes.iter().filter(|node| {
                self.outlook.leaving.iter().all(|one| one.as_str() != node.hostname)
            });
            let node = match holders[..] {
                [] => {
                    let entrance = self.choose_entrance(current).await;
                    let preferred =
                        staying.clone().filter(|node| Some(&node.id) == entrance.as_ref());
                    group
                        .choose_node(preferred, &running)
                        .or_else(|| group.choose_node(staying, &running))
                }
                [node] if is_excluded(node) && !self.outlook.changes_labels => {
                    current.access.check_hostname(node)?;
                    let text = format!(
                        "the constraints of {} exclude {}, which has the data of {volumes}",
                        format_services(&group),
                        node.called()
                    );
                    return Err(ClusterError::refusal(
                        text,
                        "move the volume to another node first, or change the constraints",
                    ));
                }
                [node] => Some(node),
                _ => {
                    let names: Vec<_> = holders.iter().map(|node| node.called()).collect();
                    warnings.push(format!(
                        "{volumes} is not pinned, because several nodes have data: {}",
                        names.join(", ")
                    ));
                    None
                }
            };
            let Some(node) = node.cloned() else { continue };
            let is_empty = holders.is_empty();
            if labels
                .iter()
                .any(|label| node.labels.get(label).is_some_and(|value| value == MOVING))
            {
                // A restore creates a service in this way before it loads the dump.
                let is_intended = self.options.is_draft && self.options.detaches;
                warnings.extend((!is_intended).then(|| format!(
                    "{} waits for the move of {volumes} from {}, or for a restore: repeat that if it was interrupted",
                    format_services(&group),
                    node.called()
                )));
            } else if !labels.iter().all(|label| node.labels.contains_key(label)) {
                let mut lacking = group.volumes.clone();
                lacking.retain(|volume| {
                    let mut single = group.clone();
                    single.volumes = [volume.clone()].into();
                    inventory.locate(&single, &nodes).is_ok_and(|holders| holders.is_empty())
                });
                // The proxy orders its certificates again.
                needs.risks.extend(
                    describe_lost_data(&group, &lacking, current)
                        .filter(|_| self.as_proxy().is_none()),
                );
                for own in nodes.iter_mut().filter(|own| own.id == node.id) {
                    own.labels.extend(labels.iter().map(|label| (label.clone(), HERE.into())));
                }
                needs.pins.push(VolumePin {
                    volumes: group.volumes.clone(),
                    node: Some(node),
                    is_empty,
                });
            }
            constrain_services(project, &group, current);
        }
        Ok(())
    }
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
            || list_local_volumes(spec).contains(volume)
                && spec.task_template.placement.constraints.iter().any(names_lost_node)
    })
}

/// Describes those of the `lacking` volumes whose data was on a node that has left the swarm.
fn describe_lost_data(
    group: &VolumeGroup,
    lacking: &BTreeSet<String>,
    current: &Current<'_>,
) -> Option<String> {
    let lost = lacking.iter().map(String::as_str).filter(|one| was_on_lost_node(one, current));
    let lost = Vec::from_iter(lost);
    (!lost.is_empty()).then(|| {
        format!(
            "{} starts with an empty volume {}, because the node with its data is gone; to keep the data, import it \
             from a backup first",
            format_services(group),
            lost.join(", ")
        )
    })
}

fn constrain_services(project: &mut Project, group: &VolumeGroup, current: &Current<'_>) {
    for wanted in &mut project.services {
        let Some(Service { spec, .. }) =
            group.services.iter().find(|one| one.spec.name == wanted.name)
        else {
            continue;
        };
        for volume in list_local_volumes(spec).intersection(&group.volumes) {
            // Any change would run an existing job again.
            if !spec.mode.is_job()
                || current
                    .find_service(&spec.name)
                    .is_none_or(|known| is_pinned(&known.spec, volume))
            {
                add_constraint(&mut wanted.spec, volume);
            }
        }
    }
}

fn format_services(group: &VolumeGroup) -> String {
    group.services.iter().map(|one| one.spec.name.as_str()).collect::<Vec<_>>().join(", ")
}
