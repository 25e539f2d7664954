//! The extension keys about a service's data. `x-skep-backup` has the commands that dump it and load it again, and the
//! paths that backups leave out. `x-skep-scratch` has the paths that are not data.

use serde_json::Value;
pub use skep_node::backup::{DUMP_LABEL, RESTORE_LABEL};

use crate::{
    kept::write_paths,
    stack::reader::{Cursor, no_explanation},
    storage::{EXCLUDE_LABEL, SEPARATOR, is_path},
};

const EXAMPLE: &str = "example: `x-skep-backup: {dump: pg_dump --clean --if-exists, restore: psql -1 -v ON_ERROR_STOP=1}`";

/// Writes the labels to a service's specification.
pub(super) fn add_labels(cursor: &Cursor<'_>, spec: &mut Value) {
    let Some(mut fields) = cursor.fields() else { return };
    let excluded = fields.take("exclude");
    excluded.iter().for_each(|paths| add_paths(paths, EXCLUDE_LABEL, spec));
    let commands = [("dump", DUMP_LABEL), ("restore", RESTORE_LABEL)];
    let commands = commands.map(|(key, label)| (key, label, fields.take(key)));
    let has_dump = excluded.is_none() || commands.iter().any(|(.., command)| command.is_some());
    for (key, label, command) in commands.into_iter().filter(|_| has_dump) {
        match command.map_or(Some(String::new()), |command| command.text()) {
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

/// Writes a list of paths in the containers to a label of the service, which replaces no task.
pub(super) fn add_paths(cursor: &Cursor<'_>, label: &str, spec: &mut Value) {
    let read = |item: &Cursor<'_>| match item.text()? {
        path if is_path(&path) && !path.contains(SEPARATOR) => Some(path),
        path => item.report(
            format!("invalid path `{path}`"),
            "use the absolute path of a mount in the container, such as /var/cache/app",
        ),
    };
    let paths = Vec::from_iter(cursor.items().unwrap_or_default().iter().filter_map(read));
    write_paths(spec, label, paths.iter().map(String::as_str));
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
        let lists = "x-skep-backup: {exclude: [/media, /big]}\n    x-skep-scratch: [/work]";
        let labels = &load(lists).unwrap().services[0].spec["Labels"];
        assert_eq!(labels["skep.backup.exclude"], "/big:/media");
        assert_eq!(labels["skep.data.scratch"], "/work");
        for value in [
            "{exclude: [media]}",
            "{exclude: ['/srv:/media']}",
            "{exclude: [/media], dump: a}",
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
