//! The steps that bring a swarm back from the state of one manager.
//!
//! ```text
//!  record the roles ─► save all states ─► nodes leave ─► one manager restarts the swarm ─► nodes join ─► old entries go
//!  └─────────────────── a copy of the state waits in the store ──────────────────────┘
//! ```
//!
//! Once the swarm runs, the record has all that another run needs: each machine's role and former node.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use serde_json::{Value, json};
use skep_context::{Context, Polled, break_if, deadline_after, poll_until, scaled};
use skep_guest::{Command, certificate::restart_engine};
use skep_model::{MachineName, Role, Span};
use skep_swarm::{
    Expected, JoinOptions, LocalNodeState, NodeId, NodeUpdate, Swarm, options::MANAGER_PORT,
};
use tokio_util::sync::CancellationToken;

use crate::{
    Cluster, ClusterError, MachineRecord,
    backup::Backup,
    certificates::lifetimes::machine_lifetimes,
    manager_state::ManagerState,
    state::{
        stale_nodes,
        survey::{ELECTION_TIMEOUT, survey},
    },
    store::marks,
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
    pub(crate) findings: Vec<(String, &'static str)>,
    /// The machine that has the swarm first.
    pub(crate) manager: MachineName,
    pub(crate) source: Source,
    /// The machines whose states are saved.
    pub(crate) saved: Vec<MachineName>,
    pub(crate) leaving: Vec<MachineName>,
    /// The machines that join, each with its role and the node that it replaces.
    pub(crate) joining: Vec<(MachineName, Role, Option<NodeId>)>,
    /// Nodes that no machine replaces.
    pub(crate) dropped: Vec<NodeId>,
    /// The manager's own node, if the state is another's. The state's node gets its settings.
    pub(crate) displaced: Option<NodeId>,
    /// New addresses among the nodes.
    pub(crate) addresses: BTreeMap<MachineName, Ipv4Addr>,
}

/// Where a manager gets the swarm's state from.
#[derive(Debug, Clone)]
pub(crate) enum Source {
    /// The swarm has its quorum.
    Running,
    /// Its node restarts with its own files, and keeps its tasks.
    InPlace,
    Copy(Arc<ManagerState>),
    /// With the machines for the backup's nodes, if its volumes are restored.
    Backup(Arc<Backup>, Option<BTreeMap<String, MachineName>>),
}

impl Source {
    fn state(&self) -> Option<&ManagerState> {
        match self {
            Self::Running | Self::InPlace => None,
            Self::Copy(state) => Some(state),
            Self::Backup(backup, _) => Some(&backup.state),
        }
    }
}

impl Recovery {
    pub(crate) fn new(manager: &MachineName, source: Source) -> Self {
        let (findings, saved, leaving, joining, dropped, addresses) = Default::default();
        Self {
            findings,
            manager: manager.clone(),
            source,
            saved,
            leaving,
            joining,
            dropped,
            displaced: None,
            addresses,
        }
    }

    /// Stores what cannot be observed after the nodes have left.
    pub(crate) fn begin(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        let (home, mut record) = (cluster.home(), cluster.record().clone());
        let mark = marks::recovery(home, &record.name);
        match &self.source {
            Source::Running | Source::InPlace => {}
            Source::Backup(backup, Some(_)) => mark.set(marks::Recovering {
                manager: self.manager.clone(),
                backup: Some(backup.path.clone()),
                displaced: None,
            })?,
            Source::Copy(_) | Source::Backup(_, None) => {
                let archive = self.source.state().map(ManagerState::pack).transpose()?;
                skep_store::write_private(&mark.attachment(), &archive.unwrap_or_default())?;
                mark.set(marks::Recovering {
                    manager: self.manager.clone(),
                    backup: None,
                    displaced: self.displaced.clone(),
                })?;
            }
        }
        for machine in &mut record.machines {
            machine.address = self.addresses.get(&machine.name).copied().or(machine.address);
            if let Some((_, role, former)) =
                self.joining.iter().find(|(name, ..)| *name == machine.name)
            {
                (machine.role, machine.node) = (Some(*role), former.clone());
            } else if let Some(state) = self.source.state().filter(|_| machine.name == self.manager)
            {
                (machine.role, machine.node) = (Some(Role::Manager), Some(state.node()));
            } else if machine.node == self.source.state().map(ManagerState::node) {
                machine.node = None;
            }
        }
        Ok(record.save(home)?)
    }

    /// Makes the manager the only one of the swarm.
    pub(crate) async fn restart_swarm(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let (machine, cancel) = (cluster.machine(self.manager.as_str())?, context.cancel);
        let swarm = Swarm::new(&cluster.engine(machine, cancel).await?);
        let step = context.events.step(&machine.name, "restarting the swarm");
        let restarted = Box::pin(async {
            let mut address = cluster.address(machine)?;
            match self.source.state().cloned() {
                None => {
                    address =
                        swarm.local(cancel).await?.address.parse::<IpAddr>().unwrap_or(address);
                }
                Some(mut state) => {
                    state.set_address(&SocketAddr::new(address, MANAGER_PORT).to_string())?;
                    state.write_to(cluster, machine, cancel).await?;
                }
            }
            swarm.restart_alone(address, cancel).await?;
            let nodes = swarm.nodes_once_led(scaled(ELECTION_TIMEOUT), cancel).await?;
            await_valid_certificate(cluster, machine, &step, context).await?;
            if let Some(state) = self.source.state() {
                let find = |id: &NodeId| nodes.iter().find(|node| node.id == *id);
                if let (Some(own), Some(other)) =
                    (find(&state.node()), self.displaced.as_ref().and_then(find))
                {
                    let label_rm = own
                        .labels
                        .keys()
                        .filter(|key| !other.labels.contains_key(*key))
                        .cloned()
                        .collect();
                    let (label_add, availability) =
                        (other.labels.clone(), Some(other.availability.clone()));
                    swarm
                        .update(
                            &own.id,
                            &NodeUpdate { availability, role: None, label_add, label_rm },
                            cancel,
                        )
                        .await?;
                }
                compact_log(cluster, machine, &swarm, cancel).await?;
            }
            for node in self.dropped.iter().chain(&self.displaced) {
                swarm.remove(node, true, cancel).await?;
            }
            Ok(marks::recovery(cluster.home(), &cluster.record().name).clear_with_attachment()?)
        });
        let restarted = restarted.await;
        step.end_with(restarted)
    }

    /// Waits for the nodes of all running machines, and then removes their former ones, whose tasks thereby move.
    pub(crate) async fn finish(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        let swarm =
            Swarm::new(&cluster.engine(cluster.machine(self.manager.as_str())?, cancel).await?);
        let (found, listed) = (survey(cluster, cancel).await?, swarm.nodes(cancel).await?);
        let is_current = |id: &NodeId| {
            found
                .parts
                .iter()
                .filter_map(|(_, part)| part.local())
                .any(|local| local.node.as_ref() == Some(id))
        };
        let (current, others): (Vec<_>, Vec<_>) =
            listed.iter().partition(|node| is_current(&node.id));
        let expected = current.iter().map(|node| match node.role.known() {
            Some(Role::Manager) => Expected::id(&node.id).as_manager(),
            _ => Expected::id(&node.id),
        });
        let (expected, step) =
            (Vec::from_iter(expected), context.events.step("", "waiting for the nodes"));
        step.end_with(swarm.wait_until_ready(&expected, scaled(RECONNECT_TIMEOUT), cancel).await)?;
        for node in others {
            if self.joining.iter().any(|(.., former)| former.as_ref() == Some(&node.id)) {
                stale_nodes::remove(&swarm, node, cancel).await?;
            }
        }
        Ok(found.save_in(cluster.home(), &cluster.record().name, |_| {})?)
    }
}

/// A manager leads with an expired certificate, but no node can join it. Its first renewal fails if that precedes its own
/// CA, and swarmkit repeats it after a random delay.
async fn await_valid_certificate(
    cluster: &Cluster,
    machine: &MachineRecord,
    step: &Span,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let polled = poll_until(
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
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let before: Value = swarm.engine().get_json("/swarm", &[], cancel).await?;
    let raft = &before["Spec"]["Raft"];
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

pub(crate) async fn save_state(
    cluster: &Cluster,
    machine: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let name = format!("swarm-{}", humantime::format_rfc3339_millis(cluster.home().now()))
        .replace(':', "");
    let step = context.events.step(machine, format!("saving its state as {name}.tar.gz"));
    step.end_with(
        cluster
            .save_swarm_state(cluster.machine(machine.as_str())?, &name, context.cancel)
            .await
            .map(drop),
    )
}

/// Makes a machine leave its swarm, in any state of its node.
pub(crate) async fn reset_node(
    cluster: &Cluster,
    machine: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (machine, cancel) = (cluster.machine(machine.as_str())?, context.cancel);
    let swarm = Swarm::new(&cluster.engine(machine, cancel).await?);
    let local = swarm.local(cancel).await?;
    let step = context.events.step(&machine.name, "leaving the swarm");
    step.end_with(swarm.leave(true, cancel).await)?;
    let guest = cluster.guest(machine, cancel).await?;
    // A manager that has failed on its Raft log keeps the swarm's port open. After an interruption only that shows it.
    let listens = Command::new("grep").args([
        "-q",
        &format!(":{MANAGER_PORT:04X} 0*:0000 0A"),
        "/proc/net/tcp",
        "/proc/net/tcp6",
    ]);
    if local.state == LocalNodeState::Error && !local.has_expired()
        || guest.run_any(&listens, cancel).await?.code == 0
    {
        let step = context.events.step(&machine.name, "restarting the engine");
        step.end_with(restart_engine(&guest, cancel).await)?;
    }
    Ok(())
}

/// Joins a machine with the labels and the availability of the node in its record.
pub(crate) async fn rejoin_node(
    cluster: &Cluster,
    machine: &MachineName,
    role: Role,
    manager: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (machine, manager, cancel) =
        (cluster.machine(machine.as_str())?, cluster.machine(manager.as_str())?, context.cancel);
    let swarm = Swarm::new(&cluster.engine(manager, cancel).await?);
    let (nodes, tokens) = tokio::try_join!(
        swarm.nodes_once_led(scaled(ELECTION_TIMEOUT), cancel),
        swarm.tokens(cancel)
    )?;
    // The first manager to join would complete a pending demotion of the only one.
    if let [only] = Vec::from_iter(nodes.iter().filter(|node| node.manager.is_some()))[..]
        && only.is_being_demoted()
    {
        swarm.update(&only.id, &NodeUpdate::promote(), cancel).await?;
    }
    let former = nodes.iter().find(|node| Some(&node.id) == machine.node.as_ref());
    let mut options = JoinOptions::new(
        SocketAddr::new(cluster.address(manager)?, MANAGER_PORT),
        tokens.of(role).clone(),
        cluster.address(machine)?,
    );
    options.availability = former.map_or(options.availability, |node| node.availability.clone());
    let step = context.events.step(&machine.name, format!("joining as {role}"));
    let joined = step.end_with(
        Swarm::new(&cluster.engine(machine, cancel).await?).join(&options, cancel).await,
    )?;
    let label_add = former.map(|node| node.labels.clone()).unwrap_or_default();
    Ok(swarm
        .update(&joined.node, &NodeUpdate { label_add, ..NodeUpdate::default() }, cancel)
        .await
        .map(drop)?)
}
