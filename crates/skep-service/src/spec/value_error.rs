//! The error for an invalid value.

/// An invalid value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid {what} `{text}`: {fix}")]
pub struct ValueError {
    /// The expected kind: `duration`.
    pub what: &'static str,
    pub text: String,
    pub fix: String,
}

impl ValueError {
    pub(crate) fn new(what: &'static str, text: &str, fix: impl Into<String>) -> Self {
        Self { what, text: text.into(), fix: fix.into() }
    }
}
