//! Merges Compose files, and writes the result as YAML that deploys the same stack, also with docker.

use std::{collections::BTreeMap, path::Path};

use super::{
    compose_rules::name_project,
    fault::StackError,
    loader::{ComposeFile, Loader},
    normalize::{LoadContext, scalar_text},
    options::{LoadOptions, Unsupported},
    reader::{Faults, parse_bool},
    schema::{ValueType, find_type},
    secret_sources::SecretSources,
    secret_values::SecretValues,
    yaml::{Content, Entry, MergeTag, Node},
};
use crate::spec::Memory;

/// Stands for a decrypted value. It is a required variable, so that a deployment of the output fails.
const PLACEHOLDER: &str = " ${ENCRYPTED_VALUE:?}";

/// How variables in a file are handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Variables {
    /// Variables are replaced by their values.
    Replaced,
    /// Variables stay unchanged.
    Kept,
}

/// The merged files, with short forms expanded, and warnings. The arguments are those of
/// [`Project::load`](super::Project::load).
///
/// # Errors
/// [`StackError::Files`] with the mistakes of single files. Unknown keys are warnings.
pub fn config(
    sources: &[ComposeFile],
    directory: &Path,
    environment: &BTreeMap<String, String>,
    variables: Variables,
) -> Result<(String, Vec<String>), StackError> {
    config_with(sources, directory, environment, variables, Unsupported::Refused)
}

/// As [`config`], with a choice for unsupported keys.
///
/// # Errors
/// As [`config`].
pub fn config_with(
    sources: &[ComposeFile],
    directory: &Path,
    environment: &BTreeMap<String, String>,
    variables: Variables,
    unsupported: Unsupported,
) -> Result<(String, Vec<String>), StackError> {
    config_with_options(None, sources, directory, environment, variables, unsupported.into())
}

/// As [`config`], with the name and the options of a stack.
///
/// # Errors
/// As [`config`]; unknown keys, with the rules of `docker compose`.
pub fn config_with_options(
    stack: Option<&str>,
    sources: &[ComposeFile],
    directory: &Path,
    environment: &BTreeMap<String, String>,
    variables: Variables,
    options: LoadOptions,
) -> Result<(String, Vec<String>), StackError> {
    merge_to_text(
        stack,
        sources,
        directory,
        environment,
        variables,
        options,
        &SecretSources::default(),
    )
}

pub(super) fn merge_to_text(
    stack: Option<&str>,
    sources: &[ComposeFile],
    directory: &Path,
    environment: &BTreeMap<String, String>,
    variables: Variables,
    options: LoadOptions,
    secrets: &SecretSources,
) -> Result<(String, Vec<String>), StackError> {
    let faults = Faults::default();
    let environment = name_project(stack, environment, options.rules);
    let mut context = LoadContext::new(directory, &environment, &faults, options, secrets);
    context.keeps_variables = variables == Variables::Kept;
    let mut loader = Loader::default();
    let whole = loader.merge_files(stack, sources, &context);
    let (faults, notes) = faults.into_parts(&secrets.values);
    loader.warnings.extend(notes);
    let is_accepted = loader.accept_unknown_keys(options.rules);
    let Some(mut whole) = whole.filter(|_| faults.is_empty() && is_accepted) else {
        return Err(loader.into_error(faults, sources));
    };
    for service in whole.members_mut("services") {
        service.value.get_mut("depends_on").into_iter().for_each(complete_dependencies);
    }
    let mut text = String::new();
    write_node(&mut text, &whole, &mut Vec::new(), variables, &secrets.values);
    Ok((text.trim_start().to_owned(), loader.warnings))
}

/// `docker stack` only accepts a list of names, and `docker compose` no mapping without a `condition`.
fn complete_dependencies(node: &mut Node) {
    let Content::Map(entries) = &mut node.content else { return };
    for Entry { place, value, .. } in entries.iter_mut() {
        if let Some(condition) = value.slot("condition", place).filter(|one| one.is_null()) {
            *condition = Node::text(place, "service_started");
        }
    }
    let is_default = |option: &Entry| {
        let pair = (option.key.as_str(), scalar_text(&option.value).unwrap_or_default());
        matches!(
            pair,
            ("condition", "service_started") | ("required", "true") | ("restart", "false")
        )
    };
    if entries.iter_mut().all(|entry| entry.value.entries_mut().iter().all(is_default)) {
        let names = entries.iter().map(|entry| Node::text(&entry.place, &entry.key));
        node.content = Content::List(names.collect());
    }
}

/// Writes a value after its key or dash. `path` has its keys, and `[]` for lists.
fn write_node<'n>(
    out: &mut String,
    node: &'n Node,
    path: &mut Vec<&'n str>,
    variables: Variables,
    secrets: &SecretValues,
) {
    let depth = path.len();
    let begin = |out: &mut String| {
        out.push('\n');
        out.extend(std::iter::repeat_n("  ", depth));
    };
    out.push_str(match node.tag {
        Some(MergeTag::Reset) => " !reset",
        Some(MergeTag::Override) => " !override",
        None => "",
    });
    match &node.content {
        _ if node.is_null() => out.push_str(" null"),
        Content::Scalar { .. } if secrets.occur_in(node) => out.push_str(PLACEHOLDER),
        Content::Scalar { text, plain } => {
            let text = match variables {
                Variables::Replaced => text.replace('$', "$$"),
                Variables::Kept => text.clone(),
            };
            out.push(' ');
            out.push_str(
                &format_typed(&text, find_type(path))
                    .unwrap_or_else(|| format_scalar(text, *plain)),
            );
        }
        Content::List(items) if items.is_empty() => out.push_str(" []"),
        Content::Map(entries) if entries.is_empty() => out.push_str(" {}"),
        Content::List(items) => {
            for item in items {
                begin(out);
                out.push('-');
                path.push("[]");
                write_node(out, item, path, variables, secrets);
                path.pop();
            }
        }
        Content::Map(entries) => {
            for entry in entries {
                begin(out);
                out.push_str(&format_scalar(entry.key.clone(), false));
                out.push(':');
                path.push(&entry.key);
                write_node(out, &entry.value, path, variables, secrets);
                path.pop();
            }
        }
    }
    if depth == 0 {
        out.push('\n');
    }
}

/// Returns a value in the notation of its type, unless it has none, or is not of that type.
fn format_typed(text: &str, wanted: Option<ValueType>) -> Option<String> {
    match wanted? {
        ValueType::Boolean => parse_bool(text).map(|value| value.to_string()),
        ValueType::Number => {
            let is_number = text.replacen("0o", "0", 1).parse::<f64>().is_ok_and(f64::is_finite);
            is_number.then(|| text.to_owned())
        }
        ValueType::Bytes => text.parse::<Memory>().ok().map(|size| size.bytes().to_string()),
        ValueType::Text => Some(format_scalar(text.to_owned(), false)),
    }
}

/// A string in YAML, quoted only if necessary.
fn format_scalar(text: String, plain: bool) -> String {
    let other = ["true", "false", "yes", "no", "on", "off", "null", "y", "n"];
    let is_word = text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/')
        && !other.contains(&text.to_ascii_lowercase().as_str());
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "_./+-:@".contains(letter);
    let is_safe = text.chars().all(fits) && !text.ends_with(':') && !text.is_empty();
    let is_number = text.starts_with(|first: char| "+-.".contains(first) || first.is_ascii_digit())
        && text.bytes().any(|byte| byte.is_ascii_digit());
    match is_safe && (is_word || plain && (is_number || text.starts_with(char::is_alphabetic))) {
        true => text,
        // JSON is YAML.
        false => serde_json::Value::String(text).to_string(),
    }
}
