//! Programs that were written for a release.

use skep_tests::{Lab, Run};

/// The first example of `skep-cluster` makes a cluster, reads its status, and removes it. It gives
/// that a minute, so the example of `skep-os` builds the guest system before.
pub(crate) fn a_program_makes_a_cluster() {
    let lab = Lab::with_machines("released");
    let directory = lab.files().join("skep-example");
    fs_err::create_dir(&directory).unwrap();
    fs_err::os::unix::fs::symlink(lab.store(), directory.join("store")).unwrap();
    let build = Run::released("os_build").args([lab.store().join("os")]);
    build.succeeds();
    let ran = Run::released("cluster_cluster").env("TMPDIR", lab.files()).succeeds();
    let lines = ran.lines();
    assert_eq!(lines.len(), 2, "{ran}");
    for (line, machine) in lines.iter().zip(["manager1", "worker1"]) {
        assert!(line.starts_with(&format!("{machine} is Running with engine Ok(")), "{ran}");
    }
    lab.is_clean();
}
