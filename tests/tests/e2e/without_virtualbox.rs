//! `machine create -d virtualbox` on a host without VirtualBox's own files. A mount namespace hides those of this host.

use skep_tests::{
    Lab, Run, run,
    vboxmanage::{Failure, Fault, Script, Settings, write_iso},
};

/// Runs its arguments with the `PATH` in `$0`.
const HIDE: &str = r#"
for directory in /etc/vbox /opt/VirtualBox /usr/lib/virtualbox /usr/local/bin; do
    [ ! -d $directory ] || mount -t tmpfs none $directory || exit
done
PATH=$0 exec "$@"
"#;

fn create(lab: &Lab, search_path: &str, words: &[&str]) -> Run {
    let hidden = Run::program("unshare").args(["--mount", "--map-root-user", "sh", "-c", HIDE]);
    let skep = hidden.args([search_path]).args([run::skep()]);
    let create = skep.args(["machine", "create", "-d", "virtualbox"]).args(words);
    lab.hide_engine(lab.select_in(create))
}

pub(crate) fn a_missing_virtualbox_is_named() {
    let lab = Lab::without_machines();
    let ran = create(&lab, "/nonexistent", &["m1"]).exits(3).prints_nothing();
    ran.says("VBoxManage not found");
    lab.is_untouched();
}

/// Since 6.1.28, most ranges must be allowed in a file, including docker-machine's default. The
/// message contains the line to add.
pub(crate) fn a_range_that_is_not_allowed() {
    let lab = Lab::without_machines();
    let script = Script::new(&Settings::default());
    // A range that no other test uses.
    let words = ["--virtualbox-hostonly-cidr", "192.168.213.1/24", "m1"];
    let ran = create(&lab, &script.search_path(), &words).exits(3).prints_nothing();
    ran.says("* 192.168.213.0/24").says("/etc/vbox/networks.conf");
    lab.is_untouched();
}

/// The walkthrough's first command names no range, and must work without root.
pub(crate) fn without_a_range_an_allowed_one_is_chosen() {
    let how = Fault::Says("VBoxManage: error: far enough".into());
    let failures = vec![Failure { call: "createvm".into(), times: None, how }];
    let script = Script::new(&Settings { failures, ..Settings::default() });
    let lab = Lab::without_machines();
    let iso = write_iso(&lab);
    let words = ["--virtualbox-boot2docker-url", &iso, "m1"];
    let asked = [&["--virtualbox-hostonly-cidr", "192.168.99.1/24"], &words[..]].concat();
    create(&lab, &script.search_path(), &asked).exits(3).says("192.168.99.0/24");
    create(&lab, &script.search_path(), &words).ends().says("far enough");
    let calls = script.calls();
    assert!(calls.iter().any(|call| call.contains("--ip 192.168.6")), "{calls:?}");
}
