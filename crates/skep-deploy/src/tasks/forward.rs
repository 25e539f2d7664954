//! Forwards a port of this host to a port of a task that is not published.

use std::time::Duration;

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use serde_json::Value;
use skep_access::{Cluster, ClusterError, error::with_causes};
use skep_context::Context;
use skep_guest::Command;
use skep_model::Reason;
use skep_service::Services;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Connects its input and output to the port `$2` in the network of the process `$1`. socat ends half a second after
/// either side, so an idle client does not keep a connection to a task that is gone.
const CONNECT: &str = r#"
command -v socat >/dev/null || exec nsenter -t "$1" -n nc 127.0.0.1 "$2"
exec nsenter -t "$1" -n socat - "TCP4:127.0.0.1:$2,nodelay"
"#;

/// Passes the connections of `listener` to a TCP port of a service or task, until it is canceled. Each goes to the task
/// that runs then. One that fails is a warning.
///
/// # Errors
/// [`ClusterError::Local`] if the listener fails.
pub async fn forward_port(
    cluster: &Cluster,
    listener: &TcpListener,
    task: &str,
    port: u16,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            () = context.cancel.cancelled() => return Ok(()),
            accepted = listener.accept() => {
                let action = "accept a connection".into();
                let (client, _) = accepted.map_err(|source| ClusterError::Local { action, source })?;
                open.push(pass_connection(cluster, client, task, port, context.cancel));
            }
            Some(passed) = open.next() => {
                if let Err(error) = passed {
                    context.events.warn(task, Reason::about(with_causes(&error), &error));
                }
            }
        }
    }
}

async fn pass_connection(
    cluster: &Cluster,
    mut client: TcpStream,
    task: &str,
    port: u16,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let cluster = Cluster::open(cluster.home(), &cluster.record().name)?;
    let running = Services::new(&cluster.manager(cancel).await?.0).running(task, cancel).await?;
    let running = running.ok_or_else(|| ClusterError::request("no task is running"))?;
    let machine = cluster
        .record()
        .machines
        .iter()
        .find(|machine| machine.node.as_ref() == Some(&running.node));
    let machine = machine
        .ok_or_else(|| ClusterError::request("its node is not a machine of this cluster"))?;
    let path = format!("/containers/{}/json", running.container);
    let container: Value =
        cluster.engine(machine, cancel).await?.get_json(&path, &[], cancel).await?;
    let connect = Command::script(format!("connecting to port {port}"), CONNECT)
        .args([container["State"]["Pid"].to_string(), port.to_string()]);
    // It only delays small messages.
    let _ = client.set_nodelay(true);
    let (input, output) = client.split();
    Ok(cluster
        .guest(machine, cancel)
        .await?
        .run_piped(&connect.as_root().exact_deadline(CONNECTION_TIMEOUT), input, output, cancel)
        .await?)
}
