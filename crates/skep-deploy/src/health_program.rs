//! The program of the [automatic health check](skep_service::readiness), which tasks bind from their node.
//!
//! It is a script with a copy of the node's own shell, loader and libraries. So it needs no download, fits the node's
//! processor, and runs in an image that has no other file.

mod launcher;
#[cfg(all(test, target_os = "linux"))]
mod tests;

use futures_util::future::{join_all, try_join_all};
use serde_json::Value;
use skep_access::{
    Cluster, ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
};
use skep_context::Context;
use skep_guest::{Command, Guest};
use skep_model::MachineName;
use skep_service::readiness::{FIND_PROGRAM, NODE_DIRECTORY, needs_program};
use tokio_util::sync::CancellationToken;

use self::launcher::build_launcher;

const CHECK: &str = include_str!("health_program/check.sh");

const INSTALL: &str = include_str!("health_program/install.sh");

/// Prints the node's processor if it has a shell to copy.
const FIND_PROCESSOR: &str = r#"
if ldd "$(command -v bash || command -v busybox)" >/dev/null 2>&1; then uname -m; fi
"#;

const INSTALLING: &str = "installing the health check";

/// Whether a node has the program.
pub(crate) enum ProgramState {
    Installed,
    Missing { launcher: Vec<u8> },
    Unsupported,
}

pub(crate) async fn inspect_program(
    guest: &Guest,
    cancel: &CancellationToken,
) -> Result<ProgramState, ClusterError> {
    let inspect =
        Command::script("looking for the health check", format!("{FIND_PROGRAM}{FIND_PROCESSOR}"));
    Ok(match guest.run(&inspect, cancel).await?.text().lines().next().unwrap_or_default() {
        "health-program" => ProgramState::Installed,
        processor => build_launcher(processor)
            .map_or(ProgramState::Unsupported, |launcher| ProgramState::Missing { launcher }),
    })
}

async fn install_program(
    guest: &Guest,
    name: &str,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let ProgramState::Missing { launcher } = inspect_program(guest, context.cancel).await? else {
        return Ok(());
    };
    let install =
        Command::script(INSTALLING, INSTALL).args([NODE_DIRECTORY, CHECK, "bash", "busybox"]);
    let step = context.events.step(name, INSTALLING);
    let installed = guest.run(&install.stdin(launcher).as_root(), context.cancel).await;
    step.end_with(installed.map(drop).map_err(ClusterError::from))
}

/// The installation of the automatic health check on the nodes that lack it.
#[derive(Debug, Clone)]
pub struct HealthCheckInstall {
    pub(crate) to: Vec<NodeEngine>,
}

impl HealthCheckInstall {
    /// Returns the nodes; none before the cluster exists.
    pub fn nodes(&self) -> Vec<String> {
        self.to.iter().map(|node| node.name.clone()).collect()
    }

    /// Installs the program.
    ///
    /// # Errors
    /// [`ClusterError::Guest`].
    pub async fn run(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let each = self.to.iter().map(|node| async move {
            install_program(&access.log_in(node, context.cancel).await?, &node.name, context).await
        });
        try_join_all(Vec::from_iter(each)).await.map(drop)
    }
}

/// Installs the program on machines that join without a deployment, if a service or its rollback needs it. A failure is a
/// warning, because the machines can run other tasks, and the next deployment tries again.
pub async fn equip_machines(cluster: &Cluster, machines: &[MachineName], context: Context<'_>) {
    let cancel = context.cancel;
    if machines.is_empty() || cluster.record().swarm.is_none() {
        return;
    }
    // The callers report a swarm that does not answer.
    let Ok((manager, _)) = Box::pin(cluster.manager(cancel)).await else { return };
    let Ok(services) = manager.get_json::<Vec<Value>>("/services", &[], cancel).await else {
        return;
    };
    if !services
        .iter()
        .any(|one| needs_program(&one["Spec"]) || needs_program(&one["PreviousSpec"]))
    {
        return;
    }
    let each = machines.iter().map(|name| async move {
        let installed = async {
            let guest = Box::pin(cluster.guest(cluster.machine(name.as_str())?, cancel)).await?;
            install_program(&guest, name.as_str(), context).await
        };
        if let Some(error) = installed.await.err().filter(|error| !error.is_cancelled()) {
            let text = format!(
                "services with a host name may not start here before their next deployment: {error}"
            );
            context.events.warn(name, text);
        }
    });
    join_all(Vec::from_iter(each)).await;
}
