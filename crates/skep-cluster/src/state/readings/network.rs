//! Reads the firewall and the encryption of existing hosts.

use skep_access::{
    Cluster, ClusterError,
    store::network::{ENCRYPTED_OPTION, NetworkSettings},
};
use skep_deploy::overlay::list_overlays;
use skep_engine::Engine;
use skep_lifecycle::network::{
    encryption::{describe_shared_fault, list_obstacles},
    facts::Inspection,
    ports::{Exposure, HostPort, describe_ports},
    state::{NetworkState, SwarmNetwork, Upcoming},
};
use skep_model::{Reading, ReadingKind as Kind};
use tokio_util::sync::CancellationToken;

/// Returns no reading for a cluster without a firewall and without encryption.
pub(super) async fn read_network(
    cluster: &Cluster,
    manager: &Engine,
    cancel: &CancellationToken,
) -> Result<Vec<Reading>, ClusterError> {
    let record = cluster.record();
    let settings = NetworkSettings::load(cluster.home(), &record.name)?;
    let mut all = Vec::new();
    if !settings.has_firewall() && !settings.encrypts() {
        return Ok(all);
    }
    let inspection = Inspection::new(record, settings.encrypts());
    let mut state = NetworkState::observe_hosts(cluster, &inspection, &[], cancel).await;
    state.swarm = Some(SwarmNetwork::observe(manager, cancel).await?);
    if settings.has_firewall() {
        let outdated = state.list_outdated(record, &settings, &Upcoming::default());
        let public = Exposure::new(state.services(), &[], &settings).public;
        all.extend(record.machines.iter().map(|machine| {
            let problem = match state.hosts.get(&machine.name) {
                None => Some("unknown"),
                Some(host) if !host.are_rules_loaded => Some("rules are missing"),
                Some(_) => outdated.contains(&machine.name).then_some("rules are out of date"),
            };
            let text =
                problem.map_or_else(|| format!("public: {}", describe_ports(&public)), Into::into);
            let count = public.len().try_into().ok().filter(|_| problem.is_none());
            Reading::new(Kind::Firewall, machine.name.as_str(), count, text, problem.is_some())
        }));
    }
    if settings.encrypts() {
        let networks = list_overlays(manager, cancel).await?;
        let plain = networks.iter().filter(|one| one["Options"][ENCRYPTED_OPTION].is_null());
        let plain = plain
            .filter_map(|one| Some(format!("network {} is not encrypted", one["Name"].as_str()?)));
        let obstacles =
            list_obstacles(record, &state.hosts).into_iter().map(|one| one.reason().text);
        let problems = Vec::from_iter(plain.chain(obstacles));
        let text =
            if problems.is_empty() { "all overlay networks".into() } else { problems.join(", ") };
        let count = problems.len().try_into().ok();
        let mut reading = Reading::new(Kind::Encryption, "", count, text, !problems.is_empty());
        reading.notes.extend(describe_shared_fault(&state.hosts));
        all.push(reading);
    }
    Ok(all)
}

/// Returns the ports that skep leaves open on existing hosts whose files have not decided about the firewall.
///
/// # Errors
/// As [`Cluster::manager`], and the errors of that manager.
pub async fn describe_open_ports(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<Option<String>, ClusterError> {
    let record = cluster.record();
    let settings = NetworkSettings::load(cluster.home(), &record.name)?;
    if !record.driver.is_public() || settings.keys.firewall.is_some() {
        return Ok(None);
    }
    let swarm = SwarmNetwork::observe(&cluster.manager(cancel).await?.0, cancel).await?;
    let mut ports = Exposure::new(&swarm.services, &[], &settings).closed;
    ports.extend(HostPort::list_of_swarm(swarm.data_port).map(|port| (port, "the swarm".into())));
    for machine in record.machines.iter().filter(|machine| cluster.has_engine_port(machine)) {
        ports.extend(
            HostPort::new("tcp", cluster.reach(machine)?.engine).zip(Some("the engines".into())),
        );
    }
    Ok(Some(describe_ports(&ports)))
}
