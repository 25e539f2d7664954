//! What a host runs before it joins a cluster, for example the same project with Compose.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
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

/// A container that runs, with its restart policy.
#[derive(Debug, Clone, Deserialize)]
pub struct RunningContainer {
    #[serde(flatten)]
    pub container: Container,
    #[serde(rename = "Restart")]
    restart: String,
}

impl RunningContainer {
    /// Returns whether it runs again after its engine has restarted.
    pub fn returns(&self) -> bool {
        matches!(self.restart.as_str(), "always" | "unless-stopped") || self.container.is_task()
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
