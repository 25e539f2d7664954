//! The script that tells what a node has at a path, and its answers.

use std::collections::BTreeMap;

use skep_swarm::NodeId;

/// Prints one word for each path. A file system that does not answer is that of a server. The root
/// of a container may use FUSE, and is its own.
pub(super) const PROBE: &str = r#"
for path; do
    nearest=$path
    until type=$(timeout 5 stat -f -c %T "$nearest" 2>/dev/null); do
        [ $? != 124 ] || { type=nfs; break; }
        [ "$nearest" != / ] || exit 1
        nearest=$(dirname "$nearest")
    done
    case $type in fuse*) [ "$(stat -L -c %m "$nearest")" != / ] || type=root ;; esac
    case $type in
    nfs* | cifs | smb* | ceph | fuse* | gfs* | gpfs | lustre | ocfs2 | v9fs) echo shared ;;
    *)
        if [ ! -e "$path" ]; then echo missing
        elif [ -f "$path" ] || [ -b "$path" ]; then echo file
        elif [ ! -d "$path" ]; then echo shared
        elif [ -n "$(find "$path/" -mindepth 1 ! -name lost+found -print -quit)" ]; then echo filled
        else echo empty
        fi
        ;;
    esac
done
"#;

/// What a node has at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PathState {
    Missing,
    EmptyDirectory,
    FilledDirectory,
    /// A regular file or a disk.
    File,
    /// A path on a network file system, or something that stores nothing, such as a socket.
    Shared,
}

impl PathState {
    pub(super) fn parse(word: &str) -> Option<Self> {
        Some(match word {
            "missing" => Self::Missing,
            "empty" => Self::EmptyDirectory,
            "filled" => Self::FilledDirectory,
            "file" => Self::File,
            "shared" => Self::Shared,
            _ => return None,
        })
    }
}

/// A path with the answers of the nodes.
#[derive(Debug)]
pub(super) struct ProbedPath {
    pub(super) path: String,
    pub(super) states: BTreeMap<NodeId, PathState>,
}

impl ProbedPath {
    pub(super) fn list_holders(&self) -> impl Iterator<Item = &NodeId> {
        let has_data = |state| matches!(state, PathState::FilledDirectory | PathState::File);
        self.states.iter().filter(move |(_, state)| has_data(**state)).map(|(node, _)| node)
    }

    pub(super) fn is_shared(&self) -> bool {
        self.states.values().any(|state| *state == PathState::Shared)
    }

    pub(super) fn is_on(&self, node: &NodeId) -> bool {
        self.states.get(node).is_some_and(|state| *state != PathState::Missing)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use skep_process::Program;
    use tokio_util::sync::CancellationToken;

    use super::{PathState::*, *};

    #[tokio::test]
    async fn the_script_tells_what_is_at_each_path() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        std::fs::create_dir_all(path("a disk/lost+found")).unwrap();
        std::fs::write(path("file"), "").unwrap();
        std::os::unix::fs::symlink(directory.path(), path("link")).unwrap();
        let _socket = std::os::unix::net::UnixListener::bind(path("socket")).unwrap();
        let paths = ["not/yet", "a disk", "file", "link", "socket"].map(path);
        let probe = Program::new("sh").args(["-euc", PROBE, "sh"]).args(paths);
        let output = probe.run(&CancellationToken::new()).await.unwrap().text();
        assert_eq!(
            Vec::from_iter(output.lines().filter_map(PathState::parse)),
            [Missing, EmptyDirectory, File, FilledDirectory, Shared]
        );
    }
}
