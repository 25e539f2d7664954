//! Errors of connections and requests to an engine.

use std::{io, path::PathBuf, time::Duration};

use crate::{
    EndpointError,
    version::{self, ApiVersion},
};

/// Why a request to a Docker Engine failed. Contains no request bodies.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EngineError {
    /// `DOCKER_HOST` has an unusable value.
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    /// The socket does not exist.
    #[error(
        "no Docker Engine at {}: the socket does not exist; install Docker Engine (Debian: `apt \
         install docker.io`) and start it",
        .socket.display()
    )]
    NoSocket { socket: PathBuf },
    /// The socket exists, but no process listens on it.
    #[error(
        "the Docker Engine at {} is not running (connection refused); start it with `sudo \
         systemctl start docker` or `sudo service docker start`",
        .socket.display()
    )]
    Refused { socket: PathBuf },
    /// This user has no permission to use the socket.
    #[error(
        "no permission to use the Docker Engine at {}: join its group with `sudo usermod -aG docker $USER` and log in again, or use sudo",
        .socket.display()
    )]
    Denied { socket: PathBuf },
    /// The server is not a Docker Engine.
    #[error("the server at {} is not a Docker Engine: {found}", .socket.display())]
    NotAnEngine { socket: PathBuf, found: String },
    /// The engine is too old for skep.
    #[error(
        "the Docker Engine at {} is too old (API {found}, {} needed); upgrade it to Docker Engine \
         20.10 or newer",
        .socket.display(), version::MINIMUM
    )]
    TooOld { socket: PathBuf, found: ApiVersion },
    /// The client's certificates for an engine at a TCP address are missing or invalid.
    #[error("no connection to the Docker Engine at {}: unusable certificates", .socket.display())]
    Certificates {
        socket: PathBuf,
        /// Names the file.
        #[source]
        source: io::Error,
    },
    #[error(
        "the Docker Engine at {} did not respond to `{request}` within {} s: {reason}",
        .socket.display(), .deadline.as_secs_f32()
    )]
    Deadline {
        socket: PathBuf,
        /// The request's method and path, never its body.
        request: String,
        deadline: Duration,
        /// The result of the last attempt.
        reason: String,
    },
    #[error("`{request}` was interrupted")]
    Cancelled { request: String },
    /// The connection failed for another reason, or was lost before the response was complete.
    #[error("the connection to the Docker Engine at {} was lost during `{request}`", .socket.display())]
    Broken {
        socket: PathBuf,
        request: String,
        #[source]
        source: io::Error,
    },
    #[error("the Docker Engine rejected `{request}` ({status}): {message}")]
    Api {
        request: String,
        status: u16,
        /// The engine's message, with masked join tokens and unlock keys.
        message: String,
    },
    /// The response, or the request, is not valid JSON.
    #[error("unexpected JSON in `{request}` at line {line}, column {column}: {expected}")]
    Json {
        request: String,
        /// Line of the JSON, from 1.
        line: usize,
        /// Column of the JSON, from 1.
        column: usize,
        /// The kind of error, without the invalid text.
        expected: &'static str,
    },
}

impl EngineError {
    /// The engine's status and message, if the engine rejected the request.
    pub fn api(&self) -> Option<(u16, &str)> {
        match self {
            EngineError::Api { status, message, .. } => Some((*status, message)),
            _ => None,
        }
    }

    /// Whether the engine rejected a request that only managers of a swarm accept.
    pub fn is_not_a_manager(&self) -> bool {
        self.api().is_some_and(|(_, message)| message.contains("not a swarm manager"))
    }

    /// Whether the same request may succeed soon, because the engine is starting. True for all
    /// errors except permanent ones of a responding engine.
    pub fn may_pass(&self) -> bool {
        match self {
            EngineError::NoSocket { .. }
            | EngineError::Refused { .. }
            | EngineError::Denied { .. }
            | EngineError::Deadline { .. }
            | EngineError::Broken { .. } => true,
            EngineError::Api { status, .. } => *status >= 500,
            EngineError::Endpoint(_)
            | EngineError::Certificates { .. }
            | EngineError::NotAnEngine { .. }
            | EngineError::TooOld { .. }
            | EngineError::Cancelled { .. }
            | EngineError::Json { .. } => false,
        }
    }

    pub(crate) fn json(request: &str, error: &serde_json::Error) -> Self {
        use serde_json::error::Category;
        // serde's message quotes the invalid value, which may be a secret.
        let expected = match error.classify() {
            Category::Io => "it could not be read",
            Category::Syntax => "it is not JSON",
            Category::Data => "a field has another type than the API documents",
            Category::Eof => "it is truncated",
        };
        EngineError::Json {
            request: request.to_owned(),
            line: error.line(),
            column: error.column(),
            expected,
        }
    }
}

/// Masks join tokens (`SWMTKN-…`) and unlock keys (`SWMKEY-…`) in a text.
pub(crate) fn mask_tokens(text: &str) -> String {
    let mut rest = text;
    let mut out = String::with_capacity(text.len());
    while let Some(at) = ["SWMTKN-", "SWMKEY-"].iter().filter_map(|mark| rest.find(mark)).min() {
        let (before, secret) = rest.split_at(at);
        let is_part = |c: char| c.is_ascii_alphanumeric() || "-+/=".contains(c);
        let end = secret.find(|c| !is_part(c)).unwrap_or(secret.len());
        out.push_str(before);
        out.push_str("***");
        rest = &secret[end..];
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_secret_is_masked() {
        assert_eq!(
            mask_tokens("token SWMTKN-1-0abc-9xyz: refused, key \"SWMKEY-1-a+/b=\""),
            "token ***: refused, key \"***\""
        );
        assert_eq!(mask_tokens("no manager"), "no manager");
    }

    #[test]
    fn a_json_error_does_not_quote_the_value() {
        let error = serde_json::from_str::<u32>("\"SWMTKN-1-a-b\"").unwrap_err();
        assert!(error.to_string().contains("SWMTKN"), "serde quotes it, so it must be kept out");
        let error = EngineError::json("GET /swarm", &error);
        assert!(!error.to_string().contains("SWMTKN"), "{error}");
    }

    proptest! {
        #[test]
        fn no_token_survives(before in ".{0,20}", token in "[0-9a-z]{5,50}-[0-9a-z]{5,25}", after in "[ ,.:;\"].{0,20}") {
            let text = mask_tokens(&format!("{before}SWMTKN-1-{token}{after}"));
            prop_assert!(!text.contains(&token));
            prop_assert!(text.ends_with(&mask_tokens(&after)));
        }
    }
}
