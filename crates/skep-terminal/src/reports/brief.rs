//! Shortens progress to single lines, so that the services' logs stay readable.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use skep_model::{Event, Events, Reason, StepId, event::Outcome};

use crate::visible;

/// The warnings that the user has seen.
#[derive(Debug, Default)]
pub struct SeenWarnings(Arc<Mutex<BTreeSet<String>>>);

impl SeenWarnings {
    /// Returns a stream that passes only new warnings on to `events`.
    pub fn filter(&self, events: &Events) -> Events {
        let events = events.clone();
        let seen = self.0.clone();
        Events::new(move |event| {
            let Event::Warning { subject, text, .. } = &event else { return };
            if seen
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(format!("{subject} {text}"))
            {
                pass_on_warning(&events, event);
            }
        })
    }
}

/// Returns a stream that passes warnings on to `events`, and prints a line for each outermost step that is done.
pub fn one_line_for_each_step(events: &Events, print: fn(&str)) -> Events {
    let events = events.clone();
    let step = Mutex::new(OutermostStep::default());
    Events::new(move |event| {
        if let Some(line) = step.lock().unwrap_or_else(PoisonError::into_inner).note(&event) {
            print(&visible::line(&line));
        }
        pass_on_warning(&events, event);
    })
}

fn pass_on_warning(events: &Events, event: Event) {
    if let Event::Warning { subject, text, advice } = event {
        events.warn(subject, Reason { text, advice: advice.map(Box::new) });
    }
}

#[derive(Default)]
struct OutermostStep(Option<(StepId, String, Instant)>);

impl OutermostStep {
    /// Returns the line for an event. A step that fails has a warning instead.
    fn note(&mut self, event: &Event) -> Option<String> {
        match event {
            Event::Started { id, subject, step } => {
                self.0.get_or_insert_with(|| (*id, format!("{subject}: {step}"), Instant::now()));
                None
            }
            Event::Ended { id, outcome } => {
                let (_, text, started) = self.0.take_if(|(own, ..)| own == id)?;
                let seconds = started.elapsed().as_secs_f64();
                (*outcome == Outcome::Done).then(|| format!("{text}: done ({seconds:.1} s)"))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_and_failed_steps_have_no_line() {
        let lines = Arc::new(Mutex::new(Vec::new()));
        let sink = lines.clone();
        let step = Mutex::new(OutermostStep::default());
        let events =
            Events::new(move |one| sink.lock().unwrap().extend(step.lock().unwrap().note(&one)));
        events.step("web", "syncing /a").failed("read-only");
        let restart = events.step("web", "restarting");
        events.step("worker1", "loading").done();
        restart.done();
        let lines = lines.lock().unwrap();
        assert!(matches!(&lines[..], [line] if line.starts_with("web: restarting: done (")));
    }
}
