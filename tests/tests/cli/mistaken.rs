//! A name of one kind is given to each command for another kind.

use serde_json::json;
use skep_tests::Lab;

use crate::{
    flags::list_commands,
    swarms::{engine_at, info},
};

#[test]
fn every_command_for_nodes_or_services_recognizes_the_other_kind() {
    let lab = Lab::without_machines();
    let spec = json!({"Name": "shop_web", "Labels": {"com.docker.stack.namespace": "shop"}});
    let node = json!({"ID": "m1", "Version": {"Index": 1}, "Description": {"Hostname": "box1"},
        "Spec": {"Role": "manager", "Availability": "active"}, "Status": {"State": "ready"}});
    let services = json!([{"ID": "s1", "Spec": spec}]);
    let answers = [
        ("GET /info", 200, info("active", true)),
        ("GET /nodes", 200, json!([node])),
        ("GET /services", 200, services.clone()),
        ("GET /services?status=true", 200, services),
        ("GET /tasks", 200, json!([])),
    ];
    let engine = engine_at(&lab.runtime().join("engine.sock"), &answers);
    let mut wrong = Vec::new();
    for (command, _) in list_commands() {
        let words = match command.split_once(' ') {
            Some((_, "ls" | "create")) => continue,
            Some(("service", "scale")) => "box1=2",
            Some(("service", "cp")) => "box1:/a b",
            // These need machines, so the session `daily-work.md` has them.
            Some(("service", "exec" | "forward")) => continue,
            Some(("service", _)) => "box1",
            // It takes the names of machines, which an engine does not have.
            Some(("node", "replace")) => continue,
            Some(("node", "update")) => "--label-add a web",
            Some(("node", _)) => "web",
            _ => continue,
        };
        let run = lab.bare(command.split(' ').chain(words.split(' ')));
        let ran = run.env("SKEP_ENGINE", engine.url()).ends();
        let fix = if words.ends_with("web") {
            "web is a service, not a node"
        } else {
            "box1 is a node, not a service"
        };
        wrong.extend((!ran.stderr.contains(fix)).then(|| ran.to_string()));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_verb_without_its_noun_names_its_commands() {
    let lab = Lab::without_machines();
    let all = list_commands();
    for (command, _) in &all {
        let Some((_, verb)) = command.split_once(' ') else { continue };
        if !all.iter().any(|(other, _)| other.split(' ').next() == Some(verb)) {
            lab.bare([verb, "web"]).exits(2).says(&format!("'skep {command}'"));
        }
    }
    lab.bare(["stop", "worker1"]).exits(2).says("'skep machine stop'");
}
