//! The clients whose `X-Forwarded-*` headers the proxy passes on.

use futures_util::future::try_join_all;
use ipnet::IpNet;
use serde_json::Value;
use skep_access::ClusterError;
use tokio_util::sync::CancellationToken;

use super::entrances::Entrances;

impl Entrances {
    /// Returns `networks` without the bridges of the entrances' nodes. The engine relays all IPv6 clients from an address of
    /// its bridge, so trusting that would let any of them choose its address.
    pub(super) async fn exclude_bridges(
        &self,
        networks: &[IpNet],
        cancel: &CancellationToken,
    ) -> Result<Vec<IpNet>, ClusterError> {
        let mut networks = networks.to_vec();
        if networks.is_empty() {
            return Ok(networks);
        }
        let engines = self.running.iter().map(|caddy| &caddy.container.node.engine);
        let each = engines.map(|engine| engine.get_json("/networks/docker_gwbridge", &[], cancel));
        let bridges: Vec<Value> = try_join_all(Vec::from_iter(each)).await?;
        let pools =
            bridges.iter().filter_map(|bridge| bridge["IPAM"]["Config"].as_array()).flatten();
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
