//! The lines that a replacement has in a plan, each with its consequence.

use std::time::{Duration, SystemTime};

use skep_deploy::backups::ListedBackup;
use skep_lifecycle::machines::unknown_host::VisitedHost;
use skep_model::Role;
use skep_service::routes::is_entrance_volume;

use super::{Replacement, Stage, succession::MachineChange, swarm_facts::StateSource};
use crate::replacement_mark::{Origin, Placement, Succession};

type Line = (String, &'static str);

/// Returns `backup 1a2b3c4d of 2027-01-02T03:00:00Z, 5h 12m old`.
pub(crate) fn describe_age(backup: &ListedBackup, now: SystemTime) -> String {
    let seconds = now.duration_since(backup.time.into()).unwrap_or_default().as_secs();
    let unit = if seconds < 60 { 1 } else { 60 };
    let age = humantime::format_duration(Duration::from_secs(seconds / unit * unit));
    format!("backup {:.8} of {}, {age} old", backup.id, backup.time)
}

/// Returns the line of a plan that trusts the key of a host.
#[doc(hidden)]
pub fn describe_key(host: &VisitedHost) -> Line {
    let VisitedHost { keys, login, .. } = host;
    let text = format!("+ trust {} at {}: {}", keys.machine, login.address, keys.fingerprint());
    match host {
        VisitedHost { contradicts_file: true, .. } => {
            (text, "it replaces another key in the known-hosts file: compare it on the host")
        }
        _ if keys.is_first_sight => (text, "first sight: compare it on the host"),
        _ => (text, ""),
    }
}

impl Replacement {
    /// Returns the lines of a stage.
    pub fn list_steps(&self, stage: Stage) -> Vec<Line> {
        let due = self.progress.placements.iter();
        match stage {
            Stage::Machines => [self.list_findings(), self.list_machine_steps()].concat(),
            Stage::Data => due.filter_map(|one| self.describe_placement(one)).collect(),
            Stage::Swarm => self.list_swarm_steps(),
            Stage::Handover => self.progress.successions.iter().map(describe_handover).collect(),
            Stage::Retirement => self.list_retirements(),
            Stage::Services => Vec::new(),
        }
    }

    fn list_findings(&self) -> Vec<Line> {
        let mut lines = Vec::new();
        for Succession { name, role, .. } in self.list_lost() {
            let is_host = self.request.hosts.iter().any(|host| host.name == *name);
            let restarts_swarm = match &self.swarm {
                Some(swarm) => swarm.source != StateSource::Quorum,
                None => self.progress.state_backup.is_some() || !self.progress.is_handed_over,
            };
            let is_old_swarm = *role == Role::Manager && restarts_swarm;
            lines.push(match (is_host, is_old_swarm) {
                (true, true) => (
                    format!("the old {name} counts as lost"),
                    "switch it off: if it returned, it would run its services, jobs and backups again",
                ),
                (true, false) => (format!("the old {name} counts as lost"), "it cannot rejoin the swarm"),
                (false, _) => (format!("{name} counts as lost"), ""),
            });
        }
        lines.extend(self.findings.iter().cloned());
        lines.extend(self.progress.outdated.iter().map(|service| {
            let text =
                format!("{service} was deployed after the backup, and its data is newer too");
            (text, "it waits for the next deployment")
        }));
        if self.report.needs_new_swarm {
            let text = "no backup has the swarm's state, or the volumes of the lost machines";
            lines.push((text.into(), "a new swarm gets the stacks of the cluster file"));
        } else if self.report.is_preliminary && !self.request.options.only_prepares {
            let text = "no machine has an engine that could read the backups";
            lines.push((text.into(), "a second plan follows once there is one"));
        }
        lines.into_iter().map(|(text, consequence)| (format!("! {text}"), consequence)).collect()
    }

    fn list_machine_steps(&self) -> Vec<Line> {
        let describe = |change: &MachineChange| match change {
            MachineChange::SetAside(_) => Vec::new(),
            MachineChange::Adopt(host) => {
                let engine = if host.facts.engine.is_some() { "" } else { "it gets Docker Engine" };
                vec![describe_key(host), (format!("+ prepare the new {}", host.host.name), engine)]
            }
            MachineChange::Recreate(name, true) => {
                vec![(
                    format!("~ create {name} again"),
                    "its disk is deleted, with all its volumes",
                )]
            }
            MachineChange::Recreate(name, false) => vec![(format!("+ create {name} again"), "")],
            MachineChange::Forget(name) => vec![(format!("- remove {name} from the cluster"), "")],
            MachineChange::Discard(name) => {
                vec![(
                    format!("- remove the unfinished {name} from the swarm"),
                    "it has run no task",
                )]
            }
            MachineChange::Return(host) => {
                vec![(format!("~ keep the old {}", host.host.name), "the replacement ends")]
            }
        };
        self.changes.iter().flat_map(describe).collect()
    }

    fn describe_backup(&self, id: &str) -> String {
        self.ages.get(id).cloned().unwrap_or_else(|| format!("backup {id:.8}"))
    }

    fn describe_placement(&self, placement: &Placement) -> Option<Line> {
        let Placement { volume, machine, former, origin, is_done, .. } = placement;
        Some(match origin {
            Origin::Kept => {
                (format!("= keep volume {machine}:{volume}"), "it is newer than any backup")
            }
            Origin::Empty if is_entrance_volume(volume) && former != machine.as_str() => (
                format!("+ move the proxy to {machine}"),
                "no backup has its certificates, so it orders new ones, unless that node is an entrance already",
            ),
            Origin::Empty if is_entrance_volume(volume) => (
                format!("+ move the proxy to {machine}"),
                "no backup has its certificates, so it orders new ones",
            ),
            Origin::Empty => {
                (format!("! volume {machine}:{volume} starts empty"), "no backup has it")
            }
            _ if *is_done => return None,
            Origin::Machine(_) => (
                format!("~ move volume {volume} from the old {former} to {machine}"),
                "the tasks of the old machine stop meanwhile",
            ),
            Origin::Backup { id, loader, .. } => {
                let dump = if loader.is_some() { "the dump in " } else { "" };
                let backup = self.describe_backup(id);
                (
                    format!("~ restore volume {machine}:{volume} from {dump}{backup}"),
                    "later changes are lost",
                )
            }
        })
    }

    fn list_swarm_steps(&self) -> Vec<Line> {
        let mut lines = Vec::from_iter(self.addresses.iter().map(|(name, address)| {
            (format!("~ give the node of {name} the address {address}"), "its tasks restart")
        }));
        let source = self.swarm.as_ref().map(|swarm| &swarm.source);
        let is_due =
            source.map_or(!self.progress.is_handed_over, |one| *one == StateSource::Backup);
        if let Some(id) = self.progress.state_backup.as_ref().filter(|_| is_due) {
            lines.push((
                format!("~ restart the swarm with the state in {}", self.describe_backup(id)),
                "all tasks restart; later changes of services are lost",
            ));
        } else if let Some(StateSource::Survivor(machine)) = source {
            lines.push((
                format!("~ restart the swarm with the state of {machine}"),
                "the tasks of managers restart",
            ));
        }
        lines
    }

    fn list_retirements(&self) -> Vec<Line> {
        let leaving = self.progress.successions.iter().filter(|one| one.leaving.is_some());
        let describe = |Succession { name, .. }: &Succession| match self
            .request
            .hosts
            .iter()
            .any(|host| host.name == *name)
        {
            true => (format!("- release the old {name}"), "it keeps its copies of the volumes"),
            false => (format!("- remove {name}"), "its disk is deleted"),
        };
        leaving.map(describe).collect()
    }
}

fn describe_handover(Succession { name, successor, role, .. }: &Succession) -> Line {
    match successor == name {
        true => (format!("+ join {name} as {role}"), "with the labels and images of the old node"),
        false => (format!("~ let {successor} take over from {name}"), "with its role and labels"),
    }
}
