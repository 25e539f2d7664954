//! Reaches and observes clusters: from a name in the store to its machines, their engines and the state of their swarm.
//!
//! ```no_run
//! use skep_access::{Cluster, Home, state::status::status};
//! use tokio_util::sync::CancellationToken;
//!
//! /// Returns the machines whose engines do not respond.
//! async fn list_silent(home: &Home) -> Result<Vec<String>, Box<dyn std::error::Error>> {
//!     let cluster = Cluster::open(home, &"lab".parse()?)?;
//!     let machines = status(&cluster, &CancellationToken::new()).await?.machines;
//!     let silent = machines.iter().filter(|machine| machine.engine.is_err());
//!     Ok(silent.map(|machine| machine.name.to_string()).collect())
//! }
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | [`store`] | records, marks of interrupted commands, locks |
//! | [`team`] | the record, marks and lock of a cluster of existing hosts, for several stores |
//! | [`connect`] | from a machine's name to its guest, its engine, and a manager of its swarm |
//! | [`state`] | what the engines report, and what follows from that |
//! | [`certificates`] | the certificates that machines have and should have |
//! | [`drivers`] | the driver that `auto` selects |
//! | [`rebuild`] | a lost record, from what the drivers and engines know |
//! | [`error`] | [`ClusterError`], and the errors of each crate above that it contains |
//!
//! **Never here:** creating, starting, stopping or removing a machine, and changing a swarm.
//!
//! **Start reading** at [`Cluster`].

pub mod certificates;
pub mod connect;
pub mod drivers;
pub mod engine_options;
pub mod engine_versions;
pub mod error;
#[cfg(any(test, feature = "fake"))]
pub mod fake;
pub mod rebuild;
pub mod state;
pub mod store;
pub mod swarms;
pub mod team;

pub use connect::reach::Cluster;
pub use engine_options::EngineOptions;
pub use error::{ClusterError, MachineFailure};
pub use store::{
    home::{Home, Settings},
    record::{ClusterRecord, MachineRecord},
};
