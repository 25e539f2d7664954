//! `cargo xtask differences`: compares the requests of the docker CLI and skep for the same
//! `service create` and `service update` commands, which cover docker's help. Both use a fake
//! manager; no machines are created.

use std::time::Duration;

use anyhow::Result;

use crate::{nextest, run::Work, skep};

/// Time limit, also for a busy host.
const RUN_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// Runs the comparison with all commands.
pub(crate) async fn perform(work: &Work) -> Result<()> {
    let binary = skep::build(work, skep::Profile::Dev).await?;
    let tests =
        ["--test", "e2e", "--profile", "machines", "--no-capture", "-E", "test(/^flags::/)"];
    let program = nextest::run(work, &tests)?
        .env("SKEP_BIN", binary)
        .env("SKEP_STRICT", "1")
        .env("SKEP_EVERY_LINE", "1");
    work.shown(program, RUN_TIMEOUT, |_| {}).await
}
