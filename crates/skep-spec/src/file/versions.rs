//! The key `engine-version` of `[machine]` and `[[node]]`. Programs construct the types of those tables, which therefore
//! cannot get a field for it.

use serde::Deserialize as _;
use serde_json::json;
use skep_access::engine_versions::EngineVersions;
use skep_model::EngineVersion;
use toml::de::{DeTable, DeValue, Deserializer};

use super::{File, FileError, error::PRODUCTION_KEYS, network::ADDRESS, node::names_of};

pub(super) const KEY: &str = "engine-version";

/// Parses a file, and its versions.
pub(crate) fn parse_with_versions(text: &str) -> Result<(File, EngineVersions), FileError> {
    let invalid = |error| FileError::of(text, &error);
    let take_version = |table: &mut DeValue<'_>| -> Result<Option<EngineVersion>, FileError> {
        let DeValue::Table(table) = table else { return Ok(None) };
        let Some(value) = table.remove(KEY) else { return Ok(None) };
        // Without quotes it is a number, and 20.10 is not 20.1.
        let written = value.get_ref().as_str().or(text.get(value.span())).unwrap_or_default();
        written
            .parse()
            .map(Some)
            .map_err(|error| FileError::at(text, value.span().start, format!("{error}")))
    };
    let mut root = DeTable::parse(text).map_err(invalid)?;
    for key in PRODUCTION_KEYS {
        root.get_mut().remove(key);
    }
    let mut versions = Vec::new();
    let mut of_entries = Vec::new();
    for (key, value) in root.get_mut().iter_mut() {
        match (&**key.get_ref(), value.get_mut()) {
            (KEY, _) => {
                return Err(FileError::at(
                    text,
                    key.span().start,
                    format!("`{KEY}` belongs in [machine] or a [[node]]"),
                ));
            }
            ("machine", table) => {
                versions.extend(take_version(table)?.map(|version| (None, version)));
            }
            ("node", DeValue::Array(entries)) => {
                for entry in entries.iter_mut() {
                    if let DeValue::Table(table) = entry.get_mut() {
                        table.remove(ADDRESS);
                    }
                }
                of_entries = entries
                    .iter_mut()
                    .map(|entry| take_version(entry.get_mut()))
                    .collect::<Result<_, _>>()?;
            }
            _ => {}
        }
    }
    let file = File::deserialize(Deserializer::from(root)).map_err(invalid)?;
    for (entry, version) in file.node.iter().zip(of_entries) {
        versions
            .extend(names_of(entry)?.into_iter().filter_map(|name| Some((Some(name), version?))));
    }
    Ok((file, EngineVersions::from_iter(versions)))
}

pub(crate) fn add_to_schema(mut schema: serde_json::Value) -> serde_json::Value {
    for table in ["Machine", "Nodes"] {
        schema["$defs"][table]["properties"][KEY] = json!({"description": "The version of its Docker Engine: \"28\", \"28.5\" or \"28.5.2\".", "type": ["string", "number"]});
    }
    schema
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_override_the_version_of_all_machines() {
        let text = "machine.engine-version = 20.10\n[[node]]\nname = 'm'\n[[node]]\nname = 'w'\ncount = 2\nengine-version = '28'";
        let versions = parse_with_versions(text).unwrap().1;
        assert_eq!(
            ["m", "w1", "w2"].map(|name| versions.of(&name.parse().unwrap()).unwrap().to_string()),
            ["20.10", "28", "28"]
        );
        for (text, expected) in [
            ("[machine]\nengine-version = true", "line 2, column 18: invalid engine version"),
            ("[machine]\nengine_version = 28", "did you mean `engine-version`?"),
            ("engine-version = 28", "belongs in [machine]"),
        ] {
            let error = parse_with_versions(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
