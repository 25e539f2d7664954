//! Installs the project's requirements on Debian or Ubuntu. Only Rust must be present.
//!
//! Checks run first, without a package manager, so a second run takes a moment. Existing programs
//! are never replaced.

pub(crate) mod apt;
mod backports;
mod engine;
mod root;
mod tools;

use std::path::Path;

use anyhow::{Result, bail};

pub(crate) use self::tools::{
    Tool, cargo_install, install_from_conda, install_wheels, prepare_pip, unpack_wheel,
};
use crate::run::{Work, find_program};

/// Options to skip requirements.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Skip a developer tool; test stages that use it fail
    #[arg(long, value_name = "TOOL")]
    pub(crate) without: Vec<Tool>,
    /// Skip requirements of tests and development
    #[arg(long)]
    pub(crate) only_to_run: bool,
}

/// A requirement on the host, and its Debian package.
struct Need {
    /// A program's name, or a file's path.
    what: &'static str,
    package: &'static str,
    /// Whether skep needs it to run clusters, as opposed to tests and building the ISO.
    to_run: bool,
}

const fn to_run(what: &'static str, package: &'static str) -> Need {
    Need { what, package, to_run: true }
}

const fn to_test(what: &'static str, package: &'static str) -> Need {
    Need { what, package, to_run: false }
}

/// QEMU for machines of this host's own architecture: the program, and the package.
const QEMU: Need = if cfg!(target_arch = "aarch64") {
    to_run("qemu-system-aarch64", "qemu-system-arm")
} else {
    to_run("qemu-system-x86_64", "qemu-system-x86")
};

/// All requirements except Docker.
const NEEDS: [Need; 30] = [
    to_run("mmdebstrap", "mmdebstrap"),
    // Images contain packages of Debian. On Ubuntu, mmdebstrap finds their keys with gpg.
    to_run("/usr/share/keyrings/debian-archive-keyring.gpg", "debian-archive-keyring"),
    to_run("gpg", "gpg"),
    to_run("newuidmap", "uidmap"),
    to_run("ssh", "openssh-client"),
    to_run("ssh-keygen", "openssh-client"),
    to_run("iptables", "iptables"),
    to_run("update-ca-certificates", "ca-certificates"),
    to_run("openssl", "openssl"),
    to_run("curl", "curl"),
    // The disks of virtual machines.
    QEMU,
    to_run("sqfstar", "squashfs-tools"),
    to_run("mke2fs", "e2fsprogs"),
    to_run("depmod", "kmod"),
    to_run("xz", "xz-utils"),
    to_run("zstd", "zstd"),
    // Tests run sshd as an ordinary user, on loopback.
    to_test("sshd", "openssh-server"),
    to_test("fish", "fish"),
    to_test("zsh", "zsh"),
    to_test("tcsh", "tcsh"),
    to_test("emacs", "emacs-nox"),
    to_test("time", "time"),
    to_test("ps", "procps"),
    to_test("wget", "wget"),
    // Tests scan the ports of hosts, and connect virtual ones to a bridge.
    to_test("nmap", "nmap"),
    to_test("ip", "iproute2"),
    // install.sh must run in its shell, too.
    to_test("busybox", "busybox"),
    // The benchmark's reference is built under fakeroot.
    to_test("fakeroot", "fakeroot"),
    to_test("xorriso", "xorriso"),
    to_test("mformat", "mtools"),
];

/// The browser for the dashboard's test. Ubuntu only has snaps, so the test is skipped there.
const BROWSER: [&str; 2] = ["chromium", "chromium-driver"];

/// Packages that create and test bootable ISOs, on architectures that support them.
const ISO_NEEDS: [Need; 5] = [
    to_test("grub-mkrescue", "grub-common"),
    to_test("/usr/lib/grub/i386-pc/moddep.lst", "grub-pc-bin"),
    to_test("/usr/lib/grub/x86_64-efi/moddep.lst", "grub-efi-amd64-bin"),
    to_test("mkfs.vfat", "dosfstools"),
    to_test("/usr/share/OVMF", "ovmf"),
];

/// Installs missing requirements, and prints what was installed.
pub(crate) async fn perform(work: &Work, options: &Options) -> Result<()> {
    let mut done = Vec::new();
    let mut packages = missing_packages(options, is_here);
    let state = engine::state(work).await?;
    if let engine::State::NotPermitted = state {
        bail!(
            "permission denied by the Docker Engine\n  \
             fix: sudo usermod -aG docker \"$USER\", then log in again (or: newgrp docker)"
        );
    }
    let engine_missing = find_program("dockerd").is_none();
    if matches!(state, engine::State::Silent) && engine_missing {
        packages.push("docker.io");
    }
    if find_program("docker").is_none() {
        packages.extend(apt::known_packages(work, &["docker-cli"]).await?);
    }
    if !options.only_to_run && find_program("chromedriver").is_none() {
        let there = apt::known_packages(work, &BROWSER).await?;
        if there == BROWSER {
            packages.extend(there);
        }
    }
    if !packages.is_empty() {
        apt::install(work, &packages, QEMU.package).await?;
    }
    if matches!(state, engine::State::Silent) {
        done.push(engine::start(work).await?);
    }
    if !options.only_to_run {
        for tool in Tool::ALL.into_iter().filter(|tool| !options.without.contains(tool)) {
            done.extend(tool.ensure_installed(work).await?);
        }
        done.extend(tools::install_axe(work).await?);
        done.extend(tools::install_optional(work).await?);
    }
    if done.is_empty() && packages.is_empty() {
        println!("   all requirements are installed");
    }
    for line in done {
        println!("   {line}");
    }
    Ok(())
}

/// Installs a program from the package of the same name, if it is missing.
pub(crate) async fn install_program(work: &Work, name: &str) -> Result<()> {
    install_missing(work, &[(name, name)]).await
}

/// Installs the packages of the programs and files that are missing.
pub(crate) async fn install_missing(work: &Work, needs: &[(&str, &str)]) -> Result<()> {
    let missing = needs.iter().filter(|(what, _)| !is_here(what)).map(|(_, package)| *package);
    let missing: Vec<_> = missing.collect();
    // All of QEMU's packages must have one version.
    let qemu = missing.iter().find(|package| package.starts_with("qemu-system"));
    let qemu = qemu.copied().unwrap_or(QEMU.package);
    if missing.is_empty() { Ok(()) } else { apt::install(work, &missing, qemu).await }
}

/// Whether QEMU for this host's architecture is installed.
pub(crate) fn has_qemu() -> bool {
    is_here(QEMU.what)
}

/// Whether a program or file exists on this machine.
fn is_here(what: &str) -> bool {
    if what.starts_with('/') { Path::new(what).exists() } else { find_program(what).is_some() }
}

fn missing_packages(options: &Options, there: impl Fn(&str) -> bool) -> Vec<&'static str> {
    let iso = ISO_NEEDS.iter().filter(|_| cfg!(target_arch = "x86_64"));
    let needs = NEEDS.iter().chain(iso).filter(|need| need.to_run || !options.only_to_run);
    let mut packages =
        needs.filter(|need| !there(need.what)).map(|need| need.package).collect::<Vec<_>>();
    packages.dedup();
    packages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_missing_is_asked_for_and_once() {
        let options = Options::default();
        let without_ssh = |program: &str| !program.starts_with("ssh");
        assert_eq!(missing_packages(&options, without_ssh), ["openssh-client", "openssh-server"]);
        assert_eq!(missing_packages(&options, |_| true), [""; 0]);
    }

    #[test]
    fn who_only_runs_skep_gets_no_shells_and_no_iso() {
        let options = Options { only_to_run: true, ..Options::default() };
        let packages = missing_packages(&options, |_| false);
        assert!(packages.contains(&"mmdebstrap") && packages.contains(&QEMU.package));
        assert!(!packages.contains(&"fish") && !packages.contains(&"grub-common"), "{packages:?}");
    }
}
