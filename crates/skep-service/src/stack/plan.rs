//! The steps to bring a stack to the desired state, and the obstacles.

mod effect;
mod images;
mod networks;
mod ports;
mod release;
mod serving;
mod temporary;
mod versions;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use serde::Deserialize as _;
use serde_json::{Value, json};
use skep_engine::ApiVersion;
use skep_model::Advice;
use tokio_util::sync::CancellationToken;

pub use self::{
    effect::TaskEffect, images::LocalImage, release::Release, temporary::update_unattended,
};
use super::{
    NAMESPACE_LABEL, Stacks,
    fault::{Obstacle, StackError},
    handover::Handover,
    objects::{Network, Object},
    project::Project,
    service::StackService,
};
use crate::{
    Kind, ServiceError,
    api::{Id, Mount, Service, raw_spec},
    change::{Change, PAUSED, diff_specs, force_update, is_ignored_placement},
    converge::{RolloutState, judge},
    list::PRESENT,
};

/// Task fields that older engines silently ignore: their path, their key in files, and the minor
/// API version that introduced them.
const NEWER: [(&str, &str, u16); 8] = [
    ("/ContainerSpec/Healthcheck/StartInterval", "healthcheck.start_interval", 44),
    ("/ContainerSpec/Privileges/NoNewPrivileges", "security_opt", 44),
    ("/ContainerSpec/Privileges/Seccomp", "security_opt", 44),
    ("/ContainerSpec/Privileges/AppArmor", "security_opt", 44),
    ("/ContainerSpec/Mounts/*/VolumeOptions/Subpath", "volumes.volume.subpath", 45),
    ("/ContainerSpec/OomScoreAdj", "oom_score_adj", 46),
    ("/Resources/SwapBytes", "memswap_limit", 52),
    ("/Resources/MemorySwappiness", "mem_swappiness", 52),
];

/// When to look up an image's digest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ResolveImage {
    #[default]
    Always,
    /// If the service does not run the image in the file.
    Changed,
    Never,
}

/// The action for one object.
#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    Create,
    Update(Vec<Change>),
    Keep,
    /// The object is no longer in the files.
    Prune,
}

/// An object of a stack with its action.
#[derive(Debug, Clone)]
pub struct Step {
    pub kind: Kind,
    pub name: String,
    pub action: Action,
    pub id: Option<Id>,
    pub(super) version: u64,
    pub(super) desired: Desired,
    /// Whether an obsolete service must be removed first, because a new one publishes its port.
    pub(super) frees_port: bool,
    pub(super) keeps_credentials: bool,
    /// The data that the service takes over or hands over.
    pub(super) handovers: Vec<Handover>,
    /// The services of the stack that publish a port which this service gets.
    pub(super) port_holders: Vec<Id>,
}

impl Step {
    /// Returns the version of the object that it replaces, which is an index of the swarm's Raft log.
    #[doc(hidden)]
    pub fn replaced_version(&self) -> u64 {
        self.version
    }
}

#[derive(Debug, Clone)]
pub(super) enum Desired {
    Network(Network),
    Object(Object),
    Service(Value),
    Nothing,
}

/// The steps of a deployment in order. Pruning comes last, except for services whose ports others
/// need.
#[derive(Debug, Clone)]
pub struct Plan {
    pub stack: String,
    /// All objects of the files, obsolete services, and old versions of secrets and configs.
    pub steps: Vec<Step>,
    pub warnings: Vec<String>,
}

impl Step {
    /// A step for a missing object, for display only.
    pub fn new(kind: Kind, name: &str, action: Action) -> Self {
        new_step(kind, name, action, None, Desired::Nothing)
    }

    /// The image that a service gets.
    pub fn image(&self) -> Option<&str> {
        let Desired::Service(spec) = &self.desired else { return None };
        Some(text_at(spec, "/TaskTemplate/ContainerSpec/Image"))
    }

    /// Prevents the update that gives an unchanged service the current registry credentials.
    #[doc(hidden)]
    pub fn keep_credentials(&mut self) {
        self.keeps_credentials = true;
    }

    /// Lets a handover precede the change of the service.
    #[doc(hidden)]
    pub fn add_handover(&mut self, handover: Handover) {
        self.handovers.push(handover);
    }

    /// Whether it removes an unused version of a secret or config: see [`Stacks::remove_old_versions`].
    pub fn is_old_version(&self) -> bool {
        self.action == Action::Prune && matches!(self.kind, Kind::Secret | Kind::Config)
    }
}

impl Plan {
    /// Whether there is nothing to create or change.
    pub fn is_done(&self) -> bool {
        let idle = |step: &Step| matches!(step.action, Action::Keep | Action::Prune);
        self.steps.iter().all(idle)
    }

    /// The obsolete services that [`Stacks::prune`] removes.
    pub fn pruned(&self) -> impl Iterator<Item = &Step> {
        self.steps.iter().filter(|step| {
            step.action == Action::Prune && !step.frees_port && !step.is_old_version()
        })
    }
}

struct ExistingObjects {
    services: Vec<Value>,
    /// Names of networks by ID.
    network_names: BTreeMap<String, String>,
    networks: Vec<Value>,
    secrets: Vec<Value>,
    configs: Vec<Value>,
}

fn text_at<'v>(value: &'v Value, path: &str) -> &'v str {
    value.pointer(path).and_then(Value::as_str).unwrap_or_default()
}

fn is_of(stack: &str, labels: &Value) -> bool {
    labels[NAMESPACE_LABEL] == stack
}

fn new_obstacle(problem: impl Into<String>, fix: impl Into<Advice>) -> Obstacle {
    Obstacle { problem: problem.into(), fix: fix.into() }
}

impl Stacks {
    /// Plans the deployment of `project`. Changes nothing.
    ///
    /// # Errors
    /// [`StackError::Obstacles`] with all conflicts; [`StackError::Service`].
    pub async fn plan(
        &self,
        project: &Project,
        resolve: ResolveImage,
        cancel: &CancellationToken,
    ) -> Result<Plan, StackError> {
        let list = async |path: &str, action| {
            let list: Result<Vec<Value>, _> = self.engine().get_json(path, &[], cancel).await;
            list.map_err(ServiceError::of(action))
        };
        let services = list("/services", "list the services").await?;
        let networks = list("/networks", "list the networks").await?;
        let found = ExistingObjects {
            network_names: self.network_names(project, &networks, cancel).await?,
            services,
            networks,
            secrets: list("/secrets", "list the secrets").await?,
            configs: list("/configs", "list the configs").await?,
        };
        let stack = &project.stack;
        let mut obstacles = Vec::new();
        let (mut steps, mut notes) = (Vec::new(), Vec::new());
        for network in &project.networks {
            steps.extend(networks::step_of(stack, network, &found, &mut obstacles, &mut notes));
        }
        let mut later_versions = Vec::new();
        for (kind, objects) in [(Kind::Secret, &project.secrets), (Kind::Config, &project.configs)]
        {
            let steps_of = objects
                .iter()
                .map(|object| self.object_step(project, kind, object, &found, cancel));
            for (object, step) in objects.iter().zip(try_join_all(steps_of).await?) {
                match step {
                    Ok(Some(step)) if step.name != object.name => {
                        later_versions.push((&object.name, step.clone()));
                        steps.push(step);
                    }
                    Ok(step) => steps.extend(step),
                    Err(obstacle) => obstacles.push(obstacle),
                }
            }
        }
        let ports::Conflicts { obstacles: taken, holders } =
            ports::find_conflicts(project, &found, self.prunes);
        obstacles.extend(taken);
        obstacles.extend(self.unknown_to_engine(project));
        let (specs, mut warnings) =
            self.resolve_images(project, &found, resolve, &mut obstacles, cancel).await?;
        warnings.extend(notes);
        let names: BTreeSet<_> =
            project.services.iter().map(|wanted| wanted.name.as_str()).collect();
        let (mut first, mut last) = (Vec::new(), Vec::new());
        for service in &found.services {
            let name = text_at(service, "/Spec/Name");
            if is_of(stack, &service["Spec"]["Labels"]) && !names.contains(name) {
                let prune =
                    new_step(Kind::Service, name, Action::Prune, Some(service), Desired::Nothing);
                match holders.contains(name) {
                    true => first.push(Step { frees_port: true, ..prune }),
                    false => last.push(prune),
                }
            }
        }
        steps.extend(first);
        let paused = self.list_paused(stack, &found, cancel).await?;
        for (wanted, mut spec) in project.services.iter().zip(specs) {
            later_versions
                .iter()
                .for_each(|(name, step)| versions::use_version(&mut spec, name, step));
            match service_step(stack, wanted, spec, &found, &paused) {
                Ok(mut step) => {
                    if let (Action::Update(changes), false) = (&mut step.action, self.shows_values)
                    {
                        *changes = changes.drain(..).map(Change::without_values).collect();
                    }
                    let port_holders = ports::list_holders(stack, wanted, &found);
                    steps.push(Step { port_holders, ..step });
                }
                Err(obstacle) => obstacles.push(obstacle),
            }
        }
        steps.extend(last);
        steps.extend(versions::plan_removals(project, &steps, &found));
        if obstacles.is_empty() {
            return Ok(Plan { stack: stack.clone(), steps, warnings });
        }
        Err(StackError::Obstacles { stack: stack.clone(), obstacles })
    }

    /// Returns the services of a stack whose update is paused, and has left a task that does not run their specification.
    async fn list_paused(
        &self,
        stack: &str,
        found: &ExistingObjects,
        cancel: &CancellationToken,
    ) -> Result<BTreeSet<String>, ServiceError> {
        let is_paused = |one: &&Value| {
            is_of(stack, &one["Spec"]["Labels"])
                && text_at(one, "/UpdateStatus/State").ends_with("paused")
        };
        let services = found
            .services
            .iter()
            .filter(is_paused)
            .filter_map(|one| Service::deserialize(one).ok());
        let each = services.map(|service| async move {
            let filters = [("service", service.id.as_str()), PRESENT];
            let (tasks, nodes) = tokio::try_join!(
                self.services().tasks(&filters, cancel),
                self.services().nodes(cancel)
            )?;
            let is_stuck = judge(&service, &tasks, &nodes).verdict == RolloutState::Paused;
            Ok::<_, ServiceError>(is_stuck.then_some(service.spec.name))
        });
        Ok(try_join_all(Vec::from_iter(each)).await?.into_iter().flatten().collect())
    }

    /// Fields that an older engine would ignore silently.
    fn unknown_to_engine(&self, project: &Project) -> Vec<Obstacle> {
        let found = self.engine().api_version();
        let mut obstacles = Vec::new();
        for wanted in &project.services {
            let task = &wanted.spec["TaskTemplate"];
            for (path, key, minor) in NEWER {
                let needed = ApiVersion { major: 1, minor };
                if found < needed && has_path(task, path) {
                    let name = &wanted.name;
                    let problem = format!(
                        "{name} uses {key}, which needs engine API {needed}; this engine has \
                         {found}"
                    );
                    obstacles.push(new_obstacle(problem, "remove it, or update the engine"));
                }
            }
        }
        obstacles.dedup();
        obstacles
    }
}

/// Whether a path exists; `*` is any member of a list.
fn has_path(value: &Value, path: &str) -> bool {
    match path.split_once("/*") {
        None => value.pointer(path).is_some(),
        Some((list, rest)) => {
            let list = value.pointer(list).and_then(Value::as_array);
            list.into_iter().flatten().any(|one| has_path(one, rest))
        }
    }
}

fn new_step(
    kind: Kind,
    name: &str,
    action: Action,
    known: Option<&Value>,
    desired: Desired,
) -> Step {
    let id = known.map(|known| match known.get("ID") {
        Some(_) => Id::new(text_at(known, "/ID")),
        None => Id::new(text_at(known, "/Id")),
    });
    let version = known.and_then(|known| known.pointer("/Version/Index")?.as_u64());
    let version = version.unwrap_or_default();
    Step {
        kind,
        name: name.into(),
        action,
        id,
        version,
        desired,
        frees_port: false,
        keeps_credentials: false,
        handovers: Vec::new(),
        port_holders: Vec::new(),
    }
}

/// A named volume whose driver settings differ. An engine only applies them when it creates the volume.
fn find_changed_volume<'s>(old: &Value, new: &'s Value) -> Option<&'s str> {
    fn named_volumes(spec: &Value) -> impl Iterator<Item = (&str, Value)> {
        let named = raw_spec::list_mounts(spec).filter(Mount::is_named_volume);
        named.map(|mount| {
            (mount.source, json!({ "Driver": mount.driver, "Options": mount.driver_options }))
        })
    }
    let old: BTreeMap<_, _> = named_volumes(old).collect();
    let differs = |(name, driver): &(&str, Value)| {
        old.get(name).is_some_and(|old| !diff_specs(old, driver).is_empty())
    };
    named_volumes(new).find(differs).map(|(name, _)| name)
}

/// Returns a specification with its networks as files have them: by name, and sorted. The engine stores IDs.
fn name_networks(spec: &Value, names: &BTreeMap<String, String>) -> Value {
    let mut spec = spec.clone();
    if let Some(list) = spec.pointer_mut("/TaskTemplate/Networks").and_then(Value::as_array_mut) {
        for network in list.iter_mut() {
            if let Some(name) = names.get(text_at(network, "/Target")) {
                network["Target"] = name.as_str().into();
            }
        }
        list.sort_by(|one, other| text_at(one, "/Target").cmp(text_at(other, "/Target")));
    }
    spec
}

fn service_step(
    stack: &str,
    wanted: &StackService,
    mut spec: Value,
    found: &ExistingObjects,
    paused: &BTreeSet<String>,
) -> Result<Step, Obstacle> {
    let name = &wanted.name;
    let Some(known) = found.services.iter().find(|one| text_at(one, "/Spec/Name") == name) else {
        return Ok(new_step(Kind::Service, name, Action::Create, None, Desired::Service(spec)));
    };
    if !is_of(stack, &known["Spec"]["Labels"]) {
        let problem = format!("service {name} already exists and does not belong to this stack");
        return Err(new_obstacle(problem, "remove it, or use another stack name"));
    }
    // Keep the update counter, because a change would replace all tasks.
    spec["TaskTemplate"]["ForceUpdate"] = known["Spec"]["TaskTemplate"]["ForceUpdate"].clone();
    let old = name_networks(&known["Spec"], &found.network_names);
    let mode = |spec: &Value| spec["Mode"].as_object().and_then(|mode| mode.keys().next().cloned());
    if mode(&old) != mode(&spec) {
        let problem = format!("service {name} has another mode, which cannot be changed");
        return Err(new_obstacle(problem, Advice::RemoveService(name.to_string())));
    }
    if let Some(volume) = find_changed_volume(&old, &spec) {
        let problem = format!(
            "volume {volume} has another driver or other `driver_opts`, and nodes keep the volume they have"
        );
        return Err(new_obstacle(problem, format!("use another `name`, such as {volume}_v2")));
    }
    let mut changes = diff_specs(&temporary::as_written(&old), &temporary::as_written(&spec));
    if is_ignored_placement(&changes) || serving::adopts_unready_tasks(known, &changes) {
        force_update(&mut spec);
    }
    let update = text_at(known, "/UpdateStatus/State");
    if changes.is_empty() && paused.contains(name) {
        // A paused update only resumes if the specification changes.
        force_update(&mut spec);
        changes.push(Change {
            field: PAUSED.into(),
            old: Some(update.into()),
            new: Some("updating".into()),
        });
    }
    let action = if changes.is_empty() { Action::Keep } else { Action::Update(changes) };
    Ok(new_step(Kind::Service, name, action, Some(known), Desired::Service(spec)))
}
