//! What a service mounts, and how healthy it is.

use serde::Serialize;
use skep_api::{Service, Task, TaskState};

/// Details of a service, as texts. The command of a health check is omitted, because it may contain a password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ServiceDetails {
    pub health: String,
    pub mounts: Vec<String>,
    pub secrets: Vec<String>,
    pub configs: Vec<String>,
}

impl ServiceDetails {
    pub(crate) fn of(service: &Service, tasks: &[Task]) -> Self {
        let container = &service.spec.task_template.container_spec.rest;
        let describe = |list: &str, source: &str, target: &str| {
            let all = container.get(list).and_then(|list| list.as_array()).into_iter().flatten();
            let texts = all.filter_map(|one| {
                let source = one[source].as_str().or(one["Type"].as_str())?;
                let mode = if one["ReadOnly"] == true { " (read-only)" } else { "" };
                Some(format!("{source} → {}{mode}", one.pointer(target)?.as_str()?))
            });
            texts.collect()
        };
        let own = tasks.iter().filter(|task| task.service_id == service.id);
        let count = |state| own.clone().filter(|task| task.status.state == state).count();
        let failed =
            own.clone().filter(|task| task.status.err.contains("unhealthy container")).count();
        // A task only runs once its check has passed, and ends when it fails.
        let health = match container.get("Healthcheck").and_then(|check| check["Test"][0].as_str())
        {
            Some("NONE") => "not checked".into(),
            None if failed == 0 => "only checked if the image has a check".into(),
            _ => format!(
                "{} healthy, {} starting, {failed} ended as unhealthy",
                count(TaskState::Running),
                count(TaskState::Starting)
            ),
        };
        Self {
            health,
            mounts: describe("Mounts", "Source", "/Target"),
            secrets: describe("Secrets", "SecretName", "/File/Name"),
            configs: describe("Configs", "ConfigName", "/File/Name"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn details_name_files_and_count_tasks_by_health() {
        let container = json!({
            "Healthcheck": {"Test": ["CMD", "ping", "--password=x"]},
            "Mounts": [{"Type": "volume", "Source": "db", "Target": "/db", "ReadOnly": true}],
            "Secrets": [{"SecretName": "token.2", "File": {"Name": "token"}}],
        });
        let service = json!({"ID": "s", "Spec": {"TaskTemplate": {"ContainerSpec": container}}});
        let task = |state, error| json!({"ID": state, "ServiceID": "s", "Status": {"State": state, "Err": error}});
        let tasks = [task("running", ""), task("failed", "dockerexec: unhealthy container")];
        let details = ServiceDetails::of(
            &from_value(service).unwrap(),
            &tasks.map(|one| from_value(one).unwrap()),
        );
        assert_eq!(details.health, "1 healthy, 0 starting, 1 ended as unhealthy");
        assert_eq!(
            [details.mounts, details.secrets].concat(),
            ["db → /db (read-only)", "token.2 → token"]
        );
    }
}
