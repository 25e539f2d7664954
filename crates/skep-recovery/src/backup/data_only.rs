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
    Cluster, ClusterError,
    connect::nodes::SwarmAccess,
    error::RecoveryError,
    store::marks::{self, RestoreScope, Restoring},
};
use skep_context::Context;
use skep_data::volumes::VolumeFiles;
use skep_deploy::{
    backups::{VolumeRecord, allow_take_over},
    deployment::{Deployment, check_isolable, list_services},
};
use skep_lifecycle::{machines::clone_secrets::hold_copy, network::isolation::set_isolation};
use skep_service::{
    api::{Node, Service},
    pins::{HERE, MOVING, VolumeGroup, format_pin, group_volumes, uses_volume},
    routes::is_entrance_volume,
};
use tokio_util::sync::CancellationToken;

use super::{
    Backup, ISOLATION, Storage,
    dumps::{DumpLoad, DumpStore, Pins, fill_all},
    index::Index,
    manifest::{describe_objects, list_objects},
    restore_mark::{self, is_held},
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
    /// Whether the swarm has services that a failure must return to their data.
    replaces_services: bool,
    is_isolated: bool,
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
    /// [`RecoveryError::SwarmRuns`] unless forced; [`ClusterError::Guarded`] if no node can run the services of a volume,
    /// or if a copy cannot isolate a service.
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
        let is_unfinished = is_unfinished(cluster, backup, &access)?;
        if !force && !objects.is_empty() && !is_unfinished {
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
            is_isolated: backup.is_isolated_in(cluster),
            replaces_services: !objects.is_empty() && !is_unfinished,
        };
        if plan.is_isolated {
            stacks.iter().try_for_each(|stack| check_isolable(&stack.project))?;
        }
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
        for dump in self.backup.manifest.list_loaded_dumps() {
            if dump.volumes.is_empty() {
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
        steps.extend(self.is_isolated.then(|| (format!("! {}", ISOLATION.0), ISOLATION.1)));
        steps.extend(self.parts.iter().map(|PlacedVolume { saved, node, loader, .. }| {
            let source = match (loader, self.index.find_dump(saved)) {
                (Some(_), _) => " from its dump",
                (None, Some(_)) => " from its files",
                (None, None) => "",
            };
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

    fn to_pins<'a>(&'a self, access: &'a SwarmAccess) -> Pins<'a> {
        let pinned = self.parts.iter().filter(|part| part.is_pinned);
        let volumes = pinned.map(|part| (&*part.node, [part.saved.name.clone()].into())).collect();
        Pins { access, volumes }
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
        let unfinished = restore_mark::load(cluster)?;
        let has_replaced = is_unfinished(cluster, &self.backup, access)?;
        let backup = self.backup.path.clone();
        let mark = Restoring {
            backup,
            scope: RestoreScope::Data,
            has_replaced,
            uses_dumps: self.index.uses_dumps,
            ..Restoring::default()
        };
        let volumes = self.parts.iter().map(|one| (&*one.node, &*one.saved.name)).collect();
        Box::pin(restore_mark::begin(cluster, mark, volumes, Some(&access.nodes), cancel)).await?;
        let staged = Box::pin(self.stage_volumes(cluster, context)).await;
        // On new hosts, the mark keeps a deployment from starting without the data.
        if staged.is_err() && self.replaces_services {
            restore_mark::store(cluster, unfinished).await?;
        }
        let staged = staged?;
        let isolated = self.is_isolated.then_some(&*self.backup.manifest.swarm);
        Box::pin(set_isolation(cluster, isolated, context)).await?;
        restore_mark::update(cluster, |mark| mark.has_replaced = true).await?;
        let replaced = Box::pin(self.replace_volumes(cluster, access, staged, context)).await;
        Box::pin(self.go_back_on_error(cluster, replaced, context)).await
    }

    /// Returns to the earlier data of a swarm that had services. In a new swarm, the restore stays unfinished.
    async fn go_back_on_error(
        &self,
        cluster: &Cluster,
        result: Result<(), ClusterError>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        if result.is_err() && self.replaces_services {
            let lasting = &CancellationToken::new();
            if let Err(error) =
                Box::pin(restore_mark::abandon(cluster, context.ended_by(lasting))).await
            {
                context.events.warn("", format!("cannot return to the earlier data: {error}"));
            }
        }
        result
    }

    async fn stage_volumes(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<Vec<VolumeFiles>, ClusterError> {
        let mut staged = Vec::new();
        for PlacedVolume { saved, node, .. } in &self.parts {
            if let Some(service) = &saved.dump_of {
                self.index.check_dump(service, cluster, context).await?;
            }
            staged.push(
                self.index.stage_volume(saved, cluster, cluster.machine(node)?, context).await?,
            );
        }
        Ok(staged)
    }

    async fn replace_volumes(
        &self,
        cluster: &Cluster,
        access: &SwarmAccess,
        staged: Vec<VolumeFiles>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        if self.index.is_for_copy {
            hold_copy(&access.manager, cancel).await?;
        }
        access.services().remove_stand_ins(cancel).await?;
        self.to_pins(access).set(MOVING).await?;
        let pinned = self.parts.iter().filter(|one| one.is_pinned).map(|one| &one.saved.name);
        pin_services(access, &Vec::from_iter(pinned), cancel).await?;
        for (PlacedVolume { saved, node, .. }, files) in self.parts.iter().zip(staged) {
            restore_mark::replace_files(cluster, node, saved, &files, context).await?;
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
        let mut loads = BTreeMap::new();
        for PlacedVolume { saved, node, loader, .. } in &self.parts {
            let Some((service, dump)) = loader.as_ref().zip(self.index.find_dump(saved)) else {
                continue;
            };
            let store = DumpStore::Repository(&self.index);
            loads.insert(
                service,
                DumpLoad {
                    cluster,
                    access,
                    store,
                    dump,
                    service,
                    machine: node,
                    correction: None,
                    requested: None,
                },
            );
        }
        let loads = Vec::from_iter(loads.into_values());
        let load = async {
            let fillings = fill_all(&loads, context).await?;
            self.to_pins(access).start_services(&loads, &fillings, context).await
        };
        let loaded = Box::pin(load).await;
        Box::pin(self.go_back_on_error(cluster, loaded, context)).await?;
        if self.takes_over {
            allow_take_over(&access.services(), context.cancel).await?;
        }
        restore_mark::store(cluster, None).await
    }
}

/// Returns whether an interrupted run has replaced data by that of `backup`.
fn is_unfinished(
    cluster: &Cluster,
    backup: &Backup,
    access: &SwarmAccess,
) -> Result<bool, ClusterError> {
    if let Some(mark) = restore_mark::load(cluster)? {
        return Ok(mark.scope == RestoreScope::Data
            && mark.has_replaced
            && mark.backup == backup.path);
    }
    // The first form of the mark may be stale, so the swarm decides.
    let is_waiting = backup.manifest.volumes.iter().any(|one| is_held(&access.nodes, &one.name));
    let first_form = marks::pending_dumps(cluster.home(), &cluster.record().name).get()?;
    Ok(is_waiting && first_form.is_some_and(|mark| mark.backup == backup.path))
}

/// What the user allows a restoration of data.
#[derive(Debug, Clone, Copy, Default)]
pub struct Permissions {
    /// Whether it may replace the data of a swarm that has services.
    pub force: bool,
    /// Whether the swarm continues the backups of the old one.
    pub takes_over: bool,
}
