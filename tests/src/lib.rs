//! Shared code for tests across crates: a store for one test with cleanup, the `skep` binary, an
//! independent view of the host engine's objects, certificates, a TLS server with a private root,
//! and container images.
//!
//! **Never here:** expectations. They belong in tests.
//!
//! **Start reading** at [`Lab`].

pub mod certificates;
pub mod conformance;
pub mod cut;
pub mod debian;
pub mod docker_help;
pub mod document;
pub mod evidence;
pub mod file_server;
pub mod flags;
pub mod host;
pub mod hosts;
pub mod hub;
pub mod images;
pub mod lab;
pub mod names;
pub mod replay;
pub mod run;
pub mod server;
pub mod session;
pub mod ssh_offer;
pub mod stores;
pub mod vboxmanage;
pub mod virtual_hosts;
pub mod watch;

pub use lab::Lab;
pub use run::{Ran, Run};
