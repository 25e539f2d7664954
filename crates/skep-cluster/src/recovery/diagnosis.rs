//! Finds out what a swarm suffers from, and which state it continues with.

use std::{collections::BTreeMap, net::Ipv4Addr, ops::ControlFlow, sync::Arc, time::Duration};

use futures_util::future::join_all;
use secrecy::SecretString;
use skep_context::{deadline_after, poll_until, scaled};
use skep_guest::Command;
use skep_model::{MachineName, MachineState, Role};
use skep_swarm::{LocalNodeState, LocalState, Node, NodeState, quorum::needed};
use tokio_util::sync::CancellationToken;

use super::swarm::{Recovery, Source};
use crate::{
    Cluster, ClusterError, MachineRecord,
    backup::{Backup, describe_objects, list_objects},
    error::RecoveryError,
    manager_state::{MAX_BYTES, ManagerState},
    state::survey::{ELECTION_TIMEOUT, Part, Survey, survey_once_led},
    store::marks,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

const KEEPS_ALL: &str = "keeps services, secrets, configs, networks and node labels";
const LOSES_CHANGES: &str = "later changes are lost";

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
}

/// A cluster and the responses of its engines.
struct Examination<'a> {
    cluster: &'a Cluster,
    survey: &'a Survey,
    cancel: &'a CancellationToken,
}

/// Returns an error if only a recovery can repair a cluster, although its engines do not say so.
///
/// # Errors
/// [`RecoveryError::Interrupted`], [`RecoveryError::AddressChanged`].
pub async fn check_recovered(
    cluster: &Cluster,
    survey: &Survey,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    if let Some(mark) = marks::recovery(cluster.home(), &cluster.record().name).get()? {
        return Err(RecoveryError::Interrupted { backup: mark.backup }.into());
    }
    let nodes = survey.swarm_of_cluster(cluster.record()).and_then(|swarm| swarm.nodes.as_ref());
    if nodes.is_some_and(|nodes| nodes.iter().all(|node| node.state == NodeState::Ready))
        || survey.parts.iter().any(|(_, part)| part.local().is_none())
    {
        return Ok(());
    }
    match (Examination { cluster, survey, cancel })
        .find_moved(&BTreeMap::new())
        .await?
        .into_iter()
        .next()
    {
        Some((machine, address)) => Err(RecoveryError::AddressChanged { machine, address }.into()),
        None => Ok(()),
    }
}

/// Returns `None` if there is nothing to recover.
pub(crate) async fn plan_recovery(
    cluster: &Cluster,
    options: &RecoveryOptions,
    cancel: &CancellationToken,
) -> Result<Option<Recovery>, ClusterError> {
    cluster.machines(options.addresses.keys().map(MachineName::as_str))?;
    let survey = &Box::pin(survey_running(cluster, cancel)).await?;
    let (examination, record) = (Examination { cluster, survey, cancel }, cluster.record());
    let mark = marks::recovery(cluster.home(), &record.name);
    let moved = examination.find_moved(&options.addresses).await?;
    let mut recovery = match (mark.get()?, examination.find_quorum(&moved)) {
        (Some(marks::Recovering { backup: backup @ Some(_), .. }), _) => {
            return Err(RecoveryError::Interrupted { backup }.into());
        }
        (Some(marks::Recovering { manager, displaced, .. }), _) => {
            let path = mark.attachment();
            let state = ManagerState::unpack(
                &*skep_read::bytes(&path, MAX_BYTES)
                    .map_err(ClusterError::of_file("read", &path))?,
            )?;
            let recovery = examination.plan_restart(
                &manager,
                Source::Copy(state.into()),
                "an earlier recovery was interrupted",
                |_| false,
            );
            let joining =
                recovery.joining.iter().filter_map(|(name, ..)| record.machine(name.as_str()));
            let joining = joining
                .map(|one| (one.name.clone(), one.role.unwrap_or(Role::Worker), one.node.clone()))
                .collect();
            Recovery { displaced, joining, ..recovery }
        }
        (None, Some((manager, nodes))) => examination.plan_rejoins(manager, nodes, &moved),
        (None, None) if examination.list_members().is_empty() && record.swarm.is_none() => {
            return Ok(None);
        }
        (None, None) => {
            survey.only_one_swarm(record)?;
            examination.check_missing_managers(options.managers_are_gone).await?;
            examination.plan_without_quorum(options, &moved).await?
        }
    };
    recovery.addresses.clone_from(&options.addresses);
    let moves = moved.into_iter().map(|(machine, address)| {
        (RecoveryError::AddressChanged { machine, address }.to_string(), "")
    });
    recovery.findings.splice(..0, moves);
    Ok(Some(recovery).filter(|recovery| {
        !matches!(recovery.source, Source::Running) || !recovery.joining.is_empty()
    }))
}

/// Plans to replace a cluster's swarm, which must be empty or broken unless `force` is set.
pub(crate) async fn plan_restoration(
    cluster: &Cluster,
    backup: &Arc<Backup>,
    force: bool,
    cancel: &CancellationToken,
) -> Result<Recovery, ClusterError> {
    let survey = &Box::pin(survey_running(cluster, cancel)).await?;
    let (examination, name) = (Examination { cluster, survey, cancel }, &cluster.record().name);
    if !force && !marks::recovery(cluster.home(), name).is_set() {
        examination.check_missing_managers(false).await?;
        for manager in Vec::from_iter(
            survey
                .swarms
                .iter()
                .filter(|swarm| swarm.nodes.is_some())
                .filter_map(|swarm| survey.engine(swarm.managers.first()?)),
        ) {
            let mut objects = list_objects(manager, cancel).await?;
            objects.retain(|_, object| object.kind != "node");
            if !objects.is_empty() {
                return Err(RecoveryError::SwarmRuns {
                    cluster: name.clone(),
                    content: describe_objects(&objects),
                }
                .into());
            }
        }
    }
    examination.plan_from_backup(backup, true)
}

/// Waits for the engines of all managers that accept a login, because such a manager is not gone, and may have the newest
/// state. An engine blocks until it has noticed the loss of its leader.
async fn survey_running(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<Survey, ClusterError> {
    let polled = poll_until(
        cancel,
        POLL_INTERVAL,
        deadline_after(scaled(ELECTION_TIMEOUT)),
        move || async move {
            let survey = survey_once_led(cluster, cancel).await?;
            for machine in &cluster.record().machines {
                let is_silent = matches!(survey.part(&machine.name), Some(Part::Silent(_)));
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

    /// Returns the machines that advertise an address which they no longer have, with that address.
    async fn find_moved(
        &self,
        new: &BTreeMap<MachineName, Ipv4Addr>,
    ) -> Result<BTreeMap<MachineName, String>, ClusterError> {
        let mut moved = BTreeMap::new();
        let nodes = self.survey.swarms.iter().flat_map(|swarm| swarm.nodes.iter().flatten());
        let ready = nodes.filter(|node| node.state == NodeState::Ready).count();
        for (machine, local) in self.list_members() {
            let given = new.get(&machine.name).copied();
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
            if given.is_some() && !has(&expected) {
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
        if *name != recovery.manager || !matches!(recovery.source, Source::InPlace) {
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
    async fn check_missing_managers(&self, are_gone: bool) -> Result<(), ClusterError> {
        let (record, members) = (self.cluster.record(), self.list_members());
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
        let mut managers: Vec<_> = record
            .machines
            .iter()
            .filter(may_run)
            .map(|machine| machine.name.to_string())
            .collect();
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
            Ok(())
        } else {
            Err(RecoveryError::ManagersMayRun { managers }.into())
        }
    }

    /// Returns the manager with the newest intact state; the first of equals.
    async fn read_newest_state(
        &self,
    ) -> Result<Option<(&'a MachineRecord, &'a LocalState, ManagerState)>, ClusterError> {
        let mut candidates = Vec::new();
        for (machine, local) in self.list_members() {
            let is_damaged = local.is_broken() && !local.has_expired();
            if local.may_be_manager()
                && !is_damaged
                && (self.find_role(machine) == Role::Manager
                    || self.cluster.has_manager_certificate(machine, self.cancel).await)
            {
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

    async fn plan_without_quorum(
        &self,
        options: &RecoveryOptions,
        moved: &BTreeMap<MachineName, String>,
    ) -> Result<Recovery, ClusterError> {
        let record = self.cluster.record();
        let (machine, local, mut state) = match (self.read_newest_state().await?, &options.backup) {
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
            _ if local.is_manager && !has_moved => Source::InPlace,
            _ => Source::Copy(state.into()),
        };
        let finding = match local.state {
            _ if local.has_expired() => "the managers' certificates have expired",
            LocalNodeState::Locked => "the managers are locked",
            LocalNodeState::Error => "no manager starts",
            _ if has_moved => "the nodes cannot reach their manager",
            _ => "the quorum is lost",
        };
        let address = match source {
            Source::InPlace => local.address.clone(),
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
        Ok(self.plan_restart(
            &machine.name,
            source,
            &format!("{finding}; {} has the newest state", machine.name),
            can_stay,
        ))
    }

    /// Gives each node of a backup the machine with its name, or else the next free one. The state's own node gets one first.
    fn plan_from_backup(
        &self,
        backup: &Arc<Backup>,
        with_volumes: bool,
    ) -> Result<Recovery, ClusterError> {
        let (manifest, own) = (&backup.manifest, backup.state.node());
        let mut free: Vec<_> =
            self.list_members().into_iter().map(|(machine, _)| machine).collect();
        let mut nodes: Vec<_> = manifest.nodes.iter().collect();
        free.sort_by_key(|machine| self.find_role(machine) != Role::Manager);
        nodes.sort_by_key(|node| (node.id != own, node.role != Role::Manager));
        let mut machines = BTreeMap::new();
        for node in &nodes {
            let is_spare = |machine: &&MachineRecord| {
                nodes.iter().all(|other| other.name != machine.name.as_str())
            };
            let place = free
                .iter()
                .position(|machine| machine.name.as_str() == node.name)
                .or_else(|| free.iter().position(is_spare));
            machines
                .extend(place.map(|place| (node.name.clone(), free.remove(place).name.clone())));
        }
        let volumes = manifest.volumes.iter().filter(|_| with_volumes);
        let find = |node: &str| {
            machines.get(node).ok_or_else(|| {
                ClusterError::refusal(
                    format!("no running machine is left for node {node} of the backup"),
                    "start or add machines",
                )
            })
        };
        let first = nodes.iter().copied().find(|node| machines.contains_key(&node.name));
        let manager = find(first.or(nodes.first().copied()).map_or("", |node| &node.name))?;
        volumes.clone().try_for_each(|volume| find(&volume.node).map(drop))?;
        self.check_engine(manager, &manifest.engine)?;

        let source = Source::Backup(backup.clone(), with_volumes.then(|| machines.clone()));
        let mut recovery = self.plan_restart(manager, source, "", |_| false);
        recovery.displaced = first.map(|node| node.id.clone()).filter(|id| *id != own);
        recovery.findings = vec![(format!("the backup has {manifest}"), LOSES_CHANGES)];
        for (machine, role, former) in &mut recovery.joining {
            let node = nodes.iter().find(|node| machines.get(&node.name) == Some(machine));
            (*role, *former) =
                (node.map_or(*role, |node| node.role), node.map(|node| node.id.clone()));
        }
        for node in nodes {
            match machines.get(&node.name) {
                Some(machine) if machine.as_str() == node.name => {}
                Some(machine) => recovery.findings.push((
                    format!("{machine} replaces node {}", node.name),
                    "constraints on its name no longer match",
                )),
                None if node.id != own && self.cluster.record().machine(&node.name).is_some() => {}
                None => {
                    recovery.findings.push((
                        format!("no machine replaces node {}", node.name),
                        "its labels are lost",
                    ));
                    recovery.dropped.extend((node.id != own).then(|| node.id.clone()));
                }
            }
        }
        let unpinned = volumes.filter(|volume| volume.unpinned);
        recovery.findings.extend(unpinned.map(|volume| {
            (
                format!("volume {}:{} is not pinned", volume.node, volume.name),
                "its services may start on another node",
            )
        }));
        Ok(recovery)
    }

    /// An older engine drops the fields that it does not know.
    fn check_engine(&self, machine: &MachineName, backup: &str) -> Result<(), RecoveryError> {
        let major = |release: &str| Some(skep_model::EngineVersion::of_release(release)?.major());
        let engine = self.survey.engine(machine).map_or("", |engine| engine.release());
        match major(engine).zip(major(backup)).is_some_and(|(engine, backup)| engine < backup) {
            true => Err(RecoveryError::OlderEngine {
                machine: machine.clone(),
                engine: engine.into(),
                backup: backup.into(),
            }),
            false => Ok(()),
        }
    }
}
