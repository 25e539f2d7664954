//! The membership of a machine in a swarm, from the state that its engine reports.

use skep_model::Role;
use skep_swarm::{LocalNodeState, LocalState};

use super::first_manager::{Decision, Part, Seen, choose_swarm};
use crate::{
    ClusterError, ClusterRecord,
    state::survey::{Part as Asked, Survey},
    swarms::SwarmConflict,
};

/// Returns an error, before anything is changed, if all existing machines have responded and
/// their states allow no swarm.
pub fn check_swarm_possible(record: &ClusterRecord, found: &Survey) -> Result<(), ClusterError> {
    let seen = record.machines.iter().map(|machine| {
        let seen = match found.part(&machine.name) {
            Some(Asked::Known(local)) => Seen::Here(membership_of(Some(local), machine.role)),
            // A machine that is off or still starting may respond later.
            Some(Asked::Off(_) | Asked::Silent(_)) => Seen::Awaited { existed: true },
            None => Seen::Awaited { existed: machine.node.is_some() },
        };
        (machine.name.clone(), machine.role == Some(Role::Manager), seen)
    });
    let broken = record.machines.iter().find_map(|machine| match found.part(&machine.name) {
        Some(Asked::Known(local)) if machine.role == Some(Role::Manager) && local.is_broken() => {
            Some((machine.name.clone(), local.clone()))
        }
        _ => None,
    });
    match (choose_swarm(&seen.collect::<Vec<_>>(), false), broken) {
        // The managers still exist, and need a repair instead of a new swarm.
        (Decision::Refuse(_), Some((machine, local))) => {
            Err(ClusterError::NotManager { machine, local })
        }
        (Decision::Refuse(doubt), None) if doubt != SwarmConflict::NoManager => {
            Err(ClusterError::no_swarm(&record.name, doubt))
        }
        _ => Ok(()),
    }
}

/// Returns the membership of an engine from its state, which is `None` for a new machine.
///
/// An engine without an identity reports no node ID, but neither does a manager that failed to
/// start, for example because its certificates have expired. So of the engines that are pending or
/// in error, only those of workers are known to have no data to lose.
pub fn membership_of(local: Option<&LocalState>, role: Option<Role>) -> Part {
    let Some(local) = local else { return Part::Outside };
    match (local.state, &local.node) {
        (LocalNodeState::Inactive, _) => Part::Outside,
        (LocalNodeState::Locked, _) => Part::Locked,
        // A manager that was restarted and has not reached a majority of the others is pending.
        (LocalNodeState::Active | LocalNodeState::Pending, _) if local.is_manager => {
            match &local.cluster {
                Some(swarm) => Part::Manager { swarm: swarm.clone() },
                None => Part::NoQuorum,
            }
        }
        (LocalNodeState::Pending | LocalNodeState::Error, None) if role == Some(Role::Worker) => {
            Part::Outside
        }
        (LocalNodeState::Active | LocalNodeState::Pending | LocalNodeState::Error, _) => Part::Node,
    }
}

/// Returns whether an engine is still starting: it looks for its managers, or it is the only manager of its swarm
/// and does not act as one yet.
pub fn is_on_its_way(local: &LocalState) -> bool {
    let is_own =
        |address: &str| address.rsplit_once(':').is_some_and(|(host, _)| host == local.address);
    match local.state {
        LocalNodeState::Pending => true,
        LocalNodeState::Active => {
            !local.is_manager && local.managers.iter().all(|manager| is_own(&manager.address))
        }
        LocalNodeState::Inactive | LocalNodeState::Locked | LocalNodeState::Error => false,
    }
}
