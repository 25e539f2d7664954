//! etcd's write-ahead log, as swarmkit writes it. Only the data of entries is encrypted.
//!
//! A frame is a length of 8 bytes, a [`Record`], and padding to a multiple of 8. Zeros follow the last one. The messages
//! are those of etcd's `record.proto` and `raft.proto`, and of swarmkit's `raft.proto`.

use prost::Message;
use skep_access::error::RecoveryError;

const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const STATE: i64 = 3;
/// Begins a file, with the checksum of the previous one.
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;

/// The kind of an entry that changes objects.
const NORMAL: i32 = 0;

/// The kind of an entry that changes the members.
const CONF_CHANGE: i32 = 1;

#[derive(Message)]
struct Record {
    #[prost(int64, tag = 1)]
    kind: i64,
    /// CRC-32C of the data of all records so far.
    #[prost(uint32, tag = 2)]
    checksum: u32,
    #[prost(bytes, tag = 3)]
    data: Vec<u8>,
}

#[derive(Message)]
struct Entry {
    #[prost(int32, tag = 1)]
    kind: i32,
    #[prost(uint64, tag = 2)]
    term: u64,
    #[prost(uint64, tag = 3)]
    index: u64,
    #[prost(bytes, tag = 4)]
    data: Vec<u8>,
}

#[derive(Clone, Message)]
struct HardState {
    #[prost(uint64, tag = 1)]
    term: u64,
    #[prost(uint64, tag = 2)]
    vote: u64,
    #[prost(uint64, tag = 3)]
    commit: u64,
}

#[derive(Message)]
struct Snapshot {
    #[prost(uint64, tag = 1)]
    index: u64,
    #[prost(uint64, tag = 2)]
    term: u64,
}

#[derive(Clone, Message)]
struct Member {
    #[prost(uint64, tag = 1)]
    raft_id: u64,
    #[prost(string, tag = 2)]
    node_id: String,
    #[prost(string, tag = 3)]
    address: String,
}

/// A `ConfChange` of the default kind, which adds a member or updates its address.
#[derive(Message)]
struct AddMember {
    #[prost(uint64, tag = 3)]
    raft_id: u64,
    #[prost(message, required, tag = 4)]
    member: Member,
}

/// What is known at the end of a log.
#[derive(Debug, Clone, Default)]
pub(super) struct LogEnd {
    /// The term and the index of the last entry.
    pub(super) position: (u64, u64),
    owner: Member,
    state: HardState,
    checksum: u32,
}

impl LogEnd {
    /// Reads the next file, and returns the length of its complete frames. The last frame may be partly written.
    pub(super) fn read_file(&mut self, file: &[u8]) -> Result<usize, RecoveryError> {
        let mut rest = file;
        while let Some((length, body)) = rest.split_first_chunk::<8>() {
            let [a, b, c, d, ..] = *length;
            let size = u32::from_le_bytes([a, b, c, d]) as usize;
            let after = body.get(size.next_multiple_of(8)..);
            match after {
                Some(after) if self.read_record(&body[..size]).is_some() => rest = after,
                _ if length[4..7] == [0; 3] && is_blank(after.unwrap_or_default()) => break,
                _ => {
                    return Err(RecoveryError::damaged(format!(
                        "its Raft log is invalid at byte {}",
                        file.len() - rest.len()
                    )));
                }
            }
        }
        Ok(file.len() - rest.len())
    }

    fn read_record(&mut self, bytes: &[u8]) -> Option<()> {
        let Record { kind, checksum, data } = Record::decode(bytes).ok()?;
        match kind {
            CHECKSUM if self.checksum == 0 => {}
            _ if crc32c::crc32c_append(self.checksum, &data) != checksum => return None,
            CHECKSUM => {}
            METADATA => self.owner = Member::decode(&*data).ok()?,
            STATE => self.state = HardState::decode(&*data).ok()?,
            ENTRY => {
                self.position =
                    Entry::decode(&*data).map(|entry| (entry.term, entry.index)).ok()?;
            }
            SNAPSHOT => {
                self.position = self
                    .position
                    .max(Snapshot::decode(&*data).map(|one| (one.term, one.index)).ok()?);
            }
            _ => return None,
        }
        self.checksum = checksum;
        Some(())
    }

    pub(super) fn node_id(&self) -> &str {
        &self.owner.node_id
    }

    /// Returns the data of an entry that gives the log's owner an address.
    pub(super) fn describe_member(&self, address: &str) -> Vec<u8> {
        let member = Member { address: address.into(), ..self.owner.clone() };
        AddMember { raft_id: member.raft_id, member }.encode_to_vec()
    }

    pub(super) fn append_member_change(&mut self, file: &mut Vec<u8>, data: Vec<u8>) {
        self.append_entry(file, CONF_CHANGE, data);
    }

    pub(super) fn append_request(&mut self, file: &mut Vec<u8>, data: Vec<u8>) {
        self.append_entry(file, NORMAL, data);
    }

    /// Appends an entry to the last file, and commits it with all before it, as a new leader would.
    fn append_entry(&mut self, file: &mut Vec<u8>, kind: i32, data: Vec<u8>) {
        let term = self.state.term.max(self.position.0);
        let index = self.position.1.saturating_add(1);
        self.position = (term, index);
        self.state.term = term;
        self.state.commit = index;
        self.append_record(file, ENTRY, Entry { kind, term, index, data }.encode_to_vec());
        self.append_record(file, STATE, self.state.encode_to_vec());
    }

    fn append_record(&mut self, file: &mut Vec<u8>, kind: i64, data: Vec<u8>) {
        self.checksum = crc32c::crc32c_append(self.checksum, &data);
        let mut record = Record { kind, checksum: self.checksum, data }.encode_to_vec();
        let size = record.len() as u64;
        let padding = size.next_multiple_of(8) - size;
        file.extend((size | if padding == 0 { 0 } else { (0x80 | padding) << 56 }).to_le_bytes());
        record.resize(record.len().next_multiple_of(8), 0);
        file.extend(record);
    }
}

/// Returns the data of the entries after the index `applied` that change objects. The files have only complete frames.
pub(super) fn list_requests<'a>(
    files: impl Iterator<Item = &'a [u8]>,
    applied: u64,
) -> Option<Vec<Vec<u8>>> {
    let mut entries: Vec<Entry> = Vec::new();
    for mut rest in files {
        while let Some((&[a, b, c, d, ..], body)) = rest.split_first_chunk::<8>() {
            let size = u32::from_le_bytes([a, b, c, d]) as usize;
            let record = Record::decode(body.get(..size)?).ok()?;
            rest = body.get(size.next_multiple_of(8)..)?;
            if record.kind == ENTRY {
                let entry = Entry::decode(&*record.data).ok()?;
                // A new leader overwrites what its predecessor has not committed.
                entries.truncate(entries.partition_point(|earlier| earlier.index < entry.index));
                entries.extend((entry.index > applied).then_some(entry));
            }
        }
    }
    Some(entries.into_iter().filter(|entry| entry.kind == NORMAL).map(|entry| entry.data).collect())
}

fn is_blank(bytes: &[u8]) -> bool {
    const PAGE: [u8; 4096] = [0; 4096];
    bytes.chunks(PAGE.len()).all(|chunk| PAGE.starts_with(chunk))
}
