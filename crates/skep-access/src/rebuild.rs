//! Rebuilds a cluster's lost record. The data comes from three places:
//!
//! - its driver knows the machines, their addresses, sizes and mounts;
//! - the swarm knows which of them are nodes, and their roles;
//! - each machine knows its engine's settings and the CA certificates that it trusts.
//!
//! Machines that are off are started to query them. Nothing is written until the record is
//! complete: with default values, a machine could get the address of another one.

use std::{collections::BTreeMap, ops::ControlFlow, time::Duration};

use futures_util::future::try_join_all;
use serde_json::{Map, Value};
use skep_context::{Context, Polled, poll_for};
use skep_guest::{Command, Guest, adopt, certificate};
use skep_machine::{DriverKind, DriverOptions, Inventory, MachineError, Readiness, System, subnet};
use skep_model::{Advice, ClusterName, MachineName, MachineState, Reason};
use skep_pki::Anchor;
use skep_store::StoreError;
use skep_swarm::LocalNodeState;

use crate::{
    Cluster, ClusterError, ClusterRecord, EngineOptions, Home, MachineRecord,
    certificates::tls::{TLS_FILES, server_names},
    error::RESTORE,
    state::survey::{Survey, survey_with},
    store::record::Registry,
};

/// Drivers of machines that existed before. They only need their own files.
const ADOPTERS: [DriverKind; 2] = [DriverKind::Ssh, DriverKind::None];

/// Drivers that create machines, and know them. Those that need no other program come first.
const MAKERS: [DriverKind; 3] = [DriverKind::Qemu, DriverKind::Virtualbox, DriverKind::Container];

/// Interval between queries whether the engines are nodes again.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Prints an engine's settings, the configuration of the registry that its machine mirrors, and whether the machine
/// has the cluster's registry; each ends with a zero byte.
const SETTINGS: &str = r#"
for file in /etc/docker/daemon.json /var/lib/skep/services/upstream/config.json; do
    [ ! -e "$file" ] || cat -- "$file"
    printf '\0'
done
[ ! -d /var/lib/docker/skep-registry ] || printf 'holds'
printf '\0'
"#;

/// Rebuilds a cluster's record if it is lost. Otherwise changes nothing.
///
/// # Errors
/// [`ClusterError::Machine`] or [`ClusterError::Unrecovered`] with the reason, if the record cannot
/// be completed. Then nothing is written.
pub async fn rebuild(
    home: &Home,
    name: &ClusterName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let lost = match ClusterRecord::load(home, name) {
        Ok(Some(_)) => return Ok(()),
        Ok(None) => return has_no_strays(home, name).await,
        Err(lost @ StoreError::Damaged { .. }) => lost,
        Err(error) => return Err(error.into()),
    };
    let made = match record_from_driver(home, name).await {
        Ok(Some(made)) => made,
        Ok(None) => {
            let text = format!("{lost}, and no driver knows its machines");
            return Err(rebuild_error(name, Reason::new(text, RESTORE.into())));
        }
        Err(source) => {
            let cluster = name.clone();
            let lost = lost.to_string();
            return Err(ClusterError::Unrecovered { cluster, lost, source });
        }
    };
    let _lock = home.lock(name)?;
    let step = context.events.step("", format!("rebuilding the record of cluster {name}"));
    let record = step.end_with(complete_record(home, made, context).await)?;
    let path = home.layout().cluster(name).record();
    skep_store::kept::set_aside(&path)?;
    record.save(home)?;
    context.events.warn(
        "",
        format!(
            "{} was lost; it is rebuilt from the machines, without its docker contexts and \
             its list of stacks from a cluster file",
            path.display()
        ),
    );
    Ok(())
}

/// Refuses a cluster that the store does not have, if the host's engine has machines of it: without
/// their keys, they can only be removed.
async fn has_no_strays(home: &Home, name: &ClusterName) -> Result<(), ClusterError> {
    let driver = home.provider(DriverKind::Container);
    if home.layout().cluster(name).directory().exists() {
        return Ok(());
    }
    // If the engine does not respond, its machines cannot be in the way now.
    let states = driver.states(name).await.unwrap_or_default();
    if states.is_empty() {
        return Ok(());
    }
    let machines: Vec<_> = states.keys().map(|machine| machine.as_str()).collect();
    let text = format!("the keys of its machines are lost, too: {}", machines.join(", "));
    Err(rebuild_error(name, Reason::new(text, Advice::RemoveCluster(name.clone()))))
}

/// Returns the record of a cluster's machines as their driver knows them, or `None` if no driver does.
async fn record_from_driver(
    home: &Home,
    name: &ClusterName,
) -> Result<Option<ClusterRecord>, MachineError> {
    for kind in ADOPTERS {
        let machines = home.provider(kind).configured(name)?;
        if !machines.is_empty() {
            return Ok(Some(record_of_hosts(name, kind, machines)));
        }
    }
    let mut unknown = None;
    for kind in MAKERS {
        match home.provider(kind).inventory(name).await {
            Ok(Some(found)) => {
                let record = record_of(name, kind, &found);
                let action = format!("place the machines of cluster {name}");
                let text = format!("one has no place in their network {}", found.subnet);
                let error = MachineError::Host { action, reason: text.into() };
                return record.map(Some).ok_or(error);
            }
            Ok(None) => {}
            Err(error) => unknown = Some(error),
        }
    }
    unknown.map_or(Ok(None), Err)
}

/// Completes a record with the data of the swarm and the machines.
async fn complete_record(
    home: &Home,
    made: ClusterRecord,
    context: Context<'_>,
) -> Result<ClusterRecord, ClusterError> {
    let cluster = Cluster::new(home, made);
    let name = &cluster.record().name;
    let kind = cluster.record().driver;
    if kind == DriverKind::None {
        // Nothing else is known of a machine that is only an engine's URL.
        return Ok(cluster.record().clone());
    }
    let driver = home.provider(kind);
    let states = driver.states(name).await?;
    let machines = &cluster.record().machines;
    let guests = try_join_all(machines.iter().map(async |machine| {
        let id = cluster.id(machine);
        if states.get(&machine.name) != Some(&MachineState::Running) {
            let step = context.events.step(&machine.name, "starting");
            step.end_with(driver.start(&id, context).await)?;
        }
        if machine.system() == System::Found {
            return cluster.guest(machine, context.cancel).await;
        }
        let waiter = Readiness::new(driver.as_ref(), id, context);
        Ok::<_, ClusterError>(waiter.ready(&cluster.access(machine)?).await?)
    }))
    .await?;
    let found = wait_for_roles(&cluster, context).await?;
    let known = machines
        .iter()
        .zip(&guests)
        .map(async |(machine, guest)| read_guest_data(&cluster, machine, guest, context).await);
    let known = try_join_all(known).await?;
    let mut record = cluster.record().clone();
    found.update(&mut record);
    add_guest_data(&mut record, known);
    Ok(record)
}

/// Waits until the role of every machine is known, or that it is not in a swarm.
async fn wait_for_roles(cluster: &Cluster, context: Context<'_>) -> Result<Survey, ClusterError> {
    let record = cluster.record();
    let driver = cluster.home().provider(record.driver);
    let looked = poll_for(
        "the role of each machine",
        context.cancel,
        POLL_INTERVAL,
        context.deadline(),
        async || {
            let found =
                survey_with(cluster, &driver.states(&record.name).await?, context.cancel).await?;
            let is_known = |machine: &&MachineRecord| {
                let local = found.local(&machine.name);
                found.role_of(&machine.name).is_some()
                    || local.is_some_and(|local| local.state == LocalNodeState::Inactive)
            };
            let unknown = record.machines.iter().find(|machine| !is_known(machine));
            Ok::<_, ClusterError>(match unknown {
                None => ControlFlow::Break(found),
                Some(machine) => ControlFlow::Continue(machine.name.clone()),
            })
        },
    );
    match looked.await? {
        Polled::Met(found) => {
            found.only_one_swarm(record)?;
            Ok(found)
        }
        Polled::Late(machine) => {
            let text = format!("no manager lists the node of {machine}");
            Err(rebuild_error(&record.name, text.into()))
        }
        Polled::Cancelled(_) => Err(ClusterError::Cancelled),
    }
}

/// The data that was read from a machine.
#[derive(Debug, Default)]
struct GuestData {
    engine: EngineOptions,
    anchors: Vec<Anchor>,
    registry: Option<Registry>,
}

async fn read_guest_data(
    cluster: &Cluster,
    machine: &MachineRecord,
    guest: &Guest,
    context: Context<'_>,
) -> Result<GuestData, ClusterError> {
    let cancel = context.cancel;
    let read = Command::script("reading the engine's settings", SETTINGS).as_root();
    let mut said = guest.run(&read, cancel).await?.stdout;
    let mut env = Vec::new();
    let held = format!("{TLS_FILES}/server-cert.pem");
    let held = if machine.system() == System::Found {
        let found = adopt::collect_facts(guest, cancel).await?;
        let Some((variables, options)) = adopt::written(&found) else {
            let text = format!("{} no longer has what skep wrote on it", machine.name);
            return Err(rebuild_error(&cluster.record().name, Reason::new(text, RESTORE.into())));
        };
        // The host's owner may have other settings beside those of skep.
        let rest = said.iter().position(|&byte| byte == 0).unwrap_or(said.len());
        said.splice(..rest, Value::Object(options).to_string().into_bytes());
        env = variables;
        found.certificate.unwrap_or_default()
    } else {
        String::from_utf8_lossy(&guest.read_file(&held, cancel).await?).into_owned()
    };
    let (settings, registry) = parse_settings(&said, machine);
    let usual = server_names(cluster, machine)?;
    let mut names = skep_pki::server_names(&held);
    names.retain(|name| !usual.contains(name));
    let listed = certificate::list(guest, cancel).await?.into_iter();
    let anchors = listed
        .filter_map(|one| Some(Anchor { registry: one.registry, certificate: one.certificate? }));
    Ok(GuestData {
        engine: EngineOptions { env, settings, tls_sans: names, ..EngineOptions::default() },
        anchors: anchors.collect(),
        registry,
    })
}

/// Parses the output of [`SETTINGS`]: the machine's own keys of `daemon.json`, and the cluster's
/// registry if it is on this machine.
fn parse_settings(said: &[u8], machine: &MachineRecord) -> (Map<String, Value>, Option<Registry>) {
    let mut parts = said.split(|&byte| byte == 0);
    let mut json = || serde_json::from_slice::<Value>(parts.next().unwrap_or_default()).ok();
    let daemon = json();
    let upstream = json();
    let holds = parts.next() == Some(b"holds");
    let Some(Value::Object(mut settings)) = daemon else { return (Map::new(), None) };
    let mut own = None;
    if let Some(Value::Array(mirrors)) = settings.get_mut("registry-mirrors") {
        mirrors.retain(|mirror| {
            let port = mirror.as_str().and_then(port_of_registry);
            own = own.or(port);
            port.is_none()
        });
        if mirrors.is_empty() {
            settings.remove("registry-mirrors");
        }
    }
    let upstream = upstream.and_then(|config| Some(config["proxy"]["remoteurl"].as_str()?.into()));
    let registry = own.filter(|_| holds);
    (settings, registry.map(|port| Registry { machine: machine.name.clone(), port, upstream }))
}

/// Returns the port of the cluster's registry from the URL of its mirror; see [`Registry::mirror`].
fn port_of_registry(mirror: &str) -> Option<u16> {
    mirror.strip_prefix("http://127.0.0.1:")?.split('/').next()?.parse().ok()
}

/// Returns the record of machines that existed before, with the addresses at which they were added.
fn record_of_hosts(
    name: &ClusterName,
    kind: DriverKind,
    machines: BTreeMap<MachineName, DriverOptions>,
) -> ClusterRecord {
    let mut record = ClusterRecord::new(name.clone(), kind);
    for (place, (machine, options)) in machines.into_iter().enumerate() {
        let address = options.login().map(|host| host.address);
        let own = MachineRecord::new(machine, None, place, options);
        record.machines.push(MachineRecord { address, ..own });
    }
    record
}

/// Returns the record of a driver's machines, or `None` if an address is not in their network.
fn record_of(name: &ClusterName, kind: DriverKind, known: &Inventory) -> Option<ClusterRecord> {
    let mut record = ClusterRecord::new(name.clone(), kind);
    record.subnet = Some(known.subnet);
    record.publish.clone_from(&known.publish);
    let places: BTreeMap<_, _> = (0..subnet::MAX_MACHINES)
        .filter_map(|place| Some((subnet::machine_address(known.subnet, place)?, place)))
        .collect();
    for (machine, built) in &known.machines {
        let place = *places.get(&built.address)?;
        let mut own = MachineRecord::new(machine.clone(), None, place, kind);
        own.size = built.size;
        own.mounts = Some(built.mounts.clone());
        record.machines.push(own);
    }
    record.machines.sort_by_key(|machine| machine.place);
    // Values that all machines share become the cluster's, so that new machines get them as well.
    let first = record.machines.first()?.clone();
    if record.machines.iter().all(|own| own.size == first.size) {
        record.size = first.size;
        record.machines.iter_mut().for_each(|own| own.size = Default::default());
    }
    if record.machines.iter().all(|own| own.mounts == first.mounts) {
        record.mounts = first.mounts.unwrap_or_default();
        record.machines.iter_mut().for_each(|own| own.mounts = None);
    }
    Some(record)
}

/// Adds the data of the machines, which is in the order of the record.
fn add_guest_data(record: &mut ClusterRecord, known: Vec<GuestData>) {
    let of_all = |anchor: &Anchor| known.iter().all(|inside| inside.anchors.contains(anchor));
    let mut shared: Vec<Anchor> = Vec::new();
    for anchor in known.iter().flat_map(|inside| &inside.anchors).filter(|one| of_all(one)) {
        if !shared.contains(anchor) {
            shared.push(anchor.clone());
        }
    }
    shared.iter().for_each(|anchor| record.add_for_all(anchor));
    for (machine, mut inside) in record.machines.iter_mut().zip(known) {
        inside.anchors.retain(|anchor| !shared.contains(anchor));
        machine.certificates = inside.anchors;
        machine.engine = inside.engine;
        record.registry = record.registry.take().or(inside.registry);
    }
}

fn rebuild_error(name: &ClusterName, reason: Reason) -> ClusterError {
    let action = format!("rebuild the lost record of cluster {name}");
    MachineError::Host { action, reason }.into()
}

#[cfg(test)]
mod tests {
    use skep_machine::Built;
    use skep_model::Size;

    use super::*;

    fn inventory() -> Inventory {
        let built = |last| Built {
            address: [192, 168, 99, last].into(),
            size: Size { cpus: Some(2), ..Size::default() },
            mounts: Vec::new(),
        };
        // Sorted by name, worker1 comes before the managers that were added later.
        let machines = [("manager1", 100), ("manager2", 102), ("worker1", 101)];
        let machines = machines.map(|(name, last)| (name.parse().unwrap(), built(last)));
        Inventory {
            subnet: "192.168.99.0/24".parse().unwrap(),
            publish: Vec::new(),
            machines: machines.into(),
        }
    }

    #[test]
    fn every_machine_keeps_its_address() {
        let name: ClusterName = "lab".parse().unwrap();
        let known = inventory();
        let record = record_of(&name, DriverKind::Container, &known).unwrap();
        for (machine, built) in &known.machines {
            let own = record.machine(machine.as_str()).unwrap();
            assert_eq!(record.address(own), Some(built.address), "{machine}");
        }
        assert_eq!(record.size.cpus, Some(2));
        let mut elsewhere = known;
        elsewhere.subnet = "192.168.98.0/24".parse().unwrap();
        assert_eq!(record_of(&name, DriverKind::Container, &elsewhere), None);
    }

    #[test]
    fn settings_of_the_registry_are_not_the_engines_own() {
        let machine =
            MachineRecord::new("manager1".parse().unwrap(), None, 0, DriverKind::Container);
        let said = br#"{"labels":["a=b"],"registry-mirrors":["http://127.0.0.1:5000/hub/"]}"#;
        let upstream = br#"{"proxy":{"remoteurl":"https://registry-1.docker.io"}}"#;
        let all = [&said[..], upstream, b"holds", b""].join(&0);
        let (own, registry) = parse_settings(&all, &machine);
        assert_eq!(Value::Object(own), serde_json::json!({"labels": ["a=b"]}));
        let registry = registry.unwrap();
        assert_eq!(registry.port, 5000);
        assert_eq!(registry.upstream.as_deref(), Some("https://registry-1.docker.io"));
        let nothing = parse_settings(b"\0\0\0", &machine);
        assert_eq!(nothing, (Map::new(), None));
    }
}
