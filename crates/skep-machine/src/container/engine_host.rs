//! Facts about the engine's host, which may be another one than skep's.

use std::path::Path;

use bollard::{
    models::{ContainerCreateBody, HostConfig, Mount, NetworkInspect},
    query_parameters::{
        AttachContainerOptions, CreateContainerOptions, InspectNetworkOptions,
        StartContainerOptions,
    },
};
use futures_util::TryStreamExt as _;
use skep_engine::EngineInfo;
use skep_model::ClusterName;

use super::{
    ContainerDriver,
    api::is_status,
    kernel::{self, Ipvs},
    objects, own_container,
    privileges::Privileges,
};
use crate::{roles::Networking as _, subnet};

/// Where the engine runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EngineLocation {
    /// On this host.
    Here,
    /// On this host, and skep in one of its containers.
    Around,
    /// In a virtual machine, in another network namespace, or on another host.
    Elsewhere,
}

impl ContainerDriver {
    /// Returns the engine's default network, if it has one.
    pub(super) async fn inspect_bridge(&self) -> Option<NetworkInspect> {
        self.client()
            .await
            .ok()?
            .inspect_network("bridge", None::<InspectNetworkOptions>)
            .await
            .ok()
    }

    /// Finds where the engine runs, without a network of a cluster to test. Most hosts with an engine have the same
    /// address on its bridge, so the kernel must be the same, too.
    pub(super) async fn locate_engine(&self, info: &EngineInfo) -> EngineLocation {
        if self.own_container().await.is_some() {
            return EngineLocation::Around;
        }
        let gateway = self.inspect_bridge().await.and_then(|network| {
            let config = network.ipam?.config?.into_iter().next()?;
            // Older engines omit the gateway if it is the subnet's first address.
            let first = || Some(subnet::gateway(config.subnet?.parse().ok()?));
            config.gateway.and_then(|text| text.parse().ok()).or_else(first)
        });
        let has_kernel =
            rustix::system::uname().release().to_bytes() == info.kernel_version.as_bytes();
        match self.host_engine.socket.is_ok()
            && has_kernel
            && gateway.is_none_or(own_container::is_here)
        {
            true => EngineLocation::Here,
            false => EngineLocation::Elsewhere,
        }
    }

    /// Returns whether the engine's host has kernel modules.
    pub(super) async fn has_modules(&self) -> bool {
        has_directory(self, objects::MODULES).await
    }

    /// Returns whether the engine's kernel `release` has IPVS.
    pub(super) async fn find_ipvs(&self, release: &str, location: EngineLocation) -> Ipvs {
        let module = format!("{}/{release}/kernel/net/netfilter/ipvs", objects::MODULES);
        if location == EngineLocation::Here {
            kernel::find_ipvs(&self.host, release)
        } else if has_directory(self, "/proc/net/ip_vs").await {
            Ipvs::Present
        } else if has_directory(self, &module).await {
            Ipvs::Loadable
        } else {
            Ipvs::Absent
        }
    }

    /// Returns the privileges of an engine whose process this host shows.
    pub(super) async fn read_privileges(&self) -> Privileges {
        let is_contained = self.own_container().await.is_some();
        let socket = self.host_engine.socket.as_deref().unwrap_or(Path::new(""));
        Privileges::of_engine(socket, &self.host, is_contained).await
    }

    /// Returns the privileges for the machines of a cluster. An engine elsewhere is inspected from a container of
    /// `image`.
    pub(super) async fn find_privileges(&self, cluster: &ClusterName, image: &str) -> &Privileges {
        let find = async || match self.is_relayed(cluster) {
            true => self.probe_privileges(cluster, image).await.unwrap_or(Privileges::Full),
            false => self.read_privileges().await,
        };
        self.privileges.get_or_init(find).await
    }

    async fn probe_privileges(&self, cluster: &ClusterName, image: &str) -> Option<Privileges> {
        let (pid_mode, network_mode) = (Some("host".into()), Some("none".into()));
        let config = HostConfig { pid_mode, network_mode, ..Default::default() };
        let script = "cat /proc/$(pgrep -ox dockerd)/status";
        let request = objects::script_request(&self.store, cluster, image, script, config);
        // Unknown privileges count as all; creating the machine then reports what is missing.
        let docker = self.client().await.ok()?;
        let id = docker.create_container(None::<CreateContainerOptions>, request).await.ok()?.id;
        let attach = AttachContainerOptions { stream: true, stdout: true, ..Default::default() };
        let output = docker.attach_container(&id, Some(attach)).await.ok()?.output;
        docker.start_container(&id, None::<StartContainerOptions>).await.ok()?;
        let status: String = output.map_ok(|chunk| chunk.to_string()).try_collect().await.ok()?;
        Privileges::from_status(&status)
    }
}

/// Returns whether the engine's host has a directory.
async fn has_directory(driver: &ContainerDriver, path: &str) -> bool {
    find_unmountable(driver, vec![objects::read_only(path)]).await.is_none()
}

/// Returns the first directory that the engine cannot mount. The engine checks the mounts of a new
/// container before its image, and no image has this name, so that no container is created.
pub(super) async fn find_unmountable(
    driver: &ContainerDriver,
    mounts: Vec<Mount>,
) -> Option<String> {
    const NO_IMAGE: &str = "skep-os:none";
    if mounts.is_empty() {
        return None;
    }
    let host_config = Some(HostConfig { mounts: Some(mounts), ..Default::default() });
    let container =
        ContainerCreateBody { image: Some(NO_IMAGE.into()), host_config, ..Default::default() };
    // Another check reports an engine that does not answer.
    let docker = driver.client().await.ok()?;
    let refused = docker.create_container(None::<CreateContainerOptions>, container).await.err()?;
    if !is_status(&refused, 400) {
        return None;
    }
    let found = refused.to_string();
    Some(found.rsplit_once("does not exist: ").map_or(&*found, |(_, path)| path).to_owned())
}
