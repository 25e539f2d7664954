//! Removes a temporary service even if this process is killed.

use std::time::Duration;

use skep_access::{Cluster, ClusterError};
use skep_context::scaled;
use skep_guest::Command;
use tokio::io::{AsyncReadExt as _, DuplexStream};
use tokio_util::sync::CancellationToken;

/// Waits for the end of its input, and removes the services with the label `$1`. The request that creates one may still be
/// on its way then, or the swarm may be electing a leader.
const SCRIPT: &str = r#"
[ -w /var/run/docker.sock ] && docker=docker || docker='sudo -n docker'
echo
cat || :
exec >/dev/null 2>&1
for delay in 0 3 30; do
    sleep "$delay"
    ids=$($docker service ls --quiet --filter "label=$1") || continue
    if [ -n "$ids" ]; then $docker service rm $ids && break; else [ "$delay" = 0 ] || break; fi
done
"#;

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A command needs a deadline, but the guard must outlast any run.
const LIFETIME: Duration = Duration::from_secs(365 * 86_400);

/// A shell on a manager, which removes a service once this value or its SSH connection is gone.
#[derive(Debug)]
pub struct RemovalGuard {
    _input: DuplexStream,
}

impl RemovalGuard {
    /// Starts to guard the service that will have `label`, given as `KEY=VALUE`.
    ///
    /// # Errors
    /// [`ClusterError`] if no manager runs the shell.
    pub async fn start(
        cluster: &Cluster,
        label: &str,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let manager = cluster.manager(cancel).await?.1;
        let guest = cluster.guest(manager, cancel).await?;
        let command = Command::script("guarding a temporary service", SCRIPT)
            .arg(label)
            .exact_deadline(LIFETIME);
        let (mut own, remote) = tokio::io::duplex(64);
        tokio::spawn(async move {
            let (input, output) = tokio::io::split(remote);
            guest.run_piped(&command, input, output, &CancellationToken::new()).await
        });
        let started = tokio::time::timeout(scaled(START_TIMEOUT), own.read_u8());
        match cancel.run_until_cancelled(started).await {
            Some(Ok(Ok(_))) => Ok(Self { _input: own }),
            Some(_) => Err(ClusterError::request(format!("{} starts no shell", manager.name))),
            None => Err(ClusterError::Cancelled),
        }
    }
}
