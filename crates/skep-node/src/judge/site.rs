//! The labels that give a service host names, and the answers of the proxy's server for skep's own requests.

use serde::{Deserialize, Serialize};
use skep_api::Service;

/// Names in ASCII, separated by commas.
pub const HOSTS_LABEL: &str = "skep.https.hosts";

/// Replaces [`HOSTS_LABEL`] in a route with a path. Releases that know no paths then ignore the route, instead of giving the
/// service a share of all requests for its names.
pub const PATH_HOSTS_LABEL: &str = "skep.https.path-hosts";

/// Replaces both in a route with rules. Releases that know no rules then drop the route, instead of serving it without them.
pub const RULED_HOSTS_LABEL: &str = "skep.https.ruled-hosts";

/// The port on which the tasks speak HTTP.
pub const PORT_LABEL: &str = "skep.https.port";

/// The prefix of the paths that the service gets.
pub const PATH_LABEL: &str = "skep.https.path";

/// The names that redirect to the first host name.
pub const REDIRECTS_LABEL: &str = "skep.https.redirect-from";

/// The path and query that health checks request.
pub const HEALTH_PATH_LABEL: &str = "skep.https.health-path";

/// The server for skep's own requests, which only the proxy's container reaches. Its response is an [`Answer`].
pub const CHECK_ADDRESS: &str = "127.0.0.1:2020";

/// The header in which such a request names its service and port. A service is thus tested before it has a route, and
/// another service with the same host name cannot answer for it.
pub const UPSTREAM_HEADER: &str = "Skep-Upstream";

/// Returns the address of a service's tasks, which is also the value of [`UPSTREAM_HEADER`].
pub fn format_upstream(service: &str, port: u16) -> String {
    format!("tasks.{service}.:{port}")
}

/// What a check needs to know of a service with host names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Site {
    pub service: String,
    pub port: u16,
    /// The name that is requested.
    pub host: String,
    /// The path and query that tell whether the application works.
    pub path: String,
    /// All names that need a certificate.
    pub names: Vec<String>,
}

impl Site {
    /// Reads the labels of a service.
    pub fn of_service(service: &Service) -> Option<Self> {
        let labels = &service.spec.labels;
        // Any client can set labels, and these become parts of a request.
        let read =
            |key| labels.get(key).filter(|text| text.chars().all(|one| one.is_ascii_graphic()));
        let hosts =
            [HOSTS_LABEL, PATH_HOSTS_LABEL, RULED_HOSTS_LABEL].into_iter().find_map(read)?;
        let lists = [hosts].into_iter().chain(read(REDIRECTS_LABEL));
        let names = Vec::from_iter(lists.flat_map(|list| list.split(',')).map(String::from));
        let path = [HEALTH_PATH_LABEL, PATH_LABEL].into_iter().find_map(read);
        Some(Self {
            service: service.spec.name.clone(),
            port: read(PORT_LABEL)?.parse().ok()?,
            host: names.first()?.clone(),
            path: path.filter(|path| path.starts_with('/')).cloned().unwrap_or_default(),
            names,
        })
    }
}

/// How far a request to [`CHECK_ADDRESS`] has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer<'a> {
    /// A task has answered with this status.
    Status(u16),
    /// A task has accepted the connection, but has not answered.
    Silent(&'a str),
    /// The proxy cannot connect to any task.
    Unreached(&'a str),
}

impl<'a> Answer<'a> {
    /// Reads the output of `wget`: `status CODE`, `error REASON`, or its own error.
    pub fn parse(output: &'a str) -> Option<Self> {
        match output.split_once(' ')? {
            ("status", status) => status.parse().ok().map(Self::Status),
            ("error", error) if error.starts_with("dial ") || error.starts_with("no upstreams") => {
                Some(Self::Unreached(error))
            }
            ("error", error) => Some(Self::Silent(error)),
            _ => output
                .contains("Connection refused")
                .then_some(Self::Unreached("the proxy does not listen yet")),
        }
    }
}
