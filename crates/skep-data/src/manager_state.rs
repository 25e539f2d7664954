//! The files in which a manager keeps its swarm: certificates, the Raft log and its snapshots.
//!
//! An engine can start a swarm from them, but neither at another address nor with an encrypted key. So skep edits a copy:
//! see `docs/internals/design/0014-a-swarm-restarts-from-a-copy.md`.

mod key;
mod log;
mod objects;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    fmt,
    io::{self, Read},
    path::Component,
    time::Duration,
};

use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use secrecy::SecretString;
use skep_access::{Cluster, ClusterError, MachineRecord, error::RecoveryError};
use skep_guest::Command;
use skep_swarm::NodeId;
use tokio_util::sync::CancellationToken;

pub use self::objects::NodeLabels;
#[doc(hidden)]
pub use self::objects::StoredService;
use self::{
    key::NodeKey,
    log::{LogEnd, list_requests},
    objects::{StoredObjects, read_snapshot_file},
};

const KEY: &str = "certificates/swarm-node.key";
const CERTIFICATES: [&str; 2] = ["certificates/swarm-node.crt", "certificates/swarm-root-ca.crt"];
const LOGS: &str = "raft/wal-v3-encrypted/";
const SNAPSHOTS: &str = "raft/snap-v3-encrypted/";

/// A log file has 64 MB, and a snapshot what the managers keep in memory.
pub const MAX_BYTES: u64 = 2 << 30;

const COPY_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// A running manager only appends to its log, unless it takes a snapshot or gets a new key. Then the copy is repeated.
const PACK: &str = r#"
cd "$1/swarm"
list() { ls raft/*/; cat certificates/*; }
umask 077
copy=$(mktemp "$1/skep-state.XXXXXX")
trap 'rm -f "$copy"' EXIT
for _ in 1 2 3 4 5; do
    before=$(list)
    TAR_OPTIONS=--sparse tar -czf "$copy" --exclude='*.tmp' certificates raft || [ $? = 1 ] || continue
    [ "$(list)" != "$before" ] || { cat "$copy"; exit; }
done
echo "no complete copy in five attempts" >&2
exit 1
"#;

const UNPACK: &str = r#"
umask 077
mkdir -p "$1/swarm"
cd "$1/swarm"
find . -mindepth 1 -delete
tar -xzm
sync -f . 2>/dev/null || sync
"#;

/// A copy of a manager's files.
#[derive(Clone)]
pub struct ManagerState {
    files: BTreeMap<String, Vec<u8>>,
    /// The path of the newest log file.
    log: String,
    end: LogEnd,
}

impl fmt::Debug for ManagerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ManagerState").field("end", &self.end).finish_non_exhaustive()
    }
}

impl ManagerState {
    /// Copies the files of a machine, whose engine keeps running.
    pub async fn read_from(
        cluster: &Cluster,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let pack = Command::script("reading the swarm's state", PACK)
            .arg(cluster.data_root(machine, cancel).await?)
            .as_root()
            .deadline(COPY_TIMEOUT);
        let guest = cluster.guest(machine, cancel).await?;
        let mut archive = Vec::new();
        Box::pin(guest.run_piped(&pack, tokio::io::empty(), &mut archive, cancel)).await?;
        Ok(Self::unpack(&archive[..])?)
    }

    /// Replaces the files of a machine that is in no swarm.
    pub async fn write_to(
        &self,
        cluster: &Cluster,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let unpack = Command::script("writing the swarm's state", UNPACK)
            .arg(cluster.data_root(machine, cancel).await?)
            .as_root()
            .deadline(COPY_TIMEOUT);
        Ok(cluster
            .guest(machine, cancel)
            .await?
            .run(&unpack.stdin(self.pack()?), cancel)
            .await
            .map(drop)?)
    }

    /// Reads a compressed tar archive, and checks its certificates and logs.
    pub fn unpack(archive: impl Read) -> Result<Self, RecoveryError> {
        let mut files = read_files(archive).map_err(RecoveryError::damaged)?;
        for path in CERTIFICATES.into_iter().chain([KEY]) {
            files
                .get(path)
                .and_then(|file| pem::parse(file).ok())
                .ok_or_else(|| RecoveryError::damaged(format!("{path} is invalid")))?;
        }
        let mut log = None;
        let mut end = LogEnd::default();
        for (path, bytes) in
            files.iter_mut().filter(|(path, _)| path.starts_with(LOGS) && path.ends_with(".wal"))
        {
            let length = end.read_file(bytes)?;
            bytes.truncate(length);
            bytes.shrink_to_fit();
            log = Some(path.clone());
        }
        Ok(Self {
            log: log.ok_or_else(|| RecoveryError::damaged("it has no Raft log"))?,
            files,
            end,
        })
    }

    /// Returns its files as the archive that [`unpack`](Self::unpack) reads.
    pub fn pack(&self) -> Result<Vec<u8>, RecoveryError> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        let appended =
            self.files.iter().try_for_each(|(path, bytes)| append_file(&mut archive, path, bytes));
        appended.and_then(|()| archive.into_inner()?.finish()).map_err(RecoveryError::damaged)
    }

    /// Returns the ID of the manager's node.
    pub fn node(&self) -> NodeId {
        NodeId::new(self.end.node_id())
    }

    /// Returns the term and the index of the last entry. Raft elects the manager with the greatest.
    pub fn position(&self) -> (u64, u64) {
        self.end.position
    }

    /// Whether it needs the swarm's unlock key.
    pub fn is_locked(&self) -> bool {
        self.read_key().is_ok_and(|key| key.is_locked())
    }

    /// Decrypts the node's key. A manager that starts with it encrypts it again.
    pub fn unlock(&mut self, unlock_key: &SecretString) -> Result<(), RecoveryError> {
        self.files.insert(KEY.into(), self.read_key()?.unlock(unlock_key)?.into_bytes());
        Ok(())
    }

    /// Gives the manager another `HOST:PORT`, and commits all entries.
    pub fn set_address(&mut self, address: &str) -> Result<(), RecoveryError> {
        let change = self.read_key()?.encrypt_entry(&self.end.describe_member(address))?;
        self.end.append_member_change(self.files.entry(self.log.clone()).or_default(), change);
        Ok(())
    }

    /// Returns the nodes and services after all entries. The key must be unlocked.
    pub fn read_objects(&self) -> Result<StoredObjects, RecoveryError> {
        let key = self.read_key()?;
        let list_files = |directory: &'static str, extension: &'static str| {
            let is_meant =
                move |path: &str| path.starts_with(directory) && path.ends_with(extension);
            self.files.iter().filter(move |(path, _)| is_meant(path)).map(|(_, file)| &file[..])
        };
        let read = || {
            let mut objects = StoredObjects::default();
            let mut applied = 0;
            if let Some(file) = list_files(SNAPSHOTS, ".snap").next_back() {
                let (index, sealed) = read_snapshot_file(file)?;
                objects = StoredObjects::of_snapshot(&key.decrypt(sealed)?)?;
                applied = index;
            }
            for sealed in list_requests(list_files(LOGS, ".wal"), applied)? {
                objects.apply(&key.decrypt(&sealed)?)?;
            }
            Some(objects)
        };
        read().ok_or_else(unknown_objects)
    }

    /// Replaces the labels of nodes, and commits all entries.
    pub fn set_labels(&mut self, labels: &NodeLabels) -> Result<(), RecoveryError> {
        if !labels.is_empty() {
            let request =
                self.read_objects()?.request_labels(labels).ok_or_else(unknown_objects)?;
            self.append_request(&request)?;
        }
        Ok(())
    }

    /// Pauses all nodes, so that the restarted swarm assigns no task. Commits all entries.
    #[doc(hidden)]
    pub fn pause_nodes(&mut self) -> Result<(), RecoveryError> {
        self.append_request(&self.read_objects()?.request_pause().ok_or_else(unknown_objects)?)
    }

    fn append_request(&mut self, request: &[u8]) -> Result<(), RecoveryError> {
        let request = self.read_key()?.encrypt_entry(request)?;
        self.end.append_request(self.files.entry(self.log.clone()).or_default(), request);
        Ok(())
    }

    fn read_key(&self) -> Result<NodeKey, RecoveryError> {
        NodeKey::parse(self.files.get(KEY).map_or(&[], Vec::as_slice))
    }
}

fn unknown_objects() -> RecoveryError {
    RecoveryError::damaged("its objects have an unknown format")
}

fn read_files(archive: impl Read) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    let mut left = MAX_BYTES;
    for entry in tar::Archive::new(GzDecoder::new(archive)).entries()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        if !path.components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(io::Error::other("it has a path outside of its directory"));
        }
        if !entry.header().entry_type().is_dir() {
            let bytes = skep_read::to_end(entry, left)?;
            left -= bytes.len() as u64;
            files.insert(path.to_string_lossy().into_owned(), bytes);
        }
    }
    Ok(files)
}

/// Appends a private file of root.
pub fn append_file(
    archive: &mut tar::Builder<impl io::Write>,
    path: &str,
    bytes: &[u8],
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_size(bytes.len() as u64);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    archive.append_data(&mut header, path, bytes)
}
