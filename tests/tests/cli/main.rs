//! The command line, without machines: what is refused, with which message, and which exit
//! code. Every test has its own store and an engine that does not exist, or a fake one.

mod archives;
mod bad_certificates;
mod clusters;
mod completion;
mod counts;
mod disks;
mod docker_machine;
mod drivers;
mod engines;
mod fake_engine;
mod flags;
mod futures;
mod help;
mod hostile;
mod images;
mod import;
mod imports;
mod installer;
mod log;
mod machines;
mod mistaken;
mod names;
mod partial;
mod paths;
mod releases;
mod secrets;
mod selection;
mod signals;
mod stacks;
mod store_files;
mod streams;
mod swarms;
mod values;
mod virtualbox;
mod virtualbox_recorded;

use skep_tests::Lab;

/// No part of a cluster may be in the store, and no certificate authority: the command was
/// refused before anything was touched.
#[track_caller]
fn nothing_was_touched(lab: &Lab) {
    let Ok(entries) = std::fs::read_dir(lab.store()) else { return };
    let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let others: Vec<_> =
        names.filter(|name| ![".kept", "store.json", "lock"].contains(&name.as_str())).collect();
    assert!(others.is_empty(), "the store has {others:?}");
}
