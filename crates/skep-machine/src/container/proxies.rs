//! The user's proxies, as variables of a machine.

use std::{collections::BTreeMap, net::IpAddr};

use ipnet::Ipv4Net;
use skep_model::Check;

const PROXIES: [&str; 2] = ["HTTP_PROXY", "HTTPS_PROXY"];

/// Returns `NAME=VALUE` for the proxies that a machine can reach. Traffic within `subnet` bypasses them: the swarm's own
/// connections follow these variables, too.
pub(super) fn list_variables(
    given: &BTreeMap<String, String>,
    subnet: Option<Ipv4Net>,
) -> Vec<String> {
    let usable = |name| Some((name, given.get(name).filter(|url| !is_loopback(url))?));
    let mut variables: Vec<_> =
        PROXIES.into_iter().filter_map(usable).map(|(name, url)| format!("{name}={url}")).collect();
    if !variables.is_empty() {
        let own = ["localhost".to_owned(), "127.0.0.0/8".to_owned()].into_iter();
        let direct =
            own.chain(subnet.map(|net| net.to_string())).chain(given.get("NO_PROXY").cloned());
        variables.push(format!("NO_PROXY={}", direct.collect::<Vec<_>>().join(",")));
    }
    variables
}

/// Returns what new machines do with the proxies, without their URLs, which may contain passwords.
pub(super) fn check_proxies(given: &BTreeMap<String, String>) -> Option<Check> {
    let (loopback, used): (Vec<_>, Vec<_>) = PROXIES
        .into_iter()
        .filter(|name| given.contains_key(*name))
        .partition(|name| is_loopback(&given[*name]));
    if !loopback.is_empty() {
        let found =
            format!("machines cannot reach the loopback address in {}", loopback.join(" and "));
        return Some(Check::warn("proxy", found, "name the proxy by another address of this host"));
    }
    (!used.is_empty())
        .then(|| Check::pass("proxy", format!("new machines use {}", used.join(" and "))))
}

fn is_loopback(url: &str) -> bool {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.rsplit('@').next().unwrap_or(rest);
    let host = match authority.strip_prefix('[') {
        Some(bracketed) => bracketed.split(']').next(),
        None => authority.split([':', '/']).next(),
    };
    host.is_some_and(|host| {
        host.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machines_get_the_proxies_that_they_can_reach() {
        let given = |url: &str| {
            BTreeMap::from([
                ("HTTPS_PROXY".into(), url.to_owned()),
                ("NO_PROXY".into(), ".corp".into()),
            ])
        };
        let variables = list_variables(&given("http://a:secret@p:1"), "10.1.0.0/24".parse().ok());
        let direct = "NO_PROXY=localhost,127.0.0.0/8,10.1.0.0/24,.corp";
        assert_eq!(variables, ["HTTPS_PROXY=http://a:secret@p:1", direct]);
        let check = check_proxies(&given("http://a:secret@p:1")).unwrap();
        assert_eq!(check.found, "new machines use HTTPS_PROXY");
        for url in ["http://a:b@127.0.0.1:1", "LocalHost:3128", "http://[::1]:1/"] {
            assert_eq!(list_variables(&given(url), None), [""; 0], "{url}");
            assert!(check_proxies(&given(url)).unwrap().found.contains("loopback"), "{url}");
        }
    }
}
