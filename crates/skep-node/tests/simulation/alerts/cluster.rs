//! A swarm with a shop and real watchers. The engines, the network, the receiver and the clock are simulated.

use futures_util::FutureExt as _;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use skep_api::{Id, NAMESPACE_LABEL, Node, Service, Task, TaskState, TaskStatus};
use skep_node::{
    alerts::{
        finding::{Finding, Served},
        message::Message,
        settings::{DEFAULT_DELAY, Format, Settings},
        swarm::SwarmView,
        watcher::{Observation, Refusal, Watcher},
    },
    judge::site::{Answer, HOSTS_LABEL, PORT_LABEL},
    schedule::{CLAIM_LABEL, RULE_LABEL},
};

const ROUND: SignedDuration = SignedDuration::from_secs(20);

/// The time that Swarm needs to notice a dead node, and to elect a leader.
const DETECTION: SignedDuration = SignedDuration::from_secs(30);

pub(super) const DB: usize = 0;
pub(super) const WEB: usize = 1;
pub(super) const QUEUE: usize = 2;
pub(super) const BACKUP: usize = 3;

pub(super) struct Host {
    name: String,
    is_manager: bool,
    /// `None` while the host is off.
    watcher: Option<Watcher>,
    /// The time since which the host is off, or cut off from the others.
    absent: Option<Timestamp>,
    pub(super) disk: u64,
    pub(super) has_internet: bool,
    /// The service that has lately been killed there for lack of memory.
    pub(super) killed: Option<&'static str>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Health {
    Good,
    /// Its task fails after this many seconds, or each of its runs fails.
    Crashing(i64),
    Starting,
    /// Its task runs and answers 500, or its runs do not start.
    Broken,
}

struct App {
    service: Service,
    host: usize,
    health: Health,
    since: Timestamp,
}

pub(super) struct Cluster {
    pub(super) now: Timestamp,
    pub(super) hosts: Vec<Host>,
    apps: Vec<App>,
    pub(super) is_copy: bool,
    pub(super) certificate: Timestamp,
    /// The receiver's answer to each request, unless it accepts them.
    pub(super) refusal: Option<Refusal>,
    pub(super) requests: usize,
    pub(super) heartbeats: usize,
    received: Vec<String>,
}

impl Cluster {
    /// The first host has the entrance and the web server, and the last one has the database, the queue and the backup.
    pub(super) fn new(managers: usize, workers: usize) -> Self {
        let now: Timestamp = "2027-01-04T12:00Z".parse().unwrap();
        let hosts = (0..managers + workers).map(|index| Host {
            name: format!("web{}", index + 1),
            is_manager: index < managers,
            watcher: None,
            absent: None,
            disk: 40,
            has_internet: true,
            killed: None,
        });
        let last = managers + workers - 1;
        let apps = [
            ("shop_db", last, json!({NAMESPACE_LABEL: "shop"})),
            (
                "shop_web",
                0,
                json!({NAMESPACE_LABEL: "shop", HOSTS_LABEL: "shop.example", PORT_LABEL: "80"}),
            ),
            ("shop_queue", last, json!({NAMESPACE_LABEL: "shop"})),
            ("skep-backup_job", last, json!({RULE_LABEL: "0 3 - * * UTC0", CLAIM_LABEL: "0"})),
        ];
        let apps = apps.map(|(name, host, labels)| {
            let spec =
                json!({"Name": name, "Labels": labels, "Mode": {"Replicated": {"Replicas": 1}}});
            let service = serde_json::from_value(json!({"ID": name, "Spec": spec})).unwrap();
            App { service, host, health: Health::Good, since: now }
        });
        let mut cluster = Self {
            now,
            hosts: hosts.collect(),
            apps: apps.into(),
            is_copy: false,
            certificate: now + SignedDuration::from_hours(60 * 24),
            refusal: None,
            requests: 0,
            heartbeats: 0,
            received: Vec::new(),
        };
        (0..=last).for_each(|host| cluster.start(host));
        cluster
    }

    pub(super) fn start(&mut self, host: usize) {
        let settings =
            Settings { cluster: "prod".into(), delay: DEFAULT_DELAY, format: Format::Text };
        let host = &mut self.hosts[host];
        host.absent = None;
        host.watcher.get_or_insert_with(|| Watcher::new(settings, &host.name, false, self.now));
    }

    pub(super) fn cut_off(&mut self, host: usize) {
        self.hosts[host].absent = Some(self.now);
    }

    pub(super) fn kill(&mut self, host: usize) {
        self.cut_off(host);
        self.hosts[host].watcher = None;
    }

    pub(super) fn move_app(&mut self, app: usize, host: usize) {
        self.apps[app].host = host;
    }

    pub(super) fn set_health(&mut self, app: usize, health: Health) {
        self.apps[app].health = health;
        self.apps[app].since = self.now;
    }

    pub(super) fn deploy(&mut self, app: usize, health: Health) {
        self.apps[app].service.updated_at = Some(self.now);
        self.set_health(app, health);
    }

    /// Returns the messages that arrive within the next `minutes`. The watchers with a higher number take their turn first,
    /// so that the oldest one often has their reports of the same round, and they never have its report.
    pub(super) fn pass(&mut self, minutes: i64) -> Vec<String> {
        for _ in 0..minutes * 60 / ROUND.as_secs() {
            self.now += ROUND;
            (0..self.hosts.len()).rev().for_each(|host| self.play_round(host));
        }
        std::mem::take(&mut self.received)
    }

    fn play_round(&mut self, index: usize) {
        let Some(mut watcher) = self.hosts[index].watcher.take() else { return };
        let host = &self.hosts[index];
        let reached = self.hosts.iter().filter(|one| one.absent.is_none() && host.absent.is_none());
        let peers =
            Vec::from_iter(reached.filter_map(|one| Some(one.watcher.as_ref()?.report().clone())));
        let mut observation =
            Observation { local: self.observe_host(index, &watcher), ..Observation::default() };
        let mut layout = None;
        if watcher.should_view_swarm(&peers) {
            let managers = Vec::from_iter(self.hosts.iter().filter(|one| one.is_manager));
            let present =
                managers.iter().filter(|one| one.absent.is_none() && host.absent.is_none()).count();
            let is_electing = managers.iter().any(|one| one.absent.is_some() && !self.is_down(one));
            if host.is_manager && present * 2 > managers.len() && !is_electing {
                let nodes = self.list_nodes();
                let mut view = SwarmView::of_nodes(&nodes, self.is_copy, self.now);
                self.apps
                    .iter()
                    .for_each(|app| view.add_service(&app.service, &self.list_tasks(app)));
                (layout, observation.swarm) = (Some(view.layout), Some(view.findings));
            } else {
                observation.is_lost = host.is_manager || present == 0;
            }
        }
        watcher.decide(observation, layout, &peers, self.now);
        let offline = Refusal { reason: "no route".into(), retry_after: None };
        let refusal = if host.has_internet { self.refusal.clone() } else { Some(offline) };
        let send = async |message: &Message| {
            self.requests += 1;
            refusal.clone().map_or(Ok(()), Err)?;
            self.received.push(format!("{:?}: {}", message.purpose, message.text));
            Ok(())
        };
        watcher.deliver(self.now, send).now_or_never().unwrap();
        let beat = async || {
            self.heartbeats += 1;
            Ok(())
        };
        watcher.beat(self.now, beat).now_or_never().unwrap();
        self.hosts[index].watcher = Some(watcher);
    }

    fn observe_host(&self, index: usize, watcher: &Watcher) -> Vec<Finding> {
        let Host { name, disk, killed, .. } = &self.hosts[index];
        let report = watcher.report();
        let was_full = report.observation.local.iter().any(|one| one.name == *name);
        let mut local = Vec::from_iter(Finding::of_disk(name, *disk, (100 - disk) << 30, was_full));
        local.extend(killed.map(|service| Finding::of_kill(service, name)));
        for site in report.layout.iter().flat_map(|layout| &layout.sites).filter(|_| index == 0) {
            let has_db = self.apps[DB].health == Health::Good
                && self.hosts[self.apps[DB].host].absent.is_none();
            let answer = match self.apps[WEB].health {
                Health::Good if has_db => Answer::Status(200),
                Health::Good | Health::Broken => Answer::Status(500),
                _ => Answer::Unreached("dial"),
            };
            local.extend(Finding::of_answer(site, answer));
            let served = Served { until: self.certificate, is_local: false };
            local.extend(Finding::of_certificate(&site.host, name, Some(served), self.now));
        }
        local
    }

    fn is_down(&self, host: &Host) -> bool {
        host.absent.is_some_and(|since| self.now.duration_since(since) >= DETECTION)
    }

    fn list_nodes(&self) -> Vec<Node> {
        let describe = |host: &Host| Node {
            id: Id::new(&host.name),
            hostname: host.name.clone(),
            state: if self.is_down(host) {
                skep_api::NodeState::Down
            } else {
                skep_api::NodeState::Ready
            },
            manager: host.is_manager.then(|| skep_api::ManagerStatus {
                reachability: skep_api::Reachability::Reachable,
                ..Default::default()
            }),
            ..Node::default()
        };
        self.hosts.iter().map(describe).collect()
    }

    fn list_tasks(&self, app: &App) -> Vec<Task> {
        let host = &self.hosts[app.host];
        let task = |state: TaskState, time: Timestamp, err: &str| Task {
            id: Id::new(time.to_string()),
            service_id: app.service.id.clone(),
            slot: 1,
            node_id: Id::new(if state == TaskState::Pending { "" } else { &host.name }),
            created_at: Some(time),
            desired_state: if state.is_over() { TaskState::Shutdown } else { TaskState::Running },
            status: TaskStatus {
                timestamp: Some(time),
                state,
                err: err.into(),
                ..Default::default()
            },
            ..Task::default()
        };
        let fail = |time| task(TaskState::Failed, time, "task: non-zero exit (1)");
        let wait = |time| task(TaskState::Pending, time, "no suitable node");
        if app.service.spec.labels.contains_key(RULE_LABEL) {
            // A run is due at 03:00, and is listed five minutes later.
            let last_run = |time: Timestamp| {
                Timestamp::from_second((time.as_second() - 11_100) / 86_400 * 86_400 + 10_800)
                    .unwrap()
            };
            let due = last_run(if app.health == Health::Broken { app.since } else { self.now });
            return vec![match app.health {
                _ if host.absent.is_some_and(|since| since < due) => wait(due),
                Health::Crashing(_) if app.since < due => fail(due),
                _ => task(TaskState::Complete, due, ""),
            }];
        }
        match app.health {
            _ if self.is_down(host) => vec![wait(self.now)],
            Health::Good | Health::Broken => vec![task(TaskState::Running, app.since, "")],
            Health::Starting => vec![task(TaskState::Preparing, app.since, "")],
            Health::Crashing(period) => {
                let count = self.now.duration_since(app.since).as_secs() / period;
                let time = |number| app.since + SignedDuration::from_secs(number * period);
                let failed = (1..=count).rev().take(4).map(|number| fail(time(number)));
                failed.chain([task(TaskState::Running, self.now, "")]).collect()
            }
        }
    }
}
