//! Creates, starts, stops and removes machines: containers, virtual machines and existing hosts.
//!
//! ```
//! use skep_context::Context;
//! use skep_machine::{MachineError, MachineId, Provider, fake::FakeDriver};
//! use skep_model::Events;
//! use tokio_util::sync::CancellationToken;
//!
//! /// Switches a machine off and on again, whichever driver it has.
//! async fn restart(driver: &dyn Provider, id: &MachineId) -> Result<(), MachineError> {
//!     let (events, cancel) = (Events::none(), CancellationToken::new());
//!     let context = Context::new(&events, &cancel);
//!     driver.stop(id, context).await?;
//!     driver.start(id, context).await
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let id = MachineId { cluster: "demo".parse()?, machine: "worker1".parse()? };
//! // The driver for tests keeps its machines in memory; this one has none.
//! assert!(restart(&FakeDriver::new(), &id).await.is_err());
//! # Ok(())
//! # }
//! ```
//!
//! Every driver is a [`Provider`]: it implements five small [`roles`], whose default methods are for machines that lack
//! a feature. Each driver is a separate module and Cargo feature, and imports no other driver.
//!
//! | for | start at |
//! |---|---|
//! | machines that skep creates | [`container`], [`qemu`], [`virtualbox`] |
//! | existing hosts and engines | [`ssh`], [`none`](mod@none) |
//! | logging in to a machine | [`Login`], and [`first_sight`] if it has its own host key |
//! | waiting until a machine is ready | [`Readiness`] |
//! | a cluster's addresses | [`subnet`] |
//! | tests without machines | [`fake`], which passes the same contract tests as the other drivers |
//!
//! **Never here:** the inside of a machine that is ready (see `skep-guest`), swarm membership, output, environment
//! variables.
//!
//! **Start reading** at [`roles`].

#![cfg_attr(
    not(all(
        feature = "container",
        feature = "none",
        feature = "qemu",
        feature = "ssh",
        feature = "virtualbox"
    )),
    expect(dead_code, reason = "the drivers share modules, and each uses a part of them")
)]

#[doc(hidden)]
pub mod compat;
mod console;
#[cfg(feature = "container")]
pub mod container;
mod network_cards;
#[cfg(not(feature = "container"))]
pub mod container {
    //! The options of the driver `container`, which this build does not have.
    pub(crate) mod options;

    pub use self::options::{ESP, IPVS, Socket};
}
pub mod driver {
    //! The parameters and results of drivers' [`roles`](crate::roles).
    #[expect(deprecated, reason = "programs for earlier versions use it")]
    pub use crate::compat::Driver;
    pub use crate::parameters::*;
}
pub mod error;
pub mod fake;
mod features;
pub mod first_sight;
mod host;
mod host_engine;
mod identity;
mod limits;
mod localhost;
mod login;
#[cfg(not(feature = "container"))]
pub mod missing;
#[cfg(feature = "none")]
pub mod none;
#[cfg(not(feature = "none"))]
pub mod none {
    //! The options of the driver `none`, which this build does not have.
    pub(crate) mod options;

    pub use self::options::*;
}
mod openssh;
mod options;
mod parameters;
#[cfg(feature = "qemu")]
pub mod qemu;
#[cfg(not(feature = "qemu"))]
pub mod qemu {
    //! The options of the driver `qemu`, which this build does not have.
    pub(crate) mod options;

    pub use self::options::*;
}
mod ready;
mod record;
pub mod roles;
mod shutdown;
#[cfg(feature = "ssh")]
pub mod ssh;
mod storage;
#[cfg(not(feature = "ssh"))]
pub mod ssh {
    //! The options of the driver `ssh`, which this build does not have.
    pub(crate) mod options;

    pub use self::options::*;
}
pub mod subnet;
mod unusable;
mod vbox_error;
#[cfg(feature = "virtualbox")]
pub mod virtualbox;
#[cfg(not(feature = "virtualbox"))]
pub mod virtualbox {
    //! The options of the driver `virtualbox`, which this build does not have.
    pub(crate) mod options;

    pub use self::options::*;
    pub use crate::vbox_error::{Refusal, VBoxError};
}

#[expect(deprecated, reason = "programs for earlier versions use them")]
pub use compat::{Driver, Waiter};
pub use error::{Leftover, MachineError};
pub use features::{Features, System};
pub use host_engine::HostEngine;
pub use login::{Login, USER};
pub use options::{DriverKind, DriverOptions};
pub use parameters::{
    Built, GuestSystems, Inventory, MachineId, MachinePlan, Original, Reach, Request, Work,
};
pub use ready::Readiness;
pub use roles::Provider;
