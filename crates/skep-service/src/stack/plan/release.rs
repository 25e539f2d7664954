//! The services of a stack at one moment, in a form that can be stored and deployed again.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use skep_engine::filters_json;
use tokio_util::sync::CancellationToken;

use super::{
    Action, Desired, Plan, name_networks, temporary::as_written, text_at,
    versions::locate_references,
};
use crate::{
    Kind, ServiceError,
    api::{Task, TaskState},
    change::{PREVIOUS_IMAGE_LABEL, diff_specs},
    job_labels::{forget_runs, has_schedule},
    pins::remove_constraints,
    routes::Route,
    spec::is_job,
    stack::{
        NAMESPACE_LABEL, Stacks,
        fault::{Place, StackError},
        objects::{Network, Object},
        project::Project,
        service::StackService,
        workflow::{Condition, Workflow},
    },
};

const IMAGE: &str = "/TaskTemplate/ContainerSpec/Image";

/// The services of a stack, with their exact images and their versions of secrets and configs. Its JSON is part of the
/// stored format of revisions.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Release {
    /// The `ServiceSpec` of each service, with networks by name.
    pub services: BTreeMap<String, Value>,
    /// The services that run to completion, such as migrations. Scheduled jobs are not among them, because a
    /// rollback restores those without running them.
    pub jobs: BTreeSet<String>,
    /// The services that each service waits for.
    pub dependencies: BTreeMap<String, BTreeSet<String>>,
    /// The requests that create the stack's own networks.
    networks: BTreeMap<String, Value>,
}

impl Stacks {
    /// Returns what a stack runs now. A network that the `earlier` release names by its ID keeps that name.
    ///
    /// # Errors
    /// [`StackError::Service`].
    #[doc(hidden)]
    pub async fn read_release(
        &self,
        stack: &str,
        earlier: &Release,
        cancel: &CancellationToken,
    ) -> Result<Release, StackError> {
        let label = format!("{NAMESPACE_LABEL}={stack}");
        let own = [("label", label.as_str())];
        let filters = filters_json(&own);
        let query = [("filters", filters.as_str())];
        let (services, networks): (Vec<Value>, Vec<Value>) = tokio::try_join!(
            self.engine().get_json("/services", &query, cancel),
            self.engine().get_json("/networks", &[], cancel)
        )
        .map_err(ServiceError::of("read the stack"))?;
        let tasks = self.services().tasks(&own, cancel).await?;
        let mut named = earlier.to_project(stack);
        let mut attached = services.iter().flat_map(|one| list_networks(&one["Spec"]));
        if attached.any(|id| networks.iter().all(|network| network["Id"] != id)) {
            named.networks.extend(super::networks::PREDEFINED.map(|name| earlier.to_network(name)));
        }
        let names = self.network_names(&named, &networks, cancel).await?;
        let mut release = Release::default();
        for service in &services {
            let name = text_at(service, "/Spec/Name").to_owned();
            release.jobs.extend(runs_to_completion(service, &tasks).then(|| name.clone()));
            release.insert(&name, &name_networks(&service["Spec"], &names));
        }
        Ok(release)
    }
}

fn runs_to_completion(service: &Value, tasks: &[Task]) -> bool {
    let spec = &service["Spec"];
    let own = tasks.iter().filter(|task| service["ID"] == task.service_id.as_str());
    let newest = own.max_by_key(|task| task.created_at);
    let has_completed = newest.is_some_and(|task| task.status.state == TaskState::Complete);
    let ends = match text_at(spec, "/TaskTemplate/RestartPolicy/Condition") {
        "none" => has_completed || spec["UpdateConfig"]["FailureAction"] == "continue",
        "on-failure" => has_completed,
        _ => false,
    };
    // A server can exit with 0, too, as when its engine stops.
    ends && Route::of_spec(spec).is_none() && !has_schedule(spec) || is_job(spec)
}

fn list_networks(spec: &Value) -> impl Iterator<Item = &str> {
    let attached = spec["TaskTemplate"]["Networks"].as_array().into_iter().flatten();
    attached.filter_map(|network| network["Target"].as_str())
}

impl Release {
    fn insert(&mut self, name: &str, spec: &Value) {
        let mut spec = as_written(spec);
        forget_runs(&mut spec);
        // Both only describe the step from the previous version.
        spec["Labels"].as_object_mut().map(|labels| labels.remove(PREVIOUS_IMAGE_LABEL));
        spec["TaskTemplate"].as_object_mut().map(|task| task.remove("ForceUpdate"));
        self.services.insert(name.into(), spec);
    }

    /// Returns the release that this one becomes through a plan. Obsolete services stay unless the plan `prunes`.
    #[must_use]
    pub fn after(&self, plan: &Plan, workflow: &Workflow, prunes: bool) -> Self {
        let mut next = self.clone();
        for step in &plan.steps {
            let name = &step.name;
            match &step.desired {
                Desired::Service(spec) => {
                    next.insert(name, spec);
                    let mut conditions = workflow.dependencies.values().map(|all| all.get(name));
                    if is_job(spec) || conditions.any(|one| one == Some(&Condition::Completed)) {
                        next.jobs.insert(name.clone());
                    } else if step.action != Action::Keep {
                        next.jobs.remove(name);
                    }
                }
                Desired::Network(network) => {
                    next.networks.extend(network.create.clone().map(|body| (name.clone(), body)));
                }
                Desired::Nothing if prunes && step.kind == Kind::Service => {
                    next.services.remove(name);
                    next.jobs.remove(name);
                }
                _ => {}
            }
        }
        for (name, others) in &workflow.dependencies {
            next.dependencies.insert(name.clone(), others.keys().cloned().collect());
        }
        next
    }

    /// Keeps referring to the `running` images, if a plan gives their names to newer ones.
    pub fn follow_renamed_images(&mut self, plan: &Plan, running: &Self) {
        for step in &plan.steps {
            if let Desired::Service(spec) = &step.desired
                && let Some(exact) = spec["Labels"].get(PREVIOUS_IMAGE_LABEL)
                && let Some(moving) = running.services.get(&step.name)
                && let Some(own) = self.services.get_mut(&step.name)
                && own.pointer(IMAGE) == moving.pointer(IMAGE)
            {
                own["TaskTemplate"]["ContainerSpec"]["Image"] = exact.clone();
            }
        }
    }

    /// Returns the services that only one of two releases has, or that differ in more than their pins.
    pub fn list_differing(&self, other: &Self) -> BTreeSet<String> {
        let read = |release: &Self, name: &str| {
            let mut spec = release.services.get(name).cloned().unwrap_or_default();
            remove_constraints(&mut spec);
            spec
        };
        let mut names =
            BTreeSet::from_iter(self.services.keys().chain(other.services.keys()).cloned());
        names.retain(|name| !diff_specs(&read(self, name), &read(other, name)).is_empty());
        names
    }

    /// Returns whether two releases only differ in their jobs and their numbers of replicas.
    pub fn has_same_servers(&self, other: &Self) -> bool {
        let [left, right] = [self, other].map(|release| {
            let mut release = release.clone();
            release.services.values_mut().for_each(|spec| spec["Mode"] = Value::Null);
            release
        });
        left.list_differing(&right).is_subset(&(&self.jobs | &other.jobs))
    }

    /// Returns the specifications of the services that are not jobs.
    pub fn list_servers(&self) -> impl Iterator<Item = &Value> {
        self.services.iter().filter(|(name, _)| !self.jobs.contains(*name)).map(|(_, spec)| spec)
    }

    /// Returns the images of the services that are not jobs.
    pub fn list_images(&self) -> impl Iterator<Item = &str> {
        self.list_servers().map(|spec| text_at(spec, IMAGE))
    }

    /// Returns the images of all services, including jobs.
    pub fn list_all_images(&self) -> impl Iterator<Item = &str> {
        self.services.values().map(|spec| text_at(spec, IMAGE))
    }

    /// Returns the names of the secrets or the configs of the services that are not jobs.
    pub fn list_objects(&self, kind: Kind) -> BTreeSet<&str> {
        let (path, key) = locate_references(kind);
        let references = self.list_servers().filter_map(|spec| spec.pointer(path)?.as_array());
        references.flatten().filter_map(|one| one[key].as_str()).collect()
    }

    fn to_network(&self, name: &str) -> Network {
        Network { name: name.into(), create: self.networks.get(name).cloned(), place: None }
    }

    /// Returns a project with the services that are not jobs. Its secrets and configs are external, because only the swarm
    /// has their data.
    pub fn to_project(&self, stack: &str) -> Project {
        let to_object = |name: &str| Object {
            name: name.into(),
            create: None,
            data: None,
            origin: String::new(),
            place: Place { file: stack.into(), line: 0 },
        };
        let to_service = |spec: &Value| StackService {
            name: text_at(spec, "/Name").into(),
            image: text_at(spec, IMAGE).into(),
            spec: spec.clone(),
        };
        let networks = BTreeSet::from_iter(self.list_servers().flat_map(list_networks));
        Project {
            stack: stack.into(),
            networks: networks.into_iter().map(|name| self.to_network(name)).collect(),
            secrets: self.list_objects(Kind::Secret).into_iter().map(to_object).collect(),
            configs: self.list_objects(Kind::Config).into_iter().map(to_object).collect(),
            services: self.list_servers().map(to_service).collect(),
            warnings: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_completed_service_with_a_host_name_is_not_a_job() {
        let task = json!({"ID": "t", "ServiceID": "s", "Status": {"State": "complete"}});
        let tasks = [serde_json::from_value(task).unwrap()];
        let template = json!({"RestartPolicy": {"Condition": "on-failure"}});
        let mut service = json!({"ID": "s", "Spec": {"Name": "web", "TaskTemplate": template}});
        assert!(runs_to_completion(&service, &tasks));
        service["Spec"]["Labels"] =
            json!({"skep.https.hosts": "a.example", "skep.https.port": "80"});
        assert!(!runs_to_completion(&service, &tasks));
    }
}
