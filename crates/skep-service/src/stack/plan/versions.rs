//! Versions of secrets and configs, whose data cannot change: `shop_token`, then `shop_token.2`. The names count, because
//! a digest would help to guess a secret.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use skep_engine::EngineError;
use skep_model::Advice;
use tokio_util::sync::CancellationToken;

use super::{Action, Desired, ExistingObjects, Step, is_of, new_obstacle, new_step, text_at};
use crate::{
    Kind, ServiceError,
    change::diff_specs,
    stack::{
        Stacks,
        fault::{Obstacle, StackError},
        objects::Object,
        project::Project,
    },
};

/// The label of later versions, with the name of the first.
const VERSION_LABEL: &str = "skep.version-of";

/// The maximum length of a name.
const MAX_NAME: usize = 64;

impl ExistingObjects {
    fn of_kind(&self, kind: Kind) -> &[Value] {
        if kind == Kind::Secret { &self.secrets } else { &self.configs }
    }

    /// Returns the versions of a stack's object, the oldest first.
    fn list_versions(&self, stack: &str, kind: Kind, name: &str) -> Vec<&Value> {
        let is_version = |one: &&Value| {
            let labels = &one["Spec"]["Labels"];
            is_of(stack, labels) && (one["Spec"]["Name"] == name || labels[VERSION_LABEL] == name)
        };
        let mut versions: Vec<_> = self.of_kind(kind).iter().filter(is_version).collect();
        versions.sort_by_key(|one| version_number(one));
        versions
    }
}

fn version_number(object: &Value) -> u32 {
    let suffix = object["Spec"]["Labels"]
        .get(VERSION_LABEL)
        .and(text_at(object, "/Spec/Name").rsplit_once('.'));
    suffix.and_then(|(_, number)| number.parse().ok()).unwrap_or(1)
}

impl Step {
    /// Returns the name that the files give to a secret or config, of which the step's name may be a later version.
    #[doc(hidden)]
    pub fn declared_name(&self) -> &str {
        let Desired::Object(Object { create: Some(create), .. }) = &self.desired else {
            return &self.name;
        };
        create["Labels"][VERSION_LABEL].as_str().unwrap_or(&self.name)
    }
}

/// Returns an object under the name of one of its versions.
fn name_version(object: &Object, name: &str) -> Object {
    let mut version = Object { name: name.into(), ..object.clone() };
    if let Some(create) = version.create.as_mut().filter(|_| name != object.name) {
        create["Name"] = name.into();
        create["Labels"][VERSION_LABEL] = object.name.as_str().into();
    }
    version
}

impl Stacks {
    /// Returns the step for the version of an object that has its data; `None` for an external object.
    pub(super) async fn object_step(
        &self,
        project: &Project,
        kind: Kind,
        object: &Object,
        found: &ExistingObjects,
        cancel: &CancellationToken,
    ) -> Result<Result<Option<Step>, Obstacle>, StackError> {
        let name = &object.name;
        let exists = |name: &str| found.of_kind(kind).iter().any(|one| one["Spec"]["Name"] == name);
        let versions = found.list_versions(&project.stack, kind, name);
        match (&object.create, exists(name)) {
            (None, true) => return Ok(Ok(None)),
            (None, false) => {
                let fix = Advice::MakeObject { kind: kind.to_string(), name: name.clone() };
                return Ok(Err(new_obstacle(format!("external {kind} {name} not found"), fix)));
            }
            (Some(_), true) if versions.is_empty() => {
                let problem =
                    format!("{kind} {name} already exists and does not belong to this stack");
                return Ok(Err(new_obstacle(
                    problem,
                    "declare it `external: true`, or use another `name`",
                )));
            }
            _ => {}
        }
        for known in versions.iter().rev() {
            let own = text_at(known, "/Spec/Name");
            let version = name_version(object, own);
            let create = version.create.clone().unwrap_or_default();
            let is_same = text_at(known, "/Spec/Templating/Name")
                == text_at(&create, "/Templating/Name")
                && match (&object.data, kind) {
                    (None, _) => true,
                    (Some(data), Kind::Config) => text_at(known, "/Spec/Data") == data.to_base64(),
                    (Some(_), _) => {
                        self.is_same_secret(text_at(known, "/ID"), &version, cancel).await?
                    }
                };
            if is_same {
                let labels = |spec: &Value| json!({"Labels": spec["Labels"]});
                let changes = diff_specs(&labels(&known["Spec"]), &labels(&create));
                let action =
                    if changes.is_empty() { Action::Keep } else { Action::Update(changes) };
                return Ok(Ok(Some(new_step(
                    kind,
                    own,
                    action,
                    Some(known),
                    Desired::Object(version),
                ))));
            }
        }
        let is_declared =
            |name: &str| project.secrets.iter().chain(&project.configs).any(|one| one.name == name);
        let next = versions.last().and_then(|last| {
            let suffixes =
                (u64::from(version_number(last)) + 1..).map(|number| format!(".{number}"));
            let mut names =
                suffixes.map(|suffix| format!("{name:.0$}{suffix}", MAX_NAME - suffix.len()));
            names.find(|name| !exists(name) && !is_declared(name))
        });
        let name = next.as_ref().unwrap_or(name);
        Ok(Ok(Some(new_step(
            kind,
            name,
            Action::Create,
            None,
            Desired::Object(name_version(object, name)),
        ))))
    }

    /// Secrets cannot be read back. So an update with an outdated version is sent: the engine rejects different data
    /// before it checks the version (swarmkit, `manager/controlapi/secret.go`).
    async fn is_same_secret(
        &self,
        id: &str,
        object: &Object,
        cancel: &CancellationToken,
    ) -> Result<bool, StackError> {
        let path = format!("/secrets/{id}/update");
        let engine = self.engine().unobserved();
        let answer = engine.post_json(&path, &[("version", "1")], &object.body(), cancel).await;
        match answer {
            Err(error) if is_refused_with(&error, "only updates to Labels") => Ok(false),
            Err(error) if is_refused_with(&error, "out of sequence") => Ok(true),
            Ok(_) => Ok(true),
            Err(error) => Err(ServiceError::of("compare the secret")(error).into()),
        }
    }
}

fn is_refused_with(error: &EngineError, words: &str) -> bool {
    error.api().is_some_and(|(_, message)| message.contains(words))
}

/// The path of a `ServiceSpec`'s references to objects of a kind, and the key of their names.
pub(super) fn locate_references(kind: Kind) -> (&'static str, &'static str) {
    match kind {
        Kind::Secret => ("/TaskTemplate/ContainerSpec/Secrets", "SecretName"),
        _ => ("/TaskTemplate/ContainerSpec/Configs", "ConfigName"),
    }
}

/// Makes a `ServiceSpec` refer to the version of `step` instead of `name`.
pub(super) fn use_version(spec: &mut Value, name: &str, step: &Step) {
    let (path, key) = locate_references(step.kind);
    let references = spec.pointer_mut(path).and_then(Value::as_array_mut).into_iter().flatten();
    references.filter(|one| one[key] == name).for_each(|one| one[key] = step.name.as_str().into());
}

/// Returns the removals of the versions that, after `steps`, neither a service nor its rollback needs.
pub(super) fn plan_removals(
    project: &Project,
    steps: &[Step],
    found: &ExistingObjects,
) -> Vec<Step> {
    let updated = steps
        .iter()
        .filter(|step| step.kind == Kind::Service && matches!(step.action, Action::Update(_)));
    let updated: BTreeSet<_> = updated.map(|step| step.name.as_str()).collect();
    let kept = found.services.iter().filter(|one| !updated.contains(text_at(one, "/Spec/Name")));
    let specs =
        found.services.iter().map(|one| &one["Spec"]).chain(kept.map(|one| &one["PreviousSpec"]));
    let mut removals = Vec::new();
    for (kind, objects) in [(Kind::Secret, &project.secrets), (Kind::Config, &project.configs)] {
        let (path, key) = locate_references(kind);
        let references = specs.clone().filter_map(|spec| spec.pointer(path)?.as_array()).flatten();
        let current = steps.iter().filter(|step| step.kind == kind).map(|step| step.name.as_str());
        let needed: BTreeSet<_> =
            references.filter_map(|one| one[key].as_str()).chain(current).collect();
        let own = objects.iter().filter(|object| object.create.is_some());
        for version in
            own.flat_map(|object| found.list_versions(&project.stack, kind, &object.name))
        {
            let name = text_at(version, "/Spec/Name");
            if !needed.contains(name) {
                removals.push(new_step(kind, name, Action::Prune, Some(version), Desired::Nothing));
            }
        }
    }
    removals
}
