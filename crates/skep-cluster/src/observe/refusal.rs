//! Rejects changes that are impossible or would cost the user a swarm, before anything is changed.

use skep_access::{
    Cluster, ClusterError, ClusterRecord, MachineRecord,
    error::conflict::Conflict,
    state::{
        participation::check_swarm_possible,
        survey::{Part, Survey},
    },
    swarms::SwarmConflict,
};
use skep_lifecycle::machines::unfinished;
use skep_model::{MachineName, Role};
use skep_spec::{
    ClusterSpec,
    file::{Address, Node},
};
use skep_swarm::Swarm;
use tokio_util::sync::CancellationToken;

use crate::state::ClusterState;

/// Returns an error for properties that existing machines cannot change.
pub(crate) fn another_shape(
    record: &ClusterRecord,
    spec: &ClusterSpec,
    found: &ClusterState,
) -> Result<(), Conflict> {
    let there = || {
        spec.named().iter().filter_map(|node| {
            let own = record.machine(node.name.as_str())?;
            found.machines.contains_key(&own.name).then_some((node, own))
        })
    };
    let names = |keeps: &dyn Fn(&Node, &MachineRecord) -> bool| -> Vec<MachineName> {
        there().filter(|(node, own)| keeps(node, own)).map(|(node, _)| node.name.clone()).collect()
    };
    let machines = names(&|node, own| {
        node.size.disk.is_some() && own.size.or(record.size).disk != node.size.disk
    });
    if !machines.is_empty() {
        return Err(Conflict::Disk { machines });
    }
    let machines = names(&|node, own| {
        let size = own.size.or(record.size);
        !record.driver.can_resize() && node.size.or(size) != size
    });
    if !machines.is_empty() {
        return Err(Conflict::Size { cluster: record.name.clone(), machines });
    }
    let machines = names(&|node, own| {
        !record.driver.can_mount()
            && node.mounts.as_ref().is_some_and(|mounts| mounts != record.mounts_of(own))
    });
    if !machines.is_empty() {
        return Err(Conflict::Mounts { machines });
    }
    for (node, own) in there() {
        if let (Some(Address::At(asked)), Some(host)) = (&node.host, own.options.login())
            && asked.address != host.address
        {
            let machine = own.name.clone();
            let there = host.address;
            let asked = asked.address;
            return Err(Conflict::Moved { machine, there, asked });
        }
    }
    Ok(())
}

/// Returns an error for initial settings that an existing swarm cannot change.
pub(crate) async fn another_swarm(
    record: &ClusterRecord,
    spec: &ClusterSpec,
    swarm: &Swarm,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let asked = spec.swarm.initial();
    if asked == Default::default() {
        return Ok(());
    }
    let (pools, subnet, port) = swarm.made_with(cancel).await?;
    let list = |pools: &[ipnet::Ipv4Net]| {
        pools.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    };
    let asked_pools = Some(asked.pools).filter(|pools| !pools.is_empty());
    let each = [
        ("address-pool", list(&pools), asked_pools.map(|pools| list(&pools))),
        ("subnet-size", subnet.to_string(), asked.subnet_size.map(|size| size.to_string())),
        ("data-path-port", port.to_string(), asked.data_path_port.map(|port| port.to_string())),
    ];
    for (what, there, asked) in each {
        if let Some(asked) = asked.filter(|asked| *asked != there) {
            return Err(
                Conflict::Founded { cluster: record.name.clone(), what, there, asked }.into()
            );
        }
    }
    Ok(())
}

/// Returns an error if the swarm has lost its managers: a new swarm, or a new manager in place of all old ones, would
/// cost the user the old swarm. If the user wants to replace it, returns true instead.
pub(crate) async fn lost_swarm(
    cluster: &Cluster,
    target: &ClusterRecord,
    survey: &Survey,
    spec: &ClusterSpec,
) -> Result<bool, ClusterError> {
    // After an interrupted `up`, a node may be without its managers for a moment.
    if !spec.replace_swarm && unfinished::load(cluster.home(), &cluster.record().name).is_some() {
        return Ok(false);
    }
    match is_lost(cluster, target, survey).await {
        Err(ClusterError::NoSwarm { .. } | ClusterError::NotManager { .. })
            if spec.replace_swarm =>
        {
            Ok(true)
        }
        other => other.map(|()| false),
    }
}

async fn is_lost(
    cluster: &Cluster,
    target: &ClusterRecord,
    survey: &Survey,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let record = cluster.record();
    check_swarm_possible(target, survey)?;
    let is_node = |part: &Part| part.local().is_some_and(|local| local.node.is_some());
    let nodes = survey.parts.iter().filter(|(_, part)| is_node(part));
    let nodes: Vec<_> = nodes.map(|(name, _)| name.clone()).collect();
    let had_it = |one: &&MachineRecord| one.role == Some(Role::Manager) && one.node.is_some();
    let mut managers = record.machines.iter().filter(had_it).peekable();
    if nodes.is_empty() || managers.peek().is_none() {
        return Ok(());
    }
    let disks = home.provider(record.driver).disks(&record.name).await?;
    if managers.any(|manager| disks.contains(&manager.name)) {
        return Ok(());
    }
    // A worker may have been promoted without skep.
    let mut led = survey.swarms.iter().filter(|swarm| !swarm.managers.is_empty());
    let doubt = led.next().map_or(SwarmConflict::ManagersAway(nodes), |swarm| survey.doubt(swarm));
    Err(ClusterError::no_swarm(&record.name, doubt))
}
