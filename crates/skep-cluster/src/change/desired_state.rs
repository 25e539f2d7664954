//! How the desired state of a program or of a cluster file is read, planned and recorded.

use std::{collections::BTreeMap, fmt};

use skep_access::{Cluster, ClusterError, ClusterRecord, Home, rebuild::rebuild, team};
use skep_context::Context;
use skep_deploy::{
    deployment::record_leaks,
    earlier_releases::exclude_earlier_releases,
    ownership::{record_services, record_unchanged_stacks},
    rollout::RolloutObserver,
};
use skep_machine::DriverKind;
use skep_model::{ClusterName, Events};
use skep_service::stack::Project;
use skep_spec::{
    ClusterFile, ClusterSpec, UserEnvironment, find_origin, record_origin, set_protection,
};

use crate::{
    apply::{Locked, build_and_preview, build_images, execute_plan, recover_and_observe},
    executor::{ActionPlan, Executor, Review},
    hosts,
    observe::ownership::find_ownership,
    operation::Step,
    planner::{Plan, Preview, preview, preview_of},
};

type AdjustSpec<'a> = &'a (dyn Fn(&mut ClusterSpec) -> Result<(), ClusterError> + Sync);

/// What a front end adds to [`apply_file`](super::apply_file).
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct FileOptions<'a> {
    /// Receives the desired state once the files are read, and can change it.
    pub adjust: AdjustSpec<'a>,
    /// Receives the plan before it runs.
    pub on_plan: &'a (dyn Fn(&Preview) + Sync),
    pub on_rollout: RolloutObserver<'a>,
    /// Receives the warnings about the files, instead of the context.
    pub notes: Option<&'a Events>,
    /// Whether [harmless warnings](ClusterFile::without_harmless_notes) end once the cluster has all stacks of the file.
    pub omits_known_notes: bool,
    /// Whether the caller has [attached](hosts::attach) the cluster.
    pub is_attached: bool,
    /// Whether the user has given this file for once. An existing cluster then stays with the file beside it.
    pub is_exception: bool,
}

impl Default for FileOptions<'_> {
    fn default() -> Self {
        Self {
            adjust: &|_| Ok(()),
            on_plan: &|_| {},
            on_rollout: &|_| {},
            notes: None,
            omits_known_notes: false,
            is_attached: false,
            is_exception: false,
        }
    }
}

impl fmt::Debug for FileOptions<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileOptions").finish_non_exhaustive()
    }
}

pub(crate) enum DesiredState<'a> {
    File { file: &'a ClusterFile, user: UserEnvironment<'a>, options: FileOptions<'a> },
    Spec { spec: Box<ClusterSpec>, shown: Option<Plan> },
}

/// The plan for a desired state.
pub(super) struct UpPlan {
    home: Home,
    spec: ClusterSpec,
    preview: Preview,
    /// The cluster, if it was planned under its locks.
    locked: Option<Locked>,
    /// Whether nothing runs. Without a file, even an empty plan verifies the machines.
    is_done: bool,
    keeps_origin: bool,
}

impl DesiredState<'_> {
    pub(super) async fn attach(&self, executor: &Executor<'_>) -> Result<(), ClusterError> {
        let (home, name) = executor.place()?;
        let context = executor.context();
        let consent = executor.consent();
        // The plan reports hosts that do not respond, with the problems of all.
        match self {
            Self::File { options, .. } if options.is_attached => Ok(()),
            Self::File { file, user, .. } => {
                hosts::attach(home, name, Some(file), *user, &consent, context).await.map(drop)
            }
            Self::Spec { spec, .. }
                if spec.driver.is_some_and(DriverKind::is_shared) && !home.has_cluster(name) =>
            {
                hosts::attach_hosts(home, name, spec, None, &consent, context).await.map(drop)
            }
            Self::Spec { .. } => Ok(()),
        }
    }

    /// Returns the spec, and the store for it.
    async fn load(&self, executor: &Executor<'_>) -> Result<(Home, ClusterSpec), ClusterError> {
        let (home, name) = executor.place()?;
        let spec = match self {
            Self::Spec { spec, .. } => (**spec).clone(),
            Self::File { file, user, options } => {
                let context = executor.context();
                let events = options.notes.unwrap_or(context.events);
                let file = match options.omits_known_notes && has_all_stacks(home, name, file) {
                    true => &(*file).clone().without_harmless_notes(),
                    false => *file,
                };
                let mut spec =
                    Box::pin(file.to_spec(home, name, *user, Context { events, ..context }))
                        .await?;
                (options.adjust)(&mut spec)?;
                spec
            }
        };
        Ok((if spec.builds_guest_system { home.clone().with_build() } else { home.clone() }, spec))
    }

    pub(super) async fn preview(
        &self,
        executor: &Executor<'_>,
    ) -> Result<(ActionPlan, Review), ClusterError> {
        let name = executor.place()?.1;
        let (home, spec) = self.load(executor).await?;
        let preview = preview(&home, name, &spec, executor.context()).await?;
        let review = Review::of_preview(&spec, &preview);
        let effects = Box::pin(executor.preview_removals(&preview.plan)).await?;
        let plan = ActionPlan {
            cluster: Some(name.clone()),
            steps: preview.plan.steps.iter().map(|step| preview.describe(step)).collect(),
            effects,
            operations: preview.operations.clone(),
            preview: Some(preview),
            losses: Vec::new(),
        };
        Ok((plan, review))
    }

    pub(super) async fn plan(&self, executor: &Executor<'_>) -> Result<UpPlan, ClusterError> {
        let (home, name) = executor.place()?;
        let context = executor.context();
        if matches!(self, Self::File { .. }) {
            // A rebuilt record may have machines that a file without nodes keeps.
            rebuild(home, name, context).await?;
        }
        let (home, spec) = self.load(executor).await?;
        if spec.accepts_data_loss {
            executor.set_consent(executor.consent().accepting_data_loss(true));
        }
        let mut locked = None;
        let preview = match self {
            // No question is going to be asked, so one look at the cluster is enough.
            Self::Spec { shown, .. } if executor.consent().is_confirmed => {
                if shown.is_none() {
                    Box::pin(build_images(&home, name, &spec, context)).await?;
                }
                let Locked { spec, observed, .. } =
                    locked.insert(recover_and_observe(&home, name, spec.clone(), context).await?);
                match shown {
                    Some(plan) => Preview::of_shown(&home, plan.clone(), spec, observed)?,
                    None => preview_of(&home, name, spec, observed, context).await?,
                }
            }
            _ => Box::pin(build_and_preview(&home, name, &spec, context)).await?,
        };
        let mut plan = UpPlan { home, spec, preview, locked, is_done: false, keeps_origin: false };
        if let Self::File { options, .. } = self {
            let record = ClusterRecord::load(&plan.home, name)?;
            // An interrupted copy can lack only its own CA, which is not a step of the plan.
            plan.is_done =
                plan.preview.is_empty() && !record.as_ref().is_some_and(|one| one.shares_secrets);
            let is_beside = |origin: std::path::PathBuf| {
                plan.spec.checkout.as_ref().is_some_and(|own| own.path.parent() == origin.parent())
            };
            plan.keeps_origin = options.is_exception
                && record.is_some()
                && find_origin(&plan.home, name)?.is_none_or(is_beside);
            plan.preview.effects = Box::pin(executor.preview_removals(&plan.preview.plan)).await?;
            (options.on_plan)(&plan.preview);
        }
        Ok(plan)
    }
}

impl UpPlan {
    pub(super) fn review(&self) -> Review {
        Review::of_preview(&self.spec, &self.preview)
    }

    /// Returns the current preview, and refuses one with other steps than the user has seen.
    pub(super) async fn preview_again(
        &self,
        executor: &Executor<'_>,
    ) -> Result<Preview, ClusterError> {
        let name = &self.preview.plan.cluster;
        let current = preview(&self.home, name, &self.spec, executor.context()).await?;
        if current.plan == self.preview.plan {
            return Ok(current);
        }
        let text = format!("cluster {name} changed after the plan was shown; nothing was done");
        Err(ClusterError::refusal(text, "run the command again, and confirm its new plan"))
    }

    pub(super) async fn run(
        mut self: Box<Self>,
        executor: &Executor<'_>,
    ) -> Result<(), ClusterError> {
        let context = executor.context();
        let locked = self.locked.take();
        let Self { home, spec, preview: Preview { plan, .. }, .. } = &*self;
        self.record_unchanged(context).await?;
        let ended = async {
            let locked = match locked {
                _ if self.is_done => {
                    self.preview.drift.iter().for_each(|one| context.events.warn("", one.clone()));
                    return Ok(None);
                }
                Some(locked) => locked,
                None => recover_and_observe(home, &plan.cluster, spec.clone(), context).await?,
            };
            Box::pin(execute_plan(executor, home, locked, plan)).await.map(Some)
        };
        let ended = ended.await;
        let recorded = self.record_file(context).await;
        executor.add_output(ended?);
        recorded?;
        // Without a leader, each stack had a step, which deploys nothing if the swarm returns with that stack.
        let stacks = match self.preview.has_leader || plan.managers.0 == 0 {
            true => self.list_unchanged(),
            false => spec.stacks.iter().flatten().collect(),
        };
        Box::pin(executor.request_unchanged_routes(&stacks)).await
    }

    /// Returns the stacks that no step deploys.
    fn list_unchanged(&self) -> Vec<&Project> {
        let steps = &self.preview.plan.steps;
        let is_deployed = |own: &str| {
            steps.iter().any(|step| matches!(step, Step::Stack { stack, .. } if stack == own))
        };
        self.spec.stacks.iter().flatten().filter(|one| !is_deployed(&one.stack)).collect()
    }

    /// Claims the stacks that no step is going to.
    async fn record_unchanged(&self, context: Context<'_>) -> Result<(), ClusterError> {
        let name = &self.preview.plan.cluster;
        let (Some(checkout), Some(record)) =
            (&self.spec.checkout, ClusterRecord::load(&self.home, name)?)
        else {
            return Ok(());
        };
        let cluster = Cluster::new(&self.home, record);
        exclude_earlier_releases(&self.home, cluster.record())?;
        let stacks = Vec::from_iter(self.list_unchanged().iter().map(|one| one.stack.clone()));
        let mut warnings = BTreeMap::new();
        let deployments =
            self.spec.deployments.iter().filter(|_| cluster.record().driver.is_public());
        for deployment in
            Vec::from_iter(deployments.filter(|one| stacks.contains(&one.project.stack)))
        {
            let leaks = Box::pin(deployment.list_leaks(context.cancel)).await?;
            record_leaks(&cluster, &deployment.project.stack, &leaks)?;
            warnings.extend(leaks.into_iter().map(|leak| (leak.text.clone(), leak)));
        }
        warnings.into_values().for_each(|leak| context.events.warn("", leak));
        record_unchanged_stacks(&cluster, checkout, &stacks, context.cancel).await?;
        self.list_unchanged()
            .into_iter()
            .try_for_each(|project| record_services(&cluster, project))?;
        team::publish_state(&self.home, name).await
    }

    /// Records where the cluster's file is, and whether it protects the cluster.
    async fn record_file(&self, context: Context<'_>) -> Result<(), ClusterError> {
        let Self { home, spec, .. } = self;
        let name = &self.preview.plan.cluster;
        if let Some(checkout) = spec.checkout.as_ref().filter(|_| !self.keeps_origin) {
            record_origin(home, name, &checkout.path)?;
        }
        if spec.protects == Some(false)
            && let Ok(cluster) = Cluster::open(home, name)
            && find_ownership(&cluster, spec, context.cancel).await?.keeps_protection()
        {
            return Ok(());
        }
        set_protection(home, name, spec.protects, context).await
    }
}

/// The plan reports a damaged record.
fn has_all_stacks(home: &Home, name: &ClusterName, file: &ClusterFile) -> bool {
    let record = ClusterRecord::load(home, name).ok().flatten();
    record.is_some_and(|record| {
        file.content().stack.keys().all(|stack| record.stacks.contains(stack))
    })
}
