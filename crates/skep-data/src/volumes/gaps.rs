//! The data that new tasks would lack.

use std::{collections::BTreeSet, fmt};

use skep_service::{
    api::{Id, Service},
    pins::{VolumeGroup, declines_pins, format_pin, has_pin, is_pinned, list_sources, uses_volume},
    storage::list_data,
    writers::{describe_source, is_stopped},
};
use skep_swarm::Node;

use super::inventory::Inventory;

/// Data that a new task of a service lacks, or may lack. It is displayed with its remedy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataGap {
    /// One line of a plan.
    pub effect: String,
    remedy: String,
    /// Whether the service has that data now, and the user has not declined pins. Other gaps are only warnings.
    pub is_loss: bool,
}

impl fmt::Display for DataGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.effect, self.remedy)
    }
}

impl Inventory {
    /// Returns what new tasks of a service would lack, with the settings and the pins that it is about to get. `all` are
    /// the services that will exist with it.
    pub fn list_gaps(&self, service: &Service, all: &[Service]) -> Vec<DataGap> {
        let spec = &service.spec;
        if is_stopped(spec) || has_pin(spec) {
            return Vec::new();
        }
        let known = self.services.iter().find(|one| one.spec.name == spec.name);
        let sites = self.list_sites(service);
        let groups = [self.group_volumes(all), self.group_volumes(&self.services)].concat();
        let copies = self.list_copies();
        let mut gaps = Vec::new();
        for source in self.list_own_sources(service) {
            let holders = match groups.iter().find(|group| group.volumes.contains(&source)) {
                Some(group) => group.locate(&self.nodes, &self.tasks, &copies),
                None if service.spec.mode.is_global() => continue,
                None => {
                    let has_copy = |id| copies.get(&source).is_some_and(|ids| ids.contains(id));
                    self.nodes.iter().filter(|node| has_copy(&node.id)).collect()
                }
            };
            if holders.is_empty() || sites.iter().all(|site| holders.contains(site)) {
                continue;
            }
            let holders = Vec::from_iter(holders.iter().map(|node| node.called())).join(", ");
            let had_it = known.is_some_and(|known| uses_volume(&known.spec, &source));
            gaps.push(DataGap {
                effect: format!(
                    "{} may start tasks on other nodes than {holders}, without the data of {}",
                    spec.name,
                    describe_source(&source)
                ),
                remedy: "a placement constraint prevents that".into(),
                is_loss: had_it && !service.spec.mode.is_global() && !declines_pins(spec),
            });
        }
        gaps
    }

    /// Returns the data of a service, including the volumes of its slots, which only their present tasks show.
    fn list_own_sources(&self, service: &Service) -> BTreeSet<String> {
        let spec = &service.spec;
        let mut sources = &list_sources(spec) - &self.list_remote(std::slice::from_ref(service));
        if list_data(spec).any(|mount| mount.source.contains(".Task.Slot")) {
            let used = self.list_data().filter(|data| {
                data.needs_its_node()
                    && uses_volume(spec, &data.name)
                    && data.mounts.iter().any(|mount| mount.service == spec.name)
            });
            sources.extend(used.map(|data| data.name.clone()));
        }
        sources
    }

    /// Returns the nodes that may get a task of a service, apart from its pins.
    pub fn list_sites(&self, service: &Service) -> Vec<&Node> {
        let mut group = VolumeGroup::default();
        group.services.push(service.clone());
        self.nodes.iter().filter(|node| group.list_obstacles(node, &[]).is_empty()).collect()
    }

    /// Returns the node to which a source is pinned, if that node has answered, and does not have it.
    pub fn find_empty_pin(&self, source: &str) -> Option<&Node> {
        let label = format_pin(source);
        let node = self.nodes.iter().find(|node| node.labels.contains_key(&label))?;
        let is_missing = match self.paths.contains_key(source) {
            true => self.find_missing_directory(source, &node.id).is_some(),
            false => self.data.iter().all(|(id, data)| *id != node.id || data.name != source),
        };
        (is_missing && self.silent.iter().all(|silent| silent.id != node.id)).then_some(node)
    }

    /// Returns the pinned data of a service that was deleted from its node, each with that node.
    pub fn list_deleted(&self, service: &Service) -> Vec<(String, &Node)> {
        // Scaling to 0 removes the tasks. A service that starts with none gets its volumes with its pins.
        let has_tasks = self.tasks.iter().any(|task| task.service_id == service.id);
        let pinned = list_sources(&service.spec).into_iter().filter(|source| {
            is_pinned(&service.spec, source) && (!has_tasks || self.was_mounted(source))
        });
        pinned
            .filter_map(|source| self.find_empty_pin(&source).map(|node| (source, node)))
            .collect()
    }

    /// Returns why the data of a service's running tasks is unknown, if it is.
    pub fn explain_unknown_tasks(&self, service: &Id) -> Option<String> {
        let has_task = |node: &Id| {
            let mut own = self.tasks.iter().filter(|task| task.service_id == *service);
            own.any(|task| task.node_id == *node && !task.status.state.is_over())
        };
        let mut silent = self.silent.iter().filter(|node| node.is_unexpected());
        silent.find(|node| has_task(&node.id)).map(ToString::to_string)
    }
}
