//! Merges Compose files, and writes the result as YAML that deploys the same stack.

use std::{collections::BTreeMap, path::Path};

use super::{
    fault::StackError,
    loader::{ComposeFile, Loader},
    normalize::{LoadContext, Unsupported},
    reader::Faults,
    yaml::{Content, Node},
};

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
/// [`StackError::Files`] with the mistakes of single files.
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
    let faults = Faults::default();
    let mut context = LoadContext::new(directory, environment, &faults, unsupported);
    context.keeps_variables = variables == Variables::Kept;
    let mut loader = Loader::default();
    let whole = loader.merge_files(None, sources, &context);
    let (faults, notes) = faults.into_parts();
    loader.warnings.extend(notes);
    let Some(whole) = whole.filter(|_| faults.is_empty()) else {
        return Err(loader.into_error(faults, sources));
    };
    let mut text = String::new();
    write_node(&mut text, &whole, 0, variables);
    Ok((text.trim_start().to_owned(), loader.warnings))
}

/// Writes a value after its key or dash.
fn write_node(out: &mut String, node: &Node, depth: usize, variables: Variables) {
    let begin = |out: &mut String| {
        out.push('\n');
        out.extend(std::iter::repeat_n("  ", depth));
    };
    match &node.content {
        _ if node.is_null() => out.push_str(" null"),
        Content::Scalar { text, plain } => {
            let text = match variables {
                Variables::Replaced => text.replace('$', "$$"),
                Variables::Kept => text.clone(),
            };
            out.push(' ');
            out.push_str(&format_scalar(text, *plain));
        }
        Content::List(items) if items.is_empty() => out.push_str(" []"),
        Content::Map(entries) if entries.is_empty() => out.push_str(" {}"),
        Content::List(items) => {
            for item in items {
                begin(out);
                out.push('-');
                write_node(out, item, depth + 1, variables);
            }
        }
        Content::Map(entries) => {
            for entry in entries {
                begin(out);
                out.push_str(&format_scalar(entry.key.clone(), false));
                out.push(':');
                write_node(out, &entry.value, depth + 1, variables);
            }
        }
    }
    if depth == 0 {
        out.push('\n');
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
