//! Compares the [pins](skep_service::pins) of a state with the disks. A backup, or a manager that was off, has missed the
//! moves of volumes since: its pins would start services on empty ones.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use serde_json::Value;
use skep_access::{
    Cluster, ClusterError, MachineRecord, connect::nodes::SwarmAccess, swarms::format_names,
};
use skep_data::{manager_state::NodeLabels, volumes::list_of_engine};
use skep_engine::EngineError;
use skep_model::MachineName;
use skep_service::{
    api::Volume,
    pins::{HERE, MOVING, format_pin, group_volumes, read_pin},
    routes::is_entrance_volume,
    storage::is_path,
};
use skep_swarm::NodeId;
use tokio_util::sync::CancellationToken;

/// The volumes of the machines that are or become nodes. `None` if an engine has not listed them.
pub(super) type Disks = BTreeMap<MachineName, Option<BTreeMap<String, Value>>>;

/// The machine that continues each node. `None` if the node is removed; a node that is not listed is out of reach.
pub(super) type Successors = BTreeMap<NodeId, Option<MachineName>>;

/// What must change so that each pin is where the data is.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Corrections {
    /// All labels of the nodes that change.
    pub(super) labels: NodeLabels,
    /// Volumes on machines that have no node in the state.
    pub(super) after_joining: Vec<(MachineName, String)>,
    /// The changes, with their consequences.
    pub(super) changes: Vec<(String, &'static str)>,
    /// Pins that stay, although their data may be missing or older.
    pub(super) doubts: Vec<(String, &'static str)>,
}

/// Lists the volumes of the machines that `respond`. Those with another copy of a volume in `labels` have sizes.
pub(super) async fn read_disks(
    cluster: &Cluster,
    responds: impl Fn(&MachineName) -> bool,
    labels: &NodeLabels,
    cancel: &CancellationToken,
) -> Result<Disks, ClusterError> {
    let list = async |machine: &MachineRecord, with_sizes| {
        let engine = cluster.engine(machine, cancel).await?;
        let listed: Result<_, EngineError> = list_of_engine(&engine, with_sizes, cancel).await;
        Ok::<_, ClusterError>(listed?)
    };
    let machines = cluster.record().machines.iter().filter(|one| one.role.is_some());
    let each = machines.map(async |machine| {
        // A recovery must work with broken machines. The comparison says what it does not know.
        let volumes = if responds(&machine.name) { list(machine, false).await.ok() } else { None };
        (machine.name.clone(), volumes)
    });
    let mut disks: Disks = join_all(each).await.into_iter().collect();
    let copied = list_pins(labels).into_keys().map(|volume| list_holders(&disks, &volume));
    let holders: BTreeSet<_> = copied.filter(|holders| holders.len() > 1).flatten().collect();
    for name in holders {
        // Without sizes, every copy counts as having data, so no pin moves.
        if let Ok(volumes) = list(cluster.machine(name.as_str())?, true).await {
            disks.insert(name, Some(volumes));
        }
    }
    if cancel.is_cancelled() { Err(ClusterError::Cancelled) } else { Ok(disks) }
}

/// Returns the node of each pinned volume: the source of a move until the target has the data.
pub(crate) fn list_pins(labels: &NodeLabels) -> BTreeMap<String, &NodeId> {
    let mut pins = BTreeMap::new();
    for wanted in [MOVING, HERE] {
        for (node, labels) in labels {
            let own = labels.iter().filter(|(_, value)| *value == wanted);
            let volumes = own.filter_map(|(key, _)| read_pin(key));
            pins.extend(volumes.map(|volume| (volume, node)));
        }
    }
    pins
}

/// Returns the machines with a copy of a volume that is not known to be empty.
fn list_holders(disks: &Disks, volume: &str) -> Vec<MachineName> {
    let holds = |volumes: &BTreeMap<String, Value>| {
        volumes.get(volume).is_some_and(|details| Volume::read(details).size() != Some(0))
    };
    let holders = disks.iter().filter(|(_, volumes)| volumes.as_ref().is_some_and(holds));
    holders.map(|(name, _)| name.clone()).collect()
}

fn has_volume(disks: &Disks, machine: &MachineName, volume: &str) -> bool {
    disks.get(machine).into_iter().flatten().any(|volumes| volumes.contains_key(volume))
}

/// Compares all pins but those of the volumes that are `restored` with them.
pub(super) fn compare_pins(
    labels: &NodeLabels,
    successors: &Successors,
    disks: &Disks,
    restored: &BTreeSet<&str>,
) -> Corrections {
    let mut found = Corrections::default();
    let silent = disks.iter().filter(|(_, volumes)| volumes.is_none());
    let silent: Vec<_> = silent.map(|(name, _)| name.clone()).collect();
    for (volume, node) in list_pins(labels) {
        let volume = volume.as_str();
        // skep never moves a directory, and no task starts while it is missing.
        if restored.contains(volume) || is_path(volume) {
            continue;
        }
        let mut holders = list_holders(disks, volume);
        let pinned = match successors.get(node) {
            Some(pinned) if pinned.as_ref().is_none_or(|name| !silent.contains(name)) => pinned,
            _ => {
                let text = format!("volume {volume} is pinned to a node that was not checked");
                found.doubts.push((text, "its services only run there, with or without data"));
                continue;
            }
        };
        if let Some(pinned) = pinned.as_ref().filter(|name| holders.contains(name)) {
            holders.retain(|name| name != pinned);
            let others = format_names(&holders);
            let text = format!("volume {volume} is pinned to {pinned}, and is also on {others}");
            let doubt = (text, "the other copy may be newer");
            found.doubts.extend((!holders.is_empty()).then_some(doubt));
            continue;
        }
        let had = pinned.as_ref().map_or("its node", MachineName::as_str);
        match &holders[..] {
            // The proxy orders its certificates again, and an empty volume has nothing to lose.
            [] if pinned.as_ref().is_some_and(|name| {
                silent.is_empty() && (is_entrance_volume(volume) || has_volume(disks, name, volume))
            }) => {}
            [holder] => {
                found.remove_pin(labels, volume);
                let is_its_node = |id: &&NodeId| {
                    successors.get(*id).is_some_and(|name| name.as_ref() == Some(holder))
                };
                match labels.keys().find(is_its_node) {
                    Some(id) => {
                        found.edit(labels, id).insert(format_pin(volume), HERE.into());
                    }
                    None => found.after_joining.push((holder.clone(), volume.into())),
                }
                let text = format!("volume {volume} is on {holder} instead of {had}");
                found.changes.push((text, "its pin and its services follow it"));
            }
            _ => {
                found.remove_pin(labels, volume);
                let text = match format_names(&[&holders[..], &silent].concat()).as_str() {
                    "" => format!("no machine has data of volume {volume}"),
                    others => format!("volume {volume} is not on {had}, but may be on {others}"),
                };
                found.changes.push((text, "its services wait until it is pinned again"));
            }
        }
    }
    found
}

impl Corrections {
    fn edit(&mut self, labels: &NodeLabels, node: &NodeId) -> &mut BTreeMap<String, String> {
        self.labels.entry(node.clone()).or_insert_with(|| labels[node].clone())
    }

    fn remove_pin(&mut self, labels: &NodeLabels, volume: &str) {
        let label = format_pin(volume);
        for (node, _) in labels.iter().filter(|(_, own)| own.contains_key(&label)) {
            self.edit(labels, node).remove(&label);
        }
    }
}

/// Gives the services of volumes the constraints of their pins.
pub(crate) async fn pin_services(
    access: &SwarmAccess,
    volumes: &[&String],
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let client = access.services();
    for mut group in group_volumes(&client.list(cancel).await?, &BTreeSet::new()) {
        group.volumes.retain(|volume| volumes.contains(&volume));
        client.pin_volumes(&group, cancel).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const SILENT: i64 = -2;
    const ABSENT: i64 = -3;

    /// Compares a state in which `db` has this label on `a` with its sizes on `a`, `b` and `c`, which is newer than the
    /// state. Returns where the pin is afterwards, and what the user is told.
    fn compare(value: &str, sizes: [i64; 3]) -> (String, String) {
        let names = ["a", "b", "c"].map(|name| name.parse::<MachineName>().unwrap());
        let own = [(format_pin("db"), value.to_owned()), ("zone".into(), "1".into())];
        let mut labels = NodeLabels::from([(NodeId::new("a"), own.into())]);
        labels.insert(NodeId::new("b"), BTreeMap::new());
        let successors = names.iter().map(|name| (NodeId::new(name.as_str()), Some(name.clone())));
        let volumes = sizes.map(|size| match size {
            SILENT => None,
            ABSENT => Some(BTreeMap::new()),
            _ => Some([("db".to_owned(), json!({"UsageData": {"Size": size}}))].into()),
        });
        let disks = names.iter().cloned().zip(volumes).collect();
        let found = compare_pins(&labels, &successors.collect(), &disks, &BTreeSet::new());
        labels.extend(found.labels);
        assert_eq!(labels[&NodeId::new("a")]["zone"], "1");
        let pinned = labels.iter().filter(|(_, own)| own.contains_key(&format_pin("db")));
        let later = found.after_joining.iter().map(|(machine, _)| machine.as_str());
        let told = found.changes.into_iter().chain(found.doubts).map(|(text, _)| text);
        (pinned.map(|(id, _)| id.as_str()).chain(later).collect(), told.collect())
    }

    #[test]
    fn a_pin_follows_the_only_copy_with_data() {
        for (value, sizes, pinned) in [
            (HERE, [ABSENT, 9, ABSENT], "b"),
            (HERE, [0, 9, 0], "b"),
            (MOVING, [ABSENT, 9, ABSENT], "b"),
            (HERE, [ABSENT, ABSENT, 9], "c"),
        ] {
            let told = format!("volume db is on {pinned} instead of a");
            assert_eq!(compare(value, sizes), (pinned.into(), told), "{sizes:?}");
        }
    }

    #[test]
    fn services_wait_if_it_is_unknown_where_their_data_is() {
        for (sizes, others) in [([ABSENT, 9, 9], "b, c"), ([ABSENT, SILENT, ABSENT], "b")] {
            let told = format!("volume db is not on a, but may be on {others}");
            assert_eq!(compare(HERE, sizes), (String::new(), told));
        }
        let told = "no machine has data of volume db".into();
        assert_eq!(compare(HERE, [ABSENT; 3]), (String::new(), told));
    }

    #[test]
    fn a_pin_that_stays_is_named_unless_it_is_certain() {
        for (sizes, told) in [
            ([9, ABSENT, SILENT], ""),
            ([9, 9, 0], "volume db is pinned to a, and is also on b"),
            ([0, ABSENT, ABSENT], ""),
            ([SILENT, 9, ABSENT], "volume db is pinned to a node that was not checked"),
        ] {
            assert_eq!(compare(HERE, sizes), ("a".into(), told.into()));
        }
    }
}
