//! Networks of the swarm and of the engine's host.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use ipnet::IpNet;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_engine::filters_json;
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Id, or_default},
    error::ServiceError,
    find::{Named, find},
    kind::Kind,
    spec::{KeyValue, Label},
};

/// A network.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Network {
    /// The ID: 25 characters for swarm networks, 64 hexadecimal digits for local ones.
    pub id: Id,
    pub name: String,
    /// `overlay`, `bridge`
    pub driver: String,
    /// `swarm`, `local`
    pub scope: String,
    pub ingress: bool,
    pub internal: bool,
    /// False if the engine omits it: before API 1.48, every network has IPv4.
    #[serde(rename = "EnableIPv4")]
    pub enable_ipv4: bool,
    #[serde(rename = "EnableIPv6")]
    pub enable_ipv6: bool,
    /// Creation time on the queried host, in RFC 3339 format.
    pub created: String,
    #[serde(deserialize_with = "or_default")]
    pub labels: BTreeMap<String, String>,
}

impl Named for Network {
    fn id(&self) -> &Id {
        &self.id
    }
    fn name(&self) -> &str {
        &self.name
    }
}

/// A new network.
#[derive(Debug, Clone, Default)]
pub struct NewNetwork {
    pub name: String,
    /// `overlay`, `bridge`
    pub driver: String,
    /// Driver options, such as `encrypted`.
    pub options: Vec<KeyValue>,
    pub labels: Vec<Label>,
    pub subnets: Vec<IpNet>,
    /// The ranges in the subnets from which addresses are assigned.
    pub ranges: Vec<IpNet>,
    /// The subnets' gateways.
    pub gateways: Vec<IpAddr>,
    /// Whether it has no access to other networks.
    pub internal: bool,
    /// Whether standalone containers can attach.
    pub attachable: bool,
    pub ingress: bool,
    /// Whether it has IPv4 addresses; `None` for engines before API 1.48, where all networks have
    /// them.
    pub ipv4: Option<bool>,
    pub ipv6: bool,
    /// `swarm` or `local`; empty for the driver's default.
    pub scope: String,
    /// Whether it is only a configuration for other networks.
    pub config_only: bool,
    /// The network to copy the configuration from.
    pub config_from: Option<String>,
    /// The IP address management driver: `default`.
    pub ipam_driver: String,
    pub ipam_options: Vec<KeyValue>,
    /// Reserved addresses by name, each in one of the subnets.
    pub reserved: Vec<KeyValue>,
}

/// Options for connecting a container to a network.
#[derive(Debug, Clone, Default)]
pub struct Attachment {
    /// The container's aliases in the network.
    pub aliases: Vec<String>,
    pub driver_options: Vec<KeyValue>,
    pub ipv4: Option<Ipv4Addr>,
    pub ipv6: Option<Ipv6Addr>,
    /// `container:name`
    pub links: Vec<String>,
    pub link_local: Vec<IpAddr>,
    /// The network with the highest priority provides the container's default gateway; since API
    /// 1.48.
    pub gateway_priority: Option<i64>,
}

/// Why a requested network is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NetworkError {
    /// A gateway or a range outside every subnet.
    #[error("no matching subnet for {what} {value}: add one that contains it with --subnet")]
    NoSubnet {
        /// `gateway`, `range`
        what: &'static str,
        value: String,
    },
    #[error("the subnets {one} and {other} overlap")]
    Overlap { one: IpNet, other: IpNet },
    /// A subnet with a duplicate value.
    #[error("the subnet {subnet} cannot have more than one {what}")]
    Twice {
        subnet: IpNet,
        /// `gateway`, `range`
        what: &'static str,
    },
}

impl NewNetwork {
    /// The API's JSON.
    pub fn to_json(&self) -> Result<Value, NetworkError> {
        let labels = self.labels.iter().map(|label| (&label.0.key, &label.0.value));
        let mut network = json!({
            "Name": self.name,
            "CheckDuplicate": true,
            "Driver": self.driver,
            "Scope": self.scope,
            "EnableIPv6": self.ipv6,
            "IPAM": {
                "Driver": self.ipam_driver,
                "Options": to_map(&self.ipam_options),
                "Config": self.subnets()?,
            },
            "Internal": self.internal,
            "Attachable": self.attachable,
            "Ingress": self.ingress,
            "Options": to_map(&self.options),
            "Labels": labels.collect::<BTreeMap<_, _>>(),
        });
        if let Some(ipv4) = self.ipv4 {
            network["EnableIPv4"] = ipv4.into();
        }
        if self.config_only {
            network["ConfigOnly"] = true.into();
        }
        if let Some(from) = &self.config_from {
            network["ConfigFrom"] = json!({ "Network": from });
        }
        Ok(network)
    }

    fn subnets(&self) -> Result<Vec<Value>, NetworkError> {
        let mut configs = Vec::new();
        for (place, subnet) in self.subnets.iter().enumerate() {
            let overlaps = |other: &&IpNet| other.contains(subnet) || subnet.contains(*other);
            if let Some(other) = self.subnets[..place].iter().find(overlaps) {
                return Err(NetworkError::Overlap { one: *other, other: *subnet });
            }
            configs.push(json!({ "Subnet": subnet.to_string() }));
        }
        let ranges =
            self.ranges.iter().map(|range| ("range", "IPRange", range.to_string(), range.addr()));
        let gateways = self
            .gateways
            .iter()
            .map(|address| ("gateway", "Gateway", address.to_string(), *address));
        for (what, key, value, address) in ranges.chain(gateways) {
            let place = self.subnets.iter().position(|subnet| subnet.contains(&address));
            let Some(place) = place else { return Err(NetworkError::NoSubnet { what, value }) };
            if !configs[place][key].is_null() {
                return Err(NetworkError::Twice { subnet: self.subnets[place], what });
            }
            configs[place][key] = value.into();
        }
        for KeyValue { key, value } in &self.reserved {
            let address = value.parse::<IpAddr>().ok();
            let place = address.and_then(|address| {
                self.subnets.iter().position(|subnet| subnet.contains(&address))
            });
            let missing = || NetworkError::NoSubnet { what: "aux-address", value: value.clone() };
            configs[place.ok_or_else(missing)?]["AuxiliaryAddresses"][key] = value.as_str().into();
        }
        Ok(configs)
    }
}

fn to_map(pairs: &[KeyValue]) -> BTreeMap<&str, &str> {
    pairs.iter().map(|pair| (pair.key.as_str(), pair.value.as_str())).collect()
}

impl Services {
    /// The networks that match `filters` (the API's: `dangling`, `driver`, `id`, `label`, `name`,
    /// `scope`, `type`), in the engine's order.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn networks(
        &self,
        filters: &[(&str, &str)],
        cancel: &CancellationToken,
    ) -> Result<Vec<Network>, ServiceError> {
        self.listed("/networks", filters, "list the networks", cancel).await
    }

    /// Returns whether all networks in the JSON of a `ServiceSpec` are overlay networks.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    #[doc(hidden)]
    pub async fn has_only_overlays(
        &self,
        spec: &Value,
        cancel: &CancellationToken,
    ) -> Result<bool, ServiceError> {
        // The engine lists the swarm's network `host` with another ID, and all overlay networks with their own.
        let mut overlays = self.networks(&[], cancel).await?;
        overlays.retain(|network| network.driver == "overlay");
        let is_overlay = |target: &Value| {
            overlays.iter().any(|network| *target == network.id.as_str() || *target == network.name)
        };
        let mut attachments = spec["TaskTemplate"]["Networks"].as_array().into_iter().flatten();
        Ok(attachments.all(|attachment| is_overlay(&attachment["Target"])))
    }

    /// Finds all networks in `names`, in this order.
    ///
    /// # Errors
    /// [`ServiceError::Unknown`], [`ServiceError::Ambiguous`], [`ServiceError::Engine`].
    pub async fn find_networks(
        &self,
        names: &[String],
        cancel: &CancellationToken,
    ) -> Result<Vec<Network>, ServiceError> {
        let all = self.networks(&[], cancel).await?;
        names.iter().map(|name| find(Kind::Network, &all, name).cloned()).collect()
    }

    /// Creates a network from its JSON ([`NewNetwork::to_json`]) and returns its ID.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn create_network(
        &self,
        new: &Value,
        cancel: &CancellationToken,
    ) -> Result<Id, ServiceError> {
        let action = "create the network";
        Ok(self.post_new("/networks/create", new, action, "Id", cancel).await?.0)
    }

    /// The complete JSON of a network. With `verbose`, it contains the attached tasks of all nodes.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn inspect_network(
        &self,
        id: &Id,
        verbose: bool,
        cancel: &CancellationToken,
    ) -> Result<Value, ServiceError> {
        let query: &[_] = if verbose { &[("verbose", "true")] } else { &[] };
        let found = self.engine.get_json(&format!("/networks/{id}"), query, cancel).await;
        found.map_err(ServiceError::of("read the network"))
    }

    /// Removes an unused network.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn remove_network(
        &self,
        id: &Id,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let removed = self.engine.delete(&format!("/networks/{id}"), &[], cancel).await;
        removed.map_err(ServiceError::of("remove the network"))
    }

    /// Connects a container of this engine, given by name or ID, to a network.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn connect(
        &self,
        network: &Id,
        container: &str,
        attachment: &Attachment,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let mut body = json!({
            "Container": container,
            "EndpointConfig": {
                "IPAMConfig": {
                    "IPv4Address": attachment.ipv4.map(|address| address.to_string()),
                    "IPv6Address": attachment.ipv6.map(|address| address.to_string()),
                    "LinkLocalIPs": attachment.link_local,
                },
                "Links": attachment.links,
                "Aliases": attachment.aliases,
                "DriverOpts": to_map(&attachment.driver_options),
            },
        });
        if let Some(priority) = attachment.gateway_priority {
            body["EndpointConfig"]["GwPriority"] = priority.into();
        }
        let path = format!("/networks/{network}/connect");
        let connected = self.engine.post_json(&path, &[], &body, cancel).await;
        connected.map(drop).map_err(ServiceError::of("connect the container"))
    }

    /// Disconnects a container of this engine from a network. `force` also disconnects one that no
    /// longer exists.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn disconnect(
        &self,
        network: &Id,
        container: &str,
        force: bool,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let body = json!({ "Container": container, "Force": force });
        let path = format!("/networks/{network}/disconnect");
        let disconnected = self.engine.post_json(&path, &[], &body, cancel).await;
        disconnected.map(drop).map_err(ServiceError::of("disconnect the container"))
    }

    /// Removes unused networks that match `filters` (the API's: `label`, `label!`, `until`), and
    /// returns their names.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn prune_networks(
        &self,
        filters: &[(&str, &str)],
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ServiceError> {
        let filters = filters_json(filters);
        let query = [("filters", filters.as_str())];
        let report = self.engine.post_json("/networks/prune", &query, &(), cancel).await;
        let report = report.map_err(ServiceError::of("prune the networks"))?;
        let names = report["NetworksDeleted"].as_array().into_iter().flatten();
        Ok(names.filter_map(|name| name.as_str().map(str::to_owned)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(subnets: &[&str], ranges: &[&str], gateways: &[&str]) -> Result<String, String> {
        let network = NewNetwork {
            name: "web".into(),
            driver: "overlay".into(),
            subnets: subnets.iter().map(|text| text.parse().unwrap()).collect(),
            ranges: ranges.iter().map(|text| text.parse().unwrap()).collect(),
            gateways: gateways.iter().map(|text| text.parse().unwrap()).collect(),
            ..NewNetwork::default()
        };
        let json = network.to_json().map_err(|error| error.to_string())?;
        Ok(json["IPAM"]["Config"].to_string())
    }

    #[test]
    fn gateways_and_ranges_go_to_their_subnets() {
        let two = ["10.1.0.0/24", "10.2.0.0/24"];
        assert_eq!(
            network(&two, &["10.2.0.128/25"], &["10.2.0.1", "10.1.0.1"]).unwrap(),
            r#"[{"Subnet":"10.1.0.0/24","Gateway":"10.1.0.1"},{"Subnet":"10.2.0.0/24","IPRange":"10.2.0.128/25","Gateway":"10.2.0.1"}]"#
        );
        assert_eq!(network(&[], &[], &[]).unwrap(), "[]");
    }

    #[test]
    fn a_network_may_be_a_configuration_and_take_one() {
        let pair = |text: &str| KeyValue::from(text);
        let network = NewNetwork {
            subnets: vec!["10.1.0.0/24".parse().unwrap()],
            reserved: vec![pair("router=10.1.0.5"), pair("printer=10.1.0.6")],
            ipam_driver: "default".into(),
            ipam_options: vec![pair("a=b")],
            config_only: true,
            config_from: Some("plan".into()),
            ..NewNetwork::default()
        };
        let json = network.to_json().unwrap();
        assert_eq!(
            json["IPAM"].to_string(),
            r#"{"Driver":"default","Options":{"a":"b"},"Config":[{"Subnet":"10.1.0.0/24","AuxiliaryAddresses":{"router":"10.1.0.5","printer":"10.1.0.6"}}]}"#
        );
        assert_eq!(
            (&json["ConfigOnly"], &json["ConfigFrom"]),
            (&json!(true), &json!({"Network": "plan"}))
        );
        let outside = NewNetwork { reserved: vec![pair("a=10.2.0.1")], ..network };
        let error = outside.to_json().unwrap_err().to_string();
        assert!(error.starts_with("no matching subnet for aux-address 10.2.0.1"), "{error}");
    }

    #[test]
    fn what_does_not_fit_is_named() {
        let errors = [
            network(&["10.1.0.0/24"], &[], &["10.2.0.1"]),
            network(&[], &["10.2.0.0/25"], &[]),
            network(&["10.1.0.0/16", "10.1.2.0/24"], &[], &[]),
            network(&["10.1.0.0/16"], &[], &["10.1.0.1", "10.1.0.2"]),
        ];
        insta::assert_snapshot!(errors.map(Result::unwrap_err).join("\n"), @r"
        no matching subnet for gateway 10.2.0.1: add one that contains it with --subnet
        no matching subnet for range 10.2.0.0/25: add one that contains it with --subnet
        the subnets 10.1.0.0/16 and 10.1.2.0/24 overlap
        the subnet 10.1.0.0/16 cannot have more than one gateway
        ");
    }
}
