//! Gives each volume one writer at a time, also between two versions of the files.
//!
//! Before a service first writes to a volume, each other writer has one of these fates:
//!
//! | the other writer | its fate |
//! |---|---|
//! | a service that also writes in the new version, or that shares the volume | it keeps running |
//! | a service of this stack that the deployment changes or removes | it is stopped first |
//! | the task of a job, or of a service that is stopped or removed | the deployment waits for its end |
//! | a service that is not pruned, or one of another stack that stops using the volume | the deployment is refused |
//! | a container, or a service of another stack, unless the volume is `external` or this stack shares it already | the deployment is refused |
//!
//! Directories of the nodes count as volumes.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_access::{ClusterError, connect::nodes::NodeEngine};
use skep_context::{Context, scaled};
use skep_data::volumes::Inventory;
use skep_model::Advice;
use skep_service::{
    Kind,
    api::{Container, Mode, Mount, RestartCondition, Service, Task, TaskState},
    pins::format_pin,
    schedule::is_scheduled,
    stack::{Handover, NAMESPACE_LABEL, Plan},
    storage::{is_path, list_data},
    writers::{describe_source, is_one_off, is_replaced, is_stopped, is_writing, list_written},
};
use skep_swarm::NodeState;
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment, Preparations};

/// The shortest time limit for an old writer to exit. A short `--timeout` is meant for the new version.
const EXIT_TIMEOUT: Duration = Duration::from_secs(120);

const ALLOW_ADVICE: &str = "if both may write, use --allow-second-writer";

/// What a deployment does about another writer.
#[derive(Debug, PartialEq, Eq)]
enum Fate {
    Unaffected,
    Stopped,
    Awaited,
    /// The service would keep running, because its stack is deployed without `--prune`.
    Unpruned,
    /// The service is in another stack, which a failure of this one could not restore.
    InOtherStack,
}

/// A volume that services of a stack begin to write to.
struct Takeover<'a> {
    source: &'a str,
    successors: Vec<&'a str>,
}

impl Takeover<'_> {
    fn describe_conflict(&self, writer: &str) -> String {
        let data = describe_source(self.source);
        format!("{} would write to {data} while {writer} still does", self.successors.join(", "))
    }
}

fn list_takeovers<'a>(desired: &'a [Service], current: &Current<'_>) -> Vec<Takeover<'a>> {
    let mut successors = BTreeMap::<_, Vec<_>>::new();
    for Service { spec, .. } in desired {
        // A scheduled job that becomes a service is a new kind of writer.
        let known = current
            .find_service(&spec.name)
            .filter(|one| is_scheduled(spec) || !is_scheduled(&one.spec));
        let before = known.map(|one| list_written(&one.spec)).unwrap_or_default();
        for source in list_written(spec).into_iter().filter(|source| !before.contains(source)) {
            successors.entry(source).or_default().push(spec.name.as_str());
        }
    }
    successors.into_iter().map(|(source, successors)| Takeover { source, successors }).collect()
}

fn writes_to(service: &Service, source: &str) -> bool {
    list_written(&service.spec).contains(source)
}

/// Returns whether the next version of a writer writes too. One that becomes a scheduled job stops until its first run.
fn keeps_writing(now: &Service, next: &Service, source: &str) -> bool {
    writes_to(next, source) && (is_scheduled(&now.spec) || !is_scheduled(&next.spec))
}

/// Returns whether a service starts no further task, as a finished migration.
fn has_finished(Service { id, spec, .. }: &Service, tasks: &[Task]) -> bool {
    let own = tasks.iter().filter(|task| task.service_id == *id);
    let Some(newest) = own.clone().max_by_key(|task| task.created_at) else { return false };
    let stays_ended = match spec.task_template.restart_policy.condition {
        RestartCondition::None => true,
        RestartCondition::OnFailure => newest.status.state == TaskState::Complete,
        _ => spec.mode.is_job(),
    };
    stays_ended && !is_scheduled(spec) && own.into_iter().all(|task| task.status.state.is_over())
}

impl Deployment {
    /// Adds the handovers to the steps of a plan, and a line for each to `needs`.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] if an old writer would keep running.
    pub(super) async fn plan_handovers(
        &self,
        plan: &mut Plan,
        desired: &[Service],
        current: &Current<'_>,
        needs: &mut Preparations,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let takeovers = list_takeovers(desired, current);
        if takeovers.is_empty() {
            return Ok(());
        }
        let inventory = current.take_inventory(context.cancel).await?;
        let timeout = self.options.timeout.unwrap_or(context.timeout).max(scaled(EXIT_TIMEOUT));
        for takeover in &takeovers {
            self.check_sharing(takeover, desired, current, inventory)?;
            let mut handover = self.plan_handover(takeover, desired, current, inventory)?;
            handover.timeout = timeout;
            if handover.stopped.is_empty() && handover.ending.is_empty() {
                continue;
            }
            check_pinned_node(takeover, &handover, inventory)?;
            let stopped = Vec::from_iter(handover.stopped.values().map(String::as_str));
            if !stopped.is_empty() {
                needs.handovers.push(format!(
                    "{} stops before {} starts writing to {}",
                    stopped.join(", "),
                    takeover.successors.join(", "),
                    describe_source(takeover.source)
                ));
            }
            // An old writer is also stopped before its own update, or Swarm could roll it back beside its successor.
            for step in plan.steps.iter_mut().filter(|step| step.kind == Kind::Service) {
                let name = step.name.as_str();
                let is_updated = stopped.contains(&name) && step.image().is_some();
                if is_updated || takeover.successors.contains(&name) {
                    step.add_handover(handover.clone());
                }
            }
        }
        let warnings = self.check_containers(&takeovers, current, needs, context.cancel).await?;
        plan.warnings.extend(needs.handovers.iter().cloned().chain(warnings));
        Ok(())
    }

    /// Refuses that this stack first writes to the data of another stack. A `name` or a path in a file that production and
    /// staging both use does that by accident.
    fn check_sharing(
        &self,
        takeover: &Takeover<'_>,
        desired: &[Service],
        current: &Current<'_>,
        inventory: &Inventory,
    ) -> Result<(), ClusterError> {
        let source = takeover.source;
        // Several stacks may share an external volume, a network file system and scratch.
        let claims = |service: &Service| {
            let is_own = |mount: &Mount<'_>| {
                mount.source == source && (is_path(source) || mount.is_declared())
            };
            writes_to(service, source) && list_data(&service.spec).any(|mount| is_own(&mount))
        };
        let may_meet = |one: &Service, other: &Service| {
            let sites = inventory.list_sites(other);
            !is_path(source) || inventory.list_sites(one).iter().any(|site| sites.contains(site))
        };
        let Some(own) = desired.iter().find(|one| claims(one)) else { return Ok(()) };
        if self.may_share(source, current) || inventory.list_remote(desired).contains(source) {
            return Ok(());
        }
        let running = inventory.services.iter().filter(|one| {
            writes_to(one, source)
                && !is_one_off(&one.spec)
                && !self.takes_from_other_stack(one, source, current)
        });
        // Otherwise the first stack of a file would be deployed, and the second refused.
        let planned = self.options.file_stacks.values().flatten().filter(|one| claims(one));
        let is_user = |one: &&Service| {
            let mut mounts = one.spec.task_template.container_spec.mounts();
            let has_stack = one.spec.labels.contains_key(NAMESPACE_LABEL);
            !has_stack
                || is_path(source)
                || mounts.any(|mount| mount.source == source && mount.is_declared())
        };
        let mut others = running.filter(is_user).chain(planned).filter(|one| !self.is_own(one));
        let Some(writer) = others.find(|other| may_meet(own, other)) else { return Ok(()) };
        let fix = match is_path(source) {
            true => format!("give each its own directory; {ALLOW_ADVICE}"),
            false => "give the volume another `name`; if both may write, declare it `external`, or use --allow-second-writer".into(),
        };
        Err(ClusterError::refusal(takeover.describe_conflict(&writer.spec.name), fix))
    }

    /// Returns whether this stack may write beside a foreign writer: the user allows it, this is a rollback, or the stack
    /// does so already.
    fn may_share(&self, source: &str, current: &Current<'_>) -> bool {
        self.options.allows_second_writer
            || self.restoration.is_some()
            || current.services.iter().any(|one| self.is_own(one) && writes_to(one, source))
    }

    fn plan_handover(
        &self,
        takeover: &Takeover<'_>,
        desired: &[Service],
        current: &Current<'_>,
        Inventory { services, tasks, .. }: &Inventory,
    ) -> Result<Handover, ClusterError> {
        let source = takeover.source;
        let mut handover = Handover { source: source.into(), ..Handover::default() };
        let writing = tasks.iter().filter(|task| is_writing(task, source));
        let mut with_tasks = BTreeSet::from_iter(writing.map(|task| &task.service_id));
        for service in services {
            let has_task = with_tasks.remove(&service.id);
            if !has_task && (!writes_to(service, source) || has_finished(service, tasks)) {
                continue;
            }
            let name = &service.spec.name;
            let fix = match self.find_fate(service, source, desired, current) {
                Fate::Stopped => {
                    handover.stopped.insert(service.id.clone(), name.clone());
                    if desired.iter().any(|one| one.spec.name == *name && writes_to(one, source)) {
                        handover.future_jobs.push(service.id.clone());
                    }
                    continue;
                }
                Fate::Awaited => {
                    handover.ending.push(service.id.clone());
                    continue;
                }
                Fate::Unaffected => continue,
                _ if self.options.allows_second_writer => continue,
                Fate::Unpruned => format!("replace {name} with --prune; {ALLOW_ADVICE}").into(),
                Fate::InOtherStack => advise_stopping(service),
            };
            return Err(ClusterError::refusal(takeover.describe_conflict(name), fix));
        }
        // The remaining tasks are of services that were removed a moment ago.
        handover.ending.extend(with_tasks.into_iter().cloned());
        Ok(handover)
    }

    fn find_fate(
        &self,
        service: &Service,
        source: &str,
        desired: &[Service],
        current: &Current<'_>,
    ) -> Fate {
        let spec = &service.spec;
        if is_one_off(spec) {
            return Fate::Unaffected;
        }
        if !self.is_own(service) {
            return match is_stopped(spec) {
                true => Fate::Awaited,
                false if self.takes_from_other_stack(service, source, current) => {
                    Fate::InOtherStack
                }
                false => Fate::Unaffected,
            };
        }
        let next = desired.iter().find(|one| one.spec.name == spec.name);
        let rollback = self.restoration.as_ref();
        if next.is_some_and(|next| keeps_writing(service, next, source))
            || rollback.is_some_and(|one| one.spared.contains(&spec.name))
        {
            Fate::Unaffected
        } else if !writes_to(service, source) || spec.mode.is_job() {
            // Any update would run a job again.
            Fate::Awaited
        } else if next.is_some() || self.options.prunes || rollback.is_some() {
            Fate::Stopped
        } else {
            Fate::Unpruned
        }
    }

    pub(super) fn is_own(&self, service: &Service) -> bool {
        service.spec.labels.get(NAMESPACE_LABEL) == Some(&self.project.stack)
    }

    /// Returns whether a volume moves from `writer`, in another stack, to this stack. Otherwise the two stacks share it.
    fn takes_from_other_stack(
        &self,
        writer: &Service,
        source: &str,
        current: &Current<'_>,
    ) -> bool {
        let Some(stack) = writer.spec.labels.get(NAMESPACE_LABEL) else { return false };
        let mut own = current.services.iter().filter(|one| self.is_own(one));
        if own.any(|one| writes_to(one, source) || is_replaced(&one.spec)) {
            return false;
        }
        if let Some(rollback) = &self.restoration {
            // A writer that is newer than the revision may have taken the volume over.
            let changed = writer.updated_at.map(|time| time.as_second().unsigned_abs());
            return changed.is_none_or(|changed| changed > rollback.revision.created);
        }
        let next = self.options.file_stacks.get(stack);
        let stays =
            |one: &Service| one.spec.name == writer.spec.name && keeps_writing(writer, one, source);
        next.is_some_and(|services| !services.iter().any(stays))
    }

    /// Refuses the containers that write to the volumes. Returns warnings of those that may.
    async fn check_containers(
        &self,
        takeovers: &[Takeover<'_>],
        current: &Current<'_>,
        needs: &mut Preparations,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        let list = async |node: &NodeEngine| {
            Ok(node.engine.get_json::<Vec<Container>>("/containers/json", &[], cancel).await?)
        };
        let answers = current.access.ask_nodes(cancel, list).await?;
        let mut warnings = Vec::new();
        for takeover in takeovers {
            let label = format_pin(takeover.source);
            let mut nodes = current.access.nodes.iter();
            let pinned = nodes.find(|node| node.labels.contains_key(&label)).map(|node| &node.id);
            let may_have_it = |node| pinned.is_none_or(|pinned| pinned == node);
            let mut silent = answers.silent.iter();
            if let Some(node) = silent.find(|node| node.is_unexpected() && may_have_it(&node.id))
                && self.restoration.is_none()
            {
                let data = describe_source(takeover.source);
                needs.unanswered.push(format!("cannot find the writers of {data}: {node}"));
            }
            for (node, all) in answers.answered.iter().filter(|(node, _)| may_have_it(&node.id)) {
                for container in all.iter().filter(|one| is_foreign_writer(one, takeover.source)) {
                    let writer = format!("the container {} on {}", container.name(), node.name);
                    let text = takeover.describe_conflict(&writer);
                    match container.compose_project().filter(|_| !self.options.allows_second_writer)
                    {
                        Some(project) => {
                            let fix = advise_compose_down(project, &node.name);
                            return Err(ClusterError::refusal(text, fix));
                        }
                        None if self.may_share(takeover.source, current) => warnings.push(text),
                        None => {
                            let fix = format!("stop that container first; {ALLOW_ADVICE}");
                            return Err(ClusterError::refusal(text, fix));
                        }
                    }
                }
            }
        }
        Ok(warnings)
    }
}

/// Returns whether a container writes to a volume, and is neither a task nor a helper of the backups.
pub fn is_foreign_writer(container: &Container, source: &str) -> bool {
    let mut written = container.mounts.iter().filter(|mount| mount.is_writable);
    !container.is_task()
        && !container.labels.keys().any(|label| label.starts_with("skep.backup."))
        && written.any(|mount| mount.name_or_path() == source)
}

/// Returns the fix for a container of Compose that writes to a volume.
pub fn advise_compose_down(project: &str, host: &str) -> String {
    format!(
        "run `docker compose -p {project} down` on {host}, which keeps the volumes; {ALLOW_ADVICE}"
    )
}

fn advise_stopping(Service { spec, .. }: &Service) -> Advice {
    let name = &spec.name;
    match spec.mode {
        Mode::Replicated { .. } if !is_scheduled(spec) => {
            format!("scale {name} to 0 replicas first (stacks.md#rename-a-stack)").into()
        }
        _ => Advice::RemoveService(name.clone()),
    }
}

/// Refuses a handover while the node with the volume is down. If only its network has failed, the old writer still runs
/// when the node returns and starts the new one.
fn check_pinned_node(
    takeover: &Takeover<'_>,
    Handover { source, stopped, ending, .. }: &Handover,
    inventory: &Inventory,
) -> Result<(), ClusterError> {
    let label = format_pin(source);
    let mut nodes = inventory.nodes.iter().filter(|node| node.state == NodeState::Down);
    let Some(node) = nodes.find(|node| node.labels.contains_key(&label)) else { return Ok(()) };
    let may_run = inventory.tasks.iter().any(|task| {
        task.node_id == node.id
            && is_writing(task, source)
            && (stopped.contains_key(&task.service_id) || ending.contains(&task.service_id))
    });
    if !may_run {
        return Ok(());
    }
    let text = format!(
        "{} cannot take over {}, because its old writer may still run on {}, which is down",
        takeover.successors.join(", "),
        describe_source(source),
        node.called()
    );
    Err(ClusterError::refusal(text, "deploy again when that node is back, or has been removed"))
}
