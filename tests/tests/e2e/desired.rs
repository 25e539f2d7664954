//! Edits a cluster file: `plan` lists the changes, `up` applies them, and the next `plan` is
//! empty.

use std::time::Instant;

use serde_json::{Value, json};
use skep_tests::{Lab, Run, certificates::Root, host::docker, images::archive, lab::report};

use crate::seen::inside;

/// Its tasks stop on request; for others, a restarting engine waits ten seconds. A task that starts in the first moments
/// of an engine may wait for 30 s until its network is in sync.
const COMPOSE: &str = r#"
services:
  web:
    image: localhost/nginx:1.22
    environment: { LINGER: '0' }
    deploy: { replicas: 2, restart_policy: { delay: 1s }, update_config: { order: start-first } }
  ping:
    image: ping:latest
    command: [sh, -c, "trap 'exit 0' TERM; sleep 1d & wait"]
    deploy: { restart_policy: { delay: 1s } }
  everywhere:
    image: ping:latest
    command: [sh, -c, "trap 'exit 0' TERM; sleep 1d & wait"]
    deploy: { mode: global, restart_policy: { delay: 1s } }
"#;

/// A directory with a `skep.toml`.
struct Project<'a> {
    lab: &'a Lab,
    text: String,
    /// The duration of each change in seconds, including both plans.
    took: Vec<(String, f64)>,
}

impl Project<'_> {
    fn types(&self, words: &str) -> Run {
        self.lab.bare(words.split(' ')).directory(self.lab.files())
    }

    /// Edits and applies the file, and checks the planned steps.
    #[track_caller]
    fn edit(&mut self, from: &str, to: &str, expected: &[&str]) {
        let started = Instant::now();
        assert!(self.text.contains(from), "{from}");
        self.text = self.text.replacen(from, to, 1);
        self.lab.file("skep.toml", &self.text);
        assert_eq!(self.plan(), expected);
        self.types("up --yes -f skep.toml").succeeds().says("is up to date with skep.toml");
        assert_eq!(self.plan(), [""; 0], "something is left to do");
        self.took.push((expected.join("; "), started.elapsed().as_secs_f64()));
    }

    #[track_caller]
    fn plan(&self) -> Vec<String> {
        let plan = self.types("plan --format json").succeeds();
        let plan: Value = serde_json::from_str(&plan.stdout).unwrap();
        // Without the changed fields of a service.
        let text = |step: &Value| {
            step["text"].as_str().unwrap().split(": ~ ").next().unwrap_or_default().to_owned()
        };
        plan["steps"].as_array().unwrap().iter().map(text).collect()
    }
}

pub(crate) fn a_file_is_edited_and_the_cluster_follows() {
    let lab = Lab::with_machines("file");
    let roots = ["One", "Two", "Three"].map(Root::new);
    for (root, name) in roots.iter().zip(["one.crt", "two.crt", "three.crt"]) {
        lab.file(name, root.pem());
    }
    lab.file("compose.yaml", COMPOSE);
    let images: Vec<_> = ["ping-latest", "nginx-1.22", "nginx-1.26"].map(archive).into();
    let text = format!(
        "name = \"{}\"\ndriver = \"container\"\nca-certificates = [\"one.crt\", \"two.crt\"]\nimages = {images:?}\n\
         machine = {{ memory = \"1G\", script = \"setup.sh\", mounts = [\"files:/srv/files:ro\"] }}\n\
         swarm = {{ address-pool = [\"10.32.0.0/12\"] }}\n\
         [[node]]\nname = \"manager\"\ncount = 3\nrole = \"manager\"\n[[node]]\nname = \"worker\"\ncount = 4\n\
         [stack.shop]\ncompose = [\"compose.yaml\"]\n",
        lab.cluster()
    );
    fs_err::create_dir_all(lab.files().join("files")).unwrap();
    lab.file("files/greeting", "hello\n");
    lab.file("setup.sh", "#!/bin/bash\ncat /srv/files/greeting >>/srv/greetings\n");
    let mut project = Project { lab: &lab, text, took: Vec::new() };
    lab.file("skep.toml", &project.text);

    let first = project.types("plan").succeeds();
    for line in
        ["+ create manager3, a manager", "stack shop: create service", "tolerates the loss of 1"]
    {
        assert!(first.stdout.contains(line), "{first}");
    }
    project.types("plan --detailed-exitcode").exits(4).says("differs from skep.toml");
    project.types("up -f skep.toml").succeeds();
    assert_eq!(project.plan(), [""; 0]);
    project.types("plan --detailed-exitcode").succeeds();
    assert_eq!(count(&lab), 7);
    assert_eq!(inside(&lab, "worker4", "cat /srv/greetings").succeeds().text(), "hello");

    // The shells on the machine and in the task receive each word as typed.
    let said = lab.skep("service exec shop_ping sh -c").args(["echo \"$1\"", "sh", "it's  here"]);
    assert_eq!(said.succeeds().text(), "it's  here");
    lab.skep("service exec shop_ping sh -c").args(["exit 7"]).exits(7);
    lab.skep("service exec shop_ping.9").exits(4).says("shop_ping.9 has no running task");

    grows_shrinks_and_changes(&mut project);
    report("desired", &json!(project.took));
    damage_is_repaired(&project);
    invalid_files_are_rejected(&project);

    // In the directory, commands use the file's cluster.
    project.types("down").succeeds();
    lab.is_clean();
}

fn grows_shrinks_and_changes(project: &mut Project<'_>) {
    let lab = project.lab;
    project.edit(
        "count = 4",
        "count = 5",
        &[
            "create worker5, a worker",
            "run setup.sh in worker5",
            "load localhost/nginx:1.22 onto worker5",
            "load localhost/nginx:1.26 onto worker5",
            "load ping:latest onto worker5",
        ],
    );
    project.edit("count = 5", "count = 3", &["remove worker4", "remove worker5"]);
    project.edit(
        "[\"one.crt\", \"two.crt\"]",
        "[\"one.crt\", \"three.crt\"]",
        &["trust CN=Three", "stop trusting CN=Two"],
    );
    project.edit(
        "count = 3\n[stack",
        "count = 3\nlabels = { zone = \"a\" }\navailability = \"drain\"\n[stack",
        &[
            "set worker1 to drain",
            "label worker1 zone=a",
            "set worker2 to drain",
            "label worker2 zone=a",
            "set worker3 to drain",
            "label worker3 zone=a",
        ],
    );
    let inspected = lab.skep("node inspect --pretty worker2").succeeds();
    assert!(inspected.stdout.contains("Drain"), "{inspected}");
    project.edit(
        "availability = \"drain\"",
        "availability = \"active\"",
        &["set worker1 to active", "set worker2 to active", "set worker3 to active"],
    );
    lab.file("compose.yaml", COMPOSE.replace("nginx:1.22", "nginx:1.26"));
    assert_eq!(project.plan(), ["stack shop: update service shop_web"]);
    project.edit(
        "\"1G\"",
        "\"2G\"",
        &[
            "resize manager1: 2G of memory (1G now)",
            "resize manager2: 2G of memory (1G now)",
            "resize manager3: 2G of memory (1G now)",
            "resize worker1: 2G of memory (1G now)",
            "resize worker2: 2G of memory (1G now)",
            "resize worker3: 2G of memory (1G now)",
            "stack shop: update service shop_web",
        ],
    );
    project.edit(
        "swarm = { ",
        "swarm = { task-history = 2, ",
        &["set the swarm's task-history to 2"],
    );
    // A manager becomes a worker: the file changes its role, and its name stays.
    project.edit(
        "name = \"manager\"\ncount = 3\nrole = \"manager\"\n",
        "name = \"manager1\"\nrole = \"manager\"\n[[node]]\nname = \"manager2\"\n[[node]]\nname = \"manager3\"\n",
        &["demote manager2 to worker", "demote manager3 to worker"],
    );
    // Two engines get other settings. Invalid settings are not stored.
    let engine = |level: &str| format!("engine = {{ log-level = \"{level}\" }}\nname = \"worker\"");
    let text = project.text.replace("name = \"worker\"", &engine("loud"));
    lab.file("loud.toml", text);
    project.types("up --yes -f loud.toml").exits(1).says("invalid logging level");
    let set =
        ["worker1", "worker2", "worker3"].map(|name| format!("set log-level of {name}'s engine"));
    project.edit("name = \"worker\"", &engine("warn"), &set.each_ref().map(String::as_str));
}

/// Manual changes, and expiring certificates.
fn damage_is_repaired(project: &Project<'_>) {
    let lab = project.lab;
    lab.skep("machine stop worker1").succeeds();
    lab.skep("machine rm -y worker2").succeeds();
    inside(lab, "worker3", "sudo sv down docker").succeeds();
    let token = lab.skep("swarm join-token -q worker").succeeds().text().to_owned();
    let leader = lab.skep("node inspect -f {{.Status.Addr}} manager1").succeeds().text().to_owned();
    let join = format!("docker swarm leave && docker swarm join --token {token} {leader}:2377");
    inside(lab, "manager2", &join).succeeds();
    let network = format!("skep-{}", lab.cluster());
    let container = format!("{network}-manager3");
    let (net, _) = leader.rsplit_once('.').unwrap();
    docker(["network", "disconnect", &network, &container]).succeeds();
    docker(["network", "connect", "--ip", &format!("{net}.250"), &network, &container]).succeeds();
    let spoil = "sudo sh -c ': >/var/lib/skep/seed/tls/server-cert.pem'";
    inside(lab, "manager1", spoil).succeeds();

    let damage = project.plan();
    for step in [
        "start worker1",
        "create worker2, a worker",
        "restart worker3, because its engine does not respond",
        "remove manager2's stale node entry",
        "start manager3",
        "renew the certificates of manager1's engine",
    ] {
        assert!(damage.iter().any(|found| found == step), "{step} is not in {damage:?}");
    }
    let repair = || {
        project.types("up -f skep.toml").succeeds();
        assert_eq!(project.plan(), [""; 0]);
        assert_eq!(count(lab), 6);
    };
    repair();
    // As the only damage, a new node is not recorded by the start of machines.
    inside(lab, "manager2", &join).succeeds();
    assert_eq!(count(lab), 7);
    repair();
}

fn invalid_files_are_rejected(project: &Project<'_>) {
    let wrong = |text: &str, expected: &str| {
        project.lab.file("wrong.toml", format!("{text}\n{}", project.text));
        project.types("plan -f wrong.toml").exits(2).says(expected);
    };
    wrong("subnet = \"10.99.0.0/24\"", "which cannot change to 10.99.0.0/24");
    wrong("regsitry = true", "did you mean `registry`?");
    let other = |from: &str, to: &str, expected: &str| {
        assert!(project.text.contains(from), "{from}");
        project.lab.file("wrong.toml", project.text.replace(from, to));
        project.types("plan -f wrong.toml").exits(2).says(expected);
    };
    other("10.32.0.0/12", "10.48.0.0/12", "has address-pool 10.32.0.0/12");
    project.lab.file("writable.toml", project.text.replace(":ro", ""));
    let plan = project.types("plan -f writable.toml").succeeds();
    assert!(plan.stdout.contains(":/srv/files in worker1"), "{plan}");
    // Without a terminal there is no confirmation.
    let text = project.text.replace("name = \"worker\"\ncount = 3", "name = \"worker\"\ncount = 1");
    project.lab.file("fewer.toml", text);
    project.types("up -f fewer.toml").exits(1).says("confirmation required, nothing was changed");
    assert_eq!(count(project.lab), 6);
}

/// The number of nodes. Names are unreliable here: while managers restart, an engine may list a
/// node with another one's name.
fn count(lab: &Lab) -> usize {
    lab.skep("node ls -q").succeeds().lines().len()
}
