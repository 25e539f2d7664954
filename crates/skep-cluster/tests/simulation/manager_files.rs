//! The files of a simulated manager: a Raft log with its nodes and services, which skep reads and appends to.
//!
//! The rest of the state stays in memory, and the node's certificate has the number of that copy.

use std::{collections::BTreeMap, io::Read as _};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use crypto_secretbox::{KeyInit as _, XSalsa20Poly1305, aead::Aead as _};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use pem::Pem;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use serde_json::Value;
use skep_swarm::fake::StateCopy;

const CERTIFICATE: &str = "certificates/swarm-node.crt";
const LOG: &str = "raft/wal-v3-encrypted/0.wal";
const LOG_KEY: [u8; 32] = [7; 32];

/// The kinds of records.
const METADATA: u64 = 1;
const ENTRY: u64 = 2;

/// All copies that skep has read.
#[derive(Default)]
pub(crate) struct ManagerFiles(Vec<StateCopy>);

impl ManagerFiles {
    pub(crate) fn pack(&mut self, copy: StateCopy) -> Vec<u8> {
        let mut key = Pem::new("PRIVATE KEY", [0]);
        key.headers_mut().add("raft-dek", &BASE64_STANDARD.encode(nest(&[2], LOG_KEY))).unwrap();
        let certificate = pem::encode(&Pem::new("CERTIFICATE", self.0.len().to_le_bytes()));
        let files = [
            ("certificates/swarm-node.key", pem::encode(&key).into_bytes()),
            ("certificates/swarm-root-ca.crt", certificate.clone().into_bytes()),
            (CERTIFICATE, certificate.into_bytes()),
            (LOG, write_log(&copy)),
        ];
        self.0.push(copy);
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::none()));
        for (path, bytes) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            archive.append_data(&mut header, path, &bytes[..]).unwrap();
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    /// Returns the copy of an archive, with the entries that skep has appended.
    pub(crate) fn unpack(&self, archive: &[u8]) -> StateCopy {
        let mut files = BTreeMap::new();
        for entry in tar::Archive::new(GzDecoder::new(archive)).entries().unwrap() {
            let (mut entry, mut bytes) = (entry.unwrap(), Vec::new());
            entry.read_to_end(&mut bytes).unwrap();
            files.insert(entry.path().unwrap().display().to_string(), bytes);
        }
        let number = pem::parse(&files[CERTIFICATE]).unwrap().into_contents();
        let mut copy = self.0[usize::from_le_bytes(number.try_into().unwrap())].clone();
        let mut rest = &files[LOG][write_log(&copy).len()..];
        while let Some((&[a, b, c, d, ..], body)) = rest.split_first_chunk::<8>() {
            let size = u32::from_le_bytes([a, b, c, d]) as usize;
            for sealed in select(&body[..size], &[3, 4]) {
                let request = decrypt(sealed);
                copy.append(&read_labels(&request));
                copy.pause(&list_paused(&request));
            }
            rest = &body[size.next_multiple_of(8)..];
        }
        copy
    }
}

/// Returns a log whose only entry creates all nodes and services.
fn write_log(copy: &StateCopy) -> Vec<u8> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let nodes = copy.nodes().map(|(id, spec)| {
        let labels = spec["Labels"].as_object().into_iter().flatten().flat_map(|(key, value)| {
            nest(&[2], [nest(&[1], key), nest(&[2], text(value))].concat())
        });
        let availability =
            ["active", "pause", "drain"].iter().position(|one| spec["Availability"] == *one);
        let spec =
            [nest(&[1], Vec::from_iter(labels)), encode_number(4, availability.unwrap() as u64)];
        nest(&[2, 2], [nest(&[1], id), nest(&[3], spec.concat())].concat())
    });
    let services = copy.services().iter().map(|service| {
        let task = &service["Spec"]["TaskTemplate"];
        let mounts = task["ContainerSpec"]["Mounts"].as_array().into_iter().flatten();
        let mounts = mounts.flat_map(|one| {
            let is_volume = encode_number(1, (one["Type"] == "volume").into());
            nest(&[8], [is_volume, nest(&[2], text(&one["Source"]))].concat())
        });
        let container =
            [nest(&[1], text(&task["ContainerSpec"]["Image"])), mounts.collect()].concat();
        let spec = [nest(&[1, 1], text(&service["Spec"]["Name"])), nest(&[2, 1], container)];
        nest(&[2, 3], [nest(&[1], text(&service["ID"])), nest(&[3], spec.concat())].concat())
    });
    let request = Vec::from_iter(nodes.chain(services).flatten());
    let entry = [encode_number(2, 1), encode_number(3, copy.index()), nest(&[4, 2], request)];
    let (mut log, mut checksum) = (Vec::new(), 0);
    for (kind, data) in [(METADATA, nest(&[2], copy.node())), (ENTRY, entry.concat())] {
        checksum = crc32c::crc32c_append(checksum, &data);
        let record = [encode_number(1, kind), encode_number(2, checksum.into()), nest(&[3], data)];
        let record = record.concat();
        log.extend((record.len() as u64).to_le_bytes().into_iter().chain(record));
        log.resize(log.len().next_multiple_of(8), 0);
    }
    log
}

fn decrypt(sealed: &[u8]) -> Vec<u8> {
    let nonce: [u8; 24] = select(sealed, &[3])[0].try_into().unwrap();
    let cipher = XSalsa20Poly1305::new(&LOG_KEY.into());
    cipher.decrypt(&nonce.into(), select(sealed, &[2])[0]).unwrap()
}

/// Returns the nodes that a request pauses. The availability is the last field of a node's specification.
fn list_paused(request: &[u8]) -> Vec<String> {
    let nodes = select(request, &[2, 2]).into_iter();
    let paused = nodes.filter(|node| select(node, &[3])[0].ends_with(&encode_number(4, 1)));
    paused.map(|node| String::from_utf8(select(node, &[1]).concat()).unwrap()).collect()
}

/// Returns the labels of the nodes that a request changes.
fn read_labels(request: &[u8]) -> BTreeMap<String, BTreeMap<String, String>> {
    let text = |message, number| String::from_utf8(select(message, &[number]).concat()).unwrap();
    let of_node = |node| {
        let labels = select(node, &[3, 1, 2]).into_iter();
        (text(node, 1), labels.map(|label| (text(label, 1), text(label, 2))).collect())
    };
    select(request, &[2, 2]).into_iter().map(of_node).collect()
}

/// Encodes a value at the end of a path of protobuf fields.
fn nest(path: &[u32], value: impl AsRef<[u8]>) -> Vec<u8> {
    path.iter().rfold(value.as_ref().to_vec(), |inner, number| {
        let mut field = Vec::new();
        encode_key(*number, WireType::LengthDelimited, &mut field);
        encode_varint(inner.len() as u64, &mut field);
        [field, inner].concat()
    })
}

fn encode_number(number: u32, value: u64) -> Vec<u8> {
    let mut field = Vec::new();
    encode_key(number, WireType::Varint, &mut field);
    encode_varint(value, &mut field);
    field
}

/// Returns the values at the end of such a path. All other fields are numbers.
fn select<'a>(mut message: &'a [u8], path: &[u32]) -> Vec<&'a [u8]> {
    let Some((wanted, rest)) = path.split_first() else { return vec![message] };
    let mut values = Vec::new();
    while !message.is_empty() {
        let (number, kind) = decode_key(&mut message).unwrap();
        let length = decode_varint(&mut message).unwrap();
        if kind == WireType::LengthDelimited {
            let value = message.split_off(..usize::try_from(length).unwrap()).unwrap();
            values.extend(if number == *wanted { select(value, rest) } else { Vec::new() });
        }
    }
    values
}
