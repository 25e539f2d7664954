//! What a host runs before it joins a cluster, for example the same project with Compose.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;
use skep_guest::{Command, Guest, GuestError};
use skep_service::api::Container;
use tokio_util::sync::CancellationToken;

/// The containers, networks and volumes of a host's engine.
#[derive(Debug, Clone, Default)]
pub struct Occupants {
    pub running: Vec<RunningContainer>,
    /// The local networks, each with its Compose project if it has one.
    pub networks: BTreeMap<String, Option<String>>,
    pub volumes: BTreeSet<String>,
}

/// A container that runs, with its restart policy and its ports.
#[derive(Debug, Clone, Deserialize)]
pub struct RunningContainer {
    #[serde(flatten)]
    pub container: Container,
    #[serde(rename = "Restart")]
    restart: String,
    #[serde(rename = "Bindings", default)]
    bindings: Value,
}

impl RunningContainer {
    /// Returns whether it runs again after its engine has restarted.
    pub fn returns(&self) -> bool {
        matches!(self.restart.as_str(), "always" | "unless-stopped") || self.container.is_task()
    }

    /// Returns the TCP ports of the host that it publishes.
    pub fn list_ports(&self) -> BTreeSet<u16> {
        let all = self.bindings.as_object().into_iter().flatten();
        let tcp =
            all.filter(|(port, _)| port.ends_with("/tcp")).filter_map(|(_, one)| one.as_array());
        tcp.flatten().filter_map(|binding| binding["HostPort"].as_str()?.parse().ok()).collect()
    }
}

impl Occupants {
    pub(super) async fn read(
        guest: &Guest,
        cancel: &CancellationToken,
    ) -> Result<Self, GuestError> {
        let list = Command::script("listing its containers", include_str!("occupants.sh"));
        Ok(Self::parse(&guest.run(&list.as_root(), cancel).await?.text()))
    }

    /// Reads the output of `occupants.sh`.
    pub fn parse(text: &str) -> Self {
        let mut found = Self::default();
        for (kind, rest) in text.lines().filter_map(|line| line.trim_end().split_once(' ')) {
            match kind {
                "container" => found.running.extend(serde_json::from_str(rest).ok()),
                "network" => {
                    let mut words = rest.split(' ').map(str::to_owned);
                    found.networks.insert(words.next().unwrap_or_default(), words.next());
                }
                "volume" => drop(found.volumes.insert(rest.into())),
                _ => {}
            }
        }
        found
    }
}
