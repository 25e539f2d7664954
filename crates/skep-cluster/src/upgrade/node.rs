//! Upgrades one machine, or restores it.

use std::collections::BTreeMap;

use secrecy::SecretString;
use serde::Serialize;
use skep_context::Context;
use skep_model::{EngineVersion, MachineName};
use skep_service::Services;
use skep_swarm::{LocalNodeState, Node};

use super::{
    evacuation::Evacuation,
    health::{Required, await_ready, read_unlock_key, unlock_node},
    requests::{RequestCount, count_requests_during},
    systems::{SystemVersion, install_system, read_guest_system},
};
use crate::{
    Cluster, ClusterError, MachineRecord,
    error::{UpgradeError, with_causes},
    restarts::{StoppedTasks, give_back},
    state::survey::{Survey, survey},
    store::marks::{self, BeforeUpgrade},
};

/// The planned upgrade of a machine.
#[derive(Debug, Clone)]
pub struct NodeUpgrade {
    pub(crate) machine: MachineName,
    pub(super) before: BeforeUpgrade,
    pub(crate) to: SystemVersion,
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
    pub(crate) fn list_steps(&self) -> Vec<(String, &'static str)> {
        let (machine, from) = (&self.machine, self.before.version);
        let step = match self.to.engine {
            Some(to) if to == from => format!("~ upgrade {machine} with the same Docker {to}"),
            Some(to) if to < from => format!("~ downgrade {machine} from Docker {from} to {to}"),
            Some(to) => format!("~ upgrade {machine} from Docker {from} to {to}"),
            None => format!("~ upgrade {machine} from Docker {from} to its distribution's"),
        };
        [(step, "drains and restarts it")].into_iter().chain(self.notes.clone()).collect()
    }

    pub(crate) async fn run(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<UpgradedNode, ClusterError> {
        match Box::pin(self.prepare_and_replace(cluster, context)).await {
            Err(_) if context.cancel.is_cancelled() => Err(ClusterError::Cancelled),
            upgraded => upgraded,
        }
    }

    async fn prepare_and_replace(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<UpgradedNode, ClusterError> {
        let (name, cancel) = (&self.machine, context.cancel);
        let (machine, mark) =
            (cluster.machine(name.as_str())?, marks::upgrade(&cluster.files(name)));
        let is_resumed = mark.is_set();
        let mut found = survey(cluster, cancel).await?;
        // The swarm loses nothing with a machine that an interruption has left out of it.
        let is_out = is_resumed
            && found.local(name).is_none_or(|local| local.state != LocalNodeState::Active);
        if !is_out {
            found = await_ready(cluster, name, Required::NodeAndManagers, context)
                .await
                .map_err(|error| self.stopped_by(&error))?;
        }
        let is_installed = is_resumed
            && !is_out
            && read_guest_system(cluster, machine)
                .await
                .is_ok_and(|system| system == self.to.system);
        let node = find_node(&found, name).filter(|_| !is_out && !is_installed);
        let unlock_key = read_unlock_key(&found, context).await?;
        let mut attempt =
            Attempt { cluster, machine, before: self.before.clone(), unlock_key, context };
        let mut evacuation = Evacuation::default();
        if let Some((client, node)) = &node {
            evacuation = Evacuation::plan(client, node, cancel)
                .await
                .map_err(|error| self.stopped_by(&error))?;
            attempt.before.tasks.extend(evacuation.tasks.clone());
            attempt.before.services.extend(evacuation.services.clone());
            if node.manager.is_some() && !is_resumed {
                cluster.save_swarm_state(machine, "swarm-before-upgrade", cancel).await?;
            }
        }
        mark.set(attempt.before.clone())?;
        let work = Box::pin(async {
            if let Some((client, node)) = &node
                && let Err(error) = evacuation.run(client, cluster, machine, node, context).await
            {
                return Err(self.restore(&attempt, error, is_resumed).await);
            }
            let upgraded = if is_installed {
                attempt.await_node(&self.to).await
            } else {
                attempt.install(&self.to).await
            };
            match upgraded {
                Err(error) => Err(self.restore(&attempt, error, true).await),
                upgraded => upgraded,
            }
        });
        let client = node.as_ref().map(|(client, _)| client);
        let (after, requests) = count_requests_during(cluster, client, name, work, cancel).await?;
        Ok(UpgradedNode { machine: name.clone(), before: self.before.version, after, requests })
    }

    /// Returns a machine to its tasks, and with `was_replaced` to its old system. Returns the error of the upgrade.
    async fn restore(
        &self,
        attempt: &Attempt<'_>,
        error: ClusterError,
        was_replaced: bool,
    ) -> ClusterError {
        // Another system would be locked, too.
        let is_locked = matches!(&error, ClusterError::NotManager { local, .. } if local.state == LocalNodeState::Locked);
        if is_locked || attempt.context.cancel.is_cancelled() {
            return error;
        }
        attempt.context.events.warn(&self.machine, "its upgrade has failed: restoring it");
        let old =
            SystemVersion { system: self.before.system.clone(), engine: Some(self.before.version) };
        let restored = match was_replaced {
            true => attempt.install(&old).await.map(drop),
            false => attempt.return_tasks().await,
        };
        match restored {
            Ok(()) => self.stopped_by(&error),
            Err(other) => UpgradeError::NotRestored {
                machine: self.machine.clone(),
                reason: describe_cause(&error),
                restoration: describe_cause(&other),
            }
            .into(),
        }
    }

    fn stopped_by(&self, error: &ClusterError) -> ClusterError {
        UpgradeError::Stopped {
            machine: self.machine.clone(),
            version: self.before.version,
            reason: describe_cause(error),
        }
        .into()
    }
}

fn describe_cause(error: &ClusterError) -> String {
    match error {
        ClusterError::Upgrade(UpgradeError::NotReady { reason }) => reason.clone(),
        error => with_causes(error),
    }
}

/// A machine that has the mark of an upgrade.
struct Attempt<'a> {
    cluster: &'a Cluster,
    machine: &'a MachineRecord,
    before: BeforeUpgrade,
    unlock_key: Option<SecretString>,
    context: Context<'a>,
}

impl Attempt<'_> {
    async fn install(&self, to: &SystemVersion) -> Result<EngineVersion, ClusterError> {
        Box::pin(install_system(self.cluster, self.machine, to, self.context)).await?;
        self.await_node(to).await
    }

    /// Waits until the node and its services are back. Returns the engine's version.
    async fn await_node(&self, to: &SystemVersion) -> Result<EngineVersion, ClusterError> {
        let Self { cluster, machine, context, .. } = *self;
        let name = &machine.name;
        unlock_node(cluster, name, self.unlock_key.as_ref(), context).await?;
        let step = context.events.step(name, "waiting for its node");
        let found =
            step.end_with(Box::pin(await_ready(cluster, name, Required::Node, context)).await)?;
        let (version, is_node) = (read_version(&found, name)?, found.node_of(name).is_some());
        if to.engine.is_some_and(|expected| expected != version) {
            return Err(ClusterError::request(format!(
                "it runs Docker {version} instead: was that installed in the machine?"
            )));
        }
        if self.before.is_node && !is_node {
            return Err(ClusterError::request("its engine has lost its swarm"));
        }
        self.return_tasks().await.map(|()| version)
    }

    async fn return_tasks(&self) -> Result<(), ClusterError> {
        let Self { cluster, machine, context, .. } = *self;
        if self.before.is_node {
            give_back(cluster, machine, context.events).await?;
            let BeforeUpgrade { services, tasks, .. } = self.before.clone();
            Box::pin(
                StoppedTasks { services, ids: tasks.into_iter().collect(), ..Default::default() }
                    .until_running_again(cluster, context),
            )
            .await?;
            Services::new(&cluster.manager(context.cancel).await?.0)
                .release_held_tasks(context.cancel)
                .await?;
        }
        Ok(marks::upgrade(&cluster.files(&machine.name)).clear()?)
    }
}
