//! Resolves a host's name, and finds the user's private key.

use std::{
    io,
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    time::Duration,
};

/// Timeout for resolving a host name.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The default names of private keys, in ssh's order.
const KEYS: [&str; 3] = ["id_ed25519", "id_ecdsa", "id_rsa"];

/// Why a host has no address.
#[derive(Debug, thiserror::Error)]
pub enum NoAddress {
    #[error("no response within {} s", RESOLVE_TIMEOUT.as_secs())]
    Silent,
    #[error(transparent)]
    Unresolved(io::Error),
    /// The host only has IPv6 addresses.
    #[error("it has no IPv4 address")]
    NotIpv4,
}

/// Resolves a host's IPv4 address, which the swarm's nodes use.
pub async fn resolve(host: &str) -> Result<Ipv4Addr, NoAddress> {
    if let Ok(address) = host.parse() {
        return Ok(address);
    }
    let found = tokio::time::timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host((host, 0))).await;
    let found = found.map_err(|_| NoAddress::Silent)?.map_err(NoAddress::Unresolved)?;
    let mut addresses = found.filter_map(|address| match address.ip() {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    });
    addresses.next().ok_or(NoAddress::NotIpv4)
}

/// The first existing private key in the user's `.ssh` directory.
pub fn own_key(directory: &Path) -> Option<PathBuf> {
    KEYS.map(|name| directory.join(name)).into_iter().find(|key| key.is_file())
}
