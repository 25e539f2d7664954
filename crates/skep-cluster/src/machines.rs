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
mod half_made;
mod keep;
mod leave;
mod new;
pub mod power;
pub(crate) mod provision;
mod remove;
pub mod standby;

pub(crate) use self::{
    create::record_for,
    remove::{clear, forget},
};
pub use self::{
    create::{can_take, check_name, create, place_for},
    down::down,
    keep::{configure, provision, regenerate_certificates, upgrade},
    new::{NewMachine, Stage},
    power::power,
    remove::{remove, remove_and_report},
};
#[doc(hidden)]
#[deprecated(note = "use `connect::engines`")]
pub use crate::connect::engines::{engine_release, swarm_part};

#[cfg(test)]
mod tests;
