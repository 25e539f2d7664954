//! The destination of each host name and path.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde_json::Value;
use sha2::{Digest as _, Sha256};
use skep_service::routes::Route;

use crate::digests::short_digest;

/// A host name with a path prefix. It is displayed as a URL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Address {
    pub(super) host: String,
    /// It is in lower case, because Caddy ignores the case of paths, and empty for all paths.
    pub(super) path: String,
}

impl Address {
    pub(super) fn new(host: &str, path: &str) -> Self {
        Self { host: host.into(), path: path.to_ascii_lowercase() }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "https://{}{}", self.host, self.path)
    }
}

/// The services and ports of an address. It has several while a deployment changes them.
pub(super) type Upstreams = BTreeSet<(String, u16)>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RouteTable {
    pub(super) upstreams: BTreeMap<Address, Upstreams>,
    /// The target of each name that redirects.
    pub(super) redirects: BTreeMap<String, String>,
    /// The digest of the rules of each address that has some.
    pub(super) rules: BTreeMap<Address, String>,
    /// Whether connections are reused, for each address whose route chooses that.
    pub(super) reuse: BTreeMap<Address, bool>,
}

/// Caddy's routes for the text of rules, by its digest.
pub(super) type Translations = BTreeMap<String, Value>;

/// Returns the digest of a route's rules, if it has any.
pub(super) fn digest_rules(route: &Route) -> Option<String> {
    (!route.rules.is_empty()).then(|| short_digest(Sha256::digest(&route.rules)))
}

impl RouteTable {
    /// Adds routes. If two of them have one address, the rules of the later one count, unless it has none.
    pub(super) fn add(&mut self, routes: &[Route]) {
        for route in routes {
            for host in &route.hosts {
                let address = Address::new(host, &route.path);
                self.rules.extend(digest_rules(route).map(|digest| (address.clone(), digest)));
                self.reuse.extend(route.reuses_connections.map(|reuses| (address.clone(), reuses)));
                self.upstreams
                    .entry(address)
                    .or_default()
                    .insert((route.service.clone(), route.port));
            }
            self.redirects
                .extend(route.redirects.iter().map(|name| (name.clone(), route.hosts[0].clone())));
        }
        self.drop_served_redirects();
    }

    /// Adds the upstreams of `old` that `is_needed` selects by their service. They keep their rules.
    pub(super) fn keep_upstreams(&mut self, old: &Self, is_needed: impl Fn(&str) -> bool) {
        for (address, upstreams) in &old.upstreams {
            for upstream in upstreams.iter().filter(|(service, _)| is_needed(service)) {
                let is_added =
                    self.upstreams.entry(address.clone()).or_default().insert(upstream.clone());
                if is_added && let Some(digest) = old.rules.get(address) {
                    self.rules.entry(address.clone()).or_insert_with(|| digest.clone());
                }
            }
        }
        self.drop_served_redirects();
    }

    fn drop_served_redirects(&mut self) {
        // While a deployment reverses a redirect, the two names must not redirect to each other.
        self.redirects.retain(|name, _| self.upstreams.keys().all(|address| address.host != *name));
    }

    /// Returns whether requests for one of a route's host names go to its service.
    pub(super) fn serves(&self, route: &Route, host: &str) -> bool {
        let upstreams = self.upstreams.get(&Address::new(host, &route.path));
        upstreams.is_some_and(|all| all.contains(&(route.service.clone(), route.port)))
    }

    /// Returns the names that need a certificate.
    pub(super) fn list_names(&self) -> BTreeSet<String> {
        self.upstreams
            .keys()
            .map(|address| &address.host)
            .chain(self.redirects.keys())
            .cloned()
            .collect()
    }

    /// Returns the lines of a plan that leads from `old` to this table.
    pub(super) fn list_changes(&self, old: &Self) -> Vec<String> {
        let options = self.upstreams.keys().flat_map(|one| self.list_option_changes(old, one));
        let options = Vec::from_iter(options);
        let old = old.describe();
        let new = self.describe();
        let changed = new.iter().filter(|(address, line)| old.get(address) != Some(line));
        let dropped = old.keys().filter(|address| !new.contains_key(address));
        let dropped = dropped.map(|address| match address.path.is_empty() {
            true => format!("stop serving {address}"),
            false => format!("remove the route of {address}"),
        });
        changed.map(|(_, line)| line.clone()).chain(options).chain(dropped).collect()
    }

    fn list_option_changes(&self, old: &Self, address: &Address) -> Vec<String> {
        let rules = match (old.rules.get(address), self.rules.get(address)) {
            (None, Some(_)) => Some("add rules to"),
            (Some(_), None) => Some("remove the rules of"),
            (before, after) => (before != after).then_some("change the rules of"),
        };
        let reuse = match self.reuse.get(address) {
            after if after == old.reuse.get(address) => None,
            Some(true) => Some("reuse connections for"),
            Some(false) => Some("open a connection for each request to"),
            None => Some("return to the default connections for"),
        };
        rules.into_iter().chain(reuse).map(|change| format!("{change} {address}")).collect()
    }

    fn describe(&self) -> BTreeMap<Address, String> {
        let routed = self.upstreams.iter().map(|(address, upstreams)| {
            let services =
                Vec::from_iter(upstreams.iter().map(|(service, port)| format!("{service}:{port}")));
            (address.clone(), format!("route {address} to {}", services.join(", ")))
        });
        let redirected = self.redirects.iter().map(|(name, target)| {
            (Address::new(name, ""), format!("redirect https://{name} to https://{target}"))
        });
        routed.chain(redirected).collect()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the route for `SERVICE HOST [PATH [REDIRECTS]]`.
    pub(in crate::proxy) fn create_route(text: &str) -> Route {
        let words = Vec::from_iter(text.split(' '));
        let labels = json!({
            "skep.https.hosts": words[1],
            "skep.https.port": "80",
            "skep.https.path": words.get(2),
            "skep.https.redirect-from": words.get(3),
        });
        Route::of_spec(&json!({"Name": words[0], "Labels": labels})).unwrap()
    }

    pub(in crate::proxy) fn create_table(routes: &[&str]) -> RouteTable {
        let mut table = RouteTable::default();
        table.add(&Vec::from_iter(routes.iter().copied().map(create_route)));
        table
    }

    #[test]
    fn a_redirect_that_is_being_reversed_does_not_loop() {
        assert!(create_table(&["web a / www.a", "web www.a / a"]).redirects.is_empty());
    }

    #[test]
    fn an_address_keeps_its_rules_while_the_service_with_them_gets_requests() {
        let mut ruled = create_route("web a");
        ruled.rules = "abort".into();
        let mut old = RouteTable::default();
        old.add(&[ruled]);
        for (route, changes) in [
            ("web a", "remove the rules of https://a"),
            ("new a", "route https://a to new:80, web:80"),
        ] {
            let mut table = create_table(&[route]);
            table.keep_upstreams(&old, |_| true);
            assert_eq!(table.list_changes(&old), [changes]);
        }
    }

    #[test]
    fn a_plan_names_each_changed_address_once() {
        let old = create_table(&["web a,www.a / b", "api a /v1"]);
        let expected = [
            "route https://a/v2 to api:80",
            "redirect https://www.a to https://a",
            "remove the route of https://a/v1",
            "stop serving https://b",
        ];
        assert_eq!(create_table(&["web a / www.a", "api a /v2"]).list_changes(&old), expected);
    }
}
