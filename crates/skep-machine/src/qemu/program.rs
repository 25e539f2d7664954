//! QEMU's version and features.

use std::path::{Path, PathBuf};

use skep_os::vm;
use skep_process::{ProcessError, Program};
use tokio_util::sync::CancellationToken;

/// The oldest supported QEMU: that of Ubuntu 22.04.
pub(super) const OLDEST: (u32, u32) = (6, 2);

/// The architecture of this host and its machines, as Rust names it.
pub(super) const ARCHITECTURE: &str = std::env::consts::ARCH;

pub(super) fn default_binary() -> PathBuf {
    format!("qemu-system-{ARCHITECTURE}").into()
}

pub(super) fn how_to_install() -> String {
    let package = if ARCHITECTURE == "aarch64" { "qemu-system-arm" } else { "qemu-system-x86" };
    format!(
        "install it with `apt-get install --no-install-recommends {package}`, or choose one \
             with --qemu-binary"
    )
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Qemu {
    /// The version, as QEMU prints it: `10.0.2`.
    pub(super) version: String,
    /// The supported types of networks.
    pub(super) netdevs: Vec<String>,
}

impl Qemu {
    /// Queries the program's version and networks.
    pub(super) async fn query(
        binary: &Path,
        cancel: &CancellationToken,
    ) -> Result<Self, ProcessError> {
        let (version, netdevs) = tokio::try_join!(
            Program::new(binary).arg("-version").run(cancel),
            // QEMU for ARM has no default machine.
            Program::new(binary).args(["-netdev", "help", "-machine", "none"]).run(cancel),
        )?;
        Ok(Self {
            version: parse_version(&version.text()).unwrap_or_default().to_owned(),
            netdevs: parse_netdevs(&netdevs.text()),
        })
    }

    /// Whether machines can mount directories of this host.
    pub(super) async fn has_directories(binary: &Path, cancel: &CancellationToken) -> bool {
        Program::new(binary).args(["-device", "virtio-9p-pci,help"]).run(cancel).await.is_ok()
    }

    /// Whether QEMU is at least of this version, or its version is unknown.
    pub(super) fn is_at_least(&self, oldest: (u32, u32)) -> bool {
        let mut numbers = self.version.split('.').map(|part| part.parse::<u32>().ok());
        match (numbers.next().flatten(), numbers.next().flatten()) {
            (Some(major), Some(minor)) => (major, minor) >= oldest,
            _ => true,
        }
    }

    /// Returns the processor of emulated machines. QEMU before 8.1 does not know all features that it must disable.
    pub(super) fn emulated_cpu(&self) -> String {
        let all = vm::emulated_cpu(ARCHITECTURE).split(',');
        let known = |name: &&str| self.is_at_least((8, 1)) || !["-fsrs", "-fzrm"].contains(name);
        all.filter(known).collect::<Vec<_>>().join(",")
    }

    /// Returns the types of networks in `needed` that QEMU does not support.
    pub(super) fn missing_netdevs<'a>(&self, needed: &[&'a str]) -> Vec<&'a str> {
        let has = |name: &&str| self.netdevs.iter().any(|other| other == name);
        needed.iter().copied().filter(|name| !has(name)).collect()
    }
}

/// The machine types of a QEMU, as it lists them:
///
/// ```text
/// q35                  Standard PC (Q35 + ICH9, 2009) (alias of pc-q35-10.0)
/// pc-q35-10.0          Standard PC (Q35 + ICH9, 2009)
/// ```
#[derive(Debug)]
pub(super) struct MachineTypes(String);

impl MachineTypes {
    pub(super) async fn query(
        binary: &Path,
        cancel: &CancellationToken,
    ) -> Result<Self, ProcessError> {
        let listed = Program::new(binary).args(["-machine", "help"]).run(cancel).await?;
        Ok(Self(listed.text()))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.lines().any(|line| line.split_whitespace().next() == Some(name))
    }

    /// Whether new machines have this type.
    pub(super) fn is_usual(&self, name: &str) -> bool {
        let alias = format!("(alias of {name})");
        self.0.lines().any(|line| line.ends_with(&alias))
    }
}

/// Parses the version in `QEMU emulator version 10.0.2 (Debian 1:10.0.2+ds-2)`.
fn parse_version(text: &str) -> Option<&str> {
    let after = text.split_once("version ")?.1;
    after.split(|c: char| !c.is_ascii_digit() && c != '.').next().filter(|text| !text.is_empty())
}

/// Parses a heading and one name per line.
fn parse_netdevs(text: &str) -> Vec<String> {
    let lines = text.lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.contains(' ')).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn qemu(version: &str) -> Qemu {
        Qemu { version: version.into(), netdevs: vec!["socket".into(), "user".into()] }
    }

    #[test]
    fn a_version_is_read_from_what_distributions_print() {
        let version = |text| parse_version(text).unwrap();
        let debian =
            "QEMU emulator version 10.0.2 (Debian 1:10.0.2+ds-2+deb13u1~bpo12+1)\nCopyright";
        assert_eq!(version(debian), "10.0.2");
        assert_eq!(version("QEMU emulator version 9.1.50 (v9.1.0-1234-gdeadbeef-dirty)"), "9.1.50");
        assert_eq!(version("QEMU emulator version 8.2.2\n"), "8.2.2");
        assert_eq!(parse_version("bash: no such thing"), None);
    }

    #[test]
    fn an_old_one_is_too_old() {
        let is_new_enough = |version| qemu(version).is_at_least(OLDEST);
        assert!(is_new_enough("6.2.0") && is_new_enough("10.0.2"));
        assert!(!is_new_enough("6.1.99") && !is_new_enough("5.2.0"));
        assert!(is_new_enough(""));
    }

    #[test]
    fn the_type_of_new_machines_is_the_one_with_an_alias() {
        let types = MachineTypes(
            "Supported machines are:\n\
             pc-q35-7.2           Standard PC (Q35 + ICH9, 2009)\n\
             q35                  Standard PC (Q35 + ICH9, 2009) (alias of pc-q35-10.0)\n\
             pc-q35-10.0          Standard PC (Q35 + ICH9, 2009)\n"
                .into(),
        );
        assert!(types.has("pc-q35-7.2") && !types.has("pc-q35-7"));
        assert!(types.is_usual("pc-q35-10.0") && !types.is_usual("pc-q35-7.2"));
    }

    #[test]
    fn an_old_one_is_not_asked_to_leave_out_what_it_does_not_know() {
        assert_eq!(qemu("8.1.0").emulated_cpu(), vm::emulated_cpu(ARCHITECTURE));
        assert!(!qemu("7.2.22").emulated_cpu().contains("fsrs"));
    }

    #[test]
    fn networks_that_are_missing_are_named() {
        let text = "Available netdev backend types:\nsocket\nstream\nhubport\ntap\nl2tpv3\n";
        let netdevs = parse_netdevs(text);
        assert_eq!(netdevs, ["socket", "stream", "hubport", "tap", "l2tpv3"]);
        let qemu = Qemu { version: "10.0.2".into(), netdevs };
        assert_eq!(qemu.missing_netdevs(&["user", "socket"]), ["user"]);
    }
}
