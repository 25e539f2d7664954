//! Works inside a machine over SSH: runs commands, copies files, installs CA certificates, and waits until the machine is
//! ready or says what is missing.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use skep_context::Context;
//! use skep_guest::{Access, Command, Guest, GuestError};
//! use skep_model::Events;
//! use tokio_util::sync::CancellationToken;
//!
//! /// The kernel of a machine that may still be booting.
//! async fn kernel(access: &Access) -> Result<String, GuestError> {
//!     let (events, cancel) = (Events::none(), CancellationToken::new());
//!     let context = Context::new(&events, &cancel).within(Duration::from_secs(60));
//!     let guest = Guest::wait(access, context).await?;
//!     let mut kernel = String::new();
//!     guest.run_with(&Command::new("uname").arg("-r"), &cancel, |line| kernel.push_str(line)).await?;
//!     Ok(kernel)
//! }
//! ```
//!
//! One `ssh` process per machine stays in the background until ten minutes after its last use. Further commands use its
//! connection, and the machine's engine socket is forwarded to a local path.
//!
//! [`certificate`] installs CA certificates, and [`adopt`] prepares existing hosts.
//!
//! **Never here:** the creation of machines and the paths of their files (an [`Access`] has both); the Docker API, except to
//! check that the engine responds; this host's clock; the user's SSH configuration and agent, except in [`forward`],
//! [`adopt::introduce`], and for an [`Access`] without a key or from a cluster file.
//! Private keys never appear in arguments, events or errors.
//!
//! **Start reading** at [`Guest`], then [`Command`].
//!
//! Needs OpenSSH 8.5 or later. The `openssh` crate uses the background process, which `skep-process` starts, because skep
//! chooses the path of its control socket and explains its errors.

pub mod access;
pub mod adopt;
mod batch;
#[doc(hidden)]
pub mod busy;
pub mod certificate;
pub mod command;
mod compat;
mod copy;
#[doc(hidden)]
pub mod data_root;
pub mod engine;
mod engine_log;
pub mod error;
mod exclusive;
#[cfg(feature = "fake")]
pub mod fake;
mod file;
pub mod forward;
pub mod guest;
pub mod keys;
mod known_hosts;
mod login;
pub mod master;
pub mod obstacle;
pub mod probe;
pub mod ready;
pub mod registry;
mod rejections;
pub mod relay;
#[doc(hidden)]
pub mod restart;
mod route;
pub mod run;
mod sessions;
pub mod settings;
mod ssh_config;
pub mod transfer;
mod tunnel;
mod unmet;
mod visit;
mod vitals;

pub use access::{Access, check_jump, check_user};
pub use command::Command;
pub use error::GuestError;
pub use file::Member;
pub use forward::Forward;
pub use guest::Guest;
pub use keys::{KeyPair, check_private_key, is_known_hosts, known_hosts_line};
#[doc(hidden)]
pub use known_hosts::KnownHosts;
pub use obstacle::Obstacle;
pub use ready::{Requirement, wait_until_ready};
pub use relay::Relay;
#[doc(hidden)]
pub use route::Route;
pub use run::Output;
#[doc(hidden)]
pub use ssh_config::SshConfig;
#[doc(hidden)]
pub use tunnel::{EngineTunnel, EngineTunnel as SudoTunnel};
pub use vitals::Vitals;
