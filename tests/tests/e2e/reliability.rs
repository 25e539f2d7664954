//! skep's own commands cost neither the quorum nor a service. One cluster shrinks from three managers to one.

use skep_tests::{Lab, host, images::archive};

use crate::seen::{all_ready, container, inside, until, until_says};

const ALL: [&str; 3] = ["manager1", "manager2", "manager3"];
const IMAGE: &str = "localhost/ping:latest";

/// Servers that exit with 0 when they are stopped. Each node has one task of each, even after a restart
/// so slow that Swarm has replaced it.
const SERVERS: &str = r#"
x-server: &server
  image: localhost/ping:latest
  command: sh -c 'trap "exit 0" TERM; sleep 86400 & wait'
  restart: on-failure
services:
  two:
    <<: *server
    deploy:
      endpoint_mode: dnsrr
      replicas: 2
      update_config: {monitor: 1s}
      placement: {max_replicas_per_node: 1}
  global:
    <<: *server
    deploy: {endpoint_mode: dnsrr, mode: global, update_config: {monitor: 1s, parallelism: 2}}
"#;

pub(crate) fn commands_keep_the_quorum_and_the_services() {
    let lab = Lab::with_machines("reliable");
    lab.up("--managers 3 --workers 0").succeeds();
    lab.skep("image load").args([archive("ping-latest")]).succeeds();
    for machine in ALL {
        let rename = format!("docker tag ping:latest {IMAGE} && docker rmi ping:latest");
        inside(&lab, machine, &rename).succeeds();
    }
    a_frozen_manager_does_not_count(&lab);
    a_broken_manager_joins_again(&lab);
    a_file_without_nodes_keeps_them(&lab);
    lab.skep("machine rm -y manager3").succeeds();
    a_demoted_node_can_stop_at_once(&lab);
    restarts_of_engines_end_no_server(&lab);
    images_of_services_are_where_tasks_move(&lab);
    a_lost_quorum_is_not_up_to_date(&lab);
    a_broken_swarm_is_replaced(&lab);
    lab.finish();
}

fn damage_raft_log(lab: &Lab, machine: &str) {
    let script = "sudo sv -w 60 stop docker && sudo sh -c 'for log in /var/lib/docker/swarm/raft/wal-v3-encrypted/*.wal; \
                  do dd if=/dev/urandom of=$log bs=1 seek=3000 count=600 conv=notrunc status=none; done' && sudo sv start docker";
    inside(lab, machine, script).succeeds();
    until_says(lab, "status", &format!("{machine}: its node cannot start"));
}

fn a_frozen_manager_does_not_count(lab: &Lab) {
    let frozen = container(lab, "manager3");
    host::docker(["pause", &frozen]).succeeds();
    for command in
        ["node demote manager2", "node demote --dry-run manager2", "swarm leave manager2"]
    {
        lab.skep(command).exits(3).says("reachable");
    }
    host::docker(["unpause", &frozen]).succeeds();
}

fn a_broken_manager_joins_again(lab: &Lab) {
    lab.skep("node update --label-add zone=b manager3").succeeds();
    damage_raft_log(lab, "manager3");
    lab.up("").succeeds();
    assert!(all_ready(lab, &ALL)["manager3"].manager.is_some());
    let labels = lab.skep("node inspect --format {{.Spec.Labels.zone}} manager3").succeeds();
    assert_eq!(labels.text(), "b");
}

fn a_file_without_nodes_keeps_them(lab: &Lab) {
    let file = lab.file("prod.toml", "");
    lab.skep("plan --detailed-exitcode --file").args([&file]).succeeds();
    lab.file("prod.toml", "[swarm]\ntask-history = 7\n");
    let advice = format!("--file {}`", file.display());
    let plan = lab.skep("plan --detailed-exitcode --file").args([&file]).exits(4).says(&advice);
    assert_eq!(plan.lines().len(), 2, "{plan}");
}

fn a_demoted_node_can_stop_at_once(lab: &Lab) {
    inside(lab, "manager1", "docker node demote manager2").succeeds();
    lab.skep("machine stop manager2").succeeds();
    lab.skep("machine start manager2").succeeds();
    let state = "docker info --format '{{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}}'";
    assert_eq!(inside(lab, "manager2", state).succeeds().text(), "active false");
    lab.up("").succeeds();
    assert_eq!(all_ready(lab, &ALL[..2])["manager2"].manager, None);
}

fn restarts_of_engines_end_no_server(lab: &Lab) {
    let stack = lab.file("servers.yml", SERVERS);
    let file = "[machine]\nengine = { log-opts = { max-size = \"7m\" } }\n[stack.s]\ncompose = [\"servers.yml\"]\n";
    let file = lab.file("prod.toml", file);
    let deploy = || lab.skep("stack deploy --resolve-image never s -c").args([&stack]);
    deploy().succeeds();
    lab.up("--yes --file").args([&file]).succeeds();
    let replicas = || lab.skep("stack services s --format {{.Replicas}}").succeeds().stdout;
    assert_eq!(replicas(), "2/2\n2/2 (max 1 per node)\n");
    // The slot of the task that ends has an older one.
    inside(lab, "manager2", "docker kill $(docker ps --quiet --filter name=s_two)").succeeds();
    until("the replacement of the failed task", || {
        let states = lab.skep("service ps s_two --format {{.CurrentState}}").succeeds().stdout;
        (states.contains("Failed") && states.matches("Running").count() == 2).then_some(())
    });
    lab.skep("machine restart manager2").succeeds();
    assert_eq!(replicas(), "2/2\n2/2 (max 1 per node)\n");

    // A server that ends without skep is reported. A restart of its engine sends this signal, too, but after a slow one
    // Swarm replaces the task.
    let stop = "docker kill --signal TERM $(docker ps --quiet --filter name=s_two)";
    inside(lab, "manager1", stop).succeeds();
    until_says(lab, "status", "s_two: 1 out of 2 tasks; the others have ended");
    lab.skep("plan --detailed-exitcode --file").args([&file]).exits(4);
    deploy().exits(4).says("--force s_");
    lab.skep("stack rm s").succeeds();
}

fn images_of_services_are_where_tasks_move(lab: &Lab) {
    let create =
        "service create --name app --no-resolve-image --update-monitor 1s --stop-grace-period 1s";
    lab.skep(&format!("{create} {IMAGE} sleep 600")).succeeds();
    let node = lab.skep("service ps app --format {{.Node}}").succeeds().text().to_owned();
    let other = if node == "manager1" { "manager2" } else { "manager1" };
    lab.skep("image load").args([archive("nginx-1.22")]).succeeds();
    lab.skep("image prune --all --force").succeeds();
    let images = lab.skep("image ls --format").args(["{{.Image}} {{.Machines}}"]).succeeds();
    assert_eq!(images.lines(), [format!("{IMAGE} all")]);

    lab.skep(&format!("image rm --force --machine {other} {IMAGE}")).succeeds();
    let plan = lab.skep(&format!("node drain --dry-run {node}")).succeeds();
    assert!(plan.stdout.contains(&format!("+ copy {IMAGE} to {other}")), "{plan}");
    lab.skep(&format!("node drain --wait {node}")).succeeds();
    lab.skep(&format!("node activate {node}")).succeeds();
    lab.skep("service rm app").succeeds();
}

fn a_lost_quorum_is_not_up_to_date(lab: &Lab) {
    lab.skep("node promote manager2").succeeds();
    lab.skep("machine stop manager2").exits(3);
    inside(lab, "manager2", "docker swarm leave --force").succeeds();
    until_says(lab, "status", "all services, with `skep swarm recover");
    lab.up("--dry-run").exits(3).says("quorum lost");
    lab.skep("swarm init --force-new-cluster manager1").succeeds();
    lab.skep("machine rm -y manager2").succeeds();
}

fn a_broken_swarm_is_replaced(lab: &Lab) {
    damage_raft_log(lab, "manager1");
    lab.up("").exits(1).says("--new-swarm");
    lab.up("--new-swarm").succeeds().says("swarm-replaced.tar.gz");
    all_ready(lab, &ALL[..1]);
}
