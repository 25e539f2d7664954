//! The history of a stack, as a table and as JSON.

use std::time::SystemTime;

use jiff::Timestamp;
use serde_json::{Value, json};
use skep_cluster::revisions::{Outcome, Revision};
use skep_service::stack::{Action, Step};

use crate::{
    screens::{ago, change_words::describe_changes},
    table::Table,
};

/// The number of services whose changes a row of the table names.
const NAMED_SERVICES: usize = 3;

/// Returns a table with one row for each revision of a stack.
pub fn format_history(stack: &str, revisions: &[Revision], now: SystemTime) -> String {
    let mut table = Table::new(["REVISION", "CREATED", "BY", "COMMIT", "OUTCOME", "CHANGES"]);
    for revision in revisions {
        let created = Timestamp::from_second(revision.created.cast_signed()).ok();
        let suffix = if revision.is_modified { "-dirty" } else { "" };
        table.row([
            revision.number.to_string(),
            format!("{} ago", ago(created, now)),
            revision.deployer.clone().unwrap_or("-".into()),
            revision.commit.as_ref().map_or("-".into(), |commit| format!("{commit:.7}{suffix}")),
            describe_outcome(revision),
            summarize_changes(stack, revision),
        ]);
    }
    table.to_string()
}

fn describe_outcome(revision: &Revision) -> String {
    match (revision.outcome, revision.returned_to) {
        (Outcome::Good, _) => "good".into(),
        (Outcome::Failed, None) => "failed".into(),
        (Outcome::Failed, Some(number)) => format!("failed, back to {number}"),
        _ => "unconfirmed".into(),
    }
}

fn summarize_changes(stack: &str, revision: &Revision) -> String {
    let steps = revision.list_changes();
    let describe = |step: &Step| {
        let name = step.name.strip_prefix(&format!("{stack}_")).unwrap_or(&step.name);
        format!("{name}: {}", describe_action(&step.action).join(", "))
    };
    let mut parts = Vec::from_iter(steps.iter().take(NAMED_SERVICES).map(describe));
    let more = steps.len() - parts.len();
    parts.extend((more > 0).then(|| format!("{more} more")));
    match revision.restores {
        Some(number) => format!("rollback to {number}"),
        None if parts.is_empty() => "found running".into(),
        None => parts.join("; "),
    }
}

fn describe_action(action: &Action) -> Vec<String> {
    match action {
        Action::Create => vec!["created".into()],
        Action::Update(changes) => describe_changes(changes),
        Action::Prune => vec!["removed".into()],
        Action::Keep => Vec::new(),
    }
}

/// Returns a revision for `--format json`, without the values of variables.
pub fn to_json(revision: &Revision) -> Value {
    let describe =
        |step: Step| json!({"service": step.name, "changes": describe_action(&step.action)});
    json!({
        "revision": revision.number,
        "created": revision.created,
        "deployer": revision.deployer,
        "commit": revision.commit,
        "dirty": revision.is_modified,
        "outcome": revision.outcome,
        "restores": revision.restores,
        "returned_to": revision.returned_to,
        "services": Vec::from_iter(revision.list_changes().into_iter().map(describe)),
    })
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn a_history_names_variables_without_their_values() {
        let fields = json!([["TaskTemplate.ContainerSpec.Env", ["KEY=hunter1"], ["KEY=hunter2"]]]);
        let failed = json!({
            "number": 2, "created": 0, "deployer": "ann@laptop", "commit": "0123456789ab", "is_modified": true,
            "outcome": "failed", "returned_to": 1,
            "changes": [{"action": "update", "service": "shop_web", "fields": fields}, {"action": "create", "service": "shop_db"}],
            "release": {"services": {}, "jobs": [], "dependencies": {}, "networks": {}},
        });
        let revisions = [serde_json::from_value(failed).unwrap()];
        let table = format_history("shop", &revisions, UNIX_EPOCH + Duration::from_secs(300));
        insta::assert_snapshot!(table, @r"
        REVISION   CREATED         BY           COMMIT          OUTCOME             CHANGES
        2          5 minutes ago   ann@laptop   0123456-dirty   failed, back to 1   web: variable KEY changed; db: created
        ");
        assert!(!to_json(&revisions[0]).to_string().contains("hunter"));
    }
}
