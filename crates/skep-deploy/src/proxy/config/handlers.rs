//! The routes of Caddy's configuration that lead to tasks.

use serde_json::{Value, json};
pub(in crate::proxy) use skep_node::judge::site::{
    CHECK_ADDRESS, UPSTREAM_HEADER, format_upstream,
};

use crate::proxy::table::{Address, RouteTable, Translations, Upstreams};

/// Without it, each new configuration closes all WebSockets. Caddy has it since 2.7.
pub(in crate::proxy) const KEEPS_STREAMS: &str = "stream_close_delay";

/// The keys of a route's first handler, `vars`, in which skep finds the route's choices again.
const RULES_VARIABLE: &str = "skep-rules";
const REUSE_VARIABLE: &str = "skep-reuse-connections";

/// Caddy takes the first route that matches. In reverse order, each path precedes its own prefixes.
pub(super) fn to_routes(
    table: &RouteTable,
    translations: &Translations,
    reuses_connections: bool,
) -> Vec<Value> {
    let to_route = |(address, upstreams): (&Address, &Upstreams)| {
        let Address { host, path } = address;
        let mut matcher = json!({"host": [host]});
        let mut variables = json!({"handler": "vars"});
        let reuse = table.reuse.get(address).copied();
        let mut handlers = vec![to_handler(upstreams, reuse.unwrap_or(reuses_connections))];
        if let Some(reuse) = reuse {
            variables[REUSE_VARIABLE] = reuse.into();
        }
        if let Some(digest) = table.rules.get(address) {
            variables[RULES_VARIABLE] = digest.as_str().into();
            // Rules that are unknown must not let a request pass.
            let closed = || json!([{"handle": [to_response(503, "")]}]);
            let routes = translations.get(digest).cloned().unwrap_or_else(closed);
            handlers.insert(0, json!({"handler": "subroute", "routes": routes}));
        }
        if !path.is_empty() {
            matcher["path"] = json!([path, format!("{path}/*")]);
        }
        // Even without variables, this handler keeps earlier releases from reading a path as the route of the whole name.
        if !path.is_empty() || variables != json!({"handler": "vars"}) {
            handlers.insert(0, variables);
        }
        json!({"match": [matcher], "handle": handlers})
    };
    table.upstreams.iter().rev().map(to_route).collect()
}

/// Reads what [`to_routes`] and the redirects of names have written.
pub(super) fn parse_routes(routes: &[Value]) -> (RouteTable, Translations) {
    let parse_dial = |upstream: &Value| {
        let (service, port) =
            upstream["dial"].as_str()?.strip_prefix("tasks.")?.split_once(".:")?;
        Some((service.to_owned(), port.parse().ok()?))
    };
    let mut table = RouteTable::default();
    let mut translations = Translations::new();
    for route in routes {
        let matcher = &route["match"][0];
        let Some(host) = matcher["host"][0].as_str() else { continue };
        let first = &route["handle"][0];
        let location = first["headers"]["Location"][0].as_str();
        if let Some(target) =
            location.and_then(|url| url.strip_prefix("https://")?.split([':', '{']).next())
        {
            table.redirects.insert(host.into(), target.into());
        }
        let last = route["handle"].as_array().and_then(|handlers| handlers.last());
        let Some(dials) = last.and_then(|handler| handler["upstreams"].as_array()) else {
            continue;
        };
        let address = Address::new(host, matcher["path"][0].as_str().unwrap_or_default());
        if let Some(digest) = first[RULES_VARIABLE].as_str() {
            table.rules.insert(address.clone(), digest.into());
            translations.insert(digest.into(), route["handle"][1]["routes"].clone());
        }
        table.reuse.extend(first[REUSE_VARIABLE].as_bool().map(|reuses| (address.clone(), reuses)));
        table.upstreams.insert(address, dials.iter().filter_map(parse_dial).collect());
    }
    (table, translations)
}

pub(super) fn to_response(status: u16, body: &str) -> Value {
    json!({"handler": "static_response", "status_code": status, "body": body})
}

pub(super) fn to_redirect(location: &str) -> Value {
    json!({"handler": "static_response", "status_code": 308, "headers": {"Location": [location]}})
}

fn to_report(body: &str) -> Value {
    json!({"routes": [{"handle": [{"handler": "static_response", "status_code": 200, "body": body}]}]})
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
    let keep_alive = &mut handler["transport"]["keep_alive"];
    if reuses_connections {
        // The proxy must close an idle connection before the task does, which is after 2 s for gunicorn.
        *keep_alive = json!({"idle_timeout": "1s", "max_idle_conns_per_host": 32});
    }
    // A task's kernel answers these probes, however slow the task is. Go sends nine after 15 s of silence, so a request at a
    // dead host ends after 24 s.
    keep_alive["probe_interval"] = "1s".into();
    handler
}

pub(super) fn to_check_server() -> Value {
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
    use super::*;
    use crate::proxy::table::tests::{create_route, create_table};

    #[test]
    fn the_longest_prefix_comes_first() {
        let table = create_table(&["api a /api", "web a", "new a /API/v2"]);
        let routes = to_routes(&table, &Translations::new(), false);
        let paths = Value::from_iter(routes.iter().map(|route| route["match"][0]["path"].clone()));
        assert_eq!(paths, json!([["/api/v2", "/api/v2/*"], ["/api", "/api/*"], null]));
    }

    #[test]
    fn the_choices_of_a_route_are_read_back() {
        let mut route = create_route("web a");
        route.rules = "abort".into();
        route.reuses_connections = Some(true);
        let mut table = create_table(&["api a /api"]);
        table.add(&[route]);
        let translations =
            table.rules.values().map(|digest| (digest.clone(), json!([1]))).collect();
        let routes = to_routes(&table, &translations, false);
        let reuse = routes.iter().map(|route| route.to_string().contains("idle_timeout"));
        assert_eq!(Vec::from_iter(reuse), [false, true]);
        assert_eq!(parse_routes(&routes), (table, translations));
    }
}
