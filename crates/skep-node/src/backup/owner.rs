//! Decides whether a swarm may write to a repository.
//!
//! A swarm that restarts from a copy of its state keeps its ID, and the hosts that it has left behind may return. So it
//! gets a higher *generation*, which is in a config of the swarm, and in the tags of its indexes.

use jiff::Timestamp;
use serde_json::{Value, json};
use skep_engine::{Engine, EngineError, filters_json};
use tokio_util::sync::CancellationToken;

use super::catalog::Snapshot;

/// The label of the config, with the generation as its value.
const GENERATION_LABEL: &str = "skep.backup.generation";

/// The swarm that writes backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    pub swarm: String,
    /// It is 0 until the swarm first restarts from a copy, or takes a repository over.
    pub generation: i64,
}

/// The swarm that a repository belongs to instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rival {
    OtherSwarm,
    Successor,
}

impl Owner {
    /// `snapshots` are in restic's order, the oldest first.
    pub fn find_rival(&self, snapshots: &[Snapshot]) -> Option<Rival> {
        // The clocks of two swarms can differ, so the generation counts before the order.
        let newest = snapshots
            .iter()
            .filter_map(|one| Some((read_tag(one), one.list_values("swarm").next()?)))
            .max_by_key(|(generation, _)| *generation);
        if newest.is_some_and(|(_, swarm)| swarm != self.swarm) {
            return Some(Rival::OtherSwarm);
        }
        (find_last_generation(snapshots) > self.generation).then_some(Rival::Successor)
    }
}

fn read_tag(snapshot: &Snapshot) -> i64 {
    snapshot.list_values("generation").find_map(|text| text.parse().ok()).unwrap_or(0)
}

/// Returns the highest generation that has written to a repository.
pub fn find_last_generation(snapshots: &[Snapshot]) -> i64 {
    snapshots.iter().map(read_tag).max().unwrap_or(0)
}

/// Returns the tag for a generation.
pub fn format_tag(generation: i64) -> String {
    format!("generation={generation}")
}

async fn list_configs(
    manager: &Engine,
    cancel: &CancellationToken,
) -> Result<Vec<Value>, EngineError> {
    let filters = filters_json(&[("label", GENERATION_LABEL)]);
    manager.get_json("/configs", &[("filters", &filters)], cancel).await
}

fn find_highest(configs: &[Value]) -> i64 {
    let read = |config: &Value| config["Spec"]["Labels"][GENERATION_LABEL].as_str()?.parse().ok();
    configs.iter().filter_map(read).max().unwrap_or(0)
}

/// # Errors
/// If the manager does not answer.
pub async fn read_generation(
    manager: &Engine,
    cancel: &CancellationToken,
) -> Result<i64, EngineError> {
    Ok(find_highest(&list_configs(manager, cancel).await?))
}

/// Gives the swarm a generation above its own and above `rival`, and returns it. It is at least the time, because a
/// restored state does not know the generations that came after it.
///
/// # Errors
/// If the manager does not answer.
pub async fn begin_generation(
    manager: &Engine,
    now: Timestamp,
    rival: i64,
    cancel: &CancellationToken,
) -> Result<i64, EngineError> {
    let earlier = list_configs(manager, cancel).await?;
    let generation = now.as_second().max(rival.max(find_highest(&earlier)).saturating_add(1));
    // A config needs a content; this is one line end.
    let config = json!({
        "Name": format!("skep-backup-generation.{generation}"),
        "Labels": {GENERATION_LABEL: generation.to_string()},
        "Data": "Cg==",
    });
    manager.post_json("/configs/create", &[], &config, cancel).await?;
    for id in earlier.iter().filter_map(|config| config["ID"].as_str()) {
        manager.delete(&format!("/configs/{id}"), &[], cancel).await?;
    }
    Ok(generation)
}

#[cfg(test)]
mod tests {
    use super::{Rival::*, *};

    #[test]
    fn only_the_last_generation_of_the_last_swarm_writes() {
        for (tags, generation, expected) in [
            ("live", 0, None),
            ("swarm=a", 0, None),
            ("swarm=a swarm=b", 9, Some(OtherSwarm)),
            ("swarm=b swarm=a", 0, None),
            ("swarm=a,generation=5 swarm=b", 5, None),
            ("swarm=a generation=5", 0, Some(Successor)),
            ("swarm=a,generation=5 swarm=a", 4, Some(Successor)),
            ("swarm=a,generation=5", 6, None),
        ] {
            let snapshots = Vec::from_iter(tags.split(' ').map(|one| Snapshot::with_tags("", one)));
            let owner = Owner { swarm: "a".into(), generation };
            assert_eq!(owner.find_rival(&snapshots), expected, "{tags}");
        }
    }
}
