//! External damage to a cluster: `status` must report it, and `up` must repair it.

use std::path::{Path, PathBuf};

use skep_tests::{Lab, Run, host, run};

use crate::seen::{all_ready, container, containers, ids, inside, nodes};

const THREE: [&str; 3] = ["manager1", "worker1", "worker2"];

pub(crate) fn machines_removed_without_skep_are_recreated() {
    let lab = Lab::with_machines("removed");
    lab.up("--workers 2").succeeds();
    let (before, machines) = (nodes(&lab), containers(&lab));
    // One of them without its disk, which contains the node's identity.
    let (first, second) = (container(&lab, "worker1"), container(&lab, "worker2"));
    host::docker(["rm", "--force", &first, &second]).succeeds();
    host::docker(["volume", "rm", &second]).succeeds();

    let status = lab.skep("status").exits(4);
    assert_eq!(status.stdout.matches("Not Found").count(), 2, "{status}");
    status.says("worker1").says("worker2").says("skep up");
    let plan = lab.up("--workers 3 --dry-run").succeeds();
    let makes =
        ["worker1", "worker2", "worker3"].map(|name| format!("  + create {name}, a worker"));
    assert_eq!(plan.lines()[1..], makes);
    let alone = lab.file("alone.toml", "[[node]]\nname = \"manager1\"\nrole = \"manager\"\n");
    let plan = lab.skep("plan --file").args([&alone]).succeeds();
    assert!(plan.stdout.contains("- remove worker1"), "{plan}");
    assert!(!plan.stderr.contains("it is recreated"), "{plan}");
    for options in ["--dry-run", ""] {
        let up = lab.up(options).succeeds().says("worker1: it is recreated with its images");
        up.says("worker2: its disk was deleted, so it is recreated empty");
    }
    lab.skep("status").succeeds();
    // Exactly three nodes: the entry of the lost one was removed.
    let after = all_ready(&lab, &THREE);
    assert_eq!(after["manager1"].id, before["manager1"].id);
    assert_eq!(after["worker1"].id, before["worker1"].id, "its disk was there");
    assert_ne!(after["worker2"].id, before["worker2"].id, "its disk was gone");
    let now = containers(&lab);
    assert_eq!(now.keys().collect::<Vec<_>>(), machines.keys().collect::<Vec<_>>());
    let changed = now.iter().filter(|(name, id)| machines.get(*name) != Some(*id)).count();
    assert_eq!(changed, 2, "unexpected machines were recreated");
    a_swarm_is_only_dissolved_on_request(&lab);
    lab.finish();
}

/// The only manager is lost with its disk. Then the other machines leave the swarm on request.
/// Their disks keep their data in both cases.
fn a_swarm_is_only_dissolved_on_request(lab: &Lab) {
    inside(lab, "worker1", "docker volume create precious").succeeds();
    let manager = container(lab, "manager1");
    host::docker(["rm", "--force", &manager]).succeeds();
    host::docker(["volume", "rm", &manager]).succeeds();
    lab.up("").exits(3).says("skep status").says("nothing was changed");
    lab.skep("status").exits(4).says("--new-swarm");
    let plan = lab.up("--new-swarm --dry-run").succeeds();
    assert!(plan.stdout.contains("~ create a new swarm"), "{plan}");
    lab.up("--new-swarm").succeeds();
    all_ready(lab, &THREE);

    // `start` does not wait for a machine that left the swarm on purpose.
    lab.skep("swarm leave worker2").succeeds();
    lab.skep("stop").succeeds().says("Start it before:");
    for command in ["down --keep-machines --dry-run", "down --keep-machines"] {
        lab.skep(command).exits(2).says("would return as a node of a deleted swarm");
    }
    lab.skep("start").succeeds().says("worker2: it is no longer in a swarm");

    let machines = containers(lab);
    lab.skep("down --keep-machines").succeeds();
    assert_eq!(containers(lab), machines);
    let local = "docker info --format {{.Swarm.LocalNodeState}}";
    assert_eq!(inside(lab, "worker2", local).succeeds().text(), "inactive");
    lab.up("").succeeds();
    all_ready(lab, &THREE);

    let create =
        "docker service create --quiet --detach --no-resolve-image --name web localhost/none";
    inside(lab, "manager1", create).succeeds();
    assert_eq!(lab.skep("down --services-only").succeeds().text(), "web");
    assert_eq!(containers(lab), machines);
    lab.skep("machine rm worker1")
        .stdin("n\n")
        .succeeds()
        .says("removing worker1 also deletes its volumes: precious");
    inside(lab, "worker1", "docker volume inspect precious").succeeds();
}

pub(crate) fn machines_stopped_without_skep_are_started() {
    let lab = Lab::with_machines("stopped");
    lab.up("--workers 2").succeeds();
    let (before, machines) = (nodes(&lab), containers(&lab));
    host::docker(["stop", &container(&lab, "worker1")]).succeeds();
    host::docker(["kill", &container(&lab, "manager1")]).succeeds();
    inside(&lab, "worker2", "sudo sv stop docker").succeeds();

    let status = lab.skep("status").exits(4);
    assert_eq!(status.stdout.matches("Stopped").count(), 2, "{status}");
    status.says("manager1").says("worker2: ");
    lab.up("").succeeds().says("worker2: restarting its engine");
    assert_eq!(ids(&all_ready(&lab, &THREE)), ids(&before));
    assert_eq!(containers(&lab), machines);
    lab.finish();
}

/// The race that leaves a connected node down cannot be forced. A rule that drops the data of connections to the manager,
/// but not their handshakes, has the same signs. The next start of the engine removes it.
pub(crate) fn a_connected_node_that_stays_down_is_repaired() {
    let lab = Lab::with_machines("stuck");
    lab.up("--workers 1").succeeds();
    let rule = "OUTPUT -p tcp --dport 2377 --tcp-flags PSH PSH -j DROP";
    let block = format!(
        "sudo iptables -I {rule} && sudo sed -i '1a iptables -D {rule}' /etc/sv/docker/run"
    );
    inside(&lab, "worker1", &block).succeeds();
    crate::seen::until_says(&lab, "status", "worker1: its node is down");
    // Unlike the engine of a stuck node, this one closes its connection between its attempts.
    let manager = inside(&lab, "manager1", "docker info --format '{{.Swarm.NodeAddr}}'").succeeds();
    let hold = format!("exec 3<>/dev/tcp/{}/2377; setsid -f cat <&3 &>/dev/null", manager.text());
    inside(&lab, "worker1", &format!("bash -c '{hold}'")).succeeds();
    let plan = lab.up("--dry-run").succeeds();
    assert!(plan.stdout.contains("~ restart the engine of worker1"), "{plan}");
    lab.up("").succeeds().says("worker1: restarting its engine, because its node stays down");
    all_ready(&lab, &["manager1", "worker1"]);
    lab.finish();
}

pub(crate) fn machines_are_switched_by_name() {
    let lab = Lab::with_machines("power");
    lab.up("--workers 1").succeeds();
    let before = nodes(&lab);
    let state = |machine: &str| {
        let list = lab.skep("machine ls").succeeds();
        let line = list.lines().into_iter().find(|line| line.starts_with(machine)).unwrap();
        line.split_whitespace().nth(3).unwrap().to_owned()
    };
    lab.skep("machine stop worker1 worker9").exits(1).says("worker9").prints_nothing();
    assert_eq!(state("worker1"), "Running", "a name that is unknown changes nothing");
    assert_eq!(lab.skep("machine stop worker1").succeeds().text(), "worker1");
    assert_eq!(state("worker1"), "Stopped");
    lab.skep("machine stop worker1").succeeds();
    let link = lab.files().join("docker-machine");
    fs_err::os::unix::fs::symlink(run::skep(), &link).unwrap();
    let restart = lab.select_in(Run::program(link).args(["restart", "manager1"])).succeeds();
    assert!(
        !restart.stdout.contains("worker1") && !restart.stdout.contains("for the swarm"),
        "{restart}"
    );
    restart.says("warning: worker1: it is not running");
    lab.skep("machine start worker1").succeeds();
    inside(&lab, "worker1", "docker version").succeeds();
    lab.skep("machine kill worker1").succeeds();
    assert_eq!((state("worker1"), state("manager1")), ("Stopped".into(), "Running".into()));
    lab.skep("machine restart worker1 manager1").succeeds();
    lab.up("").succeeds();
    assert_eq!(ids(&all_ready(&lab, &["manager1", "worker1"])), ids(&before));
    lab.finish();
}

pub(crate) fn a_machine_with_another_host_key_is_rejected() {
    let lab = Lab::with_machines("hostkey");
    lab.up("--workers 0").succeeds();
    let machine = lab.store().join(format!("clusters/{}/machines/manager1", lab.cluster()));
    let pin = machine.join("known_hosts");
    let right = fs_err::read_to_string(&pin).unwrap();
    let public = fs_err::read_to_string(machine.join("id_ed25519.pub")).unwrap();
    let key = public.split(' ').nth(1).unwrap();
    let (front, _) = right.trim_end().rsplit_once(' ').unwrap();
    fs_err::write(&pin, format!("{front} {key}\n")).unwrap();
    end_masters(&lab);

    let text = format!(
        "name = \"{}\"\n[[node]]\nname = \"manager1\"\nrole = \"manager\"\n",
        lab.cluster()
    );
    let file = lab.file("skep.toml", text);
    let begun = || host::inspect("container", &container(&lab, "manager1"), "{{.State.StartedAt}}");
    let before = begun();
    for words in ["node ls", "status", "up", &format!("up -f {}", file.display())] {
        let ran = lab.skep(words).ends();
        assert_ne!(ran.code, Some(0), "{ran}");
        ran.says("host key");
    }
    assert_eq!(begun(), before, "what runs in a machine outlives a login that fails");
    fs_err::write(&pin, right).unwrap();
    lab.skep("node ls").succeeds();

    // No restart brings a lost key back.
    for file in ["id_ed25519", ".kept/id_ed25519"] {
        fs_err::remove_file(machine.join(file)).unwrap();
    }
    let lost = "the private key of machine manager1 is lost";
    let report_loss = || {
        lab.skep("status").exits(4).says(lost);
        let check = lab.skep("status --check").exits(4);
        assert!(check.to_string().contains(lost), "{check}");
        for words in ["up --dry-run", "up", &format!("plan -f {}", file.display())] {
            lab.skep(words).exits(3).prints_nothing().says(lost);
        }
    };
    // The connection that is still open needs no key.
    report_loss();
    end_masters(&lab);
    report_loss();
    assert_eq!(begun(), before);
    lab.finish();
}

/// Ends the lab's SSH masters, which earlier commands keep open.
fn end_masters(lab: &Lab) {
    let runtime = lab.runtime().display().to_string();
    for process in host::processes_with(&runtime) {
        let pid = process.split(' ').next().and_then(|pid| pid.parse().ok());
        if let Some(pid) = pid.and_then(rustix::process::Pid::from_raw) {
            // It may have just ended.
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
        }
    }
    crate::seen::until("the end of the SSH masters", || {
        host::processes_with(&runtime).is_empty().then_some(())
    });
}

/// All files of a store, without guest systems and backup copies.
fn files(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs_err::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true if path.ends_with(".kept") || path.ends_with("os") => {}
            true => files(&path, found),
            false => found.push(path),
        }
    }
}

pub(crate) fn damaged_and_lost_store_files_are_restored() {
    let lab = Lab::with_machines("damaged");
    lab.up("--workers 0").succeeds();
    let node = lab.skep("node ls -q").succeeds().stdout;
    let mut all = Vec::new();
    files(&lab.store(), &mut all);
    assert!(all.len() > 10, "{all:?}");
    for path in &all {
        for damage in [Some(&b""[..]), Some(b"\xff\x00\x80\n{]\n"), None] {
            match damage {
                Some(bytes) => fs_err::write(path, bytes).unwrap(),
                None => fs_err::remove_file(path).unwrap(),
            }
            let ran = lab.skep("node ls -q").succeeds();
            assert_eq!(ran.stdout, node, "{}: {ran}", path.display());
        }
        // A new login that uses the damaged files.
        lab.skep("machine restart manager1").succeeds();
        lab.up("--workers 0").succeeds();
        assert_eq!(lab.skep("node ls -q").succeeds().stdout, node, "{}", path.display());
    }
    let record = lab.store().join(format!("clusters/{}/cluster.json", lab.cluster()));
    let whole = fs_err::read_to_string(&record).unwrap();
    let newer = whole.replace("\"schema\": 1", "\"schema\": 99");
    fs_err::write(&record, newer).unwrap();
    for words in ["status", "up", "node ls"] {
        lab.skep(words).exits(1).says("schema 99").prints_nothing();
    }
    assert_eq!(containers(&lab).len(), 1);
    lab.finish();
}
