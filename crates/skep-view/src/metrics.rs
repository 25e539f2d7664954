//! Metrics in the text format of OpenMetrics 1.0, for Prometheus.

mod usage;

use std::{collections::BTreeMap, sync::atomic::AtomicU64};

use prometheus_client::{
    encoding::text::encode,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};
use skep_model::Reading;

use crate::{Phase, Picture, probe::Counts, usage::Usage};

/// The `Content-Type` of the text.
pub const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

type Labels = Vec<(&'static str, String)>;

/// Metrics from other sources than the swarm's managers.
#[derive(Debug, Clone, Default)]
pub struct ExtraMetrics {
    /// Totals of probe requests.
    pub counts: Counts,
    pub certificates: Vec<Lifetime>,
}

/// Old name of [`ExtraMetrics`].
#[deprecated(note = "renamed to `ExtraMetrics`")]
pub type Beside = ExtraMetrics;

/// The remaining lifetime of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lifetime {
    pub machine: String,
    /// The certificate's user: `engine` or `node`.
    pub holder: &'static str,
    /// Negative if it has expired.
    pub days: i64,
}

/// The metrics, all with the prefix `skep_`.
pub fn text(picture: &Picture, extra: &ExtraMetrics) -> String {
    text_with_readings(picture, extra, &[])
}

/// As [`text`], with two gauges for each reading.
pub fn text_with_readings(picture: &Picture, extra: &ExtraMetrics, readings: &[Reading]) -> String {
    text_with_usage(picture, extra, readings, &Usage::default())
}

/// As [`text_with_readings`], with the known figures of `usage`.
#[doc(hidden)]
pub fn text_with_usage(
    picture: &Picture,
    extra: &ExtraMetrics,
    readings: &[Reading],
    usage: &Usage,
) -> String {
    let mut registry = Registry::with_prefix("skep");
    usage::register(usage, &mut registry);
    if !readings.is_empty() {
        let labels = |one: &Reading| {
            vec![("check", one.kind.as_str().into()), ("machine", one.machine.clone())]
        };
        let values = readings.iter().filter_map(|one| Some((labels(one), one.value?)));
        register_gauges(&mut registry, "check_value", "What a check has measured", values);
        let problems = readings.iter().map(|one| (labels(one), one.is_problem.into()));
        register_gauges(
            &mut registry,
            "check_problem",
            "Whether a check has found a problem",
            problems,
        );
    }
    register_nodes(picture, &mut registry);
    register_services(picture, &mut registry);
    register_probes(&extra.counts, &mut registry);
    let certificates = extra.certificates.iter();
    let days = certificates.map(|one| {
        let labels = vec![("machine", one.machine.clone()), ("holder", one.holder.to_owned())];
        (labels, one.days)
    });
    register_gauges(&mut registry, "certificate_days", "Days until a certificate expires", days);
    let mut text = String::new();
    // Writing to a `String` cannot fail.
    let _ = encode(&mut text, &registry);
    text
}

fn register_nodes(picture: &Picture, registry: &mut Registry) {
    let mut counts: BTreeMap<(&str, &str, &str), i64> = BTreeMap::new();
    for node in &picture.nodes {
        let rank = if node.rank == crate::Rank::Worker { "worker" } else { "manager" };
        *counts.entry((rank, node.state.as_str(), node.availability.as_str())).or_default() += 1;
    }
    let all = counts.into_iter().map(|((role, state, availability), count)| {
        (vec![("role", role), ("state", state), ("availability", availability)], count)
    });
    register_gauges(registry, "nodes", "Nodes of the swarm", all);
    let managers = picture.managers;
    let single = |count: usize| [(Vec::<(_, String)>::new(), gauge_value(count))];
    register_gauges(
        registry,
        "managers_reachable",
        "Reachable managers",
        single(managers.reachable),
    );
    register_gauges(
        registry,
        "managers_needed",
        "Managers that a quorum needs",
        single(managers.needed),
    );
    register_gauges(
        registry,
        "managers_spare",
        "Managers that can fail without losing the quorum",
        single(managers.spare),
    );
}

fn register_services(picture: &Picture, registry: &mut Registry) {
    let rows = || picture.services.iter();
    let of = |name: &str| vec![("service", name.to_owned())];
    let wanted = rows().map(|row| (of(&row.name), gauge_value(row.wanted)));
    register_gauges(
        registry,
        "service_tasks_wanted",
        "Desired number of tasks of a service",
        wanted,
    );
    let updated = rows().map(|row| (of(&row.name), gauge_value(row.updated)));
    register_gauges(
        registry,
        "service_tasks_updated",
        "Running tasks with the current specification of a service",
        updated,
    );
    let updating = rows().map(|row| {
        let state = if row.update.is_empty() { "none" } else { &row.update };
        (vec![("service", row.name.clone()), ("state", state.replace(' ', "_"))], 1)
    });
    register_gauges(registry, "service_update", "The state of a service's update", updating);
    // Report 0 for services without running tasks.
    let none = rows().enumerate().map(|(place, _)| ((place, Phase::Runs), 0));
    let mut counts: BTreeMap<(usize, Phase), i64> = none.collect();
    let tasks = picture.nodes.iter().flat_map(|node| &node.tasks).chain(&picture.waiting);
    tasks.for_each(|task| *counts.entry((task.service, task.phase)).or_default() += 1);
    let counts = counts.into_iter().filter_map(|((place, phase), count)| {
        let state = match phase {
            Phase::Begins => "starting",
            Phase::Runs => "running",
            Phase::Ends => "ending",
            Phase::Failed => "failed",
        };
        let service = picture.services.get(place)?.name.clone();
        Some((vec![("service", service), ("state", state.to_owned())], count))
    });
    register_gauges(registry, "service_tasks", "Tasks of a service", counts);
}

fn register_probes(counts: &Counts, registry: &mut Registry) {
    let requests = Family::<Labels, Counter>::default();
    let median = Family::<Labels, Gauge<f64, AtomicU64>>::default();
    for ((service, node), count) in counts {
        let labels = vec![("service", service.clone()), ("node", node.clone())];
        for (result, number) in [("answered", count.answered), ("lost", count.lost)] {
            let labels = [&labels[..], &[("result", result.to_owned())]].concat();
            requests.get_or_create(&labels).inc_by(number);
        }
        median.get_or_create(&labels).set(count.median / 1000.0);
    }
    registry.register("probe_requests", "Probe requests to a service", requests);
    let help = "Median response time of the last probe, in seconds";
    registry.register("probe_median_seconds", help, median);
}

fn register_gauges<Value: Into<String>>(
    registry: &mut Registry,
    name: &str,
    help: &str,
    all: impl IntoIterator<Item = (Vec<(&'static str, Value)>, i64)>,
) {
    let family = Family::<Labels, Gauge>::default();
    for (labels, value) in all {
        let labels: Labels = labels.into_iter().map(|(name, value)| (name, value.into())).collect();
        family.get_or_create(&labels).set(value);
    }
    registry.register(name, help, family);
}

fn gauge_value(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        probe::{Answers, add},
        sample,
    };

    #[test]
    fn metrics_of_an_update() {
        let answered =
            Answers { node: "worker1".into(), sent: 5, lost: 1, median: 2.5, ..Answers::default() };
        let mut extra = ExtraMetrics::default();
        add(&mut extra.counts, "web", std::slice::from_ref(&answered));
        add(&mut extra.counts, "web", &[answered]);
        let machine = "worker1".into();
        extra.certificates.push(Lifetime { machine, holder: "engine", days: 1094 });
        let text = text(&sample::update().picture(), &extra);
        assert!(text.ends_with("# EOF\n"));
        // Metrics of a family are in random order.
        let mut lines: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        lines.sort_unstable();
        insta::assert_snapshot!(lines.join("\n"));
    }

    #[test]
    fn a_probe_without_responses_has_no_median() {
        let lost = Answers { node: "worker1".into(), sent: 5, lost: 5, ..Answers::default() };
        let mut extra = ExtraMetrics::default();
        add(&mut extra.counts, "web", &[lost]);
        let text = text(&Picture::default(), &extra);
        let expected = "skep_probe_median_seconds{service=\"web\",node=\"worker1\"} NaN\n";
        assert!(text.contains(expected), "{text}");
    }
}
