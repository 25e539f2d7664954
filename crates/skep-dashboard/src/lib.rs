//! Web dashboard that shows a Docker Swarm live.
//!
//! ```no_run
//! use std::{path::Path, time::Duration};
//!
//! use jiff::Timestamp;
//! use skep_dashboard::{Dashboard, Options};
//! use skep_engine::Engine;
//! use skep_view::{Live, Manager};
//! use tokio_util::sync::CancellationToken;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let (live, cancel) = (Live::default(), CancellationToken::new());
//! let find = async || {
//!     let socket = Path::new("/var/run/docker.sock");
//!     let engine = Engine::connect(socket, Duration::from_secs(5), &cancel).await;
//!     Ok(Manager { engine: engine.map_err(|error| error.to_string())?, name: "this host".into() })
//! };
//! let dashboard = Dashboard::open(0, Options::named("lab")).await?;
//! println!("{}", dashboard.address().unwrap_or_default());
//! let served = dashboard.serve(&live, |next| println!("{next}"), &cancel);
//! let (served, ()) = tokio::join!(served, live.keep(find, || Timestamp::UNIX_EPOCH, &cancel));
//! served?;
//! # Ok(())
//! # }
//! ```
//!
//! [`Dashboard::open`] listens on 127.0.0.1 only. Its address contains a single-use token, which
//! the browser exchanges for a session cookie. Each request must have this address as its `Host`
//! and, if it has an `Origin`, there too; changes also need a CSRF token. Without
//! [`Options::allows_changes`] the dashboard is read-only.
//!
//! [`Dashboard::open_to_all`] serves other hosts: over TLS, with a password. With the feature `deploy`, the
//! module of that name runs it as a service of a cluster.
//!
//! The page is plain HTML, CSS and JavaScript in `page/`, embedded in the program, and loads
//! nothing from other origins.
//!
//! **Never here:** connecting to a manager; interpreting the swarm's state (see `skep-view`); text
//! from the swarm inserted as HTML: the page sets text nodes only, and its policy forbids inline
//! scripts.
//!
//! **Start reading** at [`Dashboard`], then `guard`.

#[cfg(feature = "deploy")]
pub mod deploy;
mod guard;
mod handlers;
mod logs;
mod page;
mod ports;
mod probe;
mod programs;
mod remote_access;
mod screen;

use std::{
    fmt, io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
};

use axum::{
    Router, middleware,
    routing::{get, post},
};
use serde::Deserialize;
use skep_cluster::Cluster;
use skep_model::Reason;
pub use skep_process::Program;
use skep_view::{
    Live,
    metrics::Lifetime,
    probe::{Counts, NodePort},
};
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::CancellationToken;

pub use self::remote_access::RemoteAccess;
use self::{guard::Guard, programs::Shells};

/// Returns the address at which this host reaches a port of a node, or the reason why it cannot.
pub type Reach = dyn Fn(&NodePort, u16) -> Result<SocketAddr, Reason> + Send + Sync;

/// Output or shell that the page gets from a local program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProgramRequest<'a> {
    /// The changes that the cluster file would cause.
    Plan,
    /// A report about the machine of the node with this name.
    Report(Report, &'a str),
    /// A shell on the machine of the node with this name.
    NodeShell(&'a str),
    /// A shell in the container of the task with this ID.
    TaskShell(&'a str),
}

/// Information about a node that swarm managers do not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Report {
    /// The boot console, and the engine's log.
    Console,
    /// The installed CA certificates.
    Certificates,
    Images,
    Volumes,
}

/// Old name of [`ProgramRequest`].
#[deprecated(note = "renamed to `ProgramRequest`")]
pub type Wanted<'a> = ProgramRequest<'a>;

/// Old name of [`RemoteAccess`].
#[deprecated(note = "renamed to `RemoteAccess`")]
pub type Entry = RemoteAccess;

/// Returns the program that answers a request.
pub type Programs = dyn Fn(ProgramRequest<'_>) -> Program + Send + Sync;

/// Content and permissions of a dashboard.
#[derive(Clone, Default)]
pub struct Options {
    /// The cluster's name.
    pub title: String,
    /// Whether the page can drain and activate nodes, scale, restart and roll back services, and
    /// open shells.
    pub allows_changes: bool,
    /// Whether `/metrics` needs no session: metrics collectors have no cookie.
    pub opens_metrics: bool,
    /// Enables links to published ports, and the page with response times.
    pub reach: Option<Arc<Reach>>,
    /// Services that are probed all the time, for `/metrics`; others are probed while their page
    /// is open.
    pub probed: Vec<String>,
    /// Enables reports about machines and, with `allows_changes`, shells.
    pub programs: Option<Arc<Programs>>,
    /// Whether the cluster has a file to compare it with.
    pub has_plan: bool,
    /// Remaining lifetimes of the cluster's certificates.
    pub certificates: Option<watch::Receiver<Vec<Lifetime>>>,
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options").field("title", &self.title).finish_non_exhaustive()
    }
}

impl Options {
    /// A read-only dashboard.
    pub fn named(title: impl Into<String>) -> Self {
        Self { title: title.into(), ..Self::default() }
    }
}

/// A dashboard whose port is open, before [`Dashboard::serve`].
#[derive(Debug)]
pub struct Dashboard {
    listener: TcpListener,
    remote_access: Option<RemoteAccess>,
    options: Options,
    guard: Guard,
    cluster: Option<Cluster>,
}

/// Shared state of the request handlers.
#[derive(Debug)]
struct State {
    live: Live,
    options: Options,
    guard: Guard,
    cluster: Option<Cluster>,
    shells: Shells,
    /// Totals of all probe requests.
    counts: Mutex<Counts>,
    cancel: CancellationToken,
}

impl State {
    fn new(
        live: &Live,
        options: Options,
        guard: Guard,
        cluster: Option<Cluster>,
        cancel: &CancellationToken,
    ) -> Arc<Self> {
        let (live, cancel) = (live.clone(), cancel.clone());
        let (shells, counts) = (Shells::default(), Mutex::default());
        Arc::new(Self { live, options, guard, cluster, shells, counts, cancel })
    }
}

impl Dashboard {
    /// Listens on a port of 127.0.0.1; 0 chooses a free one.
    ///
    /// # Errors
    /// If the port is in use, or reserved for root.
    pub async fn open(port: u16, options: Options) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
        let guard = Guard::with_address(listener.local_addr()?.port())?;
        Ok(Self { listener, remote_access: None, options, guard, cluster: None })
    }

    /// Listens on a port at all addresses of this host, over TLS, with a password.
    ///
    /// # Errors
    /// If the port is in use, or reserved for root.
    pub async fn open_to_all(
        port: u16,
        access: RemoteAccess,
        options: Options,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await?;
        let guard = Guard::with_password(access.password())?;
        Ok(Self { listener, remote_access: Some(access), options, guard, cluster: None })
    }

    /// Gives its changes the guards of the swarm's cluster: its lock, and the warnings about its data.
    #[must_use]
    pub fn with_cluster(self, cluster: Option<Cluster>) -> Self {
        Self { cluster, ..self }
    }

    /// The address for a browser, valid once; `None` for a dashboard with a password.
    pub fn address(&self) -> Option<String> {
        self.guard.address()
    }

    /// Serves requests until cancelled. Calls `next` with a new address for another browser each
    /// time one was used.
    ///
    /// # Errors
    /// If the listener fails.
    pub async fn serve(
        self,
        live: &Live,
        next: impl Fn(String) + Send + Sync + 'static,
        cancel: &CancellationToken,
    ) -> io::Result<()> {
        let Self { listener, remote_access, options, guard, cluster } = self;
        let state = State::new(live, options, guard.on_new_address(next), cluster, cancel);
        let routes = build_router(state.clone());
        let served = async {
            match remote_access {
                None => axum::serve(listener, routes).await,
                Some(access) => axum::serve(access.encrypt(listener)?, routes).await,
            }
        };
        // Open event streams would keep a graceful shutdown waiting.
        tokio::select! {
            served = served => served,
            () = probe::run_permanently(&state) => Ok(()),
            () = cancel.cancelled() => Ok(()),
        }
    }
}

fn build_router(state: Arc<State>) -> Router {
    let changes = match state.options.allows_changes {
        true => Router::new()
            .route("/api/change", post(handlers::apply_change))
            .route("/api/shell/{place}", post(programs::open_shell))
            .route("/api/keys/{shell}", post(programs::type_keys)),
        false => Router::new(),
    };
    Router::new()
        .route("/api/about", get(handlers::get_settings))
        .route("/api/live", get(handlers::stream_state))
        .route("/api/slots/{service}", get(handlers::get_slots))
        .route("/api/details/{service}", get(handlers::get_details))
        .route("/api/logs/{source}", get(logs::follow))
        .route("/api/logs/{source}/{since}", get(logs::resume))
        .route("/api/probe/{service}", get(probe::stream_probes))
        .route("/api/open/{service}/{port}", get(ports::redirect_to_port))
        .route("/api/plan", get(programs::get_plan))
        .route("/api/report/{node}/{report}", get(programs::get_report))
        .route("/metrics", get(handlers::get_metrics))
        .merge(changes)
        .fallback(get(page::serve_file))
        .layer(middleware::from_fn_with_state(state.clone(), guard::authorize_request))
        .with_state(state)
}

#[cfg(test)]
mod tests;
