//! The other objects of a stack: networks, volumes, secrets and configs.

use std::{collections::BTreeMap, fmt, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ipnet::IpNet;
use serde_json::{Map, Value, json};
use skep_read::limit;

use super::{
    NAMESPACE_LABEL,
    fault::Place,
    normalize::LoadContext,
    reader::{Cursor, no_explanation},
    scoped_name,
    secret_sources::{
        COMMAND_KEY, ENABLE_DECRYPTION, SecretKind, has_encrypted_name, is_ciphertext,
    },
    yaml::Content,
};
use crate::spec::{DriverConfig, VolumeOptions, Words};

const OVERLAY: &str = "overlay";

/// Why a key beside `external` has no effect.
const EXTERNAL: &str = "external objects cannot be configured here";

/// The fix for settings that a stack's network cannot have.
const CREATE_NETWORK: &str =
    "create the network with `docker network create` and declare it external";

/// Content of a secret or config. It is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Data {
    bytes: Vec<u8>,
    is_memory_only: bool,
}

impl Data {
    /// The content, for a build that needs it.
    pub fn expose(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns whether the content is from an encrypted file or a command, and so must not be written to a disk.
    #[doc(hidden)]
    pub fn is_memory_only(&self) -> bool {
        self.is_memory_only
    }

    /// The API's JSON.
    pub(super) fn to_base64(&self) -> String {
        STANDARD.encode(&self.bytes)
    }
}

impl fmt::Debug for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Data({} bytes)", self.bytes.len())
    }
}

/// A network: the stack's own, or an external one.
#[derive(Debug, Clone, PartialEq)]
pub struct Network {
    pub name: String,
    /// Its specification; `None` if it is external.
    pub create: Option<Value>,
    pub place: Option<Place>,
}

/// A volume. Nodes create it when a task needs it.
#[derive(Debug, Clone, PartialEq)]
pub struct Volume {
    pub name: String,
    /// `VolumeOptions` of a mount, without the mount's own options.
    pub(super) options: VolumeOptions,
}

/// A secret or config: the stack's own, or an external one.
#[derive(Debug, Clone, PartialEq)]
pub struct Object {
    pub name: String,
    /// Its specification without data; `None` if it is external.
    pub create: Option<Value>,
    pub data: Option<Data>,
    /// The data's source, for messages.
    pub origin: String,
    pub place: Place,
}

impl Object {
    /// The body of the request that creates or updates it.
    pub(super) fn body(&self) -> Value {
        let mut body = self.create.clone().unwrap_or_default();
        if let Some(data) = &self.data {
            body["Data"] = data.to_base64().into();
        }
        body
    }
}

/// Labels of the stack's own objects.
pub(super) fn stack_labels(stack: &str, labels: BTreeMap<String, String>) -> Map<String, Value> {
    let mut map: Map<String, Value> =
        labels.into_iter().map(|(key, value)| (key, value.into())).collect();
    map.insert(NAMESPACE_LABEL.into(), stack.into());
    map
}

/// Parses `external` and `name`: the name in the swarm, and whether the object is external.
fn name_of(
    stack: &str,
    key: &str,
    external: Option<Cursor<'_>>,
    name: Option<Cursor<'_>>,
) -> (String, bool) {
    let mut old_name = None;
    let is_external = external.is_some_and(|cursor| match &cursor.node.content {
        // The old form `external: {name: …}`.
        Content::Map(_) => {
            if let Some(mut fields) = cursor.fields() {
                old_name = fields.take("name").and_then(|cursor| cursor.text());
                fields.end(no_explanation);
            }
            if let (Some(_), Some(name)) = (&old_name, &name) {
                name.report::<()>("duplicate name", "remove `external.name`");
            }
            true
        }
        _ => cursor.boolean().unwrap_or_default(),
    });
    let name = name.and_then(|cursor| cursor.text()).filter(|name| !name.is_empty()).or(old_name);
    let own = || if is_external { key.to_owned() } else { scoped_name(stack, key) };
    (name.unwrap_or_else(own), is_external)
}

/// Parses a member of the top-level `networks`; `None` is the implicit default network.
pub(super) fn parse_network(stack: &str, key: &str, cursor: Option<&Cursor<'_>>) -> Network {
    let cursor = cursor.filter(|cursor| !cursor.node.is_null());
    let place = cursor.map(|cursor| cursor.place().clone());
    let mut create = json!({
        "CheckDuplicate": true,
        "Driver": OVERLAY,
        "Labels": stack_labels(stack, BTreeMap::new()),
    });
    let Some((cursor, mut fields)) = cursor.and_then(|cursor| Some((cursor, cursor.fields()?)))
    else {
        return Network { name: scoped_name(stack, key), create: Some(create), place };
    };
    let (name, external) = name_of(stack, key, fields.take("external"), fields.take("name"));
    if external {
        if name == "none" {
            let problem = "services cannot use the network `none`";
            cursor.report::<()>(problem, "use an `internal` network");
        }
        let keys = ["driver", "driver_opts", "ipam", "internal", "attachable", "labels"];
        fields.ignore(&keys, EXTERNAL);
        fields.end(no_explanation);
        return Network { name, create: None, place };
    }
    if matches!(name.as_str(), "bridge" | "host" | "none" | "default") {
        let problem = format!("the network `{name}` exists on every node");
        cursor.report::<()>(problem, "declare it `external: true`, or use another `name`");
    }
    if let Some(cursor) = fields.take_word("driver") {
        if let Some("bridge" | "host" | "none" | "null" | "macvlan" | "ipvlan") =
            cursor.text().as_deref()
        {
            let problem = "services need a swarm network, but this driver creates a local one";
            cursor.report::<()>(problem, "remove it: a stack's networks are overlay networks");
        }
        create["Driver"] = cursor.text().into();
    }
    for (key, flag) in [("internal", "Internal"), ("attachable", "Attachable")] {
        if let Some(true) = fields.take(key).and_then(|cursor| cursor.boolean()) {
            create[flag] = true.into();
        }
    }
    if let Some(options) = fields.take("driver_opts").and_then(|cursor| cursor.pairs()) {
        create["Options"] = json!(options);
    }
    if let Some(labels) = fields.take("labels").and_then(|cursor| cursor.pairs()) {
        create["Labels"] = stack_labels(stack, labels).into();
    }
    if let Some(ipam) = fields.take("ipam").and_then(|cursor| parse_ipam(&cursor)) {
        create["IPAM"] = ipam;
    }
    fields.ignore_if("enable_ipv4", "it is the default", |cursor| cursor.boolean() == Some(true));
    fields.ignore_if("enable_ipv6", "it is the default", |cursor| cursor.boolean() == Some(false));
    fields.end(|key| match key {
        "enable_ipv4" => Some(("the networks of a swarm always have IPv4", "remove it")),
        "enable_ipv6" => Some((
            "docker does not support it for stack networks",
            "create the network with `docker network create --ipv6` and declare it external",
        )),
        _ => None,
    });
    Network { name, create: Some(create), place }
}

/// Adds a field if it has a value.
fn insert_if_some(map: &mut Map<String, Value>, key: &str, value: Option<impl Into<Value>>) {
    if let Some(value) = value {
        map.insert(key.to_owned(), value.into());
    }
}

fn parse_ipam(cursor: &Cursor<'_>) -> Option<Value> {
    let mut fields = cursor.fields()?;
    let mut map = Map::new();
    insert_if_some(&mut map, "Driver", fields.take("driver").and_then(|cursor| cursor.text()));
    let pools = fields.take("config").and_then(|cursor| {
        let pool = |cursor: &Cursor<'_>| {
            let mut fields = cursor.fields()?;
            let subnet = fields.take("subnet").and_then(|cursor| parse_subnet(&cursor));
            fields.end(|_| Some(("stack networks only support `subnet`", CREATE_NETWORK)));
            Some(json!({"Subnet": subnet?}))
        };
        Some(cursor.items()?.iter().filter_map(pool).collect::<Vec<_>>())
    });
    insert_if_some(&mut map, "Config", pools);
    fields.end(|_| Some(("stack networks only support `driver` and `config`", CREATE_NETWORK)));
    Some(map).filter(|map| !map.is_empty()).map(Value::Object)
}

/// A subnet in the engine's format.
fn parse_subnet(cursor: &Cursor<'_>) -> Option<String> {
    let text = cursor.text()?;
    match text.parse::<IpNet>() {
        Ok(subnet) if subnet == subnet.trunc() => Some(subnet.to_string()),
        Ok(subnet) => {
            let fix = format!("write {}", subnet.trunc());
            cursor.report(format!("`{text}` is a host address, not a subnet"), fix)
        }
        Err(_) => cursor.report(format!("invalid subnet `{text}`"), "use a form like 10.1.0.0/24"),
    }
}

/// Labels and driver of a volume that nodes create on demand.
pub(super) fn volume_options(
    labels: Map<String, Value>,
    driver: Option<String>,
    options: Option<BTreeMap<String, String>>,
) -> VolumeOptions {
    let driver_config = (driver.is_some() || options.is_some()).then(|| DriverConfig {
        name: driver,
        options: options
            .map(|all| all.into_iter().map(|(key, value)| (key, value.into())).collect()),
    });
    VolumeOptions { labels: Some(labels), driver_config, ..VolumeOptions::default() }
}

/// Reads a member of the top-level `volumes`.
pub(super) fn parse_volume(stack: &str, key: &str, cursor: &Cursor<'_>) -> Volume {
    let own = |labels| stack_labels(stack, labels);
    if cursor.node.is_null() {
        let options = volume_options(own(BTreeMap::new()), None, None);
        return Volume { name: scoped_name(stack, key), options };
    }
    let Some(mut fields) = cursor.fields() else {
        return Volume { name: scoped_name(stack, key), options: VolumeOptions::default() };
    };
    let (name, external) = name_of(stack, key, fields.take("external"), fields.take("name"));
    if external {
        fields.end(|_| Some(("external volumes cannot be configured here", "remove this key")));
        return Volume { name, options: VolumeOptions::default() };
    }
    let driver = fields.take_word("driver").and_then(|cursor| cursor.text());
    let options = fields.take("driver_opts").and_then(|cursor| cursor.pairs());
    let option = |key| options.as_ref().and_then(|all| all.get(key)).map_or("", String::as_str);
    // `docker compose` resolves such a path. An engine would look for it in its own directory.
    if option("o") == "bind" && option("device").starts_with(['.', '~']) {
        let fix =
            format!("bind it in the service instead: `volumes: [\"{}:TARGET\"]`", option("device"));
        cursor.below("driver_opts.device").report::<()>("nodes need an absolute path", fix);
    }
    let labels = fields.take("labels").and_then(|cursor| cursor.pairs()).unwrap_or_default();
    let why = "stacks cannot create cluster volumes (CSI): declare an existing one as external";
    fields.ignore(&["x-cluster-spec"], why);
    fields.end(no_explanation);
    Volume { name, options: volume_options(own(labels), driver, options) }
}

/// Parses a member of the top-level `secrets` or `configs`, and reads its file.
pub(super) fn parse_object(
    stack: &str,
    key: &str,
    cursor: &Cursor<'_>,
    secret: bool,
    context: &LoadContext<'_>,
) -> Option<Object> {
    let mut fields = cursor.fields()?;
    let (name, external) = name_of(stack, key, fields.take("external"), fields.take("name"));
    let place = cursor.place().clone();
    if external {
        let from = ["file", "content", "environment", "driver", "driver_opts", COMMAND_KEY];
        fields.ignore(&from, EXTERNAL);
        fields.ignore(&["template_driver", "labels"], EXTERNAL);
        fields.end(no_explanation);
        return Some(Object { name, create: None, data: None, origin: String::new(), place });
    }
    let labels = fields.take("labels").and_then(|cursor| cursor.pairs()).unwrap_or_default();
    let mut create = json!({"Name": name, "Labels": stack_labels(stack, labels)});
    if let Some(template) = fields.take_word("template_driver").and_then(|cursor| cursor.text()) {
        create["Templating"] = json!({"Name": template});
    }
    let driver = if secret { fields.take_word("driver") } else { None };
    let driver_options = if secret { fields.take("driver_opts") } else { None };
    // A command replaces the other sources, of which `docker compose` requires one.
    let command = if secret { fields.take(COMMAND_KEY) } else { None };
    let sources = [
        fields.take("file"),
        fields.take("environment"),
        if secret { None } else { fields.take("content") },
        driver,
    ];
    fields.end(no_explanation);
    if command.is_none() && sources.iter().flatten().count() != 1 {
        let (what, ways) = match secret {
            true => ("secret", "file, environment, driver and external"),
            false => ("config", "file, content, environment and external"),
        };
        return cursor.report(
            format!(
                "a {what} must have one source, but this has {}",
                sources.iter().flatten().count()
            ),
            format!("use one of {ways}"),
        );
    }
    let [file, environment, content, driver] = sources;
    let limit = if secret { limit::SECRET } else { limit::CONFIG };
    let mut is_memory_only = command.is_some();
    let (data, origin) = if let Some(cursor) = command {
        (read_output(&cursor, context)?, "the output of its command".to_owned())
    } else if let Some(cursor) = file {
        let path = context.absolute(&cursor.text()?);
        let file = Path::new(&path);
        // The swarm shows the content of configs, so they are never decrypted.
        is_memory_only = secret && context.secrets.decrypts(file);
        let read = if secret {
            context.secrets.read_file(file, SecretKind::Secret, limit)
        } else {
            skep_read::bytes(file, limit)
        };
        if !is_memory_only && has_encrypted_name(file) && read.as_deref().is_ok_and(is_ciphertext) {
            let fix = if secret { ENABLE_DECRYPTION } else { "declare it as a secret" };
            cursor
                .note(format!("the file is deployed in its encrypted form; to decrypt it, {fix}"));
        }
        match read {
            Ok(data) => match context.spend(data.len()) {
                Ok(()) => (data, path),
                Err(problem) => return cursor.report(problem.to_string(), ""),
            },
            Err(error) => return cursor.report_unreadable(&path, &error),
        }
    } else if let Some(cursor) = environment {
        let name = cursor.text()?;
        is_memory_only = context.secrets.values.has_variable(&name);
        match context.environment.get(&name) {
            Some(value) => (value.clone().into_bytes(), format!("the variable {name}")),
            None => return cursor.report(format!("the variable {name} is not set"), "set it"),
        }
    } else if let Some(cursor) = content {
        (cursor.text()?.into_bytes(), cursor.place().to_string())
    } else {
        let plugin = driver?.text()?;
        create["Driver"] = json!({"Name": plugin});
        if let Some(options) = driver_options.and_then(|cursor| cursor.pairs()) {
            create["Driver"]["Options"] = json!(options);
        }
        let origin = format!("the driver {plugin}");
        return Some(Object { name, create: Some(create), data: None, origin, place });
    };
    // Check both now. The engine would reject them after a part of the stack was created.
    let size = data.len() as u64;
    let what = if secret { "secret" } else { "config" };
    if size == 0 {
        return cursor.report(format!("{origin} is empty: a {what} needs content"), "");
    }
    if size > limit {
        let problem = format!("{origin} has {size} bytes; the limit for a {what} is {limit}");
        return cursor.report(problem, "");
    }
    let data = Some(Data { bytes: data, is_memory_only });
    Some(Object { name, create: Some(create), data, origin, place })
}

/// Returns the output of the command at `cursor`, which is a list of words or a line without a shell.
fn read_output(cursor: &Cursor<'_>, context: &LoadContext<'_>) -> Option<Vec<u8>> {
    if context.secrets.values.occur_in(cursor.node) {
        return cursor.report(
            "a command cannot use encrypted variables, because other users see its arguments",
            "",
        );
    }
    let words: Vec<String> = match cursor.node.content {
        Content::List(_) => cursor.items()?.iter().map(Cursor::text).collect::<Option<_>>()?,
        _ => cursor.parse::<Words>()?.0,
    };
    if words.is_empty() {
        return cursor.report("the command is empty", "");
    }
    context.secrets.find_output(words).or_else(|| {
        let fix = "if you trust the Compose files, set `secret-commands = true` in the cluster file, \
                   or use --secret-commands with --compose-file";
        cursor.report("commands are not allowed as the source of a secret", fix)
    })
}
