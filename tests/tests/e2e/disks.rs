//! Stores on full and read-only disks.

use skep_tests::{Lab, Run};

/// Creates a machine on a full disk, a read-only disk, and a working one, and prints the messages.
const SCRIPT: &str = r#"
mount -t tmpfs -o size=1m none "$1" || exit
export SKEP_HOME="$1/store"
create() { "$2" machine create -d none --url tcp://192.0.2.1:2376 "$1" 2>&1; echo "exit $?"; }
list() { echo "there:" $("$1" machine ls -q 2>/dev/null); }
create one "$2"
dd if=/dev/zero of="$1/fill" bs=4k 2>/dev/null
create two "$2"; list "$2"
mount -o remount,ro "$1"
create three "$2"; list "$2"
mount -o remount,rw "$1"
rm "$1/fill"
create two "$2"; list "$2"
"#;

pub(crate) fn nothing_is_half_made_on_a_disk_that_takes_no_more() {
    let lab = Lab::without_machines();
    let disk = lab.files().join("disk");
    fs_err::create_dir_all(&disk).unwrap();
    let skep = skep_tests::run::skep();
    let run =
        Run::program("unshare").args(["--mount", "--map-root-user", "sh", "-c", SCRIPT, "sh"]);
    let run = run.args([disk.as_os_str(), skep.as_os_str()]);
    let run = lab.select_in(run);
    let ran = run.succeeds();
    let (full, rest) = ran.stdout.split_once("there: one\n").expect("the first machine is there");
    assert!(full.contains("No space left on device") && full.contains("exit 1"), "{ran}");
    let (read_only, free) = rest.split_once("there: one\n").expect("it can be read");
    assert!(read_only.contains("Read-only file system") && read_only.contains("exit 1"), "{ran}");
    assert!(free.ends_with("exit 0\nthere: one two\n"), "{ran}");
}
