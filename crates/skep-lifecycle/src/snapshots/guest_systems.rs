//! The users of built guest systems. Without its guest system, a virtual machine can never start again.

use std::{collections::BTreeMap, fmt};

use skep_access::{ClusterError, Home};
use skep_machine::{MachineId, qemu};
use skep_model::ClusterName;
use skep_os::Entry;

use crate::snapshots;

/// A user of a built guest system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum User {
    Machine(MachineId),
    Snapshot {
        cluster: ClusterName,
        name: String,
    },
    /// A template for new machines, by its digest.
    Template(String),
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Machine(id) => write!(f, "{}/{}", id.cluster, id.machine),
            Self::Snapshot { cluster, name } => write!(f, "snapshot {name} of {cluster}"),
            Self::Template(digest) => {
                write!(f, "template {}", digest.get(..12).unwrap_or(digest))
            }
        }
    }
}

/// Returns the users of each guest system in the store, by the system's digest. `built` is the
/// result of [`skep_os::cache::list`].
///
/// # Errors
/// [`ClusterError::Store`] if a machine's record cannot be read: its guest system is unknown then.
pub fn users(home: &Home, built: &[Entry]) -> Result<BTreeMap<String, Vec<User>>, ClusterError> {
    let layout = home.layout();
    let mut found: BTreeMap<String, Vec<User>> = BTreeMap::new();
    let mut note = |systems: Vec<String>, user: &User| {
        for system in systems {
            let users = found.entry(system).or_default();
            if !users.contains(user) {
                users.push(user.clone());
            }
        }
    };
    for cluster in home.clusters()? {
        let files = layout.cluster(&cluster);
        for machine in files.machine_names()? {
            let systems = qemu::guest_systems(files.machine(&machine).directory())?;
            note(systems, &User::Machine(MachineId { cluster: cluster.clone(), machine }));
        }
    }
    for cluster in layout.snapshot_cluster_names()? {
        for snapshot in snapshots::list(home, &cluster)? {
            let files = snapshots::snapshot_layout(home, &cluster, &snapshot.name)?;
            let user = User::Snapshot { cluster: cluster.clone(), name: snapshot.name };
            for machine in files.machine_names()? {
                note(qemu::guest_systems(files.machine(&machine).directory())?, &user);
            }
        }
    }
    for entry in built {
        if let Entry::Template(template) = entry {
            note(vec![template.image.clone()], &User::Template(template.digest.clone()));
        }
    }
    Ok(found)
}
