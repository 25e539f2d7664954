//! The table `[proxy]`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The settings of the proxy.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[schemars(rename = "Proxy")]
pub(crate) struct WrittenProxy {
    /// An image of Caddy 2. Default: `caddy:2`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) image: Option<String>,
    /// The URL of an ACME directory. Default: Let's Encrypt for existing hosts, otherwise a CA of the proxy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) acme_server: Option<String>,
    /// A PEM file with the CA of that server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) acme_ca: Option<PathBuf>,
    /// The address for the ACME account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) email: Option<String>,
    /// Certificates that are used instead of ordered ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) certificates: Vec<WrittenCertificate>,
    /// The addresses or networks of load balancers, whose `X-Forwarded-*` headers are passed on: "10.1.0.0/16".
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) trusted_proxies: Vec<String>,
    /// Whether the `trusted-proxies` may send the client's address with the PROXY protocol. Default: false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) proxy_protocol: Option<bool>,
    /// The nodes at which clients arrive. Default: one node, which skep chooses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) nodes: Option<Vec<String>>,
    /// Whether the proxy logs requests. Default: true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) log_requests: Option<bool>,
}

/// The PEM files of a certificate with its chain, and of its key.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ProxyCertificate")]
pub(crate) struct WrittenCertificate {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}
