//! Progress events: one enum, sent through one handle.
//!
//! A library opens a [`Span`] for each step with [`Events::step`], and ends it with its outcome.
//! The receiver (a terminal, JSON lines, a test) decides how to show it. Events contain no time:
//! the receiver adds it on arrival, so that tests always see the same events.
//!
//! Each step is also a span of `tracing`, with its last detail and its outcome.
//!
//! Secrets never enter an event. Texts are lower-case fragments.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use serde::Serialize;
use tracing::field::Empty;

use crate::advice::{Advice, Advise, Reason};

/// The step in which a command on single machines waits for their swarm.
#[doc(hidden)]
pub const SWARM_STEP: &str = "waiting for the swarm";

/// The step that repairs a stuck node during a wait. It encloses the warnings about that repair.
#[doc(hidden)]
pub const RECONNECT_STEP: &str = "restarting its engine, because its node stays down";

/// Identifies one step from its start to its end within one stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(transparent)]
pub struct StepId(pub u64);

/// How a step ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum Outcome {
    Done,
    /// There was nothing to do, for this reason.
    Skipped {
        reason: String,
    },
    /// It failed. The return value contains the error itself.
    Failed {
        /// The error, in one line.
        reason: String,
        /// The fix.
        #[serde(skip_serializing_if = "Option::is_none")]
        advice: Option<Advice>,
    },
    /// Abandoned: canceled, or the enclosing work failed.
    Abandoned,
}

/// An event for the user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    Started {
        id: StepId,
        /// The subject: a machine's name, or `""` for the cluster or host.
        subject: String,
        /// The activity: `starting`, `waiting for the engine`.
        step: String,
    },
    Progress {
        id: StepId,
        /// The current detail: `unpacking docker.io`.
        detail: String,
        /// The completed amount, in the unit of `total`, if known.
        done: Option<u64>,
        /// The total amount, if known.
        total: Option<u64>,
    },
    Ended {
        id: StepId,
        #[serde(flatten)]
        outcome: Outcome,
    },
    /// A warning.
    Warning {
        /// The subject: a machine's name, or `""`.
        subject: String,
        /// The warning's text.
        text: String,
        /// The fix.
        #[serde(skip_serializing_if = "Option::is_none")]
        advice: Option<Advice>,
    },
}

/// A handle for sending events. Clones send to the same stream.
#[derive(Clone)]
pub struct Events {
    send: Arc<dyn Fn(Event) + Send + Sync>,
    next: Arc<AtomicU64>,
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}

impl Events {
    /// A stream whose events go to `send`, which must not block.
    pub fn new(send: impl Fn(Event) + Send + Sync + 'static) -> Self {
        Self { send: Arc::new(send), next: Arc::new(AtomicU64::new(1)) }
    }

    /// A stream without a listener.
    pub fn none() -> Self {
        Self::new(|_| {})
    }

    /// Starts a step for `subject`; the returned span ends it.
    #[must_use = "a span that is dropped at once says that the step was abandoned"]
    pub fn step(&self, subject: impl fmt::Display, step: impl Into<String>) -> Span {
        let id = StepId(self.next.fetch_add(1, Ordering::Relaxed));
        let subject = subject.to_string();
        let step = step.into();
        let log =
            tracing::info_span!("step", on = subject, what = step, last = Empty, result = Empty);
        (self.send)(Event::Started { id, subject, step });
        Span { events: self.clone(), id, ended: false, log: Box::new(log) }
    }

    /// Sends a warning.
    pub fn warn(&self, subject: impl fmt::Display, what: impl Into<Reason>) {
        let Reason { text, advice } = what.into();
        let advice = advice.map(|advice| *advice);
        tracing::warn!(on = %subject, "warning: {text}");
        (self.send)(Event::Warning { subject: subject.to_string(), text, advice });
    }

    /// Warns of steps that run although the plan did not show them.
    #[doc(hidden)]
    pub fn announce_steps(&self, steps: &[String]) {
        if !steps.is_empty() {
            self.warn("", format!("the plan has changed:\n  {}", steps.join("\n  ")));
        }
    }
}

/// A running step. If it is dropped without an outcome, it is reported as abandoned, so that every
/// start has an end.
#[derive(Debug)]
pub struct Span {
    events: Events,
    id: StepId,
    ended: bool,
    /// Boxed, because most futures hold a step.
    log: Box<tracing::Span>,
}

impl Span {
    /// Reports the step's current detail.
    pub fn progress(&self, detail: impl Into<String>) {
        self.send_progress(detail.into(), None, None);
    }

    /// Reports a line of a user's script or build as the detail. The line may contain a secret, and is not logged.
    #[doc(hidden)]
    pub fn show_output(&self, line: &str) {
        let detail = line.to_owned();
        (self.events.send)(Event::Progress { id: self.id, detail, done: None, total: None });
    }

    /// Reports the step's progress.
    pub fn progress_of(&self, detail: impl Into<String>, done: u64, total: u64) {
        self.send_progress(detail.into(), Some(done), Some(total));
    }

    /// Ends the step as done.
    pub fn done(self) {
        self.end(Outcome::Done);
    }

    /// Ends the step as skipped.
    pub fn skipped(self, reason: impl Into<String>) {
        self.end(Outcome::Skipped { reason: reason.into() });
    }

    /// The step failed.
    pub fn failed(self, why: impl Into<Reason>) {
        let why = why.into();
        self.end(Outcome::Failed { advice: why.advice(), reason: why.text });
    }

    /// Ends the step with a result: done for `Ok`, failed with the error's text for `Err`.
    pub fn end_with<T, E: Advise>(self, result: Result<T, E>) -> Result<T, E> {
        match &result {
            Ok(_) => self.done(),
            Err(error) => self.failed(Reason::of(error)),
        }
        result
    }

    fn send_progress(&self, detail: String, done: Option<u64>, total: Option<u64>) {
        self.log.record("last", &detail);
        (self.events.send)(Event::Progress { id: self.id, detail, done, total });
    }

    fn end(mut self, outcome: Outcome) {
        self.ended = true;
        match &outcome {
            Outcome::Done => self.log.record("result", "done"),
            Outcome::Skipped { reason } => {
                self.log.record("result", format_args!("skipped: {reason}"))
            }
            Outcome::Failed { reason, .. } => {
                self.log.record("result", format_args!("failed: {reason}"))
            }
            Outcome::Abandoned => self.log.record("result", "abandoned"),
        };
        (self.events.send)(Event::Ended { id: self.id, outcome });
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        if !self.ended {
            (self.events.send)(Event::Ended { id: self.id, outcome: Outcome::Abandoned });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    fn recorded() -> (Events, Arc<Mutex<Vec<Event>>>) {
        let log = Arc::new(Mutex::new(Vec::new()));
        let sink = log.clone();
        (Events::new(move |event| sink.lock().unwrap().push(event)), log)
    }

    #[test]
    fn a_dropped_span_is_abandoned() {
        let (events, log) = recorded();
        drop(events.step("worker1", "starting"));
        assert!(matches!(
            log.lock().unwrap().as_slice(),
            [
                Event::Started { id: StepId(1), .. },
                Event::Ended { id: StepId(1), outcome: Outcome::Abandoned }
            ]
        ));
    }

    #[test]
    fn a_failed_result_ends_its_step_with_the_reason() {
        let (events, log) = recorded();
        let result: Result<(), &str> = events.step("", "building").end_with(Err("disk full"));
        assert_eq!(result, Err("disk full"));
        let last = serde_json::to_value(log.lock().unwrap().last()).unwrap();
        assert_eq!(
            last,
            serde_json::json!({"event": "ended", "id": 1, "outcome": "failed", "reason": "disk full"})
        );
    }
}
