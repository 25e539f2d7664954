//! Completes a recovery with what it means for the data and the addresses of the nodes.

use std::collections::BTreeSet;

use skep_access::{ClusterError, store::marks::ReplacedVolume};
use skep_data::{
    manager_state::NodeLabels,
    volumes::{DataKind, VolumeFiles, classify_volume, is_anonymous},
};
use skep_model::MachineName;
use skep_service::api::Container;

use super::Examination;
use crate::{
    addresses::find_kept,
    pins::{Disks, Successors, compare_pins, list_pins, read_disks},
    swarm::{Recovery, Source},
};

pub(super) const MAY_START_ELSEWHERE: &str =
    "its services may start on another node, without its data";

impl Examination<'_> {
    pub(super) async fn add_effects(&self, recovery: &mut Recovery) -> Result<(), ClusterError> {
        self.check_volumes(recovery).await?;
        self.check_containers(recovery).await?;
        self.keep_addresses(recovery).await?;
        let gone = recovery
            .gone
            .iter()
            .map(|name| (format!("{name} is gone"), "it no longer starts with the cluster"));
        recovery.findings.extend(gone);
        Ok(())
    }

    async fn check_volumes(&self, recovery: &mut Recovery) -> Result<(), ClusterError> {
        let source = recovery.source.clone();
        let state = match &source {
            Source::InPlace(state) => &**state,
            _ => match source.state() {
                Some(state) => state,
                None => return Ok(()),
            },
        };
        // The files of an unknown engine do not prevent a recovery: the plan says that pins are corrected later.
        let stored = state.read_objects().ok();
        let stored = stored.and_then(|all| all.list_labels().zip(all.list_mount_sources()));
        let (labels, mounted) = stored.unwrap_or_default();
        let responds = |name: &MachineName| self.survey.local(name).is_some();
        let disks = read_disks(self.cluster, responds, &labels, self.cancel).await?;
        let restored = source.list_restored_volumes();
        if let Some(replaced) = recovery.replaced.as_mut() {
            for (machine, name) in restored.iter().cloned() {
                let Some(Some(_)) = disks.get(&machine) else {
                    let text = format!("cannot list the volumes of {machine}");
                    return Err(ClusterError::refusal(text, "restart the machine"));
                };
                if replaced.volumes.iter().all(|one| (&one.machine, &one.name) != (&machine, &name))
                {
                    let holder = self.cluster.machine(machine.as_str())?;
                    let files =
                        VolumeFiles::of_machine(self.cluster, holder, &name, self.cancel).await?;
                    let mut existing = files.list_existing(self.cancel).await?;
                    let own = restored.iter().filter(|(other, _)| *other == machine);
                    existing.extend(own.map(|(_, name)| name.clone()));
                    replaced.volumes.push(ReplacedVolume { machine, name, existing });
                }
            }
        }
        let placed = recovery.placed.clone();
        let restored = restored.iter().map(|(_, name)| name).chain(&placed);
        let restored: BTreeSet<_> = restored.map(String::as_str).collect();
        let pins = list_pins(&labels);
        if labels.is_empty() {
            let unchecked = list_local(&disks).filter(|(_, name)| !restored.contains(name));
            for (machine, name) in unchecked {
                recovery.has_unchecked_pins = true;
                let text = format!("cannot read whether volume {machine}:{name} is pinned");
                recovery.findings.push((text, MAY_START_ELSEWHERE));
            }
            return Ok(());
        }
        let mut successors = self.list_successors(recovery, &labels);
        let displaced = recovery.displaced.as_ref().filter(|id| labels.contains_key(*id));
        successors.insert(state.node(), None);
        successors
            .insert(displaced.cloned().unwrap_or(state.node()), Some(recovery.manager.clone()));
        recovery.pins = compare_pins(&labels, &successors, &disks, &restored);
        recovery
            .findings
            .extend(recovery.pins.changes.iter().chain(&recovery.pins.doubts).cloned());
        if let Source::InPlace(state) = &source
            && !recovery.pins.labels.is_empty()
        {
            // Only a copy can be corrected before its tasks start.
            recovery.source = Source::Copy(state.clone());
            recovery.leaving.push(recovery.manager.clone());
        }
        for (machine, name) in list_local(&disks) {
            let is_mounted = mounted.iter().any(|source| match source.split_once("{{") {
                Some((start, _)) => name.starts_with(start),
                None => source == name,
            });
            let is_placed = pins.contains_key(name) || restored.contains(name);
            if is_mounted
                && !is_placed
                && disks.len() > 1
                && recovery.list_interrupted().contains(machine)
            {
                let text = format!("volume {machine}:{name} is not pinned");
                recovery.findings.push((text, MAY_START_ELSEWHERE));
            }
        }
        Ok(())
    }

    fn list_successors(&self, recovery: &Recovery, labels: &NodeLabels) -> Successors {
        let mut successors = Successors::new();
        for machine in &self.cluster.record().machines {
            let node = match recovery.joining.iter().find(|(name, ..)| *name == machine.name) {
                Some((.., former)) => former.clone(),
                None => self.survey.local(&machine.name).and_then(|local| local.node.clone()),
            };
            let node = node.filter(|node| labels.contains_key(node));
            successors.extend(node.map(|node| (node, Some(machine.name.clone()))));
        }
        successors.extend(recovery.dropped.iter().map(|node| (node.clone(), None)));
        successors
    }

    /// Names the anonymous volumes that tasks lose when they are replaced. Refuses to restore a volume that another
    /// container keeps in use.
    async fn check_containers(&self, recovery: &mut Recovery) -> Result<(), ClusterError> {
        let restored = recovery.source.list_restored_volumes();
        let mut findings = BTreeSet::new();
        for machine in &recovery.list_interrupted() {
            let Some(engine) = self.survey.engine(machine) else { continue };
            let running: Vec<Container> =
                match engine.get_json("/containers/json", &[], self.cancel).await {
                    Ok(running) => running,
                    Err(error) if !restored.is_empty() || self.cancel.is_cancelled() => {
                        return Err(error.into());
                    }
                    // It does not keep the swarm from returning.
                    Err(_) => {
                        let text = format!("{machine} has not listed its containers");
                        findings.insert((text, "its next tasks get empty anonymous volumes"));
                        continue;
                    }
                };
            for container in &running {
                for volume in container.mounts.iter().filter_map(|mount| mount.name.as_deref()) {
                    match container.service() {
                        Some(service) if is_anonymous(volume) => {
                            let text = format!("{service} has an anonymous volume on {machine}");
                            findings.insert((text, "its next task gets an empty one"));
                        }
                        None if restored.contains(&(machine.clone(), volume.into())) => {
                            let name = container.name();
                            return Err(ClusterError::refusal(
                                format!("container {name} on {machine} uses volume {volume}"),
                                "stop it first",
                            ));
                        }
                        _ => {}
                    }
                }
            }
        }
        recovery.findings.extend(findings);
        Ok(())
    }

    async fn keep_addresses(&self, recovery: &mut Recovery) -> Result<(), ClusterError> {
        let joining = recovery.joining.iter().map(|(name, ..)| name);
        for name in joining.chain([&recovery.manager]) {
            let machine = self.cluster.machine(name.as_str())?;
            // A node that stays may advertise an address that a router translates.
            let staying = self.survey.local(name).filter(|_| !recovery.leaving.contains(name));
            let advertised = staying.and_then(|local| local.address.parse().ok());
            let new = recovery.addresses.get(name).map(|address| (*address).into());
            let default = new.or(advertised).map_or_else(|| self.cluster.address(machine), Ok)?;
            let kept =
                find_kept(self.cluster, machine, default, new.is_some(), self.cancel).await?;
            recovery.node_addresses.insert(name.clone(), kept.addresses);
            recovery.findings.extend(kept.lost.iter().map(|lost| {
                (format!("{name} no longer has its {lost}"), "its advertised address replaces it")
            }));
        }
        Ok(())
    }
}

/// Lists the volumes that can be pinned.
fn list_local(disks: &Disks) -> impl Iterator<Item = (&MachineName, &str)> {
    disks.iter().flat_map(|(machine, volumes)| {
        let volumes = volumes.iter().flatten();
        let local = volumes
            .filter(|(name, details)| classify_volume(name, details, &[]) == DataKind::Named);
        local.map(move |(name, _)| (machine, name.as_str()))
    })
}
