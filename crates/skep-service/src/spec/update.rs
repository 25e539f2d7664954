//! Updates the JSON of an existing service, and only the named fields.

use serde_json::{Value, json};

use crate::api::{Mode, ServiceSpec};
use crate::job_labels::has_schedule;
use crate::spec::{
    Options, Resolved, SpecError, Words,
    command::Command,
    container,
    edit::Edit,
    env, image,
    json::{self, ensure_object, strings_at},
    options::Removals,
    port::not_published,
};

/// docker's message.
const NOT_SCALED: SpecError =
    SpecError::Mode { option: "scale", modes: "replicated or replicated-job" };

/// Changes to a service.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ServiceUpdate {
    /// New image. Without tag and digest, `:latest` is added.
    pub image: Option<String>,
    /// Replaces the image's command.
    pub args: Option<Words>,
    /// Whether tasks are replaced even if nothing else changes.
    pub force: bool,
    /// Values to set and list entries to add.
    pub options: Options,
    pub remove: Removals,
}

fn check_replicas(spec: &Value, count: u64) -> Result<(), SpecError> {
    if count > 0 && has_schedule(spec) { Err(SpecError::ScheduledReplicas) } else { Ok(()) }
}

impl ServiceUpdate {
    /// Checks that services of this mode can be scaled.
    ///
    /// # Errors
    /// [`SpecError::Mode`] for global ones, with docker's message.
    pub fn can_scale(mode: &Mode) -> Result<(), SpecError> {
        match mode {
            Mode::Replicated { .. } | Mode::ReplicatedJob { .. } => Ok(()),
            Mode::Global {} | Mode::GlobalJob {} => Err(NOT_SCALED),
        }
    }

    /// Drops the removal of ports that a service does not publish, and returns a
    /// [`SpecError::NotPublished`] for each.
    pub fn skip_unpublished(&mut self, service: &ServiceSpec) -> Vec<SpecError> {
        let there = service.endpoint_spec.as_ref().map_or(&[][..], |endpoint| &endpoint.ports);
        let missing = self.remove.publish.iter().filter_map(|ports| not_published(there, ports));
        let missing = missing.collect();
        self.remove.publish.retain(|ports| not_published(there, ports).is_none());
        missing
    }

    /// Creates an update that only changes the number of tasks.
    pub(crate) fn scale(spec: &mut Value, count: u64) -> Result<(), SpecError> {
        check_replicas(spec, count)?;
        let mode = &mut spec["Mode"];
        if mode["Replicated"].is_object() {
            mode["Replicated"]["Replicas"] = count.into();
        } else if mode["ReplicatedJob"].is_object() {
            mode["ReplicatedJob"]["TotalCompletions"] = count.into();
        } else {
            return Err(NOT_SCALED);
        }
        Ok(())
    }

    /// Applies the changes to the engine's JSON of a service.
    ///
    /// # Errors
    /// [`SpecError`]; the JSON may be partially changed then.
    pub(crate) fn apply(&self, spec: &mut Value, resolved: &Resolved) -> Result<(), SpecError> {
        let options = &self.options;
        let task = ensure_object(spec, "TaskTemplate");
        let container = ensure_object(task, "ContainerSpec");
        json::set_if_some(container, "Image", self.image.as_deref().map(image::with_tag));
        json::set_if_some(container, "Args", self.args.as_ref().map(|words| words.0.clone()));
        if !options.env.is_empty() || !self.remove.env.is_empty() {
            let mut all = strings_at(container, "Env");
            all.retain(|variable| {
                !self.remove.env.iter().any(|gone| gone == env::variable_name(variable))
            });
            container["Env"] = json!(env::merged(&all, &options.env));
        }
        if !options.cap_add.is_empty() || !options.cap_drop.is_empty() {
            let before =
                (strings_at(container, "CapabilityAdd"), strings_at(container, "CapabilityDrop"));
            let (add, drop) = container::changed_capabilities(
                (&before.0, &before.1),
                &options.cap_add,
                &options.cap_drop,
            );
            container["CapabilityAdd"] = json!(add);
            container["CapabilityDrop"] = json!(drop);
        }
        if self.force {
            let count = task["ForceUpdate"].as_u64().unwrap_or_default();
            task["ForceUpdate"] = (count + 1).into();
        }
        check_replicas(spec, options.replicas.unwrap_or_default())?;
        self.mode(&mut spec["Mode"])?;
        Edit { options, remove: &self.remove, resolved, command: Command::Update }.apply(spec)
    }

    fn mode(&self, mode: &mut Value) -> Result<(), SpecError> {
        if let Some(count) = self.options.replicas {
            if !mode["Replicated"].is_object() {
                return Err(SpecError::Mode { option: "replicas", modes: "replicated" });
            }
            mode["Replicated"]["Replicas"] = count.into();
        }
        if let Some(count) = self.options.max_concurrent {
            if !mode["ReplicatedJob"].is_object() {
                return Err(SpecError::Mode { option: "max-concurrent", modes: "replicated-job" });
            }
            mode["ReplicatedJob"]["MaxConcurrent"] = count.into();
        }
        Ok(())
    }
}
