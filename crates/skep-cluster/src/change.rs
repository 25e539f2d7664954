//! Changes of a cluster: a restart, a new certificate, or [all that a file describes](apply_file). Each is a [`Change`],
//! which runs in [`Change::submit`] with the user's [`Consent`].
//!
//! ```no_run
//! # use skep_cluster::{Cluster, ClusterError, change, machines::standby::StandbyMode};
//! # async fn stop(cluster: &Cluster, context: skep_context::Context<'_>) -> Result<(), ClusterError> {
//! let stop = change::stop(cluster, StandbyMode::Stopped, context);
//! for (step, consequence) in stop.plan().await?.steps {
//!     println!("{step}: {consequence}");
//! }
//! stop.execute().await
//! # }
//! ```

pub(crate) mod action;
mod backups;
mod certificates;
mod desired_state;
pub(crate) mod direct;
mod images;
mod machines;
mod nodes;
mod planned;
mod recovery;
mod registry;
mod replacement;
mod request;
mod services;
mod snapshots;
mod stacks;
mod swarm;
mod temporary;
pub(crate) mod up;
mod upgrade;
mod view;
mod volumes;

pub use skep_lifecycle::guard::enforce;

#[doc(hidden)]
pub use self::backups::{restore_data, restore_volume, run_backup};
pub(crate) use self::machines::import_machine;
#[doc(hidden)]
pub use self::recovery::{needs_project, restore_with_project};
pub use self::{
    certificates::{install_certificates, remove_certificates, revoke_client_certificates},
    desired_state::FileOptions,
    images::{load_images, prune_images, pull_image, remove_image},
    machines::{create_machine, dissolve, down, machines, remove_machines, start, stop},
    nodes::SelectedNodes,
    planned::Change,
    recovery::{back_up_swarm, recover_swarm, restore_swarm, verify_backup},
    registry::{create_registry, remove_registry},
    replacement::replace_nodes,
    services::{RollbackWait, SwarmServices},
    snapshots::{clone_cluster, remove_snapshots, restore_snapshot, save_snapshot},
    stacks::{build_images, deploy_stack, prepare_stack, update_firewall, update_routes},
    swarm::{
        init_swarm, join_swarm, leave_swarm, remove_services, rotate_ca, rotate_join_token,
        rotate_unlock_key, unlock_machines, unlock_nodes, update_swarm,
    },
    up::{apply_file, apply_spec},
    upgrade::{Rehearsal, rehearse_upgrade, upgrade},
    view::submit_from_view,
    volumes::{copy_volume, import_volume, move_volume, move_volumes_from, remove_volumes},
};
pub use crate::{
    consent::{Consent, Question},
    executor::{services::StackRemoval, swarm::Initialized},
    operation::JoinRequest,
};
