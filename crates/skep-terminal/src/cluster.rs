//! Output about clusters and their machines, as text and JSON.

#[doc(hidden)]
pub mod backup_ls;
pub mod certificates;
pub mod checks;
pub mod cluster_ls;
pub mod guest_systems;
pub mod machine_inspect;
pub mod machine_ls;
pub mod plan;
pub mod status;
pub mod upgrade;
pub mod volume_ls;
