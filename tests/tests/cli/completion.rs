//! Runs completions in real shells in a terminal, with skep's start-up lines and the tab key.

use std::time::Duration;

use fs_err::os::unix::fs::symlink;
use serde_json::json;
use skep_tests::{
    Lab, Run,
    run::{search_path, skep},
};

use crate::{fake_engine::FakeEngine, store_files::store_with_a_cluster};

/// Arguments that skip the user's start-up files, and the start-up lines.
const SHELLS: [(&str, &str, &str); 3] = [
    ("bash", "bash --norc --noprofile -i", "eval \"$(skep shell-init bash)\""),
    ("zsh", "zsh -f -i", "eval \"$(skep shell-init zsh)\""),
    ("fish", "fish --no-config -i", "skep shell-init fish | source"),
];

/// Types lines into a shell in a terminal, and returns the screen. `skep` and `docker-machine` are
/// on its PATH.
fn typed(lab: &Lab, command: &str, lines: &[&str]) -> String {
    let programs = lab.files().join("bin");
    if !programs.exists() {
        fs_err::create_dir(&programs).unwrap();
        for name in ["skep", "docker-machine"] {
            symlink(skep(), programs.join(name)).unwrap();
        }
    }
    let path = format!("{}:{}", programs.display(), search_path());
    // `script` provides the terminal.
    let run = Run::program("script").args(["-qefc", command, "/dev/null"]);
    let run = lab.select_in(run);
    let run = run.env("PATH", path).env("TERM", "dumb").stdin(lines.join("\n") + "\nexit\n");
    run.ends().stdout
}

#[test]
fn names_are_completed_in_every_shell() {
    let lab = store_with_a_cluster();
    for (shell, command, start) in SHELLS {
        for (line, address) in [
            ("skep machine ip w\t", "192.168.99.101"),
            ("docker-machine ip m\t", "192.168.99.100"),
            ("skep machine ip --cluster=l\t w\t", "192.168.99.101"),
            ("skep -n l\t mach\t ip m\t", "192.168.99.100"),
        ] {
            let screen = typed(&lab, command, &[start, line]);
            let printed = screen.lines().any(|line| line.trim() == address);
            assert!(printed, "{shell}: `{line}` did not print {address}:\n{screen}");
        }
    }
}

#[test]
fn dminit_completes_machines() {
    let lab = Lab::without_machines();
    lab.bare(["machine", "create", "-d", "none", "--url", "tcp://127.0.0.1:1", "web1"]).succeeds();
    for (shell, command, start) in SHELLS {
        let screen =
            typed(&lab, command, &[start, "dminit w\t", "echo \"<$DOCKER_MACHINE_NAME>\""]);
        assert!(screen.contains("<web1>"), "{shell}:\n{screen}");
    }
}

/// The candidates that a shell's function receives.
fn candidates(lab: &Lab, words: &str) -> Vec<String> {
    let words = ["__complete", "bash", "skep"].into_iter().chain(words.split(' '));
    let ran = lab.bare(words).within(Duration::from_secs(8)).succeeds();
    assert_eq!(ran.stderr, "");
    ran.lines().into_iter().map(str::to_owned).collect()
}

#[test]
fn what_only_a_manager_knows_is_asked_of_it() {
    let lab = Lab::without_machines();
    let one = json!([{
        "ID": "z1", "Name": "back", "Id": "sha256:1", "RepoTags": ["nginx:1.26"],
        "Spec": { "Name": "web", "Labels": { "com.docker.stack.namespace": "shop" } },
        "Description": { "Hostname": "far1" },
    }]);
    let headers = "Api-Version: 1.43\r\nServer: Docker/24.0.7 (linux)\r\n";
    let engine = FakeEngine::start(&lab, "200 OK", headers, &one.to_string());
    for (words, name) in [
        ("service ps ", "web"),
        ("service scale ", "web="),
        ("service update --secret-add x --network-add ", "back"),
        ("service create ", "nginx:1.26"),
        ("service create nginx : ", "1.26"),
        ("secret rm ", "web"),
        ("config inspect ", "web"),
        ("network rm ", "back"),
        ("stack rm ", "shop"),
        ("node inspect ", "far1"),
    ] {
        let words = format!("--engine {} {words}", engine.docker_host());
        assert_eq!(candidates(&lab, &words), [name], "{words}");
    }
    assert!(!lab.store().exists(), "completion made a store");
}

#[test]
fn a_manager_that_is_silent_is_not_waited_for() {
    let lab = Lab::without_machines();
    let socket = lab.runtime().join("silent.sock");
    let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    let words = format!("--engine unix://{} service ps ", socket.display());
    assert!(candidates(&lab, &words).is_empty());
}

#[test]
fn each_place_has_its_own_names() {
    let lab = store_with_a_cluster();
    for (words, names) in [
        ("-n ", vec!["lab"]),
        ("node drain ", vec!["manager1", "worker1"]),
        ("cert install --machine ", vec!["manager1", "worker1"]),
        ("machine scp ", vec!["manager1:", "worker1:"]),
        ("machine create x -d v", vec!["virtualbox"]),
        ("up --driver ", vec!["auto", "container", "qemu", "virtualbox"]),
        ("env --shell f", vec!["fish"]),
        ("cert install ", vec![":files"]),
        ("secret create ", vec![]),
        ("machine create ", vec![]),
        ("snapshot restore ", vec![]),
        ("--name other machine ip ", vec![]),
    ] {
        assert_eq!(candidates(&lab, words), names, "{words}");
    }
}
