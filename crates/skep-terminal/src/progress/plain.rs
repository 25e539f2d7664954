//! A line for each start and end of a step, for logs and pipes.
//!
//! ```text
//! worker1: waiting for the engine
//! worker1: waiting for the engine: done (1.2 s)
//! ```

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use skep_model::{Event, StepId, event::Outcome};

use crate::visible;

use super::{
    Look,
    board::{Board, Step},
    escape_first_line, format_elapsed,
    palette::Palette,
};

/// Interval for progress details of a running step in a log.
const DETAIL_INTERVAL: Duration = Duration::from_secs(5);

/// The longest time without a line while only transient steps run.
const MAX_SILENCE: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct Plain {
    palette: Palette,
    pub(super) board: Board,
    /// The time of each running step's last line.
    last_lines: HashMap<StepId, Instant>,
    /// The time of the last line, or of the first step after a pause.
    silent_since: Option<Instant>,
}

impl Plain {
    pub(super) fn new(look: Look) -> Self {
        Self {
            palette: Palette::new(look.colors),
            board: Board::default(),
            last_lines: HashMap::new(),
            silent_since: None,
        }
    }

    pub(super) fn event(&mut self, event: &Event, at: Instant) -> String {
        let text = self.describe(event, at);
        self.print(&text, at)
    }

    /// Returns `lines`. Without any, names a transient step now and then, so that a log shows what takes long.
    pub(super) fn print(&mut self, lines: &str, now: Instant) -> String {
        let Some((subject, step)) = self.board.newest() else {
            self.silent_since = None;
            return lines.to_owned();
        };
        let silence = now.saturating_duration_since(*self.silent_since.get_or_insert(now));
        let text = match lines {
            "" if step.is_transient && silence >= MAX_SILENCE => format_detail(subject, step),
            "" => return String::new(),
            lines => lines.to_owned(),
        };
        self.silent_since = Some(now);
        text
    }

    fn describe(&mut self, event: &Event, at: Instant) -> String {
        let ended = self.board.apply_event(event, at);
        match event {
            Event::Started { .. } if self.board.is_brief => String::new(),
            Event::Started { id, subject, step } => {
                self.last_lines.insert(*id, at);
                format!("{}{}\n", format_prefix(subject), escape_first_line(step))
            }
            Event::Progress { id, .. } => self.detail(*id, at).unwrap_or_default(),
            Event::Ended { id, outcome } => {
                self.last_lines.remove(id);
                let Some((subject, step)) = ended else { return String::new() };
                let took = format_elapsed(at.saturating_duration_since(step.started));
                let how = match outcome {
                    Outcome::Done | Outcome::Skipped { .. } if step.is_transient => {
                        return String::new();
                    }
                    Outcome::Done => format!("done ({took})"),
                    Outcome::Skipped { reason } => {
                        format!("skipped, {}", escape_first_line(reason))
                    }
                    Outcome::Failed { reason, .. } => self
                        .palette
                        .red(&format!("failed after {took}: {}", escape_first_line(reason))),
                    Outcome::Abandoned => format!("canceled after {took}"),
                };
                format!("{}{}: {how}\n", format_prefix(&subject), step.name)
            }
            Event::Warning { .. } => render_warning(event, self.palette),
        }
    }

    fn detail(&mut self, id: StepId, at: Instant) -> Option<String> {
        let last_line = self.last_lines.get_mut(&id)?;
        if at.saturating_duration_since(*last_line) < DETAIL_INTERVAL {
            return None;
        }
        *last_line = at;
        let (subject, step) = self.board.find(id)?;
        Some(format_detail(subject, step))
    }
}

fn format_detail(subject: &str, step: &Step) -> String {
    let percent = step.percent.map(|percent| format!(" ({percent} %)")).unwrap_or_default();
    format!("{}{}{}{percent}\n", format_prefix(subject), step.name, step.format_suffix())
}

/// A warning's line, or nothing for another event.
///
/// `warning: worker1: text`; further lines of the text are indented.
pub(super) fn render_warning(event: &Event, palette: Palette) -> String {
    let Event::Warning { subject, text, .. } = event else { return String::new() };
    let lines: Vec<_> = text.trim().lines().map(visible::line).collect();
    format!("{} {}{}\n", palette.yellow("warning:"), format_prefix(subject), lines.join("\n  "))
}

fn format_prefix(subject: &str) -> String {
    if subject.is_empty() { String::new() } else { format!("{}: ", escape_first_line(subject)) }
}
