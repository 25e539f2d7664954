//! Leads the workers of a swarm to its only remaining manager.
//!
//! A new leader replaces the tasks of a worker that has not reported within 30 s. A worker picks one of its former
//! managers at random for each attempt, and an attempt takes up to 13 s (swarmkit, `remotes.go` and `agent.go`). So it
//! often misses that limit, unless every address leads to the right manager.

use std::{net::SocketAddrV4, pin::pin, time::Duration};

use futures_util::future::{join_all, maybe_done};
use skep_access::{Cluster, ClusterError, MachineRecord, connect::engines::swarm_part};
use skep_context::{Context, scaled};
use skep_guest::Command;
use skep_model::{MachineName, Role};
use skep_swarm::LocalNodeState;

/// The rules end after this time in any case, also if the connection hangs.
const RULES_TIMEOUT: Duration = Duration::from_secs(120);

/// The time that a new leader allows a worker.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// Takes the engine's directory, the manager's address, and the addresses of the other managers. A worker removes these
/// from `state.json` once it has connected. The `echo` ends the script as soon as skep no longer reads its output.
const REDIRECT: &str = r#"
state=$1/swarm/state.json to=$2
shift 2
others=$*
PATH=$PATH:/usr/sbin:/sbin
rule() { iptables -w -t nat "$1" OUTPUT -p tcp -d "${2%:*}" --dport "${2##*:}" -j DNAT --to-destination "$to"; }
trap 'for other in $others; do rule -D "$other" 2>/dev/null || :; done' EXIT
trap 'exit 1' HUP INT PIPE TERM
for other in $others; do rule -I "$other"; done
while grep -qsF "\"$1\"" "$state"; do echo; sleep 0.2; done
"#;

/// Runs `restart`, which makes `manager` the only manager, and redirects the workers to it meanwhile.
///
/// # Errors
/// Those of `restart`. A worker that cannot be redirected is a warning.
pub async fn with_redirected_workers<T, E>(
    cluster: &Cluster,
    manager: &MachineRecord,
    restart: impl Future<Output = Result<T, E>>,
    context: Context<'_>,
) -> Result<T, E> {
    let workers = cluster.record().machines.iter().filter(|one| one.role == Some(Role::Worker));
    let each = Vec::from_iter(workers.map(|worker| async move {
        if let Err(error) = redirect_worker(cluster, worker, manager, context).await
            && !error.is_cancelled()
        {
            let text = format!("it may find {} too late to keep its tasks: {error}", manager.name);
            context.events.warn(&worker.name, text);
        }
    }));
    let mut redirected = pin!(maybe_done(join_all(each)));
    let mut restart = Box::pin(restart);
    let restarted = tokio::select! {
        biased;
        () = &mut redirected => restart.await?,
        restarted = &mut restart => restarted?,
    };
    if tokio::time::timeout(scaled(REPORT_TIMEOUT), redirected).await.is_err() {
        let text =
            format!("some workers have not found {}, and may lose their tasks", manager.name);
        context.events.warn("", text);
    }
    Ok(restarted)
}

/// Warns that a manager which has restarted the swarm in place does not announce its address in `ingress` again. skep
/// leaves the remedy to the user, because it stops the machine's other containers, and can lock the swarm.
#[doc(hidden)]
pub fn warn_of_routing_mesh(manager: &MachineName, context: Context<'_>) {
    let text = "restart its engine or the machine soon: until then, its routing mesh does not reach other nodes";
    context.events.warn(manager, text);
}

async fn redirect_worker(
    cluster: &Cluster,
    worker: &MachineRecord,
    manager: &MachineRecord,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cancel = context.cancel;
    // An engine that does not respond loses its tasks in any case.
    let Ok(local) = swarm_part(cluster, worker.name.as_str(), cancel).await else { return Ok(()) };
    let own = local.managers.iter().find(|one| Some(&one.node) == manager.node.as_ref());
    let is_worker = local.state == LocalNodeState::Active && !local.is_manager;
    let Some(own) = own.filter(|_| is_worker) else { return Ok(()) };
    let mut others = Vec::from_iter(local.managers.iter().map(|one| &one.address));
    others.retain(|address| **address != own.address && address.parse::<SocketAddrV4>().is_ok());
    if others.is_empty() {
        return Ok(());
    }
    let redirect = Command::script("redirecting to the remaining manager", REDIRECT)
        .arg(cluster.data_root(worker, cancel).await?)
        .arg(&own.address)
        .args(others)
        .as_root()
        .deadline(RULES_TIMEOUT);
    cluster.guest(worker, cancel).await?.run(&redirect, cancel).await?;
    Ok(())
}
