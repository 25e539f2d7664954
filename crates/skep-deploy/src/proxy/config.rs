//! Caddy's configuration. Source: <https://caddyserver.com/docs/json/>.

use ipnet::IpNet;
use secrecy::ExposeSecret as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use skep_service::routes::Route;

use super::{
    Proxy, VOLUME,
    table::{Address, RouteTable, Upstreams},
};
use crate::digests::short_digest;

const ROUTES: &str = "/apps/http/servers/https/routes";

const HTTP_REDIRECT: &str = "/apps/http/servers/http/routes/0/handle/0/headers/Location/0";

const CERTIFICATES: &str = "/apps/tls/certificates/load_pem";

/// Without it, each new configuration closes all WebSockets. Caddy has it since 2.7.
pub(super) const KEEPS_STREAMS: &str = "stream_close_delay";

/// The server for skep's own requests, which only the proxy's container reaches. Its response is `status CODE` if a task
/// has answered, and otherwise `error REASON`.
pub(super) const CHECK_ADDRESS: &str = "127.0.0.1:2020";

/// The header in which such a request names its service and port. A service is thus tested before it has a route, and
/// another service with the same host name cannot answer for it.
pub(super) const UPSTREAM_HEADER: &str = "Skep-Upstream";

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

    /// Returns `None` for a configuration that skep has not written.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let value: Value = serde_json::from_slice(bytes).ok()?;
        (value.pointer(ROUTES)?.is_array() && value.pointer("/apps/tls/certificates")?.is_object())
            .then_some(Self(value))
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        self.0.to_string().into_bytes()
    }

    /// Passes on the `X-Forwarded-*` headers of clients in these networks.
    pub(super) fn trusting(mut self, networks: &[IpNet]) -> Self {
        if !networks.is_empty() {
            self.0["apps"]["http"]["servers"]["https"]["trusted_proxies"] =
                json!({"source": "static", "ranges": networks});
        }
        self
    }

    /// Stops the reuse of connections to tasks if the proxy has safeguards, or had them in its `running` configuration.
    /// Without safeguards, the proxy's container would run out of ports under load.
    pub(super) fn with_safeguards(mut self, proxy: &Proxy, running: Option<&Self>) -> Self {
        if proxy.has_safeguards || running.is_some_and(|running| !running.reuses_connections()) {
            self.0["apps"]["http"]["servers"]["https"]["@id"] = SINGLE_USE.into();
        }
        self
    }

    fn reuses_connections(&self) -> bool {
        self.0["apps"]["http"]["servers"]["https"]["@id"] != SINGLE_USE
    }

    /// Replaces the routes, and has certificates ordered for the names that have none of the user's.
    pub(super) fn with_routes(mut self, table: &RouteTable) -> Self {
        // The redirect of plain HTTP has the port of a local cluster.
        let location = self.0.pointer(HTTP_REDIRECT).and_then(Value::as_str).unwrap_or_default();
        let mut routes = to_routes(table, self.reuses_connections());
        routes.extend(table.redirects.iter().map(|(name, target)| {
            let redirect = to_redirect(&location.replace("{http.request.host}", target));
            json!({"match": [{"host": [name]}], "handle": [redirect]})
        }));
        routes.push(json!({"handle": [{"handler": "static_response", "status_code": 404}]}));
        self.0["apps"]["http"]["servers"]["https"]["routes"] = routes.into();
        let ordered = Vec::from_iter(
            table.list_names().into_iter().filter(|host| self.find_own_certificate(host).is_none()),
        );
        self.0["apps"]["tls"]["certificates"]["automate"] = ordered.into();
        self.with_check_server()
    }

    /// Adds the server at [`CHECK_ADDRESS`].
    pub(super) fn with_check_server(mut self) -> Self {
        self.0["apps"]["http"]["servers"]["check"] = to_check_server();
        self
    }

    /// Adds the user's certificates that `running` has for the host names of `others`, unless it has its own for them.
    pub(super) fn keeping_certificates(mut self, running: Option<&Self>, others: &[Route]) -> Self {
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
        let routes = self.0.pointer_mut(ROUTES).and_then(Value::as_array_mut).into_iter().flatten();
        let handlers = routes.filter_map(|route| route.get_mut("handle")?.as_array_mut()).flatten();
        for handler in handlers.filter_map(Value::as_object_mut) {
            handler.retain(|key, _| key != KEEPS_STREAMS);
        }
        self
    }

    /// Returns whether `other` has the same values in the places that a cluster file decides.
    pub(super) fn has_settings_of(&self, other: &Self) -> bool {
        let places = [
            CERTIFICATES,
            HTTP_REDIRECT,
            "/apps/tls/automation/policies/0/issuers/0/ca",
            "/apps/tls/automation/policies/0/issuers/0/email",
            "/apps/tls/automation/policies/0/issuers/0/trusted_roots_pem_files",
            "/apps/http/servers/https/@id",
            "/apps/http/servers/https/trusted_proxies",
        ];
        places.into_iter().all(|place| self.0.pointer(place) == other.0.pointer(place))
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
        let parse_dial = |upstream: &Value| {
            let (service, port) =
                upstream["dial"].as_str()?.strip_prefix("tasks.")?.split_once(".:")?;
            Some((service.to_owned(), port.parse().ok()?))
        };
        let parse_upstreams = |route: &Value| {
            let matcher = &route["match"][0];
            let address = Address::new(
                matcher["host"][0].as_str()?,
                matcher["path"][0].as_str().unwrap_or_default(),
            );
            let dials = route["handle"].as_array()?.last()?["upstreams"].as_array()?;
            Some((address, dials.iter().filter_map(parse_dial).collect()))
        };
        let parse_redirect = |route: &Value| {
            let location = route["handle"][0]["headers"]["Location"][0].as_str()?;
            let target = location.strip_prefix("https://")?.split([':', '{']).next()?;
            Some((route["match"][0]["host"][0].as_str()?.to_owned(), target.to_owned()))
        };
        let routes = self.0.pointer(ROUTES).and_then(Value::as_array).into_iter().flatten();
        RouteTable {
            upstreams: routes.clone().filter_map(parse_upstreams).collect(),
            redirects: routes.filter_map(parse_redirect).collect(),
        }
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

/// Caddy takes the first route that matches. In reverse order, each path precedes its own prefixes.
fn to_routes(table: &RouteTable, reuses_connections: bool) -> Vec<Value> {
    let to_route = |(Address { host, path }, upstreams): (&Address, &Upstreams)| {
        let handler = to_handler(upstreams, reuses_connections);
        if path.is_empty() {
            return json!({"match": [{"host": [host]}], "handle": [handler]});
        }
        json!({
            "match": [{"host": [host], "path": [path, format!("{path}/*")]}],
            // The first handler does nothing. It keeps earlier releases from reading this as the route of the whole name.
            "handle": [{"handler": "vars"}, handler],
        })
    };
    table.upstreams.iter().rev().map(to_route).collect()
}

fn to_redirect(location: &str) -> Value {
    json!({"handler": "static_response", "status_code": 308, "headers": {"Location": [location]}})
}

fn to_report(body: &str) -> Value {
    json!({"routes": [{"handle": [{"handler": "static_response", "status_code": 200, "body": body}]}]})
}

/// Returns the address of the tasks of a service.
pub(super) fn format_upstream(service: &str, port: u16) -> String {
    format!("tasks.{service}.:{port}")
}

/// Returns the handler for visitors, which holds a request until a task accepts the connection. Swarm takes a task out of
/// DNS 2 s before it stops it.
fn to_handler(services: &Upstreams, reuses_connections: bool) -> Value {
    let mut sources = Vec::from_iter(services.iter().map(|(service, port)| {
        json!({"source": "a", "name": format!("tasks.{service}."), "port": port.to_string(), "refresh": "500ms"})
    }));
    // Caddy only uses these after a failed lookup.
    let fallbacks = services.iter().map(|(service, port)| format_upstream(service, *port));
    let mut handler = to_reverse_proxy(fallbacks, "30s");
    handler["dynamic_upstreams"] = match sources.len() {
        1 => sources.remove(0),
        _ => json!({"source": "multi", "sources": sources}),
    };
    handler[KEEPS_STREAMS] = "720h".into();
    if reuses_connections {
        // The proxy must close an idle connection before the task does, which is after 2 s for gunicorn.
        handler["transport"]["keep_alive"] =
            json!({"idle_timeout": "1s", "max_idle_conns_per_host": 32});
    }
    handler
}

fn to_check_server() -> Value {
    let mut handler =
        to_reverse_proxy([format!("{{http.request.header.{UPSTREAM_HEADER}}}")], "3s");
    handler["transport"]["response_header_timeout"] = "5s".into();
    handler["headers"] = json!({"request": {"set": {"X-Forwarded-Proto": ["https"]}}});
    handler["handle_response"] = json!([to_report("status {http.reverse_proxy.status_code}")]);
    json!({
        "listen": [CHECK_ADDRESS],
        "automatic_https": {"disable": true},
        "routes": [{"handle": [handler]}],
        "errors": to_report("error {http.error.message}"),
    })
}

/// A request that reaches no task is tried at others. A request that a task has received is never repeated, because it may
/// be what has crashed the task.
fn to_reverse_proxy(upstreams: impl IntoIterator<Item = String>, try_duration: &str) -> Value {
    json!({
        "handler": "reverse_proxy",
        "upstreams": Vec::from_iter(upstreams.into_iter().map(|address| json!({"dial": address}))),
        // No request matches, which leaves only failed connections. Source: Caddy, `tryAgain` in `reverseproxy.go`.
        "load_balancing": {"try_duration": try_duration, "try_interval": "50ms", "retry_match": [{"not": [{}]}]},
        // If a reused connection closes without a response, Go itself repeats a GET, and a POST is lost. Source: Go,
        // `shouldRetryRequest` in `net/http`.
        "transport": {"protocol": "http", "dial_timeout": "1s", "keep_alive": {"enabled": false}},
    })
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
        let written = settings.clone().with_routes(&table).closing_streams();
        assert!(!written.0.to_string().contains(KEEPS_STREAMS));
        let running = Config::parse(&written.to_bytes()).unwrap();
        assert_eq!(running.list_routes(), table);
        let next = create_table(&["web b / www.b"]);
        assert!(running.is_same(&settings.clone().with_routes(&table)));
        let updated = running.with_routes(&next);
        assert!(updated.0.to_string().contains("https://b:8443{http.request.uri}"));
        assert!(updated == settings.with_routes(&next));
        assert!(Config::parse(br#"{"apps": {"http": 1}}"#).is_none());
    }

    #[test]
    fn connections_are_reused_until_any_project_has_safeguards() {
        let configure = |has_safeguards, running: Option<&Config>| {
            let proxy = Proxy { has_safeguards, ..Proxy::default() };
            Config::of_proxy(&proxy)
                .with_safeguards(&proxy, running)
                .with_routes(&create_table(&["web a"]))
        };
        let plain = configure(false, None);
        let safe = configure(true, Some(&plain));
        let reuses = [&plain, &safe].map(|one| one.0.to_string().contains("idle_timeout"));
        assert_eq!(reuses, [true, false]);
        assert!(configure(false, Some(&safe)) == safe);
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
        let config = Config::of_proxy(&proxy).with_routes(&create_table(&[
            "web a.example,b.example / c.example",
            "api b.example /api",
        ]));
        assert_eq!(
            config.0["apps"]["tls"]["certificates"]["automate"],
            json!(["b.example", "c.example"])
        );
    }

    #[test]
    fn the_longest_prefix_comes_first() {
        let routes = to_routes(&create_table(&["api a /api", "web a", "new a /API/v2"]), false);
        let paths = Value::from_iter(routes.iter().map(|route| route["match"][0]["path"].clone()));
        assert_eq!(paths, json!([["/api/v2", "/api/v2/*"], ["/api", "/api/*"], null]));
    }
}
