//! Converts short forms to long ones before files are merged, and keeps line numbers: a port
//! `8080:80` and a list of `KEY=VALUE` become mappings, env files become variables.

mod variables;
pub(super) mod volume;

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet, HashSet},
    net::IpAddr,
    path::{Path, PathBuf},
    rc::Rc,
};

use skep_model::Advice;

pub(super) use self::variables::fold_files;
use self::{
    variables::read_files,
    volume::{expand_volume, is_of_windows},
};
use super::{
    fault::{Fault, Place},
    interpolate::{Environment, VariableError},
    last_wins::LastOfEach,
    options::{LoadOptions, Rules},
    reader::{Cursor, Faults},
    secret_sources::SecretSources,
    yaml::{Content, Entry, Node},
};
use crate::spec::{Ports, Words, port::MAX_PORTS};

/// Maximum total size of all files that Compose files refer to, in bytes. A secret has at most 500
/// kB, but a file may be named a thousand times.
const MAX_FILES: usize = 256 << 20;

/// Maximum number of lines in the env files of all services. A shared file counts for each service.
const MAX_ENV_LINES: usize = 1_000_000;

/// The context for normalizing.
#[derive(Debug)]
pub(super) struct LoadContext<'w> {
    pub(super) directory: &'w Path,
    pub(super) environment: &'w BTreeMap<String, String>,
    pub(super) variables: Environment<'w>,
    pub(super) secrets: &'w SecretSources,
    pub(super) faults: &'w Faults,
    pub(super) options: LoadOptions,
    /// Whether values keep their variables, and so cannot be taken apart.
    pub(super) keeps_variables: bool,
    /// As [`Workflow::paths`](super::Workflow::paths).
    pub(super) paths: Rc<RefCell<BTreeSet<PathBuf>>>,
    left: Rc<Budgets>,
}

/// What remains of the limits of a stack.
#[derive(Debug)]
struct Budgets {
    /// Bytes of referenced files.
    bytes: Cell<usize>,
    ports: Cell<usize>,
    env_lines: Cell<usize>,
}

/// Errors in a file that a Compose file refers to.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileProblem {
    #[error("the env files exceed the limit of {} bytes", MAX_FILES)]
    TooMuch,
    #[error("the env files of all services exceed the limit of {} lines", MAX_ENV_LINES)]
    TooManyLines,
    #[error(transparent)]
    Variable(#[from] VariableError),
    #[error("cannot read {}: {source}", .path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("{0}")]
    Syntax(Fault),
    #[error("{}:{line}: invalid variable name `{key}`", .path.display())]
    Name { path: PathBuf, line: usize, key: String },
}

impl<'w> LoadContext<'w> {
    pub(super) fn new(
        directory: &'w Path,
        environment: &'w BTreeMap<String, String>,
        faults: &'w Faults,
        options: LoadOptions,
        secrets: &'w SecretSources,
    ) -> Self {
        let left = Rc::new(Budgets {
            bytes: MAX_FILES.into(),
            ports: MAX_PORTS.into(),
            env_lines: MAX_ENV_LINES.into(),
        });
        let variables = Environment::new(environment, secrets);
        Self {
            directory,
            environment,
            variables,
            secrets,
            faults,
            options,
            keeps_variables: false,
            paths: Rc::default(),
            left,
        }
    }

    /// Returns the context of an extended or included file, which counts against the same limits.
    pub(super) fn for_directory<'i>(
        &'i self,
        directory: &'i Path,
        environment: &'i BTreeMap<String, String>,
    ) -> LoadContext<'i> {
        let (variables, left) = (self.variables.with_values(environment), self.left.clone());
        LoadContext { directory, environment, variables, paths: self.paths.clone(), left, ..*self }
    }

    pub(super) fn cursor(&self, node: &'w Node, path: impl Into<String>) -> Cursor<'w> {
        Cursor { node, path: path.into(), faults: self.faults }
    }

    /// Counts the bytes read.
    pub(super) fn spend(&self, bytes: usize) -> Result<(), FileProblem> {
        let left = self.left.bytes.get().checked_sub(bytes).ok_or(FileProblem::TooMuch)?;
        self.left.bytes.set(left);
        Ok(())
    }

    /// Whether a limit is exceeded that is reported only once.
    pub(super) fn is_exhausted(&self) -> bool {
        self.left.env_lines.get() == 0 || self.variables.is_exhausted()
    }

    /// Whether a short form stays as it is, since its parts are not known yet.
    fn is_open(&self, text: &str) -> bool {
        self.keeps_variables && text.contains('$')
    }

    fn report_error(
        &self,
        place: &Place,
        path: &str,
        problem: impl Into<String>,
        fix: impl Into<Advice>,
    ) {
        self.faults.add(Fault::at(place, problem).of(path).with_fix(fix));
    }

    /// Resolves a path: makes it absolute, and replaces `~`. As in docker, absolute paths stay
    /// unchanged, because a change would replace the service's tasks.
    pub(super) fn absolute(&self, path: &str) -> String {
        let home = self.environment.get("HOME");
        let is_at_home = path.starts_with('~') && self.options.rules == Rules::Compose;
        let path = match (path.strip_prefix('~'), home) {
            (Some(rest), Some(home)) => format!("{home}{rest}"),
            _ => path.to_owned(),
        };
        let is_relative = !path.starts_with('/') && !is_of_windows(&path);
        let path = if is_relative {
            clean_path(&self.directory.join(path).to_string_lossy())
        } else {
            path
        };
        if is_relative
            || is_at_home
            || self.directory.parent().is_some() && Path::new(&path).starts_with(self.directory)
        {
            self.paths.borrow_mut().insert(path.clone().into());
        }
        path
    }
}

/// Removes `.`, `..` and double slashes, as Go's `filepath.Join`.
fn clean_path(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// Normalizes a service of a file.
pub(super) fn normalize_service(node: &mut Node, path: &str, context: &LoadContext<'_>) {
    read_files(node, path, context);
    for entry in node.entries_mut() {
        let path = format!("{path}.{}", entry.key);
        let value = &mut entry.value;
        match entry.key.as_str() {
            "command" | "entrypoint" => expand_words(value, &path, context),
            "labels" | "sysctls" => expand_pairs(value, false),
            "dns" | "dns_search" | "dns_opt" | "group_add" | "security_opt" => one_is_a_list(value),
            "networks" => expand_names(value),
            "secrets" | "configs" => edit_items(value, |_, item| expand_source(item)),
            "ports" => expand_ports(value, &path, context),
            "volumes" => {
                edit_items(value, |index, item| {
                    expand_volume(item, &format!("{path}[{index}]"), context);
                });
            }
            "extra_hosts" => normalize_hosts(value),
            "healthcheck" => edit_entry(value, "test", health_test),
            "deploy" => edit_entry(value, "labels", |labels| expand_pairs(labels, false)),
            _ => {}
        }
    }
}

/// Normalizes a network, volume, secret or config of a file.
pub(super) fn normalize_object(node: &mut Node) {
    edit_entry(node, "labels", |labels| expand_pairs(labels, false));
}

pub(super) fn edit_entry(node: &mut Node, key: &str, change: impl FnOnce(&mut Node)) {
    let Content::Map(entries) = &mut node.content else { return };
    if let Some(entry) = entries.iter_mut().find(|entry| entry.key == key) {
        change(&mut entry.value);
    }
}

pub(super) fn edit_items(node: &mut Node, mut change: impl FnMut(usize, &mut Node)) {
    if let Content::List(items) = &mut node.content {
        items.iter_mut().enumerate().for_each(|(index, item)| change(index, item));
    }
}

/// The text of a scalar, unless it is null.
pub(super) fn scalar_text(node: &Node) -> Option<&str> {
    match &node.content {
        Content::Scalar { text, .. } if !node.is_null() => Some(text),
        _ => None,
    }
}

fn expand_words(node: &mut Node, path: &str, context: &LoadContext<'_>) {
    let Some(text) = scalar_text(node) else { return };
    match text.parse::<Words>() {
        Ok(Words(words)) => {
            let words = words.into_iter().map(|word| Node::text(&node.place, word)).collect();
            node.content = Content::List(words);
        }
        Err(error) => context.report_error(&node.place, path, error.to_string(), ""),
    }
}

fn health_test(node: &mut Node) {
    let Some(text) = scalar_text(node) else { return };
    let words = ["CMD-SHELL", text].map(|word| Node::text(&node.place, word));
    node.content = Content::List(words.into());
}

fn one_is_a_list(node: &mut Node) {
    if scalar_text(node).is_some() {
        let place = node.place.clone();
        let one = std::mem::replace(node, Node::null(&place));
        node.content = Content::List(vec![one]);
    }
}

/// Converts a list of `KEY=VALUE` to a mapping. `KEY` alone becomes null if `nothing` is set, else
/// an empty string. As in docker, the last entry of a key counts.
pub(super) fn expand_pairs(node: &mut Node, nothing: bool) {
    let Content::List(items) = &node.content else { return };
    let mut entries = LastOfEach::default();
    for item in items {
        // Other values stay a list, which the reader rejects.
        let Some(text) = scalar_text(item) else { return };
        let (key, value) = match text.split_once('=') {
            Some((key, value)) => (key, Node::text(&item.place, value)),
            None if nothing => (text, Node::null(&item.place)),
            None => (text, Node::text(&item.place, "")),
        };
        entries.add(Entry { key: key.to_owned(), place: item.place.clone(), value });
    }
    node.content = Content::Map(entries.into_vec());
}

/// Converts `[front, back]` to `{front: null, back: null}`.
pub(super) fn expand_names(node: &mut Node) {
    let Content::List(items) = &node.content else { return };
    let mut known = HashSet::new();
    let mut entries: Vec<Entry> = Vec::new();
    for item in items {
        let Some(text) = scalar_text(item) else { return };
        if known.insert(text) {
            let (key, place) = (text.to_owned(), item.place.clone());
            entries.push(Entry { key, value: Node::null(&place), place });
        }
    }
    node.content = Content::Map(entries);
}

fn expand_source(node: &mut Node) {
    if let Some(source) = scalar_text(node) {
        *node = Node::map(&node.place, vec![("source", Node::text(&node.place, source))]);
    }
}

fn expand_ports(node: &mut Node, path: &str, context: &LoadContext<'_>) {
    let Content::List(items) = &mut node.content else { return };
    let mut long = Vec::new();
    for (index, item) in std::mem::take(items).into_iter().enumerate() {
        let Some(text) = scalar_text(&item).filter(|text| !context.is_open(text)) else {
            long.push(item);
            continue;
        };
        let place = &item.place;
        let left = context.left.ports.get();
        let (address, ports) = split_address(text);
        match ports.parse::<Ports>() {
            Ok(ports) if ports.count() > left => {
                let problem = format!("`{text}` exceeds the limit of {MAX_PORTS} published ports");
                context.report_error(place, &format!("{path}[{index}]"), problem, "publish fewer");
            }
            Ok(ports) => long.extend(ports.iter().map(|port| {
                context.left.ports.set(context.left.ports.get().saturating_sub(1));
                let text = |text: String| Node::text(place, text);
                let mut long = vec![
                    ("target", text(port.target_port.to_string())),
                    ("published", text(port.published_port.to_string())),
                    ("protocol", text(port.protocol.to_string())),
                    ("mode", text(port.publish_mode.to_string())),
                ];
                long.extend(address.map(|address| ("host_ip", text(address.to_string()))));
                Node::map(place, long)
            })),
            Err(error) => {
                context.report_error(place, &format!("{path}[{index}]"), error.to_string(), "");
            }
        }
    }
    *items = long;
}

/// Splits `ADDRESS:PUBLISHED:TARGET`. The address `0.0.0.0` is none, because services listen on all addresses.
fn split_address(port: &str) -> (Option<IpAddr>, &str) {
    let Some((at, _)) = port.rmatch_indices(':').nth(1) else { return (None, port) };
    match strip_brackets(&port[..at]).parse::<IpAddr>() {
        Ok(address) => (Some(address).filter(|one| !one.is_unspecified()), &port[at + 1..]),
        Err(_) => (None, port),
    }
}

/// Converts `host: address`, or a list of `host=address`, to a list of `host:address`.
fn normalize_hosts(node: &mut Node) {
    match &mut node.content {
        Content::Map(entries) => {
            // As docker, which sorts `host:address`: `web1` comes before `web`. Another order would
            // replace the tasks.
            entries.sort_by_cached_key(|entry| format!("{}:", entry.key));
            let host = |entry: &Entry| {
                let address = scalar_text(&entry.value)?;
                Some(Node::text(&entry.place, format!("{}:{}", entry.key, strip_brackets(address))))
            };
            // Entries without an address stay a mapping, which the reader rejects.
            if let Some(hosts) = entries.iter().map(host).collect() {
                node.content = Content::List(hosts);
            }
        }
        Content::List(items) => {
            for item in items {
                let Some(text) = scalar_text(item) else { continue };
                let both = text.split_once('=').or_else(|| text.split_once(':'));
                if let Some((host, address)) = both {
                    *item = Node::text(&item.place, format!("{host}:{}", strip_brackets(address)));
                }
            }
        }
        Content::Scalar { .. } => {}
    }
}

/// Removes the brackets of an IPv6 address.
fn strip_brackets(address: &str) -> &str {
    let inner = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    inner.filter(|inner| !inner.is_empty()).unwrap_or(address)
}
