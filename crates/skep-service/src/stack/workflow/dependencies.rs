//! Parses `depends_on`. Wrong names and conditions are only warnings, because `docker stack deploy` accepts such files.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::graph::leads_to;
use crate::{
    job_labels::has_schedule,
    spec::is_job,
    stack::{
        normalize::scalar_text,
        options::Rules,
        reader::{Cursor, parse_bool},
        scoped_name,
        yaml::{Content, Node},
    },
};

/// The state of a service that others wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Condition {
    /// Its containers are starting or running.
    Started,
    /// Its tasks run, which they only do after their health check has passed.
    Healthy,
    /// Its tasks have ended with status 0.
    Completed,
}

type Dependencies = BTreeMap<String, BTreeMap<String, Condition>>;

/// Pairs of a service and one that it depends on.
#[derive(Debug, Clone, Default, PartialEq)]
pub(in crate::stack) struct DependencyOptions {
    /// Those with `required: false`.
    pub(in crate::stack) optional: BTreeSet<(String, String)>,
    /// Those with `restart: true`.
    pub(in crate::stack) restarting: BTreeSet<(String, String)>,
}

/// Returns the dependencies among `services`, which are given with their keys in the file and their specs.
pub(in crate::stack) fn resolve_dependencies(
    stack: &str,
    services: Vec<(&str, &Cursor<'_>, &mut Value)>,
    rules: Rules,
) -> (Dependencies, DependencyOptions) {
    let mut flags = DependencyOptions::default();
    let keys: BTreeSet<_> = services.iter().map(|(key, ..)| *key).collect();
    let scheduled = BTreeSet::from_iter(
        services.iter().filter(|(.., spec)| has_schedule(spec)).map(|(key, ..)| *key),
    );
    let mut all = Dependencies::new();
    for (key, service, _) in
        services.iter().filter(|(_, one, _)| one.node.get("depends_on").is_some())
    {
        let (cursor, name) = (service.below("depends_on"), scoped_name(stack, key));
        for (other, options) in list_entries(cursor.node) {
            let option = |key| options.get(key).and_then(scalar_text);
            let condition = match option("condition").unwrap_or("service_started") {
                "service_started" => Condition::Started,
                "service_healthy" => Condition::Healthy,
                "service_completed_successfully" => Condition::Completed,
                unknown => {
                    cursor.note(format!("unknown condition `{unknown}`: not waiting for {other}"));
                    continue;
                }
            };
            let dependency = scoped_name(stack, other);
            let is_optional = option("required").and_then(parse_bool) == Some(false);
            if !keys.contains(other) {
                if !is_optional {
                    cursor.note(format!("service {other} not found: not waiting for it"));
                }
            } else if scheduled.contains(other) {
                cursor.note(format!("{other} is a scheduled job: not waiting for it"));
            } else if depends_on(&all, &dependency, &name) {
                cursor.note(format!("circular dependency: {key} does not wait for {other}"));
            } else {
                let pair = (name.clone(), dependency.clone());
                flags.optional.extend(is_optional.then(|| pair.clone()));
                match option("restart").and_then(parse_bool) {
                    Some(true) if rules == Rules::Compose => drop(flags.restarting.insert(pair)),
                    Some(true) => {
                        cursor.note("`restart` has no effect without `rules = \"compose\"`");
                    }
                    _ => {}
                }
                all.entry(name.clone()).or_default().insert(dependency, condition);
            }
        }
    }
    let awaited = all.values().flatten().filter(|(_, one)| **one == Condition::Completed);
    let awaited: BTreeSet<_> = awaited.map(|(name, _)| name).collect();
    for (key, _, spec) in services {
        if awaited.contains(&scoped_name(stack, key)) {
            allow_completion(spec);
        }
    }
    (all, flags)
}

/// Returns the names of either form, each with its options.
fn list_entries(node: &Node) -> Vec<(&str, &Node)> {
    match &node.content {
        Content::List(items) => {
            items.iter().filter_map(|one| Some((scalar_text(one)?, one))).collect()
        }
        Content::Map(entries) => entries.iter().map(|one| (one.key.as_str(), &one.value)).collect(),
        Content::Scalar { .. } => scalar_text(node).map(|name| (name, node)).into_iter().collect(),
    }
}

/// Whether a service is `other`, or waits for it through any others.
fn depends_on(all: &Dependencies, service: &str, other: &str) -> bool {
    leads_to(service, other, |name| all.get(name).into_iter().flat_map(BTreeMap::keys))
}

/// Unless a service is a job, Swarm restarts a task that has completed, and counts it as the failure of an update: a
/// rollback would then run the previous version again.
fn allow_completion(spec: &mut Value) {
    if is_job(spec) {
        return;
    }
    let policy = &mut spec["TaskTemplate"]["RestartPolicy"];
    if policy.is_null() {
        *policy = json!({"Condition": "none"});
    } else if !matches!(policy["Condition"].as_str(), Some("none" | "on-failure")) {
        policy["Condition"] = "on-failure".into();
    }
    let update = &mut spec["UpdateConfig"];
    if update.is_null() {
        *update = json!({"Parallelism": 1});
    }
    update["FailureAction"] = "continue".into();
    if update["Order"] == "start-first" {
        update["Order"] = "stop-first".into();
    }
}

/// Groups services so that each comes after those that it depends on.
pub(in crate::stack) fn sort_into_waves<'n>(
    mut left: BTreeSet<&'n str>,
    all: &Dependencies,
) -> Vec<BTreeSet<&'n str>> {
    let mut waves = Vec::new();
    loop {
        let waits = |name: &&str| {
            all.get(*name).into_iter().flatten().any(|(other, _)| left.contains(other.as_str()))
        };
        let (later, wave): (BTreeSet<_>, BTreeSet<_>) = left.iter().copied().partition(waits);
        if later.is_empty() || wave.is_empty() {
            waves.push(left);
            return waves;
        }
        waves.push(wave);
        left = later;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_for_servers_never_run_a_completed_task_again() {
        let mut spec = json!({
            "TaskTemplate": {"RestartPolicy": {"Condition": "any", "MaxAttempts": 3}},
            "UpdateConfig": {"Parallelism": 2, "FailureAction": "rollback", "Order": "start-first"},
        });
        allow_completion(&mut spec);
        let wanted = json!({
            "TaskTemplate": {"RestartPolicy": {"Condition": "on-failure", "MaxAttempts": 3}},
            "UpdateConfig": {"Parallelism": 2, "FailureAction": "continue", "Order": "stop-first"},
        });
        assert_eq!(spec, wanted);
    }
}
