//! The entrances of a swarm, as they are now.

use futures_util::future::join_all;
use skep_access::{ClusterError, connect::nodes::SwarmAccess, error::with_causes};
use skep_service::{
    ServiceError,
    api::{Availability, Service, Task, TaskState},
    placement::meets_constraints,
    routes::{Entrance, PROXY_SERVICE, PROXY_STACK, is_entrance},
    stack::NAMESPACE_LABEL,
};
use skep_swarm::{Node, NodeState};
use tokio_util::sync::CancellationToken;

use super::{
    caddy::{Caddy, RUNNING_CONFIG},
    config::{Config, Role},
};
use crate::tasks::TaskContainer;

#[derive(Default)]
pub(super) struct Entrances {
    /// All services of the swarm.
    pub(super) services: Vec<Service>,
    /// Those with routes come first, the oldest task before the others. They get a new configuration in this order, so the
    /// first one has the newest, also after an interrupted update, or beside an entrance that a backup has restored.
    pub(super) running: Vec<Caddy>,
    pub(super) absent: Vec<AbsentEntrance>,
}

/// An entrance that has no running task, or whose node has not answered.
pub(super) struct AbsentEntrance {
    pub(super) entrance: Entrance,
    pub(super) service: Service,
    /// The node with its pin.
    pub(super) node: Option<Node>,
    /// Why its task could not be asked.
    pub(super) error: Option<ClusterError>,
}

impl AbsentEntrance {
    /// Returns whether Swarm gives it no task before its node returns.
    pub(super) fn is_off(&self) -> bool {
        !self.node.as_ref().is_some_and(takes_tasks)
    }

    pub(super) fn name_node(&self) -> &str {
        self.node.as_ref().map_or(&self.service.spec.name, Node::called)
    }

    pub(super) fn describe(&self) -> String {
        match (&self.error, &self.node) {
            (Some(error), _) => with_causes(error),
            (None, None) => "its node has left the swarm".into(),
            (None, Some(node)) if node.state == NodeState::Down => "its node is down".into(),
            (None, Some(_)) => format!("{} has no running task", self.service.spec.name),
        }
    }
}

impl Entrances {
    /// Reads the configuration of each entrance. It fails if none runs, and one could not be asked.
    pub(super) async fn find(
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let client = access.services();
        let (services, tasks) =
            tokio::try_join!(client.list(cancel), Self::list_tasks(access, cancel))?;
        let own = services.iter().filter_map(|service| {
            let task = tasks.iter().find(|task| {
                task.service_id == service.id
                    && task.desired_state == TaskState::Running
                    && task.status.state == TaskState::Running
            });
            Some((Entrance::of_service(&service.spec.name)?, service, task))
        });
        let mut own = Vec::from_iter(own);
        own.sort_by_key(|(entrance, _, task)| (task.map(|task| task.created_at), *entrance));
        let each =
            own.iter().map(|(entrance, _, task)| read_task(access, *entrance, *task, cancel));
        let found = join_all(Vec::from_iter(each)).await;
        if cancel.is_cancelled() {
            return Err(ClusterError::Cancelled);
        }
        let mut running = Vec::new();
        let mut absent = Vec::new();
        for ((entrance, service, _), found) in own.into_iter().zip(found) {
            match found {
                Ok(Some(caddy)) => running.push(caddy),
                other => absent.push(AbsentEntrance {
                    entrance,
                    service: service.clone(),
                    node: access
                        .nodes
                        .iter()
                        .find(|node| meets_constraints(service, node))
                        .cloned(),
                    error: other.err(),
                }),
            }
        }
        running.sort_by_key(|caddy| !caddy.has_routes());
        if running.is_empty()
            && let Some(error) = absent.iter_mut().find_map(|one| one.error.take())
        {
            return Err(error);
        }
        Ok(Self { services, running, absent })
    }

    pub(super) async fn list_tasks(
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<Vec<Task>, ServiceError> {
        let label = format!("{NAMESPACE_LABEL}={PROXY_STACK}");
        access.services().tasks(&[("label", label.as_str())], cancel).await
    }

    /// As [`find`](Self::find), but it also fails without a proxy.
    pub(super) async fn require(
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let found = Self::find(access, cancel).await?;
        if found.list_all().is_empty() {
            access.services().service(PROXY_SERVICE, cancel).await?;
        }
        Ok(found)
    }

    /// Returns the numbers of all entrances, in order.
    pub(super) fn list_all(&self) -> Vec<Entrance> {
        let running = self.running.iter().map(|one| one.entrance);
        let mut all = Vec::from_iter(running.chain(self.absent.iter().map(|one| one.entrance)));
        all.sort();
        all
    }

    /// Returns the newest configuration that an entrance has.
    pub(super) fn find_config(&self) -> Option<&Config> {
        self.running.iter().find_map(|caddy| caddy.config.as_ref())
    }
}

impl Role {
    /// Returns the role of an entrance that serves visitors, among `all` entrances.
    pub(super) fn among(own: Entrance, all: &[Entrance]) -> Self {
        Self { peers: all.iter().copied().filter(|one| *one != own).collect(), is_joining: false }
    }
}

fn takes_tasks(node: &Node) -> bool {
    node.state != NodeState::Down && node.availability == Availability::Active
}

/// Returns the services of the entrances that need no waiting for: their nodes are down or drained, and another entrance can run.
pub fn list_spare_entrances(services: &[Service], nodes: &[Node]) -> Vec<String> {
    let can_run =
        |one: &&Service| nodes.iter().any(|node| takes_tasks(node) && meets_constraints(one, node));
    let (usable, off): (Vec<_>, Vec<_>) =
        services.iter().filter(|one| is_entrance(&one.spec.name)).partition(can_run);
    off.into_iter().filter(|_| !usable.is_empty()).map(|one| one.spec.name.clone()).collect()
}

async fn read_task(
    access: &SwarmAccess,
    entrance: Entrance,
    task: Option<&Task>,
    cancel: &CancellationToken,
) -> Result<Option<Caddy>, ClusterError> {
    let Some((task, status)) =
        task.and_then(|task| Some((task, task.status.container_status.as_ref()?)))
    else {
        return Ok(None);
    };
    let node = access.find_node(task.node_id.as_str())?.clone();
    let container = TaskContainer { node, id: status.container_id.clone() };
    let config = Config::parse(&container.read_file(RUNNING_CONFIG, cancel).await?);
    Ok(Some(Caddy { entrance, image: task.spec.container_spec.image.clone(), container, config }))
}

/// The state of one of several entrances.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct EntranceState {
    pub node: String,
    /// Why visitors do not get there what they get at the other entrances.
    pub problem: Option<String>,
}

/// Compares the entrances with each other. Returns nothing for a proxy with one entrance.
///
/// # Errors
/// [`ClusterError::Service`]; [`ClusterError::Guarded`] if no entrance is reached.
pub async fn inspect_entrances(
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<Vec<EntranceState>, ClusterError> {
    let entrances = Entrances::find(access, cancel).await?;
    let all = entrances.list_all();
    if all.len() < 2 {
        return Ok(Vec::new());
    }
    let running = entrances.running.iter().map(|caddy| {
        let problem = match (&caddy.config, entrances.find_config()) {
            (Some(own), _) if own.read_role().is_joining => {
                Some("it waits for its certificates".into())
            }
            (Some(own), Some(newest))
                if own.is_same(&newest.clone().with_role(&own.read_role())) =>
            {
                None
            }
            (Some(_), _) => Some(format!(
                "its routes or settings differ from those of {}",
                entrances.running[0].node()
            )),
            (None, _) => Some("it has no configuration".into()),
        };
        EntranceState { node: caddy.node().into(), problem }
    });
    let absent = entrances
        .absent
        .iter()
        .map(|one| EntranceState { node: one.name_node().into(), problem: Some(one.describe()) });
    let mut states = Vec::from_iter(running.chain(absent));
    states.sort_by(|one, other| skep_model::natural(&one.node, &other.node));
    Ok(states)
}
