//! The decisions of one watcher. It gets the time, its own observations and the reports of the others.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::{
    finding::{Finding, Kind, Subject},
    ledger::Ledger,
    message::Message,
    settings::Settings,
    swarm::Layout,
};

const HEARTBEAT_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// The waits after a failed request double up to this time.
const MAX_BACKOFF: SignedDuration = SignedDuration::from_mins(2);

/// After this many failed requests, the next watcher becomes the sender. Only this node may lack a way to the receiver.
const ATTEMPTS_PER_TURN: u32 = 5;

/// A receiver can ask for a longer wait, up to this time.
const MAX_RETRY_AFTER: SignedDuration = SignedDuration::from_hours(1);

/// What a watcher tells the others, and skep.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub node: String,
    /// The time of its start, or at which it last stepped down as the sender.
    pub since: Timestamp,
    /// The number of its rounds.
    pub rounds: u32,
    /// Whether its processor lacks what the receiver's TLS needs.
    pub is_mute: bool,
    pub observation: Observation,
    /// `None` until a manager's watcher has described the swarm.
    pub layout: Option<Layout>,
    /// The nodes whose watchers have answered it.
    pub peers: Vec<String>,
    pub is_sender: bool,
    pub ledger: Ledger,
    /// Why its last request for a message has failed.
    pub failure: Option<String>,
    pub heartbeat_failure: Option<String>,
}

/// What a watcher has seen in one round.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Observation {
    /// Whether it is on a manager without a leader, or on a worker that reaches no manager.
    pub is_lost: bool,
    /// The findings on its own node.
    pub local: Vec<Finding>,
    /// The findings of the managers, if this watcher has asked for them.
    pub swarm: Option<Vec<Finding>>,
}

/// Why a server has not accepted a request.
#[derive(Debug, Clone)]
pub struct Refusal {
    /// It has no part of the URL, except perhaps the server's name.
    pub reason: String,
    pub retry_after: Option<SignedDuration>,
}

/// The state of one watcher, which is only in memory, because a disk can be full.
#[derive(Debug)]
pub struct Watcher {
    settings: Settings,
    report: Report,
    /// What it has reported while it could not reach the present sender, and must still bring to an end.
    debts: Ledger,
    next_attempt: Timestamp,
    /// The number of failed requests since the last successful one.
    failures: u32,
    last_heartbeat: Option<Timestamp>,
}

impl Watcher {
    /// Returns a watcher that has seen nothing yet.
    pub fn new(settings: Settings, node: &str, is_mute: bool, now: Timestamp) -> Self {
        let report = Report { node: node.into(), since: now, is_mute, ..Report::default() };
        Self {
            settings,
            report,
            debts: Ledger::default(),
            next_attempt: Timestamp::MIN,
            failures: 0,
            last_heartbeat: None,
        }
    }

    /// Returns what it knows.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Returns whether it should ask its engine about the swarm. One manager is enough, and it keeps that duty.
    pub fn should_view_swarm(&self, peers: &[Report]) -> bool {
        let is_viewing = |report: &Report| report.observation.swarm.is_some();
        !peers.iter().any(|peer| {
            is_viewing(peer) && (!is_viewing(&self.report) || peer.rank() < self.report.rank())
        })
    }

    /// Takes the result of a round. The `layout` comes with the findings of the swarm.
    pub fn decide(
        &mut self,
        observation: Observation,
        layout: Option<Layout>,
        peers: &[Report],
        now: Timestamp,
    ) {
        let own = &mut self.report;
        let viewed = peers
            .iter()
            .filter(|peer| peer.observation.swarm.is_some())
            .find_map(|peer| peer.layout.clone());
        let remembered =
            own.layout.take().or_else(|| peers.iter().find_map(|peer| peer.layout.clone()));
        own.layout = layout.or(viewed).or(remembered);
        own.observation = observation;
        own.rounds = own.rounds.saturating_add(1);
        own.peers = peers.iter().map(|peer| peer.node.clone()).collect();
        // A host that was offline has seen the same outage from the other side, and could not report it.
        let outage = [Subject::Leader, Subject::Node(own.node.clone())];
        let mut senders = peers.iter().filter(|peer| peer.is_sender);
        if senders.any(|peer| outage.iter().any(|subject| peer.ledger.has_delivered(subject))) {
            own.ledger.retract(&Subject::Leader);
        }
        let sender =
            peers.iter().filter(|peer| peer.rank() < own.rank()).min_by_key(|peer| peer.rank());
        if let Some(sender) = sender {
            let earlier = std::mem::replace(&mut own.ledger, sender.ledger.clone());
            if own.is_sender {
                self.debts.add_debts(earlier, &sender.ledger);
            }
            own.heartbeat_failure = None;
        }
        own.is_sender = sender.is_none();
        let Some(layout) = own.layout.clone().filter(|layout| !layout.is_copy) else {
            // Until a manager has answered, this swarm may be a copy.
            own.ledger = Ledger::default();
            self.debts = Ledger::default();
            return;
        };
        let reports = Vec::from_iter([&self.report].into_iter().chain(peers));
        let mut findings = merge_findings(&reports, &layout);
        let has_view = reports.iter().any(|one| one.observation.swarm.is_some());
        let answered = Vec::from_iter(reports.iter().map(|one| one.node.clone()));
        let is_unknown = |finding: &Finding| match &*finding.witness {
            _ if finding.kind == Kind::NoLeader => false,
            _ if layout.is_changing(finding) => true,
            "" => !has_view,
            _ => layout.watched.contains(&finding.witness) && !answered.contains(&finding.witness),
        };
        if self.report.is_sender {
            self.report.ledger.update(&findings, is_unknown, &self.settings, now);
        }
        findings.retain(|finding| self.debts.has(&finding.subject()));
        self.debts.update(&findings, is_unknown, &self.settings, now);
    }

    /// Sends the waiting messages in their order. A message stays until the receiver has accepted it.
    pub async fn deliver(
        &mut self,
        now: Timestamp,
        mut send: impl AsyncFnMut(&Message) -> Result<(), Refusal>,
    ) {
        // A clock that was set back must not delay the messages.
        let is_waiting = !(self.report.ledger.outbox.is_empty() && self.debts.outbox.is_empty());
        if is_waiting
            && now < self.next_attempt
            && self.next_attempt.duration_since(now) <= MAX_RETRY_AFTER
        {
            return;
        }
        let own = self.report.is_sender.then_some(&mut self.report.ledger.outbox);
        for outbox in [&mut self.debts.outbox].into_iter().chain(own) {
            while let Some(message) = outbox.first() {
                if let Err(Refusal { reason, retry_after }) = send(message).await {
                    self.failures += 1;
                    let backoff =
                        self.settings.measure_interval() * (1 << self.failures.min(8)) / 4;
                    let asked = retry_after.unwrap_or_default().min(MAX_RETRY_AFTER);
                    self.next_attempt = now + backoff.min(MAX_BACKOFF).max(asked);
                    self.report.failure = Some(reason);
                    if retry_after.is_none() && self.failures.is_multiple_of(ATTEMPTS_PER_TURN) {
                        self.report.since = now;
                    }
                    return;
                }
                outbox.remove(0);
                self.failures = 0;
            }
        }
        if self.report.ledger.outbox.is_empty() {
            self.report.failure = None;
            self.failures = 0;
        }
    }

    /// Calls the heartbeat URL if that is due. A copy does not, because it would hide the loss of its original.
    pub async fn beat(&mut self, now: Timestamp, call: impl AsyncFnOnce() -> Result<(), Refusal>) {
        let is_original = self.report.layout.as_ref().is_some_and(|layout| !layout.is_copy);
        // The rounds are not exact, and the next one would be late.
        let interval =
            HEARTBEAT_INTERVAL.min(self.settings.delay) - self.settings.measure_interval() / 2;
        if self.report.is_sender
            && is_original
            && self.last_heartbeat.is_none_or(|last| now.duration_since(last).abs() >= interval)
        {
            self.last_heartbeat = Some(now);
            self.report.heartbeat_failure = call().await.err().map(|refusal| refusal.reason);
        }
    }
}

impl Report {
    /// The watcher with the lowest rank sends. A new watcher has an empty ledger, so the oldest one comes first.
    fn rank(&self) -> (bool, Timestamp, &str) {
        (self.is_mute, self.since, &self.node)
    }
}

impl Layout {
    fn is_changing(&self, finding: &Finding) -> bool {
        matches!(finding.subject(), Subject::Service(name) if self.changing.contains(&name))
    }
}

fn merge_findings(reports: &[&Report], layout: &Layout) -> Vec<Finding> {
    let mut findings = Vec::from_iter(judge_contact(reports, layout));
    findings
        .extend(reports.iter().find_map(|one| one.observation.swarm.clone()).unwrap_or_default());
    for report in reports {
        let local = report.observation.local.iter().cloned();
        findings.extend(local.map(|finding| Finding { witness: report.node.clone(), ..finding }));
    }
    findings.retain_mut(|finding| {
        let Subject::Service(name) = finding.subject() else { return true };
        let Some(stack) = layout.stacks.get(&name) else { return false };
        finding.stack.clone_from(stack);
        !layout.is_changing(finding)
    });
    findings
}

fn judge_contact(reports: &[&Report], layout: &Layout) -> Option<Finding> {
    let mut observations = reports.iter().map(|one| &one.observation);
    if observations.clone().any(|one| one.swarm.is_some()) || !observations.any(|one| one.is_lost) {
        return None;
    }
    let silent = layout.managers.iter().filter(|name| reports.iter().all(|one| one.node != **name));
    let silent = Vec::from_iter(silent.map(String::as_str)).join(", ");
    let text = match (layout.managers.len(), &*silent) {
        (_, "") => "the swarm has no leader".into(),
        (1, _) => format!("the only manager, {silent}, does not answer {}", reports[0].node),
        _ => {
            format!("the swarm has no leader, and {} gets no answer from {silent}", reports[0].node)
        }
    };
    Some(Finding::new(Kind::NoLeader, "", text))
}
