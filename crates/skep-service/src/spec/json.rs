//! Edits JSON in place: other fields keep their value and position.

use serde_json::{Map, Value, json};

use crate::spec::command::Command;

/// The object under `key`, created if missing.
pub(super) fn ensure_object<'a>(value: &'a mut Value, key: &str) -> &'a mut Value {
    let slot = &mut value[key];
    if slot.is_null() {
        *slot = json!({});
    }
    slot
}

pub(super) fn set_if_some(value: &mut Value, key: &str, to: Option<impl Into<Value>>) {
    if let Some(to) = to {
        value[key] = to.into();
    }
}

/// The list under `key`; empty if missing.
pub(super) fn list_at(value: &Value, key: &str) -> Vec<Value> {
    value[key].as_array().cloned().unwrap_or_default()
}

/// The strings under `key`.
pub(super) fn strings_at(value: &Value, key: &str) -> Vec<String> {
    let texts = value[key].as_array().map(Vec::as_slice).unwrap_or_default();
    texts.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// The string under `key`; empty if missing.
pub(super) fn text_at<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap_or_default()
}

/// Removes and adds entries of the map under `key`; unchanged if both are empty.
pub(super) fn edit_map<'a>(
    value: &mut Value,
    key: &str,
    remove: &[String],
    add: impl IntoIterator<Item = (&'a str, &'a str)>,
) {
    let mut add = add.into_iter().peekable();
    if add.peek().is_none() && (remove.is_empty() || !value[key].is_object()) {
        return;
    }
    if let Some(map) = ensure_object(value, key).as_object_mut() {
        // As in docker, remove entries before adding others.
        for gone in remove {
            map.shift_remove(gone);
        }
        map.extend(add.map(|(key, value)| (key.to_owned(), Value::from(value))));
    }
}

/// Removes and adds strings under `key`. For a new service, keeps order and duplicates, else sorts
/// them and removes duplicates.
pub(super) fn edit_strings(
    value: &mut Value,
    key: &str,
    remove: &[String],
    add: impl IntoIterator<Item = String>,
    command: Command,
) {
    let mut add = add.into_iter().peekable();
    if add.peek().is_none() && remove.is_empty() {
        return;
    }
    let mut all = strings_at(value, key);
    all.extend(add);
    all.retain(|one| !remove.contains(one));
    if command == Command::Update {
        all.sort();
    }
    let mut seen = std::collections::BTreeSet::new();
    all.retain(|one| seen.insert(one.clone()) || command != Command::Update);
    value[key] = json!(all);
}

/// An object with string values.
pub(super) fn string_map<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Value {
    let pairs = pairs.into_iter().map(|(key, value)| (key.to_owned(), Value::from(value)));
    Value::Object(pairs.collect::<Map<_, _>>())
}
