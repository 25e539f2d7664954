//! Reports about machines, and shells: the output of local programs.
//!
//! A shell runs in a pseudo-terminal of the dashboard. The page draws its screen, and sends keys.

use std::{
    collections::HashMap,
    convert::Infallible,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use axum::{
    body::{Body, Bytes},
    extract::{Path, State as Extract},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use futures_util::stream;
use skep_process::{Keys, Terminal};
use skep_view::Picture;
use tokio::time::{Instant, timeout_at};

use crate::{Program, ProgramRequest, Report, State, handlers::error_line, screen};

/// Size of a shell's terminal.
const ROWS: u16 = 30;
const COLUMNS: u16 = 100;

/// Output within this time is sent as one screen.
const BATCH_WINDOW: Duration = Duration::from_millis(12);

const NOT_FOUND: (StatusCode, &str) =
    (StatusCode::NOT_FOUND, "Not found: it may have been removed.\n");

/// Keyboards of the open shells, by number.
#[derive(Debug, Default)]
pub(crate) struct Shells {
    open: Mutex<HashMap<u64, Keys>>,
    last: AtomicU64,
}

/// Returns a report about a node's machine.
pub(crate) async fn get_report(
    Extract(state): Extract<Arc<State>>,
    Path((node, report)): Path<(String, Report)>,
) -> Response {
    let seen = state.live.now();
    let (Some(programs), Some(name)) = (&state.options.programs, node_name(&seen.picture, &node))
    else {
        return NOT_FOUND.into_response();
    };
    run_to_response(&state, programs(ProgramRequest::Report(report, name))).await
}

/// Returns the changes that the cluster file would cause.
pub(crate) async fn get_plan(Extract(state): Extract<Arc<State>>) -> Response {
    match &state.options.programs {
        Some(programs) if state.options.has_plan => {
            run_to_response(&state, programs(ProgramRequest::Plan)).await
        }
        _ => NOT_FOUND.into_response(),
    }
}

async fn run_to_response(state: &State, program: Program) -> Response {
    match program.run(&state.cancel).await {
        Ok(output) => output.text().into_response(),
        Err(error) => (StatusCode::BAD_GATEWAY, error_line(&error)).into_response(),
    }
}

/// The name of the node with this ID.
fn node_name<'a>(picture: &'a Picture, node: &str) -> Option<&'a str> {
    picture.nodes.iter().find(|one| one.id.as_str() == node).map(|one| one.name.as_str())
}

/// Opens a shell on a node or in a task, by ID. Streams a line of JSON for each screen, until the
/// program ends or the browser disconnects.
pub(crate) async fn open_shell(
    Extract(state): Extract<Arc<State>>,
    Path(place): Path<String>,
) -> Response {
    let seen = state.live.now();
    let mut tasks = seen.picture.nodes.iter().flat_map(|node| &node.tasks);
    let is_task = tasks.any(|task| task.id.as_str() == place);
    let request = match node_name(&seen.picture, &place) {
        Some(node) => Some(ProgramRequest::NodeShell(node)),
        None => is_task.then_some(ProgramRequest::TaskShell(&place)),
    };
    let (Some(programs), Some(request)) = (&state.options.programs, request) else {
        return NOT_FOUND.into_response();
    };
    let program = programs(request).env("TERM", "xterm-256color");
    let terminal = match program.in_terminal(ROWS, COLUMNS) {
        Ok(terminal) => terminal,
        Err(error) => return (StatusCode::BAD_GATEWAY, error_line(&error)).into_response(),
    };
    let shell = Shell::new(state, terminal);
    let screens = stream::unfold(shell, async |mut shell| Some((shell.next().await?, shell)));
    Body::from_stream(screens).into_response()
}

/// Sends keys to a shell.
pub(crate) async fn type_keys(
    Extract(state): Extract<Arc<State>>,
    Path(shell): Path<u64>,
    typed: Bytes,
) -> Response {
    let keys = state.shells.lock().get(&shell).cloned();
    match keys {
        Some(keys) if keys.press(&typed).await.is_ok() => StatusCode::NO_CONTENT.into_response(),
        _ => NOT_FOUND.into_response(),
    }
}

impl Shells {
    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<u64, Keys>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A shell that a browser shows.
struct Shell {
    number: u64,
    terminal: Terminal,
    screen: vt100::Parser,
    state: Arc<State>,
}

impl Shell {
    fn new(state: Arc<State>, terminal: Terminal) -> Self {
        let number = state.shells.last.fetch_add(1, Ordering::Relaxed);
        state.shells.lock().insert(number, terminal.keys());
        Self { number, terminal, screen: screen::new(ROWS, COLUMNS), state }
    }

    /// The screen after the program's next output.
    async fn next(&mut self) -> Option<Result<String, Infallible>> {
        let written = self.terminal.read().await;
        if written.is_empty() {
            return None;
        }
        self.screen.process(&written);
        let end = Instant::now() + BATCH_WINDOW;
        while let Ok(more) = timeout_at(end, self.terminal.read()).await {
            if more.is_empty() {
                break;
            }
            self.screen.process(&more);
        }
        Some(Ok(screen::to_json_line(self.number, self.screen.screen())))
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        self.state.shells.lock().remove(&self.number);
    }
}
