//! Upgrades one machine, or restores it.

use std::collections::BTreeMap;

use secrecy::SecretString;
use serde::Serialize;
use skep_access::{
    Cluster, ClusterError, MachineRecord,
    error::{UpgradeError, with_causes},
    state::{
        readiness::NodeWait,
        survey::{ELECTION_TIMEOUT, Survey, survey},
    },
    store::marks::{self, BeforeUpgrade},
};
use skep_context::{Context, scaled};
use skep_data::volumes::{adopt_volumes_on, read_machine};
use skep_guest::Command;
use skep_model::{EngineVersion, MachineName, MachineState, Role};
use skep_service::Services;
use skep_swarm::{LocalNodeState, Node};
use tokio_util::sync::CancellationToken;

use super::{
    evacuation::Evacuation,
    health::{await_ready, read_unlock_key, unlock_node},
    requests::{RequestCount, RequestCounter},
    systems::{SystemVersion, install_system, read_guest_system},
};
use crate::restarts::{StoppedTasks, give_back};

/// The name of a manager's saved state, in its engine's directory.
const SAVED_STATE: &str = "swarm-before-upgrade";

/// Succeeds if no engine has started the node since its state was saved: each start writes `docker-state.json`.
const IS_UNTOUCHED: &str =
    r#"[ -f "$1/$2.tar.gz" ] && ! [ "$1/swarm/docker-state.json" -nt "$1/$2.tar.gz" ]"#;

/// The planned upgrade of a machine.
#[derive(Debug, Clone)]
pub struct NodeUpgrade {
    pub machine: MachineName,
    pub(super) before: BeforeUpgrade,
    pub to: SystemVersion,
    /// Further lines of the plan, with their consequences.
    pub(super) notes: Vec<(String, &'static str)>,
}

/// A machine after its upgrade.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct UpgradedNode {
    pub machine: MachineName,
    pub before: EngineVersion,
    pub after: EngineVersion,
    /// The requests to each published service meanwhile.
    pub requests: BTreeMap<String, RequestCount>,
}

/// Returns the version of a machine's engine.
pub(super) fn read_version(
    survey: &Survey,
    machine: &MachineName,
) -> Result<EngineVersion, UpgradeError> {
    let version =
        survey.engine(machine).and_then(|engine| EngineVersion::of_release(engine.release()));
    version.ok_or_else(|| UpgradeError::NotReady {
        reason: format!("the engine of {machine} reports no version"),
    })
}

/// Returns a machine's node, and a manager that lists it.
pub(super) fn find_node<'s>(
    survey: &'s Survey,
    machine: &MachineName,
) -> Option<(Services, &'s Node)> {
    let manager = survey.swarm_of(machine)?.managers.iter().find_map(|name| survey.engine(name))?;
    Some((Services::new(manager), survey.node_of(machine)?))
}

impl NodeUpgrade {
    /// Returns its lines in a plan, each with its consequence.
    pub fn list_steps(&self) -> Vec<(String, &'static str)> {
        let machine = &self.machine;
        let from = self.before.version;
        let step = match self.to.engine {
            Some(to) if to == from => format!("~ upgrade {machine} with the same Docker {to}"),
            Some(to) if to < from => format!("~ downgrade {machine} from Docker {from} to {to}"),
            Some(to) => format!("~ upgrade {machine} from Docker {from} to {to}"),
            None => format!("~ upgrade {machine} from Docker {from} to its distribution's"),
        };
        [(step, "drains and restarts it")].into_iter().chain(self.notes.clone()).collect()
    }

    /// Waits until the swarm can spare the node, saves a manager's state, and marks the machine.
    ///
    /// # Errors
    /// [`UpgradeError::Stopped`], while the machine is unchanged.
    pub async fn begin(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<Attempt, ClusterError> {
        let name = &self.machine;
        let cancel = context.cancel;
        let machine = cluster.machine(name.as_str())?;
        let mark = marks::upgrade(&cluster.files(name));
        let is_resumed = mark.is_set();
        let mut found = survey(cluster, cancel).await?;
        // The swarm loses nothing with a machine that an interruption has left out of it.
        let is_out = is_resumed
            && found.local(name).is_none_or(|local| local.state != LocalNodeState::Active);
        if !is_out {
            found = await_ready(cluster, name, context)
                .await
                .map_err(|error| self.stopped_by(&error))?;
        }
        let is_installed = is_resumed
            && !is_out
            && read_guest_system(cluster, machine)
                .await
                .is_ok_and(|system| system == self.to.system);
        let node = find_node(&found, name).filter(|_| !is_out && !is_installed);
        let mut attempt = Attempt {
            cluster: cluster.clone(),
            machine: machine.clone(),
            before: self.before.clone(),
            to: self.to.clone(),
            running: read_version(&found, name).unwrap_or(self.before.version),
            is_manager: found.role_of(name).or(machine.role) == Some(Role::Manager),
            is_resumed,
            is_installed,
            data_root: None,
            unlock_key: read_unlock_key(&found, context).await?,
            drain: None,
            requests: None,
        };
        if let Some((client, node)) = node {
            let planned = async {
                let data = read_machine(cluster, machine, cancel).await?;
                Box::pin(adopt_volumes_on(cluster, &data, context)).await?;
                Evacuation::plan(&client, node, &data, cancel).await
            };
            let evacuation = planned.await.map_err(|error| self.stopped_by(&error))?;
            attempt.before.tasks.extend(evacuation.tasks.clone());
            attempt.before.services.extend(evacuation.services.clone());
            if attempt.is_manager {
                attempt.data_root = Some(cluster.data_root(machine, cancel).await?);
            }
            if node.manager.is_some() && !is_resumed {
                cluster.save_swarm_state(machine, SAVED_STATE, cancel).await?;
            }
            attempt.drain = Some((client, node.clone(), evacuation));
        }
        mark.set(attempt.before.clone())?;
        if let Some((client, ..)) = &attempt.drain {
            attempt.requests = Some(RequestCounter::start(cluster, client, name, cancel).await?);
        }
        Ok(attempt)
    }

    fn stopped_by(&self, error: &ClusterError) -> ClusterError {
        let machine = self.machine.clone();
        let reason = describe_cause(error);
        UpgradeError::Stopped { machine, version: self.before.version, reason }.into()
    }
}

fn describe_cause(error: &ClusterError) -> String {
    match error {
        ClusterError::Upgrade(UpgradeError::NotReady { reason }) => reason.clone(),
        error => with_causes(error),
    }
}

/// A machine that has the mark of an upgrade. Its phases are [`drain`](Self::drain),
/// [`replace_system`](Self::replace_system) and [`finish`](Self::finish).
#[derive(Debug)]
pub struct Attempt {
    cluster: Cluster,
    machine: MachineRecord,
    before: BeforeUpgrade,
    to: SystemVersion,
    /// The engine that it runs now.
    running: EngineVersion,
    is_manager: bool,
    /// Whether an earlier command has begun it.
    is_resumed: bool,
    /// Whether that command has installed the new system.
    is_installed: bool,
    /// That of a manager, if its engine has responded before the upgrade.
    data_root: Option<String>,
    unlock_key: Option<SecretString>,
    /// A manager, the machine's node and its tasks, unless there is nothing to drain.
    drain: Option<(Services, Node, Evacuation)>,
    requests: Option<RequestCounter>,
}

impl Attempt {
    /// Moves the node's tasks, except those with local data.
    ///
    /// # Errors
    /// [`UpgradeError::Stopped`] after the tasks have returned, else [`UpgradeError::NotRestored`].
    pub async fn drain(self, context: Context<'_>) -> Result<Self, ClusterError> {
        let Some((client, node, evacuation)) = &self.drain else { return Ok(self) };
        match evacuation.run(client, &self.cluster, &self.machine, node, context).await {
            Ok(()) => Ok(self),
            Err(error) if context.cancel.is_cancelled() => Err(error),
            Err(error) => {
                context.events.warn(&self.machine.name, "its upgrade has failed: restoring it");
                Err(self.conclude(&error, self.running, self.return_tasks(context).await))
            }
        }
    }

    /// Installs the new system, and waits for the node. If that fails, the old system returns.
    ///
    /// # Errors
    /// [`UpgradeError::Stopped`], [`UpgradeError::KeptNewer`], [`UpgradeError::NotRestored`].
    pub async fn replace_system(self, context: Context<'_>) -> Result<Self, ClusterError> {
        let upgraded = match self.is_installed {
            true => self.await_node(&self.to, context).await,
            false => self.install(&self.to, context).await,
        };
        match upgraded {
            Ok(running) => Ok(Self { running, ..self }),
            Err(error) => Err(self.restore(error, context).await),
        }
    }

    /// Gives the node its tasks back, and clears the mark.
    ///
    /// # Errors
    /// [`UpgradeError::Unfinished`].
    pub async fn finish(self, context: Context<'_>) -> Result<UpgradedNode, ClusterError> {
        let machine = self.machine.name.clone();
        // The engine works, so another restart would not help a service that is slow.
        if let Err(error) = self.return_tasks(context).await {
            let reason = describe_cause(&error);
            return Err(UpgradeError::Unfinished { machine, version: self.running, reason }.into());
        }
        let requests = match self.requests {
            Some(counter) => counter.finish().await?,
            None => BTreeMap::new(),
        };
        Ok(UpgradedNode { machine, before: self.before.version, after: self.running, requests })
    }

    /// Gives a machine whose new engine has failed its old system and its tasks. Returns the error of the upgrade.
    async fn restore(&self, error: ClusterError, context: Context<'_>) -> ClusterError {
        // Another system would be locked, too.
        let is_locked = matches!(&error, ClusterError::NotManager { local, .. } if local.state == LocalNodeState::Locked);
        if is_locked || context.cancel.is_cancelled() {
            return error;
        }
        let from = self.before.version;
        let is_newer = self.to.engine.is_none_or(|to| to.major() > from.major());
        if self.is_manager && is_newer && !self.has_untouched_state(context.cancel).await {
            let machine = self.machine.name.clone();
            return UpgradeError::KeptNewer {
                machine,
                before: from,
                reason: describe_cause(&error),
            }
            .into();
        }
        context.events.warn(&self.machine.name, "its upgrade has failed: restoring it");
        let old = SystemVersion { system: self.before.system.clone(), engine: Some(from) };
        let restored = async {
            self.install(&old, context).await?;
            self.return_tasks(context).await
        };
        self.conclude(&error, from, Box::pin(restored).await)
    }

    fn conclude(
        &self,
        error: &ClusterError,
        version: EngineVersion,
        restored: Result<(), ClusterError>,
    ) -> ClusterError {
        let machine = self.machine.name.clone();
        let reason = describe_cause(error);
        ClusterError::from(match restored {
            Ok(()) => UpgradeError::Stopped { machine, version, reason },
            Err(other) => {
                UpgradeError::NotRestored { machine, reason, restoration: describe_cause(&other) }
            }
        })
    }

    async fn install(
        &self,
        to: &SystemVersion,
        context: Context<'_>,
    ) -> Result<EngineVersion, ClusterError> {
        Box::pin(install_system(&self.cluster, &self.machine, to, context)).await?;
        self.await_node(to, context).await
    }

    /// Whether it is certain that the new engine has not run with a manager's state.
    async fn has_untouched_state(&self, cancel: &CancellationToken) -> bool {
        let Self { cluster, machine, .. } = self;
        let checked = async {
            let states = cluster.query_states().await?;
            if states.get(&machine.name) != Some(&MachineState::Running) {
                // Its new system was not installed, or has not started.
                return Ok(!self.is_resumed);
            }
            let Some(root) = &self.data_root else { return Ok(false) };
            let check = Command::script("comparing the swarm's state", IS_UNTOUCHED);
            let check = check.args([root.as_str(), SAVED_STATE]).as_root();
            cluster.guest(machine, cancel).await?.run(&check, cancel).await?;
            Ok::<_, ClusterError>(true)
        };
        matches!(checked.await, Ok(true))
    }

    /// Waits until the node is back. Returns the engine's version.
    async fn await_node(
        &self,
        to: &SystemVersion,
        context: Context<'_>,
    ) -> Result<EngineVersion, ClusterError> {
        let Self { cluster, machine, .. } = self;
        let name = &machine.name;
        unlock_node(cluster, name, self.unlock_key.as_ref(), context).await?;
        let step = context.events.step(name, "waiting for its node");
        // Only its own node counts: the loss of another manager must not restart this one again.
        let limited = context.within(2 * scaled(ELECTION_TIMEOUT));
        let wait = NodeWait::new(cluster, std::slice::from_ref(name), limited);
        // A machine that is in no swarm only needs an engine that responds.
        let waited =
            if self.before.is_node { wait.require_members().await } else { wait.poll().await };
        let found = step.end_with(waited)?;
        let version = read_version(&found, name)?;
        let is_node = found.node_of(name).is_some();
        if to.engine.is_some_and(|expected| expected != version) {
            return Err(ClusterError::request(format!(
                "it runs Docker {version} instead: was that installed in the machine?"
            )));
        }
        if self.before.is_node && !is_node {
            return Err(ClusterError::request("its engine has lost its swarm"));
        }
        Ok(version)
    }

    async fn return_tasks(&self, context: Context<'_>) -> Result<(), ClusterError> {
        Box::pin(crate::network::isolation::keep_isolated(
            &self.cluster,
            &self.machine,
            context.cancel,
        ))
        .await?;
        let Self { cluster, machine, .. } = self;
        if self.before.is_node {
            give_back(cluster, machine, context.events).await?;
            let BeforeUpgrade { services, tasks, .. } = self.before.clone();
            Box::pin(
                StoppedTasks { services, ids: tasks.into_iter().collect(), ..Default::default() }
                    .until_running_within(cluster, context.timeout, context),
            )
            .await?;
            Services::new(&cluster.manager(context.cancel).await?.0)
                .release_held_tasks(context.cancel)
                .await?;
        }
        Ok(marks::upgrade(&cluster.files(&machine.name)).clear()?)
    }
}
