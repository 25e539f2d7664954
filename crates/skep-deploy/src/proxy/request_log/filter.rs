//! Selects requests by their route, status, duration and time.

use std::{ops::RangeInclusive, str::FromStr, time::Duration};

use jiff::Timestamp;
use skep_access::ClusterError;

use super::{
    RequestLog,
    request::{Request, remove_port},
};
use crate::proxy::table::RouteTable;

/// The conditions that a request must meet. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    pub target: Option<Target>,
    /// The request must have one of them, unless the list is empty.
    pub statuses: Vec<Statuses>,
    pub slower_than: Option<Duration>,
    pub since: Option<Timestamp>,
}

/// The destination of requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    Service(String),
    /// A host name, or any if it is empty, with the prefix of a path.
    Address(String, String),
}

/// A status such as `404`, or a class such as `5xx`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statuses(RangeInclusive<u16>);

impl FromStr for Statuses {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.to_ascii_lowercase();
        let (digits, width) = text.strip_suffix("xx").map_or((&*text, 1), |class| (class, 100));
        let first = digits.parse::<u16>().ok().and_then(|number| number.checked_mul(width));
        match first.filter(|first| (100..600).contains(first)) {
            Some(first) => Ok(Self(first..=first + width - 1)),
            None => Err("use a status such as 404, or a class such as 5xx"),
        }
    }
}

impl Filter {
    pub(super) fn matches(&self, request: &Request) -> bool {
        let has_target = match &self.target {
            None => true,
            Some(Target::Service(name)) => request.service == *name,
            Some(Target::Address(host, path)) => {
                (host.is_empty() || request.host == *host) && request.is_below(path)
            }
        };
        has_target
            && (self.statuses.is_empty()
                || self.statuses.iter().any(|one| one.0.contains(&request.status)))
            && self.slower_than.is_none_or(|limit| request.is_timed() && request.duration > limit)
            && !self.is_too_old(request)
    }

    pub(super) fn is_too_old(&self, request: &Request) -> bool {
        self.since.is_some_and(|since| request.time < since)
    }
}

impl RequestLog {
    /// Reads a URL, a host name with or without a path, a path, or a service with or without its stack.
    ///
    /// # Errors
    /// [`ClusterError::Request`] if the proxy has no such route.
    pub fn find_target(&self, text: &str) -> Result<Target, ClusterError> {
        find_target(&self.routes, text).ok_or_else(|| {
            let routes =
                self.routes.upstreams.keys().map(|one| format!("{}{}", one.host, one.path));
            let routes = Vec::from_iter(routes).join(", ");
            ClusterError::request(format!(
                "`{text}` is not a route or the service of one; the routes are: {routes}"
            ))
        })
    }
}

fn find_target(routes: &RouteTable, text: &str) -> Option<Target> {
    let url = text.split(['?', '#']).next()?;
    let url = url.split_once("://").map_or(url, |(_, rest)| rest);
    let (host, path) = url.split_at(url.find('/').unwrap_or(url.len()));
    let host = remove_port(host).to_ascii_lowercase();
    if text.starts_with('/') || routes.list_names().contains(&host) {
        return Some(Target::Address(host, path.trim_end_matches('/').into()));
    }
    let mut services =
        Vec::from_iter(routes.upstreams.values().flatten().map(|(service, _)| service));
    if services.iter().all(|service| *service != text) {
        services.retain(|service| service.ends_with(&format!("_{text}")));
        let first = *services.first()?;
        return services.iter().all(|one| *one == first).then(|| Target::Service(first.clone()));
    }
    Some(Target::Service(text.into()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::proxy::table::tests::create_table;

    #[test]
    fn a_target_is_written_as_in_a_browser_or_a_compose_file() {
        let routes =
            create_table(&["s_web a.example,b.example", "s_api a.example /api", "t_api c.example"]);
        let address = |host: &str, path: &str| Some(Target::Address(host.into(), path.into()));
        for (text, expected) in [
            ("https://A.example:8443/cart/?item=1", address("a.example", "/cart")),
            ("b.example", address("b.example", "")),
            ("/api", address("", "/api")),
            ("web", Some(Target::Service("s_web".into()))),
            ("t_api", Some(Target::Service("t_api".into()))),
            ("api", None),
            ("d.example", None),
        ] {
            assert_eq!(find_target(&routes, text), expected, "{text}");
        }
    }

    #[test]
    fn all_conditions_must_hold() {
        let statuses = ["5XX", "404", "101"].map(|text| text.parse().unwrap()).into();
        let filter =
            Filter { statuses, slower_than: Some(Duration::from_secs(1)), ..Filter::default() };
        let matches = |(status, seconds)| {
            filter.matches(&Request {
                status,
                duration: Duration::from_secs(seconds),
                ..Request::default()
            })
        };
        assert_eq!([(599, 2), (404, 2)].map(matches), [true; 2]);
        assert_eq!([(405, 2), (500, 1), (101, 2)].map(matches), [false; 3]);
    }

    proptest! {
        #[test]
        fn any_text_is_a_status_or_refused(text in "[0-9xX+]{0,5}|.*") {
            if let Ok(Statuses(range)) = text.parse() {
                prop_assert!(*range.start() >= 100 && *range.end() < 600);
            }
        }
    }
}
