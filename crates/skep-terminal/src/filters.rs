//! Filters of docker's lists, `KEY=VALUE`, validated before a request.

use skep_service::api::TaskState;

/// An invalid filter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{filter}: {problem}")]
#[non_exhaustive]
pub struct FilterError {
    /// The filter as it was given.
    pub filter: String,
    pub problem: String,
    /// The form of valid filters: `KEY=VALUE with one of id, name`.
    pub expected: String,
}

impl FilterError {
    /// An error for a list whose filters have these `keys`.
    pub(crate) fn new(filter: &str, problem: &str, keys: &[&str]) -> Self {
        let expected = format!("KEY=VALUE with one of {}", keys.join(", "));
        Self { filter: filter.into(), problem: problem.into(), expected }
    }
}

/// Filter keys of a service list.
pub const SERVICES: [&str; 4] = ["id", "label", "mode", "name"];
/// Filter keys of a task list.
pub const TASKS: [&str; 5] = ["desired-state", "id", "label", "name", "node"];
/// Filter keys of a node's task list.
pub const NODE_TASKS: [&str; 5] = ["desired-state", "id", "label", "name", "service"];

/// Filter keys of a node list.
pub const NODES: [&str; 6] = ["id", "label", "membership", "name", "node.label", "role"];
/// Filter keys of a list of secrets or configs.
pub const OBJECTS: [&str; 3] = ["id", "label", "name"];
/// Filter keys of a network list.
pub const NETWORKS: [&str; 7] = ["dangling", "driver", "id", "label", "name", "scope", "type"];

/// The keys and values of `filters`; each key must be one of `known`.
///
/// # Errors
/// [`FilterError`] for the first invalid filter.
pub fn parse<'a>(
    filters: &'a [String],
    known: &'static [&'static str],
) -> Result<Vec<(&'a str, &'a str)>, FilterError> {
    let parse = |filter: &'a String| {
        let wrong = |problem: &str| FilterError::new(filter, problem, known);
        let (key, value) = filter.split_once('=').ok_or_else(|| wrong("missing `=`"))?;
        let (key, value) = (key.trim(), value.trim());
        // Use the engine's spelling: the typed word may differ in case.
        let key = known.iter().copied().find(|known| key.eq_ignore_ascii_case(known));
        let key = key.ok_or_else(|| wrong("unknown filter"))?;
        check_value(key, value).map_err(|what| wrong(&what))?;
        Ok((key, value))
    };
    filters.iter().map(parse).collect()
}

/// Filters for pruning, which the engine validates itself.
///
/// # Errors
/// [`FilterError`] for the first invalid filter.
pub fn parse_for_prune(filters: &[String]) -> Result<Vec<(&str, &str)>, FilterError> {
    let mut pairs = Vec::new();
    for filter in filters {
        let wrong = || FilterError {
            filter: filter.clone(),
            problem: "missing `=`".into(),
            expected: "label=KEY[=VALUE], label!=KEY[=VALUE] or until=TIME".into(),
        };
        pairs.push(filter.split_once('=').ok_or_else(wrong)?);
    }
    Ok(pairs)
}

fn check_value(key: &str, value: &str) -> Result<(), String> {
    let words: &[&str] = match key {
        "mode" => &["replicated", "global", "replicated-job", "global-job"],
        "desired-state" => TaskState::WORDS,
        "membership" => &["accepted", "pending"],
        "role" => &["manager", "worker"],
        _ => {
            return if value.is_empty() { Err("missing value after `=`".into()) } else { Ok(()) };
        }
    };
    // The engine ignores case, except for modes.
    let is_known = |word: &&str| match key {
        "mode" => *word == value,
        _ => word.eq_ignore_ascii_case(value),
    };
    if words.iter().any(is_known) {
        return Ok(());
    }
    Err(format!("unknown value `{value}`: use one of {}", words.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(filter: &str) -> Result<(String, String), String> {
        let filters = [filter.to_owned()];
        let parsed = parse(&filters, &SERVICES).map_err(|error| error.to_string())?;
        Ok((parsed[0].0.into(), parsed[0].1.into()))
    }

    #[test]
    fn a_filter_is_a_key_and_a_value() {
        assert_eq!(parsed("name=web").unwrap(), ("name".into(), "web".into()));
        assert_eq!(parsed("Label = a=b").unwrap(), ("label".into(), "a=b".into()));
    }

    #[test]
    fn a_filter_that_filters_nothing_is_named() {
        for (filter, what) in [
            ("name", "missing `=`"),
            ("colour=red", "unknown filter"),
            ("name=", "missing value after `=`"),
            (
                "mode=many",
                "unknown value `many`: use one of replicated, global, replicated-job, global-job",
            ),
        ] {
            assert_eq!(parsed(filter).unwrap_err(), format!("{filter}: {what}"));
        }
    }
}
