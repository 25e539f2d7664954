//! Checks that the cluster's alerts would reach their receiver.

use skep_deploy::alerts::Watchers;
use skep_model::{Reading, ReadingKind as Kind};
use skep_node::alerts::watcher::Report;

/// A watcher that does not answer is only a problem if none does, because other checks name its node.
pub(super) fn judge_watchers(watchers: &Watchers) -> Reading {
    judge_reports(&watchers.list_reports(), watchers.errors.first())
}

fn judge_reports(reports: &[&Report], error: Option<&String>) -> Reading {
    let waiting = reports
        .iter()
        .map(|one| one.ledger.outbox.len())
        .max()
        .and_then(|count| count.try_into().ok());
    let describe =
        |text: String, is_problem| Reading::new(Kind::Alerts, "", waiting, text, is_problem);
    let advise = |text: &str, fix: &'static str| {
        let mut reading = describe(text.into(), true);
        reading.advice = Some(fix.into());
        reading
    };
    let Some(sender) = reports.iter().max_by_key(|one| one.is_sender) else {
        return describe(error.cloned().unwrap_or("no watcher runs".into()), true);
    };
    let node = &sender.node;
    if reports.iter().any(|one| one.layout.as_ref().is_some_and(|layout| layout.is_copy)) {
        return describe("off, because this swarm is a copy".into(), false);
    }
    if let Some((one, reason)) = reports.iter().find_map(|one| Some((one, one.failure.as_ref()?))) {
        return describe(format!("{} cannot send a message: {reason}", one.node), true);
    }
    if let Some(reason) = &sender.heartbeat_failure {
        return describe(format!("{node} cannot call the heartbeat URL: {reason}"), true);
    }
    // A new watcher needs some rounds to find the others.
    let mut settled = reports.iter().filter(|one| one.rounds >= 4);
    if reports.iter().all(|one| one.observation.swarm.is_none() && one.rounds >= 4) {
        return advise(
            "no manager has a watcher, so nodes and services are not watched",
            "set the availability of a manager to `active`",
        );
    }
    if let Some(alone) =
        settled.clone().find(|one| one.peers.is_empty()).filter(|_| settled.nth(1).is_some())
    {
        let text = format!("the watcher on {} reaches no other one", alone.node);
        return advise(&text, "allow 7946/tcp, 7946/udp and 4789/udp between the nodes");
    }
    let open = match sender.ledger.list_reported().count() {
        0 => "none is open".into(),
        count => format!("{count} open"),
    };
    describe(format!("sent by {node}; {open}"), false)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn judge(changes: Value) -> (String, bool) {
        let mut manager = json!({"node": "web1", "rounds": 9, "is_sender": true, "peers": ["web2"], "observation": {"swarm": []}});
        manager.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let reports = [json!({"node": "web2", "rounds": 9, "peers": ["web1"]}), manager];
        let reports = reports.map(|one| serde_json::from_value::<Report>(one).unwrap());
        let reading = judge_reports(&Vec::from_iter(&reports), None);
        (reading.text, reading.is_problem)
    }

    #[test]
    fn each_obstacle_to_a_message_is_a_problem() {
        assert_eq!(judge(json!({})), ("sent by web1; none is open".into(), false));
        assert!(!judge(json!({"rounds": 1, "peers": [], "observation": {}})).1);
        for (changes, expected) in [
            (json!({"failure": "429"}), "web1 cannot send a message: 429"),
            (json!({"heartbeat_failure": "404"}), "web1 cannot call the heartbeat URL: 404"),
            (
                json!({"observation": {}}),
                "no manager has a watcher, so nodes and services are not watched",
            ),
            (json!({"peers": []}), "the watcher on web1 reaches no other one"),
        ] {
            assert_eq!(judge(changes), (expected.into(), true));
        }
        assert!(judge_reports(&[], None).is_problem);
    }
}
