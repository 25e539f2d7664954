//! The step of a plan that gives a node its pins.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_data::volumes::label_node;
use skep_guest::Command;
use skep_service::{
    api::Mode,
    pins::{HERE, VolumeGroup},
    storage::list_data,
    writers::describe_sources,
};
use skep_swarm::Node;

/// Volumes and directories that a node keeps.
#[derive(Debug, Clone)]
pub struct VolumePin {
    pub volumes: BTreeSet<String>,
    /// `None` before the cluster exists.
    pub node: Option<Node>,
    /// Whether no node has their data.
    pub is_empty: bool,
    /// Whether only another release of skep causes it.
    pub is_upkeep: bool,
    /// The directories that the node lacks.
    pub(super) directories: Vec<String>,
    /// The requests that create the volumes of services without tasks. A pin without its volume would mean lost data.
    idle_volumes: Vec<Value>,
    has_replicas: bool,
}

impl VolumePin {
    pub(super) fn new(volumes: BTreeSet<String>, node: Option<Node>, is_empty: bool) -> Self {
        Self {
            volumes,
            node,
            is_empty,
            is_upkeep: false,
            directories: Vec::new(),
            idle_volumes: Vec::new(),
            has_replicas: false,
        }
    }

    /// Adds what the services of a group need. No node has the `lacking` volumes yet.
    pub(super) fn prepare_for(&mut self, group: &VolumeGroup, lacking: &BTreeSet<String>) {
        for service in &group.services {
            let Mode::Replicated { replicas: Some(count) } = service.spec.mode else { continue };
            self.has_replicas |= count > 1;
            let new = list_data(&service.spec).filter(|mount| {
                count == 0
                    && mount.is_named_volume()
                    && mount.is_local()
                    && lacking.contains(mount.source)
            });
            self.idle_volumes
                .extend(new.map(|mount| json!({"Name": mount.source, "Labels": mount.labels})));
        }
    }

    /// Returns its line in a plan, with its consequence.
    pub fn describe(&self) -> (String, &'static str) {
        let node = self.node.as_ref().map_or("one node", Node::called);
        let new = if self.is_empty { "new " } else { "" };
        let text = format!("+ keep {new}{} on {node}", describe_sources(&self.volumes));
        (
            text,
            if self.has_replicas {
                "all replicas run there"
            } else {
                "its services only run there"
            },
        )
    }

    /// Creates what the node lacks, and labels the node, unless it is still unknown.
    ///
    /// # Errors
    /// Those of the manager and of the node.
    pub async fn run(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let Some(node) = &self.node else { return Ok(()) };
        let cancel = context.cancel;
        let pin = async {
            if !self.directories.is_empty() {
                let create =
                    Command::script("creating directories", r#"umask 022; mkdir -p -- "$@""#);
                let guest = access.log_in(access.find_node(node.id.as_str())?, cancel).await?;
                guest.run(&create.args(&self.directories).as_root(), cancel).await?;
            }
            for reached in access.reached.iter().filter(|reached| reached.id == node.id) {
                for volume in &self.idle_volumes {
                    reached.engine.post_json("/volumes/create", &[], volume, cancel).await?;
                }
            }
            label_node(&access.manager, &node.id, &self.volumes, Some(HERE), cancel).await
        };
        let step = context
            .events
            .step(node.called(), format!("pinning {}", describe_sources(&self.volumes)));
        step.end_with(Box::pin(pin).await)
    }
}
