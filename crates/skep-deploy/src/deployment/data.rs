//! The two stages of a plan that concern data. The first changes the services so that they keep their data. The second
//! finds what their new tasks would lack all the same.

use std::collections::BTreeSet;

use skep_access::ClusterError;
use skep_service::{
    Kind,
    api::{Service, ServiceSpec},
    spec::image::is_named,
    stack::{Action, Change, PUBLIC_LABEL, Plan, Project, Step, TaskEffect},
    storage::{BUILT_LABEL, SAVED_LABEL, UNPINNED_LABEL, list_data},
};
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment, Preparations, images::ImageChoice};

/// Returns the services that a plan creates, or may start new tasks of.
pub(super) fn list_changed(plan: &Plan) -> impl Iterator<Item = &str> {
    let services = plan.steps.iter().filter(|step| step.kind == Kind::Service);
    let changed = services.filter(|step| match &step.action {
        Action::Create => true,
        Action::Update(changes) => {
            step.effect() > TaskEffect::Stops
                || step.effect() == TaskEffect::Keeps
                    && changes.iter().any(|change| change.field.starts_with("Mode."))
        }
        Action::Keep | Action::Prune => false,
    });
    changed.map(|step| step.name.as_str())
}

/// Returns whether a step only gives a service the pins and labels that this release derives from its files.
pub(crate) fn only_protects_data(step: &Step) -> bool {
    let is_derived = |change: &Change| match change.field.strip_prefix("Labels.") {
        Some(UNPINNED_LABEL) => change.new.is_some(),
        Some(PUBLIC_LABEL) => change.old.is_none() && change.new == Some("false".into()),
        Some(label) => [BUILT_LABEL, SAVED_LABEL].contains(&label),
        None => change.is_pin(),
    };
    step.effect() == TaskEffect::Keeps
        && matches!(&step.action, Action::Update(all) if all.iter().all(is_derived))
}

/// Returns the question for a rollback that gives a service with data another image.
pub(super) fn describe_downgrade(running: &ServiceSpec, image: &str) -> Option<String> {
    let has_data = list_data(running).any(|mount| mount.is_writable);
    let present = &running.task_template.container_spec.image;
    (has_data && present != image && !is_named(present, image)).then(|| {
        format!(
            "{} gets its earlier image, which may not read the data of the present one",
            running.name
        )
    })
}

impl Deployment {
    /// Gives the data of the services names, pins and a place in the backups. Returns warnings. An existing service only
    /// gets what would replace its tasks if it is `renewed` anyway.
    pub(super) async fn place_data(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        choices: &[ImageChoice],
        renewed: &BTreeSet<String>,
        needs: &mut Preparations,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        // A restore deploys drafts, and its restore command may need a correction.
        let is_allowed = self.options.is_draft
            || self.is_single_service
                && project.services.iter().all(|one| current.find_service(&one.name).is_some());
        if let Some(cluster) = current.access.cluster.as_ref().filter(|_| !is_allowed) {
            skep_access::store::marks::check_restored(cluster.home(), &cluster.record().name)?;
        }
        Box::pin(self.name_volumes(project, current, choices, renewed, needs, cancel)).await?;
        let mut warnings =
            Box::pin(self.plan_pins(project, current, renewed, needs, cancel)).await?;
        warnings.extend(Box::pin(self.add_directories(project, current, needs, cancel)).await?);
        warnings.extend(self.add_pauses(project, current, needs));
        warnings
            .extend(Box::pin(self.check_listed_paths(project, current, choices, cancel)).await?);
        Ok(warnings)
    }

    /// Adds what the new tasks of the `changed` services would lack to `needs`. Returns warnings.
    pub(super) async fn review_data(
        &self,
        changed: &BTreeSet<&str>,
        desired: &[Service],
        current: &Current<'_>,
        needs: &mut Preparations,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        let is_other = |name: &str| desired.iter().all(|one| one.spec.name != name);
        let others = current.services.iter().filter(|one| is_other(&one.spec.name));
        let all = Vec::from_iter(desired.iter().chain(others).cloned());
        let services =
            Vec::from_iter(desired.iter().filter(|one| changed.contains(&*one.spec.name)));
        for service in services.iter().filter(|one| list_data(&one.spec).next().is_some()) {
            needs.gaps.extend(current.take_inventory(cancel).await?.list_gaps(service, &all));
        }
        needs
            .losses
            .extend(needs.gaps.extract_if(.., |gap| gap.is_loss).map(|gap| gap.to_string()));
        let mut warnings = Vec::from_iter(needs.gaps.iter().map(ToString::to_string));
        let empty = self.plan_empty_volumes(&services, desired, current, needs, cancel);
        warnings.extend(Box::pin(empty).await?);
        match &self.restoration {
            // The site is down, and no user may be there to accept a loss. The files stay on their nodes.
            Some(rollback) if rollback.is_automatic => warnings.append(&mut needs.losses),
            Some(_) => needs.confirmations.extend(services.iter().filter_map(
                |Service { spec, .. }| {
                    let running = &current.find_service(&spec.name)?.spec;
                    let question =
                        describe_downgrade(running, &spec.task_template.container_spec.image)?;
                    Some((spec.name.clone(), question))
                },
            )),
            None => {}
        }
        Ok(warnings)
    }
}
