//! The stored sources of a cluster's stacks, with schema 1.

use std::{collections::BTreeMap, fmt, path::Path};

use serde::{Deserialize, Serialize};
use skep_access::{Cluster, ClusterError, store::marks};
use skep_service::{
    Kind,
    stack::{Action, Plan, Project, StackService, Step},
};
use tokio_util::sync::CancellationToken;

use super::{Checkout, Owner, Source, git::Position, is_shared};
use crate::images::short_digest;

#[derive(Debug, Default, Serialize, Deserialize)]
struct Stored {
    stacks: BTreeMap<String, StackRecord>,
}

/// The last deployment of a stack from a cluster file.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StackRecord {
    pub(super) source: Source,
    pub(super) deployer: Deployer,
    /// A digest of the file's directory on the deployer's host.
    directory: String,
    /// By the names that the files give them.
    pub(super) secrets: BTreeMap<String, SecretRecord>,
    /// For each service, the version that its last deployment has replaced. A backup with that version is outdated.
    replaced: BTreeMap<String, u64>,
    /// Its services, each with whether it should have tasks. Empty if an earlier release has written the record.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    services: BTreeMap<String, bool>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct SecretRecord {
    /// Its name in the swarm, which each new content changes.
    pub(super) version: String,
    pub(super) deployer: Deployer,
}

/// A person, or a CI job.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Deployer {
    /// `ann@laptop`
    user: String,
    store: String,
    /// The user on the first host.
    login: Option<String>,
    /// A digest of the key for that login, unless an agent has it.
    key: Option<String>,
}

impl Deployer {
    pub(super) fn of_store(cluster: &Cluster) -> Self {
        let first = cluster.record().machines.iter().min_by_key(|machine| &machine.name);
        let host = first
            .and_then(|machine| Some((cluster.files(&machine.name), machine.options.login()?)));
        let key = host
            .as_ref()
            .and_then(|(files, _)| skep_read::bytes(files.ssh_key(), skep_read::limit::KEY).ok());
        Self {
            user: cluster.home().user().into(),
            store: cluster.home().id().into(),
            login: host.map(|(_, host)| host.user.clone()),
            key: key.map(short_digest),
        }
    }

    /// Each run of a job has a new store and a new host name, so these only count if they are the same.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let has_other_key = self.key.is_some() && other.key.is_some() && self.key != other.key;
        self.store == other.store
            || self.account() == other.account() && self.login == other.login && !has_other_key
    }

    fn account(&self) -> &str {
        self.user.split_once('@').map_or("", |(account, _)| account)
    }
}

impl fmt::Display for Deployer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.login.as_ref().filter(|login| *login != self.account()) {
            Some(login) => write!(f, "{} as {login}", self.user),
            None => f.write_str(&self.user),
        }
    }
}

/// Returns the user of a store as colleagues see them: `ann@laptop`.
pub(crate) fn name_deployer(cluster: &Cluster) -> String {
    Deployer::of_store(cluster).to_string()
}

fn digest_directory(checkout: &Checkout) -> String {
    short_digest(checkout.path.parent().unwrap_or(&checkout.path).as_os_str().as_encoded_bytes())
}

impl StackRecord {
    /// Returns whether this store has deployed the stack from the directory of `checkout`.
    pub(super) fn is_from(&self, cluster: &Cluster, checkout: &Checkout) -> bool {
        self.deployer.store == cluster.home().id() && self.directory == digest_directory(checkout)
    }

    async fn take_source(&mut self, checkout: &Checkout, cancel: &CancellationToken) {
        let earlier = std::mem::replace(&mut self.source, checkout.source.clone());
        // A shallow clone keeps what a complete one has known.
        if let Some(own) = self.source.repository.as_mut().filter(|own| own.roots.is_empty())
            && checkout.find_owner(&earlier, cancel).await == Owner::This
        {
            own.roots = earlier.repository.map(|earlier| earlier.roots).unwrap_or_default();
        }
    }
}

pub(super) fn read(cluster: &Cluster) -> Result<BTreeMap<String, StackRecord>, ClusterError> {
    let mut stacks = marks::sources::<Stored>(cluster.home(), &cluster.record().name)
        .get()?
        .unwrap_or_default()
        .stacks;
    stacks.retain(|name, _| cluster.record().stacks.contains(name));
    Ok(stacks)
}

fn write(cluster: &Cluster, stacks: BTreeMap<String, StackRecord>) -> Result<(), ClusterError> {
    if stacks != read(cluster)? {
        marks::sources(cluster.home(), &cluster.record().name).set(Stored { stacks })?;
    }
    Ok(())
}

/// Returns the names of the cluster files that a cluster's stacks are from.
///
/// # Errors
/// [`ClusterError::Store`].
pub fn list_source_files(cluster: &Cluster) -> Result<Vec<String>, ClusterError> {
    Ok(read(cluster)?.into_values().map(|record| record.source.file).collect())
}

/// Returns the project that this store has last deployed from the directory of the cluster file at `path`.
pub fn find_project_of_file(cluster: &Cluster, path: &Path) -> Option<String> {
    let checkout = Checkout { path: path.into(), ..Checkout::default() };
    let mut records = read(cluster).ok()?.into_values();
    records.find(|record| record.is_from(cluster, &checkout))?.source.project
}

/// Returns the steps of the secrets that a stack has after a plan.
pub(super) fn list_secrets(plan: &Plan) -> impl Iterator<Item = &Step> {
    plan.steps.iter().filter(|step| step.kind == Kind::Secret && step.action != Action::Prune)
}

/// Records a deployment that is about to begin. One without a cluster file only changes who has deployed the secrets.
pub(crate) async fn record_stack(
    cluster: &Cluster,
    checkout: Option<&Checkout>,
    plan: &Plan,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    // The deployment has added its stack to the record.
    let cluster = &Cluster::open(cluster.home(), &cluster.record().name)?;
    let mut stacks = read(cluster)?;
    if is_shared(&plan.stack) || checkout.is_none() && !stacks.contains_key(&plan.stack) {
        return Ok(());
    }
    let deployer = Deployer::of_store(cluster);
    let new = || StackRecord { deployer: deployer.clone(), ..StackRecord::default() };
    let record = stacks.entry(plan.stack.clone()).or_insert_with(new);
    let describe = |step: &Step| {
        let by = match record.secrets.get(step.declared_name()) {
            Some(known) if known.version == step.name => &known.deployer,
            None if step.action != Action::Create => &record.deployer,
            _ => &deployer,
        };
        let secret = SecretRecord { version: step.name.clone(), deployer: by.clone() };
        (step.declared_name().to_owned(), secret)
    };
    record.secrets = list_secrets(plan).map(describe).collect();
    record.replaced.append(&mut list_replaced(plan));
    if let Some(checkout) = checkout {
        record.take_source(checkout, cancel).await;
        record.deployer = deployer;
        record.directory = digest_directory(checkout);
    }
    write(cluster, stacks)
}

/// Records that `stacks` are as a checkout has them already. The commit of a stack never goes back this way.
///
/// # Errors
/// [`ClusterError::Store`].
pub async fn record_unchanged_stacks(
    cluster: &Cluster,
    checkout: &Checkout,
    stacks: &[String],
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let mut records = read(cluster)?;
    let is_deployed = |name: &&String| !is_shared(name) && cluster.record().stacks.contains(name);
    for name in stacks.iter().filter(is_deployed) {
        let record = records.entry(name.clone()).or_insert_with(|| StackRecord {
            deployer: Deployer::of_store(cluster),
            directory: digest_directory(checkout),
            ..StackRecord::default()
        });
        let position = checkout.find_position(record.source.repository.as_ref(), cancel).await;
        let knows_less = checkout.source.repository.is_none() && record.source.repository.is_some();
        if !matches!(position, Position::Behind | Position::Apart) && !knows_less {
            record.take_source(checkout, cancel).await;
        }
    }
    write(cluster, records)
}

fn list_replaced(plan: &Plan) -> BTreeMap<String, u64> {
    let changes = plan.steps.iter().filter(|step| {
        step.kind == Kind::Service && matches!(step.action, Action::Update(_) | Action::Prune)
    });
    changes.map(|step| (step.name.clone(), step.replaced_version())).collect()
}

/// Records the versions that a rollback replaces, which changes nothing else about its stack's source.
pub(crate) fn record_rollback(cluster: &Cluster, plan: &Plan) -> Result<(), ClusterError> {
    let mut stacks = read(cluster)?;
    if let Some(record) = stacks.get_mut(&plan.stack) {
        record.replaced.append(&mut list_replaced(plan));
    }
    write(cluster, stacks)
}

/// Returns the newest version of each service that a deployment has replaced or removed.
#[doc(hidden)]
pub fn list_replaced_versions(cluster: &Cluster) -> Result<BTreeMap<String, u64>, ClusterError> {
    Ok(read(cluster)?.into_values().flat_map(|record| record.replaced).collect())
}

/// Records the services that a stack has after a deployment or a rollback.
///
/// # Errors
/// [`ClusterError::Store`].
#[doc(hidden)]
pub fn record_services(cluster: &Cluster, project: &Project) -> Result<(), ClusterError> {
    let cluster = &Cluster::open(cluster.home(), &cluster.record().name)?;
    let mut stacks = read(cluster)?;
    if let Some(record) = stacks.get_mut(&project.stack) {
        let has_tasks = |one: &StackService| one.spec["Mode"]["Replicated"]["Replicas"] != 0;
        record.services =
            project.services.iter().map(|one| (one.name.clone(), has_tasks(one))).collect();
    }
    write(cluster, stacks)
}

/// Returns the services of the stacks from cluster files, each with whether it should have tasks.
///
/// # Errors
/// [`ClusterError::Store`].
#[doc(hidden)]
pub fn list_deployed_services(cluster: &Cluster) -> Result<BTreeMap<String, bool>, ClusterError> {
    Ok(read(cluster)?.into_values().flat_map(|record| record.services).collect())
}
