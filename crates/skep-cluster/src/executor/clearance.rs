//! What precedes all operations: the guard, the images that moving tasks need, and the protection of their data.

use std::{sync::atomic::Ordering, time::Duration};

use skep_access::{Cluster, ClusterError, store::locks};
use skep_context::{Context, scaled};
use skep_data::volumes::{plan_protection, protect_ending_tasks};
use skep_deploy::images::{check_pulls_for_drain, plan_copies_for_drain};
use skep_lifecycle::{
    guard::{GuardApproval, Loss, guard, guard_demotion, membership},
    machines::switch_all::StandbyMode,
};
use skep_model::MachineName;
use skep_model::{Event, Events, Reason};
use skep_swarm::NodeId;

use super::{
    Executor, lock,
    locks::{Claim, HeldLocks},
};
use crate::operation::{Locks, Operation, Order, Phase, Risk};

/// Timeout for the cluster's lock, which is only needed to write the record.
const RECORD_TIMEOUT: Duration = Duration::from_secs(60);

/// What the operations of some phases need together. They have at most one kind of risk.
#[derive(Debug, Default)]
pub(super) struct Needs {
    pub(super) claim: Claim,
    pub(super) risk: Option<Risk>,
    /// Whether the tasks of all machines end.
    stops_cluster: bool,
}

impl Needs {
    pub(super) fn of(phases: &[Phase]) -> Self {
        let mut needs = Self::default();
        for description in
            phases.iter().flat_map(|phase| &phase.operations).map(Operation::describe)
        {
            if description.locks != Locks::None {
                for machine in description.machines {
                    needs
                        .claim
                        .machines
                        .extend((!needs.claim.machines.contains(&machine)).then_some(machine));
                }
            }
            needs.claim.locks = needs.claim.locks.max(description.locks);
            needs.risk = needs.risk.or(description.risk);
        }
        let mut operations = phases.iter().flat_map(|phase| &phase.operations);
        needs.stops_cluster = operations
            .any(|one| matches!(one, Operation::StopCluster { how: StandbyMode::Stopped, .. }));
        needs
    }
}

impl Executor<'_> {
    /// Asks the guard. Returns what it has found, and the copies of images that must precede the operations.
    pub(super) async fn clear(
        &self,
        needs: &Needs,
    ) -> Result<(GuardApproval, Phase), ClusterError> {
        let (Some(risk), Some(_)) = (&needs.risk, &self.place) else {
            return Ok((GuardApproval::default(), Phase::new(Order::Sequence, [])));
        };
        let cluster = self.open_cluster()?;
        let events = self.warn_once();
        let machines = &needs.claim.machines;
        let force = self.force;
        let context = Context { events: &events, ..self.context };
        let mut cleared = GuardApproval::default();
        let mut drained = Vec::<NodeId>::new();
        match *risk {
            Risk::Loss { loss, moves_tasks } => {
                cleared = guard(&cluster, machines, loss, force, context).await?;
                cleared.effects_are_known = self.has_shown_effects.load(Ordering::Relaxed);
                drained.extend(cleared.nodes().into_iter().filter(|_| moves_tasks));
            }
            Risk::Nodes { ref nodes, demotes, drains } => {
                if demotes {
                    guard_demotion(&cluster, nodes, context).await?;
                }
                drained.extend(nodes.iter().filter(|_| drains).cloned());
            }
            Risk::Leaving => {
                cleared.survey =
                    membership::guard_departure(&cluster, machines, force, context).await?;
            }
            Risk::Initialization { force_new_cluster } => {
                let guarded = membership::guard_initialization(
                    &cluster,
                    &machines[0],
                    force_new_cluster,
                    force,
                    context,
                );
                cleared.survey = guarded.await?;
            }
            Risk::Dissolution => {
                cleared.survey = membership::guard_dissolution(&cluster, context).await?;
            }
        }
        // A machine that stops or is removed goes in any case, but a drain can wait until its images are copied.
        let is_optional = force || matches!(risk, Risk::Loss { .. });
        if !is_optional && !drained.is_empty() {
            Box::pin(check_pulls_for_drain(&cluster, &drained, context)).await?;
        }
        let copies = match plan_copies_for_drain(&cluster, &drained, context).await {
            Err(error) if is_optional && !error.is_cancelled() => {
                let text = format!("tasks may not find their images on other nodes: {error}");
                events.warn("", Reason::about(text, &error));
                Vec::new()
            }
            planned => planned?,
        };
        let copies = copies.into_iter().map(|copy| Operation::copy_image(copy, is_optional));
        Ok((cleared, Phase::new(Order::Sequence, copies)))
    }

    /// Returns the machines whose tasks end with a change, if there are any.
    fn list_ending(
        &self,
        needs: &Needs,
    ) -> Result<Option<(Cluster, Vec<MachineName>)>, ClusterError> {
        let ends_all = needs.stops_cluster || matches!(needs.risk, Some(Risk::Dissolution));
        let ends_some = matches!(needs.risk, Some(Risk::Loss { .. } | Risk::Leaving));
        if self.place.is_none() || !ends_all && !ends_some {
            return Ok(None);
        }
        let cluster = self.open_cluster()?;
        let all = Vec::from_iter(cluster.record().machines.iter().map(|one| one.name.clone()));
        Ok(Some((cluster, if ends_all { all } else { needs.claim.machines.clone() })))
    }

    /// Keeps the data of the tasks that end with machines. A forced change continues after a failure.
    pub(super) async fn protect_data(&self, needs: &Needs) -> Result<(), ClusterError> {
        let Some((cluster, machines)) = self.list_ending(needs)? else { return Ok(()) };
        match protect_ending_tasks(&cluster, &machines, self.context).await {
            Err(error) if self.force && !error.is_cancelled() => {
                self.context.events.warn("", format!("cannot keep the data of the tasks: {error}"));
                Ok(())
            }
            protected => protected,
        }
    }

    /// Returns the steps of [`protect_data`](Self::protect_data).
    pub(super) async fn preview_protection(
        &self,
        needs: &Needs,
    ) -> Result<Vec<(String, &'static str)>, ClusterError> {
        let Some((cluster, machines)) = self.list_ending(needs)? else { return Ok(Vec::new()) };
        let planned = plan_protection(&cluster, &machines, self.context).await;
        Ok(planned.map(|(_, safekeeping)| safekeeping.list_steps()).unwrap_or_default())
    }

    /// Records the roles of machines that stop, because they cannot be queried afterwards. Lets other commands continue if
    /// no manager is affected.
    pub(super) async fn settle_clearance(
        &self,
        needs: &Needs,
        cleared: &GuardApproval,
        locks: &mut HeldLocks,
    ) -> Result<(), ClusterError> {
        let Some(Risk::Loss { loss, .. }) = needs.risk else { return Ok(()) };
        let (home, name) = self.place()?;
        let lock = match loss {
            Loss::Stop => Some(
                locks::lock_cluster(home, name, self.context.within(scaled(RECORD_TIMEOUT)))
                    .await?,
            ),
            Loss::Restart => home.lock(name).ok(),
            Loss::Remove => None,
        };
        if lock.is_some() {
            cleared.survey.save_in(home, name, |_| {})?;
        }
        if !cleared.takes_managers(self.open_cluster()?.record()) {
            locks.release_quorum();
        }
        Ok(())
    }

    /// Returns events that pass on each warning once.
    pub(super) fn warn_once(&self) -> Events {
        let events = self.context.events.clone();
        let warnings = self.warnings.clone();
        Events::new(move |event| {
            if let Event::Warning { subject, text, advice } = event
                && lock(&warnings).insert(text.clone())
            {
                events.warn(subject, Reason { text, advice: advice.map(Box::new) });
            }
        })
    }
}
