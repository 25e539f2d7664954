//! Parses `develop.watch`. Source: <https://compose-spec.github.io/compose-spec/develop.html>.

use std::path::PathBuf;

use super::build::list_values;
use crate::stack::{
    normalize::LoadContext,
    reader::{Cursor, no_explanation},
};

/// The reaction to a changed file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchAction {
    Rebuild,
    Restart,
    Sync,
    SyncAndRestart,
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
    let target = fields.take("target").and_then(|cursor| cursor.text()).map(PathBuf::from);
    let (ignore, include) =
        (list_values(fields.take("ignore")), list_values(fields.take("include")));
    let initial_sync =
        fields.take("initial_sync").and_then(|one| one.boolean()).unwrap_or_default();
    // `docker compose config` adds it to every rule.
    fields.take("exec");
    fields.end(no_explanation);
    let (Some(action), Some(path)) = (action, path) else {
        return cursor.report("a rule needs `action` and `path`", "");
    };
    let action = match action.word(&["rebuild", "restart", "sync", "sync+restart"])?.as_str() {
        "rebuild" if !has_build => {
            return action.report("the service has no `build`", "add it, or use `sync`");
        }
        "rebuild" => WatchAction::Rebuild,
        "restart" => WatchAction::Restart,
        _ if !target.as_ref().is_some_and(|path| path.is_absolute()) => {
            return cursor.report("missing `target`, an absolute path in the container", "");
        }
        "sync" => WatchAction::Sync,
        _ => WatchAction::SyncAndRestart,
    };
    let target =
        target.filter(|_| matches!(action, WatchAction::Sync | WatchAction::SyncAndRestart));
    let path = context.absolute(&path.text()?).into();
    Some(WatchRule { action, path, target, ignore, include, initial_sync })
}
