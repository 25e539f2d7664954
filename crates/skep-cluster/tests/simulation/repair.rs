//! The end of every history: one `up` with a cluster file reaches the desired state in the same swarm, a second plan is
//! empty, and `down` leaves nothing.

use skep_cluster::{
    ClusterError, ClusterSpec, change,
    execute::{SwarmConflict, apply},
    machines::down::down,
    plan::{MachineAction, plan},
    spec::Conflict,
    state::status::status,
};
use skep_context::Context;
use skep_machine::roles::Discovery as _;
use tokio_util::sync::CancellationToken;

use crate::{
    invariants::{Before, Excuses},
    player::Player,
};

impl Player {
    pub(crate) async fn repair_and_remove(&self, excuses: &Excuses) -> Result<(), String> {
        let (home, world, cancel) = (&self.bench.home, &self.bench.world, CancellationToken::new());
        let (context, before) = (self.context(&cancel), Before::observe(world));
        let mut spec = self.spec([("manager", 2), ("worker", 1)]);
        let repaired = self.repair(&mut spec, context).await;
        repaired.map_err(|error| format!("one more `up` fails: {error}: {error:?}"))?;
        let checked = before.check_swarm(world, excuses.is_abandoned);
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
            Box::pin(apply(home, &self.name, spec, &plan, context)).await
        };
        let mut result = plan_and_apply(spec).await;
        if let Err(ClusterError::Conflict(Conflict::ByThemselves { .. })) = &result {
            self.remove_singles(context).await?;
            result = plan_and_apply(spec).await;
        }
        if let Err(ClusterError::Guarded { fix, .. }) = &result
            && fix.words().is_some_and(|fix| fix.starts_with("start "))
        {
            change::start(&self.open_cluster()?, context).execute().await?;
            result = plan_and_apply(spec).await;
        }
        if let Err(ClusterError::NoSwarm { doubt, .. }) = &result {
            self.say(&format!("## no swarm: {doubt}"));
            match doubt {
                SwarmConflict::NoQuorum { .. } => {
                    change::recover_swarm(&self.open_cluster()?, &Default::default(), context)
                        .execute()
                        .await?;
                }
                _ => spec.replace_swarm = true,
            }
            result = plan_and_apply(spec).await;
        }
        result
    }

    /// Removes the machines outside of the swarm, which `up` keeps because they were created individually.
    async fn remove_singles(&self, context: Context<'_>) -> Result<(), ClusterError> {
        let cluster = self.open_cluster()?;
        let singles = cluster.record().machines.iter().filter(|machine| machine.role.is_none());
        let singles: Vec<_> = singles.map(|machine| machine.name.to_string()).collect();
        change::machines(&cluster, &singles, MachineAction::Remove, true, context).execute().await
    }
}
