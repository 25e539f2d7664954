//! The complete definition of a guest, and its digest.

use sha2::{Digest, Sha256};

use crate::source::{Distribution, Release};

/// Counts the releases of skep that changed the guest system. Archives of earlier revisions are accepted, so skep must
/// keep working with their guests.
pub(crate) const REVISION: u32 = 1;

/// Packages of every guest, besides the essential ones and apt.
const PACKAGES: [&str; 13] = [
    "ca-certificates",
    "docker-registry",
    "docker.io",
    "iproute2",
    "iptables",
    "kmod",
    "nginx",
    "openssh-server",
    "openssl",
    "procps",
    "runit",
    "socat",
    "sudo",
];

/// Packages that do not exist in Ubuntu, or are part of others there: the engine's command-line
/// client, and `sysusers` without systemd.
const DEBIAN_PACKAGES: [&str; 2] = ["docker-cli", "systemd-standalone-sysusers"];

/// Paths that dpkg does not unpack: documentation, translations, character sets other than UTF-8,
/// and unused programs (the older shims, containerd's own client, the engine's setup without root).
const EXCLUDED: [&str; 12] = [
    "/usr/share/doc/*",
    "/usr/share/info/*",
    "/usr/share/lintian/*",
    "/usr/share/locale/*",
    "/usr/share/man/*",
    "/usr/share/docker.io/contrib/*",
    "/usr/share/bash-completion/*",
    "/usr/lib/*/gconv/*",
    "/usr/bin/containerd-shim",
    "/usr/bin/containerd-shim-runc-v1",
    "/usr/bin/containerd-stress",
    "/usr/bin/ctr",
];

/// Exceptions from the excluded paths: licenses must be included.
const INCLUDED: [&str; 1] = ["/usr/share/doc/*/copyright"];

/// One of skep's own files in the guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GuestFile {
    /// Absolute path in the guest.
    pub path: &'static str,
    /// The mode: 0o755.
    pub mode: u32,
    pub content: &'static str,
}

macro_rules! guest_file {
    ($mode:literal, $path:literal, $source:literal) => {
        GuestFile { path: $path, mode: $mode, content: include_str!(concat!("../guest/", $source)) }
    };
}

/// The program in the guest that completes the file system after the installation.
pub(crate) const SETUP: &str = "/usr/lib/skep/setup";

const FILES: [GuestFile; 35] = [
    guest_file!(0o755, "/usr/sbin/skep-init", "skep-init"),
    guest_file!(0o755, "/usr/lib/skep/apply-seed", "apply-seed"),
    guest_file!(0o644, "/usr/lib/skep/boot-settings", "boot-settings"),
    guest_file!(0o755, "/usr/lib/skep/choose-iptables", "choose-iptables"),
    guest_file!(0o644, "/usr/lib/skep/devices", "devices"),
    guest_file!(0o755, "/usr/lib/skep/await-socket", "await-socket"),
    guest_file!(0o755, "/usr/lib/skep/forward-dns", "forward-dns"),
    guest_file!(0o644, "/usr/lib/skep/host-gateway", "host-gateway"),
    guest_file!(0o644, "/usr/lib/skep/host-modules", "host-modules"),
    guest_file!(0o644, "/usr/lib/skep/identity", "identity"),
    guest_file!(0o644, "/usr/lib/skep/image-store", "image-store"),
    guest_file!(0o644, "/usr/lib/skep/inherit-mtu", "inherit-mtu"),
    guest_file!(0o644, "/usr/lib/skep/open-tls", "open-tls"),
    guest_file!(0o755, "/usr/lib/skep/setup", "setup"),
    guest_file!(0o755, "/etc/sv/clock/run", "sv/clock/run"),
    guest_file!(0o755, "/etc/sv/containerd/run", "sv/containerd/run"),
    guest_file!(0o755, "/etc/sv/containerd/log/run", "sv/containerd/log/run"),
    guest_file!(0o644, "/etc/sv/containerd/log/config", "sv/containerd/log/config"),
    guest_file!(0o755, "/etc/sv/control/run", "sv/control/run"),
    guest_file!(0o755, "/etc/sv/control/log/run", "sv/control/log/run"),
    guest_file!(0o644, "/etc/sv/control/log/config", "sv/control/log/config"),
    guest_file!(0o755, "/etc/sv/docker/run", "sv/docker/run"),
    guest_file!(0o755, "/etc/sv/docker/control/t", "sv/docker/control/t"),
    guest_file!(0o755, "/etc/sv/docker/log/run", "sv/docker/log/run"),
    guest_file!(0o644, "/etc/sv/docker/log/config", "sv/docker/log/config"),
    guest_file!(0o755, "/etc/sv/ports/run", "sv/ports/run"),
    guest_file!(0o755, "/etc/sv/sshd/run", "sv/sshd/run"),
    guest_file!(0o755, "/etc/sv/sshd/log/run", "sv/sshd/log/run"),
    guest_file!(0o644, "/etc/sv/sshd/log/config", "sv/sshd/log/config"),
    guest_file!(0o755, "/etc/sv/tls/run", "sv/tls/run"),
    guest_file!(0o755, "/etc/sv/tls/log/run", "sv/tls/log/run"),
    guest_file!(0o644, "/etc/sv/tls/log/config", "sv/tls/log/config"),
    guest_file!(0o644, "/etc/containerd/config.toml", "containerd/config.toml"),
    guest_file!(0o644, "/etc/ssh/sshd_config", "sshd_config"),
    guest_file!(0o440, "/etc/sudoers.d/skep", "sudoers"),
];

/// A guest's definition for one release and architecture.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definition {
    release: Release,
    architecture: String,
    /// The engine instead of the release's own.
    pub(crate) engine: Option<skep_model::EngineVersion>,
}

impl Definition {
    /// The definition for a release and an architecture (Debian's name: `amd64`, `arm64`).
    pub fn new(release: Release, architecture: impl Into<String>) -> Self {
        Self { release, architecture: architecture.into(), engine: None }
    }

    /// The release the guest is built from.
    pub fn release(&self) -> &Release {
        &self.release
    }

    /// The guest's architecture, with Debian's name.
    pub fn architecture(&self) -> &str {
        &self.architecture
    }

    /// The packages to install besides the essential ones, sorted.
    pub fn packages(&self) -> Vec<&'static str> {
        let mut packages = PACKAGES.to_vec();
        if self.release.distribution == Distribution::Debian {
            packages.extend(DEBIAN_PACKAGES);
        }
        packages.sort_unstable();
        packages
    }

    /// skep's own files in the guest.
    pub(crate) fn files(&self) -> &'static [GuestFile] {
        &FILES
    }

    /// dpkg options in the format of `dpkg.cfg`.
    pub(crate) fn dpkg_options(&self) -> Vec<String> {
        let exclude = EXCLUDED.iter().map(|path| format!("path-exclude={path}"));
        let include = INCLUDED.iter().map(|path| format!("path-include={path}"));
        exclude.chain(include).collect()
    }

    /// The SHA-256 of everything above, in hex. The packages' source is not included: two mirrors
    /// of a release result in the same guest.
    pub fn digest(&self) -> String {
        let mut parts = vec![self.release.to_string(), self.architecture.clone()];
        parts.extend(self.packages().into_iter().map(Into::into));
        parts.extend(self.dpkg_options().iter().map(ToString::to_string));
        for file in self.files() {
            parts.extend([file.path.into(), format!("{:o}", file.mode), file.content.into()]);
        }
        parts.extend(self.engine.map(Into::into));
        digest_parts(parts)
    }
}

/// The SHA-256 of `parts`. Each is preceded by its length, so that different lists never have the
/// same input.
pub(crate) fn digest_parts<T: AsRef<str>>(parts: impl IntoIterator<Item = T>) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.as_ref().len() as u64).to_be_bytes());
        hash.update(part.as_ref());
    }
    to_hex(&hash.finalize())
}

/// Bytes as lower-case hexadecimal digits.
pub(crate) fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn debian(suite: &str) -> Release {
        Release { distribution: Distribution::Debian, suite: suite.into() }
    }

    #[test]
    fn the_digest_tells_releases_and_architectures_apart() {
        let trixie = Definition::new(debian("trixie"), "amd64");
        assert_eq!(trixie.digest(), Definition::new(debian("trixie"), "amd64").digest());
        assert_eq!(trixie.digest().len(), 64);
        assert_ne!(trixie.digest(), Definition::new(debian("forky"), "amd64").digest());
        assert_ne!(trixie.digest(), Definition::new(debian("trixie"), "arm64").digest());
        let noble = Release { distribution: Distribution::Ubuntu, suite: "noble".into() };
        assert!(!Definition::new(noble, "amd64").packages().contains(&"docker-cli"));
    }

    #[test]
    fn every_file_is_in_place_and_every_program_runs() {
        let definition = Definition::new(debian("trixie"), "amd64");
        for file in definition.files() {
            assert!(file.path.starts_with('/'), "{}", file.path);
            assert!(file.content.ends_with('\n'), "{}", file.path);
            assert_eq!(
                file.mode & 0o111 != 0,
                file.content.starts_with("#!/bin/sh\n"),
                "{}",
                file.path
            );
        }
        assert!(definition.files().iter().any(|file| file.path == crate::container::ENTRYPOINT));
        assert!(definition.files().iter().any(|file| file.path == SETUP));
    }
}
