//! HTTP requests to an engine, over connections that stay open.
//!
//! Opening a connection through a forwarded socket costs a round trip.

use std::{
    fmt::Display,
    io,
    path::{Path, PathBuf},
    pin::Pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::{Stream, future::BoxFuture};
use http_body_util::{BodyExt, Either, Full, LengthLimitError, Limited, StreamBody};
use hyper::{
    Method, Request, Response, Uri,
    body::{Bytes, Frame, Incoming},
    header::{CONTENT_TYPE, HeaderValue},
};
use hyper_util::{
    client::legacy::{Client, Error as ClientError},
    rt::{TokioExecutor, TokioTimer},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use skep_read::limit;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tracing::{
    Span,
    field::{Empty, display},
};

use crate::{
    dial::Dial,
    error::EngineError,
    observation::{Observer, SharedResponse},
    response::WireResponse,
    version::ApiVersion,
};

/// Requests at the same time. A socket that SSH forwards refuses new connections once 128 wait.
const AT_ONCE: usize = 64;

/// The same for a tunnel. Each of its connections takes one of the ten sessions that an sshd allows by default.
const AT_ONCE_IN_TUNNEL: usize = 4;

/// A request's body, complete or streamed.
pub type Body = Either<Full<Bytes>, StreamBody<Frames>>;

/// A streamed body.
pub type Frames = Pin<Box<dyn Stream<Item = io::Result<Frame<Bytes>>> + Send>>;

/// The connections to an engine. Clones share them.
#[derive(Clone)]
pub(crate) struct Wire {
    client: Client<Dial, Body>,
    /// The engine's socket or URL, for messages.
    socket: Arc<Path>,
    turns: Arc<Semaphore>,
    pub(crate) concurrency: usize,
    pub(crate) observer: Observer,
}

pub(crate) struct WireRequest<'a> {
    pub(crate) method: Method,
    /// Absolute, without a version: `/nodes`.
    pub(crate) path: &'a str,
    pub(crate) query: &'a [(&'a str, &'a str)],
    pub(crate) body: Option<Vec<u8>>,
    /// Registry credentials, for requests that make the engine contact a registry.
    pub(crate) registry_auth: Option<HeaderValue>,
}

impl<'a> WireRequest<'a> {
    pub(crate) fn new(method: Method, path: &'a str, query: &'a [(&'a str, &'a str)]) -> Self {
        Self { method, path, query, body: None, registry_auth: None }
    }

    /// The request's name in errors: method and path, without query and body.
    pub(crate) fn name(&self) -> String {
        format!("{} {}", self.method, self.path)
    }
}

impl Wire {
    pub(crate) fn new(socket: &Path) -> Self {
        Self::with(Dial::Unix(socket.into()), socket.into())
    }

    #[cfg(feature = "tcp")]
    pub(crate) fn over_tcp(endpoint: crate::tcp::TcpEndpoint) -> Self {
        let name = endpoint.name();
        Self::with(Dial::Tcp(endpoint.into()), name.into())
    }

    /// As [`Wire::new`], but opens few connections, and closes one that has been unused for `idle`.
    pub(crate) fn over_tunnel(socket: &Path, idle: Duration) -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(idle);
        let client = builder.build(Dial::Unix(socket.into()));
        let turns = Arc::new(Semaphore::new(AT_ONCE_IN_TUNNEL));
        Self { client, turns, concurrency: AT_ONCE_IN_TUNNEL, ..Self::new(socket) }
    }

    fn with(dial: Dial, socket: Arc<Path>) -> Self {
        let client = Client::builder(TokioExecutor::new()).build(dial);
        let turns = Arc::new(Semaphore::new(AT_ONCE));
        Self { client, socket, turns, concurrency: AT_ONCE, observer: Observer::default() }
    }

    pub(crate) fn socket(&self) -> &Path {
        &self.socket
    }

    /// Sends a request and reads its response, whatever its status.
    pub(crate) async fn send(
        &self,
        version: Option<ApiVersion>,
        ask: WireRequest<'_>,
        deadline: Duration,
        cancel: &CancellationToken,
    ) -> Result<WireResponse, EngineError> {
        let name = ask.name();
        // A request that gets a shared response is not sent, so it opens no log.
        let log = OnceLock::new();
        let work = self.share_or_exchange(version, ask, &name, &log);
        let ended = self.with_limits(&name, deadline, cancel, work).await;
        if let Some(log) = log.get() {
            log_response(log, &name, ended.as_ref());
        }
        ended
    }

    /// With the box, no other crate compiles the exchange.
    fn share_or_exchange<'a>(
        &'a self,
        version: Option<ApiVersion>,
        ask: WireRequest<'a>,
        name: &'a str,
        log: &'a OnceLock<Span>,
    ) -> BoxFuture<'a, Result<WireResponse, EngineError>> {
        Box::pin(async move {
            match self.find_shared(version, &ask) {
                Some(shared) => shared.read(self.exchange(version, ask, name, log)).await,
                None => self.exchange(version, ask, name, log).await,
            }
        })
    }

    /// Returns the place for the response to a request, if an observation shares that response.
    fn find_shared(
        &self,
        version: Option<ApiVersion>,
        ask: &WireRequest<'_>,
    ) -> Option<SharedResponse> {
        if ask.method != Method::GET {
            self.observer.note_change();
            return None;
        }
        // A registry's answer depends on the credentials.
        if ask.registry_auth.is_some() {
            return None;
        }
        let query = format!("{} {:?}", ask.path, ask.query);
        self.observer.share((self.path(), version, query))
    }

    async fn exchange(
        &self,
        version: Option<ApiVersion>,
        ask: WireRequest<'_>,
        name: &str,
        log: &OnceLock<Span>,
    ) -> Result<WireResponse, EngineError> {
        #[cfg(feature = "fake")]
        if let Some(engines) = crate::memory::installed_engines() {
            let answered = self.ask_in_memory(&*engines, ask).await;
            return answered.map_err(|error| self.failed_io(name, &error));
        }
        log.get_or_init(|| self.open_log(name));
        // The semaphore is never closed.
        let _turn = self.turns.acquire().await;
        let response = self.begin(version, ask, name).await?;
        self.read_body(response, name).await
    }

    #[cfg(feature = "fake")]
    async fn ask_in_memory(
        &self,
        engines: &dyn crate::memory::Engines,
        ask: WireRequest<'_>,
    ) -> io::Result<WireResponse> {
        let mut request = ask.name();
        if !ask.query.is_empty() {
            let mut query = form_urlencoded::Serializer::new(String::new());
            request = format!("{request}?{}", query.extend_pairs(ask.query).finish());
        }
        let body = serde_json::from_slice(&ask.body.unwrap_or_default()).unwrap_or_default();
        let asked = crate::memory::Asked { request, body };
        let (status, body) = engines.answer(&self.socket, asked).await?;
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let head = Response::builder().status(status).header("Server", "Docker/26.1.5 (linux)");
        let head = head.header("Api-Version", crate::memory::VERSION).body(());
        Ok(WireResponse { head: head.map_err(io::Error::other)?, body: body.into() })
    }

    /// Sends a request and reads the response's head; the caller reads the body.
    ///
    /// For an error status, reads the whole body here, because it contains the reason.
    pub(crate) async fn open(
        &self,
        version: Option<ApiVersion>,
        ask: WireRequest<'_>,
        deadline: Duration,
        cancel: &CancellationToken,
    ) -> Result<Response<Incoming>, EngineError> {
        let name = ask.name();
        let work = async {
            let response = self.begin(version, ask, &name).await?;
            if response.status().is_success() {
                return Ok(response);
            }
            Err(self.read_body(response, &name).await?.refused(&name))
        };
        let log = self.open_log(&name);
        let ended = self.with_limits(&name, deadline, cancel, work).await;
        log_result(&log, ended.as_ref().map(Response::status));
        ended
    }

    /// Sends a request and reads the response's head. With the box, no other crate compiles hyper's client.
    fn begin<'a>(
        &'a self,
        version: Option<ApiVersion>,
        ask: WireRequest<'a>,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Response<Incoming>, EngineError>> {
        Box::pin(async move {
            let request = self.request(version, ask).map_err(|source| self.broken(name, source))?;
            self.client.request(request).await.map_err(|error| self.failed(name, &error))
        })
    }

    async fn read_body(
        &self,
        response: Response<Incoming>,
        name: &str,
    ) -> Result<WireResponse, EngineError> {
        let (parts, body) = response.into_parts();
        let limit = usize::try_from(limit::ENGINE_ANSWER).unwrap_or(usize::MAX);
        let body = Limited::new(body, limit).collect().await.map_err(|error| match error
            .is::<LengthLimitError>(
        ) {
            true => self.too_long(name),
            false => self.broken(name, io::Error::other(error)),
        })?;
        Ok(WireResponse { head: Response::from_parts(parts, ()), body: body.to_bytes() })
    }

    /// Sends a request with a streamed body, and reads the complete response.
    pub(crate) async fn post(
        &self,
        version: ApiVersion,
        ask: WireRequest<'_>,
        content_type: &'static str,
        body: Frames,
        cancel: &CancellationToken,
    ) -> Result<WireResponse, EngineError> {
        let name = ask.name();
        self.observer.note_change();
        let work = async {
            #[cfg(feature = "fake")]
            if let Some(engines) = crate::memory::installed_engines() {
                futures_util::StreamExt::count(body).await;
                let answered = self.ask_in_memory(&*engines, ask).await;
                return answered.map_err(|error| self.failed_io(&name, &error));
            }
            let request = self.request(Some(version), ask);
            let (mut head, _) = request.map_err(|source| self.broken(&name, source))?.into_parts();
            head.headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
            let request = Request::from_parts(head, Either::Right(StreamBody::new(body)));
            let response =
                self.client.request(request).await.map_err(|error| self.failed(&name, &error))?;
            self.read_body(response, &name).await
        };
        let log = self.open_log(&name);
        let ended = tokio::select! {
            biased;
            () = cancel.cancelled() => Err(EngineError::Cancelled { request: name.clone() }),
            ended = work => ended,
        };
        log_response(&log, &name, ended.as_ref());
        ended
    }

    /// Begins the log entry of a request. Queries, headers and bodies can contain secrets, and are not logged.
    fn open_log(&self, request: impl Display) -> Span {
        tracing::debug_span!("request", on = %self.socket.display(), what = %request, result = Empty)
    }

    /// Runs `work` for a request, with its deadline and cancellation.
    async fn with_limits<T>(
        &self,
        name: &str,
        deadline: Duration,
        cancel: &CancellationToken,
        work: impl Future<Output = Result<T, EngineError>>,
    ) -> Result<T, EngineError> {
        tokio::select! {
            biased;
            () = cancel.cancelled() => Err(EngineError::Cancelled { request: name.to_owned() }),
            ended = tokio::time::timeout(deadline, work) => ended.unwrap_or_else(|_| {
                Err(EngineError::Deadline {
                    socket: self.socket.to_path_buf(),
                    request: name.to_owned(),
                    deadline,
                    reason: "it accepted the connection but sent no response".to_owned(),
                })
            }),
        }
    }

    /// Sends another client's request, with the API version added to its path.
    pub(crate) async fn forward_request(
        &self,
        version: ApiVersion,
        request: Request<Body>,
    ) -> Result<Response<Incoming>, ClientError> {
        let (mut parts, body) = request.into_parts();
        let log = self.open_log(format_args!("{} {}", parts.method, parts.uri.path()));
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        // A valid path stays valid behind a version.
        parts.uri = request_uri(&format!("/v{version}{path}")).unwrap_or(parts.uri);
        let ended = self.client.request(Request::from_parts(parts, body)).await;
        log_result(&log, ended.as_ref().map(Response::status));
        ended
    }

    fn request(
        &self,
        version: Option<ApiVersion>,
        ask: WireRequest<'_>,
    ) -> io::Result<Request<Body>> {
        let mut path = version.map_or_else(String::new, |version| format!("/v{version}"));
        path.extend(utf8_percent_encode(ask.path, ESCAPED));
        if !ask.query.is_empty() {
            path.push('?');
            path.push_str(
                &form_urlencoded::Serializer::new(String::new()).extend_pairs(ask.query).finish(),
            );
        }
        let wrong = |error| io::Error::new(io::ErrorKind::InvalidInput, error);
        let request = Request::builder().method(ask.method).uri(request_uri(&path).map_err(wrong)?);
        let request = match &ask.body {
            Some(_) => request.header(CONTENT_TYPE, "application/json"),
            None => request,
        };
        let request = match ask.registry_auth {
            Some(who) => request.header("X-Registry-Auth", who),
            None => request,
        };
        let body = Full::new(Bytes::from(ask.body.unwrap_or_default()));
        request.body(Either::Left(body)).map_err(io::Error::other)
    }

    fn too_long(&self, request: &str) -> EngineError {
        let found = format!(
            "its response to `{request}` exceeds the limit of {} bytes",
            limit::ENGINE_ANSWER
        );
        EngineError::NotAnEngine { socket: self.path(), found }
    }

    pub(crate) fn broken(&self, request: &str, source: io::Error) -> EngineError {
        EngineError::Broken { socket: self.path(), request: request.to_owned(), source }
    }

    /// Classifies a failed request by its innermost cause.
    fn failed(&self, request: &str, error: &ClientError) -> EngineError {
        let mut cause: Option<&(dyn std::error::Error + 'static)> = Some(error);
        while let Some(error) = cause {
            if let Some(error) = error.downcast_ref::<hyper::Error>()
                && error.is_parse()
            {
                return EngineError::NotAnEngine {
                    socket: self.path(),
                    found: "its response is not HTTP".to_owned(),
                };
            }
            if let Some(error) = error.downcast_ref::<io::Error>() {
                return self.failed_io(request, error);
            }
            cause = error.source();
        }
        self.broken(request, io::Error::other(root_cause(error)))
    }

    fn failed_io(&self, request: &str, error: &io::Error) -> EngineError {
        match error.kind() {
            io::ErrorKind::NotFound => EngineError::NoSocket { socket: self.path() },
            io::ErrorKind::ConnectionRefused => EngineError::Refused { socket: self.path() },
            io::ErrorKind::PermissionDenied => EngineError::Denied { socket: self.path() },
            kind => self.broken(request, io::Error::new(kind, error.to_string())),
        }
    }

    fn path(&self) -> PathBuf {
        self.socket.to_path_buf()
    }
}

/// Logs the status of a response, and the engine's reason for a refusal.
fn log_response(log: &Span, request: &str, result: Result<&WireResponse, &EngineError>) {
    match result {
        _ if log.is_disabled() => {}
        Ok(response) if response.head.status() >= hyper::StatusCode::BAD_REQUEST => {
            log_result(log, Err(&response.refused(request)));
        }
        _ => log_result(log, result.map(|response| response.head.status())),
    }
}

fn log_result(log: &Span, result: Result<hyper::StatusCode, &impl std::error::Error>) {
    match result {
        Ok(status) => log.record("result", display(status)),
        Err(error) => log.record("result", display(error)),
    };
}

/// A request's URI. [`Dial`] knows where the engine is, so any host will do.
/// What is escaped in a path, so that a name stays a name. The names of images have these other characters.
const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b':').remove(b'@').remove(b'.').remove(b'_').remove(b'-');

fn request_uri(path: &str) -> Result<Uri, hyper::http::Error> {
    Uri::builder().scheme("http").authority("docker").path_and_query(path).build()
}

fn root_cause(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_in_its_path() {
        let wire = Wire::new(Path::new("/run/docker.sock"));
        for (path, expected) in [
            ("/images/a.b/c_d-e:1@f/json", "/images/a.b/c_d-e:1@f/json?a=b+c"),
            ("/images/app:1?force=1", "/images/app:1%3Fforce%3D1?a=b+c"),
            ("/volumes/a#b c%41é", "/volumes/a%23b%20c%2541%C3%A9?a=b+c"),
        ] {
            let request = wire.request(None, WireRequest::new(Method::GET, path, &[("a", "b c")]));
            assert_eq!(request.unwrap().uri().path_and_query().unwrap(), expected);
        }
    }

    #[test]
    fn a_socket_of_another_group_says_which_group_to_join() {
        // Tests may run as root, which no socket refuses.
        let denied = io::Error::from(io::ErrorKind::PermissionDenied);
        let error = Wire::new(Path::new("/run/docker.sock")).failed_io("GET /_ping", &denied);
        assert!(matches!(error, EngineError::Denied { .. }), "{error:?}");
        assert!(error.to_string().contains("usermod -aG docker"), "{error}");
    }
}
