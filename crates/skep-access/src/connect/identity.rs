//! The identity of a machine's engine in a swarm. It is read from the disk, because an engine whose
//! node cannot start reports no node ID: a manager then looks like a node whose join failed.

use std::time::Duration;

use skep_engine::Engine;
use skep_guest::Command;
use tokio_util::sync::CancellationToken;

use crate::{Cluster, ClusterError, MachineRecord};

/// The certificate that a swarm issues to a node, relative to the engine's directory. An engine
/// that starts without it forgets its swarm (`loadPersistentState` of moby).
const CERTIFICATE: &str = "swarm/certificates/swarm-node.crt";

const QUERY_TIMEOUT: Duration = Duration::from_secs(15);

/// The archive has the manager's log, which has 64 MB or more.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Returns the path of a node's certificate in its machine.
pub(crate) async fn node_certificate(
    engine: &Engine,
    cancel: &CancellationToken,
) -> Result<String, ClusterError> {
    let root = engine.info(cancel).await?.data_root;
    Ok(format!("{}/{CERTIFICATE}", root.trim_end_matches('/')))
}

impl Cluster {
    /// Returns whether a machine's engine has the certificate of a node.
    pub async fn has_identity(
        &self,
        machine: &MachineRecord,
        engine: &Engine,
        cancel: &CancellationToken,
    ) -> Result<bool, ClusterError> {
        let path = node_certificate(engine, cancel).await?;
        let guest = self.guest(machine, cancel).await?;
        // The output decides, because a `sudo` that fails has an exit status of its own.
        let script = r#"if [ -e "$0" ]; then echo there; else echo absent; fi"#;
        let look = Command::new("sh").args(["-c", script, &path]).as_root().deadline(QUERY_TIMEOUT);
        Ok(guest.run(&look, cancel).await?.text().trim() != "absent")
    }

    /// Returns the subject of the certificate of a machine's node, if it can be read. It has the swarm's ID, the role and
    /// the node's ID (docs.docker.com, "Manage swarm security with PKI").
    pub async fn node_subject(
        &self,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Result<Option<String>, ClusterError> {
        if !machine.system().has_login() {
            return Ok(None);
        }
        let file = node_certificate(&self.engine(machine, cancel).await?, cancel).await?;
        let read = Command::new("openssl").args(["x509", "-noout", "-subject", "-in", &file]);
        let guest = self.guest(machine, cancel).await?;
        let output = guest.run_any(&read.as_root().deadline(QUERY_TIMEOUT), cancel).await?;
        Ok((output.code == 0).then(|| output.text()))
    }

    /// Returns whether a machine's node has the certificate of a manager.
    pub async fn has_manager_certificate(
        &self,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Result<bool, ClusterError> {
        let subject = self.node_subject(machine, cancel).await?;
        Ok(subject.is_some_and(|subject| subject.contains("swarm-manager")))
    }

    /// Returns the data directory of a machine's engine.
    pub async fn data_root(
        &self,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Result<String, ClusterError> {
        Ok(self.engine(machine, cancel).await?.info(cancel).await?.data_root)
    }

    /// Saves the swarm's directory of a machine beside it, for root only. Returns the archive's path in the machine.
    pub async fn save_swarm_state(
        &self,
        machine: &MachineRecord,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<String, ClusterError> {
        let root = self.data_root(machine, cancel).await?;
        let archive = format!("{root}/{name}.tar.gz");
        // The engine keeps restarting the node, so tar may see files change, and exits with 1 then.
        let script = r#"umask 077; TAR_OPTIONS=--sparse tar -C "$1" -czf "$2" --exclude='*.tmp' swarm || [ $? = 1 ]; sync "$2""#;
        let save = Command::script("saving the swarm's state", script).args([&root, &archive]);
        self.guest(machine, cancel)
            .await?
            .run(&save.as_root().deadline(ARCHIVE_TIMEOUT), cancel)
            .await?;
        Ok(archive)
    }
}
