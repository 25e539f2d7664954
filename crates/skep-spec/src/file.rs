//! `skep.toml`: the desired state of a cluster, in a file that can be kept with the files of its services.
//!
//! Unknown keys and wrong types are errors, with their position and the most similar key. Omitted values stay
//! unchanged, or get a default.
//!
//! [`ClusterFile`](crate::ClusterFile) converts a file to a [`ClusterSpec`](crate::ClusterSpec), and [`File::describe`] a cluster to a file.

mod backup;
mod describe;
mod engine;
mod error;
mod host;
mod machine;
mod network;
mod node;
mod production;
mod swarm;
pub(crate) mod versions;
mod written;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use skep_machine::DriverKind;
use skep_model::{ClusterName, Port};

pub(crate) use self::host::ResolvedHost;
pub(crate) use self::{
    backup::WrittenBackup,
    node::{DEFAULT_MANAGERS, DEFAULT_WORKERS},
    production::{EDITION, ProductionKeys, WrittenProxy},
};
pub use self::{
    engine::Engine,
    error::FileError,
    host::Address,
    machine::Machine,
    node::{Availability, Node, Nodes},
    swarm::{InitialSettings, Settings},
};

/// The name of the file.
pub const NAME: &str = "skep.toml";

/// An example to start with.
pub const STARTER: &str = include_str!("file/starter.toml");

/// A cluster. Paths are relative to the file's directory.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct File {
    /// The name of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub name: Option<ClusterName>,
    /// The driver of its machines: container, qemu or virtualbox, or ssh for existing hosts. Selected
    /// automatically if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub driver: Option<DriverKind>,
    /// The network of the machines: 192.168.99.0/24.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub subnet: Option<Ipv4Net>,
    /// Ports that every machine publishes at its address: "8080", "8080:80", "53/udp".
    #[serde(with = "written::list", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<String>")]
    pub publish: Vec<Port>,
    /// CA certificates that every machine trusts, and no others: PEM or DER files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_certificates: Option<Vec<PathBuf>>,
    /// Images to load onto every machine: from this host's engine, or archives.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub images: Vec<String>,
    /// Whether the cluster has a registry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registry: Option<bool>,
    /// Properties of all machines, which nodes can override.
    #[serde(skip_serializing_if = "is_default")]
    pub machine: Machine,
    /// The nodes; by default, one manager and three workers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub node: Vec<Nodes>,
    /// Settings of the swarm.
    #[serde(skip_serializing_if = "is_default")]
    pub swarm: Settings,
    /// Stacks by their names, from Compose files.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(with = "BTreeMap<String, WrittenStack>")]
    pub stack: BTreeMap<String, Stack>,
}

/// A stack's files. [`ClusterFile`](crate::ClusterFile) also has its other settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(from = "WrittenStack")]
pub struct Stack {
    /// Its Compose files. Later files override earlier ones.
    pub compose: Vec<PathBuf>,
}

/// A stack in a cluster file.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[schemars(rename = "Stack")]
pub(crate) struct WrittenStack {
    /// Its Compose files. Later files override earlier ones.
    pub(crate) compose: Vec<PathBuf>,
    /// Whether the files mean what they do for `docker stack deploy`, or for `docker compose`.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("default" = "stack"))]
    pub(crate) rules: WrittenRules,
    /// Whether to ignore keys that swarms do not support.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("default" = false))]
    pub(crate) ignore_unsupported: bool,
    /// Files with variables for the Compose files. The environment takes precedence.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) env_file: Vec<PathBuf>,
    /// The active profiles.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) profiles: Vec<String>,
    /// Whether to build services that have both `build` and `image`. Those without `image` are always built.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("default" = false))]
    pub(crate) build: bool,
    /// Whether services with one task stay on the node that has their local volumes.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("default" = true))]
    pub(crate) pin_volumes: Option<bool>,
    /// Whether the nodes get the credentials of `docker login`, to pull private images.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("default" = false))]
    pub(crate) registry_auth: bool,
    /// Whether read-only binds of the project's files are copied to nodes that have no mount of them.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("default" = false))]
    pub(crate) copy_binds: bool,
}

/// The program whose reading of Compose files counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "Rules")]
pub(crate) enum WrittenRules {
    #[default]
    Stack,
    Compose,
}

/// Returns the stacks in a file's text, with all their settings.
pub(crate) fn parse_stacks(text: &str) -> Result<BTreeMap<String, WrittenStack>, FileError> {
    #[derive(Deserialize)]
    struct Stacks {
        #[serde(default)]
        stack: BTreeMap<String, WrittenStack>,
    }
    Ok(toml::from_str::<Stacks>(text).map_err(|error| FileError::of(text, &error))?.stack)
}

impl From<WrittenStack> for Stack {
    fn from(written: WrittenStack) -> Self {
        Self { compose: written.compose }
    }
}

/// The key of a stack whose files may have keys that swarms do not support.
const IGNORE: &str = "ignore-unsupported";

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl File {
    /// Parses the text of a file.
    ///
    /// # Errors
    /// [`FileError`], with the position of the error.
    pub fn parse(text: &str) -> Result<Self, FileError> {
        let (file, _) = versions::parse_with_versions(text)?;
        ProductionKeys::parse(text)?;
        file.nodes()?;
        file.swarm.check(file.subnet)?;
        Ok(file)
    }

    /// Returns the cluster's name from a file's text, if it has one. Ignores other errors in the file.
    ///
    /// # Errors
    /// [`FileError`] for invalid TOML, or an invalid name.
    pub fn name_in(text: &str) -> Result<Option<ClusterName>, FileError> {
        #[derive(Deserialize)]
        struct Named {
            name: Option<ClusterName>,
        }
        let named: Named = toml::from_str(text).map_err(|error| FileError::of(text, &error))?;
        Ok(named.name)
    }

    /// Returns the stacks in a file's text whose Compose files may have keys that swarms do not support.
    ///
    /// # Errors
    /// [`FileError`] for invalid TOML.
    pub fn ignoring_unsupported(text: &str) -> Result<BTreeSet<String>, FileError> {
        let file: toml::Table =
            toml::from_str(text).map_err(|error| FileError::of(text, &error))?;
        let stacks = file.get("stack").and_then(toml::Value::as_table);
        let ignoring = |stack: &toml::Value| stack.get(IGNORE).and_then(toml::Value::as_bool);
        let ignoring =
            stacks.into_iter().flatten().filter(|(_, stack)| ignoring(stack) == Some(true));
        Ok(ignoring.map(|(name, _)| name.clone()).collect())
    }

    /// As [`File::to_text`], with the stacks that [`File::ignoring_unsupported`] has returned.
    ///
    /// # Errors
    /// As [`File::to_text`].
    pub fn to_text_ignoring(&self, stacks: &BTreeSet<String>) -> Result<String, FileError> {
        let write = |(name, stack): (&String, &Stack)| {
            let compose = stack.compose.clone();
            let ignore_unsupported = stacks.contains(name);
            (name.clone(), WrittenStack { compose, ignore_unsupported, ..WrittenStack::default() })
        };
        self.to_text_with(
            &self.stack.iter().map(write).collect(),
            &Default::default(),
            &ProductionKeys::default(),
        )
    }

    pub(crate) fn to_text_with(
        &self,
        stacks: &BTreeMap<String, WrittenStack>,
        engines: &skep_access::engine_versions::EngineVersions,
        production: &ProductionKeys,
    ) -> Result<String, FileError> {
        let whole = |error: toml::ser::Error| FileError::Whole(error.to_string());
        let mut file = toml::Table::try_from(self).map_err(whole)?;
        if let Some(section) = file.get_mut("stack") {
            *section = toml::Value::try_from(stacks).map_err(whole)?;
        }
        file.extend(toml::Table::try_from(production).map_err(whole)?);
        let nodes = file.get_mut("node").and_then(toml::Value::as_array_mut).into_iter().flatten();
        for node in nodes.filter_map(toml::Value::as_table_mut) {
            // Only nodes that are listed individually get these keys.
            let Some(name) = node.get("name").and_then(|name| name.as_str()?.parse().ok()) else {
                continue;
            };
            if let Some(version) = engines.of(&name) {
                node.insert(versions::KEY.into(), version.to_string().into());
            }
            if let Some(address) = production.addresses.get(&name) {
                node.insert(network::ADDRESS.into(), address.to_string().into());
            }
        }
        toml::to_string_pretty(&file).map_err(whole)
    }

    /// Returns the file as text. Omits default values.
    ///
    /// # Errors
    /// [`FileError`] for a value that TOML does not support.
    pub fn to_text(&self) -> Result<String, FileError> {
        toml::to_string_pretty(self).map_err(|error| FileError::Whole(error.to_string()))
    }

    /// Returns the JSON schema of the file, for editors.
    pub fn schema() -> serde_json::Value {
        ProductionKeys::add_to_schema(versions::add_to_schema(
            schemars::schema_for!(File).to_value(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use skep_model::{Role, Size};

    use super::*;

    const WHOLE: &str = r#"
        name = "lab"
        driver = "qemu"
        subnet = "192.168.99.0/24"
        publish = ["8080:80", "53/udp"]
        ca-certificates = ["root.crt"]
        images = ["nginx:1.26"]
        registry = true
        machine = { memory = "2G", cpus = 2 }
        swarm = { autolock = true, certificate-expiry = "90days", task-history = 3 }

        [[node]]
        name = "boss"
        role = "manager"
        availability = "drain"
        labels = { zone = "a" }

        [[node]]
        name = "worker"
        count = 3
        memory = 512

        [stack.shop]
        compose = ["compose.yaml"]
    "#;

    #[test]
    fn a_whole_file_is_understood_and_written_again() {
        let file = File::parse(WHOLE).unwrap();
        let nodes = file.nodes().unwrap();
        let names: Vec<_> = nodes.iter().map(|node| node.name.as_str()).collect();
        assert_eq!(names, ["boss", "worker1", "worker2", "worker3"]);
        assert_eq!((nodes[0].role, nodes[1].role), (Role::Manager, Role::Worker));
        assert_eq!(nodes[0].size, Size { memory: Some(2 << 30), cpus: Some(2), disk: None });
        assert_eq!(nodes[1].size.memory, Some(512 << 20));
        assert_eq!(file.swarm.certificate_expiry, Some(Duration::from_secs(90 * 86_400)));
        assert_eq!(File::parse(&file.to_text().unwrap()).unwrap(), file);
        let name = |text| File::name_in(text).map(|name| name.map(|name| name.to_string()));
        assert_eq!(name("name = \"lab\"\nwrong = 1"), Ok(Some("lab".into())));
        assert_eq!(name("wrong = 1"), Ok(None));
        assert!(name("name = \"lab\"\n[[node]").is_err() && name("name = \"-\"").is_err());
    }

    #[test]
    fn a_stack_may_ignore_what_no_swarm_supports() {
        let text = format!("{WHOLE}\nignore-unsupported = true\n[stack.b]\ncompose = []\n");
        let file = File::parse(&text).unwrap();
        let ignoring = File::ignoring_unsupported(&text).unwrap();
        assert_eq!(ignoring, ["shop".to_owned()].into());
        let written = file.to_text_ignoring(&ignoring).unwrap();
        assert_eq!(File::parse(&written).unwrap(), file);
        assert_eq!(File::ignoring_unsupported(&written).unwrap(), ignoring);
        let wrong = text.replace("= true\n[stack.b]", "= 3\n[stack.b]");
        assert!(File::parse(&wrong).unwrap_err().to_string().contains("line "), "{wrong}");
    }

    #[test]
    fn nothing_is_the_usual_four() {
        let nodes = File::default().nodes().unwrap();
        let names: Vec<_> = nodes.iter().map(|node| node.name.as_str()).collect();
        assert_eq!(names, ["manager1", "worker1", "worker2", "worker3"]);
        assert_eq!(File::default().to_text().unwrap(), "");
    }

    #[test]
    fn mistakes_have_a_place_and_the_nearest_key() {
        let wrong = |text: &str| File::parse(text).unwrap_err().to_string();
        let cases = [
            ("name = \"lab\"\nworker = 3\n", "line 2, column 1: unknown key `worker`"),
            ("[[node]]\nname = \"a\"\nlabel = {}\n", "unknown key `label`; did you mean `labels`?"),
            ("publish = [true]\n", "line 1, column 12: "),
            ("driver = \"quemu\"\n", "line 1, column 10: "),
            ("machine = { memory = \"lots\" }\n", "invalid size `lots`"),
            ("protekt = true\n", "did you mean `protect`?"),
            ("\nprotect = 'yes'\n", "line 2, column 11: "),
            ("name = \n", "line 1, column 8: "),
            ("[[node]]\nname = \"a\"\n", "no node has role = \"manager\""),
            (
                "[[node]]\nname = \"a\"\nrole = \"manager\"\n[[node]]\nname = \"a\"\n",
                "duplicate node a",
            ),
            ("[[node]]\nname = \"a\"\ncount = 1000\n", "exceed"),
            ("driver = \"ssh\"\n", "manager1 has no `host`"),
            ("[[node]]\nname = \"a\"\nhost = \"-h\"\n", "invalid host `-h`"),
            ("[[node]]\nname = \"a\"\nhost = \"h\"\n", "a has a `host`, which needs"),
            (
                "[machine]\nmounts = [\"src:/etc\"]\n",
                "line 2, column 11: cannot mount over the machine's own /etc",
            ),
            ("[swarm]\naddress-pool = [\"10.0.0.0/28\"]\n", "smaller than one subnet of /24"),
            ("[swarm]\ndata-path-port = 80\n", "invalid data-path-port 80"),
            ("[swarm]\ncertificate-expiry = \"soon\"\n", "line 2, column 22: "),
        ];
        for (text, expected) in cases {
            assert!(wrong(text).contains(expected), "{text}: {}", wrong(text));
        }
    }

    /// The file is still valid if all keys are uncommented.
    #[test]
    fn the_file_to_begin_with_is_one() {
        assert_eq!(File::parse(STARTER).unwrap().name.unwrap().as_str(), "lab");
        let is_key =
            |line: &&str| line.starts_with("# ") && (line.contains(" = ") || line.contains('['));
        let all = STARTER.lines().map(|line| if is_key(&line) { &line[2..] } else { line });
        let all: Vec<_> = all.collect();
        let file = File::parse(&all.join("\n")).unwrap();
        assert!(
            file.registry.is_some() && !file.stack.is_empty() && file.swarm.task_history.is_some()
        );
    }

    #[test]
    fn the_schema_knows_every_key() {
        let schema = File::schema();
        for key in [
            "name",
            "ca-certificates",
            "node",
            "swarm",
            "stack",
            "project",
            "protect",
            "confirm-risks",
            "safe-deploy",
            "auto-rollback",
            "known-hosts",
            "proxy",
        ] {
            assert!(schema["properties"][key].is_object(), "{key} is not in {schema}");
        }
        assert_eq!(schema["additionalProperties"], false);
        let stack = &schema["$defs"]["Stack"];
        assert!(stack["properties"]["ignore-unsupported"].is_object(), "{schema}");
    }
}
