//! Clones, and clusters from one swarm template, which must be isolated from each other. Also tests machines
//! that were suspended until their certificates expired.

use std::{collections::BTreeSet, fs, thread, time::Duration};

use rustix::process::{Pid, Signal, getpriority_process, kill_process};
use skep_tests::{Lab, Run, watch};

use crate::{
    seen::{all_ready, ids, until_within},
    virtual_machines::get,
};

/// Time limit for starting several machines in parallel.
const LONG: Duration = Duration::from_secs(420);

const MACHINES: [&str; 2] = ["manager1", "worker1"];

pub(crate) fn clones_are_isolated_on_qemu() {
    let lab = Lab::with_machines("copies");
    lab.up("--driver qemu --workers 1 --publish 8080").succeeds();
    for machine in MACHINES {
        let image = "sudo tar -C / -c bin/busybox | docker import - localhost/web";
        inside(&lab, lab.cluster(), machine, image).succeeds();
    }
    let create = "docker service create --name web --mode global --publish 8080:80 --detach \
                  --no-resolve-image localhost/web /bin/busybox sh -c '/bin/busybox hostname >/index.html; \
                  exec /bin/busybox httpd -f -p 80'";
    inside(&lab, lab.cluster(), "manager1", create).succeeds();
    let job = "docker service create --name job --replicas 0 --detach --no-resolve-image \
               --label skep.schedule=@daily --label 'skep.schedule.rule=0 0 - * * UTC0' localhost/web";
    inside(&lab, lab.cluster(), "manager1", job).succeeds();
    answers(&lab, lab.cluster());

    lab.skep("clone lesson --count 3").succeeds();
    let swarms = [lab.cluster(), "lesson1", "lesson2", "lesson3"];
    for swarm in swarms {
        // Clones stay suspended while other tests use the processors.
        lab.skep("resume").args(["--name", swarm]).succeeds();
        answers(&lab, swarm);
    }
    nothing_is_shared(&swarms.map(|swarm| identity(&lab, swarm, &MACHINES)));
    assert_eq!(swarms.map(|swarm| priority(&lab, swarm)), [0, 5, 5, 5]);

    // Changes in one swarm do not affect the others.
    let of = |swarm: &str, words: &str| lab.skep(words).args(["--name", swarm]);
    let is_marked = |swarm| of(swarm, "config ls").succeeds().stdout.contains("skep-copy");
    assert_eq!(swarms.map(is_marked), [false, true, true, true]);
    let is_held =
        |swarm| of(swarm, "node inspect manager1").succeeds().stdout.contains("skep.schedules");
    assert_eq!(swarms.map(is_held), [false, true, true, true]);
    // A guest reaches this host's loopback at the address of its gateway.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let connect =
        format!("timeout 5 bash -c ': >/dev/tcp/198.51.100.2/{port}' && echo reached || true");
    let reaches =
        |swarm| inside(&lab, swarm, "manager1", &connect).succeeds().stdout.contains("reached");
    assert_eq!([lab.cluster(), "lesson1"].map(reaches), [true, false]);
    of("lesson1", "service rm web").succeeds();
    of("lesson2", "machine rm --force worker1").succeeds();
    for (swarm, services, nodes) in [("lesson1", 1, 2), ("lesson2", 2, 1), ("lesson3", 2, 2)] {
        assert_eq!(of(swarm, "service ls -q").succeeds().lines().len(), services, "{swarm}");
        assert_eq!(of(swarm, "node ls -q").succeeds().lines().len(), nodes, "{swarm}");
    }
    answers(&lab, lab.cluster());
    lab.skep("clone lesson3").exits(3).says("cluster lesson3 already exists");
    for swarm in &swarms[1..] {
        of(swarm, "down").succeeds();
    }
    expired_certificates_are_reported(&lab);
    lab.finish();
}

/// The process of a cluster's first manager.
fn qemu_of(lab: &Lab, swarm: &str) -> Pid {
    let file = lab.store().join("clusters").join(swarm).join("machines/manager1/qemu/pid");
    Pid::from_raw(fs::read_to_string(file).unwrap().trim().parse().unwrap()).unwrap()
}

/// Its nice value. If the kernel schedules sessions as groups, it only has an effect as that of its session.
fn priority(lab: &Lab, swarm: &str) -> i32 {
    let qemu = qemu_of(lab, swarm);
    let nice = getpriority_process(Some(qemu)).unwrap();
    if let Ok(group) = fs::read_to_string(format!("/proc/{}/autogroup", qemu.as_raw_nonzero())) {
        assert!(group.ends_with(&format!(" nice {nice}\n")), "{swarm} has {nice}, but {group}");
    }
    nice
}

/// Values to compare between machines, one per line.
const IDENTITY: &str = "cat /etc/machine-id
    ssh-keyscan -t ed25519 localhost 2>/dev/null | grep -o 'AAAA.*'
    sudo openssl x509 -noout -serial -in /var/lib/skep/seed/tls/server-cert.pem
    sudo openssl x509 -noout -serial -in /var/lib/docker/swarm/certificates/swarm-node.crt
    head -c 48 /dev/urandom | base64 -w 0 && echo
    openssl rand -hex 64";

/// Values that no other swarm and no other machine may have.
fn identity(lab: &Lab, swarm: &str, machines: &[&str]) -> Vec<String> {
    // The first waits for the end of the CA's rotation.
    let commands =
        ["swarm join-token --quiet worker", "swarm join-token --quiet manager", "swarm ca"];
    let of_swarm = |words| lab.skep(words).args(["--name", swarm]).succeeds().stdout;
    let mut values = Vec::from(commands.map(of_swarm));
    for machine in machines {
        let ran = inside(lab, swarm, machine, IDENTITY).succeeds();
        assert_eq!(ran.lines().len(), IDENTITY.lines().count(), "{ran}");
        values.extend(ran.lines().into_iter().map(str::to_owned));
    }
    values
}

fn nothing_is_shared(identities: &[Vec<String>]) {
    let mut seen = BTreeSet::new();
    for value in identities.iter().flatten() {
        assert!(!value.is_empty() && seen.insert(value), "shared: {value}");
    }
}

/// A shape that other tests do not use, so that they do not share the template.
const SHAPE: &str = "--driver qemu --accel tcg --subnet 192.168.213.0/24";
const COPIED: &str = "worker1: creating from the swarm template";

/// A cluster with another network, whose template no other test finds.
const NAMED: &str = r#"
driver = "qemu"
subnet = "192.168.214.0/24"
node = [{ name = "boss", role = "manager" }, { name = "db" }, { name = "web" }]
"#;

/// Two clusters start as the same nodes, with other names and secrets.
pub(crate) fn clusters_start_from_a_swarm_template_on_qemu() {
    let lab = Lab::with_machines("template");
    let first = lab.up("--accel tcg --file").args([lab.file("named.toml", NAMED)]).succeeds();
    first.says("db: creating from the swarm template");
    let first = identity(&lab, lab.cluster(), &["boss", "db", "web"]);
    let nodes = all_ready(&lab, &["boss", "db", "web"]);
    lab.down().succeeds();

    let second = lab.up("--driver qemu --accel tcg --subnet 192.168.214.0/24 --workers 1");
    let second = second.succeeds().says(COPIED).says("2 created");
    assert!(!second.stderr.contains("joining"), "{second}");
    // Before a connection has started the TLS endpoints.
    let machines = lab.skep("machine ls").succeeds();
    assert!(!machines.stdout.contains("Unknown"), "{machines}");
    // As the engine lists them.
    let names = inside(&lab, lab.cluster(), "manager1", "docker node ls --format {{.Hostname}}");
    assert_eq!(names.succeeds().lines(), MACHINES);
    engines_answer_over_tls(&lab);
    nothing_is_shared(&[first, identity(&lab, lab.cluster(), &MACHINES)]);
    let renamed = all_ready(&lab, &MACHINES);
    assert!(ids(&renamed).into_values().eq(ids(&nodes).into_values().take(2)));
    let listed = lab.skep("os ls").succeeds();
    assert!(listed.stdout.contains("swarm of boss, db, web"), "{listed}");
    lab.finish();
}

/// The first connections wait until the endpoint has started, with the machine's own certificate.
fn engines_answer_over_tls(lab: &Lab) {
    let certificates = lab.store().join("certs");
    let ping = |machine: &str| {
        let url =
            lab.skep("machine url").args([machine]).succeeds().text().replace("tcp:", "https:");
        let tls = ["--cacert", "ca.pem", "--cert", "cert.pem", "--key", "key.pem"];
        let curl = Run::program("curl").directory(&certificates).args(tls);
        let curl =
            curl.args(["--silent", "--show-error", "--noproxy", "*", &format!("{url}/_ping")]);
        assert_eq!(curl.succeeds().text(), "OK");
    };
    thread::scope(|scope| {
        for machine in MACHINES.repeat(3) {
            scope.spawn(|| ping(machine));
        }
    });
    for machine in MACHINES {
        let listeners = inside(lab, lab.cluster(), machine, "ss -Hltn sport 2376").succeeds();
        assert_eq!(listeners.lines().len(), 1, "the gate must have ended: {listeners}");
        ping(machine);
    }
}

/// The manager gets no processor time until its first login has timed out, as on an overloaded host.
fn a_stalled_copy_is_waited_for(lab: &Lab, up: &str) {
    let send = |signal| kill_process(qemu_of(lab, lab.cluster()), signal).unwrap();
    let watched = watch::each_step(lab, &format!("up {up}"), |step, machine, _| match step {
        "connecting to the engine" if machine == "manager1" => send(Signal::STOP),
        "waiting for SSH" if machine == "manager1" => send(Signal::CONT),
        _ => {}
    });
    send(Signal::CONT);
    let lines = watched.lines.join("\n");
    assert!(watched.code == Some(0) && lines.contains("waiting for SSH"), "{lines}");
    all_ready(lab, &MACHINES);
    lab.down().succeeds();
}

/// `up` is killed while it saves a template and while it starts from one. A larger cluster extends the template.
pub(crate) fn swarm_templates_survive_kills_and_grow_on_qemu() {
    let lab = Lab::with_machines("grow");
    // Those of earlier tests.
    for line in
        lab.skep("os ls").succeeds().lines().into_iter().filter(|line| line.contains("swarm of"))
    {
        lab.skep("os rm").args(line.split(' ').next()).succeeds();
    }
    let up = format!("{SHAPE} --workers 1");
    for step in [
        "creating a swarm template",
        "creating from the swarm template",
        "connecting to the engine",
    ] {
        watch::interrupt(&lab, &format!("up {up}"), step, Signal::KILL);
        let resumed = lab.up(&up).succeeds();
        let is_copy = step != "creating a swarm template";
        assert_eq!(resumed.stderr.contains("rotating the swarm's CA"), is_copy, "{resumed}");
        all_ready(&lab, &MACHINES);
        lab.down().succeeds();
    }
    a_stalled_copy_is_waited_for(&lab, &up);
    lab.up(&format!("{SHAPE} --workers 5")).succeeds().says(COPIED).says("worker5: joining");
    lab.skep("status").succeeds();
    lab.finish();
}

/// A swarm's certificates are valid for 90 days, and its nodes renew them while they are awake.
fn expired_certificates_are_reported(lab: &Lab) {
    let of = |words: &str| lab.skep(words).args(["--name", "aged"]);
    of("machine create --driver qemu old").succeeds();
    let begin = "sudo sv down clock && sudo date -s '100 days ago' && docker swarm init --advertise-addr eth1";
    inside(lab, "aged", "old", begin).succeeds();
    of("suspend").succeeds();
    of("resume").succeeds().says("old: its swarm certificate expired at 20");
    let year = "date +%s";
    let clock: u64 = inside(lab, "aged", "old", year).succeeds().text().parse().unwrap();
    let now = Run::program("date").args(["+%s"]).succeeds().text().parse::<u64>().unwrap();
    assert!(now.abs_diff(clock) < 30, "{clock} is not {now}");
    of("down").succeeds();
}

fn inside(lab: &Lab, swarm: &str, machine: &str, script: &str) -> Run {
    lab.bare(["machine", "ssh", "--name", swarm, machine, script])
}

/// Both machines of a swarm must respond, with both tasks.
fn answers(lab: &Lab, swarm: &str) {
    let ip = |machine: &str| {
        let ran = lab.skep("machine ip").args(["--name", swarm, machine]).succeeds();
        ran.text().parse().unwrap()
    };
    let addresses = MACHINES.map(ip);
    until_within(LONG, &format!("an answer from both machines of {swarm}"), || {
        let said: Option<BTreeSet<_>> =
            addresses.iter().flat_map(|at| [*at; 4]).map(|at| get(at, 8080)).collect();
        said.filter(|said| said.len() == 2)
    });
}
