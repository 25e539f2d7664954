//! Warnings about valid Compose files that probably do not mean what their author thinks.

use super::{
    fault::Fault,
    reader::Faults,
    secret_sources::COMMAND_KEY,
    yaml::{Content, Entry, Node},
};

/// The extension keys that belong to a service.
const BACKUP: &str = "x-skep-backup";
const HTTPS: &str = "x-skep-https";
const PUBLIC: &str = "x-skep-public";
const SCHEDULE: &str = "x-skep-schedule";
const SCRATCH: &str = "x-skep-scratch";

pub(super) fn list_entries(node: Option<&Node>) -> &[Entry] {
    match node.map(|node| &node.content) {
        Some(Content::Map(entries)) => entries,
        _ => &[],
    }
}

/// Returns the extension that a key is with up to two typing errors.
fn find_extension(key: &str) -> Option<&'static str> {
    [BACKUP, HTTPS, PUBLIC, SCHEDULE, SCRATCH].into_iter().find(|extension| {
        key.starts_with("x-")
            && key.len() <= extension.len() + 2
            && strsim::osa_distance(&key.to_lowercase(), extension) <= 2
    })
}

fn note_extension(entry: &Entry, path: &str, is_in_service: bool, faults: &Faults) {
    let extension = find_extension(&entry.key).unwrap_or(HTTPS);
    let advice = match (entry.key == extension, is_in_service) {
        _ if path.starts_with("secrets.") && entry.key == COMMAND_KEY => return,
        _ if entry.key == COMMAND_KEY => "move it directly under the name of a secret".to_owned(),
        (false, _) if path.starts_with("secrets.") => format!("did you mean `{COMMAND_KEY}`?"),
        (true, true) => return,
        (true, false) => "move it directly under the name of a service".to_owned(),
        (false, true) => format!("did you mean `{extension}`?"),
        (false, false) => {
            format!("did you mean `{extension}`, directly under the name of a service?")
        }
    };
    faults.note(Fault::at(&entry.place, format!("this key has no effect; {advice}")).of(path));
}

/// Warns of skep's extension key at the top level of a file, unless it is an anchor that a service uses.
pub(super) fn note_top_level_extensions(file: &Node, faults: &Faults) {
    let services = list_entries(file.get("services"));
    let is_used = |anchor: &Entry| {
        let values = services.iter().flat_map(|one| {
            [Some(&one.value), one.value.get(HTTPS), one.value.get(SCHEDULE), one.value.get(BACKUP)]
        });
        values.flat_map(list_entries).any(|one| list_entries(Some(&anchor.value)).contains(one))
    };
    for entry in list_entries(Some(file)) {
        if find_extension(&entry.key).is_some() && !is_used(entry) {
            note_extension(entry, &entry.key, false, faults);
        }
    }
}

/// Warns of the misspelled and misplaced extension keys of skep in merged files.
pub(super) fn note_extensions(whole: &Node, faults: &Faults) {
    for section in list_entries(Some(whole)) {
        for member in list_entries(Some(&section.value)) {
            let path = format!("{}.{}", section.key, member.key);
            note_extensions_below(&member.value, &path, section.key == "services", faults);
        }
    }
}

fn note_extensions_below(node: &Node, path: &str, is_service: bool, faults: &Faults) {
    if let Content::List(items) = &node.content {
        for (index, item) in items.iter().enumerate() {
            note_extensions_below(item, &format!("{path}[{index}]"), false, faults);
        }
    }
    for entry in list_entries(Some(node)) {
        let path = format!("{path}.{}", entry.key);
        if entry.key.starts_with("x-skep") || find_extension(&entry.key).is_some() {
            note_extension(entry, &path, is_service, faults);
        } else if !entry.key.starts_with("x-") {
            note_extensions_below(&entry.value, &path, false, faults);
        }
    }
}
