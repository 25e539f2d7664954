//! docker-machine's JSON of a machine.
//!
//! The format is that of its `config.json`, version 3. Fields without a meaning for skep have
//! docker-machine's default values.

use std::path::{Path, PathBuf};

use ipnet::Ipv4Net;
use serde_json::{Value, json};
use skep_cluster::{Cluster, MachineRecord, connect::environment};
use skep_machine::{
    DriverOptions,
    virtualbox::{Iso, Options, Share},
};
use skep_model::Size;
use skep_pki::store::{AUTHORITY, AUTHORITY_KEY, CLIENT, CLIENT_KEY};

/// The version of docker-machine's format.
const CONFIG_VERSION: u64 = 3;

/// A machine's configuration, as docker-machine keeps it. `driver_name` is the name to show for its driver.
pub fn to_json(cluster: &Cluster, machine: &MachineRecord, driver_name: &str) -> Value {
    json!({
        "ConfigVersion": CONFIG_VERSION,
        "Driver": driver_to_json(cluster, machine),
        "DriverName": driver_name,
        "HostOptions": host_options_to_json(cluster, machine),
        "Name": machine.name,
    })
}

/// docker-machine's host options, apart from the driver's configuration.
pub(super) fn host_options_to_json(cluster: &Cluster, machine: &MachineRecord) -> Value {
    let engine = &machine.engine;
    let layout = cluster.home().layout();
    let (certs, own) = (layout.certs(), machine_directory(cluster, machine));
    json!({
        "Driver": "",
        "Memory": 0,
        "Disk": 0,
        "EngineOptions": {
            "ArbitraryFlags": engine.opts,
            "Dns": null,
            "GraphDir": "",
            "Env": engine.env,
            "Ipv6": false,
            "InsecureRegistry": engine.insecure_registries,
            "Labels": engine.labels,
            "LogLevel": "",
            "StorageDriver": engine.storage_driver.as_deref().unwrap_or_default(),
            "SelinuxEnabled": false,
            "TlsVerify": true,
            "RegistryMirror": engine.registry_mirrors,
            "InstallURL": "",
        },
        "SwarmOptions": {
            "IsSwarm": false,
            "Address": "",
            "Discovery": "",
            "Agent": false,
            "Master": false,
            "Host": "tcp://0.0.0.0:3376",
            "Image": "swarm:latest",
            "Strategy": "spread",
            "Heartbeat": 0,
            "Overcommit": 0,
            "ArbitraryFlags": [],
            "ArbitraryJoinFlags": [],
            "Env": null,
            "IsExperimental": false,
        },
        "AuthOptions": {
            "CertDir": format_path(&certs),
            "CaCertPath": format_path(certs.join(AUTHORITY)),
            "CaPrivateKeyPath": format_path(certs.join(AUTHORITY_KEY)),
            "CaCertRemotePath": "",
            "ServerCertPath": format_path(own.join("server.pem")),
            "ServerKeyPath": format_path(own.join("server-key.pem")),
            "ClientKeyPath": format_path(certs.join(CLIENT_KEY)),
            "ServerCertRemotePath": "",
            "ServerKeyRemotePath": "",
            "ClientCertPath": format_path(certs.join(CLIENT)),
            "ServerCertSANs": engine.tls_sans,
            "StorePath": format_path(own),
        },
    })
}

fn machine_directory(cluster: &Cluster, machine: &MachineRecord) -> PathBuf {
    let layout = cluster.home().layout();
    let cluster = layout.cluster(&cluster.record().name);
    cluster.machine(&machine.name).directory().to_owned()
}

fn driver_to_json(cluster: &Cluster, machine: &MachineRecord) -> Value {
    let mut driver = json!({
        "IPAddress": environment::host(cluster, machine).unwrap_or_default(),
        "MachineName": machine.name,
        "SSHUser": "",
        "SSHPort": 0,
        "SSHKeyPath": "",
        "StorePath": format_path(cluster.home().layout().root()),
        "SwarmMaster": false,
        "SwarmHost": "",
        "SwarmDiscovery": "",
    });
    let size = machine.size.or(cluster.record().size);
    if machine.system().has_login()
        && let Ok(access) = cluster.access(machine)
    {
        driver["SSHUser"] = access.user.into();
        driver["SSHPort"] = access.port.into();
        driver["SSHKeyPath"] = format_path(access.key).into();
    }
    let more = match &machine.options {
        DriverOptions::None(Some(url)) => json!({ "URL": url.0 }),
        DriverOptions::Ssh(Some(host)) => json!({ "EnginePort": host.engine_port, "SSHKey": "" }),
        DriverOptions::Virtualbox(Some(options)) => {
            driver["SwarmHost"] = "tcp://0.0.0.0:3376".into();
            virtualbox_to_json(options, size, cluster.record().subnet)
        }
        _ => json!({
            "CPU": size.cpus.unwrap_or_default(),
            "Memory": to_megabytes(size.memory),
            "DiskSize": to_megabytes(size.disk),
        }),
    };
    if let (Some(driver), Value::Object(more)) = (driver.as_object_mut(), more) {
        driver.extend(more);
    }
    driver
}

fn virtualbox_to_json(options: &Options, size: Size, subnet: Option<Ipv4Net>) -> Value {
    let chosen = subnet.and_then(|net| Ipv4Net::new(net.hosts().next()?, net.prefix_len()).ok());
    let host_only = match options.network() {
        Some(_) => options.host_only,
        None => chosen.unwrap_or_else(|| Options::default().host_only),
    };
    let iso = match &options.iso {
        Iso::Skep => String::new(),
        Iso::Boot2docker(path) => format!("file://{}", path.display()),
    };
    let share = match &options.share {
        Share::Directory { path, name } => format!("{}:{name}", path.display()),
        Share::Homes | Share::Nothing => String::new(),
    };
    json!({
        "VBoxManager": {},
        "HostInterfaces": {},
        "CPU": size.cpus.unwrap_or(1),
        "Memory": to_megabytes(size.memory),
        "DiskSize": to_megabytes(size.disk),
        "NatNicType": options.nat_nic,
        "Boot2DockerURL": iso,
        "Boot2DockerImportVM": options.import_vm.as_deref().unwrap_or_default(),
        "HostDNSResolver": options.host_dns_resolver,
        "HostOnlyCIDR": host_only.to_string(),
        "HostOnlyNicType": options.host_only_nic,
        "HostOnlyPromiscMode": options.host_only_promiscuous,
        "UIType": options.ui,
        "HostOnlyNoDHCP": options.no_dhcp,
        "NoShare": options.share == Share::Nothing,
        "DNSProxy": options.dns_proxy,
        "NoVTXCheck": options.no_vtx_check,
        "ShareFolder": share,
    })
}

fn to_megabytes(bytes: Option<u64>) -> u64 {
    bytes.unwrap_or_default() >> 20
}

/// A path as text, with invalid UTF-8 replaced.
fn format_path(path: impl AsRef<Path>) -> String {
    path.as_ref().to_string_lossy().into_owned()
}
