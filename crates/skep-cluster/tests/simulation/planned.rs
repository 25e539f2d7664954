//! The invariant "what was executed is what was planned", for commands that nothing disturbs.
//!
//! - A plan changes nothing.
//! - The operations that run are those of the plan, and a refusal is the plan's, too.
//! - A machine that fails does not hide the steps of the others.
//! - No further step is announced, unless the plan could not know it.
//! - Every change of the world is named by a step that was shown or announced.

use std::{
    fmt::{self, Write as _},
    sync::Mutex,
};

use skep_cluster::{
    ClusterError, ClusterSpec,
    change::{Change, Consent},
    execute::{apply, up},
    plan::{Operation, Plan, Preview, Step, plan, preview},
};
use skep_context::Context;

use crate::{effect::EffectKind, player::Player};

/// Plans and executes one command.
#[derive(Clone, Copy)]
pub(crate) struct Runner<'a> {
    pub(crate) player: &'a Player,
    pub(crate) context: Context<'a>,
    /// Whether the command has neither a fault nor another command beside it.
    pub(crate) is_undisturbed: bool,
}

impl Runner<'_> {
    pub(crate) async fn execute<T>(self, change: Change<'_, T>) -> Result<(), ClusterError> {
        if !self.is_undisturbed {
            return change.execute().await.map(drop);
        }
        let plan = self.make_plan(change.plan()).await;
        let done = Mutex::new(Vec::new());
        let note = |operation: &Operation, _| done.lock().unwrap().push(operation.clone());
        let result = change.execute_with(note).await.map(drop);
        let done = done.into_inner().unwrap();
        self.note_played(&done);
        let loss =
            plan.as_ref().ok().and_then(|plan| Consent::default().check_losses(&plan.losses).err());
        self.compare_refusals(plan.as_ref().err().or(loss.as_ref()), result.as_ref().err());
        let steps = plan.iter().flat_map(|plan| &plan.steps).map(|(step, _)| step.clone());
        self.compare_effects(steps.collect(), false);
        if let Ok(plan) = &plan {
            let (planned, done) = (identify(&plan.operations), identify(&done));
            let is_part = done.iter().all(|operation| planned.contains(operation));
            if !is_part || result.is_ok() && done != planned {
                self.fail(format!("has the operations {planned:?}, but {done:?} ran"));
            }
        }
        result
    }

    /// As [`execute`](Self::execute), for a command that always shows its plan first.
    pub(crate) async fn execute_shown<T>(self, change: Change<'_, T>) -> Result<(), ClusterError> {
        self.note_told(change.plan().await?.steps.iter().map(|(step, _)| step));
        self.execute(change).await
    }

    /// Runs `up`, which makes its own plan. That of a dry run must be the same.
    pub(crate) async fn up(self, spec: &ClusterSpec) -> Result<(), ClusterError> {
        let (home, name) = (&self.player.bench.home, &self.player.name);
        let up = async || Box::pin(up(home, name, spec, self.context)).await.map(drop);
        if !self.is_undisturbed {
            return up().await;
        }
        let preview = self.make_plan(Box::pin(preview(home, name, spec, self.context))).await;
        let is_uncertain = preview.as_ref().is_ok_and(|preview| self.is_uncertain(&preview.plan));
        let result = up().await;
        self.compare_refusals(preview.as_ref().err(), result.as_ref().err());
        self.compare_effects(preview.iter().flat_map(list_steps).collect(), is_uncertain);
        result
    }

    /// Plans a cluster file, and applies the plan.
    pub(crate) async fn apply(self, spec: &ClusterSpec) -> Result<(), ClusterError> {
        let (home, name) = (&self.player.bench.home, &self.player.name);
        let preview = self.make_plan(Box::pin(preview(home, name, spec, self.context))).await?;
        Consent::default().check_losses(&preview.losses)?;
        let is_uncertain = self.is_uncertain(&preview.plan);
        for step in &preview.plan.steps {
            if let Step::Remove { machine, .. } = step {
                self.player.condemn(machine);
            }
        }
        self.note_told(&list_steps(&preview));
        let result = Box::pin(apply(home, name, spec, &preview.plan, self.context)).await;
        if result.is_ok() {
            self.note_played(&preview.operations);
            self.note_played(&preview.additional);
        }
        if !self.is_undisturbed {
            return result;
        }
        self.compare_effects(list_steps(&preview), is_uncertain);
        if result.is_ok() {
            // `apply` reports no operations, but one that has not run is planned again.
            match Box::pin(plan(home, name, spec, self.context)).await {
                Ok(plan) if plan.steps.is_empty() => {}
                left => self.fail(format!("has succeeded, but the next one is {left:?}")),
            }
        }
        result
    }

    async fn make_plan<T>(self, planning: impl Future<Output = T>) -> T {
        let world = &self.player.bench.world;
        world.take_effects();
        self.player.announced.lock().unwrap().clear();
        let plan = planning.await;
        let effects = world.take_effects();
        if self.is_undisturbed && !effects.is_empty() {
            self.fail(format!("has changed the cluster: {effects:?}"));
        }
        plan
    }

    /// Returns whether a plan cannot know all steps: the swarm has no leader, or machines return to it.
    fn is_uncertain(self, plan: &Plan) -> bool {
        let swarms = &self.player.bench.world.swarms;
        let nodes = swarms.node_specs();
        let returns = |step: &Step| match step {
            Step::Start { .. } | Step::Revive { .. } => true,
            Step::Make { machine, .. } | Step::Join { machine, .. } => {
                nodes.values().any(|(hostname, _)| hostname == machine.as_str())
            }
            _ => false,
        };
        !nodes.is_empty() && !swarms.has_leader() || plan.steps.iter().any(returns)
    }

    fn compare_refusals(self, planned: Option<&ClusterError>, executed: Option<&ClusterError>) {
        let is_guarded = |error| matches!(error, Some(&ClusterError::Guarded { .. }));
        if is_guarded(planned) != is_guarded(executed) {
            self.fail(format!("has the error {planned:?}, its execution {executed:?}"));
        }
        if let Some(ClusterError::Partly { failures, of }) = planned
            && failures.len() < *of
        {
            self.fail(format!("is missing, although only some machines fail: {failures:?}"));
        }
    }

    fn compare_effects(self, shown: Vec<String>, is_uncertain: bool) {
        let announced = std::mem::take(&mut *self.player.announced.lock().unwrap());
        if !is_uncertain && !announced.is_empty() {
            self.fail(format!("is {shown:?}, and has changed by {announced:?}"));
        }
        let (steps, condemned) = ([shown, announced].concat(), self.player.condemned.borrow());
        let mut effects = self.player.bench.world.take_effects();
        self.player.say(&format!("## steps: {steps:?}\n## effects: {effects:?}"));
        effects.retain(|effect| {
            let is_resumed = matches!(effect.kind, EffectKind::Removed | EffectKind::NodeRemoved)
                && condemned.contains(&effect.machine)
                || effect.kind == EffectKind::AvailabilitySet
                    && self.player.left_drained.borrow().contains(&effect.machine);
            !is_resumed && !steps.iter().any(|step| effect.is_named_by(step))
        });
        if !effects.is_empty() {
            self.fail(format!("is {steps:?}, and does not name {effects:?}"));
        }
    }

    fn note_told<'t>(self, steps: impl IntoIterator<Item = &'t String>) {
        for step in steps {
            self.player.say(&format!("## shown: {step}"));
            self.player.bench.world.with_ledger(|ledger| ledger.note_told(step));
        }
    }

    fn note_played(self, operations: &[Operation]) {
        self.player.played.borrow_mut().operations.extend(operations.iter().map(kind_of));
    }

    fn fail(self, text: String) {
        let first = self.player.wrong_plan.take();
        self.player.wrong_plan.set(first.or(Some(text)));
    }
}

fn list_steps(preview: &Preview) -> Vec<String> {
    let additional = preview.additional.iter().flat_map(Operation::steps);
    preview.plan.steps.iter().map(Step::to_line).chain(additional).map(|(step, _)| step).collect()
}

/// Describes operations in an order that does not depend on which of them ends first.
fn identify(operations: &[Operation]) -> Vec<String> {
    let describe =
        |one: &Operation| format!("{} {:?} {:?}", kind_of(one), one.machines(), one.steps());
    let mut described: Vec<_> = operations.iter().map(describe).collect();
    described.sort_unstable();
    described
}

/// Returns the name of an operation's variant.
fn kind_of(operation: &Operation) -> String {
    /// Ends the output after its first part, because the fields are long.
    struct FirstPart(String);

    impl fmt::Write for FirstPart {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0.push_str(text);
            Err(fmt::Error)
        }
    }

    let mut name = FirstPart(String::new());
    let _ = write!(name, "{operation:?}");
    name.0
}
