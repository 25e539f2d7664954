//! Host names under which the swarm's proxy serves services. They are labels of the services, so the swarm is the only
//! record of them.

mod entrances;
#[doc(hidden)]
pub mod rules;

use std::collections::BTreeSet;

use serde_json::Value;
use skep_node::judge::site::{
    self, HOSTS_LABEL, PATH_HOSTS_LABEL, PATH_LABEL, PORT_LABEL, REDIRECTS_LABEL, RULED_HOSTS_LABEL,
};

#[doc(hidden)]
pub use self::entrances::{Entrance, is_entrance, is_entrance_volume};
use crate::api::{Service, ServiceSpec};

/// The stack of the proxy.
pub const PROXY_STACK: &str = skep_node::PROXY_STACK;

/// The proxy, which publishes ports 80 and 443 on its node. Further entrances have a number: `skep-proxy_caddy-2`.
pub const PROXY_SERVICE: &str = skep_node::PROXY_SERVICE;

#[doc(hidden)]
pub const PROXY_PORTS: [u16; 2] = [80, 443];

/// The label with a route's rules, in the syntax of a Caddyfile.
pub const RULES_LABEL: &str = "skep.https.rules";

const REUSE_LABEL: &str = "skep.https.reuse-connections";

/// The path and query that health checks request.
#[doc(hidden)]
pub const HEALTH_PATH_LABEL: &str = site::HEALTH_PATH_LABEL;

/// The host names of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Route {
    pub service: String,
    /// At least one, each in lower-case ASCII.
    pub hosts: Vec<String>,
    /// The port on which its tasks speak HTTP.
    pub port: u16,
    /// The prefix of the paths that the service gets, such as `/api`, without a final slash. It is empty for all paths.
    pub path: String,
    /// The names that redirect to the first of `hosts`.
    pub redirects: Vec<String>,
    /// Caddyfile directives that run before a request is passed on. The text is empty for a route without rules.
    pub rules: String,
    /// Whether the proxy reuses its connections to the tasks. `None` leaves that to the proxy's settings.
    pub reuses_connections: Option<bool>,
}

impl Route {
    /// Returns the route of a service.
    pub fn of_service(service: &Service) -> Option<Self> {
        Self::of_version(&service.spec)
    }

    /// Returns the route in one version of a service.
    pub fn of_version(ServiceSpec { name, labels, .. }: &ServiceSpec) -> Option<Self> {
        Self::parse(name, |key| labels.get(key).map(String::as_str))
    }

    /// Returns the route in a `ServiceSpec`.
    pub fn of_spec(spec: &Value) -> Option<Self> {
        Self::parse(spec["Name"].as_str()?, |key| spec["Labels"][key].as_str())
    }

    /// Any client can set labels, so invalid ones count as none.
    fn parse<'l>(service: &str, label: impl Fn(&str) -> Option<&'l str>) -> Option<Self> {
        let parse_names = |names: &str| -> Option<Vec<_>> {
            names.split(',').map(|name| is_host_name(name).then(|| name.to_owned())).collect()
        };
        let hosts = [HOSTS_LABEL, PATH_HOSTS_LABEL, RULED_HOSTS_LABEL].into_iter().find_map(&label);
        Some(Self {
            service: service.into(),
            hosts: parse_names(hosts?)?,
            port: label(PORT_LABEL)?.parse().ok().filter(|port| *port != 0)?,
            path: parse_prefix(label(PATH_LABEL).unwrap_or("/"))?,
            redirects: label(REDIRECTS_LABEL).map_or(Some(Vec::new()), parse_names)?,
            rules: label(RULES_LABEL).unwrap_or_default().into(),
            reuses_connections: label(REUSE_LABEL).and_then(|text| text.parse().ok()),
        })
    }

    /// Sets the labels of a `ServiceSpec`. Each name is written once, so a name that is served does not redirect.
    pub fn write_to(&self, spec: &mut Value) {
        let mut seen = BTreeSet::new();
        let [hosts, redirects] = [&self.hosts, &self.redirects].map(|names| {
            Vec::from_iter(names.iter().map(String::as_str).filter(|name| seen.insert(*name)))
                .join(",")
        });
        let hosts_label = match (&*self.rules, &*self.path) {
            ("", "") => HOSTS_LABEL,
            ("", _) => PATH_HOSTS_LABEL,
            _ => RULED_HOSTS_LABEL,
        };
        let labels = [
            (hosts_label, hosts),
            (PORT_LABEL, self.port.to_string()),
            (PATH_LABEL, self.path.clone()),
            (REDIRECTS_LABEL, redirects),
            (RULES_LABEL, self.rules.clone()),
            (REUSE_LABEL, self.reuses_connections.map(|one| one.to_string()).unwrap_or_default()),
        ];
        if let Some(present) = spec["Labels"].as_object_mut() {
            let own = labels.iter().map(|(key, _)| *key);
            let own = Vec::from_iter(own.chain([HOSTS_LABEL, PATH_HOSTS_LABEL, RULED_HOSTS_LABEL]));
            present.retain(|key, _| !own.contains(&key.as_str()));
        }
        for (key, value) in labels.into_iter().filter(|(_, value)| !value.is_empty()) {
            spec["Labels"][key] = value.into();
        }
    }

    /// Returns the names that need a certificate: those that are served, and those that redirect.
    pub fn list_names(&self) -> impl Iterator<Item = &String> {
        self.hosts.iter().chain(&self.redirects)
    }

    /// Returns a host name under which both routes have the same path. The proxy ignores the case of paths.
    #[doc(hidden)]
    pub fn find_shared_host(&self, other: &Self) -> Option<&String> {
        let shared = self.hosts.iter().find(|host| other.hosts.contains(host));
        shared.filter(|_| self.path.eq_ignore_ascii_case(&other.path))
    }

    /// Replaces the last part of each name by `localhost`: `shop.example` becomes `shop.localhost`.
    #[must_use]
    pub fn to_local(mut self) -> Self {
        for host in self.hosts.iter_mut().chain(&mut self.redirects).filter(|host| !is_local(host))
        {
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

/// Returns a path prefix without its final slash. It has only characters that mean themselves in a URL and in the patterns
/// of the proxy.
pub(crate) fn parse_prefix(text: &str) -> Option<String> {
    let is_segment = |segment: &str| {
        !matches!(segment, "" | "." | "..")
            && segment.chars().all(|one| one.is_ascii_alphanumeric() || "-._~@".contains(one))
    };
    let prefix = text.strip_suffix('/').unwrap_or(text);
    (text.starts_with('/') && prefix.split('/').skip(1).all(is_segment)).then(|| prefix.to_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn create_spec(hosts: &str, path: &str, redirects: Option<&str>) -> Value {
        let labels = json!({HOSTS_LABEL: hosts, PORT_LABEL: "80", PATH_LABEL: path, REDIRECTS_LABEL: redirects});
        json!({"Name": "web", "Labels": labels})
    }

    #[test]
    fn a_local_name_does_not_redirect_to_itself() {
        for (names, local) in
            [("shop.com", &[][..]), ("shop.com,www.shop.com", &["www.shop.localhost"])]
        {
            let mut spec = create_spec("shop.example", "/", Some(names));
            Route::of_spec(&spec).unwrap().to_local().write_to(&mut spec);
            assert_eq!(Route::of_spec(&spec).unwrap().redirects, local);
        }
    }

    #[test]
    fn earlier_releases_see_only_routes_without_a_path() {
        let rewrite = |path| {
            let mut spec = create_spec("a", path, None);
            Route::of_spec(&spec).unwrap().write_to(&mut spec);
            spec["Labels"].take()
        };
        assert_eq!(rewrite("/"), json!({"skep.https.hosts": "a", "skep.https.port": "80"}));
        assert_eq!(
            rewrite("/api"),
            json!({"skep.https.path-hosts": "a", "skep.https.path": "/api", "skep.https.port": "80"})
        );
    }

    #[test]
    fn earlier_releases_serve_no_route_without_its_rules() {
        let mut spec = create_spec("a", "/", None);
        let plain = Route::of_spec(&spec).unwrap();
        let ruled = Route { rules: "abort".into(), ..plain.clone() };
        ruled.write_to(&mut spec);
        assert!(
            spec["Labels"][HOSTS_LABEL].is_null() && spec["Labels"][PATH_HOSTS_LABEL].is_null()
        );
        assert_eq!(Route::of_spec(&spec), Some(ruled));
        plain.write_to(&mut spec);
        assert_eq!(spec["Labels"], json!({"skep.https.hosts": "a", "skep.https.port": "80"}));
    }

    #[test]
    fn local_names_keep_all_but_their_last_part() {
        let mut spec = create_spec("shop.example,www.shop.com,shop,a.localhost", "/", None);
        Route::of_spec(&spec).unwrap().to_local().write_to(&mut spec);
        assert_eq!(
            Route::of_spec(&spec).unwrap().hosts,
            ["shop.localhost", "www.shop.localhost", "a.localhost"]
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn no_path_becomes_a_pattern_or_a_placeholder(path in r"(/[aB.]{0,2}){0,3}[/*?%{\[\\ é]?a?") {
            if let Some(route) = Route::of_spec(&create_spec("a", &path, None)) {
                let closed = format!("{}/", route.path);
                prop_assert!(closed.starts_with('/') && closed.chars().all(|one| "/aB.".contains(one)), "{closed}");
                prop_assert!(["//", "/./", "/../"].iter().all(|part| !closed.contains(part)), "{closed}");
            }
        }

        #[test]
        fn no_label_becomes_a_pattern_or_a_placeholder(hosts in "[a-b1.,*{} é-]{0,8}") {
            let routes = [create_spec(&hosts, "/", None), create_spec("a", "/", Some(&hosts))].map(|spec| Route::of_spec(&spec));
            for host in routes.iter().flatten().flat_map(Route::list_names) {
                prop_assert!(!host.is_empty() && host.chars().all(|one| "ab1.-".contains(one)), "{host}");
            }
        }
    }
}
