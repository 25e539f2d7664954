//! Host names under which the swarm's proxy serves services. They are labels of the services, so the swarm is the only
//! record of them.

use serde_json::Value;

use crate::api::{Service, ServiceSpec};

/// The stack of the proxy.
pub const PROXY_STACK: &str = "skep-proxy";

/// The proxy, which publishes ports 80 and 443 on its node.
pub const PROXY_SERVICE: &str = "skep-proxy_caddy";

/// Names in ASCII, separated by commas.
const HOSTS_LABEL: &str = "skep.https.hosts";

const PORT_LABEL: &str = "skep.https.port";

/// The host names of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Route {
    pub service: String,
    /// At least one, each in lower-case ASCII.
    pub hosts: Vec<String>,
    /// The port on which its tasks speak HTTP.
    pub port: u16,
}

impl Route {
    /// Returns the route of a service.
    pub fn of_service(service: &Service) -> Option<Self> {
        Self::of_version(&service.spec)
    }

    /// Returns the route in one version of a service.
    pub fn of_version(ServiceSpec { name, labels, .. }: &ServiceSpec) -> Option<Self> {
        Self::parse(name, labels.get(HOSTS_LABEL)?, labels.get(PORT_LABEL)?)
    }

    /// Returns the route in a `ServiceSpec`.
    pub fn of_spec(spec: &Value) -> Option<Self> {
        let label = |key| spec["Labels"][key].as_str();
        Self::parse(spec["Name"].as_str()?, label(HOSTS_LABEL)?, label(PORT_LABEL)?)
    }

    /// Any client can set labels, so invalid ones count as none.
    fn parse(service: &str, hosts: &str, port: &str) -> Option<Self> {
        let hosts = hosts.split(',').map(|host| is_host_name(host).then(|| host.to_owned()));
        let port = port.parse().ok().filter(|port| *port != 0)?;
        Some(Self { service: service.into(), hosts: hosts.collect::<Option<_>>()?, port })
    }

    /// Sets the labels of a `ServiceSpec`.
    pub fn write_to(&self, spec: &mut Value) {
        let mut hosts = self.hosts.clone();
        let mut seen = std::collections::BTreeSet::new();
        hosts.retain(|host| seen.insert(host.clone()));
        spec["Labels"][HOSTS_LABEL] = hosts.join(",").into();
        spec["Labels"][PORT_LABEL] = self.port.to_string().into();
    }

    /// Replaces the last part of each name by `localhost`: `shop.example` becomes `shop.localhost`.
    #[must_use]
    pub fn to_local(mut self) -> Self {
        for host in self.hosts.iter_mut().filter(|host| !is_local(host)) {
            *host =
                format!("{}.localhost", host.rsplit_once('.').map_or(&**host, |(start, _)| start));
        }
        self
    }
}

/// Returns whether every client resolves a name to its own host. Source: RFC 6761, 6.3.
pub fn is_local(host: &str) -> bool {
    host == "localhost" || host.ends_with(".localhost")
}

/// Returns whether a text is a host name in lower-case ASCII, and not an address. Source: RFC 1123, 2.1.
pub(crate) fn is_host_name(text: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        (1..=63).contains(&label.len())
            && label.bytes().all(is_allowed)
            && label.trim_matches('-') == label
    };
    let is_address =
        text.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    text.len() <= 253 && text.split('.').all(is_label) && !is_address
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn local_names_keep_all_but_their_last_part() {
        let route =
            Route::parse("web", "shop.example,www.shop.com,shop,a.localhost", "80").unwrap();
        let mut spec = json!({"Name": "web"});
        route.to_local().write_to(&mut spec);
        assert_eq!(
            Route::of_spec(&spec).unwrap().hosts,
            ["shop.localhost", "www.shop.localhost", "a.localhost"]
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn no_label_becomes_a_pattern_or_a_placeholder(hosts in "[a-b1.,*{} é-]{0,8}") {
            for host in Route::parse("web", &hosts, "80").into_iter().flat_map(|route| route.hosts) {
                prop_assert!(!host.is_empty() && host.chars().all(|one| "ab1.-".contains(one)), "{host}");
            }
        }
    }
}
