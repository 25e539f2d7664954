//! The project's development tasks, one subcommand each: `cargo xtask --help`.
//!
//! Continuous integration only runs these subcommands, so its results can be reproduced on any
//! machine. `setup` installs the requirements of the others; `test` and `demo` call it.
//!
//! **Never here:** code that users of skep need; that belongs in the crates.
//!
//! **Start reading** at [`stages`] for the stages of `cargo xtask test`, at [`tidy`] for the
//! project's rules, and at [`run`] for starting programs.

#![expect(clippy::print_stdout, reason = "the tasks print to the user's terminal")]
#![expect(
    clippy::disallowed_methods,
    reason = "a binary: it may read the environment and the clock; programs are started in run.rs only"
)]

mod bench;
mod check;
mod counts;
mod cross;
mod demo;
mod differences;
mod dist;
mod e2e;
mod images;
mod lab;
mod leftovers;
mod nextest;
mod record;
mod run;
mod scripts;
mod setup;
mod skep;
mod snapshots;
mod stages;
mod summary;
mod tidy;
mod times;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::run::Work;

#[derive(Debug, Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", about = "skep's development tasks")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Debug, Subcommand)]
enum Task {
    /// Install the project's requirements on this machine
    Setup(setup::Options),
    /// Run the walkthrough on a new cluster, and leave the cluster running
    Demo(demo::Options),
    /// Run the quick checks, and the tests of changed crates
    Check(check::Options),
    /// Run `setup`, then all checks and tests
    Test(stages::Options),
    /// Run only the tests on real machines
    E2e(e2e::Options),
    /// Run scenarios on a host like those of users
    Lab(lab::Options),
    /// Measure skep against hand-written scripts and its limits
    Bench(bench::Options),
    /// Compare the service commands of docker and skep
    Differences,
    /// Build container images for tests and the demo in target/images
    Images,
    /// Record the README's animation from a real run
    Record,
    /// Check project rules that lints cannot express
    Tidy(tidy::Options),
    /// Build the files of a release in target/dist
    Dist(dist::Options),
}

fn main() -> ExitCode {
    let task = Arguments::parse().task;
    let result = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(anyhow::Error::from)
        .and_then(|runtime| runtime.block_on(perform(task)));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        // The stages have printed their errors. Programs read the last line.
        Err(error) if error.is::<stages::Failed>() => ExitCode::FAILURE,
        Err(error) => {
            println!("\nerror: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn perform(task: Task) -> anyhow::Result<()> {
    let work = Work::new()?;
    work.stop_on_interrupt();
    match task {
        Task::Setup(options) => setup::perform(&work, &options).await,
        Task::Demo(options) => demo::perform(&work, &options).await,
        Task::Check(options) => check::perform(&work, &options).await,
        Task::Test(options) => stages::perform(&work, &options).await,
        Task::E2e(options) => stages::perform(&work, &stages::Options::machines(options)).await,
        Task::Lab(options) => lab::perform(&work, &options).await,
        Task::Bench(options) => bench::perform(&work, &options).await,
        Task::Differences => differences::perform(&work).await,
        Task::Images => images::perform(&work).await.map(drop),
        Task::Tidy(options) => tidy::perform(&work, &options).await,
        Task::Record => record::perform(&work).await,
        Task::Dist(options) => dist::perform(&work, &options).await,
    }
}
