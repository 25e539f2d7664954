//! Observations of watched services. Many services share one, so that the number of requests does not grow with them.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tokio::{sync::Mutex, time::Instant};
use tokio_util::sync::CancellationToken;

use super::MAX_CACHE_AGE;
use crate::{
    Services,
    api::{Id, Node, Service, Task},
    error::ServiceError,
    list::PRESENT,
};

/// Up to this many services are polled individually, which is faster than listing all of a large swarm.
const FEW: usize = 20;

/// The shortest interval between shared observations.
const MIN_INTERVAL: Duration = Duration::from_millis(250);

/// One observation of a service.
#[derive(Debug, Clone)]
pub(super) struct Observation {
    pub(super) service: Service,
    pub(super) tasks: Vec<Task>,
    pub(super) nodes: Arc<[Node]>,
    nodes_at: Instant,
}

/// The last observation of all services.
#[derive(Debug, Default)]
pub(crate) struct Overview {
    services: HashMap<Id, Observation>,
    expires: Option<Instant>,
}

impl Services {
    /// Returns a client for watching `count` services in parallel with [`converge`](Self::converge). Many services share
    /// their requests. Call it after changing them, because their state is cached briefly.
    #[must_use]
    pub fn watching(&self, count: usize) -> Self {
        Self { overview: (count > FEW).then(Arc::default), ..self.clone() }
    }

    /// The current observation; `None` if the service was removed.
    pub(super) async fn observe(
        &self,
        id: &Id,
        before: Option<&Observation>,
        cancel: &CancellationToken,
    ) -> Result<Option<Observation>, ServiceError> {
        if let Some(overview) = &self.overview
            && let Some(known) = self.find_in_overview(overview, id, cancel).await
        {
            return Ok(Some(known));
        }
        let filters = [("service", id.as_str()), PRESENT];
        let fresh = before.filter(|known| known.nodes_at.elapsed() < MAX_CACHE_AGE);
        let nodes = async {
            match fresh {
                Some(known) => Ok((known.nodes.clone(), known.nodes_at)),
                None => self.nodes(cancel).await.map(|nodes| (nodes.into(), Instant::now())),
            }
        };
        let (service, tasks, nodes) =
            tokio::join!(self.existing(id, cancel), self.tasks(&filters, cancel), nodes);
        let Some(service) = service? else { return Ok(None) };
        let (tasks, (nodes, nodes_at)) = (tasks?, nodes?);
        Ok(Some(Observation { service, tasks, nodes, nodes_at }))
    }

    /// A service in the shared observation. If it is missing or the engine fails, its own requests find the reason.
    async fn find_in_overview(
        &self,
        overview: &Mutex<Overview>,
        id: &Id,
        cancel: &CancellationToken,
    ) -> Option<Observation> {
        let mut overview = overview.lock().await;
        let begun = Instant::now();
        if cancel.is_cancelled() || overview.expires.is_none_or(|expires| expires <= begun) {
            // The caller queries a service that is missing here, and gets the error.
            overview.services = self.observe_all(cancel).await.unwrap_or_default();
            overview.expires = Some(Instant::now() + MIN_INTERVAL.max(begun.elapsed()));
        }
        overview.services.get(id).cloned()
    }

    async fn observe_all(
        &self,
        cancel: &CancellationToken,
    ) -> Result<HashMap<Id, Observation>, ServiceError> {
        let (services, tasks, nodes) = tokio::try_join!(
            self.list(cancel),
            self.tasks(&[PRESENT], cancel),
            self.nodes(cancel)
        )?;
        let (nodes, nodes_at) = (Arc::<[Node]>::from(nodes), Instant::now());
        let known = |service: Service| {
            (
                service.id.clone(),
                Observation { service, tasks: Vec::new(), nodes: nodes.clone(), nodes_at },
            )
        };
        let mut all: HashMap<_, _> = services.into_iter().map(known).collect();
        for task in tasks {
            if let Some(known) = all.get_mut(&task.service_id) {
                known.tasks.push(task);
            }
        }
        Ok(all)
    }
}
