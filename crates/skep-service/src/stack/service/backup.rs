//! The extension keys about a service's data. `x-skep-backup` has the commands that dump it and load it again, the
//! volumes that the dump replaces, and the paths that backups leave out.
//! `x-skep-scratch` has the paths that are not data.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_node::backup::REPLACES_LABEL;
pub use skep_node::backup::{DUMP_LABEL, RESTORE_LABEL};

use crate::{
    api::MountKind,
    kept::{read_spec, write_paths},
    stack::{
        objects::Volume,
        reader::{Cursor, no_explanation},
    },
    storage::{EXCLUDE_LABEL, SEPARATOR, is_path},
};

const EXAMPLE: &str = "example: `x-skep-backup: {dump: sqlite3 /data/app.db .dump, restore: sqlite3 -bail /data/app.db}`";

/// Writes the labels to a service's specification.
pub(super) fn add_labels(
    cursor: &Cursor<'_>,
    volumes: &BTreeMap<String, Volume>,
    spec: &mut Value,
) {
    let Some(mut fields) = cursor.fields() else { return };
    let excluded = fields.take("exclude");
    excluded.iter().for_each(|paths| add_paths(paths, EXCLUDE_LABEL, spec));
    let commands = [("dump", DUMP_LABEL), ("restore", RESTORE_LABEL)];
    let commands = commands.map(|(key, label)| (key, label, fields.take(key)));
    let replaced = fields.take("replaces");
    replaced.iter().for_each(|list| add_replaced(list, volumes, spec));
    let has_dump = excluded.is_none()
        || replaced.is_some()
        || commands.iter().any(|(.., command)| command.is_some());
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

/// Writes the paths of the volumes that the dump replaces. The user names each by its key in the file, or by that path.
fn add_replaced(cursor: &Cursor<'_>, volumes: &BTreeMap<String, Volume>, spec: &mut Value) {
    let typed = read_spec(spec);
    let written = || typed.task_template.container_spec.mounts().filter(|one| one.is_writable);
    let read = |item: &Cursor<'_>| {
        let text = item.text()?;
        let source = volumes.get(&text).map(|volume| volume.name.as_str());
        match written().find(|mount| Some(mount.source) == source || mount.target == text) {
            Some(mount) if mount.kind == MountKind::Volume && !mount.target.contains(SEPARATOR) => {
                Some(mount.target.to_owned())
            }
            // The image may declare a volume there.
            None if is_path(&text) && !text.contains(SEPARATOR) => Some(text),
            _ => item.report(
                format!("`{text}` is not a volume that the service writes to"),
                "use the name of one of its volumes, or that volume's path in the container",
            ),
        }
    };
    let paths = BTreeSet::from_iter(cursor.items().unwrap_or_default().iter().filter_map(read));
    spec["Labels"][REPLACES_LABEL] = Vec::from_iter(paths).join(SEPARATOR).into();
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
    fn a_dump_replaces_volumes_by_their_names_or_paths() {
        let read_label = |list: &str| {
            let text = format!(
                "services:\n  a:\n    image: a\n    volumes: ['rows:/rows', 'read:/read:ro', '/srv:/srv']\n    \
                 x-skep-backup: {{dump: a, restore: b, replaces: {list}}}\nvolumes: {{rows: {{name: x1}}, read: {{}}}}"
            );
            let files = [ComposeFile { name: "compose.yaml".into(), text }];
            let project = Project::load("shop", &files, Path::new("/"), &BTreeMap::new()).ok()?;
            Some(project.services[0].spec["Labels"]["skep.backup.replaces"].as_str()?.to_owned())
        };
        for (list, expected) in [
            ("[rows]", Some("/rows")),
            ("[/rows, /var/lib/mysql]", Some("/rows:/var/lib/mysql")),
            ("[]", Some("")),
            ("[read]", None),
            ("[other]", None),
            ("[/srv]", None),
            ("true", None),
        ] {
            assert_eq!(read_label(list).as_deref(), expected, "{list}");
        }
    }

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
            "{exclude: [/media], replaces: [/data]}",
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
