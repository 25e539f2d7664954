//! The state on the hosts, `/etc/skep/cluster.json` with schema 1, and its exchange with a store.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use skep_context::Context;
use skep_guest::{Guest, adopt::team::SharedFacts};
use skep_machine::{DriverKind, Work, ssh::SshDriver};
use skep_model::ClusterName;
use skep_service::stack::check_name;
use skep_store::{Journal, Lock, StoreError, file};

use crate::{
    Cluster, ClusterError, ClusterRecord, Home, MachineRecord,
    connect::environment::{context_name_in, remove_context},
    store::{
        home::fresh_id,
        marks,
        owners::{Synced, synced},
    },
};

const SCHEMA: u64 = 1;

/// The marks of a cluster that other stores need, besides those of its stacks. None has a key or a token.
const CLUSTER_FILES: [&str; 10] = [
    "defaults.json",
    "isolation.json",
    "last-backup.json",
    "leaks.json",
    "network.json",
    "protected.json",
    // Only earlier releases have written this one.
    "proxy.json",
    "recovery.json",
    "replacement.json",
    "restore.json",
];

/// The same for each machine.
const MACHINE_FILES: [&str; 8] = [
    "availability.json",
    "closed-engine-port.json",
    "gone.json",
    "issuer.json",
    PIN,
    "node-addresses.json",
    "trust.json",
    "upgrade.json",
];

/// A store only takes a host's key from the others if it has none.
const PIN: &str = "known_hosts";

/// The record and the marks of a shared cluster, as a host has them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SharedState {
    schema: u64,
    /// The release of skep that has written it.
    release: String,
    /// Tells the cluster from an earlier one of the same name.
    id: String,
    owner: String,
    pub(super) version: u64,
    record: ClusterRecord,
    /// The marks, by their paths below the cluster's directory.
    files: BTreeMap<String, String>,
}

/// Keeps other commands of the store from replacing its record and marks.
pub(super) fn lock_cache(home: &Home, name: &ClusterName) -> Result<Lock, StoreError> {
    let path = home.layout().cluster(name).directory().join("locks/.shared");
    Lock::try_acquire(&path, &format!("cluster {name}"), &home.settings().holder)
}

fn is_mark_of_stack(name: &str) -> bool {
    let stack = name.strip_prefix("stack-").and_then(|rest| rest.strip_suffix(".json"));
    stack.is_some_and(|stack| check_name(stack).is_ok())
}

/// Returns the paths of the marks that a cluster can have, without those of its stacks.
fn list_paths(record: &ClusterRecord) -> Vec<String> {
    let of_machines = record
        .machines
        .iter()
        .flat_map(|machine| MACHINE_FILES.map(|name| format!("machines/{}/{name}", machine.name)));
    CLUSTER_FILES.map(str::to_owned).into_iter().chain(of_machines).collect()
}

impl SharedState {
    /// Returns the newest state of the cluster `name` among the answers of hosts. A damaged copy counts as none.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] for the state of a newer release, parts of which this one would drop.
    pub fn find_newest(
        name: &ClusterName,
        hosts: &[SharedFacts],
    ) -> Result<Option<Self>, ClusterError> {
        let states = hosts.iter().map(|facts| Self::parse(name, &facts.state));
        let states = states.collect::<Result<Vec<_>, _>>()?;
        Ok(states.into_iter().flatten().max_by_key(|state| state.version))
    }

    fn parse(name: &ClusterName, bytes: &[u8]) -> Result<Option<Self>, ClusterError> {
        let Ok(value) = serde_json::from_slice::<Value>(bytes) else { return Ok(None) };
        let mut is_newer = value["schema"].as_u64() > Some(SCHEMA);
        let state: Option<Self> = serde_ignored::deserialize(&value, |_| is_newer = true).ok();
        let has_unknown_marks = |state: &Self| {
            let known = list_paths(&state.record);
            state.files.keys().any(|path| !known.contains(path) && !is_mark_of_stack(path))
        };
        if is_newer || state.as_ref().is_some_and(has_unknown_marks) {
            let release = value["release"].as_str().unwrap_or("?");
            let text = format!("a newer skep ({release}) has changed cluster {name}");
            return Err(ClusterError::refusal(text, "upgrade skep on this host"));
        }
        Ok(state.filter(|state| state.record.name == *name && state.record.driver.is_shared()))
    }

    /// Returns the record, with the logins of the user who has published it.
    pub fn record(&self) -> &ClusterRecord {
        &self.record
    }

    /// Returns the identity of the cluster.
    #[doc(hidden)]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the lines that pin a host's keys for the user who has published the state.
    #[doc(hidden)]
    pub fn find_pin(&self, machine: &MachineRecord) -> Option<&str> {
        self.files.get(&format!("machines/{}/{PIN}", machine.name)).map(String::as_str)
    }

    /// Reads the state of a store. Returns `None` if it has not changed since it was last read or written.
    pub(super) fn of_changed(cluster: &Cluster) -> Result<Option<Self>, ClusterError> {
        let home = cluster.home();
        let (record, files) = read_store(cluster)?;
        let (id, owner, version) = match synced(home, &record.name).get()? {
            Some(last) if last.digest == digest_of(&record, &files) => return Ok(None),
            Some(last) => (last.id, last.owner, last.version + 1),
            None => (fresh_id(home.settings()), home.id().into(), 1),
        };
        let release = env!("CARGO_PKG_VERSION").into();
        Ok(Some(Self { schema: SCHEMA, release, id, owner, version, record, files }))
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        // It has only strings as keys.
        serde_json::to_vec_pretty(self).unwrap_or_default()
    }

    /// Notes that the hosts and the store have this state.
    pub(super) fn mark_synced(self, home: &Home) -> Result<(), StoreError> {
        let Self { id, owner, version, record, files, .. } = self;
        let digest = digest_of(&record, &files);
        synced(home, &record.name).set(Synced { id, owner, version, digest })
    }
}

fn digest_of(record: &ClusterRecord, files: &BTreeMap<String, String>) -> String {
    let digest = Sha256::digest(serde_json::to_vec(&(record, files)).unwrap_or_default());
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the record and the marks, without what only concerns this store, and without half adopted hosts.
fn read_store(
    cluster: &Cluster,
) -> Result<(ClusterRecord, BTreeMap<String, String>), ClusterError> {
    let home = cluster.home();
    let name = &cluster.record().name;
    let mut record =
        ClusterRecord { contexts: Vec::new(), of_file: None, ..cluster.record().clone() };
    record.machines.retain(|machine| !marks::creation(home, name, &machine.name).is_set());
    let layout = home.layout().cluster(name);
    let of_stacks =
        file::names(layout.directory())?.into_iter().filter(|one| is_mark_of_stack(one));
    let mut files = BTreeMap::new();
    for relative in list_paths(&record).into_iter().chain(of_stacks) {
        let path = layout.directory().join(&relative);
        match skep_read::text(&path, skep_read::limit::RECORD) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            read => {
                drop(files.insert(relative, read.map_err(ClusterError::of_file("read", &path))?));
            }
        }
    }
    Ok((record, files))
}

/// Lets the next publication write the state even if it has not changed, for a host that has lost its copy.
///
/// # Errors
/// [`StoreError`].
pub fn mark_unpublished(home: &Home, name: &ClusterName) -> Result<(), StoreError> {
    let mark = synced(home, name);
    mark.get()?.map_or(Ok(()), |last| mark.set(Synced { digest: String::new(), ..last }))
}

/// Replaces the store's state if the hosts have a newer one. Otherwise it keeps what a killed command has not published.
pub(super) async fn update_store(
    cluster: &Cluster,
    hosts: &[SharedFacts],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let record = cluster.record();
    let name = &record.name;
    let last = synced(home, name).get()?;
    if let Some(state) = SharedState::find_newest(name, hosts)? {
        if last.is_none_or(|last| last.id != state.id || last.version < state.version) {
            Box::pin(replace_state(cluster, state, context)).await?;
        }
        return Ok(());
    }
    let is_released = |facts: &SharedFacts| {
        facts.owner.as_ref().map_or(!facts.is_configured, |owner| owner.cluster != name.as_str())
    };
    let layout = home.layout().cluster(name);
    // This store's own removal has a mark, and is resumed.
    if last.is_some()
        && hosts.len() == record.machines.len()
        && hosts.iter().all(is_released)
        && !marks::command(layout.directory()).is_set()
    {
        forget_cluster(cluster, context).await?;
        context.events.warn(
            "",
            format!("another user has removed cluster {name}, or its hosts were reinstalled"),
        );
    }
    Ok(())
}

/// Deletes a cluster from the store. Its hosts stay as they are.
pub(super) async fn forget_cluster(
    cluster: &Cluster,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let record = cluster.record();
    for machine in &record.machines {
        forget_machine(cluster, machine, context).await?;
    }
    Ok(file::remove_dir_at_once(cluster.home().layout().cluster(&record.name).directory())?)
}

/// The mark is written last, so the next command repeats an interrupted replacement.
async fn replace_state(
    cluster: &Cluster,
    state: SharedState,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let own = cluster.record();
    let mut record = ClusterRecord {
        contexts: own.contexts.clone(),
        of_file: own.of_file.clone(),
        ..state.record.clone()
    };
    let is_same = |one: &MachineRecord, other: &MachineRecord| {
        one.name == other.name && one.address == other.address
    };
    for machine in &own.machines {
        match record.machines.iter_mut().find(|other| is_same(machine, other)) {
            // The user name and the jump hosts are personal.
            Some(kept) => kept.options = machine.options.clone(),
            None => {
                forget_machine(cluster, machine, context).await?;
                record
                    .contexts
                    .retain(|one| *one != context_name_in(home, &own.name, &machine.name));
            }
        }
    }
    let layout = home.layout().cluster(&own.name);
    for new in
        record.machines.iter().filter(|one| !own.machines.iter().any(|old| is_same(old, one)))
    {
        marks::foreign_login(&layout.machine(&new.name)).set(marks::Nothing {})?;
    }
    let obsolete =
        read_store(cluster)?.1.into_keys().filter(|path| !state.files.contains_key(path));
    for relative in obsolete.filter(|path| !path.ends_with(PIN)) {
        file::remove(&layout.directory().join(relative))?;
    }
    for (relative, text) in &state.files {
        let path = layout.directory().join(relative);
        if !relative.ends_with(PIN) || !path.exists() {
            file::write_private(&path, text.as_bytes())?;
        }
    }
    record.save(home)?;
    let cluster = Cluster::new(home, record);
    let journal = Journal::open(&layout.journal())?;
    let driver = SshDriver::new(home.layout().clone());
    let known = home.provider(DriverKind::Ssh).configured(&own.name)?;
    for machine in cluster.record().machines.iter().filter(|one| !known.contains_key(&one.name)) {
        if let Some(host) = machine.options.login() {
            driver.record_host(&cluster.id(machine), host, Work { journal: &journal, context })?;
        }
    }
    let (record, files) = read_store(&cluster)?;
    Ok(SharedState { record, files, ..state }.mark_synced(home)?)
}

/// Deletes a machine's files from the store. Its host stays as it is.
async fn forget_machine(
    cluster: &Cluster,
    machine: &MachineRecord,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let record = cluster.record();
    Guest::forget(&cluster.login(machine).access(None), context.cancel).await?;
    let docker_context = context_name_in(home, &record.name, &machine.name);
    if record.contexts.contains(&docker_context) {
        // A context that remains is harmless: it points to no engine.
        let _ = remove_context(&docker_context, context.cancel).await;
    }
    let journal = Journal::open(&home.layout().cluster(&record.name).journal())?;
    let work = Work { journal: &journal, context };
    home.provider(DriverKind::Ssh).remove(&cluster.id(machine), work).await?;
    marks::creation(home, &record.name, &machine.name).clear()?;
    Ok(file::remove_dir(cluster.files(&machine.name).directory())?)
}

#[cfg(test)]
mod tests;
