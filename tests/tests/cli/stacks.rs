//! Invalid stacks must be reported before skep looks for an engine.

use serde_json::json;
use skep_tests::Lab;

use crate::swarms::engine_at;

/// Deploys a stack from standard input.
fn deploy(lab: &Lab, text: &str) -> skep_tests::Run {
    lab.skep("stack deploy -c - web").stdin(text)
}

#[test]
fn every_mistake_is_named_with_its_line_and_what_to_do() {
    let lab = Lab::without_machines();
    let text = "services:\n  front:\n    build: .\n    privileged: true\n";
    deploy(&lab, text)
        .exits(2)
        .prints_nothing()
        .says("2 values of stdin cannot be deployed")
        .says("stdin:3: services.front.build: ")
        .says("Dockerfile not found")
        .says("fix: create it, or set `dockerfile`")
        .says("stdin:4: services.front.privileged:");
    lab.is_untouched();
}

#[test]
fn a_later_file_is_named_too() {
    let lab = Lab::without_machines();
    let one = lab.file("one.yaml", "services: {front: {image: nginx}}\n");
    let other = lab.file("other.yaml", "services:\n  front:\n    ports: [80:80:80]\n");
    let run = lab.skep("stack deploy -c").args([&one]).args(["-c"]).args([&other]).args(["web"]);
    run.exits(2).says("other.yaml:3: services.front.ports[0]: invalid port `80:80:80`");
}

#[test]
fn a_file_that_is_not_there_is_named() {
    let lab = Lab::without_machines();
    lab.skep("stack deploy -c nowhere.yaml web").exits(2).says("cannot read nowhere.yaml");
    let text = "services: {a: {image: a, env_file: nope.env}}\n";
    deploy(&lab, text).exits(2).says("services.a.env_file[0]: file not found").says("nope.env");
}

#[test]
fn every_kind_of_missing_file_is_called_missing() {
    let lab = Lab::without_machines();
    for text in [
        "services: {a: {image: a, env_file: nope}}",
        "services: {a: {image: a, label_file: nope}}",
        "services: {a: {image: a, security_opt: [seccomp=nope]}}",
        "services: {a: {extends: {file: nope, service: b}}}",
        "{services: {a: {image: a, secrets: [s]}}, secrets: {s: {file: nope}}}",
        "{services: {a: {image: a, configs: [c]}}, configs: {c: {file: nope}}}",
        "include: [nope]",
    ] {
        deploy(&lab, text).exits(2).says("nope is missing").says("stdin:1").says("fix: create it");
    }
    let run = deploy(&lab, "services: {a: {image: a}}").args(["--env-file", "nope"]);
    let ran = run.exits(2).says("error: nope is missing");
    assert!(!ran.stderr.contains("nope:1"), "{ran}");
}

#[test]
fn what_makes_no_sense_on_the_command_line_is_refused() {
    let lab = Lab::without_machines();
    lab.skep("stack deploy web").exits(2).says("--compose-file");
    lab.skep("stack deploy -c - --prune=perhaps web").exits(2).says("--prune");
    lab.skep("stack rm").exits(2);
    for words in ["stack ps a/b", "stack services a/b", "stack rm a/b", "stack deploy -c - a/b"] {
        lab.skep(words).stdin("").exits(2).says("invalid stack name `a/b`");
    }
    lab.is_untouched();
}

#[test]
fn variables_come_from_the_environment() {
    let lab = Lab::without_machines();
    let text = "services: {a: {image: 'a:${TAG:?which}'}}\n";
    deploy(&lab, text).exits(2).says("the variable TAG is not set: which");
    // The next error is the missing cluster.
    let refused = deploy(&lab, text).env("TAG", "1").ends();
    assert!(!refused.stderr.contains("TAG"), "{refused}");
    assert_ne!(refused.code, Some(2), "{refused}");
}

#[test]
fn the_plan_is_part_of_the_progress() {
    let lab = Lab::without_machines();
    let lists = ["nodes", "tasks", "services", "networks", "secrets", "configs"]
        .map(|list| format!("GET /{list}"));
    let answers = lists.each_ref().map(|list| (list.as_str(), 200, json!([])));
    let manager = engine_at(&lab.runtime().join("engine.sock"), &answers);
    let deploy = |words: &str| {
        let words = format!("stack deploy -c - --resolve-image never {words} web");
        let run = lab.bare(words.split_whitespace()).env("SKEP_ENGINE", manager.url());
        // The engine refuses to create anything.
        run.stdin("services: {front: {image: nginx}}").ends().stderr
    };
    assert!(deploy("").contains("+ service web_front"));
    for quiet in ["-q", "--progress none"] {
        assert!(!deploy(quiet).contains("+ service"), "{quiet}");
    }
}

#[test]
fn a_new_cluster_file_has_the_ports_variables_and_rules_of_its_project() {
    let lab = Lab::without_machines();
    let skep = |words| lab.bare(str::split(words, ' ')).directory(lab.files());
    skep("stack config").exits(2).says("missing Compose file");
    lab.file(".env", "TAG=7\n");
    let text =
        "services: {db: {image: 'db:$TAG', container_name: sql, ports: ['127.0.0.1:5432:5432']}}";
    lab.file("compose.yaml", text);
    skep("file init").succeeds();
    let written = fs_err::read_to_string(lab.files().join("skep.toml")).unwrap();
    assert!(written.contains("\npublish = [\"5432\"]\n"), "{written}");
    skep("file validate").succeeds();
    let merged = skep("stack config").succeeds().stdout;
    assert!(merged.contains("image: db:7") && merged.contains("- sql"), "{merged}");
    skep("stack config --profile debug").exits(2).prints_nothing();

    let hosts = "driver = 'ssh'\nnode = [{name = 'a', role = 'manager', host = 'ann@192.0.2.1'}]";
    lab.file(
        "skep.toml",
        format!("{hosts}\nstack.shop = {{compose = ['compose.yaml'], rules = 'compose'}}"),
    );
    skep("file validate").exits(2).says("a service listens on every address of its nodes");
}
