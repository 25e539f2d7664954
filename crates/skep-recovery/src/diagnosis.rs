//! Finds out what a swarm suffers from, and which state it continues with.

mod effects;
mod interruption;
mod restoration;
mod survivors;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    ops::ControlFlow,
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use secrecy::SecretString;
use skep_access::{
    Cluster, ClusterError, MachineRecord,
    error::RecoveryError,
    state::survey::{ELECTION_TIMEOUT, Part, Survey, survey, survey_once_led},
    store::marks::{self, RecoveryStage},
};
use skep_context::{deadline_after, poll_for, scaled};
use skep_data::manager_state::ManagerState;
use skep_guest::Command;
use skep_lifecycle::{
    guard::membership::has_manager_files,
    machines::gone::{clear_returned, list_gone},
};
use skep_model::{MachineName, MachineState, Role};
use skep_swarm::{LocalNodeState, LocalState, Node, NodeState, quorum::needed};
use tokio_util::sync::CancellationToken;

pub use self::restoration::{plan_restoration, plan_return};
pub(crate) use self::survivors::{find_leading_manager, read_surviving_state};
use super::swarm::{Recovery, Source, clear_marks};
use crate::{backup::Backup, replacement_mark::check_replaced};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

const KEEPS_ALL: &str = "keeps services, secrets, configs, networks and node labels";

/// What the user contributes to a recovery.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RecoveryOptions {
    /// Whether the managers that do not respond never return.
    pub managers_are_gone: bool,
    pub unlock_key: Option<SecretString>,
    /// Used if no manager's state can be read. Volumes stay as they are.
    pub backup: Option<Arc<Backup>>,
    /// The new addresses of machines among the nodes.
    pub addresses: BTreeMap<MachineName, Ipv4Addr>,
    /// In the recovery of a replacement, the volumes whose pins that sets afterwards.
    pub(crate) placed: Option<BTreeSet<String>>,
}

/// A manager with its state.
type Candidate<'a> = (&'a MachineRecord, &'a LocalState, ManagerState);

/// A cluster and the responses of its engines.
struct Examination<'a> {
    cluster: &'a Cluster,
    survey: &'a Survey,
    cancel: &'a CancellationToken,
}

/// Returns an error if only a recovery can repair a cluster, although its engines do not say so.
///
/// # Errors
/// [`RecoveryError::Interrupted`], [`RecoveryError::Stopped`], [`RecoveryError::AddressChanged`].
pub async fn check_recovered(
    cluster: &Cluster,
    survey: &Survey,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    check_replaced(cluster)?;
    check_interruption(cluster, survey)?;
    marks::check_restored(cluster.home(), &cluster.record().name)?;
    let examination = Examination { cluster, survey, cancel };
    if survey.swarms.iter().all(|swarm| swarm.managers.is_empty()) {
        for (machine, local) in examination.list_members() {
            // A new swarm would replace its files.
            if local.state == LocalNodeState::Inactive
                && machine.role == Some(Role::Manager)
                && machine.node.is_some()
                && examination.may_have_state(machine, local).await?
            {
                return Err(RecoveryError::Stopped { machine: machine.name.clone() }.into());
            }
        }
    }
    let nodes = survey.swarm_of_cluster(cluster.record()).and_then(|swarm| swarm.nodes.as_ref());
    let is_whole = nodes
        .is_some_and(|nodes| nodes.iter().all(|node| node.state == NodeState::Ready))
        || survey.parts.iter().any(|(_, part)| part.local().is_none());
    if is_whole
        && examination.list_members().iter().all(|one| examination.find_new_address(one).is_none())
    {
        return Ok(());
    }
    match examination.find_moved(&BTreeMap::new()).await?.into_iter().next() {
        Some((machine, address)) => Err(RecoveryError::AddressChanged { machine, address }.into()),
        None => Ok(()),
    }
}

/// Returns an error if a recovery was interrupted at a point where only another one can continue.
fn check_interruption(cluster: &Cluster, survey: &Survey) -> Result<(), ClusterError> {
    let Some(mark) = marks::recovery(cluster.home(), &cluster.record().name).get()? else {
        return Ok(());
    };
    let working = survey.swarm_of_cluster(cluster.record()).and_then(|swarm| swarm.id.as_ref());
    let earlier = mark.replaced.as_ref().map_or(&mark.swarm, |replaced| &replaced.swarm);
    match mark.stage {
        RecoveryStage::Joining => Ok(()),
        RecoveryStage::Leaving if working.is_some() && working == earlier.as_ref() => Ok(()),
        _ => Err(RecoveryError::Interrupted { backup: mark.backup }.into()),
    }
}

/// Clears the marks of a recovery that a repair of the cluster has made obsolete.
pub async fn clear_obsolete_marks(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let record = cluster.record();
    let mut files = record.machines.iter().map(|machine| cluster.files(&machine.name));
    if !marks::recovery(home, &record.name).is_set()
        && !files.any(|files| marks::addresses(&files).is_set() || marks::gone(&files).is_set())
    {
        return Ok(());
    }
    // The command that has the lock may be a recovery, which clears its own marks.
    let Ok(_lock) = home.lock(&record.name) else { return Ok(()) };
    let found = survey(cluster, cancel).await?;
    clear_returned(cluster, &found)?;
    match check_interruption(cluster, &found) {
        Err(ClusterError::Recovery(_)) => Ok(()),
        checked => {
            checked?;
            clear_marks(cluster, cancel).await
        }
    }
}

/// Returns `None` if there is nothing to recover.
pub async fn plan_recovery(
    cluster: &Cluster,
    options: &RecoveryOptions,
    cancel: &CancellationToken,
) -> Result<Option<Recovery>, ClusterError> {
    cluster.machines(options.addresses.keys().map(MachineName::as_str))?;
    let survey = &Box::pin(survey_running(cluster, cancel)).await?;
    let mark = marks::recovery(cluster.home(), &cluster.record().name).get()?;
    let as_recorded = Examination { cluster, survey, cancel };
    let cluster = &as_recorded.revert_record(mark.as_ref());
    let examination = Examination { cluster, survey, cancel };
    let record = cluster.record();
    let moved = examination.find_moved(&options.addresses).await?;
    let quorum = examination.find_quorum(&moved);
    // A replacement of machines runs a recovery, too.
    let restore = crate::backup::restore_mark::load(cluster)?.filter(|_| options.placed.is_none());
    let mut recovery = match (&mark, quorum) {
        (Some(mark), Some(quorum)) => examination.plan_completion(mark, quorum, &moved)?,
        (None, Some((manager, nodes))) => match examination.plan_rejoins(manager, nodes, &moved) {
            recovery if recovery.joining.is_empty() && restore.is_none() => return Ok(None),
            recovery => recovery,
        },
        (None, None) if examination.list_members().is_empty() && record.swarm.is_none() => {
            return Ok(None);
        }
        (_, None) => {
            survey.only_one_swarm(record)?;
            // The manager that a restoration has started may have been a worker before.
            let mut gone = as_recorded.check_missing_managers(options.managers_are_gone).await?;
            if mark.is_some() {
                // The user has confirmed these for the restoration, and no command starts them since.
                let confirmed = list_gone(as_recorded.cluster)?;
                let missing = examination.check_missing_managers(true).await?;
                let are_gone = options.managers_are_gone
                    || !missing.is_empty() && missing.iter().all(|name| confirmed.contains(name));
                gone.extend(examination.check_missing_managers(are_gone).await?);
                gone.sort_unstable();
                gone.dedup();
            }
            let newest = Box::pin(examination.read_newest_state()).await?;
            let recovery = match mark.as_ref().filter(|mark| mark.stage != RecoveryStage::Joining) {
                Some(mark) => examination.plan_continuation(mark, newest, options, &moved)?,
                // After a restart in place, the manager's routing mesh needs another restart.
                None => examination.plan_without_quorum(
                    newest,
                    options.placed.is_none(),
                    options,
                    &moved,
                )?,
            };
            Recovery { gone, ..recovery }
        }
    };
    recovery.abandons_restore = restore.is_some();
    recovery.findings.extend(restore.map(|restore| {
        let text = format!("the restore of backup {} is abandoned", restore.backup.display());
        (text, "unfinished volumes get their earlier data back")
    }));
    recovery.addresses.clone_from(&options.addresses);
    let moves = moved.into_iter().map(|(machine, address)| {
        (RecoveryError::AddressChanged { machine, address }.to_string(), "")
    });
    recovery.findings.splice(..0, moves);
    recovery.placed = options.placed.clone().unwrap_or_default();
    Box::pin(examination.add_effects(&mut recovery)).await?;
    Ok(Some(recovery))
}

/// Waits for the engines of all managers that accept a login, because such a manager is not gone, and may have the newest
/// state. An engine blocks until it has noticed the loss of its leader.
pub(crate) async fn survey_running(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<Survey, ClusterError> {
    let polled = poll_for(
        "the managers' engines",
        cancel,
        POLL_INTERVAL,
        deadline_after(scaled(ELECTION_TIMEOUT)),
        move || async move {
            let survey = survey_once_led(cluster, cancel).await?;
            for machine in &cluster.record().machines {
                let is_silent = matches!(survey.part(&machine.name), Some(Part::Silent(_)));
                // A manager without a login counts as missing, which only the user can accept.
                if is_silent
                    && machine.role == Some(Role::Manager)
                    && cluster.guest(machine, cancel).await.is_ok()
                {
                    let text = format!("{} runs, but its engine does not respond", machine.name);
                    return Ok(ControlFlow::Continue(ClusterError::refusal(
                        text,
                        "restart or stop the machine",
                    )));
                }
            }
            Ok::<_, ClusterError>(ControlFlow::Break(survey))
        },
    );
    polled.await?.met()
}

impl<'a> Examination<'a> {
    /// Lists the machines that respond, and are or should be nodes.
    fn list_members(&self) -> Vec<(&'a MachineRecord, &'a LocalState)> {
        let known = self
            .cluster
            .record()
            .machines
            .iter()
            .filter_map(|machine| Some((machine, self.survey.local(&machine.name)?)));
        known
            .filter(|(machine, local)| {
                machine.role.is_some() || local.state != LocalNodeState::Inactive
            })
            .collect()
    }

    fn find_role(&self, machine: &MachineRecord) -> Role {
        match self.survey.local(&machine.name) {
            Some(local) if local.is_manager || local.state == LocalNodeState::Locked => {
                Role::Manager
            }
            _ => self.survey.role_of(&machine.name).or(machine.role).unwrap_or(Role::Worker),
        }
    }

    /// Returns the address to which the store has followed a host, unless its node advertises that already.
    fn find_new_address(
        &self,
        (machine, local): &(&MachineRecord, &LocalState),
    ) -> Option<Ipv4Addr> {
        let marked =
            marks::addresses(&self.cluster.files(&machine.name)).get().ok()??.advertise.ip();
        let is_new = local.node.is_some() && local.address != marked.to_string();
        machine.ssh_address().filter(|address| is_new && marked == *address)
    }

    /// Returns the machines that advertise an address which they no longer have, with that address.
    async fn find_moved(
        &self,
        new: &BTreeMap<MachineName, Ipv4Addr>,
    ) -> Result<BTreeMap<MachineName, String>, ClusterError> {
        let mut moved = BTreeMap::new();
        let nodes = self.survey.swarms.iter().flat_map(|swarm| swarm.nodes.iter().flatten());
        let ready = nodes.filter(|node| node.state == NodeState::Ready).count();
        for (machine, local) in self.list_members() {
            let given =
                new.get(&machine.name).copied().or(self.find_new_address(&(machine, local)));
            let Some(expected) =
                given.or(self.cluster.record().address(machine)).map(|address| address.to_string())
            else {
                continue;
            };
            // An address that a router translates is on no interface either.
            let is_reached = ready > 1
                && self.survey.node_of(&machine.name).is_some_and(Node::is_reachable_manager);
            if given.is_none()
                && (is_reached
                    || local.address.is_empty()
                    || local.address == expected
                    || !local.is_manager)
            {
                continue;
            }
            let list = Command::new("ip").args(["-o", "address"]).as_root();
            let list = self
                .cluster
                .guest(machine, self.cancel)
                .await?
                .run(&list, self.cancel)
                .await?
                .text();
            let has = |address: &str| list.contains(&format!(" {address}/"));
            // A provider may translate the address at which a host is reached.
            if given.is_some() && given != machine.ssh_address() && !has(&expected) {
                return Err(ClusterError::request(format!(
                    "{} does not have the address {expected}",
                    machine.name
                )));
            }
            if !local.address.is_empty()
                && local.address != expected
                && (given.is_some() || !has(&local.address))
            {
                moved.insert(machine.name.clone(), local.address.clone());
            }
        }
        Ok(moved)
    }

    /// Returns a manager and its list, if the swarm has a quorum without the `moved` machines. A leader that has just lost
    /// its quorum still lists the others as reachable.
    fn find_quorum(
        &self,
        moved: &BTreeMap<MachineName, String>,
    ) -> Option<(&'a MachineName, &'a [Node])> {
        let swarm = self.survey.swarm_of_cluster(self.cluster.record())?;
        let nodes = swarm.nodes.as_ref()?;
        let own: Vec<_> = swarm.managers.iter().filter(|name| !moved.contains_key(*name)).collect();
        let is_foreign = |node: &&Node| {
            node.is_reachable_manager()
                && self.cluster.machine_of(node).is_none()
                && self.cluster.record().machine(&node.hostname).is_none()
        };
        (own.len() + nodes.iter().filter(is_foreign).count() >= needed(swarm.known_managers))
            .then_some((*own.first()?, nodes))
    }

    /// Plans that the nodes which cannot take part join a working swarm again.
    fn plan_rejoins(
        &self,
        manager: &MachineName,
        nodes: &[Node],
        moved: &BTreeMap<MachineName, String>,
    ) -> Recovery {
        let mut recovery = Recovery::new(manager, Source::Running);
        for (machine, local) in self.list_members() {
            let must_leave = local.is_broken()
                || local.state == LocalNodeState::Locked
                || moved.contains_key(&machine.name);
            let is_half_joined = local.node.is_some()
                && local.node != machine.node
                && nodes.iter().any(|node| Some(&node.id) == machine.node.as_ref());
            if must_leave {
                self.add_reset(&mut recovery, machine, local);
            } else if is_half_joined
                || local.state == LocalNodeState::Inactive
                || local.state == LocalNodeState::Pending && local.node.is_none()
            {
                recovery.joining.push((
                    machine.name.clone(),
                    machine.role.unwrap_or(Role::Worker),
                    machine.node.clone(),
                ));
            }
        }
        recovery
    }

    fn add_reset(&self, recovery: &mut Recovery, machine: &MachineRecord, local: &LocalState) {
        let name = &machine.name;
        recovery.saved.extend(local.may_be_manager().then(|| name.clone()));
        if *name != recovery.manager || !matches!(recovery.source, Source::InPlace(_)) {
            recovery.leaving.push(name.clone());
        }
        if *name != recovery.manager {
            recovery.joining.push((
                name.clone(),
                self.find_role(machine),
                local.node.clone().or(machine.node.clone()),
            ));
        }
    }

    /// Plans a swarm of one manager, which the others join again, except for the workers that `can_stay`.
    fn plan_restart(
        &self,
        manager: &MachineName,
        source: Source,
        finding: &str,
        can_stay: impl Fn(&LocalState) -> bool,
    ) -> Recovery {
        let mut recovery = Recovery::new(manager, source);
        recovery.findings.push((finding.into(), KEEPS_ALL));
        for (machine, local) in self.list_members() {
            if self.find_role(machine) == Role::Manager
                || machine.name == *manager
                || !can_stay(local)
            {
                self.add_reset(&mut recovery, machine, local);
            }
        }
        recovery
    }

    /// Refuses while managers that may have the swarm's state do not respond: they could continue as a second swarm.
    /// Returns their machines if they `are_gone`.
    async fn check_missing_managers(
        &self,
        are_gone: bool,
    ) -> Result<Vec<MachineName>, ClusterError> {
        let record = self.cluster.record();
        let members = self.list_members();
        let disks = self.cluster.home().provider(record.driver).disks(&record.name).await?;
        let known: Vec<_> = members.iter().flat_map(|(_, local)| &local.managers).collect();
        let may_run = |machine: &&MachineRecord| match self.survey.part(&machine.name) {
            Some(Part::Known(_)) => false,
            Some(Part::Off(MachineState::Absent)) if !disks.contains(&machine.name) => false,
            _ => {
                machine.role == Some(Role::Manager)
                    || known.iter().any(|one| Some(&one.node) == machine.node.as_ref())
            }
        };
        let gone = list_gone(self.cluster)?;
        let missing = record.machines.iter().filter(may_run).map(|machine| machine.name.clone());
        let missing: Vec<_> = missing.filter(|name| !gone.contains(name)).collect();
        let mut managers: Vec<_> = missing.iter().map(ToString::to_string).collect();
        for manager in known {
            let host =
                manager.address.parse::<std::net::SocketAddrV4>().ok().map(|address| *address.ip());
            let is_own =
                members.iter().any(|(_, local)| local.node.as_ref() == Some(&manager.node))
                    || record.machines.iter().any(|one| {
                        one.node.as_ref() == Some(&manager.node) || record.address(one) == host
                    });
            managers.extend(
                (!is_own && !managers.contains(&manager.address)).then(|| manager.address.clone()),
            );
        }
        if are_gone || managers.is_empty() {
            Ok(missing)
        } else {
            Err(RecoveryError::ManagersMayRun { managers }.into())
        }
    }

    /// Whether a machine has the files of a manager, and its engine has not found them damaged.
    async fn may_have_state(
        &self,
        machine: &MachineRecord,
        local: &LocalState,
    ) -> Result<bool, ClusterError> {
        let is_inactive = local.state == LocalNodeState::Inactive;
        if local.is_broken() && !local.has_expired() || !is_inactive && !local.may_be_manager() {
            return Ok(false);
        }
        if !is_inactive && self.find_role(machine) == Role::Manager {
            return Ok(true);
        }
        has_manager_files(self.cluster, machine, self.cancel).await
    }

    /// Returns the manager with the newest intact state; the first of equals.
    async fn read_newest_state(&self) -> Result<Option<Candidate<'a>>, ClusterError> {
        let mut candidates = Vec::new();
        let gone = list_gone(self.cluster)?;
        for (machine, local) in self.list_members() {
            if !gone.contains(&machine.name) && self.may_have_state(machine, local).await? {
                candidates.push((machine, local));
            }
        }
        let reads: Vec<_> = candidates
            .iter()
            .map(|(machine, _)| ManagerState::read_from(self.cluster, machine, self.cancel))
            .collect();
        let mut intact = Vec::new();
        for (state, (machine, local)) in join_all(reads).await.into_iter().zip(candidates) {
            match state {
                Err(ClusterError::Recovery(RecoveryError::DamagedState { .. })) => {}
                state => intact.push((machine, local, state?)),
            }
        }
        Ok(intact.into_iter().rev().max_by_key(|(.., state)| state.position()))
    }

    /// Plans to continue with the `newest` state, or else with a backup. A manager that `may_stay` and can keeps its files.
    fn plan_without_quorum(
        &self,
        newest: Option<Candidate<'a>>,
        may_stay: bool,
        options: &RecoveryOptions,
        moved: &BTreeMap<MachineName, String>,
    ) -> Result<Recovery, ClusterError> {
        let record = self.cluster.record();
        let (machine, local, mut state) = match (newest, &options.backup) {
            (Some(newest), _) if !newest.2.is_locked() || options.unlock_key.is_some() => newest,
            (_, Some(backup))
                if record.swarm.as_ref().is_some_and(|id| *id != backup.manifest.swarm) =>
            {
                return Err(ClusterError::refusal(
                    format!("{} is a backup of another swarm", backup.path.display()),
                    "",
                ));
            }
            (_, Some(backup)) => return self.plan_from_backup(backup, false),
            (Some(_), None) => return Err(RecoveryError::NeedsUnlockKey.into()),
            (None, None) => {
                let last = marks::last_backup(self.cluster.home(), &record.name).get()?;
                return Err(RecoveryError::NoState {
                    last_backup: last
                        .filter(|last| Some(&last.swarm) == record.swarm.as_ref())
                        .map(|last| last.path),
                }
                .into());
            }
        };
        let has_moved =
            moved.contains_key(&machine.name) || options.addresses.contains_key(&machine.name);
        let source = match &options.unlock_key {
            Some(key) if state.is_locked() => {
                state.unlock(key).map(|()| Source::Copy(state.into()))?
            }
            _ if may_stay && local.is_manager && !has_moved => Source::InPlace(state.into()),
            _ => Source::Copy(state.into()),
        };
        let finding = match local.state {
            _ if local.has_expired() => "the managers' certificates have expired",
            LocalNodeState::Locked => "the managers are locked",
            LocalNodeState::Error | LocalNodeState::Inactive => "no manager starts",
            _ if has_moved => "the nodes cannot reach their manager",
            _ => "the quorum is lost",
        };
        let address = match source {
            Source::InPlace(_) => local.address.clone(),
            _ => self.cluster.address(machine)?.to_string(),
        };
        // A worker that has lost its managers cannot renew its certificate either.
        let can_stay = |worker: &LocalState| {
            !has_moved
                && !local.has_expired()
                && worker.state == LocalNodeState::Active
                && !moved.values().any(|old| *old == worker.address)
                && worker.managers.iter().any(|one| one.address.starts_with(&format!("{address}:")))
        };
        let finding = format!("{finding}; {} has the newest state", machine.name);
        let mut recovery = self.plan_restart(&machine.name, source, &finding, can_stay);
        if !recovery.saved.contains(&machine.name) {
            recovery.saved.push(machine.name.clone());
        }
        Ok(recovery)
    }
}
