//! Importing, listing and removing images, and rejecting invalid ones.

use std::path::Path;

use serde_json::Value;
use skep_tests::{
    Lab,
    vboxmanage::{minimal_iso, write_iso},
};

#[test]
fn an_image_is_taken_over_listed_and_removed() {
    let lab = Lab::without_machines();
    let path = write_iso(&lab);
    let ran = lab.bare(["os", "import", &path]).succeeds();
    let digest = ran.text().to_owned();
    assert_eq!(digest.len(), 64, "{ran}");
    assert_eq!(lab.bare(["os", "import", &path, "--sha256", &digest]).succeeds().text(), digest);

    let listed = lab.bare(["os", "ls"]).succeeds();
    let words: Vec<_> = listed.lines()[1].split_whitespace().collect();
    assert_eq!(words, [&digest[..12], "boot2docker.iso", "0", "MB", "imported", "whole"]);
    let listed = lab.bare(["os", "ls", "--format", "json"]).succeeds();
    let listed: Value = serde_json::from_str(&listed.stdout).unwrap();
    assert_eq!(listed["systems"][0]["kind"], "imported");
    assert_eq!(listed["systems"][0]["origin"], *path);

    lab.bare(["os", "import", &path, "--as", "old"]).succeeds();
    assert_eq!(lab.bare(["os", "rm", "old"]).succeeds().text(), digest);
    assert_eq!(lab.bare(["os", "ls", "-q"]).succeeds().text(), "");
    lab.bare(["os", "rm", "old"]).exits(1).says("guest system `old` not found");
    lab.bare(["os", "import", &path, "--as", "old"]).succeeds();
    let ran = lab.bare(["os", "rm", "old", "gone"]).exits(5).says("guest system `gone` not found");
    assert_eq!(ran.text(), digest);
}

/// A guest system for virtual machines that has been built, with empty files.
fn built(lab: &Lab, digest: &str) {
    let directory = lab.store().join("os").join(digest);
    fs_err::create_dir_all(&directory).unwrap();
    let empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    let file = serde_json::json!({"size": 0, "sha256": empty, "modified": "0"});
    let names = ["kernel", "initramfs", "base.squashfs"];
    for name in names {
        fs_err::write(directory.join(name), "").unwrap();
    }
    let files: serde_json::Map<_, _> =
        names.map(|name| (name.into(), file.clone())).into_iter().collect();
    let record = serde_json::json!({"schema": 1, "release": "Debian trixie", "architecture": "amd64",
        "kernel": "6.12.0-amd64", "files": files});
    fs_err::write(directory.join("vm.json"), record.to_string()).unwrap();
}

/// The record of a virtual machine with a guest system, in the directory of its cluster.
fn machine(cluster: &Path, name: &str, digest: &str) {
    let directory = cluster.join("machines").join(name).join("qemu");
    fs_err::create_dir_all(&directory).unwrap();
    let record = serde_json::json!({"schema": 1, "power": "off", "address": "192.168.99.100",
        "outer_mac": "52:54:00:00:00:01", "inner_mac": "52:54:00:00:00:02", "image": digest, "size": {},
        "publish": []});
    fs_err::write(directory.join("machine.json"), record.to_string()).unwrap();
}

#[test]
fn a_guest_system_that_is_needed_stays() {
    let lab = Lab::without_machines();
    lab.bare(["os", "ls"]).succeeds();
    let [old, older] = ["ab", "cd"].map(|digits| digits.repeat(32));
    for digest in [&old, &older] {
        built(&lab, digest);
    }
    for name in ["web1", "web2", "web3", "web4"] {
        machine(&lab.store().join("clusters/lab"), name, &old);
    }
    let snapshot = lab.store().join("snapshots/gone/before");
    machine(&snapshot.join("cluster"), "web1", &older);
    let record = r#"{"schema": 1, "made": 1, "machines": ["web1"], "running": []}"#;
    fs_err::write(snapshot.join("snapshot.json"), record).unwrap();

    let listed = lab.bare(["os", "ls"]).succeeds();
    let states: Vec<_> = listed.lines()[1..].iter().map(|line| line.split_once("vm ")).collect();
    // A host that cannot build a guest system makes one of these its current one.
    let state = |at: usize| states[at].unwrap().1.trim().trim_start_matches("current, ");
    assert_eq!(state(0), "in use by lab/web1, lab/web2, lab/web3 and 1 more");
    assert_eq!(state(1), "in use by snapshot before of gone");
    let json = lab.bare(["os", "ls", "--format", "json"]).succeeds();
    let json: Value = serde_json::from_str(&json.stdout).unwrap();
    assert_eq!(json["systems"][1]["used_by"], serde_json::json!(["snapshot before of gone"]));

    // Nothing is removed of several, either.
    lab.bare(["os", "rm", "cdcd", "abab"])
        .exits(3)
        .prints_nothing()
        .says("abababababab is in use by lab/web1, lab/web2, lab/web3 and 1 more")
        .says("skep down --name lab");
    lab.bare(["os", "rm", "cdcd"]).exits(3).says("skep snapshot rm --name gone before");
    fs_err::remove_dir_all(lab.store().join("snapshots/gone")).unwrap();
    assert_eq!(lab.bare(["os", "rm", "cdcd"]).succeeds().text(), older);
    assert_eq!(lab.bare(["os", "ls", "-q"]).succeeds().text(), old);
}

#[test]
fn what_is_refused_says_why() {
    let lab = Lab::without_machines();
    let page = lab.file("page.iso", vec![b'<'; 40_000]).display().to_string();
    let good = lab.file("good.iso", minimal_iso()).display().to_string();
    let zeros = "0".repeat(64);
    let import =
        |words: &[&str]| lab.bare(["os", "import"].into_iter().chain(words.iter().copied()));
    import(&[&page]).exits(1).prints_nothing().says("page.iso is not a disc image");
    import(&[&good, "--sha256", &zeros])
        .exits(1)
        .prints_nothing()
        .says(&format!("but {zeros} was expected; nothing was kept"));
    import(&["no.iso"]).exits(1).prints_nothing().says("cannot read no.iso");
    // Port 1 has no listener.
    import(&["http://bee:honey@127.0.0.1:1/a.iso?key=wax"])
        .exits(1)
        .prints_nothing()
        .says("cannot reach http://127.0.0.1:1/a.iso");
    assert_eq!(lab.bare(["os", "ls", "-q"]).succeeds().text(), "");
}

#[test]
fn what_makes_no_sense_is_refused_before_anything_is_touched() {
    let lab = Lab::without_machines();
    for (words, reason) in [
        ("ftp://hive.example/a.iso", "not http or https"),
        ("a.iso --sha256 12", "a sha256 has 64 hex digits"),
        ("a.iso --as ../a", "a name has up to 64"),
    ] {
        let words = ["os", "import"].into_iter().chain(words.split(' '));
        lab.bare(words).exits(2).prints_nothing().says(reason);
    }
    lab.is_untouched();
}
