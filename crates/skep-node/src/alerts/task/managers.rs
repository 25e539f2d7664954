//! Asks the node's engine about the swarm.

use std::time::Duration;

use futures_util::future::join_all;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;
use skep_api::{Id, Node, Service, Task, TaskState, TaskStatus, Version};
use skep_engine::{Engine, EngineError, filters_json};
use tokio::{net::TcpStream, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    alerts::{
        finding::Finding,
        swarm::{Layout, SwarmView},
    },
    backup::COPY_MARK,
    schedule::is_scheduled,
};

/// A manager without a leader would wait much longer for one.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The tasks of this many services are requested at once, which limits the memory for the responses.
const SERVICES_PER_QUERY: usize = 10;

/// A task without its specification, which would take most of the memory.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct BriefTask {
    #[serde(rename = "ID")]
    id: Id,
    created_at: Option<Timestamp>,
    #[serde(rename = "ServiceID")]
    service_id: Id,
    slot: u64,
    #[serde(rename = "NodeID")]
    node_id: Id,
    status: TaskStatus,
    desired_state: TaskState,
    job_iteration: Option<Version>,
}

impl From<BriefTask> for Task {
    fn from(brief: BriefTask) -> Self {
        let BriefTask {
            id,
            created_at,
            service_id,
            slot,
            node_id,
            status,
            desired_state,
            job_iteration,
        } = brief;
        Self {
            id,
            created_at,
            service_id,
            slot,
            node_id,
            status,
            desired_state,
            job_iteration,
            ..Self::default()
        }
    }
}

/// What the node's engine says about the swarm.
pub(super) enum Contact {
    /// The node is a manager with a leader.
    Viewed(Layout, Vec<Finding>),
    /// The node is a manager without a leader, or a worker that reaches no manager.
    Lost,
    Unknown,
}

pub(super) async fn observe(engine: &Engine, now: Timestamp) -> Contact {
    let engine = &engine.with_deadline(QUERY_TIMEOUT);
    let cancel = &CancellationToken::new();
    match view_swarm(engine, now, cancel).await {
        Ok(viewed) => viewed,
        Err(error) if error.is_not_a_manager() => reach_managers(engine, cancel).await,
        Err(_) => Contact::Lost,
    }
}

async fn view_swarm(
    engine: &Engine,
    now: Timestamp,
    cancel: &CancellationToken,
) -> Result<Contact, EngineError> {
    let nodes: Vec<Node> = engine.get_json("/nodes", &[], cancel).await?;
    let has_copy_mark =
        match engine.get_json::<Value>(&format!("/configs/{COPY_MARK}"), &[], cancel).await {
            Err(error) if matches!(error.api(), Some((404, _))) => false,
            found => found.map(|_| true)?,
        };
    let mut view = SwarmView::of_nodes(&nodes, has_copy_mark, now);
    let services: Vec<Service> = engine.get_json("/services", &[], cancel).await?;
    let (jobs, others): (Vec<_>, Vec<_>) = services.iter().partition(|one| is_scheduled(&one.spec));
    for (group, filter) in [(jobs, None), (others, Some(("_up-to-date", "true")))] {
        for chunk in group.chunks(SERVICES_PER_QUERY) {
            let filters =
                Vec::from_iter(chunk.iter().map(|one| ("service", one.id.as_str())).chain(filter));
            let mut tasks: Vec<BriefTask> =
                engine.get_json("/tasks", &[("filters", &filters_json(&filters))], cancel).await?;
            for service in chunk {
                let own = tasks.extract_if(.., |task| task.service_id == service.id);
                view.add_service(service, &Vec::from_iter(own.map(Task::from)));
            }
        }
    }
    Ok(Contact::Viewed(view.layout, view.findings))
}

/// A worker's engine does not say whether it has a manager, but it knows their addresses.
async fn reach_managers(engine: &Engine, cancel: &CancellationToken) -> Contact {
    let Ok(info) = engine.get_json::<Value>("/info", &[], cancel).await else {
        return Contact::Unknown;
    };
    let managers = info["Swarm"]["RemoteManagers"].as_array().into_iter().flatten();
    let each = managers
        .filter_map(|one| one["Addr"].as_str())
        .map(|address| timeout(CONNECT_TIMEOUT, TcpStream::connect(address)));
    let is_reached = join_all(each).await.iter().any(|connected| matches!(connected, Ok(Ok(_))));
    if is_reached { Contact::Unknown } else { Contact::Lost }
}
