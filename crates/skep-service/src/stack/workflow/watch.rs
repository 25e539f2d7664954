//! Parses `develop.watch`. Source: <https://compose-spec.github.io/compose-spec/develop.html>.

use std::path::{Component, Path, PathBuf};

use serde_json::{Value, json};

use super::build::list_values;
use crate::{
    spec::Words,
    stack::{
        normalize::{LoadContext, scalar_text},
        reader::{Cursor, no_explanation},
    },
};

/// The reaction to a changed file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchAction {
    Rebuild,
    Restart,
    Sync,
    SyncAndRestart,
    SyncAndExec,
}

/// A watched file or directory of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WatchRule {
    pub action: WatchAction,
    /// Absolute.
    pub path: PathBuf,
    /// The absolute path in the containers, for actions that copy.
    pub target: Option<PathBuf>,
    /// Patterns as in `.dockerignore`, relative to `path`.
    pub ignore: Vec<String>,
    /// The same for the only files that count; empty for all.
    pub include: Vec<String>,
    /// Whether all files are copied at the beginning.
    pub initial_sync: bool,
    /// The command of `sync+exec`, as the body of the Engine API's `ContainerExec`.
    pub exec: Option<Value>,
}

pub(super) fn parse_rules(
    develop: &Cursor<'_>,
    has_build: bool,
    context: &LoadContext<'_>,
) -> Option<Vec<WatchRule>> {
    let mut fields = develop.fields()?;
    let rules = fields.take("watch");
    fields.end(no_explanation);
    Some(rules?.items()?.iter().filter_map(|rule| parse_rule(rule, has_build, context)).collect())
}

fn parse_rule(
    cursor: &Cursor<'_>,
    has_build: bool,
    context: &LoadContext<'_>,
) -> Option<WatchRule> {
    let mut fields = cursor.fields()?;
    let (action, path) = (fields.take("action"), fields.take_word("path"));
    let target = fields.take_word("target").and_then(|cursor| cursor.text());
    let (ignore, include) =
        (list_values(fields.take("ignore")), list_values(fields.take("include")));
    // The second is its earlier name.
    let initial_sync = ["initial_sync", "x-initialSync"]
        .map(|key| fields.take(key).and_then(|one| one.boolean()))
        .contains(&Some(true));
    // `docker compose config` adds it to every rule.
    let exec = fields.take("exec");
    fields.end(no_explanation);
    let (Some(action), Some(path)) = (action, path) else {
        return cursor.report("a rule needs `action` and `path`", "");
    };
    let words = ["rebuild", "restart", "sync", "sync+restart", "sync+exec"];
    let action = match action.word(&words)?.as_str() {
        "rebuild" if !has_build => {
            return action.report("the service has no `build`", "add it, or use `sync`");
        }
        "rebuild" => WatchAction::Rebuild,
        "restart" => WatchAction::Restart,
        _ if target.is_none() => {
            return cursor.report("missing `target`, the path in the container", "");
        }
        "sync" => WatchAction::Sync,
        "sync+restart" => WatchAction::SyncAndRestart,
        _ => WatchAction::SyncAndExec,
    };
    let exec = match exec {
        _ if action != WatchAction::SyncAndExec => None,
        Some(exec) => Some(parse_exec(&exec, context)?),
        None => return cursor.report("missing `exec`", "add `exec: {command: …}`, or use `sync`"),
    };
    let copies = !matches!(action, WatchAction::Rebuild | WatchAction::Restart);
    let target = target.filter(|_| copies).map(|text| anchor_target(&text));
    let path = context.absolute(&path.text()?).into();
    Some(WatchRule { action, path, target, ignore, include, initial_sync, exec })
}

/// Compose unpacks the files at the container's root, so a relative target starts there.
fn anchor_target(text: &str) -> PathBuf {
    let mut target = PathBuf::from("/");
    for part in Path::new(text).components() {
        match part {
            Component::Normal(name) => target.push(name),
            Component::ParentDir => drop(target.pop()),
            _ => {}
        }
    }
    target
}

fn parse_exec(cursor: &Cursor<'_>, context: &LoadContext<'_>) -> Option<Value> {
    let mut fields = cursor.fields()?;
    let command = fields.take("command");
    let mut text = |key| fields.take(key).and_then(|cursor| cursor.text()).unwrap_or_default();
    let user = text("user");
    let directory = text("working_dir");
    let privileged = fields.take("privileged").and_then(|one| one.boolean()).unwrap_or_default();
    let complete = |variable: String| match variable.contains('=') {
        true => Some(variable),
        false => context.environment.get(&variable).map(|value| format!("{variable}={value}")),
    };
    let variables = list_values(fields.take("environment")).into_iter().filter_map(complete);
    fields.end(no_explanation);
    let words = match command {
        Some(command) if scalar_text(command.node).is_some() => command.parse::<Words>()?.0,
        Some(command) => command.items()?.iter().filter_map(Cursor::text).collect(),
        None => Vec::new(),
    };
    if words.is_empty() {
        return cursor.report("missing `command`", "");
    }
    Some(json!({
        "Cmd": words,
        "User": user,
        "WorkingDir": directory,
        "Privileged": privileged,
        "Env": Vec::from_iter(variables),
    }))
}
