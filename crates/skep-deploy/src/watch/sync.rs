//! Brings changed files into all tasks of a service, and runs the commands and restarts that they cause.
//!
//! A swarm never restarts a container, but replaces it. So before a restart, the files become a layer of the service's image.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    time::Duration,
};

use futures_util::future::{BoxFuture, join_all};
use serde_json::{Value, json};
use skep_access::{ClusterError, connect::nodes::SwarmAccess, error::with_causes};
use skep_context::Context;
use skep_model::{Events, Reason};
use skep_service::{
    Services,
    api::TaskState,
    converge::Convergence,
    stack::{WatchAction, local_repository},
};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    container::{ContainerFiles, Layout},
    mirror::{Mirror, Revisions, is_stopped},
    rules::Rule,
    snapshot::Change,
};
use crate::{
    images::{FoundImage, ImageTransfer},
    rollout::{DeployPhase, ServiceRestart},
    tasks::{TaskContainer, list_containers},
};

/// What has failed is tried again at the next change, or after this time.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Runs the phases of a restart.
pub type PhaseRunner<'a> =
    &'a (dyn Fn(Vec<DeployPhase>) -> BoxFuture<'a, Result<(), ClusterError>> + Sync);

/// The changed files of a service, and what its tasks have of them.
#[derive(Debug, Default)]
pub(super) struct SyncedService {
    mirror: Mirror,
    /// The commands of `sync+exec`, each with the revision that last caused it.
    commands: Vec<(Value, u64)>,
    /// By the IDs of their containers.
    tasks: BTreeMap<String, SyncedTask>,
    restarts: bool,
    restart_retry: Option<Instant>,
    /// Waits for the tasks of the last restart in the background, because the next change may be what repairs them.
    restart_check: JoinSet<()>,
    /// The image in the Compose file, unless a build has the files anyway.
    plain_image: Option<String>,
    layer: Option<Layer>,
    /// Whether a deployment may have replaced the layer by the plain image.
    checks_layer: bool,
    /// The warnings since the last change, which retries do not repeat.
    warned: BTreeSet<String>,
}

/// The last image with the files.
#[derive(Debug)]
struct Layer {
    name: String,
    /// The image below it, and what the Compose file called that.
    base: String,
    plain_image: Option<String>,
    has: Revisions,
}

#[derive(Debug)]
struct SyncedTask {
    container: TaskContainer,
    layout: Layout,
    has: Revisions,
    /// The revision up to which commands have run.
    commanded: u64,
    /// The number of paths that the last copy has left due.
    lacking: usize,
    /// Whether it has failed for all, so that no command should run.
    is_stalled: bool,
    retry: Option<Instant>,
}

impl SyncedService {
    /// Notes the changes of a rule's files.
    pub(super) fn record(&mut self, rule: &Rule, changes: &[Change]) {
        let targets = changes.iter().filter_map(|one| Some((rule.find_target(&one.path)?, one)));
        self.mirror.record(targets);
        if let Some(command) = &rule.exec {
            self.commands.retain(|(other, _)| other != command);
            self.commands.push((command.clone(), self.mirror.revision()));
        }
        self.restarts |= matches!(rule.action, WatchAction::Restart | WatchAction::SyncAndRestart);
        self.restart_retry = None;
        self.plain_image.clone_from(&rule.plain_image);
        self.tasks.values_mut().for_each(|task| task.retry = None);
        self.warned.clear();
    }

    /// Forgets what the service's `rules` no longer cause.
    pub(super) fn follow(&mut self, rules: &[&Rule]) {
        self.mirror.retain(|source, target| {
            rules.iter().any(|rule| {
                rule.reaches(source) && rule.find_target(source).as_deref() == Some(target)
            })
        });
        self.commands.retain(|(one, _)| rules.iter().any(|rule| rule.exec.as_ref() == Some(one)));
        self.plain_image = rules.first().and_then(|rule| rule.plain_image.clone());
        self.checks_layer = self.plain_image.is_some();
        // The deployment that follows reports a service that does not run.
        self.restart_check = JoinSet::new();
    }

    /// Returns the image with the files that the service runs, if the Compose file still has the one below it.
    pub(super) fn find_layer(&self) -> Option<&str> {
        let layer = self.layer.as_ref().filter(|_| !self.restarts && self.plain_image.is_some())?;
        (layer.plain_image == self.plain_image).then_some(&layer.name)
    }

    /// Does what is due. Errors are warnings.
    pub(super) async fn apply(
        &mut self,
        service: &str,
        access: &SwarmAccess,
        run: PhaseRunner<'_>,
        context: Context<'_>,
    ) {
        let mut errors =
            Vec::from_iter(self.check_layer(service, access, context.cancel).await.err());
        let restarts = self.restarts && is_over(self.restart_retry);
        errors.extend(self.find_tasks(service, access, context.cancel).await);
        // Also before a restart, because no image brings files into a volume.
        errors.extend(self.copy_files(service, context).await);
        errors.extend(self.run_commands(service, context).await);
        if restarts {
            self.restart_check = JoinSet::new();
            let step = context.events.step(service, "requesting a restart");
            let restarted =
                async { run(self.plan_restart(service, access, context.cancel).await?).await };
            // The new tasks have the files, also those that the old ones have rejected.
            errors = Vec::from_iter(step.end_with(restarted.await).err());
            self.restarts = !errors.is_empty();
            if errors.is_empty() {
                self.restart_check.spawn(check_restart(access.services(), service.into(), context));
            }
            self.restart_retry = Some(Instant::now() + RETRY_INTERVAL);
        }
        errors.iter().for_each(|error| self.warn(service, error, context));
    }

    pub(super) fn warn(&mut self, service: &str, error: &ClusterError, context: Context<'_>) {
        // The successor of a stopped task gets the files.
        let is_harmless = matches!(error, ClusterError::Engine(error) if is_stopped(error));
        let text = format!("cannot apply the change: {}", with_causes(error));
        if !is_harmless && !error.is_cancelled() && self.warned.insert(text.clone()) {
            context.events.warn(service, Reason::about(text, error));
        }
    }

    async fn check_layer(
        &mut self,
        service: &str,
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        if let Some(layer) = self.layer.as_ref().filter(|_| self.checks_layer) {
            let service = access.services().service(service, cancel).await?;
            self.restarts |= service.spec.task_template.container_spec.image != layer.name;
        }
        self.checks_layer = false;
        Ok(())
    }

    /// Adds the new tasks, and forgets those that have ended.
    async fn find_tasks(
        &mut self,
        service: &str,
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Vec<ClusterError> {
        // A task may need the files to become healthy.
        let states = [TaskState::Starting, TaskState::Running];
        let found = match list_containers(access, service, &states, cancel).await {
            Ok(found) => found,
            Err(error) => return vec![error],
        };
        self.tasks.retain(|id, _| found.iter().any(|(_, other)| other == id));
        let mut errors = Vec::new();
        for (node, id) in found {
            let added = match access.find_node(node.as_str()) {
                Ok(node) => self.add_task(TaskContainer { node: node.clone(), id }, cancel).await,
                Err(error) => Err(error),
            };
            errors.extend(added.err());
        }
        errors
    }

    async fn add_task(
        &mut self,
        container: TaskContainer,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        if let Some(known) = self.tasks.get_mut(&container.id) {
            // The connection to its node may be a new one.
            known.container = container;
            return Ok(());
        }
        let layout = Layout::inspect(&container, cancel).await?;
        let layer = self.layer.as_ref().filter(|layer| layer.name == layout.image);
        let mut has = layer.map(|layer| layer.has.clone()).unwrap_or_default();
        has.retain(|target, _| layout.find_volume(target).is_none());
        let task = SyncedTask {
            container,
            layout,
            has,
            commanded: 0,
            lacking: 0,
            is_stalled: false,
            retry: None,
        };
        self.tasks.insert(task.container.id.clone(), task);
        Ok(())
    }

    async fn copy_files(&mut self, service: &str, context: Context<'_>) -> Vec<ClusterError> {
        let mirror = &self.mirror;
        let cancel = context.cancel;
        let mut due = BTreeSet::new();
        let mut copies = Vec::new();
        for task in self.tasks.values_mut().filter(|task| is_over(task.retry)) {
            let files = ContainerFiles { container: &task.container, layout: &task.layout, cancel };
            due.extend(mirror.list_due(&task.has, &files));
            copies.push(task.copy_files(mirror, cancel));
        }
        let step = match Vec::from_iter(due)[..] {
            [] => return Vec::new(),
            [one] => context.events.step(service, format!("syncing {}", Path::display(one))),
            ref all => context.events.step(service, format!("syncing {} files", all.len())),
        };
        let errors = Vec::from_iter(join_all(copies).await.into_iter().filter_map(Result::err));
        match errors.first() {
            Some(error) => step.failed(Reason::of(error)),
            None => step.done(),
        }
        errors
    }

    async fn run_commands(&mut self, service: &str, context: Context<'_>) -> Vec<ClusterError> {
        let mut errors = Vec::new();
        for (command, revision) in &self.commands {
            let mut runs = Vec::new();
            let is_due = |task: &&mut SyncedTask| task.commanded < *revision && !task.is_stalled;
            for task in self.tasks.values_mut().filter(is_due) {
                runs.push(task.run_command(command, *revision, context));
            }
            if runs.is_empty() {
                continue;
            }
            let step = context.events.step(service, format!("running {}", name_program(command)));
            let failed = Vec::from_iter(join_all(runs).await.into_iter().filter_map(Result::err));
            match failed.first() {
                Some(error) => step.failed(Reason::of(error)),
                None => step.done(),
            }
            errors.extend(failed);
        }
        errors
    }

    /// Returns the phases of a restart. They have an image with the files, if there are any.
    async fn plan_restart(
        &mut self,
        name: &str,
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<Vec<DeployPhase>, ClusterError> {
        let client = access.services();
        let service = client.service(name, cancel).await?;
        let mut restart = ServiceRestart { client, service, image: None };
        let mut phases = Vec::new();
        if !self.mirror.is_empty() {
            let spec = &restart.service.spec.task_template.container_spec;
            // One layer replaces the other, because an image can only have about 125.
            let running = self.layer.as_ref().filter(|layer| layer.name == spec.image);
            let mut base = running.map_or(&spec.image, |layer| &layer.base).clone();
            let user = spec.rest.get("User").and_then(Value::as_str).unwrap_or_default();
            let mut added = add_layer(access, &base, user, &self.mirror, cancel).await?;
            if added.is_none() {
                // A deployment has pruned it.
                base.clone_from(&spec.image);
                added = add_layer(access, &base, user, &self.mirror, cancel).await?;
            }
            let missing = || ClusterError::request(format!("no node has the image {base}"));
            let (image, has) = added.ok_or_else(missing)?;
            let name = format!("{}:{}", local_repository(name), image.digest);
            restart.image = Some(name.clone());
            let plain_image = self.plain_image.clone();
            self.layer = Some(Layer { name: name.clone(), base, plain_image, has });
            let to = access.reached.clone();
            let transfer = ImageTransfer { image, name, aliases: BTreeSet::new(), to };
            phases.push(DeployPhase::Send(transfer.into()));
        }
        phases.push(DeployPhase::Restart(restart.into()));
        Ok(phases)
    }
}

impl SyncedTask {
    async fn copy_files(
        &mut self,
        mirror: &Mirror,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let files = ContainerFiles { container: &self.container, layout: &self.layout, cancel };
        let before = mirror.list_due(&self.has, &files).len();
        let updated = mirror.update(&mut self.has, &files).await;
        let lacking = mirror.list_due(&self.has, &files).len();
        if lacking < self.lacking {
            // The commands have run without these files.
            self.commanded = 0;
        }
        self.lacking = lacking;
        self.is_stalled = updated.is_err() && lacking == before;
        self.retry = updated.is_err().then(|| Instant::now() + RETRY_INTERVAL);
        updated
    }

    /// Runs a command once for a revision, because a second run of one that has failed may do harm.
    async fn run_command(
        &mut self,
        command: &Value,
        revision: u64,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        self.commanded = revision;
        let program = name_program(command);
        let run = self.container.run_command(command.clone(), context.cancel);
        let text = match timeout(context.timeout, run).await {
            Err(_) => format!("{program} has not ended within {:?}", context.timeout),
            Ok(exited) => match exited? {
                exited if exited.code == 0 => return Ok(()),
                exited => format!("{program} exited with {}\n{}", exited.code, exited.output),
            },
        };
        Err(ClusterError::request(text))
    }
}

/// Waits for the new tasks of a service, and warns if they do not keep running.
fn check_restart(
    client: Services,
    service: String,
    context: Context<'_>,
) -> BoxFuture<'static, ()> {
    let events = context.events.clone();
    let cancel = context.cancel.clone();
    let limit = context.timeout;
    Box::pin(async move {
        let silent = Events::none();
        let converged = async {
            let id = client.service(&service, &cancel).await?.id;
            client.converge(&id, Context::new(&silent, &cancel).within(limit)).await
        };
        let text = match converged.await {
            Ok(Convergence::Converged) => return,
            Ok(Convergence::NotConverged(short)) => match &short.cause {
                Some(cause) => format!("the restart has failed: {cause}"),
                None => format!("the restart has failed: {short}"),
            },
            Err(_) if cancel.is_cancelled() => return,
            Err(error) => format!("cannot check the restart: {}", with_causes(&error.into())),
        };
        events.warn(&service, text);
    })
}

fn is_over(wait: Option<Instant>) -> bool {
    wait.is_none_or(|end| end <= Instant::now())
}

/// Its arguments may be secret.
fn name_program(command: &Value) -> String {
    format!("`{}`", command["Cmd"][0].as_str().unwrap_or_default())
}

/// Returns an image with the files on top of `base`, on the first node that has that, and what it has of them. `user` is
/// the service's, or empty.
async fn add_layer(
    access: &SwarmAccess,
    base: &str,
    user: &str,
    mirror: &Mirror,
    cancel: &CancellationToken,
) -> Result<Option<(FoundImage, Revisions)>, ClusterError> {
    let id_of = |created: Value| created["Id"].as_str().unwrap_or_default().to_owned();
    let lasting = CancellationToken::new();
    let mut unanswered = None;
    for node in &access.reached {
        let path = format!("/images/{base}/json");
        let image: Value = match node.engine.get_json(&path, &[], cancel).await {
            Ok(image) => image,
            Err(error) if matches!(error.api(), Some((404, _))) => continue,
            // Another node may have it.
            Err(error) => {
                unanswered = Some(error);
                continue;
            }
        };
        // A container needs a command, even if it never starts.
        let command = ["Cmd", "Entrypoint"]
            .iter()
            .all(|key| image["Config"][key][0].is_null())
            .then_some(["true"]);
        let config = json!({"Image": image["Id"], "Cmd": command, "User": user});
        let created = node.engine.post_json("/containers/create", &[], &config, &lasting).await?;
        let container = TaskContainer { node: node.clone(), id: id_of(created) };
        let mut has = Revisions::new();
        let committed = async {
            let layout = &Layout::inspect(&container, cancel).await?;
            mirror
                .copy(&mut has, &ContainerFiles { container: &container, layout, cancel })
                .await?;
            let image = node
                .engine
                .post_json("/commit", &[("container", &container.id)], &json!({}), cancel)
                .await?;
            Ok::<_, ClusterError>(FoundImage::find(&node.engine, &id_of(image), cancel).await?)
        };
        let committed = committed.await;
        node.engine
            .delete(&format!("/containers/{}", container.id), &[("v", "1")], &lasting)
            .await?;
        if let Some(image) = committed? {
            return Ok(Some((image, has)));
        }
    }
    unanswered.map_or(Ok(None), |error| Err(error.into()))
}
