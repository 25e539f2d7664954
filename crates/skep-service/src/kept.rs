//! Gives the anonymous volumes of a service names, so that its next task finds them.
//!
//! The name follows from the service and the path: `shop_db.var_lib_mysql`. Such a volume is *kept*. From then on it is a
//! named volume like any other, except that no file mentions it.

use std::collections::BTreeSet;

use serde::Deserialize as _;
use serde_json::{Value, json};
use skep_node::backup::REPLACES_LABEL;

use crate::{
    api::{Mount, MountKind, ServiceSpec, clean_path, raw_spec},
    change::{QUICK_LABEL, diff_specs},
    pins::{add_constraint, remove_constraint},
    storage::{SEPARATOR, Storage, classify_anonymous, encode_source},
};

/// Returns the name of the kept volume of a service at a path in its containers.
pub fn name_volume(service: &str, target: &str) -> String {
    let path = encode_source(&clean_path(&format!("/{target}")));
    format!("{service}.{}", &path[1..])
}

fn is_kept(service: &str, mount: &Mount<'_>) -> bool {
    !mount.is_declared() && mount.source == name_volume(service, mount.target)
}

fn is_anonymous(mount: &Mount<'_>) -> bool {
    mount.kind == MountKind::Volume && mount.source.is_empty() && mount.is_writable
}

/// Returns the paths at which a service has kept volumes.
pub fn list_kept(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let mounts = spec.task_template.container_spec.mounts();
    mounts.filter(|mount| is_kept(&spec.name, mount)).map(|mount| mount.target)
}

/// Returns the paths of the anonymous volumes that a service itself asks for.
pub fn list_anonymous(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let mounts = spec.task_template.container_spec.mounts();
    mounts.filter(is_anonymous).map(|mount| mount.target)
}

/// Returns whether a service mounts something at a path that is neither an anonymous nor a kept volume.
pub fn has_other_mount(spec: &ServiceSpec, target: &str) -> bool {
    let mounts = spec.task_template.container_spec.mounts();
    let mut there = mounts.filter(|mount| mount.target == target);
    there.any(|mount| !is_anonymous(&mount) && !is_kept(&spec.name, &mount))
}

/// Returns whether an anonymous volume at a path would be data of a service.
pub fn needs_name(spec: &ServiceSpec, target: &str) -> bool {
    !spec.name.is_empty()
        && classify_anonymous(spec, target) == Storage::Data
        && !has_other_mount(spec, target)
}

/// Reads the JSON of a `ServiceSpec`. The engine refuses an invalid one later.
pub fn read_spec(spec: &Value) -> ServiceSpec {
    ServiceSpec::deserialize(spec).unwrap_or_default()
}

/// Gives a `ServiceSpec` a label with paths, or removes the label if there are none.
pub fn write_paths<'p>(spec: &mut Value, label: &str, paths: impl IntoIterator<Item = &'p str>) {
    let text = Vec::from_iter(BTreeSet::from_iter(paths)).join(SEPARATOR);
    if text.is_empty() {
        spec["Labels"].as_object_mut().map(|labels| labels.remove(label));
    } else {
        spec["Labels"][label] = text.into();
    }
}

/// What a `ServiceSpec` needs for its data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataEdit {
    /// The paths that get kept volumes.
    pub kept: BTreeSet<String>,
    /// The paths whose kept volumes become anonymous again.
    pub released: BTreeSet<String>,
    /// The sources whose constraints are added.
    pub pinned: BTreeSet<String>,
    /// The sources whose constraints are removed.
    pub unpinned: BTreeSet<String>,
    /// Labels with their paths.
    pub labels: Vec<(&'static str, BTreeSet<String>)>,
    /// Whether the service gets the label with which backups save its files beside its dump.
    pub allows_pause: bool,
}

impl DataEdit {
    /// Returns whether it would change a `ServiceSpec`.
    pub fn changes(&self, spec: &Value) -> bool {
        let mut edited = spec.clone();
        self.apply(&mut edited);
        !diff_specs(spec, &edited).is_empty()
    }

    /// Changes a `ServiceSpec`. One that has been edited before stays as it is.
    pub fn apply(&self, spec: &mut Value) {
        let service = spec["Name"].as_str().unwrap_or_default().to_owned();
        for target in &self.released {
            let volume = name_volume(&service, target);
            raw_spec::remove_mounts(spec, |mount| mount.source == volume);
            remove_constraint(spec, &volume);
        }
        if !self.kept.is_empty() {
            mount_kept_volumes(spec, &service, &self.kept);
            stop_before_starting(spec);
        }
        self.unpinned.iter().for_each(|source| remove_constraint(spec, source));
        let typed = read_spec(spec);
        for source in self.pinned.iter().filter(|source| !crate::pins::is_pinned(&typed, source)) {
            add_constraint(spec, source);
        }
        for (label, paths) in &self.labels {
            write_paths(spec, label, paths.iter().map(String::as_str));
        }
        if self.allows_pause && !typed.labels.contains_key(REPLACES_LABEL) {
            spec["Labels"][REPLACES_LABEL] = "".into();
        }
    }
}

fn mount_kept_volumes(spec: &mut Value, service: &str, targets: &BTreeSet<String>) {
    let container = &mut spec["TaskTemplate"]["ContainerSpec"];
    let mut mounts = container["Mounts"].as_array().cloned().unwrap_or_default();
    let has_target = |mount: &Value, target: &str| clean_path(Mount::read(mount).target) == target;
    let mut is_changed = false;
    for target in targets {
        let name = name_volume(service, target);
        match mounts.iter_mut().find(|mount| has_target(mount, target)) {
            Some(mount) if mount["Source"] == *name => continue,
            Some(mount) => mount["Source"] = name.into(),
            None => mounts.push(json!({"Type": "volume", "Source": name, "Target": target})),
        }
        is_changed = true;
    }
    if is_changed {
        // Another order would replace the tasks, so it must not depend on when each volume got its name.
        mounts.sort_by_cached_key(|mount| {
            let mount = Mount::read(mount);
            is_kept(service, &mount).then(|| mount.source.to_owned())
        });
        container["Mounts"] = mounts.into();
    }
}

/// Two versions of a service must not write to a volume that was each task's own.
fn stop_before_starting(spec: &mut Value) {
    if spec["Labels"].as_object_mut().and_then(|labels| labels.remove(QUICK_LABEL)).is_some() {
        spec["UpdateConfig"] = Value::Null;
    }
    for settings in ["UpdateConfig", "RollbackConfig"] {
        if spec[settings]["Order"] == "start-first" {
            spec[settings]["Order"] = "stop-first".into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keep(spec: &mut Value, target: &str) {
        DataEdit { kept: [target.into()].into(), ..DataEdit::default() }.apply(spec);
    }

    fn describe_service() -> Value {
        let mounts = json!([
            {"Type": "volume", "Target": "/var/lib/db/"},
            {"Type": "volume", "Source": "shop_files", "Target": "/files"},
        ]);
        json!({
            "Name": "shop_db",
            "UpdateConfig": {"Order": "start-first"},
            "TaskTemplate": {"ContainerSpec": {"Mounts": mounts}},
        })
    }

    #[test]
    fn kept_volumes_have_one_order_and_one_writer() {
        let [mut early, mut late] = [describe_service(), describe_service()];
        ["/data", "/var/lib/db"].iter().for_each(|target| keep(&mut early, target));
        ["/var/lib/db", "/data", "/data"].iter().for_each(|target| keep(&mut late, target));
        assert_eq!(early, late);
        let sources = Vec::from_iter(raw_spec::list_mounts(&early).map(|mount| mount.source));
        assert_eq!(sources, ["shop_files", "shop_db.data", "shop_db.var_lib_db"]);
        assert_eq!(Vec::from_iter(list_kept(&read_spec(&early))), ["/data", "/var/lib/db"]);
        assert_eq!(early["UpdateConfig"]["Order"], "stop-first");
    }

    #[test]
    fn a_released_volume_leaves_with_its_pin() {
        let mut spec = describe_service();
        keep(&mut spec, "/data");
        add_constraint(&mut spec, "shop_db.data");
        DataEdit { released: ["/data".into()].into(), ..DataEdit::default() }.apply(&mut spec);
        let spec = read_spec(&spec);
        assert_eq!((list_kept(&spec).count(), crate::pins::has_pin(&spec)), (0, false));
    }
}
