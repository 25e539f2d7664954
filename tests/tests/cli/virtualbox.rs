//! `machine create -d virtualbox` with a fake VirtualBox must report problems with a fix, before
//! anything is changed.

use std::path::Path;

use skep_tests::{
    Lab, Ran, Run, run,
    vboxmanage::{Failure, Fault, Script, Settings},
};

use crate::nothing_was_touched;

/// A range that VirtualBox allows by default.
const ALLOWED: [&str; 2] = ["--virtualbox-hostonly-cidr", "192.168.61.1/24"];

fn create(lab: &Lab, script: &Script, words: &[&str]) -> Run {
    let words = ["machine", "create", "-d", "virtualbox"].iter().chain(words).copied();
    lab.bare(words).env("PATH", script.search_path())
}

/// The preflight must fail, without traces in the store or in VirtualBox.
#[track_caller]
fn refused(settings: &Settings, words: &[&str]) -> Ran {
    let (lab, script) = (Lab::without_machines(), Script::new(settings));
    let words = [&ALLOWED, words, &["m1"]].concat();
    let ran = create(&lab, &script, &words).exits(3).prints_nothing();
    nothing_was_touched(&lab);
    let state = script.state();
    assert_eq!((state.machines.len(), state.interfaces.len(), state.media.len()), (0, 0, 0));
    ran
}

#[test]
fn a_network_card_that_is_none() {
    for option in ["--virtualbox-hostonly-nictype", "--virtualbox-nat-nictype"] {
        let ran = refused(&Settings::default(), &[option, "nosuch"]);
        ran.says("`nosuch`")
            .says(option)
            .says("Am79C973, Am79C970A, 82540EM, 82543GC, 82545EM, virtio, usbnet");
    }
}

#[test]
fn a_promiscuous_mode_that_is_none() {
    let ran = refused(&Settings::default(), &["--virtualbox-hostonly-nicpromisc", "sometimes"]);
    ran.says("`sometimes`").says("allow-vms");
}

#[test]
fn memory_that_is_none_and_more_than_there_is() {
    refused(&Settings::default(), &["--virtualbox-memory", "0"]).says("--virtualbox-memory 512");
    refused(&Settings::default(), &["--virtualbox-memory", "64"]).says("at least");
    refused(&Settings::default(), &["--virtualbox-memory", "99999999"])
        .says("this host does not have more");
}

#[test]
fn a_virtualbox_that_is_too_old() {
    let old = Settings { version: "5.2.44r139111".into(), ..Settings::default() };
    refused(&old, &[]).says("5.2.44").says("6.1 or newer is needed");
}

#[test]
fn one_without_its_kernel_module() {
    let bare = Settings { modules: false, warning: true, ..Settings::default() };
    refused(&bare, &[]).says("/dev/vboxdrv does not exist").says("vboxconfig");
}

#[test]
fn a_processor_that_cannot() {
    let slow = Settings { vtx: false, ..Settings::default() };
    refused(&slow, &[]).says("--virtualbox-no-vtx-check");
}

#[test]
fn an_iso_that_is_missing() {
    let ran = refused(&Settings::default(), &["--virtualbox-boot2docker-url", "/no/such.iso"]);
    ran.says("/no/such.iso");
}

#[test]
fn none_at_all() {
    // VirtualBox may be installed on this host, outside the PATH.
    if Path::new("/usr/lib/virtualbox/VBoxManage").exists() {
        return;
    }
    let lab = Lab::without_machines();
    let empty = lab.files().join("empty");
    fs_err::create_dir_all(&empty).unwrap();
    let words = ["machine", "create", "-d", "virtualbox", "m1"];
    let ran = lab.bare(words).env("PATH", &empty).exits(3).prints_nothing();
    ran.says("VBoxManage not found");
    nothing_was_touched(&lab);
}

/// Since 6.1.28, most ranges must be allowed in a file, including docker-machine's default. The
/// message contains the line to add.
#[test]
fn a_range_that_is_not_allowed() {
    if Path::new("/etc/vbox/networks.conf").exists() {
        return;
    }
    let (lab, script) = (Lab::without_machines(), Script::new(&Settings::default()));
    // A range that no other test uses.
    let words = ["--virtualbox-hostonly-cidr", "192.168.213.1/24", "m1"];
    let ran = create(&lab, &script, &words).exits(3).prints_nothing();
    ran.says("* 192.168.213.0/24").says("/etc/vbox/networks.conf");
    nothing_was_touched(&lab);
}

/// The walkthrough's first command names no range, and must work without root.
#[test]
fn without_a_range_an_allowed_one_is_chosen() {
    if Path::new("/etc/vbox/networks.conf").exists() {
        return;
    }
    let how = Fault::Says("VBoxManage: error: far enough".into());
    let failures = vec![Failure { call: "createvm".into(), times: None, how }];
    let script = Script::new(&Settings { failures, ..Settings::default() });
    let lab = Lab::without_machines();
    let iso = boot2docker(&lab);
    let words = ["--virtualbox-boot2docker-url", &iso, "m1"];
    let asked = [&["--virtualbox-hostonly-cidr", "192.168.99.1/24"], &words[..]].concat();
    create(&lab, &script, &asked).exits(3).says("192.168.99.0/24");
    create(&lab, &script, &words).ends().says("far enough");
    let calls = script.calls();
    assert!(calls.iter().any(|call| call.contains("--ip 192.168.6")), "{calls:?}");
}

#[test]
fn doctor_checks_virtualbox_without_being_asked() {
    let (lab, script) = (Lab::without_machines(), Script::new(&Settings::default()));
    let ran = lab.bare(["doctor", "--driver", "auto"]).env("PATH", script.search_path()).ends();
    assert!(ran.stdout.contains("virtualbox\n  ok       VirtualBox: "), "{ran}");
}

#[test]
fn the_timeout_variable_reaches_every_command() {
    let lab = Lab::without_machines();
    lab.bare(["status"]).env("SKEP_TIMEOUT", "soon").exits(2).says("SKEP_TIMEOUT: ");
    let help = lab.bare(["machine", "ls", "--help"]).env("SKEP_TIMEOUT", "30m").succeeds();
    assert!(help.stdout.contains("[default: 60]"), "{help}");
}

/// Writes the parts of an ISO that are checked without booting it, and returns its path.
fn boot2docker(lab: &Lab) -> String {
    let mut image = vec![0; 17 * 2048];
    image[0x8000..0x8006].copy_from_slice(b"\x01CD001");
    image[0x8050] = 17;
    image[0x8081] = 8;
    lab.file("boot2docker.iso", image).display().to_string()
}

#[test]
fn a_name_that_the_store_has() {
    let (lab, script) = (Lab::without_machines(), Script::new(&Settings::default()));
    let none = ["machine", "create", "-d", "none", "--url", "tcp://127.0.0.1:2376", "m1"];
    lab.bare(none).succeeds();
    let ran = create(&lab, &script, &[&ALLOWED[..], &["m1"]].concat()).ends();
    assert_ne!(ran.code, Some(0), "{ran}");
    ran.says("m1").says("already");
    assert_eq!(script.calls(), [""; 0]);
}

/// VirtualBox accepts several machines with the same name.
#[test]
fn a_name_that_virtualbox_has_and_the_store_has_not() {
    let (lab, script) = (Lab::without_machines(), Script::new(&Settings::default()));
    let folder = script.directory().join("theirs").display().to_string();
    script.call(["createvm", "--basefolder", &folder, "--name", "m1", "--register"]).succeeds();
    let iso = boot2docker(&lab);
    let words = [&ALLOWED[..], &["--virtualbox-boot2docker-url", &iso, "m1"]].concat();
    let ran = create(&lab, &script, &words).ends();
    assert_ne!(ran.code, Some(0), "{ran}");
    ran.says("VirtualBox already has a machine m1").says("unregistervm");
    let machines = script.state().machines;
    assert_eq!(machines.len(), 1);
    assert!(machines[0].folder.starts_with(&folder));
}

#[test]
fn as_docker_machine_the_words_are_its_own() {
    let (lab, script) = (Lab::without_machines(), Script::new(&Settings::default()));
    let link = lab.files().join("docker-machine");
    fs_err::os::unix::fs::symlink(run::skep(), &link).unwrap();
    let run = Run::program(&link)
        .args(["create", "-d", "virtualbox", "--virtualbox-nat-nictype", "nosuch", "m1"])
        .env("PATH", script.search_path());
    let run = lab.select_in(run);
    let ran = run.exits(3);
    assert!(ran.stdout.starts_with("Running pre-create checks...\n"), "{ran}");
    ran.says("Error with pre-create check: \"type of the NAT card: unknown value `nosuch`\"");
}

/// Errors without a text of our own include VirtualBox's message.
#[test]
fn what_virtualbox_says_is_passed_on() {
    let lines = "VBoxManage: error: The bees have left\nVBoxManage: error: Details: code NS_ERROR \
                 (0x80000000), component HiveWrap, interface IHive";
    let failures = vec![Failure {
        call: "list hostonlyifs".into(),
        times: None,
        how: Fault::Says(lines.into()),
    }];
    refused(&Settings { failures, ..Settings::default() }, &[]).says("The bees have left");
}
