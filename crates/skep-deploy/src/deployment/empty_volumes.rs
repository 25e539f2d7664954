//! Finds the services that would start on an empty volume where they had data: after a rename, or after a cleanup on a node.

use std::collections::{BTreeMap, BTreeSet};

use skep_access::ClusterError;
use skep_data::volumes::Inventory;
use skep_service::{
    api::{Service, ServiceSpec},
    kept::name_volume,
    pins::{format_pin, list_sources},
    schedule::is_scheduled,
    stack::NAMESPACE_LABEL,
    storage::is_path,
    writers::{DataMount, describe_source, is_stopped, list_data_mounts},
};
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment, Preparations, pins::was_on_lost_node};
use crate::revisions::storage::read_history;

fn mounts(spec: &ServiceSpec, source: &str) -> bool {
    list_data_mounts(&spec.task_template).any(|mount| mount.source == source)
}

fn starts_tasks(spec: &ServiceSpec) -> bool {
    !is_stopped(spec) && !is_scheduled(spec)
}

/// Returns whether a node has a volume or a directory. A pin only counts on a node that has not answered.
fn may_exist(source: &str, inventory: &Inventory) -> bool {
    let label = format_pin(source);
    let mut pinned = inventory.nodes.iter().filter(|node| node.labels.contains_key(&label));
    inventory.has_data(source)
        || pinned.any(|node| inventory.silent.iter().any(|silent| silent.id == node.id))
}

impl Deployment {
    /// Adds a loss to `needs` for each empty volume that takes the place of data. Returns warnings of services that change
    /// to another volume that exists.
    pub(super) async fn plan_empty_volumes(
        &self,
        changed: &[&Service],
        desired: &[Service],
        current: &Current<'_>,
        needs: &mut Preparations,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        let mut warnings = Vec::new();
        // The services of each empty volume, by that volume and the end of its sentence.
        let mut found = BTreeMap::<_, BTreeSet<_>>::new();
        for service @ Service { spec, .. } in changed {
            let own = list_sources(spec);
            for mount in list_data_mounts(&spec.task_template) {
                let volume = mount.source;
                let is_adopted =
                    needs.adoptions.iter().any(|one| one.list_names().contains(volume));
                if !own.contains(volume) || is_adopted {
                    continue;
                }
                let inventory = current.take_inventory(cancel).await?;
                if inventory.list_remote(std::slice::from_ref(service)).contains(volume) {
                    continue;
                }
                let earlier =
                    self.find_predecessor(spec, mount, desired, inventory).map(String::from);
                let earlier = earlier.or_else(|| find_adopted_predecessor(mount, desired, needs));
                let reason = match earlier {
                    Some(earlier) if may_exist(volume, inventory) => {
                        let name = &spec.name;
                        let [data, earlier] = [volume, &earlier].map(describe_source);
                        warnings.push(format!("{name} gets the data of {data} instead of {earlier}"));
                        continue;
                    }
                    Some(earlier) => describe_rename(&earlier, &spec.name, mount),
                    // The plan of the pins reports a directory that was deleted.
                    None if !starts_tasks(spec) || is_path(volume) || inventory.find_path(volume).is_some() => continue,
                    None if self.was_deleted(&spec.name, volume, current, cancel).await? => {
                        "which was deleted from its node; to keep the data, restore the volume from a backup first".into()
                    }
                    None => continue,
                };
                found.entry((volume, reason)).or_default().insert(spec.name.as_str());
            }
        }
        needs.losses.extend(found.into_iter().map(|((volume, reason), services)| {
            let services = Vec::from_iter(services).join(", ");
            format!("{services} starts with an empty {}, {reason}", describe_source(volume))
        }));
        Ok(warnings)
    }

    /// Returns the data whose place a new `mount` of a service takes.
    fn find_predecessor<'i>(
        &self,
        spec: &ServiceSpec,
        mount: DataMount<'_>,
        desired: &[Service],
        inventory: &'i Inventory,
    ) -> Option<&'i str> {
        let known = inventory.services.iter().find(|one| one.spec.name == spec.name);
        if known.is_some_and(|known| mounts(&known.spec, mount.source)) {
            return None;
        }
        let file_stacks = &self.options.file_stacks;
        let is_abandoned = |source: &str| {
            let mut next = desired.iter().chain(file_stacks.values().flatten());
            !next.any(|one| mounts(&one.spec, source))
        };
        let list_stored = |service: &'i Service| {
            let all = list_data_mounts(&service.spec.task_template);
            all.filter(|old| may_exist(old.source, inventory))
        };
        let own = Vec::from_iter(known.into_iter().flat_map(list_stored));
        let replaced = inventory.services.iter().filter(|one| {
            let stack = one.spec.labels.get(NAMESPACE_LABEL);
            self.is_own(one) || stack.is_some_and(|stack| file_stacks.contains_key(stack))
        });
        let is_new = !may_exist(mount.source, inventory);
        // The service has changed the volume, perhaps with its path; or the service or its stack was renamed, too.
        let old = own.iter().copied().find(|old| old.target == mount.target);
        old.or_else(|| own.iter().copied().find(|old| is_new && is_abandoned(old.source)))
            .or_else(|| {
                let mut others = replaced.flat_map(list_stored);
                others.find(|old| old.target == mount.target && is_abandoned(old.source))
            })
            .map(|old| old.source)
    }

    /// Returns whether a task has used a volume that is gone. A pin proves neither, because it precedes the first task.
    async fn was_deleted(
        &self,
        service: &str,
        volume: &str,
        current: &Current<'_>,
        cancel: &CancellationToken,
    ) -> Result<bool, ClusterError> {
        let inventory = current.take_inventory(cancel).await?;
        let label = format_pin(volume);
        let is_missing = match inventory.nodes.iter().any(|node| node.labels.contains_key(&label)) {
            true => inventory.find_empty_pin(volume).is_some(),
            // The plan of the pins reports the data of a lost node.
            false => {
                inventory.silent.is_empty()
                    && !may_exist(volume, inventory)
                    && !was_on_lost_node(volume, current)
                    && current.services.iter().any(|one| mounts(&one.spec, volume))
            }
        };
        // The proxy orders its certificates again.
        if !is_missing || self.as_proxy().is_some() {
            return Ok(false);
        }
        if inventory.was_mounted(volume) {
            return Ok(true);
        }
        if self.is_single_service {
            let deleted = current.find_service(service).map(|known| inventory.list_deleted(known));
            return Ok(deleted.iter().flatten().any(|(source, _)| source == volume));
        }
        // Scaling to 0 removes the tasks.
        let read = async || {
            let history = read_history(current.access, &self.project.stack, cancel).await;
            history.map(|history| history.revisions).unwrap_or_default()
        };
        let revisions = current.revisions.get_or_init(read).await;
        let good = revisions.iter().filter(|revision| revision.is_good());
        let specs = good.flat_map(|revision| revision.release.services.values());
        let mut specs = specs.filter_map(|spec| serde_json::from_value(spec.clone()).ok());
        Ok(specs.any(|spec| starts_tasks(&spec) && mounts(&spec, volume)))
    }
}

/// Returns the volume that an adoption is about to create at the path of a `mount`, if no service is going to mount it.
fn find_adopted_predecessor(
    mount: DataMount<'_>,
    desired: &[Service],
    needs: &Preparations,
) -> Option<String> {
    let adoptions = needs.adoptions.iter().filter(|one| one.volumes.contains_key(mount.target));
    let mut names = adoptions.map(|one| name_volume(&one.service.spec.name, mount.target));
    names.find(|name| !desired.iter().any(|one| mounts(&one.spec, name)))
}

fn describe_rename(earlier: &str, service: &str, new: DataMount<'_>) -> String {
    let remedy = match (is_path(earlier), is_path(new.source)) {
        (_, true) => "copy it to that directory first".to_owned(),
        (true, false) => "import that directory into the volume first".to_owned(),
        // The file does not name a kept volume.
        (false, false) if new.source == name_volume(service, new.target) => {
            format!("declare a volume with `name: {earlier}`, and mount it at {}", new.target)
        }
        (false, false) => format!("give the volume `name: {earlier}` in the Compose file"),
    };
    format!("and leaves {} behind; to keep the data, {remedy}", describe_source(earlier))
}
