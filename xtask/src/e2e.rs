//! `cargo xtask e2e`: runs tests on real machines, or only the tutorial's commands.

mod long_tools;
mod preparation;
mod report;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, bail};

pub(crate) use self::preparation::Preparation;
use crate::{
    counts::Runner,
    dist, images, leftovers, nextest,
    run::{TASK_TIMEOUT, Work},
    skep,
    summary::Done,
};

/// Time limit for the tests without `--long`.
const TESTS_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// Both programs share a run, so that tests of containers fill the waits for virtual machines.
const TARGETS: [&str; 6] = ["--test", "contract", "--test", "e2e", "--profile", "machines"];

/// Slots with `--long`, whose tests start more machines: one test of virtual machines, and another.
const LONG_SLOTS: usize = 5;

/// Options to select tests.
#[derive(Debug, Default, Clone, clap::Args)]
pub(crate) struct Options {
    /// Run only tests whose name contains this text, also long ones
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
    /// Add the tests of tests/long.txt, and run all cases of the others
    #[arg(long)]
    pub(crate) long: bool,
    /// Fail a test whose requirements this host lacks, instead of skipping it
    #[arg(long)]
    pub(crate) strict: bool,
    /// Run only one of several parts of the tests, such as 2/6
    #[arg(long, value_name = "N/M")]
    pub(crate) part: Option<String>,
    /// Slots for tests; most take two [default: 6, or 5 with --long]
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
    fn is_all(&self) -> bool {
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
        arguments.extend(self.part.iter().map(|part| format!("--partition=count:{part}")));
        arguments.extend(self.names.iter().cloned());
        arguments
    }

    /// The slots, unless those of `.config/nextest.toml` apply.
    fn slots(&self) -> Option<usize> {
        self.jobs.or(self.long.then_some(LONG_SLOTS))
    }

    /// Environment variables for the tests.
    fn environment(&self) -> Vec<(&'static str, String)> {
        let chapter = self.chapter.iter().map(|title| ("SKEP_CHAPTER", title.clone()));
        let keep = self.keep.then(|| ("SKEP_KEEP", "1".to_owned()));
        let long = self.long.then(|| ("SKEP_LONG", "1".to_owned()));
        let named = (!self.is_all()).then(|| ("SKEP_NAMED", "1".to_owned()));
        let strict = self.strict.then(|| ("SKEP_STRICT", "1".to_owned()));
        chapter.chain(keep).chain(long).chain(named).chain(strict).collect()
    }
}

/// Runs the tests of `options`.
pub(crate) async fn perform(work: &Work, options: &Options, done: &mut Done) -> Result<()> {
    let binary = skep::build(work, skep::Profile::Tests).await?;
    let mut program = nextest::run(work, &TARGETS)?.args(options.filter());
    program = program.args(options.slots().map(|slots| format!("--test-threads={slots}")));
    program = program.env("SKEP_BIN", &binary);
    if let Some(release) = prepare(work, options, &binary).await? {
        program = program.env("SKEP_DIST", release);
    }
    for (name, value) in options.environment() {
        program = program.env(name, value);
    }
    report::remove_reports(work);
    let line = |line: &str| done.note_line(Runner::Nextest, line);
    let running =
        work.shown(program, if options.long { TASK_TIMEOUT } else { TESTS_TIMEOUT }, line);
    let tested = if options.keep { running.await } else { without_leftovers(work, running).await };
    report::print_report(work)?;
    tested
}

/// Builds the files that the tests share, side by side, so that no test spends its time limit on
/// them. Returns the directory of a release, if a test installs one.
async fn prepare(work: &Work, options: &Options, binary: &Path) -> Result<Option<PathBuf>> {
    if options.long || !options.is_all() {
        for (test, commit) in long_tools::EARLIER_RELEASES {
            if is_selected(work, options, test).await? {
                long_tools::build_earlier_release(work, commit).await?;
            }
        }
        if is_selected(work, options, "the_manuals_dumps").await? {
            crate::images::build_mariadb(work).await?;
        }
        if is_selected(work, options, "reaches_an_arm_host").await? {
            long_tools::install_arm_tools(work).await?;
        }
    }
    let release = async {
        if !is_selected(work, options, "installed::").await? {
            return Ok(None);
        }
        dist::for_tests(work, options.long).await.map(Some)
    };
    // Named tests build the guest systems that they need.
    let guests =
        async { if options.is_all() { dist::guests::build(work, binary).await } else { Ok(()) } };
    let images = images::build_all(work, |line| println!("   {line}"));
    let (release, ..) = tokio::try_join!(release, guests, images)?;
    Ok(release)
}

/// Whether `options` select a test with this text in its name, even one that is then skipped.
async fn is_selected(work: &Work, options: &Options, text: &str) -> Result<bool> {
    let list = nextest::list(work, &TARGETS)?;
    let list = list.args(["--run-ignored", "all"]).args(options.filter());
    let mut is_listed = false;
    let line = |line: &str| is_listed |= line.contains(text);
    work.told(list, TASK_TIMEOUT, line).await?;
    Ok(is_listed)
}

/// Runs tests, and fails if they leave objects on this host.
async fn without_leftovers(work: &Work, tests: impl Future<Output = Result<()>>) -> Result<()> {
    let before = leftovers::everything(work).await?;
    let tested = tests.await;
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
