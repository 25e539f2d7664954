//! Update settings that skep chooses for a single update.
//!
//! The settings stay in the service, because restoring them would be another update, and the version that a rollback
//! returns to. A label marks them, so that plans compare what the files say.

use serde_json::{Value, json};

use crate::{
    change::{QUICK_LABEL, diff_specs},
    stack::{StackService, overlap::can_overlap},
};

const UNATTENDED_LABEL: &str = "skep.unattended-update";

/// All new tasks start at once, before the old ones stop. Swarm needs seconds to stop a task.
fn quick_settings() -> Value {
    json!({"Parallelism": 0, "Order": "start-first"})
}

fn unattended_settings() -> Value {
    json!({"Parallelism": 1, "FailureAction": "continue"})
}

impl StackService {
    /// Lets new tasks start before the old ones stop, unless the service has update settings of its own, or two versions
    /// of it cannot run side by side. Plans ignore this: it only applies if the service is updated anyway.
    pub fn update_quickly(&mut self) {
        if self.spec["UpdateConfig"].is_null() && can_overlap(&self.spec) {
            self.spec["UpdateConfig"] = quick_settings();
            self.spec["Labels"][QUICK_LABEL] = "true".into();
        }
    }
}

/// Lets the update of a `ServiceSpec` with one task complete, although that task fails. It is for a service that waits for
/// its node, and has no update settings of its own.
///
/// An engine that is starting may reject a task with "swarm is not active". Swarm replaces that task, but would leave the
/// update paused permanently.
pub fn update_unattended(spec: &mut Value) {
    spec["UpdateConfig"] = unattended_settings();
    spec["Labels"][UNATTENDED_LABEL] = "true".into();
}

/// Returns a specification without temporary settings. Settings that were changed since stay.
pub(super) fn as_written(spec: &Value) -> Value {
    let mut spec = spec.clone();
    let wrap = |settings: &Value| json!({"UpdateConfig": settings});
    for (label, settings) in
        [(QUICK_LABEL, quick_settings()), (UNATTENDED_LABEL, unattended_settings())]
    {
        let labels = spec.get_mut("Labels").and_then(Value::as_object_mut);
        if labels.and_then(|labels| labels.remove(label)).is_some()
            && diff_specs(&wrap(&spec["UpdateConfig"]), &wrap(&settings)).is_empty()
        {
            spec["UpdateConfig"] = Value::Null;
        }
    }
    spec
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::stack::{ComposeFile, Project};

    /// Returns the specification of a service with these keys: as written, and for quick updates.
    fn load(keys: &str) -> (Value, Value) {
        let text = format!(
            "services: {{a: {{image: a, {keys}}}}}\nvolumes: {{data: }}\n\
             networks: {{node: {{external: true, name: host}}}}"
        );
        let files = [ComposeFile { name: "c.yaml".into(), text }];
        let mut project = Project::load("s", &files, "/".as_ref(), &BTreeMap::new()).unwrap();
        let written = project.services[0].spec.clone();
        project.services[0].update_quickly();
        (written, project.services.remove(0).spec)
    }

    #[test]
    fn only_services_that_can_run_twice_start_first() {
        for keys in ["", "ports: ['80:80']", "volumes: ['data:/a:ro', /b]", "tmpfs: /a"] {
            let (written, quick) = load(keys);
            assert_eq!(quick["UpdateConfig"]["Order"], "start-first", "{keys}");
            assert_eq!(diff_specs(&as_written(&quick), &written), [], "{keys}");
        }
        for keys in [
            "volumes: ['data:/a']",
            "volumes: ['/srv:/a']",
            "ports: [{target: 80, published: 80, mode: host}]",
            "networks: [node]",
            "restart: 'no'",
            "deploy: {mode: replicated-job}",
            "deploy: {update_config: {order: stop-first}}",
            "deploy: {placement: {max_replicas_per_node: 1}}",
            "deploy: {resources: {reservations: {memory: 1G}}}",
        ] {
            let (written, quick) = load(keys);
            assert_eq!(quick, written, "{keys}");
        }
    }

    #[test]
    fn plans_ignore_an_unattended_update() {
        let (written, _) = load("");
        let mut running = written.clone();
        update_unattended(&mut running);
        assert_eq!(running["UpdateConfig"]["FailureAction"], "continue");
        assert_eq!(diff_specs(&as_written(&running), &written), []);
    }

    #[test]
    fn settings_that_were_changed_since_are_a_difference() {
        let (written, mut running) = load("");
        running["UpdateConfig"]["FailureAction"] = "pause".into();
        assert_eq!(diff_specs(&as_written(&running), &written), []);
        running["UpdateConfig"]["FailureAction"] = "rollback".into();
        assert_ne!(diff_specs(&as_written(&running), &written), []);
    }
}
