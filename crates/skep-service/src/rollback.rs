//! Previews a rollback.

use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::{Services, api::Id, change::diff_specs, error::ServiceError};

pub use crate::change::Change;
use crate::change::PREVIOUS_IMAGE_LABEL;

/// The effect of a rollback.
#[derive(Debug, Clone, PartialEq)]
pub enum Rollback {
    /// The swarm has no previous version of the service.
    Nothing,
    /// The differences from the current to the previous version, with secrets masked, and one for
    /// each entry of a list that differs; may be empty.
    Changes(Vec<Change>),
}

impl Rollback {
    fn of(service: &Value) -> Self {
        match &service["PreviousSpec"] {
            Value::Null => Rollback::Nothing,
            previous => {
                let changes = diff_specs(&service["Spec"], previous).into_iter();
                let entries = changes.flat_map(|change| change.without_values().entries());
                Rollback::Changes(entries.map(|entry| entry.masked()).collect())
            }
        }
    }

    /// Whether the rollback changes the tasks. After scaling, it only restores the number of
    /// replicas.
    pub fn changes_tasks(&self) -> bool {
        match self {
            Rollback::Nothing => false,
            Rollback::Changes(all) => {
                all.iter().any(|change| change.field.starts_with("TaskTemplate."))
            }
        }
    }
}

/// Returns the `ServiceSpec` that a rollback gives a service, from the service's JSON.
pub fn read_previous_spec(service: &Value) -> Option<Value> {
    correct_previous_spec(service.clone()).or_else(|| service.get("PreviousSpec").cloned())
}

/// Returns a service's previous specification with the image that it had, if that name means another one now.
pub(crate) fn correct_previous_spec(mut service: Value) -> Option<Value> {
    let image = service["Spec"]["Labels"].get(PREVIOUS_IMAGE_LABEL)?.clone();
    let mut previous = service.get_mut("PreviousSpec")?.take();
    // Later updates may have kept the label.
    let is_first = previous["Labels"].get(PREVIOUS_IMAGE_LABEL).is_none();
    let own = previous.pointer_mut("/TaskTemplate/ContainerSpec/Image")?;
    let repository = image.as_str()?.rsplit_once(':')?.0;
    let has_moved = is_first && !own.as_str()?.starts_with(repository);
    *own = image;
    has_moved.then_some(previous)
}

impl Services {
    /// Previews a rollback of a service.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn previous(
        &self,
        service: &Id,
        cancel: &CancellationToken,
    ) -> Result<Rollback, ServiceError> {
        let path = format!("/services/{service}");
        let found: Result<Value, _> = self.engine.get_json(&path, &[], cancel).await;
        Ok(Rollback::of(&found.map_err(ServiceError::of("read the service"))?))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn spec(replicas: u64, args: &str) -> Value {
        json!({"Name": "w", "Mode": {"Replicated": {"Replicas": replicas}},
            "TaskTemplate": {"ContainerSpec": {"Image": "busybox", "Args": [args]}}})
    }

    #[test]
    fn a_rollback_after_scaling_leads_to_the_same_tasks() {
        let rollback = |previous: Value| {
            Rollback::of(&json!({"Spec": spec(3, "false"), "PreviousSpec": previous}))
        };
        assert!(!rollback(Value::Null).changes_tasks());
        assert!(!rollback(spec(2, "false")).changes_tasks());
        assert!(rollback(spec(3, "true")).changes_tasks());
    }

    #[test]
    fn a_preview_has_only_the_variables_that_differ_and_no_secrets() {
        let spec = |password: &str| {
            let env = ["A=1".to_owned(), format!("PASSWORD={password}")];
            json!({"TaskTemplate": {"ContainerSpec": {"Env": env}}})
        };
        let service = json!({"Spec": spec("new"), "PreviousSpec": spec("old")});
        let Rollback::Changes(changes) = Rollback::of(&service) else { panic!("{service}") };
        let masked = Some(json!("PASSWORD=…"));
        let field = "TaskTemplate.ContainerSpec.Env".to_owned();
        assert_eq!(changes, [Change { field, old: masked.clone(), new: masked }]);
    }
}
