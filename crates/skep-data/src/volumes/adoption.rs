//! Moves the files of a running task's anonymous volumes to [kept](skep_service::kept) ones.
//!
//! ```text
//! pin ──► rename the directory ──► update the service ──► wait for the old task to exit
//! ```
//!
//! The task keeps running during the rename, because its mount follows the directory. The update changes nothing else, so
//! the version to which Swarm could roll the next update back has the mounts too.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde_json::Value;
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::{Context, scaled};
use skep_model::Events;
use skep_service::{
    api::{Service, Volume},
    kept::{DataEdit, list_kept, name_volume, needs_name},
    pins::{HERE, declines_pins, format_pin},
};
use skep_swarm::Node;
use tokio_util::sync::CancellationToken;

use super::{Data, DataKind, Inventory, VolumeFiles, VolumePlace, label_node};

/// The time limit for the old task to exit, and then for the new one to start.
const RESTART_TIMEOUT: Duration = Duration::from_secs(120);

/// The anonymous volumes that are data of a service, on the node of its task.
#[derive(Debug, Clone)]
pub struct Adoption {
    pub service: Service,
    pub node: Node,
    /// The name of each volume, by its path in the container.
    pub volumes: BTreeMap<String, String>,
}

impl Inventory {
    /// Returns the adoption that a service needs before its task ends, if any.
    pub fn plan_adoption(&self, service: &Service) -> Option<Adoption> {
        let spec = &service.spec;
        let anonymous = self.data.iter().filter(|(_, data)| data.kind == DataKind::Anonymous);
        let mut found = Vec::new();
        for (node, data) in anonymous {
            let own = data.mounts.iter().filter(|mount| mount.service == spec.name);
            let targets = own.map(|mount| mount.target.as_str());
            let unnamed = targets.filter(|target| {
                needs_name(spec, target) && list_kept(spec).all(|kept| kept != *target)
            });
            found.extend(unnamed.map(|target| (node, target, data)));
        }
        // While an update starts a second task, the first one has the data.
        found.sort_by_key(|(.., data)| std::cmp::Reverse(Volume::read(&data.details).created()));
        let (id, ..) = *found.last()?;
        let own = found.iter().filter(|(node, ..)| *node == id);
        Some(Adoption {
            service: service.clone(),
            node: self.nodes.iter().find(|node| node.id == *id)?.clone(),
            volumes: own.map(|(_, target, data)| ((*target).into(), data.name.clone())).collect(),
        })
    }

    /// Describes the data that a service with one task leaves if it gets several, each with its own empty volumes at
    /// these paths.
    ///
    /// # Errors
    /// Those of the nodes that have the volumes.
    pub async fn list_released_data(
        &self,
        access: &SwarmAccess,
        service: &Service,
        targets: &BTreeSet<String>,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        let name = &service.spec.name;
        let anonymous = self.plan_adoption(service).map(|one| one.volumes).unwrap_or_default();
        let mut losses = Vec::new();
        for target in targets {
            let volume = anonymous.get(target).cloned().unwrap_or(name_volume(name, target));
            let copies = Vec::from_iter(self.list_data().filter(|data| data.name == volume));
            let mut has_files = copies.is_empty()
                && self.silent.iter().any(|node| {
                    let label = format_pin(&volume);
                    self.nodes
                        .iter()
                        .any(|one| one.id == node.id && one.labels.contains_key(&label))
                });
            for Data { node, .. } in copies {
                let place = VolumePlace { node: node.clone(), name: volume.clone() };
                has_files |= access.cluster.is_none()
                    || VolumeFiles::open(access, &place, cancel).await?.has_files(cancel).await?;
            }
            losses.extend(has_files.then(|| format!(
                "{name} has data at {target}, and each of its replicas starts with an empty volume there; to share the \
                 data, mount a volume with `name: {}` at that path",
                name_volume(name, target)
            )));
        }
        Ok(losses)
    }
}

impl Adoption {
    /// Returns the names that the volumes get.
    pub fn list_names(&self) -> BTreeSet<String> {
        self.volumes.keys().map(|target| name_volume(&self.service.spec.name, target)).collect()
    }

    /// `/data, /var/lib/db`
    pub fn format_targets(&self) -> String {
        Vec::from_iter(self.volumes.keys().map(String::as_str)).join(", ")
    }

    /// Returns its line in a plan, with its consequence.
    pub fn describe(&self) -> (String, &'static str) {
        let names = Vec::from_iter(self.list_names()).join(", ");
        let text = format!(
            "+ keep the files of {} at {} as volume {names} on {}",
            self.service.spec.name,
            self.format_targets(),
            self.node.called()
        );
        (text, "its task restarts")
    }

    /// Adopts the volumes, or continues an interrupted adoption.
    ///
    /// # Errors
    /// Those of the manager and of the node. The files are in one of the two volumes then.
    pub async fn run(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let service = &self.service.spec.name;
        let what = format!("keeping the files of {service} at {}", self.format_targets());
        let step = context.events.step(self.node.called(), what);
        step.end_with(Box::pin(self.adopt(access, context.within(scaled(RESTART_TIMEOUT)))).await)
    }

    async fn adopt(&self, access: &SwarmAccess, context: Context<'_>) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        let node = &access.find_node(self.node.id.as_str())?.name;
        let open = async |name: &str| {
            VolumeFiles::open(
                access,
                &VolumePlace { node: node.clone(), name: name.into() },
                cancel,
            )
            .await
        };
        let mut pairs = Vec::new();
        for (target, anonymous) in &self.volumes {
            let kept = name_volume(&self.service.spec.name, target);
            pairs.push((open(anonymous).await?, open(&kept).await?));
        }
        let mut names = self.list_names();
        names.retain(|_| !declines_pins(&self.service.spec));
        // An earlier service of this name may have left its pins.
        for other in access.nodes.iter().filter(|other| other.id != self.node.id) {
            if names.iter().any(|name| other.labels.contains_key(&format_pin(name))) {
                label_node(&access.manager, &other.id, &names, None, cancel).await?;
            }
        }
        label_node(&access.manager, &self.node.id, &names, Some(HERE), cancel).await?;
        // From the first rename until the update, a new task would start with an empty volume.
        let lasting = &CancellationToken::new();
        for (anonymous, kept) in &pairs {
            kept.take_files_of(anonymous, context.ended_by(lasting)).await?;
        }
        let kept = self.volumes.keys().cloned().collect();
        let edit = DataEdit { kept, pinned: names, ..DataEdit::default() };
        let client = access.services();
        let mut mount = |spec: &mut Value| {
            edit.apply(spec);
            Ok(())
        };
        client.change(&self.service.id, &mut mount, lasting).await?;
        // A second update would start its task beside the old one.
        for (anonymous, _) in &pairs {
            anonymous.await_unused(context).await?;
        }
        // The change continues if the service does not start, because the next step may repair it.
        let quiet = Context { events: &Events::none(), ..context };
        Ok(client.converge_all(std::slice::from_ref(&self.service.id), quiet).await.map(drop)?)
    }
}
