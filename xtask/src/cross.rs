//! Lints the libraries and programs for other hosts.

use std::{path::Path, time::Duration};

use anyhow::Result;
use skep_process::Program;

use crate::{run::Work, summary::Done};

const TARGETS: [&str; 2] = ["aarch64-apple-darwin", "aarch64-unknown-linux-gnu"];

const CLIPPY_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// Runs clippy for each target whose standard library is installed.
pub(crate) async fn lint_targets(work: &Work, done: &mut Done) -> Result<()> {
    for target in TARGETS {
        if !is_installed(work, target).await? {
            done.skip(target, &format!("install it with `rustup target add {target}`"));
            continue;
        }
        let clippy = work
            .cargo([
                "clippy",
                "--workspace",
                "--locked",
                "--target",
                target,
                "--",
                "-D",
                "warnings",
            ])
            // Clippy links nothing, so ring's C code needs no compiler for the target.
            .env(format!("CC_{target}"), "true")
            .env(format!("AR_{target}"), "true");
        work.shown(clippy, CLIPPY_TIMEOUT, |_| {}).await?;
    }
    done.is_skipped = done.skipped_parts == TARGETS;
    Ok(())
}

async fn is_installed(work: &Work, target: &str) -> Result<bool> {
    let rustc = Program::new("rustc").args(["--print", "target-libdir", "--target", target]);
    let (_, directory) = work.ask(rustc.directory(&work.root)).await?;
    Ok(Path::new(&directory.text()).is_dir())
}
