//! The Docker Engine API of one machine: how to reach it, which version to speak, and JSON in and
//! out without loss.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use skep_engine::{Endpoint, Engine};
//! use tokio_util::sync::CancellationToken;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cancel = CancellationToken::new();
//! let endpoint = Endpoint::resolve(Some("unix:///var/run/docker.sock"))?;
//! let engine = Engine::connect(endpoint.local_socket()?, Duration::from_secs(5), &cancel).await?;
//! let info = engine.info(&cancel).await?;
//! println!("{} speaks API {} on {}", endpoint, engine.api_version(), info.operating_system);
//!
//! let nodes: serde_json::Value = engine.get_json("/nodes", &[], &cancel).await?;
//! # Ok(())
//! # }
//! ```
//!
//! An [`Engine`] is a Docker Engine behind a unix socket, which may be forwarded from a machine, or a TCP address. It
//! reuses connections and adds the negotiated API version to each request. Use [`Engine::get_json`] and
//! [`Engine::post_json`] to edit objects: they keep unknown fields. [`Engine::pass_on`] is a transport for other API
//! clients. [`docker_context`] and [`registry_auth`] read docker's own configuration.
//!
//! | feature | |
//! |---|---|
//! | `tcp` (default) | engines at a TCP address, with TLS |
//! | `contexts`, `credentials` (default) | the docker CLI's contexts, and its credentials for registries |
//!
//! **Never here:** network connections except to an address from the caller ([`tcp`]), environment variables (callers
//! pass `DOCKER_HOST` to [`Endpoint::resolve`]), or knowledge of machines, drivers and the meaning of objects. Bodies
//! of requests and responses never enter a log or an error, because they may be secret.
//!
//! **Start reading** at [`Engine::connect`], then [`EngineError`] for what can stand in its way.

mod connect;
mod connection;
mod dial;
#[cfg(feature = "contexts")]
pub mod docker_context;
pub mod endpoint;
pub mod engine;
pub mod error;
#[cfg(feature = "fake")]
pub mod fake;
mod filters;
pub mod image;
pub mod info;
#[cfg(feature = "fake")]
pub mod memory;
mod observation;
mod pieces;
#[cfg(feature = "credentials")]
pub mod registry_auth;
mod response;
pub mod stream;
#[cfg(feature = "tcp")]
pub mod tcp;
pub mod version;
mod wire;

pub use endpoint::{Endpoint, EndpointError};
pub use engine::Engine;
pub use error::EngineError;
pub use filters::filters_json;
pub use info::EngineInfo;
#[doc(hidden)]
pub use observation::Observation;
pub use stream::EngineStream;
pub use version::ApiVersion;
pub use wire::{Body, Frames};
