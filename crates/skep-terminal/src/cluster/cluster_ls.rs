//! The list of a store's clusters.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_cluster::Cluster;
use skep_model::{ClusterName, MachineState};

use crate::table::Table;

/// The number of machines in each state, or the reason why it is unknown.
pub type StateCounts = Result<BTreeMap<String, usize>, String>;

/// A JSON object for each cluster.
pub fn to_json(clusters: &[(&Cluster, StateCounts)], default: Option<&ClusterName>) -> Vec<Value> {
    to_json_by(clusters, |cluster| default == Some(&cluster.record().name))
}

/// As [`to_json`], for clusters whose names may repeat.
#[doc(hidden)]
pub fn to_json_by(
    clusters: &[(&Cluster, StateCounts)],
    is_default: impl Fn(&Cluster) -> bool,
) -> Vec<Value> {
    let value = |(cluster, states): &(&Cluster, StateCounts)| {
        let record = cluster.record();
        json!({
            "name": record.name,
            "driver": record.driver,
            "machines": record.machines.len(),
            "states": states.as_ref().ok(),
            "problem": states.as_ref().err(),
            "default": is_default(cluster),
        })
    };
    clusters.iter().map(value).collect()
}

/// A table in which the default cluster is marked with a star, like docker's current context.
pub fn render_table(clusters: &[(&Cluster, StateCounts)], default: Option<&ClusterName>) -> String {
    render_table_by(clusters, |cluster| default == Some(&cluster.record().name))
}

/// As [`render_table`], for clusters whose names may repeat.
#[doc(hidden)]
pub fn render_table_by(
    clusters: &[(&Cluster, StateCounts)],
    is_default: impl Fn(&Cluster) -> bool,
) -> String {
    let mut table = Table::new(["CLUSTER", "DRIVER", "MACHINES", "STATE"]);
    for (cluster, states) in clusters {
        let record = cluster.record();
        let star = if is_default(cluster) { " *" } else { "" };
        table.row([
            format!("{}{star}", record.name),
            record.driver.to_string(),
            record.machines.len().to_string(),
            summarize_states(states),
        ]);
    }
    table.to_string()
}

/// `Running` if all machines run, else `1 Running, 2 Stopped`.
fn summarize_states(states: &StateCounts) -> String {
    match states {
        Err(_) => MachineState::Failed.to_string(),
        Ok(counts) if counts.len() == 1 => counts.keys().next().cloned().unwrap_or_default(),
        Ok(counts) => {
            let parts = counts.iter().map(|(state, count)| format!("{count} {state}"));
            parts.collect::<Vec<_>>().join(", ")
        }
    }
}
