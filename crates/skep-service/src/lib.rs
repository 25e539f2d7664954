//! Services of a Docker Swarm: create, list, scale, update and watch them; also stacks, secrets,
//! configs and networks.
//!
//! ```no_run
//! use std::{path::Path, time::Duration};
//!
//! use skep_engine::Engine;
//! use skep_service::Services;
//! use tokio_util::sync::CancellationToken;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cancel = CancellationToken::new();
//! let manager = Path::new("/var/run/docker.sock");
//! let engine = Engine::connect(manager, Duration::from_secs(5), &cancel).await?;
//! let service = Services::new(&engine).service("web", &cancel).await?;
//! println!("{} publishes {:?}", service.spec.name, service.ports());
//! # Ok(())
//! # }
//! ```
//!
//! [`Services`] queries one manager's engine. Responses are read into the types of [`api`], which
//! have only the fields skep uses; updates edit the JSON that the engine returned, so that no other
//! field is lost.
//!
//! The default feature `stacks` is for stacks of Compose files, in [`stack`], and `tls` for probes over HTTPS.
//!
//! **Never here:** machines, roles of nodes, connecting to engines, formatting for terminals, reading the clock.
//!
//! **Start reading** at [`Services`], then [`api`].

#![cfg_attr(not(feature = "stacks"), allow(dead_code, unreachable_pub, reason = "for stacks"))]

pub mod cause;
mod change;
pub mod converge;
pub mod drain;
mod ended;
pub mod error;
pub mod find;
pub mod follow;
pub mod health;
pub mod inspect;
mod job_labels;
pub mod kept;
mod kind;
mod list;
pub mod logs;
pub mod loss;
pub mod make;
mod mask;
pub mod objects;
#[doc(hidden)]
pub mod one_off;
pub mod pins;
pub mod placement;
pub mod probe;
#[doc(hidden)]
pub mod readiness;
pub mod rebalance;
pub mod rollback;
pub mod routes;
pub mod rows;
pub mod running;
#[doc(hidden)]
pub mod schedule;
pub mod spec;
#[cfg(feature = "stacks")]
pub mod stack;
#[cfg(feature = "stacks")]
#[doc(hidden)]
pub mod stand_in;
mod unreached;
#[doc(hidden)]
pub mod writers;

use std::{collections::HashMap, sync::Arc};

use skep_engine::Engine;
use tokio::sync::Mutex;

pub use error::ServiceError;
pub use follow::TaskChange;
pub use kind::Kind;
pub use loss::{LossError, NodeLoss};
pub use skep_api as api;
#[doc(hidden)]
pub use skep_node::OWN_STACKS;
pub use skep_node::storage;

/// Operations on services, through one manager's engine.
#[derive(Debug, Clone)]
pub struct Services {
    engine: Engine,
    swapping: spec::Swapping,
    is_unconfined: bool,
    data_edit: Arc<kept::DataEdit>,
    /// Set by [`Services::watching`].
    overview: Option<Arc<Mutex<converge::Overview>>>,
    /// Set by [`Services::with_node_engines`].
    node_engines: Arc<HashMap<api::Id, Engine>>,
}

impl Services {
    /// Creates a client for the swarm of `engine`, which must be a manager's. Sends no request.
    pub fn new(engine: &Engine) -> Self {
        Self {
            engine: engine.clone(),
            swapping: spec::Swapping::default(),
            is_unconfined: false,
            data_edit: Arc::default(),
            overview: None,
            node_engines: Arc::default(),
        }
    }

    /// Sets the swap of every service that is created or updated through the result.
    #[must_use]
    pub fn with_swapping(self, swapping: spec::Swapping) -> Self {
        Self { swapping, ..self }
    }

    /// Applies an edit to every service that is created or updated through the result.
    #[must_use]
    pub fn with_data_edit(self, edit: kept::DataEdit) -> Self {
        Self { data_edit: edit.into(), ..self }
    }

    /// The same client, whose new services SELinux does not confine. A confined container cannot use the engine's socket.
    #[doc(hidden)]
    #[must_use]
    pub fn unconfined(self) -> Self {
        Self { is_unconfined: true, ..self }
    }

    /// The engine.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }
}
