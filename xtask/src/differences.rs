//! `cargo xtask differences`: compares the requests of the docker CLI and skep for the same
//! `service create` and `service update` commands, which cover docker's help. Both use a fake
//! manager; no machines are created.

use std::time::Duration;

use anyhow::Result;

use crate::{run::Work, setup::Tool, skep};

/// Time limit, also for a busy host.
const RUN_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// Runs the comparison with all commands.
pub(crate) async fn perform(work: &Work) -> Result<()> {
    Tool::Nextest.find(work)?;
    let binary = skep::build(work, skep::Profile::Dev).await?;
    let test =
        ["--package", "skep-tests", "--test", "conformance", "--no-capture", "-E", "test(flags::)"];
    let program = work
        .cargo([&["nextest", "run", "--locked", "--profile", "differences"][..], &test].concat())
        .env("SKEP_BIN", binary)
        .env("SKEP_EVERY_LINE", "1");
    work.shown(program, RUN_TIMEOUT, |_| {}).await
}
