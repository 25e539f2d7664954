//! The tables of processors, memory and routes. An unknown figure is `?`.

use std::time::Duration;

use serde_json::{Value, json};
use skep_view::usage::{Disk, Load, Usage};

use super::{
    list::List,
    units::{short_duration, short_size},
};

const UNKNOWN: &str = "?";

/// The subject of a table's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rows {
    Routes,
    Nodes,
    Services,
    Tasks,
}

const ROUTES: List = List {
    name: "routes",
    of: "*formatter.routeContext",
    fields: &[
        ("Name", "ROUTE"),
        ("Service", "SERVICE"),
        ("Rate", "REQUESTS/S"),
        ("Errors", "ERRORS"),
        ("P95", "P95"),
    ],
    table: "{{.Name}}\t{{.Service}}\t{{.Rate}}\t{{.Errors}}\t{{.P95}}",
    raw: &[],
};

const NODES: List = List {
    name: "nodes",
    of: "*formatter.nodeContext",
    fields: &[
        ("Name", "NODE"),
        ("CPU", "CPU"),
        ("Memory", "MEMORY"),
        ("Disk", "DISK"),
        ("Restarts", "RESTARTS"),
    ],
    table: "{{.Name}}\t{{.CPU}}\t{{.Memory}}\t{{.Disk}}\t{{.Restarts}}",
    raw: &[],
};

const SERVICES: List = List {
    name: "services",
    of: "*formatter.serviceContext",
    fields: &[
        ("Name", "SERVICE"),
        ("Tasks", "TASKS"),
        ("CPU", "CPU"),
        ("Memory", "MEMORY"),
        ("Restarts", "RESTARTS"),
    ],
    table: "{{.Name}}\t{{.Tasks}}\t{{.CPU}}\t{{.Memory}}\t{{.Restarts}}",
    raw: &[],
};

const TASKS: List = List {
    name: "tasks",
    of: "*formatter.taskContext",
    fields: &[
        ("Name", "TASK"),
        ("ID", "ID"),
        ("Node", "NODE"),
        ("CPU", "CPU"),
        ("Memory", "MEMORY"),
        ("Restarts", "RESTARTS"),
    ],
    table: "{{.Name}}\t{{.Node}}\t{{.CPU}}\t{{.Memory}}\t{{.Restarts}}",
    raw: &[],
};

impl Rows {
    /// The tables of the default screen. The longest is last, where a small terminal cuts off its idle rows.
    pub const OVERVIEW: [Self; 3] = [Self::Routes, Self::Nodes, Self::Services];

    /// Returns the columns of its table.
    pub fn list(self) -> &'static List {
        match self {
            Self::Routes => &ROUTES,
            Self::Nodes => &NODES,
            Self::Services => &SERVICES,
            Self::Tasks => &TASKS,
        }
    }

    /// Returns the fields of each line.
    pub fn to_fields(self, usage: &Usage) -> Vec<Value> {
        let with_load = |mut fields: Value, load: &Load, restarts: usize| {
            fields["CPU"] = format_cpu(load).into();
            fields["Memory"] = format_memory(load).into();
            fields["Restarts"] = restarts.into();
            fields
        };
        match self {
            Self::Routes => Vec::from_iter(usage.routes.iter().map(|one| {
                let has_requests = one.requests_per_second > 0.0;
                let errors = has_requests.then(|| {
                    format!("{:.1}%", 100.0 * one.errors_per_second / one.requests_per_second)
                });
                let p95 =
                    one.p95_seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
                let decimals = if one.requests_per_second < 1.0 { 2 } else { 1 };
                json!({
                    "Name": one.name,
                    "Service": one.service,
                    "Rate": format!("{:.decimals$}", one.requests_per_second),
                    "Errors": errors.unwrap_or_else(|| "-".into()),
                    "P95": p95.map_or_else(|| "-".into(), short_duration),
                })
            })),
            Self::Nodes => Vec::from_iter(usage.nodes.iter().map(|one| {
                with_load(
                    json!({"Name": one.name, "Disk": format_disk(one.disk)}),
                    &one.load,
                    one.restarts,
                )
            })),
            Self::Services => Vec::from_iter(usage.services.iter().map(|one| {
                let tasks = if one.completed {
                    "completed".into()
                } else {
                    format!("{}/{}", one.running, one.wanted)
                };
                with_load(json!({"Name": one.name, "Tasks": tasks}), &one.load, one.restarts)
            })),
            Self::Tasks => Vec::from_iter(usage.tasks.iter().map(|one| {
                with_load(
                    json!({"Name": one.name, "ID": one.id, "Node": one.node}),
                    &one.load,
                    one.restarts,
                )
            })),
        }
    }
}

/// Returns the tables, with empty lines between them. Among several, one without rows is omitted.
pub fn render_tables(usage: &Usage, tables: &[Rows]) -> String {
    let texts = tables.iter().filter_map(|rows| {
        let lines = rows.to_fields(usage);
        (!lines.is_empty() || tables.len() == 1).then(|| rows.list().table(&lines))
    });
    Vec::from_iter(texts).join("\n")
}

/// `97.0% / 100%`
pub(crate) fn format_cpu(load: &Load) -> String {
    let used = load.cpu_percent.map_or_else(|| UNKNOWN.into(), |percent| format!("{percent:.1}%"));
    load.cpu_limit_percent.map_or(used.clone(), |limit| format!("{used} / {limit:.0}%"))
}

/// `100MiB / 128MiB (78%)`
pub(crate) fn format_memory(load: &Load) -> String {
    match (load.memory_bytes, load.memory_limit_bytes) {
        (Some(used), Some(limit)) => format_part(used, limit),
        (Some(used), None) => short_size(used),
        (None, _) => UNKNOWN.into(),
    }
}

/// `9.0GiB / 40GiB (23%)`
fn format_disk(disk: Option<Disk>) -> String {
    disk.map_or_else(|| UNKNOWN.into(), |disk| format_part(disk.used_bytes, disk.size_bytes))
}

/// The percentage is rounded up, as by `df`.
fn format_part(used: u64, whole: u64) -> String {
    let percent = used.saturating_mul(100).div_ceil(whole.max(1));
    format!("{} / {} ({percent}%)", short_size(used), short_size(whole))
}

/// Returns a node's processor, memory and disk in few columns: `cpu 49% mem 7% disk 23%`.
pub(crate) fn summarize_node(load: &Load, disk: Option<Disk>) -> String {
    let percent =
        |used: u64, whole: u64| format!("{}%", used.saturating_mul(100).div_ceil(whole.max(1)));
    let cpu = load
        .cpu_percent
        .zip(load.cpu_limit_percent)
        .map(|(used, all)| format!("{:.0}%", 100.0 * used / all));
    let memory =
        load.memory_bytes.zip(load.memory_limit_bytes).map(|(used, all)| percent(used, all));
    let disk = disk.map(|disk| percent(disk.used_bytes, disk.size_bytes));
    let [cpu, memory, disk] =
        [cpu, memory, disk].map(|text| text.unwrap_or_else(|| UNKNOWN.into()));
    format!("cpu {cpu} mem {memory} disk {disk}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_node_is_unknown_in_each_table() {
        let tables = [Rows::Routes, Rows::Nodes, Rows::Services, Rows::Tasks];
        insta::assert_snapshot!(render_tables(&skep_view::sample::usage(), &tables));
    }
}
