//! The data that the tasks of a deployment lack.

use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_data::volumes::{DataGap, Inventory};
use skep_service::{
    Kind,
    pins::has_local_data,
    stack::{Action, Plan, Project},
};
use tokio_util::sync::CancellationToken;

use super::{Current, Preparations, pins::list_desired};

/// Returns the services that a plan creates or updates, each with whether it exists.
pub(super) fn list_changed(plan: &Plan) -> impl Iterator<Item = (&str, bool)> {
    let services = plan.steps.iter().filter(|step| step.kind == Kind::Service);
    services.filter_map(|step| match step.action {
        Action::Create => Some((step.name.as_str(), false)),
        Action::Update(_) => Some((step.name.as_str(), true)),
        Action::Keep | Action::Prune => None,
    })
}

/// Returns what the new tasks of a plan would lack.
pub(super) async fn find_gaps(
    project: &Project,
    plan: &Plan,
    current: &Current<'_>,
    cancel: &CancellationToken,
) -> Result<Vec<DataGap>, ClusterError> {
    let desired = list_desired(project, Some(current));
    let mut gaps = Vec::new();
    let is_other = |name: &str| desired.iter().all(|one| one.spec.name != name);
    let others = current.services.iter().filter(|one| is_other(&one.spec.name));
    let all: Vec<_> = desired.iter().chain(others).cloned().collect();
    let changed: Vec<_> = list_changed(plan).collect();
    for (name, exists) in changed {
        let Some(service) = desired.iter().find(|one| one.spec.name == name) else { continue };
        if exists || has_local_data(&service.spec) {
            gaps.extend(
                current.take_inventory(cancel).await?.list_gaps_among(service, &all, exists),
            );
        }
    }
    let pruned = plan.steps.iter().filter(|step| matches!(step.action, Action::Prune));
    let pruned: Vec<_> =
        pruned.filter(|step| step.kind == Kind::Service).map(|step| &step.name).collect();
    if !pruned.is_empty() {
        let inventory = current.take_inventory(cancel).await?;
        gaps.extend(inventory.list_deleted_with(|service| pruned.contains(&&service.spec.name)));
    }
    Ok(gaps)
}

/// Warns of the anonymous volumes of deployed services that their plan has not named. Only a container shows those that
/// its image declares.
pub async fn warn_of_new_anonymous_volumes(
    access: &SwarmAccess,
    plan: &Plan,
    needs: &Preparations,
    context: Context<'_>,
) {
    if list_changed(plan).next().is_none() {
        return;
    }
    match Inventory::take_briefly(access, context.cancel).await {
        Ok(inventory) => {
            let gaps = list_changed(plan).flat_map(|(name, _)| inventory.list_anonymous_gaps(name));
            for gap in gaps.filter(|gap| !needs.gaps.contains(gap)) {
                context.events.warn("", gap.to_string());
            }
        }
        Err(error) if error.is_cancelled() => {}
        Err(error) => {
            context.events.warn("", format!("cannot check for anonymous volumes: {error}"));
        }
    }
}
