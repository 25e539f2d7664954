//! Machines fail one after the other: measures when all tasks of a service run again, checks
//! `status`, and counts failed requests at the other machines.

use std::{thread, time::Instant};

use serde_json::{Value, json};
use skep_tests::{Lab, host, images::archive, lab::report};

use crate::seen::{all_ready, container, ids, nodes, nodes_in, until};

const ALL: [&str; 4] = ["manager1", "manager2", "manager3", "worker1"];

/// Time limit for the observation of a failed worker, which managers notice after 15 s.
const WATCHED: &str = "30s";

pub(crate) fn a_service_survives_machine_failures() {
    let lab = Lab::with_machines("outages");
    lab.up("--managers 3 --workers 1").succeeds();
    let before = all_ready(&lab, &ALL);
    let same_nodes = || assert_eq!(ids(&all_ready(&lab, &ALL)), ids(&before));
    lab.skep("image load").args([archive("nginx-1.22"), archive("nginx-1.26")]).succeeds();
    let create = "service create --quiet --no-resolve-image --stop-grace-period 1s";
    lab.skep(&format!("{create} --name web --replicas 10 localhost/nginx:1.22")).succeeds();
    let published = "--mode global --publish mode=host,target=80,published=8080";
    lab.skep(&format!("{create} --name hosted {published} localhost/nginx:1.22")).succeeds();

    let lost = a_worker_dies(&lab);
    lab.up("").succeeds();
    same_nodes();
    let led = the_leader_dies_in_an_update(&lab);
    lab.up("").succeeds();
    same_nodes();
    let cut = a_worker_is_cut_off(&lab);
    same_nodes();
    report("outages", &json!({"worker": lost, "leader": led, "network": cut}));
    lab.finish();
}

/// The tasks of `web` with the desired state running, as `NODE STATE`.
fn tasks(lab: &Lab) -> Vec<String> {
    let format = "{{.Node}} {{.Image}} {{.CurrentState}}";
    let ran =
        lab.skep("service ps web --filter desired-state=running --format").args([format]).ends();
    ran.lines().into_iter().map(str::to_owned).collect()
}

/// Waits until ten tasks run with this image, none on `lost`. Returns the seconds since then.
fn healed(lab: &Lab, since: Instant, lost: &str, image: &str) -> f64 {
    until("ten tasks elsewhere", || {
        let tasks = tasks(lab);
        let runs = |task: &String| {
            task.contains(" Running ")
                && task.contains(image)
                && !task.starts_with(&format!("{lost} "))
        };
        (tasks.len() == 10 && tasks.iter().all(runs)).then_some(())
    });
    since.elapsed().as_secs_f64()
}

/// Other machines must answer all requests meanwhile.
fn a_worker_dies(lab: &Lab) -> Value {
    let probe = format!(
        "service probe hosted --watch --rate 20 --timeout 1s --duration {WATCHED} --format json"
    );
    thread::scope(|scope| {
        let probing = scope.spawn(|| lab.skep(&probe).exits(4));
        let since = Instant::now();
        host::docker(["kill", &container(lab, "worker1")]).succeeds();
        let seconds = healed(lab, since, "worker1", "1.22");
        lab.skep("status").exits(4).says("worker1");
        let probed = probing.join().unwrap();
        let report: Value = serde_json::from_str(&probed.stdout).unwrap();
        for node in report["nodes"].as_array().unwrap() {
            let is_lost = node["node"] == "worker1";
            assert_eq!(node["answered"] != node["sent"], is_lost, "{node}");
        }
        json!({"healed_after": seconds, "sent": report["sent"], "lost": report["lost"]})
    })
}

/// Another leader completes the update.
fn the_leader_dies_in_an_update(lab: &Lab) -> Value {
    let all = nodes(lab);
    let leads = |node: &crate::seen::Node| node.manager.as_deref() == Some("leader");
    let leader = all.iter().find(|(_, node)| leads(node)).unwrap().0.clone();
    let update = "service update --quiet --detach --no-resolve-image --update-delay 500ms --image localhost/nginx:1.26 web";
    lab.skep(update).succeeds();
    until("the update under way", || {
        tasks(lab)
            .iter()
            .any(|task| task.contains("1.26") && task.contains(" Running "))
            .then_some(())
    });
    let since = Instant::now();
    host::docker(["kill", &container(lab, &leader)]).succeeds();
    until("another leader", || {
        let ran = lab.skep("node ls --format json").ends();
        let nodes = (ran.code == Some(0)).then(|| nodes_in(&ran))?;
        nodes.iter().any(|(name, node)| *name != leader && leads(node)).then_some(())
    });
    let led = since.elapsed().as_secs_f64();
    lab.skep("status").exits(4).says(&leader);
    lab.skep("service watch web").succeeds();
    json!({"led_after": led, "updated_after": healed(lab, since, &leader, "1.26")})
}

/// A running machine without a network must become ready again once the network is back.
fn a_worker_is_cut_off(lab: &Lab) -> Value {
    let machine = container(lab, "worker1");
    let networks = "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}";
    let network =
        host::docker(["inspect", "--format", networks, &machine]).succeeds().text().to_owned();
    let address = lab.skep("machine ip worker1").succeeds().text().to_owned();
    let since = Instant::now();
    host::docker(["network", "disconnect", &network, &machine]).succeeds();
    let healed = healed(lab, since, "worker1", "1.26");
    lab.skep("status").exits(4).says("worker1");
    let since = Instant::now();
    host::docker(["network", "connect", "--ip", &address, &network, &machine]).succeeds();
    until("worker1 back", || (nodes(lab)["worker1"].state == "ready").then_some(()));
    let back = since.elapsed().as_secs_f64();
    until("a whole cluster", || (lab.skep("status").ends().code == Some(0)).then_some(()));
    json!({"healed_after": healed, "back_after": back})
}
