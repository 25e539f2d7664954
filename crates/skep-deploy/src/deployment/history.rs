//! Which services the last deployment of a stack has updated. A swarm only knows the previous version of each.

use serde_json::Value;
use skep_access::{
    Cluster, ClusterError,
    store::marks::{self, Deployed},
};
use skep_engine::{Engine, filters_json};
use skep_service::{
    api::Id,
    stack::{Action, NAMESPACE_LABEL, Plan, check_name},
};
use tokio_util::sync::CancellationToken;

use crate::images::short_digest;

async fn list_services(
    manager: &Engine,
    stack: &str,
    cancel: &CancellationToken,
) -> Result<Vec<Value>, ClusterError> {
    let filters = filters_json(&[("label", &format!("{NAMESPACE_LABEL}={stack}"))]);
    Ok(manager.get_json("/services", &[("filters", &filters)], cancel).await?)
}

/// Records the versions that a plan is about to replace.
pub async fn record_deployment(
    cluster: &Cluster,
    manager: &Engine,
    plan: &Plan,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    if plan.is_done() {
        return Ok(());
    }
    let services = list_services(manager, &plan.stack, cancel).await?;
    let updates = plan.steps.iter().filter(|step| matches!(step.action, Action::Update(_)));
    let updated = updates.filter_map(|step| {
        services.iter().find(|one| step.id.as_ref().is_some_and(|id| one["ID"] == id.as_str()))
    });
    let replaced = updated.map(|service| short_digest(service["Spec"].to_string())).collect();
    Ok(marks::deployment(cluster.home(), &cluster.record().name, &plan.stack)
        .set(Deployed { replaced })?)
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
    let tasks: Vec<Value> = manager.get_json("/tasks", &[("filters", &filters)], cancel).await?;
    let has_completed = |service: &Value| {
        let own = tasks.iter().filter(|task| task["ServiceID"] == service["ID"]);
        let newest = own.max_by_key(|task| task["Version"]["Index"].as_u64());
        newest.is_some_and(|task| task["Status"]["State"] == "complete")
    };
    let due = services.iter().filter_map(|service| {
        let spec = &service["Spec"];
        let previous = service.get("PreviousSpec")?;
        let condition = &spec["TaskTemplate"]["RestartPolicy"]["Condition"];
        let runs_once = spec["UpdateConfig"]["FailureAction"] == "continue"
            && (condition == "none" || condition == "on-failure" && has_completed(service));
        let is_job = runs_once
            || ["ReplicatedJob", "GlobalJob"].iter().any(|job| spec["Mode"].get(job).is_some());
        let is_updated = match &last {
            Some(last) => last.replaced.contains(&short_digest(previous.to_string())),
            None => !service["UpdateStatus"]["State"]
                .as_str()
                .unwrap_or_default()
                .starts_with("rollback"),
        };
        (is_updated && !is_job && spec != previous)
            .then_some((spec["Name"].as_str()?.to_owned(), Id::new(service["ID"].as_str()?)))
    });
    let mut due: Vec<_> = due.collect();
    due.sort();
    Ok(due)
}
