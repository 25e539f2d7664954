//! Decides what each mount is. Deployments, drains, upgrades, backups, restores and checks all use this answer.
//!
//! Data is named by its *source*: the name of a volume, or an absolute path of the node.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use skep_api::{Mode, Mount, MountKind, NAMESPACE_LABEL, Service, ServiceSpec};

use crate::{
    BINDS_DIRECTORY, NODE_DIRECTORY, OWN_STACKS, PIN_PREFIX, RUN_LABEL, schedule::is_scheduled,
};

/// The service label with the paths in its containers that the user calls scratch.
pub const SCRATCH_LABEL: &str = "skep.data.scratch";

/// The service label with the paths of anonymous volumes whose files the project's build supplies.
pub const BUILT_LABEL: &str = "skep.data.built";

/// The label of a service that the user does not want pinned.
pub const UNPINNED_LABEL: &str = "skep.data.unpinned";

/// The service label with the paths in its containers that the user keeps out of the backups.
pub const EXCLUDE_LABEL: &str = "skep.backup.exclude";

/// The service label with the sources of the directories and devices that off-site backups save.
pub const SAVED_LABEL: &str = "skep.backup.directories";

/// The character between the paths in these labels.
pub const SEPARATOR: &str = ":";

/// Nothing below these paths of a node is data. Files often omit `:ro` for them.
const SYSTEM_TREES: [&str; 21] = [
    "/bin",
    "/boot",
    "/dev",
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/etc/timezone",
    "/lib",
    "/proc",
    "/run",
    "/sys",
    "/usr/bin",
    "/usr/share/zoneinfo",
    "/var/lib/docker",
    "/var/run",
    BINDS_DIRECTORY,
    NODE_DIRECTORY,
];

/// These directories of a node belong to its system, but one below them may hold data.
const SYSTEM_DIRECTORIES: [&str; 7] = ["/", "/etc", "/tmp", "/usr", "/var", "/var/lib", "/var/log"];

/// An anonymous volume below one of these paths is scratch.
const SCRATCH_TREES: [&str; 6] = ["/run", "/tmp", "/var/cache", "/var/log", "/var/run", "/var/tmp"];

/// An anonymous volume at a directory with one of these names is scratch.
const SCRATCH_NAMES: [&str; 6] = [".cache", "cache", "log", "logs", "node_modules", "tmp"];

/// What a mount is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Storage {
    /// Data on a node. It survives updates, keeps its service on that node, and is backed up.
    Data,
    /// Storage that every node reaches, and whose owner backs it up.
    Shared,
    /// Nothing that a later task needs from an earlier one.
    Scratch,
}

/// Returns what a mount of a service is. Only a node can tell that a directory or an external volume is shared.
pub fn classify_mount(spec: &ServiceSpec, mount: &Mount<'_>) -> Storage {
    match mount.kind {
        _ if covers_path(spec, SCRATCH_LABEL, mount.target) => Storage::Scratch,
        MountKind::Volume if !mount.source.is_empty() => {
            classify_volume(mount.driver.unwrap_or("local"), mount.device())
        }
        _ if !mount.is_writable => Storage::Scratch,
        MountKind::Volume => classify_anonymous(spec, mount.target),
        MountKind::Bind if !is_system_path(mount.source) && !is_own_service(spec) => Storage::Data,
        _ => Storage::Scratch,
    }
}

/// Returns what an anonymous volume of a service is, also one that only its image declares.
pub fn classify_anonymous(spec: &ServiceSpec, target: &str) -> Storage {
    AnonymousRules::read(spec).classify(target)
}

/// What a service says about its anonymous volumes. A worker, which cannot read services, gets these rules instead.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AnonymousRules {
    is_single_server: bool,
    scratch: Vec<PathBuf>,
    built: Vec<PathBuf>,
    excluded: Vec<PathBuf>,
}

impl AnonymousRules {
    /// Reads the mode and the labels of a service.
    pub fn read(spec: &ServiceSpec) -> Self {
        let read = |label| read_paths(spec, label).into_iter().map(PathBuf::from).collect();
        Self {
            is_single_server: is_single_server(spec),
            scratch: read(SCRATCH_LABEL),
            built: read(BUILT_LABEL),
            excluded: read(EXCLUDE_LABEL),
        }
    }

    fn classify(&self, target: &str) -> Storage {
        let path = Path::new(target);
        let is_scratch = !self.is_single_server
            || self.scratch.iter().any(|tree| path.starts_with(tree))
            || self.built.iter().any(|built| path == built)
            || SCRATCH_TREES.iter().any(|tree| path.starts_with(tree))
            || SCRATCH_NAMES.iter().any(|name| path.ends_with(name));
        if is_scratch { Storage::Scratch } else { Storage::Data }
    }

    /// Returns whether backups save the anonymous volume at a path in the container.
    pub fn is_saved(&self, target: &str) -> bool {
        self.classify(target) == Storage::Data
            && !self.excluded.iter().any(|tree| Path::new(target).starts_with(tree))
    }
}

/// Returns what a named volume is, from its driver and its option `device`.
pub fn classify_volume(driver: &str, device: Option<&str>) -> Storage {
    match device.filter(|device| !device.is_empty()) {
        _ if driver != "local" => Storage::Shared,
        None => Storage::Data,
        Some("tmpfs") => Storage::Scratch,
        // Servers are `:/export` and `//host/share`.
        Some(server) if !is_path(server) || server.starts_with("//") => Storage::Shared,
        Some(path) if is_system_path(path) && !is_disk(path) => Storage::Scratch,
        Some(_) => Storage::Data,
    }
}

/// Returns whether a service is one of the user's, keeps running, and has at most one task.
pub fn is_single_server(spec: &ServiceSpec) -> bool {
    matches!(spec.mode, Mode::Replicated { replicas } if replicas.unwrap_or(1) <= 1)
        && !is_scheduled(spec)
        && !spec.labels.contains_key(RUN_LABEL)
        && !is_own_service(spec)
}

/// Returns whether a service belongs to one of skep's own stacks.
pub fn is_own_service(spec: &ServiceSpec) -> bool {
    spec.labels.get(NAMESPACE_LABEL).is_some_and(|stack| OWN_STACKS.contains(&stack.as_str()))
}

/// Returns the mounts of a service that are data, and have a source.
pub fn list_data(spec: &ServiceSpec) -> impl Iterator<Item = Mount<'_>> {
    let mounts = spec.task_template.container_spec.mounts();
    mounts.filter(|mount| !mount.source.is_empty() && classify_mount(spec, mount) == Storage::Data)
}

/// Returns the sources that a service keeps out of the backups, or calls scratch.
pub fn list_excluded(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let is_excluded = |mount: &Mount<'_>| {
        [SCRATCH_LABEL, EXCLUDE_LABEL].iter().any(|label| covers_path(spec, label, mount.target))
    };
    spec.task_template.container_spec.mounts().filter(is_excluded).map(|mount| mount.source)
}

/// Returns the sources that the user keeps out of the backups. One that another service needs as data is saved.
pub fn list_unsaved(services: &[Service]) -> BTreeSet<String> {
    let mut excluded = BTreeSet::new();
    let mut needed = BTreeSet::new();
    for Service { spec, .. } in services {
        let own = BTreeSet::from_iter(list_excluded(spec));
        let written = list_data(spec).filter(|mount| mount.is_writable);
        needed.extend(written.map(|mount| mount.source).filter(|source| !own.contains(source)));
        excluded.extend(own);
    }
    excluded.difference(&needed).map(ToString::to_string).collect()
}

/// Returns the paths in a label of a service.
pub fn read_paths<'s>(spec: &'s ServiceSpec, label: &str) -> BTreeSet<&'s str> {
    let paths = spec.labels.get(label).into_iter().flat_map(|text| text.split(SEPARATOR));
    paths.filter(|path| !path.is_empty()).collect()
}

fn covers_path(spec: &ServiceSpec, label: &str, target: &str) -> bool {
    read_paths(spec, label).iter().any(|path| Path::new(target).starts_with(path))
}

/// Returns whether a source is a path of the node. The name of a volume has no slash.
pub fn is_path(source: &str) -> bool {
    source.starts_with('/')
}

/// Returns whether the option `device` of a volume names a disk.
pub fn is_disk(device: &str) -> bool {
    device.starts_with("/dev/") && !device.starts_with("/dev/shm")
}

/// Returns whether a path of a node is a socket or a part of its system.
pub fn is_system_path(source: &str) -> bool {
    let path = Path::new(source);
    !is_path(source)
        || source.ends_with(".sock")
        || SYSTEM_TREES.iter().any(|tree| path.starts_with(tree))
        || SYSTEM_DIRECTORIES.iter().any(|directory| path == Path::new(directory))
}

/// Returns a source as one word for labels and file names. A volume keeps its name, and `/srv/my.db` becomes
/// `_srv_my.2edb`. No volume's name begins with an underscore.
pub fn encode_source(source: &str) -> String {
    if !is_path(source) {
        return source.into();
    }
    let encode = |byte: u8| match byte {
        b'/' => "_".into(),
        b'-' | b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' => char::from(byte).to_string(),
        _ => format!(".{byte:02x}"),
    };
    source.bytes().map(encode).collect()
}

/// Reverses [`encode_source`].
pub fn decode_source(word: &str) -> String {
    if !word.starts_with('_') {
        return word.into();
    }
    let escaped = word.replace('_', "/").replace('.', "%");
    percent_encoding::percent_decode_str(&escaped).decode_utf8_lossy().into_owned()
}

/// Returns the node label that pins a source.
pub fn format_pin(source: &str) -> String {
    format!("{PIN_PREFIX}{}", encode_source(source))
}

/// Returns the source that a node label pins, if it is a pin.
pub fn read_pin(label: &str) -> Option<String> {
    label.strip_prefix(PIN_PREFIX).map(decode_source)
}

#[cfg(test)]
mod tests;
