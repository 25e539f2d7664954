//! Debian hosts with a kernel of their own, systemd and an engine: virtual machines in a network of this host's engine.
//! They have what containers may lack, such as ESP, IPVS and a real boot.

use std::{
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use crate::{Lab, Run, debian::Image, host as engine};

/// The image. Change the tag if the same recipe builds a different one.
const IMAGE: Image = Image {
    name: "skep-test-virtual-host:1",
    suite: "trixie",
    packages: "systemd-sysv,udev,dbus,kmod,tiny-initramfs,linux-image-cloud-amd64,openssh-server,sudo,iproute2,\
               procps,docker.io,docker-cli,ca-certificates,nftables,ufw,firewalld",
    offered: "",
    customize: r#"
chroot "$1" useradd --create-home --shell /bin/bash ann
echo 'ann ALL=(ALL) NOPASSWD: ALL' >"$1/etc/sudoers.d/ann"
printf 'Defaults !fqdn\nDefaults !pam_session\n' >"$1/etc/sudoers.d/quick"
echo 'nameserver 127.0.0.1' >"$1/etc/resolv.conf"
chroot "$1" systemctl -q enable systemd-networkd systemd-network-generator nftables
chroot "$1" systemctl -q disable firewalld
chroot "$1" systemctl -q mask apt-daily.timer apt-daily-upgrade.timer systemd-networkd-wait-online.service
chroot "$1" mktirfs -o /initramfs -m no -M no --include-modules=virtio_pci,virtio_blk "$(ls "$1/usr/lib/modules")"
"#,
};

/// Turns the archive `$1` into a disk, a kernel and an initramfs, with a new key for the user.
const PACK: &str = r#"
ssh-keygen -q -t ed25519 -N '' -f host-key
mkdir root && tar -xf "$1" --numeric-owner -C root
install -D -m 644 host-key.pub root/home/ann/.ssh/authorized_keys
cp root/boot/vmlinuz-* kernel && cp root/initramfs .
mke2fs -q -t ext4 -d root disk.raw 8G && rm -r root
"#;

/// Running hosts. Dropping the value ends them, and removes their network.
#[derive(Debug)]
pub struct VirtualHosts {
    pub network: String,
    pub addresses: Vec<String>,
    processes: Vec<Child>,
}

impl VirtualHosts {
    /// Starts hosts, and does not wait for them. The lab's files get `host-key`, and for each host `webN.log` with its
    /// console and `webN.pcap` with its packets.
    ///
    /// # Panics
    /// If they cannot be started.
    #[track_caller]
    pub fn start(lab: &Lab, count: u8) -> Self {
        let directory = PathBuf::from(&lab.files());
        Run::program("sh")
            .args(["-ec", PACK, "sh"])
            .args([IMAGE.build_archive()])
            .directory(&directory)
            .succeeds();
        let network = format!("{}-host", lab.cluster());
        let label = lab.label().expect("the store has a label");
        let created =
            engine::docker(["network", "create", "--internal", "--label", &label, &network])
                .succeeds();
        let attach =
            format!("#!/bin/sh\nip link set \"$1\" up master br-{}", &created.text()[..12]);
        Run::program("sh")
            .args(["-ec", r#"echo "$0" >attach; chmod +x attach"#, &attach])
            .directory(&directory)
            .succeeds();
        let subnet = engine::inspect("network", &network, "{{(index .IPAM.Config 0).Subnet}}");
        let (prefix, _) = subnet.rsplit_once('.').expect("the network has IPv4");
        let mut hosts = Self { network, addresses: Vec::new(), processes: Vec::new() };
        for number in 1..=count {
            let address = format!("{prefix}.10{number}");
            let kernel = format!(
                "root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off ip={address}::{prefix}.1:255.255.255.0::eth0:off"
            );
            let options = format!(
                "-machine q35 -accel tcg -m 1500 -nodefaults -display none -watchdog-action none -device virtio-rng-pci \
                 -serial file:web{number}.log -kernel kernel -initrd initramfs \
                 -drive file=disk.raw,format=raw,if=virtio,snapshot=on -netdev tap,id=n,script=./attach,downscript=no \
                 -device virtio-net-pci,netdev=n,mac=52:54:00:00:00:0{number} \
                 -object filter-dump,id=d,netdev=n,file=web{number}.pcap"
            );
            #[expect(clippy::disallowed_methods, reason = "the process must outlive this call")]
            let mut qemu = Command::new("qemu-system-x86_64");
            qemu.args(options.split(' ')).args(["-append", &kernel]).current_dir(&directory);
            hosts.processes.push(qemu.stdin(Stdio::null()).spawn().expect("QEMU starts"));
            hosts.addresses.push(address);
        }
        hosts
    }
}

impl Drop for VirtualHosts {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // It may have ended by itself.
            let _ = process.kill().and_then(|()| process.wait());
        }
        engine::remove("network", &self.network);
    }
}
