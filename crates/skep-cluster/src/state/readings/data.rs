//! Finds services that run without their data, and what interrupted commands have left.

use std::collections::BTreeMap;

use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess, store::marks};
use skep_data::volumes::{Depth, Inventory};
use skep_deploy::{
    alerts::{WATCHER_SERVICE, Watchers},
    backups::{BACKUP_JOB, Report},
    node_program::list_needing_nodes,
};
use skep_engine::Engine;
use skep_model::{Reading, ReadingKind as Kind};
use skep_service::schedule::{HOLD_LABEL, RESTORING};
use skep_service::{
    pins::{MOVING, is_held, read_pin},
    readiness::list_checking_nodes,
    routes::is_entrance,
};
use skep_swarm::NodeId;
use tokio_util::sync::CancellationToken;

use super::{judge_names, query_timeout};

/// What an inventory shows.
#[derive(Debug, Default)]
pub(super) struct DataReadings {
    pub(super) readings: Vec<Reading>,
    /// The services whose placement an upgrade limits.
    pub(super) held: Vec<String>,
    pub(super) unanswered: Vec<String>,
    /// The nodes that need the program of the health check.
    pub(super) checking: Vec<NodeId>,
    /// The nodes that need the program of the scheduler or of the backups.
    pub(super) needing: Vec<NodeId>,
    /// `None` without off-site backups.
    pub(super) backups: Option<Report>,
}

pub(super) async fn read_data(
    cluster: &Cluster,
    manager: &Engine,
    cancel: &CancellationToken,
) -> Result<DataReadings, ClusterError> {
    let access = SwarmAccess::connect(manager, Some(cluster), cancel).await?;
    let mut inventory = Inventory::take(&access, Depth::Names, cancel).await?;
    if !inventory.list_stray_copies().is_empty() {
        let sized = Box::pin(Inventory::take(&access, Depth::Sizes, cancel));
        // Without sizes, every copy counts as having data.
        if let Ok(Ok(sized)) = tokio::time::timeout(query_timeout(cluster.record()), sized).await
            && sized.silent.len() <= inventory.silent.len()
        {
            inventory = sized;
        }
    }
    let strays = inventory.list_stray_copies().into_iter().map(|stray| {
        let left = stray.left;
        let used = stray.used;
        let text = format!(
            "{} runs on {} without this copy of {}",
            used.format_services(),
            used.node,
            left.name
        );
        (left.node.clone(), left.name.clone(), text)
    });
    // A restore also holds the pins of volumes until it has loaded their dumps, and is reported itself.
    let is_restoring = crate::recovery::is_restoring(cluster)
        || crate::recovery::check_replaced(cluster).is_err()
        || inventory
            .nodes
            .iter()
            .filter_map(|node| node.labels.get(HOLD_LABEL))
            .any(|value| value.starts_with(RESTORING));
    let moves = inventory.nodes.iter().filter(|_| !is_restoring).flat_map(|node| {
        let moving = node.labels.iter().filter(|(_, value)| *value == MOVING);
        let volumes = moving.filter_map(|(label, _)| read_pin(label));
        volumes.map(|volume| (node.called().to_owned(), volume.clone(), volume))
    });
    let held = inventory.services.iter().filter(|service| is_held(&service.spec));
    let unanswered = inventory.silent.iter().filter(|node| node.is_unexpected());
    let mut unanswered: Vec<_> = unanswered.map(|node| node.name.clone()).collect();
    let mut of_proxy = Vec::new();
    let proxy = async {
        if !inventory.services.iter().any(|service| is_entrance(&service.spec.name)) {
            return;
        }
        let read =
            super::https::read_proxy(&access, &inventory.services, cluster.home().now(), cancel);
        match tokio::time::timeout(query_timeout(cluster.record()), read).await {
            Ok(Some(readings)) => of_proxy = readings,
            _ => unanswered.push("the proxy".into()),
        }
    };
    let watchers = async {
        match inventory.services.iter().any(|service| service.spec.name == WATCHER_SERVICE) {
            true => Watchers::ask(&access, cancel).await.map(Some),
            false => Ok(None),
        }
    };
    let watchers = tokio::join!(Box::pin(proxy), Box::pin(watchers)).1?;
    let backups = match inventory.services.iter().any(|service| service.spec.name == BACKUP_JOB) {
        true => Some(Report::read(manager, cancel).await?),
        false => None,
    };
    Ok(DataReadings {
        readings: [
            judge_volumes(Kind::StrayData, strays),
            judge_volumes(Kind::UnfinishedMove, moves),
            super::unkept::judge_unkept(&inventory, backups.is_some(), is_restoring),
            of_proxy,
            Vec::from_iter(watchers.as_ref().map(super::alerts::judge_watchers)),
            Vec::from_iter(super::drift::judge_unchecked(&inventory.services)),
            Vec::from_iter(super::drift::judge_services(cluster, &inventory.services)),
        ]
        .concat(),
        backups,
        held: held.map(|service| service.spec.name.clone()).collect(),
        unanswered,
        needing: list_needing_nodes(&inventory.services, &inventory.nodes),
        checking: list_checking_nodes(&inventory.services, &inventory.nodes),
    })
}

/// Returns one reading for each node with problems. Each problem has a node, a volume and a text.
fn judge_volumes(
    kind: Kind,
    problems: impl Iterator<Item = (String, String, String)>,
) -> Vec<Reading> {
    let mut nodes = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
    for (node, volume, text) in problems {
        let (volumes, texts) = nodes.entry(node).or_default();
        volumes.push(volume);
        texts.push(text);
    }
    if nodes.is_empty() {
        return vec![judge_names(kind, &[])];
    }
    let judge = |(node, (volumes, texts)): (String, (_, Vec<_>))| {
        let mut reading = judge_names(kind, &texts);
        reading.machine = node;
        reading.volumes = volumes;
        reading
    };
    nodes.into_iter().map(judge).collect()
}

/// Returns the readings of the store's marks. `held` are the services that an upgrade has changed.
pub(super) fn judge_marks(cluster: &Cluster, held: &[String]) -> [Reading; 2] {
    let record = cluster.record();
    let machines = record.machines.iter().map(|machine| &machine.name);
    let begun = machines.filter(|name| marks::upgrade(&cluster.files(name)).is_set());
    let held = held.iter().map(|service| format!("the placement of {service}"));
    let upgrades: Vec<_> = begun.map(ToString::to_string).chain(held).collect();
    let is_recovering = marks::recovery(cluster.home(), &record.name).is_set()
        || crate::recovery::is_restoring(cluster);
    let recoveries = Vec::from_iter(is_recovering.then(|| "the last one".to_owned()));
    [
        judge_names(Kind::UnfinishedUpgrade, &upgrades),
        judge_names(Kind::UnfinishedRecovery, &recoveries),
    ]
}
