//! Plans to replace a swarm by that of a backup.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use skep_access::{
    Cluster, ClusterError, MachineRecord,
    error::RecoveryError,
    store::marks::{self, Recovering, RecoveryStage, Replaced, RestoreScope},
};
use skep_model::{MachineName, Role};
use skep_node::backup::{dumps::DumpCommands, records::SavedDump};
use skep_service::{Services, api::Service, pins::format_pin};
use skep_swarm::{Node, Swarm};
use tokio_util::sync::CancellationToken;

use super::{Examination, RecoveryOptions, effects::MAY_START_ELSEWHERE, survey_running};
use crate::{
    backup::{
        Backup, ISOLATION, describe_objects, list_objects,
        restore_mark::{self, is_held},
        schedules::has_restore_hold,
    },
    swarm::{Recovery, Source},
};

const LOSES_CHANGES: &str = "later changes are lost";

/// Plans to replace a cluster's swarm, which must be empty or broken unless `force` is set. Without it, an interrupted
/// restoration of the same backup whose swarm works is completed.
pub async fn plan_restoration(
    cluster: &Cluster,
    backup: &Arc<Backup>,
    force: bool,
    cancel: &CancellationToken,
) -> Result<Recovery, ClusterError> {
    let survey = &Box::pin(survey_running(cluster, cancel)).await?;
    let examination = Examination { cluster, survey, cancel };
    let mark = marks::recovery(cluster.home(), &cluster.record().name).get()?;
    let quorum = examination.find_quorum(&BTreeMap::new());
    let running = quorum.and_then(|(manager, _)| survey.local(manager)?.cluster.as_ref());
    let is_restored = |(_, nodes): &(&MachineName, &[Node])| {
        !force && running == Some(&backup.manifest.swarm) && !backup.was_begun_differently(nodes)
    };
    let mut completion = None;
    if let Some(quorum @ (manager, nodes)) = quorum.filter(is_restored)
        && let Some(dumps) = list_pending_dumps(cluster, backup, mark.as_ref(), nodes)?
    {
        let recovery = match &mark {
            Some(mark) => examination.plan_completion(mark, quorum, &BTreeMap::new())?,
            None => {
                let mut recovery = examination.plan_rejoins(manager, nodes, &BTreeMap::new());
                recovery.findings.push((
                    "an earlier restore is unfinished".into(),
                    "only its last steps remain",
                ));
                recovery
            }
        };
        completion = Some(Recovery { dumps, ..recovery });
    }
    let mut recovery = match completion {
        Some(recovery) => recovery,
        None => Box::pin(examination.plan_replacement(backup, force, mark)).await?,
    };
    recovery.findings.extend(backup.plan_hold(cluster)?);
    recovery.isolates = backup.is_isolated_in(cluster);
    recovery.findings.extend(recovery.isolates.then(|| (ISOLATION.0.into(), ISOLATION.1)));
    Box::pin(examination.add_effects(&mut recovery)).await?;
    Ok(recovery)
}

/// Returns the services that wait for their dumps, if an unfinished restore has restarted the swarm of `nodes` from `backup`.
fn list_pending_dumps(
    cluster: &Cluster,
    backup: &Backup,
    recovering: Option<&Recovering>,
    nodes: &[Node],
) -> Result<Option<BTreeSet<String>>, ClusterError> {
    let is_restarting = recovering.map(|mark| {
        mark.backup.as_ref() == Some(&backup.path) && mark.stage != RecoveryStage::Leaving
    });
    if let Some(mark) = restore_mark::load(cluster)? {
        let is_same = mark.backup == backup.path && mark.scope == RestoreScope::Swarm;
        return Ok((is_same && is_restarting.unwrap_or(mark.has_replaced)).then_some(mark.dumps));
    }
    // The first form of the mark may be stale, and does not name the dumps, so the swarm decides.
    let first_form = marks::pending_dumps(cluster.home(), &cluster.record().name).get()?;
    let is_waiting = |dump: &SavedDump| dump.volumes.iter().any(|name| is_held(nodes, name));
    let dumps = &backup.manifest.dumps;
    let is_confirmed = first_form.is_some_and(|mark| mark.backup == backup.path)
        && (has_restore_hold(nodes) || dumps.iter().any(is_waiting));
    let is_pinned =
        |name: &String| nodes.iter().any(|node| node.labels.contains_key(&format_pin(name)));
    let pending = backup.manifest.list_loaded_dumps();
    let pending = pending.filter(|dump| is_waiting(dump) || !dump.volumes.iter().any(is_pinned));
    Ok(is_restarting
        .unwrap_or(is_confirmed)
        .then(|| pending.map(|dump| dump.service.clone()).collect()))
}

/// Plans the return to the swarm and the volumes that a `restoration` has replaced, if it has failed to load a dump.
/// Returns `None` if there is nothing to return to.
///
/// # Errors
/// If a machine does not respond.
pub async fn plan_return(
    cluster: &Cluster,
    restoration: &Recovery,
    cancel: &CancellationToken,
) -> Result<Option<Recovery>, ClusterError> {
    let restoring = restore_mark::load(cluster)?.filter(|mark| !mark.dumps.is_empty());
    let state = restoration.replaced_state.as_ref().filter(|_| restoration.replaces_objects);
    let Some((restoring, state)) = restoring.zip(state) else { return Ok(None) };
    let mark = Recovering {
        manager: restoration.manager.clone(),
        backup: Some(restoring.backup),
        displaced: None,
        stage: RecoveryStage::Leaving,
        swarm: cluster.record().swarm.clone(),
        dropped: Vec::new(),
        raft: None,
        has_unchecked_pins: false,
        replaced: restoration.replaced.clone(),
    };
    let attachment = marks::recovery(cluster.home(), &cluster.record().name).attachment();
    skep_store::write_private(&attachment, &state.pack()?)?;
    let survey = &Box::pin(survey_running(cluster, cancel)).await?;
    let cluster = &Examination { cluster, survey, cancel }.revert_record(Some(&mark));
    let examination = Examination { cluster, survey, cancel };
    let options = RecoveryOptions::default();
    let mut recovery = examination.plan_continuation(&mark, None, &options, &BTreeMap::new())?;
    recovery.abandons_restore = true;
    Box::pin(examination.add_effects(&mut recovery)).await?;
    Ok(Some(recovery))
}

impl Examination<'_> {
    async fn plan_replacement(
        &self,
        backup: &Arc<Backup>,
        force: bool,
        mark: Option<Recovering>,
    ) -> Result<Recovery, ClusterError> {
        let gone = self.check_missing_managers(force).await?;
        let mut recovery = Recovery { gone, ..self.plan_from_backup(backup, true)? };
        recovery.dumps.extend(backup.manifest.list_loaded_dumps().map(|dump| dump.service.clone()));
        let working = self.survey.swarms.iter().filter(|swarm| swarm.nodes.is_some());
        let managers = working.filter_map(|swarm| self.survey.engine(swarm.managers.first()?));
        for manager in Vec::from_iter(managers) {
            let mut objects = list_objects(manager, self.cancel).await?;
            objects.retain(|_, object| object.kind != "node");
            if !objects.is_empty() && !force {
                let cluster = self.cluster.record().name.clone();
                let content = describe_objects(&objects);
                return Err(RecoveryError::SwarmRuns { cluster, content }.into());
            }
            recovery.replaces_objects |= !objects.is_empty();
            for Service { spec, .. } in Services::new(manager).list(self.cancel).await? {
                let commands = DumpCommands::read(&spec);
                recovery.corrections.extend(commands.map(|commands| (spec.name, commands)));
            }
        }
        self.keep_replaced(&mut recovery, mark).await?;
        Ok(recovery)
    }

    /// Adds what a recovery needs to return to the present swarm, or to the one before an interrupted run.
    async fn keep_replaced(
        &self,
        recovery: &mut Recovery,
        mark: Option<Recovering>,
    ) -> Result<(), ClusterError> {
        let quorum = self.find_quorum(&BTreeMap::new());
        let mut record = self.revert_record(mark.as_ref()).record().clone();
        let unfinished = mark.filter(|mark| quorum.is_none() && !self.has_restarted(mark));
        let mut manager = recovery.manager.clone();
        match unfinished {
            Some(Recovering { replaced: replaced @ Some(_), .. }) => {
                recovery.replaced = replaced;
                return Ok(());
            }
            Some(mark) => manager = mark.manager,
            None => {
                self.survey.update(&mut record);
                if let Some((machine, _, mut state)) = self.read_newest_state().await? {
                    let engine = quorum.and_then(|(manager, _)| self.survey.engine(manager));
                    if let Some(engine) = engine.filter(|_| state.is_locked())
                        && let Some(key) = Swarm::new(engine).unlock_key(self.cancel).await?
                    {
                        state.unlock(&key)?;
                    }
                    manager = machine.name.clone();
                    recovery.replaced_state = Some(state.into());
                } else if quorum.is_some() {
                    let text = "the swarm works, but its state cannot be copied";
                    return Err(ClusterError::refusal(text, "run the command again"));
                }
            }
        }
        let nodes = record.machines.into_iter().map(|one| (one.name, (one.role, one.node)));
        recovery.replaced = Some(Replaced {
            manager,
            swarm: record.swarm,
            nodes: nodes.collect(),
            volumes: Vec::new(),
        });
        Ok(())
    }

    /// Gives each node of a backup the machine with its name, or else the next free one. The state's own node gets one first.
    pub(super) fn plan_from_backup(
        &self,
        backup: &Arc<Backup>,
        with_volumes: bool,
    ) -> Result<Recovery, ClusterError> {
        let manifest = &backup.manifest;
        let own = backup.state.node();
        let mut free: Vec<_> =
            self.list_members().into_iter().map(|(machine, _)| machine).collect();
        let mut nodes: Vec<_> = manifest.nodes.iter().collect();
        free.sort_by_key(|machine| self.find_role(machine) != Role::Manager);
        nodes.sort_by_key(|node| (node.id != own, node.role != Role::Manager));
        let mut machines = BTreeMap::new();
        for node in &nodes {
            let is_spare = |machine: &&MachineRecord| {
                nodes.iter().all(|other| other.name != machine.name.as_str())
            };
            let place = free
                .iter()
                .position(|machine| machine.name.as_str() == node.name)
                .or_else(|| free.iter().position(is_spare));
            machines
                .extend(place.map(|place| (node.name.clone(), free.remove(place).name.clone())));
        }
        let volumes = manifest.volumes.iter().filter(|_| with_volumes);
        let find = |node: &str| {
            machines.get(node).ok_or_else(|| RecoveryError::TooFewMachines { node: node.into() })
        };
        let first = nodes.iter().copied().find(|node| machines.contains_key(&node.name));
        let manager = find(first.or(nodes.first().copied()).map_or("", |node| &node.name))?;
        volumes.clone().try_for_each(|volume| find(&volume.node).map(drop))?;
        self.check_engine(manager, &manifest.engine)?;

        let source = Source::Backup(backup.clone(), with_volumes.then(|| machines.clone()));
        let mut recovery = self.plan_restart(manager, source, "", |_| false);
        recovery.displaced = first.map(|node| node.id.clone()).filter(|id| *id != own);
        recovery.findings = vec![(format!("the backup has {manifest}"), LOSES_CHANGES)];
        for (machine, role, former) in &mut recovery.joining {
            let node = nodes.iter().find(|node| machines.get(&node.name) == Some(machine));
            *role = node.map_or(*role, |node| node.role);
            *former = node.map(|node| node.id.clone());
        }
        for node in nodes {
            match machines.get(&node.name) {
                Some(machine) if machine.as_str() == node.name => {}
                Some(machine) => recovery.findings.push((
                    format!("{machine} replaces node {}", node.name),
                    "constraints on its name no longer match",
                )),
                None if node.id != own && self.cluster.record().machine(&node.name).is_some() => {}
                None => {
                    recovery.findings.push((
                        format!("no machine replaces node {}", node.name),
                        "its labels are lost",
                    ));
                    recovery.dropped.extend((node.id != own).then(|| node.id.clone()));
                }
            }
        }
        for volume in volumes.clone() {
            recovery.findings.extend(volume.anonymous.iter().map(|mount| {
                let text = format!("volume {}:{} was that of {mount}", volume.node, volume.name);
                (text, "it is restored, but the new task gets an empty one")
            }));
        }
        let omissions = manifest.list_omissions();
        recovery.findings.extend(omissions.into_iter().map(|text| (text, "")));
        let unpinned = volumes.filter(|volume| volume.unpinned);
        recovery.findings.extend(unpinned.map(|volume| {
            (format!("volume {}:{} is not pinned", volume.node, volume.name), MAY_START_ELSEWHERE)
        }));
        Ok(recovery)
    }

    /// An older engine drops the fields that it does not know.
    fn check_engine(&self, machine: &MachineName, backup: &str) -> Result<(), RecoveryError> {
        let major = |release: &str| Some(skep_model::EngineVersion::of_release(release)?.major());
        let engine = self.survey.engine(machine).map_or("", |engine| engine.release());
        match major(engine).zip(major(backup)).is_some_and(|(engine, backup)| engine < backup) {
            true => Err(RecoveryError::OlderEngine {
                machine: machine.clone(),
                engine: engine.into(),
                backup: backup.into(),
            }),
            false => Ok(()),
        }
    }
}
