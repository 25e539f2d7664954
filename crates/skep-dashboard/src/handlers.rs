//! Handlers for the page's data.

use std::{
    borrow::Cow,
    convert::Infallible,
    error::Error,
    sync::{Arc, PoisonError, mpsc},
};

use axum::{
    Json,
    extract::{Path, State as Extract},
    http::{StatusCode, Uri, header},
    response::{
        IntoResponse, Response,
        sse::{Event, KeepAlive, Sse},
    },
};
use futures_util::{Stream, stream};
use serde::Serialize;
use serde_json::json;
use skep_cluster::{
    ClusterError,
    change::{Consent, submit_from_view},
};
use skep_context::Context;
use skep_model::{Events, Reading};
use skep_view::{
    Change, CrashLoop, News, Picture, Seen,
    api::Id,
    metrics::{self as numbers, ExtraMetrics},
};

use crate::State;

type SharedState = Extract<Arc<State>>;

/// Settings that are constant while the dashboard runs.
pub(crate) async fn get_settings(Extract(state): SharedState) -> Response {
    let options = &state.options;
    let csrf_token = options.allows_changes.then(|| state.guard.csrf_token());
    let (probes, programs) = (options.reach.is_some(), options.programs.is_some());
    let about = json!({
        "title": options.title, "proof": csrf_token, "probes": probes, "programs": programs,
        "plan": programs && options.has_plan,
    });
    Json(about).into_response()
}

/// The swarm's state, as the page receives it.
#[derive(Serialize)]
struct LiveState<'a> {
    #[serde(flatten)]
    picture: &'a Picture,
    manager: Option<&'a str>,
    trouble: &'a str,
    crash_loops: &'a [CrashLoop],
    checks: &'a [Reading],
    /// Newest first.
    news: Vec<&'a News>,
}

/// Streams the swarm's state after each change, and each sample of its usage as an event `usage`.
pub(crate) async fn stream_state(
    Extract(state): SharedState,
) -> Sse<impl Stream<Item = Result<Event, Infallible>>> {
    let mut changes = state.live.subscribe();
    changes.mark_changed();
    let mut samples = state.live.usage().subscribe();
    if !samples.borrow().nodes.is_empty() {
        samples.mark_changed();
    }
    let events =
        stream::unfold((changes, samples, state), async |(mut changes, mut samples, state)| {
            // The stream ends with the server.
            let event = tokio::select! {
                biased;
                changed = changes.changed() => {
                    changed.ok()?;
                    let seen = changes.borrow_and_update().clone();
                    state_event(&seen, &state.live.readings())
                }
                changed = samples.changed() => {
                    changed.ok()?;
                    let usage = samples.borrow_and_update().clone();
                    // Every value is valid JSON.
                    Event::default().event("usage").json_data(&*usage).unwrap_or_default()
                }
            };
            Some((Ok(event), (changes, samples, state)))
        });
    Sse::new(events).keep_alive(KeepAlive::default())
}

fn state_event(seen: &Seen, checks: &[Reading]) -> Event {
    let state = LiveState {
        picture: &seen.picture,
        manager: seen.manager.as_ref().map(|manager| manager.name.as_str()),
        trouble: &seen.trouble,
        crash_loops: &seen.crash_loops,
        checks,
        news: seen.news.iter().rev().collect(),
    };
    // Every value is valid JSON.
    Event::default().json_data(state).unwrap_or_default()
}

/// The task history of a service.
pub(crate) async fn get_slots(
    Extract(state): SharedState,
    Path(service): Path<String>,
) -> Response {
    respond_for_service(state.live.now().slots(&Id::new(service)))
}

/// The mounts, secrets and health of a service.
pub(crate) async fn get_details(
    Extract(state): SharedState,
    Path(service): Path<String>,
) -> Response {
    respond_for_service(state.live.now().details(&Id::new(service)))
}

fn respond_for_service(found: Option<impl serde::Serialize>) -> Response {
    match found {
        Some(found) => Json(found).into_response(),
        None => (StatusCode::NOT_FOUND, "Service not found.\n").into_response(),
    }
}

/// Metrics for Prometheus.
pub(crate) async fn get_metrics(Extract(state): SharedState) -> Response {
    let counts = state.counts.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let certificates = state.options.certificates.as_ref();
    let certificates = certificates.map(|known| known.borrow().clone()).unwrap_or_default();
    let seen = state.live.now();
    let mut picture = Cow::Borrowed(&seen.picture);
    if !seen.trouble.is_empty() {
        // The picture is the last known one, so a lost quorum would go unnoticed.
        let managers = &mut picture.to_mut().managers;
        (managers.reachable, managers.spare) = (0, 0);
    }
    let text = numbers::text_with_usage(
        &picture,
        &ExtraMetrics { counts, certificates },
        &state.live.readings(),
        &state.live.usage().borrow().clone(),
    );
    ([(header::CONTENT_TYPE, numbers::CONTENT_TYPE)], text).into_response()
}

/// Applies a change. Its subject must be in the current state: the ID becomes part of a request path.
///
/// With the query `?ask`, a change that has warnings does not begin: the status is 428, and the body has them. Without it,
/// they are in the body of the success.
pub(crate) async fn apply_change(
    Extract(state): SharedState,
    uri: Uri,
    Json(change): Json<Change>,
) -> Response {
    let seen = state.live.now();
    let Some(manager) = seen.manager.clone().filter(|_| is_shown(&change, &seen.picture)) else {
        return (StatusCode::NOT_FOUND, "Not found: it may have been removed.").into_response();
    };
    let consent = Consent::default().confirmed(uri.query() != Some("ask"));
    let (sender, warnings) = mpsc::channel();
    let events = Events::new(move |event| {
        if let skep_model::Event::Warning { text, .. } = event {
            // The browser may be gone.
            let _ = sender.send(text);
        }
    });
    // A closed page must not end the change before the routes are updated.
    let submitted = tokio::spawn(async move {
        let context = Context::new(&events, &state.cancel);
        Box::pin(submit_from_view(
            &change,
            &manager.engine,
            state.cluster.as_ref(),
            consent,
            context,
        ))
        .await
    });
    let ended = submitted.await;
    let warnings = Vec::from_iter(warnings.try_iter()).join("\n");
    match ended {
        Ok(Ok(())) if warnings.is_empty() => StatusCode::NO_CONTENT.into_response(),
        Ok(Ok(())) => warnings.into_response(),
        Ok(Err(ClusterError::Unconfirmed { .. })) => {
            (StatusCode::PRECONDITION_REQUIRED, warnings).into_response()
        }
        Ok(Err(error)) => (StatusCode::CONFLICT, error_line(&error)).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error_line(&error)).into_response(),
    }
}

fn is_shown(change: &Change, picture: &Picture) -> bool {
    match change {
        Change::Drain { node } | Change::Activate { node } => {
            picture.nodes.iter().any(|one| one.id == *node)
        }
        Change::Scale { service, .. }
        | Change::Restart { service }
        | Change::RollBack { service } => picture.services.iter().any(|one| one.id == *service),
    }
}

/// An error with its causes, in one line.
pub(crate) fn error_line(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    let mut all: Vec<String> = causes.map(ToString::to_string).collect();
    all.dedup();
    all.join(": ")
}
