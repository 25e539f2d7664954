//! Replaces the machines of nodes: those that are lost, and those that still work.
//!
//! ```text
//!  machines ──► data ──► swarm ──► handover ──► dumps ──► old machines ──► services
//!  adopt or     images,  recover,  pins, labels,           leave           run and answer
//!  create       volumes  join      role; move volumes
//!               └─ the new nodes take no task ─┘
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | `succession` | which machine follows which |
//! | `swarm_facts` | where the swarm's state comes from, and what it says |
//! | `choice` | which copy of each volume is the newest |
//! | `plan`, `lines` | the plan, and its text |
//! | `machines`, `data`, `handover` | the stages |

mod choice;
mod data;
mod handover;
mod lines;
mod machines;
mod plan;
mod succession;
mod swarm_facts;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
    time::SystemTime,
};

use secrecy::SecretString;
use skep_access::{Cluster, ClusterError};
use skep_context::Context;
use skep_deploy::{backups::Selector, proxy::Proxy};
use skep_lifecycle::machines::NewMachine;
use skep_model::MachineName;
use skep_spec::{ClusterFile, ClusterSpec, UserEnvironment};

pub use self::lines::describe_key;
use self::{succession::MachineChange, swarm_facts::SwarmFacts};
use crate::replacement_mark::Progress;
pub use crate::replacement_mark::{check_replaced, list_unfinished};
use crate::{
    backup::{Catalog, Index},
    hosts::list_hosts,
};

/// What the user decides about a replacement.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ReplacementOptions {
    /// A surviving node that takes over, instead of new machines.
    pub with: Option<String>,
    /// Whether data that no backup has may start empty.
    pub accepts_data_loss: bool,
    /// Whether the disk of a local machine that does not run may be deleted.
    pub deletes_disks: bool,
    /// The volumes whose copies on surviving machines are the newest, as `[NODE:]NAME`.
    pub keep: Vec<String>,
    /// The volumes that come from a backup, although a surviving machine has a copy.
    pub restore: Vec<String>,
    /// Whether services load their dumps, instead of getting the files of their volumes.
    pub uses_dumps: bool,
    pub unlock_key: Option<SecretString>,
    /// The backups to choose from, instead of all.
    #[doc(hidden)]
    pub selector: Option<Selector>,
    /// Whether it only prepares the machines, for a restoration of the whole swarm.
    #[doc(hidden)]
    pub only_prepares: bool,
}

/// The machines to replace, with what their cluster file says.
#[derive(Debug)]
pub struct ReplacementRequest {
    names: Vec<String>,
    options: ReplacementOptions,
    /// Ages count up to this time, so that the plan after a confirmation has the same text.
    time: SystemTime,
    /// The cluster file without its stacks.
    spec: ClusterSpec,
    hosts: Vec<NewMachine>,
    /// The error only counts if a machine is lost.
    catalog: Option<Result<Catalog, String>>,
    /// The error only counts if the proxy loses its volume.
    proxy: Option<Result<Proxy, String>>,
}

/// What is left to do after a replacement, and what the user must know.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ReplacementReport {
    /// Whether only the machines are prepared. The same request then continues, because it can now read the backups.
    pub is_preliminary: bool,
    /// Whether the old host stays, because its name points to it again.
    pub is_canceled: bool,
    /// Whether the swarm's state is lost, so that the cluster file must be applied with a new swarm.
    pub needs_new_swarm: bool,
    /// The services that wait for their next deployment.
    pub waiting: BTreeSet<String>,
    /// Whether the proxy has another address, to which DNS must point.
    pub moves_proxy: bool,
    /// The machines that the cluster no longer has.
    pub removed: Vec<MachineName>,
    /// The surviving machine that has become a manager.
    pub promoted: Option<MachineName>,
}

/// The parts of a replacement, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    Machines,
    Data,
    Swarm,
    Handover,
    Retirement,
    Services,
}

/// The plan for a [`ReplacementRequest`].
#[derive(Debug)]
pub struct Replacement {
    request: Arc<ReplacementRequest>,
    /// The mark that the first stage writes.
    progress: Progress,
    changes: Vec<MachineChange>,
    /// The machines that have other addresses among the nodes.
    addresses: BTreeMap<MachineName, Ipv4Addr>,
    /// `None` if the plan ends after the machines, or continues a recovery.
    swarm: Option<SwarmFacts>,
    /// The backups of volumes and images, by their IDs.
    indexes: BTreeMap<String, Arc<Index>>,
    /// The backup that has the swarm's state, with paused nodes.
    state_backup: Option<Arc<crate::backup::Backup>>,
    /// What is lost, and what the user must do.
    findings: Vec<(String, &'static str)>,
    /// The age of each backup, in words.
    ages: BTreeMap<String, String>,
    report: ReplacementReport,
}

impl ReplacementRequest {
    /// Reads what a replacement needs of a cluster's `file`. It needs neither the Compose files nor their secrets. Existing
    /// hosts need a file, and so do backups.
    ///
    /// # Errors
    /// As [`ClusterFile::to_spec`].
    pub async fn read(
        cluster: &Cluster,
        names: &[String],
        file: Option<&ClusterFile>,
        user: UserEnvironment<'_>,
        options: ReplacementOptions,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let record = cluster.record();
        let mut spec = ClusterSpec::default();
        if let Some(machines) = file.cloned().map(ClusterFile::without_stacks) {
            spec = Box::pin(machines.to_spec(cluster.home(), &record.name, user, context)).await?;
        }
        let describe = |error: ClusterError| error.to_string();
        let selector = options.selector.clone().unwrap_or(Selector::Newest);
        let repository =
            file.filter(|file| file.has_backups()).map(|file| file.read_repository(user));
        Ok(Self {
            names: names.to_vec(),
            time: cluster.home().now(),
            hosts: if record.driver.adopts_hosts() {
                list_hosts(&record.name, &spec)
            } else {
                Vec::new()
            },
            catalog: repository
                .map(|one| Ok(Catalog::new(one.map_err(describe)?, selector, options.uses_dumps))),
            proxy: file.map(|file| file.read_proxy(&record.publish, user).map_err(describe)),
            options,
            spec,
        })
    }

    /// Returns the desired state of the machines.
    #[doc(hidden)]
    pub fn spec(&self) -> &ClusterSpec {
        &self.spec
    }

    /// Uses a repository without a cluster file.
    #[doc(hidden)]
    #[must_use]
    pub fn with_repository(self, repository: skep_deploy::backups::Repository) -> Self {
        let catalog = Catalog::new(repository, Selector::Newest, self.options.uses_dumps);
        Self { catalog: Some(Ok(catalog)), ..self }
    }

    fn open_catalog(&self) -> Result<Option<&Catalog>, ClusterError> {
        let catalog = self.catalog.as_ref().map(Result::as_ref).transpose();
        catalog.map_err(|text| {
            ClusterError::refusal(
                text.clone(),
                "correct [backup], or create the files that it names",
            )
        })
    }
}

impl Replacement {
    /// Returns the stages that it runs.
    pub fn list_stages(&self) -> &'static [Stage] {
        use Stage::{Data, Handover, Machines, Retirement, Services, Swarm};
        if self.report.is_preliminary || self.report.needs_new_swarm {
            return &[Machines];
        }
        if self.report.is_canceled {
            return &[Machines, Services];
        }
        &[Machines, Data, Swarm, Handover, Retirement, Services]
    }

    /// Returns the request that it was planned for.
    pub fn request(&self) -> &ReplacementRequest {
        &self.request
    }

    /// Returns what is left to do once all its stages have run.
    pub fn report(&self) -> &ReplacementReport {
        &self.report
    }

    /// Returns the new machines, without a surviving one that takes over.
    pub fn list_newcomers(&self) -> Vec<MachineName> {
        let own = self.progress.successions.iter().filter(|one| one.successor == one.name);
        own.map(|one| one.name.clone()).collect()
    }

    /// Returns the old machines that still work, and that leave the cluster in the end.
    pub fn list_leaving(&self) -> Vec<MachineName> {
        self.progress.successions.iter().filter_map(|one| one.leaving.clone()).collect()
    }
}
