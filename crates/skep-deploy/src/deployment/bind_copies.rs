//! Read-only copies of bound files, for nodes without a mount of this host.
//!
//! A copy is `/var/lib/skep-binds/DIGEST/content`. Its name follows from its content, so a change replaces the tasks, and a
//! rollback finds the earlier files.

mod archive;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

use flate2::Compression;
use futures_util::future::{join_all, try_join_all};
use serde_json::Value;
use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
};
use skep_context::Context;
use skep_guest::{Command, busy::BusyMark};
use skep_service::{
    api::Mount,
    stack::{NAMESPACE_LABEL, Project, Release},
};
use tokio_util::sync::CancellationToken;

use self::archive::{CONTENT, pack_tree};
use super::Preparations;
use crate::gzip::compress;

/// Only root can enter it, so the files in it can be readable for any user of a container.
const DIRECTORY: &str = skep_node::BINDS_DIRECTORY;

/// Unpacks a compressed archive of `$3` bytes as `$1/$2`, completely or not at all.
const INSTALL: &str = r#"
umask 077
mkdir -p -- "$1"
new=$(mktemp -d -- "$1/.new-XXXXXXXX")
trap 'rm -rf -- "$new"' EXIT
cat >"$new/archive"
if [ "$(wc -c <"$new/archive")" -ne "$3" ]; then echo "only a part arrived" >&2; exit 1; fi
mkdir -- "$new/copy"
tar -xzpf "$new/archive" -C "$new/copy"
# With SELinux, containers can only read files of this type. Other systems reject it.
chcon -R -t container_file_t "$new/copy" 2>/dev/null || :
[ -e "$1/$2" ] || mv -- "$new/copy" "$1/$2"
"#;

/// Prints an archive of all complete copies in `$1`.
const PACK_ALL: &str = r#"
if [ -d "$1" ]; then tar -c -C "$1" --exclude './.*' .; else tar -c -T /dev/null; fi
"#;

/// Adds the copies in such an archive that `$1` lacks, each completely or not at all.
const INSTALL_ALL: &str = r#"
umask 077
mkdir -p -- "$1"
cd -- "$1"
new=$(mktemp -d -- "$1/.new-XXXXXXXX")
trap 'rm -rf -- "$new"' EXIT
tar -xp -C "$new"
for copy in "$new"/*; do [ ! -e "$copy" ] || [ -e "${copy##*/}" ] || mv -- "$copy" .; done
"#;

const LIST: &str = r#"[ ! -d "$1" ] || ls -A -- "$1""#;

/// Removes the entries `$2…` of `$1`. Each is renamed first, so that a part never counts as a copy.
const REMOVE: &str = r#"
cd -- "$1"
shift
for name; do mv -- "$name" ".old$name"; rm -rf -- ".old$name"; done
"#;

/// Files that nodes need for a bind.
#[derive(Clone)]
pub struct BindCopy {
    digest: String,
    origin: Origin,
    /// Empty before the cluster exists.
    to: Vec<NodeEngine>,
}

#[derive(Clone)]
enum Origin {
    Host {
        name: String,
        archive: Arc<[u8]>,
    },
    /// The version that a rollback returns to.
    Node(Box<NodeEngine>),
}

impl fmt::Debug for BindCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BindCopy").field("name", &self.name()).finish_non_exhaustive()
    }
}

impl BindCopy {
    /// Reads a file or directory of the project in `directory`.
    pub(super) async fn read(path: &Path, directory: &Path) -> Result<Self, ClusterError> {
        let name = Path::new(".").join(path.strip_prefix(directory).unwrap_or(path));
        let root = path.to_owned();
        let packed = tokio::task::spawn_blocking(move || pack_tree(&root)).await;
        let (archive, digest) =
            packed.map_err(|panic| ClusterError::of_file("read", path)(panic.into()))??;
        let origin = Origin::Host { name: name.display().to_string(), archive: archive.into() };
        Ok(Self { digest, origin, to: Vec::new() })
    }

    /// Returns its path on the nodes.
    pub(super) fn path(&self) -> String {
        format!("{DIRECTORY}/{}/{CONTENT}", self.digest)
    }

    /// Returns what is copied: `./nginx.conf`.
    pub fn name(&self) -> &str {
        match &self.origin {
            Origin::Host { name, .. } => name,
            Origin::Node(_) => "the files of an earlier version",
        }
    }

    /// Returns the nodes that lack it; none before the cluster exists.
    pub fn nodes(&self) -> Vec<&str> {
        self.to.iter().map(|node| node.name.as_str()).collect()
    }

    /// Copies the files.
    ///
    /// # Errors
    /// [`ClusterError::Guest`].
    pub async fn run(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        let archive = match &self.origin {
            Origin::Host { archive, .. } => archive.clone(),
            Origin::Node(node) => {
                let pack = Command::new("tar").args([
                    "-cf",
                    "-",
                    "-C",
                    &format!("{DIRECTORY}/{}", self.digest),
                    CONTENT,
                ]);
                let guest = access.log_in(node, cancel).await?;
                guest.run(&pack.as_root(), cancel).await?.stdout.into()
            }
        };
        let what = format!("copying {}", self.name());
        let archive = compress(&[archive], Compression::fast()).map_err(|source| {
            ClusterError::Local { action: "compress bound files".into(), source }
        })?;
        let install = Command::script(&what, INSTALL)
            .args([DIRECTORY, &self.digest, &archive.len().to_string()])
            .exact_deadline(context.timeout)
            .as_root();
        let each = self.to.iter().map(async |node| {
            let step = context.events.step(&node.name, &what);
            let copied = async {
                let guest = access.log_in(node, cancel).await?;
                let _mark = BusyMark::set(guest.access());
                Ok(guest.run_piped(&install, &archive[..], tokio::io::sink(), cancel).await?)
            };
            step.end_with::<_, ClusterError>(copied.await)
        });
        try_join_all(Vec::from_iter(each)).await.map(drop)
    }
}

pub(super) fn build_query() -> Command {
    Command::script("listing the copies of binds", LIST).arg(DIRECTORY).as_root()
}

async fn list_copies(
    access: &SwarmAccess,
    node: &NodeEngine,
    cancel: &CancellationToken,
) -> Result<BTreeSet<String>, ClusterError> {
    let listed = access.run_query(node, &build_query(), cancel).await?.text();
    Ok(listed.lines().map(str::to_owned).collect())
}

/// Returns the digests of the copies that services, tasks or specifications refer to, also for a rollback.
pub(super) fn find_digests<'v>(objects: impl IntoIterator<Item = &'v Value>) -> BTreeSet<String> {
    let places = ["/Spec/TaskTemplate", "/PreviousSpec/TaskTemplate", "/Spec", "/TaskTemplate"];
    let tasks =
        objects.into_iter().flat_map(|one| places.map(|place| one.pointer(place))).flatten();
    let mounts = tasks.flat_map(|task| Mount::list(&task["ContainerSpec"]));
    mounts.filter_map(|mount| read_digest(mount.source)).collect()
}

/// Returns the digest in the source of a mount, if that is a copy.
pub(super) fn read_digest(source: &str) -> Option<String> {
    let below = source.strip_prefix(DIRECTORY)?.strip_prefix('/')?;
    Some(below.split_once('/')?.0.to_owned())
}

/// Returns the copies with the `wanted` digests that nodes lack, and the digests that neither a node nor the bound `files` of
/// this host have. Each of these comes with the directory of its project.
pub(super) async fn plan_restored_copies(
    wanted: BTreeSet<String>,
    files: &[(PathBuf, &Path)],
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<(Vec<BindCopy>, BTreeSet<String>), ClusterError> {
    if wanted.is_empty() {
        return Ok(Default::default());
    }
    let mut origins = BTreeMap::new();
    for (path, directory) in files {
        // The caller reports the digests that are missing because of an unreadable file.
        if let Ok(copy) = BindCopy::read(path, directory).await {
            origins.insert(copy.digest, copy.origin);
        }
    }
    let mut lacking = BTreeMap::<_, Vec<_>>::new();
    for node in &access.reached {
        let held = list_copies(access, node, cancel).await?;
        for digest in &wanted - &held {
            lacking.entry(digest).or_default().push(node.clone());
        }
        for digest in held {
            origins.entry(digest).or_insert_with(|| Origin::Node(Box::new(node.clone())));
        }
    }
    let lost = wanted.into_iter().filter(|digest| !origins.contains_key(digest)).collect();
    let copies = lacking
        .into_iter()
        .filter_map(|(digest, to)| Some(BindCopy { origin: origins.remove(&digest)?, digest, to }));
    Ok((copies.collect(), lost))
}

/// Reduces the copies in `needs` to those that nodes lack, and adds the earlier versions that new nodes need.
pub(super) async fn plan_copies(
    project: &Project,
    needs: &mut Preparations,
    warnings: &mut Vec<String>,
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let stack = project.stack.as_str();
    let held = access.ask_nodes(cancel, |node| list_copies(access, node, cancel)).await?;
    for node in &held.silent {
        let text = format!("cannot copy the bound files of stack {stack}: {node}");
        match node.is_unexpected() {
            true => needs.unanswered.push(text),
            false => warnings.push(text),
        }
    }
    let mut services: Vec<Value> = access.manager.get_json("/services", &[], cancel).await?;
    services.retain(|one| one["Spec"]["Labels"][NAMESPACE_LABEL] == stack);
    let mut origins = BTreeMap::new();
    let wanted = find_digests(project.services.iter().map(|one| &one.spec));
    for digest in &find_digests(&services) | &wanted {
        let holder = held.answered.iter().find(|(_, all)| all.contains(&digest));
        origins.extend(holder.map(|(node, _)| (digest, Origin::Node(Box::new((*node).clone())))));
    }
    origins.extend(needs.copies.drain(..).map(|copy| (copy.digest, copy.origin)));
    if wanted.iter().any(|digest| !origins.contains_key(digest)) {
        let text =
            format!("no reachable node has the bound files of this version of stack {stack}");
        return Err(ClusterError::refusal(text, "deploy that version again from its files"));
    }
    for (digest, origin) in origins {
        let lacking = held.answered.iter().filter(|(_, all)| !all.contains(&digest));
        let to = Vec::from_iter(lacking.map(|(node, _)| (*node).clone()));
        needs.copies.extend((!to.is_empty()).then_some(BindCopy { digest, origin, to }));
    }
    Ok(())
}

/// Removes the copies that neither a task nor a rollback needs.
pub(super) async fn remove_old_copies(
    access: &SwarmAccess,
    kept: &[Release],
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let running = skep_engine::filters_json(&[("desired-state", "running")]);
    let query = [("filters", running.as_str())];
    let (services, tasks): (Vec<Value>, Vec<Value>) = tokio::try_join!(
        access.manager.get_json("/services", &[], cancel),
        access.manager.get_json("/tasks", &query, cancel)
    )?;
    let needed = &find_digests(
        services.iter().chain(&tasks).chain(kept.iter().flat_map(Release::list_servers)),
    );
    let each = access.reached.iter().map(|node| async move {
        let old = &list_copies(access, node, cancel).await? - needed;
        if !old.is_empty() {
            let remove = Command::script("removing old copies of binds", REMOVE).arg(DIRECTORY);
            access.log_in(node, cancel).await?.run(&remove.args(old).as_root(), cancel).await?;
        }
        Ok::<_, ClusterError>(())
    });
    // A node that does not answer keeps its copies until a later deployment.
    join_all(each).await;
    Ok(())
}

/// Returns whether the source of a mount is a copy.
#[doc(hidden)]
pub fn is_bind_copy(source: &str) -> bool {
    read_digest(source).is_some()
}

/// Gives a machine the copies that another one has.
///
/// # Errors
/// [`ClusterError::Guest`].
#[doc(hidden)]
pub async fn pass_bind_copies(
    from: &skep_guest::Guest,
    to: &skep_guest::Guest,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let build = |what, script| Command::script(what, script).arg(DIRECTORY).as_root();
    let pack = build("reading bound files", PACK_ALL);
    let install = build("writing bound files", INSTALL_ALL);
    let (output, input) = tokio::io::duplex(skep_data::volumes::BUFFER);
    tokio::try_join!(
        Box::pin(from.run_piped(&pack, tokio::io::empty(), output, cancel)),
        Box::pin(to.run_piped(&install, input, tokio::io::sink(), cancel))
    )?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_process::Program;

    use super::*;

    #[test]
    fn a_rollback_and_a_task_keep_their_copies() {
        let task = |source: String| json!({"ContainerSpec": {"Mounts": [{"Source": source}]}});
        let of = |digest: &str| task(format!("{DIRECTORY}/{digest}/{CONTENT}"));
        let objects = [
            json!({"Spec": {"TaskTemplate": of("a")}, "PreviousSpec": {"TaskTemplate": of("b")}}),
            json!({"Spec": of("c")}),
            json!({"Spec": task(format!("{DIRECTORY}-other/d/e"))}),
        ];
        assert_eq!(Vec::from_iter(find_digests(&objects)), ["a", "b", "c"]);
    }

    #[tokio::test]
    async fn a_broken_connection_leaves_no_copy() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("nginx.conf");
        std::fs::write(&file, "events {}").unwrap();
        let (archive, digest) = pack_tree(&file).unwrap();
        let archive = compress(&[archive], Compression::fast()).unwrap();
        let copies = root.path().join("copies");
        let install = async |sent: &[u8]| {
            let sh = Program::new("sh").args(["-euc", INSTALL, "sh"]).arg(&copies);
            let sh = sh.args([digest.clone(), archive.len().to_string()]).stdin(sent);
            sh.run(&CancellationToken::new()).await
        };
        install(&archive[..archive.len() - 1]).await.unwrap_err();
        assert_eq!(std::fs::read_dir(&copies).unwrap().count(), 0);
        install(&archive).await.unwrap();
        install(&archive).await.unwrap();
        assert_eq!(std::fs::read(copies.join(&digest).join(CONTENT)).unwrap(), b"events {}");
        assert_eq!(std::fs::read_dir(copies.join(&digest)).unwrap().count(), 1);
    }
}
