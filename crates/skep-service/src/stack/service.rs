//! Converts a stack's service to the `ServiceSpec` that docker's `cli/compose/convert` produces.

mod attached;
pub(super) mod backup;
mod https;
pub(super) mod public;
mod schedule;
mod security;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    IMAGE_LABEL, NAMESPACE_LABEL,
    container_keys::parse_ulimit,
    deploy::{key_values, parse_deploy, parse_labels, parse_restart, parse_span},
    mounts::parse_mount,
    normalize::LoadContext,
    objects::{Network, Object, Volume},
    reader::{Cursor, Fields, no_explanation},
    scoped_name,
    unsupported::{pass_over, service_key},
    workflow::WorkflowReader,
};
use crate::{
    api::PublishedPort,
    mask::ENCRYPTED_LABEL,
    spec::{
        CredentialSpec, FileReference, Health, Host, KeyValue, Label, Memory, Options,
        PositiveSpan, ServiceCreate, Swap, Swapping, Words,
        container::name_server,
        limits::{Refusal, find_refusals},
    },
    storage::SCRATCH_LABEL,
};

/// The objects that a service may refer to, by their names in the file.
#[derive(Debug, Default)]
pub(super) struct Declared {
    pub(super) networks: BTreeMap<String, Network>,
    pub(super) volumes: BTreeMap<String, Volume>,
    pub(super) secrets: BTreeMap<String, Object>,
    pub(super) configs: BTreeMap<String, Object>,
}

/// A desired service of a stack.
#[derive(Debug, Clone, PartialEq)]
pub struct StackService {
    /// Its name in the swarm: `web_front`.
    pub name: String,
    pub image: String,
    /// The `ServiceSpec`, with networks by name, and secrets and configs without IDs.
    pub spec: Value,
}

/// Parses the service `key` of `stack`, and adds the names of its networks to `used`.
pub(super) fn parse_service(
    stack: &str,
    key: &str,
    cursor: &Cursor<'_>,
    declared: &Declared,
    context: &LoadContext<'_>,
    used: &mut BTreeSet<String>,
    reader: Option<&mut WorkflowReader>,
) -> Option<StackService> {
    let mut fields = cursor.fields()?;
    let image_cursor = fields.take("image");
    let mut image = image_cursor.as_ref().and_then(Cursor::text).unwrap_or_default();
    let name = scoped_name(stack, key);
    if let Some(reader) = reader {
        reader.read_service(&name, &mut image, cursor, &mut fields, &declared.secrets, context);
        // Read once all services are known.
        fields.take("depends_on");
    }
    let mut service = ServiceCreate {
        name: Some(name.clone()),
        image: image.clone(),
        ..ServiceCreate::default()
    };
    if let Some(cursor) = fields.take("deploy") {
        if cursor.node.get("restart_policy").is_some_and(|policy| !policy.is_null()) {
            fields.ignore(&["restart"], "`deploy.restart_policy` takes precedence");
        }
        parse_deploy(&cursor, &mut service);
    }
    if let Some(restart) = fields.take_word("restart").and_then(|cursor| parse_restart(&cursor)) {
        service.options.restart = restart;
    }
    let options = &mut service.options;
    options.labels.extend([new_label(NAMESPACE_LABEL, stack), new_label(IMAGE_LABEL, &image)]);
    if let Some(cursor) = fields.take("logging") {
        parse_logging(&cursor, options);
    }
    options.networks =
        attached::parse_networks(stack, key, fields.take("networks"), cursor, declared, used);
    let ports = attached::parse_ports(fields.take("ports"));
    parse_container(stack, &mut fields, declared, context, &mut service);
    let memory = service.options.resources.limit_memory;
    let limit = fields.take("memswap_limit").and_then(|cursor| parse_swap(&cursor, memory));
    let swappiness = fields.take("mem_swappiness").and_then(|cursor| cursor.integer());
    if let Some(cursor) = fields.take_word("platform") {
        service.options.constraints.extend(parse_platform(&cursor).into_iter().flatten());
    }
    let security =
        fields.take("security_opt").and_then(|cursor| cursor.items()).unwrap_or_default();
    if let Some(cursor) = fields.take("depends_on") {
        cursor.note(
            "a swarm does not order service starts; services must wait for their dependencies",
        );
    }
    let backup = fields.take("x-skep-backup");
    let scratch = fields.take("x-skep-scratch");
    let route = fields.take("x-skep-https");
    let public = fields.take("x-skep-public");
    let schedule = fields.take("x-skep-schedule");
    pass_over(&mut fields, !image.is_empty(), context.options);
    fields.end(service_key);
    if image.is_empty() {
        return cursor.report("the service has no image", "use `image: NAME:TAG`");
    }
    let mut spec = match service.stack_spec() {
        Ok(spec) => spec,
        Err(error) => return cursor.report(error.to_string(), ""),
    };
    Swapping::new(limit, swappiness).write(&mut spec);
    // In docker's order. Duplicates without a published port are kept.
    if !ports.is_empty() {
        spec["EndpointSpec"]["Ports"] = ports.iter().map(PublishedPort::to_json).collect();
    }
    let container = &mut spec["TaskTemplate"]["ContainerSpec"];
    security
        .iter()
        .for_each(|cursor| security::parse_option(cursor, context, &mut container["Privileges"]));
    if context.secrets.values.occur_in(cursor.node) {
        container["Labels"][ENCRYPTED_LABEL] = "true".into();
    }
    backup.inspect(|cursor| backup::add_labels(cursor, &declared.volumes, &mut spec));
    scratch.inspect(|cursor| backup::add_paths(cursor, SCRATCH_LABEL, &mut spec));
    route.inspect(|route| https::add_route(&name, route, &mut spec));
    public.inspect(|cursor| public::add_label(cursor, &ports, &mut spec));
    schedule.inspect(|schedule| schedule::add_schedule(schedule, cursor, &mut spec));
    report_refusals(cursor, &spec);
    Some(StackService { name, image, spec })
}

/// Reports values that the managers would reject, at their lines.
fn report_refusals(service: &Cursor<'_>, spec: &Value) {
    for Refusal { key, value, problem, fix } in find_refusals(spec) {
        let cursor = service.below(key);
        let one = if value.is_empty() { None } else { cursor.last_of(&value) };
        one.unwrap_or(cursor).report::<()>(problem, fix);
    }
}

/// A label that a stack's objects have.
fn new_label(key: &str, value: &str) -> Label {
    Label(KeyValue { key: key.into(), value: value.into() })
}

fn parse_container(
    stack: &str,
    fields: &mut Fields<'_>,
    declared: &Declared,
    context: &LoadContext<'_>,
    service: &mut ServiceCreate,
) {
    let options = &mut service.options;
    options.container_labels = parse_labels(fields.take("labels")).collect();
    options.container_labels.push(new_label(NAMESPACE_LABEL, stack));
    let mut texts = |key: &str| fields.take(key).and_then(|cursor| cursor.texts());
    options.entrypoint = texts("entrypoint").map(Words);
    service.args = texts("command").unwrap_or_default();
    options.dns_options = texts("dns_opt").unwrap_or_default();
    options.groups = texts("group_add").unwrap_or_default();
    options.dns_search = texts("dns_search").unwrap_or_default();
    options.cap_add = texts("cap_add").unwrap_or_default();
    options.cap_drop = texts("cap_drop").unwrap_or_default();
    let mut text = |key: &str| fields.take(key).and_then(|cursor| cursor.text());
    options.hostname = text("hostname");
    options.workdir = text("working_dir");
    options.user = text("user");
    options.stop_signal = text("stop_signal");
    let mut truth = |key: &str| fields.take(key).and_then(|cursor| cursor.boolean());
    options.init = truth("init");
    options.tty = truth("tty").filter(|yes| *yes);
    options.open_stdin = truth("stdin_open").filter(|yes| *yes);
    options.read_only = truth("read_only").filter(|yes| *yes);
    options.stop_grace_period = parse_span(fields.take("stop_grace_period"));
    let servers = fields.take("dns").and_then(|cursor| name_servers(&cursor));
    options.dns = servers.unwrap_or_default();
    let env = fields.take("environment").and_then(|cursor| parse_environment(&cursor));
    options.env = env.unwrap_or_default();
    options.credential_spec = fields
        .take("credential_spec")
        .and_then(|cursor| parse_credentials(&cursor, &declared.configs));
    options.oom_score_adj = fields
        .take("oom_score_adj")
        .and_then(|cursor| cursor.integer::<i64>())
        .filter(|score| *score != 0);
    let health = fields.take("healthcheck").and_then(|cursor| parse_health(&cursor));
    options.health = health.unwrap_or_default();
    let hosts = fields.take("extra_hosts").and_then(|cursor| parse_hosts(&cursor));
    options.hosts = hosts.unwrap_or_default();
    let mounts = fields.take("volumes").and_then(|cursor| cursor.items());
    let mount = |cursor: Cursor<'_>| parse_mount(&cursor, &declared.volumes, context);
    options.mounts = mounts.into_iter().flatten().filter_map(mount).collect();
    let secrets = fields.take("secrets");
    options.secrets = parse_references(secrets, "secret", &declared.secrets);
    let configs = fields.take("configs");
    options.configs = parse_references(configs, "config", &declared.configs);
    let isolation = fields.take_word("isolation");
    options.isolation = isolation.and_then(|cursor| cursor.word(&["default", "process", "hyperv"]));
    options.sysctls = key_values(fields.take("sysctls")).collect();
    let ulimits = fields.take("ulimits").and_then(|cursor| cursor.members());
    options.ulimits = ulimits.into_iter().flatten().filter_map(parse_ulimit).collect();
}

/// `memswap_limit` includes the memory; the API's value does not.
fn parse_swap(cursor: &Cursor<'_>, memory: Option<Memory>) -> Option<Swap> {
    let both = match cursor.parse::<Swap>()? {
        Swap::Unlimited => return Some(Swap::Unlimited),
        Swap::Bytes(0) => return None,
        Swap::Bytes(both) => both,
    };
    match memory.map(Memory::bytes).filter(|memory| (1..=both).contains(memory)) {
        Some(memory) => Some(Swap::Bytes(both - memory)),
        None => cursor.report("it must be at least `mem_limit`", "set both, or `mem_limit` only"),
    }
}

/// Converts `linux/amd64` to constraints. Nodes report the architecture with the name from `uname`.
fn parse_platform(cursor: &Cursor<'_>) -> Option<[String; 2]> {
    let text = cursor.text()?;
    let machine = match text.split_once('/')? {
        (_, "amd64" | "x86_64") => "x86_64",
        (_, "arm64" | "arm64/v8" | "aarch64") => "aarch64",
        (_, "arm/v7") => "armv7l",
        (_, same @ ("ppc64le" | "s390x" | "riscv64")) => same,
        _ => {
            return cursor
                .report(format!("unknown platform `{text}`"), "use linux/amd64 or linux/arm64");
        }
    };
    let (system, _) = text.split_once('/')?;
    Some([format!("node.platform.os=={system}"), format!("node.platform.arch=={machine}")])
}

/// Sorted; a name without a value removes the image's variable.
fn parse_environment(cursor: &Cursor<'_>) -> Option<Vec<String>> {
    let variable = |(entry, cursor): (&super::yaml::Entry, Cursor<'_>)| {
        if cursor.node.is_null() {
            return Some(entry.key.clone());
        }
        Some(format!("{}={}", entry.key, cursor.value()?))
    };
    let mut all: Vec<_> = cursor.members()?.into_iter().filter_map(variable).collect();
    all.sort();
    Some(all)
}

/// Addresses of DNS servers. Empty ones are omitted, for example from an unset variable.
fn name_servers(cursor: &Cursor<'_>) -> Option<Vec<String>> {
    let server = |cursor: &Cursor<'_>| {
        let text = cursor.value().filter(|text| !text.is_empty())?;
        // An IPv6 address can have a zone: `fe80::1%eth0`.
        let (address, zone) = text.split_at(text.find('%').unwrap_or(text.len()));
        match name_server(address) {
            // Normalized, as engines since 29 return it. Else each deployment would find a change.
            Ok(address) => Some(format!("{address}{zone}")),
            Err(error) => cursor.report(error.to_string(), ""),
        }
    };
    Some(cursor.items()?.iter().filter_map(server).collect())
}

fn parse_health(cursor: &Cursor<'_>) -> Option<Health> {
    let mut fields = cursor.fields()?;
    let test_cursor = fields.take("test");
    let test = test_cursor.as_ref().and_then(Cursor::texts);
    let disabled = fields.take("disable").and_then(|cursor| cursor.boolean()).unwrap_or_default();
    let mut span = |key: &str| fields.take(key).and_then(|cursor| cursor.parse::<PositiveSpan>());
    let health = Health {
        test,
        interval: span("interval"),
        timeout: span("timeout"),
        start_period: span("start_period"),
        start_interval: span("start_interval"),
        retries: fields.take("retries").and_then(|cursor| cursor.integer::<u32>()).map(u64::from),
        none: false,
    };
    fields.end(no_explanation);
    if disabled {
        if let Some(cursor) = test_cursor {
            return cursor
                .report("a disabled health check cannot have a test", "remove one of them");
        }
        return Some(Health { none: true, ..Health::default() });
    }
    if let (Some(cursor), Some(first)) =
        (&test_cursor, health.test.as_ref().and_then(|test| test.first()))
        && !matches!(first.as_str(), "NONE" | "CMD" | "CMD-SHELL")
    {
        return cursor.report(
            format!("a test must begin with CMD, CMD-SHELL or NONE, not `{first}`"),
            "use one string to run it in a shell",
        );
    }
    Some(health)
}

fn parse_hosts(cursor: &Cursor<'_>) -> Option<Vec<Host>> {
    let host = |cursor: &Cursor<'_>| {
        let text = cursor.text()?;
        match text.split_once(':') {
            Some((name, address)) if !name.is_empty() && !address.is_empty() => {
                Some(Host { name: name.into(), address: address.into() })
            }
            _ => cursor.report(format!("invalid host entry `{text}`"), "use host=address"),
        }
    };
    Some(cursor.items()?.iter().filter_map(host).collect())
}

fn parse_credentials(
    cursor: &Cursor<'_>,
    configs: &BTreeMap<String, Object>,
) -> Option<CredentialSpec> {
    let mut fields = cursor.fields()?;
    let mut text = |key: &str| fields.take_word(key).and_then(|cursor| cursor.text());
    let (config, file, registry) = (text("config"), text("file"), text("registry"));
    fields.end(no_explanation);
    match (config, file, registry) {
        (Some(config), None, None) => match configs.get(&config) {
            Some(object) => Some(CredentialSpec::Config(object.name.clone())),
            None => report_undeclared(cursor, "config", &config),
        },
        (None, Some(file), None) => Some(CredentialSpec::File(file)),
        (None, None, Some(registry)) => Some(CredentialSpec::Registry(registry)),
        _ => cursor.report("a credential spec needs one of `config`, `file` and `registry`", ""),
    }
}

/// Reports a reference to an undeclared object.
fn report_undeclared<T>(cursor: &Cursor<'_>, kind: &str, name: &str) -> Option<T> {
    cursor.report(
        format!("undefined {kind} `{name}`"),
        format!("declare it at the top level: `{kind}s: {{{name}: …}}`"),
    )
}

/// Secrets or configs of a service, sorted by name.
fn parse_references(
    cursor: Option<Cursor<'_>>,
    kind: &str,
    declared: &BTreeMap<String, Object>,
) -> Vec<FileReference> {
    let reference = |cursor: Cursor<'_>| {
        let mut fields = cursor.fields()?;
        let source_cursor = fields.take("source");
        let source = source_cursor.as_ref().and_then(Cursor::text);
        let mut text = |key: &str| fields.take_word(key).and_then(|cursor| cursor.text());
        let (target, uid, gid) = (text("target"), text("uid"), text("gid"));
        let mode = fields.take("mode").and_then(|cursor| cursor.integer::<u32>());
        fields.end(no_explanation);
        let Some(source) = source else {
            return cursor.report(format!("missing `source`, the {kind}"), "");
        };
        let Some(object) = declared.get(&source) else {
            return report_undeclared(source_cursor.as_ref().unwrap_or(&cursor), kind, &source);
        };
        let usual = FileReference::new(&object.name, &target.unwrap_or(source));
        Some(FileReference {
            uid: uid.unwrap_or(usual.uid),
            gid: gid.unwrap_or(usual.gid),
            mode: mode.unwrap_or(usual.mode),
            ..usual
        })
    };
    let items = cursor.and_then(|cursor| cursor.items()).unwrap_or_default();
    let mut all: Vec<_> = items.into_iter().filter_map(reference).collect();
    all.sort_by(|one, other| one.source.cmp(&other.source));
    all
}

fn parse_logging(cursor: &Cursor<'_>, options: &mut Options) {
    let Some(mut fields) = cursor.fields() else { return };
    let driver = fields.take("driver").and_then(|cursor| cursor.text());
    options.log_driver = Some(driver.unwrap_or_default());
    options.log_options = key_values(fields.take("options")).collect();
    fields.end(no_explanation);
}
