//! Protects the data of services that an earlier release or the docker CLI has created, just before their tasks end.

use std::{collections::BTreeSet, time::Duration};

use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess};
use skep_context::{Context, scaled};
use skep_model::MachineName;
use skep_service::{
    api::Service,
    pins::{HERE, VolumeGroup, format_pin, is_pinned},
    writers::describe_sources,
};
use skep_swarm::Node;
use tokio::time::timeout;

use super::{Adoption, Data, DataKind, Inventory, label_node, read_machines};

/// The time limit for the managers to say which services need protection. They may be what the caller repairs.
const QUERY_TIMEOUT: Duration = Duration::from_secs(15);

/// The adoptions and the pins that some services lack.
#[derive(Debug, Clone, Default)]
pub struct Safekeeping {
    pub adoptions: Vec<Adoption>,
    pins: Vec<(VolumeGroup, Node)>,
}

impl Inventory {
    /// Returns the adoptions that the selected services need.
    pub fn plan_adoptions(&self, is_meant: impl Fn(&Service) -> bool) -> Safekeeping {
        let meant = self.services.iter().filter(|service| is_meant(service));
        let adoptions = meant.filter_map(|service| self.plan_adoption(service)).collect();
        Safekeeping { adoptions, pins: Vec::new() }
    }

    /// Returns the groups of the selected services that lack pins, each with the only node that has its data.
    fn plan_pins(&self, is_meant: impl Fn(&Service) -> bool) -> Vec<(VolumeGroup, Node)> {
        let mut pins = Vec::new();
        for group in self.group_volumes(&self.services) {
            let lacks_pin = |service: &Service| {
                is_meant(service)
                    && group.list_mounted(&service.spec).any(|one| !is_pinned(&service.spec, one))
            };
            if group.services.iter().any(lacks_pin)
                && !group.stays_unpinned(&self.nodes)
                && let Ok(holders) = self.locate(&group, &self.nodes)
                && let [node] = holders[..]
                && !group.excludes(node)
            {
                pins.push((group, node.clone()));
            }
        }
        pins
    }
}

impl Safekeeping {
    /// Returns whether it has nothing to do.
    pub fn is_empty(&self) -> bool {
        self.adoptions.is_empty() && self.pins.is_empty()
    }

    /// Returns its lines in a plan, with their consequences.
    pub fn list_steps(&self) -> Vec<(String, &'static str)> {
        let pins = self.pins.iter().map(|(group, node)| {
            let data = describe_sources(&group.volumes);
            (format!("+ keep {data} on {}", node.called()), "its services only run there")
        });
        pins.chain(self.adoptions.iter().map(Adoption::describe)).collect()
    }

    /// Pins the services, and adopts their volumes.
    ///
    /// # Errors
    /// Those of the manager and of the nodes.
    pub async fn run(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        for (group, node) in &self.pins {
            let pin = async {
                let mut lacking = group.volumes.clone();
                lacking.retain(|volume| !node.labels.contains_key(&format_pin(volume)));
                label_node(&access.manager, &node.id, &lacking, Some(HERE), context.cancel).await?;
                Ok::<_, ClusterError>(access.services().pin_volumes(group, context.cancel).await?)
            };
            let what = format!("pinning {}", group.format_services());
            context.events.step(node.called(), what).end_with(pin.await)?;
        }
        for adoption in &self.adoptions {
            adoption.run(access, context).await?;
        }
        Ok(())
    }
}

/// Pins the services with data on `machines`, and adopts their anonymous volumes, before the tasks there end.
///
/// # Errors
/// As [`Safekeeping::run`].
pub async fn protect_ending_tasks(
    cluster: &Cluster,
    machines: &[MachineName],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    match plan_protection(cluster, machines, context).await {
        Some((access, safekeeping)) => Box::pin(safekeeping.run(&access, context)).await,
        None => Ok(()),
    }
}

/// Returns what [`protect_ending_tasks`] does. Silent managers only cause a warning, because the caller may be what
/// repairs them.
pub async fn plan_protection(
    cluster: &Cluster,
    machines: &[MachineName],
    context: Context<'_>,
) -> Option<(SwarmAccess, Safekeeping)> {
    let nodes = cluster.record().machines.iter().filter(|machine| machine.node.is_some());
    let may_move = nodes.clone().count() > 1;
    let ending = nodes.map(|machine| machine.name.clone()).filter(|name| machines.contains(name));
    let ending = Vec::from_iter(ending);
    if ending.is_empty() {
        return None;
    }
    let read = Box::pin(read_machines(cluster, &ending, context.cancel)).await;
    // The tasks of a machine that is off have ended, and one that hangs is stopped because of that.
    let all = read.iter().filter_map(|(_, data)| data.as_ref()).flatten();
    let services = list_users(
        all.filter(|data| data.kind == DataKind::Anonymous || may_move && data.needs_its_node()),
    );
    Box::pin(plan_safekeeping(cluster, &services, may_move, context)).await.unwrap_or_else(
        |error| {
            if !error.is_cancelled() {
                let names = Vec::from_iter(services).join(", ");
                context
                    .events
                    .warn("", format!("cannot make sure that {names} keep their data: {error}"));
            }
            None
        },
    )
}

/// Adopts the anonymous volumes among the `data` of a node.
///
/// # Errors
/// Those of the manager and of the node.
pub async fn adopt_volumes_on(
    cluster: &Cluster,
    data: &[Data],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let services = list_users(data.iter().filter(|data| data.kind == DataKind::Anonymous));
    match Box::pin(plan_safekeeping(cluster, &services, false, context)).await? {
        Some((access, safekeeping)) => Box::pin(safekeeping.run(&access, context)).await,
        None => Ok(()),
    }
}

fn list_users<'d>(data: impl Iterator<Item = &'d Data>) -> BTreeSet<&'d str> {
    data.flat_map(|data| &data.mounts).map(|mount| mount.service.as_str()).collect()
}

async fn plan_safekeeping(
    cluster: &Cluster,
    services: &BTreeSet<&str>,
    with_pins: bool,
    context: Context<'_>,
) -> Result<Option<(SwarmAccess, Safekeeping)>, ClusterError> {
    if services.is_empty() {
        return Ok(None);
    }
    let read = async {
        let access = SwarmAccess::of_cluster(cluster, context.cancel).await?;
        let inventory = Inventory::take_briefly(&access, context.cancel).await?;
        Ok::<_, ClusterError>((access, inventory))
    };
    let late = |_| ClusterError::request("the managers do not respond");
    let (access, inventory) =
        timeout(scaled(QUERY_TIMEOUT), Box::pin(read)).await.map_err(late)??;
    let is_meant = |service: &Service| services.contains(service.spec.name.as_str());
    let pins = if with_pins { inventory.plan_pins(is_meant) } else { Vec::new() };
    Ok(Some((access, Safekeeping { pins, ..inventory.plan_adoptions(is_meant) })))
}
