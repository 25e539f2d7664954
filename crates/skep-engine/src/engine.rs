//! One Docker Engine and its requests.

use std::{any::Any, fmt, path::Path, sync::Arc, time::Duration};

use hyper::{
    Method, Request, Response,
    body::{Bytes, Incoming},
    header::HeaderValue,
};
use secrecy::{ExposeSecret as _, SecretString};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use skep_context::scaled;
use tokio_util::sync::CancellationToken;

use crate::{
    error::EngineError,
    info::EngineInfo,
    observation::{Observation, Observer},
    pieces::{Pieces, into_frames},
    response::WireResponse,
    stream::EngineStream,
    version::ApiVersion,
    wire::{Body, Wire, WireRequest},
};

/// Default deadline of a request; see [`Engine::with_deadline`]. It is longer than the 20 s that an
/// engine allows for its own requests to the swarm's managers, so that the engine's error arrives
/// first. It is [`scaled`] on a slow host.
pub const REQUEST_DEADLINE: Duration = Duration::from_secs(30);

/// A connected Docker Engine. Clones share its connections.
#[derive(Clone)]
pub struct Engine {
    pub(crate) wire: Wire,
    version: ApiVersion,
    release: String,
    swarm_status: Option<String>,
    /// Set by [`Engine::with_deadline`].
    deadline: Option<Duration>,
    registry_auth: Option<HeaderValue>,
    correction: Option<(&'static str, ResponseFixer)>,
    resources: Vec<Arc<dyn Any + Send + Sync>>,
}

/// Changes a response.
type ResponseFixer = Arc<dyn Fn(&mut Value) + Send + Sync>;

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine")
            .field("socket", &self.socket())
            .field("version", &self.version)
            .finish_non_exhaustive()
    }
}

impl Engine {
    pub(crate) fn new(
        wire: Wire,
        version: ApiVersion,
        release: String,
        swarm_status: Option<String>,
    ) -> Self {
        Self {
            wire,
            version,
            release,
            swarm_status,
            deadline: None,
            registry_auth: None,
            correction: None,
            resources: Vec::new(),
        }
    }

    /// The same engine and connections, with another deadline for each request.
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self { deadline: Some(deadline), ..self.clone() }
    }

    /// The same engine and connections, with another default deadline.
    pub(crate) fn with_default_deadline(&self, deadline: Duration) -> Self {
        self.with_deadline(self.deadline.unwrap_or_else(|| scaled(deadline)))
    }

    /// The same engine and connections, with a registry's credentials in each request: an
    /// `AuthConfig` as JSON in URL-safe base64, sent as `X-Registry-Auth`. Requests of
    /// [`Engine::pass_on`] do not contain it. Text that is invalid in a header is omitted.
    #[must_use]
    pub fn with_registry_auth(&self, auth: &SecretString) -> Self {
        let header = HeaderValue::from_str(auth.expose_secret()).ok().map(|mut header| {
            // Hides the value in `Debug` output.
            header.set_sensitive(true);
            header
        });
        Self { registry_auth: header, ..self.clone() }
    }

    /// The same engine, which keeps `resource` until it and its clones are dropped: for a connection that forwards its
    /// socket.
    #[must_use]
    pub fn keeping(mut self, resource: impl Any + Send + Sync) -> Self {
        self.resources.push(Arc::new(resource));
        self
    }

    /// Returns the resource of this type that the engine is [keeping](Self::keeping).
    #[doc(hidden)]
    pub fn find_resource<T: Any>(&self) -> Option<&T> {
        self.resources.iter().find_map(|resource| resource.downcast_ref())
    }

    /// The same engine and connections, whose responses are part of `observation`.
    #[doc(hidden)]
    #[must_use]
    pub fn observed(&self, observation: &Observation) -> Self {
        let mut engine = self.clone();
        engine.wire.observer = Observer::of(observation);
        engine
    }

    /// The same engine and connections outside of any observation, for a `POST` that only asks a question.
    #[doc(hidden)]
    #[must_use]
    pub fn unobserved(&self) -> Self {
        let mut engine = self.clone();
        engine.wire.observer = Observer::default();
        engine
    }

    /// Returns how many requests the engine's connections can carry at once.
    #[doc(hidden)]
    pub fn concurrency(&self) -> usize {
        self.wire.concurrency
    }

    /// The same engine and connections; [`Engine::get_json`] passes responses of `path`, such as `/nodes`, and of the
    /// paths below it through `correct`. For callers that know better than the engine.
    #[must_use]
    pub fn correcting(
        &self,
        path: &'static str,
        correct: impl Fn(&mut Value) + Send + Sync + 'static,
    ) -> Self {
        Self { correction: Some((path, Arc::new(correct))), ..self.clone() }
    }

    /// Whether requests carry a registry's credentials.
    pub fn has_registry_auth(&self) -> bool {
        self.registry_auth.is_some()
    }

    /// The engine's socket.
    pub fn socket(&self) -> &Path {
        self.wire.socket()
    }

    /// The negotiated API version.
    pub fn api_version(&self) -> ApiVersion {
        self.version
    }

    /// The engine's version, such as `20.10.24+dfsg1`; empty if unknown.
    pub fn release(&self) -> &str {
        &self.release
    }

    /// The engine's membership when it was connected: `inactive`, `pending`, `error`, `locked`, `active/worker` or
    /// `active/manager`. Source: the header `Swarm` of `GET /_ping`, from API 1.42 on.
    pub fn swarm_status(&self) -> Option<&str> {
        self.swarm_status.as_deref()
    }

    /// Sends a request of another API client, such as bollard, over the same connections and with the same API
    /// version as path prefix. It has no deadline.
    ///
    /// # Errors
    /// Connection errors only; an error status is a response.
    pub async fn pass_on(
        &self,
        request: Request<Body>,
    ) -> Result<Response<Incoming>, hyper_util::client::legacy::Error> {
        self.wire.forward_request(self.version, request).await
    }

    /// The engine's description of itself and its host.
    ///
    /// # Errors
    /// As [`Engine::get_json`].
    pub async fn info(&self, cancel: &CancellationToken) -> Result<EngineInfo, EngineError> {
        self.get_json("/info", &[], cancel).await
    }

    /// Gets `path` (absolute, without a version: `/nodes`) and parses the response as JSON.
    /// `serde_json::Value` keeps all fields and their order.
    ///
    /// # Errors
    /// See [`EngineError`]; [`EngineError::Api`] if the engine rejects the request.
    pub async fn get_json<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
        cancel: &CancellationToken,
    ) -> Result<T, EngineError> {
        let ask = WireRequest::new(Method::GET, path, query);
        let name = ask.name();
        let answer = self.send(ask, cancel).await?;
        // A corrected response becomes text again, because a second parser for each `T` is much code.
        let parsed = match &self.correction {
            Some((corrected, correct)) if Path::new(path).starts_with(corrected) => {
                serde_json::from_slice(&answer.body).and_then(|mut body: Value| {
                    correct(&mut body);
                    serde_json::from_slice(body.to_string().as_bytes())
                })
            }
            _ => serde_json::from_slice(&answer.body),
        };
        parsed.map_err(|error| EngineError::json(&name, &error))
    }

    /// Gets `path` as an endless stream, such as logs or events. The deadline only applies to the
    /// response's head.
    ///
    /// # Errors
    /// As [`Engine::get_json`], for the response's head.
    pub async fn get_stream(
        &self,
        path: &str,
        query: &[(&str, &str)],
        cancel: &CancellationToken,
    ) -> Result<EngineStream, EngineError> {
        self.open_stream(WireRequest::new(Method::GET, path, query), cancel).await
    }

    /// As [`Engine::get_stream`], for a POST request without a body.
    ///
    /// # Errors
    /// As [`Engine::get_stream`].
    #[doc(hidden)]
    pub async fn post_stream(
        &self,
        path: &str,
        query: &[(&str, &str)],
        cancel: &CancellationToken,
    ) -> Result<EngineStream, EngineError> {
        self.open_stream(WireRequest::new(Method::POST, path, query), cancel).await
    }

    async fn open_stream(
        &self,
        ask: WireRequest<'_>,
        cancel: &CancellationToken,
    ) -> Result<EngineStream, EngineError> {
        let request = ask.name();
        let answer = self.wire.open(Some(self.version), ask, self.deadline(), cancel).await?;
        Ok(EngineStream::new(self.wire.clone(), request, answer.into_body(), cancel.clone()))
    }

    /// Posts `body` as JSON to `path` and reads the response: `Value::Null` if it is empty. `()`
    /// posts an empty body.
    ///
    /// # Errors
    /// As [`Engine::get_json`].
    pub async fn post_json(
        &self,
        path: &str,
        query: &[(&str, &str)],
        body: &(impl Serialize + Sync),
        cancel: &CancellationToken,
    ) -> Result<Value, EngineError> {
        let name = format!("POST {path}");
        let body = serde_json::to_vec(body).map_err(|error| EngineError::json(&name, &error))?;
        let body = Some(body).filter(|body| body != b"null");
        let ask = WireRequest { body, ..WireRequest::new(Method::POST, path, query) };
        let answer = self.send(ask, cancel).await?;
        if answer.body.trim_ascii().is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&answer.body).map_err(|error| EngineError::json(&name, &error))
    }

    /// Streams `pieces` to `path` and returns the complete response. There is no deadline, because
    /// the duration depends on the pieces. An early response ends the request.
    pub(crate) async fn send_stream(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        content_type: &'static str,
        pieces: Pieces,
        cancel: &CancellationToken,
    ) -> Result<Bytes, EngineError> {
        let ask = WireRequest::new(method, path, query);
        let ask = WireRequest { registry_auth: self.registry_auth.clone(), ..ask };
        let name = ask.name();
        let sent =
            self.wire.post(self.version, ask, content_type, into_frames(pieces), cancel).await?;
        Ok(sent.accepted(&name)?.body)
    }

    /// Deletes the object at `path`.
    ///
    /// # Errors
    /// As [`Engine::get_json`].
    pub async fn delete(
        &self,
        path: &str,
        query: &[(&str, &str)],
        cancel: &CancellationToken,
    ) -> Result<(), EngineError> {
        let ask = WireRequest::new(Method::DELETE, path, query);
        self.send(ask, cancel).await.map(drop)
    }

    fn deadline(&self) -> Duration {
        self.deadline.unwrap_or_else(|| scaled(REQUEST_DEADLINE))
    }

    async fn send(
        &self,
        ask: WireRequest<'_>,
        cancel: &CancellationToken,
    ) -> Result<WireResponse, EngineError> {
        let name = ask.name();
        let ask = WireRequest { registry_auth: self.registry_auth.clone(), ..ask };
        self.wire.send(Some(self.version), ask, self.deadline(), cancel).await?.accepted(&name)
    }
}
