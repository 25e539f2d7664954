//! Requirements of tests, and skipping of tests that lack them.

use std::{collections::BTreeMap, io::Write as _, os::unix::net::UnixStream};

use libtest_mimic::{Failed, Trial};
use skep_tests::Run;

use crate::Test;

const LONG_TESTS: &str = include_str!("../../long.txt");

/// A requirement of a test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    /// A Docker Engine.
    Engine,
    /// The docker CLI.
    DockerCli,
    /// A docker CLI with the flags that skep has.
    RecentDockerCli,
    /// The permission to mount file systems in a namespace.
    Mounts,
    /// Docker Compose.
    Compose,
    /// An S3 server.
    Seaweedfs,
    /// The program of the release at this commit.
    EarlierRelease(&'static str),
    /// A Rust, a C library and an emulator for ARM64.
    ArmTools,
    /// QEMU for this host's architecture.
    Qemu,
    /// An x86-64 host, which boots from a disk through a BIOS.
    Pc,
    /// A root directory with the real VirtualBox.
    VirtualBox,
    /// Chromium, its driver, and the script that checks accessibility.
    Browser,
    /// Tools to create a root file system from Debian packages.
    Debootstrap,
    /// The files of `cargo xtask dist`.
    Release,
}

impl Need {
    /// Why it is missing; `None` if it is available.
    fn missing(self) -> Option<&'static str> {
        match self {
            Need::Engine => UnixStream::connect("/var/run/docker.sock")
                .is_err()
                .then_some("no Docker Engine answers at /var/run/docker.sock"),
            Need::DockerCli => {
                (!is_installed("docker")).then_some("the docker CLI is not installed")
            }
            Need::RecentDockerCli => (!is_installed("docker") || !crate::flags::is_cli_recent())
                .then_some("the docker CLI is not installed, or older than 26"),
            Need::Mounts => {
                (!can_mount()).then_some("this user may mount nothing, even in a namespace")
            }
            Need::Compose => (!crate::compose::program().is_file())
                .then_some("Compose is missing: `cargo xtask setup` installs it with micromamba"),
            Need::Seaweedfs => (!crate::production::locate_seaweedfs().is_file())
                .then_some("SeaweedFS is missing: `cargo xtask setup` installs it with micromamba"),
            Need::EarlierRelease(commit) => (!crate::production::locate_earlier_release(commit).is_file())
                .then_some("the earlier release is not built: `cargo xtask e2e` builds it in a clone with the whole history"),
            Need::ArmTools => (!crate::production::locate_arm_rust().is_dir() || !is_installed("qemu-aarch64-static"))
                .then_some("the tools for ARM64 are missing: `cargo xtask e2e` installs them with micromamba and apt"),
            Need::Qemu => (!is_installed(&format!("qemu-system-{}", std::env::consts::ARCH)))
                .then_some("QEMU is not installed"),
            Need::VirtualBox => crate::virtualbox::root()
                .is_none()
                .then_some("SKEP_VIRTUALBOX_ROOT names no root directory with VirtualBox in it"),
            Need::Browser => (!is_installed("chromedriver")
                || !crate::dashboard::browser::axe().is_file())
            .then_some("Chromium's driver or axe-core is missing: `cargo xtask setup` brings both"),
            Need::Debootstrap => {
                if !rustix::process::geteuid().is_root() {
                    Some("making a Debian host takes root here")
                } else {
                    (!is_installed("mmdebstrap")).then_some("mmdebstrap is not installed")
                }
            }
            Need::Release => crate::installed::release()
                .is_none()
                .then_some("no release to install: `cargo xtask e2e installed` builds one"),
            Need::Pc => (std::env::consts::ARCH != "x86_64").then_some("this is not a PC"),
        }
    }
}

/// Whether to run the long tests, and all cases of the others.
pub(crate) fn is_long() -> bool {
    is_set("SKEP_LONG")
}

#[expect(clippy::disallowed_methods, reason = "a test program is configured by its environment")]
fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some()
}

fn is_installed(program: &str) -> bool {
    let look = Run::program("sh").args(["-c", "command -v \"$1\"", "sh", program]);
    !look.ends().stdout.is_empty()
}

fn can_mount() -> bool {
    let mount = ["--mount", "--map-root-user", "mount", "-t", "tmpfs", "none", "/tmp"];
    is_installed("unshare") && Run::program("unshare").args(mount).ends().code == Some(0)
}

/// All tests, and one that fails if all others are skipped. That one prints the reasons.
pub(crate) fn trials(tests: Vec<Test>) -> Vec<Trial> {
    let long = LONG_TESTS.lines().filter(|line| !line.starts_with('#'));
    let long = Vec::from_iter(long.filter_map(|line| line.split(' ').next()));
    for name in &long {
        assert!(tests.iter().any(|test| test.name == *name), "long.txt: unknown test {name}");
    }
    let mut missing = BTreeMap::new();
    let mut reasons = Vec::new();
    let mut trials = Vec::new();
    for Test { name, needs, run } in tests {
        let is_left_out = long.contains(&name.as_str()) && !is_long() && !is_set("SKEP_NAMED");
        let lack =
            needs.iter().find_map(|need| *missing.entry(*need).or_insert_with(|| need.missing()));
        let reason = if is_left_out {
            Some("it runs by its name, or with `--long`")
        } else {
            lack.filter(|_| !is_set("SKEP_STRICT"))
        };
        let run = move || match lack {
            Some(lack) => Err(lack.into()),
            None => {
                run();
                Ok(())
            }
        };
        trials.push(Trial::test(&name, run).with_ignored_flag(reason.is_some()));
        reasons.push((name, reason));
    }
    trials.push(Trial::test("needs::something_runs", move || something_runs(&reasons)));
    trials
}

fn something_runs(reasons: &[(String, Option<&'static str>)]) -> Result<(), Failed> {
    for (name, reason) in reasons {
        if let Some(reason) = reason {
            writeln!(std::io::stderr(), "skipped: {name}: {reason}")?;
        }
    }
    if reasons.iter().all(|(_, reason)| reason.is_some()) {
        return Err("every test was skipped, so nothing was shown".into());
    }
    Ok(())
}
