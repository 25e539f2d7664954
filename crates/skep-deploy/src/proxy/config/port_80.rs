//! What an entrance answers over plain HTTP: the redirect, the health URL, a balancer's requests, and ACME challenges.

use serde_json::{Value, json};
use skep_service::routes::Entrance;

use super::{Config, format_upstream, handlers::to_response, set_key};

pub(in crate::proxy) const HEALTH_PATH: &str = "/.skep/health";

const CHALLENGE_PATHS: &str = "/.well-known/acme-challenge/*";

/// The unpublished port at which an entrance answers only its own challenges, so that none is forwarded in a circle.
const PEER_PORT: u16 = 2021;

/// The time for a balancer to notice that an entrance stops. Swarm kills a task 10 s after it has asked it to stop, which
/// leaves 5 s for the open requests.
const SHUTDOWN_DELAY: &str = "5s";

const JOINING: &str = "waiting for routes and certificates\n";

/// The part of the configuration that differs between the entrances.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::proxy) struct Role {
    /// The entrances to which it forwards the challenges that it does not know.
    pub(in crate::proxy) peers: Vec<Entrance>,
    /// Whether its health URL keeps balancers away, because other entrances serve what this one cannot serve yet.
    pub(in crate::proxy) is_joining: bool,
}

impl Config {
    /// Writes the routes of port 80, which also depend on those of port 443.
    pub(in crate::proxy) fn with_role(mut self, role: &Role) -> Self {
        let health = json!({"path": [HEALTH_PATH]});
        let answer =
            if role.is_joining { to_response(503, JOINING) } else { to_response(200, "ok\n") };
        let stopping = json!({"path": [HEALTH_PATH], "vars": {"{http.shutting_down}": ["true"]}});
        let mut routes = vec![
            json!({"match": [stopping], "handle": [to_response(503, "stopping\n")]}),
            json!({"match": [health], "handle": [answer]}),
        ];
        let mut exceptions = vec![health];
        let has_peers = !role.peers.is_empty();
        if has_peers {
            let challenge = json!({"path": [CHALLENGE_PATHS]});
            let asked = role.peers.iter().copied().map(to_question).chain([to_response(404, "")]);
            routes.push(json!({"match": [challenge], "handle": Vec::from_iter(asked)}));
            exceptions.push(challenge);
        }
        if let Some(ranges) = self.server("http").pointer("/trusted_proxies/ranges") {
            exceptions.push(json!({"remote_ip": {"ranges": ranges}, "header": {"X-Forwarded-Proto": ["https"]}}));
            routes.extend(self.server("https")["routes"].as_array().cloned().unwrap_or_default());
        }
        // Earlier releases read the port of HTTPS from the first route, so the redirect stays there.
        let redirect = &self.server("http")["routes"][0]["handle"];
        routes.insert(0, json!({"match": [{"not": exceptions}], "handle": redirect}));
        self.server("http")["routes"] = routes.into();

        let http = &mut self.0["apps"]["http"];
        set_key(http, "shutdown_delay", has_peers.then(|| SHUTDOWN_DELAY.into()));
        set_key(&mut http["servers"], "peers", has_peers.then(to_peer_server));
        // A challenge in a TLS handshake cannot be forwarded.
        let is_http_only = has_peers && self.acme_server().is_some();
        if let Some(issuer) = self.0.pointer_mut("/apps/tls/automation/policies/0/issuers/0") {
            set_key(
                issuer,
                "challenges",
                is_http_only.then(|| json!({"tls-alpn": {"disabled": true}})),
            );
        }
        self
    }

    /// Returns the role that [`with_role`](Self::with_role) has written.
    pub(in crate::proxy) fn read_role(&self) -> Role {
        let routes = &self.0["apps"]["http"]["servers"]["http"]["routes"];
        let parse_question = |question: &Value| {
            let dial = question["routes"][0]["handle"][0]["upstreams"][0]["dial"].as_str()?;
            Entrance::of_service(dial.strip_prefix("tasks.")?.split_once(".:")?.0)
        };
        let questions = routes[3]["handle"].as_array();
        let questions = questions.filter(|_| routes[3]["match"][0]["path"][0] == CHALLENGE_PATHS);
        Role {
            peers: questions.into_iter().flatten().filter_map(parse_question).collect(),
            is_joining: routes[2]["handle"][0]["body"] == JOINING,
        }
    }
}

/// Returns a handler that answers with a peer's response to a challenge. If the peer does not know the challenge, or is
/// silent, the next handler runs.
fn to_question(peer: Entrance) -> Value {
    let skip = json!([{"handle": [{"handler": "vars"}]}]);
    let ask = json!({
        "handler": "reverse_proxy",
        "upstreams": [{"dial": format_upstream(&peer.service(), PEER_PORT)}],
        "transport": {
            "protocol": "http",
            "dial_timeout": "1s",
            "response_header_timeout": "2s",
            "keep_alive": {"enabled": false},
        },
        "handle_response": [{"match": {"status_code": [404]}, "routes": skip}],
    });
    json!({"handler": "subroute", "routes": [{"handle": [ask]}], "errors": {"routes": skip}})
}

/// Every server of Caddy answers the challenges of its process before it looks at its routes.
fn to_peer_server() -> Value {
    json!({
        "listen": [format!(":{PEER_PORT}")],
        "automatic_https": {"disable": true},
        "routes": [{"handle": [to_response(404, "")]}],
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::{Acme, Proxy, table::tests::create_table};

    #[test]
    fn a_role_survives_new_routes_and_leaves_nothing_behind() {
        let proxy = Proxy { acme: Some(Acme::default()), ..Proxy::default() };
        let table = create_table(&["web a"]);
        let alone = Config::of_proxy(&proxy).with_plain_routes(&table);
        let role = Role { peers: Entrance::list_all().take(2).collect(), is_joining: true };
        let joining = alone.clone().with_role(&role).with_plain_routes(&table);
        assert_eq!(joining.read_role(), role);
        assert!(joining.0.to_string().contains("tls-alpn"));
        assert!(joining.with_role(&Role::default()) == alone);
    }

    #[test]
    fn only_a_trusted_balancer_gets_the_routes_over_plain_http() {
        let proxy = Proxy::default();
        let reaches_tasks = |networks: &[ipnet::IpNet]| {
            let config = Config::of_proxy(&proxy).trusting(networks, &proxy);
            let mut config = config.with_plain_routes(&create_table(&["web a"]));
            config.server("http").to_string().contains("tasks.web")
        };
        assert_eq!([&[][..], &["192.0.2.1/32".parse().unwrap()]].map(reaches_tasks), [false, true]);
    }
}
