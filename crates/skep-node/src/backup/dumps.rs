//! The dump commands of a service, and the volumes that its dump fills. Both kinds of backup use these rules.
//!
//! skep cannot know what a dump contains. So the files are saved beside it, unless the user has listed their volume.

use std::{collections::BTreeSet, fmt, path::Path};

use serde::{Deserialize, Serialize};
use skep_api::{Container, RestartCondition, ServiceSpec};

use super::{DUMP_LABEL, REPLACES_LABEL, RESTORE_LABEL, groups::VolumeUse};
use crate::storage::read_paths;

/// The script for `sh -c` that runs the command in [`COMMAND_VARIABLE`]. It prefers a shell in which a failure anywhere in
/// a pipeline fails the command.
pub const RUN_COMMAND: &str = r#"
for shell in sh bash ash 'busybox sh'; do
    if $shell -c 'set -o pipefail' 2>/dev/null; then exec $shell -c 'set -o pipefail; eval "$SKEP_COMMAND"'; fi
done
eval "$SKEP_COMMAND"
"#;

/// A command may contain a password, so it is not an argument.
pub const COMMAND_VARIABLE: &str = "SKEP_COMMAND";

/// A command that only succeeds if [`RUN_COMMAND`] notices the failure at the start of a pipeline.
pub const PIPELINE_PROBE: &str = "! false | true";

/// The commands that write a dump and read it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DumpCommands {
    pub dump: String,
    pub restore: String,
}

impl fmt::Debug for DumpCommands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DumpCommands").finish_non_exhaustive()
    }
}

impl DumpCommands {
    /// Reads the labels of a container. Returns `None` unless it has both commands.
    pub fn from_labels(find: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let read = |label| find(label).filter(|text| !text.is_empty());
        Some(Self { dump: read(DUMP_LABEL)?, restore: read(RESTORE_LABEL)? })
    }

    /// Returns the commands of a service.
    pub fn read(spec: &ServiceSpec) -> Option<Self> {
        let labels = spec.task_template.container_spec.rest.get("Labels")?;
        Self::from_labels(|key| Some(labels[key].as_str()?.into()))
    }

    /// Returns the command that loads a dump which these commands have written. The `present` restore command only applies
    /// if the dump command is still the same, because another may write another format.
    pub fn choose_restore<'a>(&'a self, present: Option<&'a Self>) -> &'a str {
        &present.filter(|present| present.dump == self.dump).unwrap_or(self).restore
    }
}

/// Returns whether Swarm leaves the tasks of a service down once they end. They may end before they have loaded a dump.
pub fn is_unrestarted(spec: &ServiceSpec) -> bool {
    spec.mode.is_job() || spec.task_template.restart_policy.condition == RestartCondition::None
}

/// What a service says about its dump. A worker, which cannot read services, gets this rule instead.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DumpRule {
    pub commands: DumpCommands,
    /// The paths in [`REPLACES_LABEL`]; `None` without that label.
    replaces: Option<BTreeSet<String>>,
    is_global: bool,
}

/// The volumes of a node that a restore empties before it loads a dump.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DumpedVolumes {
    pub names: BTreeSet<String>,
    /// Whether the backup leaves out their files.
    pub are_replaced: bool,
}

impl DumpRule {
    /// Returns `None` if backups take no dump of the service.
    pub fn read(spec: &ServiceSpec) -> Option<Self> {
        let commands = DumpCommands::read(spec).filter(|_| !is_unrestarted(spec))?;
        let listed = read_paths(spec, REPLACES_LABEL).into_iter().map(String::from);
        let replaces = spec.labels.contains_key(REPLACES_LABEL).then(|| listed.collect());
        Some(Self { commands, replaces, is_global: spec.mode.is_global() })
    }

    /// Returns whether the user has accepted that nightly backups pause the service for its files.
    pub fn may_pause(&self) -> bool {
        self.replaces.is_some()
    }

    /// Returns whether the dump only replaces files if the task passes the [`PIPELINE_PROBE`].
    pub fn needs_probe(&self) -> bool {
        self.replaces.as_ref().is_some_and(|paths| !paths.is_empty())
            && self.commands.dump.replace("||", "").contains('|')
    }

    /// Returns the volumes that the dump of a `task` fills: the listed ones, or else all. A volume to which another of the
    /// `uses` writes has other data too, and no pin can keep a global service from an emptied volume.
    pub fn select_volumes(&self, task: &Container, uses: &[VolumeUse]) -> DumpedVolumes {
        let is_shared = |name: &str| {
            let mut writers = uses.iter().filter(|one| one.volume == name && one.is_writable);
            writers.any(|one| Some(one.owner.as_str()) != task.service())
        };
        let written = task.mounts.iter().filter(|mount| mount.is_writable && !self.is_global);
        let own = written.filter_map(|mount| {
            Some((mount.name.clone().filter(|name| !is_shared(name))?, &mount.destination))
        });
        let is_listed = |target: &str| {
            self.replaces.iter().flatten().any(|path| Path::new(target).starts_with(path))
        };
        let are_replaced = own.clone().any(|(_, target)| is_listed(target));
        let names = own.filter(|(_, target)| !are_replaced || is_listed(target));
        DumpedVolumes { names: names.map(|(name, _)| name).collect(), are_replaced }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{super::groups::list_uses, *};

    fn read_rule(dump: &str, replaces: Option<&str>, more: &Value) -> Option<DumpRule> {
        let container = json!({"Labels": {DUMP_LABEL: dump, RESTORE_LABEL: "load"}});
        let labels = Value::from_iter(replaces.map(|paths| (REPLACES_LABEL, paths)));
        let spec =
            json!({"Labels": labels, "TaskTemplate": {"ContainerSpec": container}, "Mode": more});
        DumpRule::read(&serde_json::from_value(spec).unwrap())
    }

    fn describe_task(service: &str, mounts: &[&str]) -> Container {
        let mounts = Vec::from_iter(mounts.iter().map(|mount| {
            let name = mount.trim_end_matches(":ro");
            json!({"Name": name, "Destination": format!("/{name}"), "RW": name == *mount})
        }));
        let labels = json!({"com.docker.swarm.service.name": service});
        serde_json::from_value(json!({"Labels": labels, "Mounts": mounts})).unwrap()
    }

    #[test]
    fn a_dump_only_replaces_listed_volumes_that_no_other_service_writes() {
        let tasks = [
            describe_task("db", &["rows", "uploads", "both", "read:ro"]),
            describe_task("web", &["both", "rows:ro"]),
        ];
        let single = json!({"Replicated": {}});
        for (replaces, mode, names, are_replaced) in [
            (None, &single, "rows uploads", false),
            (Some(""), &single, "rows uploads", false),
            (Some("/rows:/both:/read"), &single, "rows", true),
            (Some("/row:/both"), &single, "rows uploads", false),
            (Some("/rows"), &json!({"Global": {}}), "", false),
        ] {
            let rule = read_rule("dump", replaces, mode).unwrap();
            let names = names.split_whitespace().map(String::from).collect();
            let selected = rule.select_volumes(&tasks[0], &list_uses(&tasks));
            assert_eq!(selected, DumpedVolumes { names, are_replaced }, "{replaces:?}");
            assert_eq!(rule.may_pause(), replaces.is_some());
        }
        assert!(read_rule("dump", None, &json!({"ReplicatedJob": {}})).is_none());
        assert!(read_rule("", None, &single).is_none());
    }

    #[test]
    fn only_a_pipeline_that_replaces_files_needs_the_probe() {
        for (dump, replaces, expected) in
            [("a | b", "/rows", true), ("a || b", "/rows", false), ("a | b", "", false)]
        {
            let rule = read_rule(dump, Some(replaces), &json!({"Replicated": {}})).unwrap();
            assert_eq!(rule.needs_probe(), expected, "{dump}");
        }
    }

    #[test]
    fn a_corrected_restore_command_only_applies_to_the_same_dump_command() {
        let describe =
            |dump: &str, restore: &str| DumpCommands { dump: dump.into(), restore: restore.into() };
        let saved = describe("plain", "then");
        assert_eq!(saved.choose_restore(Some(&describe("plain", "now"))), "now");
        assert_eq!(saved.choose_restore(Some(&describe("gzip", "now"))), "then");
        assert_eq!(saved.choose_restore(None), "then");
        assert!(!format!("{saved:?}").contains("plain"));
    }
}
