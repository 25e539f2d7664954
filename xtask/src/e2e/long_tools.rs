//! The tools that only one long test needs each. They take minutes and gigabytes, so `cargo xtask setup` leaves them out.

use std::{fs, time::Duration};

use anyhow::Result;
use skep_process::Program;

use crate::{
    run::{Work, find_program},
    setup::{self, apt},
};

/// The tests that need an earlier release: the last one whose nodes run shell scripts, and the last one with editions.
pub(super) const EARLIER_RELEASES: [(&str, &str); 2] = [
    ("earlier_release_changes_over", "91d833e6"),
    ("the_safe_defaults_lose_no_request", "4984af69"),
];

/// conda-forge has no library for musl, so the test links with Debian's glibc.
const ARM_RUST: [&str; 2] = ["rust=1.94.0", "rust-std-aarch64-unknown-linux-gnu=1.94.0"];
const ARM_PACKAGES: [&str; 3] =
    ["gcc-aarch64-linux-gnu", "libc6-dev-arm64-cross", "qemu-user-static"];

const BUILD_TIMEOUT: Duration = Duration::from_secs(45 * 60);

/// Builds an earlier release, unless the clone lacks its commit. The test is skipped then.
pub(super) async fn build_earlier_release(work: &Work, commit: &str) -> Result<()> {
    let program = work.target().join(format!("tools/skep-{commit}"));
    let find = Program::new("git").args(["cat-file", "-e", commit]).directory(&work.root);
    if program.is_file() || !work.ask(find).await?.0.success() {
        return Ok(());
    }
    let source = program.with_extension("source");
    fs::create_dir_all(&source)?;
    let script = r#"git -C "$1" archive "$2" | tar -x && cargo build --locked --target-dir target --package skep-cli"#;
    let build = Program::new("sh").args(["-c", script, "sh"]).arg(&work.root).arg(commit);
    work.shown(build.directory(&source), BUILD_TIMEOUT, |_| {}).await?;
    fs::rename(source.join("target/debug/skep"), program)?;
    Ok(fs::remove_dir_all(source)?)
}

/// Installs what builds and runs programs for ARM64, if this host has micromamba.
pub(super) async fn install_arm_tools(work: &Work) -> Result<()> {
    let folder = work.target().join("tools/arm-rust");
    if folder.is_dir() || find_program("micromamba").is_none() {
        return Ok(());
    }
    apt::install(work, &ARM_PACKAGES, "").await?;
    setup::install_from_conda(work, &ARM_RUST, &folder).await
}
