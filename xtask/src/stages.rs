//! `cargo xtask test`: the stages with their order and time limits.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use clap::ValueEnum;
use skep_process::Program;

use crate::{
    counts::{Counts, Runner},
    cross,
    e2e::{self, Preparation},
    nextest,
    run::{Work, human},
    scripts,
    setup::{self, Tool},
    skep, snapshots,
    summary::{self, Done, Row},
    tidy, times,
};

/// Options of the test run.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// The stages to run, in this order; all of them when none is named
    #[arg(value_name = "STAGE")]
    stages: Vec<Stage>,
    /// Run the stages after a failed one as well
    #[arg(long)]
    keep_going: bool,
    /// Fail where this host cannot check something, instead of skipping it
    #[arg(long)]
    strict: bool,
    /// The tests of the stage `unit`
    #[arg(skip)]
    unit: Selection,
    /// Options of the stage that needs machines
    #[arg(skip)]
    e2e: e2e::Options,
}

impl Options {
    /// Only the stage that needs machines.
    pub(crate) fn machines(e2e: e2e::Options) -> Self {
        Self { stages: vec![Stage::E2e], e2e, ..Self::default() }
    }

    /// The stages of `cargo xtask check`.
    pub(crate) fn quick(unit: Selection) -> Self {
        let stages = vec![Stage::Fmt, Stage::Typos, Stage::Tidy, Stage::Clippy, Stage::Unit];
        Self { stages, unit, ..Self::default() }
    }
}

/// A selection of the tests without machines.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Selection {
    #[default]
    All,
    /// Those of a nextest filterset.
    Filter(String),
    Nothing,
}

/// One stage of the test run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Stage {
    /// The machine has what the project needs
    Setup,
    /// The code is formatted
    Fmt,
    /// ShellCheck, ESLint, ruff and mypy have no warnings
    Scripts,
    /// The project follows its own rules
    Tidy,
    /// Dependencies have accepted licences, sources and no advisories
    Deny,
    /// There are no spelling mistakes
    Typos,
    /// The compiler and clippy have no warnings, also for examples
    Clippy,
    /// Clippy has no warnings for macOS and ARM Linux, if their targets are installed
    Cross,
    /// The tests that need no machine
    Unit,
    /// Parsers and the planner accept any input, for a minute
    Fuzz,
    /// No snapshot is pending or left over
    Snapshots,
    /// The documentation builds and its examples run
    Docs,
    /// Each crate can be packaged for a registry
    Package,
    /// The drivers' contract and the whole program, on real machines
    E2e,
}

/// Runs the stages and prints the table; the last line is `N passed, N failed`.
pub(crate) async fn perform(work: &Work, options: &Options) -> Result<()> {
    let all = Stage::value_variants();
    let stages = if options.stages.is_empty() { all } else { &options.stages };
    let mut rows = Vec::new();
    let mut preparation = None;
    for (at, stage) in stages.iter().enumerate() {
        let is_early = *stage != Stage::Setup && stages[at + 1..].contains(&Stage::E2e);
        if is_early && preparation.is_none() {
            preparation = Some(Preparation::start(work));
        }
        let started = Instant::now();
        println!("\n== {}: {}", stage.name(), stage.about());
        let mut done = Done::default();
        let result = async {
            if let Some(preparation) = preparation.take_if(|_| *stage == Stage::E2e) {
                preparation.finish().await?;
            }
            stage.run(work, options, &mut done).await?;
            if options.strict { done.require_all() } else { Ok(()) }
        };
        let result = result.await;
        let row =
            Row { stage: stage.name(), time: started.elapsed(), done, is_failed: result.is_err() };
        println!("== {}: {}, {}", row.stage, row.verdict(), human(row.time));
        rows.push(row);
        if let Err(error) = result {
            println!("{error:#}");
            if !options.keep_going || work.cancel.is_cancelled() {
                break;
            }
        }
    }
    if let Some(preparation) = preparation {
        preparation.abandon().await;
    }
    let not_run: Vec<_> = stages.iter().skip(rows.len()).map(|stage| stage.name()).collect();
    let distinct = rows.iter().filter(|row| !row.done.is_repetition);
    times::report(work, distinct.flat_map(|row| &row.done.tests))?;
    print!("{}", summary::format(&rows, &not_run));
    if rows.iter().any(|row| row.is_failed) { Err(Failed.into()) } else { Ok(()) }
}

/// The stages have printed their errors; `N passed, N failed` must stay the last line.
#[derive(Debug)]
pub(crate) struct Failed;

impl std::fmt::Display for Failed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a stage failed")
    }
}

impl std::error::Error for Failed {}

const MINUTE: Duration = Duration::from_secs(60);

/// Unlike `--tests`, this includes the tests with `test = false`, which need more than a plain `cargo test` may.
const ALL_TESTS: [&str; 3] = ["--lib", "--bin=xtask", "--test=*"];

impl Stage {
    fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    fn about(self) -> String {
        let value = self.to_possible_value();
        value.and_then(|value| value.get_help().map(ToString::to_string)).unwrap_or_default()
    }

    async fn run(self, work: &Work, options: &Options, done: &mut Done) -> Result<()> {
        match self {
            Self::Setup => setup::perform(work, &setup::Options::default()).await,
            Self::Fmt => run_cargo(work, &["fmt", "--all", "--check"], MINUTE).await,
            Self::Clippy => run_clippy(work).await,
            Self::Cross => cross::lint_targets(work, done).await,
            Self::Scripts => scripts::lint_scripts(work).await,
            Self::Tidy => tidy::perform(work, &tidy::Options::default()).await,
            Self::Deny => run_deny(work, done).await,
            Self::Typos => {
                let program = Program::new(Tool::Typos.find(work)?).directory(&work.root);
                work.shown(program, MINUTE, |_| {}).await
            }
            Self::Unit => run_unit(work, &options.unit, done).await,
            Self::Fuzz => run_fuzz(work, done).await,
            Self::Snapshots => snapshots::check(work),
            Self::Docs => run_docs(work, done).await,
            Self::Package => run_package(work).await,
            Self::E2e => {
                let strict = options.strict || options.e2e.strict;
                e2e::perform(work, &e2e::Options { strict, ..options.e2e.clone() }, done).await
            }
        }
    }
}

/// Returns the flags for lints. Only the pinned Rust denies them, because each newer one knows more.
async fn choose_lint_flags(work: &Work) -> Result<[&'static str; 2]> {
    let pinned = include_str!("../../.github/rust-version").trim();
    let (_, version) = work.ask(Program::new("rustc").arg("--version")).await?;
    let is_pinned = version.text().split_whitespace().nth(1) == Some(pinned);
    Ok(if is_pinned { ["-D", "warnings"] } else { ["--cap-lints", "warn"] })
}

async fn run_clippy(work: &Work) -> Result<()> {
    let [flag, level] = choose_lint_flags(work).await?;
    // The first selection lacks the tests with `test = false`, and Cargo cannot combine the two.
    for targets in ["--all-targets", "--test=*"] {
        let args = ["clippy", "--workspace", targets, "--locked", "--", flag, level];
        run_cargo(work, &args, 20 * MINUTE).await?;
    }
    Ok(())
}

/// Runs tests without machines. A run of all records the snapshots that they read.
async fn run_unit(work: &Work, selection: &Selection, done: &mut Done) -> Result<()> {
    // Many tests wait for a process or a timeout.
    let threads = 2 * thread::available_parallelism().map_or(1, usize::from);
    let program = nextest::run(work, &ALL_TESTS)?.arg(format!("--test-threads={threads}"));
    let program = match selection {
        Selection::All => snapshots::with_recording(work, program)?,
        Selection::Filter(filter) => program.args(["--filterset", filter]),
        Selection::Nothing => {
            done.is_skipped = true;
            done.skip("tests", "no file has changed; use --since for earlier commits");
            return Ok(());
        }
    };
    // Some tests run examples, which nextest would not build.
    let program = program.env("SKEP_BIN", skep::build(work, skep::Profile::Tests).await?);
    run_counted(work, Runner::Nextest, program, 30 * MINUTE, done).await
}

/// Runs the property tests of parsers and the planner with new input for a minute.
async fn run_fuzz(work: &Work, done: &mut Done) -> Result<()> {
    done.is_repetition = true;
    let begun = Instant::now();
    let tests = "test(/no_file_is_too_much|a_plan_leads|dotenv::tests::any_|any_version|any_log|any_objects|any_schedule|any_address_is_read|any_bytes_are_a_response|any_answer_only|any_rules|any_text/)";
    while begun.elapsed() < MINUTE {
        let program =
            nextest::run(work, &ALL_TESTS)?.args(["-E", tests]).env("PROPTEST_CASES", "5000");
        // Each round runs the same tests.
        done.counts = Counts::default();
        let round = run_counted(work, Runner::Nextest, program, 10 * MINUTE, done).await;
        // nextest counts the tests outside the filter as skipped.
        done.counts.skipped = 0;
        round?;
    }
    Ok(())
}

async fn run_cargo(work: &Work, args: &[&str], deadline: Duration) -> Result<()> {
    work.shown(work.cargo(args.iter().copied()), deadline, |_| {}).await
}

async fn run_counted(
    work: &Work,
    runner: Runner,
    program: Program,
    deadline: Duration,
    done: &mut Done,
) -> Result<()> {
    work.shown(program, deadline, |line| done.note_line(runner, line)).await
}

async fn run_deny(work: &Work, done: &mut Done) -> Result<()> {
    let deny = Tool::Deny.find(work)?;
    let program = |what: &[&str]| {
        Program::new(&deny).args(["--color", "never", "check"]).args(what).directory(&work.root)
    };
    work.shown(program(&["bans", "licenses", "sources"]), 5 * MINUTE, |_| {}).await?;
    let advisories = program(&["advisories"]).deadline(work.deadline(2 * MINUTE));
    let (status, output) = advisories.run_any(&work.cancel).await?;
    let said = String::from_utf8_lossy(&output.stderr);
    if status.success() {
        println!("   no advisories for dependencies");
        return Ok(());
    }
    if database_unreachable(&said) {
        done.skip("advisories", "cannot fetch their database");
        return Ok(());
    }
    bail!("dependencies have advisories:\n{}", said.trim());
}

/// Whether cargo-deny failed because it could not fetch the database of advisories.
fn database_unreachable(said: &str) -> bool {
    ["failed to fetch advisory database", "failed to load advisory database"]
        .iter()
        .any(|text| said.contains(text))
}

async fn run_docs(work: &Work, done: &mut Done) -> Result<()> {
    let tested = work.cargo(["test", "--doc", "--workspace", "--locked"]);
    run_counted(work, Runner::Libtest, tested, 20 * MINUTE, done).await?;
    let built = work.cargo(["doc", "--workspace", "--no-deps", "--locked"]);
    let strict = built.env("RUSTDOCFLAGS", choose_lint_flags(work).await?.join(" "));
    work.shown(strict, 10 * MINUTE, |_| {}).await
}

/// Packages the published crates without building them, which would compile all dependencies
/// again. `tidy` checks that they include no files from other folders.
async fn run_package(work: &Work) -> Result<()> {
    run_cargo(work, &["fetch", "--locked"], 5 * MINUTE).await?;
    // Without `--offline`, Cargo queries the registry for each package.
    let mut args =
        vec!["package", "--workspace", "--no-verify", "--allow-dirty", "--locked", "--offline"];
    for unpublished in ["xtask", "xtask-launcher", "skep-tests"] {
        args.extend(["--exclude", unpublished]);
    }
    run_cargo(work, &args, 5 * MINUTE).await
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_stage_has_a_name_and_says_what_it_is() {
        let names = Stage::value_variants().iter().map(|stage| stage.name());
        assert_eq!(names.collect::<BTreeSet<_>>().len(), Stage::value_variants().len());
        assert!(Stage::value_variants().iter().all(|stage| !stage.about().is_empty()));
    }

    #[test]
    fn a_missing_database_is_distinguished_from_an_advisory() {
        assert!(database_unreachable("[ERROR] failed to fetch advisory database https://…"));
        assert!(!database_unreachable("error[vulnerability]: a crate has a flaw"));
    }
}
