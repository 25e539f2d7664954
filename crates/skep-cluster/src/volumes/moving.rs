//! Moves volumes with their services. The [labels](skep_service::pins) of both nodes record how far a move is:
//!
//! | source | target | |
//! |---|---|---|
//! | `here` | | the services are pinned, and run on the source |
//! | `moving` | | they stop, and the volumes are copied and verified; an error leads back |
//! | `moving` | `here` | they start on the target, and the old copies are renamed |
//! | | `here` | done |

use std::time::Duration;

use skep_context::{Context, break_if, poll_until};
use skep_service::pins::{HERE, MOVING, VolumeGroup, format_label, group_volumes, uses_volume};
use skep_swarm::{Node, NodeId};
use tokio_util::sync::CancellationToken;

use super::{VolumePlace, data::VolumeFiles, find_copies, label_node, list_containers};
use crate::{ClusterError, connect::nodes::SwarmAccess};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Volumes that move together.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct VolumeMove {
    pub group: VolumeGroup,
    pub from: String,
    pub to: String,
}

fn has_label(node: &Node, group: &VolumeGroup, value: &str) -> bool {
    group
        .volumes
        .iter()
        .any(|volume| node.labels.get(&format_label(volume)).is_some_and(|own| own == value))
}

/// Returns the moves of the volumes on the nodes `leaving`, or of one volume to one node.
pub(crate) async fn plan_moves(
    access: &SwarmAccess,
    leaving: &[NodeId],
    single: Option<&VolumePlace>,
    cancel: &CancellationToken,
) -> Result<Vec<VolumeMove>, ClusterError> {
    let client = access.services();
    let (services, tasks) = tokio::try_join!(client.list(cancel), client.tasks(&[], cancel))?;
    let (copies, remote) = find_copies(access, cancel).await?;
    let mut groups = group_volumes(&services, &remote);
    if let Some(VolumePlace { name, .. }) = single {
        groups.retain(|group| group.volumes.contains(name));
        if groups.is_empty() {
            if services.iter().any(|one| uses_volume(&one.spec, name)) || !copies.contains_key(name)
            {
                return Err(ClusterError::request(format!(
                    "{name} is not a local volume of services with one task"
                )));
            }
            groups.push(VolumeGroup::default());
            groups[0].volumes.insert(name.clone());
        }
    }
    let (mut moves, mut nodes) = (Vec::new(), access.nodes.clone());
    for group in groups {
        let (holders, volumes) = (group.locate(&nodes, &tasks, &copies), group.format_volumes());
        let is_source = |node: &&Node| single.is_some() || leaving.contains(&node.id);
        let interrupted =
            nodes.iter().filter(is_source).find(|node| has_label(node, &group, MOVING));
        let Some(from) = interrupted.or_else(|| holders.iter().copied().find(is_source)) else {
            continue;
        };
        let others = nodes.iter().filter(|node| {
            !leaving.contains(&node.id) && access.find_node(node.id.as_str()).is_ok()
        });
        let to = match (&holders[..], single) {
            ([_, _, ..], _) => {
                let names: Vec<_> = holders.iter().map(|node| node.called()).collect();
                let text = format!("several nodes have data of {volumes}: {}", names.join(", "));
                return Err(ClusterError::refusal(
                    text,
                    "run its services on one node, and remove the other copies",
                ));
            }
            ([holder], _) if holder.id != from.id => holder.id.as_str(),
            (_, Some(place)) => &place.node,
            _ => match group.choose_node(others, &tasks) {
                Some(node) => node.id.as_str(),
                None => {
                    return Err(ClusterError::refusal(
                        format!("no other node can run the services of {volumes}"),
                        "add a node, or change their constraints",
                    ));
                }
            },
        };
        let (source, target) = (access.find_node(from.id.as_str())?, access.find_node(to)?);
        if source.id == target.id && interrupted.is_none() {
            continue;
        }
        access.log_in(source, cancel).await?;
        for (volume, node) in group
            .volumes
            .iter()
            .flat_map(|volume| [(volume, source), (volume, target)])
            .collect::<Vec<_>>()
        {
            for container in list_containers(&node.engine, volume, false, cancel).await? {
                let service = &container["Labels"]["com.docker.swarm.service.id"];
                if group.services.iter().all(|own| service != own.id.as_str()) {
                    let name =
                        container["Names"][0].as_str().unwrap_or_default().trim_start_matches('/');
                    return Err(ClusterError::refusal(
                        format!("container {name} on {} also uses volume {volume}", node.name),
                        "stop it first",
                    ));
                }
            }
        }
        for node in nodes.iter_mut().filter(|node| node.id == target.id) {
            node.labels
                .extend(group.volumes.iter().map(|volume| (format_label(volume), HERE.into())));
        }
        moves.push(VolumeMove { group, from: source.name.clone(), to: target.name.clone() });
    }
    Ok(moves)
}

impl VolumeMove {
    pub(crate) async fn run(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let (group, cancel, lasting) = (&self.group, context.cancel, &CancellationToken::new());
        let (from, to) = (&access.find_node(&self.from)?.id, &access.find_node(&self.to)?.id);
        let label = |node, value| label_node(&access.manager, node, &group.volumes, value, lasting);
        let is = |id: &NodeId, value| {
            access.nodes.iter().any(|node| node.id == *id && has_label(node, group, value))
        };
        if from == to {
            return label(to, Some(HERE)).await;
        }
        let mut pairs = Vec::new();
        for name in &group.volumes {
            let [source, target] = [&self.from, &self.to]
                .map(|node| VolumePlace { node: node.clone(), name: name.clone() });
            pairs.push(tokio::try_join!(
                VolumeFiles::open(access, &source, cancel),
                VolumeFiles::open(access, &target, cancel)
            )?);
        }
        if !is(to, HERE) {
            if !is(from, MOVING) {
                label(from, Some(HERE)).await?;
            }
            access.services().pin_volumes(group, cancel).await?;
            label(from, Some(MOVING)).await?;
            if let Err(error) = self.stop_and_copy(&pairs, context).await {
                label(from, Some(HERE)).await?;
                return Err(error);
            }
            label(to, Some(HERE)).await?;
        }
        for (source, _) in &pairs {
            source.retire(context).await?;
        }
        label(from, None).await
    }

    async fn stop_and_copy(
        &self,
        pairs: &[(VolumeFiles, VolumeFiles)],
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let step = context.events.step(
            &self.from,
            format!("stopping the tasks that use {}", self.group.format_volumes()),
        );
        for (source, _) in pairs {
            let stopped = poll_until(context.cancel, POLL_INTERVAL, context.deadline(), || async {
                source.is_mounted(context.cancel).await.map(|is_mounted| break_if(!is_mounted))
            });
            stopped.await?;
            source.check_unused(context.cancel).await?;
        }
        step.done();
        for (source, target) in pairs {
            source.copy_to(target, context).await?;
        }
        Ok(())
    }
}
