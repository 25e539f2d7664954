//! Describes the changes between two states.

use std::collections::{HashMap, HashSet};

use jiff::Timestamp;
use serde::Serialize;
use skep_api::Id;

use crate::picture::{NodeColumn, Phase, Picture, Rank, ServiceRow, TaskBox};

/// An event in the swarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct News {
    /// When the change was noticed.
    pub at: Timestamp,
    /// `web.3 running on worker1`
    pub text: String,
}

impl Picture {
    /// Describes the changes since an earlier state, one per line.
    pub fn news(&self, before: &Self) -> Vec<String> {
        let mut news = Vec::new();
        let were: HashMap<&Id, &ServiceRow> =
            before.services.iter().map(|row| (&row.id, row)).collect();
        for row in &self.services {
            news.extend(of_service(row, were.get(&row.id).copied()));
        }
        let gone =
            before.services.iter().filter(|was| self.services.iter().all(|n| n.id != was.id));
        news.extend(gone.map(|was| format!("{} removed", was.name)));
        let were: HashMap<&Id, &NodeColumn> =
            before.nodes.iter().map(|node| (&node.id, node)).collect();
        let known: HashSet<(&Id, Phase)> =
            before.nodes.iter().flat_map(|node| &node.tasks).map(id_and_phase).collect();
        for node in &self.nodes {
            news.extend(of_node(node, were.get(&node.id).copied()));
            let new = node.tasks.iter().filter(|task| !known.contains(&id_and_phase(task)));
            let told = new.filter(|task| task.phase != Phase::Ends);
            news.extend(told.map(|task| {
                let why = if task.error.is_empty() { "" } else { ": " };
                format!(
                    "{} {} on {}{why}{}",
                    task.name,
                    phase_name(task.phase),
                    node.name,
                    task.error
                )
            }));
        }
        let gone = before.nodes.iter().filter(|was| self.nodes.iter().all(|n| n.id != was.id));
        news.extend(gone.map(|was| format!("{} removed", was.name)));
        news
    }
}

fn phase_name(phase: Phase) -> &'static str {
    match phase {
        Phase::Begins => "starting",
        Phase::Runs => "running",
        Phase::Ends => "stopping",
        Phase::Failed => "failed",
    }
}

fn id_and_phase(task: &TaskBox) -> (&Id, Phase) {
    (&task.id, task.phase)
}

fn of_service(row: &ServiceRow, was: Option<&ServiceRow>) -> Option<String> {
    let name = &row.name;
    let Some(was) = was else { return Some(format!("{name} created")) };
    if row.image != was.image {
        return Some(format!("{name} updating from {} to {}", was.image, row.image));
    }
    if row.update != was.update {
        let now = if row.update.is_empty() { "update completed" } else { row.update.as_str() };
        return Some(format!("{name}: {now}"));
    }
    let is_scaled = row.is_scaled && row.wanted != was.wanted;
    is_scaled.then(|| format!("{name} scaled from {} to {}", was.wanted, row.wanted))
}

fn of_node(node: &NodeColumn, was: Option<&NodeColumn>) -> Option<String> {
    let name = &node.name;
    let Some(was) = was else { return Some(format!("{name} joined")) };
    if was.trouble() != node.trouble() {
        let now = if node.trouble().is_empty() { "ready" } else { node.trouble() };
        return Some(format!("{name}: {now}"));
    }
    (was.rank != node.rank).then(|| match node.rank {
        Rank::Leader => format!("{name} is the leader"),
        rank => format!("{name} is now a {}", rank.as_str()),
    })
}
