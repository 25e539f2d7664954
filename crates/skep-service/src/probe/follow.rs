//! Detects the end of a service update that is in progress or starts later.

use std::time::Duration;

use jiff::Timestamp;
use skep_context::pause;
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Id, Service, UpdateState},
    error::ServiceError,
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Progress of a service update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum UpdateProgress {
    /// No update so far.
    Idle,
    UnderWay,
    /// The update has ended with this result.
    Ended(UpdateState),
}

/// Distinguishes an observed update from earlier ones.
#[derive(Debug, Clone)]
pub(super) struct UpdateTracker {
    before: Option<Timestamp>,
    seen: bool,
}

impl UpdateTracker {
    /// Starts observing a service.
    pub(super) fn new(service: &Service) -> Self {
        let mut follow = Self { before: None, seen: false };
        if follow.observe(service) != UpdateProgress::UnderWay {
            follow.before = service.update_status.as_ref().and_then(|status| status.started_at);
            follow.seen = false;
        }
        follow
    }

    /// Looks again.
    pub(super) fn observe(&mut self, service: &Service) -> UpdateProgress {
        let Some(status) = &service.update_status else { return UpdateProgress::Idle };
        match &status.state {
            UpdateState::Updating | UpdateState::RollbackStarted => {
                self.seen = true;
                UpdateProgress::UnderWay
            }
            UpdateState::None | UpdateState::Other(_) => UpdateProgress::Idle,
            // An update that began and ended between two observations has a different start time.
            state if self.seen || status.started_at != self.before => {
                self.seen = true;
                UpdateProgress::Ended(state.clone())
            }
            _ => UpdateProgress::Idle,
        }
    }
}

impl Services {
    /// Waits for the end of a service update that is running or starts meanwhile; forever, if none
    /// starts. An unresponsive manager is retried.
    ///
    /// # Errors
    /// [`ServiceError::Unknown`] if the service is removed; cancelled.
    pub(crate) async fn until_updated(
        &self,
        service: &Service,
        cancel: &CancellationToken,
    ) -> Result<UpdateState, ServiceError> {
        let mut follow = UpdateTracker::new(service);
        loop {
            match self.service_of(&service.id, cancel).await {
                Ok(now) => {
                    if let UpdateProgress::Ended(state) = follow.observe(&now) {
                        return Ok(state);
                    }
                }
                Err(ServiceError::Engine { source, .. }) if source.may_pass() => {}
                Err(error) => return Err(error),
            }
            // The next request handles a cancellation.
            pause(cancel, POLL_INTERVAL).await;
        }
    }

    async fn service_of(
        &self,
        id: &Id,
        cancel: &CancellationToken,
    ) -> Result<Service, ServiceError> {
        let one = self.engine.get_json(&format!("/services/{id}"), &[], cancel).await;
        one.map_err(ServiceError::of("inspect the service"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(state: &str, second: u32) -> Service {
        let started = format!("2026-01-02T03:04:{second:02}Z");
        let status = json!({"UpdateStatus": {"State": state, "StartedAt": started}});
        serde_json::from_value(if state.is_empty() { json!({}) } else { status }).unwrap()
    }

    #[test]
    fn an_update_from_before_is_not_waited_for() {
        let mut follow = UpdateTracker::new(&service("completed", 1));
        assert_eq!(follow.observe(&service("completed", 1)), UpdateProgress::Idle);
        assert_eq!(follow.observe(&service("updating", 2)), UpdateProgress::UnderWay);
        assert_eq!(
            follow.observe(&service("paused", 2)),
            UpdateProgress::Ended(UpdateState::Paused)
        );
    }

    #[test]
    fn an_update_under_way_and_one_between_two_looks_are_seen() {
        let mut follow = UpdateTracker::new(&service("updating", 1));
        assert_eq!(
            follow.observe(&service("completed", 1)),
            UpdateProgress::Ended(UpdateState::Completed)
        );
        let mut follow = UpdateTracker::new(&service("", 0));
        assert_eq!(follow.observe(&service("", 0)), UpdateProgress::Idle);
        assert_eq!(
            follow.observe(&service("completed", 1)),
            UpdateProgress::Ended(UpdateState::Completed)
        );
        let mut follow = UpdateTracker::new(&service("completed", 1));
        assert_eq!(
            follow.observe(&service("completed", 2)),
            UpdateProgress::Ended(UpdateState::Completed)
        );
    }

    #[test]
    fn a_rollback_belongs_to_its_update() {
        let mut follow = UpdateTracker::new(&service("completed", 1));
        assert_eq!(follow.observe(&service("updating", 2)), UpdateProgress::UnderWay);
        assert_eq!(follow.observe(&service("rollback_started", 3)), UpdateProgress::UnderWay);
        let ended = UpdateProgress::Ended(UpdateState::RollbackCompleted);
        assert_eq!(follow.observe(&service("rollback_completed", 3)), ended);
    }
}
