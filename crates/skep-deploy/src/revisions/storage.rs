//! The files with the histories of stacks, with schema 1: one line of JSON in `STACK.json` on each manager.
//!
//! Revisions contain the services' variables, so only root reads the files, and workers get none. Reads and writes need a
//! majority of the managers, so a read always meets the last write.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
};
use skep_guest::Command;
use skep_machine::System;
use skep_swarm::NodeId;
use tokio_util::sync::CancellationToken;

use super::history::History;

const SCHEMA: u64 = 1;

/// Prints the history of the stack `$2` from the directory `$1`, or all histories if `$2` is empty.
const READ: &str = r#"
if [ -n "$2" ]; then set -- "$1/$2.json"; else set -- "$1"/*.json; fi
for file; do [ ! -e "$file" ] || cat -- "$file"; echo; done
"#;

/// Replaces the history of the stack `$2` in the directory `$1` by an input of `$3` bytes, completely or not at all.
const WRITE: &str = r#"
umask 077
mkdir -p -- "$1"
new=$(mktemp -- "$1/.new-XXXXXXXX")
trap 'rm -f -- "$new"' EXIT
cat >"$new"
if [ "$(wc -c <"$new")" -ne "$3" ]; then echo "only a part arrived" >&2; exit 1; fi
mv -f -- "$new" "$1/$2.json"
"#;

/// Returns the managers that skep can log in to, each with its directory for histories. On an existing host, the directory
/// is deleted when skep releases the host. In the guest system, the directory outlasts upgrades.
fn list_directories(access: &SwarmAccess) -> Vec<(&NodeId, &'static str)> {
    let managers = access.nodes.iter().filter(|node| node.manager.is_some());
    let directories = managers.filter_map(|node| {
        let directory = match access.cluster.as_ref()?.machine_of(node)?.system() {
            System::Skep => "/var/lib/docker/skep-revisions",
            System::Found => "/etc/skep/revisions",
            System::Boot2docker => "/var/lib/boot2docker/skep/revisions",
            System::Nothing => return None,
        };
        Some((&node.id, directory))
    });
    directories.collect()
}

/// Returns whether a swarm can keep revisions.
pub(crate) fn is_supported(access: &SwarmAccess) -> bool {
    !list_directories(access).is_empty()
}

/// Returns the error for a swarm that cannot keep revisions.
pub fn refuse_without_logins() -> ClusterError {
    let text = "revisions are files on the managers, and skep has no SSH login to any of them";
    ClusterError::refusal(text, "select a cluster by its name, without --engine")
}

/// Runs a command on each manager, and returns the outputs of those that answer. `build` gets the manager's directory.
async fn run_on_managers(
    access: &SwarmAccess,
    action: &str,
    build: impl Fn(&str) -> Command + Sync,
    cancel: &CancellationToken,
) -> Result<Vec<Vec<u8>>, ClusterError> {
    let directories = list_directories(access);
    let find = |id: &NodeId| directories.iter().find(|(own, _)| *own == id).map(|(_, path)| *path);
    let run = async |node: &NodeEngine| {
        let Some(directory) = find(&node.id) else { return Ok(None) };
        Ok(Some(access.run_query(node, &build(directory).as_root(), cancel).await?.stdout))
    };
    let answers = access.ask_nodes(cancel, run).await?;
    let outputs = Vec::from_iter(answers.answered.into_iter().filter_map(|(_, output)| output));
    match answers.silent.iter().find(|node| find(&node.id).is_some()) {
        Some(silent) if 2 * outputs.len() <= directories.len() => Err(silent.refuse(action)),
        _ => Ok(outputs),
    }
}

/// Returns the newest copy of each history. A damaged copy counts as none.
fn parse_newest(outputs: &[Vec<u8>]) -> Result<Vec<History>, ClusterError> {
    let lines = outputs.iter().flat_map(|output| output.split(|byte| *byte == b'\n'));
    let mut copies: Vec<History> = Vec::new();
    for value in lines.filter_map(|line| serde_json::from_slice::<Value>(line).ok()) {
        if value["schema"].as_u64() > Some(SCHEMA) {
            let text = format!("a newer skep has written the history of stack {}", value["stack"]);
            return Err(ClusterError::refusal(text, "upgrade skep on this host"));
        }
        copies.extend(serde_json::from_value(value).ok());
    }
    copies.sort_by_key(|copy| copy.version);
    let newest = BTreeMap::from_iter(copies.into_iter().map(|copy| (copy.stack.clone(), copy)));
    Ok(newest.into_values().collect())
}

/// Returns the history of one stack, or those of all stacks.
pub(super) async fn read_histories(
    access: &SwarmAccess,
    stack: Option<&str>,
    cancel: &CancellationToken,
) -> Result<Vec<History>, ClusterError> {
    let build = |directory: &str| {
        Command::script("reading revisions", READ).args([directory, stack.unwrap_or_default()])
    };
    parse_newest(&run_on_managers(access, "read the revisions", build, cancel).await?)
}

pub(crate) async fn read_history(
    access: &SwarmAccess,
    stack: &str,
    cancel: &CancellationToken,
) -> Result<History, ClusterError> {
    let found = read_histories(access, Some(stack), cancel).await?.pop();
    Ok(History { schema: SCHEMA, stack: stack.into(), ..found.unwrap_or_default() })
}

pub(crate) async fn write_history(
    access: &SwarmAccess,
    mut history: History,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    history.version += 1;
    let text = serde_json::json!(history).to_string();
    let build = |directory: &str| {
        Command::script("writing revisions", WRITE)
            .args([directory, &history.stack, &text.len().to_string()])
            .stdin(text.as_str())
    };
    run_on_managers(access, "write the revisions", build, cancel).await.map(drop)
}

/// Gives every manager the newest histories, for example a new manager before the old one leaves.
#[doc(hidden)]
pub async fn share_histories(
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    for history in read_histories(access, None, cancel).await? {
        write_history(access, history, cancel).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt as _};

    use skep_process::Program;

    use super::*;

    /// A history with a good and a failed revision. The file must never change.
    const FIRST_FORMAT: &str = include_str!("schema-1.json");

    #[test]
    fn the_first_format_opens_whole() {
        let histories = parse_newest(&[FIRST_FORMAT.into()]).unwrap();
        let mut stored = FIRST_FORMAT.parse::<Value>().unwrap();
        // Every rollback restores the whole stack now.
        stored.as_object_mut().unwrap().remove("restores_whole_stack").unwrap();
        assert_eq!(serde_json::json!(histories[0]), stored);
    }

    #[test]
    fn the_newest_intact_copy_counts_and_a_newer_format_is_refused() {
        let copy = |schema, version| {
            serde_json::to_vec(&History { schema, version, ..History::default() }).unwrap()
        };
        let copies = [copy(1, 2), copy(1, 3), copy(1, 4)[..40].to_vec(), copy(1, 1)];
        assert!(matches!(parse_newest(&copies).unwrap()[..], [History { version: 3, .. }]));
        let error = parse_newest(&[copy(1, 2), copy(2, 1)]).unwrap_err();
        assert!(error.to_string().contains("a newer skep"), "{error}");
    }

    #[tokio::test]
    async fn a_file_is_private_and_survives_a_broken_connection() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("revisions");
        let run = async |script, stack, input: &str| {
            let sh = Program::new("sh").args(["-euc", script, "sh"]).arg(&directory);
            sh.args([stack, "3"]).stdin(input.as_bytes()).run(&CancellationToken::new()).await
        };
        assert_eq!(run(READ, "", "").await.unwrap().text().trim(), "");
        run(WRITE, "blog", "one").await.unwrap();
        run(WRITE, "shop", "two").await.unwrap();
        run(WRITE, "shop", "th").await.unwrap_err();
        assert_eq!(run(READ, "", "").await.unwrap().text().trim(), "one\ntwo");
        assert_eq!(run(READ, "shop", "").await.unwrap().text().trim(), "two");
        let files = fs::read_dir(&directory).unwrap().flatten();
        let modes = files.map(|file| file.metadata().unwrap().permissions().mode() & 0o777);
        assert_eq!(Vec::from_iter(modes), [0o600; 2]);
    }
}
