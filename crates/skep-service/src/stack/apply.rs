//! Applies plans, and removes stacks.

use std::{collections::BTreeMap, ops::ControlFlow, time::Duration};

use serde_json::Value;
use skep_context::{Context, Polled, break_if, deadline_after, poll_for, scaled};
use skep_engine::{Engine, EngineError, filters_json};
use skep_model::Events;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{
    NAMESPACE_LABEL, Stacks,
    fault::StackError,
    plan::{Action, Desired, Plan, Step},
};
use crate::{
    Kind, ServiceError, Services,
    api::{Id, Service},
    converge::{OUTAGE_TIMEOUT, may_pass},
    drain::is_down,
    spec::is_job,
};

/// Interval for checking whether tasks have ended.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A deployed service of a stack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deployed {
    pub id: Id,
    pub name: String,
}

impl Stacks {
    /// Creates and updates the plan's objects in order: networks, secrets, configs, services. Prunes only services whose
    /// ports others need. Calls `tell` before each step and `warn` with the engine's warnings. Returns all services of
    /// the files, including unchanged ones.
    ///
    /// # Errors
    /// [`StackError::Object`] for the first object that the engine rejects; a new plan resumes there.
    pub async fn apply(
        &self,
        plan: &Plan,
        tell: impl FnMut(&Step) + Send,
        warn: impl FnMut(String) + Send,
        cancel: &CancellationToken,
    ) -> Result<Vec<Deployed>, StackError> {
        self.apply_steps(plan, tell, warn, Context::new(&Events::none(), cancel)).await
    }

    /// As [`Stacks::apply`], with events for its waits.
    pub(super) async fn apply_steps(
        &self,
        plan: &Plan,
        mut tell: impl FnMut(&Step) + Send,
        mut warn: impl FnMut(String) + Send,
        context: Context<'_>,
    ) -> Result<Vec<Deployed>, StackError> {
        let cancel = context.cancel;
        let mut deployed = Vec::new();
        let is_now = |step: &&Step| step.action != Action::Prune || step.frees_port;
        for step in plan.steps.iter().filter(is_now) {
            for handover in &step.handovers {
                Box::pin(self.hand_over(handover, context)).await?;
            }
            if let Desired::Service(spec) = &step.desired {
                for holder in &step.port_holders {
                    Box::pin(self.free_ports(holder, spec, cancel)).await?;
                }
            }
            tell(step);
            let id = match (&step.action, &step.id) {
                (Action::Prune, _) => {
                    self.prune_object(step, cancel).await?;
                    continue;
                }
                (Action::Keep, Some(id)) => {
                    self.renew_credentials(step, id, &mut warn, cancel).await?;
                    id.clone()
                }
                _ => self.apply_step(step, &mut warn, cancel).await?,
            };
            if step.kind == Kind::Service {
                deployed.push(Deployed { id, name: step.name.clone() });
            }
        }
        Ok(deployed)
    }

    async fn apply_step(
        &self,
        step: &Step,
        warn: &mut (impl FnMut(String) + Send),
        cancel: &CancellationToken,
    ) -> Result<Id, StackError> {
        let body = match &step.desired {
            Desired::Network(network) => {
                let mut body = network.create.clone().unwrap_or_default();
                body["Name"] = step.name.as_str().into();
                body
            }
            Desired::Object(object) => object.body(),
            Desired::Service(spec) => self.with_identifiers(spec, cancel).await?,
            Desired::Nothing => Value::Null,
        };
        let collection = collection_path(step.kind);
        let services = Box::pin(self.services_for(&body, cancel)).await;
        let answer = match &step.id {
            None => {
                let path = format!("/{collection}/create");
                services.engine().post_json(&path, &[], &body, cancel).await
            }
            Some(id) if step.kind == Kind::Service => {
                let mut change = |spec: &mut Value| {
                    replace_spec(spec, &body);
                    Ok(())
                };
                let made = services.change(id, &mut change, cancel).await;
                made.map_err(|error| step_error(step, error))?.warnings.into_iter().for_each(warn);
                return Ok(id.clone());
            }
            Some(id) => {
                let version = step.version.to_string();
                let path = format!("/{collection}/{id}/update");
                services.engine().post_json(&path, &[("version", &version)], &body, cancel).await
            }
        };
        let answer = answer.map_err(|source| object_error(step, source))?;
        let warnings = answer["Warnings"].as_array().map(Vec::as_slice).unwrap_or_default();
        warnings.iter().filter_map(Value::as_str).for_each(|text| warn(text.to_owned()));
        let made = answer["ID"].as_str().or(answer["Id"].as_str()).map(Id::new);
        made.or_else(|| step.id.clone()).ok_or_else(|| {
            ServiceError::Answer { action: "create an object of the stack", field: "ID" }.into()
        })
    }

    /// Sends an unchanged service's registry credentials, if there are any, because nodes only get
    /// them with an update. It replaces no tasks (swarmkit, `manager/orchestrator/task.go`), but a
    /// job would run again.
    async fn renew_credentials(
        &self,
        step: &Step,
        id: &Id,
        warn: &mut (impl FnMut(String) + Send),
        cancel: &CancellationToken,
    ) -> Result<(), StackError> {
        let Desired::Service(spec) = &step.desired else { return Ok(()) };
        if step.keeps_credentials || is_job(spec) {
            return Ok(());
        }
        let services = Box::pin(self.services_for(spec, cancel)).await;
        if !services.engine().has_registry_auth() {
            return Ok(());
        }
        let made = services.change(id, &mut |_| Ok(()), cancel).await;
        made.map_err(|error| step_error(step, error))?.warnings.into_iter().for_each(warn);
        Ok(())
    }

    /// Adds the IDs of secrets and configs to a spec. All of them exist now.
    async fn with_identifiers(
        &self,
        spec: &Value,
        cancel: &CancellationToken,
    ) -> Result<Value, StackError> {
        let mut spec = spec.clone();
        for (list, name, id, path, kind) in [
            ("Secrets", "SecretName", "SecretID", "/secrets", Kind::Secret),
            ("Configs", "ConfigName", "ConfigID", "/configs", Kind::Config),
        ] {
            let container = &mut spec["TaskTemplate"]["ContainerSpec"];
            let Some(references) = container.get_mut(list).and_then(Value::as_array_mut) else {
                continue;
            };
            let all: Vec<Value> = self
                .engine()
                .get_json(path, &[], cancel)
                .await
                .map_err(ServiceError::of("find what the services use"))?;
            let ids: BTreeMap<_, _> =
                all.iter().map(|one| (one["Spec"]["Name"].as_str(), one["ID"].clone())).collect();
            for reference in references {
                let wanted = reference[name].as_str();
                let Some(found) = ids.get(&wanted).cloned() else {
                    let name = wanted.unwrap_or_default().to_owned();
                    return Err(ServiceError::Unknown { kind, name }.into());
                };
                reference[id] = found;
            }
        }
        let container = &mut spec["TaskTemplate"]["ContainerSpec"];
        let configs = container["Configs"].as_array().map(Vec::as_slice).unwrap_or_default();
        // The entry without a file is the credential spec.
        let credentials = configs.iter().find(|config| !config["Runtime"].is_null());
        if let Some(id) = credentials.map(|config| config["ConfigID"].clone()) {
            container["Privileges"]["CredentialSpec"] = serde_json::json!({ "Config": id });
        }
        Ok(spec)
    }

    /// Removes the services that are no longer in the files, and that [`Stacks::apply`] has not
    /// removed.
    ///
    /// # Errors
    /// [`StackError::Object`].
    pub async fn prune(
        &self,
        plan: &Plan,
        mut tell: impl FnMut(&Step) + Send,
        cancel: &CancellationToken,
    ) -> Result<(), StackError> {
        for step in plan.pruned() {
            tell(step);
            self.prune_object(step, cancel).await?;
        }
        Ok(())
    }

    /// Removes the versions of secrets and configs that neither a service nor its rollback needs after the plan.
    ///
    /// # Errors
    /// [`StackError::Object`].
    pub async fn remove_old_versions(
        &self,
        plan: &Plan,
        mut tell: impl FnMut(&Step) + Send,
        cancel: &CancellationToken,
    ) -> Result<(), StackError> {
        for step in plan.steps.iter().filter(|step| step.is_old_version()) {
            tell(step);
            self.prune_object(step, cancel).await?;
        }
        Ok(())
    }

    async fn prune_object(
        &self,
        step: &Step,
        cancel: &CancellationToken,
    ) -> Result<(), StackError> {
        let Some(id) = &step.id else { return Ok(()) };
        remove_object(self.engine(), step.kind, &step.name, id, Instant::now(), cancel).await
    }

    /// The objects of a stack: kind, name and ID, in removal order.
    ///
    /// # Errors
    /// [`StackError::Service`].
    pub async fn parts(
        &self,
        stack: &str,
        cancel: &CancellationToken,
    ) -> Result<Vec<(Kind, String, Id)>, StackError> {
        let label = format!("{NAMESPACE_LABEL}={stack}");
        let filters = filters_json(&[("label", &label)]);
        let mut parts = Vec::new();
        for kind in [Kind::Service, Kind::Secret, Kind::Config, Kind::Network] {
            let path = format!("/{}", collection_path(kind));
            let query = [("filters", filters.as_str())];
            let found: Vec<Value> = self
                .engine()
                .get_json(&path, &query, cancel)
                .await
                .map_err(ServiceError::of("list the stack's objects"))?;
            let mut named: Vec<_> = found
                .iter()
                .map(|one| {
                    let name = one.pointer("/Spec/Name").unwrap_or(&one["Name"]);
                    let id = one.get("ID").unwrap_or(&one["Id"]);
                    (
                        kind,
                        name.as_str().unwrap_or_default().to_owned(),
                        Id::new(id.as_str().unwrap_or_default()),
                    )
                })
                .collect();
            named.sort_by(|one, other| one.1.cmp(&other.1));
            parts.extend(named);
        }
        Ok(parts)
    }

    /// Removes the objects of [`Stacks::parts`]: services first, and networks once no task uses
    /// them. Continues after errors. Calls `tell` before each object.
    ///
    /// # Errors
    /// [`StackError::Left`] with the remaining objects; [`StackError::Service`].
    pub async fn remove(
        &self,
        stack: &str,
        parts: &[(Kind, String, Id)],
        wait: Option<Duration>,
        mut tell: impl FnMut(Kind, &str) + Send,
        cancel: &CancellationToken,
    ) -> Result<(), StackError> {
        let mut left = Vec::new();
        // As docker, remove secrets and configs after services, and networks last, because the
        // engine rejects the removal of a network in use.
        let deadline = deadline_after(wait.unwrap_or_default());
        let is_busy = |error: &StackError| matches!(error, StackError::Object { source, .. } if is_in_use(source));
        for (kind, name, id) in parts {
            tell(*kind, name);
            let removed =
                poll_for("the removal of an object", cancel, POLL_INTERVAL, deadline, async || {
                    match remove_object(self.engine(), *kind, name, id, deadline, cancel).await {
                        Err(error) if is_busy(&error) => Ok(ControlFlow::Continue(error)),
                        ended => ended.map(ControlFlow::Break),
                    }
                });
            match removed.await.and_then(Polled::met) {
                Err(error) if error.is_cancelled() => return Err(error),
                Err(StackError::Object { what, source, .. }) => {
                    left.push(format!("{what}: {source}"));
                }
                Err(error) => return Err(error),
                Ok(()) => {}
            }
        }
        if wait.is_some() {
            left.extend(self.tasks_left(stack, parts, deadline, cancel).await?);
        }
        // Managers still list a network for a moment after its removal.
        if wait.is_some() && left.is_empty() {
            let polled = poll_for(
                "the end of a stack's objects",
                cancel,
                POLL_INTERVAL,
                deadline,
                async || {
                    let list = || self.parts(stack, cancel);
                    let remaining =
                        retry_during_election(deadline, cancel, is_interrupted, list).await?;
                    Ok::<_, StackError>(break_if(remaining.is_empty()))
                },
            );
            if polled.await?.met().is_err() {
                left.push("some of its objects still exist".to_owned());
            }
        }
        if left.is_empty() { Ok(()) } else { Err(StackError::Left { stack: stack.into(), left }) }
    }

    /// Waits until no task of the services runs. A node that is down does not report the end of its
    /// tasks.
    async fn tasks_left(
        &self,
        stack: &str,
        parts: &[(Kind, String, Id)],
        deadline: Instant,
        cancel: &CancellationToken,
    ) -> Result<Option<String>, StackError> {
        if !parts.iter().any(|(kind, ..)| *kind == Kind::Service) {
            return Ok(None);
        }
        let label = format!("{NAMESPACE_LABEL}={stack}");
        let polled =
            poll_for("the end of a stack's tasks", cancel, POLL_INTERVAL, deadline, async || {
                let running = || self.running_tasks(&label, cancel);
                Ok::<_, ServiceError>(
                    match retry_during_election(deadline, cancel, may_pass, running).await? {
                        0 => ControlFlow::Break(()),
                        running => ControlFlow::Continue(running),
                    },
                )
            });
        let running = polled.await?.met().err();
        Ok(running.map(|running| format!("{running} tasks have not ended yet")))
    }

    /// The number of running tasks with a label, without those on nodes that are down.
    async fn running_tasks(
        &self,
        label: &str,
        cancel: &CancellationToken,
    ) -> Result<usize, ServiceError> {
        let mut tasks = self.services().tasks(&[("label", label)], cancel).await?;
        tasks.retain(|task| !task.status.state.is_over());
        if !tasks.is_empty() {
            let nodes = self.services().nodes(cancel).await?;
            tasks.retain(|task| !is_down(&nodes, &task.node_id));
        }
        Ok(tasks.len())
    }

    /// The services of one or all stacks, in the engine's order.
    pub(crate) async fn services_of(
        &self,
        stack: Option<&str>,
        cancel: &CancellationToken,
    ) -> Result<Vec<Service>, ServiceError> {
        let all = self.services().list(cancel).await?;
        let is = |service: &Service| {
            let label = service.spec.labels.get(NAMESPACE_LABEL);
            label.is_some_and(|label| stack.is_none_or(|stack| stack == label))
        };
        Ok(all.into_iter().filter(is).collect())
    }

    /// All stacks with their number of services, sorted by name.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn list(
        &self,
        cancel: &CancellationToken,
    ) -> Result<BTreeMap<String, usize>, ServiceError> {
        let mut stacks = BTreeMap::new();
        for service in self.services_of(None, cancel).await? {
            if let Some(stack) = service.spec.labels.get(NAMESPACE_LABEL) {
                *stacks.entry(stack.clone()).or_default() += 1;
            }
        }
        Ok(stacks)
    }

    /// A client for services.
    pub fn services(&self) -> &Services {
        &self.services
    }

    pub(super) fn engine(&self) -> &Engine {
        self.services.engine()
    }
}

/// Replaces a service's specification with the one of the files.
fn replace_spec(spec: &mut Value, with: &Value) {
    // If another client has forced an update since the plan, a lower counter would replace all
    // tasks again.
    let count = |spec: &Value| spec["TaskTemplate"]["ForceUpdate"].as_u64();
    let forced = count(spec).max(count(with));
    *spec = with.clone();
    spec["TaskTemplate"]["ForceUpdate"] = forced.into();
}

fn step_error(step: &Step, error: ServiceError) -> StackError {
    match error {
        ServiceError::Engine { source, .. } => object_error(step, source),
        other => other.into(),
    }
}

fn object_error(step: &Step, source: EngineError) -> StackError {
    StackError::Object {
        action: if step.id.is_some() { "update" } else { "create" },
        what: format!("{} {}", step.kind, step.name),
        source,
    }
}

/// Repeats a request that fails because the swarm is electing a leader, until `deadline` and for at
/// most [`OUTAGE_TIMEOUT`].
async fn retry_during_election<T, E: std::fmt::Debug, L>(
    deadline: Instant,
    cancel: &CancellationToken,
    is_interrupted: impl Fn(&E) -> bool,
    request: impl Fn() -> L,
) -> Result<T, E>
where
    L: Future<Output = Result<T, E>>,
{
    let deadline = deadline.min(deadline_after(scaled(OUTAGE_TIMEOUT)));
    let polled =
        poll_for("a leader", cancel, POLL_INTERVAL, deadline, async || match request().await {
            Err(error) if is_interrupted(&error) => Ok(ControlFlow::Continue(error)),
            ended => ended.map(ControlFlow::Break),
        });
    polled.await?.met()
}

/// Removes an object. A missing object is not an error.
async fn remove_object(
    engine: &Engine,
    kind: Kind,
    name: &str,
    id: &Id,
    deadline: Instant,
    cancel: &CancellationToken,
) -> Result<(), StackError> {
    let path = format!("/{}/{id}", collection_path(kind));
    let request = || engine.delete(&path, &[], cancel);
    match retry_during_election(deadline, cancel, has_no_leader, request).await {
        Ok(()) => Ok(()),
        Err(error) if is_gone(&error) => Ok(()),
        Err(source) => {
            Err(StackError::Object { action: "remove", what: format!("{kind} {name}"), source })
        }
    }
}

/// Whether the object does not exist. For a network that was just removed, an engine responds with
/// 500.
fn is_gone(error: &EngineError) -> bool {
    let gone = |(status, message): (u16, &str)| status == 404 || message.ends_with("not found");
    error.api().is_some_and(gone)
}

fn is_interrupted(error: &StackError) -> bool {
    matches!(error, StackError::Service(error) if may_pass(error))
}

/// Whether the swarm has no leader, or the engine does not respond. Other errors of a removal are
/// permanent, even with the status 500.
fn has_no_leader(error: &EngineError) -> bool {
    error.api().map_or_else(|| error.may_pass(), |(_, message)| message.contains("leader"))
}

/// Whether only a stopping task still uses the network. Waiting does not help if a service uses it.
fn is_in_use(error: &EngineError) -> bool {
    let words = ["in use by task", "active endpoints"];
    error.api().is_some_and(|(_, message)| words.iter().any(|word| message.contains(word)))
}

fn collection_path(kind: Kind) -> &'static str {
    match kind {
        Kind::Network => "networks",
        Kind::Secret => "secrets",
        Kind::Config => "configs",
        _ => "services",
    }
}
