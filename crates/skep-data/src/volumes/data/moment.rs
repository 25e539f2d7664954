//! Reads volumes as they were at one moment, as after a power failure.
//!
//! ```text
//!  check the space ─► copy live ─► pause the writers ─► copy the difference ─► resume ─► send the copy ─► remove it
//! ```
//!
//! One script on the node does all of that, so neither the pause nor the copy depends on the connection.

#[cfg(all(test, target_os = "linux"))]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_guest::{Command, GuestError};
use skep_model::{Events, Span};
use skep_node::backup::groups::{
    EXEMPT_STACKS, can_write, group_volumes, is_exempt, list_uses, name_owner,
};
use skep_service::api::Container;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex, empty};

use super::{BUFFER, TAR, TRANSFER_TIMEOUT, VolumeFiles};
use crate::volumes::VolumePlace;

const MIRROR: &str = include_str!("moment/mirror.sh");
const EXPORT: &str = include_str!("moment/export.sh");

/// The size of tar's records and of the script's notes, in bytes.
const RECORD_BYTES: usize = 64 << 10;

/// Volumes of one node that are read together.
#[derive(Debug)]
pub struct SharedVolumes {
    pub node: String,
    pub names: BTreeSet<String>,
    /// The services, or else the names, of the containers that can write to them and may pause, by container ID.
    writers: BTreeMap<String, String>,
    /// Whether only containers that never pause write to them.
    is_exempt: bool,
    /// The directory of each that is outside of the engine's directory.
    pub directories: BTreeMap<String, String>,
    /// Whether its only member is a single file or a disk, which is read while its writers run.
    pub is_file: bool,
}

impl SharedVolumes {
    /// Groups the `volumes` of a node. A service or container that writes to one of them connects all that it mounts.
    pub fn group(node: &str, volumes: &BTreeSet<String>, containers: &[Container]) -> Vec<Self> {
        let describe = |names| {
            let (exempt, writers): (Vec<_>, _) = containers
                .iter()
                .filter(|one| can_write(one, &names))
                .partition(|one| is_exempt(&one.labels));
            Self {
                node: node.into(),
                names,
                directories: BTreeMap::new(),
                is_file: false,
                is_exempt: writers.is_empty() && !exempt.is_empty(),
                writers: writers
                    .iter()
                    .map(|one| (one.id.clone(), name_owner(one).into()))
                    .collect(),
            }
        };
        group_volumes(volumes, &list_uses(containers)).into_iter().map(describe).collect()
    }

    /// Writes a tar archive of each volume to its output, one after the other. Returns the IDs of the containers that
    /// have paused. Without `max_pause`, the files may be of different moments.
    pub async fn export(
        &self,
        access: &SwarmAccess,
        max_pause: Option<Duration>,
        outputs: Vec<DuplexStream>,
        context: Context<'_>,
    ) -> Result<BTreeSet<String>, ClusterError> {
        let Context { events, cancel, .. } = context;
        let Some(max_pause) = max_pause.filter(|_| !self.is_exempt && !self.is_file) else {
            return self.export_live(access, outputs, context).await.map(|()| BTreeSet::new());
        };
        let node = access.find_node(&self.node)?;
        let root = node.engine.info(cancel).await?.data_root;
        let guest = access.log_in(node, cancel).await?;
        // It is random, so that no file in a volume looks like a note.
        let token = format!("skep-{:016x}", RandomState::new().hash_one(&self.names));
        let what = format!("copying volume {}", Vec::from_iter(self.names.clone()).join(", "));
        let script = format!("{TAR}work=$1/skep-outgoing/$2\n{MIRROR}{EXPORT}");
        let locate = |name: &String| {
            self.directories.get(name).cloned().unwrap_or(format!("{root}/volumes/{name}/_data"))
        };
        let directories = Vec::from_iter(self.names.iter().map(locate));
        let command = Command::script(&what, script)
            .args([
                root,
                token.clone(),
                max_pause.as_secs_f64().to_string(),
                EXEMPT_STACKS.join(" "),
            ])
            .args(&self.names)
            .args(directories)
            .as_root()
            .exact_deadline(TRANSFER_TIMEOUT);
        let step = events.step(&self.node, &what);
        let (output, input) = duplex(BUFFER);
        let (ended, paused) = tokio::join!(
            Box::pin(guest.run_piped(&command, empty(), output, cancel)),
            self.split_output(input, &token, outputs, &step, events)
        );
        let lost = GuestError::Lost { machine: self.node.clone(), what };
        step.end_with(ended.and(paused.ok_or(lost)).map_err(ClusterError::from))
    }

    async fn export_live(
        &self,
        access: &SwarmAccess,
        outputs: Vec<DuplexStream>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        for (name, output) in self.names.iter().zip(outputs) {
            let place = VolumePlace { node: self.node.clone(), name: name.clone() };
            let step = context.events.step(&self.node, format!("copying volume {name}"));
            let copied = async {
                if !self.is_exempt {
                    return super::export_volume(access, &place, output, context).await;
                }
                let files = VolumeFiles::open(access, &place, context.cancel).await?;
                Ok(files.pack(output, context.cancel).await?)
            };
            step.end_with(Box::pin(copied).await)?;
        }
        Ok(())
    }

    /// Passes the script's archives on, and reports its notes. Returns the paused containers, unless an archive is missing.
    async fn split_output(
        &self,
        mut input: DuplexStream,
        token: &str,
        outputs: Vec<DuplexStream>,
        step: &Span,
        events: &Events,
    ) -> Option<BTreeSet<String>> {
        let mut outputs = outputs.into_iter();
        let mut output: Option<DuplexStream> = None;
        let mut paused = BTreeSet::new();
        let mut pause = None;
        let mut record = vec![0; RECORD_BYTES];
        while input.read_exact(&mut record).await.is_ok() {
            let Some(note) = record.strip_prefix(token.as_bytes()) else {
                // A reader that has stopped reports why.
                output.as_mut()?.write_all(&record).await.ok()?;
                continue;
            };
            let note = String::from_utf8_lossy(note);
            match note.trim().split_once(' ').unwrap_or((note.trim(), "")) {
                ("archive", _) => output = outputs.next(),
                ("waiting", _) => step.progress("waiting for another backup"),
                ("copied", _) => step.progress("copying the changes"),
                ("cramped", space) => events.warn(
                    &self.node,
                    format!("no room for a copy, so the backup fails if a file changes: {space}"),
                ),
                ("pausing", ids) => {
                    let names = ids
                        .lines()
                        .map(|id| self.writers.get(id).map_or("a new container", |name| name));
                    let names = Vec::from_iter(BTreeSet::from_iter(names)).join(", ");
                    pause = Some(events.step(&self.node, format!("pausing {names}")));
                    paused.extend(ids.lines().map(str::to_owned));
                }
                ("resumed", _) => pause.take().into_iter().for_each(Span::done),
                _ => return None,
            }
        }
        if let Some(pause) = pause {
            pause.failed("the node ends the pause");
        }
        outputs.next().is_none().then_some(paused)
    }
}
