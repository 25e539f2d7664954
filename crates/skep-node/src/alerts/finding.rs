//! One thing that is wrong at one moment.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::judge::{
    limits::{MAX_DISK_PERCENT, choose_certificate_margin, format_span},
    site::{Answer, Site},
};

/// A disk that was reported must fall this far below the limit, so that one which hovers around it gives one message.
const DISK_MARGIN: u64 = 3;

/// From this percentage on, programs fail to write.
const FULL_DISK_PERCENT: u64 = 99;

/// The kinds of trouble. An earlier kind is more likely the cause of a later one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    NoLeader,
    NodeDown,
    FullDisk,
    FillingDisk,
    OutOfMemory,
    CrashLoop,
    PausedUpdate,
    LackingTasks,
    Site,
    Job,
    /// A job has not run, because a node is down.
    StrandedJob,
    Certificate,
}

/// What an incident is about. All findings with one subject share their messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    Leader,
    Node(String),
    Disk(String),
    Service(String),
    Certificate(String),
}

/// A problem that a watcher sees.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: Kind,
    /// The name of the node, the service or the host.
    pub name: String,
    /// A sentence without its period.
    pub text: String,
    /// The node on which it happens; empty if it has none.
    pub node: String,
    /// The node whose watcher must answer to tell whether it is over; empty if the managers tell that.
    pub witness: String,
    /// The stack of the service.
    pub stack: String,
}

impl Finding {
    /// Returns a finding without a node.
    pub fn new(kind: Kind, name: &str, text: String) -> Self {
        let none = String::new;
        Self { kind, name: name.into(), text, node: none(), witness: none(), stack: none() }
    }

    /// Returns what it is about.
    pub fn subject(&self) -> Subject {
        let name = self.name.clone();
        match self.kind {
            Kind::NoLeader => Subject::Leader,
            Kind::NodeDown => Subject::Node(name),
            Kind::FullDisk | Kind::FillingDisk => Subject::Disk(name),
            Kind::Certificate => Subject::Certificate(name),
            _ => Subject::Service(name),
        }
    }

    /// Judges the disk of a node. `was_found` says whether the last look has found it too full.
    pub fn of_disk(node: &str, percent: u64, free: u64, was_found: bool) -> Option<Self> {
        let limit = MAX_DISK_PERCENT - if was_found { DISK_MARGIN } else { 0 };
        let kind = if percent >= FULL_DISK_PERCENT { Kind::FullDisk } else { Kind::FillingDisk };
        let text = format!("the disk of {node} is {percent} % full, with {} MB free", free >> 20);
        (percent >= limit).then(|| Self::new(kind, node, text))
    }

    /// Describes that the kernel has killed a process of a service.
    pub fn of_kill(service: &str, node: &str) -> Self {
        let text = format!("a process of {service} was killed on {node} for lack of memory");
        Self { node: node.into(), ..Self::new(Kind::OutOfMemory, service, text) }
    }

    /// Judges the answer of a site.
    pub fn of_answer(site: &Site, answer: Answer<'_>) -> Option<Self> {
        let Site { service, host, path, .. } = site;
        let outcome = match answer {
            Answer::Status(..500) => return None,
            Answer::Status(status) => format!("answers {status} from {service}"),
            Answer::Silent(_) => format!("gets no answer from {service}"),
            Answer::Unreached(_) => format!("reaches no task of {service}"),
        };
        // The query of a health path can have a token.
        let path = path.split('?').next().unwrap_or_default();
        Some(Self::new(Kind::Site, service, format!("https://{host}{path} {outcome}")))
    }

    /// Judges the certificate that the entrance on a node serves for a host name.
    pub fn of_certificate(
        host: &str,
        node: &str,
        served: Option<Served>,
        now: Timestamp,
    ) -> Option<Self> {
        let text = match served {
            None => format!("{host} has no certificate on {node}"),
            Some(Served { until, is_local }) => match until.duration_since(now).as_secs() {
                ..0 => format!("the certificate of {host} on {node} has expired"),
                left if left < choose_certificate_margin(is_local) => {
                    format!(
                        "the certificate of {host} on {node} is not renewed, and expires in {}",
                        format_span(left)
                    )
                }
                _ => return None,
            },
        };
        Some(Self::new(Kind::Certificate, host, text))
    }
}

/// A certificate that the proxy has presented.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Served {
    pub until: Timestamp,
    /// Whether it is from the proxy's own CA.
    pub is_local: bool,
}
