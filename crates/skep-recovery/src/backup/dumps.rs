//! The dumps that services write instead of having their volumes copied.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::BoxFuture;
use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess, store::marks};
use skep_context::Context;
use skep_data::volumes::{BUFFER, Inventory, VolumeFiles, VolumePlace, label_node};
use skep_guest::Command;
use skep_model::Events;
use skep_service::{
    api::{Container, Id, RestartCondition, Service, Task, TaskState},
    pins::{HERE, MOVING, format_pin, is_pinned, list_local_volumes},
    stack::{DUMP_LABEL, RESTORE_LABEL},
};
use tokio::io::{AsyncWrite, DuplexStream, duplex, empty, sink};
use tokio_util::sync::CancellationToken;

use super::manifest::SavedDump;

/// A tar archive without entries, for a volume that a dump fills.
pub(super) const EMPTY_ARCHIVE: &[u8] = &[0; 1024];

const COMMAND_TIMEOUT: Duration = Duration::from_secs(48 * 60 * 60);

/// Runs the command in the label `$2` of the container `$1`. The node reads the label, because sudo logs its arguments,
/// and the command may contain a password.
const RUN_LABEL: &str = r#"
command=$(docker container inspect --format "{{index .Config.Labels \"$2\"}}" "$1")
[ -n "$command" ] || { echo "the task has no label $2" >&2; exit 1; }
export SKEP_COMMAND="$command"
docker exec --interactive --env SKEP_COMMAND "$1" sh -c 'eval "$SKEP_COMMAND"'
"#;

/// A task that writes the dump of its service.
pub(super) struct DumpSource {
    pub(super) dump: SavedDump,
    container: String,
    /// The volumes of its node that the dump replaces.
    pub(super) volumes: BTreeSet<String>,
}

impl DumpSource {
    /// Returns the first running task of each service that has both commands. `nodes` are names with their containers.
    pub(super) fn list(inventory: &Inventory, nodes: &[(String, Vec<Container>)]) -> Vec<Self> {
        let of_service = |service: &Service| {
            let own = inventory.tasks.iter().filter(|task| task.service_id == service.id);
            let (_, id) = own.filter_map(|task| Some((task.slot, find_container(task)?))).min()?;
            let (node, all, container) = nodes
                .iter()
                .find_map(|(node, all)| Some((node, all, all.iter().find(|one| one.id == id)?)))?;
            let has_label =
                |label| container.labels.get(label).is_some_and(|text| !text.is_empty());
            if container.state != "running" || !has_label(DUMP_LABEL) || !has_label(RESTORE_LABEL) {
                return None;
            }
            let mut volumes = BTreeSet::from_iter(list_written(container).cloned());
            for other in
                all.iter().filter(|one| one.is_live() && one.service() != container.service())
            {
                volumes.retain(|name| list_written(other).all(|written| written != name));
            }
            for other in inventory.services.iter().filter(|one| one.id != service.id) {
                volumes.retain(|name| !may_write(other, name));
            }
            let dump = SavedDump { service: service.spec.name.clone(), node: node.clone() };
            Some(Self { dump, container: id.into(), volumes })
        };
        // After a restoration, the task of another service may end before it has loaded a dump.
        let restarts = |Service { spec, .. }: &&Service| {
            !spec.mode.is_job()
                && spec.task_template.restart_policy.condition != RestartCondition::None
        };
        inventory.services.iter().filter(restarts).filter_map(of_service).collect()
    }

    /// Runs the dump command.
    pub(super) async fn write_to(
        &self,
        access: &SwarmAccess,
        output: impl AsyncWrite + Unpin + Send,
        Context { events, cancel, .. }: Context<'_>,
    ) -> Result<(), ClusterError> {
        let SavedDump { service, node } = &self.dump;
        let command = build_command(format!("dumping {service}"), &self.container, DUMP_LABEL);
        let guest = access.log_in(access.find_node(node)?, cancel).await?;
        let step = events.step(node, command.what());
        let written = Box::pin(guest.run_piped(&command, empty(), output, cancel)).await;
        step.end_with(written.map_err(ClusterError::from))
    }
}

fn list_written(container: &Container) -> impl Iterator<Item = &String> {
    container.mounts.iter().filter(|one| one.is_writable).filter_map(|one| one.name.as_ref())
}

fn may_write(service: &Service, volume: &str) -> bool {
    let mut mounts = service.spec.task_template.container_spec.mounts();
    mounts.any(|mount| mount.source == volume && mount.is_writable)
}

/// Returns the container of a task that runs and should run. Such a task has passed its health check.
pub(super) fn find_container(task: &Task) -> Option<&str> {
    let runs = task.status.state == TaskState::Running && task.desired_state == TaskState::Running;
    Some(&task.status.container_status.as_ref().filter(|_| runs)?.container_id)
}

fn build_command(what: String, container: &str, label: &str) -> Command {
    Command::script(what, RUN_LABEL)
        .args([container, label])
        .as_root()
        .exact_deadline(COMMAND_TIMEOUT)
}

/// Writes a dump, and ends with an error if the dump is incomplete.
pub(crate) type DumpWriter<'a> =
    &'a (dyn Fn(DuplexStream) -> BoxFuture<'a, Result<(), ClusterError>> + Sync);

/// Loads the dump of a service, whose emptied `volumes` are on `machine`, and then gives them their pins.
///
/// While the pins say [`MOVING`], the service has no task. A [stand-in](skep_service::stand_in) then loads the dump, so that
/// no client finds the database empty. After a failure, the pins stay as they are.
pub(crate) async fn load_dump(
    access: &SwarmAccess,
    service: &str,
    machine: &str,
    volumes: &BTreeSet<String>,
    write: DumpWriter<'_>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cancel = context.cancel;
    let client = access.services();
    let service = client.service(service, cancel).await?;
    let node = access.find_node(machine)?;
    let nodes = client.nodes(cancel).await?;
    let labels = nodes.iter().filter(|one| one.id == node.id).flat_map(|one| &one.labels);
    let waiting =
        BTreeSet::from_iter(labels.filter(|label| label.1 == MOVING).map(|label| label.0));
    let mut held = volumes & &list_local_volumes(&service.spec);
    held.retain(|volume| waiting.contains(&format_pin(volume)));
    let mut is_loaded = false;
    if held.iter().any(|volume| is_pinned(&service.spec, volume)) {
        let stand_in = client.create_stand_in(&service.id, &node.id, cancel).await?;
        let loaded =
            pipe_dump(access, &stand_in, &service.spec.name, machine, write, context).await;
        let tasks =
            client.tasks(&[("service", stand_in.as_str())], &CancellationToken::new()).await?;
        client.remove(&stand_in, &CancellationToken::new()).await?;
        // Only the service itself has the login for the registry of a private image.
        let is_rejected = |task: &Task| task.status.state == TaskState::Rejected;
        if tasks.iter().any(|task| find_container(task).is_some()) || !tasks.iter().any(is_rejected)
        {
            if loaded.is_err() && !cancel.is_cancelled() {
                context.events.warn(machine, describe_hold(&service.spec.name, &held));
            }
            loaded?;
        }
        let step = context.events.step(machine, "waiting for the database to stop");
        is_loaded = step.end_with(has_closed_files(access, machine, &held, context).await)?;
    }
    if !held.is_empty() {
        label_node(&access.manager, &node.id, &held, Some(HERE), cancel).await?;
    }
    // A database that keeps its data elsewhere, as in memory, can only load the dump in its own task.
    if !is_loaded {
        pipe_dump(access, &service.id, &service.spec.name, machine, write, context).await?;
    }
    Ok(())
}

fn describe_hold(service: &str, volumes: &BTreeSet<String>) -> String {
    let labels = Vec::from_iter(volumes.iter().map(|name| format!("{}={HERE}", format_pin(name))));
    format!(
        "{service} waits for its dump, which the command in its container label {RESTORE_LABEL} loads; the node label {} \
         would start it without all its data",
        labels.join(", ")
    )
}

/// Waits until no container uses the volumes, and returns whether any of them has files.
async fn has_closed_files(
    access: &SwarmAccess,
    machine: &str,
    volumes: &BTreeSet<String>,
    context: Context<'_>,
) -> Result<bool, ClusterError> {
    let mut has_files = false;
    // A global service may keep reading the volumes.
    let others = access.services().list(context.cancel).await?;
    let others = Vec::from_iter(others.into_iter().map(|one| one.id));
    for name in volumes {
        let place = VolumePlace { node: machine.into(), name: name.clone() };
        let files = VolumeFiles::open(access, &place, context.cancel).await?.shared_with(&others);
        files.await_unused(context).await?;
        has_files |= files.has_files(context.cancel).await?;
    }
    Ok(has_files)
}

/// Waits until the service `id` is healthy, and pipes a dump into the restore command of a task, preferably on `machine`.
/// Messages call the service `name`.
async fn pipe_dump(
    access: &SwarmAccess,
    id: &Id,
    name: &str,
    machine: &str,
    write: DumpWriter<'_>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cancel = context.cancel;
    let client = access.services();
    let silent = Events::none();
    let step = context.events.step(machine, format!("starting {name} for its dump"));
    let quiet = Context { events: &silent, ..context };
    let started = async {
        let mut broken = Box::pin(client.converge_all(std::slice::from_ref(id), quiet)).await?;
        let tasks = client.tasks(&[("service", id.as_str())], cancel).await?;
        let running = tasks.iter().filter_map(|task| {
            let node = access.find_node(task.node_id.as_str()).ok()?;
            Some((node, task.slot, find_container(task)?.to_owned()))
        });
        broken.iter_mut().for_each(|short| short.service = name.into());
        running.min_by_key(|(node, slot, _)| (node.name != machine, *slot)).ok_or_else(|| {
            match broken.is_empty() {
                true => ClusterError::request(format!("{name} has no task that can load its dump")),
                false => ClusterError::SeveralNotConverged(broken),
            }
        })
    };
    let (node, _, container) = step.end_with(started.await)?;
    let command = build_command(format!("loading the dump of {name}"), &container, RESTORE_LABEL);
    let guest = access.log_in(node, cancel).await?;
    let step = context.events.step(&node.name, command.what());
    let (output, input) = duplex(BUFFER);
    let load = async { Ok(Box::pin(guest.run_piped(&command, input, sink(), cancel)).await?) };
    step.end_with(tokio::try_join!(write(output), load).map(drop))
}

/// Refuses a cluster whose last restoration has left services without their data.
pub(crate) fn check_dumps_loaded(cluster: &Cluster) -> Result<(), ClusterError> {
    let mark = marks::pending_dumps(cluster.home(), &cluster.record().name);
    let Some(pending) = mark.get()? else { return Ok(()) };
    Err(ClusterError::refusal(
        format!("the restoration of {} has not loaded all dumps", pending.backup.display()),
        format!(
            "restore that backup again; if you have loaded the dumps yourself, delete {}",
            mark.path().display()
        ),
    ))
}
