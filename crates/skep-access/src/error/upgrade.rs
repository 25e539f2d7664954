//! Why an upgrade is needed, is refused, or has stopped.

use skep_model::{EngineVersion, MachineName};

/// Errors about the versions of engines.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UpgradeError {
    /// Only an upgrade reaches the desired state. Unless the cluster is `untouched`, the other steps have run.
    #[error("{machine} has Docker {found} instead of {wanted}")]
    Due { machine: MachineName, found: EngineVersion, wanted: EngineVersion, untouched: bool },
    #[error("an upgrade needs a working cluster: {reason}")]
    NotReady { reason: String },
    #[error(
        "cannot downgrade manager {machine} from Docker {from} to {to}: an older engine drops the parts of the swarm's state that it does not know"
    )]
    Downgrade { machine: MachineName, from: EngineVersion, to: EngineVersion },
    /// The machine is as it was before. Those before it keep their upgrade.
    #[error("the upgrade has stopped at {machine}, which keeps Docker {version}: {reason}")]
    Stopped { machine: MachineName, version: EngineVersion, reason: String },
    /// The machine's new engine works, but its services have not returned.
    #[error("the upgrade has stopped at {machine}, which runs Docker {version}: {reason}")]
    Unfinished { machine: MachineName, version: EngineVersion, reason: String },
    /// A manager's new engine has failed, and may have written its state in a form that the old one cannot read.
    #[error(
        "the upgrade has stopped at {machine}: {reason}\nit cannot return to Docker {before}, because the newer engine may have changed its copy of the swarm's state"
    )]
    KeptNewer { machine: MachineName, before: EngineVersion, reason: String },
    /// The machine's previous system has failed, too.
    #[error(
        "the upgrade has stopped at {machine}: {reason}\nrestoring it has failed: {restoration}"
    )]
    NotRestored { machine: MachineName, reason: String, restoration: String },
}
