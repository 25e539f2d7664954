//! Reads the `env_file` and `label_file` of a service.
//!
//! `docker stack` adds a file's variables to the `environment` beside it. For `docker compose`, the `environment` of any
//! Compose file takes precedence, so they stay a mapping of their own until all files are merged.

use std::{io::ErrorKind, path::Path};

use skep_read::limit;

use super::{FileProblem, LoadContext, expand_pairs, one_is_a_list};
use crate::stack::{
    dotenv::DEFAULT_NAME,
    dotenv::parse_values,
    fault::Place,
    last_wins::LastOfEach,
    leaks::place_in_default_env,
    options::Rules,
    reader::{Cursor, no_explanation},
    yaml::{Content, Entry, Node},
};

/// The keys that name files, each with the key that gets their values.
const FILES: [(&str, &str); 2] = [("env_file", "environment"), ("label_file", "labels")];

/// A file that a service names.
struct NamedFile {
    path: String,
    is_required: bool,
    /// Whether values are verbatim, including quotes.
    is_raw: bool,
}

/// Replaces the names of files with their values. Variables without a value take it from the environment.
pub(super) fn read_files(service: &mut Node, path: &str, context: &LoadContext<'_>) {
    let is_stack = context.options.rules == Rules::Stack;
    for (key, _) in FILES {
        if let Some(files) = service.get_mut(key) {
            one_is_a_list(files);
            let cursor = context.cursor(files, format!("{path}.{key}"));
            let entries = read_entries(&cursor, is_stack && key == "env_file", context);
            files.content = Content::Map(entries);
        }
    }
    if is_stack {
        fold_file(service, FILES[0]);
    }
    let Some(Entry { place, mut value, .. }) = service.take("environment") else { return };
    expand_pairs(&mut value, true);
    // The reader rejects other values than a mapping.
    for entry in value.entries_mut() {
        // As docker's `resolveEnvironment`.
        let is_empty =
            matches!(&entry.value.content, Content::Scalar { text, .. } if text.is_empty());
        if is_stack && is_empty || entry.value.is_null() {
            match context
                .secrets
                .values
                .track(&entry.place, || context.variables.use_value(&entry.key))
            {
                Ok(Some(value)) => entry.value = Node::text(&entry.place, value),
                Ok(None) => {}
                Err(error) => context.report_error(&entry.place, path, error.to_string(), ""),
            }
        }
    }
    if let Some(own) = service.slot("environment", &place) {
        *own = value;
    }
}

/// Moves the values of a service's files under those that it sets itself.
pub(in crate::stack) fn fold_files(service: &mut Node) {
    FILES.into_iter().for_each(|keys| fold_file(service, keys));
}

fn fold_file(service: &mut Node, (from, to): (&str, &str)) {
    let Some(Entry { place, value, .. }) = service.take(from) else { return };
    let Content::Map(entries) = value.content else { return };
    if entries.is_empty() {
        return;
    }
    let Some(own) = service.slot(to, &place) else { return };
    expand_pairs(own, to == "environment");
    if own.is_null() || matches!(own.content, Content::Map(_)) {
        let mut all = LastOfEach::default();
        entries.into_iter().chain(own.entries_mut().to_vec()).for_each(|entry| all.add(entry));
        own.content = Content::Map(all.into_vec());
    }
}

fn read_entries(files: &Cursor<'_>, is_raw: bool, context: &LoadContext<'_>) -> Vec<Entry> {
    let mut all = LastOfEach::default();
    let items = if files.node.is_null() { None } else { files.items() };
    for cursor in items.into_iter().flatten() {
        let Some(file) = parse_name(&cursor, is_raw) else { continue };
        let place = cursor.place();
        let is_marked =
            !context.options.names_default_env && Path::new(&file.path).ends_with(DEFAULT_NAME);
        let secrets = &context.secrets.values;
        let own = Place { file: context.absolute(&file.path).into(), line: 1 };
        let is_encrypted = context.secrets.decrypts(Path::new(&file.path));
        if is_encrypted {
            secrets.add_place(&own);
        }
        let read = secrets.track(&own, || read_file(&file, context));
        let origin = match (secrets.has_place(&own), is_marked) {
            (true, _) => own,
            (false, true) => place_in_default_env(),
            (false, false) => place.clone(),
        };
        match read {
            Ok(found) => found.into_iter().for_each(|(key, value)| {
                if is_encrypted {
                    secrets.add_value(&value);
                }
                all.add(Entry { key, value: Node::text(&origin, value), place: place.clone() });
            }),
            Err(FileProblem::Unreadable { path, source }) => {
                cursor.report_unreadable::<()>(&path.to_string_lossy(), &source);
            }
            Err(problem) => context.report_error(place, &cursor.path, problem.to_string(), ""),
        }
    }
    all.into_vec()
}

/// Parses a path, or a mapping of the Compose specification.
fn parse_name(cursor: &Cursor<'_>, is_raw: bool) -> Option<NamedFile> {
    if !matches!(cursor.node.content, Content::Map(_)) {
        return Some(NamedFile { path: cursor.text()?, is_required: true, is_raw });
    }
    let mut fields = cursor.fields()?;
    let path = fields.take("path");
    let required = fields.take("required").map(|cursor| cursor.boolean());
    let format = fields.take("format").and_then(|format| format.word(&["raw"]));
    fields.end(no_explanation);
    Some(NamedFile {
        path: path.or_else(|| cursor.report("missing `path`, the file", ""))?.text()?,
        is_required: required.unwrap_or(Some(true))?,
        is_raw: is_raw || format.is_some(),
    })
}

fn read_file(
    file: &NamedFile,
    context: &LoadContext<'_>,
) -> Result<Vec<(String, String)>, FileProblem> {
    let path = context.absolute(&file.path);
    let path = Path::new(&path);
    // The limit is reported once.
    if context.left.env_lines.get() == 0 {
        return Ok(Vec::new());
    }
    let text = context.secrets.read_env_file(path);
    let text = match text.and_then(|text| skep_read::limit_lines(text, limit::ENV_LINE)) {
        Err(error) if error.kind() == ErrorKind::NotFound && !file.is_required => {
            return Ok(Vec::new());
        }
        Err(source) => return Err(FileProblem::Unreadable { path: path.to_owned(), source }),
        Ok(text) => text,
    };
    context.spend(text.len())?;
    context.left.env_lines.set(context.left.env_lines.get().saturating_sub(text.lines().count()));
    if context.left.env_lines.get() == 0 {
        return Err(FileProblem::TooManyLines);
    }
    match file.is_raw {
        true => parse_raw(&text, path, context),
        false => parse_values(&text, path, &context.variables).map_err(FileProblem::Syntax),
    }
}

/// `NAME=VALUE` is verbatim; `NAME` alone gets its value from the environment if set. Source: docker's `opts/file.go`.
fn parse_raw(
    text: &str,
    path: &Path,
    context: &LoadContext<'_>,
) -> Result<Vec<(String, String)>, FileProblem> {
    let mut found = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (key, value) = match line.split_once('=') {
            Some((key, value)) => (key, Some(value.to_owned())),
            None => {
                (line.trim_end(), context.variables.use_value(line.trim_end())?.map(str::to_owned))
            }
        };
        if key.is_empty() || key.contains(char::is_whitespace) {
            let key = if context.secrets.decrypts(path) { "…" } else { key };
            let (path, line) = (path.to_owned(), number + 1);
            return Err(FileProblem::Name { path, line, key: key.to_owned() });
        }
        found.extend(value.map(|value| (key.to_owned(), value)));
    }
    Ok(found)
}
