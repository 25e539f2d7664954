//! The clients whose `X-Forwarded-*` headers the proxy passes on.

use ipnet::IpNet;
use serde_json::Value;
use skep_access::ClusterError;
use tokio_util::sync::CancellationToken;

use super::caddy::Caddy;

impl Caddy {
    /// Returns `networks` without the bridge of the proxy's node. The engine relays all IPv6 clients from an address of
    /// that bridge, so trusting it would let any of them choose its address.
    pub(super) async fn exclude_bridge(
        &self,
        networks: &[IpNet],
        cancel: &CancellationToken,
    ) -> Result<Vec<IpNet>, ClusterError> {
        let mut networks = networks.to_vec();
        if networks.is_empty() {
            return Ok(networks);
        }
        let engine = &self.container.node.engine;
        let bridge: Value = engine.get_json("/networks/docker_gwbridge", &[], cancel).await?;
        let pools = bridge["IPAM"]["Config"].as_array().into_iter().flatten();
        for subnet in pools.filter_map(|pool| pool["Subnet"].as_str()?.parse().ok()) {
            networks = networks.into_iter().flat_map(|network| subtract(network, subnet)).collect();
        }
        Ok(networks)
    }
}

fn subtract(network: IpNet, excluded: IpNet) -> Vec<IpNet> {
    if excluded.contains(&network) {
        return Vec::new();
    }
    match network.subnets(network.prefix_len() + 1) {
        Ok(halves) if network.contains(&excluded) => {
            halves.flat_map(|half| subtract(half, excluded)).collect()
        }
        _ => vec![network],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_bridge_is_left_out() {
        for (network, expected) in [
            ("172.16.0.0/12", "[172.16.0.0/15, 172.19.0.0/16, 172.20.0.0/14, 172.24.0.0/13]"),
            ("172.18.0.1/32", "[]"),
            ("192.0.2.1/32", "[192.0.2.1/32]"),
            ("::/0", "[::/0]"),
        ] {
            let left = subtract(network.parse().unwrap(), "172.18.0.0/16".parse().unwrap());
            assert_eq!(format!("{left:?}"), expected);
        }
    }
}
