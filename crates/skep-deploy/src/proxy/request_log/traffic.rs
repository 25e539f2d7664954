//! The rate, the errors and the response time of each route.

use std::time::Duration;

use jiff::SignedDuration;

use super::{Request, Tail};
use crate::proxy::table::RouteTable;

const WINDOW: SignedDuration = SignedDuration::from_secs(60);

/// The requests of a route within the last minute, or within the time that the ends of the logs cover.
#[derive(Debug, Clone, PartialEq)]
pub struct Traffic {
    /// `shop.example/api`
    pub route: String,
    pub service: String,
    pub requests_per_second: f64,
    /// The rate of answers with the status 500 or more.
    pub errors_per_second: f64,
    /// The 95th percentile of the durations. It is `None` without requests.
    pub p95: Option<Duration>,
}

pub(super) fn measure(routes: &RouteTable, tails: &[Tail]) -> Vec<Traffic> {
    // All entrances get one window, so that each request has the same weight in the percentile.
    let window = tails.iter().map(measure_span).min().unwrap_or(WINDOW);
    let recent = tails.iter().flat_map(|tail| {
        tail.requests.iter().filter(move |request| measure_age(request, tail) <= window)
    });
    let recent = Vec::from_iter(recent);
    let all = routes.upstreams.iter().map(|(address, upstreams)| {
        let route = format!("{}{}", address.host, address.path);
        let own = Vec::from_iter(recent.iter().filter(|request| request.route == route));
        let to_rate = |count: usize| {
            f64::from(u32::try_from(count).unwrap_or(u32::MAX)) / window.as_secs_f64()
        };
        let mut durations =
            Vec::from_iter(own.iter().filter(|one| one.is_timed()).map(|one| one.duration));
        durations.sort_unstable();
        Traffic {
            service: upstreams.first().map(|(service, _)| service.clone()).unwrap_or_default(),
            requests_per_second: to_rate(own.len()),
            errors_per_second: to_rate(own.iter().filter(|one| one.status >= 500).count()),
            p95: durations.get((durations.len() * 95).div_ceil(100).saturating_sub(1)).copied(),
            route,
        }
    });
    all.collect()
}

/// Returns the time for which a tail has all requests.
fn measure_span(tail: &Tail) -> SignedDuration {
    let oldest = tail.requests.first().filter(|_| !tail.is_whole);
    oldest.map_or(WINDOW, |request| {
        measure_age(request, tail).clamp(SignedDuration::from_millis(1), WINDOW)
    })
}

/// The entrance's time has whole seconds, so the last request can be later.
fn measure_age(request: &Request, tail: &Tail) -> SignedDuration {
    let now = tail.requests.last().map_or(tail.now, |last| last.time.max(tail.now));
    now.duration_since(request.time)
}

#[cfg(test)]
mod tests {
    use super::{super::tests::create_tail, *};
    use crate::proxy::table::tests::create_table;

    fn summarize(mut tails: Vec<Tail>) -> Vec<String> {
        let routes = create_table(&["web a", "api a /api"]);
        tails
            .iter_mut()
            .flat_map(|tail| &mut tail.requests)
            .for_each(|one| one.assign_route(&routes));
        let describe = |one: Traffic| {
            format!(
                "{} {:.2} {:.2} {:?}",
                one.route, one.requests_per_second, one.errors_per_second, one.p95
            )
        };
        measure(&routes, &tails).into_iter().map(describe).collect()
    }

    #[test]
    fn the_last_minute_of_all_entrances_counts() {
        let mut slow = create_tail([900, 950, 960, 970, 980], 1 << 20);
        for (request, (status, seconds)) in
            slow.requests.iter_mut().zip([(500, 9), (502, 2), (200, 3), (101, 99)])
        {
            (request.status, request.duration) = (status, Duration::from_secs(seconds));
        }
        assert_eq!(
            summarize(vec![slow, create_tail(975..=1000, 1 << 20)]),
            ["a 0.50 0.02 Some(2s)", "a/api 0.00 0.00 None"]
        );
    }

    #[test]
    fn a_busy_entrance_shortens_the_window_and_keeps_the_rate() {
        let busy = create_tail((990..1000).flat_map(|second| [second; 20]), 100);
        assert_eq!(
            summarize(vec![busy, create_tail([950, 995], 1 << 20)])[0],
            "a 20.10 0.00 Some(10ms)"
        );
    }
}
