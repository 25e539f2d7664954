//! The candidates of completions.

use std::time::Duration;

use serde_json::json;
use skep_tests::{Lab, stores::store_with_a_cluster};

use crate::fake_engine::FakeEngine;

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
