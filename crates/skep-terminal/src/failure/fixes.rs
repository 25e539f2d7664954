//! Fixes for the causes of errors. None of them destroys a swarm without a confirmation.

use std::{error::Error, io};

use skep_cluster::{
    ClusterError,
    error::{RecoveryError, UpgradeError},
    state::{
        status::{MachineStatus, Status},
        survey::ObservedSwarm,
    },
    up::SwarmConflict,
};
use skep_engine::EngineError;
use skep_guest::command::quote;
use skep_guest::{GuestError, adopt::AdoptError};
use skep_machine::MachineError;
use skep_model::{MachineName, MachineState, Role};
use skep_service::stack::StackError;
use skep_swarm::{Cause, LocalNodeState, LocalState};

use super::{Exit, Failure, causes::find_in_causes};
use crate::advice::{advise_replacing, join_names};

/// The fix for an internal error.
pub const REPORT: &str =
    "this looks like a fault of skep: attach the file that `skep support` writes to a bug report";

/// The fix for a cause that would also stop the next run.
pub fn of_cause(error: &(dyn Error + 'static)) -> Option<String> {
    find_in_causes(error, |error| {
        if let Some(MachineError::KeyLost { machine, .. }) = error.downcast_ref() {
            return Some(format!(
                "without a backup, replace the machine: `skep machine rm {machine}` deletes it with \
                 its data, `skep up --workers COUNT` or --managers creates another one"
            ));
        }
        if let Some(GuestError::EngineRefuses { machine, .. }) = error.downcast_ref() {
            return Some(format!(
                "correct the engine's settings in the cluster file, or in /etc/docker/daemon.json on {machine}, and \
                 run the command again"
            ));
        }
        if let Some(EngineError::Json { .. }) = error.downcast_ref() {
            return Some(REPORT.to_owned());
        }
        let full = [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded];
        let is_full =
            error.downcast_ref().is_some_and(|error: &io::Error| full.contains(&error.kind()));
        is_full.then(|| {
            "free up disk space: `skep snapshot ls` and `skep os ls` show what skep keeps, and \
             `skep down` works on a full disk"
                .to_owned()
        })
    })
}

/// Whether a cause stays until something is corrected, so that the same command alone fails again.
pub fn is_permanent(error: &(dyn Error + 'static)) -> bool {
    let lasting = |error: &(dyn Error + 'static)| {
        let guest = error.downcast_ref::<GuestError>();
        let is_lasting = error.is::<StackError>()
            || error.is::<AdoptError>()
            || matches!(guest, Some(GuestError::EngineRefuses { .. } | GuestError::Failed { .. }));
        is_lasting.then_some(())
    };
    of_cause(error).is_some() || find_in_causes(error, lasting).is_some()
}

/// The fix for nodes in a swarm whose managers do not respond. It depends on whether the managers
/// are off, slow or lost. `are_own`: the nodes only know managers that are machines of the cluster.
pub fn without_managers(status: &Status, are_own: bool, option: &str) -> String {
    let managers = status.machines.iter().filter(|machine| machine.role == Some(Role::Manager));
    let with = |is: fn(&MachineStatus) -> bool| -> Vec<&str> {
        managers
            .clone()
            .filter(|machine| is(machine))
            .map(|machine| machine.name.as_str())
            .collect()
    };
    let off = with(|one| !matches!(one.state, MachineState::Running | MachineState::Absent));
    let slow = with(|one| one.state == MachineState::Running && one.engine.is_err());
    // These managers were recreated, or have left the swarm.
    let left = with(|one| one.membership == Some(LocalNodeState::Inactive));
    if !off.is_empty() {
        format!("`skep up{option}` starts {}", off.join(", "))
    } else if !slow.is_empty() {
        let them = if slow.len() == 1 { "its engine" } else { "their engines" };
        format!(
            "wait for {} to respond; otherwise restart the machine with `skep machine \
             restart{option} --force {}`, which also restarts {them}",
            slow.join(" or "),
            slow.join(" ")
        )
    } else if are_own {
        let gone = if left.is_empty() {
            "the managers' machines are lost"
        } else {
            "the managers have lost their disks"
        };
        format!(
            "{gone}, and with them the swarm's state: restore a backup with `skep swarm recover{option}`, \
             or create a new swarm with `skep up{option} --new-swarm`; this stops all tasks of the old one"
        )
    } else {
        format!(
            "start the swarm's manager. Only if its managers are lost, create a new swarm with \
             `skep up{option} --new-swarm`; this stops all tasks of the old one"
        )
    }
}

/// The fix if no manager's node can start. The repair that keeps the swarm comes first.
pub fn way_out_of_broken_managers<'a>(
    mut states: impl Iterator<Item = &'a LocalState>,
    option: &str,
) -> String {
    let repair = match states.any(LocalState::has_expired) {
        true => "renew the certificates",
        false => "restore a backup of the swarm's state",
    };
    format!(
        "to keep the swarm, {repair} with `skep swarm recover{option}`; \
         `skep up{option} --new-swarm` replaces it with an empty one"
    )
}

/// The fix for a refused backup, restoration or recovery; may be empty.
pub fn of_recovery(error: &RecoveryError) -> String {
    let fix = match error {
        // The path of a file is absolute, so this is the ID of an off-site backup.
        RecoveryError::Interrupted { backup: Some(id) } if id.is_relative() => {
            return format!(
                "repeat `skep backup restore {}` with the same options, or keep the last working swarm with `skep swarm recover`",
                id.display()
            );
        }
        RecoveryError::Interrupted { backup: Some(file) } => {
            return format!(
                "continue with `skep swarm restore {}`, or keep the last working swarm with `skep swarm recover`",
                quote(&file.to_string_lossy())
            );
        }
        RecoveryError::RestoreUnfinished { backup, is_data_only, uses_dumps, volumes } => {
            let noun = if backup.is_relative() { "backup" } else { "swarm" };
            let backup = quote(&backup.to_string_lossy());
            let mut options = String::from_iter(is_data_only.then_some(" --data-only"));
            options.extend(uses_dumps.then_some(" --dump"));
            options.extend(volumes.iter().map(|name| format!(" --volume {}", quote(name))));
            return format!(
                "finish it with `skep {noun} restore {backup}{options}`, or abandon it with `skep swarm recover`"
            );
        }
        RecoveryError::OtherSwarm { manager } => {
            return format!(
                "if the new swarm has nothing to keep, delete it with `skep swarm leave --force {manager}`, and recover \
                 again; `skep up --new-swarm` keeps it, and abandons the old one"
            );
        }
        RecoveryError::Gone { machines } => {
            let names = Vec::from_iter(machines.iter().map(MachineName::as_str)).join(" ");
            return format!(
                "`skep start` starts the other machines; if they have no quorum, run `skep swarm recover`. Then \
                 `skep machine start {names}` resets the old nodes and keeps the volumes, or \
                 `skep machine rm {names}` removes the machines, with any disks that skep has created"
            );
        }
        RecoveryError::Unreachable { machines } => return advise_replacing(machines),
        RecoveryError::NeedsMachines { named, silent } => {
            return format!(
                "bring {} back, or replace all of them with `skep node replace {} {}`",
                join_names(silent, ", "),
                join_names(named, " "),
                join_names(silent, " ")
            );
        }
        RecoveryError::ReplacementInterrupted { machines, with } => {
            let with = with.as_ref().map(|other| format!(" --with {other}")).unwrap_or_default();
            return format!(
                "continue it with `skep node replace {}{with}`",
                join_names(machines, " ")
            );
        }
        RecoveryError::HasDisk { machine } => {
            return format!(
                "`skep up` starts {machine} with its data; if the disk is damaged, delete it with --force"
            );
        }
        RecoveryError::UncertainVolume { volume, holders } => {
            let keep = holders.iter().map(|holder| format!("--keep {holder}:{volume}"));
            return format!("add {}, or --restore {volume}", Vec::from_iter(keep).join(" or "));
        }
        RecoveryError::UnknownKey { .. } => {
            "compare the key on the host, delete any old lines of that host from the known-hosts file, and run \
             `skep file pin`"
        }
        RecoveryError::NoBackup { .. } => {
            "check the target in [backup], or add --accept-data-loss to continue without that data"
        }
        RecoveryError::OlderEngine { .. } => {
            "use that version of Docker, or restore only the data of an off-site backup with \
             `skep backup restore --data-only`"
        }
        RecoveryError::TooFewMachines { .. } => {
            "start or add machines, or restore only the data of an off-site backup with \
             `skep backup restore --data-only`"
        }
        RecoveryError::NotAVolume { path, is_encrypted, volume } => {
            return describe_extraction(path, *is_encrypted, volume);
        }
        RecoveryError::Autolock { .. } => {
            "if the quorum is lost, run `skep swarm recover --unlock-key-file FILE`; otherwise demote the other \
             managers with `skep node demote`"
        }
        RecoveryError::ManagersMayRun { .. } => {
            "start them with `skep start`. Only if they never return, recover with --gone, or restore with --force"
        }
        RecoveryError::NoState { .. } => {
            "name a backup with --backup, or create an empty swarm with `skep up --new-swarm`"
        }
        RecoveryError::NeedsUnlockKey => "use --unlock-key-file or --backup",
        RecoveryError::Interrupted { .. }
        | RecoveryError::Stopped { .. }
        | RecoveryError::AddressChanged { .. } => "run `skep swarm recover`",
        RecoveryError::SwarmRuns { .. } => {
            "replace it with --force, or name a new cluster with --name"
        }
        RecoveryError::NeedsPassphrase => "use --passphrase-file",
        RecoveryError::NeedsIdentity => "use --identity",
        _ => "",
    };
    fix.into()
}

/// The commands that take one volume out of a backup, and import it as `volume`.
fn describe_extraction(backup: &std::path::Path, is_encrypted: bool, volume: &str) -> String {
    let name = volume.split_once(':').map_or(volume, |(_, name)| name);
    // A pipe cannot be read again.
    let file = if backup.starts_with("/dev") { "BACKUP".into() } else { backup.to_string_lossy() };
    let file = quote(&file);
    let tar = |options| match is_encrypted {
        true => format!("age -d {file} | tar {options} -"),
        false => format!("tar {options} {file}"),
    };
    let key = if is_encrypted { " (for a private key, give age -i FILE)" } else { "" };
    format!(
        "take the volume out of the backup{key}:\n    find its node: `{}`\n    \
         extract it:    `{} volumes/NODE/{name} >{name}.volume.tar`\n    \
         import it:     `skep volume import {volume} {name}.volume.tar`",
        tar("-tf"),
        tar("-xOf"),
    )
}

/// The fix for an upgrade that is due, refused or stopped.
pub(super) fn of_upgrade(error: &UpgradeError) -> String {
    match error {
        UpgradeError::Due { machine, wanted, .. } => format!(
            "run `skep upgrade --to {machine}={wanted}`; `skep upgrade` applies all versions of skep.toml"
        ),
        UpgradeError::NotReady { .. } => "`skep status` shows how to repair it".into(),
        UpgradeError::Downgrade { .. } => {
            "restore a snapshot or a backup from before its upgrade".into()
        }
        UpgradeError::Unfinished { .. } => {
            "run the command again to keep waiting; `skep status` shows why a service lacks tasks"
                .into()
        }
        UpgradeError::NotRestored { machine, .. } | UpgradeError::KeptNewer { machine, .. } => {
            format!(
                "read the engine's log (`skep logs {machine}`, or the system's log on an existing host), and run the \
                 command again; or replace the machine"
            )
        }
        _ => "correct the cause; the same command continues".into(),
    }
}

/// Advice if the engine reports that the swarm has no quorum, for any request.
pub(super) fn of_swarm(failure: &Failure) -> Option<String> {
    let reasons = std::iter::once(&failure.message).chain(&failure.causes);
    reasons.filter_map(|reason| Cause::of(&reason.text)).find_map(|cause| match cause {
        Cause::NoLeader => {
            Some("`skep status` shows the missing managers; start them with `skep up`".to_owned())
        }
        Cause::Locked => Some("unlock the managers with `skep swarm unlock`".to_owned()),
        _ => None,
    })
}

/// Shows both swarms, and fixes that keep both.
pub(super) fn several_swarms(error: &ClusterError, swarms: &[ObservedSwarm]) -> Failure {
    let names = |names: &[MachineName]| {
        names.iter().map(MachineName::as_str).collect::<Vec<_>>().join(", ")
    };
    let line = |swarm: &ObservedSwarm| {
        let id = swarm.id.as_deref().unwrap_or("with unknown ID");
        let workers: Vec<MachineName> =
            swarm.machines.iter().filter(|name| !swarm.managers.contains(name)).cloned().collect();
        let managers = match swarm.managers.as_slice() {
            [] => format!("managers not among the machines ({})", format_hosts(swarm)),
            some => format!("managed by {}", names(some)),
        };
        let others =
            if workers.is_empty() { String::new() } else { format!(", with {}", names(&workers)) };
        format!("swarm {id}: {managers}{others}")
    };
    let fix = "keep one swarm: move the other's services to it, then remove the other's machines \
               with `skep swarm leave MACHINE`, workers first and the last manager last; `skep up` \
               then joins them";
    Failure::of(Exit::Preflight, error).listing(swarms.iter().map(line).collect()).with_fix(fix)
}

fn format_hosts(swarm: &ObservedSwarm) -> String {
    swarm.manager_hosts.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

/// The fix if a node may have the swarm's state. It never destroys this state.
pub fn way_out_of(doubt: &SwarmConflict, option: &str) -> String {
    match doubt {
        SwarmConflict::Several(_) => {
            format!("`skep status{option}` shows the swarm of each machine")
        }
        SwarmConflict::Locked(machines) | SwarmConflict::NoQuorum { locked: machines, .. }
            if !machines.is_empty() =>
        {
            let names: Vec<_> = machines.iter().map(MachineName::as_str).collect();
            format!(
                "unlock with `skep swarm unlock{option} {}`, then run the command again",
                names.join(" ")
            )
        }
        SwarmConflict::Unasked(_) => format!(
            "check why it does not respond with `skep status{option}`, then run the command again"
        ),
        SwarmConflict::ManagersAway(_) => format!(
            "`skep status{option}` shows whether its managers are off, slow or lost, and how to \
             continue"
        ),
        SwarmConflict::NoQuorum { quorum, .. } if quorum.is_there() => {
            format!("wait a few seconds for the leader election, then check `skep status{option}`")
        }
        SwarmConflict::Locked(_) | SwarmConflict::NoQuorum { .. } => format!(
            "start the missing managers, or restore their disks. Only if they are lost, run `skep \
             swarm recover{option}`; it keeps all services"
        ),
        SwarmConflict::NoManager => format!("resume with `skep up{option}`"),
    }
}

#[cfg(test)]
mod tests {
    use skep_cluster::MachineFailure;

    use super::*;

    #[test]
    fn a_refused_option_stays_and_a_lost_connection_does_not() {
        let partly = |error: GuestError| {
            let failures =
                vec![MachineFailure { machine: "m1".parse().unwrap(), error: error.into() }];
            ClusterError::Partly { failures, of: 2 }
        };
        let (machine, what) = ("m1".to_owned(), "starting the engine".to_owned());
        let refused = GuestError::EngineRefuses { machine: machine.clone(), reason: "bip".into() };
        assert!(is_permanent(&partly(refused)));
        assert!(!is_permanent(&partly(GuestError::Lost { machine, what })));
    }
}
