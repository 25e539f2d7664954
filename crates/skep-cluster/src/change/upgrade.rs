//! Upgrades, and their rehearsal.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::Serialize;
use skep_access::{
    Cluster, ClusterError, engine_versions::EngineVersions, state::survey::survey_once_led,
};
use skep_context::Context;
use skep_deploy::images::{check_pulls_for_drain, plan_copies_for_drain};
use skep_lifecycle::{
    snapshots::{
        check_driver,
        clones::{CloneOptions, Identity},
    },
    upgrade::{
        NodeUpgrade, UpgradedNode,
        plan::{NewestVersions, plan_upgrades},
    },
};
use skep_service::{Services, pins::is_held};

use super::{
    planned::Change,
    snapshots::clone_cluster,
    temporary::{name_cluster, run_trial},
};
use crate::{
    executor::{Executor, services::list_healthy},
    operation::{Locks, Operation, Order, Phase},
};

/// Gives machines this program's guest system with the `wanted` engines, and hosts their packages: see
/// [`upgrade`](mod@crate::upgrade). Without any version, all get the default engine, unless theirs is newer.
pub fn upgrade<'a>(
    cluster: &'a Cluster,
    wanted: &'a EngineVersions,
    context: Context<'a>,
) -> Change<'a, Vec<UpgradedNode>> {
    upgrade_with(cluster, wanted, Arc::default(), context)
}

fn upgrade_with<'a>(
    cluster: &'a Cluster,
    wanted: &'a EngineVersions,
    newest: Arc<NewestVersions>,
    context: Context<'a>,
) -> Change<'a, Vec<UpgradedNode>> {
    let planner = move || {
        let newest = newest.clone();
        async move { plan_phases(cluster, wanted, &newest, context).await }
    };
    Change::new(Executor::of_cluster(cluster, context), planner)
        .claiming(Locks::Quorum)
        .with_all_results()
}

/// The first phase prepares the guest systems, and changes no machine.
async fn plan_phases(
    cluster: &Cluster,
    wanted: &EngineVersions,
    newest: &NewestVersions,
    context: Context<'_>,
) -> Result<Vec<Phase>, ClusterError> {
    let survey = survey_once_led(cluster, context.cancel).await?;
    let upgrades = plan_upgrades(cluster, &survey, wanted, newest, context).await?;
    let mut engines = BTreeSet::new();
    let mut copies = BTreeMap::new();
    for upgrade in &upgrades {
        engines
            .extend(cluster.record().driver.features().makes_machines.then_some(upgrade.to.engine));
        let node = Vec::from_iter(survey.node_of(&upgrade.machine).map(|node| node.id.clone()));
        if !node.is_empty() {
            Box::pin(check_pulls_for_drain(cluster, &node, context)).await?;
        }
        for copy in plan_copies_for_drain(cluster, &node, context).await? {
            copies.insert(copy.image.clone(), Operation::copy_image(copy, false));
        }
    }
    // The upgrade of any node ends by itself what one from another host, or of a removed machine, has left.
    let mut names = Vec::new();
    if upgrades.is_empty() && survey.has_leader() {
        let services = Services::new(&cluster.manager(context.cancel).await?.0);
        let held =
            services.list(context.cancel).await?.into_iter().filter(|one| is_held(&one.spec));
        names.extend(held.map(|service| service.spec.name));
    }
    let release = (!names.is_empty()).then_some(Operation::ReleaseServices { names });
    let mut phases = vec![
        Phase::new(Order::Sequence, engines.into_iter().map(Operation::PrepareGuestSystem)),
        Phase::new(Order::Sequence, copies.into_values()),
    ];
    phases.extend(upgrades.into_iter().flat_map(list_phases));
    phases.push(Phase::new(Order::Sequence, release));
    Ok(phases)
}

fn list_phases(upgrade: NodeUpgrade) -> [Phase; 4] {
    let machine = upgrade.machine.clone();
    [
        Operation::BeginUpgrade(upgrade.clone().into()).into(),
        Operation::DrainForUpgrade { machine: machine.clone() }.into(),
        Operation::ReplaceSystem { machine }.into(),
        Operation::UpgradeNode(upgrade.into()).into(),
    ]
}

/// An upgrade that has succeeded on a clone.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Rehearsal {
    pub nodes: Vec<UpgradedNode>,
    /// Whether each service was checked: all that run in the original.
    pub services: BTreeMap<String, bool>,
}

/// Upgrades a clone of a cluster, waits for its services, and removes it. The clone is isolated unless it
/// `allows_outgoing` connections.
///
/// # Errors
/// Those of [`clone_cluster`] and [`upgrade`]; [`ClusterError::SeveralNotConverged`] with the services that run in the
/// original only.
pub async fn rehearse_upgrade(
    cluster: &Cluster,
    wanted: &EngineVersions,
    allows_outgoing: bool,
    context: Context<'_>,
) -> Result<Rehearsal, ClusterError> {
    let home = cluster.home();
    let record = cluster.record();
    check_driver(record)?;
    let names = [name_cluster("rehearse", record.swarm.as_deref().unwrap_or_default())?];
    let newest = Arc::default();
    // A build would take the processors from twice as many machines.
    let preparation = Box::pin(plan_phases(cluster, wanted, &newest, context)).await?.remove(0);
    Change::<()>::of_phase(Executor::of_cluster(cluster, context), preparation).execute().await?;
    let healthy = list_healthy(cluster, context).await?;
    let trial = Box::pin(async {
        // No other node can reach the clone's, so its swarm needs no new CA.
        let options = CloneOptions { identity: Identity::Same, allows_outgoing };
        clone_cluster(home, &record.name, None, &names, options, context).execute().await?;
        let clone = Cluster::open(home, &names[0])?;
        let nodes = upgrade_with(&clone, wanted, newest, context).execute().await?;
        let client = Services::new(&clone.manager(context.cancel).await?.0);
        let broken = client.converge_all(&healthy, context).await?;
        if !broken.is_empty() {
            return Err(ClusterError::SeveralNotConverged(broken));
        }
        let services = client.list(context.cancel).await?.into_iter();
        Ok(Rehearsal {
            nodes,
            services: services.map(|one| (one.spec.name, healthy.contains(&one.id))).collect(),
        })
    });
    run_trial(home, &names[0], trial, context).await
}
