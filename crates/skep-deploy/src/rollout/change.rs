//! The lines that a stack has in a plan.

use skep_service::{
    Kind,
    stack::{Action, Change, PAUSED, Step, TaskEffect},
};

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
    /// Whether only another release of skep causes the change of one of its own stacks.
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
            // Resuming a paused update replaces working tasks, so the user must decide that.
            Action::Update(changes) if changes.iter().all(|one| one.field == PAUSED) => {
                return None;
            }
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

    /// Returns whether it only concerns configs, which in skep's own stacks are its scripts.
    pub(super) fn only_changes_configs(&self) -> bool {
        let is_reference =
            |change: &Change| change.field.starts_with("TaskTemplate.ContainerSpec.Configs");
        self.object.as_ref().is_some_and(|object| object.kind == Kind::Config)
            || self.list_fields().is_some_and(|fields| fields.iter().all(is_reference))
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
