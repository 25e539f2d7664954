//! The text of a message, and its two formats.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    finding::{Finding, Kind},
    settings::Format,
};
use crate::{backup::BACKUP_JOB, judge::limits::format_span};

/// With these limits, a message fits the 2,000 characters of Discord.
const MAX_FINDINGS: usize = 6;
const MAX_LINE: usize = 240;

/// A message for the receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub purpose: Purpose,
    /// Lines without control characters. The first one is the headline.
    pub text: String,
}

/// Why a message is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    Alert,
    Reminder,
    Recovery,
    Test,
}

/// The headers and the body of a request.
#[derive(Debug)]
pub struct Payload {
    pub headers: Vec<(&'static str, String)>,
    pub body: String,
}

impl Message {
    /// The first of the `findings` is the cause.
    pub(super) fn of_alert(findings: &[Finding], since: Timestamp, cluster: &str) -> Self {
        let mut lines = list_lines(findings);
        lines.push(format!("Since {}", since.strftime("%F %R UTC")));
        lines.push(clean_line(&format!(
            "Run: skep --name {cluster} {}",
            choose_command(&findings[0])
        )));
        Self { purpose: Purpose::Alert, text: lines.join("\n") }
    }

    pub(super) fn into_reminder(self) -> Self {
        Self { purpose: Purpose::Reminder, ..self }
    }

    pub(super) fn of_recovery(
        headline: &str,
        lasted: SignedDuration,
        remaining: &[Finding],
    ) -> Self {
        let lasted = format_span(lasted.as_secs().max(60));
        let mut lines = vec![clean_line(&format!("Over after {lasted}: {headline}"))];
        if !remaining.is_empty() {
            lines.push("Not recovered yet:".into());
            lines.extend(list_lines(remaining));
        }
        Self { purpose: Purpose::Recovery, text: lines.join("\n") }
    }

    /// Returns the message with which a user tests the receiver.
    pub fn of_test(node: &str) -> Self {
        Self {
            purpose: Purpose::Test,
            text: clean_line(&format!("This is a test. Alerts from {node} reach you.")),
        }
    }

    /// Returns the request for a receiver. Only the name of the `cluster`, which is in ASCII, becomes part of a header.
    pub fn to_payload(&self, format: Format, cluster: &str) -> Payload {
        // The tags are names of emojis in ntfy.
        let (title, priority, tag) = match self.purpose {
            Purpose::Alert => ("problem", "high", "rotating_light"),
            Purpose::Reminder => ("still a problem", "default", "warning"),
            Purpose::Recovery => ("resolved", "default", "white_check_mark"),
            Purpose::Test => ("test", "high", "bell"),
        };
        let title = format!("skep {cluster}: {title}");
        match format {
            Format::Text => {
                let headers = [
                    ("Content-Type", "text/plain; charset=utf-8"),
                    ("Title", &title),
                    ("Priority", priority),
                    ("Tags", tag),
                ];
                Payload {
                    headers: headers.map(|(name, value)| (name, value.into())).into(),
                    body: self.text.clone(),
                }
            }
            Format::Json => {
                // Chats differ in their markup, but all leave a code block alone, except for Slack's `<…>` and mentions.
                let text = self
                    .text
                    .replace('`', "'")
                    .replace('<', "‹")
                    .replace('>', "›")
                    .replace('@', "@\u{200b}");
                let body = json!({"text": format!("{title}\n```\n{text}\n```")}).to_string();
                Payload { headers: vec![("Content-Type", "application/json".into())], body }
            }
        }
    }
}

fn list_lines(findings: &[Finding]) -> Vec<String> {
    let mut lines =
        Vec::from_iter(findings.iter().take(MAX_FINDINGS).map(|one| clean_line(&one.text)));
    lines.extend(
        (findings.len() > MAX_FINDINGS)
            .then(|| format!("and {} more", findings.len() - MAX_FINDINGS)),
    );
    lines
}

/// Keeps a name or an engine's error from adding lines, or from reversing the text.
fn clean_line(text: &str) -> String {
    let is_hidden = |one: char| {
        one.is_control() || matches!(one, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let line = text.replace(is_hidden, " ");
    match line.char_indices().find(|(index, _)| *index >= MAX_LINE) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

/// Returns the command that shows the cause, or repairs it.
fn choose_command(Finding { kind, name, .. }: &Finding) -> String {
    match kind {
        Kind::NoLeader | Kind::NodeDown => "status".into(),
        Kind::FullDisk | Kind::FillingDisk | Kind::Certificate => "status --check".into(),
        Kind::Job if name == BACKUP_JOB => "status --check".into(),
        Kind::OutOfMemory => "top".into(),
        Kind::CrashLoop | Kind::Site | Kind::Job => format!("service logs --tail 50 {name}"),
        Kind::PausedUpdate | Kind::LackingTasks | Kind::StrandedJob => {
            format!("service ps --no-trunc {name}")
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};
    use serde_json::Value;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(98), ..ProptestConfig::default() })]

        #[test]
        fn any_text_stays_text(text in "(<!channel>|@everyone|```|\n|\r|\u{202e}|\\PC){0,300}", count in 1..20_usize) {
            let findings = vec![Finding::new(Kind::CrashLoop, "shop_web", text); count];
            let message = Message::of_alert(&findings, Timestamp::UNIX_EPOCH, "prod");
            prop_assert_eq!(message.text.lines().count(), count.min(MAX_FINDINGS + 1) + 2);
            prop_assert!(message.text.ends_with("\nRun: skep --name prod service logs --tail 50 shop_web"));
            prop_assert!(message.text.len() < 2000);
            let body: Value = serde_json::from_str(&message.to_payload(Format::Json, "prod").body).unwrap();
            let shown = body["text"].as_str().unwrap();
            prop_assert_eq!(shown.matches('`').count(), 6);
            let has_markup = shown.contains(['<', '\r', '\u{202e}']) || shown.contains("@everyone");
            prop_assert!(!has_markup);
        }
    }
}
