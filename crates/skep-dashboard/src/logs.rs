//! Logs of services and tasks, streamed line by line.

use std::{convert::Infallible, future::ready, sync::Arc};

use axum::{
    extract::{Path, State as Extract},
    http::StatusCode,
    response::{
        IntoResponse, Response,
        sse::{Event, KeepAlive, Sse},
    },
};
use futures_util::{StreamExt as _, stream};
use jiff::Timestamp;
use skep_view::logs::{self, LogLine};
use tokio::sync::mpsc::{self, Sender};

use crate::{State, handlers::error_line};

/// Lines of history for each task.
const HISTORY: u64 = 200;

/// Lines of each task that a resumed log can contain: as many as the page keeps.
const RESUMED: u64 = 5000;

/// Buffered lines for a browser that is slower than the tasks.
const BUFFERED: usize = 5000;

/// Follows a log until the browser disconnects.
pub(crate) async fn follow(
    Extract(state): Extract<Arc<State>>,
    Path(source): Path<String>,
) -> Response {
    stream_log(&state, source, None)
}

/// Follows a log from a time on, for a page that was hidden.
pub(crate) async fn resume(
    Extract(state): Extract<Arc<State>>,
    Path((source, since)): Path<(String, Timestamp)>,
) -> Response {
    stream_log(&state, source, Some(since))
}

fn stream_log(state: &State, source: String, since: Option<Timestamp>) -> Response {
    let Some(manager) = state.live.now().manager.clone() else {
        return (StatusCode::SERVICE_UNAVAILABLE, "No manager is reachable.\n").into_response();
    };
    let (sender, mut lines) = mpsc::channel(BUFFERED);
    let cancel = state.cancel.clone();
    let reading = async move {
        let mut dropped = 0;
        let sink = |line| dropped = send_or_drop(&sender, line, dropped);
        let engine = &manager.engine;
        let ended = match since {
            None => logs::follow(engine, &source, HISTORY, &cancel, sink).await,
            Some(since) => logs::resume(engine, &source, since, RESUMED, &cancel, sink).await,
        };
        let note = ended.map_or_else(|error| error_line(&error), |()| "End of log.".to_owned());
        // After the buffered lines. Only fails if the browser has disconnected.
        let _ = sender.send(LogLine::note(note)).await;
    };
    let lines = stream::poll_fn(move |context| lines.poll_recv(context));
    // `reading` fills the channel, and has no lines of its own.
    let all = stream::select(lines, stream::once(reading).filter_map(|()| ready(None::<LogLine>)));
    let event = |line| Event::default().json_data(line).unwrap_or_default();
    let events = all.map(move |line: LogLine| Ok::<_, Infallible>(event(line)));
    Sse::new(events).keep_alive(KeepAlive::default()).into_response()
}

/// Sends a line, or drops it if the buffer is full. Returns the number of dropped lines that the
/// browser was not told about.
fn send_or_drop(lines: &Sender<LogLine>, line: LogLine, dropped: u64) -> u64 {
    if lines.capacity() < 2 {
        return dropped + 1;
    }
    let note = (dropped > 0).then(|| LogLine::note(format!("{dropped} lines dropped")));
    // The capacity was checked above; only a closed channel fails.
    note.into_iter().chain([line]).for_each(|line| drop(lines.try_send(line)));
    0
}
