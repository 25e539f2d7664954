//! What drains and removals do to data. Deployments and changes of services plan their own.

use std::{collections::BTreeSet, fmt::Display};

use skep_access::{Cluster, ClusterError};
use skep_context::scaled;
use skep_data::volumes::{Data, DataKind, Inventory, Safekeeping, WARNING_TIMEOUT, read_machines};
use skep_model::MachineName;
use skep_service::{
    api::Service,
    pins::{declines_pins, has_pin, list_pinned_volumes},
    stack::NAMESPACE_LABEL,
    storage::list_data,
};
use skep_swarm::{Availability, Node};
use tokio::time::timeout;

use super::{Executor, lock};
use crate::operation::Operation;

/// What the drains and removals of a plan mean for data.
#[derive(Debug, Clone, Default)]
pub(super) struct DataReview {
    pub(super) warnings: Vec<String>,
    /// The data that tasks would start without on other nodes.
    pub(super) losses: Vec<String>,
    /// The anonymous volumes that an engine would delete with their services.
    safekeeping: Safekeeping,
}

/// The operations of a plan that concern data, by what happens.
#[derive(Default)]
struct Effects<'o> {
    removed_machines: Vec<MachineName>,
    removes_cluster: bool,
    drained_nodes: Vec<&'o str>,
    moved_volumes: BTreeSet<&'o String>,
    removed_stacks: Vec<&'o String>,
    removed_services: Vec<&'o String>,
}

impl<'o> Effects<'o> {
    fn of(operations: &'o [Operation]) -> Self {
        let mut effects = Self::default();
        let drain = Some(Availability::Drain);
        for operation in operations {
            match operation {
                Operation::RemoveMachines { names, .. } => {
                    effects.removed_machines.extend(names.clone());
                }
                Operation::RemoveCluster { names } => {
                    effects.removed_machines.extend(names.clone());
                    effects.removes_cluster = true;
                }
                Operation::UpdateNode { node, update, .. } if update.availability == drain => {
                    effects.drained_nodes.push(node.called());
                }
                Operation::UpdateMachineNode { machine, update }
                    if update.availability == drain =>
                {
                    effects.drained_nodes.push(machine.as_str());
                }
                Operation::MoveVolumes(one) => effects.moved_volumes.extend(&one.group.volumes),
                Operation::RemoveStack { stack } => effects.removed_stacks.push(stack),
                Operation::RemoveStacks { stacks, .. } => effects.removed_stacks.extend(stacks),
                Operation::RemoveService { name, .. } => effects.removed_services.push(name),
                _ => {}
            }
        }
        effects
    }

    fn concerns_services(&self) -> bool {
        !self.removed_stacks.is_empty() || !self.removed_services.is_empty()
    }

    fn review(&self, inventory: &Inventory, has_logins: bool) -> DataReview {
        let is_removed =
            |service: &Service| is_removed(service, &self.removed_stacks, &self.removed_services);
        let silent = self.drained_nodes.iter().filter_map(|node| inventory.explain_silence(node));
        let mut review = DataReview {
            warnings: silent.map(describe_unknown).collect(),
            losses: Vec::new(),
            safekeeping: inventory.plan_adoptions(|service| has_logins && is_removed(service)),
        };
        for adoption in inventory.plan_adoptions(|service| !is_removed(service)).adoptions {
            let name = &adoption.service.spec.name;
            review.losses.extend(self.drained_nodes.contains(&adoption.node.called()).then(|| format!(
                "the next task of {name} starts with an empty volume at {}; to keep the data, restart {name} first, which \
                 gives that volume a name",
                adoption.format_targets()
            )));
        }
        let stranded = inventory.list_data().filter(|data| {
            data.needs_its_node()
                && self.drained_nodes.contains(&data.node.as_str())
                && !self.moved_volumes.contains(&data.name)
        });
        for data in stranded {
            let users =
                inventory.services.iter().filter(|one| !is_removed(one) && runs_with(one, data));
            for service in users {
                let may_move =
                    !has_pin(&service.spec) && can_run_elsewhere(service, data, inventory);
                let text = describe_stranded(data, &service.spec.name, may_move);
                match may_move && !declines_pins(&service.spec) {
                    true => review.losses.push(text),
                    false => review.warnings.push(text),
                }
            }
        }
        review
    }
}

/// Returns whether a service that Swarm places needs this copy of its data.
fn runs_with(Service { spec, .. }: &Service, data: &Data) -> bool {
    let is_data = list_data(spec)
        .any(|mount| mount.source == data.name || mount.source.contains(".Task.Slot"));
    let is_used = data.mounts.iter().any(|mount| mount.service == spec.name);
    is_data
        && !spec.mode.is_global()
        && (is_used || data.is_pinned && data.services.contains(&spec.name))
}

fn can_run_elsewhere(service: &Service, data: &Data, inventory: &Inventory) -> bool {
    inventory.list_sites(service).iter().any(|site| site.called() != data.node)
}

fn is_removed(Service { spec, .. }: &Service, stacks: &[&String], services: &[&String]) -> bool {
    services.contains(&&spec.name)
        || spec.labels.get(NAMESPACE_LABEL).is_some_and(|stack| stacks.contains(&stack))
}

/// Returns whether operations remove a service.
pub(super) fn removes_service(operations: &[Operation], service: &Service) -> bool {
    let effects = Effects::of(operations);
    is_removed(service, &effects.removed_stacks, &effects.removed_services)
}

impl Executor<'_> {
    /// Reviews the operations of a change, once.
    pub(super) async fn review_data(&self, operations: &[Operation]) -> DataReview {
        let known = lock(&self.reviewed).data.clone();
        let review = match known {
            Some(review) => review,
            None => Box::pin(self.inspect_data(operations)).await,
        };
        lock(&self.reviewed).data = Some(review.clone());
        review
    }

    /// Gives the anonymous volumes of the services that the change removes names, so that they outlive them.
    pub(crate) async fn adopt_removed(&self) -> Result<(), ClusterError> {
        let planned = lock(&self.reviewed).data.as_ref().map(|review| review.safekeeping.clone());
        match planned.filter(|safekeeping| !safekeeping.is_empty()) {
            Some(safekeeping) => safekeeping.run(&self.reach_nodes().await?, self.context).await,
            None => Ok(()),
        }
    }

    /// The change must not depend on the answers, because it may be what repairs a node.
    async fn inspect_data(&self, operations: &[Operation]) -> DataReview {
        let effects = Effects::of(operations);
        // The nodes of another swarm are out of reach, and its commands for services stay those of docker.
        let has_swarm =
            || self.open_cluster().is_ok_and(|cluster| cluster.record().swarm.is_some());
        let needs_inventory = effects.concerns_services() && self.place.is_some()
            || !effects.drained_nodes.is_empty() && (self.swarm.is_some() || has_swarm());
        let mut review = DataReview::default();
        if needs_inventory {
            let inventory = async {
                Inventory::take_briefly(&self.reach_nodes().await?, self.context.cancel).await
            };
            match Box::pin(inventory).await {
                Ok(inventory) => review = effects.review(&inventory, self.place.is_some()),
                Err(error) if error.is_cancelled() => {}
                Err(error) => review.warnings.push(describe_unknown(error)),
            }
        }
        if !effects.removed_machines.is_empty()
            && let Ok(cluster) = self.open_cluster()
        {
            review
                .warnings
                .extend(self.list_lost_volumes(&cluster, &effects.removed_machines).await);
            review.warnings.extend(describe_release(&cluster).filter(|_| effects.removes_cluster));
        }
        review
    }

    /// Names the volumes that are deleted with machines, or stay on hosts.
    async fn list_lost_volumes(&self, cluster: &Cluster, machines: &[MachineName]) -> Vec<String> {
        let deletes = cluster.record().driver.features().makes_machines;
        let fate = if deletes { "also deletes its volumes" } else { "leaves its volumes behind" };
        let read = Box::pin(read_machines(cluster, machines, self.context.cancel)).await;
        let is_node = |machine: &MachineName| {
            cluster.machine(machine.as_str()).is_ok_and(|own| own.node.is_some())
        };
        let unknown = read.iter().filter(|(machine, data)| data.is_none() && is_node(machine));
        let unknown = Vec::from_iter(unknown.map(|(machine, _)| machine.as_str()));
        let may_have_manager =
            cluster.record().machines.iter().any(|one| !unknown.contains(&one.name.as_str()));
        let nodes = if unknown.is_empty() || !may_have_manager {
            Vec::new()
        } else {
            self.list_nodes_briefly().await
        };
        let mut warnings = Vec::new();
        for (machine, data) in &read {
            let names = match data {
                Some(data) => data.iter().filter(|one| one.is_stored()).map(name_data).collect(),
                None => list_pinned(cluster, machine, &nodes),
            };
            warnings.extend(
                (!names.is_empty())
                    .then(|| format!("removing {machine} {fate}: {}", names.join(", "))),
            );
        }
        if !unknown.is_empty() && deletes {
            let names = unknown.join(", ");
            warnings.push(format!("any volumes of {names} are deleted too, but cannot be listed: no engine responds there"));
        }
        warnings
    }

    /// Returns no nodes without an answer, of which the caller warns.
    async fn list_nodes_briefly(&self) -> Vec<Node> {
        let nodes = async {
            Ok::<_, ClusterError>(self.find_swarm().await?.nodes(self.context.cancel).await?)
        };
        timeout(scaled(WARNING_TIMEOUT), Box::pin(nodes))
            .await
            .ok()
            .and_then(Result::ok)
            .unwrap_or_default()
    }
}

/// Returns the volumes that are pinned to the node of a machine. The swarm knows them also while the machine is off.
fn list_pinned(cluster: &Cluster, machine: &MachineName, nodes: &[Node]) -> Vec<String> {
    let own = nodes
        .iter()
        .filter(|node| cluster.machine_of(node).is_some_and(|one| one.name == *machine));
    own.flat_map(|node| list_pinned_volumes(&node.labels)).collect()
}

fn name_data(data: &Data) -> String {
    match data.kind {
        DataKind::Anonymous | DataKind::Directory if data.services.is_empty() => data.to_string(),
        DataKind::Anonymous | DataKind::Directory => {
            format!("{data} of {}", data.format_services())
        }
        _ => data.name.clone(),
    }
}

/// Says what the removal of a cluster does to its existing hosts.
fn describe_release(cluster: &Cluster) -> Option<String> {
    cluster.record().driver.adopts_hosts().then(|| {
        "releasing the hosts restarts their engines, and with them every container; afterwards the swarm stays online, \
         with its services and secrets; if it uses autolock, its managers then need the unlock key"
            .into()
    })
}

fn describe_unknown(reason: impl Display) -> String {
    format!("cannot check which data the tasks leave behind: {reason}")
}

/// `volume shop_data stays on worker1, and the tasks of shop_db wait for it`
fn describe_stranded(data: &Data, service: &str, may_move: bool) -> String {
    let effect = if may_move { "lack its data on other nodes" } else { "wait for it" };
    let text = format!("{data} stays on {}, and the tasks of {service} {effect}", data.node);
    match data.kind {
        DataKind::Named => format!("{text}; a drain with --move-volumes moves it"),
        _ if may_move => format!("{text}; restart {service} first, which pins it"),
        _ => text,
    }
}
