//! bollard on the connections of `skep-engine`, with errors as [`EngineError`].
//!
//! bollard's own transport opens a connection for each request, and omits the API version from the
//! path, so that a newer engine responds in its newest version.

use std::{io, time::Duration};

use bollard::{ClientVersion, Docker, errors::Error as ApiError};
use skep_engine::{Engine, EngineError};

/// Timeout for the head of a response. Its body can stream without a limit.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns bollard's typed client of an engine. Use it only to read and create objects, because its
/// models drop unknown fields, and never for secrets, because it logs bodies at debug level.
pub(super) fn typed_client(engine: &Engine) -> Result<Docker, EngineError> {
    let (version, engine) = (engine.api_version(), engine.clone());
    let socket = engine.socket().to_path_buf();
    let version =
        ClientVersion { major_version: version.major.into(), minor_version: version.minor.into() };
    let transport = move |request| {
        let engine = engine.clone();
        async move { Ok(engine.pass_on(request).await?) }
    };
    let address = Some("http://engine");
    Docker::connect_with_custom_transport(
        transport,
        address,
        skep_context::scaled(RESPONSE_TIMEOUT).as_secs(),
        &version,
    )
    .map_err(|error| EngineError::Broken {
        socket,
        request: "connect".into(),
        source: io::Error::other(error),
    })
}

/// Converts an error of `request` (`create the container`), for `map_err`.
pub(super) fn api_error(request: &'static str) -> impl Fn(ApiError) -> EngineError {
    move |error| match error {
        ApiError::DockerResponseServerError { status_code, message } => {
            EngineError::Api { request: request.into(), status: status_code, message }
        }
        ApiError::DockerStreamError { error } => {
            EngineError::Api { request: request.into(), status: 200, message: error }
        }
        other => EngineError::Broken {
            socket: "docker.sock".into(),
            request: request.into(),
            source: std::io::Error::other(other),
        },
    }
}

pub(super) fn is_status(error: &ApiError, status: u16) -> bool {
    matches!(error, ApiError::DockerResponseServerError { status_code, .. } if *status_code == status)
}

/// Accepts the removal of an object that does not exist.
pub(super) fn gone_is_fine(result: Result<(), ApiError>) -> Result<(), ApiError> {
    match result {
        Err(error) if is_status(&error, 404) => Ok(()),
        other => other,
    }
}
