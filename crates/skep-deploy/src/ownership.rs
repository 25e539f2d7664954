//! Which project a stack belongs to, and who has deployed which commit of it.
//!
//! A project is neither a directory nor a cluster's name. The key `project` of its cluster file identifies it, or else its
//! git repository. Each deployment from a file records that [`Source`], and a shared cluster has the records on its hosts.

mod git;
mod records;
mod risks;

use std::{collections::BTreeSet, path::PathBuf};

use serde::{Deserialize, Serialize};
use skep_access::{Cluster, ClusterError};
use skep_model::{MachineName, Reason};
use skep_service::{routes::PROXY_STACK, schedule::SCHEDULER_STACK};
use tokio_util::sync::CancellationToken;

pub(crate) use self::git::{find_repository, has_committed, is_tracked};
pub use self::records::{
    find_project_of_file, list_deployed_services, list_replaced_versions, list_source_files,
    record_services, record_unchanged_stacks,
};
pub(crate) use self::records::{name_deployer, record_rollback, record_stack};
use self::{git::Repository, records::StackRecord};
use crate::{alerts::ALERTS_STACK, backups::BACKUP_STACK};

/// What a cluster remembers of the file that a stack is from.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Source {
    /// The value of the key `project`.
    pub project: Option<String>,
    /// The file's name, without its directory.
    pub file: String,
    pub repository: Option<Repository>,
    /// The nodes that the file lists.
    pub machines: Vec<MachineName>,
    pub protects: bool,
    /// Whether its stacks need the proxy.
    pub uses_proxy: bool,
    /// Whether it has the table `[proxy]`.
    pub configures_proxy: bool,
    /// Whether its stacks need the scheduler.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uses_scheduler: bool,
    /// Whether it has the table `[scheduler]`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub configures_scheduler: bool,
}

/// Returns whether a stack serves all projects, and belongs to none.
fn is_shared(stack: &str) -> bool {
    [PROXY_STACK, SCHEDULER_STACK].contains(&stack)
}

impl Source {
    /// Returns the value of `project` that claims its stacks.
    fn name_project(&self) -> Option<String> {
        let root = || Some(format!("git-{}", self.repository.as_ref()?.roots.first()?));
        self.project.clone().or_else(root)
    }
}

/// A cluster file on this host.
#[derive(Debug, Clone, Default)]
pub struct Checkout {
    /// Absolute, and without links. It is empty for a desired state that has no file.
    pub path: PathBuf,
    pub source: Source,
}

/// Whose a stack is, seen from a checkout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Owner {
    This,
    /// Nothing tells. The stack is treated as one of this project, with a warning.
    Unknown,
    /// The stack is never removed. A stack of the same name replaces it, with a warning.
    ProbablyOther,
    Other,
}

impl Checkout {
    /// Reads the repository of the file at `path`, if it is in one.
    pub async fn read(path: PathBuf, source: Source, cancel: &CancellationToken) -> Self {
        let mut checkout = Self { path, source };
        checkout.source.repository = Box::pin(checkout.read_repository(cancel)).await;
        checkout
    }

    async fn find_owner(&self, theirs: &Source, cancel: &CancellationToken) -> Owner {
        let own = &self.source;
        let by_git = Box::pin(self.compare_repository(theirs.repository.as_ref(), cancel)).await;
        let has_same_name = own.project.is_some() && own.project == theirs.name_project();
        match by_git {
            // The file was copied with its key, or the project has moved.
            Owner::Other | Owner::ProbablyOther if has_same_name => Owner::ProbablyOther,
            _ if has_same_name => Owner::This,
            _ if own.project.is_some() && theirs.project.is_some() => Owner::Other,
            Owner::Unknown if own.project.is_some() || theirs.project.is_some() => {
                Owner::ProbablyOther
            }
            owner => owner,
        }
    }
}

/// The stacks that files have deployed to a cluster, seen from one checkout.
#[derive(Debug, Clone, Default)]
pub struct Ownership {
    stacks: Vec<OwnedStack>,
    has_project_key: bool,
}

#[derive(Debug, Clone)]
struct OwnedStack {
    name: String,
    owner: Owner,
    /// `None` for a stack that an earlier release has deployed.
    record: Option<StackRecord>,
    /// Whether the checkout has a stack of this name.
    is_wanted: bool,
    /// Whether this store has deployed it from the same directory.
    is_from_here: bool,
}

impl Ownership {
    /// Compares a checkout, which has the stacks `wanted`, with the records of a cluster.
    ///
    /// # Errors
    /// [`ClusterError::Store`].
    pub async fn find(
        cluster: &Cluster,
        checkout: &Checkout,
        wanted: &[String],
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let mut records = records::read(cluster)?;
        let mut stacks = Vec::new();
        for name in cluster.record().stacks.iter().filter(|name| !is_shared(name)) {
            let record = records.remove(name);
            let source = record.as_ref().map(|record| record.source.clone()).unwrap_or_default();
            stacks.push(OwnedStack {
                name: name.clone(),
                owner: checkout.find_owner(&source, cancel).await,
                is_wanted: wanted.contains(name),
                is_from_here: record.as_ref().is_some_and(|one| one.is_from(cluster, checkout)),
                record,
            });
        }
        Ok(Self { stacks, has_project_key: checkout.source.project.is_some() })
    }

    fn list_others(&self) -> impl Iterator<Item = &OwnedStack> {
        let is_other = |one: &&OwnedStack| matches!(one.owner, Owner::Other | Owner::ProbablyOther);
        self.stacks.iter().filter(is_other).filter(|one| !one.is_wanted)
    }

    /// Returns whether another project's file says so, or is unknown.
    fn may_other(&self, says: impl Fn(&Source) -> bool) -> bool {
        self.list_others().any(|one| one.record.as_ref().is_none_or(|record| says(&record.source)))
    }

    /// Returns whether another project's file is known to say so.
    fn says_other(&self, says: impl Fn(&Source) -> bool) -> bool {
        self.list_others().filter_map(|one| one.record.as_ref()).any(|one| says(&one.source))
    }

    /// Returns the stacks that stay although the checkout does not have them, perhaps with the proxy and the scheduler.
    pub fn list_kept_stacks(&self) -> BTreeSet<String> {
        let proxy = self.may_other(|source| source.uses_proxy).then(|| PROXY_STACK.to_owned());
        let scheduler =
            self.says_other(|source| source.uses_scheduler).then(|| SCHEDULER_STACK.to_owned());
        self.list_others().map(|one| one.name.clone()).chain(proxy).chain(scheduler).collect()
    }

    /// Returns whether a machine stays although the checkout does not list it.
    pub fn keeps_machine(&self, machine: &MachineName) -> bool {
        self.may_other(|source| source.machines.contains(machine))
    }

    /// Returns whether the settings of the proxy may be another project's.
    pub fn keeps_proxy_settings(&self) -> bool {
        self.may_other(|source| source.configures_proxy)
    }

    /// Returns whether the settings of the scheduler are another project's.
    pub fn keeps_scheduler_settings(&self) -> bool {
        self.says_other(|source| source.configures_scheduler)
    }

    /// Returns whether another project protects the cluster.
    pub fn keeps_protection(&self) -> bool {
        self.says_other(|source| source.protects)
    }

    /// Returns whether any stack is certainly of this project.
    pub fn has_own_stack(&self) -> bool {
        self.stacks.iter().any(|one| one.owner == Owner::This)
    }

    /// Returns whether there are stacks, and all are certainly of other projects.
    pub fn is_foreign(&self) -> bool {
        !self.stacks.is_empty() && self.stacks.iter().all(|one| one.owner == Owner::Other)
    }

    /// Returns why the checkout must not be deployed: one of its stacks would replace that of another project.
    pub fn find_refusal(&self) -> Option<Reason> {
        let taken = self.stacks.iter().find(|one| one.is_wanted && one.owner == Owner::Other)?;
        let record = taken.record.as_ref()?;
        let project = record.source.name_project()?;
        let text = format!(
            "stack {} belongs to another project, {project}, which {} has deployed",
            taken.name, record.deployer
        );
        let fix = match taken.name.as_str() {
            BACKUP_STACK => {
                "delete [backup] from this file: the hosts' backups include all projects".into()
            }
            ALERTS_STACK => {
                "delete [alerts] from this file: the hosts' alerts include all projects".into()
            }
            _ => format!(
                "rename your stack; only if this file replaces that project's file, set `project = {}`, which removes the \
                 stacks that this file lacks",
                toml::Value::from(project)
            ),
        };
        Some(Reason::new(text, skep_model::Advice::from(fix)))
    }

    /// Returns the doubts about stacks that stay, and about those that a plan `changes` or removes.
    pub fn list_warnings(&self, changes: impl Fn(&str) -> bool) -> Vec<String> {
        let advice = match self.has_project_key {
            true => "",
            false => "; give each project's cluster file its own `project = \"NAME\"`",
        };
        let describe = |one: &OwnedStack| {
            let effect = match (one.owner, one.is_wanted) {
                (Owner::This | Owner::Other, _) => return None,
                (Owner::ProbablyOther, false) => "stays",
                _ if one.is_from_here || !changes(&one.name) => return None,
                // That would warn of every first deployment after an upgrade.
                (_, true) if one.record.is_none() => return None,
                (_, true) => "is changed",
                (_, false) => "is removed",
            };
            let by =
                one.record.as_ref().map(|record| format!(" ({} has deployed it)", record.deployer));
            let name = &one.name;
            Some(format!(
                "stack {name} may belong to another project{}, and {effect}{advice}",
                by.unwrap_or_default()
            ))
        };
        self.stacks.iter().filter_map(describe).collect()
    }
}

#[cfg(test)]
mod tests;
