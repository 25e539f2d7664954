//! Stores that released versions have written, without their keys, and stores of versions that are still to come.
//!
//! `fixtures/stores/COMMIT` is what the skep of that commit has written for `up`, and for what else it had then: ports,
//! mounts, a registry, a machine that was removed again, and a virtual machine that ran.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use skep_tests::Lab;

const RELEASES: [&str; 2] = ["74f3903", "5d01b9b"];

/// The files below a directory, with what is in them.
fn files(directory: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    for entry in fs_err::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), fs_err::read_to_string(&path).unwrap());
        }
    }
    found
}

/// A lab with the store of a release.
fn store_of(release: &str) -> Lab {
    let lab = Lab::without_machines();
    let from =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cli/fixtures/stores").join(release);
    for (path, text) in files(&from) {
        let to = lab.store().join(path.strip_prefix(&from).unwrap());
        fs_err::create_dir_all(to.parent().unwrap()).unwrap();
        fs_err::write(to, text).unwrap();
    }
    lab
}

#[test]
fn the_store_of_each_release_is_read_whole_and_left_as_it_was() {
    for release in RELEASES {
        let lab = store_of(release);
        let before = files(&lab.store());
        assert_eq!(lab.bare(["ls", "-q"]).succeeds().lines(), ["lab", "vm"]);
        let addresses = lab.bare(["machine", "ip", "lab/worker1", "vm/manager1"]).succeeds();
        assert!(addresses.stdout.contains(".101\n127."), "{addresses}");
        for cluster in ["lab", "vm"] {
            // There is no engine, and no machine runs; nothing else is wrong.
            let status = lab.bare(["status", "-n", cluster]).ends();
            let is_read = !status.stderr.contains("damaged") && !status.stderr.contains("newer");
            assert!(is_read, "{release}: {status}");
        }
        let after = files(&lab.store());
        for (path, text) in before {
            assert_eq!(after.get(&path), Some(&text), "{} of {release}", path.display());
        }
    }
}

#[test]
fn what_a_newer_skep_has_written_is_refused_and_not_dropped() {
    let lab = store_of("5d01b9b");
    let path = lab.store().join("clusters/lab/cluster.json");
    let text = fs_err::read_to_string(&path).unwrap();
    let newer = text.replacen("\"place\": 0", "\"place\": 0, \"color\": \"red\"", 1);
    assert_ne!(newer, text);
    fs_err::write(&path, &newer).unwrap();
    for command in ["status", "up", "machine ip manager1", "machine rm -y worker1"] {
        let ran = lab.bare(command.split(' ').chain(["-n", "lab"])).exits(1);
        ran.says("was created by a newer skep").says("`machines.0.color`").prints_nothing();
    }
    assert_eq!(fs_err::read_to_string(path).unwrap(), newer);
}
