//! What an update does to the running tasks of a service. The rules are those of swarmkit's `IsTaskDirty`.

use serde_json::Value;

use super::{Action, Desired, Step};
use crate::{
    Kind,
    change::{Change, PAUSED, is_ignored_placement},
    job_labels::has_schedule,
    pins::LABEL_PREFIX,
    spec::is_job,
};

/// What a step does to running tasks, from the least to the most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum TaskEffect {
    /// They keep running.
    Keeps,
    /// Some or all of them stop, without a replacement.
    Stops,
    /// Those on nodes that the new placement excludes are replaced.
    Moves,
    /// All are replaced.
    Replaces,
}

impl TaskEffect {
    const ALL: [Self; 4] = [Self::Keeps, Self::Stops, Self::Moves, Self::Replaces];

    /// Returns the words of a plan for it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Keeps => "its tasks keep running",
            Self::Stops => "stops tasks",
            Self::Moves => "tasks whose constraints no longer match move",
            Self::Replaces => "replaces tasks with a rolling update",
        }
    }

    /// Returns the effect that the line of a plan ends with, if it names one.
    pub fn named_in(line: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|effect| line.ends_with(effect.as_str()))
    }
}

impl Step {
    /// Returns what it does to running tasks.
    pub fn effect(&self) -> TaskEffect {
        match &self.action {
            _ if self.kind != Kind::Service => TaskEffect::Keeps,
            Action::Create | Action::Keep => TaskEffect::Keeps,
            Action::Prune => TaskEffect::Stops,
            // Every update runs a job again, and removes the tasks of a scheduled one.
            Action::Update(changes) if self.is_job() || is_ignored_placement(changes) => {
                TaskEffect::Replaces
            }
            Action::Update(changes) => {
                changes.iter().map(find_effect).max().unwrap_or(TaskEffect::Keeps)
            }
        }
    }

    fn is_job(&self) -> bool {
        matches!(&self.desired, Desired::Service(spec) if is_job(spec) || has_schedule(spec))
    }
}

impl Change {
    /// Returns the constraints that it adds, and those that it removes.
    fn diff_constraints(&self) -> (Vec<&str>, Vec<&str>) {
        fn list(value: Option<&Value>) -> Vec<&str> {
            value
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
                .collect()
        }
        let (old, new) = (list(self.old.as_ref()), list(self.new.as_ref()));
        let added = new.iter().copied().filter(|one| !old.contains(one)).collect();
        (added, old.into_iter().filter(|one| !new.contains(one)).collect())
    }

    /// Returns whether it only pins a service to the node of its volumes.
    pub fn is_pin(&self) -> bool {
        let (added, removed) = self.diff_constraints();
        self.field == CONSTRAINTS
            && removed.is_empty()
            && !added.is_empty()
            && added.into_iter().all(is_pin)
    }
}

const CONSTRAINTS: &str = "TaskTemplate.Placement.Constraints";

fn is_pin(constraint: &str) -> bool {
    constraint.strip_prefix("node.labels.").is_some_and(|label| label.starts_with(LABEL_PREFIX))
}

fn find_effect(change: &Change) -> TaskEffect {
    let count = |value: &Option<Value>| value.as_ref().and_then(Value::as_u64);
    let field = change.field.as_str();
    match field {
        "Mode.Replicated.Replicas" if count(&change.new) < count(&change.old) => TaskEffect::Stops,
        // A pin names the node on which the task has its data.
        CONSTRAINTS if !change.diff_constraints().0.into_iter().all(is_pin) => TaskEffect::Moves,
        _ if field.starts_with("TaskTemplate.Placement.") => TaskEffect::Keeps,
        _ if field.starts_with("TaskTemplate.") || field.starts_with("EndpointSpec.") => {
            TaskEffect::Replaces
        }
        PAUSED => TaskEffect::Replaces,
        _ => TaskEffect::Keeps,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{TaskEffect::*, *};
    use crate::change::diff_specs;

    fn effect_of(old: &Value, new: Value) -> TaskEffect {
        let step = Step::new(Kind::Service, "web", Action::Update(diff_specs(old, &new)));
        Step { desired: Desired::Service(new), ..step }.effect()
    }

    #[test]
    fn only_changes_of_the_tasks_or_their_ports_replace_them() {
        let old = json!({"Mode": {"Replicated": {"Replicas": 2}}, "Labels": {}, "UpdateConfig": {},
            "EndpointSpec": {}, "TaskTemplate": {"ContainerSpec": {"Image": "a"},
            "Placement": {"Constraints": ["node.role==worker"]}}});
        let pin = "node.labels.skep.volume.db==here";
        let placed = "/TaskTemplate/Placement";
        for (path, value, expected) in [
            ("/Labels", json!({"a": "b"}), Keeps),
            ("/UpdateConfig", json!({"FailureAction": "continue"}), Keeps),
            ("/Mode/Replicated/Replicas", json!(3), Keeps),
            ("/Mode/Replicated/Replicas", json!(0), Stops),
            (placed, json!({}), Keeps),
            (placed, json!({"Constraints": ["node.role==worker", pin]}), Keeps),
            (placed, json!({"Constraints": ["node.role==manager", pin]}), Moves),
            (placed, json!({"MaxReplicas": 1}), Replaces),
            ("/EndpointSpec", json!({"Ports": [{"TargetPort": 80}]}), Replaces),
            ("/TaskTemplate/ContainerSpec/Image", json!("b"), Replaces),
        ] {
            let mut new = old.clone();
            *new.pointer_mut(path).unwrap() = value.clone();
            assert_eq!(effect_of(&old, new), expected, "{path}: {value}");
        }
    }

    #[test]
    fn any_change_runs_a_job_again() {
        let job = |label: &str| json!({"Mode": {"GlobalJob": {}}, "Labels": {"a": label}});
        assert_eq!(effect_of(&job("1"), job("2")), Replaces);
    }
}
