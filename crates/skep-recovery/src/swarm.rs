//! The steps that bring a swarm back from the state of one manager.
//!
//! ```text
//!  save all states ─► unpack volumes ─► mark ─► nodes leave ─► one manager restarts ─► nodes join ─► old entries go
//!  └─────── can fail without harm ───────┘ └─── a copy of the state is in the store ───┘
//! ```
//!
//! Once the swarm runs, the record has all that another run needs: each machine's role and former node.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
    time::Duration,
};

use serde_json::{Value, json};
use skep_access::{
    Cluster, ClusterError, MachineRecord,
    certificates::lifetimes::machine_lifetimes,
    connect::nodes::SwarmAccess,
    state::{
        readiness::NodeWait,
        stale_nodes,
        survey::{ELECTION_TIMEOUT, survey},
    },
    store::marks::{self, NodeAddresses, Recovering, RecoveryStage, Replaced},
    team::publish_state,
};
use skep_context::{Context, Polled, break_if, deadline_after, poll_for, scaled};
use skep_data::{
    manager_state::{ManagerState, NodeLabels},
    volumes::{VolumeFiles, label_node},
};
use skep_guest::Command;
use skep_lifecycle::network::isolation::{remove_host_services, set_isolation};
use skep_model::{MachineName, Role, Span};
use skep_node::backup::dumps::DumpCommands;
use skep_service::{Services, pins::HERE};
use skep_swarm::{LocalState, NodeId, NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

use super::{
    addresses,
    pins::{Corrections, Successors, compare_pins, read_disks},
    redirect::{warn_of_routing_mesh, with_redirected_workers},
};
use crate::backup::{
    AwaitedServices, Backup, Remainder, restore_mark, schedules::begin_backup_generation,
    with_services_timeout,
};

/// A worker tries each lost manager before it finds the remaining one.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(180);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The files are called `TERM-INDEX.snap`.
const AWAIT_SNAPSHOT: &str = r#"
until index=$(ls "$1/swarm/raft/snap-v3-encrypted" | sed -n 's/.*-\(.*\)\.snap$/\1/p' | tail -n 1) &&
    [ $((0x${index:-0})) -gt "$2" ]; do sleep 0.05; done
"#;

/// How a swarm is brought back.
#[derive(Debug, Clone)]
pub struct Recovery {
    /// What was found, and what is kept or lost.
    pub findings: Vec<(String, &'static str)>,
    /// The machine that has the swarm first.
    pub manager: MachineName,
    pub source: Source,
    /// The machines whose states are saved.
    pub saved: Vec<MachineName>,
    pub leaving: Vec<MachineName>,
    /// The machines that join, each with its role and the node that it replaces.
    pub joining: Vec<(MachineName, Role, Option<NodeId>)>,
    /// Nodes that no machine replaces.
    pub dropped: Vec<NodeId>,
    /// The manager's own node, if the state is another's. The state's node gets its settings.
    pub displaced: Option<NodeId>,
    /// New addresses among the nodes.
    pub addresses: BTreeMap<MachineName, Ipv4Addr>,
    /// The addresses of the manager's node, and of those that join.
    pub(crate) node_addresses: BTreeMap<MachineName, NodeAddresses>,
    /// Managers that must not start again.
    pub gone: Vec<MachineName>,
    pub pins: Corrections,
    /// Whether the state's pins cannot be read, so that they are corrected once the swarm runs.
    pub has_unchecked_pins: bool,
    /// The swarm's Raft settings, if an interrupted run may have changed them.
    pub raft: Option<Value>,
    /// What a restoration replaces, and any other recovery returns to.
    pub replaced: Option<Replaced>,
    /// The state that a restoration replaces, unless the store has it already.
    pub(crate) replaced_state: Option<Arc<ManagerState>>,
    /// The volumes whose pins the caller sets afterwards.
    pub(crate) placed: BTreeSet<String>,
    /// The services whose dumps a restoration must load.
    pub dumps: BTreeSet<String>,
    /// The dump commands of the services that a restoration replaces.
    pub(crate) corrections: BTreeMap<String, DumpCommands>,
    /// Whether a restoration replaces a swarm that has objects, so that a failure has something to return to.
    pub(crate) replaces_objects: bool,
    /// Whether a restoration keeps the services from the world.
    pub(crate) isolates: bool,
    /// Whether it ends an unfinished restore.
    pub(crate) abandons_restore: bool,
}

/// Where a manager gets the swarm's state from.
#[derive(Debug, Clone)]
pub enum Source {
    /// The swarm has its quorum.
    Running,
    /// An interrupted run has restarted it.
    Restarted,
    /// Its node restarts with its own files. The engine replaces its tasks.
    InPlace(Arc<ManagerState>),
    Copy(Arc<ManagerState>),
    /// With the machines for the backup's nodes, if its volumes are restored.
    Backup(Arc<Backup>, Option<BTreeMap<String, MachineName>>),
}

impl Source {
    /// Returns the state that replaces the manager's files.
    pub(super) fn state(&self) -> Option<&ManagerState> {
        match self {
            Self::Running | Self::Restarted | Self::InPlace(_) => None,
            Self::Copy(state) => Some(state),
            Self::Backup(backup, _) => Some(&backup.state),
        }
    }

    pub(super) fn list_restored_volumes(&self) -> BTreeSet<(MachineName, String)> {
        let Self::Backup(backup, Some(machines)) = self else { return BTreeSet::new() };
        let volumes = backup.manifest.volumes.iter();
        volumes
            .filter_map(|one| Some((machines.get(&one.node)?.clone(), one.name.clone())))
            .collect()
    }
}

impl Recovery {
    /// Returns a recovery that only restarts the swarm on `manager`.
    pub fn new(manager: &MachineName, source: Source) -> Self {
        Self {
            findings: Vec::new(),
            manager: manager.clone(),
            source,
            saved: Vec::new(),
            leaving: Vec::new(),
            joining: Vec::new(),
            dropped: Vec::new(),
            displaced: None,
            addresses: BTreeMap::new(),
            node_addresses: BTreeMap::new(),
            gone: Vec::new(),
            pins: Corrections::default(),
            has_unchecked_pins: false,
            raft: None,
            replaced: None,
            replaced_state: None,
            placed: BTreeSet::new(),
            dumps: BTreeSet::new(),
            corrections: BTreeMap::new(),
            replaces_objects: false,
            isolates: false,
            abandons_restore: false,
        }
    }

    /// Returns the machines whose tasks are replaced.
    pub(super) fn list_interrupted(&self) -> Vec<MachineName> {
        let stays = matches!(self.source, Source::InPlace(_)).then_some(&self.manager);
        self.leaving.iter().chain(stays).cloned().collect()
    }

    /// Takes over what an interrupted run with the same state had left to do.
    pub(super) fn continue_from(&mut self, mark: &Recovering) {
        self.displaced.clone_from(&mark.displaced);
        self.dropped.clone_from(&mark.dropped);
        self.raft.clone_from(&mark.raft);
        self.has_unchecked_pins |= mark.has_unchecked_pins;
    }

    /// Unpacks the volumes of a backup, and stores what cannot be observed after the nodes have left.
    pub async fn begin(&self, cluster: &Cluster, context: Context<'_>) -> Result<(), ClusterError> {
        let unfinished = restore_mark::load(cluster)?;
        let begun = async {
            if let Source::Backup(backup, Some(machines)) = &self.source {
                Box::pin(backup.begin_restore(cluster, machines, context.cancel)).await?;
                Box::pin(backup.stage_volumes(cluster, machines, context)).await?;
                backup.supply_machines(cluster, &self.leaving, context).await?;
            }
            self.write_marks(cluster)?;
            Box::pin(publish_state(cluster.home(), &cluster.record().name)).await
        };
        let begun = begun.await;
        if begun.is_err() {
            // The services that keep running need the space, also after an interrupt.
            let lasting = CancellationToken::new();
            for (machine, name) in self.source.list_restored_volumes() {
                if let Err(error) = discard_staged(cluster, &machine, &name, &lasting).await {
                    let text = format!("the unpacked copy of volume {name} stays: {error}");
                    context.events.warn(&machine, text);
                }
            }
            // On new hosts, the mark keeps a deployment from starting without the data.
            if self.replaces_objects {
                restore_mark::store(cluster, unfinished).await?;
            }
        }
        begun
    }

    fn write_marks(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        let home = cluster.home();
        let mut record = cluster.record().clone();
        let mark = marks::recovery(home, &record.name);
        let (attached, backup) = match &self.source {
            Source::Backup(backup, Some(_)) => {
                (self.replaced_state.as_deref(), Some(backup.path.clone()))
            }
            source => (source.state(), None),
        };
        if backup.is_some() {
            // All volumes return to the backup, so no decision of a replacement holds any longer.
            marks::replacement::<marks::Nothing>(home, &record.name).clear()?;
        }
        if let Some(replaced) = self.replaced.as_ref().filter(|_| backup.is_none()) {
            replaced.apply_to(&mut record);
        }
        for (name, addresses) in &self.node_addresses {
            marks::addresses(&cluster.files(name)).set(*addresses)?;
        }
        match attached {
            Some(state) => skep_store::write_private(&mark.attachment(), &state.pack()?)?,
            None if !mark.is_set() => mark.clear_with_attachment()?,
            None => {}
        }
        if self.source.state().is_some() {
            mark.set(Recovering {
                manager: self.manager.clone(),
                backup,
                displaced: self.displaced.clone(),
                stage: RecoveryStage::Leaving,
                swarm: match &self.source {
                    Source::Backup(backup, _) => Some(backup.manifest.swarm.clone()),
                    _ => record.swarm.clone(),
                },
                dropped: self.dropped.clone(),
                raft: self.raft.clone(),
                has_unchecked_pins: self.has_unchecked_pins,
                replaced: self.replaced.clone(),
            })?;
        }
        for machine in &mut record.machines {
            machine.address = self.addresses.get(&machine.name).copied().or(machine.address);
            if let Some((_, role, former)) =
                self.joining.iter().find(|(name, ..)| *name == machine.name)
            {
                machine.role = Some(*role);
                machine.node.clone_from(former);
            } else if let Some(state) = self.source.state().filter(|_| machine.name == self.manager)
            {
                machine.role = Some(Role::Manager);
                machine.node = Some(state.node());
            } else if machine.node == self.source.state().map(ManagerState::node) {
                machine.node = None;
            }
            let gone = marks::gone(&cluster.files(&machine.name));
            if self.gone.contains(&machine.name) {
                gone.set(marks::Gone { node: machine.node.clone(), is_declared: true })?;
            } else if self.leaving.contains(&machine.name) {
                gone.clear()?;
            }
        }
        Ok(record.save(home)?)
    }

    /// Makes the manager the only one of the swarm.
    pub async fn restart_swarm(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let machine = cluster.machine(self.manager.as_str())?;
        let cancel = context.cancel;
        let swarm = Swarm::new(&cluster.engine(machine, cancel).await?);
        let is_restoration = matches!(self.source, Source::Backup(_, Some(_)));
        let returning = self.replaced.iter().filter(|_| !is_restoration);
        for volume in Vec::from_iter(returning.flat_map(|replaced| &replaced.volumes)) {
            let holder = cluster.machine(volume.machine.as_str())?;
            let files = VolumeFiles::of_machine(cluster, holder, &volume.name, cancel).await?;
            files.discard_staged(cancel).await?;
            Box::pin(files.undo_commit(&volume.existing, context)).await?;
        }
        Box::pin(self.update_isolation(cluster, context)).await?;
        let step = context.events.step(&machine.name, "restarting the swarm");
        let restarted = Box::pin(async {
            if let Some(mut state) = self.source.state().cloned() {
                state.set_labels(&self.pins.labels)?;
                if let Source::Backup(backup, Some(_)) = &self.source {
                    backup.hold_schedules(cluster, &mut state)?;
                    backup.hold_dumped(&mut state)?;
                }
                state.set_address(
                    &addresses::load_marked(cluster, machine)?.advertise.to_string(),
                )?;
                update_mark(cluster, |mark| {
                    mark.stage = RecoveryStage::Restarting;
                    mark.replaced = mark.replaced.take().filter(|_| is_restoration);
                })
                .await?;
                state.write_to(cluster, machine, cancel).await?;
            }
            if !matches!(self.source, Source::Restarted) {
                let addresses = addresses::load(cluster, machine)?;
                let restart = swarm.restart_alone_at(&addresses, cancel);
                with_redirected_workers(cluster, machine, restart, context).await?;
            }
            swarm.nodes_once_led(scaled(ELECTION_TIMEOUT), cancel).await?;
            if self.isolates {
                remove_host_services(&Services::new(swarm.engine()), context).await?;
            }
            self.inherit_settings(&swarm, cancel).await?;
            if self.has_unchecked_pins {
                correct_pins(cluster, &swarm, context).await?;
            }
            await_valid_certificate(cluster, machine, &step, context).await?;
            if !matches!(self.source, Source::InPlace(_)) {
                compact_log(cluster, machine, &swarm, self.raft.as_ref(), cancel).await?;
            }
            for node in &self.dropped {
                swarm.remove(node, true, cancel).await?;
            }
            Box::pin(begin_backup_generation(cluster, &swarm, cancel)).await?;
            // Only a restoration must be told from a new one, which would replace the swarm again.
            let mark = marks::recovery(cluster.home(), &cluster.record().name);
            if mark.get()?.is_some_and(|mark| mark.backup.is_some()) {
                restore_mark::update(cluster, |mark| mark.has_replaced = true).await?;
                update_mark(cluster, |mark| {
                    mark.stage = RecoveryStage::Joining;
                    mark.replaced = None;
                })
                .await?;
                return Ok(skep_store::file::remove(&mark.attachment())?);
            }
            Ok(mark.clear_with_attachment()?)
        });
        let restarted = restarted.await;
        step.end_with(restarted)
    }

    /// Loads the dumps of a restoration, ends it, and waits for the services of its `backup`.
    ///
    /// # Errors
    /// Those of a dump, after which the restore is unfinished; [`ClusterError::SeveralNotConverged`].
    pub async fn resume_services(
        &self,
        backup: &Backup,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let machines = match &self.source {
            Source::Backup(_, machines) => machines.as_ref(),
            _ => None,
        };
        let Self { dumps, corrections, manager, .. } = self;
        backup
            .resume_services(cluster, &Remainder { dumps, corrections, machines, manager }, context)
            .await
    }

    /// Waits for the services that ran in the state from which the swarm has restarted.
    pub async fn await_services(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let context = with_services_timeout(context);
        let access = &SwarmAccess::of_cluster(cluster, context.cancel).await?;
        let stored =
            self.source.state().and_then(|state| state.read_objects().ok()?.list_services());
        let counts =
            stored.map(|all| all.into_iter().map(|one| (one.name, one.running_tasks)).collect());
        let awaited = AwaitedServices::start(access, counts, context).await?;
        Box::pin(awaited.await_new_tasks(access, context)).await?;
        Box::pin(awaited.converge(access, context)).await
    }

    /// Isolates a copy before its first task. Any other swarm that replaces a copy ends the isolation.
    async fn update_isolation(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let isolated =
            marks::isolation(cluster.home(), &cluster.record().name).get()?.map(|mark| mark.swarm);
        let swarm = match (&self.source, &self.replaced) {
            (Source::Backup(backup, Some(_)), _) => {
                self.isolates.then_some(&*backup.manifest.swarm)
            }
            (_, Some(earlier)) if earlier.swarm != isolated => None,
            _ => return Ok(()),
        };
        set_isolation(cluster, swarm, context).await
    }

    /// Gives the manager the labels and the availability of the node that it displaces, and removes that.
    async fn inherit_settings(
        &self,
        swarm: &Swarm,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let Some(displaced) = &self.displaced else { return Ok(()) };
        let (local, nodes) = tokio::try_join!(swarm.local(cancel), swarm.nodes(cancel))?;
        let find = |id: &NodeId| nodes.iter().find(|node| node.id == *id);
        if let (Some(own), Some(other)) = (local.node.as_ref().and_then(find), find(displaced)) {
            let removed = own.labels.keys().filter(|key| !other.labels.contains_key(*key));
            let update = NodeUpdate {
                availability: Some(other.availability.clone()),
                role: None,
                label_add: other.labels.clone(),
                label_rm: removed.cloned().collect(),
            };
            swarm.update(&own.id, &update, cancel).await?;
            swarm.remove(displaced, true, cancel).await?;
        }
        Ok(())
    }

    /// Waits for the nodes of all running machines, and then removes their former ones, whose tasks thereby move.
    pub async fn finish(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        let swarm =
            Swarm::new(&cluster.engine(cluster.machine(self.manager.as_str())?, cancel).await?);
        let found = survey(cluster, cancel).await?;
        let listed = swarm.nodes(cancel).await?;
        let is_current = |id: &NodeId| {
            found
                .parts
                .iter()
                .filter_map(|(_, part)| part.local())
                .any(|local| local.node.as_ref() == Some(id))
        };
        let is_listed =
            |local: &LocalState| listed.iter().any(|node| local.node.as_ref() == Some(&node.id));
        let members = found.parts.iter().filter(|(_, part)| part.local().is_some_and(is_listed));
        let members = members.filter(|(name, _)| !marks::gone(&cluster.files(name)).is_set());
        let members = Vec::from_iter(members.map(|(name, _)| name.clone()));
        let step = context.events.step("", "waiting for the nodes");
        let wait = NodeWait::new(cluster, &members, context.within(scaled(RECONNECT_TIMEOUT)));
        step.end_with(wait.require_ready().await)?;
        for node in listed.iter().filter(|node| !is_current(&node.id)) {
            if self.joining.iter().any(|(.., former)| former.as_ref() == Some(&node.id)) {
                stale_nodes::remove(&swarm, node, cancel).await?;
            }
        }
        for (machine, volume) in &self.pins.after_joining {
            if let Some(node) = found.local(machine).and_then(|local| local.node.as_ref()) {
                let volumes = [volume.clone()].into();
                label_node(swarm.engine(), node, &volumes, Some(HERE), cancel).await?;
            }
        }
        if matches!(self.source, Source::InPlace(_)) {
            warn_of_routing_mesh(&self.manager, context);
        }
        found.save_in(cluster.home(), &cluster.record().name, |_| {})?;
        if self.abandons_restore {
            let cluster = &Cluster::open(cluster.home(), &cluster.record().name)?;
            Box::pin(restore_mark::abandon(cluster, context)).await?;
        }
        clear_marks(cluster, cancel).await
    }
}

/// The hosts get the change at once, so that a colleague continues from there.
async fn update_mark(
    cluster: &Cluster,
    change: impl FnOnce(&mut Recovering),
) -> Result<(), ClusterError> {
    let mark = marks::recovery(cluster.home(), &cluster.record().name);
    let Some(mut recovering) = mark.get()? else { return Ok(()) };
    change(&mut recovering);
    mark.set(recovering)?;
    Box::pin(publish_state(cluster.home(), &cluster.record().name)).await
}

/// Clears the marks of a recovery whose nodes have all joined, and removes what an abandoned restoration has unpacked.
pub(super) async fn clear_marks(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let mark = marks::recovery(cluster.home(), &cluster.record().name);
    for volume in mark.get()?.and_then(|mark| mark.replaced).map_or(Vec::new(), |one| one.volumes) {
        if cluster.record().machine(volume.machine.as_str()).is_some() {
            discard_staged(cluster, &volume.machine, &volume.name, cancel).await?;
        }
    }
    for machine in &cluster.record().machines {
        marks::addresses(&cluster.files(&machine.name)).clear()?;
    }
    Ok(mark.clear_with_attachment()?)
}

async fn discard_staged(
    cluster: &Cluster,
    machine: &MachineName,
    volume: &str,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let machine = cluster.machine(machine.as_str())?;
    VolumeFiles::of_machine(cluster, machine, volume, cancel).await?.discard_staged(cancel).await
}

/// Corrects the pins of a swarm that only its first manager has joined. The others inherit those of their former nodes.
async fn correct_pins(
    cluster: &Cluster,
    swarm: &Swarm,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let nodes = swarm.nodes(context.cancel).await?;
    let labels: NodeLabels = nodes.into_iter().map(|node| (node.id, node.labels)).collect();
    let machines = cluster.record().machines.iter();
    let successors: Successors =
        machines.filter_map(|one| Some((one.node.clone()?, Some(one.name.clone())))).collect();
    let disks = read_disks(cluster, |_| true, &labels, context.cancel).await?;
    let found = compare_pins(&labels, &successors, &disks, &BTreeSet::new());
    for (node, label_add) in found.labels {
        let removed = labels[&node].keys().filter(|key| !label_add.contains_key(*key));
        let label_rm = removed.cloned().collect();
        let update = NodeUpdate { label_add, label_rm, ..NodeUpdate::default() };
        swarm.update(&node, &update, context.cancel).await?;
    }
    for (text, consequence) in found.changes.into_iter().chain(found.doubts) {
        context.events.warn("", format!("{text}: {consequence}"));
    }
    Ok(())
}

/// A manager leads with an expired certificate, but no node can join it. Its first renewal fails if that precedes its own
/// CA, and swarmkit repeats it after a random delay.
async fn await_valid_certificate(
    cluster: &Cluster,
    machine: &MachineRecord,
    step: &Span,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let polled = poll_for(
        "a valid certificate",
        context.cancel,
        POLL_INTERVAL,
        deadline_after(scaled(RECONNECT_TIMEOUT)),
        || async {
            let found = machine_lifetimes(cluster, machine, context.cancel).await?;
            let has_expired =
                found.iter().any(|one| one.holder == "node" && one.until < cluster.home().now());
            if has_expired {
                step.progress("waiting for its new certificate");
            }
            Ok::<_, ClusterError>(break_if(!has_expired))
        },
    );
    match polled.await? {
        Polled::Met(()) => Ok(()),
        Polled::Cancelled(()) => Err(ClusterError::Cancelled),
        Polled::Late(()) => {
            Err(ClusterError::request(format!("{} has not renewed its certificate", machine.name)))
        }
    }
}

/// Replaces the log by a snapshot. Managers that join would otherwise replay the old addresses, and connect to them.
async fn compact_log(
    cluster: &Cluster,
    machine: &MachineRecord,
    swarm: &Swarm,
    marked: Option<&Value>,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let before: Value = swarm.engine().get_json("/swarm", &[], cancel).await?;
    let raft = marked.unwrap_or(&before["Spec"]["Raft"]);
    update_mark(cluster, |mark| mark.raft = Some(raft.clone())).await?;
    swarm
        .set_raft_options(&json!({"SnapshotInterval": 1, "LogEntriesForSlowFollowers": 1}), cancel)
        .await?;
    let changed: Value = swarm.engine().get_json("/swarm", &[], cancel).await?;
    // A snapshot is taken after an entry, if none is in progress.
    swarm.set_raft_options(&json!({"LogEntriesForSlowFollowers": 2}), cancel).await?;
    let index = changed["Version"]["Index"].as_u64().unwrap_or_default().saturating_sub(1);
    let wait = Command::script("waiting for a Raft snapshot", AWAIT_SNAPSHOT)
        .args([cluster.data_root(machine, cancel).await?, index.to_string()]);
    cluster.guest(machine, cancel).await?.run(&wait.as_root(), cancel).await?;
    Ok(swarm.set_raft_options(raft, cancel).await?)
}
