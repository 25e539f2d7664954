//! A measurement of a running cluster, for monitoring.

use serde::{Serialize, Serializer};

use crate::Advice;

/// What is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ReadingKind {
    /// Managers that may fail.
    Quorum,
    /// Days left, as for all certificates.
    NodeCertificate,
    EngineCertificate,
    SwarmCa,
    StoreCa,
    /// Percent used.
    Disk,
    /// Seconds ahead of this host.
    Clock,
    /// The number of different ones.
    EngineVersions,
    PausedUpdates,
    ServicesLackingTasks,
    /// Seconds since the last one.
    Backup,
    /// Copies of volumes that their services have left behind.
    StrayData,
    /// Data that has no name, no single copy or no backup, or that was deleted.
    UnkeptData,
    /// Machines whose upgrade has not ended, and services whose placement it still limits.
    UnfinishedUpgrade,
    /// Volumes whose move has not ended.
    UnfinishedMove,
    /// Recoveries or restorations that have not ended.
    UnfinishedRecovery,
    /// Machines that have not answered a check.
    Unanswered,
    /// Days left for one host name of the proxy.
    HttpsCertificate,
    /// URLs for which the proxy reaches no task, or that answer with a server error.
    HttpsRoutes,
    /// The public ports of a host whose rules are current.
    Firewall,
    /// Overlay networks without encryption, and obstacles to it.
    Encryption,
    /// The managers on which the scheduler runs.
    Scheduler,
    /// Seconds since the last run of one scheduled job began, or was due.
    ScheduledJob,
    /// Seconds since the last off-site backup without an error.
    OffSiteBackup,
    /// Seconds since the newest off-site snapshot of one volume.
    VolumeBackup,
    /// One change that others have made to an existing host.
    Host,
    /// Deployed services that were removed, or scaled to 0.
    MissingServices,
    /// A drained or paused node without which a service cannot run.
    InactiveNode,
    /// A volume whose label no node has.
    LostPin,
    /// One of several entrances of the proxy: 1 if it is absent, or differs from the others.
    HttpsEntrance,
    /// Services with a replica that fails again and again.
    CrashLoops,
    /// The messages that wait for the receiver of the alerts.
    Alerts,
    /// Secrets in images or in git, and values for development, that running stacks have.
    Leaks,
}

impl ReadingKind {
    /// Returns whether its problems explain those of other kinds.
    pub fn is_cause(self) -> bool {
        matches!(self, Self::Host | Self::MissingServices | Self::InactiveNode | Self::LostPin)
    }

    /// Its name in tables, JSON and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Quorum => "quorum",
            Self::NodeCertificate => "node-certificate",
            Self::EngineCertificate => "engine-certificate",
            Self::SwarmCa => "swarm-ca",
            Self::StoreCa => "store-ca",
            Self::Disk => "disk",
            Self::Clock => "clock",
            Self::EngineVersions => "engine-versions",
            Self::PausedUpdates => "paused-updates",
            Self::ServicesLackingTasks => "lacking-tasks",
            Self::Backup => "backup",
            Self::StrayData => "stray-data",
            Self::UnkeptData => "unkept-data",
            Self::UnfinishedUpgrade => "unfinished-upgrade",
            Self::UnfinishedMove => "unfinished-move",
            Self::UnfinishedRecovery => "unfinished-recovery",
            Self::Unanswered => "unanswered",
            Self::HttpsCertificate => "https-certificate",
            Self::HttpsRoutes => "https-routes",
            Self::HttpsEntrance => "https-entrance",
            Self::Firewall => "firewall",
            Self::Encryption => "encryption",
            Self::OffSiteBackup => "off-site-backup",
            Self::VolumeBackup => "volume-backup",
            Self::Scheduler => "scheduler",
            Self::ScheduledJob => "scheduled-job",
            Self::Host => "host",
            Self::MissingServices => "missing-services",
            Self::InactiveNode => "inactive-node",
            Self::LostPin => "lost-pin",
            Self::CrashLoops => "crash-loops",
            Self::Alerts => "alerts",
            Self::Leaks => "leaks",
        }
    }
}

impl Serialize for ReadingKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// A measurement, and whether it is beyond its limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Reading {
    #[serde(rename = "check")]
    pub kind: ReadingKind,
    /// Empty if it is about the whole cluster.
    pub machine: String,
    /// In the unit of its kind.
    pub value: Option<i64>,
    pub text: String,
    #[serde(rename = "problem")]
    pub is_problem: bool,
    /// Whether another reading has the cause of its problem, and the fix.
    #[serde(skip)]
    pub is_symptom: bool,
    /// The volumes that its problem is about.
    #[serde(skip)]
    pub volumes: Vec<String>,
    /// The services that its problem is about.
    #[serde(skip)]
    pub services: Vec<String>,
    /// What the user should know, although it is not a problem.
    #[serde(skip)]
    pub notes: Vec<String>,
    /// The fix for its problem, if that is not the usual one of its kind.
    #[serde(skip)]
    pub advice: Option<Advice>,
}

impl Reading {
    /// Creates a reading.
    pub fn new(
        kind: ReadingKind,
        machine: &str,
        value: Option<i64>,
        text: String,
        is_problem: bool,
    ) -> Self {
        Self {
            kind,
            machine: machine.into(),
            value,
            text,
            is_problem,
            is_symptom: false,
            volumes: Vec::new(),
            services: Vec::new(),
            notes: Vec::new(),
            advice: None,
        }
    }
}
