//! Decides which anonymous volumes are [kept](skep_service::kept).
//!
//! A new mount replaces a task. So a running service only gets one with a change that replaces its task anyway, and from
//! then on keeps it in every version, also in one that a rollback restores.

use std::{collections::BTreeSet, path::Path};

use futures_util::future::try_join_all;
use skep_access::ClusterError;
use skep_data::volumes::Adoption;
use skep_service::{
    Kind,
    api::{Mode, MountKind, Service, ServiceSpec},
    kept::{DataEdit, list_anonymous, list_kept, needs_name, read_spec, write_paths},
    pins::{declines_pins, is_pinned, list_sources},
    spec::image::{is_named, with_tag},
    stack::{Action, Plan, Project, StackService, TaskEffect},
    storage::{
        BUILT_LABEL, EXCLUDE_LABEL, SCRATCH_LABEL, Storage, UNPINNED_LABEL, classify_anonymous,
        is_single_server, read_paths,
    },
};
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment, Preparations, data::list_changed, images::ImageChoice};
use crate::images::FoundImage;

/// What a service's anonymous volumes need when its task is created or replaced.
#[derive(Default)]
struct Renewal {
    /// The paths that get kept volumes.
    unnamed: BTreeSet<String>,
    adoption: Option<Adoption>,
    /// The paths whose data the service leaves, because it gets several replicas.
    released: BTreeSet<String>,
    /// Whether the volumes of its image are unknown until a node pulls that image.
    lacks_image: bool,
}

impl Renewal {
    fn is_empty(&self) -> bool {
        self.unnamed.is_empty()
            && self.adoption.is_none()
            && self.released.is_empty()
            && !self.lacks_image
    }
}

fn find_choice<'c>(choices: &'c [ImageChoice], service: &str) -> Option<&'c ImageChoice> {
    choices.iter().find(|choice| choice.service == service)
}

impl Deployment {
    /// Adds the kept volumes to the services of `project`, and their adoptions and pulls to `needs`.
    pub(super) async fn name_volumes(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        choices: &[ImageChoice],
        renewed: &BTreeSet<String>,
        needs: &mut Preparations,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        for wanted in &mut project.services {
            self.write_labels(wanted, current, find_choice(choices, &wanted.name));
        }
        let each = project.services.iter().map(|wanted| async move {
            match current.find_service(&wanted.name).is_none() || renewed.contains(&wanted.name) {
                true => Box::pin(self.plan_renewal(wanted, current, choices, cancel)).await,
                false => Ok(Renewal::default()),
            }
        });
        let renewals = try_join_all(Vec::from_iter(each)).await?;
        for (wanted, renewal) in project.services.iter_mut().zip(renewals) {
            let spec = read_spec(&wanted.spec);
            let known = current.find_service(&wanted.name);
            let carried = known.iter().flat_map(|one| list_kept(&one.spec));
            let mut kept = BTreeSet::from_iter(
                carried.filter(|path| needs_name(&spec, path)).map(String::from),
            );
            if let Some(known) = known.filter(|_| !renewal.is_empty()) {
                Box::pin(check_renewal(known, &renewal, current, needs, cancel)).await?;
            }
            if renewal.lacks_image {
                needs.pulls.extend(self.plan_pull(&spec, known, current));
            }
            needs.adoptions.extend(renewal.adoption.filter(|_| current.access.cluster.is_some()));
            kept.extend(renewal.unnamed);
            DataEdit { kept, released: renewal.released, ..DataEdit::default() }
                .apply(&mut wanted.spec);
        }
        Ok(())
    }

    /// Records in a service what only the files know, so that other commands classify its mounts alike.
    fn write_labels(
        &self,
        wanted: &mut StackService,
        current: &Current<'_>,
        choice: Option<&ImageChoice>,
    ) {
        let spec = read_spec(&wanted.spec);
        let known = current.find_service(&wanted.name).map(|known| &known.spec);
        let declines = match self.restoration {
            Some(_) => known.is_some_and(declines_pins),
            // Any change would run an existing job again.
            None => {
                !self.pins_volumes
                    && known.is_none_or(|one| !one.mode.is_job() || declines_pins(one))
            }
        };
        if declines {
            wanted.spec["Labels"][UNPINNED_LABEL] = "true".into();
        }
        let Some(build) = self.find_build(wanted).and_then(|name| self.workflow.builds.get(name))
        else {
            return;
        };
        let Some(image) = choice.and_then(|choice| choice.image.as_ref()) else {
            // A preview expects the next build to be like the last one.
            let last = known.into_iter().flat_map(|known| read_paths(known, BUILT_LABEL));
            return write_paths(&mut wanted.spec, BUILT_LABEL, last);
        };
        // This is how Compose files protect the build's files from a bind of the sources.
        let masks_bind = |path: &&str| {
            let mut mounts = spec.task_template.container_spec.mounts();
            mounts.any(|one| one.kind == MountKind::Bind && Path::new(path).starts_with(one.target))
        };
        let declared = image.volumes.iter().map(String::as_str).chain(list_anonymous(&spec));
        let candidates = declared.filter(|path| needs_name(&spec, path));
        let built = candidates.filter(|path| {
            build.supplies_directory(path)
                || list_anonymous(&spec).filter(masks_bind).any(|own| own == *path)
        });
        write_paths(&mut wanted.spec, BUILT_LABEL, built);
    }

    async fn plan_renewal(
        &self,
        wanted: &StackService,
        current: &Current<'_>,
        choices: &[ImageChoice],
        cancel: &CancellationToken,
    ) -> Result<Renewal, ClusterError> {
        let spec = read_spec(&wanted.spec);
        let known = current.find_service(&wanted.name);
        let mut renewal = Renewal::default();
        if let Some(known) = known.filter(|known| is_single_server(&known.spec)) {
            renewal.adoption = current.take_inventory(cancel).await?.plan_adoption(known);
        }
        let adopted = renewal.adoption.iter().flat_map(|adoption| adoption.volumes.keys().cloned());
        let mut paths = BTreeSet::from_iter(adopted);
        if !is_single_server(&spec) {
            let single = ServiceSpec { mode: Mode::Replicated { replicas: Some(1) }, ..spec };
            paths.extend(known.iter().flat_map(|known| list_kept(&known.spec)).map(String::from));
            paths.retain(|path| needs_name(&single, path));
            return Ok(Renewal { released: paths, ..Renewal::default() });
        }
        if let Some(adoption) = &mut renewal.adoption {
            adoption.volumes.retain(|path, _| classify_anonymous(&spec, path) == Storage::Data);
        }
        renewal.adoption.take_if(|adoption| adoption.volumes.is_empty());
        let declared = self.find_image_volumes(wanted, current, choices, cancel).await?;
        renewal.lacks_image = declared.is_none()
            && self.find_build(wanted).is_none()
            && find_running_image(wanted, current).is_none()
            && self.restoration.is_none();
        paths.extend(declared.into_iter().flatten());
        paths.extend(list_anonymous(&spec).map(String::from));
        paths.retain(|path| needs_name(&spec, path) && list_kept(&spec).all(|kept| kept != path));
        renewal.unnamed = paths;
        Ok(renewal)
    }

    /// Returns the volumes that the image of a service declares, or `None` until that image is built or pulled.
    async fn find_image_volumes(
        &self,
        wanted: &StackService,
        current: &Current<'_>,
        choices: &[ImageChoice],
        cancel: &CancellationToken,
    ) -> Result<Option<Vec<String>>, ClusterError> {
        if let Some(ImageChoice { image: Some(image), .. }) = find_choice(choices, &wanted.name) {
            return Ok(Some(image.volumes.clone()));
        }
        if self.find_build(wanted).is_some() {
            return Ok(None);
        }
        let tagged = with_tag(&wanted.image);
        let image = find_running_image(wanted, current).unwrap_or(&tagged);
        let each =
            current.access.reached.iter().map(|node| FoundImage::find(&node.engine, image, cancel));
        let found = try_join_all(Vec::from_iter(each)).await?;
        Ok(found.into_iter().flatten().next().map(|image| image.volumes))
    }

    /// Returns a warning for each path that the user calls scratch or excludes, and that covers no mount.
    pub(super) async fn check_listed_paths(
        &self,
        project: &Project,
        current: &Current<'_>,
        choices: &[ImageChoice],
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        let mut warnings = Vec::new();
        for wanted in &project.services {
            let spec = read_spec(&wanted.spec);
            let labels = [SCRATCH_LABEL, EXCLUDE_LABEL, skep_node::backup::REPLACES_LABEL];
            let mut listed =
                BTreeSet::from_iter(labels.iter().flat_map(|one| read_paths(&spec, one)));
            for mount in spec.task_template.container_spec.mounts() {
                listed.retain(|path| !Path::new(mount.target).starts_with(path));
            }
            if !listed.is_empty()
                && let Some(declared) =
                    self.find_image_volumes(wanted, current, choices, cancel).await?
            {
                listed.retain(|path| !declared.iter().any(|one| Path::new(one).starts_with(path)));
                warnings.extend(listed.iter().map(|path| {
                    format!(
                        "{} has no mount at or below {path}, so listing that path has no effect",
                        spec.name
                    )
                }));
            }
        }
        Ok(warnings)
    }

    /// Returns the services whose tasks a plan replaces or stops, and whose data then needs a name or a pin.
    pub(super) async fn list_renewed(
        &self,
        plan: &Plan,
        project: &Project,
        current: &Current<'_>,
        choices: &[ImageChoice],
        cancel: &CancellationToken,
    ) -> Result<BTreeSet<String>, ClusterError> {
        let is_touched = |wanted: &&StackService| {
            let mut steps = plan.steps.iter().filter(|step| step.kind == Kind::Service);
            steps.any(|step| {
                step.name == wanted.name
                    && matches!(step.action, Action::Update(_))
                    && (step.effect() != TaskEffect::Keeps
                        || list_changed(plan).any(|name| name == step.name))
            })
        };
        let each = project.services.iter().filter(is_touched).map(|wanted| async move {
            let spec = read_spec(&wanted.spec);
            let lacks_pin =
                spec.mode.is_job() && list_sources(&spec).iter().any(|one| !is_pinned(&spec, one));
            let is_due = lacks_pin
                || !Box::pin(self.plan_renewal(wanted, current, choices, cancel)).await?.is_empty();
            Ok::<_, ClusterError>(is_due.then(|| wanted.name.clone()))
        });
        Ok(try_join_all(Vec::from_iter(each)).await?.into_iter().flatten().collect())
    }

    /// Adds the adoptions of the services that a plan removes, because an engine deletes their anonymous volumes.
    pub(super) async fn adopt_pruned(
        &self,
        plan: &Plan,
        current: &Current<'_>,
        needs: &mut Preparations,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let pruned = plan
            .steps
            .iter()
            .filter(|step| step.kind == Kind::Service && step.action == Action::Prune);
        let pruned = pruned
            .filter(|_| self.options.prunes && current.access.cluster.is_some())
            .filter_map(|step| current.find_service(&step.name));
        for service in Vec::from_iter(pruned) {
            needs.adoptions.extend(current.take_inventory(cancel).await?.plan_adoption(service));
        }
        Ok(())
    }
}

/// Returns the image of a running service with its digest, unless the files name another image.
fn find_running_image<'c>(wanted: &StackService, current: &'c Current<'_>) -> Option<&'c str> {
    let image = &current.find_service(&wanted.name)?.spec.task_template.container_spec.image;
    is_named(image, &wanted.image).then_some(image)
}

/// Adds the reasons to `needs` for which the present files of a service would not reach its next task.
async fn check_renewal(
    known: &Service,
    renewal: &Renewal,
    current: &Current<'_>,
    needs: &mut Preparations,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let name = &known.spec.name;
    let inventory = current.take_inventory(cancel).await?;
    let released = inventory.list_released_data(current.access, known, &renewal.released, cancel);
    needs.losses.extend(released.await?);
    if !renewal.unnamed.is_empty() {
        let unknown = inventory.explain_unknown_tasks(&known.id);
        needs
            .unanswered
            .extend(unknown.map(|why| format!("cannot find the data of {name}: {why}")));
    }
    let has_task = inventory
        .tasks
        .iter()
        .any(|task| task.service_id == known.id && !task.status.state.is_over());
    if current.access.cluster.is_none()
        && has_task
        && is_single_server(&known.spec)
        && !renewal.unnamed.is_empty()
    {
        let paths = Vec::from_iter(renewal.unnamed.iter().map(String::as_str)).join(", ");
        needs.losses.push(format!(
            "{name} starts with an empty volume at {paths}, because skep needs a login on its node to keep the files"
        ));
    }
    Ok(())
}
