//! The mounts in the specification of a service or a container.

use std::path::{Component, Path, PathBuf};

use serde::{Deserialize as _, Deserializer};
use serde_json::{Map, Value};

use crate::word::words;

words! {
    /// What a mount is of.
    MountKind, default Bind {
        /// A path of the node.
        Bind = "bind",
        Volume = "volume",
        Tmpfs = "tmpfs",
    }
}

/// The fields of a mount that decisions depend on. A field that is missing or invalid is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mount<'a> {
    pub kind: MountKind,
    /// The volume's name, or the path on the node. An anonymous volume has none.
    pub source: &'a str,
    /// The path in the container.
    pub target: &'a str,
    pub is_writable: bool,
    /// The driver of a volume, unless it is `local`.
    pub driver: Option<&'a str>,
    /// The options of that driver, if there are any.
    pub driver_options: Option<&'a Map<String, Value>>,
    /// The labels that a volume is created with, if there are any.
    pub labels: Option<&'a Map<String, Value>>,
}

impl<'a> Mount<'a> {
    /// Reads one item of `Mounts`.
    pub fn read(mount: &'a Value) -> Self {
        let text = |key| mount[key].as_str().unwrap_or_default();
        let driver = &mount["VolumeOptions"]["DriverConfig"];
        Self {
            kind: text("Type").into(),
            source: text("Source"),
            target: text("Target"),
            is_writable: mount["ReadOnly"] != true,
            driver: driver["Name"].as_str().filter(|name| !matches!(*name, "" | "local")),
            driver_options: driver["Options"].as_object().filter(|options| !options.is_empty()),
            labels: mount["VolumeOptions"]["Labels"].as_object(),
        }
    }

    /// Reads the `Mounts` of a `ContainerSpec`, or of a container's `HostConfig`.
    pub fn list(container: &'a Value) -> impl Iterator<Item = Self> {
        container["Mounts"].as_array().into_iter().flatten().map(Self::read)
    }

    /// Returns whether it is of a volume with a name.
    pub fn is_named_volume(&self) -> bool {
        self.kind == MountKind::Volume && !self.source.is_empty()
    }

    /// Returns whether a stack declares its volume. An external or anonymous volume belongs to no stack.
    pub fn is_declared(&self) -> bool {
        self.labels.is_some_and(|labels| labels.contains_key(crate::NAMESPACE_LABEL))
    }

    /// Returns the option `device` of a volume.
    pub fn device(&self) -> Option<&'a str> {
        self.driver_options?.get("device")?.as_str()
    }

    /// Returns whether a volume's files are in the engine's directory. With options, the driver `local` mounts other
    /// storage.
    pub fn is_local(&self) -> bool {
        self.driver.is_none() && self.driver_options.is_none()
    }
}

/// Reads the fields of a `ContainerSpec`, and spells the paths of its mounts as an engine reports them for the containers.
/// `${DIRECTORY}/uploads` in a Compose file easily has two slashes.
pub(crate) fn with_clean_paths<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Map<String, Value>, D::Error> {
    let mut fields = Map::deserialize(deserializer)?;
    for mount in fields.get_mut("Mounts").and_then(Value::as_array_mut).into_iter().flatten() {
        for key in ["Source", "Target"] {
            if let Some(Value::String(path)) = mount.get_mut(key)
                && path.starts_with('/')
            {
                *path = clean_path(path);
            }
        }
    }
    Ok(fields)
}

/// Returns an absolute path without `.`, `..`, double slashes and a slash at its end.
pub fn clean_path(path: &str) -> String {
    let mut clean = PathBuf::new();
    for component in Path::new(path).components() {
        match component {
            Component::ParentDir => drop(clean.pop()),
            other => clean.push(other),
        }
    }
    clean.display().to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::ContainerSpec;

    #[test]
    fn a_path_has_one_spelling() {
        for (written, clean) in [
            ("/srv/bü cher", "/srv/bü cher"),
            ("/srv/x/", "/srv/x"),
            ("//srv//x", "/srv/x"),
            ("/srv/./app/../x", "/srv/x"),
            ("/..", "/"),
            ("shop_db..data", "shop_db..data"),
        ] {
            let spec = json!({"Mounts": [{"Source": written, "Target": written}]});
            let spec: ContainerSpec = serde_json::from_value(spec).unwrap();
            let mount = spec.mounts().next().unwrap();
            assert_eq!([mount.source, mount.target], [clean; 2]);
        }
    }
}
