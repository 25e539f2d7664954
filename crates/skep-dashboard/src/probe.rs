//! Probes services at every node once a second, while their page is open or permanently.

use std::{
    convert::Infallible,
    future::pending,
    sync::{Arc, PoisonError},
    time::Duration,
};

use axum::{
    extract::{Path, State as Extract},
    http::StatusCode,
    response::{
        IntoResponse, Response,
        sse::{Event, Sse},
    },
};
use futures_util::{future::join_all, stream};
use serde_json::json;
use skep_view::probe::{self, Answers, NodePort};
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::{State, handlers::error_line};

/// Interval between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);

fn round_timer() -> Interval {
    let mut rounds = interval(ROUND_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Skip);
    rounds
}

/// Streams the results of probes until the browser disconnects.
pub(crate) async fn stream_probes(
    Extract(state): Extract<Arc<State>>,
    Path(service): Path<String>,
) -> Response {
    if state.options.reach.is_none() {
        return (StatusCode::NOT_FOUND, "Probes are disabled.\n").into_response();
    }
    let events = stream::unfold(round_timer(), move |mut rounds| {
        let (state, service) = (state.clone(), service.clone());
        async move {
            rounds.tick().await;
            let data = match send_round(&state, &service).await {
                Ok(nodes) => json!({"nodes": nodes}),
                Err(trouble) => json!({"trouble": trouble}),
            };
            Some((Ok::<_, Infallible>(Event::default().data(data.to_string())), rounds))
        }
    });
    Sse::new(events).into_response()
}

/// Probes the services of [`crate::Options::probed`] until the dashboard ends.
pub(crate) async fn run_permanently(state: &State) {
    let each = state.options.probed.iter().map(|service| async move {
        let mut rounds = round_timer();
        loop {
            rounds.tick().await;
            // A service may be created, or a manager return, later.
            let _ = send_round(state, service).await;
        }
    });
    let _: Vec<()> = join_all(each).await;
    pending::<()>().await;
}

/// Sends one round of requests to a service, by name or ID, and adds it to the totals.
async fn send_round(state: &State, service: &str) -> Result<Vec<Answers>, String> {
    let seen = state.live.now();
    let (Some(manager), Some(reach)) = (&seen.manager, &state.options.reach) else {
        return Err("No manager is reachable.".into());
    };
    let reach = |place: &NodePort, port| reach(place, port);
    let round = probe::round(&manager.engine, service, reach, &state.cancel).await;
    let round = round.map_err(|error| error_line(&error))?;
    let mut known = seen.picture.services.iter();
    let known = known.find(|row| row.id.as_str() == service).map_or(service, |row| &row.name);
    probe::add(&mut state.counts.lock().unwrap_or_else(PoisonError::into_inner), known, &round);
    Ok(round)
}
