//! docker-machine's display: one line when a step starts, such as `(worker1) Starting the VM...`,
//! and none when it ends.

use std::sync::{Mutex, PoisonError};

use skep_model::{
    Event, StepId,
    event::{RECONNECT_STEP, SWARM_STEP},
};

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

/// Follows the waits for a swarm, and the repairs of its nodes. docker-machine has neither, so their events must stay out of
/// the lines that scripts read.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct SwarmWaits(Mutex<Vec<StepId>>);

impl SwarmWaits {
    /// Notes the next event, and returns whether it happens during such a step.
    pub fn note(&self, event: &Event) -> bool {
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match event {
            Event::Started { id, step, .. } if step == SWARM_STEP || step == RECONNECT_STEP => {
                open.push(*id);
            }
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
    fn a_repair_is_hidden_during_any_wait() {
        let started = |id, step: &str| Event::Started {
            id: StepId(id),
            subject: String::new(),
            step: step.into(),
        };
        let ended = |id| Event::Ended { id: StepId(id), outcome: Outcome::Done };
        let warning = Event::Warning { subject: String::new(), text: "text".into(), advice: None };
        for (wait, is_hidden) in [(SWARM_STEP, true), ("waiting for its node", false)] {
            let waits = SwarmWaits::default();
            assert_eq!(waits.note(&started(1, wait)), is_hidden);
            assert!(waits.note(&started(2, RECONNECT_STEP)) && waits.note(&warning));
            waits.note(&ended(2));
            assert_eq!(waits.note(&warning), is_hidden);
            waits.note(&ended(1));
            assert!(!waits.note(&warning));
        }
    }

    #[test]
    fn a_warning_is_told() {
        let warning =
            Event::Warning { subject: "vb1".into(), text: "its clock is off".into(), advice: None };
        assert_eq!(event_line(&warning), "warning: vb1: its clock is off\n");
    }
}
