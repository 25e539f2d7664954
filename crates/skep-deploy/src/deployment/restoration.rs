//! A rollback to a [revision](crate::revisions), as a deployment with the services of that revision.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

use futures_util::future::try_join_all;
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_service::{
    Kind,
    pins::remove_constraints,
    routes::Route,
    spec::image::with_tag,
    stack::{
        Action, Condition, LocalImage, NO_REGISTRY, Plan, Release, ResolveImage, Step, Workflow,
        check_name,
    },
};
use tokio_util::sync::CancellationToken;

use super::{Deployment, bind_copies};
use crate::{
    images::{FoundImage, is_in_registry},
    proxy::services::NETWORK,
    revisions::{History, ObservedStack, Revision, storage},
};

/// What distinguishes a rollback from another deployment.
#[derive(Debug, Clone)]
pub(crate) struct Restoration {
    pub(crate) revision: Revision,
    /// Whether it undoes a deployment that has just failed. Then it has no revision of its own.
    pub(crate) is_automatic: bool,
    /// The services that were down before the deployment that it undoes, and which that deployment has not changed.
    pub(crate) down_before: BTreeSet<String>,
    /// The jobs, which are neither run, nor removed, nor waited for.
    pub(super) spared: BTreeSet<String>,
    migration_note: Option<String>,
}

/// Says which jobs have run in another version than that of `revision`.
pub(crate) fn describe_migrations(revision: &Revision, running: &Release) -> Option<String> {
    let mut jobs = &list_spared(revision, running) & &revision.release.list_differing(running);
    jobs.retain(|name| running.services.contains_key(name));
    let verb = if jobs.len() == 1 { "has" } else { "have" };
    let names = Vec::from_iter(jobs).join(", ");
    let number = revision.number;
    (!names.is_empty()).then(|| {
        format!(
            "{names} {verb} run since revision {number}, so the old version meets any migrated data"
        )
    })
}

/// A service that kept running in `revision` is not a job, even if its present version exits with 0.
fn list_spared(Revision { release, .. }: &Revision, running: &Release) -> BTreeSet<String> {
    let added = running.jobs.iter().filter(|name| !release.services.contains_key(*name));
    added.chain(&release.jobs).cloned().collect()
}

impl Deployment {
    /// Returns the deployment that restores the revision `to` of a stack, or else the last one that worked. Returns `None`
    /// if the stack is left to [Swarm's own rollback](super::plan_rollback). `now` is the current time.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] if that revision is not kept, or if the history cannot be read.
    #[doc(hidden)]
    pub async fn of_rollback(
        access: &SwarmAccess,
        stack: &str,
        to: Option<u32>,
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<Option<Self>, ClusterError> {
        check_name(stack)?;
        if !storage::is_supported(access) {
            return to.map_or(Ok(None), |_| Err(storage::refuse_without_logins()));
        }
        let ObservedStack { history, mut running, .. } =
            Box::pin(ObservedStack::read(access, stack, now, cancel)).await?;
        running
            .jobs
            .extend(history.revisions.last().into_iter().flat_map(|one| one.release.jobs.clone()));
        // Only another tool has deployed the stack.
        if to.is_none() && history.revisions.is_empty() {
            return Ok(None);
        }
        let target =
            to.map_or_else(|| history.find_rollback_target(&running), |to| history.find(to));
        let target = target.ok_or_else(|| refuse_missing(stack, to, &history))?;
        Ok(Some(Self::of_revision(stack, target.clone(), &running)))
    }

    pub(crate) fn of_revision(stack: &str, revision: Revision, running: &Release) -> Self {
        let mut release = revision.release.clone();
        // A dependency that stays as it is must not hold up the rollback, even if it is down.
        let changing = &release.list_differing(running) - &release.jobs;
        let mut workflow = Workflow::default();
        for (name, others) in &release.dependencies {
            let awaited =
                others.intersection(&changing).map(|one| (one.clone(), Condition::Healthy));
            workflow.dependencies.insert(name.clone(), awaited.collect());
        }
        // The plan adds the pins and the proxy's network again, as they are now.
        for spec in release.services.values_mut() {
            remove_constraints(spec);
            if Route::of_spec(spec).is_some()
                && let Some(networks) = spec["TaskTemplate"]["Networks"].as_array_mut()
            {
                networks.retain(|network| network["Target"] != NETWORK);
            }
        }
        let mut deployment = Self::new(release.to_project(stack), workflow);
        deployment.resolve = ResolveImage::Never;
        deployment.options.prunes = true;
        deployment.options.rolls_back = false;
        deployment.options.copies_binds =
            Some(!bind_copies::find_digests(release.list_servers()).is_empty());
        deployment.restoration = Some(Box::new(Restoration {
            spared: list_spared(&revision, running),
            migration_note: describe_migrations(&revision, running),
            revision,
            is_automatic: false,
            down_before: BTreeSet::new(),
        }));
        deployment
    }

    /// Returns the images of a rollback, which no registry and no newer image of the same name may replace.
    pub(super) fn list_restored_images(&self) -> BTreeMap<String, LocalImage> {
        let services = self.project.services.iter().filter(|_| self.restoration.is_some());
        let exact = |name: &String| LocalImage::Built { name: name.clone(), previous: None };
        services.map(|one| (one.name.clone(), exact(&one.image))).collect()
    }

    /// Removes the steps from a plan that a rollback must not take, or that would delete what a kept revision needs.
    pub(super) async fn respect_revisions(
        &self,
        plan: &mut Plan,
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        if let Some(restoration) = &self.restoration {
            let is_removable = |name| self.options.prunes && !restoration.spared.contains(&name);
            plan.steps
                .retain(|step| step.action != Action::Prune || is_removable(step.name.clone()));
            let is_news = !restoration.is_automatic && !plan.is_done();
            plan.warnings.extend(restoration.migration_note.clone().filter(|_| is_news));
            return check_images(plan, restoration.revision.number, access, cancel).await;
        }
        if !storage::is_supported(access) || !plan.steps.iter().any(Step::is_old_version) {
            return Ok(());
        }
        // All versions stay if the history is unknown. They also stay if nothing else changes: a deployment drops the oldest
        // revision, and the next plan must be empty all the same.
        let history = match plan.is_done() {
            true => None,
            false => storage::read_history(access, &plan.stack, cancel).await.ok(),
        };
        let is_needed = |kind: Kind, name: &str| {
            let uses = |one: &Revision| one.release.list_objects(kind).contains(name);
            history.as_ref().is_none_or(|history| history.revisions.iter().any(uses))
        };
        plan.steps.retain(|step| !step.is_old_version() || !is_needed(step.kind, &step.name));
        Ok(())
    }
}

fn refuse_missing(stack: &str, to: Option<u32>, history: &History) -> ClusterError {
    let text = match to {
        Some(number) => format!("stack {stack} has no revision {number}"),
        None => format!("stack {stack} has no earlier revision that worked"),
    };
    let kept = Vec::from_iter(history.revisions.iter().map(|one| one.number.to_string()));
    let fix = match kept.len() {
        0 | 1 => "deploy the version that you need from its files".to_owned(),
        _ => format!("choose one of the kept revisions with --to: {}", kept.join(", ")),
    };
    ClusterError::refusal(text, fix)
}

async fn check_images(
    plan: &Plan,
    number: u32,
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    for step in plan.steps.iter().filter(|step| step.action != Action::Keep) {
        // An automatic rollback must not depend on a registry, for which this has no login.
        if let Some(image) = step.image().filter(|image| image.starts_with(NO_REGISTRY)) {
            let role = format!("the image of {} in revision {number}", step.name);
            check_earlier_image(access, image, &role, cancel).await?;
        }
    }
    Ok(())
}

/// Refuses a rollback to an image that no node has any more, and that is in no registry. Only a registry gives a digest.
pub(super) async fn check_earlier_image(
    access: &SwarmAccess,
    image: &str,
    role: &str,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    if image.contains('@') || ["", skep_node::EMPTY_IMAGE].contains(&image) {
        return Ok(());
    }
    let name = &with_tag(image);
    let each = access.reached.iter().map(|node| FoundImage::find(&node.engine, name, cancel));
    if try_join_all(each).await?.iter().all(Option::is_none)
        && (image.starts_with(NO_REGISTRY)
            || !is_in_registry(&access.manager, name, cancel).await?)
    {
        let text = format!("no reachable node has {image}, {role}");
        return Err(ClusterError::refusal(text, "deploy that version again from its files"));
    }
    Ok(())
}
