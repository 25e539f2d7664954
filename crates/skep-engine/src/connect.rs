//! Detects whether an engine responds on a socket, and which.

use std::{path::Path, time::Duration};

use futures_util::future::join_all;
use hyper::Method;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    engine::Engine,
    error::EngineError,
    response::WireResponse,
    version::{self, ApiVersion},
    wire::{Wire, WireRequest},
};

/// Interval between attempts. An attempt on a missing socket is one system call.
const RETRY_INTERVAL: Duration = Duration::from_millis(25);

/// Timeout of one attempt. dockerd accepts connections before it responds, so an attempt waits; a
/// forward with a dead far end stays silent forever, so it does not wait long.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Time until an unused connection through a tunnel is closed.
const TUNNEL_IDLE_TIMEOUT: Duration = Duration::from_millis(300);

const PING: &str = "/_ping";

impl Engine {
    /// Connects to the engine on `socket` and agrees on an API version, in one request.
    ///
    /// # Errors
    /// [`EngineError::NoSocket`], [`EngineError::Refused`], [`EngineError::Denied`],
    /// [`EngineError::NotAnEngine`], [`EngineError::TooOld`], [`EngineError::Deadline`],
    /// [`EngineError::Cancelled`], [`EngineError::Broken`].
    pub async fn connect(
        socket: &Path,
        deadline: Duration,
        cancel: &CancellationToken,
    ) -> Result<Engine, EngineError> {
        ping_engine(&Wire::new(socket), deadline, cancel).await
    }

    /// As [`Engine::connect`], and opens `count` connections in the same time. Through a forwarded socket, a request takes
    /// two round trips if it finds no open connection.
    ///
    /// # Errors
    /// As [`Engine::connect`].
    #[doc(hidden)]
    pub async fn connect_pool(
        socket: &Path,
        count: usize,
        deadline: Duration,
        cancel: &CancellationToken,
    ) -> Result<Engine, EngineError> {
        let wire = Wire::new(socket);
        let others = join_all((1..count).map(|_| ping_engine(&wire, deadline, cancel)));
        // A later request opens a connection that is missing.
        tokio::join!(ping_engine(&wire, deadline, cancel), others).0
    }

    /// As [`Engine::connect`], over the connections of this engine. The engine may have been replaced since. The result
    /// [keeps](Self::keeping) no resources.
    ///
    /// # Errors
    /// As [`Engine::connect`].
    #[doc(hidden)]
    pub async fn reconnect(
        &self,
        deadline: Duration,
        cancel: &CancellationToken,
    ) -> Result<Engine, EngineError> {
        ping_engine(&self.wire, deadline, cancel).await
    }

    /// As [`Engine::connect`], for a socket whose connections each hold one of a host's few SSH sessions.
    ///
    /// # Errors
    /// As [`Engine::connect`].
    #[doc(hidden)]
    pub async fn connect_tunnel(
        socket: &Path,
        deadline: Duration,
        cancel: &CancellationToken,
    ) -> Result<Engine, EngineError> {
        ping_engine(&Wire::over_tunnel(socket, TUNNEL_IDLE_TIMEOUT), deadline, cancel).await
    }

    /// As [`Engine::connect`], to an engine at a TCP address.
    ///
    /// # Errors
    /// As [`Engine::connect`]; [`EngineError::Certificates`] if the client's files are unusable;
    /// [`EngineError::Broken`] also if the engine's certificate is not trusted.
    #[cfg(feature = "tcp")]
    pub async fn connect_tcp(
        endpoint: crate::tcp::TcpEndpoint,
        deadline: Duration,
        cancel: &CancellationToken,
    ) -> Result<Engine, EngineError> {
        endpoint.check()?;
        ping_engine(&Wire::over_tcp(endpoint), deadline, cancel).await
    }

    /// Waits until the engine on `socket` responds, then acts as [`Engine::connect`].
    ///
    /// # Errors
    /// As [`Engine::connect`]; [`EngineError::Deadline`] has the last obstacle. Permanent errors
    /// (see [`EngineError::may_pass`]) end the wait at once.
    pub async fn wait(
        socket: &Path,
        deadline: Duration,
        cancel: &CancellationToken,
    ) -> Result<Engine, EngineError> {
        let end = Instant::now() + deadline;
        let wire = Wire::new(socket);
        loop {
            let left = end.saturating_duration_since(Instant::now());
            let error =
                match ping_engine(&wire, skep_context::scaled(ATTEMPT_TIMEOUT).min(left), cancel)
                    .await
                {
                    Err(error) if error.may_pass() => error,
                    ended => return ended,
                };
            // An attempt with too little time would hide the reason of the previous failure.
            if end.saturating_duration_since(Instant::now()) <= 2 * RETRY_INTERVAL {
                return Err(EngineError::Deadline {
                    socket: socket.to_owned(),
                    request: format!("GET {PING}"),
                    deadline,
                    reason: short_reason(&error),
                });
            }
            // The next attempt handles a cancellation.
            let _ = tokio::time::timeout(RETRY_INTERVAL, cancel.cancelled()).await;
        }
    }
}

async fn ping_engine(
    wire: &Wire,
    deadline: Duration,
    cancel: &CancellationToken,
) -> Result<Engine, EngineError> {
    let ask = WireRequest::new(Method::GET, PING, &[]);
    let name = ask.name();
    let answer = wire.send(None, ask, deadline, cancel).await?;
    let not_an_engine =
        |found: String| EngineError::NotAnEngine { socket: wire.socket().to_owned(), found };
    if answer.header("libpod-api-version").is_some() {
        return Err(not_an_engine(
            "it is Podman, which has no swarm mode; install Docker Engine".to_owned(),
        ));
    }
    let Some(text) = answer.header("api-version") else {
        let status = answer.head.status();
        return Err(match answer.accepted(&name) {
            // The engine is not ready yet, or a proxy responds in its place.
            Err(error) if error.may_pass() => error,
            _ => not_an_engine(format!("it responded with {status} and no API version")),
        });
    };
    let newest: ApiVersion = text.parse().map_err(|error| not_an_engine(format!("{error}")))?;
    if newest < version::MINIMUM {
        return Err(EngineError::TooOld { socket: wire.socket().to_owned(), found: newest });
    }
    let release = server_release(&answer).to_owned();
    let swarm_status = answer.header("swarm").map(str::to_owned);
    answer.accepted(&name)?;
    Ok(Engine::new(wire.clone(), newest.negotiated(), release, swarm_status))
}

/// The engine's release in its `Server: Docker/20.10.24 (linux)` header.
fn server_release(answer: &WireResponse) -> &str {
    let server = answer.header("server").unwrap_or_default();
    server
        .strip_prefix("Docker/")
        .and_then(|rest| rest.split_whitespace().next())
        .unwrap_or_default()
}

/// The reason of a failure, in a few words. The full message's fix is for permanent errors, and
/// would mislead during a wait.
fn short_reason(error: &EngineError) -> String {
    match error {
        EngineError::NoSocket { .. } => "the socket does not exist".to_owned(),
        EngineError::Refused { .. } => "connection refused".to_owned(),
        EngineError::Denied { .. } => "permission denied".to_owned(),
        EngineError::Deadline { reason, .. } => reason.clone(),
        EngineError::Broken { source, .. } => source.to_string(),
        EngineError::Api { status, message, .. } => format!("{status}: {message}"),
        other => other.to_string(),
    }
}
