//! The duration of each test: all of them in `target/e2e/tests.json`, and the longest in the summary.

use std::fs;

use anyhow::{Context as _, Result};
use serde::Serialize;

use crate::run::Work;

/// The number of tests that the summary names.
const LONGEST: usize = 10;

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

/// Records the durations, and prints the longest.
pub(crate) fn report<'a>(work: &Work, tests: impl Iterator<Item = &'a Test>) -> Result<()> {
    let mut tests = Vec::from_iter(tests);
    if tests.is_empty() {
        return Ok(());
    }
    tests.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
    // nextest lists failed tests again at the end.
    tests.dedup();
    println!("\nthe longest tests, in seconds");
    for test in tests.iter().take(LONGEST) {
        println!("{:>7.1}  {}", test.seconds, test.name);
    }
    let directory = work.target().join("e2e");
    fs::create_dir_all(&directory).context("cannot create the reports' directory")?;
    fs::write(directory.join("tests.json"), serde_json::to_string_pretty(&tests)?)
        .context("cannot write the durations")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_is_known_by_its_line() {
        let line = "        PASS [  88.009s] (1/46) skep-tests::e2e images::loaded_once";
        let test = Test { name: "images::loaded_once".into(), passed: true, seconds: 88.009 };
        assert_eq!(Test::in_line(line), Some(test));
        assert!(!Test::in_line("FAIL [   1.0s] (2/2) skep-tests::e2e a::b").unwrap().passed);
        assert_eq!(Test::in_line("     Summary [  95.417s] 1 test run: 0 passed"), None);
    }
}
