//! Names, labels and definitions of the driver's resources on the host's engine.
//!
//! Names are only for users. Resources are found by their labels, so that other resources of the
//! same name are never changed: `skep` has the store's ID, `skep.cluster` and `skep.machine` the
//! names of the owner.

use std::{collections::HashMap, net::Ipv4Addr};

use bollard::models::{
    ContainerCreateBody, EndpointIpamConfig, EndpointSettings, HostConfig, HostConfigLogConfig,
    Ipam, IpamConfig, Mount, MountType, MountVolumeOptions, NetworkCreateRequest, NetworkingConfig,
    RestartPolicy, RestartPolicyNameEnum, VolumeCreateRequest,
};
use ipnet::Ipv4Net;
use skep_model::ClusterName;
use skep_store::Resource;

use super::privileges::Privileges;
use crate::{MachineId, MachinePlan, shutdown::SHUTDOWN_TIMEOUT, subnet};

pub(super) const STORE_LABEL: &str = "skep";
pub(super) const CLUSTER_LABEL: &str = "skep.cluster";
pub(super) const MACHINE_LABEL: &str = "skep.machine";
/// The label with a machine's address and the prefix of its network, `192.168.99.100/24`, with
/// which its container is reconnected.
pub(super) const ADDRESS_LABEL: &str = "skep.address";

/// The option of a network with its MTU.
pub(super) const MTU_OPTION: &str = "com.docker.network.driver.mtu";

/// The kinds of [`Resource`] of this driver.
pub(super) mod kind {
    pub(crate) const CONTAINER: &str = "container";
    pub(crate) const VOLUME: &str = "volume";
    pub(crate) const NETWORK: &str = "network";
}

pub(super) fn container(id: &MachineId) -> Resource {
    Resource::new(kind::CONTAINER, format!("skep-{}-{}", id.cluster, id.machine))
}

/// Returns the volume of a machine, which contains its engine's data.
pub(super) fn volume(id: &MachineId) -> Resource {
    Resource::new(kind::VOLUME, format!("skep-{}-{}", id.cluster, id.machine))
}

pub(super) fn network(cluster: &ClusterName) -> Resource {
    Resource::new(kind::NETWORK, format!("skep-{cluster}"))
}

/// Returns the volume that prevents two stores from creating networks of one name at once.
pub(super) fn claim_volume(cluster: &ClusterName) -> Resource {
    Resource::new(kind::VOLUME, format!("skep-{cluster}_claim"))
}

/// Returns the container that forwards a port of this host's 127.0.0.1 to a machine. Names of
/// machines have no underscore, so no machine's container has this name.
pub(super) fn localhost_container(cluster: &ClusterName) -> Resource {
    Resource::new(kind::CONTAINER, format!("skep-{cluster}_localhost"))
}

/// Returns the container at which a cluster's relay ends.
pub(super) fn relay_container(cluster: &ClusterName) -> Resource {
    Resource::new(kind::CONTAINER, format!("skep-{cluster}_relay"))
}

/// Returns the labels of resources that a whole cluster shares.
pub(super) fn cluster_labels(store: &str, cluster: &ClusterName) -> HashMap<String, String> {
    HashMap::from([
        (STORE_LABEL.to_owned(), store.to_owned()),
        (CLUSTER_LABEL.to_owned(), cluster.to_string()),
    ])
}

pub(super) fn machine_labels(store: &str, id: &MachineId) -> HashMap<String, String> {
    let mut labels = cluster_labels(store, &id.cluster);
    labels.insert(MACHINE_LABEL.to_owned(), id.machine.to_string());
    labels
}

/// Returns the engine's filter for all resources of a cluster of this store.
pub(super) fn cluster_filter(store: &str, cluster: &ClusterName) -> HashMap<String, Vec<String>> {
    let labels = cluster_labels(store, cluster);
    let wanted = labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    HashMap::from([("label".to_owned(), wanted)])
}

pub(super) fn network_request(
    store: &str,
    cluster: &ClusterName,
    subnet: Ipv4Net,
    mtu: Option<&String>,
) -> NetworkCreateRequest {
    NetworkCreateRequest {
        options: mtu.map(|mtu| HashMap::from([(MTU_OPTION.to_owned(), mtu.clone())])),
        name: network(cluster).name,
        driver: Some("bridge".into()),
        ipam: Some(Ipam {
            config: Some(vec![IpamConfig {
                subnet: Some(subnet.to_string()),
                gateway: Some(subnet::gateway(subnet).to_string()),
                ..Default::default()
            }]),
            ..Default::default()
        }),
        labels: Some(cluster_labels(store, cluster)),
        ..Default::default()
    }
}

pub(super) fn volume_request(
    volume: &Resource,
    labels: HashMap<String, String>,
) -> VolumeCreateRequest {
    let name = Some(volume.name.clone());
    VolumeCreateRequest { name, labels: Some(labels), ..Default::default() }
}

/// Returns socat's argument to listen on a port of 127.0.0.1.
pub(super) fn listen_argument(port: u16) -> String {
    format!("TCP-LISTEN:{port},bind=127.0.0.1,reuseaddr,fork,nodelay")
}

/// Defines a container in the host's network that forwards a port of 127.0.0.1 to a machine.
pub(super) fn localhost_request(
    store: &str,
    cluster: &ClusterName,
    image: &str,
    address: Ipv4Addr,
    port: u16,
) -> ContainerCreateBody {
    ContainerCreateBody {
        image: Some(image.to_owned()),
        entrypoint: Some(vec!["socat".into()]),
        cmd: Some(vec![listen_argument(port), format!("TCP:{address}:{port},nodelay")]),
        labels: Some(cluster_labels(store, cluster)),
        host_config: Some(HostConfig {
            network_mode: Some("host".into()),
            restart_policy: Some(RestartPolicy {
                name: Some(RestartPolicyNameEnum::UNLESS_STOPPED),
                ..Default::default()
            }),
            // Replaces the volume of the image, which is not needed here.
            tmpfs: Some(HashMap::from([(skep_os::container::STATE.into(), String::new())])),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// Defines a container that runs a shell script of the guest system, and is removed when that ends.
pub(super) fn script_request(
    store: &str,
    cluster: &ClusterName,
    image: &str,
    script: &str,
    host_config: HostConfig,
) -> ContainerCreateBody {
    // Replaces the volume of the image, which is not needed here.
    let tmpfs = Some(HashMap::from([(skep_os::container::STATE.into(), String::new())]));
    ContainerCreateBody {
        image: Some(image.to_owned()),
        entrypoint: Some(["sh", "-c", script].map(String::from).to_vec()),
        labels: Some(cluster_labels(store, cluster)),
        host_config: Some(HostConfig { tmpfs, auto_remove: Some(true), ..host_config }),
        ..Default::default()
    }
}

/// Defines the far end of a relay. It ends when its client does, and its output must not be logged.
pub(super) fn relay_request(
    store: &str,
    cluster: &ClusterName,
    image: &str,
    address: Option<Ipv4Addr>,
) -> ContainerCreateBody {
    let host_config = HostConfig {
        network_mode: Some(network(cluster).name),
        log_config: Some(HostConfigLogConfig { typ: Some("none".into()), config: None }),
        ..Default::default()
    };
    ContainerCreateBody {
        networking_config: address.map(|address| connect_at(cluster, address)),
        open_stdin: Some(true),
        stdin_once: Some(true),
        ..script_request(store, cluster, image, skep_guest::relay::SERVER, host_config)
    }
}

/// Defines the mount of a host's directory in a machine.
pub(super) fn bind_mount(mount: &skep_model::Mount) -> Mount {
    Mount {
        target: Some(mount.machine.display().to_string()),
        source: Some(mount.host.display().to_string()),
        typ: Some(MountType::BIND),
        read_only: Some(mount.read_only),
        ..Default::default()
    }
}

/// Linux's directory of kernel modules.
pub(super) const MODULES: &str = "/lib/modules";

/// The network namespace of the engine's host in a machine; see `guest/host-modules` in `skep-os`.
pub(super) const HOST_NETWORK: &str = "/run/skep-host-network";

/// Defines a read-only mount of a directory of the engine's host, at the same path.
pub(super) fn read_only(path: &str) -> Mount {
    bind_mount(&skep_model::Mount { host: path.into(), machine: path.into(), read_only: true })
}

/// Defines a connection to a network at a fixed address.
pub(super) fn endpoint_settings(address: Ipv4Addr) -> EndpointSettings {
    let address =
        EndpointIpamConfig { ipv4_address: Some(address.to_string()), ..Default::default() };
    EndpointSettings { ipam_config: Some(address), ..Default::default() }
}

/// Defines a new container's connection to its cluster's network.
fn connect_at(cluster: &ClusterName, address: Ipv4Addr) -> NetworkingConfig {
    NetworkingConfig {
        endpoints_config: Some(HashMap::from([(
            network(cluster).name,
            endpoint_settings(address),
        )])),
    }
}

pub(super) fn container_request(
    store: &str,
    plan: &MachinePlan,
    subnet: Option<Ipv4Net>,
    image: &str,
    privileges: &Privileges,
    kernel_modules: bool,
) -> ContainerCreateBody {
    let mut mounts = vec![Mount {
        target: Some(skep_os::container::STATE.into()),
        source: Some(volume(&plan.id).name),
        typ: Some(MountType::VOLUME),
        // The engine creates a missing volume itself. If the volume is removed while the engine
        // still executes the request of an interrupted command, it would be recreated without
        // labels: no store could remove it, and its name would remain taken.
        volume_options: Some(MountVolumeOptions {
            labels: Some(machine_labels(store, &plan.id)),
            ..Default::default()
        }),
        ..Default::default()
    }];
    if kernel_modules {
        // The guest loads modules of the host's kernel: ip_vs, vxlan.
        mounts.push(read_only(MODULES));
        let (host, machine) = ("/proc/1/ns/net".into(), HOST_NETWORK.into());
        mounts.push(bind_mount(&skep_model::Mount { host, machine, read_only: false }));
    }
    mounts.extend(plan.mounts.iter().map(bind_mount));
    let tmpfs = ["/run", "/tmp"].map(|path| (path.to_owned(), "exec".to_owned()));
    let mut host_config = HostConfig {
        mounts: Some(mounts),
        tmpfs: Some(HashMap::from(tmpfs)),
        network_mode: Some(network(&plan.id.cluster).name),
        // Running machines return after a restart of the engine.
        restart_policy: Some(RestartPolicy {
            name: Some(RestartPolicyNameEnum::UNLESS_STOPPED),
            ..Default::default()
        }),
        memory: plan.size.memory.and_then(|bytes| i64::try_from(bytes).ok()),
        nano_cpus: plan.size.cpus.map(|cpus| i64::from(cpus) * 1_000_000_000),
        ..Default::default()
    };
    privileges.apply(&mut host_config);
    let mut labels = machine_labels(store, &plan.id);
    if let Some(own) = subnet.and_then(|net| Ipv4Net::new(plan.address, net.prefix_len()).ok()) {
        labels.insert(ADDRESS_LABEL.to_owned(), own.to_string());
    }
    ContainerCreateBody {
        image: Some(image.to_owned()),
        hostname: Some(plan.id.machine.to_string()),
        stop_timeout: SHUTDOWN_TIMEOUT.as_secs().try_into().ok(),
        labels: Some(labels),
        host_config: Some(host_config),
        networking_config: Some(connect_at(&plan.id.cluster, plan.address)),
        ..Default::default()
    }
}
