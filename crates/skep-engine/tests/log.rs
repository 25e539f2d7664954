//! What the log says about a request.

use std::{sync::mpsc, time::Duration};

use skep_engine::Engine;
use tokio::net::UnixListener;
use tokio_util::sync::CancellationToken;
use tracing::{Subscriber, span};
use tracing_subscriber::{
    Layer,
    layer::{Context, SubscriberExt as _},
};

/// Passes on the results that are added to spans.
struct Results(mpsc::Sender<String>);

impl<S: Subscriber> Layer<S> for Results {
    fn on_record(&self, _: &span::Id, values: &span::Record<'_>, _: Context<'_, S>) {
        self.0.send(format!("{values:?}")).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_without_a_response_is_logged_with_its_error() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("engine.sock");
    let _silent = UnixListener::bind(&socket).unwrap();
    let (results, logged) = mpsc::channel();
    let subscriber = tracing_subscriber::registry().with(Results(results));
    let _logging = tracing::subscriber::set_default(subscriber);
    let cancel = CancellationToken::new();
    let error = Engine::connect(&socket, Duration::from_secs(1), &cancel).await.unwrap_err();
    let log = String::from_iter(logged.try_iter());
    assert!(log.contains(&error.to_string()), "`{error}` is missing in `{log}`");
}
