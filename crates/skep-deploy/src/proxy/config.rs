//! Caddy's configuration. Source: <https://caddyserver.com/docs/json/>.

use std::collections::{BTreeMap, BTreeSet};

use secrecy::ExposeSecret as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use skep_service::routes::Route;

use super::{Proxy, VOLUME};
use crate::images::short_digest;

const ROUTES: &str = "/apps/http/servers/https/routes";

const CERTIFICATES: &str = "/apps/tls/certificates/load_pem";

/// Without it, each new configuration closes all WebSockets. Caddy has it since 2.7.
pub(super) const KEEPS_STREAMS: &str = "stream_close_delay";

/// The services and ports of each host name. It has several while a deployment changes them.
pub(super) type Upstreams = BTreeMap<String, BTreeSet<(String, u16)>>;

pub(super) fn add_upstreams(upstreams: &mut Upstreams, routes: &[Route]) {
    for route in routes {
        for host in &route.hosts {
            upstreams.entry(host.clone()).or_default().insert((route.service.clone(), route.port));
        }
    }
}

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
        let redirect = json!({"handler": "static_response", "status_code": 308, "headers": {"Location": [location]}});
        let issuer = match &proxy.acme {
            None => json!({"module": "internal"}),
            Some(acme) => json!({
                "module": "acme",
                "ca": acme.server,
                // Otherwise retries go to the staging server of Let's Encrypt.
                "test_ca": acme.server,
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

    /// Returns `None` for a configuration that skep has not written.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let value: Value = serde_json::from_slice(bytes).ok()?;
        (value.pointer(ROUTES)?.is_array() && value.pointer("/apps/tls/certificates")?.is_object())
            .then_some(Self(value))
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        self.0.to_string().into_bytes()
    }

    /// Replaces the routes, and has certificates ordered for the names that have none of the user's.
    pub(super) fn with_upstreams(mut self, upstreams: &Upstreams) -> Self {
        let routes = upstreams.iter().map(|(host, services)| json!({"match": [{"host": [host]}], "handle": [to_handler(services)]}));
        let unknown = json!({"handle": [{"handler": "static_response", "status_code": 404}]});
        self.0["apps"]["http"]["servers"]["https"]["routes"] = routes.chain([unknown]).collect();
        let ordered = Vec::from_iter(
            upstreams.keys().filter(|host| self.find_own_certificate(host).is_none()).cloned(),
        );
        self.0["apps"]["tls"]["certificates"]["automate"] = ordered.into();
        self
    }

    /// Adds the user's certificates that `running` has for the host names of `others`, unless it has its own for them.
    pub(super) fn keeping_certificates(mut self, running: Option<&Self>, others: &[Route]) -> Self {
        let Some(running) = running else { return self };
        for host in others.iter().flat_map(|route| &route.hosts) {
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
        let routes = self.0.pointer_mut(ROUTES).and_then(Value::as_array_mut).into_iter().flatten();
        for handler in routes.filter_map(|route| route.pointer_mut("/handle/0")?.as_object_mut()) {
            handler.retain(|key, _| key != KEEPS_STREAMS);
        }
        self
    }

    /// Returns whether it serves the same as `other`, in any release of Caddy.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.clone().closing_streams() == other.clone().closing_streams()
    }

    pub(super) fn list_upstreams(&self) -> Upstreams {
        let parse_dial = |upstream: &Value| {
            let (service, port) =
                upstream["dial"].as_str()?.strip_prefix("tasks.")?.split_once(".:")?;
            Some((service.to_owned(), port.parse().ok()?))
        };
        let parse_route = |route: &Value| {
            let services =
                route["handle"][0]["upstreams"].as_array()?.iter().filter_map(parse_dial);
            Some((route["match"][0]["host"][0].as_str()?.to_owned(), services.collect()))
        };
        self.0
            .pointer(ROUTES)
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
            .filter_map(parse_route)
            .collect()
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

/// Swarm takes a task out of DNS 2 s before it stops it. A request that reaches no task is tried at others.
fn to_handler(services: &BTreeSet<(String, u16)>) -> Value {
    let mut sources = Vec::from_iter(services.iter().map(|(service, port)| {
        json!({"source": "a", "name": format!("tasks.{service}."), "port": port.to_string(), "refresh": "500ms"})
    }));
    let dials =
        services.iter().map(|(service, port)| json!({"dial": format!("tasks.{service}.:{port}")}));
    json!({
        "handler": "reverse_proxy",
        "dynamic_upstreams": if sources.len() == 1 { sources.remove(0) } else { json!({"source": "multi", "sources": sources}) },
        // For a failed lookup.
        "upstreams": Vec::from_iter(dials),
        "load_balancing": {"try_duration": "30s", "try_interval": "50ms"},
        "transport": {"protocol": "http", "dial_timeout": "1s"},
        KEEPS_STREAMS: "720h",
    })
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    fn upstreams(hosts: &[&str]) -> Upstreams {
        let services = BTreeSet::from([("a.b_web".to_owned(), 80), ("new".to_owned(), 8080)]);
        hosts.iter().map(|host| ((*host).to_owned(), services.clone())).collect()
    }

    #[test]
    fn the_running_configuration_has_all_that_a_store_needs() {
        let settings = Config::of_proxy(&Proxy { https_port: 8443, ..Proxy::default() });
        let written = settings.clone().with_upstreams(&upstreams(&["a.example"])).closing_streams();
        let running = Config::parse(&written.to_bytes()).unwrap();
        assert_eq!(running.list_upstreams(), upstreams(&["a.example"]));
        let next = upstreams(&["b.example"]);
        assert!(running.is_same(&settings.clone().with_upstreams(&running.list_upstreams())));
        assert!(running.with_upstreams(&next) == settings.with_upstreams(&next));
        assert!(Config::parse(br#"{"apps": {"http": 1}}"#).is_none());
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
        let config =
            Config::of_proxy(&proxy).with_upstreams(&upstreams(&["a.example", "b.example"]));
        assert_eq!(config.0["apps"]["tls"]["certificates"]["automate"], json!(["b.example"]));
    }
}
