//! Reads and writes the files of volumes, with GNU tar on their nodes.
//!
//! New data is unpacked beside the volumes, and takes its place with one `rename`. Data that is there already becomes the volume
//! `NAME.old`. So a volume is never partly written, and nothing is deleted. `outside.rs` does the same for directories.

pub(super) mod moment;
mod outside;
mod undo;

use std::{collections::BTreeSet, iter::once, path::Path, time::Duration};

use serde_json::{Value, json};
use skep_access::{Cluster, ClusterError, MachineRecord, connect::nodes::SwarmAccess};
use skep_context::{Context, break_if, poll_for};
use skep_engine::Engine;
use skep_guest::{Command, Guest, GuestError};
use skep_service::{
    api::Id,
    storage::{encode_source, is_path},
    writers::describe_source,
};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, BufReader, duplex, empty, sink};
use tokio_util::sync::CancellationToken;

use self::outside::OutsidePath;
use super::{
    ArchiveKind, DataKind, VolumePlace, classify_volume, delete_volume, is_of_services,
    list_containers, list_of_engine, refuse_backup,
};

/// The size of buffers between a reader and a writer, in bytes.
pub const BUFFER: usize = 256 << 10;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

const TRANSFER_TIMEOUT: Duration = Duration::from_secs(48 * 60 * 60);

/// Defines `archive`: tar with everything that a file has. Attributes outside of Linux's namespaces, such as macOS's
/// `com.apple.provenance`, cannot be set.
const TAR: &str = r#"
tar --version 2>/dev/null | grep -q GNU || { echo 'this needs GNU tar on the node' >&2; exit 1; }
archive() {
    tar --numeric-owner --xattrs --xattrs-include='user.*' --xattrs-include='trusted.*' \
        --xattrs-include='security.*' --xattrs-include='system.*' --blocking-factor=128 --file=- "$@"
}
"#;

/// tar ends with 1 if a file has changed meanwhile. A single file gets the name by which `outside.rs` knows it.
const PACK: &str = r#"
if [ -f "$1" ]; then
    set -- --directory="${1%/*}/" --transform='s|.*|.skep-file|' "./${1##*/}"
else
    set -- --directory="$1" .
fi
archive --create --sparse --warning=no-file-ignored "$@" || [ $? = 1 ]
"#;

/// tar only warns of absolute paths and of attributes that it cannot set, and only its block numbers show a missing end.
/// The lock waits for that of an interrupted command.
const UNPACK: &str = r#"
mkdir -p "${1%/*}"
exec 9>"$1.lock"
flock 9
rm -rf "$1"
mkdir -m 755 "$1"
quiet='--warning=no-timestamp --warning=no-unknown-keyword'
said=$(LC_ALL=C archive --extract --block-number $quiet $2 --directory="$1" 2>&1 || echo "tar has failed")
said=$(echo "$said" | sed '/^block .* Block of NULs/d; s/^block .* End of File.*/the archive is truncated/' | head -n 3)
if [ -n "$said" ]; then
    rm -rf "$1" "$1.lock"
    echo "$said" >&2
    exit 1
fi
rm "$1.lock"
sync -f "$1"
"#;

/// Prints a digest of all names, types, modes, owners, link targets and contents.
const DIGEST: &str = r#"
[ ! -f "$1/.skep-file" ] || set -- "$1/.skep-file"
[ ! -f "$1" ] || { stat -c '%a %u %g' "$1"; cksum <"$1"; exit; }
cd "$1"
export LC_ALL=C
names=$(find . ! -type s -printf '%p %y %m %U %G %l\0' | sort -z | sha256sum)
contents=$(find . -type f -print0 | sort -z | xargs -0 -r cksum | sha256sum)
find . -maxdepth 0 -printf '%y'
echo "$names $contents"
"#;

/// Prints a digest of all names, sizes and times of modification. Files may disappear meanwhile.
const FINGERPRINT: &str =
    r#"find "$1" -printf '%p %s %T@\0' 2>/dev/null | LC_ALL=C sort -z | sha256sum"#;

/// Replaces an empty directory, and with a third argument leaves one behind. A volume without one is unusable.
const RENAME: &str = r#"mv -T "$1" "$2"; [ $# = 2 ] || mkdir "$1"; sync -f "$2""#;

/// Renames a directory that is in use, once. The mark beside it is deleted with its volume.
const ADOPT: &str = r#"mv -T "$1" "$2"; touch "$1.adopted"; mkdir "$1"; sync -f "$2""#;

const LIST: &str = r#"
[ ! -f "$1" ] || echo "$1"
[ ! -d "$1" ] || find "$1" -mindepth 1 -print -quit
"#;

/// A volume, a directory or a file on a node with a login.
pub struct VolumeFiles {
    place: VolumePlace,
    engine: Engine,
    guest: Guest,
    /// The engine's data directory.
    root: String,
    /// Where its files are, unless they are in the engine's directory.
    outside: Option<OutsidePath>,
    /// The services whose tasks may keep it mounted while its files are replaced.
    shared_with: Vec<Id>,
}

impl VolumeFiles {
    /// Opens a volume of a node, which need not exist.
    pub async fn open(
        access: &SwarmAccess,
        place: &VolumePlace,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let node = access.find_node(&place.node)?;
        Self::new(place.clone(), node.engine.clone(), access.log_in(node, cancel).await?, cancel)
            .await
    }

    /// Opens a volume of a machine that need not be a node.
    pub async fn of_machine(
        cluster: &Cluster,
        machine: &MachineRecord,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let place = VolumePlace { node: machine.name.to_string(), name: name.into() };
        Self::new(
            place,
            cluster.engine(machine, cancel).await?,
            cluster.guest(machine, cancel).await?,
            cancel,
        )
        .await
    }

    async fn new(
        place: VolumePlace,
        engine: Engine,
        guest: Guest,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let name = &place.name;
        // The engine's rule. The name becomes a part of paths.
        let is_valid = (2..240).contains(&name.len())
            && name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.chars().all(|one| one.is_ascii_alphanumeric() || "_.-".contains(one));
        if !is_valid && !is_path(name) {
            return Err(ClusterError::request(format!(
                "invalid volume name `{name}`: use two or more letters, digits, `_`, `.` and `-`"
            )));
        }
        let root = engine.info(cancel).await?.data_root;
        let files = Self { place, engine, guest, root, outside: None, shared_with: Vec::new() };
        Ok(Self { outside: Box::pin(files.locate_outside(cancel)).await?, ..files })
    }

    /// Lets the tasks of these services keep the volume mounted: they do not count as its users.
    #[doc(hidden)]
    #[must_use]
    pub fn shared_with(self, services: &[Id]) -> Self {
        Self { shared_with: services.to_vec(), ..self }
    }

    fn data_path(&self, name: &str) -> String {
        format!("{}/volumes/{name}/_data", self.root)
    }

    /// Returns the directory or file of the node that has its data.
    fn own_path(&self) -> String {
        match &self.outside {
            Some(outside) => outside.path.clone(),
            None => self.data_path(&self.place.name),
        }
    }

    /// Returns the directory whose files [`commit`](Self::commit) gives to the volume.
    #[doc(hidden)]
    pub fn staging_path(&self) -> String {
        let name = encode_source(&self.place.name);
        match self.outside.as_ref().and_then(|outside| outside.file_system.as_ref()) {
            Some(directory) => format!("{directory}/.skep-incoming/{name}"),
            None => format!("{}/skep-incoming/{name}", self.root),
        }
    }

    fn script(&self, verb: &str, text: &str) -> Command {
        let prelude = self.outside.as_ref().map_or("", |outside| &outside.prelude);
        let what = format!("{verb} {}", describe_source(&self.place.name));
        Command::script(what, format!("{prelude}{text}")).as_root().exact_deadline(TRANSFER_TIMEOUT)
    }

    /// Returns the engine's description, if the volume exists.
    pub async fn inspect(&self, cancel: &CancellationToken) -> Result<Option<Value>, ClusterError> {
        let name = &self.place.name;
        if is_path(name) {
            return Ok(self.outside.as_ref().is_some_and(|one| one.exists).then_some(Value::Null));
        }
        match list_of_engine(&self.engine, false, cancel).await?.remove(name) {
            Some(details) if classify_volume(name, &details, &[]) == DataKind::Remote => {
                Err(ClusterError::request(format!(
                    "the data of volume {} is not on its node",
                    self.place
                )))
            }
            found => Ok(found),
        }
    }

    /// Returns whether a running container mounts the volume.
    #[doc(hidden)]
    pub async fn is_mounted(&self, cancel: &CancellationToken) -> Result<bool, ClusterError> {
        let containers = list_containers(&self.engine, &self.place.name, false, cancel).await?;
        Ok(containers.iter().any(|container| !is_of_services(container, &self.shared_with)))
    }

    /// Refuses a volume that a running container mounts, or that is not local.
    pub async fn check_unused(&self, cancel: &CancellationToken) -> Result<(), ClusterError> {
        self.inspect(cancel).await?;
        match self.is_mounted(cancel).await? {
            true => Err(ClusterError::refusal(
                format!("volume {} is in use", self.place),
                "scale its services to 0 first",
            )),
            false => Ok(()),
        }
    }

    /// As [`check_unused`](Self::check_unused), but first waits for the containers to stop.
    #[doc(hidden)]
    pub async fn await_unused(&self, context: Context<'_>) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        let look =
            || async { self.is_mounted(cancel).await.map(|is_mounted| break_if(!is_mounted)) };
        // The check refuses a volume whose containers have not stopped in time.
        let _ =
            poll_for("an unused volume", cancel, POLL_INTERVAL, context.deadline(), look).await?;
        self.check_unused(cancel).await
    }

    pub(crate) async fn pack(
        &self,
        output: impl AsyncWrite + Unpin + Send,
        cancel: &CancellationToken,
    ) -> Result<(), GuestError> {
        let pack = self.script("reading", &format!("{TAR}{PACK}")).arg(self.own_path());
        Box::pin(self.guest.run_piped(&pack, empty(), output, cancel)).await
    }

    /// Unpacks an archive beside the volume. `compression` is an option of tar, or empty.
    pub async fn stage(
        &self,
        input: impl AsyncRead + Unpin + Send,
        compression: &str,
        cancel: &CancellationToken,
    ) -> Result<(), GuestError> {
        let unpack = self
            .script("writing", &format!("{TAR}{UNPACK}"))
            .args([&self.staging_path(), compression]);
        Box::pin(self.guest.run_piped(&unpack, input, sink(), cancel)).await
    }

    /// Refuses a compression whose program the node lacks, where tar would blame the archive.
    async fn require_unpacker(
        &self,
        program: &str,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let find = self.script("checking", r#"command -v "$1" || true"#).arg(program);
        if !self.guest.run(&find, cancel).await?.stdout.is_empty() {
            return Ok(());
        }
        Err(ClusterError::refusal(
            format!("the archive is compressed with {program}, which {} lacks", self.place.node),
            format!("unpack it on this host, and import the output of `{program} -dc FILE`"),
        ))
    }

    async fn digest(
        &self,
        directory: String,
        cancel: &CancellationToken,
    ) -> Result<String, GuestError> {
        Ok(Box::pin(self.guest.run(&self.script("verifying", DIGEST).arg(directory), cancel))
            .await?
            .text())
    }

    /// Returns a text that changes with any write to the volume. It reads no file.
    pub async fn take_fingerprint(
        &self,
        cancel: &CancellationToken,
    ) -> Result<String, ClusterError> {
        let list = self.script("looking for changes in", FINGERPRINT).arg(self.own_path());
        Ok(self.guest.run(&list, cancel).await?.text())
    }

    /// Makes the staged files those of the volume.
    pub async fn commit(&self, labels: &Value, context: Context<'_>) -> Result<(), ClusterError> {
        self.check_unused(context.cancel).await?;
        // From here on, an interruption would leave the volume empty.
        let name = &self.place.name;
        let lasting = &CancellationToken::new();
        if self.outside.is_some() {
            return self
                .replace_outside(&self.staging_path(), "old", context.ended_by(lasting))
                .await;
        }
        self.set_aside(context.ended_by(lasting)).await?;
        self.engine
            .post_json("/volumes/create", &[], &json!({"Name": name, "Labels": labels}), lasting)
            .await?;
        let rename =
            self.script("replacing", RENAME).args([self.staging_path(), self.data_path(name)]);
        Ok(self.guest.run(&rename, lasting).await.map(drop)?)
    }

    /// Returns whether the volume exists, and is not empty.
    #[doc(hidden)]
    pub async fn has_files(&self, cancel: &CancellationToken) -> Result<bool, ClusterError> {
        self.has_files_at(self.own_path(), cancel).await
    }

    async fn has_files_at(
        &self,
        path: String,
        cancel: &CancellationToken,
    ) -> Result<bool, ClusterError> {
        Ok(!self
            .guest
            .run(&self.script("listing", LIST).arg(path), cancel)
            .await?
            .stdout
            .is_empty())
    }

    /// Makes the directory of an `anonymous` volume of the same node its own, unless that has happened already.
    pub(super) async fn take_files_of(
        &self,
        anonymous: &Self,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        if self.has_files_at(format!("{}.adopted", anonymous.own_path()), cancel).await? {
            return Ok(());
        }
        self.check_unused(cancel).await?;
        self.set_aside(context).await?;
        self.engine
            .post_json("/volumes/create", &[], &json!({"Name": self.place.name}), cancel)
            .await?;
        let adopt = self.script("adopting", ADOPT).args([anonymous.own_path(), self.own_path()]);
        Ok(self.guest.run(&adopt, cancel).await.map(drop)?)
    }

    /// Moves the volume's files, if it has any, to a new volume that no service names.
    async fn set_aside(&self, context: Context<'_>) -> Result<(), ClusterError> {
        if let Some(old) = self.move_files_aside("old", context.cancel).await? {
            let name = &self.place.name;
            let text =
                format!("the earlier data of {name} stays in volume {old} until you remove it");
            context.events.warn(&self.place.node, text);
        }
        Ok(())
    }

    /// Returns the new volume, whose name has the `suffix`; `None` if this volume is empty.
    async fn move_files_aside(
        &self,
        suffix: &str,
        cancel: &CancellationToken,
    ) -> Result<Option<String>, ClusterError> {
        let name = &self.place.name;
        if !self.has_files(cancel).await? {
            return Ok(None);
        }
        let taken = list_of_engine(&self.engine, false, cancel).await?.into_keys().collect();
        let aside = find_free_name(&format!("{name}.{suffix}"), &taken);
        self.engine.post_json("/volumes/create", &[], &json!({"Name": aside}), cancel).await?;
        let paths = [self.data_path(name), self.data_path(&aside), "keep".into()];
        self.guest.run(&self.script("renaming", RENAME).args(paths), cancel).await?;
        Ok(Some(aside))
    }

    /// Renames the volume.
    pub(super) async fn retire(&self, context: Context<'_>) -> Result<(), ClusterError> {
        self.set_aside(context).await?;
        self.delete_emptied(context.cancel).await
    }

    async fn delete_emptied(&self, cancel: &CancellationToken) -> Result<(), ClusterError> {
        match delete_volume(&self.engine, &self.place.name, cancel).await {
            // A stopped container, or a global service, keeps the empty volume.
            Err(error) if matches!(error.api(), Some((409, _))) => Ok(()),
            deleted => Ok(deleted?),
        }
    }

    /// Copies the volume if it exists, and verifies the copy.
    #[doc(hidden)]
    pub async fn copy_to(&self, target: &Self, context: Context<'_>) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        let Some(details) = self.inspect(cancel).await? else { return Ok(()) };
        target.check_unused(cancel).await?;
        let step = context.events.step(
            &self.place.node,
            format!("copying {} to {}", describe_source(&self.place.name), target.place),
        );
        let copied = async {
            let (writer, reader) = duplex(BUFFER);
            // Either side fails when the other does.
            match tokio::join!(self.pack(writer, cancel), target.stage(reader, "", cancel)) {
                (Err(error @ (GuestError::Failed { .. } | GuestError::Lost { .. })), _)
                | (_, Err(error))
                | (Err(error), _) => return Err(error.into()),
                _ => step.progress("verifying"),
            }
            let digests = (
                self.digest(self.own_path(), cancel),
                target.digest(target.staging_path(), cancel),
            );
            let (original, copy) = tokio::try_join!(digests.0, digests.1)?;
            if original != copy {
                target
                    .guest
                    .run(
                        &target.script("discarding", r#"rm -rf "$1""#).arg(target.staging_path()),
                        cancel,
                    )
                    .await?;
                return Err(ClusterError::refusal(
                    format!("the copy differs from volume {}", self.place),
                    "stop the containers that write to it",
                ));
            }
            target.commit(&details["Labels"], context).await
        };
        let copied = Box::pin(copied).await;
        step.end_with(copied)
    }
}

/// Returns the first of `NAME`, `NAME2`, `NAME3` and so on that is not `taken`.
fn find_free_name(name: &str, taken: &BTreeSet<String>) -> String {
    let numbered = (2..).map(|number: u32| format!("{name}{number}"));
    once(name.to_owned()).chain(numbered).find(|one| !taken.contains(one)).unwrap_or_default()
}

/// Copies a volume, and verifies the copy. The caller holds the target's lock.
pub async fn copy_volume(
    access: &SwarmAccess,
    from: &VolumePlace,
    to: &VolumePlace,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (from, to) = tokio::try_join!(
        VolumeFiles::open(access, from, context.cancel),
        VolumeFiles::open(access, to, context.cancel)
    )?;
    from.copy_to(&to, context).await
}

/// Writes the files of a volume as a tar archive, with owners, modes, links and extended attributes.
///
/// # Errors
/// [`ClusterError::NoLogin`], [`ClusterError::Guest`]; [`ClusterError::Request`] for a volume of another driver.
pub async fn export_volume(
    access: &SwarmAccess,
    place: &VolumePlace,
    output: impl AsyncWrite + Unpin + Send,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let files = VolumeFiles::open(access, place, context.cancel).await?;
    files.inspect(context.cancel).await?;
    if files.is_mounted(context.cancel).await? {
        context.events.warn(
            "",
            format!("volume {place} is in use, so its files may be of different moments"),
        );
    }
    Ok(files.pack(output, context.cancel).await?)
}

/// Returns the refusals of [`import_volume`] for a file. A pipe can only be read once.
///
/// # Errors
/// [`ClusterError::Local`], [`ClusterError::Request`].
pub fn check_archive(archive: &Path) -> Result<(), ClusterError> {
    match archive.metadata().map_err(ClusterError::of_file("read", archive))? {
        found if !found.is_file() && !found.is_dir() => Ok(()),
        found if found.is_file() && found.len() == 0 => Err(refuse_empty(archive)),
        _ => skep_read::open(archive).map(drop).map_err(ClusterError::of_file("read", archive)),
    }
}

fn refuse_empty(archive: &Path) -> ClusterError {
    ClusterError::request(format!("{} is empty", archive.display()))
}

/// Replaces the files of a volume by those of an archive, which may be a pipe.
pub async fn import_volume(
    access: &SwarmAccess,
    place: &VolumePlace,
    archive: &Path,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let files = VolumeFiles::open(access, place, context.cancel).await?;
    // A pipe may stay silent.
    let opened = context.cancel.run_until_cancelled(async {
        let mut input = BufReader::with_capacity(BUFFER, tokio::fs::File::open(archive).await?);
        input.fill_buf().await?;
        Ok(input)
    });
    let input = opened
        .await
        .ok_or(ClusterError::Cancelled)?
        .map_err(ClusterError::of_file("read", archive))?;
    refuse_backup(ArchiveKind::of_stream(input.buffer()), archive, &place.to_string())?;
    let compression = match input.buffer() {
        [] => return Err(refuse_empty(archive)),
        [0x1f, 0x8b, ..] => "--gzip",
        [0xfd, b'7', b'z', ..] => "--xz",
        [0x28, 0xb5, 0x2f, 0xfd, ..] => "--zstd",
        [b'B', b'Z', b'h', b'1'..=b'9', b'1', b'A', b'Y', ..] => "--bzip2",
        _ => "",
    };
    if let Some(program) = compression.strip_prefix("--") {
        files.require_unpacker(program, context.cancel).await?;
    }
    let step = context.events.step(&place.node, format!("importing volume {}", place.name));
    step.end_with(files.stage(input, compression, context.cancel).await)?;
    files.commit(&Value::Null, context).await
}
