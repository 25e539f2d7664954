//! One deployment in the history of a stack. The JSON of these types is a stored format.

use std::{
    collections::BTreeSet,
    time::{SystemTime, UNIX_EPOCH},
};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use skep_service::{
    Kind,
    stack::{Action, Change, Release, Step},
};

/// How a deployment has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Outcome {
    /// The deployment still runs, or has not waited for its services.
    Unconfirmed,
    /// The services have converged.
    Good,
    Failed,
}

/// One deployment of a stack.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Revision {
    /// The revisions of each stack count from 1.
    pub number: u32,
    /// Seconds since 1970.
    pub created: u64,
    /// `ann@laptop`; `None` for services that a deployment has found running.
    pub deployer: Option<String>,
    pub commit: Option<String>,
    /// Whether tracked files differed from the commit.
    pub is_modified: bool,
    pub outcome: Outcome,
    /// For a rollback, the revision that it restores.
    pub restores: Option<u32>,
    /// For a failed deployment, the revision to which the stack has returned automatically.
    pub returned_to: Option<u32>,
    /// The services whose host names answered without a server error before it, or before the failures that it follows.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) answering: BTreeSet<String>,
    changes: Vec<ServiceChange>,
    pub(crate) release: Release,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "lowercase")]
enum ServiceChange {
    Create { service: String },
    Update { service: String, fields: Vec<(String, Option<Value>, Option<Value>)> },
    Remove { service: String },
}

impl Revision {
    /// Returns an unconfirmed revision with the steps of the services that change. Its history gives it a number.
    pub(crate) fn new(release: Release, steps: &[&Step], now: SystemTime) -> Self {
        let describe = |step: &&Step| {
            let service = step.name.clone();
            match step.action.clone() {
                Action::Create => Some(ServiceChange::Create { service }),
                Action::Update(all) => {
                    // The history must not show the values of a plan that the user has asked to see once.
                    let concealed = all.into_iter().map(Change::without_values);
                    let fields = concealed.map(|one| (one.field, one.old, one.new)).collect();
                    Some(ServiceChange::Update { service, fields })
                }
                Action::Prune => Some(ServiceChange::Remove { service }),
                Action::Keep => None,
            }
        };
        Self {
            number: 0,
            created: now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs(),
            deployer: None,
            commit: None,
            is_modified: false,
            outcome: Outcome::Unconfirmed,
            restores: None,
            returned_to: None,
            answering: BTreeSet::new(),
            changes: steps.iter().filter_map(describe).collect(),
            release,
        }
    }

    /// Returns the planned changes of services. [Mask](Change::masked) their values before you show them.
    pub fn list_changes(&self) -> Vec<Step> {
        let to_step = |change| {
            let (service, action) = match change {
                ServiceChange::Create { service } => (service, Action::Create),
                ServiceChange::Update { service, fields } => {
                    let to_change = |(field, old, new)| Change { field, old, new };
                    (service, Action::Update(fields.into_iter().map(to_change).collect()))
                }
                ServiceChange::Remove { service } => (service, Action::Prune),
            };
            Step::new(Kind::Service, &service, action)
        };
        self.changes.iter().cloned().map(to_step).collect()
    }

    pub(crate) fn is_good(&self) -> bool {
        self.outcome == Outcome::Good
    }
}
