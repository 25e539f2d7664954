//! Address pools of a swarm's overlay networks. They must not overlap networks that this host
//! reaches, because tasks with published ports could not connect to those.

use std::{net::Ipv4Addr, path::Path};

use ipnet::Ipv4Net;
use skep_model::Check;

use super::{Taken, overlap};
use crate::{host::HostRoot, unusable::OVERLAY_POOL};

/// Used if the default pool has no free part. Engines assign the networks below it to their bridges first.
const OTHER_POOL: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(172, 28, 0, 0), 14);

/// Prefix of the smallest pool: 256 networks.
const SMALLEST: u8 = 16;

/// Returns the address pools for a new swarm: those in `asked`, or a free one if the default pool
/// overlaps a route of the host with the root directory `root`. An empty list stands for the
/// engine's default. The check reports an overlap.
pub fn overlay_pools(root: &Path, asked: &[Ipv4Net]) -> (Vec<Ipv4Net>, Option<Check>) {
    overlay_pools_beside(root, asked, Vec::new())
}

/// As [`overlay_pools`], and also avoids the `routes` of other hosts.
#[doc(hidden)]
pub fn overlay_pools_beside(
    root: &Path,
    asked: &[Ipv4Net],
    mut routes: Vec<Taken>,
) -> (Vec<Ipv4Net>, Option<Check>) {
    routes.extend(HostRoot::new(root).routes());
    choose_pools(asked, &routes)
}

fn choose_pools(asked: &[Ipv4Net], routes: &[Taken]) -> (Vec<Ipv4Net>, Option<Check>) {
    const WHAT: &str = "address pool";
    let taken = |pool: &Ipv4Net| routes.iter().find(|route| overlap(*pool, route.subnet));
    let found = |pool: &Ipv4Net, by: &Taken| format!("{pool} overlaps {}, {}", by.subnet, by.by);
    let usual = [OVERLAY_POOL];
    let pools = if asked.is_empty() { &usual } else { asked };
    let Some((pool, by)) = pools.iter().find_map(|pool| Some((pool, taken(pool)?))) else {
        return (asked.to_vec(), None);
    };
    let parts = |all: Ipv4Net| {
        (all.prefix_len()..=SMALLEST).filter_map(move |prefix| all.subnets(prefix).ok()).flatten()
    };
    let mut free = parts(OVERLAY_POOL).chain(parts(OTHER_POOL));
    let free = free.find(|part| taken(part).is_none());
    let check = match (asked.is_empty(), free) {
        (true, Some(free)) => Check::pass(WHAT, format!("{free}, since {}", found(pool, by))),
        (true, None) => Check::warn(WHAT, found(pool, by), "name a free one as `address-pool`"),
        (false, Some(free)) => {
            Check::fail(WHAT, found(pool, by), format!("`address-pool = [\"{free}\"]` is free"))
        }
        (false, None) => Check::fail(WHAT, found(pool, by), "choose another one"),
    };
    let chosen = if asked.is_empty() { free.into_iter().collect() } else { asked.to_vec() };
    (chosen, Some(check))
}

#[cfg(test)]
mod tests {
    use skep_model::Verdict;

    use super::*;

    fn said(asked: &[&str], routes: &[&str]) -> (Vec<String>, Option<(Verdict, String)>) {
        let net = |text: &&str| text.parse::<Ipv4Net>().unwrap();
        let asked: Vec<_> = asked.iter().map(net).collect();
        let by = "the host's route through vpn0";
        let routes: Vec<_> =
            routes.iter().map(|text| Taken { subnet: net(text), by: by.into() }).collect();
        let (pools, check) = choose_pools(&asked, &routes);
        let check = check.map(|check| {
            let fix = check.fix.words().unwrap_or_default().to_owned();
            (check.verdict, format!("{} | {fix}", check.found))
        });
        (pools.iter().map(ToString::to_string).collect(), check)
    }

    #[test]
    fn no_overlay_network_covers_one_that_the_host_reaches() {
        assert_eq!(said(&[], &["192.168.1.0/24"]), (vec![], None));
        let (pools, check) = said(&[], &["10.0.0.0/24", "172.17.0.0/16"]);
        assert_eq!(pools, ["10.128.0.0/9"]);
        let (verdict, text) = check.unwrap();
        assert_eq!(verdict, Verdict::Pass);
        assert!(text.contains("10.0.0.0/24, the host's route through vpn0"), "{text}");
        assert_eq!(said(&[], &["10.0.0.0/24", "10.200.0.0/16"]).0, ["10.64.0.0/10"]);
        assert_eq!(said(&[], &["10.0.0.0/8"]).0, ["172.28.0.0/14"]);
        let (pools, check) = said(&[], &["10.0.0.0/8", "172.16.0.0/12"]);
        assert_eq!((pools.len(), check.unwrap().0), (0, Verdict::Warn));
    }

    #[test]
    fn a_pool_that_was_asked_for_is_taken_or_refused() {
        let asked = ["10.1.0.0/16"];
        assert_eq!(said(&asked, &["10.0.0.0/24"]), (vec!["10.1.0.0/16".into()], None));
        let (pools, check) = said(&asked, &["10.1.2.0/24"]);
        assert_eq!(pools, asked);
        let (verdict, text) = check.unwrap();
        assert_eq!(verdict, Verdict::Fail);
        assert!(text.ends_with("| `address-pool = [\"10.128.0.0/9\"]` is free"), "{text}");
    }
}
