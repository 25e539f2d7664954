//! Replaces data outside of the engine's directory: a directory or file of the node, or the device of a volume.
//!
//! The new files are staged on the same file system, so they take their place with a rename, and the earlier ones stay as
//! `PATH.old`. A mount point cannot be renamed, so its earlier files stay in its directory `.skep-old`.

use std::collections::BTreeSet;

use skep_access::ClusterError;
use skep_context::Context;
use skep_guest::command::quote;
use skep_service::{
    api::Volume,
    storage::{is_disk, is_path},
};
use tokio_util::sync::CancellationToken;

use super::{VolumeFiles, find_free_name};
use crate::volumes::{DataKind, classify_volume, list_of_engine};

/// Prints the path `$1` without links, the mount points of that path and of `$2`, and whether the path exists.
const LOCATE: &str = r#"
path=$(readlink -m "$1")
nearest=$path
until [ -e "$nearest" ]; do nearest=$(dirname "$nearest"); done
printf '%s\n' "$path" "$(stat -c %m "$nearest")" "$(stat -c %m "$(readlink -f "$2")")"
[ ! -e "$path" ] || echo exists
"#;

/// Moves the files of `$1` to `$2`, and those of `$2` to the first free name that begins with `$3`, which it prints.
const REPLACE: &str = r#"
new=$1 path=$2 number=
[ ! -e "$new/.skep-file" ] || new=$new/.skep-file
[ -e "$new" ] || { echo "$new is missing" >&2; exit 1; }
while [ -e "$3$number" ]; do number=$((${number:-1} + 1)); done
old=$3$number
move_files() { find "$1" -mindepth 1 -maxdepth 1 ! -name '.skep-*' ! -name lost+found -exec mv -t "$2" {} +; }
copy_modes() { chown --reference="$1" "$2" && chmod --reference="$1" "$2"; }
case $old in
"$path"/*)
    mkdir "$old"
    copy_modes "$path" "$old"
    move_files "$path" "$old"
    move_files "$new" "$path"
    copy_modes "$new" "$path"
    ;;
*)
    mkdir -p "${path%/*}/"
    [ ! -e "$path" ] || mv -T "$path" "$old"
    mv -T "$new" "$path"
    ;;
esac
rm -rf "$1"
sync -f "$path"
case $1 in */.skep-incoming/*) rmdir "${1%/*}" 2>/dev/null || : ;; esac
[ ! -e "$old" ] || rmdir "$old" 2>/dev/null || echo "$old"
"#;

const LIST_EARLIER: &str = r#"for path in "$1"*; do [ ! -e "$path" ] || echo "$path"; done"#;

/// Where the data is.
#[derive(Debug)]
pub(super) struct OutsidePath {
    pub(super) path: String,
    pub(super) exists: bool,
    /// The mount point of its file system, unless the engine's directory is on the same one.
    pub(super) file_system: Option<String>,
    is_mount_point: bool,
    /// The start of each script, which mounts a disk.
    pub(super) prelude: String,
}

impl OutsidePath {
    fn of_disk(volume: &Volume, device: &str) -> Self {
        let path = format!("/run/skep-disks/{}", volume.name);
        let option = |key, default| quote(volume.options.get(key).map_or(default, String::as_str));
        let prelude = format!(
            "disk={path}\nmkdir -p $disk\nmount -t {} -o {} {} $disk\ntrap 'cd /; umount $disk' EXIT\n",
            option("type", "auto"),
            option("o", "defaults"),
            quote(device)
        );
        Self { path, exists: true, file_system: None, is_mount_point: true, prelude }
    }

    /// Returns the start of the paths for files that are set aside.
    fn name_aside(&self, suffix: &str) -> String {
        format!("{}{}{suffix}", self.path, if self.is_mount_point { "/.skep-" } else { "." })
    }
}

impl VolumeFiles {
    /// Returns `None` for a volume in the engine's directory, and for one that does not exist.
    pub(super) async fn locate_outside(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Option<OutsidePath>, ClusterError> {
        let name = &self.place.name;
        let mut path = name.clone();
        if !is_path(name) {
            let details = list_of_engine(&self.engine, false, cancel).await?.remove(name);
            let details = details.filter(|one| classify_volume(name, one, &[]) == DataKind::Device);
            let Some(volume) = details.as_ref().map(Volume::read) else { return Ok(None) };
            path = volume.device().unwrap_or_default().into();
            if is_disk(&path) {
                return Ok(Some(OutsidePath::of_disk(&volume, &path)));
            }
        }
        let locate = self.script("locating", LOCATE).args([&path, &self.root]);
        let output = self.guest.run(&locate, cancel).await?.text();
        let [path, own, of_engine, ref rest @ ..] = Vec::from_iter(output.lines())[..] else {
            return Err(ClusterError::request(format!("cannot locate {}", self.place)));
        };
        Ok(Some(OutsidePath {
            path: path.into(),
            exists: !rest.is_empty(),
            file_system: (own != of_engine).then(|| own.trim_end_matches('/').into()),
            is_mount_point: path == own,
            prelude: String::new(),
        }))
    }

    /// Gives it the files of the directory `new`, and sets its own aside under a name with the `suffix`.
    pub(super) async fn replace_outside(
        &self,
        new: &str,
        suffix: &str,
        Context { events, cancel, .. }: Context<'_>,
    ) -> Result<(), ClusterError> {
        let Some(outside) = &self.outside else { return Ok(()) };
        let paths = [new, &outside.path, &outside.name_aside(suffix)];
        let old =
            self.guest.run(&self.script("replacing", REPLACE).args(paths), cancel).await?.text();
        if !old.is_empty() {
            let name = &self.place.name;
            let text = format!("the earlier data of {name} stays in {old} until you remove it");
            events.warn(&self.place.node, text);
        }
        Ok(())
    }

    /// Returns the paths that hold its earlier files. A volume in the engine's directory has none.
    pub(super) async fn list_earlier_paths(
        &self,
        cancel: &CancellationToken,
    ) -> Result<BTreeSet<String>, ClusterError> {
        let Some(outside) = &self.outside else { return Ok(BTreeSet::new()) };
        let list =
            self.script("finding earlier copies of", LIST_EARLIER).arg(outside.name_aside("old"));
        Ok(self.guest.run(&list, cancel).await?.text().lines().map(String::from).collect())
    }

    /// As [`undo_commit`](Self::undo_commit), with the `existing` paths of [`list_earlier_paths`](Self::list_earlier_paths).
    pub(super) async fn undo_outside(
        &self,
        existing: &BTreeSet<String>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let Some(outside) = &self.outside else { return Ok(()) };
        let old = &find_free_name(&outside.name_aside("old"), existing);
        if !self.list_earlier_paths(context.cancel).await?.contains(old) {
            return Ok(());
        }
        self.check_unused(context.cancel).await?;
        self.replace_outside(old, "restored", context.ended_by(&CancellationToken::new())).await
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use skep_process::Program;

    use super::*;

    /// Prepares files in a new directory, replaces `data` by `new`, and lists the files with their contents.
    async fn replace(prepare: &str, aside: &str) -> String {
        let directory = tempfile::tempdir().unwrap();
        let script = format!(
            "cd \"$1\"; {prepare}; set -- \"$PWD/new\" \"$PWD/data\" \"$PWD/{aside}\"\n{{ {REPLACE} }} >/dev/null\n\
             grep -r . . | LC_ALL=C sort | xargs"
        );
        let program = Program::new("sh").args(["-euc", &script, "sh"]).arg(directory.path());
        program.run(&CancellationToken::new()).await.unwrap().text()
    }

    #[tokio::test]
    async fn earlier_files_are_set_aside() {
        let both = "mkdir new data; echo 2 >new/.a; echo 1 >data/b";
        assert_eq!(replace(both, "data.old").await, "./data.old/b:1 ./data/.a:2");
        assert_eq!(replace(both, "data/.skep-old").await, "./data/.a:2 ./data/.skep-old/b:1");
        let again = format!("{both}; echo 0 >data.old");
        assert_eq!(replace(&again, "data.old").await, "./data.old2/b:1 ./data.old:0 ./data/.a:2");
        let packed = "mkdir new; echo 2 >new/.skep-file; echo 1 >data";
        assert_eq!(replace(packed, "data.old").await, "./data.old:1 ./data:2");
        assert_eq!(replace("echo 2 >new", "data.old").await, "./data:2");
    }
}
