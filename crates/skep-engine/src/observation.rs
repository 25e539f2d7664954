//! One consistent reading of engines, in which each query is sent once.

use std::{
    collections::BTreeMap,
    fmt,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use tokio::sync::OnceCell;

use crate::{error::EngineError, response::WireResponse, version::ApiVersion};

/// An engine's socket, and the API version, the path and the parameters of a query.
type Query = (PathBuf, Option<ApiVersion>, String);

type Responses = Mutex<BTreeMap<Query, Arc<OnceCell<WireResponse>>>>;

/// The responses that [observed](crate::Engine::observed) engines have given.
///
/// All readers of a query get the same response, as long as this value or a clone of it exists. Afterwards, the same
/// engines send each query again. A request that changes an engine discards all responses. A loop that waits for another
/// response must call [`renew`](Self::renew).
#[derive(Clone, Default)]
pub struct Observation(Arc<Responses>);

impl fmt::Debug for Observation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Responses may be secret.
        f.debug_struct("Observation").finish_non_exhaustive()
    }
}

impl Observation {
    /// Discards all responses.
    pub fn renew(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Query, Arc<OnceCell<WireResponse>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An engine's reference to its observation, which does not keep the observation alive.
#[derive(Clone, Default)]
pub(crate) struct Observer(Weak<Responses>);

impl Observer {
    pub(crate) fn of(observation: &Observation) -> Self {
        Self(Arc::downgrade(&observation.0))
    }

    fn find_observation(&self) -> Option<Observation> {
        self.0.upgrade().map(Observation)
    }

    /// Discards all responses of the observation.
    pub(crate) fn note_change(&self) {
        self.find_observation().inspect(Observation::renew);
    }

    /// Returns the place for the response to a query, unless the observation has ended.
    pub(crate) fn share(&self, query: Query) -> Option<SharedResponse> {
        let response = self.find_observation()?.lock().entry(query.clone()).or_default().clone();
        Some(SharedResponse { observer: self.clone(), query, response })
    }
}

/// The response to one query of an observation.
pub(crate) struct SharedResponse {
    observer: Observer,
    query: Query,
    response: Arc<OnceCell<WireResponse>>,
}

impl SharedResponse {
    /// Returns the response, and runs `send` unless another reader has the response or is waiting for it.
    pub(crate) async fn read(
        self,
        send: impl Future<Output = Result<WireResponse, EngineError>>,
    ) -> Result<WireResponse, EngineError> {
        let response = self.response.get_or_try_init(|| send).await?.clone();
        // Callers repeat a query that has failed during an election, and need a new response then.
        if response.head.status().is_server_error()
            && let Some(observation) = self.observer.find_observation()
        {
            observation.lock().remove(&self.query);
        }
        Ok(response)
    }
}
