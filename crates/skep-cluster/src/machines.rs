//! Machines of a cluster, individually or all together: creation, power, provisioning, removal.
//!
//! [`create()`] creates a machine without a role, as docker-machine does. It joins a swarm when the user
//! runs `skep swarm join` or `docker swarm join`, and `up` does not change its membership. Machines of one
//! driver share a cluster, and so a network: see `docs/design/0007`.

pub mod adopt;
pub(crate) mod clone_secrets;
mod create;
pub mod dissolve;
pub mod down;
mod incomplete;
mod keep;
mod leave;
mod new;
mod place;
pub mod power;
pub(crate) mod provision;
mod remove;
pub mod standby;

pub use self::{
    create::{can_take, create},
    down::down,
    incomplete::check_name,
    keep::{configure, provision, regenerate_certificates, upgrade},
    new::{NewMachine, Stage},
    place::place_for,
    power::power,
    remove::{remove, remove_and_report},
};
pub(crate) use self::{
    place::record_for,
    remove::{clear, forget},
};
#[doc(hidden)]
#[deprecated(note = "use `connect::engines`")]
pub use crate::connect::engines::{engine_release, swarm_part};

#[cfg(test)]
mod tests;
