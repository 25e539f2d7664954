//! Starts tasks again that have ended and that their restart policy does not replace.
//!
//! An engine that restarts stops its containers. A server then exits with 0, which `on-failure` takes for its end.
//! Swarm has no request to restart one task, and a forced update may begin with the last one that runs. So a service
//! that still has running tasks is scaled up and down again: the scheduler fills the node that has lost tasks, and the
//! orchestrator removes from the fullest node, ended tasks first (swarmkit, `orchestrator/replicated/services.go`).

use std::{collections::BTreeSet, ops::ControlFlow, time::Duration};

use serde_json::Value;
use skep_context::{Context, poll_for};
use tokio_util::sync::CancellationToken;

use crate::{
    ServiceError, Services,
    api::{Id, Mode, TaskState},
    change::force_update,
    converge::{Slot, judge},
    list::PRESENT,
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Attempts to scale before an update is forced. On uneven nodes, the first may remove a running task instead.
const ROUNDS: usize = 3;

/// The number of a service's slots by the state of their tasks.
#[derive(Debug)]
struct SlotCounts {
    name: String,
    mode: Mode,
    running: u64,
    ended: u64,
    /// The tasks of all slots, except those that scaling removes.
    tasks: BTreeSet<Id>,
}

impl Services {
    /// Starts those of `tasks` again that have ended without a replacement. Returns whether there were any. Tasks that run
    /// keep running, except those of a global service, which is updated by its update settings.
    ///
    /// # Errors
    /// [`ServiceError::Late`] if the replacements do not run in time; as [`Services::scale`].
    pub async fn replace_ended_tasks(
        &self,
        service: &Id,
        tasks: &BTreeSet<Id>,
        context: Context<'_>,
    ) -> Result<bool, ServiceError> {
        let mut slots = self.count_slots(service, tasks, context.cancel).await?;
        if slots.ended == 0 {
            return Ok(false);
        }
        for _ in 0..ROUNDS {
            let (Mode::Replicated { replicas }, 1..) = (&slots.mode, slots.running) else { break };
            let replicas = replicas.unwrap_or(1);
            self.scale(service, replicas + slots.ended, context.cancel).await?;
            let running = slots.running + slots.ended;
            let grown =
                self.until_slots(service, tasks, |now| now.running >= running, context).await;
            // Also after an interruption, so that the service keeps its number of replicas.
            self.scale(service, replicas, &CancellationToken::new()).await?;
            // The number of slots does not tell: one that was removed keeps its older tasks.
            let before = grown?.tasks;
            let has_shrunk = |now: &SlotCounts| !before.is_subset(&now.tasks);
            slots = self.until_slots(service, tasks, has_shrunk, context).await?;
            if slots.ended == 0 {
                return Ok(true);
            }
        }
        let mut force = |spec: &mut Value| {
            force_update(spec);
            Ok(())
        };
        self.change(service, &mut force, context.cancel).await.map(|_| true)
    }

    /// Returns the first count that meets a condition.
    async fn until_slots(
        &self,
        service: &Id,
        tasks: &BTreeSet<Id>,
        is_met: impl Fn(&SlotCounts) -> bool,
        context: Context<'_>,
    ) -> Result<SlotCounts, ServiceError> {
        let polled = poll_for(
            "the slots of a service",
            context.cancel,
            POLL_INTERVAL,
            context.deadline(),
            async || {
                let now = self.count_slots(service, tasks, context.cancel).await?;
                Ok::<_, ServiceError>(if is_met(&now) {
                    ControlFlow::Break(now)
                } else {
                    ControlFlow::Continue(now)
                })
            },
        );
        polled.await?.met().map_err(|late| ServiceError::Late {
            service: late.name,
            waited: context.timeout,
            reason: format!(
                "its ended tasks are not replaced ({} running, {} ended)",
                late.running, late.ended
            ),
        })
    }

    async fn count_slots(
        &self,
        service: &Id,
        ended: &BTreeSet<Id>,
        cancel: &CancellationToken,
    ) -> Result<SlotCounts, ServiceError> {
        let filters = [("service", service.as_str()), PRESENT];
        let (service, mut tasks, nodes) = tokio::try_join!(
            self.service(service.as_str(), cancel),
            self.tasks(&filters, cancel),
            self.nodes(cancel)
        )?;
        tasks.retain(|task| task.desired_state < TaskState::Remove);
        let mut slots = SlotCounts {
            name: service.spec.name.clone(),
            mode: service.spec.mode.clone(),
            running: 0,
            ended: 0,
            tasks: tasks.iter().map(|task| task.id.clone()).collect(),
        };
        // A slot may also have tasks that ended earlier, and any of them may represent it.
        let stopped = tasks.iter().filter(|task| ended.contains(&task.id));
        let stopped: BTreeSet<_> = stopped.map(|task| Slot::of(&service, task)).collect();
        for (slot, task) in &judge(&service, &tasks, &nodes).slots {
            let is_over = task.desired_state > TaskState::Running && task.status.state.is_over();
            let was_stopped = ended.contains(&task.id);
            slots.running += u64::from(task.status.state == TaskState::Running && !was_stopped);
            slots.ended += u64::from(is_over && stopped.contains(slot));
        }
        Ok(slots)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_engine::fake::FakeEngine;
    use skep_model::Events;

    use super::*;

    #[tokio::test]
    async fn replacements_that_do_not_start_are_an_error() {
        let spec = json!({"Name": "web", "Mode": {"Replicated": {"Replicas": 2}}});
        let task = |slot: u8, desired, state| {
            json!({
                "ID": state, "ServiceID": "s", "Slot": slot, "NodeID": "n",
                "DesiredState": desired, "Status": {"State": state},
            })
        };
        let service = json!({"ID": "s", "Version": {"Index": 1}, "Spec": spec});
        let script = [
            ("GET /services", json!([service])),
            ("GET /services/s", service),
            ("POST /services/s/update", json!({})),
            ("GET /nodes", json!([{"ID": "n", "Status": {"State": "ready"}}])),
            ("GET /tasks", json!([task(1, "running", "running"), task(2, "shutdown", "complete")])),
        ];
        let manager =
            FakeEngine::start(script.map(|(request, body)| (request, vec![(200, body)]))).await;
        let events = Events::none();
        let cancel = CancellationToken::new();
        let context = Context::new(&events, &cancel).within(Duration::ZERO);
        let services = Services::new(&manager.engine);
        let replaced = services
            .replace_ended_tasks(&Id::new("s"), &[Id::new("complete")].into(), context)
            .await;
        let error = replaced.unwrap_err().to_string();
        assert!(error.contains("not replaced (1 running, 1 ended)"), "{error}");
    }
}
