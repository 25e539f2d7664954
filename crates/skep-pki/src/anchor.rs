//! Trust anchors.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{CaCertificate, Registry, certificate::short_fingerprint};

/// A certificate, trusted for one registry or for all connections. Its serialized form is
/// `{registry?, pem}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Anchor {
    /// The registry; `None` for all connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry: Option<Registry>,
    #[serde(rename = "pem")]
    pub certificate: CaCertificate,
}

/// Identifies an [`Anchor`]. Its serialized form is `{registry?, fingerprint}`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AnchorName {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry: Option<Registry>,
    /// The certificate's fingerprint, 64 digits.
    pub fingerprint: String,
}

impl Anchor {
    /// Anchors for `registry`, or for all connections.
    pub fn all_for(certificates: &[CaCertificate], registry: Option<&Registry>) -> Vec<Self> {
        let anchor = |certificate: &CaCertificate| Self {
            registry: registry.cloned(),
            certificate: certificate.clone(),
        };
        certificates.iter().map(anchor).collect()
    }

    /// The anchor's identifier.
    pub fn name(&self) -> AnchorName {
        let fingerprint = self.certificate.fingerprint().to_owned();
        AnchorName { registry: self.registry.clone(), fingerprint }
    }

    /// Whether `name` identifies this anchor.
    pub fn is_named(&self, name: &AnchorName) -> bool {
        self.registry == name.registry && self.certificate.fingerprint() == name.fingerprint
    }
}

impl fmt::Display for AnchorName {
    /// `0123456789abcdef for registry.example`, with the short fingerprint.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(short_fingerprint(&self.fingerprint))?;
        self.registry.as_ref().map_or(Ok(()), |registry| write!(f, " for {registry}"))
    }
}
