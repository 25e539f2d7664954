//! The mark of a swarm that is a copy. A copy has its original's ID, so nothing else keeps it from the original's backups
//! and receivers.

use serde_json::json;
use skep_node::{alerts::WATCHER_SERVICE, backup::COPY_MARK};
use tokio_util::sync::CancellationToken;

use crate::{ServiceError, Services, job_labels::is_scheduled};

impl Services {
    /// Keeps a swarm from writing backups and from sending alerts, until its user lets it take them over.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    #[doc(hidden)]
    pub async fn mark_as_copy(&self, cancel: &CancellationToken) -> Result<(), ServiceError> {
        if !self
            .list(cancel)
            .await?
            .iter()
            .any(|one| is_scheduled(&one.spec) || one.spec.name == WATCHER_SERVICE)
        {
            return Ok(());
        }
        // A config needs a content; this is one line end.
        let config = json!({"Name": COPY_MARK, "Data": "Cg=="});
        match self.engine().post_json("/configs/create", &[], &config, cancel).await {
            Err(error) if matches!(error.api(), Some((409, _))) => Ok(()),
            created => created.map(drop).map_err(ServiceError::of("mark the swarm as a copy")),
        }
    }
}
