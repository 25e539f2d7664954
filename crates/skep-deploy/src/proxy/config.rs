//! Caddy's configuration. Source: <https://caddyserver.com/docs/json/>.

mod handlers;
mod logging;
mod port_80;

use ipnet::IpNet;
use secrecy::ExposeSecret as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use skep_service::{
    api::Service,
    routes::{Route, is_entrance},
};

use self::handlers::{parse_routes, to_check_server, to_redirect, to_routes};
pub(super) use self::{
    handlers::{CHECK_ADDRESS, KEEPS_STREAMS, UPSTREAM_HEADER, format_upstream},
    logging::LOG_DIRECTORY,
    port_80::{HEALTH_PATH, Role},
};
use super::{
    Proxy, REUSES_PORTS, VOLUME,
    table::{RouteTable, Translations},
};
use crate::digests::short_digest;

const ROUTES: &str = "/apps/http/servers/https/routes";

const HTTP_REDIRECT: &str = "/apps/http/servers/http/routes/0/handle/0/headers/Location/0";

const CA_FILES: &str = "/apps/tls/automation/policies/0/issuers/0/trusted_roots_pem_files";

const CERTIFICATES: &str = "/apps/tls/certificates/load_pem";

/// The `@id` of a server that opens a connection to a task for each request. Caddy keeps the key, and ignores its value.
const SINGLE_USE: &str = "skep-single-use-connections";

/// A whole configuration. It can have keys, so it is not `Debug`.
#[derive(Clone, PartialEq)]
pub(super) struct Config(Value);

/// Returns the path for the CA of an ACME server. It follows the content, so that another CA is another configuration.
pub(super) fn name_ca(pem: &str) -> String {
    format!("{VOLUME}/acme-ca-{}.pem", short_digest(Sha256::digest(pem)))
}

impl Config {
    /// Returns the settings of a file, without routes.
    pub(super) fn of_proxy(proxy: &Proxy) -> Self {
        let port =
            if proxy.https_port == 443 { String::new() } else { format!(":{}", proxy.https_port) };
        let location = format!("https://{{http.request.host}}{port}{{http.request.uri}}");
        let redirect = to_redirect(&location);
        let issuer = match &proxy.acme {
            None => json!({"module": "internal"}),
            Some(acme) => json!({
                "module": "acme",
                "ca": acme.server,
                "email": acme.email,
                "trusted_roots_pem_files": Vec::from_iter(acme.ca.as_deref().map(name_ca)),
            }),
        };
        let own = proxy.certificates.iter().map(
            |(certificate, key)| json!({"certificate": certificate, "key": key.expose_secret()}),
        );
        Self(json!({"apps": {
            "http": {"servers": {
                "http": {"listen": [":80"], "automatic_https": {"disable": true}, "routes": [{"handle": [redirect]}]},
                "https": {
                    "listen": [":443"],
                    "protocols": ["h1", "h2"],
                    "automatic_https": {"disable": true},
                    "tls_connection_policies": [{}],
                    "routes": [],
                },
            }},
            "pki": {"certificate_authorities": {"local": {"install_trust": false}}},
            "tls": {"automation": {"policies": [{"issuers": [issuer]}]}, "certificates": {"load_pem": Vec::from_iter(own)}},
        }}))
    }

    /// Returns the settings of a file, with those that the `running` proxy keeps for the routes of `others`. The `trusted`
    /// networks replace the file's, and `services` are those of the swarm.
    pub(super) fn plan_settings(
        proxy: &Proxy,
        trusted: &[IpNet],
        running: Option<&Self>,
        others: &[Route],
        services: &[Service],
    ) -> Self {
        Self::of_proxy(proxy)
            .with_single_use(services)
            .keeping_certificates(running, others)
            .trusting(trusted, proxy)
            .with_request_log(proxy.logs_requests != Some(false))
    }

    /// Returns `None` for a configuration that skep has not written.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let value: Value = serde_json::from_slice(bytes).ok()?;
        (value.pointer(ROUTES)?.is_array() && value.pointer("/apps/tls/certificates")?.is_object())
            .then_some(Self(value))
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        self.0.to_string().into_bytes()
    }

    /// Returns a digest that does not depend on the order of its keys.
    pub(super) fn digest(&self) -> String {
        let mut sorted = self.0.clone();
        sorted.sort_all_objects();
        short_digest(Sha256::digest(sorted.to_string()))
    }

    fn server(&mut self, name: &str) -> &mut Value {
        &mut self.0["apps"]["http"]["servers"][name]
    }

    /// Passes on the `X-Forwarded-*` headers of clients in these networks. The `proxy` decides whether they may also send the
    /// PROXY protocol.
    pub(super) fn trusting(mut self, networks: &[IpNet], proxy: &Proxy) -> Self {
        if networks.is_empty() {
            return self;
        }
        for name in ["http", "https"] {
            self.server(name)["trusted_proxies"] = json!({"source": "static", "ranges": networks});
        }
        if proxy.accepts_proxy_protocol {
            let wrapper = json!({"wrapper": "proxy_protocol", "allow": networks, "fallback_policy": "REJECT"});
            self.server("http")["listener_wrappers"] = json!([wrapper]);
            self.server("https")["listener_wrappers"] = json!([wrapper, {"wrapper": "tls"}]);
        }
        self
    }

    /// Stops the reuse of connections to tasks, unless an entrance among `services` would then run out of ports under load.
    fn with_single_use(mut self, services: &[Service]) -> Self {
        let (key, value) = REUSES_PORTS;
        let entrances = services.iter().filter(|one| is_entrance(&one.spec.name));
        let mut containers = entrances.map(|one| &one.spec.task_template.container_spec);
        if containers.all(|one| one.rest.get("Sysctls").is_some_and(|all| all[key] == value)) {
            self.server("https")["@id"] = SINGLE_USE.into();
        }
        self
    }

    fn reuses_connections(&self) -> bool {
        self.0["apps"]["http"]["servers"]["https"]["@id"] != SINGLE_USE
    }

    /// Replaces the routes, and has certificates ordered for the names that have none of the user's.
    pub(super) fn with_routes(mut self, table: &RouteTable, translations: &Translations) -> Self {
        // The redirect of plain HTTP has the port of a local cluster.
        let location = self.0.pointer(HTTP_REDIRECT).and_then(Value::as_str).unwrap_or_default();
        let mut routes = to_routes(table, translations, self.reuses_connections());
        routes.extend(table.redirects.iter().map(|(name, target)| {
            let redirect = to_redirect(&location.replace("{http.request.host}", target));
            json!({"match": [{"host": [name]}], "handle": [redirect]})
        }));
        routes.push(json!({"handle": [{"handler": "static_response", "status_code": 404}]}));
        self.server("https")["routes"] = routes.into();
        for name in ["http", "https"] {
            // A rule for `client_ip` must not believe what a client has written in front of a balancer's entry.
            let server = self.server(name);
            let is_strict = !table.rules.is_empty() && server.get("trusted_proxies").is_some();
            set_key(server, "trusted_proxies_strict", is_strict.then(|| 1.into()));
        }
        let ordered = Vec::from_iter(
            table.list_names().into_iter().filter(|host| self.find_own_certificate(host).is_none()),
        );
        self.0["apps"]["tls"]["certificates"]["automate"] = ordered.into();
        let role = self.read_role();
        self.with_check_server().with_role(&role)
    }

    /// Adds the server at [`CHECK_ADDRESS`].
    pub(super) fn with_check_server(mut self) -> Self {
        *self.server("check") = to_check_server();
        self
    }

    /// Adds the user's certificates that `running` has for the host names of `others`, unless it has its own for them.
    fn keeping_certificates(mut self, running: Option<&Self>, others: &[Route]) -> Self {
        let Some(running) = running else { return self };
        for host in others.iter().flat_map(Route::list_names) {
            let Some(pem) = running.find_own_certificate(host) else { continue };
            let mut pairs =
                running.0.pointer(CERTIFICATES).and_then(Value::as_array).into_iter().flatten();
            if self.find_own_certificate(host).is_none()
                && let Some(own) = self.0.pointer_mut(CERTIFICATES).and_then(Value::as_array_mut)
            {
                own.extend(pairs.find(|pair| pair["certificate"] == pem).cloned());
            }
        }
        // Each project then arrives at the same order.
        if let Some(own) = self
            .0
            .pointer_mut(CERTIFICATES)
            .and_then(Value::as_array_mut)
            .filter(|_| !others.is_empty())
        {
            own.sort_by(|one, other| {
                one["certificate"].as_str().cmp(&other["certificate"].as_str())
            });
        }
        self
    }

    /// Returns it for a Caddy before 2.7.
    pub(super) fn closing_streams(mut self) -> Self {
        remove_everywhere(&mut self.0, KEEPS_STREAMS);
        self
    }

    /// Returns whether `other` has the same values in the places that a cluster file decides.
    pub(super) fn has_settings_of(&self, other: &Self) -> bool {
        let places = [
            CERTIFICATES,
            HTTP_REDIRECT,
            "/apps/tls/automation/policies/0/issuers/0/ca",
            "/apps/tls/automation/policies/0/issuers/0/email",
            CA_FILES,
            "/apps/http/servers/https/listener_wrappers",
            "/apps/http/servers/https/@id",
            "/apps/http/servers/https/trusted_proxies",
        ];
        places.into_iter().all(|place| self.0.pointer(place) == other.0.pointer(place))
            && self.read_role() == other.read_role()
            && self.logs_requests() == other.logs_requests()
    }

    /// Returns whether it serves the same as `other`, in any release of Caddy.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.clone().closing_streams() == other.clone().closing_streams()
    }

    /// Returns whether it has the server at [`CHECK_ADDRESS`], which earlier releases do not write.
    pub(super) fn can_check(&self) -> bool {
        self.0["apps"]["http"]["servers"]["check"] == to_check_server()
    }

    /// Returns the routes that visitors get.
    pub(super) fn list_routes(&self) -> RouteTable {
        self.parse_routes().0
    }

    /// Returns the translations of the rules that its routes have.
    pub(super) fn list_translations(&self) -> Translations {
        self.parse_routes().1
    }

    fn parse_routes(&self) -> (RouteTable, Translations) {
        parse_routes(self.0.pointer(ROUTES).and_then(Value::as_array).map_or(&[], Vec::as_slice))
    }

    /// Returns whether visitors get any route.
    pub(super) fn has_routes(&self) -> bool {
        !self.list_routes().upstreams.is_empty()
    }

    /// Returns the path of the file with the CA of the ACME server.
    pub(super) fn locate_ca(&self) -> Option<&str> {
        self.0.pointer(CA_FILES)?[0].as_str()
    }

    /// Returns the URL of the ACME server; `None` for the local CA.
    pub(super) fn acme_server(&self) -> Option<&str> {
        self.0["apps"]["tls"]["automation"]["policies"][0]["issuers"][0]["ca"].as_str()
    }

    /// Returns the user's certificate for a name, as PEM.
    pub(super) fn find_own_certificate(&self, host: &str) -> Option<&str> {
        let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        let covers = |pem: &&str| {
            skep_pki::server_names(pem)
                .iter()
                .any(|name| name == host || Some(name) == wildcard.as_ref())
        };
        let own = self.0["apps"]["tls"]["certificates"]["load_pem"].as_array()?.iter();
        own.filter_map(|one| one["certificate"].as_str())
            .filter(covers)
            .max_by_key(|pem| skep_pki::valid_until(pem))
    }
}

fn set_key(object: &mut Value, key: &str, value: Option<Value>) {
    match (object.as_object_mut(), value) {
        (Some(object), Some(value)) => drop(object.insert(key.into(), value)),
        (Some(object), None) => object.retain(|own, _| own != key),
        (None, _) => {}
    }
}

fn remove_everywhere(value: &mut Value, key: &str) {
    set_key(value, key, None);
    match value {
        Value::Array(items) => items.iter_mut().for_each(|one| remove_everywhere(one, key)),
        Value::Object(members) => members.values_mut().for_each(|one| remove_everywhere(one, key)),
        _ => {}
    }
}

#[cfg(test)]
impl Config {
    pub(super) fn with_plain_routes(self, table: &RouteTable) -> Self {
        self.with_routes(table, &Translations::new())
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::proxy::table::tests::create_table;

    #[test]
    fn the_running_configuration_has_all_that_a_store_needs() {
        let settings = Config::of_proxy(&Proxy { https_port: 8443, ..Proxy::default() });
        let table = create_table(&["a.b_web a / www.a", "new a", "api a /api"]);
        let written = settings.clone().with_plain_routes(&table).closing_streams();
        assert!(!written.0.to_string().contains(KEEPS_STREAMS));
        let running = Config::parse(&written.to_bytes()).unwrap();
        assert_eq!(running.list_routes(), table);
        let next = create_table(&["web b / www.b"]);
        assert!(running.is_same(&settings.clone().with_plain_routes(&table)));
        let updated = running.with_plain_routes(&next);
        assert!(updated.0.to_string().contains("https://b:8443{http.request.uri}"));
        assert!(updated == settings.with_plain_routes(&next));
        assert!(Config::parse(br#"{"apps": {"http": 1}}"#).is_none());
    }

    #[test]
    fn connections_are_reused_while_an_entrance_lacks_its_kernel_setting() {
        let reuses = |sysctls: Value| {
            let spec = json!({"Name": "skep-proxy_caddy", "TaskTemplate": {"ContainerSpec": {"Sysctls": sysctls}}});
            let entrance = serde_json::from_value(json!({"ID": "a", "Spec": spec})).unwrap();
            let config = Config::of_proxy(&Proxy::default()).with_single_use(&[entrance]);
            config
                .with_plain_routes(&create_table(&["web a"]))
                .0
                .to_string()
                .contains("idle_timeout")
        };
        assert!(reuses(json!({})) && !reuses(json!({REUSES_PORTS.0: REUSES_PORTS.1})));
    }

    #[test]
    fn no_certificate_is_ordered_for_a_name_that_has_one() {
        let now = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(1_800_000_000);
        let issued = skep_pki::Authority::generate("test", now)
            .unwrap()
            .issue_server(&["a.example"], now)
            .unwrap();
        let proxy = Proxy {
            certificates: vec![(issued.certificate_pem, issued.key_pem)],
            ..Proxy::default()
        };
        let config = Config::of_proxy(&proxy).with_plain_routes(&create_table(&[
            "web a.example,b.example / c.example",
            "api b.example /api",
        ]));
        assert_eq!(
            config.0["apps"]["tls"]["certificates"]["automate"],
            json!(["b.example", "c.example"])
        );
    }
}
