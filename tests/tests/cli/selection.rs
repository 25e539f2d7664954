//! Which cluster a command deletes in: never one that only the environment names without a word.

use skep_tests::{Lab, Run, stores::store_with_a_cluster};

/// Every command that deletes or replaces something, with the words that it needs.
const DELETING: [&str; 25] = [
    "down -y",
    "down -y --services-only",
    "down -y --keep-machines",
    "up --new-swarm --managers 2",
    "snapshot restore -y good",
    "snapshot rm good",
    "machine rm -y manager1",
    "machine regenerate-certs -f manager1",
    "machine upgrade manager1",
    "cert rm root",
    "swarm leave manager1",
    "swarm init --force-new-cluster manager1",
    "swarm ca --rotate",
    "swarm join-token --rotate worker",
    "node rm worker1",
    "service rm web",
    "secret rm web",
    "config rm web",
    "network rm web",
    "stack rm web",
    "registry rm",
    "image rm web",
    "image prune -f",
    "dashboard --deploy",
    "dashboard --remove",
];

/// A store with the clusters `lab` and `prod`, whose machines have never been made.
fn store_with_prod() -> Lab {
    let lab = store_with_a_cluster();
    let clusters = lab.store().join("clusters");
    let record = fs_err::read_to_string(clusters.join("lab/cluster.json")).unwrap();
    fs_err::create_dir_all(clusters.join("prod")).unwrap();
    let record = record.replace("\"lab\"", "\"prod\"").replace("192.168.99.", "192.168.98.");
    fs_err::write(clusters.join("prod/cluster.json"), record).unwrap();
    lab
}

#[test]
fn what_is_deleted_is_never_selected_by_the_environment_alone() {
    let lab = store_with_prod();
    let file = lab.file("skep.toml", "name = \"lab\"");
    let here = |run: Run| run.directory(file.parent().unwrap());
    for command in DELETING {
        let run = || lab.bare(command.split(' ')).env("SKEP_CLUSTER", "prod");
        // The environment and the directory's file disagree.
        let both = here(run()).ends();
        assert!(matches!(both.code, Some(1 | 2)), "{both}");
        both.says("SKEP_CLUSTER selects").says("prod").says("cluster lab").prints_nothing();
    }
    // There is no engine, so that nothing is deleted in the end.
    for command in ["down -y", "machine rm -y manager1"] {
        let run = lab.bare(command.split(' ')).env("SKEP_CLUSTER", "prod");
        run.exits(1).says("cluster prod is selected by SKEP_CLUSTER");
    }
    assert!(lab.store().join("clusters/prod/cluster.json").exists());
    let typed = here(lab.bare(["down", "-y", "-n", "prod"]).env("SKEP_CLUSTER", "lab")).ends();
    assert!(!typed.stderr.contains("SKEP_CLUSTER"), "{typed}");
    let run = || lab.bare(["service", "rm", "web"]).env("SKEP_ENGINE", "unix:///nowhere");
    here(run()).exits(2).says("SKEP_ENGINE selects unix:///nowhere").says("--name lab");
    run().exits(1).says("engine unix:///nowhere is selected by SKEP_ENGINE");
}

#[test]
fn an_argument_comes_before_the_environment() {
    let lab = store_with_prod();
    let run = |words: &str| lab.bare(words.split(' ')).env("SKEP_CLUSTER", "prod");
    let ran = run("machine ip lab/worker1 manager1").succeeds();
    assert_eq!(ran.stdout, "192.168.99.101\n192.168.98.100\n");
    // Its record is damaged, which tells the cluster that is looked for.
    fs_err::write(lab.store().join("clusters/lab/cluster.json"), "").unwrap();
    let file = lab.file("of-lab.toml", "name = \"lab\"\ndriver = \"container\"\n");
    for command in ["plan", "up"] {
        let run = lab.bare([command, "-f", file.to_str().unwrap()]).env("SKEP_CLUSTER", "prod");
        run.exits(1).says("clusters/lab/cluster.json is damaged");
    }
}

#[test]
fn a_cluster_whose_record_is_lost_is_said_to_be_lost() {
    let lab = store_with_a_cluster();
    let cluster = lab.store().join("clusters/lab");
    fs_err::create_dir_all(cluster.join("machines/manager1")).unwrap();
    fs_err::remove_file(cluster.join("cluster.json")).unwrap();
    for command in ["status", "env manager1", "ls"] {
        let ran = lab.bare(command.split(' ').chain(["-n", "lab"])).exits(1);
        ran.says("cluster.json is damaged: it is missing").says("`skep up --name lab`");
    }
    // There is no engine that knows its machines.
    let up = lab.bare(["up", "-n", "lab"]).exits(1).says("cannot rebuild the lost record");
    up.says("restore the file from a backup");
    assert!(!cluster.join("cluster.json").exists());
}

#[test]
fn a_parent_directory_and_skep_use_must_agree_before_a_deletion() {
    let lab = store_with_prod();
    let file = lab.file("skep.toml", "name = \"prod\"");
    let below = file.with_file_name("below");
    fs_err::create_dir(&below).unwrap();
    lab.bare(["use", "lab"]).succeeds();
    for command in DELETING.into_iter().filter(|command| !command.starts_with("up ")) {
        let ran = lab.bare(command.split(' ')).directory(&below).ends();
        assert!(matches!(ran.code, Some(1 | 3)), "{ran}");
        ran.says("`skep use` selects cluster lab").says("../skep.toml describes cluster prod");
    }
    // Flags describe another cluster, and only the file's own conflicts with them.
    let up = |name| lab.bare(["up", "--dry-run", "--workers", "0", "-n", name]).directory(&below);
    up("prod").exits(2).says("--workers conflicts with ../skep.toml");
    let other = up("other").ends();
    assert!(!other.stderr.contains("skep.toml"), "{other}");
}

#[test]
fn a_cluster_of_another_directory_is_named_and_its_name_avoided() {
    let lab = store_with_a_cluster();
    let first = lab.file("skep.toml", "name = \"lab\"");
    let origin = serde_json::json!({"schema": 1, "file": first.as_os_str()});
    fs_err::write(lab.store().join("clusters/lab/origin.json"), origin.to_string()).unwrap();
    let second = first.with_file_name("second");
    fs_err::create_dir(&second).unwrap();
    lab.bare(["file", "init"]).directory(&second).succeeds().says("so this one is lab-2");
    assert!(fs_err::read_to_string(second.join("skep.toml")).unwrap().contains("\"lab-2\""));
    fs_err::copy(&first, second.join("skep.toml")).unwrap();
    for command in ["plan", "up -f skep.toml", "down -y"] {
        let run = |directory| lab.bare(command.split(' ')).directory(directory).ends();
        run(second.as_path()).says("cluster lab belongs to");
        let own = run(first.parent().unwrap());
        assert!(!own.stderr.contains("belongs to"), "{own}");
    }
}

#[test]
fn a_wrong_or_missing_name_names_the_cluster_file() {
    let lab = Lab::without_machines();
    let file = lab.file("skep.prod.toml", "name = 'prod'");
    for command in ["plan", "status", "backup ls", "stack history", "stack rollback", "down -y"] {
        for name in [&[][..], &["--name", "prd"]] {
            let words = name.iter().copied().chain(command.split(' '));
            let ended = lab.bare(words).directory(file.parent().unwrap()).ends();
            ended.says("has skep.prod.toml").says("select its cluster with --name prod");
        }
    }
    let lab = store_with_a_cluster();
    let file = lab.file("skep.prod.toml", "name = 'prod'");
    let existing = lab.bare(["--name", "lab", "stack", "rollback"]);
    existing.directory(file.parent().unwrap()).exits(2).says("lists the stacks");
}
