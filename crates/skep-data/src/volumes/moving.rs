//! Moves volumes with their services. The [labels](skep_service::pins) of both nodes record how far a move is:
//!
//! | source | target | |
//! |---|---|---|
//! | `here` | | the services are pinned, and run on the source |
//! | `moving` | | they stop, and the volumes are copied and verified; an error leads back |
//! | `moving` | `here` | they start on the target, and the old copies are renamed |
//! | | `here` | done |

use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
};
use skep_context::Context;
use skep_service::{
    api::{Mode, Service, Task},
    pins::{HERE, MOVING, VolumeGroup, format_pin, uses_volume},
    storage::is_path,
    writers::describe_source,
};
use skep_swarm::{Node, NodeId};
use tokio_util::sync::CancellationToken;

use super::{
    DataKind, Depth, Inventory, VolumePlace, data::VolumeFiles, is_of_services, label_node,
    list_containers,
};

/// Volumes that move together.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct VolumeMove {
    pub group: VolumeGroup,
    pub from: String,
    pub to: String,
    /// The global services that mount the volumes. They keep running, and restart afterwards to see the new files.
    agents: Vec<Service>,
}

fn has_label(node: &Node, group: &VolumeGroup, value: &str) -> bool {
    group
        .volumes
        .iter()
        .any(|volume| node.labels.get(&format_pin(volume)).is_some_and(|own| own == value))
}

/// Returns the moves of the volumes on the nodes `leaving`, or of one volume to one node.
pub async fn plan_moves(
    access: &SwarmAccess,
    leaving: &[NodeId],
    single: Option<&VolumePlace>,
    cancel: &CancellationToken,
) -> Result<Vec<VolumeMove>, ClusterError> {
    let inventory = Inventory::take(access, Depth::Names, cancel).await?;
    let Inventory { services, tasks, .. } = &inventory;
    let mut groups = inventory.group_volumes(services);
    if let Some(VolumePlace { name, .. }) = single {
        groups.retain(|group| group.volumes.contains(name));
        if groups.is_empty() {
            if let Some(silent) = inventory.silent.iter().find(|one| one.is_unexpected()) {
                return Err(silent.refuse(&format!("find volume {name}")));
            }
            if services.iter().any(|one| uses_volume(&one.spec, name))
                || !inventory.list_copies().contains_key(name)
            {
                return Err(ClusterError::request(format!(
                    "{name} is not a local volume that keeps its services on one node"
                )));
            }
            groups.push(VolumeGroup::default());
            groups[0].volumes.insert(name.clone());
        }
    }
    let mut moves = Vec::new();
    let mut nodes = access.nodes.clone();
    for group in groups {
        let volumes = group.format_volumes();
        let holders = inventory
            .locate(&group, &nodes)
            .map_err(|silent| silent.refuse(&format!("find the data of {volumes}")))?;
        let is_source = |node: &&Node| single.is_some() || leaving.contains(&node.id);
        let interrupted =
            nodes.iter().filter(is_source).find(|node| has_label(node, &group, MOVING));
        let Some(from) = interrupted.or_else(|| holders.iter().copied().find(is_source)) else {
            continue;
        };
        refuse_fixed_data(&inventory, &group, from)?;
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
            (_, Some(place)) => {
                let named = &access.find_node(&place.node)?.id;
                if let Some(node) = nodes.iter().find(|one| one.id == *named && one.id != from.id) {
                    check_target(&group, node, tasks)?;
                }
                &place.node
            }
            _ => match group.choose_node(others, tasks) {
                Some(node) => node.id.as_str(),
                None => {
                    return Err(ClusterError::refusal(
                        format!("no other node can run the services of {volumes}"),
                        "add a node, or change their constraints",
                    ));
                }
            },
        };
        let source = access.find_node(from.id.as_str())?;
        let target = access.find_node(to)?;
        if source.id == target.id && interrupted.is_none() {
            continue;
        }
        access.log_in(source, cancel).await?;
        // What the source has is unknown, or whether the target has room for it.
        let is_needed = |id: &NodeId| *id == source.id || *id == target.id;
        if let Some(silent) = inventory.silent.iter().find(|one| is_needed(&one.id)) {
            return Err(silent.refuse(&format!("move {volumes}")));
        }
        let agents = list_agents(&group, services);
        check_containers(&group, &agents, [source, target], cancel).await?;
        for node in nodes.iter_mut().filter(|node| node.id == target.id) {
            node.labels
                .extend(group.volumes.iter().map(|volume| (format_pin(volume), HERE.into())));
        }
        let from = source.name.clone();
        let to = target.name.clone();
        moves.push(VolumeMove { group, from, to, agents });
    }
    Ok(moves)
}

/// Refuses to move services away from data that is not in the engine's directory, or has no name yet.
fn refuse_fixed_data(
    inventory: &Inventory,
    group: &VolumeGroup,
    from: &Node,
) -> Result<(), ClusterError> {
    if let Some(adoption) = group.services.iter().find_map(|one| inventory.plan_adoption(one)) {
        let service = &adoption.service.spec.name;
        return Err(ClusterError::refusal(
            format!("{service} has data in an anonymous volume at {}", adoption.format_targets()),
            format!("restart {service} first, which gives that volume a name"),
        ));
    }
    let is_fixed = |source: &&String| {
        is_path(source)
            || inventory
                .list_data()
                .any(|data| data.name == **source && data.kind == DataKind::Device)
    };
    let Some(source) = group.volumes.iter().find(is_fixed) else { return Ok(()) };
    let data = describe_source(source);
    Err(ClusterError::refusal(
        format!(
            "{} needs {data}, which skep does not move from {}",
            group.format_services(),
            from.called()
        ),
        "copy it yourself, and move its pin (volumes.md#move-a-directory)",
    ))
}

/// Refuses a node on which a service of the group could not run. One without tasks may get other constraints later.
pub(super) fn check_target(
    group: &VolumeGroup,
    node: &Node,
    tasks: &[Task],
) -> Result<(), ClusterError> {
    let mut running = group.clone();
    running.services.retain(|one| one.spec.mode != Mode::Replicated { replicas: Some(0) });
    let Some(obstacle) = running.list_obstacles(node, tasks).into_iter().next() else {
        return Ok(());
    };
    let volumes = group.format_volumes();
    Err(ClusterError::refusal(
        format!("the services of {volumes} cannot run on {}: {obstacle}", node.called()),
        "choose another node, or scale the services to 0 until they can run there",
    ))
}

fn list_agents(group: &VolumeGroup, services: &[Service]) -> Vec<Service> {
    let is_agent = |Service { spec, .. }: &&Service| {
        spec.mode == Mode::Global {} && group.volumes.iter().any(|name| uses_volume(spec, name))
    };
    services.iter().filter(is_agent).cloned().collect()
}

/// Refuses volumes that a container mounts which the move neither stops nor restarts.
async fn check_containers(
    group: &VolumeGroup,
    agents: &[Service],
    nodes: [&NodeEngine; 2],
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let known: Vec<_> = group.services.iter().chain(agents).map(|one| one.id.clone()).collect();
    for volume in &group.volumes {
        for node in nodes {
            let containers = list_containers(&node.engine, volume, false, cancel).await?;
            if let Some(other) = containers.iter().find(|one| !is_of_services(one, &known)) {
                let name = other.name();
                return Err(ClusterError::refusal(
                    format!("container {name} on {} also uses volume {volume}", node.name),
                    "stop it first",
                ));
            }
        }
    }
    Ok(())
}

impl VolumeMove {
    /// Returns its lines in a plan, each with its consequence.
    pub fn list_steps(&self) -> Vec<(String, &'static str)> {
        let Self { group, from, to, agents } = self;
        let text = format!("~ move volume {} from {from} to {to}", group.format_volumes());
        let mut steps = vec![(text, "its services stop meanwhile; the old copy stays")];
        steps.extend(agents.iter().map(|agent| {
            (format!("~ restart {}", agent.spec.name), "it then has the data on the new node only")
        }));
        steps
    }

    /// Moves the volumes, or continues an interrupted move. The caller holds the locks of both machines.
    pub async fn run(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let group = &self.group;
        let cancel = context.cancel;
        let lasting = &CancellationToken::new();
        let from = &access.find_node(&self.from)?.id;
        let to = &access.find_node(&self.to)?.id;
        let label = |node, value| label_node(&access.manager, node, &group.volumes, value, lasting);
        let is = |id: &NodeId, value| {
            access.nodes.iter().any(|node| node.id == *id && has_label(node, group, value))
        };
        if from == to {
            label(to, Some(HERE)).await?;
            return Ok(access.services().restart_evicted(group, cancel).await.map(drop)?);
        }
        let mut pairs = Vec::new();
        for name in &group.volumes {
            let [source, target] = [&self.from, &self.to]
                .map(|node| VolumePlace { node: node.clone(), name: name.clone() });
            let (source, target) = tokio::try_join!(
                VolumeFiles::open(access, &source, cancel),
                VolumeFiles::open(access, &target, cancel)
            )?;
            let agents = Vec::from_iter(self.agents.iter().map(|agent| agent.id.clone()));
            pairs.push((source.shared_with(&agents), target.shared_with(&agents)));
        }
        if !is(to, HERE) {
            if !is(from, MOVING) {
                label(from, Some(HERE)).await?;
            }
            access.services().pin_volumes(group, cancel).await?;
            label(from, Some(MOVING)).await?;
            if let Err(error) = self.stop_and_copy(&pairs, context).await {
                label(from, Some(HERE)).await?;
                if let Err(unrestarted) = access.services().restart_evicted(group, lasting).await {
                    context.events.warn(&self.from, unrestarted.to_string());
                }
                return Err(error);
            }
            label(to, Some(HERE)).await?;
        }
        access.services().restart_evicted(group, cancel).await?;
        for (source, _) in &pairs {
            source.retire(context).await?;
        }
        for agent in &self.agents {
            access.services().replace_tasks(&agent.id, cancel).await?;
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
            source.await_unused(context).await?;
        }
        step.done();
        for (source, target) in pairs {
            source.copy_to(target, context).await?;
        }
        Ok(())
    }
}
