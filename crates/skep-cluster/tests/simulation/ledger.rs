//! What tasks have written, and the invariants about it:
//!
//! - The newest data of each volume exists whole at least once, unless a confirmed step or the host has deleted it.
//! - No task starts on an empty or older copy, unless skep has said so.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_swarm::fake::RunningTask;
use tokio::time::Instant;

use crate::volumes::{Log, Volumes, list_mounts};

/// The time between two entries of a task.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The texts with which skep says that a volume's tasks may get other data than the newest. `#` is its name.
const ANNOUNCEMENTS: [&str; 7] = [
    "~ restore volume ",
    "~ restore directory ",
    "+ import ",
    "+ keep new volume #",
    "no machine has data of volume #",
    "without the data of volume #",
    "what the restore had written to #",
];

#[derive(Default)]
pub(crate) struct Ledger {
    /// By volume.
    newest: BTreeMap<String, Newest>,
    /// When each task has last written.
    written: BTreeMap<String, Instant>,
    entries: u64,
    /// The machines and volumes that may be deleted.
    expendable: BTreeSet<String>,
    /// Whether the user or the host has done something after which Swarm moves a service that has no pin.
    pub(crate) may_drift: bool,
    /// Whether the current command has announced a restoration, before which tasks can still start on the newest data.
    pub(crate) is_restoring: bool,
    pub(crate) violation: Option<String>,
}

struct Newest {
    log: Log,
    /// Where it was last seen.
    machine: String,
    /// Whether the next task may start on other data.
    may_be_left: bool,
    /// Whether the task after that may too, because a restoration was announced before any task followed the last one.
    may_be_left_again: bool,
}

impl Ledger {
    /// Notes a step or a warning that the user has read.
    pub(crate) fn note_told(&mut self, text: &str) {
        let begins_restoring = !self.is_restoring && text.starts_with("~ restore volume ");
        self.is_restoring |= begins_restoring;
        for (volume, newest) in self.newest.iter_mut().filter(|(name, _)| text.contains(*name)) {
            newest.may_be_left_again |= begins_restoring && newest.may_be_left;
            newest.may_be_left |=
                ANNOUNCEMENTS.iter().any(|one| text.contains(&one.replace('#', volume)));
            // The data may have got another name, such as `NAME.old`.
            if text.starts_with(&format!("- remove volume {}:{volume}", newest.machine)) {
                self.expendable.insert(volume.clone());
            }
        }
    }

    /// Whether no data is left.
    pub(crate) fn is_empty(&self) -> bool {
        self.newest.is_empty()
    }

    /// Permits that the data of a machine is deleted.
    pub(crate) fn condemn(&mut self, machine: String) {
        self.expendable.insert(machine);
    }

    /// Lets a task append to its volumes, which are on `machine`.
    pub(crate) fn write(&mut self, task: &RunningTask, machine: &str, volumes: &mut Volumes) {
        let last = self.written.get(&task.id).copied();
        if last.is_some_and(|last| last.elapsed() < WRITE_INTERVAL) {
            return;
        }
        self.written.insert(task.id.clone(), Instant::now());
        let placement = &task.service["Spec"]["TaskTemplate"]["Placement"];
        let may_drift = self.may_drift && !placement.to_string().contains("skep.volume.");
        for mount in list_mounts(task) {
            let log = volumes.open(&mount.source);
            let volume = mount.lasting_name.as_str();
            let newest = self.newest.get(volume);
            let is_current = newest.is_none_or(|newest| log.starts_with(&newest.log));
            if let Some(newest) = newest.filter(|one| !is_current && !one.may_be_left && !may_drift)
            {
                self.violation.get_or_insert(format!(
                    "has let a task on {machine} use {} entries of {volume}, instead of the {} on {}",
                    log.len(),
                    newest.log.len(),
                    newest.machine
                ));
            }
            // The task that runs while a plan is shown does not use up its announcement.
            let continues = is_current && (last.is_some() || self.is_restoring);
            let may_be_left = newest.is_some_and(|newest| {
                if continues {
                    newest.may_be_left
                } else {
                    self.is_restoring && newest.may_be_left_again
                }
            });
            self.entries += 1;
            log.push(self.entries);
            let newest = Newest {
                log: log.clone(),
                machine: machine.into(),
                may_be_left,
                may_be_left_again: false,
            };
            self.newest.insert(volume.into(), newest);
        }
    }

    /// Checks that some machine has the newest data of each volume.
    pub(crate) fn check_disks<'a>(
        &mut self,
        disks: &(impl Iterator<Item = (&'a str, &'a Volumes)> + Clone),
    ) {
        self.newest.retain(|volume, newest| {
            let holders = disks.clone().filter(|(_, volumes)| volumes.has(&newest.log));
            if let Some((machine, _)) = holders.min_by_key(|(name, _)| *name != newest.machine) {
                machine.clone_into(&mut newest.machine);
                return true;
            }
            if !self.expendable.remove(volume) && !self.expendable.contains(&newest.machine) {
                let text = format!("has lost the newest data of {volume} on {}", newest.machine);
                self.violation.get_or_insert(text);
            }
            false
        });
    }
}
