//! Adds a machine of docker-machine to a cluster.

use std::fmt;

use secrecy::SecretString;
use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home, MachineRecord, error::import::ImportError,
    store::locks,
};
use skep_context::Context;
use skep_machine::{
    DriverKind, DriverOptions, MachineId, Work,
    subnet::{MAX_MACHINES, machine_address},
};
use skep_model::{ClusterName, MachineName};
use skep_store::Journal;
use tokio_util::sync::CancellationToken;

use crate::machines::{provision::machine_plan, record_for, remove};

/// A machine that can be imported.
#[derive(Debug)]
pub(super) struct ImportCandidate {
    pub(super) name: MachineName,
    pub(super) record: MachineRecord,
    pub(super) keys: Option<Keys>,
}

/// The login key of a machine, read once: the key that was checked is the key that is copied.
pub(super) struct Keys {
    pub(super) private: SecretString,
    /// The public key, if there is one.
    pub(super) public: Option<String>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").field("public", &self.public).finish_non_exhaustive()
    }
}

/// A machine that was read and checked, and the cluster that it is added to.
#[derive(Debug)]
pub struct ImportedMachine {
    pub(super) cluster: ClusterName,
    pub(super) taken: ImportCandidate,
    /// What an interrupted import has left of it.
    pub(super) interrupted: Option<MachineId>,
}

impl ImportedMachine {
    /// Returns its name in the cluster.
    pub fn name(&self) -> &MachineName {
        &self.taken.name
    }

    /// Returns the cluster that it is added to.
    pub fn cluster(&self) -> &ClusterName {
        &self.cluster
    }

    /// Returns its driver in this store.
    pub fn driver(&self) -> DriverKind {
        self.taken.record.options.kind()
    }
}

/// Records a machine with its keys, or completes an interrupted import.
pub async fn import_machine(
    home: &Home,
    machine: &ImportedMachine,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    if let Some(id) = &machine.interrupted {
        undo_import(home, id, machine.driver(), context).await?;
    }
    write_machine(home, &machine.cluster, &machine.taken, context).await
}

/// Adds a machine to its cluster's record, if possible at the place of its address.
pub(super) fn add_to_record(
    record: &mut ClusterRecord,
    taken: &ImportCandidate,
) -> Result<MachineRecord, ImportError> {
    if record.machines.len() >= MAX_MACHINES {
        return Err(ImportError::Full { cluster: record.name.clone() });
    }
    if let DriverOptions::Virtualbox(Some(options)) = &taken.record.options {
        // Its network exists, and machines that are created later use it, too.
        record.subnet = record.subnet.or(Some(options.host_only.trunc()));
    }
    let free = |place: &usize| record.machines.iter().all(|machine| machine.place != *place);
    let own = |place: &usize| {
        let subnet = record.subnet;
        subnet.and_then(|subnet| machine_address(subnet, *place)) == taken.record.address
    };
    let place = match (0..MAX_MACHINES).find(own).filter(free) {
        // So that no other machine gets this address.
        Some(place) if taken.record.address.is_some() => place,
        _ => record.free_place(),
    };
    let own = MachineRecord { place, ..taken.record.clone() };
    record.machines.push(own.clone());
    Ok(own)
}

/// Records a machine, copies its key, and lets its driver adopt it.
async fn write_machine(
    home: &Home,
    name: &ClusterName,
    taken: &ImportCandidate,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let lock = locks::lock_cluster(home, name, context).await?;
    let mut record = record_for(home, name, taken.record.options.kind())?;
    if record.machine(taken.name.as_str()).is_some() {
        let cluster = name.clone();
        return Err(ClusterError::MachineExists { machine: taken.name.clone(), cluster });
    }
    let own = add_to_record(&mut record, taken)?;
    let authority = home.authority()?;
    let machine_lock = locks::lock_machine(home, name, &own.name)?;
    record.save(home)?;
    drop(lock);
    let cluster = Cluster::new(home, record);
    let step = context.events.step(&own.name, "importing");
    let driver = home.provider(taken.record.options.kind());
    let id = cluster.id(&own);
    let work = async {
        let journal = Journal::open(&home.layout().cluster(name).journal())?;
        if let Some(Keys { private, public }) = &taken.keys {
            cluster.login(&own).store_key(private, public.as_deref())?;
        }
        let plan = machine_plan(&cluster, &own, &authority)?;
        let work = Work { journal: &journal, context };
        Ok::<_, ClusterError>(driver.create(&plan, work).await?)
    };
    let written = step.end_with(work.await);
    drop(machine_lock);
    if let Err(error) = written {
        // Also after an interrupt.
        let uncancelled = CancellationToken::new();
        undo_import(home, &id, taken.record.options.kind(), context.ended_by(&uncancelled)).await?;
        return Err(error);
    }
    Ok(())
}

/// Deletes a machine from the store whose import has failed. The machine belongs to its user: as a leftover it only
/// loses its record, as the last machine of a cluster it would be deleted.
async fn undo_import(
    home: &Home,
    id: &MachineId,
    kind: DriverKind,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let driver = home.provider(kind);
    {
        let journal = Journal::open(&home.layout().cluster(&id.cluster).journal())?;
        let work = Work { journal: &journal, context };
        driver.remove_resource(&id.cluster, &driver.resource(id), work).await?;
    }
    remove::delete_from_store(home, &id.cluster, std::slice::from_ref(&id.machine), context)
        .await?;
    remove::remove_empty_cluster(home, &id.cluster, context).await
}
