//! `cargo xtask e2e`: runs tests on real machines, or only the tutorial's commands, and reports
//! durations.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

use crate::run::Work;

/// Options to select tests.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Run only tests whose name contains this text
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
    /// Run long tests, too, which other tests cover in part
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

    /// Whether tests of a module may be selected. Names can be parts of `MODULE::TEST`.
    pub(crate) fn may_run(&self, module: &str) -> bool {
        let module_in = |name: &String| name.starts_with(module) || module.contains(name.as_str());
        !self.is_walkthrough() && (self.names.is_empty() || self.names.iter().any(module_in))
    }

    fn is_walkthrough(&self) -> bool {
        self.driver.is_some() || self.voice.is_some() || self.chapter.is_some() || self.keep
    }

    /// nextest's arguments for the selected tests.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let mut arguments = Vec::new();
        if let Some(jobs) = self.jobs {
            arguments.extend(["--test-threads".into(), jobs.to_string()]);
        }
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
    pub(crate) fn environment(&self) -> Vec<(&'static str, String)> {
        let chapter = self.chapter.iter().map(|title| ("SKEP_CHAPTER", title.clone()));
        let keep = self.keep.then(|| ("SKEP_KEEP", "1".to_owned()));
        // Run tests that were selected by name, even if they take long.
        let long = (self.long || !self.is_all()).then(|| ("SKEP_LONG", "1".to_owned()));
        chapter.chain(keep).chain(long).collect()
    }
}

/// A test's line: `PASS [  12.345s] (3/46) skep-tests::e2e images::loaded_once`.
#[derive(Debug, PartialEq, Serialize)]
pub(crate) struct Test {
    name: String,
    passed: bool,
    seconds: f64,
}

impl Test {
    /// Parses a line of nextest with a test's result.
    pub(crate) fn in_line(line: &str) -> Option<Self> {
        let (verdict, rest) = line.trim().split_once('[')?;
        let passed = match verdict.trim() {
            "PASS" => true,
            "FAIL" | "TIMEOUT" | "SIGKILL" | "ABORT" => false,
            _ => return None,
        };
        let (seconds, rest) = rest.split_once("s]")?;
        let name = rest.split_whitespace().last()?.to_owned();
        Some(Self { name, passed, seconds: seconds.trim().parse().ok()? })
    }
}

/// The result of a run through the document, as written by the test.
#[derive(Debug, Deserialize)]
struct Walk {
    driver: String,
    words: String,
    chapters: Vec<Chapter>,
    skipped: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Chapter {
    chapter: String,
    passed: bool,
    seconds: f64,
}

/// Removes the reports of earlier runs.
pub(crate) fn remove_reports(work: &Work) {
    // The directory may not exist.
    let _ = fs::remove_dir_all(work.target().join("e2e"));
}

/// Prints the walkthrough's chapters by driver and program, and the slowest tests. Also writes
/// them as JSON; nextest writes JUnit XML.
pub(crate) fn print_report(work: &Work, mut tests: Vec<Test>) -> Result<()> {
    let directory = work.target().join("e2e");
    fs::create_dir_all(&directory).context("cannot make the reports' directory")?;
    print!("{}", format_table(&read_walks(&directory)?));
    tests.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
    // nextest lists failed tests again at the end.
    tests.dedup_by(|one, other| one.name == other.name);
    println!("\nwhere the time went, in seconds");
    for test in tests.iter().take(12) {
        println!("{:>7.1}  {}", test.seconds, test.name);
    }
    let report = directory.join("tests.json");
    let text = serde_json::to_string_pretty(&tests).context("cannot write the report")?;
    fs::write(&report, text).context("cannot write the report")?;
    let junit = work.target().join("nextest/machines/junit.xml");
    // The directory does not exist if no test began.
    let _ = fs::copy(junit, directory.join("junit.xml"));
    println!(
        "\nreports and logs: {}",
        directory.strip_prefix(&work.root).unwrap_or(&directory).display()
    );
    Ok(())
}

fn read_walks(directory: &Path) -> Result<Vec<Walk>> {
    let mut walks = Vec::new();
    for entry in fs::read_dir(directory).context("cannot list the reports")? {
        let path = entry.context("cannot list the reports")?.path();
        if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("walkthrough-")) {
            let text = fs::read_to_string(&path).context("cannot read a report")?;
            let walk = serde_json::from_str(&text);
            walks.push(walk.with_context(|| format!("invalid report {}", path.display()))?);
        }
    }
    walks
        .sort_by(|one: &Walk, other| (&one.driver, &one.words).cmp(&(&other.driver, &other.words)));
    Ok(walks)
}

/// A row for each chapter, with a column for each run.
fn format_table(walks: &[Walk]) -> String {
    let mut chapters: Vec<&str> = Vec::new();
    let mut cells = BTreeMap::new();
    for (column, walk) in walks.iter().enumerate() {
        for one in &walk.chapters {
            if !chapters.contains(&one.chapter.as_str()) {
                chapters.push(&one.chapter);
            }
            let verdict = if one.passed { "passed" } else { "FAILED" };
            let cell = format!("{verdict} {:>6.1} s", one.seconds);
            cells.insert((one.chapter.as_str(), column), cell);
        }
    }
    if walks.is_empty() {
        return String::new();
    }
    let mut text = format!("\n{:<28}", "docs/tutorial.md");
    walks
        .iter()
        .for_each(|walk| text += &format!("{:<20}", format!("{}, {}", walk.driver, walk.words)));
    for chapter in chapters {
        text += &format!("\n{chapter:<28}");
        for column in 0..walks.len() {
            let cell = cells.get(&(chapter, column)).map_or("not run", String::as_str);
            text += &format!("{cell:<20}");
        }
    }
    for (walk, reason) in walks.iter().filter_map(|walk| Some((walk, walk.skipped.as_ref()?))) {
        text += &format!("\nskipped on {}, {}: {reason}", walk.driver, walk.words);
    }
    text.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_through_the_document_is_a_column() {
        let walk = |driver: &str, passed, skipped: Option<&str>| Walk {
            driver: driver.into(),
            words: "skep".into(),
            chapters: vec![Chapter { chapter: "Machines".into(), passed, seconds: 2.25 }],
            skipped: skipped.map(str::to_owned),
        };
        let mut other = walk("qemu", false, None);
        other.chapters.push(Chapter { chapter: "A service".into(), passed: true, seconds: 10.0 });
        let text = format_table(&[walk("container", true, Some("no mesh")), other]);
        let expected = [
            "",
            "docs/tutorial.md            container, skep     qemu, skep",
            "Machines                    passed    2.2 s     FAILED    2.2 s",
            "A service                   not run             passed   10.0 s",
            "skipped on container, skep: no mesh",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
        assert_eq!(format_table(&[]), "");
    }

    #[test]
    fn a_test_is_known_by_its_line() {
        let line = "        PASS [  88.009s] (1/46) skep-tests::e2e images::loaded_once";
        let test = Test { name: "images::loaded_once".into(), passed: true, seconds: 88.009 };
        assert_eq!(Test::in_line(line), Some(test));
        assert!(!Test::in_line("FAIL [   1.0s] (2/2) skep-tests::e2e a::b").unwrap().passed);
        assert_eq!(Test::in_line("     Summary [  95.417s] 1 test run: 0 passed"), None);
    }

    #[test]
    fn a_driver_and_a_voice_are_one_test() {
        let options =
            Options { driver: Some(Driver::Qemu), voice: Some(Voice::Skep), ..Options::default() };
        assert_eq!(
            options.arguments(),
            ["--filterset", "test(/^documented::in_skeps_words_on_qemu$/)"]
        );
        assert!(!options.is_all() && Options::default().is_all());
        assert!(!options.may_run("installed") && Options::default().may_run("installed"));
        let named = |name: &str| Options { names: vec![name.into()], ..Options::default() };
        assert!(
            named("installed::from_a").may_run("installed") && !named("hosts").may_run("installed")
        );
    }
}
