//! Installs a release on bare Debian systems without Rust: the package on stable, and `install.sh`
//! on oldstable. Both then create a cluster from the release's guest system.

use std::path::PathBuf;

use skep_tests::{
    Lab, Run,
    debian::Image,
    file_server::{Faults, FileServer},
    host::{self, docker},
    hosts::ALMOST_PRIVILEGED,
};

const STABLE: Image = Image {
    name: "skep-test-bare-stable:1",
    suite: "stable",
    packages: "apt",
    offered: "openssh-client ca-certificates curl",
    customize: "",
};

const OLDSTABLE: Image = Image { name: "skep-test-bare-oldstable:1", suite: "oldstable", ..STABLE };

/// The files of `cargo xtask dist`, if it ran before the tests.
#[expect(clippy::disallowed_methods, reason = "a test program is configured by its environment")]
pub(crate) fn release() -> Option<PathBuf> {
    std::env::var_os("SKEP_DIST").map(PathBuf::from).filter(|directory| directory.is_dir())
}

/// A running system, a container that uses the host's network and engine. Its home directory and
/// skep's store are the lab's. Dropping it removes the container.
struct System {
    name: String,
}

impl System {
    fn start(lab: &Lab, image: &Image) -> Self {
        image.import();
        // The store's ID labels the test's objects. The system has no guest systems of this host.
        lab.bare(["machine", "ls"]).succeeds();
        fs_err::remove_file(lab.store().join("os")).unwrap();
        let name = format!("{}-system", lab.cluster());
        let release = release().unwrap().display().to_string();
        let shared = [lab.files().display().to_string(), lab.runtime().display().to_string()];
        let mut run = docker(["run", "--detach", "--init", "--network", "host", "--name", &name])
            .args(["--label", &lab.label().unwrap(), "--tmpfs", "/small:size=1m"])
            .args(ALMOST_PRIVILEGED)
            // skep reads the engine's privileges from its process.
            .args(["--pid", "host"])
            .args(["--volume", "/var/run/docker.sock:/var/run/docker.sock"])
            .args(["--volume", &format!("{release}:/release:ro")]);
        for directory in shared {
            run = run.args(["--volume", &format!("{directory}:{directory}")]);
        }
        for (name, value) in lab.directories() {
            run = run.args(["--env", &format!("{name}={}", value.display())]);
        }
        // A debug build does not contain the digests.
        let sums = fs_err::read_to_string(format!("{release}/SHA256SUMS")).unwrap();
        let guests: Vec<_> = sums.lines().filter(|line| line.contains("skep-guest")).collect();
        run.args(["--env", &format!("SKEP_RELEASE_GUESTS={}", guests.join("\n"))])
            .args(["--env", "SKEP_RELEASES=/release"])
            .args(["--env", &format!("SKEP_CLUSTER={}", lab.cluster())])
            .args([image.name, "sleep", "infinity"])
            .succeeds();
        Self { name }
    }

    /// Runs a script as root.
    fn sh(&self, script: &str) -> Run {
        docker(["exec", &self.name, "sh", "-euc", script])
    }

    /// Creates a cluster of one machine from the release's guest system, and removes it.
    fn creates_a_cluster(&self) {
        self.sh("! command -v cargo && ! command -v mmdebstrap").succeeds();
        let doctor = self.sh("skep doctor").succeeds();
        assert!(doctor.stdout.contains("ok       Docker Engine"), "{doctor}");
        self.sh("skep up --driver container --workers 0").succeeds();
        let nodes = self.sh("skep node ls --format '{{.Hostname}} {{.Status}}'").succeeds();
        assert_eq!(nodes.text(), "manager1 Ready");
        self.sh("skep down --yes").succeeds();
    }
}

impl Drop for System {
    fn drop(&mut self) {
        host::remove("container", &self.name);
    }
}

pub(crate) fn from_a_package_on_stable() {
    let lab = Lab::with_machines("deb");
    let system = System::start(&lab, &STABLE);
    system
        .sh("apt-get update && apt-get install -y --no-install-recommends /release/skep_*.deb")
        .succeeds();
    let files = system.sh("dpkg -L skep").succeeds().stdout;
    for file in [
        "/usr/share/man/man1/skep-up.1",
        "/usr/share/bash-completion/completions/skep",
        "/usr/share/zsh/vendor-completions/_skep",
        "/usr/share/fish/vendor_completions.d/skep.fish",
        "/usr/share/doc/skep/LICENSE-APACHE",
    ] {
        assert!(files.contains(file), "{file} is missing: {files}");
    }
    system.creates_a_cluster();
    system.sh("apt-get remove -y skep && ! command -v skep").succeeds();
    drop(system);
    lab.is_clean();
}

pub(crate) fn from_the_script_on_oldstable() {
    let lab = Lab::with_machines("script");
    let system = System::start(&lab, &OLDSTABLE);
    let server = FileServer::start(&release().unwrap(), Faults::default());
    let from = server.url();
    // As documented: the script comes from the same address.
    let install = |options: &str| {
        system.sh(&format!("curl -fsS {from}/install.sh | SKEP_RELEASES={from} sh -s -- {options}"))
    };
    system
        .sh("apt-get update && apt-get install -y --no-install-recommends curl openssh-client")
        .succeeds();

    // A full disk, at first for the download, then for the installation.
    system.sh(&format!("curl -fsS {from}/install.sh >/tmp/install.sh")).succeeds();
    let full =
        format!("SKEP_RELEASES={from} XDG_CACHE_HOME=/small sh /tmp/install.sh --prefix /opt/skep");
    system.sh(&full).exits(1).says("fix: free disk space");
    system.sh("! ls /opt/skep && rm -r /small/*").succeeds();
    install("--prefix /small")
        .exits(1)
        .says("cannot unpack skep to /small")
        .says("fix: free disk space");
    assert_eq!(system.sh("ls -A /small").succeeds().text(), "");

    install("").succeeds();
    system.sh("ln -s \"$HOME/.local/bin/skep\" /usr/local/bin/skep").succeeds();
    system.creates_a_cluster();
    system.sh("sh \"$HOME/.local/lib/skep/install.sh\" --uninstall && ! skep --version").succeeds();
    drop(system);
    lab.is_clean();
}
