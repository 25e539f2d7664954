//! `cargo xtask e2e`: runs tests on real machines, or only the tutorial's commands.

mod report;

use std::{path::PathBuf, time::Duration};

use anyhow::{Result, bail};

use crate::{
    counts::{Counts, Runner},
    dist, images, leftovers, nextest,
    run::{TASK_TIMEOUT, Work},
    skep,
};

/// Time limit for the tests without `--long`.
const TESTS_TIMEOUT: Duration = Duration::from_secs(45 * 60);

/// Options to select tests.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Run only tests whose name contains this text, also weekly ones
    #[arg(value_name = "TEST")]
    pub(crate) names: Vec<String>,
    /// Run only the documented walkthrough, with this driver
    #[arg(long, value_enum)]
    pub(crate) driver: Option<Driver>,
    /// Run only the walkthrough with the commands of this program
    #[arg(long, value_enum)]
    pub(crate) voice: Option<Voice>,
    /// Run only the walkthrough, up to the chapter whose title contains this text
    #[arg(long, value_name = "TITLE")]
    pub(crate) chapter: Option<String>,
    /// Keep the walkthrough's cluster
    #[arg(long)]
    pub(crate) keep: bool,
    /// Add the weekly tests, and run all cases of the others
    #[arg(long)]
    pub(crate) long: bool,
    /// Number of concurrent tests [default: 2]
    #[arg(long, short, value_name = "N")]
    pub(crate) jobs: Option<usize>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum Driver {
    Container,
    Qemu,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum Voice {
    /// `skep …`
    Skep,
    /// `docker-machine …` and `docker …`
    Docker,
}

impl Options {
    /// Whether all tests are selected.
    pub(crate) fn is_all(&self) -> bool {
        self.names.is_empty() && !self.is_walkthrough()
    }

    fn is_walkthrough(&self) -> bool {
        self.driver.is_some() || self.voice.is_some() || self.chapter.is_some() || self.keep
    }

    /// nextest's arguments that select the tests.
    fn filter(&self) -> Vec<String> {
        let mut arguments = Vec::new();
        if self.is_walkthrough() {
            let voice = match self.voice {
                None => "[a-z]*",
                Some(Voice::Skep) => "skeps",
                Some(Voice::Docker) => "dockers",
            };
            let driver = match self.driver {
                None => "[a-z]*",
                Some(Driver::Container) => "containers",
                Some(Driver::Qemu) => "qemu",
            };
            let filter = format!("test(/^documented::in_{voice}_words_on_{driver}$/)");
            arguments.extend(["--filterset".into(), filter]);
        }
        arguments.extend(self.names.iter().cloned());
        arguments
    }

    /// Environment variables for the tests.
    fn environment(&self) -> Vec<(&'static str, String)> {
        let chapter = self.chapter.iter().map(|title| ("SKEP_CHAPTER", title.clone()));
        let keep = self.keep.then(|| ("SKEP_KEEP", "1".to_owned()));
        let long = self.long.then(|| ("SKEP_LONG", "1".to_owned()));
        let named = (!self.is_all()).then(|| ("SKEP_NAMED", "1".to_owned()));
        chapter.chain(keep).chain(long).chain(named).collect()
    }
}

/// Runs the tests of `options`, and prints their durations.
pub(crate) async fn end_to_end(work: &Work, options: &Options, counts: &mut Counts) -> Result<()> {
    images::perform(work).await?;
    let release = if is_selected(work, options, "installed::").await? {
        Some(dist::for_tests(work, options.long).await?)
    } else {
        None
    };
    report::remove_reports(work);
    let mut tests = Vec::new();
    let tested = on_machines(work, "e2e", options, release, counts, |line| {
        tests.extend(report::Test::in_line(line));
    });
    let tested = tested.await;
    report::print_report(work, tests)?;
    tested
}

/// Whether `options` select a test with this text in its name, even one that is then skipped.
async fn is_selected(work: &Work, options: &Options, text: &str) -> Result<bool> {
    let list = nextest::list(work, &["--test", "e2e", "--profile", "machines"])?;
    let list = list.args(["--run-ignored", "all"]).args(options.filter());
    let mut is_listed = false;
    let line = |line: &str| is_listed |= line.contains(text);
    work.told(list, TASK_TIMEOUT, line).await?;
    Ok(is_listed)
}

/// Runs selected tests on real machines.
pub(crate) async fn some_of_e2e(work: &Work, options: &Options) -> Result<()> {
    end_to_end(work, options, &mut Counts::default()).await
}

/// Runs a target of the package `tests/` on real machines, with the files of a `release`, then checks for leftovers, unless the
/// machines are kept.
pub(crate) async fn on_machines(
    work: &Work,
    target: &str,
    options: &Options,
    release: Option<PathBuf>,
    counts: &mut Counts,
    mut seen: impl FnMut(&str),
) -> Result<()> {
    let binary = skep::build(work, skep::Profile::Tests).await?;
    let before = leftovers::everything(work).await?;
    let program = nextest::run(work, &["--test", target, "--profile", "machines"])?;
    let jobs = options.jobs.map(|jobs| format!("--test-threads={jobs}"));
    let program = program.args(options.filter()).args(jobs).env("SKEP_BIN", &binary);
    let program =
        options.environment().into_iter().fold(program, |run, (name, value)| run.env(name, value));
    let program = release.into_iter().fold(program, |run, files| run.env("SKEP_DIST", files));
    let line = |line: &str| {
        seen(line);
        *counts = *counts + Counts::in_line(Runner::Nextest, line).unwrap_or_default();
    };
    let longest = if options.long { TASK_TIMEOUT } else { TESTS_TIMEOUT };
    let tested = work.shown(program, longest, line).await;
    if options.keep {
        return tested;
    }
    let left = match leftovers::everything(work).await {
        Ok(after) => leftovers::compare(&before, &after),
        Err(error) => Err(error),
    };
    match (tested, left) {
        (Ok(()), left) => left,
        (Err(tested), Ok(())) => Err(tested),
        (Err(tested), Err(left)) => bail!("{tested:#}\n{left:#}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_driver_and_a_voice_are_one_test() {
        let options =
            Options { driver: Some(Driver::Qemu), voice: Some(Voice::Skep), ..Options::default() };
        assert_eq!(
            options.filter(),
            ["--filterset", "test(/^documented::in_skeps_words_on_qemu$/)"]
        );
        assert!(!options.is_all() && Options::default().is_all());
    }

    #[test]
    fn only_long_lengthens_named_tests() {
        let variables = |options: Options| -> Vec<_> {
            options.environment().into_iter().map(|(name, _)| name).collect()
        };
        let named = || Options { names: vec!["interrupted".into()], ..Options::default() };
        assert_eq!(variables(Options::default()), [""; 0]);
        assert_eq!(variables(named()), ["SKEP_NAMED"]);
        assert_eq!(variables(Options { long: true, ..named() }), ["SKEP_LONG", "SKEP_NAMED"]);
    }
}
