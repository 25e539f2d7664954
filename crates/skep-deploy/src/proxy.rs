//! HTTPS by host name: Caddy as an ordinary stack, whose configuration follows the [routes](skep_service::routes) of the
//! services.
//!
//! ```text
//! client ──► ports 80 and 443 of an entrance ──► Caddy ──► tasks.SERVICE on the proxy's network
//! ```
//!
//! Caddy finds the tasks by DNS, so only a changed route needs a new configuration, which it loads without a restart. Its
//! volume has the certificates and the last configuration. That pins it to a node, the entrance. Each further entrance is
//! another such service: see `docs/internals/design/0026-each-entrance-is-a-service.md`.

pub(crate) mod addresses;
pub(crate) mod assignment;
mod caddy;
pub(crate) mod catch_up;
mod certificates;
mod config;
mod entrances;
mod gate;
mod image;
mod loader;
mod orders;
mod preview;
mod rate_limit;
pub(crate) mod release;
#[doc(hidden)]
pub mod request_log;
pub(crate) mod requests;
mod rules;
pub(crate) mod services;
mod table;
mod trusted;
mod update;

use ipnet::IpNet;
use secrecy::SecretString;
use skep_service::routes::Route;

#[doc(hidden)]
pub use self::requests::request_health;
pub use self::{
    certificates::{HostCertificate, list_certificates, read_local_root},
    preview::ProxyPreview,
    update::RouteUpdate,
};

#[doc(hidden)]
pub use self::{
    entrances::{EntranceState, inspect_entrances, list_spare_entrances},
    image::find_newer_image,
    requests::{RouteAnswer, RouteOutcome, request_routes},
};

/// Where the proxy has its volume.
pub(crate) const VOLUME: &str = "/data";

/// Each request has a connection of its own, whose port could otherwise stay in use for a minute.
pub(crate) const REUSES_PORTS: (&str, &str) = ("net.ipv4.tcp_tw_reuse", "1");

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// The proxy of a cluster file.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Proxy {
    pub image: String,
    /// Without one, the proxy is its own CA.
    pub acme: Option<Acme>,
    /// Certificates with their keys, as PEM. No other is ordered for their names.
    pub certificates: Vec<(String, SecretString)>,
    /// The port to which HTTP is redirected.
    pub https_port: u16,
    /// Those of the file's stacks.
    pub routes: Vec<Route>,
    /// The networks of load balancers, whose `X-Forwarded-*` headers are passed on.
    pub trusted_proxies: Vec<IpNet>,
    /// The machines at which clients arrive. Without any, the proxy has one entrance, which skep chooses.
    pub nodes: Vec<String>,
    /// Whether the `trusted_proxies` may send the client's address with the PROXY protocol.
    pub accepts_proxy_protocol: bool,
    /// Whether it logs requests. `None` means that it does, and that beginning to log is only a note in a plan.
    pub logs_requests: Option<bool>,
}

impl Default for Proxy {
    fn default() -> Self {
        Self {
            image: "caddy:2".into(),
            acme: None,
            certificates: Vec::new(),
            https_port: 443,
            routes: Vec::new(),
            trusted_proxies: Vec::new(),
            nodes: Vec::new(),
            accepts_proxy_protocol: false,
            logs_requests: None,
        }
    }
}

/// A server from which certificates are ordered.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Acme {
    /// The URL of its directory.
    pub server: String,
    /// The CA of the server itself, as PEM.
    pub ca: Option<String>,
    pub email: Option<String>,
}

impl Default for Acme {
    fn default() -> Self {
        Self { server: LETS_ENCRYPT.into(), ca: None, email: None }
    }
}
