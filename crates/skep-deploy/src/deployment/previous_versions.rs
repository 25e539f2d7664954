//! Swarm's own rollback, for stacks without [revisions](crate::revisions). A swarm only knows the previous version of each
//! service.

use serde::Deserialize;
use serde_json::Value;
use skep_access::ClusterError;
use skep_engine::{Engine, filters_json};
use skep_service::{
    api::{FailureAction, Id, RestartCondition, Service, Task, TaskState},
    stack::{NAMESPACE_LABEL, check_name},
};
use tokio_util::sync::CancellationToken;

/// The specifications of a service as the engine has written them.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WrittenSpecs {
    spec: Value,
    previous_spec: Option<Value>,
}

async fn list_services(
    manager: &Engine,
    stack: &str,
    cancel: &CancellationToken,
) -> Result<Vec<(Service, WrittenSpecs)>, ClusterError> {
    let filters = filters_json(&[("label", &format!("{NAMESPACE_LABEL}={stack}"))]);
    let all: Vec<Value> = manager.get_json("/services", &[("filters", &filters)], cancel).await?;
    let read = |one: &Value| Ok((Service::deserialize(one)?, WrittenSpecs::deserialize(one)?));
    let all: serde_json::Result<_> = all.iter().map(read).collect();
    all.map_err(|error| {
        ClusterError::request(format!("cannot read the services of {stack}: {error}"))
    })
}

/// Whether a rollback would run the service's tasks again, as those of a migration.
fn is_job(Service { id, spec, .. }: &Service, tasks: &[Task]) -> bool {
    let newest =
        tasks.iter().filter(|task| task.service_id == *id).max_by_key(|task| task.version.index);
    let has_completed = newest.is_some_and(|task| task.status.state == TaskState::Complete);
    let ignores_failures = spec
        .update_config
        .as_ref()
        .is_some_and(|update| update.failure_action == FailureAction::Continue);
    let has_ended = match spec.task_template.restart_policy.condition {
        RestartCondition::None => true,
        RestartCondition::OnFailure => has_completed,
        _ => false,
    };
    spec.mode.is_job() || ignores_failures && has_ended
}

/// Returns the services that have a previous version, with their names. Omits jobs, which would run again.
///
/// # Errors
/// [`ClusterError::Request`] for an unknown stack; [`ClusterError::Engine`].
pub async fn plan_rollback(
    manager: &Engine,
    stack: &str,
    cancel: &CancellationToken,
) -> Result<Vec<(String, Id)>, ClusterError> {
    check_name(stack)?;
    let services = list_services(manager, stack, cancel).await?;
    if services.is_empty() {
        return Err(ClusterError::request(format!("nothing found in stack: {stack}")));
    }
    let filters = filters_json(&[("label", &format!("{NAMESPACE_LABEL}={stack}"))]);
    let tasks: Vec<Task> = manager.get_json("/tasks", &[("filters", &filters)], cancel).await?;
    let due = services.into_iter().filter_map(|(service, written)| {
        let status = service.update_status.as_ref();
        let is_updated = written.previous_spec.is_some_and(|previous| previous != written.spec)
            && status.is_none_or(|one| !one.state.as_str().starts_with("rollback"));
        (is_updated && !is_job(&service, &tasks)).then_some((service.spec.name, service.id))
    });
    let mut due: Vec<_> = due.collect();
    due.sort();
    Ok(due)
}
