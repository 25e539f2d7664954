//! The current steps of all subjects with their start times.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use skep_model::{Event, StepId, event::Outcome};

use super::escape_first_line;

/// More steps of one subject do not fit into its line.
const MAX_NAMED_STEPS: usize = 8;

#[derive(Debug, Clone)]
pub(super) struct Step {
    id: StepId,
    pub(super) name: String,
    pub(super) started: Instant,
    /// The current detail: `unpacking docker.io`.
    pub(super) detail: String,
    /// The progress in percent.
    pub(super) percent: Option<u64>,
    /// Whether it leaves no line unless it fails.
    pub(super) is_transient: bool,
}

impl Step {
    /// Returns the detail as it follows the name. The step `starting` with the detail `starting on web2` has the word once.
    pub(super) fn format_suffix(&self) -> String {
        match self.detail.strip_prefix(&self.name) {
            _ if self.detail.is_empty() => String::new(),
            Some(rest) if rest.is_empty() || rest.starts_with(' ') => rest.into(),
            _ => format!(": {}", self.detail),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Ending {
    Done,
    Failed(String),
    Abandoned,
}

/// The steps of a machine; of the cluster and the host if the name is empty.
#[derive(Debug, Clone)]
pub(super) struct Subject {
    pub(super) name: String,
    /// Running steps, outermost first.
    pub(super) steps: Vec<Step>,
    /// The last completed step, with its outcome and duration.
    pub(super) last: Option<(String, Ending, Duration)>,
    /// The names of the first outermost steps that have ended, each once, except transient ones.
    pub(super) done: Vec<String>,
    first: Instant,
    latest: Instant,
}

impl Subject {
    /// The time from the first step's start to the last step's end, or to `now` if a step is
    /// running.
    pub(super) fn total(&self, now: Instant) -> Duration {
        let end = if self.steps.is_empty() { self.latest } else { now };
        end.saturating_duration_since(self.first)
    }

    pub(super) fn current(&self) -> Option<&Step> {
        self.steps.last()
    }
}

/// A completed outermost step of the cluster or the host, for the summary.
#[derive(Debug, Clone)]
pub(super) struct Milestone {
    pub(super) name: String,
    pub(super) ending: Ending,
    pub(super) took: Duration,
}

/// The current state. Its size does not depend on the number of events: it contains only running
/// steps, one record per machine, and the milestones.
#[derive(Debug, Default)]
pub(super) struct Board {
    subjects: Vec<Subject>,
    owners: HashMap<StepId, usize>,
    pub(super) milestones: Vec<Milestone>,
    /// Whether the steps that start now are transient.
    pub(super) is_brief: bool,
}

impl Board {
    /// The machines, in natural order of their names.
    pub(super) fn machines(&self) -> Vec<&Subject> {
        let mut machines: Vec<_> =
            self.subjects.iter().filter(|subject| !subject.name.is_empty()).collect();
        machines.sort_by(|a, b| skep_model::natural(&a.name, &b.name));
        machines
    }

    /// The steps of the cluster and the host, if there were any.
    pub(super) fn whole(&self) -> Option<&Subject> {
        self.subjects.iter().find(|subject| subject.name.is_empty())
    }

    /// The running step that has started last, with its subject's name.
    pub(super) fn newest(&self) -> Option<(&str, &Step)> {
        self.find(*self.owners.keys().max()?)
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.owners.is_empty()
    }

    /// Processes an event. Returns the step that it ended, with its subject's name.
    pub(super) fn apply_event(&mut self, event: &Event, at: Instant) -> Option<(String, Step)> {
        match event {
            Event::Started { id, subject, step } => {
                self.start(*id, subject, step, at);
                None
            }
            Event::Progress { id, detail, done, total } => {
                if let Some(step) = self.step(*id) {
                    step.detail = escape_first_line(detail);
                    step.percent = to_percent(*done, *total);
                }
                None
            }
            Event::Ended { id, outcome } => self.end(*id, outcome, at),
            Event::Warning { .. } => None,
        }
    }

    /// A running step with its subject's name.
    pub(super) fn find(&self, id: StepId) -> Option<(&str, &Step)> {
        let subject = &self.subjects[*self.owners.get(&id)?];
        let step = subject.steps.iter().find(|step| step.id == id)?;
        Some((&subject.name, step))
    }

    fn step(&mut self, id: StepId) -> Option<&mut Step> {
        let subject = &mut self.subjects[*self.owners.get(&id)?];
        subject.steps.iter_mut().find(|step| step.id == id)
    }

    fn start(&mut self, id: StepId, subject: &str, step: &str, at: Instant) {
        let name = escape_first_line(subject);
        let index = self.subjects.iter().position(|known| known.name == name);
        let index = index.unwrap_or_else(|| {
            let (steps, last) = (Vec::new(), None);
            self.subjects.push(Subject {
                name,
                steps,
                last,
                done: Vec::new(),
                first: at,
                latest: at,
            });
            self.subjects.len() - 1
        });
        self.owners.insert(id, index);
        self.subjects[index].steps.push(Step {
            id,
            name: escape_first_line(step),
            started: at,
            detail: String::new(),
            percent: None,
            is_transient: self.is_brief,
        });
    }

    fn end(&mut self, id: StepId, outcome: &Outcome, at: Instant) -> Option<(String, Step)> {
        let subject = &mut self.subjects[self.owners.remove(&id)?];
        let position = subject.steps.iter().position(|step| step.id == id)?;
        let step = subject.steps.remove(position);
        let took = at.saturating_duration_since(step.started);
        let ending = match outcome {
            Outcome::Done | Outcome::Skipped { .. } => Ending::Done,
            Outcome::Failed { reason, .. } => Ending::Failed(escape_first_line(reason)),
            Outcome::Abandoned => Ending::Abandoned,
        };
        subject.latest = at;
        let skipped = matches!(outcome, Outcome::Skipped { .. });
        let is_kept = !skipped && (!step.is_transient || ending != Ending::Done);
        if is_kept && subject.steps.is_empty() {
            if subject.name.is_empty() {
                let (name, ending) = (step.name.clone(), ending.clone());
                self.milestones.push(Milestone { name, ending, took });
            } else if subject.done.len() < MAX_NAMED_STEPS && !subject.done.contains(&step.name) {
                subject.done.push(step.name.clone());
            }
        }
        subject.last = Some((step.name.clone(), ending, took));
        Some((subject.name.clone(), step))
    }
}

fn to_percent(done: Option<u64>, total: Option<u64>) -> Option<u64> {
    let (done, total) = (u128::from(done?), u128::from(total?));
    let percent = (done * 100).checked_div(total)?;
    u64::try_from(percent.min(100)).ok()
}
