//! The table at the end of a run: what each stage did, and what it skipped.

use std::time::Duration;

use anyhow::{Result, bail};

use crate::{
    counts::{Counts, Runner},
    run::human,
    times::Test,
};

/// What a stage did.
#[derive(Debug, Default)]
pub(crate) struct Done {
    pub(crate) counts: Counts,
    pub(crate) tests: Vec<Test>,
    /// Whether its tests are among those of another stage.
    pub(crate) is_repetition: bool,
    /// Whether it checked nothing.
    pub(crate) is_skipped: bool,
    /// The parts that it did not check.
    pub(crate) skipped_parts: Vec<&'static str>,
}

impl Done {
    /// Notes the results in a line of a test runner.
    pub(crate) fn note_line(&mut self, runner: Runner, line: &str) {
        self.counts = self.counts + Counts::in_line(runner, line).unwrap_or_default();
        self.tests.extend(Test::in_line(line));
    }

    /// Reports a part that is not checked, now and in the table.
    pub(crate) fn skip(&mut self, part: &'static str, reason: &str) {
        println!("   skipped {part}: {reason}");
        self.skipped_parts.push(part);
    }

    /// Fails if a part was skipped.
    pub(crate) fn require_all(&self) -> Result<()> {
        if !self.skipped_parts.is_empty() {
            bail!("--strict allows no skipped check: {}", self.skipped_parts.join(", "));
        }
        Ok(())
    }
}

/// A stage that has ended.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) stage: String,
    pub(crate) time: Duration,
    pub(crate) done: Done,
    pub(crate) is_failed: bool,
}

impl Row {
    /// The result in one word.
    pub(crate) fn verdict(&self) -> &'static str {
        if self.is_failed {
            "FAILED"
        } else if self.done.is_skipped {
            "skipped"
        } else if self.done.skipped_parts.is_empty() {
            "ok"
        } else {
            "partial"
        }
    }

    fn details(&self) -> String {
        let Counts { passed, failed, skipped } = self.done.counts;
        if !self.done.skipped_parts.is_empty() {
            format!("not checked: {}", self.done.skipped_parts.join(", "))
        } else if self.done.counts == Counts::default() {
            String::new()
        } else {
            format!("{passed} passed, {failed} failed, {skipped} skipped")
        }
    }

    /// Its share of the last line. A stage that failed without a failed test counts as one, so that
    /// `0 failed` always means success.
    fn share(&self) -> Counts {
        let counts = if self.done.is_repetition { Counts::default() } else { self.done.counts };
        Counts { failed: counts.failed.max(u64::from(self.is_failed)), ..counts }
    }
}

/// The table, whose last line is `N passed, N failed`.
pub(crate) fn format(rows: &[Row], not_run: &[String]) -> String {
    let line = |stage: &str, verdict: &str, time: &str, details: &str| {
        format!("{}\n", format!("{stage:<10} {verdict:<7} {time:>12}   {details}").trim_end())
    };
    let mut text = "\n".to_owned();
    for row in rows {
        text += &line(&row.stage, row.verdict(), &human(row.time), &row.details());
    }
    for stage in not_run {
        text += &line(stage, "not run", "", "");
    }
    text += &line("all", "", &human(rows.iter().map(|row| row.time).sum()), "");
    let Counts { passed, failed, .. } = rows.iter().map(Row::share).sum();
    format!("{text}{passed} passed, {failed} failed\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(stage: &str, done: Done) -> Row {
        Row { stage: stage.into(), time: Duration::from_secs(20), done, is_failed: false }
    }

    fn counted(passed: u64, failed: u64) -> Done {
        Done { counts: Counts { passed, failed, skipped: 0 }, ..Done::default() }
    }

    #[test]
    fn skipped_work_is_not_ok_and_repeated_tests_count_once() {
        let without = |part| Done { skipped_parts: vec![part], ..Done::default() };
        let rows = [
            row("cross", Done { is_skipped: true, ..without("aarch64-apple-darwin") }),
            row("deny", without("advisories")),
            row("unit", counted(10, 0)),
            row("fuzz", Done { is_repetition: true, ..counted(6, 0) }),
            row("docs", counted(3, 0)),
        ];
        let is_whole = rows.each_ref().map(|row| row.done.require_all().is_ok());
        assert_eq!(is_whole, [false, false, true, true, true]);
        let expected = [
            "",
            "cross      skipped       20.0 s   not checked: aarch64-apple-darwin",
            "deny       partial       20.0 s   not checked: advisories",
            "unit       ok            20.0 s   10 passed, 0 failed, 0 skipped",
            "fuzz       ok            20.0 s   6 passed, 0 failed, 0 skipped",
            "docs       ok            20.0 s   3 passed, 0 failed, 0 skipped",
            "e2e        not run",
            "all                  1 min 40 s",
            "13 passed, 0 failed",
        ];
        assert_eq!(format(&rows, &["e2e".into()]).lines().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_last_line_never_hides_a_failure() {
        let failed = |done| [Row { is_failed: true, ..row("stage", done) }];
        let fuzzed = Done { is_repetition: true, ..counted(5, 1) };
        assert!(format(&failed(counted(10, 2)), &[]).ends_with("\n10 passed, 2 failed\n"));
        assert!(format(&failed(Done::default()), &[]).ends_with("\n0 passed, 1 failed\n"));
        assert!(format(&failed(fuzzed), &[]).ends_with("\n0 passed, 1 failed\n"));
    }
}
