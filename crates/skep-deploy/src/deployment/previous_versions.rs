//! Swarm's own rollback, for stacks without `safe-deploy`. A swarm only knows the previous version of each service, so a
//! mark says which services the last deployment has updated.

use serde::Deserialize;
use serde_json::Value;
use skep_access::{
    Cluster, ClusterError,
    store::marks::{self, Deployed},
};
use skep_engine::{Engine, filters_json};
use skep_service::{
    api::{FailureAction, Id, RestartCondition, Service, Task, TaskState},
    stack::{Action, NAMESPACE_LABEL, Plan, check_name},
};
use tokio_util::sync::CancellationToken;

use crate::images::short_digest;

/// The specifications of a service as the engine has written them: their digests are stored.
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

/// Records the versions that a plan is about to replace. After a rollback, there are none to return to.
pub(crate) async fn record_deployment(
    cluster: &Cluster,
    manager: &Engine,
    plan: &Plan,
    is_rollback: bool,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    if plan.is_done() {
        return Ok(());
    }
    let services = list_services(manager, &plan.stack, cancel).await?;
    let updates =
        plan.steps.iter().filter(|step| !is_rollback && matches!(step.action, Action::Update(_)));
    let updated = updates
        .filter_map(|step| services.iter().find(|(one, _)| step.id.as_ref() == Some(&one.id)));
    let replaced = updated.map(|(_, written)| short_digest(written.spec.to_string())).collect();
    let name = &cluster.record().name;
    marks::deployment(cluster.home(), name, &plan.stack).set(Deployed { replaced })?;
    skep_access::team::publish_state(cluster.home(), name).await
}

/// Returns the services to roll back, with their names: those that the last deployment through `cluster` has updated, and that
/// are unchanged since. Without such a deployment, all with a previous version. Omits jobs, which would run again.
///
/// # Errors
/// [`ClusterError::Request`] for an unknown stack; [`ClusterError::Engine`], [`ClusterError::Store`].
pub async fn plan_rollback(
    cluster: Option<&Cluster>,
    manager: &Engine,
    stack: &str,
    cancel: &CancellationToken,
) -> Result<Vec<(String, Id)>, ClusterError> {
    check_name(stack)?;
    let services = list_services(manager, stack, cancel).await?;
    if services.is_empty() {
        return Err(ClusterError::request(format!("nothing found in stack: {stack}")));
    }
    let last = cluster
        .map(|cluster| marks::deployment(cluster.home(), &cluster.record().name, stack).get())
        .transpose()?
        .flatten();
    let filters = filters_json(&[("label", &format!("{NAMESPACE_LABEL}={stack}"))]);
    let tasks: Vec<Task> = manager.get_json("/tasks", &[("filters", &filters)], cancel).await?;
    let due = services.into_iter().filter_map(|(service, written)| {
        let previous = written.previous_spec.filter(|previous| *previous != written.spec)?;
        let is_updated = match (&last, &service.update_status) {
            (Some(last), _) => last.replaced.contains(&short_digest(previous.to_string())),
            (None, status) => {
                status.as_ref().is_none_or(|one| !one.state.as_str().starts_with("rollback"))
            }
        };
        (is_updated && !is_job(&service, &tasks)).then_some((service.spec.name, service.id))
    });
    let mut due: Vec<_> = due.collect();
    due.sort();
    Ok(due)
}
