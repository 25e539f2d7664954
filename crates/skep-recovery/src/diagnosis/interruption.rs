//! Continues an interrupted recovery or restoration. Its mark only tells what was begun: a swarm that works, and a state
//! that is newer than the one in the store, stay.

use std::collections::BTreeMap;

use skep_access::{
    Cluster, ClusterError, MachineRecord,
    error::RecoveryError,
    store::marks::{self, Recovering, RecoveryStage, ReplacedVolume},
};
use skep_data::manager_state::{MAX_BYTES, ManagerState};
use skep_model::{Advice, MachineName, Role};
use skep_swarm::{LocalNodeState, Node, NodeState};

use super::{Candidate, Examination, RecoveryOptions};
use crate::swarm::{Recovery, Source};

impl<'a> Examination<'a> {
    /// Whether the swarm runs or has run with the state that a recovery has given its manager.
    pub(super) fn has_restarted(&self, mark: &Recovering) -> bool {
        let has_started = self.survey.local(&mark.manager).is_some_and(|local| {
            local.is_manager || local.state == LocalNodeState::Locked || local.has_expired()
        });
        match mark.stage {
            RecoveryStage::Leaving => false,
            RecoveryStage::Restarting => {
                has_started || self.find_quorum(&BTreeMap::new()).is_some()
            }
            RecoveryStage::Joining => true,
        }
    }

    /// Returns the cluster with the roles and nodes from before a restoration, unless that has replaced the swarm.
    pub(super) fn revert_record(&self, mark: Option<&Recovering>) -> Cluster {
        let mut record = self.cluster.record().clone();
        let unfinished = mark.filter(|mark| !self.has_restarted(mark));
        if let Some(replaced) = unfinished.and_then(|mark| mark.replaced.as_ref()) {
            replaced.apply_to(&mut record);
        }
        Cluster::new(self.cluster.home(), record)
    }

    /// Plans the steps that are left in a swarm that works.
    pub(super) fn plan_completion(
        &self,
        mark: &Recovering,
        (manager, nodes): (&MachineName, &[Node]),
        moved: &BTreeMap<MachineName, String>,
    ) -> Result<Recovery, ClusterError> {
        let running = self.survey.local(manager).and_then(|local| local.cluster.as_ref());
        let is_other = running.zip(mark.swarm.as_ref()).is_some_and(|(one, other)| one != other);
        if is_other && mark.backup.is_none() && mark.stage != RecoveryStage::Joining {
            // The store may have the last usable copy of the first.
            return Err(RecoveryError::OtherSwarm { manager: manager.clone() }.into());
        }
        let mut recovery = self.plan_rejoins(manager, nodes, moved);
        if mark.stage == RecoveryStage::Restarting && !is_other && *manager == mark.manager {
            recovery.source = Source::Restarted;
            recovery.continue_from(mark);
            // A node that is ready by now stays, even if the interrupted run planned its removal.
            let is_ready =
                |id: &_| nodes.iter().any(|node| node.id == *id && node.state == NodeState::Ready);
            recovery.dropped.retain(|id| !is_ready(id));
            recovery.displaced = recovery.displaced.filter(|id| !is_ready(id));
        } else if mark.stage == RecoveryStage::Leaving {
            recovery.replaced.clone_from(&mark.replaced);
        }
        let what = if mark.backup.is_some() { "restoration" } else { "recovery" };
        let finding = format!("an earlier {what} was interrupted, but the swarm works");
        recovery.findings.push((finding, "keeps its present state"));
        Ok(recovery)
    }

    /// Plans to restart the swarm with the state in the store, unless a manager has a later one. After a restoration, that
    /// is the state from before it.
    pub(super) fn plan_continuation(
        &self,
        mark: &Recovering,
        newest: Option<Candidate<'a>>,
        options: &RecoveryOptions,
        moved: &BTreeMap<MachineName, String>,
    ) -> Result<Recovery, ClusterError> {
        // An engine that is in no swarm can only have the copy that the interrupted run has written.
        let newest = newest.filter(|(_, local, _)| local.state != LocalNodeState::Inactive);
        if newest.is_some() && self.has_restarted(mark) {
            let mut recovery = self.plan_without_quorum(newest, false, options, moved)?;
            if matches!(recovery.source, Source::Copy(_)) {
                recovery.continue_from(mark);
            }
            return Ok(recovery);
        }
        let Some(mut state) = self.read_stored_state()? else {
            return match (&mark.backup, &newest) {
                (Some(_), None) => {
                    Err(RecoveryError::Interrupted { backup: mark.backup.clone() }.into())
                }
                _ => self.plan_without_quorum(newest, false, options, moved),
            };
        };
        let stored_node = state.node();
        let mut displaced = None;
        let mut recovery = if newest.as_ref().is_some_and(|one| one.2.position() > state.position())
        {
            self.plan_without_quorum(newest, false, options, moved)?
        } else {
            if state.is_locked() {
                state.unlock(options.unlock_key.as_ref().ok_or(RecoveryError::NeedsUnlockKey)?)?;
            }
            let (chosen, finding) = match &mark.replaced {
                Some(replaced) => (
                    &replaced.manager,
                    "a restoration was interrupted; the swarm returns to its state before that",
                ),
                None => (&mark.manager, "an earlier recovery was interrupted"),
            };
            let manager = self.choose_manager(chosen, mark)?;
            if manager.name != *chosen {
                displaced = manager.node.clone().filter(|node| *node != stored_node);
            }
            let mut recovery =
                self.plan_restart(&manager.name, Source::Copy(state.into()), finding, |_| false);
            for (name, role, former) in &mut recovery.joining {
                let machine = self.cluster.machine(name.as_str())?;
                *role = machine.role.unwrap_or(Role::Worker);
                former.clone_from(&machine.node);
            }
            recovery
        };
        let is_same = recovery.source.state().is_some_and(|state| state.node() == stored_node);
        if mark.backup.is_none() && is_same {
            recovery.continue_from(mark);
        }
        recovery.displaced = displaced.or(recovery.displaced);
        recovery.replaced.clone_from(&mark.replaced);
        let Some(replaced) = &mut recovery.replaced else { return Ok(recovery) };
        replaced
            .volumes
            .retain(|one| self.cluster.record().machine(one.machine.as_str()).is_some());
        for ReplacedVolume { machine, name, .. } in &replaced.volumes {
            if self.survey.local(machine).is_none() {
                let text =
                    format!("{machine} does not respond, and may have an older volume {name}");
                return Err(ClusterError::refusal(text, Advice::Start(vec![machine.clone()])));
            }
            let text = format!("volume {machine}:{name} may be restored already");
            recovery.findings.push((text, "it gets its earlier data back"));
        }
        Ok(recovery)
    }

    /// Returns the machine that gets the stored state: the `chosen` one, unless the user has removed it since.
    fn choose_manager(
        &self,
        chosen: &MachineName,
        mark: &Recovering,
    ) -> Result<&'a MachineRecord, ClusterError> {
        let record = self.cluster.record();
        let members = self.list_members().into_iter().map(|(machine, _)| machine);
        let marked = record.machine(chosen.as_str()).or(record.machine(mark.manager.as_str()));
        marked
            .or_else(|| members.min_by_key(|machine| machine.role != Some(Role::Manager)))
            .ok_or_else(|| RecoveryError::NoState { last_backup: None }.into())
    }

    fn read_stored_state(&self) -> Result<Option<ManagerState>, ClusterError> {
        let path = marks::recovery(self.cluster.home(), &self.cluster.record().name).attachment();
        match skep_read::bytes(&path, MAX_BYTES) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            read => Ok(Some(ManagerState::unpack(
                &*read.map_err(ClusterError::of_file("read", &path))?,
            )?)),
        }
    }
}
