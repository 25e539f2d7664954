//! Errors from cluster operations.

pub mod archive;
pub mod conflict;
pub mod image;
pub mod import;
mod recovery;
pub mod snapshot;
mod upgrade;

use std::{
    error::Error,
    fmt::{self, Formatter},
    path::{Path, PathBuf},
    time::Duration,
};

use skep_engine::EngineError;
use skep_guest::{GuestError, adopt::AdoptError};
use skep_machine::{Leftover, MachineError, none::UrlError};
use skep_model::{
    Advice, Advise, Check, ClusterName, MachineName, MachineState, Port, Protocol, Reason, Verdict,
    listed::with_reasons,
};
use skep_os::OsError;
use skep_pki::{CertificateError, PkiError, printable};
use skep_process::ProcessError;
use skep_service::{ServiceError, converge::Shortfall, stack::StackError};
use skep_store::StoreError;
use skep_swarm::{LocalNodeState, LocalState, SwarmError};

use self::{image::ImageError, import::ImportError, snapshot::SnapshotError};
pub use self::{recovery::RecoveryError, upgrade::UpgradeError};
use crate::{
    engine_options::OptionError,
    error::conflict::Conflict,
    swarms::{ObservedSwarm, SwarmConflict, format_names, is_are},
};

/// What to do if a lost record cannot be rebuilt.
pub(crate) const RESTORE: &str = "restore the file from a backup of the store";

/// Errors from cluster operations.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// An impossible request.
    #[error("{}", .reason.text)]
    Request {
        /// A sentence, with an alternative.
        reason: Reason,
    },
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Conflict(#[from] Conflict),
    #[error(transparent)]
    Option(#[from] OptionError),
    #[error(transparent)]
    Image(#[from] ImageError),
    /// A machine of docker-machine, or its store, cannot be imported.
    #[error(transparent)]
    Import(#[from] ImportError),
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error("machine {machine} does not exist yet")]
    NotMade { machine: MachineName, cluster: ClusterName },
    #[error("cannot log in to {machine}: it is only the URL of an engine")]
    NoLogin {
        /// `machine web1`, or `it` after a text that names the machine.
        machine: String,
    },
    #[error("port {port} of {machine} is not forwarded to this host")]
    NotForwarded { machine: MachineName, cluster: ClusterName, port: u16 },
    #[error("boot2docker 19.03.12 is the latest version: recreate {machine}")]
    NoNewer { machine: MachineName },
    #[error("machine is {}", .state.to_string().to_lowercase())]
    Off { state: MachineState },
    #[error("no answer within {} s", .within.as_secs())]
    Silent { within: Duration },
    #[error("not done within {} s", .within.as_secs())]
    Unfinished { within: Duration },
    #[error("left unchanged, because manager {manager} has not returned")]
    LeftAsItIs { manager: MachineName },
    #[error("cluster {name} not found")]
    NoCluster { name: ClusterName },
    #[error("cluster {cluster} has no machine {machine}: it has {}", format_names(.known))]
    NoMachine { cluster: ClusterName, machine: String, known: Vec<MachineName> },
    #[error("machine {machine} not found")]
    NoSuchMachine { machine: String },
    #[error("machine {machine} is ambiguous: it exists in {}", format_clusters(.clusters))]
    Ambiguous { machine: String, clusters: Vec<ClusterName> },
    #[error("machine {machine} already exists in cluster {cluster}")]
    MachineExists { machine: MachineName, cluster: ClusterName },
    /// Some machines could not be removed; the others were.
    #[error(fmt = not_removed)]
    NotRemoved { failures: Vec<MachineFailure>, of: usize },
    /// A record is lost, and a driver that may have the machines cannot list them.
    #[error("cannot rebuild the lost record of cluster {cluster}: {lost}")]
    Unrecovered { cluster: ClusterName, lost: String, source: MachineError },
    /// A check of the host failed, and nothing was changed.
    #[error(fmt = format_preflight)]
    Preflight {
        driver: String,
        /// All checks, including passed ones.
        checks: Vec<Check>,
    },
    /// Some machines are not ready; the others are.
    #[error(fmt = format_partial_failure)]
    Partly { failures: Vec<MachineFailure>, of: usize },
    #[error(fmt = format_leftovers)]
    Leftovers {
        name: ClusterName,
        /// The remaining resources, each with its reason.
        left: Vec<Leftover>,
    },
    #[error(fmt = no_manager)]
    NoManager {
        name: ClusterName,
        /// The machines that were tried, each with its reason.
        tried: Vec<MachineFailure>,
    },
    /// A machine's engine cannot be queried about the swarm.
    #[error("{}", part_text(.machine, .local))]
    NotManager {
        machine: MachineName,
        /// The membership that its engine reports.
        local: Box<LocalState>,
    },
    /// The machines are in several swarms, and nothing was changed.
    #[error("the machines of cluster {cluster} are in {} different swarms; nothing was changed", .swarms.len())]
    SeveralSwarms {
        cluster: ClusterName,
        /// The swarms, with the machines in each.
        swarms: Vec<ObservedSwarm>,
    },
    /// A new swarm is requested, but the cluster has one.
    #[error("cluster {cluster} has a swarm: {} in it", is_are(.members))]
    SwarmExists { cluster: ClusterName, machine: MachineName, members: Vec<MachineName> },
    /// No swarm can be joined, and none was initialized, because a node may still be in one.
    #[error(fmt = no_swarm)]
    NoSwarm {
        cluster: ClusterName,
        doubt: SwarmConflict,
        /// Whether this was detected before any change.
        untouched: bool,
        /// The machines that are not ready for other reasons.
        failures: Vec<MachineFailure>,
    },
    /// The change would do harm, such as the loss of the swarm's quorum, and nothing was changed.
    #[error("{}", .reason.text)]
    Guarded {
        reason: Reason,
        /// An alternative, or what to do first.
        fix: Advice,
    },
    /// The cluster has changed since the plan was shown, so that it would lose more.
    #[error("the plan has changed, and these steps were not confirmed:{}", lines_text(.unconfirmed))]
    PlanChanged { unconfirmed: Vec<String> },
    /// The change deletes something in a protected cluster that the user has not named.
    #[error("cluster {cluster} is protected; nothing was changed")]
    #[non_exhaustive]
    Protected { cluster: ClusterName },
    /// The user has not confirmed the change.
    #[error("confirmation required, nothing was changed")]
    #[non_exhaustive]
    Unconfirmed {
        /// What the user should know before confirming it.
        warnings: Vec<String>,
    },
    #[error("interrupted")]
    Cancelled,
    /// The lifecycle of machines.
    #[error(transparent)]
    Machine(MachineError),
    #[error(transparent)]
    Guest(#[from] GuestError),
    #[error(transparent)]
    Host(AdoptError),
    #[error(transparent)]
    Seed(#[from] skep_os::SeedError),
    /// Invalid CA certificates, with all their errors.
    #[error(fmt = format_certificates)]
    Certificates(Vec<CertificateError>),
    #[error(
        "\"{}\" in cluster {cluster} is ambiguous; use more of the fingerprint{}",
        printable(.selector), lines_text(.matching)
    )]
    AmbiguousCertificate {
        cluster: ClusterName,
        selector: String,
        /// The matching certificates, one per line.
        matching: Vec<String>,
    },
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Swarm(#[from] SwarmError),
    #[error(transparent)]
    Service(#[from] ServiceError),
    #[error(transparent)]
    Stack(#[from] StackError),
    /// A service of a stack has not converged.
    #[error("{0}")]
    NotConverged(Box<Shortfall>),
    /// Several services have not converged.
    #[error(fmt = not_converged)]
    SeveralNotConverged(Vec<Shortfall>),
    /// The proxy does not serve what the services ask for.
    #[error("{problem}{}", lines_text(.reasons))]
    Proxy { problem: String, reasons: Vec<String> },
    /// A run of the off-site backups has had errors.
    #[error("the backup has failed{}", lines_text(.reasons))]
    #[doc(hidden)]
    Backup { reasons: Vec<String> },
    /// The restore command of a service has failed.
    #[error("{cause}")]
    RestoreCommand {
        service: String,
        /// Whether the backup has the service's files, too.
        has_files: bool,
        cause: Box<GuestError>,
    },
    /// Some nodes cannot get the program that runs health checks, scheduled jobs and backups.
    #[error("{problem}")]
    #[doc(hidden)]
    NodeProgram { problem: String, fix: String },
    /// A watcher has not answered, or cannot reach its receiver.
    #[error("{problem}")]
    #[doc(hidden)]
    Alert { problem: String },
    /// The image of a service was not built.
    #[error("cannot build the image of {service}{}", lines_text(.output))]
    Build { service: String, output: Vec<String> },
    /// A file or port of this host is unusable.
    #[error("cannot {action}")]
    Local { action: String, source: std::io::Error },
    #[error("cannot create a docker context")]
    Docker(#[from] ProcessError),
    /// The CA that the machines trust is no longer in the store.
    #[error(
        "the certificates in {} are missing, and the machines of cluster {cluster} trust no others",
        .directory.display()
    )]
    AuthorityLost { directory: PathBuf, cluster: ClusterName },
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Os(#[from] OsError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    #[error(transparent)]
    Upgrade(#[from] UpgradeError),
}

impl From<MachineError> for ClusterError {
    fn from(error: MachineError) -> Self {
        match error {
            MachineError::Guest(error) => error.into(),
            MachineError::Adopt(error) => error.into(),
            error => ClusterError::Machine(error),
        }
    }
}

impl From<AdoptError> for ClusterError {
    fn from(error: AdoptError) -> Self {
        match error {
            AdoptError::Guest(error) => error.into(),
            error => ClusterError::Host(error),
        }
    }
}

/// An error on one machine.
#[derive(Debug)]
pub struct MachineFailure {
    pub machine: MachineName,
    pub error: ClusterError,
}

impl Advise for ClusterError {
    fn advice(&self) -> Option<Advice> {
        match self {
            Self::Request { reason } | Self::Guarded { reason, .. } => reason.advice(),
            Self::Conflict(error) => error.advice(),
            Self::Import(error) => error.advice(),
            Self::NotMade { cluster, .. } => Some(Advice::GoOnMaking(cluster.clone())),
            Self::NotForwarded { cluster, port, .. } => {
                let port = Port { host: *port, machine: *port, protocol: Protocol::Tcp };
                Some(Advice::Publish { cluster: cluster.clone(), port })
            }
            Self::NoNewer { .. } => Some(Advice::WithoutBoot2docker),
            Self::NoCluster { name } => Some(Advice::MakeCluster(name.clone())),
            Self::NoSuchMachine { .. } => Some(Advice::ListMachines),
            Self::Ambiguous { .. } => Some(Advice::NameCluster),
            Self::MachineExists { machine, cluster } => {
                Some(Advice::OtherMachine(cluster.clone(), machine.clone()))
            }
            Self::AuthorityLost { .. } => Some(Advice::RestoreAuthority),
            Self::Unrecovered { .. } => Some(RESTORE.into()),
            Self::Machine(error) => error.advice(),
            Self::Host(error) => error.advice(),
            Self::Pki(PkiError::Stored { .. }) => Some(Advice::RenewCertificates),
            Self::Os(error) => error.advice(),
            _ => None,
        }
    }
}

impl ClusterError {
    /// Returns an impossible request.
    pub fn request(text: impl Into<String>) -> Self {
        Self::Request { reason: text.into().into() }
    }

    /// Returns a refusal before any change.
    pub fn refusal(text: impl Into<String>, fix: impl Into<Advice>) -> Self {
        Self::Guarded { reason: text.into().into(), fix: fix.into() }
    }

    /// Returns a refusal whose fix is the advice of its reason.
    pub fn refusal_for(Reason { text, advice }: Reason) -> Self {
        Self::refusal(text, advice.map_or_else(|| "".into(), |advice| *advice))
    }

    #[doc(hidden)]
    pub fn protected(cluster: &ClusterName) -> Self {
        Self::Protected { cluster: cluster.clone() }
    }

    #[doc(hidden)]
    pub fn unconfirmed(warnings: Vec<String>) -> Self {
        Self::Unconfirmed { warnings }
    }

    /// Converts an error with a file of this host, for [`Result::map_err`].
    pub fn of_file(verb: &str, path: &Path) -> impl FnOnce(std::io::Error) -> Self + use<> {
        let action = format!("{verb} {}", path.display());
        |source| Self::Local { action, source }
    }

    /// Returns [`ClusterError::NoSwarm`] for a doubt that was detected before any change.
    pub fn no_swarm(cluster: &ClusterName, doubt: SwarmConflict) -> Self {
        Self::NoSwarm { cluster: cluster.clone(), doubt, untouched: true, failures: Vec::new() }
    }

    /// Returns whether a cancellation is the cause, also in nested errors.
    pub fn is_cancelled(&self) -> bool {
        match self {
            ClusterError::Cancelled
            | ClusterError::Machine(MachineError::Cancelled)
            | ClusterError::Os(OsError::Cancelled)
            | ClusterError::Guest(GuestError::Cancelled { .. })
            | ClusterError::Engine(EngineError::Cancelled { .. })
            | ClusterError::Swarm(SwarmError::Cancelled { .. })
            | ClusterError::Docker(ProcessError::Cancelled { .. }) => true,
            ClusterError::Image(error) => error.is_cancelled(),
            ClusterError::Service(error) => error.is_cancelled(),
            ClusterError::Stack(error) => error.is_cancelled(),
            ClusterError::Swarm(SwarmError::Engine { source, .. }) => {
                matches!(source, EngineError::Cancelled { .. })
            }
            ClusterError::Partly { failures, .. } | ClusterError::NotRemoved { failures, .. } => {
                failures.iter().any(|failure| failure.error.is_cancelled())
            }
            _ => false,
        }
    }
}

/// Describes the state of a machine whose engine cannot be queried about the swarm.
fn part_text(machine: &MachineName, local: &LocalState) -> String {
    let error = match local.problem().as_str() {
        "" => String::new(),
        error => format!(": {error}"),
    };
    match local.state {
        LocalNodeState::Inactive => format!("{machine} is not in a swarm"),
        LocalNodeState::Active => format!("{machine} is a worker"),
        LocalNodeState::Locked => format!("{machine} is locked: it needs the swarm's unlock key"),
        LocalNodeState::Pending => {
            format!("{machine} has not found its swarm's managers yet (state pending){error}")
        }
        LocalNodeState::Error => format!("{machine} failed to take part in its swarm{error}"),
    }
}

fn format_clusters(names: &[ClusterName]) -> String {
    names.iter().map(ClusterName::as_str).collect::<Vec<_>>().join(" and in ")
}

fn format_count(number: usize, one: &str, many: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { many })
}

fn lines_text(lines: &[String]) -> String {
    lines.iter().map(|line| format!("\n  {line}")).collect()
}

fn format_preflight(driver: &str, checks: &[Check], f: &mut Formatter<'_>) -> fmt::Result {
    let failed = checks.iter().filter(|check| check.verdict == Verdict::Fail);
    let text = format_args!("checks of driver {driver} failed; nothing was changed");
    with_reasons(f, text, failed.map(|check| check.reason().text))
}

fn format_leftovers(name: &ClusterName, left: &[Leftover], f: &mut Formatter<'_>) -> fmt::Result {
    let number = format_count(left.len(), "resource is", "resources are");
    with_reasons(f, format_args!("cluster {name} was not fully removed: {number} left"), left)
}

fn no_manager(name: &ClusterName, tried: &[MachineFailure], f: &mut Formatter<'_>) -> fmt::Result {
    with_reasons(
        f,
        format_args!("no manager of cluster {name} responds"),
        tried.iter().map(failure_line),
    )
}

fn no_swarm(
    cluster: &ClusterName,
    doubt: &SwarmConflict,
    untouched: &bool,
    _: &[MachineFailure],
    f: &mut Formatter<'_>,
) -> fmt::Result {
    let problem = match (doubt, untouched) {
        (SwarmConflict::NoQuorum { .. }, true) => "cannot be managed",
        _ => "has no swarm to join, and none was created",
    };
    let unchanged = if *untouched { "; nothing was changed" } else { "" };
    write!(f, "cluster {cluster} {problem}{unchanged}: {doubt}")
}

fn format_certificates(wrong: &[CertificateError], f: &mut Formatter<'_>) -> fmt::Result {
    with_reasons(f, "invalid CA certificates; nothing was changed", wrong)
}

fn not_converged(services: &[Shortfall], f: &mut Formatter<'_>) -> fmt::Result {
    with_reasons(f, format_args!("{} services have not converged", services.len()), services)
}

fn not_removed(failures: &[MachineFailure], _: &usize, f: &mut Formatter<'_>) -> fmt::Result {
    let names: Vec<_> = failures.iter().map(|failure| failure.machine.as_str()).collect();
    with_reasons(
        f,
        format_args!("{} could not be removed", names.join(" and ")),
        failure_lines(failures),
    )
}

fn format_partial_failure(
    failures: &[MachineFailure],
    _: &usize,
    f: &mut Formatter<'_>,
) -> fmt::Result {
    let names: Vec<_> = failures.iter().map(|failure| failure.machine.as_str()).collect();
    let text = match names.as_slice() {
        [one] => format!("{one} is not ready"),
        many => format!("{} machines are not ready: {}", many.len(), many.join(", ")),
    };
    with_reasons(f, text, failure_lines(failures))
}

/// Returns a line for each failure. That of a single machine omits the name, which the text has.
fn failure_lines(failures: &[MachineFailure]) -> impl Iterator<Item = String> {
    failures.iter().map(if failures.len() == 1 { failure_causes } else { failure_line })
}

fn failure_line(failure: &MachineFailure) -> String {
    format!("{}: {}", failure.machine, failure_causes(failure))
}

fn failure_causes(failure: &MachineFailure) -> String {
    with_causes(&failure.error)
}

/// Returns an error with its causes in one line, without causes that its text already contains.
pub fn with_causes(error: &ClusterError) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        next = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cancelled_request_to_an_engine_is_a_cancellation() {
        let source = || EngineError::Cancelled { request: "GET /services".into() };
        let service = || ServiceError::Engine { action: "list the services", source: source() };
        let errors = [
            ClusterError::Image(ImageError::Engine(source())),
            ClusterError::Service(service()),
            ClusterError::Stack(StackError::Service(service())),
            ClusterError::Swarm(SwarmError::Engine { action: "list the nodes", source: source() }),
        ];
        for error in errors {
            assert!(error.is_cancelled(), "{error:?}");
        }
        let missing = ServiceError::NoNode { name: "web1".into() };
        assert!(!ClusterError::Service(missing).is_cancelled());
    }
}
