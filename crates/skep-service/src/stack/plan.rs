//! The steps to bring a stack to the desired state, and the obstacles.

mod networks;
mod ports;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{join_all, try_join_all};
use serde_json::{Value, json};
use skep_engine::{ApiVersion, EngineError};
use skep_model::Advice;
use tokio_util::sync::CancellationToken;

use super::{
    NAMESPACE_LABEL, Stacks,
    fault::{Obstacle, StackError},
    objects::{Network, Object},
    project::Project,
    service::StackService,
};
use crate::{
    Kind, ServiceError,
    api::Id,
    change::{Change, PAUSED, changes, force_update, is_ignored_placement},
    spec::image,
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
    /// All objects of the files, and obsolete services.
    pub steps: Vec<Step>,
    pub warnings: Vec<String>,
}

impl Step {
    /// A step for a missing object, for display only.
    pub fn new(kind: Kind, name: &str, action: Action) -> Self {
        step(kind, name, action, None, Desired::Nothing)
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
        self.steps.iter().filter(|step| step.action == Action::Prune && !step.frees_port)
    }
}

struct Found {
    services: Vec<Value>,
    /// Names of networks by ID.
    network_names: BTreeMap<String, String>,
    networks: Vec<Value>,
    secrets: Vec<Value>,
    configs: Vec<Value>,
}

fn text<'v>(value: &'v Value, path: &str) -> &'v str {
    value.pointer(path).and_then(Value::as_str).unwrap_or_default()
}

fn is_of(stack: &str, labels: &Value) -> bool {
    labels[NAMESPACE_LABEL] == stack
}

fn obstacle(problem: impl Into<String>, fix: impl Into<Advice>) -> Obstacle {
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
        let found = Found {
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
        for (kind, objects) in [(Kind::Secret, &project.secrets), (Kind::Config, &project.configs)]
        {
            let steps_of = objects
                .iter()
                .map(|object| self.object_step(project, kind, object, &found, cancel));
            for step in try_join_all(steps_of).await? {
                match step {
                    Ok(step) => steps.extend(step),
                    Err(obstacle) => obstacles.push(obstacle),
                }
            }
        }
        let ports::Conflicts { obstacles: taken, holders } =
            ports::conflicts(project, &found, self.prunes);
        obstacles.extend(taken);
        obstacles.extend(self.unknown_to_engine(project));
        let (specs, mut warnings) =
            self.images(project, &found, resolve, &mut obstacles, cancel).await?;
        warnings.extend(notes);
        let names: BTreeSet<_> =
            project.services.iter().map(|wanted| wanted.name.as_str()).collect();
        let (mut first, mut last) = (Vec::new(), Vec::new());
        for service in &found.services {
            let name = text(service, "/Spec/Name");
            if is_of(stack, &service["Spec"]["Labels"]) && !names.contains(name) {
                let prune =
                    step(Kind::Service, name, Action::Prune, Some(service), Desired::Nothing);
                match holders.contains(name) {
                    true => first.push(Step { frees_port: true, ..prune }),
                    false => last.push(prune),
                }
            }
        }
        steps.extend(first);
        for (wanted, spec) in project.services.iter().zip(specs) {
            match service_step(stack, wanted, spec, &found) {
                Ok(step) => steps.push(step),
                Err(obstacle) => obstacles.push(obstacle),
            }
        }
        steps.extend(last);
        if obstacles.is_empty() {
            return Ok(Plan { stack: stack.clone(), steps, warnings });
        }
        Err(StackError::Obstacles { stack: stack.clone(), obstacles })
    }

    /// Fields that an older engine would ignore silently.
    fn unknown_to_engine(&self, project: &Project) -> Vec<Obstacle> {
        let found = self.engine().api_version();
        let mut obstacles = Vec::new();
        for wanted in &project.services {
            let task = &wanted.spec["TaskTemplate"];
            for (path, key, minor) in NEWER {
                let needed = ApiVersion { major: 1, minor };
                if found < needed && has(task, path) {
                    let name = &wanted.name;
                    let problem = format!(
                        "{name} uses {key}, which needs engine API {needed}; this engine has \
                         {found}"
                    );
                    obstacles.push(obstacle(problem, "remove it, or update the engine"));
                }
            }
        }
        obstacles.dedup();
        obstacles
    }

    /// Secrets cannot be read back, and neither secrets nor configs can be changed. To compare a
    /// secret's data with the file, an update with an outdated version is sent: the engine rejects
    /// different data before it checks the version (swarmkit, `manager/controlapi/secret.go`).
    async fn object_step(
        &self,
        project: &Project,
        kind: Kind,
        object: &Object,
        found: &Found,
        cancel: &CancellationToken,
    ) -> Result<Result<Option<Step>, Obstacle>, StackError> {
        let name = &object.name;
        let all = if kind == Kind::Secret { &found.secrets } else { &found.configs };
        let known = all.iter().find(|one| text(one, "/Spec/Name") == name);
        let (create, known) = match (&object.create, known) {
            (None, Some(_)) => return Ok(Ok(None)),
            (None, None) => {
                let problem = format!("external {kind} {name} not found");
                let fix = Advice::MakeObject { kind: kind.to_string(), name: name.clone() };
                return Ok(Err(obstacle(problem, fix)));
            }
            (Some(_), None) => {
                let desired = Desired::Object(object.clone());
                return Ok(Ok(Some(step(kind, name, Action::Create, None, desired))));
            }
            (Some(create), Some(known)) => (create, known),
        };
        if !is_of(&project.stack, &known["Spec"]["Labels"]) {
            let problem = format!("{kind} {name} already exists and does not belong to this stack");
            return Ok(Err(obstacle(
                problem,
                "declare it `external: true`, or use another `name`",
            )));
        }
        let same = match (&object.data, kind) {
            (None, _) => true,
            (Some(data), Kind::Config) => text(known, "/Spec/Data") == data.to_base64(),
            (Some(_), _) => self.is_same_secret(text(known, "/ID"), object, cancel).await?,
        };
        let templating =
            |spec: &Value| spec["Templating"]["Name"].as_str().unwrap_or_default().to_owned();
        let differs = match same {
            false => Some(format!("different data than {}", object.origin)),
            true if templating(&known["Spec"]) != templating(create) => {
                Some("a different `template_driver`".to_owned())
            }
            true => None,
        };
        if let Some(differs) = differs {
            let users = project.users_of(kind, name).join(", ");
            let problem = format!("{kind} {name} has {differs}, and a {kind} cannot be changed");
            let fix = match users.as_str() {
                "" => format!("use another `name`, such as {name}_v2"),
                _ => format!("use another `name`, such as {name}_v2: {users} will be updated"),
            };
            return Ok(Err(obstacle(problem, fix)));
        }
        let labels = |spec: &Value| json!({"Labels": spec["Labels"]});
        let found = changes(&labels(&known["Spec"]), &labels(create));
        let action = if found.is_empty() { Action::Keep } else { Action::Update(found) };
        let desired = Desired::Object(object.clone());
        Ok(Ok(Some(step(kind, name, action, Some(known), desired))))
    }

    async fn is_same_secret(
        &self,
        id: &str,
        object: &Object,
        cancel: &CancellationToken,
    ) -> Result<bool, StackError> {
        let path = format!("/secrets/{id}/update");
        let answer =
            self.engine().post_json(&path, &[("version", "1")], &object.body(), cancel).await;
        match answer {
            Err(error) if refused(&error, "only updates to Labels") => Ok(false),
            Err(error) if refused(&error, "out of sequence") => Ok(true),
            Ok(_) => Ok(true),
            Err(error) => Err(ServiceError::of("compare the secret")(error).into()),
        }
    }

    /// The services' specs with their desired images.
    async fn images(
        &self,
        project: &Project,
        found: &Found,
        resolve: ResolveImage,
        obstacles: &mut Vec<Obstacle>,
        cancel: &CancellationToken,
    ) -> Result<(Vec<Value>, Vec<String>), StackError> {
        let known: BTreeMap<&str, &Value> =
            found.services.iter().map(|one| (text(one, "/Spec/Name"), one)).collect();
        // The service in the swarm, if it runs the image of the file. Its label does not tell,
        // because `service update --image` does not change it.
        let same = |wanted: &StackService| {
            let known = known.get(wanted.name.as_str()).copied()?;
            let image = text(known, "/Spec/TaskTemplate/ContainerSpec/Image");
            image::is_named(image, &wanted.image).then_some(known)
        };
        let is_looked_up = |wanted: &&StackService| match resolve {
            ResolveImage::Always => true,
            ResolveImage::Changed => same(wanted).is_none(),
            ResolveImage::Never => false,
        };
        // Each image once, however many services have it.
        let images: BTreeSet<String> = project
            .services
            .iter()
            .filter(is_looked_up)
            .map(|wanted| image::with_tag(&wanted.image))
            .collect();
        let looked_up = join_all(images.into_iter().map(async |image| {
            let mut spec = json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } });
            let warning = self.services_for(&spec).pin(&mut spec, cancel).await;
            (image, warning.map(|warning| (spec, warning)))
        }));
        let mut by_image = BTreeMap::new();
        for (image, found) in looked_up.await {
            match found {
                Err(error) if !matches!(error, ServiceError::NoImage { .. }) => {
                    return Err(error.into());
                }
                found => by_image.insert(image, found),
            };
        }

        let (mut specs, mut warnings) = (Vec::new(), BTreeSet::new());
        for wanted in &project.services {
            let image = image::with_tag(&wanted.image);
            let (mut spec, same) = (wanted.spec.clone(), same(wanted));
            spec["TaskTemplate"]["ContainerSpec"]["Image"] = image.as_str().into();
            match by_image.get(&image).filter(|_| is_looked_up(&wanted)) {
                None => same.into_iter().for_each(|known| copy_image(&mut spec, &known["Spec"])),
                Some(Ok((found, warning))) => {
                    warnings.extend(warning.clone());
                    // The known digest stays if the registry is unreachable.
                    match (warning, same) {
                        (Some(_), Some(known)) => copy_image(&mut spec, &known["Spec"]),
                        _ => copy_image(&mut spec, found),
                    }
                }
                Some(Err(error)) => obstacles.push(obstacle(
                    format!("{}: {error}", wanted.name),
                    "correct `image`; credentials are sent with --with-registry-auth",
                )),
            }
            specs.push(spec);
        }
        Ok((specs, warnings.into_iter().collect()))
    }
}

/// Takes the image, with its digest and platforms, from another `ServiceSpec`.
fn copy_image(spec: &mut Value, from: &Value) {
    let task = &from["TaskTemplate"];
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = task["ContainerSpec"]["Image"].clone();
    let platforms = &task["Placement"]["Platforms"];
    if !platforms.is_null() {
        spec["TaskTemplate"]["Placement"]["Platforms"] = platforms.clone();
    }
}

/// Whether a path exists; `*` is any member of a list.
fn has(value: &Value, path: &str) -> bool {
    match path.split_once("/*") {
        None => value.pointer(path).is_some(),
        Some((list, rest)) => {
            let list = value.pointer(list).and_then(Value::as_array);
            list.into_iter().flatten().any(|one| has(one, rest))
        }
    }
}

fn refused(error: &EngineError, words: &str) -> bool {
    error.api().is_some_and(|(_, message)| message.contains(words))
}

fn step(kind: Kind, name: &str, action: Action, known: Option<&Value>, desired: Desired) -> Step {
    let id = known.map(|known| match known.get("ID") {
        Some(_) => Id::new(text(known, "/ID")),
        None => Id::new(text(known, "/Id")),
    });
    let version = known.and_then(|known| known.pointer("/Version/Index")?.as_u64());
    let version = version.unwrap_or_default();
    Step { kind, name: name.into(), action, id, version, desired, frees_port: false }
}

/// A named volume whose driver settings differ. An engine only applies them when it creates the volume.
fn find_changed_volume<'s>(old: &Value, new: &'s Value) -> Option<&'s str> {
    fn named_volumes(spec: &Value) -> impl Iterator<Item = (&str, Value)> {
        let mounts =
            spec["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array().into_iter().flatten();
        let named =
            mounts.filter(|mount| mount["Type"] == "volume" && !text(mount, "/Source").is_empty());
        named.map(|mount| {
            let driver = Some(text(mount, "/VolumeOptions/DriverConfig/Name"))
                .filter(|name| *name != "local");
            let options = &mount["VolumeOptions"]["DriverConfig"]["Options"];
            (text(mount, "/Source"), json!({ "Driver": driver, "Options": options }))
        })
    }
    let old: BTreeMap<_, _> = named_volumes(old).collect();
    let differs = |(name, driver): &(&str, Value)| {
        old.get(name).is_some_and(|old| !changes(old, driver).is_empty())
    };
    named_volumes(new).find(differs).map(|(name, _)| name)
}

fn service_step(
    stack: &str,
    wanted: &StackService,
    mut spec: Value,
    found: &Found,
) -> Result<Step, Obstacle> {
    let name = &wanted.name;
    let Some(known) = found.services.iter().find(|one| text(one, "/Spec/Name") == name) else {
        return Ok(step(Kind::Service, name, Action::Create, None, Desired::Service(spec)));
    };
    if !is_of(stack, &known["Spec"]["Labels"]) {
        let problem = format!("service {name} already exists and does not belong to this stack");
        return Err(obstacle(problem, "remove it, or use another stack name"));
    }
    // Keep the update counter, because a change would replace all tasks.
    spec["TaskTemplate"]["ForceUpdate"] = known["Spec"]["TaskTemplate"]["ForceUpdate"].clone();
    let mut old = known["Spec"].clone();
    // Compare networks by name, because the engine stores IDs.
    let attached = old.pointer_mut("/TaskTemplate/Networks").and_then(Value::as_array_mut);
    for network in attached.into_iter().flatten() {
        if let Some(name) = found.network_names.get(text(network, "/Target")) {
            network["Target"] = name.as_str().into();
        }
    }
    if let Some(list) = old.pointer_mut("/TaskTemplate/Networks").and_then(Value::as_array_mut) {
        list.sort_by(|one, other| text(one, "/Target").cmp(text(other, "/Target")));
    }
    let mode = |spec: &Value| spec["Mode"].as_object().and_then(|mode| mode.keys().next().cloned());
    if mode(&old) != mode(&spec) {
        let problem = format!("service {name} has another mode, which cannot be changed");
        return Err(obstacle(problem, Advice::RemoveService(name.to_string())));
    }
    if let Some(volume) = find_changed_volume(&old, &spec) {
        let problem = format!(
            "volume {volume} has another driver or other `driver_opts`, and nodes keep the volume they have"
        );
        return Err(obstacle(problem, format!("use another `name`, such as {volume}_v2")));
    }
    let mut changes = changes(&old, &spec);
    if is_ignored_placement(&changes) {
        force_update(&mut spec);
    }
    let update = text(known, "/UpdateStatus/State");
    if changes.is_empty() && ["paused", "rollback_paused"].contains(&update) {
        // A paused update only resumes if the specification changes.
        force_update(&mut spec);
        changes.push(Change {
            field: PAUSED.into(),
            old: Some(update.into()),
            new: Some("updating".into()),
        });
    }
    let action = if changes.is_empty() { Action::Keep } else { Action::Update(changes) };
    Ok(step(Kind::Service, name, action, Some(known), Desired::Service(spec)))
}
