//! The end of every history: one `up` with a cluster file reaches the desired state in the same swarm, a second plan is
//! empty, and `down` leaves nothing.

use skep_cluster::{
    ClusterError, ClusterSpec, change,
    error::RecoveryError,
    execute::{SwarmConflict, apply},
    machines::{down::down, power::Power},
    plan::{MachineAction, Step, plan},
    spec::Conflict,
    state::status::status,
};
use skep_context::Context;
use skep_machine::roles::Discovery as _;
use tokio_util::sync::CancellationToken;

use crate::{
    history::DataCommand,
    invariants::{Before, Excuses},
    planned::Runner,
    player::Player,
};

/// The number of errors whose advice a user follows.
const MAX_ADVICE: usize = 5;

impl Player {
    pub(crate) async fn repair_and_remove(&self, excuses: &Excuses) -> Result<(), String> {
        let (home, world, cancel) = (&self.bench.home, &self.bench.world, CancellationToken::new());
        let (context, before) = (self.context(&cancel), Before::observe(world));
        let mut spec = self.spec([("manager", 2), ("worker", 1)]);
        let repaired = Box::pin(self.repair(&mut spec, context)).await;
        repaired.map_err(|error| format!("one more `up` fails: {error}: {error:?}"))?;
        let checked = before.check_swarm(world, excuses.is_abandoned);
        let checked = checked.and_then(|()| self.check_data());
        let checked = checked.and_then(|()| match excuses.is_abandoned {
            true => Ok(()),
            false => before.check_objects(world),
        });
        checked.map_err(|text| format!("one more `up` {text}"))?;
        let plan = plan(home, &self.name, &spec, context).await;
        let plan = plan.map_err(|error| format!("a second plan fails: {error:?}"))?;
        if !plan.steps.is_empty() {
            return Err(format!("a second plan is not empty: {:?}", plan.steps));
        }
        let removed = self.remove_singles(context).await;
        removed.map_err(|error| format!("`machine rm` fails: {error:?}"))?;
        let cluster = self.open_cluster().map_err(|error| error.to_string())?;
        let found = status(&cluster, &cancel).await.map_err(|error| error.to_string())?;
        if !found.is_as_desired() || !found.strays.is_empty() {
            return Err(format!("it is not as desired: {found:?}"));
        }
        let removed = down(home, &self.name, context).await;
        removed.map_err(|error| format!("`down` fails: {error:?}"))?;
        let left = world.driver.resources(&self.name).await.unwrap_or_default();
        if !left.is_empty() || home.layout().cluster(&self.name).directory().exists() {
            return Err(format!("something is left: {left:?}"));
        }
        Ok(())
    }

    /// Applies a spec, and does what a refusal advises.
    async fn repair(
        &self,
        spec: &mut ClusterSpec,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let home = &self.bench.home;
        let plan_and_apply = async |spec: &ClusterSpec| {
            let plan = Box::pin(plan(home, &self.name, spec, context)).await?;
            self.say(&format!("## plan {:?}", plan.steps));
            for step in &plan.steps {
                if let Step::Remove { machine, .. } = step {
                    self.condemn(machine);
                }
            }
            Box::pin(apply(home, &self.name, spec, &plan, context)).await
        };
        let mut result = plan_and_apply(spec).await;
        for _ in 0..MAX_ADVICE {
            let Err(error) = result else { break };
            self.say(&format!("## refused: {error}"));
            result = match Box::pin(self.follow_advice(error, spec, context)).await {
                Ok(()) => plan_and_apply(spec).await,
                failed => failed,
            };
        }
        result
    }

    /// Follows the advice of an error. Returns the error if it has none.
    async fn follow_advice(
        &self,
        error: ClusterError,
        spec: &mut ClusterSpec,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let (cluster, runner) =
            (self.open_cluster(), Runner { player: self, context, is_undisturbed: false });
        match &error {
            ClusterError::Conflict(Conflict::ByThemselves { .. }) => {
                self.remove_singles(context).await
            }
            ClusterError::Guarded { fix, .. }
                if fix.words().is_some_and(|fix| fix.starts_with("start ")) =>
            {
                change::start(&cluster?, context).execute().await.map(drop)
            }
            // The ledger still fails if the data exists.
            ClusterError::Guarded { reason, .. } if reason.text.contains("was deleted") => {
                spec.accepts_data_loss = true;
                Ok(())
            }
            ClusterError::NoSwarm { doubt: SwarmConflict::NoQuorum { .. }, .. } => {
                self.recover(false, runner).await
            }
            ClusterError::NoSwarm { .. }
            | ClusterError::Recovery(RecoveryError::NoState { .. }) => {
                spec.replace_swarm = true;
                Ok(())
            }
            ClusterError::Recovery(RecoveryError::Interrupted { backup: Some(_) }) => {
                match self.recover(false, runner).await {
                    // There was no working swarm to keep.
                    Err(ClusterError::Recovery(RecoveryError::Interrupted { .. })) => {
                        self.run_on_data(&cluster?, DataCommand::Restore, runner).await
                    }
                    recovered => recovered,
                }
            }
            ClusterError::Recovery(RecoveryError::Gone { machines }) => {
                let (cluster, names) =
                    (cluster?, Vec::from_iter(machines.iter().map(ToString::to_string)));
                // The other machines run afterwards, also if one of them is lost.
                drop(change::start(&cluster, context).execute().await);
                let start = MachineAction::Power(Power::On);
                match change::machines(&cluster, &names, start, false, context).execute().await {
                    // The others have no quorum.
                    Err(ClusterError::Recovery(RecoveryError::Gone { .. })) => {
                        self.recover(false, runner).await
                    }
                    started => started,
                }
            }
            ClusterError::Recovery(RecoveryError::ManagersMayRun { managers }) => {
                let cluster = cluster?;
                if managers.iter().all(|name| cluster.machine(name).is_err()) {
                    return self.recover(true, runner).await;
                }
                // The machines run afterwards, also if their swarm does not work.
                drop(change::start(&cluster, context).execute().await);
                Ok(())
            }
            ClusterError::Recovery(_) => self.recover(false, runner).await,
            // A service that is pinned to a removed machine rightly waits.
            ClusterError::NotConverged(short)
                if short.service.ends_with("db")
                    && self.bench.world.with_ledger(|ledger| ledger.is_empty()) =>
            {
                Ok(())
            }
            ClusterError::NotConverged(short) if short.service.ends_with("db") => {
                if self.end_move(&cluster?, runner).await? { Ok(()) } else { Err(error) }
            }
            _ => Err(error),
        }
    }

    /// Removes the machines outside of the swarm, which `up` keeps because they were created individually.
    async fn remove_singles(&self, context: Context<'_>) -> Result<(), ClusterError> {
        let cluster = self.open_cluster()?;
        let singles = cluster.record().machines.iter().filter(|machine| machine.role.is_none());
        let singles: Vec<_> = singles.map(|machine| machine.name.to_string()).collect();
        change::machines(&cluster, &singles, MachineAction::Remove, true, context).execute().await
    }
}
