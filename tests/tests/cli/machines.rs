//! Machines without a cluster, created from an engine's URL with both `skep` and `docker-machine`.

use std::path::Path;

use serde_json::Value;
use skep_tests::{Lab, Run, run::skep, stores::store_with_a_cluster};

/// An address without a listener.
const UNREACHABLE: &str = "tcp://127.0.0.1:1";

/// The same program under the name `docker-machine`, with a lab's store.
pub(crate) fn docker_machine<'a>(lab: &Lab, args: impl IntoIterator<Item = &'a str>) -> Run {
    let link = lab.files().join("docker-machine");
    if !link.exists() {
        fs_err::os::unix::fs::symlink(skep(), &link).expect("a link can be made");
    }
    let run = Run::program(&link).args(args);
    lab.select_in(run)
}

fn create(lab: &Lab, name: &str) {
    lab.bare(["machine", "create", "--driver", "none", "--url", UNREACHABLE, name]).succeeds();
}

fn machines(lab: &Lab, cluster: &str) -> Vec<String> {
    let path = lab.store().join(format!("clusters/{cluster}/cluster.json"));
    let Ok(text) = fs_err::read_to_string(path) else { return Vec::new() };
    let record: Value = serde_json::from_str(&text).unwrap();
    let machines = record["machines"].as_array().unwrap().iter();
    machines.map(|machine| machine["name"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_machine_is_made_and_removed() {
    let lab = Lab::without_machines();
    let made = lab.bare(["machine", "create", "--driver", "none", "--url", UNREACHABLE, "web1"]);
    assert_eq!(made.succeeds().stdout, "web1\n");
    assert_eq!(machines(&lab, "skep"), ["web1"]);
    lab.bare(["machine", "create", "--driver", "none", "--url", UNREACHABLE, "web1"])
        .exits(1)
        .prints_nothing()
        .says("machine web1 already exists in cluster skep");
    let removed = lab.bare(["machine", "rm", "-y", "web1"]).succeeds();
    assert_eq!(removed.stdout, "web1\n");
    assert!(!lab.store().join("clusters/skep").exists(), "it went with its last machine");
}

#[test]
fn docker_machine_says_it_in_its_own_words() {
    let lab = Lab::without_machines();
    let made =
        docker_machine(&lab, ["create", "-d", "none", "--url", UNREACHABLE, "web1"]).succeeds();
    assert_eq!(
        made.stdout,
        "Running pre-create checks...\n\
         Creating machine...\n\
         To see how to connect your Docker Client to the Docker Engine running on this virtual \
         machine, run: docker-machine env web1\n"
    );
    assert_eq!(made.stderr, "");
    let again =
        docker_machine(&lab, ["create", "-d", "none", "--url", UNREACHABLE, "web1"]).exits(1);
    assert_eq!(
        (again.stdout.as_str(), again.stderr.as_str()),
        ("", "Docker machine \"web1\" already exists\n")
    );
    for (verb, begun, said) in [
        ("start", "Starting", "Machine \"web1\" is already running."),
        ("stop", "Stopping", "hosts without a driver cannot be stopped"),
        ("restart", "Restarting", "hosts without a driver cannot be restarted"),
        ("kill", "Killing", "hosts without a driver cannot be killed"),
    ] {
        let ran = docker_machine(&lab, [verb, "web1"]).exits(1);
        assert_eq!(ran.stdout, format!("{begun} \"web1\"...\n"));
        assert_eq!(ran.stderr, format!("{said}\n"));
    }
    let removed = docker_machine(&lab, ["rm", "-y", "web1", "nosuch"]).exits(1);
    assert_eq!(
        removed.stdout,
        "About to remove web1, nosuch\n\
         WARNING: This action will delete both local reference and remote instance.\n\
         Successfully removed web1\n"
    );
    assert_eq!(
        removed.stderr,
        "Error removing host \"nosuch\": Docker machine \"nosuch\" does not exist. Use \
         \"docker-machine ls\" to list machines. Use \"docker-machine create\" to add a new one.\n"
    );
    let forced = docker_machine(&lab, ["rm", "-f", "nosuch"]).succeeds();
    forced.says("Can't remove \"nosuch\"");
}

#[test]
fn removing_asks_and_takes_only_a_yes_for_one() {
    let lab = Lab::without_machines();
    create(&lab, "web1");
    for (answer, left) in [("", 1), ("n\n", 1), ("maybe yes\n", 1), (" Yes\n", 0)] {
        let ran = docker_machine(&lab, ["rm", "web1"]).stdin(answer).succeeds();
        assert!(ran.stdout.contains("Are you sure? (y/n): "), "{ran}");
        assert_eq!(machines(&lab, "skep").len(), left, "after {answer:?}");
    }
    create(&lab, "web1");
    let ran = lab.bare(["machine", "rm", "web1"]).stdin("no\n").succeeds().prints_nothing();
    ran.says("About to remove web1").says("Are you sure? (y/n):");
    // The end of the input does not count as a confirmation: scripts would assume that the machine
    // was removed.
    let ran = lab.bare(["machine", "rm", "web1"]).stdin("").exits(1).prints_nothing();
    ran.says("confirmation required, nothing was removed").says("use --yes in scripts");
    assert_eq!(machines(&lab, "skep"), ["web1"]);
}

#[test]
fn certificates_are_only_replaced_after_a_confirmation() {
    let lab = Lab::without_machines();
    create(&lab, "web1");
    let ran = docker_machine(&lab, ["regenerate-certs", "web1"]).exits(1);
    assert_eq!(ran.stderr, "EOF\n");
    docker_machine(&lab, ["regenerate-certs", "web1"]).stdin("n\n").succeeds();
    let client = || fs_err::read_to_string(lab.store().join("certs/cert.pem")).unwrap();
    let before = client();
    lab.bare(["machine", "regenerate-certs", "--force", "web1"])
        .exits(1)
        .says("only the URL of an engine");
    assert_eq!(client(), before);
    lab.bare(["machine", "regenerate-certs", "--force", "--client-certs", "web1"]).exits(1);
    assert_ne!(client(), before, "the store's certificate is replaced on request");
}

#[test]
fn what_a_driver_needs_is_asked_for_before_anything_is_touched() {
    let lab = Lab::without_machines();
    for (words, code, said) in [
        ("create", 2, "missing machine name"),
        ("create -d none a", 2, "--url"),
        ("create -d none --url garbage a", 2, "invalid engine URL `garbage`"),
        ("create -d none --url unix:///x a", 2, "must be tcp, http or https"),
        ("create -d ssh a", 2, "--ssh-host"),
        (
            "create -d generic --generic-ip-address 127.0.0.1 --generic-ssh-port 1 a",
            3,
            "--ssh-port",
        ),
        ("create -d ssh --ssh-host 127.0.0.1 --ssh-key /nowhere/id a", 3, "file not found"),
        ("create -d nothing a", 2, "unknown driver `nothing`"),
        ("create -d fake a", 2, "unknown driver `fake`"),
        ("create -d none --url tcp://h:1 web_1", 2, "try `web-1`"),
        ("create -d none --url tcp://h:1 --swarm-master a", 2, "skep swarm init"),
        ("create -d none --url tcp://h:1 --swarm-discovery token://x a", 2, "no longer support"),
        ("create -d container --engine-env FOO=1 a", 2, "only HTTP_PROXY"),
        ("create -d container --engine-opt hosts=x a", 2, "skep sets `hosts` itself"),
        ("create -d virtualbox --virtualbox-cpu-count 0 a", 2, "invalid number of processors: 0"),
        ("create -d virtualbox --virtualbox-hostonly-cidr x a", 2, "192.168.99.1/24"),
        ("create -d virtualbox --virtualbox-share-folder x a", 2, "DIRECTORY:NAME"),
        ("up --driver none", 2, "does not create machines"),
        ("up --driver ssh", 2, "machine create --driver ssh"),
    ] {
        let words =
            if words.starts_with("up") { words.to_owned() } else { format!("machine {words}") };
        lab.bare(words.split(' ')).exits(code).prints_nothing().says(said);
        lab.is_untouched();
    }
}

#[test]
fn an_engine_that_is_silent_is_a_timeout() {
    let lab = Lab::without_machines();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("tcp://{}", silent.local_addr().unwrap());
    docker_machine(&lab, ["create", "-d", "none", "--url", &url, "dead1"]).succeeds();
    create(&lab, "other");
    let states = |filter: &str| {
        let words = ["ls", "-t", "1", "--filter", filter, "--format", "{{.Name}} {{.State}}"];
        docker_machine(&lab, words).succeeds().stdout
    };
    assert_eq!(states("name=dead"), "dead1 Timeout\n");
    assert_eq!(states("state=Timeout"), "dead1 Timeout\n");
    assert_eq!(states("state=Running"), "other Running\n");
}

#[test]
fn a_name_is_taken_whichever_cluster_has_it() {
    let lab = store_with_a_cluster();
    let ran =
        lab.bare(["machine", "create", "-d", "none", "--url", UNREACHABLE, "manager1"]).exits(1);
    ran.says("already exists in cluster lab");
    create(&lab, "web1");
    assert_eq!(machines(&lab, "skep"), ["web1"]);
    // The cluster's name is optional if only one has the machine.
    let removed = lab.bare(["machine", "rm", "-y", "web1"]).succeeds();
    assert_eq!(removed.stdout, "web1\n");
    assert_eq!(machines(&lab, "lab"), ["manager1", "worker1"]);
}

#[test]
fn what_is_set_in_the_environment_need_not_be_said() {
    let lab = Lab::without_machines();
    let run = docker_machine(&lab, ["create", "web1"]);
    run.env("MACHINE_DRIVER", "none").env("MACHINE_URL", UNREACHABLE).succeeds();
    let run = lab.bare(["machine", "create", "web2"]);
    run.env("MACHINE_DRIVER", "none").env("MACHINE_URL", UNREACHABLE).succeeds();
    assert_eq!(machines(&lab, "skep"), ["web1", "web2"]);
}

#[test]
fn single_machines_need_no_swarm() {
    let lab = Lab::without_machines();
    create(&lab, "web1");
    lab.bare(["up"]).exits(2).says("created individually (web1)").prints_nothing();
    let up = Run::program(skep()).args(["up"]);
    let up = lab.select_in(up);
    up.exits(2).says("driver none does not create machines");
    // The error is the unreachable engine, not a missing swarm.
    let status = lab.bare(["status"]).exits(4);
    assert!(!status.stderr.contains("swarm"), "{status}");
    status.says("web1:");
    lab.bare(["down"]).succeeds().says("1 machine removed");
    assert!(!lab.store().join("clusters/skep").exists());
}

#[test]
fn several_creates_at_once_share_a_cluster() {
    let lab = Lab::without_machines();
    let names = ["a", "b", "c", "d"];
    std::thread::scope(|scope| {
        for name in names {
            let lab = &lab;
            scope.spawn(move || create(lab, name));
        }
    });
    let mut there = machines(&lab, "skep");
    there.sort_unstable();
    assert_eq!(there, names);
    std::thread::scope(|scope| {
        for name in names {
            let lab = &lab;
            scope.spawn(move || lab.bare(["machine", "rm", "-y", name]).succeeds());
        }
    });
    assert!(!Path::new(&lab.store().join("clusters/skep")).exists());
}
