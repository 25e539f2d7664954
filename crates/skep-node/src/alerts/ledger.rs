//! Turns findings into messages: one for each cause, one when it is over, and one each day in between.
//!
//! ```text
//!              it lasts for the delay                 it is absent for the recovery time
//!   Pending ───────────────────────────► Reported ────────────────────────────────────────► all-clear
//!    ▲   │                                 │  ▲
//!    │   │ the message of its cause        └──┘ a reminder each day
//!    │   ▼ names it
//!    └─ Symptom: becomes pending again when its cause is over
//! ```
//!
//! A site that fails after the message about its service gets a further message.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::{
    finding::{Finding, Kind, Subject},
    message::Message,
    settings::Settings,
};

const REMINDER_INTERVAL: SignedDuration = SignedDuration::from_hours(24);

/// A clock that jumps must not turn one look into an alert.
const MIN_SIGHTINGS: u32 = 3;

/// While the receiver is down, older messages than these are dropped.
const MAX_WAITING: usize = 50;

/// The open incidents, and the messages that the receiver has not accepted yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    incidents: Vec<Incident>,
    pub outbox: Vec<Message>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Incident {
    subject: Subject,
    /// The last findings, of which there is at least one. The likeliest cause comes first.
    findings: Vec<Finding>,
    since: Timestamp,
    last_seen: Timestamp,
    sightings: u32,
    state: State,
    site: SiteState,
}

/// What visitors see of an incident's service, and whether the receiver knows that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum SiteState {
    Answers,
    FailsSince(Timestamp),
    Reported,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum State {
    Pending,
    /// The time of the last message, and the headline of the first.
    Reported(Timestamp, String),
    Symptom(Subject),
}

impl Ledger {
    /// Takes the findings of one round. `is_unknown` says whether no watcher can tell if an earlier finding still holds.
    pub fn update(
        &mut self,
        findings: &[Finding],
        is_unknown: impl Fn(&Finding) -> bool,
        settings: &Settings,
        now: Timestamp,
    ) {
        self.record(findings, is_unknown, now);
        self.close(settings, now);
        self.escalate(settings, now);
        while let Some(cause) = self.find_due_cause(settings, now) {
            self.report(cause, settings, now);
        }
        self.remind(settings, now);
        self.outbox.drain(..self.outbox.len().saturating_sub(MAX_WAITING));
    }

    /// Returns the texts of the incidents whose message is sent or waiting.
    pub fn list_reported(&self) -> impl Iterator<Item = &str> {
        self.incidents.iter().filter(|one| one.is_reported()).map(|one| &*one.findings[0].text)
    }

    /// Returns whether it has an incident with that subject.
    pub(super) fn has(&self, subject: &Subject) -> bool {
        self.incidents.iter().any(|one| one.subject == *subject)
    }

    /// Adds what `earlier` still owes the receiver, and the ledger of the `successor` lacks.
    pub(super) fn add_debts(&mut self, earlier: Self, successor: &Self) {
        for incident in earlier.incidents.into_iter().filter(Incident::is_reported) {
            let is_same = |one: &Incident| one.subject == incident.subject && one.is_reported();
            if !successor.incidents.iter().chain(&self.incidents).any(is_same) {
                self.incidents.push(incident);
            }
        }
        self.outbox
            .extend(earlier.outbox.into_iter().filter(|one| !successor.outbox.contains(one)));
    }

    /// Returns whether the receiver has accepted the alert about `subject`, which is still open.
    pub(super) fn has_delivered(&self, subject: &Subject) -> bool {
        self.find_headline(subject)
            .is_some_and(|headline| !self.outbox.iter().any(|one| one.text.starts_with(headline)))
    }

    /// Forgets an incident whose alert is still waiting.
    pub(super) fn retract(&mut self, subject: &Subject) {
        let Some(headline) =
            self.find_headline(subject).filter(|_| !self.has_delivered(subject)).cloned()
        else {
            return;
        };
        self.outbox.retain(|one| !one.text.starts_with(&headline));
        self.incidents
            .retain(|one| one.subject != *subject && one.state != State::Symptom(subject.clone()));
    }

    fn find_headline(&self, subject: &Subject) -> Option<&String> {
        match &self.incidents.iter().find(|one| one.subject == *subject)?.state {
            State::Reported(_, headline) => Some(headline),
            _ => None,
        }
    }

    fn record(
        &mut self,
        findings: &[Finding],
        is_unknown: impl Fn(&Finding) -> bool,
        now: Timestamp,
    ) {
        for subject in findings.iter().map(Finding::subject) {
            if !self.has(&subject) {
                let state = State::Pending;
                self.incidents.push(Incident {
                    subject,
                    findings: Vec::new(),
                    since: now,
                    last_seen: now,
                    sightings: 0,
                    state,
                    site: SiteState::Answers,
                });
            }
        }
        for incident in &mut self.incidents {
            let mut own = Vec::from_iter(
                findings.iter().filter(|one| one.subject() == incident.subject).cloned(),
            );
            own.sort_by_key(|one| one.kind);
            own.dedup_by(|one, other| one.text == other.text);
            if !own.is_empty() {
                incident.findings = own;
                incident.last_seen = now;
                incident.sightings = incident.sightings.saturating_add(1);
                incident.site = match (incident.site, incident.has_failing_site()) {
                    (SiteState::Answers, true) => SiteState::FailsSince(now),
                    (SiteState::FailsSince(_), false) => SiteState::Answers,
                    (unchanged, _) => unchanged,
                };
            } else if incident.state != State::Pending && incident.findings.iter().any(&is_unknown)
            {
                incident.last_seen = now;
            }
        }
    }

    fn close(&mut self, settings: &Settings, now: Timestamp) {
        let is_over = |one: &mut Incident| {
            // A short gap does not restart the delay, or trouble that comes and goes would never be reported.
            let quiet = if one.state == State::Pending {
                settings.delay / 3
            } else {
                settings.delay * 2 / 3
            };
            now.duration_since(one.last_seen) >= quiet
        };
        for over in Vec::from_iter(self.incidents.extract_if(.., is_over)) {
            let State::Reported(_, headline) = &over.state else { continue };
            let mut remaining = Vec::new();
            for symptom in self.incidents.iter_mut().filter(|one| one.is_symptom_of(&over)) {
                symptom.state = State::Pending;
                symptom.since = over.last_seen;
                remaining.extend((symptom.last_seen == now).then(|| symptom.findings[0].clone()));
            }
            let lasted = over.last_seen.duration_since(over.since);
            self.outbox.push(Message::of_recovery(headline, lasted, &remaining));
        }
    }

    /// Handles the sites that have failed for the delay, and that still answered when their service was reported.
    fn escalate(&mut self, settings: &Settings, now: Timestamp) {
        for index in 0..self.incidents.len() {
            let incident = &mut self.incidents[index];
            let SiteState::FailsSince(since) = incident.site else { continue };
            if incident.last_seen != now || now.duration_since(since) < settings.delay {
                continue;
            }
            match incident.state {
                State::Pending => {}
                State::Symptom(_) => {
                    incident.state = State::Pending;
                    incident.since = since;
                }
                State::Reported(..) => {
                    incident.site = SiteState::Reported;
                    let findings = self.list_findings(&self.incidents[index], now);
                    self.outbox.push(Message::of_alert(&findings, since, &settings.cluster));
                }
            }
        }
    }

    /// Returns the likeliest cause of an incident that has lasted for the delay.
    fn find_due_cause(&self, settings: &Settings, now: Timestamp) -> Option<usize> {
        let pending = self
            .incidents
            .iter()
            .enumerate()
            .filter(|(_, one)| one.state == State::Pending && one.last_seen == now);
        let (index, due) = pending.clone().find(|(_, one)| {
            now.duration_since(one.since) >= settings.delay && one.sightings >= MIN_SIGHTINGS
        })?;
        let causes = pending.filter(|(_, one)| one.explains(due, settings));
        Some(causes.min_by_key(|(_, one)| one.kind()).map_or(index, |(index, _)| index))
    }

    fn report(&mut self, index: usize, settings: &Settings, now: Timestamp) {
        let cause = self.incidents[index].clone();
        if let Some(node) = self.find_lost_node(&cause, now) {
            self.incidents[index].set_announced(State::Symptom(node));
            return;
        }
        for other in &mut self.incidents {
            if other.state == State::Pending
                && other.last_seen == now
                && cause.explains(other, settings)
            {
                other.set_announced(State::Symptom(cause.subject.clone()));
            }
        }
        self.incidents[index].set_announced(State::Reported(now, cause.findings[0].text.clone()));
        self.outbox.push(Message::of_alert(
            &self.list_findings(&cause, now),
            cause.since,
            &settings.cluster,
        ));
    }

    /// Returns the node whose message has already announced a `late` effect. That is a job that cannot run without the node,
    /// or a crash loop behind a site that the node has taken down: clients need minutes to notice a dead database.
    fn find_lost_node(&self, late: &Incident, now: Timestamp) -> Option<Subject> {
        let has_stopped_stack = |node: &Incident| {
            let mut findings = self.list_findings(node, now).into_iter();
            findings.any(|one| one.kind == Kind::Site && one.stack == late.findings[0].stack)
        };
        let mut nodes =
            self.incidents.iter().filter(|one| one.kind() == Kind::NodeDown && one.is_reported());
        let node = nodes.find(|node| match late.kind() {
            Kind::StrandedJob => true,
            Kind::CrashLoop => !late.has_failing_site() && has_stopped_stack(node),
            _ => false,
        });
        node.map(|node| node.subject.clone())
    }

    fn remind(&mut self, settings: &Settings, now: Timestamp) {
        for index in 0..self.incidents.len() {
            let incident = &mut self.incidents[index];
            if let State::Reported(time, _) = &mut incident.state
                && now.duration_since(*time) >= REMINDER_INTERVAL
                && incident.last_seen == now
            {
                *time = now;
                let cause = &self.incidents[index];
                let message = Message::of_alert(
                    &self.list_findings(cause, now),
                    cause.since,
                    &settings.cluster,
                );
                self.outbox.push(message.into_reminder());
            }
        }
    }

    /// Returns the findings of an incident, and then those of its present symptoms.
    fn list_findings(&self, cause: &Incident, now: Timestamp) -> Vec<Finding> {
        let symptoms =
            self.incidents.iter().filter(|one| one.is_symptom_of(cause) && one.last_seen == now);
        let mut symptoms = Vec::from_iter(symptoms.flat_map(|one| one.findings.clone()));
        // A long message is cut, and what visitors see matters most.
        symptoms.sort_by_key(|one| one.kind != Kind::Site);
        [cause.findings.clone(), symptoms].concat()
    }
}

impl Incident {
    fn kind(&self) -> Kind {
        self.findings[0].kind
    }

    fn is_reported(&self) -> bool {
        matches!(self.state, State::Reported(..))
    }

    fn has_failing_site(&self) -> bool {
        self.findings.iter().any(|one| one.kind == Kind::Site)
    }

    /// Notes that a message covers the present findings.
    fn set_announced(&mut self, state: State) {
        self.state = state;
        self.site = if self.has_failing_site() { SiteState::Reported } else { SiteState::Answers };
    }

    fn is_symptom_of(&self, cause: &Self) -> bool {
        matches!(&self.state, State::Symptom(subject) if *subject == cause.subject)
    }

    /// Returns whether the trouble of another service probably follows from this one. A wrong guess hides nothing, because
    /// the message names its symptoms.
    fn explains(&self, other: &Self, settings: &Settings) -> bool {
        // A site fails at once, and Swarm needs a while to notice the cause.
        let is_too_old = self.since.duration_since(other.since)
            > (settings.delay / 2).max(SignedDuration::from_mins(1));
        if !matches!(other.subject, Subject::Service(_)) || is_too_old {
            return false;
        }
        let symptom = &other.findings[0];
        match self.kind() {
            Kind::NoLeader | Kind::NodeDown => true,
            Kind::FullDisk => symptom.node.is_empty() || symptom.node == self.findings[0].name,
            Kind::OutOfMemory | Kind::CrashLoop | Kind::LackingTasks => {
                symptom.stack == self.findings[0].stack
                    && self.measure_exposure() < other.measure_exposure()
            }
            _ => false,
        }
    }

    /// Returns 0 if no site of the service fails, 2 if only its site does, and 1 if its tasks fail too. Trouble spreads from
    /// a database to the services in front of it.
    fn measure_exposure(&self) -> u8 {
        let mut of_site = self.findings.iter().map(|one| one.kind == Kind::Site);
        u8::from(of_site.clone().any(|is| is)) + u8::from(of_site.all(|is| is))
    }
}
