//! Packages for Debian and Fedora. Their metadata is in `crates/skep-cli/Cargo.toml`.

use std::{path::Path, time::Duration};

use anyhow::Result;
use skep_process::Program;

use super::tools;
use crate::run::Work;

/// `skep_VERSION_ARCH.deb`, with Debian's name of the architecture. Fast compression makes a
/// larger package.
pub(super) async fn build_deb(work: &Work, date: u64, is_fast: bool) -> Result<()> {
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let file = format!("skep_{}_{architecture}.deb", env!("CARGO_PKG_VERSION"));
    let deb = Program::new(tools::install(work, tools::DEB).await?)
        .args(["deb", "--no-build", "--no-strip", "--package", "skep-cli"])
        // cargo-deb's own code is not optimized.
        .args(["--compress-system", if is_fast { "--fast" } else { "--quiet" }])
        // Without the revision, which is for changes of the packaging alone.
        .args(["--deb-revision", ""]);
    run_packager(work, deb, &file, date).await
}

/// `skep-VERSION-1.ARCH.rpm`.
pub(super) async fn build_rpm(work: &Work, date: u64) -> Result<()> {
    let file = format!("skep-{}-1.{}.rpm", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH);
    let rpm = Program::new(tools::install(work, tools::RPM).await?)
        .args(["generate-rpm", "--package", "crates/skep-cli", "--auto-req", "no"])
        .arg("--target-dir")
        .arg(work.target());
    run_packager(work, rpm, &file, date).await
}

async fn run_packager(work: &Work, program: Program, file: &str, date: u64) -> Result<()> {
    // Recommended packages differ.
    let program = if cfg!(target_arch = "aarch64") {
        program.args(["--variant", "aarch64"])
    } else {
        program
    };
    let program = program
        .arg("--output")
        .arg(work.target().join("dist").join(Path::new(file)))
        .env("SOURCE_DATE_EPOCH", date.to_string())
        .directory(&work.root);
    work.shown(program, Duration::from_secs(300), |_| {}).await
}
