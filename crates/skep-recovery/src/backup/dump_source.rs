//! Runs the dump commands of services for a backup file.

use std::{collections::BTreeSet, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_data::volumes::Inventory;
use skep_guest::{Command, Guest, GuestError};
use skep_node::backup::{
    dumps::{COMMAND_VARIABLE, DumpRule, DumpedVolumes, PIPELINE_PROBE, RUN_COMMAND},
    groups::{VolumeUse, list_uses},
    records::SavedDump,
};
use skep_service::api::{Container, Service, Task, TaskState};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, empty, sink};
use tokio_util::sync::CancellationToken;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(48 * 60 * 60);

/// Runs the script `$3` in the container `$1`, with the first line of the input as the variable `$2`. That line has the
/// user's command, which may contain a password, and sudo logs its arguments.
const EXECUTE: &str = r#"
read -r line
export "$2=$(echo "$line" | base64 -d)"
docker exec --interactive --env "$2" "$1" sh -c "$3"
"#;

/// A command of the user in a task's container.
pub(super) struct TaskCommand<'a> {
    /// The name of its step.
    pub(super) what: String,
    pub(super) container: &'a str,
    pub(super) text: &'a str,
}

impl TaskCommand<'_> {
    pub(super) async fn run(
        &self,
        guest: &Guest,
        input: impl AsyncRead + Unpin + Send,
        output: impl AsyncWrite + Unpin + Send,
        cancel: &CancellationToken,
    ) -> Result<(), GuestError> {
        let command = Command::script(&self.what, EXECUTE)
            .args([self.container, COMMAND_VARIABLE, RUN_COMMAND])
            .as_root()
            .exact_deadline(COMMAND_TIMEOUT);
        let line = STANDARD.encode(self.text) + "\n";
        Box::pin(guest.run_piped(&command, line.as_bytes().chain(input), output, cancel)).await
    }
}

/// Returns the container of a task that runs and should run. Such a task has passed its health check.
pub(super) fn find_container(task: &Task) -> Option<&str> {
    let runs = task.status.state == TaskState::Running && task.desired_state == TaskState::Running;
    Some(&task.status.container_status.as_ref().filter(|_| runs)?.container_id)
}

/// A task that writes the dump of its service.
pub(super) struct DumpSource {
    pub(super) service: String,
    pub(super) node: String,
    task: Container,
    rule: DumpRule,
    pub(super) volumes: DumpedVolumes,
}

impl DumpSource {
    /// Returns the first running task of each service that has a dump. `nodes` are names with their containers.
    pub(super) async fn list(
        access: &SwarmAccess,
        inventory: &Inventory,
        nodes: &[(String, Vec<Container>)],
        cancel: &CancellationToken,
    ) -> Result<Vec<Self>, ClusterError> {
        let find = |service| Self::find(service, inventory, nodes);
        let mut sources = Vec::from_iter(inventory.services.iter().filter_map(find));
        for source in sources.iter_mut().filter(|one| one.rule.needs_probe()) {
            let guest = access.log_in(access.find_node(&source.node)?, cancel).await?;
            let what = format!("checking the shell of {}", source.service);
            let probe = TaskCommand { what, container: &source.task.id, text: PIPELINE_PROBE };
            match probe.run(&guest, empty(), sink(), cancel).await {
                Err(GuestError::Failed { .. }) => source.volumes.are_replaced = false,
                probed => probed?,
            }
        }
        Ok(sources)
    }

    fn find(
        service: &Service,
        inventory: &Inventory,
        nodes: &[(String, Vec<Container>)],
    ) -> Option<Self> {
        let rule = DumpRule::read(&service.spec)?;
        let own = inventory.tasks.iter().filter(|task| task.service_id == service.id);
        let (_, id) = own.filter_map(|task| Some((task.slot, find_container(task)?))).min()?;
        let (node, all, task) = nodes.iter().find_map(|(node, all)| {
            Some((node, all, all.iter().find(|one| one.id == id && one.state == "running")?))
        })?;
        let mut uses = list_uses(&Vec::from_iter(all.iter().filter(|one| one.is_live()).cloned()));
        uses.extend(inventory.services.iter().flat_map(|Service { spec, .. }| {
            spec.task_template.container_spec.mounts().map(|mount| VolumeUse {
                owner: spec.name.clone(),
                volume: mount.source.into(),
                is_writable: mount.is_writable,
            })
        }));
        let volumes = rule.select_volumes(task, &uses);
        Some(Self {
            service: service.spec.name.clone(),
            node: node.clone(),
            task: task.clone(),
            rule,
            volumes,
        })
    }

    /// Returns its entry in the manifest of a file that has the `copied` volumes of its node.
    pub(super) fn describe(&self, copied: &BTreeSet<String>) -> SavedDump {
        let dump = SavedDump::describe(&self.node, &self.task, self.volumes.names.clone(), copied);
        SavedDump { commands: Some(self.rule.commands.clone()), ..dump }
    }

    /// Runs the dump command.
    pub(super) async fn write_to(
        &self,
        access: &SwarmAccess,
        output: impl AsyncWrite + Unpin + Send,
        Context { events, cancel, .. }: Context<'_>,
    ) -> Result<(), ClusterError> {
        let what = format!("dumping {}", self.service);
        let command =
            TaskCommand { what, container: &self.task.id, text: &self.rule.commands.dump };
        let guest = access.log_in(access.find_node(&self.node)?, cancel).await?;
        let step = events.step(&self.node, &command.what);
        step.end_with(
            command.run(&guest, empty(), output, cancel).await.map_err(ClusterError::from),
        )
    }
}
