//! Adds the desired nodes to a cluster's record.

use std::collections::BTreeSet;

use skep_access::{ClusterRecord, EngineOptions, MachineRecord, error::conflict::Conflict};
use skep_machine::{DriverOptions, subnet::MAX_MACHINES};
use skep_model::{MachineName, Role};

use crate::file::{Address, DEFAULT_MANAGERS, DEFAULT_WORKERS, Node};

/// Adds machines until each role has the requested number of them. `None` keeps a number.
pub(super) fn resize(
    record: &mut ClusterRecord,
    managers: Option<usize>,
    workers: Option<usize>,
    made: &BTreeSet<MachineName>,
) -> Result<(), Conflict> {
    let fresh = record.machines.is_empty();
    let default = |role, default| if fresh { default } else { count(record, Some(role)) };
    let managers = managers.unwrap_or(default(Role::Manager, DEFAULT_MANAGERS));
    let workers = workers.unwrap_or(default(Role::Worker, DEFAULT_WORKERS));
    if managers == 0 {
        return Err(Conflict::NoManager);
    }
    let by_themselves = count(record, None);
    let all = managers.saturating_add(workers).saturating_add(by_themselves);
    if all > MAX_MACHINES {
        return Err(Conflict::TooMany { managers, workers, by_themselves });
    }
    for (role, asked) in [(Role::Manager, managers), (Role::Worker, workers)] {
        drop_unmade(record, role, asked, made);
        let there = count(record, Some(role));
        if asked < there {
            return Err(Conflict::Fewer { cluster: record.name.clone(), role, there });
        }
        for _ in there..asked {
            add_machine(record, role);
        }
    }
    Ok(())
}

/// Adds missing nodes, and drops others that were never created. An existing machine keeps its role.
pub(super) fn include(
    record: &mut ClusterRecord,
    nodes: &[Node],
    made: &BTreeSet<MachineName>,
) -> Result<(), Conflict> {
    let is_meant = |name: &MachineName| nodes.iter().any(|node| node.name == *name);
    record.machines.retain(|machine| is_meant(&machine.name) || made.contains(&machine.name));
    let machines = &record.machines;
    record.registry.take_if(|own| machines.iter().all(|machine| machine.name != own.machine));
    if record.driver.adopts_hosts() {
        sort_new_hosts(&mut record.machines, nodes);
    }
    for node in nodes {
        match record.machines.iter_mut().find(|machine| machine.name == node.name) {
            Some(there) if made.contains(&node.name) => {
                there.role.get_or_insert(node.role);
            }
            Some(there) => node.shape(there),
            None => {
                let place = record.free_place();
                let role = Some(node.role);
                let mut new = MachineRecord::new(node.name.clone(), role, place, record.driver);
                node.shape(&mut new);
                record.machines.push(new);
            }
        }
    }
    if record.machines.len() > MAX_MACHINES {
        return Err(Conflict::Full { cluster: record.name.clone() });
    }
    Ok(())
}

/// Puts the hosts that have no role yet in the order of `nodes`. Hosts are adopted in parallel, so they are recorded in the
/// order of their responses, which must not decide about the first manager.
fn sort_new_hosts(hosts: &mut [MachineRecord], nodes: &[Node]) {
    let position = |host: &MachineRecord| nodes.iter().position(|node| node.name == host.name);
    let is_new = |host: &MachineRecord| host.role.is_none() && position(host).is_some();
    let mut sorted = Vec::from_iter(hosts.iter().filter(|host| is_new(host)).cloned());
    sorted.sort_by_key(position);
    for (slot, host) in hosts.iter_mut().filter(|host| is_new(host)).zip(sorted) {
        *slot = MachineRecord { place: slot.place, ..host };
    }
}

/// Returns the number of machines with a role, or without one.
fn count(record: &ClusterRecord, role: Option<Role>) -> usize {
    record.machines.iter().filter(|machine| machine.role == role).count()
}

/// Drops machines of a role that were never created, the last ones first, until `asked` are left.
fn drop_unmade(record: &mut ClusterRecord, role: Role, asked: usize, made: &BTreeSet<MachineName>) {
    for _ in asked..count(record, Some(role)) {
        let unmade =
            |machine: &MachineRecord| machine.role == Some(role) && !made.contains(&machine.name);
        let Some(last) = record.machines.iter().rposition(unmade) else { return };
        record.machines.remove(last);
    }
}

/// Adds a machine of a role, with the first free number in its name: roles change, so a manager may still have a
/// worker's name. A machine of that name without a role was created individually, and gets the role.
fn add_machine(record: &mut ClusterRecord, role: Role) {
    // A role and at most three digits are always a valid name.
    for name in (1..).map_while(|number| format!("{role}{number}").parse().ok()) {
        match record.machines.iter_mut().find(|machine| machine.name == name) {
            Some(machine) if machine.role.is_none() => {
                machine.role = Some(role);
                break;
            }
            Some(_) => {}
            None => {
                let place = record.free_place();
                record.machines.push(MachineRecord::new(name, Some(role), place, record.driver));
                break;
            }
        }
    }
}

impl Node {
    /// Sets the properties of a machine that does not exist yet.
    pub fn shape(&self, machine: &mut MachineRecord) {
        machine.role = Some(self.role);
        machine.size = self.size;
        machine.mounts = Some(self.mounts.clone().unwrap_or_default());
        let settings = self.engine.clone().unwrap_or_default().0;
        machine.engine = EngineOptions { settings, ..machine.engine.clone() };
        if let Some(Address::At(host)) = &self.host {
            machine.address = Some(host.address);
            machine.options = DriverOptions::Ssh(Some(host.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_machine::DriverKind;

    use super::*;

    #[test]
    fn new_hosts_get_the_order_of_the_file_whichever_responds_first() {
        let nodes =
            ["c", "a", "old", "b"].map(|name| Node::new(name.parse().unwrap(), Role::Manager));
        let made = nodes.iter().map(|node| node.name.clone()).collect();
        for responses in [["old", "a", "b", "c"], ["old", "b", "c", "a"]] {
            let mut record = ClusterRecord::new("prod".parse().unwrap(), DriverKind::Ssh);
            for (place, name) in responses.into_iter().enumerate() {
                let role = (name == "old").then_some(Role::Manager);
                record.machines.push(MachineRecord::new(
                    name.parse().unwrap(),
                    role,
                    place,
                    DriverKind::Ssh,
                ));
            }
            include(&mut record, &nodes, &made).unwrap();
            let order = record.machines.iter().map(|host| (host.place, host.name.as_str()));
            assert_eq!(Vec::from_iter(order), [(0, "old"), (1, "c"), (2, "a"), (3, "b")]);
        }
    }
}
