//! Machines of a cluster, individually or all together: creation, power, provisioning, removal.
//!
//! [`create()`] creates a machine without a role, as docker-machine does. It joins a swarm when the user
//! runs `skep swarm join` or `docker swarm join`, and `up` does not change its membership. Machines of one
//! driver share a cluster, and so a network: see `docs/design/0007`.

pub mod adopt;
pub(crate) mod clone_secrets;
pub(crate) mod create;
pub(crate) mod dissolution;
pub mod down;
pub(crate) mod engine_versions;
pub(crate) mod gone;
mod incomplete;
mod leave;
pub(crate) mod maintenance;
mod placement;
pub(crate) mod provision;
pub(crate) mod pruned;
pub(crate) mod registry;
pub(crate) mod remove;
mod request;
pub(crate) mod reset;
pub(crate) mod switch;
pub(crate) mod switch_all;
pub mod unfinished;

#[doc(hidden)]
#[deprecated(note = "use `connect::engines`")]
pub use skep_access::connect::engines::{engine_release, swarm_part};

pub(crate) use self::placement::record_for;
pub use self::{
    create::{can_take, create},
    down::down,
    incomplete::check_name,
    placement::place_for,
    request::{NewMachine, Stage},
};
pub use crate::change::direct::{
    configure, power, provision, regenerate_certificates, remove, remove_and_report, upgrade,
};

/// Dissolves a cluster's swarm with all its services. The machines remain, with their images and volumes.
pub mod dissolve {
    pub use crate::change::direct::dissolve;
}

/// Starts, stops and restarts machines.
pub mod power {
    pub use crate::{change::direct::power, machines::switch::Power};
}

/// Stops or suspends a whole cluster, and resumes it.
pub mod standby {
    #[doc(hidden)]
    #[deprecated]
    pub use crate::{change::direct::rest, change::direct::wake, machines::switch_all::Rest};
    pub use crate::{
        change::direct::{enter_standby, leave_standby},
        machines::switch_all::{StandbyMode, can_rest},
    };
}

#[cfg(test)]
mod tests;
