//! A swarm with three managers.

use std::collections::BTreeMap;

use skep_tests::{Lab, host, images};

use crate::seen::{Node, all_ready, container, containers, ids, nodes, nodes_in, until};

const THREE: [&str; 3] = ["manager1", "manager2", "manager3"];

pub(crate) fn three_managers_survive_one() {
    let lab = Lab::with_machines("three");
    lab.up("--managers 3 --workers 0").succeeds();
    let before = all_ready(&lab, &THREE);
    assert!(before.values().all(|node| node.manager.is_some()), "{before:?}");
    previews_change_nothing(&lab);
    let leader = leader_of(&before);
    let left: Vec<_> = THREE.into_iter().filter(|name| *name != leader).collect();

    host::docker(["kill", &container(&lab, leader)]).succeeds();
    let after = until("another leader, and the lost one as lost", || {
        let ran = lab.skep("node ls --format json").ends();
        let nodes = (ran.code == Some(0)).then(|| nodes_in(&ran))?;
        let manager = |name: &str| nodes[name].manager.as_deref();
        let led = left.iter().any(|name| manager(name) == Some("leader"));
        (led && manager(leader) == Some("unreachable")).then_some(nodes)
    });
    assert_eq!(ids(&after), ids(&before));
    lab.skep("status").exits(4).says(leader);

    // One of three managers is lost; without another one the quorum is lost.
    let refused = lab.skep("node demote").args([left[0]]).exits(3).prints_nothing();
    refused.says(&format!("demoting {} leaves 1 of 2 managers reachable (2 needed)", left[0]));
    // All commands that remove a manager must refuse, before any change or question.
    for verb in ["machine rm", "machine rm -y", "machine stop", "machine kill", "machine restart"] {
        let refused = lab.skep(verb).args([left[0]]).exits(3).prints_nothing();
        refused.says("leaves 1 of 3 managers reachable (2 needed)");
    }
    lab.skep("machine regenerate-certs").args([left[0]]).exits(3).says("leaves 1 of 3 managers");
    assert_eq!(containers(&lab).len(), 3);
    lab.skep("node update --label-add still=here").args([left[1]]).succeeds();

    lab.up("").succeeds();
    assert_eq!(ids(&all_ready(&lab, &THREE)), ids(&before));
    // Managers restart in sequence, which keeps the quorum.
    lab.skep("machine restart").args(THREE).succeeds();
    assert_eq!(ids(&all_ready(&lab, &THREE)), ids(&before));
    a_locked_swarm_stays_alive(&lab);
    managers_are_removed_one_by_one(&lab);
    lab.finish();
}

fn leader_of(nodes: &BTreeMap<String, Node>) -> &str {
    nodes.iter().find(|(_, node)| node.manager.as_deref() == Some("leader")).unwrap().0
}

/// The steps of commands that change machines, and what they refuse.
fn previews_change_nothing(lab: &Lab) {
    let before = containers(lab);
    let token = || lab.skep("swarm join-token -q worker").succeeds().stdout;
    let token_before = token();
    for (command, step) in [
        ("down", "- remove manager3   its disk is deleted"),
        ("stop", "~ stop manager1   its services stop"),
        ("start", "no changes."),
        ("machine rm manager1", "- remove manager1   its tasks move to other nodes"),
        ("machine restart manager1", "~ restart manager1"),
        ("machine start manager1", "no changes."),
        ("machine create -d container web1", "+ create web1, with driver container"),
        ("node demote manager1", "~ demote manager1 to worker"),
        ("node drain manager1", "~ set manager1 to drain"),
        ("node activate manager1", "no changes."),
        ("node rm --force manager1", "- remove node manager1"),
        ("registry create", "+ create a registry"),
        ("swarm init manager1", "no changes."),
        ("swarm init --force-new-cluster --force manager1", "~ make manager1 the only manager"),
        ("swarm join manager2", "no changes."),
        ("swarm leave --force manager3", "- remove manager3 from the swarm"),
        ("swarm update --autolock", "~ set the swarm's autolock to true"),
        ("swarm join-token --rotate worker", "~ rotate the worker join token"),
        ("swarm ca --rotate", "~ rotate the swarm's CA"),
        ("image pull localhost/app:1", "+ pull localhost/app:1 on all machines"),
        ("image prune --machine manager1", "- remove unused untagged images from manager1"),
    ] {
        let ran = lab.skep(command).args(["--dry-run"]).succeeds();
        assert!(ran.stdout.contains(step), "{ran}");
    }
    let refused = lab.skep("machine stop --dry-run manager1 manager2").exits(3).prints_nothing();
    refused.says("leaves 1 of 3 managers reachable (2 needed)");
    lab.skep("snapshot save --dry-run good").exits(3).says("need the qemu driver");
    lab.skep("clone --dry-run copy").exits(3).says("need the qemu driver");
    lab.skep("swarm unlock-key").exits(1).says("no unlock key is set");
    assert_eq!(token(), token_before);
    lab.skep("cert rm --dry-run Bees").exits(1).says("no machine has a CA certificate Bees");
    assert_eq!(containers(lab), before);
    assert!(all_ready(lab, &THREE).values().all(|node| node.manager.is_some()));
}

/// Removes managers down to one, with a healthy swarm each time. The last one stays.
fn managers_are_removed_one_by_one(lab: &Lab) {
    // The managers have not noticed this loss yet, or have no leader. The quorum needs manager2 in both cases.
    lab.skep("machine kill manager3").succeeds();
    lab.skep("machine stop manager2").exits(3).says("manager2");
    lab.skep("machine start manager3").succeeds();
    lab.skep("machine stop manager3").succeeds();
    lab.skep("machine stop manager2").exits(3).says("leaves 1 of 3 managers");
    lab.skep("machine rm -y manager3").succeeds();
    let two = all_ready(lab, &["manager1", "manager2"]);
    assert!(two.values().all(|node| node.manager.is_some()), "{two:?}");
    lab.skep("machine rm -y manager2").succeeds();
    all_ready(lab, &["manager1"]);
    lab.skep("swarm status").succeeds();
    for (verb, text) in [
        ("machine rm -y manager1", "skep down --name"),
        ("machine stop manager1", "stops all managers"),
        ("machine kill manager1", "stops all managers"),
    ] {
        lab.skep(verb).exits(3).prints_nothing().says(text);
    }
    assert_eq!(containers(lab).len(), 1);
    lab.skep("machine stop --force manager1").succeeds();
    let text = "skep machine start manager1";
    lab.skep("machine rm -y manager1").exits(3).prints_nothing().says(text);
    // Following the advice keeps the swarm.
    lab.skep(text.trim_start_matches("skep ")).succeeds();
    assert_eq!(ids(&all_ready(lab, &["manager1"]))["manager1"], two["manager1"].id);
    lab.skep("machine rm -y --force manager1").succeeds();
    assert_eq!(containers(lab).len(), 0);
}

/// Removed workers must disappear from the list of nodes, whether they run or not.
pub(crate) fn removed_workers_leave_no_node() {
    let lab = Lab::with_machines("ghosts");
    lab.up("--managers 1 --workers 3").succeeds();
    let image = images::archive("nginx-1.22").display().to_string();
    lab.skep("image load").args([image.as_str()]).succeeds();
    let create = "service create --name web --replicas 4 --no-resolve-image --update-monitor 1s \
                  localhost/nginx:1.22";
    lab.skep(create).succeeds();

    // Its task moves before the machine is removed.
    let ran = lab.skep("machine rm -y worker1").succeeds();
    ran.says("web.").says("waiting for the tasks to move: done");
    all_ready(&lab, &["manager1", "worker2", "worker3"]);
    let running = lab.skep("service ps web --filter desired-state=running").succeeds();
    assert_eq!(running.stdout.matches(" Running ").count() / 2, 4, "{running}");

    // A machine that does not respond, and one that only exists in the record.
    lab.skep("machine kill worker2").succeeds();
    lab.skep("machine rm -y worker2").succeeds();
    let lost = container(&lab, "worker3");
    host::docker(["rm", "--force", &lost]).succeeds();
    host::docker(["volume", "rm", &lost]).succeeds();
    lab.skep("machine rm -y worker3").succeeds();
    all_ready(&lab, &["manager1"]);

    // Removing the last manager with the whole swarm needs another command.
    lab.up("--managers 1 --workers 1").succeeds();
    lab.skep("machine rm -y manager1 worker1").exits(3).says("is lost").says("skep down");
    assert_eq!(containers(&lab).len(), 2);
    lab.skep("machine rm -f manager1 worker1").succeeds();
    assert_eq!(containers(&lab).len(), 0);
    lab.finish();
}

/// Restarts the leader, then all managers of a swarm with autolock: no command may damage the
/// swarm, and the key unlocks it with its services.
fn a_locked_swarm_stays_alive(lab: &Lab) {
    let before = nodes(lab);
    let one = leader_of(&before);
    lab.skep("service create -d --no-resolve-image --name kept --replicas 0 kept:1").succeeds();
    let locking = lab.skep("swarm update --autolock").succeeds();
    let printed = locking.lines().into_iter().find(|line| line.contains("SWMKEY-")).unwrap();
    let key = lab.skep("swarm unlock-key -q").succeeds().stdout;
    assert_eq!(printed.trim(), key.trim());

    lab.skep("machine restart").args([one]).succeeds().says("waiting for a leader election: done");
    lab.skep("status")
        .exits(4)
        .says(&format!("{one} is locked"))
        .says(&format!("skep swarm unlock --name {} {one}", lab.cluster()));
    for words in ["swarm init", "swarm leave", "swarm init --force-new-cluster"] {
        let refused = lab.skep(words).args([one]).exits(3).prints_nothing();
        refused.says("locked").says("skep swarm unlock");
    }
    lab.skep("swarm unlock")
        .args([one])
        .stdin("SWMKEY-1-no\n")
        .exits(1)
        .says("invalid key provided");
    lab.skep("swarm unlock").args([one]).stdin(key.as_str()).succeeds();
    all_ready(lab, &THREE);

    let all: Vec<_> = THREE.iter().map(|name| container(lab, name)).collect();
    host::docker(["restart", "--time", "0"].into_iter().chain(all.iter().map(String::as_str)))
        .succeeds();
    until("all managers locked", || {
        let locked = lab.skep("status --format json").ends().stdout.matches("\"locked\"").count();
        (locked == THREE.len()).then_some(())
    });
    lab.skep("swarm status").exits(1).says("manager1 is locked: it needs the swarm's unlock key");
    for words in ["status", "node ls", "up", "swarm status", "swarm join manager1", "service ls"] {
        let ran = lab.skep(words).ends();
        assert!(!matches!(ran.code, Some(0)), "{words}: {ran}");
        assert!(ran.stderr.contains("skep swarm unlock"), "{words}: {ran}");
        for harm in ["leave", "skep down", "force-new-cluster"] {
            assert!(!ran.stderr.contains(harm), "{words} advises {harm}: {ran}");
        }
    }
    lab.skep("swarm unlock").stdin(key.as_str()).succeeds();
    lab.skep("swarm status").succeeds();
    assert_eq!(ids(&all_ready(lab, &THREE)), ids(&before));
    assert!(lab.skep("service ls").succeeds().stdout.contains("kept"));

    lab.skep("swarm update --autolock=false").succeeds();

    // Managers need some time between two restarts.
    let others: Vec<_> = THREE.into_iter().filter(|name| *name != one).collect();
    lab.skep("node demote").args(&others).succeeds();
    lab.skep("node promote").args(&others).succeeds();
    lab.skep("node demote").args([others[0]]).succeeds();
    lab.skep("node promote").args([others[0]]).succeeds();
    assert!(nodes(lab).values().all(|node| node.manager.is_some()));
    assert_eq!(ids(&all_ready(lab, &THREE)), ids(&before));
}

pub(crate) fn a_manager_that_lost_its_disk_is_replaced() {
    let lab = Lab::with_machines("disk");
    lab.up("--managers 3 --workers 0").succeeds();
    let before = all_ready(&lab, &THREE);
    let lost = container(&lab, "manager2");
    host::docker(["rm", "--force", &lost]).succeeds();
    host::docker(["volume", "rm", &lost]).succeeds();
    lab.up("").succeeds();
    // Its old node entry would count for the quorum forever.
    let after = all_ready(&lab, &THREE);
    assert!(after.values().all(|node| node.manager.is_some()), "{after:?}");
    assert_ne!(after["manager2"].id, before["manager2"].id);
    lab.skep("status").succeeds();
    lab.finish();
}
