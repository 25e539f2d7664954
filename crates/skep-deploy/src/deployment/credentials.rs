//! Decides which unchanged services get the user's registry credentials again.
//!
//! Credentials only travel with an update, and every update overwrites the version that a rollback of the service returns
//! to (swarmkit, `manager/controlapi/service.go`). They cannot be read back for a comparison.

use serde_json::Value;
use skep_access::ClusterError;
use skep_service::{
    api::{Id, Task, TaskState},
    schedule::is_scheduled,
    spec::image::registry,
    stack::{Action, Plan},
};
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment};

impl Deployment {
    /// Leaves an unchanged service alone if it has a previous version, unless nodes reject its tasks. Without a cluster
    /// file, the user has asked for the renewal with this very command.
    pub(super) async fn plan_credentials(
        &self,
        plan: &mut Plan,
        current: &Current<'_>,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let has_login = |image: &str| self.options.credentials.contains_key(registry(image));
        let mut steps = Vec::from_iter(&mut plan.steps);
        steps.retain(|step| step.action == Action::Keep && step.image().is_some_and(has_login));
        if steps.is_empty() {
            return Ok(());
        }
        let written: Vec<Value> = current.access.manager.get_json("/services", &[], cancel).await?;
        for step in steps {
            let Some(known) = current.find_service(&step.name) else { continue };
            // An update would clear the runs of a scheduled job.
            if is_scheduled(&known.spec) {
                if !is_rejected(&known.id, &current.tasks) {
                    step.keep_credentials();
                }
                continue;
            }
            let has_rollback = written.iter().any(|one| {
                one["ID"] == known.id.as_str()
                    && one.get("PreviousSpec").is_some_and(|previous| *previous != one["Spec"])
            });
            if !has_rollback || known.spec.mode.is_job() {
                continue;
            }
            if self.options.checkout.is_some() && !is_rejected(&known.id, &current.tasks) {
                step.keep_credentials();
            } else {
                plan.warnings.push(format!(
                    "{} gets your registry credentials, so Swarm forgets its previous version",
                    step.name
                ));
            }
        }
        Ok(())
    }
}

/// Returns whether a replica was rejected, and does not run. The engines' words for a failed pull differ.
fn is_rejected(service: &Id, tasks: &[Task]) -> bool {
    let list_replicas = |state: TaskState| {
        let own =
            tasks.iter().filter(|task| task.service_id == *service && task.status.state == state);
        // A task on a node that is down keeps its last state, and the tasks of a global service have no slots.
        let own = own.filter(|task| state.is_over() || !task.desired_state.is_over());
        Vec::from_iter(own.map(|task| (task.slot, (task.slot == 0).then_some(&task.node_id))))
    };
    let running = list_replicas(TaskState::Running);
    list_replicas(TaskState::Rejected).iter().any(|replica| !running.contains(replica))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_rejection_counts_until_the_same_replica_runs() {
        let task = |slot: u64, node: &str, state: &str, desired: &str| {
            let task = json!({"ID": "t", "ServiceID": "a", "Slot": slot, "NodeID": node,
                "Status": {"State": state}, "DesiredState": desired});
            serde_json::from_value::<Task>(task).unwrap()
        };
        for (slot, other, expected) in [
            (1, task(1, "two", "running", "running"), false),
            (1, task(1, "two", "running", "shutdown"), true),
            (1, task(2, "one", "running", "running"), true),
            (0, task(0, "one", "running", "running"), false),
            (0, task(0, "two", "running", "running"), true),
        ] {
            let tasks = [task(slot, "one", "rejected", "shutdown"), other];
            assert_eq!(is_rejected(&Id::new("a"), &tasks), expected, "{tasks:?}");
            assert!(!is_rejected(&Id::new("b"), &tasks));
        }
    }
}
