//! Adopts an existing host over SSH: refuses it without changes if there is an obstacle, installs
//! an engine from packages, configures TLS and a root certificate, and restores the host's state
//! on removal.

use std::{
    net::{IpAddr, Ipv4Addr},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use serde_json::Value;
use skep_tests::{
    Lab, Run,
    certificates::Root,
    host::docker,
    hosts::{Host, USER},
    server::Server,
    session::Session,
};

/// `skep machine create` for the host, with the name `box` and its own key.
fn create(lab: &Lab, host: &Host, more: &[&str]) -> Run {
    create_with(lab, host, &host.key, more)
}

fn create_with(lab: &Lab, host: &Host, key: &Path, more: &[&str]) -> Run {
    lab.bare(["machine", "create", "-d", "ssh", "--ssh-host", &host.address])
        .args(["--ssh-user", USER, "--ssh-key", &key.display().to_string()])
        .args(more)
        .args(["box"])
        .env("SKEP_CLUSTER", lab.cluster())
}

/// Everything that skep may change on a host, as text.
fn state(host: &Host) -> String {
    let script = "hostname; cat /etc/hosts /etc/hostname; id ann; ls -A /etc/skep /etc/docker \
        /usr/local/share/ca-certificates 2>&1 || :; cat /etc/docker/daemon.json 2>&1 || :";
    host.sh(script).succeeds().stdout
}

/// The process ID of the host's engine.
fn engine(host: &Host) -> String {
    host.sh("cat /run/docker.pid").succeeds().stdout
}

pub(crate) fn a_host_is_taken_over_ssh_and_given_back() {
    let lab = Lab::with_machines("hosts");
    // The store must exist, because its ID labels the test's objects.
    lab.bare(["machine", "ls"]).succeeds();
    let host = Host::start(&lab);
    refused_untouched(&lab, &host);
    taken(&lab, &host);
    kept_from_others(&lab, &host);
    another_key(&lab, &host);
    given_back(&lab, &host);
    in_another_swarm(&lab, &host);
    in_a_file(&lab, &host);
    host.remove();
    lab.is_clean();
}

fn refused_untouched(lab: &Lab, host: &Host) {
    let before = state(host);
    create(lab, host, &[]).exits(3).says("has no Docker Engine: --install-engine installs one");
    let stranger = lab.files().join("stranger");
    let file = stranger.display().to_string();
    Run::program("ssh-keygen").args(["-q", "-t", "ecdsa", "-N", "", "-f", &file]).succeeds();
    create_with(lab, host, &stranger, &["--install-engine"]).exits(1).says("key rejected");
    host.sh("echo 'ann ALL=(ALL) ALL' >/etc/sudoers.d/ann").succeeds();
    create(lab, host, &["--install-engine"]).exits(3).says("asks ann on box for a password");
    host.sh("echo 'ann ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ann").succeeds();
    assert_eq!(state(host), before, "a host that was refused was touched");
    lab.bare(["machine", "ls", "-q"]).succeeds().prints_nothing();
}

fn taken(lab: &Lab, host: &Host) {
    let root = Root::new("skep test root");
    let file = lab.file("root.crt", root.pem()).display().to_string();
    let more = ["--install-engine", "--engine-label", "env=prod", "--ca-certificate", &file];
    create(lab, host, &more).succeeds();

    // The docker CLI only gets access with the client's certificate.
    let config = lab.bare(["machine", "config", "box"]).succeeds();
    let options: Vec<_> =
        config.text().split_whitespace().map(|word| word.replace('"', "")).collect();
    let label = "{{range .Labels}}{{.}}{{end}} {{.Name}}";
    let info = docker([]).args(&options).args(["info", "--format", label]).succeeds();
    assert_eq!(info.text(), "env=prod box");
    let address = format!("tcp://{}:2376", host.address);
    docker(["-H", &address, "info"]).exits(1);
    docker(["--tls", "-H", &address, "info"]).exits(1);

    let [a, b, c, _] = host.address.parse::<Ipv4Addr>().unwrap().octets();
    let server = Server::start(&root, IpAddr::from([a, b, c, 1]));
    let verify = format!("cert verify --server {} {file}", server.address());
    lab.skep(&verify).succeeds();

    // An up-to-date host: no file is written, and nothing restarts.
    let (before, old) = (state(host), engine(host));
    lab.bare(["machine", "provision", "box"]).succeeds();
    assert_eq!((state(host), engine(host)), (before, old), "provisioning changed something");
    assert_eq!(lab.bare(["machine", "ssh", "box", "id", "-un"]).succeeds().text(), USER);
}

fn kept_from_others(lab: &Lab, host: &Host) {
    let other = lab.namesake();
    let before = state(host);
    create(&other, host, &["--install-engine"]).exits(3).says("in another store: remove it there");
    assert_eq!(state(host), before);
    other.is_clean();
}

/// Another host responds at the address.
fn another_key(lab: &Lab, host: &Host) {
    // Waits until sshd presents its new key.
    let restart =
        "kill -HUP $(cat /run/sshd.pid); read -r _ key _ </etc/ssh/ssh_host_ed25519_key.pub
        until ssh-keyscan -t ed25519 localhost 2>/dev/null | grep -qF \"$key\"; do sleep 0.3; done";
    let other = "cd /etc/ssh; mkdir old; mv ssh_host_* old/; ssh-keygen -A >/dev/null";
    host.sh(&format!("{other}; {restart}")).succeeds();
    // An existing connection does not check the key again.
    let masters = ["-name", "*.ssh", "-exec", "ssh", "-O", "exit", "-S", "{}", "any", ";"];
    Run::program("find").args([lab.runtime()]).args(masters).succeeds();
    let ran = lab.bare(["machine", "provision", "box"]).ends();
    assert_ne!(ran.code, Some(0), "{ran}");
    ran.says("has the host key ED25519 SHA256:").says("but ED25519 SHA256:");
    host.sh(&format!("mv -f /etc/ssh/old/* /etc/ssh/; {restart}")).succeeds();
}

fn given_back(lab: &Lab, host: &Host) {
    lab.bare(["machine", "rm", "-y", "box"]).succeeds();
    let after = state(host);
    assert!(after.starts_with("old-name\n"), "{after}");
    for trace in ["box", "(docker)", "tlsverify", "owner.json", "skep-"] {
        assert!(!after.contains(trace), "{trace} is still there: {after}");
    }
    // The engine stays, but is no longer reachable from outside.
    host.sh("docker version >/dev/null").succeeds();
    docker(["--tls", "-H", &format!("tcp://{}:2376", host.address), "version"]).exits(1);
}

fn in_another_swarm(lab: &Lab, host: &Host) {
    host.sh("docker swarm init >/dev/null").succeeds();
    let before = state(host);
    // The user who logs in may ask the engine, which calls itself a manager.
    host.sh("gpasswd -a ann docker >/dev/null").succeeds();
    let managers = format!("is a node of another swarm (managed by {}:2377)", host.address);
    create(lab, host, &[]).exits(3).says(&managers);
    host.sh("gpasswd -d ann docker >/dev/null").succeeds();
    assert_eq!(state(host), before);
    create(lab, host, &["--force"]).succeeds();
    lab.bare(["machine", "rm", "-y", "box"]).succeeds();
    host.sh("docker node ls >/dev/null").succeeds();
}

/// A swarm of hosts from a cluster file, with names from the user's SSH configuration. One host is
/// behind the other, and gets its engine from skep.
fn in_a_file(lab: &Lab, host: &Host) {
    host.sh("docker swarm leave --force >/dev/null").succeeds();
    let other = host.beside(lab);
    let path = with_configuration(lab, host, &other);
    let text = format!(
        "name = \"{}\"\ndriver = \"ssh\"\n[[node]]\nname = \"box\"\nrole = \"manager\"\n\
         host = \"outer\"\nlabels = {{ zone = \"a\" }}\nengine = {{ labels = [\"env=prod\"] }}\n\
         [[node]]\nname = \"inside\"\nhost = \"inner\"\n",
        lab.cluster(),
    );
    let file = lab.file("hosts.toml", text).display().to_string();
    let skep = |words: &[&str]| {
        lab.bare(words.iter().copied()).env("PATH", &path).env("SKEP_CLUSTER", lab.cluster())
    };
    skep(&["up", "-f", &file]).succeeds();
    skep(&["plan", "--detailed-exitcode", "-f", &file]).succeeds();
    let columns = "{{.Hostname}} {{.Status}} {{.ManagerStatus}}";
    let listed = host.sh(&format!("docker node ls --format '{columns}'")).succeeds();
    let mut nodes = listed.lines();
    nodes.sort_unstable();
    assert_eq!(nodes, ["box Ready Leader", "inside Ready "]);
    a_lost_record_is_rebuilt(lab, || skep(&["up", "-f", &file]));
    // The file has no key that asks for any of this.
    host.sh("sh /etc/skep-firewall check && ! grep tlsverify /etc/docker/daemon.json").succeeds();
    skep(&["down", "--yes"]).exits(3).says("is protected");
    skep(&["down", "--name", lab.cluster()]).exits(3).says("runs on existing hosts");
    skep(&["down", "--name", lab.cluster(), "--yes"]).succeeds();
}

pub(crate) fn a_hardened_host_is_reached_as_ssh_reaches_it() {
    let lab = Lab::with_machines("hardened");
    // The host gets the label of a store, which any command creates.
    lab.skep("ls").succeeds();
    let host = Host::start(&lab);
    let prelude = format!(
        "HOST={} ADDRESS={} KEY={} NAME={}\n{}",
        host.network,
        host.address,
        host.key.display(),
        lab.cluster(),
        include_str!("../../fixtures/sessions/hardened.sh"),
    );
    Session::new(&lab, "shop", &prelude)
        .follow(include_str!("../../fixtures/sessions/hardened.md"));
    host.remove();
    lab.is_clean();
}

/// Both copies of the cluster's record are lost.
fn a_lost_record_is_rebuilt(lab: &Lab, up: impl Fn() -> Run) {
    let cluster = lab.store().join("clusters").join(lab.cluster());
    let record = || -> Value {
        let text = fs_err::read_to_string(cluster.join("cluster.json")).unwrap();
        serde_json::from_str(&text).unwrap()
    };
    let before = record();
    fs_err::remove_file(cluster.join("cluster.json")).unwrap();
    fs_err::remove_file(cluster.join(".kept/cluster.json")).unwrap();
    up().succeeds().says("is rebuilt from the machines");
    assert_eq!(record(), before);
}

/// A `PATH` with an `ssh` whose configuration knows the hosts as `outer` and, behind it, `inner`.
/// `ssh` ignores `HOME`, so the file must be named on its command line.
#[expect(clippy::disallowed_methods, reason = "a test program is configured by its environment")]
fn with_configuration(lab: &Lab, outer: &Host, inner: &Host) -> String {
    let key = outer.key.display();
    let configuration = format!(
        "Host inner outer\n  User {USER}\n  IdentityFile {key}\n\
         Host inner\n  HostName {}\n  ProxyJump outer\n\
         Host outer\n  HostName {}\n  StrictHostKeyChecking no\n  UserKnownHostsFile /dev/null\n",
        inner.address, outer.address,
    );
    let configuration = lab.file("ssh_config", configuration);
    let directory = lab.files().join("bin");
    fs_err::create_dir_all(&directory).unwrap();
    let path = std::env::var("PATH").unwrap();
    let script = format!(
        "#!/bin/sh\nssh=$(PATH='{path}'; command -v ssh)\nexec \"$ssh\" -F '{}' \"$@\"\n",
        configuration.display()
    );
    let ssh = lab.file("bin/ssh", script);
    fs_err::set_permissions(ssh, PermissionsExt::from_mode(0o755)).unwrap();
    format!("{}:{path}", directory.display())
}
