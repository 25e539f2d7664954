//! Reads a repository with restic on a machine, which need not be in a swarm.

use std::{collections::BTreeSet, time::Duration};

use secrecy::ExposeSecret as _;
use serde_json::Value;
use skep_access::{Cluster, ClusterError, Home, MachineRecord, connect::nodes::NodeEngine};
use skep_context::Context;
use skep_engine::Engine;
use skep_guest::{Command, Guest, GuestError, command::quote};
use skep_node::backup::{
    RESTIC_SCRIPT,
    catalog::{ListedBackup, Snapshot, list_backups},
    owner::format_tag,
    records::{ImageRecord, VolumeRecord},
};
use skep_service::{spec::image::with_tag, storage::encode_source, writers::describe_source};
use skep_swarm::NodeId;
use tokio::io::{AsyncReadExt as _, AsyncWrite, duplex, sink};
use tokio_util::sync::CancellationToken;

use super::settings::Repository;
use crate::images::{FoundImage, ImageTransfer, connect_to_host, is_same_architecture};

const CONTAINER_SCRIPT: &str = include_str!("container.sh");

/// Writes a snapshot that only has tags. The next backup removes it, and has the same generation.
const CLAIM: &str =
    r#"start_restic restic backup --tag "skep,$1" --stdin-from-command -- echo replaced"#;

const CLAIM_TIMEOUT: Duration = Duration::from_secs(2 * 60);

const TRANSFER_TIMEOUT: Duration = Duration::from_secs(48 * 60 * 60);

/// The limit for what is read into memory: a list of snapshots, an index, or a manager's compressed files.
const MAX_BYTES: u64 = skep_data::manager_state::MAX_BYTES;

const DUMP: &str = r#"start_restic restic dump --no-lock "$1" "$2""#;

/// Defines `restore` in restic's container. A host with SELinux refuses the labels of another, and to remove its own.
/// restic 0.17 cannot leave them out.
const RESTORE: &str = r#"
restore() {
  case $(command restic restore --help) in *--exclude-xattr*) set -- --exclude-xattr security.selinux "$@" ;; esac
  restic restore --no-lock "$@"
}
"#;

/// Removes what an earlier restore of the volume `$1` has left in `$2`. Its container outlives a killed command.
const DISCARD: &str = r#"
docker rm --force "skep-restore-$1" >/dev/null 2>&1 || true
rm -rf "$2"
"#;

/// `$2` ends with the name `$1`. It is below the target, so that it gets its own owner and mode, and can be a file.
const RESTORE_VOLUME: &str = r#"
mkdir -p "${2%/*}"
start_restic "--name=skep-restore-$1" "--volume=${2%/*}:/volumes" \
    restore --sparse "$3:/volumes" --include "/$1" --target /volumes
sync -f "$2"
"#;

/// The exit code of restic for a target that answers, and has no repository.
const NO_REPOSITORY: i32 = 10;

/// An engine with another image store gives the image another ID.
const LOAD_IMAGE: &str = r#"
id=$1
if ! docker image inspect "$id" >/dev/null 2>&1; then
    id=$(start_restic restic dump --no-lock "$2" /image.tar | docker load --quiet)
fi
docker tag "${id##* }" "$3"
"#;

/// Each copy gets its name only when it is whole, because a deployment trusts that name.
const RESTORE_BINDS: &str = r#"
umask 077
mkdir -p /var/lib/skep-binds
cd /var/lib/skep-binds
new=$(mktemp -d "$PWD/.new-XXXXXXXX")
trap 'rm -rf "$new"' EXIT
start_restic "--volume=$new:/binds" restore "$1:/binds" --target /binds
chcon -R -t container_file_t "$new" 2>/dev/null || :
for copy in "$new"/*; do [ ! -e "$copy" ] || [ -e "${copy##*/}" ] || mv "$copy" .; done
"#;

/// restic on one machine. Its reads take no lock, so they also work with a read-only login, and after a killed backup.
#[derive(Debug)]
pub struct Restic<'a> {
    pub repository: &'a Repository,
    engine: Engine,
    guest: Guest,
}

impl<'a> Restic<'a> {
    /// Sends restic's image to the machine if only this host has it. Otherwise the machine pulls the image.
    ///
    /// # Errors
    /// If the machine does not answer.
    pub async fn connect(
        repository: &'a Repository,
        cluster: &Cluster,
        machine: &MachineRecord,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let cancel = context.cancel;
        let engine = Box::pin(cluster.engine(machine, cancel)).await?;
        let guest = Box::pin(cluster.guest(machine, cancel)).await?;
        Self::on_host(repository, cluster.home(), engine, guest, context).await
    }

    /// As [`connect`](Self::connect), for a host that need not be a machine.
    ///
    /// # Errors
    /// If the host does not answer.
    #[doc(hidden)]
    pub async fn on_host(
        repository: &'a Repository,
        home: &Home,
        engine: Engine,
        guest: Guest,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let restic = Self { repository, engine, guest };
        if restic.lacks_image(context.cancel).await?
            && let Ok(Some(host)) = connect_to_host(home.engine(), context.cancel).await
            && let Some(image) = restic.find_image(&host, context.cancel).await?
        {
            restic.receive_image(image, context).await?;
        }
        Ok(restic)
    }

    /// Gets restic's image from one of the `others`, unless the machine has it or can pull it.
    ///
    /// # Errors
    /// If an engine does not answer.
    #[doc(hidden)]
    pub async fn borrow_image(
        &self,
        others: &[Engine],
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        if self.lacks_image(context.cancel).await? {
            for other in others {
                let image = self.find_image(other, context.cancel).await?;
                if let Some(image) = image.filter(|image| image.is_published != Some(true)) {
                    return self.receive_image(image, context).await;
                }
            }
        }
        Ok(())
    }

    async fn find_image(
        &self,
        engine: &Engine,
        cancel: &CancellationToken,
    ) -> Result<Option<FoundImage>, ClusterError> {
        Ok(FoundImage::find(engine, &with_tag(&self.repository.image), cancel).await?)
    }

    /// Only a registry can provide a name with a digest.
    async fn lacks_image(&self, cancel: &CancellationToken) -> Result<bool, ClusterError> {
        let has_digest = self.repository.image.contains('@');
        Ok(!has_digest && self.find_image(&self.engine, cancel).await?.is_none())
    }

    async fn receive_image(
        &self,
        image: FoundImage,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let node = NodeEngine {
            id: NodeId::new(self.guest.machine()),
            name: self.guest.machine().into(),
            engine: self.engine.clone(),
        };
        let name = with_tag(&self.repository.image);
        let transfer = ImageTransfer { image, name, aliases: BTreeSet::new(), to: vec![node] };
        Box::pin(transfer.run(context)).await.map(drop)
    }

    /// Connects to the first machine that answers.
    ///
    /// # Errors
    /// That of the last machine.
    pub async fn connect_to_any(
        repository: &'a Repository,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let mut last =
            ClusterError::request("the cluster has no machine that could read the backups");
        for machine in &cluster.record().machines {
            match Self::connect(repository, cluster, machine, context).await {
                Err(error) if !error.is_cancelled() => last = error,
                connected => return connected,
            }
        }
        Err(last)
    }

    /// Returns a script that can call `start_restic` once.
    fn build_command(&self, what: impl Into<String>, script: &str) -> Command {
        let Repository { target, image, .. } = self.repository;
        let [target, image, inner] =
            [target, image, &format!("{RESTORE}{RESTIC_SCRIPT}")].map(|text| quote(text));
        let script = format!(
            "TARGET={target} RESTIC_IMAGE={image} RESTIC_SCRIPT={inner}\n{CONTAINER_SCRIPT}{script}"
        );
        Command::script(what, script).as_root().exact_deadline(TRANSFER_TIMEOUT)
    }

    async fn run(
        &self,
        command: &Command,
        output: impl AsyncWrite + Unpin + Send,
        cancel: &CancellationToken,
    ) -> Result<(), GuestError> {
        let login = self.repository.login.expose_secret().as_bytes();
        Box::pin(self.guest.run_piped(command, login, output, cancel)).await
    }

    async fn read_output(
        &self,
        command: &Command,
        cancel: &CancellationToken,
    ) -> Result<Vec<u8>, GuestError> {
        let (writer, reader) = duplex(skep_data::volumes::BUFFER);
        let mut bytes = Vec::new();
        // Beyond the limit, the command fails because its reader is gone.
        let read = async { reader.take(MAX_BYTES).read_to_end(&mut bytes).await };
        tokio::join!(self.run(command, writer, cancel), read).0?;
        Ok(bytes)
    }

    /// Returns the backups, the oldest first.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] if the repository cannot be opened; [`ClusterError::Guest`].
    pub async fn list_backups(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Vec<ListedBackup>, ClusterError> {
        self.read_list(false, cancel).await
    }

    /// As [`list_backups`](Self::list_backups), but a target that no backup has written to yet has an empty list.
    #[doc(hidden)]
    pub async fn list_backups_so_far(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Vec<ListedBackup>, ClusterError> {
        self.read_list(true, cancel).await
    }

    async fn read_list(
        &self,
        may_be_new: bool,
        cancel: &CancellationToken,
    ) -> Result<Vec<ListedBackup>, ClusterError> {
        let refuse = |reason: &str, code| {
            let text = format!(
                "{} cannot read the backups at {}: {reason}",
                self.guest.machine(),
                self.repository.target
            );
            ClusterError::refusal(text, advise_on_exit(code))
        };
        let list = self.build_command("listing the backups", "start_restic list_snapshots");
        let output = self.read_output(&list, cancel).await;
        if may_be_new && matches!(output, Err(GuestError::Failed { code: NO_REPOSITORY, .. })) {
            return Ok(Vec::new());
        }
        let output = output.map_err(|error| match error {
            GuestError::Failed { stderr, code, .. } => {
                refuse(&Vec::from_iter(stderr.lines().map(unwrap_message)).join("\n  "), code)
            }
            error => error.into(),
        })?;
        let snapshots: Vec<Snapshot> =
            serde_json::from_slice(&output).map_err(|error| refuse(&error.to_string(), 0))?;
        Ok(list_backups(&snapshots))
    }

    /// Keeps the swarms of earlier generations from the repository.
    ///
    /// # Errors
    /// [`ClusterError::Guest`].
    #[doc(hidden)]
    pub async fn claim(
        &self,
        generation: i64,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let claim = self.build_command("claiming the backups", CLAIM).arg(format_tag(generation));
        Ok(self.run(&claim.deadline(CLAIM_TIMEOUT), sink(), cancel).await?)
    }

    /// Returns a small file of a snapshot.
    ///
    /// # Errors
    /// [`ClusterError::Guest`], as all following methods.
    pub async fn read_file(
        &self,
        snapshot: &str,
        path: &str,
        cancel: &CancellationToken,
    ) -> Result<Vec<u8>, ClusterError> {
        let dump = self.build_command(format!("reading {path} of the backup"), DUMP);
        Ok(self.read_output(&dump.args([snapshot, path]), cancel).await?)
    }

    /// Writes the dump of a service.
    pub async fn write_dump(
        &self,
        snapshot: &str,
        service: &str,
        output: impl AsyncWrite + Unpin + Send,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let dump = self.build_command(format!("reading the dump of {service}"), DUMP);
        Ok(self.run(&dump.args([snapshot, &format!("/{service}.dump")]), output, cancel).await?)
    }

    /// Writes the files of a volume to a directory of the machine, completely or not at all.
    pub async fn download_volume(
        &self,
        volume: &VolumeRecord,
        directory: &str,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let what = format!("downloading {}", describe_source(&volume.name));
        let name = encode_source(&volume.name);
        let build = |what: &str, script: &str| {
            self.build_command(what, script).args([&name, directory, &volume.snapshot])
        };
        let step = context.events.step(self.guest.machine(), &what);
        let ended = self
            .run(&build(&what, &format!("{DISCARD}{RESTORE_VOLUME}")), sink(), context.cancel)
            .await;
        if ended.is_err() {
            let discard = build(&format!("discarding volume {}", volume.name), DISCARD);
            // The first error is the cause, and the next restore discards the files too.
            let _ = self.guest.run(&discard, &CancellationToken::new()).await;
        }
        step.end_with(ended.map_err(ClusterError::from))
    }

    /// Gives the machine the images that it lacks. Of several with one name, it gets that of its own processor.
    pub async fn load_images(
        &self,
        images: &[ImageRecord],
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let Context { events, cancel, .. } = context;
        let processor = self.engine.info(cancel).await?.architecture;
        let is_foreign =
            |image: &ImageRecord| !is_same_architecture(&image.architecture, &processor);
        let mut images = Vec::from_iter(images);
        images.sort_by_key(|image| (&image.name, is_foreign(image)));
        images.dedup_by_key(|image| &image.name);
        for image @ ImageRecord { name, id, snapshot, architecture } in images {
            if is_foreign(image) {
                events.warn(
                    self.guest.machine(),
                    format!(
                        "the backup has {name} only for {architecture}, so it may not run here"
                    ),
                );
            }
            let load = self.build_command(format!("restoring image {name}"), LOAD_IMAGE);
            let step = events.step(self.guest.machine(), load.what());
            let loaded = self.run(&load.args([id, snapshot, name]), sink(), cancel).await;
            step.end_with(loaded.map_err(ClusterError::from))?;
        }
        Ok(())
    }

    /// Gives the machine the bound files of a snapshot that it lacks.
    pub async fn restore_binds(
        &self,
        snapshot: &str,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let restore = self.build_command("restoring bound files", RESTORE_BINDS).arg(snapshot);
        Ok(self.run(&restore, sink(), cancel).await?)
    }
}

/// Returns the fix for an exit code of restic's container. From 125 on, the codes are those of `docker run` and the shell.
fn advise_on_exit(code: i32) -> &'static str {
    match code {
        NO_REPOSITORY => {
            "check the target in [backup]; a new target has no repository until its first backup"
        }
        125..=127 => {
            "check that the host has the `image` of [backup], and the directory of a local target"
        }
        _ => "check the target, the login and the password in [backup]",
    }
}

/// With `--json`, restic also writes its errors as JSON.
fn unwrap_message(line: &str) -> String {
    let parsed: Value = serde_json::from_str(line).unwrap_or_default();
    parsed["message"].as_str().unwrap_or(line).replace('\n', " ")
}
