//! The metrics of processors, memory, disks and routes. An unknown figure has no series.

#![expect(clippy::cast_precision_loss, reason = "Prometheus stores each value as a float")]

use std::sync::atomic::AtomicU64;

use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};

use super::Labels;
use crate::usage::{Load, NodeUsage, RouteUsage, ServiceUsage, TaskUsage, Usage};

/// The name of a gauge, its help text, and its value for a row.
type Figure<Row> = (&'static str, &'static str, fn(&Row) -> Option<f64>);

const LOADS: [Figure<Load>; 4] = [
    ("cpu_cores", "Processor cores in use", |load| Some(load.cpu_percent? / 100.0)),
    ("cpu_limit_cores", "Processor cores that can be used", |load| {
        Some(load.cpu_limit_percent? / 100.0)
    }),
    ("memory_bytes", "Memory in use", |load| Some(load.memory_bytes? as f64)),
    ("memory_limit_bytes", "Memory that can be used", |load| Some(load.memory_limit_bytes? as f64)),
];

const DISKS: [Figure<NodeUsage>; 2] = [
    ("disk_used_bytes", "Used space of the engine's file system", |node| {
        Some(node.disk?.used_bytes as f64)
    }),
    ("disk_size_bytes", "Size of the engine's file system", |node| {
        Some(node.disk?.size_bytes as f64)
    }),
];

const RESTARTS: [Figure<ServiceUsage>; 1] =
    [("restarts", "Restarts in Swarm's history of tasks", |service| Some(service.restarts as f64))];

const ROUTES: [Figure<RouteUsage>; 3] = [
    ("requests_per_second", "Recent rate of requests", |route| Some(route.requests_per_second)),
    ("errors_per_second", "Recent rate of server errors", |route| Some(route.errors_per_second)),
    ("p95_seconds", "95th percentile of recent response times", |route| route.p95_seconds),
];

pub(super) fn register(usage: &Usage, registry: &mut Registry) {
    let of_node = |node: &NodeUsage| vec![("node", node.name.clone())];
    let of_task = |task: &TaskUsage| {
        vec![
            ("service", task.service.clone()),
            ("task", task.name.clone()),
            ("node", task.node.clone()),
        ]
    };
    let of_route = |route: &RouteUsage| {
        vec![("route", route.name.clone()), ("service", route.service.clone())]
    };
    register_rows(
        registry,
        "task",
        &LOADS,
        usage.tasks.iter().map(|one| (of_task(one), &one.load)),
    );
    register_rows(
        registry,
        "node",
        &LOADS,
        usage.nodes.iter().map(|one| (of_node(one), &one.load)),
    );
    register_rows(registry, "node", &DISKS, usage.nodes.iter().map(|one| (of_node(one), one)));
    let services = usage.services.iter().map(|one| (vec![("service", one.name.clone())], one));
    register_rows(registry, "service", &RESTARTS, services);
    register_rows(registry, "route", &ROUTES, usage.routes.iter().map(|one| (of_route(one), one)));
}

fn register_rows<'a, Row: 'a>(
    registry: &mut Registry,
    prefix: &str,
    figures: &[Figure<Row>],
    rows: impl Iterator<Item = (Labels, &'a Row)>,
) {
    let rows = Vec::from_iter(rows);
    for (name, help, read) in figures.iter().filter(|_| !rows.is_empty()) {
        let family = Family::<Labels, Gauge<f64, AtomicU64>>::default();
        for (labels, value) in rows.iter().filter_map(|(labels, row)| Some((labels, read(row)?))) {
            // During an update, two tasks of one replica can run on one node.
            family.get_or_create(labels).inc_by(value);
        }
        registry.register(format!("{prefix}_{name}"), *help, family);
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        Picture,
        metrics::{ExtraMetrics, text_with_usage},
        sample,
    };

    #[test]
    fn only_known_figures_have_a_series() {
        let text =
            text_with_usage(&Picture::default(), &ExtraMetrics::default(), &[], &sample::usage());
        // Metrics of a family are in random order.
        let mut lines = Vec::from_iter(text.lines().filter(|line| line.contains('{')));
        lines.sort_unstable();
        insta::assert_snapshot!(lines.join("\n"));
    }
}
