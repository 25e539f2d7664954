//! The guest systems of a release, which `skep up` downloads instead of building its own.

use std::{
    fs,
    io::{BufReader, ErrorKind},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use ruzstd::decoding::StreamingDecoder;
use skep_process::Program;

use crate::{
    run::Work,
    setup,
    skep::{self, Profile},
};

/// Time limit for building and compressing a guest system.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// The kinds of guest systems in a release. Containers come first, because quick tests need no others.
pub(super) const KINDS: &[&str] = &["container", "vm", "iso"];

/// Returns the file name of a guest system for this host's architecture.
pub(super) fn name_archive(kind: &str) -> String {
    format!("skep-guest-{kind}-{}.tar.zst", std::env::consts::ARCH)
}

/// Builds the guest systems that tests share: for containers, and for virtual machines if this host has QEMU.
pub(crate) async fn build(work: &Work, skep: &Path) -> Result<()> {
    let build = Program::new(skep).args(["os", "build"]).args(setup::has_qemu().then_some("--vm"));
    work.shown(build.env("SKEP_HOME", shared_store(work)?), EXPORT_TIMEOUT, |_| {}).await
}

/// Exports a guest system to `dist`.
pub(crate) async fn export(work: &Work, dist: &Path, kind: &str) -> Result<()> {
    export_with(work, &dist.join(name_archive(kind)), kind, &[]).await
}

/// Exports a guest system to a file, with options of `skep os export`.
pub(crate) async fn export_with(
    work: &Work,
    file: &Path,
    kind: &str,
    options: &[&str],
) -> Result<()> {
    let export = Program::new(skep::build(work, Profile::Dev).await?)
        .args(["os", "export"])
        .args((kind != "container").then(|| format!("--{kind}")))
        .args(options)
        .arg(file)
        .env("SKEP_HOME", shared_store(work)?);
    work.shown(export, EXPORT_TIMEOUT, |_| {}).await
}

/// Refuses the archive of another distribution: a released program only looks for Debian's guest system.
pub(super) fn require_debian(archive: &Path) -> Result<()> {
    let release =
        read_release(archive).with_context(|| format!("cannot read {}", archive.display()))?;
    if !release.starts_with("Debian ") {
        bail!(
            "{} contains {release}, but a released skep only uses Debian\n  \
             fix: build the release on Debian, or with `.github/in-debian`",
            archive.display()
        );
    }
    Ok(())
}

/// Reads the distribution's release from the manifest, which is the archive's first file.
fn read_release(archive: &Path) -> Result<String> {
    let mut tar =
        tar::Archive::new(StreamingDecoder::new(BufReader::new(fs::File::open(archive)?))?);
    let manifest: serde_json::Value =
        serde_json::from_reader(tar.entries()?.next().context("it is empty")??)?;
    Ok(manifest["release"].as_str().context("its manifest has no release")?.to_owned())
}

/// A store that shares guest systems with the tests.
fn shared_store(work: &Work) -> Result<PathBuf> {
    let home = work.target().join("tmp/release-store");
    let systems = work.target().join("tmp/guest-systems");
    for directory in [&home, &systems] {
        fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
    }
    match symlink(&systems, home.join("os")) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => {
            Err(error).context("cannot link the guest systems")
        }
        _ => Ok(home),
    }
}

#[cfg(test)]
mod tests {
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    use super::*;

    #[test]
    fn only_a_debian_guest_is_released() {
        let home = tempfile::tempdir().unwrap();
        let check = |release: &str| {
            let manifest = format!(r#"{{"release": "{release}"}}"#);
            let mut header = tar::Header::new_gnu();
            header.set_size(manifest.len() as u64);
            let mut tar = tar::Builder::new(Vec::new());
            tar.append_data(&mut header, "manifest.json", manifest.as_bytes()).unwrap();
            let mut frame =
                compress_to_vec(&tar.into_inner().unwrap()[..], CompressionLevel::Fastest);
            // The window of an export, 2^26 bytes (RFC 8878, 3.1.1.1.2).
            frame[5] = (26 - 10) << 3;
            fs::write(home.path().join("guest.tar.zst"), frame).unwrap();
            require_debian(&home.path().join("guest.tar.zst"))
        };
        check("Debian trixie").unwrap();
        let error = check("Ubuntu noble").unwrap_err().to_string();
        assert!(error.contains("contains Ubuntu noble") && error.contains("fix: "), "{error}");
    }
}
