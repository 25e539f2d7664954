//! What the user has said about a change, and how to ask for more.

use std::{fmt, sync::Arc};

use futures_util::future::BoxFuture;
use skep_access::ClusterError;
use skep_lifecycle::machines::host_keys::HostKeys;

use crate::planner::Preview;

type Ask = dyn Fn(Question) -> BoxFuture<'static, bool> + Send + Sync;

/// The user's consent to a change. By default the user has neither named the cluster nor confirmed anything, and cannot be
/// asked: a change with a [`Question`] then fails with [`ClusterError::Unconfirmed`].
#[derive(Clone, Default)]
pub struct Consent {
    pub(crate) is_named: bool,
    pub(crate) is_confirmed: bool,
    pub(crate) accepts_data_loss: bool,
    ask: Option<Arc<Ask>>,
}

/// What a user should decide before a change begins.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Question {
    /// Whether the change needs a confirmation. Otherwise it only has warnings.
    pub is_required: bool,
    /// What the change may undo of a colleague's work, and the lost data that a service would start without.
    pub risks: Vec<String>,
    /// The data that tasks lose or leave behind. These were emitted as events, too.
    pub warnings: Vec<String>,
    /// The plan, if the change has a desired state and has not begun.
    pub preview: Option<Preview>,
    /// The keys of hosts that nothing confirms. Only an answer trusts them, and such a question has nothing else.
    pub host_keys: Vec<HostKeys>,
}

impl Consent {
    /// Returns the consent of a user who has named the cluster and confirms the change.
    pub fn given() -> Self {
        Self::default().named(true).confirmed(true)
    }

    /// Says whether the user has named the cluster, which the key `protect` requires for deletions.
    #[must_use]
    pub fn named(self, is_named: bool) -> Self {
        Self { is_named, ..self }
    }

    /// Says whether the user confirms the change without a question.
    #[must_use]
    pub fn confirmed(self, is_confirmed: bool) -> Self {
        Self { is_confirmed, ..self }
    }

    /// Says whether services may start without data that they had. No confirmation or answer allows that.
    #[must_use]
    pub fn accepting_data_loss(self, accepts_data_loss: bool) -> Self {
        Self { accepts_data_loss, ..self }
    }

    /// Refuses a change with `losses` of data, unless the user accepts them.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`].
    pub fn check_losses(&self, losses: &[String]) -> Result<(), ClusterError> {
        if losses.is_empty() || self.accepts_data_loss {
            return Ok(());
        }
        let fix = "if that data is not needed, use --accept-data-loss";
        Err(ClusterError::refusal(losses.join("\n"), fix))
    }

    /// Has `ask` answer the questions. The change only continues after `true`.
    #[must_use]
    pub fn asking<F: Future<Output = bool> + Send + 'static>(
        self,
        ask: impl Fn(Question) -> F + Send + Sync + 'static,
    ) -> Self {
        Self { ask: Some(Arc::new(move |question| Box::pin(ask(question)))), ..self }
    }

    pub(crate) async fn ask(&self, question: Question) -> bool {
        match &self.ask {
            Some(ask) => ask(question).await,
            None => false,
        }
    }
}

impl fmt::Debug for Consent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Consent");
        fields.field("is_named", &self.is_named).field("is_confirmed", &self.is_confirmed);
        fields.finish_non_exhaustive()
    }
}
