//! The nodes, services and tasks in a manager's files: those of its newest snapshot, with the changes of later log entries.
//!
//! Messages are read field by field, so that a changed node keeps the fields of newer engines. The numbers are those of
//! swarmkit's `snapshot.proto`, `raft.proto`, `objects.proto` and `specs.proto`, and of etcd's `snap.proto`.

use std::collections::{BTreeMap, BTreeSet};

use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use skep_service::{
    api::{Mode, Service, Task, TaskState},
    pins::list_local_volumes,
};
use skep_swarm::{Availability, NodeId};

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

/// From a service to its specification, its task, its container, and each label.
const CONTAINER_LABELS: [u32; 4] = [3, 2, 1, 2];

/// From a service to its metadata, its version, and the index of that version.
const VERSION: [u32; 3] = [2, 1, 1];

/// From a service to its specification, its task, its placement, and each constraint.
const CONSTRAINTS: [u32; 4] = [3, 2, 5, 1];

/// From a service to its specification, its mode, and the number of replicas.
const REPLICAS: [u32; 3] = [3, 3, 1];

/// From a service to its specification, and to the modes of global services and of global jobs.
const GLOBAL_MODES: [[u32; 2]; 2] = [[3, 4], [3, 11]];

/// From a mount to its options as a volume, and its driver.
const VOLUME_DRIVER: [u32; 2] = [6, 3];

/// The type of a mount that is a volume.
const VOLUME: u64 = 1;

/// From a node to its specification, and its availability.
const AVAILABILITY: [u32; 2] = [3, 4];

/// The values of an availability, which is active otherwise.
const PAUSE: u64 = 1;
const DRAIN: u64 = 2;

const IMAGE_LABEL: &str = "com.docker.stack.image";
const STACK_LABEL: &str = "com.docker.stack.namespace";

/// The fields of a task.
const TASK_SERVICE: u32 = 4;
const TASK_NODE: u32 = 6;
const TASK_STATE: [u32; 2] = [9, 2];
const DESIRED_STATE: [u32; 1] = [10];

/// The state of a running task. Those of ended tasks are greater.
const RUNNING: u64 = 512;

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
    pub stack: Option<String>,
    /// The index of the Raft entry that has last changed it.
    pub version: u64,
    /// Its named volumes whose data is on a node.
    pub volumes: BTreeSet<String>,
    /// Whether it has at most one task, so that each of its volumes has one current copy.
    pub is_single: bool,
    pub constraints: Vec<String>,
    /// The nodes on which the tasks of its history have run.
    pub nodes: BTreeSet<NodeId>,
}

impl StoredService {
    /// Describes a service of a working swarm, which has these `tasks`.
    pub fn of_service(Service { id, version, spec, .. }: &Service, tasks: &[Task]) -> Self {
        let own = tasks.iter().filter(|task| task.service_id == *id);
        let runs = |task: &&Task| {
            task.status.state == TaskState::Running && task.desired_state == TaskState::Running
        };
        let started = own.clone().filter(|task| task.status.state >= TaskState::Running);
        let container = &spec.task_template.container_spec;
        let sources =
            container.mounts().map(|mount| mount.source).filter(|source| !source.is_empty());
        Self {
            name: spec.name.clone(),
            image: container.image.clone(),
            written_image: spec.labels.get(IMAGE_LABEL).cloned(),
            mount_sources: sources.map(String::from).collect(),
            running_tasks: own.filter(runs).count() as u64,
            stack: spec.labels.get(STACK_LABEL).cloned(),
            version: version.index,
            volumes: list_local_volumes(spec),
            is_single: match spec.mode {
                Mode::Replicated { replicas } => replicas.unwrap_or(1) <= 1,
                Mode::ReplicatedJob { .. } => true,
                Mode::Global {} | Mode::GlobalJob {} => false,
            },
            constraints: spec.task_template.placement.constraints.clone(),
            nodes: started.map(|task| task.node_id.clone()).collect(),
        }
    }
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

    /// Returns a label of the containers of the service `name`.
    pub fn find_container_label(&self, name: &str, key: &str) -> Option<String> {
        let is_named =
            |service: &&Vec<u8>| select(service, &SERVICE_NAME) == Some(vec![name.as_bytes()]);
        find_label(&select(self.services.values().find(is_named)?, &CONTAINER_LABELS)?, key)
    }

    /// Returns the services; `None` if they cannot be read.
    #[doc(hidden)]
    pub fn list_services(&self) -> Option<Vec<StoredService>> {
        let mut running = BTreeMap::<_, u64>::new();
        let mut nodes = BTreeMap::<_, BTreeSet<_>>::new();
        for task in self.tasks.values() {
            let service = read_text(task, TASK_SERVICE)?;
            let state = read_number(task, &TASK_STATE)?;
            if state == RUNNING && read_number(task, &DESIRED_STATE)? == RUNNING {
                *running.entry(service.clone()).or_default() += 1;
            }
            if state >= RUNNING {
                nodes.entry(service).or_default().insert(NodeId::new(read_text(task, TASK_NODE)?));
            }
        }
        let decode = |text: &[u8]| String::from_utf8_lossy(text).into_owned();
        let services = self.services.iter().map(|(id, service)| {
            let labels = select(service, &LABELS)?;
            let has_mode =
                |path: &[u32; 2]| select(service, path).is_some_and(|all| !all.is_empty());
            let mounts = select(service, &MOUNT_SOURCES[..4])?;
            Some(StoredService {
                name: decode(&select(service, &SERVICE_NAME)?.concat()),
                image: decode(&select(service, &IMAGE)?.concat()),
                written_image: find_label(&labels, IMAGE_LABEL),
                mount_sources: select(service, &MOUNT_SOURCES)?.into_iter().map(decode).collect(),
                running_tasks: running.get(id).copied().unwrap_or_default(),
                stack: find_label(&labels, STACK_LABEL),
                version: read_number(service, &VERSION)?,
                volumes: mounts.into_iter().filter_map(read_local_volume).collect(),
                is_single: !GLOBAL_MODES.iter().any(has_mode)
                    && read_number(service, &REPLICAS)? <= 1,
                constraints: select(service, &CONSTRAINTS)?.into_iter().map(decode).collect(),
                nodes: nodes.get(id).cloned().unwrap_or_default(),
            })
        });
        services.collect()
    }

    /// Returns the availability of each node; `None` if the nodes cannot be read.
    #[doc(hidden)]
    pub fn list_availability(&self) -> Option<BTreeMap<NodeId, Availability>> {
        let read = |node| match read_number(node, &AVAILABILITY)? {
            PAUSE => Some(Availability::Pause),
            DRAIN => Some(Availability::Drain),
            _ => Some(Availability::Active),
        };
        self.nodes.iter().map(|(id, node)| Some((NodeId::new(id), read(node)?))).collect()
    }

    /// Returns an `InternalRaftRequest` that replaces the labels of nodes.
    pub(super) fn request_labels(&self, labels: &NodeLabels) -> Option<Vec<u8>> {
        let mut request = Vec::new();
        for (id, labels) in labels {
            let labels = labels.iter().flat_map(|(key, value)| {
                let label = [encode_field(1, key.as_bytes()), encode_field(2, value.as_bytes())];
                encode_field(LABELS[2], &label.concat())
            });
            let node = self.nodes.get(id.as_str())?;
            request.extend(request_update(&replace(node, &LABELS, &Vec::from_iter(labels))?));
        }
        Some(request)
    }

    /// Returns an `InternalRaftRequest` that pauses all nodes.
    pub(super) fn request_pause(&self) -> Option<Vec<u8>> {
        let pause = encode_number(AVAILABILITY[1], PAUSE);
        let nodes = self.nodes.values().map(|node| replace(node, &AVAILABILITY, &pause));
        Some(
            nodes.collect::<Option<Vec<_>>>()?.iter().flat_map(|one| request_update(one)).collect(),
        )
    }
}

/// Returns the field of an `InternalRaftRequest` that replaces a node.
fn request_update(node: &[u8]) -> Vec<u8> {
    encode_field(2, &[encode_number(1, UPDATE.into()), encode_field(2, node)].concat())
}

fn find_label(labels: &[&[u8]], key: &str) -> Option<String> {
    read_text(labels.iter().find(|label| read_text(label, 1).is_some_and(|own| own == key))?, 2)
}

/// Returns the name of a mount's volume, under the conditions of [`list_local_volumes`].
fn read_local_volume(mount: &[u8]) -> Option<String> {
    let driver = select(mount, &VOLUME_DRIVER)?.concat();
    let is_local = matches!(read_text(&driver, 1)?.as_str(), "" | "local")
        && select(&driver, &[2])?.is_empty()
        && read_number(mount, &[1])? == VOLUME;
    read_text(mount, 2).filter(|name| is_local && !name.is_empty() && !name.contains("{{"))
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

/// Zero is not encoded.
fn read_number(message: &[u8], path: &[u32]) -> Option<u64> {
    select(message, path)?.pop().map_or(Some(0), |mut value| decode_varint(&mut value).ok())
}

/// Returns a message with other encoded `fields` at the end of a path.
fn replace(message: &[u8], path: &[u32], fields: &[u8]) -> Option<Vec<u8>> {
    let (number, rest) = path.split_first()?;
    let others = split_fields(message)?.into_iter().filter(|field| field.number != *number);
    let mut changed: Vec<u8> = others.flat_map(|field| field.encoded).copied().collect();
    if rest.is_empty() {
        changed.extend(fields);
    } else {
        let inner = replace(&select(message, &[*number])?.concat(), rest, fields)?;
        changed.extend(encode_field(*number, &inner));
    }
    Some(changed)
}

fn encode_number(number: u32, value: u64) -> Vec<u8> {
    let mut field = Vec::new();
    encode_key(number, WireType::Varint, &mut field);
    encode_varint(value, &mut field);
    field
}

fn encode_field(number: u32, value: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut field);
    encode_varint(value.len() as u64, &mut field);
    field.extend(value);
    field
}
