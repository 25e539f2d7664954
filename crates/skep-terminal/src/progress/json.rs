//! Events as JSON lines, for programs.
//!
//! ```text
//! {"schema":1,"t":0,"event":"started","id":1,"subject":"worker1","step":"starting"}
//! {"schema":1,"t":840,"event":"progress","id":1,"detail":"…","done":3,"total":9}
//! {"schema":1,"t":1240,"event":"ended","id":1,"outcome":"failed","reason":"…"}
//! {"schema":1,"t":1250,"event":"warning","subject":"","text":"…"}
//! {"event":"summary","schema":1,"text":"…"}
//! {"causes":["…"],"event":"error","exit":1,"fix":"…","message":"…","schema":1}
//! ```
//!
//! `t` is milliseconds since the command started. The last lines are the summary. Fields may be
//! added within a schema. Usage errors are plain text.

use std::time::Instant;

use serde_json::json;
use skep_model::{Event, event::Outcome};

use crate::visible;

#[derive(Debug)]
pub(super) struct Json {
    start: Instant,
}

impl Json {
    pub(super) fn new(start: Instant) -> Self {
        Self { start }
    }

    pub(super) fn event(&self, event: &Event, at: Instant) -> String {
        let t = at.saturating_duration_since(self.start).as_millis();
        let mut line = match event {
            Event::Started { id, subject, step } => json!({
                "schema": 1, "t": t, "event": "started", "id": id.0, "subject": subject,
                "step": step,
            }),
            Event::Progress { id, detail, done, total } => json!({
                "schema": 1, "t": t, "event": "progress", "id": id.0, "detail": detail,
                "done": done, "total": total,
            }),
            Event::Ended { id, outcome } => {
                let (outcome, reason) = match outcome {
                    Outcome::Done => ("done", None),
                    Outcome::Skipped { reason } => ("skipped", Some(reason.clone())),
                    Outcome::Failed { reason, .. } => ("failed", Some(reason.clone())),
                    Outcome::Abandoned => ("abandoned", None),
                };
                json!({
                    "schema": 1, "t": t, "event": "ended", "id": id.0, "outcome": outcome,
                    "reason": reason,
                })
            }
            Event::Warning { subject, text, .. } => json!({
                "schema": 1, "t": t, "event": "warning", "subject": subject,
                "text": text,
            }),
        };
        // Unknown numbers and reasons are omitted.
        if let Some(fields) = line.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        visible::json(&line.to_string()) + "\n"
    }
}

/// The text at the end of a command, as one line of JSON.
pub fn summary_line(text: &str) -> String {
    let line = json!({ "schema": 1, "event": "summary", "text": text.trim_end() });
    visible::json(&line.to_string()) + "\n"
}
