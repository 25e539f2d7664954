//! Options and results of initializing and joining a swarm.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use ipnet::Ipv4Net;
use secrecy::SecretString;
use skep_api::Availability;
use skep_context::scaled;
use skep_model::Role;

use crate::{address::NodeAddress, node::NodeId, spec::SwarmUpdate};

/// The managers' port: swarmkit's default, which firewalls must permit.
pub const MANAGER_PORT: u16 = 2377;

/// Default of [`JoinOptions::deadline`]. An engine whose manager does not respond reports that
/// after 20 s and keeps trying.
pub(crate) const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// A node's addresses.
#[derive(Debug, Clone)]
pub struct Addresses {
    /// The advertised address for other nodes.
    pub advertise: NodeAddress,
    /// The address for overlay traffic.
    pub data_path: NodeAddress,
    /// `0.0.0.0:2377` unless set.
    pub listen: NodeAddress,
}

impl Addresses {
    /// Writes the given addresses. By default, overlay traffic uses the advertised address.
    #[must_use]
    pub fn with(
        self,
        advertise: Option<&NodeAddress>,
        data_path: Option<&NodeAddress>,
        listen: Option<&NodeAddress>,
    ) -> Self {
        let path = data_path.cloned().or(advertise.map(NodeAddress::without_port));
        Self {
            advertise: advertise.cloned().unwrap_or(self.advertise),
            data_path: path.unwrap_or(self.data_path),
            listen: listen.cloned().unwrap_or(self.listen),
        }
    }
}

impl From<IpAddr> for Addresses {
    fn from(address: IpAddr) -> Self {
        let anywhere = Ipv4Addr::UNSPECIFIED.to_string();
        let listen = NodeAddress::new(anywhere, Some(MANAGER_PORT));
        Self { advertise: address.into(), data_path: address.into(), listen }
    }
}

/// Options for initializing a swarm.
#[derive(Debug, Clone)]
pub struct InitOptions {
    pub addresses: Addresses,
    /// Availability of the first manager for tasks.
    pub availability: Availability,
    /// Address pools for overlay networks; by default the engine's 10.0.0.0/8.
    pub pools: Vec<Ipv4Net>,
    /// Prefix length of a network's subnet; by default the engine's 24.
    pub subnet_size: Option<u8>,
    /// UDP port for overlay traffic; by default the engine's 4789.
    pub data_path_port: Option<u16>,
    pub settings: SwarmUpdate,
    /// Makes this manager the only one of its swarm, and keeps the swarm's state. Only for lost
    /// managers: if the others return, there are two swarms.
    pub force_new_cluster: bool,
}

impl InitOptions {
    /// Creates options with `address` for all traffic to the first manager.
    pub fn new(address: IpAddr) -> Self {
        Self {
            addresses: address.into(),
            availability: Availability::Active,
            pools: Vec::new(),
            subnet_size: None,
            data_path_port: None,
            settings: SwarmUpdate::default(),
            force_new_cluster: false,
        }
    }
}

/// Options for joining a swarm. The token determines the role.
#[derive(Debug, Clone)]
pub struct JoinOptions {
    /// Addresses of managers, tried in this order. An unreachable address takes 10 to 20 s.
    pub remotes: Vec<SocketAddr>,
    pub token: SecretString,
    pub addresses: Addresses,
    /// The node's availability for tasks.
    pub availability: Availability,
    /// The swarm's nodes as listed by a manager, if known. They distinguish members from nodes of
    /// another swarm. Without them, the addresses of the node's managers are compared, which fails
    /// for a new swarm at the same addresses.
    pub members: Option<Vec<NodeId>>,
    /// Whether to discard the remains of an interrupted join in an engine that reports an error.
    /// Only true for a node that is known to be outside any swarm: a member that cannot start looks
    /// the same. A join that keeps trying without an identity is always discarded.
    pub discard_leftover: bool,
    pub deadline: Duration,
}

impl JoinOptions {
    /// Creates options for joining through the manager at `remote`, with the node's advertised
    /// `address`.
    pub fn new(remote: SocketAddr, token: SecretString, address: IpAddr) -> Self {
        Self {
            remotes: vec![remote],
            token,
            addresses: address.into(),
            availability: Availability::Active,
            members: None,
            discard_leftover: false,
            deadline: scaled(JOIN_TIMEOUT),
        }
    }
}

/// A node after a join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joined {
    pub node: NodeId,
    /// Whether it already was in the swarm, so that nothing was changed.
    pub already: bool,
}

/// The join tokens.
#[derive(Debug, Clone)]
pub struct Tokens {
    pub manager: SecretString,
    pub worker: SecretString,
}

impl Tokens {
    /// The token of a role.
    pub fn of(&self, role: Role) -> &SecretString {
        match role {
            Role::Manager => &self.manager,
            Role::Worker => &self.worker,
        }
    }
}
