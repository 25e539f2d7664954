//! Addresses of clusters and their machines.
//!
//! Each cluster has its own network, by default a `/24`. The address of a machine is the network's
//! address plus 100 plus its index: the first machine of the first cluster is 192.168.99.100, as in
//! docker-machine. Overlay networks use 10.0.0.0/8 (swarm mode's default address pool), so no
//! cluster can be there.

mod overlay;

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

pub use self::overlay::{overlay_pools, overlay_pools_beside};
pub use crate::unusable::{Taken, Unusable};
use crate::{MachineError, unusable::OVERLAY_POOL};

/// Maximum number of machines in a cluster: they use the addresses `.100` to `.199`.
pub const MAX_MACHINES: usize = 100;

/// Offset of the first machine in a network.
const FIRST_HOST: u32 = 100;

/// Returns the address of the machine at `place` (from 0) in a network, or `None` from
/// [`MAX_MACHINES`] on.
pub fn machine_address(subnet: Ipv4Net, place: usize) -> Option<Ipv4Addr> {
    (place < MAX_MACHINES).then(|| {
        let offset = FIRST_HOST + u32::try_from(place).unwrap_or(u32::MAX - FIRST_HOST);
        Ipv4Addr::from(u32::from(subnet.network()) + offset)
    })
}

/// Returns the host's address on a cluster's network.
pub(crate) fn gateway(subnet: Ipv4Net) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(subnet.network()) + 1)
}

/// Checks a requested network.
///
/// # Errors
/// [`MachineError::Subnet`]: not a `/16` to `/24`, a host address, not private, in the overlay
/// networks' pool, or overlapping a network in `taken`.
pub(crate) fn accept(wanted: Ipv4Net, taken: &[Taken]) -> Result<Ipv4Net, MachineError> {
    let reason = match taken.iter().find(|other| overlap(wanted, other.subnet)) {
        _ if !(16..=24).contains(&wanted.prefix_len()) => Unusable::Prefix,
        _ if wanted.addr() != wanted.network() => Unusable::Host { network: wanted.trunc() },
        _ if !wanted.network().is_private() => Unusable::NotPrivate,
        _ if overlap(wanted, OVERLAY_POOL) => Unusable::Overlay,
        Some(other) => Unusable::Overlaps(other.clone()),
        None => return Ok(wanted),
    };
    Err(MachineError::Subnet { subnet: wanted, reason })
}

/// Returns the network for a cluster: the `wanted` one, or the first free one.
///
/// # Errors
/// As [`accept`], or [`MachineError::NoFreeSubnet`].
pub(crate) fn choose(wanted: Option<Ipv4Net>, taken: &[Taken]) -> Result<Ipv4Net, MachineError> {
    wanted.map_or_else(|| choose_among(taken, |_| true), |net| accept(net, taken))
}

/// Returns the first free network among the `allowed` ones: from 192.168.99.0/24 upwards, then
/// downwards.
pub(crate) fn choose_among(
    taken: &[Taken],
    allowed: impl Fn(Ipv4Net) -> bool,
) -> Result<Ipv4Net, MachineError> {
    (99..=254)
        .chain((1..99).rev())
        .map(|third| Ipv4Net::new_assert(Ipv4Addr::new(192, 168, third, 0), 24))
        .find(|candidate| allowed(*candidate) && accept(*candidate, taken).is_ok())
        .ok_or(MachineError::NoFreeSubnet)
}

fn overlap(a: Ipv4Net, b: Ipv4Net) -> bool {
    a.contains(&b.network()) || b.contains(&a.network())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn routes() -> [Taken; 1] {
        [Taken { subnet: net("192.168.99.0/24"), by: "the host's route through eth0".into() }]
    }

    fn net(text: &str) -> Ipv4Net {
        text.parse().unwrap()
    }

    fn refusal(text: &str) -> String {
        accept(net(text), &routes()).unwrap_err().to_string()
    }

    #[test]
    fn a_taken_network_is_passed_over() {
        assert_eq!(choose(None, &[]).unwrap(), net("192.168.99.0/24"));
        assert_eq!(choose(None, &routes()).unwrap(), net("192.168.100.0/24"));
    }

    #[test]
    fn all_networks_taken_is_an_error() {
        let taken = [Taken { subnet: net("192.168.0.0/16"), by: "the VPN".into() }];
        assert!(matches!(choose(None, &taken), Err(MachineError::NoFreeSubnet)));
    }

    #[test]
    fn each_bad_subnet_gets_an_answer_of_its_own() {
        assert!(refusal("192.168.99.0/24").contains("the host's route through eth0"));
        assert!(refusal("172.16.0.0/12").contains("use a /16 to /24"));
        assert!(refusal("192.168.5.0/25").contains("use a /16 to /24"));
        assert!(refusal("192.168.5.7/24").contains("use 192.168.5.0/24"));
        assert!(refusal("8.8.8.0/24").contains("not a private network"));
        assert!(refusal("10.1.0.0/16").contains("overlay networks"));
    }

    #[test]
    fn addresses_are_where_docker_machine_had_them() {
        let subnet = net("192.168.99.0/24");
        assert_eq!(machine_address(subnet, 0), Some("192.168.99.100".parse().unwrap()));
        assert_eq!(machine_address(subnet, 99), Some("192.168.99.199".parse().unwrap()));
        assert_eq!(machine_address(subnet, 100), None);
        assert_eq!(gateway(subnet), Ipv4Addr::new(192, 168, 99, 1));
    }

    proptest! {
        #[test]
        fn what_is_chosen_is_accepted_and_overlaps_nothing(thirds in prop::collection::vec(0u8..=255, 0..40)) {
            let taken: Vec<_> = thirds
                .iter()
                .map(|third| Taken { subnet: net(&format!("192.168.{third}.0/24")), by: "x".into() })
                .collect();
            let chosen = choose(None, &taken).unwrap();
            prop_assert!(taken.iter().all(|other| !overlap(chosen, other.subnet)));
        }
    }
}
