//! The data that new tasks would lack.

use std::{collections::BTreeSet, fmt};

use skep_access::{Cluster, ClusterError};
use skep_context::{Context, scaled};
use skep_model::MachineName;
use skep_service::{
    Services,
    api::{Id, Mode, Service},
    pins::{VolumeGroup, format_label, is_pinned, list_local_volumes, uses_volume},
};
use skep_swarm::Node;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{
    contents::{Data, DataKind, TaskMount, WARNING_TIMEOUT, read_machines},
    inventory::Inventory,
};

/// Data that a new task of a service lacks, or may lack. It is displayed with its remedy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataGap {
    /// One line of a plan.
    pub effect: String,
    remedy: String,
    /// Whether a pin would close it.
    pub lacks_pin: bool,
    /// The pinned volume, if the gap is that its node does not have it.
    #[doc(hidden)]
    pub missing_volume: Option<String>,
}

impl DataGap {
    fn new(effect: String, remedy: impl Into<String>) -> Self {
        Self { effect, remedy: remedy.into(), lacks_pin: false, missing_volume: None }
    }

    /// The gap of every task that replaces one with an anonymous volume.
    pub(crate) fn of_anonymous(TaskMount { service, target, .. }: &TaskMount) -> Self {
        // With the service's name, because the file may have a volume `data` already.
        let own = service.split_once('_').map_or(service.as_str(), |(_, own)| own);
        let directory = target.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        let directory: String = directory.chars().filter(char::is_ascii_alphanumeric).collect();
        let name = format!("{own}-{}", if directory.is_empty() { "data" } else { &directory });
        Self::new(
            format!(
                "{service} has an anonymous volume at {target}, so each new task starts with an empty one"
            ),
            format!(
                "to keep that data, add `- {name}:{target}` to the service's `volumes`, and `{name}:` to the file's"
            ),
        )
    }

    /// The gap of a task on a node without `data`.
    fn of_other_node(service: &str, data: &str, holders: &str) -> Self {
        Self::new(
            format!(
                "{service} may start tasks on other nodes than {holders}, without the data of {data}"
            ),
            "a placement constraint prevents that",
        )
    }

    /// The gap of a task whose volume is missing on the node that has its pin.
    fn of_empty_pin(service: &str, volume: String, node: &str) -> Self {
        let effect = format!(
            "{service} starts with an empty volume {volume}, because {node} does not have it"
        );
        let gap = Self::new(effect, "if the volume had data, restore it from a backup");
        Self { missing_volume: Some(volume), ..gap }
    }
}

impl fmt::Display for DataGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.effect, self.remedy)
    }
}

impl Inventory {
    /// Returns what new tasks of a service would lack, with the settings that it is about to get. Anonymous volumes only
    /// count if the new tasks `replace` the present ones.
    pub fn list_gaps(&self, service: &Service, replace: bool) -> Vec<DataGap> {
        self.list_gaps_among(service, &self.services, replace)
    }

    /// As [`list_gaps`](Self::list_gaps). `all` are the services that will exist with it.
    pub fn list_gaps_among(
        &self,
        service: &Service,
        all: &[Service],
        replace: bool,
    ) -> Vec<DataGap> {
        let spec = &service.spec;
        let mut gaps = BTreeSet::new();
        if matches!(spec.mode, Mode::Replicated { replicas: Some(0) }) {
            return Vec::new();
        }
        if replace {
            gaps.extend(self.list_anonymous_gaps(&spec.name));
            let has_tasks = |node: &Id| {
                let mut own = self.tasks.iter().filter(|task| task.service_id == service.id);
                own.any(|task| task.node_id == *node && !task.status.state.is_over())
            };
            for silent in self.silent.iter().filter(|one| one.is_unexpected() && has_tasks(&one.id))
            {
                let effect = format!("{} has unknown data on {}", spec.name, silent.name);
                gaps.insert(DataGap::new(effect, silent.to_string()));
            }
        }
        if !has_pin(service) {
            gaps.extend(self.list_gaps_of_placement(service, all));
        }
        for volume in list_local_volumes(spec).into_iter().filter(|one| is_pinned(spec, one)) {
            if let Some(node) = self.find_empty_pin(&volume) {
                gaps.insert(DataGap::of_empty_pin(&spec.name, volume, node.called()));
            }
        }
        Vec::from_iter(gaps)
    }

    /// Returns the node to which a volume is pinned, if that node has answered, and does not have the volume.
    #[doc(hidden)]
    pub fn find_empty_pin(&self, volume: &str) -> Option<&Node> {
        let label = format_label(volume);
        let node = self.nodes.iter().find(|node| node.labels.contains_key(&label))?;
        let has_it = self.data.iter().any(|(id, data)| *id == node.id && data.name == volume);
        (!has_it && self.silent.iter().all(|silent| silent.id != node.id)).then_some(node)
    }

    /// Returns the anonymous volumes that the engines delete with the selected services.
    pub fn list_deleted_with(&self, is_removed: impl Fn(&Service) -> bool) -> Vec<DataGap> {
        let names: Vec<_> =
            self.services.iter().filter(|one| is_removed(one)).map(|one| &one.spec.name).collect();
        let mounts = self.list_anonymous_mounts().filter(|mount| names.contains(&&mount.service));
        let describe = |TaskMount { service, target }: &TaskMount| {
            let effect = format!("removing {service} deletes its anonymous volume at {target}");
            DataGap::new(effect, "only named volumes outlive their services")
        };
        Vec::from_iter(mounts.map(describe).collect::<BTreeSet<_>>())
    }

    fn list_anonymous_mounts(&self) -> impl Iterator<Item = &TaskMount> {
        let anonymous = self.list_data().filter(|data| data.kind == DataKind::Anonymous);
        anonymous.flat_map(|data| &data.mounts)
    }

    /// Returns one gap for each path at which the tasks of a service have anonymous volumes.
    pub fn list_anonymous_gaps(&self, service: &str) -> BTreeSet<DataGap> {
        let mounts = self.list_anonymous_mounts().filter(|one| one.service == service);
        mounts.map(DataGap::of_anonymous).collect()
    }

    fn list_gaps_of_placement(&self, service: &Service, all: &[Service]) -> Vec<DataGap> {
        let spec = &service.spec;
        let sites = list_sites(service, &self.nodes);
        let groups = self.group_volumes(all);
        let mut gaps = Vec::new();
        let present = self.group_volumes(&self.services);
        let is_mounted = |data: &&Data| match data.kind {
            DataKind::Directory => data.services.contains(&spec.name),
            // Each slot has a volume of its own, which only its present task shows.
            _ if !list_local_volumes(spec).contains(&data.name) => {
                uses_volume(spec, &data.name)
                    && data.services.contains(&spec.name)
                    && data.is_mounted
            }
            _ => true,
        };
        let own = self.list_data().filter(|data| data.needs_its_node()).filter(is_mounted);
        let mut names: BTreeSet<_> = own.map(|data| data.name.clone()).collect();
        names.extend(list_local_volumes(spec));
        for name in names {
            let copies: Vec<_> = self.data.iter().filter(|(_, data)| data.name == name).collect();
            let group = groups.iter().find(|group| group.volumes.contains(&name));
            let is_single = group
                .is_some_and(|group| group.services.iter().any(|one| one.spec.name == spec.name));
            // A service that gets more tasks now has had its data on one node.
            let group =
                group.or_else(|| present.iter().find(|group| group.volumes.contains(&name)));
            // With a volume of a service that has one task, only one copy has the data, even before any exists.
            let (holders, is_complete): (Vec<_>, _) = match group {
                Some(group) => {
                    let holders = group.locate(&self.nodes, &self.tasks, &self.list_copies());
                    let is_complete = match holders[..] {
                        [] => is_single || sites.len() < 2,
                        _ => sites.iter().all(|site| holders.iter().any(|one| one.id == site.id)),
                    };
                    (holders.iter().map(|node| node.called()).collect(), is_complete)
                }
                None => {
                    let stored = copies.iter().filter(|(_, data)| data.needs_its_node());
                    let has_copy = |site: &&Node| copies.iter().any(|(node, _)| *node == site.id);
                    let holders: Vec<_> = stored.map(|(_, data)| data.node.as_str()).collect();
                    let is_complete =
                        is_global(service) || holders.is_empty() || sites.iter().all(has_copy);
                    (holders, is_complete)
                }
            };
            if !is_complete {
                let data =
                    copies.first().map_or(format!("volume {name}"), |(_, one)| one.to_string());
                let holders = if holders.is_empty() { "one".into() } else { holders.join(", ") };
                let gap = DataGap::of_other_node(&spec.name, &data, &holders);
                gaps.push(DataGap { lacks_pin: is_single, ..gap });
            }
        }
        gaps
    }
}

/// Warns of the data that tasks would lack after those on `machines` have ended. The operation must not depend on it,
/// because it may be what repairs a machine or the managers.
pub async fn warn_of_ending_tasks(
    cluster: &Cluster,
    machines: &[MachineName],
    Context { events, cancel, .. }: Context<'_>,
) {
    let nodes = cluster.record().machines.iter().filter(|machine| machine.node.is_some());
    let ending = nodes.clone().map(|machine| machine.name.clone());
    let ending: Vec<_> = ending.filter(|name| machines.contains(name)).collect();
    if ending.is_empty() {
        return;
    }
    let read = Box::pin(read_machines(cluster, &ending, cancel)).await;
    // The tasks of a machine that is off have ended, and one that hangs is stopped because of that.
    let mut all: Vec<_> = read.into_iter().filter_map(|(_, data)| data).flatten().collect();
    all.retain(|data| data.is_stored() && !data.mounts.is_empty());
    let mut staying = BTreeSet::new();
    if nodes.count() < 2 {
        all.retain(|data| !data.needs_its_node());
    } else if all.iter().any(Data::needs_its_node) {
        let found = timeout(scaled(WARNING_TIMEOUT), Box::pin(list_confined(cluster, cancel)));
        // Without an answer, every service counts as one that may move.
        staying = found.await.ok().and_then(Result::ok).unwrap_or_default();
    }
    let mut gaps = BTreeSet::new();
    for data in &all {
        for mount in &data.mounts {
            if !data.needs_its_node() {
                gaps.insert(DataGap::of_anonymous(mount));
            } else if !staying.contains(&mount.service) {
                gaps.insert(DataGap::of_other_node(&mount.service, &data.to_string(), &data.node));
            }
        }
    }
    for gap in gaps {
        events.warn("", gap.to_string());
    }
}

/// Returns the services whose tasks cannot change their nodes.
async fn list_confined(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<BTreeSet<String>, ClusterError> {
    let client = Services::new(&cluster.manager(cancel).await?.0);
    let (mut services, nodes) = tokio::try_join!(client.list(cancel), client.nodes(cancel))?;
    services.retain(|one| is_global(one) || has_pin(one) || list_sites(one, &nodes).len() < 2);
    Ok(services.into_iter().map(|service| service.spec.name).collect())
}

fn is_global(service: &Service) -> bool {
    matches!(service.spec.mode, Mode::Global {} | Mode::GlobalJob {})
}

fn has_pin(Service { spec, .. }: &Service) -> bool {
    list_local_volumes(spec).iter().any(|volume| is_pinned(spec, volume))
}

/// Returns the nodes that may get a task of a service that has no pin.
fn list_sites<'n>(service: &Service, nodes: &'n [Node]) -> Vec<&'n Node> {
    let mut group = VolumeGroup::default();
    group.services.push(service.clone());
    nodes.iter().filter(|node| group.list_obstacles(node, &[]).is_empty()).collect()
}
