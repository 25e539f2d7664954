//! Interrupted commands, recorded for the next command in `clusters/NAME/unfinished.json`, schema 1.
//!
//! `up` writes this file before it creates anything, and `down` before it removes anything. So the
//! `up` after an interrupted `up` knows that it resumes one, `status` does not advise to repair a
//! cluster that is being removed, and the `up` after an interrupted `down` first completes what
//! cannot be canceled:
//!
//! - The driver may still be removing the resources that are *going* in the journal. Their removal
//!   is completed, so that nothing disappears while `up` runs.
//! - A machine's state is on its disk, and a swarm's state is on its managers' disks. While more
//!   than half of these exist, the cluster is repaired: a user who interrupts a `down` may have
//!   meant another cluster. With fewer, the swarm is lost: its last managers are removed as
//!   requested, and the remaining workers keep their disks and join a new swarm.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use skep_access::{
    ClusterError, ClusterRecord, Home, MachineFailure,
    rebuild::rebuild,
    store::{
        journal, locks,
        marks::{self, Command, Mark, Verb},
    },
};
use skep_context::Context;
use skep_guest::Guest;
use skep_machine::{MachineId, Provider, Work};
use skep_model::{ClusterName, MachineName, Role};
use skep_store::{Journal, StoreError};

/// Returns the unfinished command, if any. A damaged mark is ignored: the engines know the state,
/// and the next command replaces the mark.
pub fn load(home: &Home, cluster: &ClusterName) -> Option<Command> {
    command_mark(home, cluster).get().ok().flatten()
}

fn command_mark(home: &Home, cluster: &ClusterName) -> Mark<Command> {
    marks::command(home.layout().cluster(cluster).directory())
}

/// Whether a command for the whole cluster is unfinished.
pub fn is_unfinished(home: &Home, cluster: &ClusterName) -> bool {
    load(home, cluster).is_some()
}

/// Whether an interrupted `down` has removed the swarm with its managers' disks, so that the next `up`
/// creates another one.
pub fn has_lost_swarm(home: &Home, cluster: &ClusterName) -> bool {
    load(home, cluster).is_some_and(|begun| begun.lost_swarm)
}

/// Marks the beginning of a `down` of this many machines. The caller holds the cluster's lock.
///
/// # Errors
/// [`StoreError`]. Then the removal must not begin, unless the disk is full.
pub fn begin_down(home: &Home, cluster: &ClusterName, machines: usize) -> Result<(), StoreError> {
    command_mark(home, cluster).set(Command { verb: Verb::Down, machines, lost_swarm: false })
}

/// Marks the beginning of an `up`. `lost_swarm` is the result of [`resume`].
pub fn begin_up(home: &Home, cluster: &ClusterName, lost_swarm: bool) -> Result<(), StoreError> {
    command_mark(home, cluster).set(Command { verb: Verb::Up, machines: 0, lost_swarm })
}

/// Marks that the command has completed. The caller holds the cluster's lock.
pub fn end(home: &Home, cluster: &ClusterName) -> Result<(), StoreError> {
    command_mark(home, cluster).clear()
}

/// The unfinished removal of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removal {
    /// A command is running; with the holder of its lock.
    UnderWay(String),
    Interrupted,
}

/// Returns the unfinished removal of a cluster, if any.
pub fn removal(home: &Home, cluster: &ClusterName) -> Option<Removal> {
    if load(home, cluster)?.verb != Verb::Down {
        return None;
    }
    Some(match home.lock(cluster) {
        Err(StoreError::Locked { holder, .. }) => Removal::UnderWay(holder),
        _ => Removal::Interrupted,
    })
}

/// Completes the removals of an interrupted command, before `up` queries or creates anything; see
/// the module. Changes nothing if there are none. Returns whether the swarm is lost.
///
/// # Errors
/// [`StoreError::Locked`] if another command uses the cluster; [`ClusterError::NotRemoved`] with
/// the machines that could not be removed.
pub async fn resume(
    home: &Home,
    name: &ClusterName,
    context: Context<'_>,
) -> Result<bool, ClusterError> {
    let Context { events, cancel, .. } = context;
    rebuild(home, name, context).await?;
    let files = home.layout().cluster(name);
    let is_down = || load(home, name).is_some_and(|begun| begun.verb == Verb::Down);
    // A journal that cannot be read is opened below, which reports why.
    let nothing_leaves = || Journal::leaving_in(&files.journal()).is_ok_and(|all| all.is_empty());
    if !is_down() && nothing_leaves() {
        return Ok(has_lost_swarm(home, name));
    }
    let Some(record) = ClusterRecord::load(home, name)? else { return Ok(false) };
    let driver = home.provider(record.driver);
    let driver = driver.as_ref();
    if driver.resources(name).await.is_err() {
        // The preflight checks of the driver report the reason.
        return Ok(false);
    }
    let _lock = home.lock(name)?;
    let Some(record) = ClusterRecord::load(home, name)? else { return Ok(false) };
    let _machines =
        locks::lock_machines(home, name, record.machines.iter().map(|machine| &machine.name))?;
    let journal = Journal::open(&files.journal())?;
    let work = Work { journal: &journal, context };
    journal::complete(driver, name, work).await?;
    if !is_down() {
        return Ok(has_lost_swarm(home, name));
    }
    // SSH masters of removed machines would delay the next connections.
    join_all(record.machines.iter().map(|machine| async {
        let id = MachineId { cluster: name.clone(), machine: machine.name.clone() };
        // A master that stays only costs time.
        let _ = Guest::forget(&home.login(&id).access(None), cancel).await;
    }))
    .await;
    let disks = driver.disks(name).await?;
    let is_lost = !is_kept(&record, &disks);
    let made_again = if is_lost { ", its swarm included" } else { "" };
    let text =
        format!("its interrupted removal is canceled: missing parts are recreated{made_again}");
    events.warn("", text);
    if is_lost {
        remove_managers(&record, driver, work).await?;
    }
    begin_up(home, name, is_lost)?;
    Ok(is_lost)
}

/// The effects of a future [`resume`], for plans.
#[derive(Debug)]
pub struct Pending {
    /// The machines that it will remove.
    pub machines: BTreeSet<MachineName>,
    pub loses_swarm: bool,
}

/// Returns the effects of a future [`resume`]. Changes nothing.
pub async fn pending(home: &Home, record: &ClusterRecord) -> Result<Pending, ClusterError> {
    let name = &record.name;
    let driver = home.provider(record.driver);
    let leaving = Journal::leaving_in(&home.layout().cluster(name).journal())?;
    let is_leaving = |machine: &&MachineName| {
        let id = MachineId { cluster: name.clone(), machine: (*machine).clone() };
        leaving.contains(&driver.resource(&id))
    };
    let names = record.machines.iter().map(|machine| &machine.name);
    let mut machines: BTreeSet<_> = names.filter(is_leaving).cloned().collect();
    if load(home, name).is_none_or(|begun| begun.verb != Verb::Down) {
        return Ok(Pending { machines, loses_swarm: false });
    }
    let disks = driver.disks(name).await?.difference(&machines).cloned().collect();
    let loses_swarm = !is_kept(record, &disks);
    if loses_swarm {
        let managers = record.machines.iter().filter(|one| one.role == Some(Role::Manager));
        machines.extend(managers.map(|machine| machine.name.clone()));
    }
    Ok(Pending { machines, loses_swarm })
}

/// Whether enough of a cluster is left to repair it: more than half of its managers' disks. If no
/// manager is known, any remaining machine may be one.
fn is_kept(record: &ClusterRecord, disks: &BTreeSet<MachineName>) -> bool {
    let managers = record.machines.iter().filter(|machine| machine.role == Some(Role::Manager));
    let (there, gone): (Vec<_>, Vec<_>) =
        managers.partition(|machine| disks.contains(&machine.name));
    match (there.len(), gone.len()) {
        (0, 0) => !disks.is_empty(),
        (there, gone) => there > gone,
    }
}

/// Removes the remaining managers of a lost swarm: they have no quorum, and would conflict with the new swarm.
async fn remove_managers(
    record: &ClusterRecord,
    driver: &dyn Provider,
    work: Work<'_>,
) -> Result<(), ClusterError> {
    let step = work.context.events.step("", "resuming the interrupted removal");
    let managers = record.machines.iter().filter(|machine| machine.role == Some(Role::Manager));
    let each = managers.map(|machine| async {
        let id = MachineId { cluster: record.name.clone(), machine: machine.name.clone() };
        let removed = driver.remove(&id, work).await;
        removed
            .map_err(|error| MachineFailure { machine: machine.name.clone(), error: error.into() })
    });
    let failures: Vec<_> = join_all(each).await.into_iter().filter_map(Result::err).collect();
    if work.context.cancel.is_cancelled() {
        return step.end_with(Err(ClusterError::Cancelled));
    }
    if !failures.is_empty() {
        let of = record.machines.len();
        return step.end_with(Err(ClusterError::NotRemoved { failures, of }));
    }
    step.done();
    Ok(())
}

#[cfg(test)]
mod tests {
    use skep_machine::DriverKind;

    use super::*;
    use skep_access::MachineRecord;

    fn record(machines: &[(&str, Option<Role>)]) -> ClusterRecord {
        let mut record = ClusterRecord::new("demo".parse().unwrap(), DriverKind::Container);
        for (place, (name, role)) in machines.iter().enumerate() {
            record.machines.push(MachineRecord::new(
                name.parse().unwrap(),
                *role,
                place,
                record.driver,
            ));
        }
        record
    }

    fn disks(names: &[&str]) -> BTreeSet<MachineName> {
        names.iter().map(|name| name.parse().unwrap()).collect()
    }

    #[test]
    fn a_swarm_is_kept_while_most_of_its_managers_disks_are_there() {
        use Role::{Manager, Worker};
        let one = record(&[("m1", Some(Manager)), ("w1", Some(Worker))]);
        assert!(is_kept(&one, &disks(&["m1"])));
        assert!(!is_kept(&one, &disks(&["w1"])));
        assert!(!is_kept(&one, &disks(&[])));
        let three = [("m1", Some(Manager)), ("m2", Some(Manager)), ("m3", Some(Manager))];
        let three = record(&three);
        assert!(is_kept(&three, &disks(&["m1", "m3"])));
        assert!(!is_kept(&three, &disks(&["m2"])));
        let alone = record(&[("a", None), ("b", None)]);
        assert!(is_kept(&alone, &disks(&["b"])));
        assert!(!is_kept(&alone, &disks(&[])));
    }
}
