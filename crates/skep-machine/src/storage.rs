//! Files of drivers in the store, and names of their resources in the journal.

use std::{
    ops::ControlFlow,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_context::{deadline_after, poll_for};
use skep_model::{Advice, ClusterName, MachineName, Reason};
use skep_store::{Layout, Lock, Resource, StoreError};
use tokio_util::sync::CancellationToken;

use crate::{
    MachineError, MachineId, Work,
    record::{self, Record},
};

/// Interval between attempts to acquire a lock.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A driver's files in a store, named after the driver.
///
/// ```text
/// *.json, *.lock                              shared by the whole store
/// clusters/CLUSTER/NAME.json                  shared by a cluster's machines
/// clusters/CLUSTER/machines/MACHINE/NAME/     files of a machine
/// clusters/CLUSTER/machines/MACHINE/NAME.json record of a machine without other files
/// ```
#[derive(Debug, Clone)]
pub(crate) struct DriverStorage {
    pub(crate) layout: Layout,
    name: &'static str,
}

impl DriverStorage {
    pub(crate) fn new(layout: Layout, name: &'static str) -> Self {
        Self { layout, name }
    }

    /// Returns the path of a file that the whole store shares.
    pub(crate) fn of_store(&self, file: &str) -> PathBuf {
        self.layout.root().join(file)
    }

    /// Returns the path of the record that a cluster's machines share.
    pub(crate) fn cluster_record(&self, cluster: &ClusterName) -> PathBuf {
        self.cluster_record_in(self.layout.cluster(cluster).directory())
    }

    /// The same in any cluster directory, such as that of a snapshot.
    pub(crate) fn cluster_record_in(&self, directory: &Path) -> PathBuf {
        directory.join(format!("{}.json", self.name))
    }

    /// Reads the record that a cluster's machines share; `None` if the cluster was not prepared.
    pub(crate) fn read_cluster<T: Record>(
        &self,
        cluster: &ClusterName,
    ) -> Result<Option<T>, StoreError> {
        record::read(&self.cluster_record(cluster))
    }

    /// Reads the same record of a cluster that must have been prepared.
    pub(crate) fn cluster<T: Record>(&self, cluster: &ClusterName) -> Result<T, MachineError> {
        self.read_cluster(cluster)?.ok_or_else(|| MachineError::Host {
            action: format!("find the network of cluster {cluster}"),
            reason: Reason::new(
                format!("{} is missing", self.cluster_record(cluster).display()),
                Advice::WriteAgain,
            ),
        })
    }

    pub(crate) fn write_cluster(
        &self,
        cluster: &ClusterName,
        record: &impl Record,
    ) -> Result<(), StoreError> {
        record::write(&self.cluster_record(cluster), record)
    }

    /// Returns the files of a machine. `disks` is the extension of its disks: `img`.
    pub(crate) fn files(&self, id: &MachineId, disks: &'static str) -> MachineFiles {
        self.files_in(&self.of_machine(id), disks)
    }

    /// The same in any machine directory, such as that of a snapshot.
    pub(crate) fn files_in(&self, directory: &Path, disks: &'static str) -> MachineFiles {
        MachineFiles::new(directory.join(self.name), disks)
    }

    /// Returns the machines of a cluster that have files, in order.
    pub(crate) fn created_machines(
        &self,
        cluster: &ClusterName,
    ) -> Result<Vec<MachineId>, StoreError> {
        let mut machines = self.machines(cluster)?;
        machines.retain(|id| self.of_machine(id).join(self.name).exists());
        Ok(machines)
    }

    /// Returns the resources of machines, and their cluster's network if it exists.
    pub(crate) fn resources(&self, cluster: &ClusterName, machines: &[MachineId]) -> Vec<Resource> {
        let network = self.cluster_record(cluster).exists().then(|| network_resource(cluster));
        machines.iter().map(|id| of_machine(kind::MACHINE, id)).chain(network).collect()
    }

    /// Returns the path of the record of a machine without other files.
    pub(crate) fn machine_record(&self, id: &MachineId) -> PathBuf {
        self.of_machine(id).join(format!("{}.json", self.name))
    }

    fn of_machine(&self, id: &MachineId) -> PathBuf {
        let cluster = self.layout.cluster(&id.cluster);
        cluster.machine(&id.machine).directory().to_owned()
    }

    /// Returns all machine directories of a cluster, in order. One can belong to another driver, or
    /// to a machine that does not exist yet.
    pub(crate) fn machines(&self, cluster: &ClusterName) -> Result<Vec<MachineId>, StoreError> {
        let names = self.layout.cluster(cluster).machine_names()?.into_iter();
        Ok(names.map(|machine| MachineId { cluster: cluster.clone(), machine }).collect())
    }

    /// Returns the machines of a cluster that have a record, even a damaged one, in order.
    pub(crate) fn recorded(&self, cluster: &ClusterName) -> Result<Vec<MachineId>, StoreError> {
        let mut machines = self.machines(cluster)?;
        machines.retain(|id| self.machine_record(id).exists());
        Ok(machines)
    }

    /// Reads the record of a machine, which must exist.
    pub(crate) fn load<T: Record>(&self, id: &MachineId) -> Result<T, MachineError> {
        record::read(&self.machine_record(id))?.ok_or_else(|| id.missing())
    }

    /// Records the host or engine that a machine stands for.
    pub(crate) fn adopt(
        &self,
        id: &MachineId,
        resource: &Resource,
        record: &impl Record,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        work.journal.intent(resource)?;
        record::write(&self.machine_record(id), record)?;
        Ok(work.journal.made(resource)?)
    }

    /// Removes the record. The host or engine remains unchanged.
    pub(crate) fn forget(
        &self,
        id: &MachineId,
        resource: &Resource,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        work.journal.going(resource)?;
        skep_store::file::remove(&self.machine_record(id))?;
        Ok(work.journal.gone(resource)?)
    }

    /// Returns the shared records of all clusters in the store that use this driver.
    pub(crate) fn clusters<T: Record>(&self) -> Result<Vec<(ClusterName, T)>, StoreError> {
        let mut found = Vec::new();
        for cluster in self.layout.cluster_names()? {
            found.extend(self.read_cluster(&cluster)?.map(|record| (cluster, record)));
        }
        Ok(found)
    }
}

/// The files of a machine that its driver creates.
///
/// ```text
/// machine.json   its record
/// data.img       its disk, with all its data
/// config.img     its seed, with its keys; mode 0600
/// console.log    output of its serial port
/// ```
#[derive(Debug, Clone)]
pub(crate) struct MachineFiles {
    directory: PathBuf,
    disks: &'static str,
}

impl MachineFiles {
    pub(crate) fn new(directory: PathBuf, disks: &'static str) -> Self {
        Self { directory, disks }
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the path of a driver-specific file.
    pub(crate) fn other(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub(crate) fn record(&self) -> PathBuf {
        self.other("machine.json")
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.other("data").with_extension(self.disks)
    }

    pub(crate) fn config(&self) -> PathBuf {
        self.other("config").with_extension(self.disks)
    }

    pub(crate) fn console(&self) -> PathBuf {
        self.other("console.log")
    }

    pub(crate) fn read<T: Record>(&self) -> Result<Option<T>, StoreError> {
        record::read(&self.record())
    }

    pub(crate) fn write(&self, record: &impl Record) -> Result<(), StoreError> {
        record::write(&self.record(), record)
    }
}

/// Waits for a lock that another process may hold. `holder` describes this program to others.
pub(crate) async fn lock(path: &Path, holder: &str) -> Result<Lock, StoreError> {
    let uncancelled = CancellationToken::new();
    let end = deadline_after(Duration::MAX);
    let polled = poll_for("a lock", &uncancelled, LOCK_POLL_INTERVAL, end, || async {
        match Lock::try_acquire(path, "", holder) {
            Err(error @ StoreError::Locked { .. }) => Ok(ControlFlow::Continue(error)),
            other => other.map(ControlFlow::Break),
        }
    });
    polled.await?.met()
}

/// Kinds of resources, for drivers without their own kinds.
pub(crate) mod kind {
    pub(crate) const MACHINE: &str = "machine";
    pub(crate) const NETWORK: &str = "network";
}

/// Returns a resource of a machine for the journal, with a name that is unique in a store.
pub(crate) fn of_machine(kind: &str, id: &MachineId) -> Resource {
    Resource::new(kind, format!("{}/{}", id.cluster, id.machine))
}

/// Returns a cluster's network for the journal.
pub(crate) fn network_resource(cluster: &ClusterName) -> Resource {
    Resource::new(kind::NETWORK, cluster.as_str())
}

/// Returns the machine of a cluster that a resource belongs to, from the name that [`of_machine`]
/// creates. Rejects all other names, because they could be paths outside the store.
pub(crate) fn resource_owner(cluster: &ClusterName, resource: &Resource) -> Option<MachineId> {
    let (of, machine) = resource.name.split_once('/')?;
    let machine: MachineName = machine.parse().ok()?;
    (of == cluster.as_str()).then(|| MachineId { cluster: cluster.clone(), machine })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resource_leads_back_to_its_machine_and_never_elsewhere() {
        let cluster: ClusterName = "lab".parse().unwrap();
        let id = MachineId { cluster: cluster.clone(), machine: "web1".parse().unwrap() };
        let resource = of_machine(kind::MACHINE, &id);
        assert_eq!(resource, Resource::new("machine", "lab/web1"));
        assert_eq!(resource_owner(&cluster, &resource), Some(id));
        for name in ["web1", "other/web1", "lab/..", "lab/a/b", "lab/"] {
            assert_eq!(resource_owner(&cluster, &Resource::new("machine", name)), None, "{name}");
        }
        assert_eq!(resource_owner(&cluster, &network_resource(&cluster)), None);
    }
}
