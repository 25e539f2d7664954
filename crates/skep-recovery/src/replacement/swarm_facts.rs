//! The nodes and services of the swarm that continues: those of a working swarm, of a surviving manager, or of a backup.

use std::{collections::BTreeMap, time::Duration};

use skep_access::{ClusterError, error::RecoveryError};
use skep_context::{Context, Polled, break_if, deadline_after, poll_for, scaled};
use skep_data::manager_state::{ManagerState, NodeLabels, StoredService};
use skep_engine::Engine;
use skep_model::MachineName;
use skep_service::Services;
use skep_swarm::{Availability, NodeId, NodeState};

use crate::replacement_mark::Succession;

/// A swarm notices a lost node after three heartbeats, and a new leader allows each node 30 s.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Where the state of a swarm comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StateSource {
    Quorum,
    Survivor(MachineName),
    Backup,
}

#[derive(Debug)]
pub(super) struct SwarmFacts {
    pub(super) source: StateSource,
    /// The release of the engine that has written the state.
    pub(super) engine: String,
    pub(super) labels: NodeLabels,
    pub(super) availability: BTreeMap<NodeId, Availability>,
    pub(super) services: Vec<StoredService>,
}

impl SwarmFacts {
    /// Asks a manager, once it lists the nodes of the `lost` machines as down.
    pub(super) async fn observe(
        manager: &Engine,
        lost: &[&Succession],
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let cancel = context.cancel;
        let client = Services::new(manager);
        for succession in lost {
            await_down(&client, succession, context).await?;
        }
        let (nodes, services, tasks) =
            tokio::try_join!(client.nodes(cancel), client.list(cancel), client.tasks(&[], cancel))?;
        let services = services.iter().filter(|one| !skep_service::stand_in::is_stand_in(one));
        Ok(Self {
            source: StateSource::Quorum,
            engine: manager.release().into(),
            labels: nodes.iter().map(|node| (node.id.clone(), node.labels.clone())).collect(),
            availability: nodes.into_iter().map(|node| (node.id, node.availability)).collect(),
            services: services.map(|one| StoredService::of_service(one, &tasks)).collect(),
        })
    }

    /// Reads the unlocked files of a manager.
    pub(super) fn read(
        state: &ManagerState,
        source: StateSource,
        engine: &str,
    ) -> Result<Self, RecoveryError> {
        let objects = state.read_objects()?;
        let read = || {
            Some(Self {
                source,
                engine: engine.into(),
                labels: objects.list_labels()?,
                availability: objects.list_availability()?,
                services: objects.list_services()?,
            })
        };
        read().ok_or_else(|| RecoveryError::damaged("its objects have an unknown format"))
    }
}

/// Refuses a machine whose node still reports to the swarm: it runs its tasks, so it has newer data than any backup.
async fn await_down(
    client: &Services,
    Succession { name, nodes, .. }: &Succession,
    Context { events, cancel, .. }: Context<'_>,
) -> Result<(), ClusterError> {
    let is_down = async || {
        let all = client.nodes(cancel).await?;
        let mut own = all.iter().filter(|node| nodes.contains(&node.id));
        Ok::<_, ClusterError>(break_if(own.all(|node| node.state != NodeState::Ready)))
    };
    if is_down().await?.is_break() {
        return Ok(());
    }
    let step = events.step(name, "waiting until the swarm lists its node as down");
    let deadline = deadline_after(scaled(HEARTBEAT_TIMEOUT));
    let polled = poll_for("a node that is down", cancel, POLL_INTERVAL, deadline, is_down).await;
    step.end_with(polled.and_then(|polled| match polled {
        Polled::Met(()) => Ok(()),
        Polled::Cancelled(()) => Err(ClusterError::Cancelled),
        Polled::Late(()) => Err(ClusterError::refusal(
            format!("{name} is unreachable from here, but its node still works"),
            "repair its SSH login, so that its volumes can move, or switch the host off",
        )),
    }))
}
