//! Virtual machines without privileges, emulated if there is no KVM: the routing mesh, power
//! failures, and conditions that prevent a start.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, TcpListener, TcpStream},
    path::Path,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use skep_tests::{Lab, Run, host, watch};

use crate::{
    needs::is_long,
    seen::{all_ready, ids, inside, until, until_within},
};

/// The machines: two, or the walkthrough's four.
fn machines() -> &'static [&'static str] {
    let all = &["manager1", "worker1", "worker2", "worker3"];
    if is_long() { all } else { &all[..2] }
}

/// A service with two replicas must respond with both at every machine, through the routing mesh.
/// After a power failure a machine must come back as the same node.
pub(crate) fn a_mesh_over_all_machines() {
    let lab = Lab::with_machines("mesh");
    // The cluster keeps its driver options for machines that are created later.
    let qemu = which_qemu();
    let workers = machines().len() - 1;
    let up = format!("--driver qemu --workers {workers} --qemu-binary {qemu}");
    lab.up(&up).succeeds().prints_nothing();
    let record = lab.store().join("clusters").join(lab.cluster()).join("qemu.json");
    let record = fs_err::read_to_string(record).expect("the cluster has a record of QEMU's");
    assert!(record.contains(&format!("\"{qemu}\"")), "{record}");
    let before = all_ready(&lab, machines());
    lab.skep("status").succeeds();
    only_qemu_runs(&lab);
    disks_are_small(&lab);

    for machine in machines() {
        let image = "sudo tar -C / -c bin/busybox | docker import - localhost/web";
        inside(&lab, machine, image).succeeds();
    }
    // An engine with an open request would take 5 s longer, and say so.
    let restart = "sudo sv -w 60 restart docker && sudo cat /var/log/docker/current";
    let log = inside(&lab, "worker1", restart).succeeds();
    assert!(!log.stdout.contains("Error shutting down http server"), "{log}");
    let create = "docker service create --name web --replicas 2 --publish 8080:80 --detach \
                  --no-resolve-image localhost/web /bin/busybox sh -c '/bin/busybox hostname >/index.html; \
                  exec /bin/busybox httpd -f -p 80'";
    let addresses: Vec<_> = machines().iter().map(|machine| address(&lab, machine)).collect();
    inside(&lab, "manager1", create).succeeds();
    // No command of skep's looks at the service: the machine has its port opened.
    let is_open = |address: &IpAddr| TcpStream::connect((*address, 8080)).is_ok();
    until_within(UP, "an open port", || addresses.iter().all(is_open).then_some(()));
    every_machine_answers(&lab, 8080);
    // Other users of this host can read the segment. The engine drops plain packets of an encrypted network.
    lab.skep("network create --driver overlay more").succeeds();
    for network in ["ingress", "more"] {
        let shown = lab.skep(&format!("network inspect {network}")).succeeds();
        assert!(shown.stdout.contains("\"encrypted\""), "{shown}");
    }

    // A port that was not published when the machines were created.
    lab.up("--driver qemu --publish 9090:8080").succeeds().says("is running already");
    every_machine_answers(&lab, 9090);
    let at_localhost = |port| TcpStream::connect(("127.0.0.1", port)).is_ok();
    assert!(at_localhost(9090));

    a_snapshot_is_restored(&lab);

    pull_plugs(&lab, "worker1");
    let status = lab.skep("status").exits(4);
    assert_eq!(status.stdout.matches("Error").count(), 1, "{status}");
    status.says("worker1");
    lab.up("--driver qemu").succeeds().says("1 started");
    assert_eq!(ids(&all_ready(&lab, machines())), ids(&before));
    // The ports must be forwarded after the start, and the snapshot's restoration.
    assert!(at_localhost(9090));
    every_machine_answers(&lab, 9090);
    lab.finish();
}

/// Suspends and resumes the swarm. Then saves a snapshot, removes the service, a manager and the
/// certificates, and restores the snapshot.
fn a_snapshot_is_restored(lab: &Lab) {
    let boots = boots(lab);
    records_of_release(lab, "5d01b9b");
    an_hour_of_suspension(lab);
    lab.skep("suspend").succeeds();
    assert_eq!(host::processes_with(&format!("guest={}/", lab.cluster())), [""; 0]);
    assert_eq!(lab.skep("machine ls").succeeds().stdout.matches("Saved").count(), machines().len());
    lab.skep("resume").succeeds();
    assert_eq!(self::boots(lab), boots, "a machine lost its memory");
    every_machine_answers(lab, 8080);
    clocks_are_right(lab);

    records_of_release(lab, "74f3903");
    an_hour_of_suspension(lab);
    lab.skep("snapshot save good").succeeds();
    assert_eq!(self::boots(lab), boots, "a machine lost its memory");
    every_machine_answers(lab, 8080);
    clocks_are_right(lab);
    inside(lab, "manager1", "docker service rm web && docker swarm leave --force").succeeds();
    inside(lab, "worker1", "sudo rm -r /var/lib/docker/swarm/certificates").succeeds();
    lab.skep("node ls").exits(1);
    // The machines run, and there is no confirmation.
    let plan = lab.skep("snapshot restore good --dry-run").succeeds();
    assert!(plan.stdout.contains("~ restore snapshot good"), "{plan}");
    lab.skep("snapshot restore good").exits(1).says("nothing was restored");
    lab.skep("snapshot restore good --yes").succeeds();
    every_machine_answers(lab, 8080);
    let kept = lab.skep("snapshot ls -q").succeeds();
    assert_eq!(kept.text(), "good\nbefore-restore");
    lab.skep("snapshot rm good before-restore").succeeds();
}

/// The kernel's ID of each machine's boot.
fn boots(lab: &Lab) -> Vec<String> {
    let boot = |machine: &&str| inside(lab, machine, "cat /proc/sys/kernel/random/boot_id");
    machines().iter().map(|machine| boot(machine).succeeds().stdout).collect()
}

/// Writes the records of the running machines as that release did: with the fields in its fixture, and no others.
fn records_of_release(lab: &Lab, release: &str) {
    let stores = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cli/fixtures/stores");
    let theirs = stores.join(release).join("clusters/vm");
    let ours = lab.store().join("clusters").join(lab.cluster());
    let read = |path: &Path| -> Value {
        serde_json::from_str(&fs_err::read_to_string(path).unwrap()).unwrap()
    };
    let rewrite = |own: &Path, fixture: &str| {
        let path = ours.join(own);
        let text = format!("{:#}", in_form(&read(&theirs.join(fixture)), &read(&path)));
        fs_err::write(path, text).unwrap();
    };
    rewrite("cluster.json".as_ref(), "cluster.json");
    rewrite("qemu.json".as_ref(), "qemu.json");
    for machine in machines() {
        let own = Path::new("machines").join(machine).join("qemu/machine.json");
        rewrite(&own, "machines/manager1/qemu/machine.json");
    }
}

/// A value with the keys that `form` has, and those that a release left out where they said nothing.
fn in_form(form: &Value, own: &Value) -> Value {
    const OPTIONAL: [&str; 4] = ["binary", "accel", "localhost", "at_localhost"];
    match (form, own) {
        (Value::Object(form), Value::Object(own)) => {
            let is_known = |key: &str| form.contains_key(key) || OPTIONAL.contains(&key);
            let known = own.iter().filter(|(key, _)| is_known(key));
            let pair = |(key, value): (&String, &Value)| {
                (key.clone(), form.get(key).map_or(value.clone(), |form| in_form(form, value)))
            };
            known.map(pair).collect()
        }
        (Value::Array(form), Value::Array(own)) if !form.is_empty() => {
            own.iter().map(|own| in_form(&form[0], own)).collect()
        }
        _ => own.clone(),
    }
}

/// Simulates machines that were suspended for an hour.
fn an_hour_of_suspension(lab: &Lab) {
    for machine in machines() {
        inside(lab, machine, "sudo sv down clock && sudo date -s '1 hour ago'").succeeds();
    }
}

fn clocks_are_right(lab: &Lab) {
    let clock = |date: Run| date.succeeds().text().parse::<u64>().unwrap();
    for machine in machines() {
        let inside = clock(inside(lab, machine, "date +%s"));
        let now = clock(Run::program("date").args(["+%s"]));
        assert!(now.abs_diff(inside) < 60, "{machine} has {inside} and not {now}");
    }
}

/// The full path of this host's QEMU.
fn which_qemu() -> String {
    let name = format!("qemu-system-{}", std::env::consts::ARCH);
    let path = skep_tests::run::search_path();
    let found = path.split(':').map(|directory| format!("{directory}/{name}"));
    found.into_iter().find(|file| std::path::Path::new(file).is_file()).expect("QEMU is there")
}

/// The example of `skep-machine` creates a virtual machine with an engine, without a cluster, and
/// removes it.
pub(crate) fn a_program_creates_one_without_a_cluster() {
    let lab = Lab::with_machines("example");
    let example = skep_tests::run::skep().with_file_name("examples").join("virtual_machine");
    let ran = Run::program(example).args([lab.store()]);
    assert!(ran.succeeds().text().starts_with("one ran Docker "));
    assert_eq!(host::processes_with(&lab.store().display().to_string()), [""; 0]);
    lab.is_clean();
}

/// After power failures during a machine's first boot and while it joins, `up` fails quickly, and
/// the next run succeeds.
pub(crate) fn power_that_fails_on_the_way_up() {
    let lab = Lab::with_machines("power");
    for step in ["waiting for SSH", "waiting until ready", "joining as worker"] {
        // Machines with a saved memory state start so fast that one may not have begun when
        // another one is ready.
        let up = "up --driver qemu --cold --workers 1";
        let watched = watch::watch(&lab, up, step, |_| {
            // The first machine may reach the step before the other one has started.
            let runs = |machine: &&str| !qemu_processes(&lab, machine).is_empty();
            until("both machines", || ["manager1", "worker1"].iter().all(runs).then_some(()));
            pull_plugs(&lab, "");
        });
        assert!(watched.happened, "{step} never came: {:#?}", watched.lines);
        assert_ne!(watched.code, Some(0), "{step}: {:#?}", watched.lines);
        let status = lab.skep("status").exits(4);
        assert_eq!(status.stdout.matches("Running").count(), 0, "{status}");
    }
    lab.up("--driver qemu --workers 1").succeeds();
    all_ready(&lab, &["manager1", "worker1"]);
    lab.finish();
}

/// Conditions that prevent a start must be reported with a fix.
pub(crate) fn obstacles_to_a_start_are_reported() {
    let lab = Lab::with_machines("way");
    lab.up("--driver qemu --workers 0 --memory 768").succeeds();
    let address = address(&lab, "manager1");
    lab.up("--driver qemu --memory 2G").exits(2).says("size of existing machines");

    // A port in use by another process, both for a running and for a stopped machine.
    let other = TcpListener::bind((address, 7070)).unwrap();
    let ran = lab.up("--driver qemu --publish 7070").ends();
    assert_ne!(ran.code, Some(0), "{ran}");
    ran.says("7070").says("--publish");
    drop(other);
    lab.up("--driver qemu --publish 7070").succeeds();
    pull_plugs(&lab, "manager1");
    // The kernel may release the resources of an ended QEMU some time after the process has
    // disappeared.
    let ssh = until("the free SSH port", || TcpListener::bind((address, 2222)).ok());
    let ran = lab.up("--driver qemu").ends();
    assert_ne!(ran.code, Some(0), "{ran}");
    ran.says("2222").says(&address.to_string());
    drop(ssh);

    // A second cluster of the same store.
    let second = lab.skep("up --driver qemu --workers 0 --name beside").succeeds();
    second.prints_nothing();
    lab.up("--driver qemu").succeeds();
    let beside = lab.skep("machine ip --name beside manager1").succeeds().text().to_owned();
    assert_ne!(beside, address.to_string());
    lab.skep("down --name beside").succeeds();

    a_clock_and_a_disk_are_seen(&lab);

    // A missing configuration disk, while the machine is off.
    pull_plugs(&lab, "manager1");
    let machine = lab.store().join(format!("clusters/{}/machines/manager1", lab.cluster()));
    fs_err::remove_file(machine.join("qemu/config.img")).unwrap();
    lab.up("--driver qemu").succeeds();
    all_ready(&lab, &["manager1"]);
    lab.finish();
}

/// With a wrong clock, a manager rejects all connections: `status` reports it, and `up` sets the
/// clock. A full disk is reported before tasks fail.
fn a_clock_and_a_disk_are_seen(lab: &Lab) {
    // A clock that is behind, as after a sleep of the host, catches up by itself.
    inside(lab, "manager1", "sudo date -s '10 minutes ago'").succeeds();
    until("the clock has caught up", || (lab.skep("status").ends().code == Some(0)).then_some(()));
    inside(lab, "manager1", "sudo date -s '3 hours'").succeeds();
    lab.skep("status").exits(4).says("manager1: its clock is 3 h ahead of this host's");
    let plan = lab.up("--driver qemu --dry-run").succeeds();
    assert!(plan.stdout.contains("~ set the clock of manager1"), "{plan}");
    let grown = lab.up("--driver qemu --workers 1").succeeds();
    grown.says("manager1: setting its clock");
    all_ready(lab, &["manager1", "worker1"]);

    let room = "df -Pk /var/lib/docker | tail -n 1 | awk '{ print $4 }'";
    let fill = format!("sudo fallocate -l $({room})K /var/lib/docker/fill || true");
    inside(lab, "worker1", &fill).succeeds();
    let full = lab.skep("status").exits(4);
    full.says("worker1: its disk is full").says("skep image ls");
    inside(lab, "worker1", "sudo rm /var/lib/docker/fill").succeeds();
    lab.skep("status").succeeds();
    lab.skep("machine rm -y worker1").succeeds();
}

/// Time limit for creating another machine.
const UP: Duration = Duration::from_secs(300);

fn address(lab: &Lab, machine: &str) -> IpAddr {
    lab.skep("machine ip").args([machine]).succeeds().text().parse().unwrap()
}

/// Returns the QEMU processes of a machine, or all of the lab if the name is empty.
fn qemu_processes(lab: &Lab, machine: &str) -> Vec<String> {
    let directory = format!("clusters/{}/machines/{machine}", lab.cluster());
    let mut text = lab.store().join(directory).display().to_string();
    if !machine.is_empty() {
        text.push('/');
    }
    let found = host::processes_with(&text).into_iter();
    found.filter(|line| line.contains("qemu-system")).collect()
}

/// Kills the [`qemu_processes`], and waits for their end.
fn pull_plugs(lab: &Lab, machine: &str) {
    let found = qemu_processes(lab, machine);
    assert!(!found.is_empty(), "no QEMU runs for `{machine}`");
    for line in found {
        let pid = line.split(' ').next().and_then(|pid| pid.parse().ok()).unwrap();
        // While QEMU daemonizes, there are two processes.
        let _ = kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL);
    }
    until("the end of QEMU", || qemu_processes(lab, machine).is_empty().then_some(()));
}

/// No skep process may run with the cluster. SSH masters belong to OpenSSH and end by themselves.
fn only_qemu_runs(lab: &Lab) {
    let store = lab.files().display().to_string();
    let runtime = lab.runtime().display().to_string();
    let mut processes = host::processes_with(&store);
    processes.extend(host::processes_with(&runtime));
    let other = |line: &String| {
        let program = line.split(' ').nth(1).unwrap_or_default();
        !program.contains("qemu-system") && !program.starts_with("ssh")
    };
    processes.retain(other);
    assert!(processes.is_empty(), "more than QEMU runs:{}", host::indent_lines(&processes));
}

/// A new node may have written up to 60 MB.
fn disks_are_small(lab: &Lab) {
    use std::os::unix::fs::MetadataExt as _;
    for machine in machines() {
        let directory = format!("clusters/{}/machines/{machine}/qemu/data.img", lab.cluster());
        let disk = fs_err::metadata(lab.store().join(directory)).unwrap();
        let megabytes = disk.blocks() * 512 / 1_000_000;
        assert!(megabytes < 60, "{machine} has written {megabytes} MB");
    }
}

/// Each machine must respond on the port, and all replicas must respond in total. On a busy host,
/// some requests may time out.
fn every_machine_answers(lab: &Lab, port: u16) {
    let addresses = machines().iter().map(|machine| (*machine, address(lab, machine)));
    let mut answers: BTreeMap<_, _> =
        addresses.map(|(machine, address)| (machine, (address, BTreeSet::new()))).collect();
    // Scheduling and routing rules take some time.
    until_within(UP, "an answer from every machine and both replicas", || {
        for (address, seen) in answers.values_mut() {
            seen.extend(get(*address, port));
        }
        let all: BTreeSet<_> = answers.values().flat_map(|(_, seen)| seen).collect();
        (all.len() == 2 && answers.values().all(|(_, seen)| !seen.is_empty())).then_some(())
    });
}

/// The body of a web server's response; `None` if there is none.
pub(crate) fn get(address: IpAddr, port: u16) -> Option<String> {
    use std::io::{Read as _, Write as _};
    let patience = Duration::from_secs(3);
    let mut stream = TcpStream::connect_timeout(&(address, port).into(), patience).ok()?;
    stream.set_read_timeout(Some(patience)).ok()?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    let (head, body) = text.split_once("\r\n\r\n")?;
    head.contains("200 OK").then(|| body.trim().to_owned())
}
