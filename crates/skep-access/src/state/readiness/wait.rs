//! Waits until nodes are ready.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::BoxFuture;
use skep_context::{Context, Polled, Unmet, deadline_after, poll_for, scaled};
use skep_model::{Advice, MachineName, Reason, Role, event::SWARM_STEP};
use skep_swarm::{LocalNodeState, NodeState, SwarmError, quorum::needed};
use tokio::{sync::Mutex, time::Instant};

use super::{
    obstacle::Obstacle,
    reconnect::{is_stuck, lock_if_stuck, reconnect_node},
};
use crate::{
    Cluster, ClusterError, MachineRecord,
    state::{
        participation::is_on_its_way,
        survey::{ELECTION_TIMEOUT, Part, Survey, survey},
    },
};

/// Each poll queries all engines.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The time limit of commands that have none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// The time in which a node returns by itself: its agent pauses for up to 8 s, and an attempt takes up to 5 s.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(20);

type Obstacles = BTreeMap<MachineName, Obstacle>;

/// A wait for the nodes that a command has changed. It repairs those that [are stuck](is_stuck).
#[derive(Debug)]
pub struct NodeWait<'a> {
    cluster: &'a Cluster,
    changed: &'a [MachineName],
    /// Nodes that the command has not changed. They get time to find a new leader, and never fail the wait.
    others: Vec<MachineName>,
    /// Whether the command acts on single machines, which need not be nodes, and whose managers may be off.
    is_for_single_machines: bool,
    /// Whether a plan has shown the repair of the changed nodes.
    is_repair_shown: bool,
    /// Whether the caller's locks keep other commands from stopping a manager.
    holds_quorum: bool,
    context: Context<'a>,
}

/// What a wait remembers between its polls.
#[derive(Default)]
struct History {
    /// The obstacle of each node that is not ready, and when it was first seen.
    since: BTreeMap<MachineName, (Obstacle, Instant)>,
    repaired: BTreeSet<MachineName>,
}

impl History {
    fn note(&mut self, obstacles: &Obstacles) {
        self.since.retain(|name, (earlier, _)| obstacles.get(name) == Some(earlier));
        for (name, obstacle) in obstacles {
            self.since.entry(name.clone()).or_insert_with(|| (obstacle.clone(), Instant::now()));
        }
    }

    fn has_lasted(&self, name: &MachineName, limit: Duration) -> bool {
        self.since.get(name).is_some_and(|(_, since)| since.elapsed() >= scaled(limit))
    }
}

impl<'a> NodeWait<'a> {
    /// Prepares a wait with the time limit of `context`.
    pub fn new(cluster: &'a Cluster, changed: &'a [MachineName], context: Context<'a>) -> Self {
        let context = match context.timeout {
            Duration::MAX => context.within(scaled(DEFAULT_TIMEOUT)),
            _ => context,
        };
        Self {
            cluster,
            changed,
            others: Vec::new(),
            is_for_single_machines: false,
            is_repair_shown: false,
            holds_quorum: true,
            context,
        }
    }

    /// Sets whether the caller holds the lock of the quorum or those of all machines, as it does by default. Otherwise
    /// the repair of a manager takes the quorum's lock itself.
    #[must_use]
    pub fn with_quorum_held(self, holds_quorum: bool) -> Self {
        Self { holds_quorum, ..self }
    }

    /// Waits for a command that promises ready nodes, such as `up`. Returns the survey that shows them.
    ///
    /// # Errors
    /// [`SwarmError::NotReady`], without a wait if only another command can help; as [`survey`].
    pub async fn require_ready(self) -> Result<Survey, ClusterError> {
        self.require_all_but(|_| false).await
    }

    /// As [`require_ready`](Self::require_ready), but a machine that has left its swarm is a warning.
    pub async fn require_members(self) -> Result<Survey, ClusterError> {
        self.require_all_but(|obstacle| *obstacle == Obstacle::Outside).await
    }

    /// Waits after a change of single machines, and warns of the other nodes that are not ready, except the `stopped`
    /// ones. A changed node that needs another command is a warning, too: users start and unlock managers one by one.
    ///
    /// # Errors
    /// As [`require_ready`](Self::require_ready).
    pub async fn settle(mut self, stopped: &[MachineName]) -> Result<(), ClusterError> {
        let nodes = self.cluster.record().machines.iter().filter(|one| one.node.is_some());
        let others = nodes.map(|one| one.name.clone());
        self.others =
            others.filter(|name| !self.changed.contains(name) && !stopped.contains(name)).collect();
        self.is_for_single_machines = true;
        let step = self.context.events.step("", SWARM_STEP);
        let needs_command = |one: &Obstacle| one.is_lasting() || *one == Obstacle::NoLeader;
        step.end_with(self.require_all_but(needs_command).await).map(drop)
    }

    /// Repairs nodes that a plan has shown as stuck. They were down before, so one that stays down is a warning.
    ///
    /// # Errors
    /// As [`survey`].
    pub async fn repair(self) -> Result<(), ClusterError> {
        Self { is_repair_shown: true, ..self }.require_all_but(|_| true).await.map(drop)
    }

    async fn require_all_but(
        self,
        is_warning: fn(&Obstacle) -> bool,
    ) -> Result<Survey, ClusterError> {
        let begin = Instant::now();
        let mut waiting = Vec::new();
        let found = self.poll().await?;
        for (name, obstacle) in self.list_obstacles(&found) {
            let is_changed = self.changed.contains(&name);
            if is_changed && !is_warning(&obstacle) {
                waiting.push(format!("{name}: {obstacle}"));
            } else if obstacle != Obstacle::Outside || !self.is_for_single_machines {
                self.warn(&name, &obstacle);
            }
        }
        if waiting.is_empty() {
            return Ok(found);
        }
        let deadline = Duration::from_secs(begin.elapsed().as_secs() + 1).min(self.context.timeout);
        Err(SwarmError::NotReady { deadline, waiting }.into())
    }

    fn warn(&self, name: &MachineName, obstacle: &Obstacle) {
        let cluster = self.cluster.record().name.clone();
        let advice = match obstacle {
            Obstacle::Locked => Advice::Unlock(cluster),
            Obstacle::Outside | Obstacle::Unlisted => Advice::JoinAgain(cluster),
            _ => Advice::LookAt(cluster),
        };
        self.context.events.warn(name, Reason::new(obstacle.to_string(), advice));
    }

    fn list_obstacles(&self, found: &Survey) -> Obstacles {
        let judge = |name: &MachineName| Some((name.clone(), Obstacle::find(found, name)?));
        self.changed.iter().chain(&self.others).filter_map(judge).collect()
    }

    /// Polls as long as that can help a node, and returns the last survey.
    pub fn poll(&self) -> BoxFuture<'_, Result<Survey, ClusterError>> {
        Box::pin(async move {
            let cancel = self.context.cancel;
            let history = Mutex::new(History::default());
            let end = deadline_after(self.context.timeout);
            let polled = poll_for("ready nodes", cancel, POLL_INTERVAL, end, || async {
                let found = survey(self.cluster, cancel).await?;
                let obstacles = self.list_obstacles(&found);
                let mut history = history.lock().await;
                history.note(&obstacles);
                self.repair_one(&found, &mut history).await?;
                let awaited = obstacles
                    .iter()
                    .find(|(name, obstacle)| self.is_awaited(name, obstacle, &found, &history));
                let reason = awaited.map(|(name, obstacle)| format!("{name}: {obstacle}"));
                Ok::<_, ClusterError>(Unmet::continue_if(reason, found))
            });
            match polled.await? {
                Polled::Met(found) => Ok(found),
                Polled::Late(late) => Ok(late.seen),
                Polled::Cancelled(_) => Err(ClusterError::Cancelled),
            }
        })
    }

    fn is_awaited(
        &self,
        name: &MachineName,
        obstacle: &Obstacle,
        found: &Survey,
        history: &History,
    ) -> bool {
        match obstacle {
            _ if obstacle.is_lasting() => false,
            Obstacle::NoLeader if self.is_for_single_machines => {
                self.can_elect(found) && !history.has_lasted(name, ELECTION_TIMEOUT)
            }
            Obstacle::NoLeader => found.locked().is_empty() || self.can_elect(found),
            _ if self.changed.contains(name) => true,
            // A manager's engine blocks until it has noticed the loss of its leader.
            Obstacle::Silent(_) if found.has_leader() || !self.can_elect(found) => false,
            Obstacle::Silent(_) | Obstacle::Listed(NodeState::Unknown) => {
                !history.has_lasted(name, ELECTION_TIMEOUT)
            }
            _ => !history.has_lasted(name, RECONNECT_TIMEOUT),
        }
    }

    /// Whether enough managers run unlocked to elect a leader.
    fn can_elect(&self, found: &Survey) -> bool {
        let record = self.cluster.record();
        let was_manager = |machine: &MachineRecord| machine.role == Some(Role::Manager);
        let can_vote = |machine: &&MachineRecord| match found.part(&machine.name) {
            Some(Part::Known(local)) if local.state == LocalNodeState::Locked => false,
            Some(Part::Known(local)) => {
                local.is_manager || was_manager(machine) && is_on_its_way(local)
            }
            Some(Part::Silent(_)) => was_manager(machine),
            Some(Part::Off(_)) | None => false,
        };
        let known = found.swarm_of_cluster(record).map(|swarm| swarm.known_managers);
        let recorded = record.machines.iter().filter(|machine| was_manager(machine)).count();
        let members = known.filter(|count| *count > 0).unwrap_or(recorded);
        record.machines.iter().filter(can_vote).count() >= needed(members.max(1))
    }

    /// Repairs the first stuck node. Only the next survey tells whether the swarm can spare another one.
    async fn repair_one(&self, found: &Survey, history: &mut History) -> Result<(), ClusterError> {
        let Self { cluster, context, .. } = *self;
        for name in self.changed {
            let is_due =
                history.has_lasted(name, RECONNECT_TIMEOUT) && !history.repaired.contains(name);
            if !is_due || !is_stuck(cluster, found, name, context.cancel).await {
                continue;
            }
            let is_manager = found.local(name).is_some_and(|local| local.is_manager);
            let _quorum = if is_manager && !self.holds_quorum {
                let Some(lock) = lock_if_stuck(cluster, name, context.cancel).await? else {
                    continue;
                };
                Some(lock)
            } else {
                None
            };
            history.repaired.insert(name.clone());
            return reconnect_node(cluster, found, name, self.is_repair_shown, context).await;
        }
        Ok(())
    }
}
