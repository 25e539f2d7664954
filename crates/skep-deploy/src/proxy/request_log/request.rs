//! One line of the request log. Source: Caddy, `logRequest` in `modules/caddyhttp/server.go`.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;

use crate::proxy::{config::HEALTH_PATH, table::RouteTable};

/// A request that the proxy has answered. A visitor chooses its method, host and path, so they must be escaped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Request {
    /// The time at which the answer ended.
    pub time: Timestamp,
    /// The client's address.
    pub address: String,
    pub method: String,
    /// The host name in lower case, without a port.
    pub host: String,
    pub path: String,
    pub status: u16,
    /// The size of the answer's body, in bytes.
    pub size: u64,
    pub duration: Duration,
    /// The node at which it has arrived.
    pub entrance: String,
    /// The route that its host and path have now, as in `shop.example/api`. It is empty if they have none.
    pub route: String,
    /// The service of that route.
    pub service: String,
}

#[derive(Deserialize)]
struct Line {
    ts: f64,
    request: LineRequest,
    status: u16,
    size: u64,
    duration: f64,
}

#[derive(Deserialize)]
struct LineRequest {
    /// Caddy has it since 2.7.
    #[serde(default)]
    client_ip: String,
    method: String,
    host: String,
    uri: String,
}

impl Request {
    /// Returns `None` for an incomplete line, and for the health checks of load balancers.
    pub(super) fn parse(line: &[u8]) -> Option<Self> {
        let Line { ts, request, status, size, duration } = serde_json::from_slice(line).ok()?;
        (request.uri != HEALTH_PATH).then_some(Self {
            time: Timestamp::from_duration(SignedDuration::try_from_secs_f64(ts).ok()?).ok()?,
            address: request.client_ip,
            method: request.method,
            host: remove_port(&request.host).to_ascii_lowercase(),
            path: request.uri,
            status,
            size,
            duration: Duration::try_from_secs_f64(duration).ok()?,
            ..Self::default()
        })
    }

    /// Chooses the route with the longest prefix of its path, as the proxy does.
    pub(super) fn assign_route(&mut self, routes: &RouteTable) {
        let mut all = routes.upstreams.iter().rev();
        let found =
            all.find(|(address, _)| address.host == self.host && self.is_below(&address.path));
        if let Some((address, upstreams)) = found {
            self.route = format!("{}{}", address.host, address.path);
            self.service =
                upstreams.first().map(|(service, _)| service.clone()).unwrap_or_default();
        }
    }

    /// Returns whether its path is `prefix`, or below it. The prefix has no final slash.
    pub(super) fn is_below(&self, prefix: &str) -> bool {
        self.path.split_at_checked(prefix.len()).is_some_and(|(start, rest)| {
            start.eq_ignore_ascii_case(prefix) && (rest.is_empty() || rest.starts_with('/'))
        })
    }

    /// Returns whether its duration says how fast the site is. That of a WebSocket is the time for which it was open.
    pub(super) fn is_timed(&self) -> bool {
        self.status != 101
    }
}

pub(super) fn remove_port(host: &str) -> &str {
    host.rsplit_once(':')
        .filter(|(_, port)| port.parse::<u16>().is_ok())
        .map_or(host, |(name, _)| name)
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::proxy::table::tests::create_table;

    pub(in crate::proxy) fn write_line(
        second: i64,
        host: &str,
        path: &str,
        status: u16,
        duration: f64,
    ) -> String {
        let request = json!({"client_ip": "192.0.2.1", "method": "GET", "host": host, "uri": path});
        let line = json!({"ts": second, "request": request, "duration": duration, "size": 5, "status": status});
        format!("{line}\n")
    }

    #[test]
    fn a_request_gets_the_route_that_the_proxy_chooses() {
        let routes = create_table(&["web a", "api a /api", "new a /api/v2"]);
        for (host, path, expected) in [
            ("a", "/", "a web"),
            ("A:8443", "/API", "a/api api"),
            ("a", "/apis", "a web"),
            ("a", "/api/v2/x", "a/api/v2 new"),
            ("a", "/apé", "a web"),
            ("[::1]", "/api", " "),
        ] {
            let mut request =
                Request::parse(write_line(1, host, path, 200, 0.1).as_bytes()).unwrap();
            request.assign_route(&routes);
            assert_eq!(format!("{} {}", request.route, request.service), expected, "{host}{path}");
        }
        assert_eq!(Request::parse(write_line(1, "a", HEALTH_PATH, 200, 0.1).as_bytes()), None);
    }

    proptest! {
        #[test]
        fn any_text_in_a_line_is_read_as_text(host in ".*", path in "/.*", second: i64, duration: f64, cut: usize) {
            let line = write_line(second, &host, &path, 200, duration);
            prop_assert_eq!(Request::parse(&line.as_bytes()[..cut % (line.len() - 1)]), None);
            if let Some(mut request) = Request::parse(line.as_bytes()) {
                request.assign_route(&create_table(&["api a /api"]));
                prop_assert_eq!(request.path, path);
            }
        }
    }
}
