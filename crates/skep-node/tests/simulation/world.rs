//! The state of the simulation, its faults, and its invariants.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    rc::Rc,
    sync::{Arc, Mutex, MutexGuard, OnceLock},
    time::Duration,
};

use jiff::Timestamp;
use serde_json::{Value, json};
use skep_engine::{Engine, memory::Engines};
use skep_node::backup::{
    catalog::{ListedBackup, Snapshot, list_backups},
    host::Host,
    job::{Settings, run_job},
    owner::{begin_generation, format_tag},
};
use tokio::{
    task::{AbortHandle, JoinHandle},
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

use crate::processes::Processes;

pub(crate) const MAX_PAUSE: Duration = Duration::from_secs(30);
const STEP_DELAY: Duration = Duration::from_millis(100);
const RUN_INTERVAL: Duration = Duration::from_secs(3600);

/// The node, the service and the written volumes of each container. Each has its service's name as its ID.
pub(crate) const CONTAINERS: [(&str, &str, &[&str]); 4] = [
    ("manager", "web", &["uploads"]),
    ("worker", "counter", &["a", "z"]),
    ("worker", "helper", &["z"]),
    ("worker", "db", &["rows"]),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Actor {
    Job,
    NodeTask,
    Watchdog,
    Restic,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill(Actor),
    /// The step fails, and has no effect.
    Refusal,
    /// The step has its effect, and fails.
    LostResponse,
    /// The step takes longer than a pause may last.
    Stall,
    /// A successor claims the repository.
    Claim,
}

#[derive(Default)]
pub(crate) struct State {
    /// The number of steps since the run has begun.
    pub(crate) step: usize,
    pub(crate) fault: Option<(usize, Fault)>,
    /// As `restic snapshots --json` has them, with the counters of their volumes as `content`.
    pub(crate) snapshots: Vec<Value>,
    /// The tag of the snapshots that the target does not remove.
    pub(crate) undeletable: Option<&'static str>,
    pub(crate) configs: Vec<Value>,
    /// Whether a cleanup has deleted the services' image from all nodes.
    pub(crate) lacks_image: bool,
    pub(crate) lacks_layer: bool,
    /// The label of `db` with the paths that its dump replaces.
    pub(crate) replaces: Option<&'static str>,
    /// The host name of each lock, and whether it is exclusive.
    pub(crate) locks: Vec<(String, bool)>,
    pub(crate) paused: BTreeMap<String, Instant>,
    pub(crate) resumed: Vec<(Timestamp, String)>,
    /// How often `counter` has written to both of its volumes.
    pub(crate) counter: u64,
    /// The task of the temporary service, and its output.
    pub(crate) node_task: Option<(AbortHandle, String)>,
    actors: Vec<(Actor, AbortHandle)>,
    ids: u64,
    log: Vec<String>,
}

impl State {
    pub(crate) fn create_id(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    pub(crate) fn add_config(&mut self, name: &str) {
        self.configs.push(json!({"ID": name, "Spec": {"Name": name}}));
    }

    pub(crate) fn add_snapshot(&mut self, tags: &[&str], content: Value) -> String {
        let id = format!("s{}", self.create_id());
        let names = content.as_object().into_iter().flatten().map(|(name, _)| name);
        let paths = Vec::from_iter(names.map(|name| match name.contains('.') {
            true => format!("/{name}"),
            false => format!("/volumes/{name}"),
        }));
        self.snapshots.push(json!({"id": id, "paths": paths, "tags": tags, "content": content}));
        id
    }

    pub(crate) fn list_snapshots(&self) -> Vec<Snapshot> {
        serde_json::from_value(self.snapshots.clone().into()).unwrap()
    }

    pub(crate) fn list_complete(&self) -> Vec<ListedBackup> {
        list_backups(&self.list_snapshots()).into_iter().filter(|one| one.is_complete).collect()
    }

    /// Each snapshot that an index names exists, is whole, and is of one moment. A complete backup has all data.
    fn check_repository(&self) {
        for index in &self.snapshots {
            let tags =
                Vec::from_iter(index["tags"].as_array().unwrap().iter().filter_map(Value::as_str));
            let mut saved = BTreeSet::new();
            for id in tags.iter().filter_map(|tag| tag.strip_prefix("part=")) {
                let part = self.snapshots.iter().find(|one| one["id"] == id);
                let content = &part
                    .unwrap_or_else(|| panic!("{id} is gone after {:?}", self.fault))["content"];
                assert_eq!(content["a"], content["z"], "{id} is torn after {:?}", self.fault);
                assert_ne!(content["db.dump"], "half", "{id} is cut after {:?}", self.fault);
                saved.extend(content.as_object().unwrap().keys().map(String::as_str));
            }
            let mut all =
                BTreeSet::from(["a", "db.dump", "image.tar", "swarm.tar.gz", "uploads", "z"]);
            all.extend((self.replaces != Some("/rows")).then_some("rows"));
            assert!(
                !tags.contains(&"complete") || saved == all,
                "{saved:?} after {:?}",
                self.fault
            );
        }
    }
}

#[derive(Clone)]
pub(crate) struct World {
    state: Arc<Mutex<State>>,
    begun: Arc<OnceLock<Instant>>,
}

impl World {
    pub(crate) fn new() -> Self {
        let state = State { replaces: Some(""), ..State::default() };
        Self { state: Arc::new(state.into()), begun: Arc::default() }
    }

    pub(crate) fn to_engines(&self) -> Arc<dyn Engines> {
        Arc::new(self.clone())
    }

    /// An invariant that fails in a task poisons the lock, and so ends the test.
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::constant(1_800_000_000, 0) + self.begun.get_or_init(Instant::now).elapsed()
    }

    /// Lets some time pass, and returns the fault that the caller must play.
    pub(crate) async fn take_step(&self) -> Option<Fault> {
        let fault = {
            let mut state = self.lock();
            state.check_repository();
            state.counter += u64::from(!state.paused.contains_key("counter"));
            state.step += 1;
            let fault =
                state.fault.filter(|(step, _)| step + 1 == state.step).map(|(_, fault)| fault);
            for (actor, task) in &state.actors {
                if fault == Some(Fault::Kill(*actor)) {
                    task.abort();
                }
            }
            if fault == Some(Fault::Claim) {
                state.add_snapshot(&["skep", &format_tag(1)], Value::Null);
            }
            fault
        };
        sleep(if fault == Some(Fault::Stall) { MAX_PAUSE + 50 * STEP_DELAY } else { STEP_DELAY })
            .await;
        fault
    }

    pub(crate) fn spawn<T: 'static>(
        &self,
        actor: Actor,
        work: impl Future<Output = T> + 'static,
    ) -> JoinHandle<T> {
        let task = tokio::task::spawn_local(work);
        self.lock().actors.push((actor, task.abort_handle()));
        task
    }

    pub(crate) async fn connect(&self, node: &str) -> Engine {
        Engine::connect(Path::new(node), MAX_PAUSE, &CancellationToken::new()).await.unwrap()
    }

    pub(crate) async fn describe_host(&self, node: &'static str) -> anyhow::Result<Host> {
        let world = self.clone();
        let log = Rc::new(move |line: &str| world.lock().log.push(line.into()));
        let streams = Rc::new(Processes { world: self.clone(), node });
        Host::describe(self.connect(node).await, streams, "login\n".into(), self.now(), log).await
    }

    /// Does what a restore does.
    pub(crate) async fn replace_swarm(&self) {
        let manager = self.connect("manager").await;
        let generation = begin_generation(&manager, self.now(), 0, &CancellationToken::new()).await;
        self.lock().add_snapshot(&["skep", &format_tag(generation.unwrap())], Value::Null);
    }

    /// Returns the errors of a run, once all that it has started has ended.
    pub(crate) async fn run_job(&self) -> Vec<String> {
        self.lock().step = 0;
        let before = self.lock().list_complete();
        let task = self.lock().create_id().to_string();
        let seconds = MAX_PAUSE.as_secs().to_string();
        let variables = [
            ("TARGET", "sftp:t"),
            ("KEEP", "--keep-last=2"),
            ("MAX_PAUSE", &seconds),
            ("HEARTBEAT", ""),
            ("RUN_ID", &task),
        ];
        let settings =
            Settings::read(|name| BTreeMap::from(variables).get(name).map(ToString::to_string))
                .unwrap();
        let world = self.clone();
        let job = async move { run_job(&world.describe_host("manager").await?, &settings).await };
        let ended = self.spawn(Actor::Job, job).await;
        assert!(!ended.as_ref().is_err_and(|error| error.is_panic()));
        sleep(RUN_INTERVAL).await;

        let mut state = self.lock();
        state.check_repository();
        assert!(state.paused.is_empty(), "{:?} after {:?}", state.paused, state.fault);
        let after = state.list_complete();
        assert!(after.len() >= before.len().min(2), "a backup is lost after {:?}", state.fault);
        let log = std::mem::take(&mut state.log);
        if matches!(ended, Ok(Ok(()))) {
            assert!(after.last().map(|one| one.time) > before.last().map(|one| one.time));
            return Vec::new();
        }
        log.into_iter().chain([format!("{ended:?}")]).collect()
    }
}
