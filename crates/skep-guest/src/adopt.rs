//! Hosts without a seed: adopted over SSH, and released.
//!
//! - [`mod@pin`] takes a host's key at first sight; a host that shows another one later is refused.
//! - [`mod@introduce`] gives a host the machine's key where only the user's own `ssh` gets in.
//! - [`mod@look`] finds out in two round trips what the host is ([`HostFacts`]): its system, what
//!   starts its services, its engine, which machine it is, and the swarm it is in. It changes
//!   nothing.
//! - [`mod@engine`] installs an engine from the distribution's own packages.
//! - [`mod@name`] calls it by the machine's name, which is its node's.
//! - [`mod@settings`] has the engine listen with TLS, and gives it options, beside what its owner set;
//!   the previous state is kept, and restored by [`release`].
//! - [`drift`] finds what others have changed since.
//! - [`team`] has the state and the lock that the users of its cluster share.
//!
//! Each step checks the state and only does what is missing, so repeating it is safe and resumes an interrupted run.
//! Scripts get the root directory as an argument, which is empty except in tests; secrets are passed on standard
//! input.

pub mod daemon;
#[doc(hidden)]
pub mod drift;
pub mod engine;
mod environment;
mod error;
mod find;
mod flags;
pub mod introduce;
pub mod look;
pub mod name;
mod paths;
pub mod pin;
pub mod profile;
pub mod settings;
mod sudo;
pub mod system;
pub mod team;
pub mod unit;

pub use engine::{add_to_group, check_installable, install};
pub use error::{AdoptError, Damage};
pub use find::{NoAddress, own_key, resolve};
#[doc(hidden)]
#[expect(deprecated, reason = "programs for earlier versions use it")]
#[deprecated]
pub use look::Found;
#[doc(hidden)]
#[deprecated]
pub use look::look;
pub use look::{HostFacts, Membership, Owner, collect_facts};
pub use name::rename;
pub use pin::{describe_pin, explain, is_pin, known_keys, pin};
pub use settings::{Settings, Tls, apply, release, restart_for_settings, written};
pub use system::{Init, Packages, System};
