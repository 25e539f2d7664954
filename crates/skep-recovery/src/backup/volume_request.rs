//! Finds the backup, the copy and the node for each volume that the user names in a restore.

use std::collections::BTreeSet;

use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess, error::RecoveryError};
use skep_context::Context;
use skep_data::volumes::Inventory;
use skep_deploy::backups::{Repository, Restic, Selector, VolumeRecord};
use skep_service::{
    api::{Node, Service},
    pins::{VolumeGroup, uses_volume},
};

use super::index::Index;

/// A volume, and any others that the same dump fills.
#[derive(Debug, Clone)]
pub(super) struct RestoredPart {
    /// The node that gets them.
    pub(super) node: String,
    pub(super) saved: Vec<VolumeRecord>,
    /// Whether any service mounts them, so that they need a pin.
    pub(super) has_services: bool,
}

impl RestoredPart {
    pub(super) fn list_volumes(&self) -> BTreeSet<String> {
        self.saved.iter().map(|one| one.name.clone()).collect()
    }

    pub(super) fn find_dumped_service(&self) -> Option<&String> {
        self.saved[0].dump_of.as_ref()
    }
}

/// A volume that the user has named as `[NODE:]NAME`, and what the swarm has of it.
pub(super) struct RequestedVolume<'a> {
    node: Option<&'a str>,
    pub(super) name: &'a str,
    pub(super) group: VolumeGroup,
    holders: Vec<&'a Node>,
}

impl<'a> RequestedVolume<'a> {
    pub(super) fn find(text: &'a str, inventory: &'a Inventory) -> Result<Self, ClusterError> {
        let (node, name) =
            text.split_once(':').map_or((None, text), |(node, name)| (Some(node), name));
        let mut groups = inventory.group_volumes(&inventory.services).into_iter();
        let mut group = groups.find(|group| group.volumes.contains(name)).unwrap_or_default();
        group.volumes.insert(name.into());
        let holders = inventory
            .locate(&group, &inventory.nodes)
            .map_err(|silent| silent.refuse(&format!("find volume {name}")))?;
        Ok(Self { node, name, group, holders })
    }

    /// Returns the node whose copy a backup must have. A volume may have moved since a backup, but copies on several
    /// nodes have different data.
    fn find_source(&self) -> Option<&str> {
        self.node.filter(|_| self.holders.len() > 1)
    }

    fn is_in(&self, index: &Index) -> bool {
        let is_source = |one: &VolumeRecord| {
            self.find_source().is_none_or(|node| node.eq_ignore_ascii_case(&one.node))
        };
        index.volumes.iter().any(|one| one.name == self.name && is_source(one))
    }

    pub(super) fn to_part(
        &self,
        index: &Index,
        access: &SwarmAccess,
    ) -> Result<RestoredPart, ClusterError> {
        let Self { node: named, name, group, holders } = self;
        let own = select_copy(index, *named, name)?;
        let is_restored = |one: &&VolumeRecord| {
            one.node == own.node
                && (one.name == *name || own.dump_of.is_some() && one.dump_of == own.dump_of)
        };
        let saved = Vec::from_iter(index.volumes.iter().filter(is_restored).cloned());
        if let [holder] = &holders[..]
            && access.find_node(holder.id.as_str()).is_err()
            && let Some(machine) = access.cluster.as_ref().and_then(|one| one.machine_of(holder))
        {
            return Err(RecoveryError::Unreachable { machines: vec![machine.name.clone()] }.into());
        }
        let node = match (named, &holders[..]) {
            (_, [holder]) if named.is_none() || !group.services.is_empty() => holder.id.as_str(),
            (Some(named), _) => named,
            (None, []) if access.find_node(&own.node).is_ok() => &own.node,
            (None, _) => {
                return Err(ClusterError::refusal(
                    format!("cannot tell which node should get volume {name}"),
                    format!("name the volume as NODE:{name}"),
                ));
            }
        };
        let has_services = group.services.iter().any(|service| mounts_any(service, &saved));
        Ok(RestoredPart { node: access.find_node(node)?.name.clone(), saved, has_services })
    }
}

pub(super) fn mounts_any(service: &Service, volumes: &[VolumeRecord]) -> bool {
    volumes.iter().any(|one| uses_volume(&service.spec, &one.name))
}

/// Returns the newest selected backup that has all `volumes`.
pub(super) async fn find_index(
    cluster: &Cluster,
    repository: &Repository,
    selector: &Selector,
    volumes: &[RequestedVolume<'_>],
    uses_dumps: bool,
    context: Context<'_>,
) -> Result<Index, ClusterError> {
    let restic = Restic::connect_to_any(repository, cluster, context).await?;
    let all = restic.list_backups(context.cancel).await?;
    for listed in selector.list_matches(&all)? {
        // Only an index says which volumes a dump replaces.
        if volumes.iter().all(|one| listed.volumes.contains(one.name)) || !listed.dumps.is_empty() {
            let mut index = Index::read(&restic, listed, context.cancel).await?;
            if uses_dumps {
                index.use_dumps();
            }
            let is_dumped = |saved: &VolumeRecord| {
                saved.dump_of.is_some() && volumes.iter().any(|one| one.name == saved.name)
            };
            if volumes.iter().all(|one| one.is_in(&index))
                && (!uses_dumps || index.volumes.iter().any(is_dumped))
            {
                return Ok(index);
            }
        }
    }
    let names = volumes.iter().map(|one| {
        one.find_source().map_or(one.name.into(), |node| format!("{node}:{}", one.name))
    });
    Err(ClusterError::request(match &Vec::from_iter(names)[..] {
        names if uses_dumps => {
            format!("none of the selected backups has a dump for volume {}", names.join(", "))
        }
        [name] => {
            let saved = BTreeSet::from_iter(
                selector.list_matches(&all)?.into_iter().flat_map(|one| &one.volumes),
            );
            let saved = Vec::from_iter(saved.into_iter().map(String::as_str)).join(", ");
            let others = if saved.is_empty() { saved } else { format!(", which have {saved}") };
            format!("volume {name} not found in the selected backups{others}")
        }
        names => {
            format!("none of the selected backups has all of the volumes {}", names.join(", "))
        }
    }))
}

/// Returns a backup's only copy of a volume, or that of the `named` node.
fn select_copy<'i>(
    index: &'i Index,
    named: Option<&str>,
    name: &str,
) -> Result<&'i VolumeRecord, ClusterError> {
    let copies = Vec::from_iter(index.volumes.iter().filter(|one| one.name == name));
    let is_named =
        |one: &VolumeRecord| named.is_some_and(|node| node.eq_ignore_ascii_case(&one.node));
    copies.iter().copied().find(|one| copies.len() == 1 || is_named(one)).ok_or_else(|| {
        let places = Vec::from_iter(copies.iter().map(|one| format!("{}:{name}", one.node)));
        ClusterError::request(format!(
            "the backup has several copies of the volume: use one of {}",
            places.join(", ")
        ))
    })
}
