//! Machines of a cluster, individually or all together: creation, power, provisioning, removal. These functions
//! execute a [change](crate::change) at once; [`skep_lifecycle::machines`] has the steps.

#[doc(hidden)]
#[deprecated(note = "use `connect::engines`")]
pub use skep_access::connect::engines::{engine_release, swarm_part};
#[doc(hidden)]
pub use skep_lifecycle::machines::drift;
pub use skep_lifecycle::machines::{
    NewMachine, Stage, adopt, can_take, check_name, create, down, place_for,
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
    pub use skep_lifecycle::machines::switch::Power;

    pub use crate::change::direct::power;
}

/// Stops or suspends a whole cluster, and resumes it.
pub mod standby {
    #[doc(hidden)]
    #[deprecated]
    pub use skep_lifecycle::machines::switch_all::Rest;
    pub use skep_lifecycle::machines::switch_all::{StandbyMode, can_rest};

    pub use crate::change::direct::{enter_standby, leave_standby};
    #[doc(hidden)]
    #[deprecated]
    pub use crate::change::direct::{rest, wake};
}
