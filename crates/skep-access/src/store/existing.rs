//! The machines of a record that exist, and the remains of an `up` that another request replaces.

use std::collections::BTreeSet;

use ipnet::Ipv4Net;
use skep_machine::{MachineId, Provider, Work};
use skep_model::{ClusterName, MachineName};
use skep_store::Journal;

use crate::{ClusterError, ClusterRecord, Home, MachineRecord};

/// Returns the machines of a record that exist: those that the driver knows, those that the journal lists as created,
/// even if a user has removed them outside of skep, and nodes of which only the disk is left. If the driver does not
/// respond, every node counts, because the caller may delete the others.
///
/// Excludes other machines whose creation the journal is uncertain of. Callers that must know complete it
/// first ([`journal::complete`](super::journal::complete)).
///
/// # Errors
/// [`ClusterError::Store`] if the journal cannot be read; [`ClusterError::Machine`] if the disks cannot be listed.
pub async fn existing_machines(
    home: &Home,
    driver: &dyn Provider,
    record: &ClusterRecord,
) -> Result<BTreeSet<MachineName>, ClusterError> {
    let journal = home.layout().cluster(&record.name).journal();
    let journalled = Journal::made_in(&journal)?;
    // The preflight reports why a driver does not respond.
    let states = home.query_states(driver, &record.name).await;
    let exists = |MachineRecord { name, .. }: &&MachineRecord| {
        let id = MachineId { cluster: record.name.clone(), machine: name.clone() };
        states.as_ref().is_ok_and(|states| states.contains_key(name))
            || journalled.contains(&driver.resource(&id))
    };
    let (existing, mut others): (Vec<_>, Vec<_>) = record.machines.iter().partition(exists);
    // After an interrupted recreation, the journal no longer says that a machine was ever created.
    others.retain(|machine| machine.node.is_some());
    if states.is_ok() && !others.is_empty() {
        let disks = driver.disks(&record.name).await?;
        others.retain(|machine| disks.contains(&machine.name));
    }
    Ok(existing.into_iter().chain(others).map(|machine| machine.name.clone()).collect())
}

/// Removes the remains of a request before its replacement is recorded: parts of machines that are
/// dropped, and the network if no machine exists and another driver or subnet is requested. The
/// caller holds the cluster's lock.
///
/// # Errors
/// Any error of a removal. The record must then stay unchanged.
pub async fn remove_remains(
    home: &Home,
    before: &ClusterRecord,
    wanted: &ClusterRecord,
    subnet: Option<Ipv4Net>,
    work: Work<'_>,
) -> Result<(), ClusterError> {
    let name: &ClusterName = &before.name;
    let driver = home.provider(before.driver);
    let moves = before.driver != wanted.driver;
    for machine in &before.machines {
        if moves || wanted.machine(machine.name.as_str()).is_none() {
            let id = MachineId { cluster: name.clone(), machine: machine.name.clone() };
            driver.remove(&id, work).await?;
            let files = home.layout().cluster(name).machine(&machine.name);
            skep_store::file::remove_dir_at_once(files.directory())?;
        }
    }
    let another = subnet.is_some_and(|asked| before.subnet != Some(asked));
    if moves || (another && wanted.subnet.is_none()) {
        for resource in driver.resources(name).await? {
            driver.remove_resource(name, &resource, work).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use skep_machine::DriverKind;
    use skep_model::Role;
    use skep_swarm::NodeId;

    use super::*;
    use crate::Settings;

    #[tokio::test]
    async fn a_node_exists_while_its_driver_does_not_respond() {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::open(Settings::of_test(directory.path())).unwrap();
        let mut record = ClusterRecord::new("demo".parse().unwrap(), DriverKind::Container);
        for (place, name) in ["joined", "requested"].into_iter().enumerate() {
            let name = name.parse().unwrap();
            record.machines.push(MachineRecord::new(
                name,
                Some(Role::Worker),
                place,
                record.driver,
            ));
        }
        record.machines[0].node = Some(NodeId::new("n1"));
        let driver = home.provider(record.driver);
        driver.states(&record.name).await.unwrap_err();

        let existing = existing_machines(&home, driver.as_ref(), &record).await.unwrap();
        assert_eq!(existing, ["joined".parse().unwrap()].into());
    }
}
