//! Machines of a cluster, individually or all together: creation, power, provisioning, removal.
//!
//! [`create()`] creates a machine without a role, as docker-machine does. It joins a swarm when the user
//! runs `skep swarm join` or `docker swarm join`, and `up` does not change its membership. Machines of one
//! driver share a cluster, and so a network: see `docs/internals/design/0007`.

pub mod adopt;
pub mod attach;
pub mod clone_secrets;
pub mod create;
pub mod dissolution;
pub mod down;
#[doc(hidden)]
pub mod drift;
pub mod engine_versions;
pub mod gone;
pub mod host_keys;
mod incomplete;
#[doc(hidden)]
pub mod key_file;
mod leave;
pub mod maintenance;
#[doc(hidden)]
pub mod moved_hosts;
#[doc(hidden)]
pub mod occupants;
mod placement;
pub mod provision;
pub(crate) mod pruned;
pub mod registry;
pub mod remove;
#[doc(hidden)]
pub mod replace;
mod request;
pub mod reset;
#[doc(hidden)]
pub mod ssh_routes;
pub mod switch;
pub mod switch_all;
pub mod unfinished;
#[doc(hidden)]
pub mod unknown_host;
mod visit;

pub(crate) use self::placement::record_for;
pub use self::{
    create::{can_take, create},
    down::down,
    incomplete::check_name,
    placement::place_for,
    request::{NewMachine, Stage},
};
