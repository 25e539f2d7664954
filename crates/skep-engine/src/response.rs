//! A complete response of an engine.

use hyper::{Response, body::Bytes};

use crate::error::{EngineError, mask_tokens};

/// Maximum size of an engine's message in an error, in bytes.
const LONGEST_REFUSAL: usize = 8 * 1024;

#[derive(Clone)]
pub(crate) struct WireResponse {
    pub(crate) head: Response<()>,
    pub(crate) body: Bytes,
}

impl WireResponse {
    /// The response, or the engine's error.
    pub(crate) fn accepted(self, request: &str) -> Result<Self, EngineError> {
        let status = self.head.status();
        if status.is_success() || status == hyper::StatusCode::NOT_MODIFIED {
            return Ok(self);
        }
        Err(self.refused(request))
    }

    pub(crate) fn refused(&self, request: &str) -> EngineError {
        #[derive(serde::Deserialize)]
        struct ErrorBody {
            message: String,
        }
        let message = serde_json::from_slice::<ErrorBody>(&self.body).map_or_else(
            |_| String::from_utf8_lossy(&self.body).trim().to_owned(),
            |refusal| refusal.message,
        );
        EngineError::Api {
            request: request.to_owned(),
            status: self.head.status().as_u16(),
            message: mask_tokens(&truncate_message(&message)),
        }
    }

    /// A header's value, if it exists and is text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.headers().get(name)?.to_str().ok()
    }
}

/// Truncates an engine's message for an error, and adds its full length.
fn truncate_message(message: &str) -> String {
    if message.len() <= LONGEST_REFUSAL {
        return message.to_owned();
    }
    let end = (0..=LONGEST_REFUSAL).rev().find(|end| message.is_char_boundary(*end)).unwrap_or(0);
    format!("{}… ({} bytes, truncated)", &message[..end], message.len())
}
