//! Reads the firewall and the encryption of existing hosts.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_access::{
    Cluster, ClusterError,
    store::{
        marks,
        network::{ENCRYPTED_OPTION, NetworkSettings},
    },
};
use skep_deploy::overlay::list_overlays;
use skep_engine::Engine;
use skep_lifecycle::network::{
    encryption::{crosses_internet, describe_shared_fault, list_obstacles},
    facts::Inspection,
    ports::{Exposure, ServicePorts, describe_ports},
    state::{NetworkState, SwarmNetwork, Upcoming},
};
use skep_model::{Reading, ReadingKind as Kind};
use tokio_util::sync::CancellationToken;

use super::drift::{judge_hosts, list_changed};

/// What a manager knows of the network, and its overlay networks if they should be encrypted.
pub(super) type SwarmSide = Option<(SwarmNetwork, Vec<Value>)>;

fn is_inspected(cluster: &Cluster, settings: &NetworkSettings) -> bool {
    cluster.record().driver.adopts_hosts() || settings.has_firewall() || settings.encrypts()
}

/// Inspects the hosts, which needs no manager.
pub(super) async fn inspect_hosts(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> (NetworkSettings, NetworkState) {
    let record = cluster.record();
    // `read_swarm` reports damaged settings.
    let settings = NetworkSettings::load(cluster.home(), &record.name).unwrap_or_default();
    if !is_inspected(cluster, &settings) {
        return Default::default();
    }
    let inspection = Inspection::new(record, settings.encrypts()).with_setup();
    (settings, NetworkState::observe_hosts(cluster, &inspection, &[], cancel).await)
}

pub(super) async fn read_swarm(
    cluster: &Cluster,
    manager: &Engine,
    cancel: &CancellationToken,
) -> Result<SwarmSide, ClusterError> {
    let settings = NetworkSettings::load(cluster.home(), &cluster.record().name)?;
    if !is_inspected(cluster, &settings) {
        return Ok(None);
    }
    let networks =
        if settings.encrypts() { list_overlays(manager, cancel).await? } else { Vec::new() };
    Ok(Some((SwarmNetwork::observe(manager, cancel).await?, networks)))
}

/// Returns the changes of hosts, and with a manager the readings of the firewall and the encryption.
pub(super) fn judge_network(
    cluster: &Cluster,
    (settings, mut state): (NetworkSettings, NetworkState),
    swarm: SwarmSide,
) -> Vec<Reading> {
    let record = cluster.record();
    let networks;
    (state.swarm, networks) = swarm.unzip();
    let mut all = judge_hosts(cluster, &state, settings.encrypts());
    let changed = list_changed(&all);
    let Some(networks) = networks else { return all };
    all.extend(judge_exposure(cluster, &settings, &state));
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
            let mut reading =
                Reading::new(Kind::Firewall, machine.name.as_str(), count, text, problem.is_some());
            reading.is_symptom =
                !state.hosts.contains_key(&machine.name) && changed.contains(&reading.machine);
            reading
        }));
    }
    if settings.encrypts() {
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
    all
}

/// Returns a problem for what strangers reach or the stacks leak, unless a file says so.
fn judge_exposure(
    cluster: &Cluster,
    settings: &NetworkSettings,
    state: &NetworkState,
) -> Vec<Reading> {
    let record = cluster.record();
    let judge = |kind, text: String, fix: &'static str| {
        let mut reading = Reading::new(kind, "", Some(1), text, true);
        reading.advice = Some(fix.into());
        reading
    };
    let mut all = Vec::new();
    if settings.keys.firewall.is_none() {
        let text = "everyone reaches the swarm's ports and all published ports".into();
        all.push(Reading::new(Kind::Firewall, "", Some(1), text, true));
    }
    let services = state.services().iter();
    let undecided =
        ServicePorts::from_iter(services.flat_map(|one| one.list_undecided_ports(settings)));
    if !undecided.is_empty() {
        let text = format!("everyone reaches {}", describe_ports(&undecided));
        let fix = "give the service `x-skep-public: true` to keep its ports open, or `x-skep-public: false` to close them";
        all.push(judge(Kind::Firewall, text, fix));
    }
    let leaks = match marks::leaks(cluster.home(), &record.name).get() {
        Ok(recorded) => {
            let mut stacks = recorded.unwrap_or_default().stacks;
            stacks.retain(|stack, _| state.services().iter().any(|one| one.stack == *stack));
            Vec::from_iter(BTreeSet::from_iter(stacks.into_values().flatten()))
        }
        Err(error) => vec![format!("unknown: {error}")],
    };
    if !leaks.is_empty() {
        all.push(Reading::new(
            Kind::Leaks,
            "",
            leaks.len().try_into().ok(),
            leaks.join("; "),
            true,
        ));
    }
    if settings.keys.encrypt.is_none() && crosses_internet(record, |one| one.node.is_some()) {
        let text = "the traffic between the hosts crosses the internet in clear text".into();
        let fix = "set `encrypt` in [network]: true (encryption.md#encrypt-a-running-cluster), or false to accept that";
        all.push(judge(Kind::Encryption, text, fix));
    }
    all
}

/// Returns whether strangers reach the TLS port of an engine, although no file has asked for that port.
pub fn has_undecided_engine_port(cluster: &Cluster) -> bool {
    let record = cluster.record();
    let settings = NetworkSettings::load(cluster.home(), &record.name);
    record.driver.is_public()
        && settings.is_ok_and(|one| one.keys.engine_port.is_none())
        && record.machines.iter().any(|one| one.role.is_some() && cluster.has_engine_port(one))
}
