//! Finds out what has become of each named machine, and which machine follows it.

use std::collections::BTreeMap;

use skep_access::{
    Cluster, ClusterError, MachineRecord,
    error::{RecoveryError, conflict::Conflict},
    state::survey::{Part, Survey},
    store::marks,
};
use skep_context::Context;
use skep_lifecycle::machines::{NewMachine, replace::name_replaced, unknown_host::VisitedHost};
use skep_model::MachineName;

use super::ReplacementRequest;
use crate::replacement_mark::{Progress, Succession};

/// A change of the cluster's machines.
#[derive(Debug)]
pub(super) enum MachineChange {
    /// An old host stays in the cluster under a second name.
    SetAside(MachineName),
    Adopt(Box<VisitedHost>),
    /// With `true`, the machine still has a disk.
    Recreate(MachineName, bool),
    Forget(MachineName),
    /// The successor of an earlier run leaves the swarm, because the user has chosen another one.
    Discard(MachineName),
    /// A host that was set aside gets its name back.
    Return(Box<VisitedHost>),
}

/// The machines of a cluster before a replacement.
pub(super) struct Machines<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) request: &'a ReplacementRequest,
    pub(super) survey: &'a Survey,
    pub(super) earlier: &'a Progress,
    pub(super) context: Context<'a>,
}

impl Machines<'_> {
    pub(super) fn responds(&self, name: &MachineName) -> bool {
        self.survey.local(name).is_some()
    }

    fn is_node(&self, name: &MachineName) -> bool {
        self.survey.local(name).is_some_and(|local| local.node.is_some())
    }

    /// Returns whether a host has only another address, which its node does not advertise yet.
    pub(super) fn has_moved(&self, machine: &MachineRecord) -> bool {
        let private = self.request.spec.private_addresses.get(&machine.name);
        self.is_node(&machine.name)
            && self.earlier.find(machine.name.as_str()).is_none()
            && self.request.options.with.is_none()
            && self.find_host(&machine.name).is_some_and(|host| is_at(host, machine))
            && (marks::addresses(&self.cluster.files(&machine.name)).is_set()
                || private.is_some_and(|address| Some(*address) != machine.address))
    }

    fn find_host(&self, name: &MachineName) -> Option<&NewMachine> {
        self.request.hosts.iter().find(|host| host.name == *name)
    }

    /// Plans the successor of the machine `name`, and adds what that takes to `changes`.
    pub(super) async fn plan_succession(
        &self,
        name: &str,
        changes: &mut Vec<MachineChange>,
    ) -> Result<Succession, ClusterError> {
        let earlier = self.earlier.find(name);
        let mut succession = match earlier {
            Some(earlier) => earlier.clone(),
            None => begin_succession(self.cluster.machine(name)?)?,
        };
        let name = succession.name.clone();
        let successor = self.choose_successor(&name)?;
        if earlier.is_some_and(|earlier| earlier.successor != successor) {
            let has_begun = self.earlier.is_handed_over || self.is_node(&name);
            if has_begun || self.cluster.record().machine(name.as_str()).is_none() {
                return Err(self.earlier.describe_interruption().into());
            }
        }
        succession.successor = successor;
        if let Some(old) = succession.leaving.take_if(|old| !self.is_node(old)) {
            let has_own_name = old == name;
            // Until its volumes have moved, a machine under its own name is treated like any lost one.
            if !has_own_name || self.earlier.is_handed_over {
                let is_recorded = self.cluster.record().machine(old.as_str()).is_some();
                changes.extend(is_recorded.then_some(MachineChange::Forget(old)));
                if has_own_name {
                    return Ok(succession);
                }
            }
        }
        let Some(machine) = self.cluster.record().machine(name.as_str()) else {
            return Ok(succession);
        };
        let before = changes.len();
        if succession.successor != name {
            succession.is_prepared = true;
            match self.is_node(&name) {
                true => succession.leaving = Some(name),
                false => changes
                    .push(self.check_lost(machine).await.map(|_| MachineChange::Forget(name))?),
            }
            return Ok(succession);
        }
        if self.cluster.record().driver.adopts_hosts() {
            Box::pin(self.plan_host(machine, &mut succession, changes)).await?;
        } else if earlier.is_some_and(|earlier| !earlier.is_prepared) {
            changes.push(MachineChange::Recreate(name, false));
        } else if !self.responds(&name) {
            changes.push(MachineChange::Recreate(name, self.check_lost(machine).await?));
        } else if earlier.is_none() {
            let text = format!("{name} is running, so there is nothing to replace");
            return Err(ClusterError::refusal(text, "use --with NODE to move it to another node"));
        }
        if changes.len() > before {
            succession.is_prepared = false;
            succession.nodes.extend(machine.node.clone());
        }
        Ok(succession)
    }

    fn choose_successor(&self, name: &MachineName) -> Result<MachineName, ClusterError> {
        let Some(with) = &self.request.options.with else { return Ok(name.clone()) };
        let other = self.cluster.machine(with)?;
        if self.request.names.iter().any(|named| named.eq_ignore_ascii_case(other.name.as_str())) {
            return Err(ClusterError::request(format!("{} cannot replace itself", other.name)));
        }
        if !self.responds(&other.name) || other.role.is_none() {
            let text = format!("{} cannot take over, because it is not a running node", other.name);
            return Err(ClusterError::refusal(text, "name another node with --with"));
        }
        Ok(other.name.clone())
    }

    /// Refuses a machine whose data is still within reach. Returns whether the user lets skep delete its disk.
    async fn check_lost(&self, machine: &MachineRecord) -> Result<bool, ClusterError> {
        let name = &machine.name;
        let record = self.cluster.record();
        if record.driver.adopts_hosts() {
            let is_silent = matches!(self.survey.part(name), Some(Part::Silent(_)));
            if is_silent && self.cluster.guest(machine, self.context.cancel).await.is_ok() {
                let text = format!("{name} accepts a login, but its engine does not respond");
                let fix = "start its engine, so that its volumes can move, or switch the host off";
                return Err(ClusterError::refusal(text, fix));
            }
            return Ok(false);
        }
        let disks = self.cluster.home().provider(record.driver).disks(&record.name).await?;
        if disks.contains(name) && !self.request.options.deletes_disks {
            return Err(RecoveryError::HasDisk { machine: name.clone() }.into());
        }
        Ok(disks.contains(name))
    }

    async fn plan_host(
        &self,
        machine: &MachineRecord,
        succession: &mut Succession,
        changes: &mut Vec<MachineChange>,
    ) -> Result<(), ClusterError> {
        let name = &machine.name;
        let has_begun = self.earlier.find(name.as_str()).is_some();
        let host = self.find_host(name).ok_or_else(|| {
            let text = format!("no cluster file has a host for {name}");
            ClusterError::refusal(text, "run the command beside that file, or use --with NODE")
        })?;
        let is_same = is_at(host, machine);
        if is_same && self.responds(name) && succession.is_prepared {
            return Ok(());
        }
        if is_same && self.is_node(name) {
            let text = format!("{name} works at its address, so there is nothing to replace");
            return Err(ClusterError::refusal(text, advise_new_server(name)));
        }
        let record = self.cluster.record();
        let visit = VisitedHost::visit(self.cluster.home(), &record.name, host, self.context);
        let visited = Box::new(Box::pin(visit).await.map_err(|error| {
            match is_same && matches!(self.survey.part(name), Some(Part::Off(_))) {
                true => {
                    ClusterError::refusal(format!("{name} is unreachable"), advise_new_server(name))
                }
                false => error,
            }
        })?);
        let aside = succession.leaving.as_ref().and_then(|old| record.machine(old.as_str()));
        if has_begun && self.is_node(name) && (aside.is_some() || succession.leaving.is_none()) {
            if self.earlier.is_handed_over {
                let text =
                    format!("the server that {name} was last pointed at has its data by now");
                let fix = format!("point {name} at that server again, and run the command again");
                return Err(ClusterError::refusal(text, fix));
            }
            changes.push(MachineChange::Discard(name.clone()));
        }
        if aside.is_some_and(|old| is_at(host, old)) && !self.earlier.is_handed_over {
            changes.push(MachineChange::Return(visited));
            return Ok(());
        }
        if visited.is_node_of(self.cluster) {
            return Err(self.refuse_same_disk(&visited));
        }
        visited.check_vacant(self.cluster)?;
        if self.is_node(name) && (!has_begun || succession.leaving.is_some()) && aside.is_none() {
            // A restoration would discard the data that a replacement moves.
            if let Some(there) =
                machine.ssh_address().filter(|_| self.request.options.only_prepares)
            {
                let asked = visited.login.address;
                return Err(Conflict::Moved { machine: name.clone(), there, asked }.into());
            }
            succession.leaving = Some(name_replaced(name)?);
            changes.push(MachineChange::SetAside(name.clone()));
        } else if !has_begun && !is_same {
            self.check_lost(machine).await?;
        }
        changes.push(MachineChange::Adopt(visited));
        Ok(())
    }

    /// Refuses a host that has the disk of the old one, and to which the store has not followed.
    fn refuse_same_disk(&self, visited: &VisitedHost) -> ClusterError {
        let name = &visited.host.name;
        if !self.responds(name) {
            let key = visited.keys.fingerprint();
            return RecoveryError::UnknownKey { machine: name.clone(), key }.into();
        }
        let address = visited.login.address;
        ClusterError::refusal(
            format!("{name} answers at its old address, and {address} has the same node"),
            "if that server is a copy, switch the old one off; otherwise keep the old address",
        )
    }
}

fn begin_succession(machine: &MachineRecord) -> Result<Succession, ClusterError> {
    let name = machine.name.clone();
    let role =
        machine.role.ok_or_else(|| ClusterError::request(format!("{name} is not a node")))?;
    Ok(Succession {
        successor: name.clone(),
        name,
        role,
        nodes: machine.node.iter().cloned().collect(),
        labels: BTreeMap::new(),
        leaving: None,
        is_prepared: false,
    })
}

fn is_at(host: &NewMachine, machine: &MachineRecord) -> bool {
    let Some(login) = host.login() else { return false };
    machine.ssh_address() == Some(login.address)
}

fn advise_new_server(name: &MachineName) -> String {
    format!(
        "point {name} at a new server in ~/.ssh/config or in the cluster file, or let a surviving node take over with \
         --with NODE"
    )
}
