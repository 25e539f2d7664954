//! docker-machine's display: one line when a step starts, such as `(worker1) Starting the VM...`,
//! and none when it ends.

use std::sync::{Mutex, PoisonError};

use skep_model::{Event, StepId, event::SWARM_STEP};

use super::{escape_first_line, palette::Palette, plain};

/// The line for an event; empty if docker-machine prints none. For advice, see [`super::append_advice`].
pub fn event_line(event: &Event) -> String {
    match event {
        Event::Started { subject, step, .. } => {
            let who = match escape_first_line(subject) {
                subject if subject.is_empty() => subject,
                subject => format!("({subject}) "),
            };
            format!("{who}{}...\n", capitalize(escape_first_line(step).trim_end_matches('.')))
        }
        Event::Warning { .. } => plain::render_warning(event, Palette::new(false)),
        Event::Progress { .. } | Event::Ended { .. } => String::new(),
    }
}

/// Follows the waits for a swarm. docker-machine has none, so their events must stay out of the lines that scripts read.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct SwarmWaits(Mutex<Vec<StepId>>);

impl SwarmWaits {
    /// Notes the next event, and returns whether it happens during such a wait.
    pub fn note(&self, event: &Event) -> bool {
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match event {
            Event::Started { id, step, .. } if step == SWARM_STEP => open.push(*id),
            Event::Ended { id, .. } => open.retain(|other| other != id),
            _ => {}
        }
        !open.is_empty()
    }
}

/// Capitalizes the first letter.
fn capitalize(text: &str) -> String {
    let mut characters = text.chars();
    match characters.next() {
        Some(first) => first.to_uppercase().chain(characters).collect(),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use skep_model::event::Outcome;

    use super::*;

    #[test]
    fn a_step_is_told_when_it_starts() {
        let started = |subject: &str, step: &str| {
            event_line(&Event::Started {
                id: StepId(1),
                subject: subject.into(),
                step: step.into(),
            })
        };
        assert_eq!(started("vb1", "starting the VM"), "(vb1) Starting the VM...\n");
        assert_eq!(started("", "building the guest..."), "Building the guest...\n");
        assert_eq!(event_line(&Event::Ended { id: StepId(1), outcome: Outcome::Done }), "");
    }

    #[test]
    fn a_warning_is_told() {
        let warning =
            Event::Warning { subject: "vb1".into(), text: "its clock is off".into(), advice: None };
        assert_eq!(event_line(&warning), "warning: vb1: its clock is off\n");
    }
}
