//! Settings of a swarm in a cluster file.

use std::{net::IpAddr, time::Duration};

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use skep_swarm::{InitOptions, pool};

use super::{FileError, written};

/// Settings of the swarm. Omitted ones stay unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Settings {
    /// Whether managers need the unlock key to start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autolock: Option<bool>,
    /// How long the nodes' certificates are valid: "90d".
    #[serde(with = "written::duration", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub certificate_expiry: Option<Duration>,
    /// The interval at which nodes report to the managers: "5s".
    #[serde(with = "written::duration", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub heartbeat: Option<Duration>,
    /// The number of old tasks to keep for each replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task_history: Option<i64>,
    /// Address ranges for the subnets of overlay networks: ["10.0.0.0/8"]. Fixed at initialization.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<String>")]
    pub address_pool: Vec<Ipv4Net>,
    /// The prefix length of these subnets: 24. Fixed at initialization.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subnet_size: Option<u8>,
    /// The UDP port for traffic between nodes: 4789. Fixed at initialization.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_path_port: Option<u16>,
}

/// The ports that an engine accepts for traffic between nodes.
const DATA_PATH_PORTS: std::ops::RangeInclusive<u16> = 1024..=49151;

impl Settings {
    /// Returns an error for invalid initial settings. `subnet` is the machines' own network.
    pub(super) fn check(&self, subnet: Option<Ipv4Net>) -> Result<(), FileError> {
        let wrong = |text: String| Err(FileError::Whole(format!("swarm: {text}")));
        if let Err(error) = pool::check(&self.address_pool, self.subnet_size, subnet.as_slice()) {
            return wrong(error.to_string());
        }
        match self.data_path_port {
            Some(port) if !DATA_PATH_PORTS.contains(&port) => {
                let (first, last) = DATA_PATH_PORTS.into_inner();
                wrong(format!("invalid data-path-port {port}: use {first} to {last}"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the initial settings of the swarm.
    pub fn initial(&self) -> InitialSettings {
        InitialSettings {
            pools: self.address_pool.clone(),
            subnet_size: self.subnet_size,
            data_path_port: self.data_path_port,
        }
    }

    /// Returns the settings that are given here and differ from `there`, with name and value.
    pub fn changed_from(&self, there: &Self) -> Vec<(&'static str, String)> {
        let time = |time: Duration| humantime::format_duration(time).to_string();
        let each = [
            (
                "autolock",
                self.autolock.map(|on| on.to_string()),
                there.autolock.map(|on| on.to_string()),
            ),
            (
                "certificate-expiry",
                self.certificate_expiry.map(time),
                there.certificate_expiry.map(time),
            ),
            ("heartbeat", self.heartbeat.map(time), there.heartbeat.map(time)),
            (
                "task-history",
                self.task_history.map(|count| count.to_string()),
                there.task_history.map(|count| count.to_string()),
            ),
        ];
        let changed =
            each.into_iter().filter(|(_, wanted, found)| wanted.is_some() && wanted != found);
        changed.filter_map(|(name, wanted, _)| Some((name, wanted?))).collect()
    }
}

/// Initial settings of a swarm, which cannot change later. The engine chooses omitted ones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InitialSettings {
    /// Address ranges for the subnets of overlay networks.
    pub pools: Vec<Ipv4Net>,
    /// The prefix length of these subnets.
    pub subnet_size: Option<u8>,
    /// The UDP port for traffic between nodes.
    pub data_path_port: Option<u16>,
}

impl InitialSettings {
    /// Returns the options for a first manager that the others reach at `address`.
    pub fn options(&self, address: IpAddr) -> InitOptions {
        let Self { pools, subnet_size, data_path_port } = self.clone();
        InitOptions { pools, subnet_size, data_path_port, ..InitOptions::new(address) }
    }
}
