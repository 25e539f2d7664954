//! A lab's host while it runs. It forgets all changes to its disk when it ends.

use std::{
    fs,
    net::{Ipv4Addr, TcpListener},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, anyhow};
use skep_process::Program;

use super::LAB_TIMEOUT;
use crate::run::Work;

/// Time limit for a boot.
const BOOT_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// Interval between logins to a host that boots.
const LOGIN_INTERVAL: Duration = Duration::from_secs(3);

/// Prints the ID of the boot once all services have started.
const AWAIT_BOOT: &str =
    "systemctl is-system-running --wait >/dev/null; cat /proc/sys/kernel/random/boot_id";

/// QEMU's `-cpu` for emulation, with AMD's virtualization. It has no known flaws and no wide vectors, because
/// mitigations and those instructions are slow when emulated.
const EMULATED_PROCESSOR: &str = "qemu64,+svm,+npt,+ssse3,+sse4.1,+sse4.2,+popcnt,+rdtscp,+rdrand,+x2apic,+pdpe1gb,\
    +aes,+pclmulqdq,+bmi1,+bmi2,+adx,+fsgsbase,+arat";

const KERNEL_OPTIONS: &str = "root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off nowatchdog tsc=reliable \
    init_on_alloc=0";

/// Switches processes less often, because an emulator forgets its address translations each time.
const LENGTHEN_TIME_SLICE: &str = "sudo sh -ec 'cd /sys/kernel/debug/sched
    echo 16000000 >base_slice_ns; echo NO_WAKEUP_PREEMPTION >features'";

pub(super) struct Host {
    folder: PathBuf,
    port: u16,
    pub(super) is_emulated: bool,
}

impl Host {
    /// Prepares the login to the host whose files are in `folder`.
    pub(super) fn new(folder: &Path) -> Result<Self> {
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
        let host = Self { folder: folder.to_owned(), port, is_emulated: !has_nested_kvm() };
        // skep only logs in to an engine's host whose key is known. A new disk has another key.
        let known_hosts = folder.join("known_hosts");
        fs::write(&known_hosts, "")?;
        let config = format!(
            "Host lab\nHostName 127.0.0.1\nPort {port}\nUser dev\nIdentityFile \"{}\"\nIdentitiesOnly yes\n\
             BatchMode yes\nStrictHostKeyChecking accept-new\nUserKnownHostsFile \"{}\"\nLogLevel error\n\
             ConnectTimeout 60\n",
            folder.join("key").display(),
            known_hosts.display()
        );
        fs::write(host.ssh_config(), config)?;
        Ok(host)
    }

    /// The file with which `ssh -F FILE lab` logs in.
    pub(super) fn ssh_config(&self) -> PathBuf {
        self.folder.join("ssh_config")
    }

    pub(super) fn describe_login(&self) -> String {
        format!("ssh -F {} lab", self.ssh_config().display())
    }

    /// Runs the host until this future is dropped. Returns why it ended before that.
    pub(super) async fn boot(&self, work: &Work, emulated_options: &str) -> anyhow::Error {
        let processor = match self.is_emulated {
            // With more than one emulated processor, nested machines are slower.
            true => ["-accel", "tcg,tb-size=1024", "-cpu", EMULATED_PROCESSOR, "-smp", "1"],
            false => ["-accel", "kvm", "-cpu", "host", "-smp", "4"],
        };
        let network = format!(
            "user,id=n,restrict=on,net=10.0.9.0/24,hostfwd=tcp:127.0.0.1:{}-10.0.9.15:22",
            self.port
        );
        let kernel =
            [KERNEL_OPTIONS, if self.is_emulated { emulated_options } else { "" }].join(" ");
        let qemu = Program::new("qemu-system-x86_64")
            .args(["-machine", "q35", "-m", "6G", "-nodefaults", "-display", "none"])
            .args(processor)
            // systemd arms the chipset's watchdog for a reboot, which an emulated one can miss.
            .args(["-watchdog-action", "none", "-serial", "file:console.log"])
            .args(["-kernel", "kernel", "-initrd", "initramfs", "-append", &kernel])
            .args(["-drive", "file=disk.raw,format=raw,if=virtio,snapshot=on"])
            .args(["-drive", "file=payload.tar,format=raw,if=virtio,readonly=on"])
            .args(["-netdev", &network, "-device", "virtio-net-pci,netdev=n"])
            .args(["-device", "virtio-rng-pci"])
            .directory(&self.folder)
            .deadline(LAB_TIMEOUT);
        match qemu.run(&work.cancel).await {
            Ok(_) => anyhow!("the host has stopped: see {}/console.log", self.folder.display()),
            Err(error) => error.into(),
        }
    }

    /// Waits until the host has booted, and returns the ID of that boot, which differs from `previous`.
    pub(super) async fn wait_for_boot(
        &self,
        work: &Work,
        previous: Option<&str>,
    ) -> Result<String> {
        let wait = async {
            loop {
                let login = self.ssh(AWAIT_BOOT).deadline(BOOT_TIMEOUT);
                let (status, output) = login.run_any(&work.cancel).await?;
                if status.success() && Some(&*output.text()) != previous {
                    if self.is_emulated {
                        self.run(work, LENGTHEN_TIME_SLICE).await?;
                    }
                    return Ok(output.text());
                }
                tokio::time::sleep(LOGIN_INTERVAL).await;
            }
        };
        let late = || anyhow!("the host did not boot: see {}/console.log", self.folder.display());
        tokio::time::timeout(BOOT_TIMEOUT, wait).await.map_err(|_| late())?
    }

    pub(super) async fn reboot(&self, work: &Work) -> Result<()> {
        let previous = self.wait_for_boot(work, None).await?;
        // The connection may end before the command does.
        self.ssh("sudo systemctl reboot").deadline(BOOT_TIMEOUT).run_any(&work.cancel).await?;
        self.wait_for_boot(work, Some(&previous)).await.map(drop)
    }

    /// Runs a command line as the ordinary user, and shows its output.
    pub(super) async fn run(&self, work: &Work, command: &str) -> Result<()> {
        work.told(self.ssh(command), LAB_TIMEOUT, |line| println!("   {line}")).await
    }

    fn ssh(&self, command: &str) -> Program {
        Program::new("ssh").arg("-F").arg(self.ssh_config()).args(["lab", command])
    }
}

/// Whether this user can run virtual machines with KVM that can run further ones.
fn has_nested_kvm() -> bool {
    let nests = |module| {
        let setting = fs::read_to_string(format!("/sys/module/{module}/parameters/nested"));
        setting.is_ok_and(|setting| matches!(setting.trim(), "1" | "Y"))
    };
    let is_open = fs::OpenOptions::new().write(true).open("/dev/kvm").is_ok();
    is_open && ["kvm_intel", "kvm_amd"].into_iter().any(nests)
}
