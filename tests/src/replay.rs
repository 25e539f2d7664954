//! Records an engine's responses, and replays them for any number of clients.
//!
//! A recording proxies requests to an engine and stores each response by its request, without the
//! API version. In a replay, times are moved to the middle of the minute, hour, day, week or month
//! that lists show, in their original order, so that clients with slightly different clocks print
//! the same.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    thread::JoinHandle,
};

use http_body_util::{BodyExt as _, Collected, Full};
use hyper::{
    Request, Response, StatusCode,
    body::{Bytes, Incoming},
    client, server,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;

/// The API version of the guest system's engine.
const API: &str = "1.45";

/// A response: status and JSON.
#[derive(Debug, Clone, PartialEq)]
pub struct Answer {
    pub status: u16,
    pub body: Value,
}

/// Responses by request: `GET /services?status=true`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Answers(pub BTreeMap<String, Answer>);

/// Ages in the middle of the periods that lists show, youngest first: minutes, hours, days, weeks,
/// months, years.
fn ages() -> Vec<SignedDuration> {
    let minutes = (2..60).map(|minutes| minutes * 60 + 30);
    let hours = (2..48).map(|hours| hours * 3600);
    let days = (2..14).map(|days| days * 86_400 + 43_200);
    let longer = (2..8).map(|weeks| weeks * 7 * 86_400 + 302_400);
    let months = (3..24).map(|months| months * 30 * 86_400 + 1_296_000);
    minutes
        .chain(hours)
        .chain(days)
        .chain(longer)
        .chain(months)
        .map(SignedDuration::from_secs)
        .collect()
}

impl Answers {
    /// The responses with times relative to `now`.
    ///
    /// # Panics
    /// If `now` is out of range.
    pub fn at(&self, now: Timestamp) -> Self {
        let mut times = Vec::new();
        for answer in self.0.values() {
            visit_strings(&mut answer.body.clone(), &mut |text| times.extend(parse_time(text)));
        }
        times.sort_unstable_by(|a, b| b.cmp(a));
        times.dedup();
        let ages = ages();
        let set_back: BTreeMap<Timestamp, Timestamp> = times
            .iter()
            .enumerate()
            .map(|(place, time)| {
                // Times with the same age keep their order, a millisecond apart.
                let age = ages[place * ages.len() / times.len()];
                let apart = SignedDuration::from_millis(i64::try_from(place).expect("few"));
                (*time, now.checked_sub(age + apart).expect("now is not the end of time"))
            })
            .collect();
        let mut all = self.clone();
        for answer in all.0.values_mut() {
            visit_strings(&mut answer.body, &mut |text| {
                if let Some(back) = parse_time(text).and_then(|time| set_back.get(&time)) {
                    *text = back.to_string();
                }
            });
        }
        all
    }

    /// Parses `{"GET /nodes": {"status": 200, "body": […]}}`.
    ///
    /// # Panics
    /// If the format is invalid.
    pub fn from_json(value: &Value) -> Self {
        let map = value.as_object().expect("answers are an object");
        let answer = |answer: &Value| Answer {
            status: answer["status"].as_u64().and_then(|n| n.try_into().ok()).expect("a status"),
            body: answer["body"].clone(),
        };
        Self(map.iter().map(|(request, value)| (request.clone(), answer(value))).collect())
    }

    /// The JSON that [`Answers::from_json`] parses.
    pub fn to_json(&self) -> Value {
        let json = |(request, answer): (&String, &Answer)| {
            (request.clone(), serde_json::json!({"status": answer.status, "body": answer.body}))
        };
        Value::Object(self.0.iter().map(json).collect())
    }
}

/// Calls `with` for all texts in a value.
fn visit_strings(value: &mut Value, with: &mut impl FnMut(&mut String)) {
    match value {
        Value::String(text) => with(text),
        Value::Array(list) => list.iter_mut().for_each(|value| visit_strings(value, with)),
        Value::Object(map) => map.values_mut().for_each(|value| visit_strings(value, with)),
        _ => {}
    }
}

/// Parses a time; `None` for Go's zero value.
fn parse_time(text: &str) -> Option<Timestamp> {
    let may_be = text.len() >= 20 && text.ends_with('Z') && !text.starts_with("0001-");
    text.parse().ok().filter(|_| may_be)
}

enum Source {
    /// Address of an engine to record.
    Engine(PathBuf),
    Recorded,
}

struct State {
    source: Source,
    api: String,
    answers: Mutex<Answers>,
    asked: Mutex<Vec<String>>,
    sent: Mutex<Vec<Value>>,
    credentials: Mutex<Vec<String>>,
}

/// A server on a unix socket, stopped when dropped.
pub struct Replay {
    socket: PathBuf,
    state: Arc<State>,
    end: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl Replay {
    /// Proxies requests to `engine`, and records the responses.
    ///
    /// # Panics
    /// If `socket` cannot be bound.
    pub fn record(socket: &Path, engine: &Path) -> Self {
        Self::start(socket, Source::Engine(engine.to_owned()), Answers::default(), API)
    }

    /// Replays responses. Unknown requests get status 404.
    ///
    /// # Panics
    /// If `socket` cannot be bound.
    pub fn serve(socket: &Path, answers: Answers) -> Self {
        Self::serve_as(socket, answers, API)
    }

    /// Replays responses as an engine whose newest API version is `api`.
    ///
    /// # Panics
    /// If `socket` cannot be bound.
    pub fn serve_as(socket: &Path, answers: Answers, api: &str) -> Self {
        Self::start(socket, Source::Recorded, answers, api)
    }

    fn start(socket: &Path, source: Source, answers: Answers, api: &str) -> Self {
        let state = Arc::new(State {
            source,
            api: api.into(),
            answers: answers.into(),
            asked: Mutex::default(),
            sent: Mutex::default(),
            credentials: Mutex::default(),
        });
        let end = CancellationToken::new();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime starts");
        let listener = runtime.block_on(async { UnixListener::bind(socket) });
        let listener = listener.expect("the socket can be bound");
        let (ending, serving) = (end.clone(), state.clone());
        let thread = std::thread::spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    () = ending.cancelled() => {}
                    () = accept(listener, serving) => {}
                }
            });
        });
        Self { socket: socket.to_owned(), state, end, thread: Some(thread) }
    }

    /// The socket's address for `DOCKER_HOST`.
    pub fn url(&self) -> String {
        format!("unix://{}", self.socket.display())
    }

    /// All recorded responses.
    pub fn answers(&self) -> Answers {
        self.state.answers.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// All requests, in order.
    pub fn asked(&self) -> Vec<String> {
        self.state.asked.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// JSON bodies since the last call, in order.
    pub fn take_sent(&self) -> Vec<Value> {
        std::mem::take(&mut self.state.sent.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Encoded registry credentials since the last call.
    pub fn take_credentials(&self) -> Vec<String> {
        std::mem::take(&mut self.state.credentials.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Drop for Replay {
    fn drop(&mut self) {
        self.end.cancel();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        let _ = fs_err::remove_file(&self.socket);
    }
}

async fn accept(listener: UnixListener, state: Arc<State>) {
    while let Ok((stream, _)) = listener.accept().await {
        let state = state.clone();
        tokio::spawn(async move {
            let answer = service_fn(|request| handle_request(state.clone(), request));
            // Clients can disconnect at any time.
            let connection = server::conn::http1::Builder::new();
            let _ = connection.serve_connection(TokioIo::new(stream), answer).await;
        });
    }
}

async fn handle_request(
    state: Arc<State>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str()).to_owned();
    let builder = Response::builder()
        .header("Api-Version", &state.api)
        .header("Content-Type", "application/json")
        .header("Ostype", "linux")
        .header("Server", "Docker/26.1.5 (linux)");
    if path.ends_with("/_ping") {
        let body = if request.method() == hyper::Method::HEAD { "" } else { "OK" };
        return Ok(builder.body(Full::from(body)).expect("it is a response"));
    }
    let name = format!("{} {}", request.method(), strip_version(&path));
    state.asked.lock().unwrap_or_else(PoisonError::into_inner).push(name.clone());
    if let Some(credentials) = request.headers().get("X-Registry-Auth") {
        let credentials = credentials.to_str().unwrap_or_default().to_owned();
        state.credentials.lock().unwrap_or_else(PoisonError::into_inner).push(credentials);
    }
    let method = request.method().clone();
    let body = request.into_body().collect().await.map(Collected::to_bytes).unwrap_or_default();
    if let Ok(json) = serde_json::from_slice(&body) {
        state.sent.lock().unwrap_or_else(PoisonError::into_inner).push(json);
    }
    let answer = match &state.source {
        Source::Engine(engine) => {
            let answer = query_engine(engine, method, &path).await;
            let mut answers = state.answers.lock().unwrap_or_else(PoisonError::into_inner);
            // Keep the first response, so that all clients see the same state.
            answers.0.entry(name).or_insert(answer).clone()
        }
        Source::Recorded => {
            let answers = state.answers.lock().unwrap_or_else(PoisonError::into_inner);
            let message = serde_json::json!({"message": format!("{name} was not recorded")});
            // Some responses do not depend on the query.
            let any = name.split_once('?').and_then(|(path, _)| answers.0.get(path));
            let answer = answers.0.get(&name).or(any).cloned();
            answer.unwrap_or(Answer { status: 404, body: message })
        }
    };
    let status = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::BAD_GATEWAY);
    Ok(builder.status(status).body(Full::from(answer.body.to_string())).expect("it is a response"))
}

/// The path without an API version such as `/v1.45`.
fn strip_version(path: &str) -> &str {
    let rest = path.strip_prefix("/v1.").and_then(|rest| rest.find('/').map(|at| &rest[at..]));
    rest.unwrap_or(path)
}

async fn query_engine(engine: &Path, method: hyper::Method, path: &str) -> Answer {
    match try_to_ask(engine, method, path).await {
        Ok(answer) => answer,
        Err(error) => Answer {
            status: 502,
            body: serde_json::json!({"message": format!("cannot pass it on: {error}")}),
        },
    }
}

async fn try_to_ask(
    engine: &Path,
    method: hyper::Method,
    path: &str,
) -> Result<Answer, Box<dyn std::error::Error + Send + Sync>> {
    let stream = TokioIo::new(UnixStream::connect(engine).await?);
    let (mut sender, connection) = client::conn::http1::handshake(stream).await?;
    let driver = tokio::spawn(connection);
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header("Host", "engine")
        .body(Full::<Bytes>::default())?;
    let response = sender.send_request(request).await?;
    let status = response.status().as_u16();
    let body = response.into_body().collect().await?.to_bytes();
    driver.abort();
    Ok(Answer { status, body: serde_json::from_slice(&body)? })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn times_keep_their_order_and_what_they_are_shown_as() {
        let body = json!([
            {"CreatedAt": "2026-01-01T00:00:00Z", "UpdatedAt": "2026-01-02T00:00:00.5Z"},
            {"CreatedAt": "2026-01-02T00:00:00.5Z", "ValidUntil": "0001-01-01T00:00:00Z"},
        ]);
        let answers = Answers(BTreeMap::from([("GET /x".into(), Answer { status: 200, body })]));
        let now: Timestamp = "2030-01-01T00:00:00Z".parse().unwrap();
        let body = &answers.at(now).0["GET /x"].body;
        assert_eq!(body[0]["UpdatedAt"], "2029-12-31T23:57:30Z");
        assert_eq!(body[1]["CreatedAt"], body[0]["UpdatedAt"]);
        assert_eq!(body[1]["ValidUntil"], "0001-01-01T00:00:00Z");
        // In the middle of an hour.
        assert_eq!(body[0]["CreatedAt"], "2029-12-31T08:59:59.999Z");
    }
}
