//! Runs an ARM build of skep with QEMU's user-mode emulation. It builds an ARM guest system, and boots it with this
//! machine's own QEMU for ARM, so that the guests are emulated only once.

use std::{fs, path::Path, time::Instant};

use anyhow::Result;
use skep_process::Program;

use super::LAB_TIMEOUT;
use crate::{
    run::{Work, human},
    setup,
};

const TARGET: &str = "aarch64-unknown-linux-gnu";

/// Programs and files, with their packages.
const NEEDS: [(&str, &str); 5] = [
    ("aarch64-linux-gnu-gcc", "gcc-aarch64-linux-gnu"),
    ("/usr/aarch64-linux-gnu/include/stdio.h", "libc6-dev-arm64-cross"),
    ("qemu-aarch64-static", "qemu-user-static"),
    ("qemu-system-aarch64", "qemu-system-arm"),
    ("arch-test", "arch-test"),
];

pub(super) async fn run_scenario(work: &Work) -> Result<()> {
    setup::install_missing(work, &NEEDS).await?;
    let folder = work.target().join("lab/arm64");
    fs::create_dir_all(&folder)?;
    let build = work
        .cargo(["build", "--locked", "--package", "skep-cli", "--bin", "skep", "--target", TARGET])
        .env("CARGO_TARGET_DIR", &folder)
        .env("CC_aarch64_unknown_linux_gnu", NEEDS[0].0)
        .env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", NEEDS[0].0);
    work.shown(build, LAB_TIMEOUT, |_| {}).await?;
    let started = Instant::now();
    let scenario = Program::new("bash")
        .arg(work.root.join("xtask/src/lab/arm64.sh"))
        .arg(folder.join(Path::new(TARGET).join("debug/skep")))
        .arg(folder.join("store"));
    work.shown(scenario, LAB_TIMEOUT, |_| {}).await?;
    println!("\narm64  {}", human(started.elapsed()));
    Ok(())
}
