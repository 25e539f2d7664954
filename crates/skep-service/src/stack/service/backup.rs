//! The extension key `x-skep-backup`: the commands that dump a service's data, and load it again.

use serde_json::Value;
pub use skep_node::backup::{DUMP_LABEL, RESTORE_LABEL};

use crate::stack::reader::{Cursor, no_explanation};

const EXAMPLE: &str = "example: `x-skep-backup: {dump: pg_dump --clean --if-exists, restore: psql -1 -v ON_ERROR_STOP=1}`";

/// Writes the labels to a service's specification.
pub(super) fn add_labels(cursor: &Cursor<'_>, spec: &mut Value) {
    let Some(mut fields) = cursor.fields() else { return };
    for (key, label) in [("dump", DUMP_LABEL), ("restore", RESTORE_LABEL)] {
        match fields.take(key).map_or(Some(String::new()), |command| command.text()) {
            Some(command) if command.trim().is_empty() => {
                cursor.report::<()>(format!("missing `{key}` command"), EXAMPLE);
            }
            Some(command) => {
                spec["TaskTemplate"]["ContainerSpec"]["Labels"][label] = command.into();
            }
            None => {}
        }
    }
    fields.end(no_explanation);
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, path::Path};

    use crate::stack::{ComposeFile, Project};

    #[test]
    fn both_commands_become_container_labels() {
        let load = |line: &str| {
            let text = format!("services:\n  a:\n    image: a\n    {line}\n");
            let files = [ComposeFile { name: "compose.yaml".into(), text }];
            Project::load("shop", &files, Path::new("/"), &BTreeMap::new())
        };
        let project = load(r#"x-skep-backup: {dump: 'cat "$$FILE"', restore: cat >ä}"#).unwrap();
        let labels = &project.services[0].spec["TaskTemplate"]["ContainerSpec"]["Labels"];
        assert_eq!(labels["skep.backup.dump"], r#"cat "$FILE""#);
        assert_eq!(labels["skep.backup.restore"], "cat >ä");
        assert_eq!(project.warnings, [""; 0]);
        for value in [
            "a",
            "{dump: a}",
            "{restore: a}",
            "{dump: ' ', restore: a}",
            "{dump: [a], restore: a}",
            "{dump: a, restore: a, user: a}",
        ] {
            assert!(load(&format!("x-skep-backup: {value}")).is_err(), "{value}");
        }
        let warnings = load("x-skep-backups: {}").unwrap().warnings;
        assert!(warnings[0].contains("did you mean `x-skep-backup`"), "{warnings:?}");
    }
}
