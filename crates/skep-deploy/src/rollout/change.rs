//! The lines that a stack has in a plan.

use skep_service::{
    Kind,
    stack::{Action, Change, Plan, Step, TaskEffect},
};

use crate::{
    backups::{EARLIER_IMAGE_SERVICE, IMAGE_SERVICE},
    deployment::only_protects_data,
};

/// The fields of the scheduler and of the backup job that say which program runs, and in which image.
const RELEASE_FIELDS: [&str; 7] = [
    "Command",
    "Configs",
    "Image",
    "Mounts",
    "Privileges",
    "Labels.com.docker.stack.image",
    "TaskTemplate.Placement.Platforms",
];

/// One line of a stack in a plan, with what it stands for.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct StackChange {
    /// `create service shop_web`, `update service shop_web: Env: "N=1" → "N=2"`. An update that does not replace all tasks
    /// ends with its effect.
    pub text: String,
    /// The object that is created, updated or removed. A note has none.
    pub object: Option<Step>,
    pub effect: TaskEffect,
    /// Whether only another release of skep causes the change, which then replaces none of the user's tasks.
    #[doc(hidden)]
    pub is_upkeep: bool,
}

impl StackChange {
    /// Returns `None` for an object that stays as it is.
    #[doc(hidden)]
    pub fn of_object(step: &Step) -> Option<Self> {
        let Step { kind, name, .. } = step;
        let effect = step.effect();
        let text = match &step.action {
            Action::Create => format!("create {kind} {name}"),
            Action::Update(changes) => {
                let entries = changes.iter().flat_map(Change::entries);
                let mut entries: Vec<_> = entries.map(|entry| entry.to_string()).collect();
                entries
                    .extend((effect != TaskEffect::Replaces).then(|| effect.as_str().to_owned()));
                format!("update {kind} {name}: {}", entries.join("; "))
            }
            Action::Prune => format!("remove {kind} {name}"),
            Action::Keep => return None,
        };
        Some(Self { text, object: Some(step.clone()), effect, is_upkeep: false })
    }

    #[doc(hidden)]
    pub fn of_note(text: impl Into<String>) -> Self {
        Self { text: text.into(), object: None, effect: TaskEffect::Keeps, is_upkeep: false }
    }

    /// Returns whether a change in one of skep's own stacks follows from the release alone. The settings of the cluster file
    /// are in variables, labels, the secret and the image of [`IMAGE_SERVICE`].
    pub(super) fn follows_from_release(&self, plan: &Plan) -> bool {
        let Some(object) = &self.object else { return false };
        let is_of_release = |change: &Change| {
            let field =
                change.field.strip_prefix("TaskTemplate.ContainerSpec.").unwrap_or(&change.field);
            RELEASE_FIELDS.iter().any(|known| field.starts_with(known))
        };
        match &*object.name {
            _ if object.kind == Kind::Config => true,
            IMAGE_SERVICE => plan.pruned().any(|step| step.name == EARLIER_IMAGE_SERVICE),
            EARLIER_IMAGE_SERVICE => true,
            _ => self.list_fields().is_some_and(|fields| fields.iter().all(is_of_release)),
        }
    }

    /// Returns whether it only gives a service the pins and labels that this release derives from its mounts.
    pub(super) fn only_protects_data(&self) -> bool {
        self.object.as_ref().is_some_and(only_protects_data)
    }

    /// Returns whether it removes the scripts of an earlier release from one of skep's own services.
    pub(super) fn replaces_scripts(&self) -> bool {
        let fields = self.list_fields().unwrap_or_default();
        fields.iter().any(|change| change.field.starts_with("TaskTemplate.ContainerSpec.Configs"))
    }

    /// Returns whether it removes a service.
    pub fn removes_service(&self) -> bool {
        self.object
            .as_ref()
            .is_some_and(|one| one.kind == Kind::Service && one.action == Action::Prune)
    }

    /// Returns the changed fields, if it updates an object.
    pub fn list_fields(&self) -> Option<&[Change]> {
        match &self.object.as_ref()?.action {
            Action::Update(fields) => Some(fields),
            _ => None,
        }
    }
}
