//! Managers whose swarm cannot be queried: the reasons, and what to do first.
//!
//! The advice is never to leave a swarm or to remove a cluster: the swarm of a node that is locked,
//! pending or silent may be intact.

use skep_access::{
    ClusterRecord, MachineRecord,
    state::survey::{Part, Survey},
    swarms::{SwarmConflict, format_names, is_are},
};
use skep_model::{Advice, MachineName, Role};
use skep_swarm::Quorum;

use super::{
    decision::{GuardDecision, Loss, SWARM_GONE},
    node_lookup::{MachineMembership, membership_of},
};

/// Refuses the loss of managers whose swarm cannot be queried.
pub(super) fn refuse(
    record: &ClusterRecord,
    survey: &Survey,
    loss: Loss,
    unasked: &[MachineName],
    targets: &[MachineName],
) -> GuardDecision {
    let managers: Vec<&MachineRecord> = record
        .machines
        .iter()
        .filter(|machine| membership_of(record, survey, machine) == MachineMembership::Unasked)
        .collect();
    let part = |machine: &&&MachineRecord| survey.part(&machine.name);
    let mut reasons = Vec::new();
    let mut first = Vec::new();
    let locked = survey.locked();
    if !locked.is_empty() {
        reasons.push(format!("{} locked", is_are(&locked)));
        first.push(Advice::Unlock(record.name.clone()));
    }
    for swarm in survey.swarms.iter().filter(|swarm| swarm.nodes.is_none()) {
        if !swarm.managers.is_empty() && locked.is_empty() {
            let members = swarm.known_managers.max(swarm.managers.len());
            let quorum = Quorum { members, reachable: swarm.managers.len() };
            reasons.push(SwarmConflict::NoQuorum { quorum, locked: Vec::new() }.to_string());
        }
    }
    let is_off = |machine: &&&MachineRecord| matches!(part(machine), Some(Part::Off(_)));
    let off: Vec<MachineName> =
        managers.iter().filter(is_off).map(|machine| machine.name.clone()).collect();
    if !off.is_empty() {
        reasons.push(format!("{} not running", is_are(&off)));
        first.push(Advice::Start(off));
    }
    for machine in &managers {
        match survey.part(&machine.name) {
            Some(Part::Silent(error)) => {
                reasons.push(format!("{} does not respond: {error}", machine.name));
                first.push(Advice::LookAt(record.name.clone()));
            }
            // Only if there is no other reason, because the engine's message about a lost quorum is long.
            Some(Part::Known(local)) if !local.error.is_empty() && reasons.is_empty() => {
                reasons.push(format!("{}: {}", machine.name, local.error));
            }
            _ => {}
        }
    }
    if reasons.is_empty() {
        reasons.push("no manager responds".to_owned());
    }
    if first.is_empty() {
        first.push("start its other managers".into());
    }
    first.dedup();
    let others = record.machines.iter().filter(|machine| {
        machine.role == Some(Role::Manager) || managers.iter().any(|one| one.name == machine.name)
    });
    let is_last = others.into_iter().all(|machine| targets.contains(&machine.name));
    let then = match (loss, is_last) {
        (Loss::Remove, true) => format!(
            "; no other manager is known, and without {} {SWARM_GONE}",
            if unasked.len() == 1 { "it" } else { "them" }
        ),
        (Loss::Remove, false) => "; the other managers may need it for a quorum".into(),
        (Loss::Stop | Loss::Restart, _) => String::new(),
    };
    GuardDecision::refuse(
        format!(
            "cannot check whether the swarm tolerates the loss of {} ({}){then}",
            format_names(unasked),
            reasons.join("; ")
        ),
        Advice::First(first),
    )
}
