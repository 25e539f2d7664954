//! Lists of services, tasks and nodes.

use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use skep_engine::filters_json;
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Node, Service, Task},
    error::ServiceError,
};

/// The docker CLI's filter for tasks of the current specification (`cli/command/service/progress`).
pub(crate) const PRESENT: (&str, &str) = ("_up-to-date", "true");

impl Services {
    /// All services with the number of their running tasks, in the engine's order.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn list(&self, cancel: &CancellationToken) -> Result<Vec<Service>, ServiceError> {
        fetch_services(self, cancel).await
    }

    /// The tasks that match `filters`, in the engine's order. Filters are the API's: `[("service",
    /// "ID"), ("desired-state", "running")]`; values of one name are alternatives.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn tasks(
        &self,
        filters: &[(&str, &str)],
        cancel: &CancellationToken,
    ) -> Result<Vec<Task>, ServiceError> {
        fetch_tasks(self, filters, cancel).await
    }

    /// All nodes, in the engine's order.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn nodes(&self, cancel: &CancellationToken) -> Result<Vec<Node>, ServiceError> {
        fetch_nodes(self, cancel).await
    }

    /// The entries at `path` that match `filters`.
    pub(crate) async fn listed<T: DeserializeOwned>(
        &self,
        path: &str,
        filters: &[(&str, &str)],
        action: &'static str,
        cancel: &CancellationToken,
    ) -> Result<Vec<T>, ServiceError> {
        let filters = filters_json(filters);
        let query: &[_] = if filters == "{}" { &[] } else { &[("filters", filters.as_str())] };
        let list = self.engine.get_json(path, query, cancel).await;
        list.map_err(ServiceError::of(action))
    }
}

/// A list that is being fetched. Without the box, each crate that awaits the list would compile its parser again.
type Listing<'a, T> = BoxFuture<'a, Result<Vec<T>, ServiceError>>;

fn fetch_services<'a>(
    services: &'a Services,
    cancel: &'a CancellationToken,
) -> Listing<'a, Service> {
    Box::pin(async move {
        let list = services.engine.get_json("/services", &[("status", "true")], cancel).await;
        list.map_err(ServiceError::of("list the services"))
    })
}

fn fetch_tasks<'a>(
    services: &'a Services,
    filters: &'a [(&str, &str)],
    cancel: &'a CancellationToken,
) -> Listing<'a, Task> {
    Box::pin(services.listed("/tasks", filters, "list the tasks", cancel))
}

fn fetch_nodes<'a>(services: &'a Services, cancel: &'a CancellationToken) -> Listing<'a, Node> {
    Box::pin(services.listed("/nodes", &[], "list the nodes", cancel))
}
