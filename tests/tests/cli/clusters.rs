//! Clusters and machines that are not there.

use skep_tests::{Lab, stores::store_with_a_cluster};

#[test]
fn without_a_cluster_every_command_says_how_to_make_one() {
    let lab = Lab::without_machines();
    let commands =
        ["status", "env manager1", "machine ip manager1", "machine ssh manager1", "cert ls"];
    for words in commands.into_iter().chain(["node ls", "swarm status", "cert verify"]) {
        let ran = lab.bare(words.split(' ')).exits(1).prints_nothing();
        ran.says("no cluster exists").says("skep up");
    }
    lab.bare(["status", "--name", "bees"]).exits(1).says("cluster bees not found");
}

#[test]
fn without_a_cluster_there_is_nothing_to_take_down() {
    let lab = Lab::without_machines();
    lab.bare(["down"]).succeeds().says("nothing to remove").prints_nothing();
    // Scripts remove a cluster before they create it.
    lab.bare(["down", "--name", "bees"])
        .succeeds()
        .says("Cluster bees does not exist")
        .prints_nothing();
    lab.bare(["down"]).env("SKEP_CLUSTER", "bees").succeeds().says("nothing to remove");
    assert!(!lab.store().join("clusters").exists());
}

#[test]
fn a_number_of_requests_is_not_a_cluster() {
    let lab = store_with_a_cluster();
    let probe = |words: &str| lab.bare(format!("service probe {words} web").split(' ')).ends();
    // In the first release `-n` was that number. The cluster has no machines.
    probe("-n 4").says("use --requests 4").says("cluster lab");
    probe("--engine unix:///nowhere -n 4").says("use --requests 4").says("/nowhere");
    for words in ["--name 4", "-n four"] {
        let ran = probe(words);
        assert!(!ran.stderr.contains("deprecated"), "{ran}");
        ran.says("not found");
    }
}

#[test]
fn an_unknown_machine_is_answered_with_those_there_are() {
    let lab = store_with_a_cluster();
    for words in ["machine ip worker7", "env worker7", "machine ssh worker7 true"] {
        let ran = lab.bare(words.split(' ')).exits(1).prints_nothing();
        ran.says("has no machine worker7").says("manager1").says("worker1");
    }
    lab.bare(["machine", "ip", "../manager1"]).exits(1).says("has no machine ../manager1");
    lab.bare(["machine", "ip"]).exits(2).prints_nothing();
}

#[test]
fn addresses_come_in_the_order_asked() {
    let lab = store_with_a_cluster();
    let ran = lab.bare(["machine", "ip", "worker1", "manager1", "worker1"]).succeeds();
    assert_eq!(ran.stdout, "192.168.99.101\n192.168.99.100\n192.168.99.101\n");
    // A missing one does not prevent output for the others, under either name.
    let ran = lab.bare(["machine", "ip", "worker7", "manager1"]).exits(1);
    assert_eq!(ran.stdout, "192.168.99.100\n");
    ran.says("worker7");
    let ran = lab.bare(["machine", "ip", "worker7", "manager1", "worker8"]).exits(1);
    assert_eq!(ran.stdout, "192.168.99.100\n");
    ran.says("worker7:").says("worker8:");
    let ran = crate::machines::docker_machine(&lab, ["ip", "manager1", "worker7"]).exits(1);
    assert_eq!(ran.stdout, "192.168.99.100\n");
    ran.says("Docker machine \"worker7\" does not exist");
}

#[test]
fn the_only_cluster_is_the_one_that_is_meant() {
    let lab = store_with_a_cluster();
    lab.bare(["machine", "ip", "manager1"]).succeeds();
    lab.bare(["machine", "ip", "manager1", "--name", "lab"]).succeeds();
    lab.bare(["machine", "ip", "manager1"]).env("SKEP_CLUSTER", "lab").succeeds();
    lab.bare(["machine", "ip", "manager1", "--name", "other"]).exits(1).prints_nothing();
}

#[test]
fn a_dry_run_refuses_what_the_command_refuses() {
    let lab = store_with_a_cluster();
    for dry_run in [&[] as &[&str], &["--dry-run"]] {
        let run = |words: &str| lab.bare(words.split(' ').chain(dry_run.iter().copied()));
        let ran = run("suspend").exits(3).prints_nothing();
        ran.says("driver container cannot suspend machines").says("skep stop --name lab");
        let ran = run("registry create --machine worker7").exits(1).prints_nothing();
        ran.says("has no machine worker7");
        let ran = run("registry create --mirror=example.com").exits(2).prints_nothing();
        ran.says("invalid registry URL `example.com`");
        run("machine create -d container --engine-env A=b web1").exits(2).prints_nothing();
    }
}

/// A second cluster, `web`, with two managers, in a store that has `lab`.
fn store_with_two_clusters() -> Lab {
    let lab = store_with_a_cluster();
    let record = serde_json::json!({
        "schema": 1,
        "name": "web",
        "driver": "container",
        "subnet": "192.168.98.0/24",
        "machines": [
            { "name": "manager1", "role": "manager", "place": 0 },
            { "name": "manager2", "role": "manager", "place": 1 },
        ],
        "ca_certificates": [],
    });
    let directory = lab.store().join("clusters/web");
    fs_err::create_dir_all(&directory).unwrap();
    fs_err::write(directory.join("cluster.json"), record.to_string()).unwrap();
    lab
}

#[test]
fn a_machine_is_named_with_its_cluster() {
    let lab = store_with_two_clusters();
    let ran = lab.bare(["machine", "ip", "web/manager1", "lab/manager1"]).succeeds();
    assert_eq!(ran.stdout, "192.168.98.100\n192.168.99.100\n");
    lab.bare(["machine", "ip", "manager1"]).exits(1).says("web").prints_nothing();
    lab.bare(["machine", "ip", "web/worker1"]).exits(1).prints_nothing();
    let ran = lab.bare(["env", "--shell", "sh", "web/manager2"]).succeeds();
    assert!(ran.stdout.contains("192.168.98.101"), "{ran}");
}

#[test]
fn a_cluster_is_chosen_until_another_is_named() {
    let lab = store_with_two_clusters();
    let default = || {
        let ran = lab.bare(["ls"]).succeeds();
        let star = ran.lines().into_iter().find(|line| line.contains(" * "));
        star.map(|line| line.split(' ').next().unwrap().to_owned())
    };
    lab.bare(["status"]).exits(2).says("choose a cluster: lab, web").says("skep use");
    assert_eq!(default(), None);
    lab.bare(["use", "web"]).succeeds().says("Default cluster: web").prints_nothing();
    assert_eq!(default().as_deref(), Some("web"));
    assert_eq!(lab.bare(["machine", "ip", "manager1"]).succeeds().text(), "192.168.98.100");
    let named = lab.bare(["machine", "ip", "manager1", "-n", "lab"]).succeeds();
    assert_eq!(named.text(), "192.168.99.100");
    let ran = lab.bare(["ls", "--format", "json"]).env("SKEP_CLUSTER", "lab").succeeds();
    assert!(ran.stdout.contains("\"default\": true"), "{ran}");
    ran.says("SKEP_CLUSTER=lab");
    lab.bare(["use", "bees"]).exits(1).says("cluster bees not found");
    assert_eq!(lab.bare(["ls", "-q"]).succeeds().lines(), ["lab", "web"]);
    // One that is gone is not meant any more.
    fs_err::remove_dir_all(lab.store().join("clusters/web")).unwrap();
    assert_eq!(default().as_deref(), Some("lab"));
}

#[test]
fn a_cluster_that_has_outlived_its_namesake_can_be_the_default() {
    let lab = store_with_two_clusters();
    let inner = lab.store().join("namesakes/2");
    fs_err::create_dir_all(inner.join("clusters")).unwrap();
    fs_err::write(inner.join("store.json"), r#"{"schema": 1, "id": "222222222222"}"#).unwrap();
    fs_err::rename(lab.store().join("clusters/web"), inner.join("clusters/web")).unwrap();
    let address = || lab.bare(["machine", "ip", "manager1"]).succeeds().text().to_owned();
    assert_eq!(address(), "192.168.99.100");
    lab.bare(["use", "web"]).succeeds();
    assert_eq!(address(), "192.168.98.100");
    let ran = lab.bare(["ls"]).succeeds();
    assert!(ran.stdout.contains("web *") && !ran.stdout.contains("lab *"), "{ran}");
    // A default that has become ambiguous does not select another cluster.
    let third = lab.store().join("namesakes/3");
    fs_err::create_dir_all(third.join("clusters/web")).unwrap();
    fs_err::write(third.join("store.json"), r#"{"schema": 1, "id": "333333333333"}"#).unwrap();
    let record = "clusters/web/cluster.json";
    fs_err::copy(inner.join(record), third.join(record)).unwrap();
    lab.bare(["down", "--dry-run"]).exits(3).says("2 clusters are called web");
    lab.bare(["use", "lab"]).succeeds();
    assert_eq!(address(), "192.168.99.100");
}

#[test]
fn without_a_name_the_only_manager_is_meant() {
    let lab = store_with_two_clusters();
    for words in ["machine url", "env", "ssh", "logs"] {
        let words = |cluster| words.split(' ').chain(["-n", cluster]);
        lab.bare(words("web"))
            .exits(2)
            .says("choose a machine: manager1, manager2")
            .prints_nothing();
    }
    let ran = lab.bare(["machine", "url", "-n", "lab"]).succeeds();
    assert_eq!(ran.text(), "tcp://192.168.99.100:2376");
}

#[test]
fn a_command_is_about_the_cluster_that_is_meant_here_and_no_other() {
    let lab = store_with_two_clusters();
    lab.bare(["use", "web"]).succeeds();
    for words in ["machine ip worker1", "machine rm -y worker1", "env worker1"] {
        let ran = lab.bare(words.split(' ')).exits(1).prints_nothing();
        ran.says("machine worker1 not found in cluster web; use lab/worker1");
    }
    assert_eq!(lab.bare(["machine", "ip", "lab/worker1"]).succeeds().text(), "192.168.99.101");
    lab.bare(["machine", "ip", "lab/manager1", "manager1"]).succeeds();
    // docker-machine knows no clusters.
    crate::machines::docker_machine(&lab, ["ip", "worker1"]).succeeds();

    // The directory's file comes before the choice, unless it has no name.
    let here = |text: &str, words: &str| {
        let file = lab.file("skep.toml", text);
        lab.bare(words.split(' ')).directory(file.parent().unwrap())
    };
    assert_eq!(here("name = \"lab\"", "machine ip manager1").succeeds().text(), "192.168.99.100");
    here("name = \"lab\"", "use web").succeeds().says("skep.toml selects cluster lab");
    assert_eq!(here("", "machine ip manager1").succeeds().text(), "192.168.98.100");
    here("name = ", "status").exits(2).says("cannot read skep.toml: line 1").says("--name");
    here("name = ", "machine rm -y worker1").exits(1).says("line 1");
    here("name = \"lab\"", "up -n web").exits(2).says("describes cluster lab").says("--file");
}

#[test]
fn an_engine_of_another_swarm_has_no_machines_here() {
    let lab = store_with_two_clusters();
    for words in ["down -y", "status", "machine rm -y lab/worker1", "up", "swarm leave lab/worker1"]
    {
        let ran = lab.bare(words.split(' ').chain(["--engine", "ssh://me@prod"])).exits(2);
        ran.says("cannot be used with --engine").prints_nothing();
    }
    let both = ["service", "ls", "--engine", "unix:///nowhere", "-n", "lab"];
    lab.bare(both).exits(2).says("omit one of them");
    assert_eq!(lab.bare(["ls", "-q"]).succeeds().lines(), ["lab", "web"]);
}
