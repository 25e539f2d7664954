//! A Debian host without an engine: a container with Debian packages, an init process, sshd, a
//! user with sudo, and space for an engine. Scripts in `/etc/init.d` start its services.
//!
//! It contains an engine's packages as a local apt source, so that an installation needs no
//! network.

use std::{path::PathBuf, time::Duration};

use crate::{Lab, Run, debian::Image, host as engine};

/// The usual image. Change the tag if the same recipe builds a different one.
pub const IMAGE: Image = Image {
    name: "skep-test-host:3",
    suite: "trixie",
    packages: "openssh-server,sudo,iptables,iproute2,procps",
    offered: "docker.io docker-cli iptables ca-certificates openssl nftables ufw",
    customize: CUSTOMIZE,
};

/// Debian 12 as providers set it up, with backports. There, a package mentions `docker-cli`, which does not exist.
pub const DEBIAN_12: Image = Image {
    name: "skep-test-host-12:1",
    suite: "bookworm",
    offered: "docker.io iptables ca-certificates openssl",
    ..IMAGE
};

/// A load balancer for the hosts, with clients that send it requests.
pub const BALANCER: Image = Image {
    name: "skep-test-balancer:1",
    suite: "trixie",
    packages: "haproxy,curl,wrk",
    offered: "",
    customize: "",
};

/// The user for SSH.
pub const USER: &str = "ann";

/// Customizes the root file system `$1`.
const CUSTOMIZE: &str = r#"
chroot "$1" useradd --create-home --shell /bin/bash ann
echo 'ann ALL=(ALL) NOPASSWD: ALL' >"$1/etc/sudoers.d/ann"
# It lives for a minute: nothing of it need survive a power failure.
echo force-unsafe-io >"$1/etc/dpkg/dpkg.cfg.d/unsafe-io"
# A sandbox does not allow raising limits, as the script that starts the engine does.
mkdir -p "$1/etc/default"
echo "ulimit() { :; }" >"$1/etc/default/docker"
if grep -q '^12' "$1/etc/debian_version"; then
    mkdir -p "$1/tmp/backport/DEBIAN"
    printf '%s\n' 'Package: backport' 'Version: 1' 'Architecture: all' 'Suggests: docker-cli' >"$1/tmp/backport/DEBIAN/control"
    dpkg-deb --build "$1/tmp/backport" "$1/var/cache/apt/archives/backport.deb"
fi
"#;

/// The container's command: prepares the container for an engine, and starts sshd.
const START: &str = r#"
set -u
mount --make-rshared /
while read -r _ target _ options _; do
    case $target in
        /sys | /proc/sys | /sys/fs/cgroup | /sys/fs/cgroup/*) ;;
        *) continue ;;
    esac
    case ,$options, in *,ro,*) mount -o remount,bind,rw "$target" ;; esac
done </proc/mounts
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    mkdir -p /sys/fs/cgroup/init
    while read -r pid; do echo "$pid" >/sys/fs/cgroup/init/cgroup.procs; done </sys/fs/cgroup/cgroup.procs
fi
iptables-nft -t nat -L -n >/dev/null 2>&1 || {
    update-alternatives --set iptables /usr/sbin/iptables-legacy
    update-alternatives --set ip6tables /usr/sbin/ip6tables-legacy
}
# The image has one key for all hosts.
if [ ! -d /home/ann/.ssh ]; then
    rm /etc/ssh/ssh_host_ed25519_key*
    ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
fi
mkdir -p /run/sshd /home/ann/.ssh
echo "$KEY" >/home/ann/.ssh/authorized_keys
chown -R ann:ann /home/ann
# Tests fail to log in on purpose, and not at the pace of a person: it would turn this host away.
if /usr/sbin/sshd -T 2>/dev/null | grep -q '^persourcepenalties'; then
    echo 'PerSourcePenalties no' >>/etc/ssh/sshd_config
fi
exec /usr/sbin/sshd -D -e
"#;

/// Options of `docker run` for a container with almost all privileges. They also work where
/// `--privileged` is refused.
pub const ALMOST_PRIVILEGED: [&str; 6] = [
    "--cap-add=ALL",
    "--cap-drop=SYS_RESOURCE",
    "--security-opt=seccomp=unconfined",
    "--security-opt=apparmor=unconfined",
    "--security-opt=systempaths=unconfined",
    "--device-cgroup-rule=a *:* rwm",
];

/// A running host. Dropping it removes the container and its network.
#[derive(Debug)]
pub struct Host {
    name: String,
    image: &'static str,
    /// Its address in its own network.
    pub address: String,
    /// The private key for its user.
    pub key: PathBuf,
    pub network: String,
    /// Whether dropping this value also removes the network.
    is_first: bool,
    arguments: Vec<String>,
}

impl Host {
    /// Starts a host with the label of the lab's store, which must exist.
    ///
    /// # Panics
    /// If the host cannot be created.
    #[track_caller]
    pub fn start(lab: &Lab) -> Self {
        Self::start_from(&IMAGE, lab)
    }

    /// Starts a host of another image.
    ///
    /// # Panics
    /// If the host cannot be created.
    #[track_caller]
    pub fn start_from(image: &Image, lab: &Lab) -> Self {
        image.import();
        let key = lab.files().join("host-key");
        let path = key.display().to_string();
        Run::program("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f", &path]).succeeds();
        let network = format!("{}-host", lab.cluster());
        let host = Self {
            name: network.clone(),
            image: image.name,
            address: String::new(),
            key,
            network,
            is_first: true,
            arguments: Vec::new(),
        };
        let label = lab.label().expect("the store has a label");
        engine::docker(["network", "create", "--label", &label, &host.network]).succeeds();
        host.run(&label)
    }

    /// Starts another host with the same network and key, once for each host. Drop the first one last.
    ///
    /// # Panics
    /// If the host cannot be created.
    #[track_caller]
    pub fn beside(&self, lab: &Lab) -> Self {
        let host = Self {
            name: format!("{}-too", self.name),
            image: self.image,
            address: String::new(),
            key: self.key.clone(),
            network: self.network.clone(),
            is_first: false,
            arguments: Vec::new(),
        };
        host.run(&lab.label().expect("the store has a label"))
    }

    /// Returns the arguments of `docker run` that start a host like this one, without `--name`.
    pub fn list_arguments(&self) -> &[String] {
        &self.arguments
    }

    #[track_caller]
    fn run(mut self, label: &str) -> Self {
        let public =
            fs_err::read_to_string(self.key.with_extension("pub")).expect("a key has two halves");
        let key = format!("KEY={}", public.trim());
        let mut start = |privileges: &[&str]| {
            let arguments: [&[&str]; 6] = [
                &["--detach", "--init", "--cgroupns", "private", "--label", label],
                &["--network", &self.network, "--hostname", "old-name"],
                &["--volume", "/var/lib/docker", "--tmpfs", "/run", "--tmpfs", "/tmp:exec"],
                // No name is looked up outside.
                &["--dns", "127.0.0.1"],
                privileges,
                &["--env", &key, self.image, "sh", "-c", START],
            ];
            self.arguments = arguments.concat().into_iter().map(String::from).collect();
            let run = engine::docker(["run", "--name", &self.name]).args(&self.arguments);
            run.within(Duration::from_secs(60)).ends()
        };
        // An engine cannot grant capabilities that its own container lacks.
        if start(&["--privileged"]).code != Some(0) {
            engine::remove("container", &self.name);
            let ran = start(&ALMOST_PRIVILEGED);
            assert!(ran.code == Some(0), "the host does not start: {ran}");
        }
        let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        self.address = engine::inspect("container", &self.name, format);
        // sshd writes this file once it listens.
        self.sh("until [ -s /run/sshd.pid ]; do sleep 0.1; done").succeeds();
        self
    }

    /// Runs a script as root, without SSH and skep.
    pub fn sh(&self, script: &str) -> Run {
        engine::docker(["exec", &self.name, "sh", "-euc", script])
    }

    /// Removes the host and all its objects.
    pub fn remove(self) {
        drop(self);
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        engine::remove("container", &self.name);
        if self.is_first {
            engine::remove("network", &self.network);
        }
    }
}
