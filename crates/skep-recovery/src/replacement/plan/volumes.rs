//! Collects what the machines and the backups have of each volume, and places the volumes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_access::{ClusterError, error::RecoveryError};
use skep_data::{
    manager_state::StoredService,
    volumes::{Data, DataKind, VolumeFiles, is_anonymous, read_machine},
};
use skep_deploy::ownership::list_replaced_versions;
use skep_model::MachineName;
use skep_service::{api::Container, routes::is_entrance_volume, storage::is_path};
use skep_swarm::NodeId;

use crate::replacement_mark::{Origin, Placement};
use crate::{
    backup::{CACHE_VOLUME, CatalogReader, expand_volume_name},
    pins::list_pins,
    replacement::{
        Replacement,
        choice::{Choice, Evidence, NodeVolume, SurvivingCopy, SurvivingTask, list_outdated},
        succession::{MachineChange, Machines},
        swarm_facts::{StateSource, SwarmFacts},
    },
};

/// The data of each machine that responds.
type Disks = BTreeMap<MachineName, Vec<Data>>;

impl Replacement {
    pub(super) async fn add_volumes(
        &mut self,
        machines: &Machines<'_>,
        swarm: &SwarmFacts,
        names: &BTreeMap<NodeId, String>,
        reader: Option<&CatalogReader<'_>>,
    ) -> Result<(), ClusterError> {
        let options = &machines.request.options;
        let disks = self.read_disks(machines).await?;
        let known = swarm.services.iter().flat_map(|one| &one.volumes).cloned().collect();
        let expand = |all: &[String]| -> Result<Vec<_>, ClusterError> {
            all.iter().map(|text| expand_volume_name(text, &known)).collect()
        };
        let name_of = |id: &NodeId| names.get(id).cloned().unwrap_or_else(|| id.to_string());
        let mounted = swarm.services.iter().flat_map(|service| {
            let nodes = service.nodes.iter().map(name_of);
            nodes.flat_map(|node| {
                service.volumes.iter().map(move |volume| (node.clone(), volume.clone()))
            })
        });
        let pins = list_pins(&swarm.labels).into_iter();
        let mut evidence = Evidence {
            source: &swarm.source,
            services: &swarm.services,
            lost: self.list_lost().iter().map(|one| one.name.to_string()).collect(),
            pins: pins.map(|(volume, id)| (volume, name_of(id))).collect(),
            mounted: mounted.collect(),
            saved: self.list_saved(reader).await?,
            copies: Vec::new(),
            keep: &expand(&options.keep)?,
            restore: &expand(&options.restore)?,
        };
        let earlier = std::mem::take(&mut self.progress.placements);
        let is_final = |one: &&Placement| one.is_done || machines.earlier.is_handed_over;
        let finished = earlier.iter().filter(|one| self.stays(&one.machine)).filter(is_final);
        self.progress.placements = finished.cloned().collect();
        let mut open = evidence.list_open();
        let is_remote = |volume: &str| {
            disks
                .values()
                .flatten()
                .any(|data| data.name == volume && data.kind == DataKind::Remote)
        };
        open.retain(|(node, volume)| !is_remote(volume) && !self.is_placed(node, volume));
        evidence.copies =
            self.list_copies(machines, &disks, &open, &earlier, &swarm.services).await?;
        // An interrupted run has used its answers already.
        if earlier.is_empty() {
            evidence.check_answers(&open)?;
        }
        // A copy that was in use or has a pin comes before a stray one.
        let mut open = Vec::from_iter(open);
        open.sort_by_key(|place| !evidence.mounted.contains(place));
        let mut lost = Vec::new();
        for (node, volume) in open {
            if !self.is_placed(&node, &volume) {
                lost.extend(
                    self.place_volume(machines, &evidence, &disks, (node, volume), reader).await?,
                );
            }
        }
        if !lost.is_empty() && !options.accepts_data_loss {
            return Err(RecoveryError::NoBackup { lost }.into());
        }
        self.add_moves(&evidence, &disks);
        if swarm.source == StateSource::Backup {
            let kept = self.progress.placements.iter().filter(|one| one.origin == Origin::Kept);
            let kept = kept.map(|one| one.volume.as_str()).collect();
            let tasks = list_tasks(machines, &disks).await?;
            let replaced = list_replaced_versions(machines.cluster)?;
            self.progress.outdated.extend(list_outdated(&swarm.services, &kept, &tasks, &replaced));
        }
        Ok(())
    }

    /// Returns whether a machine keeps its disk and its name.
    fn stays(&self, machine: &MachineName) -> bool {
        let has_other_disk = self.changes.iter().any(|change| match change {
            MachineChange::Adopt(host) => host.host.name == *machine && !host.has_same_key,
            MachineChange::Recreate(name, _)
            | MachineChange::Forget(name)
            | MachineChange::SetAside(name) => name == machine,
            MachineChange::Discard(_) | MachineChange::Return(_) => false,
        });
        !has_other_disk && !self.list_leaving().contains(machine)
    }

    fn is_placed(&self, node: &str, volume: &str) -> bool {
        let mut own = self.progress.placements.iter().filter(|one| one.volume == volume);
        own.any(|one| one.is_pinned || one.former == node)
    }

    async fn read_disks(&self, machines: &Machines<'_>) -> Result<Disks, ClusterError> {
        let Machines { cluster, context, .. } = *machines;
        let mut disks = Disks::new();
        for machine in cluster.record().machines.iter().filter(|one| machines.responds(&one.name)) {
            disks.insert(
                machine.name.clone(),
                read_machine(cluster, machine, context.cancel).await?,
            );
        }
        Ok(disks)
    }

    /// Lists the volumes of the last backup of each lost node, and names what those backups lack.
    async fn list_saved(
        &mut self,
        reader: Option<&CatalogReader<'_>>,
    ) -> Result<BTreeSet<NodeVolume>, ClusterError> {
        let mut saved = BTreeSet::new();
        let Some(reader) = reader else { return Ok(saved) };
        for name in Vec::from_iter(self.list_lost().iter().map(|one| one.name.to_string())) {
            let Some(index) = reader.find_last_of(&name).await? else { continue };
            let named = index.volumes.iter().filter(|one| !is_anonymous(&one.name));
            saved.extend(named.map(|one| (one.node.clone(), one.name.clone())));
            let lacking = index.list_unrestorable(&name).into_iter();
            self.findings.extend(lacking.map(|what| (format!("{what} of {name} is lost"), "")));
        }
        Ok(saved)
    }

    /// Lists the copies with files of the `open` volumes. What an `earlier` run was restoring does not count.
    async fn list_copies(
        &self,
        Machines { cluster, context, .. }: &Machines<'_>,
        disks: &Disks,
        open: &BTreeSet<NodeVolume>,
        earlier: &[Placement],
        services: &[StoredService],
    ) -> Result<Vec<SurvivingCopy>, ClusterError> {
        let mut copies = Vec::new();
        for (machine, all) in disks.iter().filter(|(machine, _)| self.stays(machine)) {
            let listed =
                all.iter().filter(|data| open.iter().any(|(_, volume)| *volume == data.name));
            // An engine only knows the directories of its running tasks.
            let own =
                open.iter().filter(|(node, source)| node == machine.as_str() && is_path(source));
            let names = listed.map(|data| &data.name).chain(own.map(|(_, source)| source));
            for name in BTreeSet::from_iter(names) {
                let is_restored = earlier.iter().any(|one| {
                    one.machine == *machine && one.volume == *name && one.origin != Origin::Kept
                });
                let record = cluster.machine(machine.as_str())?;
                let files = VolumeFiles::of_machine(cluster, record, name, context.cancel).await?;
                if is_restored || !files.has_files(context.cancel).await? {
                    continue;
                }
                let mut users =
                    all.iter().filter(|data| data.name == *name).flat_map(|data| &data.services);
                let is_used = users.any(|user| {
                    services
                        .iter()
                        .all(|one| one.name != *user || one.is_single || is_pinned(one, name))
                });
                copies.push(SurvivingCopy {
                    machine: machine.clone(),
                    volume: name.clone(),
                    is_used,
                });
            }
        }
        Ok(copies)
    }

    /// Places the volume of a node. Returns its description if its data is lost.
    async fn place_volume(
        &mut self,
        machines: &Machines<'_>,
        evidence: &Evidence<'_>,
        disks: &Disks,
        (former, volume): NodeVolume,
        reader: Option<&CatalogReader<'_>>,
    ) -> Result<Option<String>, ClusterError> {
        let is_pinned = evidence.is_single(&volume);
        let mut lost = None;
        let (machine, origin) = match evidence.choose(&former, &volume)? {
            Choice::Keep(machine) => (machine, Origin::Kept),
            Choice::Restore => {
                let survivor = machines.cluster.record().machine(&former).map(|one| &one.name);
                let succession = self.progress.find(&former);
                let first = self.progress.successions.first().map(|one| &one.successor);
                let machine = succession.map(|one| &one.successor).or(survivor).or(first).cloned();
                let Some(machine) = machine else { return Ok(None) };
                let has_survived = succession.is_none() && survivor.is_some();
                if !is_pinned && self.is_taken(disks, &former, &machine, &volume) {
                    return Ok(None);
                }
                let origin = find_origin(evidence, &former, &volume, reader).await?;
                // The proxy orders its certificates again, and a volume that was never used has nothing to lose.
                if origin == Origin::Empty && !is_entrance_volume(&volume) && !has_survived {
                    lost = Some(format!("volume {former}:{volume}"));
                }
                (machine, origin)
            }
        };
        let is_done = matches!(origin, Origin::Kept | Origin::Empty);
        self.progress.placements.push(Placement {
            volume,
            machine,
            former,
            origin,
            is_pinned,
            is_done,
        });
        Ok(lost)
    }

    /// Returns whether a surviving `machine` has or gets another volume of this name, and says so in the plan.
    fn is_taken(
        &mut self,
        disks: &Disks,
        former: &str,
        machine: &MachineName,
        volume: &str,
    ) -> bool {
        let has_own = machine.as_str() != former
            && disks.get(machine).is_some_and(|all| all.iter().any(|data| data.name == volume));
        let mut placed = self.progress.placements.iter();
        let is_taken = has_own || placed.any(|one| one.machine == *machine && one.volume == volume);
        if is_taken {
            let text =
                format!("volume {former}:{volume} is left out, because {machine} has its own");
            self.findings.push((text, ""));
        }
        is_taken
    }

    /// Places the volumes of the old machines that still work.
    fn add_moves(&mut self, evidence: &Evidence<'_>, disks: &Disks) {
        for succession in self.progress.successions.clone() {
            let Some(old) = succession.leaving else { continue };
            let former = succession.name.to_string();
            // The record only has the second name of a host once the host is set aside.
            let all = disks.get(&old).or(disks.get(&succession.name)).into_iter().flatten();
            for data in all.filter(|data| data.is_stored() && data.name != CACHE_VOLUME) {
                if data.kind != DataKind::Named && evidence.pins.get(&data.name) != Some(&former) {
                    let text = format!("{data} stays on the old {former}");
                    self.findings.push((text, "the new tasks start without that data"));
                    continue;
                }
                let volume = data.name.clone();
                let is_used_elsewhere =
                    disks.iter().filter(|(machine, _)| self.stays(machine)).any(|(_, all)| {
                        all.iter().any(|other| other.name == volume && !other.mounts.is_empty())
                    });
                let is_pinned = match evidence.pins.get(&volume) {
                    Some(node) => *node == former,
                    None => evidence.is_single(&volume) && !is_used_elsewhere,
                };
                let machine = succession.successor.clone();
                let is_copied = self
                    .progress
                    .placements
                    .iter()
                    .any(|one| one.volume == volume && one.former == former);
                if !is_copied && (is_pinned || !self.is_taken(disks, &former, &machine, &volume)) {
                    let origin = Origin::Machine(old.clone());
                    let former = former.clone();
                    let placement =
                        Placement { volume, machine, former, origin, is_pinned, is_done: false };
                    self.progress.placements.push(placement);
                }
            }
            // A pin precedes the first task, which creates the volume.
            for (volume, _) in evidence.pins.iter().filter(|(_, node)| **node == former) {
                if !self.is_placed(&former, volume) {
                    self.progress.placements.push(Placement {
                        volume: volume.clone(),
                        machine: succession.successor.clone(),
                        former: former.clone(),
                        origin: Origin::Machine(old.clone()),
                        is_pinned: true,
                        is_done: false,
                    });
                }
            }
        }
    }
}

fn is_pinned(service: &StoredService, source: &str) -> bool {
    service.constraints.contains(&skep_service::pins::format_constraint(source))
}

/// Returns the newest backup of a volume, if that can be restored.
async fn find_origin(
    evidence: &Evidence<'_>,
    node: &str,
    volume: &str,
    reader: Option<&CatalogReader<'_>>,
) -> Result<Origin, ClusterError> {
    let Some(reader) = reader else { return Ok(Origin::Empty) };
    let Some((listed, saved)) =
        reader.find_volume(node, volume, evidence.is_single(volume)).await?
    else {
        return Ok(Origin::Empty);
    };
    // The service that has written a dump may have been renamed since.
    let users = evidence.services.iter().filter(|one| one.volumes.contains(volume));
    let user = users.min_by_key(|one| (Some(&one.name) != saved.dump_of.as_ref(), !one.is_single));
    let loader = saved.dump_of.as_ref().and(user).map(|one| one.name.clone());
    Ok(match saved.dump_of.is_some() && loader.is_none() {
        true => Origin::Empty,
        false => Origin::Backup { id: listed.id.clone(), node: saved.node, loader },
    })
}

/// Lists the running tasks of the machines that respond.
async fn list_tasks(
    Machines { survey, context, .. }: &Machines<'_>,
    disks: &Disks,
) -> Result<Vec<SurvivingTask>, ClusterError> {
    let mut tasks = Vec::new();
    for engine in disks.keys().filter_map(|machine| survey.engine(machine)) {
        let running: Vec<Container> =
            engine.get_json("/containers/json", &[], context.cancel).await?;
        for container in &running {
            let Some(service) = container.service() else { continue };
            // The list has the image's ID once its name belongs to another image.
            let path = format!("/containers/{}/json", container.id);
            let details: Value = match engine.get_json(&path, &[], context.cancel).await {
                Err(error) if matches!(error.api(), Some((404, _))) => continue,
                details => details?,
            };
            tasks.push(SurvivingTask {
                service: service.into(),
                image: details["Config"]["Image"].as_str().unwrap_or_default().into(),
                volumes: container.mounts.iter().filter_map(|mount| mount.name.clone()).collect(),
            });
        }
    }
    Ok(tasks)
}
