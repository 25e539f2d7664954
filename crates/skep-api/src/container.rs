//! Containers, and what they mount.

use std::{collections::BTreeMap, net::IpAddr};

use serde::Deserialize;

use crate::{PortProtocol, or_default};

/// A container in an engine's list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct Container {
    pub id: String,
    /// Each begins with a slash.
    #[serde(deserialize_with = "or_default")]
    pub names: Vec<String>,
    #[serde(rename = "ImageID")]
    pub image_id: String,
    /// `created`, `running`, `exited`
    pub state: String,
    #[serde(deserialize_with = "or_default")]
    pub labels: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default")]
    pub mounts: Vec<MountPoint>,
    #[serde(deserialize_with = "or_default")]
    pub ports: Vec<ContainerPort>,
}

impl Container {
    /// Returns its first name.
    pub fn name(&self) -> &str {
        self.names.first().map_or("", |name| name.trim_start_matches('/'))
    }

    /// Whether it runs, or has not started yet.
    pub fn is_live(&self) -> bool {
        !matches!(self.state.as_str(), "exited" | "dead")
    }

    /// Whether a swarm has created it.
    pub fn is_task(&self) -> bool {
        self.labels.contains_key("com.docker.swarm.task.id")
    }

    /// Returns the name of the project, if `docker compose` has created the container.
    pub fn compose_project(&self) -> Option<&str> {
        self.labels.get("com.docker.compose.project").map(String::as_str)
    }

    /// Returns the name of its task's service.
    pub fn service(&self) -> Option<&str> {
        self.labels.get("com.docker.swarm.service.name").map(String::as_str)
    }

    /// Returns the ID of its task's service.
    pub fn service_id(&self) -> Option<&str> {
        self.labels.get("com.docker.swarm.service.id").map(String::as_str)
    }
}

/// A volume or path that a container has mounted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct MountPoint {
    /// `volume`, `bind`, `tmpfs`
    #[serde(rename = "Type")]
    pub kind: String,
    /// The name of a volume.
    pub name: Option<String>,
    /// The path on the node.
    pub source: String,
    /// The path in the container.
    pub destination: String,
    #[serde(rename = "RW")]
    pub is_writable: bool,
}

impl MountPoint {
    /// Returns the name of its volume, or else its path on the node.
    pub fn name_or_path(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.source)
    }
}

/// A port that a container exposes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct ContainerPort {
    #[serde(rename = "IP")]
    address: String,
    /// The port on the node; 0 if the port is not published.
    pub public_port: u16,
    #[serde(rename = "Type")]
    pub protocol: PortProtocol,
}

impl ContainerPort {
    /// Returns whether the port is published at an address that other hosts can reach.
    pub fn is_open(&self) -> bool {
        self.public_port != 0
            && !self.address.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }
}
