//! The nodes, services and tasks in a manager's files: those of its newest snapshot, with the changes of later log entries.
//!
//! Messages are read field by field, so that a changed node keeps the fields of newer engines. The numbers are those of
//! swarmkit's `snapshot.proto`, `raft.proto`, `objects.proto` and `specs.proto`, and of etcd's `snap.proto`.

use std::collections::{BTreeMap, BTreeSet};

use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use skep_swarm::NodeId;

/// The labels of each node.
pub type NodeLabels = BTreeMap<NodeId, BTreeMap<String, String>>;

/// From a node or service to its specification, its annotations, and each label.
const LABELS: [u32; 3] = [3, 1, 2];

/// From a service to its specification, its task, its container, and the source of each mount.
const MOUNT_SOURCES: [u32; 5] = [3, 2, 1, 8, 2];

/// From a service to its specification, its annotations, and its name.
const SERVICE_NAME: [u32; 3] = [3, 1, 1];

/// From a service to its specification, its task, its container, and its image.
const IMAGE: [u32; 4] = [3, 2, 1, 1];

const IMAGE_LABEL: &str = "com.docker.stack.image";

/// The fields of a task.
const TASK_SERVICE: u32 = 4;
const TASK_STATE: [u32; 2] = [9, 2];
const DESIRED_STATE: [u32; 1] = [10];

/// The state of a running task: 512 as a varint.
const RUNNING: [u8; 2] = [0x80, 0x04];

/// The kinds of a `StoreAction`.
const UPDATE: u8 = 2;
const REMOVE: u8 = 3;

/// Encoded objects by their IDs.
#[derive(Debug, Default)]
pub struct StoredObjects {
    nodes: BTreeMap<String, Vec<u8>>,
    services: BTreeMap<String, Vec<u8>>,
    tasks: BTreeMap<String, Vec<u8>>,
}

/// What a service needs to run, and whether it did.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredService {
    pub name: String,
    pub image: String,
    /// The name of the image in its Compose file.
    pub written_image: Option<String>,
    pub mount_sources: Vec<String>,
    pub running_tasks: u64,
}

/// A field of a message.
struct Field<'a> {
    number: u32,
    /// Without its length.
    value: &'a [u8],
    /// With its key.
    encoded: &'a [u8],
}

impl StoredObjects {
    /// Reads swarmkit's `Snapshot`.
    pub(super) fn of_snapshot(snapshot: &[u8]) -> Option<Self> {
        let list = |kind| -> Option<_> {
            let objects = select(snapshot, &[3, kind])?.into_iter();
            objects.map(|object| Some((read_text(object, 1)?, object.to_vec()))).collect()
        };
        Some(Self { nodes: list(1)?, services: list(2)?, tasks: list(4)? })
    }

    /// Applies an `InternalRaftRequest`.
    pub(super) fn apply(&mut self, request: &[u8]) -> Option<()> {
        for action in select(request, &[2])? {
            let is_removal = select(action, &[1])? == [[REMOVE]];
            for (kind, objects) in
                [(2, &mut self.nodes), (3, &mut self.services), (4, &mut self.tasks)]
            {
                for object in select(action, &[kind])? {
                    let id = read_text(object, 1)?;
                    if is_removal {
                        objects.remove(&id);
                    } else {
                        objects.insert(id, object.to_vec());
                    }
                }
            }
        }
        Some(())
    }

    /// Returns the labels of each node; `None` if they cannot be read.
    pub fn list_labels(&self) -> Option<NodeLabels> {
        let of_node = |node| -> Option<_> {
            let labels = select(node, &LABELS)?.into_iter();
            labels.map(|label| Some((read_text(label, 1)?, read_text(label, 2)?))).collect()
        };
        self.nodes.iter().map(|(id, node)| Some((NodeId::new(id), of_node(node)?))).collect()
    }

    /// Returns the volumes and directories that services mount.
    pub fn list_mount_sources(&self) -> Option<BTreeSet<String>> {
        let mut sources = BTreeSet::new();
        for service in self.services.values() {
            let own = select(service, &MOUNT_SOURCES)?.into_iter();
            sources.extend(own.map(|source| String::from_utf8_lossy(source).into_owned()));
        }
        Some(sources)
    }

    /// Returns the services; `None` if they cannot be read.
    #[doc(hidden)]
    pub fn list_services(&self) -> Option<Vec<StoredService>> {
        let mut running = BTreeMap::<_, u64>::new();
        for task in self.tasks.values() {
            if select(task, &TASK_STATE)? == [RUNNING] && select(task, &DESIRED_STATE)? == [RUNNING]
            {
                *running.entry(read_text(task, TASK_SERVICE)?).or_default() += 1;
            }
        }
        let decode = |text: &[u8]| String::from_utf8_lossy(text).into_owned();
        let is_image = |label: &&[u8]| read_text(label, 1).is_some_and(|key| key == IMAGE_LABEL);
        let services = self.services.iter().map(|(id, service)| {
            let label = select(service, &LABELS)?.into_iter().find(is_image);
            Some(StoredService {
                name: decode(&select(service, &SERVICE_NAME)?.concat()),
                image: decode(&select(service, &IMAGE)?.concat()),
                written_image: label.and_then(|label| read_text(label, 2)),
                mount_sources: select(service, &MOUNT_SOURCES)?.into_iter().map(decode).collect(),
                running_tasks: running.get(id).copied().unwrap_or_default(),
            })
        });
        services.collect()
    }

    /// Returns an `InternalRaftRequest` that replaces the labels of nodes.
    pub(super) fn request_labels(&self, labels: &NodeLabels) -> Option<Vec<u8>> {
        let mut request = Vec::new();
        for (id, labels) in labels {
            let labels = labels.iter().map(|(key, value)| {
                [encode_field(1, key.as_bytes()), encode_field(2, value.as_bytes())].concat()
            });
            let node = replace(self.nodes.get(id.as_str())?, &LABELS, &Vec::from_iter(labels))?;
            let mut action = Vec::new();
            encode_key(1, WireType::Varint, &mut action);
            action.push(UPDATE);
            action.extend(encode_field(2, &node));
            request.extend(encode_field(2, &action));
        }
        Some(request)
    }
}

/// Returns the index of the last entry in a snapshot file, and its encrypted data.
pub(super) fn read_snapshot_file(file: &[u8]) -> Option<(u64, &[u8])> {
    let index = decode_varint(&mut select(file, &[2, 2, 2])?.pop()?).ok()?;
    Some((index, select(file, &[2, 1])?.pop()?))
}

fn split_fields(mut rest: &[u8]) -> Option<Vec<Field<'_>>> {
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let start = rest;
        let (number, kind) = decode_key(&mut rest).ok()?;
        let length = match kind {
            WireType::Varint => rest.iter().position(|byte| byte & 0x80 == 0)? + 1,
            WireType::LengthDelimited => decode_varint(&mut rest).ok()?.try_into().ok()?,
            WireType::ThirtyTwoBit => 4,
            WireType::SixtyFourBit => 8,
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        let (value, after) = rest.split_at_checked(length)?;
        fields.push(Field { number, value, encoded: &start[..start.len() - after.len()] });
        rest = after;
    }
    Some(fields)
}

/// Returns the values at the end of a path of field numbers.
fn select<'a>(message: &'a [u8], path: &[u32]) -> Option<Vec<&'a [u8]>> {
    let Some((number, rest)) = path.split_first() else { return Some(vec![message]) };
    let mut values = Vec::new();
    for field in split_fields(message)?.into_iter().filter(|field| field.number == *number) {
        values.extend(select(field.value, rest)?);
    }
    Some(values)
}

/// An empty text is not encoded.
fn read_text(message: &[u8], number: u32) -> Option<String> {
    String::from_utf8(select(message, &[number])?.concat()).ok()
}

/// Returns a message with other values at the end of a path.
fn replace(message: &[u8], path: &[u32], values: &[Vec<u8>]) -> Option<Vec<u8>> {
    let (number, rest) = path.split_first()?;
    let others = split_fields(message)?.into_iter().filter(|field| field.number != *number);
    let mut changed: Vec<u8> = others.flat_map(|field| field.encoded).copied().collect();
    if rest.is_empty() {
        changed.extend(values.iter().flat_map(|value| encode_field(*number, value)));
    } else {
        let inner = replace(&select(message, &[*number])?.concat(), rest, values)?;
        changed.extend(encode_field(*number, &inner));
    }
    Some(changed)
}

fn encode_field(number: u32, value: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut field);
    encode_varint(value.len() as u64, &mut field);
    field.extend(value);
    field
}
