//! Interrupts commands that create or remove objects: with all signals that end a program, sent to
//! the process or its group, at all steps and moments in between. Afterwards the same command runs
//! again. It must succeed with the correct result, and nothing may be left at the end.
//!
//! Points share clusters to test the states in between: the next `down` is interrupted after an
//! `up` that was interrupted and repaired. Signals, targets and fractions depend on the point's
//! number only, so that runs are reproducible apart from the host's speed.

mod changes;
mod machines;
mod standing;
mod up_down;

use std::{fmt::Write as _, io::Write as _, ops::Range, time::Duration};

use rustix::process::Signal;
use skep_tests::{
    Lab, Ran,
    cut::{Cut, Moment, cut},
};

use crate::{Need, Test, needs::is_long};

/// Signals that end a program.
const SIGNALS: [Signal; 4] = [Signal::INT, Signal::TERM, Signal::HUP, Signal::KILL];

/// Steps of a sequence that soon comes close to every fraction.
const GOLDEN: f64 = 0.618_033_988_749_895;

/// The points to test: a quarter of them, or all.
fn points(all: Range<u32>) -> Range<u32> {
    if is_long() { all } else { all.start..all.start + (all.end - all.start) / 4 }
}

/// 200 points, and those of a changed file: 80 for `up` and `down`, 54 for machines, 20 for
/// certificates, which restart engines, and 46 for images. Higher numbers are additional points
/// for a longer search.
pub(crate) fn tests() -> Vec<Test> {
    let needs = [Need::Engine, Need::DockerCli];
    let test = |name: &str, run: fn()| Test::new(format!("interrupted::{name}"), &needs, run);
    vec![
        test("up_and_down_first_half", || up_down::rounds(points(0..20))),
        test("up_and_down_second_half", || up_down::rounds(points(20..40))),
        test("machine_create_and_rm", || machines::rounds(points(0..27))),
        test("cert_install_and_rm", || standing::certificates(points(0..10))),
        test("changes_of_a_file", changes::of_a_file),
        test("image_load", || standing::images(points(0..46))),
    ]
}

/// A command to interrupt repeatedly.
struct Subject {
    words: String,
    /// The number of the next point.
    number: u32,
    /// Its duration without interruption.
    took: Duration,
    /// Its steps, in order.
    steps: Vec<String>,
}

impl Subject {
    /// Runs the command without interruption.
    #[track_caller]
    fn measure(lab: &Lab, words: &str, number: u32) -> Self {
        let ended = cut(lab, words, &Cut::never());
        assert_eq!(ended.code, Some(0), "uncut: {}", ended.lines.join("\n"));
        Self { words: words.to_owned(), number, took: ended.took, steps: ended.steps }
    }

    /// The next moment, signal and target.
    fn next(&mut self) -> Cut {
        let number = self.number;
        self.number += 1;
        let place = number as usize;
        let moment = match self.steps.get((place / 3) % self.steps.len().max(1)) {
            Some(step) if place % 3 == 2 => Moment::Begins(step.clone()),
            _ => Moment::After(self.took.mul_f64((f64::from(number) * GOLDEN).fract())),
        };
        Cut { moment, signal: SIGNALS[place % SIGNALS.len()], group: (place / 4) % 2 == 1 }
    }
}

/// The results of a test's points.
#[derive(Default)]
struct Matrix {
    points: usize,
    /// Number of commands that ended before the signal, or had finished their work.
    in_time: usize,
    failures: Vec<String>,
}

impl Matrix {
    /// Interrupts the command, runs it again, and checks the result. `is_done` tells whether an
    /// interrupted command had finished its work. Returns whether the point passed.
    fn point(
        &mut self,
        lab: &Lab,
        subject: &mut Subject,
        is_done: impl Fn(&Lab) -> bool,
        is_right: impl Fn(&Lab) -> Result<(), String>,
    ) -> bool {
        let words = subject.words.clone();
        self.point_healed_by(lab, subject, &words, is_done, is_right)
    }

    /// As [`Matrix::point`], but another command must continue the work.
    fn point_healed_by(
        &mut self,
        lab: &Lab,
        subject: &mut Subject,
        heal: &str,
        is_done: impl Fn(&Lab) -> bool,
        is_right: impl Fn(&Lab) -> Result<(), String>,
    ) -> bool {
        let plan = subject.next();
        self.cut(lab, &subject.words, &plan, heal, is_done, is_right)
    }

    /// As [`Matrix::point`], with a given signal and moment.
    fn cut(
        &mut self,
        lab: &Lab,
        words: &str,
        plan: &Cut,
        heal: &str,
        is_done: impl Fn(&Lab) -> bool,
        is_right: impl Fn(&Lab) -> Result<(), String>,
    ) -> bool {
        let ended = cut(lab, words, plan);
        self.points += 1;
        let mut faults = String::new();
        // A command must report a signal that it can handle.
        if !matches!(ended.code, None | Some(0 | 130)) {
            let _ = writeln!(faults, "it ended with status {:?}", ended.code);
        }
        let same = heal == words;
        let mut healed: Option<Ran> = None;
        if same && (ended.code == Some(0) || is_done(lab)) {
            self.in_time += 1;
        } else {
            let ran = lab.skep(heal).ends();
            if ran.code != Some(0) {
                let _ = writeln!(faults, "`{heal}` did not heal it");
            }
            healed = Some(ran);
        }
        if let Err(wrong) = is_right(lab) {
            let _ = writeln!(faults, "afterwards: {wrong}");
        }
        if faults.is_empty() {
            return true;
        }
        let again = healed.map_or_else(|| "(it had ended)".to_owned(), |ran| ran.to_string());
        self.failures.push(format!(
            "`{words}`, {plan}: {faults}-- it said\n{}\n-- then\n{again}\n-- left\n{}",
            ended.lines.join("\n"),
            lab.traces().join("\n"),
        ));
        false
    }

    /// Prints the counts, and reports all failed points.
    #[track_caller]
    fn close(self, what: &str, lab: Lab) {
        // The next command cleans up the last one's files.
        lab.down().ends();
        let left = unswept(&lab);
        lab.finish();
        let Self { points, in_time, failures } = self;
        let _ = writeln!(
            std::io::stderr(),
            "{what}: {points} points, {in_time} of them done before the signal; {} healed, {} not; \
             0 leaks",
            points - failures.len(),
            failures.len()
        );
        assert!(left.is_empty(), "not swept: {left:?}");
        assert!(
            failures.is_empty(),
            "{} of {points}:\n\n{}",
            failures.len(),
            failures.join("\n\n")
        );
    }
}

/// Temporary files of killed commands in a store.
fn unswept(lab: &Lab) -> Vec<String> {
    let mut found = Vec::new();
    let mut folders = vec![lab.store()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with(".new-") || name.starts_with(".gone-") {
                found.push(entry.path().display().to_string());
            } else if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(entry.path());
            }
        }
    }
    found
}

/// Whether neither the store nor the host has anything of the lab's cluster.
fn is_gone(lab: &Lab) -> Result<(), String> {
    let directory = lab.store().join("clusters").join(lab.cluster());
    let left = lab.traces();
    if left.is_empty() && !directory.exists() {
        return Ok(());
    }
    Err(format!("{left:?} is left, and the cluster is {}", directory.exists()))
}

/// The output of a successful command.
fn asked(ran: Ran) -> Result<Ran, String> {
    if ran.code == Some(0) { Ok(ran) } else { Err(ran.to_string()) }
}
