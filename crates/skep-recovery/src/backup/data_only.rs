//! Restores only the volumes of a backup, for the stacks of a cluster file. The backup's swarm does not return, so the
//! engines may be older, and the nodes fewer.
//!
//! ```text
//! download ──► hold the pins ──► replace ──► create the services with dumps ──► load the dumps ──► release the pins
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use skep_access::{
    Cluster, ClusterError, connect::nodes::SwarmAccess, error::RecoveryError, store::marks,
};
use skep_context::Context;
use skep_data::volumes::label_node;
use skep_deploy::{
    backups::{VolumeRecord, allow_take_over},
    deployment::{Deployment, list_services},
};
use skep_service::{
    api::{Node, Service},
    pins::{HERE, MOVING, VolumeGroup, format_pin, group_volumes, uses_volume},
    routes::is_entrance_volume,
};
use tokio::io::sink;

use super::{
    Backup, Storage,
    dumps::{DumpWriter, load_dump},
    index::Index,
    manifest::{describe_objects, list_objects},
    schedules::hold_copy,
    with_services_timeout,
};
use crate::pins::pin_services;

/// The plan for the volumes of one backup.
#[derive(Debug)]
pub struct DataRestoration {
    backup: Arc<Backup>,
    index: Index,
    parts: Vec<PlacedVolume>,
    findings: Vec<(String, &'static str)>,
    takes_over: bool,
}

#[derive(Debug)]
struct PlacedVolume {
    saved: VolumeRecord,
    /// The name of the machine that gets it.
    node: String,
    is_pinned: bool,
    /// The service that loads it as a dump.
    loader: Option<String>,
}

impl DataRestoration {
    /// Places the volumes that the `stacks` mount. If it `takes_over`, the swarm continues the backups.
    ///
    /// # Errors
    /// [`RecoveryError::SwarmRuns`] unless forced; [`ClusterError::Guarded`] if no node can run the services of a volume.
    pub async fn plan(
        cluster: &Cluster,
        backup: &Arc<Backup>,
        stacks: &[Deployment],
        Permissions { force, takes_over }: Permissions,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let Storage::Repository(index) = &backup.storage else {
            return Err(ClusterError::request("only an off-site backup restores data alone"));
        };
        let access = SwarmAccess::of_cluster(cluster, context.cancel).await?;
        let mut objects = list_objects(&access.manager, context.cancel).await?;
        objects.retain(|_, object| object.kind == "service");
        let pending = marks::pending_dumps(cluster.home(), &cluster.record().name).get()?;
        if !force && !objects.is_empty() && pending.is_none_or(|one| one.backup != backup.path) {
            let cluster = cluster.record().name.clone();
            let content = describe_objects(&objects);
            return Err(RecoveryError::SwarmRuns { cluster, content }.into());
        }
        let mut plan = Self {
            backup: backup.clone(),
            index: (**index).clone(),
            parts: Vec::new(),
            findings: Vec::new(),
            takes_over,
        };
        let services = Vec::from_iter(stacks.iter().flat_map(|one| list_services(&one.project)));
        let mut nodes = access.nodes.clone();
        nodes.retain(|node| access.find_node(node.id.as_str()).is_ok());
        for group in group_volumes(&services, &BTreeSet::new()) {
            plan.place_group(&group, &mut nodes, &access)?;
        }
        plan.place_others(&services, &access);
        Ok(plan)
    }

    /// Returns the copy of a volume that its services were using.
    fn find_current(&self, name: &str) -> Option<&VolumeRecord> {
        let pinned = self.backup.find_pin(name);
        let mut copies = self.index.volumes.iter().filter(|one| one.name == name);
        // The proxy of a copy must not have the certificates of the original.
        let is_wanted = !self.index.is_for_copy || !is_entrance_volume(name);
        copies.find(|one| is_wanted && pinned.as_ref().is_none_or(|node| *node == one.node))
    }

    /// Prefers the node that has the group's pin, and then the one with the name that the backup has.
    fn place_group(
        &mut self,
        group: &VolumeGroup,
        nodes: &mut [Node],
        access: &SwarmAccess,
    ) -> Result<(), ClusterError> {
        let saved = group.volumes.iter().filter_map(|name| self.find_current(name));
        let saved = Vec::from_iter(saved.cloned());
        let Some(first) = saved.first() else { return Ok(()) };
        let labels = Vec::from_iter(group.volumes.iter().map(|name| format_pin(name)));
        let pinned =
            nodes.iter().find(|node| labels.iter().any(|one| node.labels.contains_key(one)));
        let namesake = nodes.iter().filter(|node| node.called() == first.node);
        let chosen = pinned.or_else(|| group.choose_node(namesake, &[]));
        let chosen = chosen.or_else(|| group.choose_node(nodes.iter(), &[])).ok_or_else(|| {
            let text = format!("no node can run the services of {}", group.format_volumes());
            ClusterError::refusal(text, "change their constraints, or the labels of the nodes")
        })?;
        let id = chosen.id.clone();
        for node in nodes.iter_mut().filter(|node| node.id == id) {
            node.labels.extend(labels.iter().map(|label| (label.clone(), HERE.into())));
        }
        let node = &access.find_node(id.as_str())?.name;
        for saved in saved {
            // The service that has written a dump may have been renamed since.
            let users = group.services.iter().filter(|one| uses_volume(&one.spec, &saved.name));
            let names = users.map(|one| one.spec.name.clone());
            let loader =
                saved.dump_of.as_ref().and_then(|old| names.min_by_key(|name| name != old));
            self.parts.push(PlacedVolume { saved, node: node.clone(), is_pinned: true, loader });
        }
        Ok(())
    }

    /// Places the volumes of which each node has its own copy, and names those that are left out.
    fn place_others(&mut self, services: &[Service], access: &SwarmAccess) {
        let mut volumes = self.index.volumes.clone();
        volumes.sort_by_key(|one| access.find_node(&one.node).is_err());
        for saved in volumes {
            let own = Vec::from_iter(self.parts.iter().filter(|one| one.saved.name == saved.name));
            let is_free = |name: &&String| own.iter().all(|one| one.node != **name);
            let free = access.reached.iter().map(|node| &node.name).filter(is_free);
            let reason = match free.min_by_key(|name| **name != saved.node) {
                _ if own.iter().any(|one| one.saved.node == saved.node) => continue,
                _ if is_entrance_volume(&saved.name) && self.index.is_for_copy => continue,
                _ if !services.iter().any(|one| uses_volume(&one.spec, &saved.name)) => {
                    "no service of the cluster file mounts it"
                }
                _ if own.iter().any(|one| one.is_pinned) => "its services used another copy",
                _ if saved.dump_of.is_some() => "only a service with one task can load its dump",
                None => "each node gets another copy of that name",
                Some(node) => {
                    let node = node.clone();
                    self.parts.push(PlacedVolume { saved, node, is_pinned: false, loader: None });
                    continue;
                }
            };
            self.findings
                .push((format!("! leave out volume {}:{}", saved.node, saved.name), reason));
        }
        for dump in &self.backup.manifest.dumps {
            if self.index.volumes.iter().all(|one| one.dump_of.as_ref() != Some(&dump.service)) {
                let text = format!("! leave out the dump of {}", dump.service);
                self.findings.push((text, "it belongs to no named volume"));
            }
        }
    }

    /// Returns its lines in a plan, each with its consequence.
    pub fn list_steps(&self) -> Vec<(String, &'static str)> {
        let manifest = &self.backup.manifest;
        let text = format!("! backup {} has {manifest}", self.backup.path.display());
        let mut steps = vec![(text, "only the volumes of the file's stacks are restored")];
        steps.extend(manifest.list_omissions().into_iter().map(|text| (format!("! {text}"), "")));
        steps.extend(self.findings.iter().cloned());
        steps.push(match (self.index.is_for_copy, self.takes_over) {
            (true, _) => ("! this copy runs no scheduled job, and writes no backup".into(), ""),
            (_, true) => ("~ take over the backups at the target".into(), "they begin to expire"),
            _ => (
                "! a new swarm does not continue these backups".into(),
                "unless you add --take-over",
            ),
        });
        steps.extend(self.parts.iter().map(|PlacedVolume { saved, node, loader, .. }| {
            let source = if loader.is_some() { " from its dump" } else { "" };
            (
                format!("~ restore volume {node}:{}{source}", saved.name),
                "present data stays under another name",
            )
        }));
        steps
    }

    /// Returns the services that must exist before [`load_dumps`](Self::load_dumps).
    pub fn list_loaders(&self) -> BTreeSet<String> {
        self.parts.iter().filter_map(|one| one.loader.clone()).collect()
    }

    async fn set_pins(
        &self,
        access: &SwarmAccess,
        value: &str,
        is_meant: impl Fn(&PlacedVolume) -> bool,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        for part in self.parts.iter().filter(|one| one.is_pinned && is_meant(one)) {
            let node = &access.find_node(&part.node)?.id;
            let volumes = &[part.saved.name.clone()].into();
            label_node(&access.manager, node, volumes, Some(value), context.cancel).await?;
        }
        Ok(())
    }

    /// Restores the files of the volumes, and empties those that dumps fill.
    ///
    /// # Errors
    /// Those of the target and of the nodes.
    pub async fn restore_files(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let context = with_services_timeout(context);
        let cancel = context.cancel;
        let access = &SwarmAccess::of_cluster(cluster, cancel).await?;
        let mut staged = Vec::new();
        for PlacedVolume { saved, node, .. } in &self.parts {
            if let Some(service) = &saved.dump_of {
                // A dump that is unreadable must not cost the present data.
                self.index.write_dump(service, cluster, sink(), context).await?;
            }
            staged.push(
                self.index.stage_volume(saved, cluster, cluster.machine(node)?, context).await?,
            );
        }
        let pending = marks::PendingDumps { backup: self.backup.path.clone() };
        marks::pending_dumps(cluster.home(), &cluster.record().name).set(pending)?;
        if self.index.is_for_copy {
            hold_copy(access, cancel).await?;
        }
        access.services().remove_stand_ins(cancel).await?;
        self.set_pins(access, MOVING, |_| true, context).await?;
        let pinned = self.parts.iter().filter(|one| one.is_pinned).map(|one| &one.saved.name);
        pin_services(access, &Vec::from_iter(pinned), cancel).await?;
        for (PlacedVolume { saved, node, .. }, files) in self.parts.iter().zip(staged) {
            let replace = async {
                files.await_unused(context).await?;
                files.commit(&saved.labels, context).await
            };
            let step = context.events.step(node, format!("restoring volume {}", saved.name));
            step.end_with(replace.await)?;
        }
        Ok(())
    }

    /// Loads the dumps, and lets the services of all volumes start.
    ///
    /// # Errors
    /// Those of the target and of the dumps' services.
    pub async fn load_dumps(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let context = with_services_timeout(context);
        let access = &SwarmAccess::of_cluster(cluster, context.cancel).await?;
        // The service of a dump may have other volumes, too.
        self.set_pins(access, HERE, |part| part.loader.is_none(), context).await?;
        let mut dumps = BTreeMap::<_, BTreeSet<_>>::new();
        for PlacedVolume { saved, node, loader, .. } in &self.parts {
            if let Some(services) = loader.as_ref().zip(saved.dump_of.as_ref()) {
                dumps.entry((services, node)).or_default().insert(saved.name.clone());
            }
        }
        for (((loader, writer), node), volumes) in &dumps {
            let write: DumpWriter<'_> =
                &|output| Box::pin(self.index.write_dump(writer, cluster, output, context));
            Box::pin(load_dump(access, loader, node, volumes, write, context)).await?;
        }
        if self.takes_over {
            allow_take_over(&access.services(), context.cancel).await?;
        }
        Ok(marks::pending_dumps(cluster.home(), &cluster.record().name).clear()?)
    }
}

/// What the user allows a restoration of data.
#[derive(Debug, Clone, Copy, Default)]
pub struct Permissions {
    /// Whether it may replace the data of a swarm that has services.
    pub force: bool,
    /// Whether the swarm continues the backups of the old one.
    pub takes_over: bool,
}
