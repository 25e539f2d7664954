//! The values that are fine on a laptop, and must not reach production by accident.

use std::collections::BTreeSet;

use skep_model::Reason;

use super::{
    dotenv::DEFAULT_NAME,
    fault::Place,
    interpolate::Unset,
    oversights::list_entries,
    secret_sources::SecretSources,
    yaml::{Content, Node},
};

/// The key at the top of a Compose file that lists the secret files and env files which may be in images and in git.
pub const PUBLIC_FILES_KEY: &str = "x-skep-public-files";

/// The number of variables from [`DEFAULT_NAME`] that a message names.
const NAMED_VARIABLES: usize = 3;

/// Returns the place that marks a value from [`DEFAULT_NAME`], so that it is recognized after all merges.
pub(super) fn place_in_default_env() -> Place {
    Place { file: DEFAULT_NAME.into(), line: 1 }
}

/// Returns the leaks of the merged files.
pub(super) fn list_leaks(whole: &Node, unset: &Unset, secrets: &SecretSources) -> Vec<Reason> {
    let remaining = unset.iter().filter(|(_, place)| has_value_at(whole, place));
    let of_variables = BTreeSet::from_iter(remaining.map(|(name, _)| name)).into_iter().map(|name| {
        let fix = format!(
            "set it in the environment, or in a file for production, such as .env.prod, that the stack's option \
             `env-file` names; write ${{{name}:-}} for an empty value"
        );
        Reason::new(format!("the variable {name} is not set, so the hosts get an empty value"), fix.into())
    });
    let of_env_files = secrets.incomplete_lines.take().into_iter().map(|place| {
        let fix = "set that variable, write ${NAME:-} for an empty value, or keep the `$` with single quotes";
        Reason::new(format!("{place} refers to a variable that is not set"), fix.into())
    });
    of_variables.chain(of_env_files).chain(list_default_env(whole)).collect()
}

/// Returns whether a line has left a value. A later file may have replaced it, or its service may have another profile.
fn has_value_at(node: &Node, place: &Place) -> bool {
    match &node.content {
        Content::Scalar { .. } => node.place == *place,
        Content::List(items) => items.iter().any(|item| has_value_at(item, place)),
        Content::Map(entries) => entries.iter().any(|entry| has_value_at(&entry.value, place)),
    }
}

/// Names the services that keep variables from [`DEFAULT_NAME`], without the values.
fn list_default_env(whole: &Node) -> impl Iterator<Item = Reason> {
    list_entries(whole.get("services")).iter().filter_map(|service| {
        let variables = list_entries(service.value.get("environment")).iter();
        let kept = Vec::from_iter(variables.filter(|one| one.value.place == place_in_default_env()));
        let mut names = Vec::from_iter(kept.iter().take(NAMED_VARIABLES).map(|one| &*one.key));
        names.extend((kept.len() > NAMED_VARIABLES).then_some("…"));
        let text = format!(
            "{}: the hosts get {} from {DEFAULT_NAME}, which is usually for development",
            kept.first()?.place,
            names.join(", ")
        );
        let fix = format!(
            "give {} `env_file: !override [.env.prod]` in a later Compose file; only if {DEFAULT_NAME} has the values for \
             production, name it with the option `env-file`",
            service.key
        );
        Some(Reason::new(text, fix.into()))
    })
}
