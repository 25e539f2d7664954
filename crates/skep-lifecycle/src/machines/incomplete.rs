//! Machines whose `create` was killed.
//!
//! An interrupted `create` removes what it has created. A killed one cannot: the machine's mark
//! remains, and its lock is free. The next `create` of that name removes the incomplete machine and
//! creates it again with its own options, unless the machine has been used since.

use std::time::Duration;

use skep_access::{
    Cluster, ClusterError, Home, MachineRecord,
    connect::find::everything,
    store::{locks, marks},
};
use skep_context::{Context, scaled};
use skep_model::MachineName;
use skep_store::Lock;
use tokio_util::sync::CancellationToken;

use super::remove;

/// Timeout for an engine to report its containers and images.
const QUERY_TIMEOUT: Duration = Duration::from_secs(15);

/// An incomplete machine that no command is creating.
pub(super) struct Incomplete {
    cluster: Cluster,
    machine: MachineRecord,
}

/// Refuses a name that a machine of any cluster has, unless that machine is the remains of an
/// interrupted `create`. Skips records that cannot be read, which are up to other commands.
///
/// # Errors
/// [`ClusterError::MachineExists`]; [`ClusterError::Store`] if the clusters cannot be listed.
pub fn check_name(home: &Home, name: &MachineName) -> Result<(), ClusterError> {
    Incomplete::named(home, name).map(drop)
}

impl Incomplete {
    /// Returns the machines that a new one of this name replaces, or the errors of [`check_name`].
    pub(super) fn named(home: &Home, name: &MachineName) -> Result<Vec<Self>, ClusterError> {
        let mut found = Vec::new();
        for cluster in everything(home)?.clusters {
            let Some(machine) = cluster.record().machine(name.as_str()).cloned() else { continue };
            let one = Self { cluster, machine };
            one.lock().ok_or_else(|| one.exists())?;
            found.push(one);
        }
        Ok(found)
    }

    /// Refuses a machine whose engine has containers or images, or is a node. It counts as complete from then on,
    /// because its engine may not respond the next time.
    pub(super) async fn refuse_used(&self, cancel: &CancellationToken) -> Result<(), ClusterError> {
        // An engine that has never responded is the usual result of an interrupted creation.
        let engine = self.cluster.engine(&self.machine, cancel);
        let Ok(Ok(engine)) = tokio::time::timeout(scaled(QUERY_TIMEOUT), engine).await else {
            return Ok(());
        };
        let info: serde_json::Value = engine.get_json("/info", &[], cancel).await?;
        let has = |key: &str| info[key].as_u64().is_some_and(|count| count > 0);
        if !has("Containers") && !has("Images") && info["Swarm"]["LocalNodeState"] == "inactive" {
            return Ok(());
        }
        clear_marks(&self.cluster, [&self.machine])?;
        Err(self.exists())
    }

    /// Removes the machine, unless another command has taken it meanwhile.
    pub(super) async fn remove(self, context: Context<'_>) -> Result<(), ClusterError> {
        let Some(_lock) = self.lock() else { return Ok(()) };
        let home = self.cluster.home();
        let id = self.cluster.id(&self.machine);
        let step = context.events.step(&id.machine, "removing remains of an interrupted creation");
        let driver = home.provider(self.cluster.record().driver);
        step.end_with(remove::take_out(home, &id, driver.as_ref(), context).await)
    }

    /// Takes the machine's lock, if it is still incomplete. The command that creates a machine holds the cluster's lock
    /// until it has the machine's, and that until it has cleared the mark.
    fn lock(&self) -> Option<Lock> {
        let home = self.cluster.home();
        let cluster = &self.cluster.record().name;
        let mark = marks::creation(home, cluster, &self.machine.name);
        // Locks only if necessary, because other commands fail while they are held.
        let _cluster = mark.is_set().then(|| home.lock(cluster))?.ok()?;
        locks::lock_machine(home, cluster, &self.machine.name).ok().filter(|_| mark.is_set())
    }

    fn exists(&self) -> ClusterError {
        let cluster = self.cluster.record().name.clone();
        ClusterError::MachineExists { machine: self.machine.name.clone(), cluster }
    }
}

/// Clears the marks of machines that are in use, for example because the user has switched them on or off.
pub(super) fn clear_marks<'a>(
    cluster: &Cluster,
    machines: impl IntoIterator<Item = &'a MachineRecord>,
) -> Result<(), ClusterError> {
    let name = &cluster.record().name;
    let mut marks =
        machines.into_iter().map(|one| marks::creation(cluster.home(), name, &one.name));
    Ok(marks.try_for_each(|mark| mark.clear())?)
}

#[cfg(test)]
mod tests {
    use std::{path::Path, sync::Arc};

    use serde_json::json;
    use skep_access::{ClusterRecord, Settings};
    use skep_engine::memory::{Answering, Asked, Engines, install};
    use skep_machine::{DriverKind, fake::FakeDriver};
    use skep_model::{ClusterName, Events};

    use super::*;
    use crate::machines::{NewMachine, can_take};

    /// Engines with this number of images.
    struct Images(u64);

    impl Engines for Images {
        fn answer(&self, _: &Path, _: Asked) -> Answering {
            let info = json!({ "Images": self.0, "Swarm": { "LocalNodeState": "inactive" } });
            Box::pin(async { Ok((200, info)) })
        }
    }

    #[tokio::test]
    async fn a_plan_refuses_to_replace_a_machine_that_has_been_used() {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::open(Settings::of_test(directory.path())).unwrap();
        let home = home.with_provider(Arc::new(FakeDriver::new()));
        let cluster: ClusterName = "c".parse().unwrap();
        let name: MachineName = "m".parse().unwrap();
        let mut record = ClusterRecord::new(cluster.clone(), DriverKind::Container);
        record.machines.push(MachineRecord::new(name.clone(), None, 0, DriverKind::Container));
        record.save(&home).unwrap();
        marks::creation(&home, &cluster, &name).set(marks::Nothing {}).unwrap();

        let events = Events::none();
        let cancel = CancellationToken::new();
        let machine = NewMachine::new(name, cluster);

        // Once it was seen in use, an engine that has lost its images changes nothing.
        for (images, is_refused) in [(0, false), (1, true), (0, true)] {
            let _engines = install(Arc::new(Images(images)));
            let plan = can_take(&home, &machine, Context::new(&events, &cancel)).await;
            assert_eq!(
                matches!(plan, Err(ClusterError::MachineExists { .. })),
                is_refused,
                "{plan:?}"
            );
        }
    }
}
