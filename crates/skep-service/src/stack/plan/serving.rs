//! Keeps the old version of a service with a host name serving while its new one fails.

use serde_json::{Value, json};

use crate::{
    change::Change,
    readiness::needs_program,
    routes::Route,
    spec::is_job,
    stack::{StackService, overlap::can_overlap},
};

impl StackService {
    /// Returns the route of a service, unless the service is a job.
    #[doc(hidden)]
    pub fn find_served_route(&self) -> Option<Route> {
        Route::of_spec(&self.spec).filter(|_| !is_job(&self.spec))
    }

    /// Fills in the update settings that the files leave open. New tasks start first if they can. Otherwise, with
    /// `rolls_back`, Swarm restores the old version after a crash, even if no client watches.
    ///
    /// An update that starts first only pauses: its old tasks still run, and Swarm's previous version may be an earlier
    /// failed one.
    #[doc(hidden)]
    pub fn update_safely(&mut self, rolls_back: bool) {
        let is_open = |value: &Value| value.as_str().is_none_or(str::is_empty);
        let may_start_first = can_overlap(&self.spec);
        let settings = &self.spec["UpdateConfig"];
        let (key, value) = if may_start_first && is_open(&settings["Order"]) {
            ("Order", "start-first")
        } else if rolls_back
            && settings["Order"] != "start-first"
            && is_open(&settings["FailureAction"])
        {
            ("FailureAction", "rollback")
        } else {
            return;
        };
        if settings.is_null() {
            self.spec["UpdateConfig"] = json!({"Parallelism": 1});
        }
        self.spec["UpdateConfig"][key] = value.into();
    }
}

/// Returns whether `changes` would restart an unfinished update with the tasks that it has. Swarm then stops the old task
/// of a slot, although the new one has never answered (swarmkit, `useExistingTask`).
pub(super) fn adopts_unready_tasks(known: &Value, changes: &[Change]) -> bool {
    let replaces_tasks = |change: &Change| {
        change.field.starts_with("TaskTemplate.")
            && !change.field.starts_with("TaskTemplate.Placement.")
    };
    matches!(known["UpdateStatus"]["State"].as_str(), Some("updating" | "paused"))
        && needs_program(&known["Spec"])
        && !changes.is_empty()
        && !changes.iter().any(replaces_tasks)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::stack::{ComposeFile, Project};

    #[test]
    fn only_open_settings_are_filled_in() {
        for (keys, rolls_back, expected) in [
            ("", true, ["start-first", ""]),
            ("deploy: {update_config: {delay: 1s}}", true, ["start-first", ""]),
            ("deploy: {update_config: {order: stop-first}}", true, ["stop-first", "rollback"]),
            ("volumes: ['/a:/a']", true, ["", "rollback"]),
            ("volumes: ['/a:/a']", false, ["", ""]),
            (
                "volumes: ['/a:/a'], deploy: {update_config: {failure_action: pause}}",
                true,
                ["", "pause"],
            ),
        ] {
            let text = format!("services: {{a: {{image: a, {keys}}}}}");
            let files = [ComposeFile { name: "c.yaml".into(), text }];
            let mut project = Project::load("s", &files, "/".as_ref(), &BTreeMap::new()).unwrap();
            for _ in 0..2 {
                project.services[0].update_safely(rolls_back);
                let settings = &project.services[0].spec["UpdateConfig"];
                let found =
                    ["Order", "FailureAction"].map(|key| settings[key].as_str().unwrap_or(""));
                assert_eq!(found, expected, "{keys}");
            }
        }
    }
}
