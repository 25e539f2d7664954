//! A host in memory: a driver, engines and SSH logins that share their machines.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, UNIX_EPOCH},
};

use serde_json::{Value, json};
use skep_cluster::{Home, Settings};
use skep_engine::memory::{Answering, Asked, Engines};
use skep_guest::{
    Access, Command, Obstacle,
    fake::{Machines, Running},
};
use skep_machine::{Login, MachineId, fake::FakeDriver};
use skep_model::{MachineState, Role};
use skep_swarm::fake::FakeSwarms;
use tempfile::TempDir;
use tokio::time::Instant;

/// The duration of an engine's request.
const REQUEST: Duration = Duration::from_millis(5);

/// Time until a machine that was switched on accepts logins.
const BOOT: Duration = Duration::from_secs(2);

/// The time at which the simulation begins, in seconds since 1970.
const NOW: u64 = 1_700_000_000;

/// A store on a simulated host.
pub(crate) struct Bench {
    pub(crate) world: Arc<World>,
    pub(crate) home: Home,
    _directory: TempDir,
    _engines: skep_engine::memory::Installed,
    _machines: skep_guest::fake::Installed,
}

/// The machines, and their faults.
pub(crate) struct World {
    pub(crate) driver: Arc<FakeDriver>,
    pub(crate) swarms: FakeSwarms,
    runtime: PathBuf,
    layout: skep_store::Layout,
    store: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// When the machine of each running disk was switched on.
    booted: BTreeMap<usize, Instant>,
    /// The machines that do not respond, by name.
    silent: BTreeSet<String>,
    /// The additional response time of engines.
    delays: BTreeMap<MachineId, Duration>,
    /// All requests to engines so far.
    requests: Vec<String>,
    /// The SSH and engine sockets of each machine.
    sockets: BTreeMap<MachineId, [PathBuf; 2]>,
}

impl Bench {
    pub(crate) fn new() -> Self {
        let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let settings = Settings {
            root: directory.path().join("store"),
            runtime: directory.path().join("run"),
            host_root: directory.path().join("host"),
            docker_socket: Ok(directory.path().join("none")),
            now: UNIX_EPOCH + Duration::from_secs(NOW),
            holder: "a simulation".into(),
        };
        let driver = Arc::new(FakeDriver::new());
        driver.take_time(Duration::from_millis(200));
        let home = Home::open(settings.clone()).unwrap().with_provider(driver.clone());
        let record: Value =
            serde_json::from_slice(&std::fs::read(home.layout().store_record()).unwrap()).unwrap();
        let swarms = FakeSwarms::default();
        swarms.mix_up_names();
        let world = Arc::new(World {
            driver,
            swarms,
            runtime: settings.runtime,
            layout: home.layout().clone(),
            store: record["id"].as_str().unwrap().to_owned(),
            state: Mutex::default(),
        });
        Self {
            home,
            _directory: directory,
            _engines: skep_engine::memory::install(world.clone()),
            _machines: skep_guest::fake::install(world.clone()),
            world,
        }
    }
}

impl World {
    /// Stops a machine from responding, or lets it respond again.
    pub(crate) fn silence(&self, machine: &str, is_silent: bool) {
        let mut state = self.lock();
        if is_silent {
            state.silent.insert(machine.to_owned());
        } else {
            state.silent.remove(machine);
        }
    }

    /// Delays the responses of a machine's engine.
    pub(crate) fn delay(&self, machine: &MachineId, time: Duration) {
        self.lock().delays.insert(machine.clone(), time);
    }

    /// Returns how often engines have received a request, such as `GET /nodes`.
    pub(crate) fn count(&self, request: &str) -> usize {
        self.lock().requests.iter().filter(|one| *one == request).count()
    }

    /// Returns the number of managers of each swarm, and how many of them run.
    pub(crate) fn managers(&self) -> Vec<(usize, usize)> {
        // Tells the swarms which machines run.
        self.find(Path::new(""));
        self.swarms.managers()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells the swarms which machines run, and finds the one whose SSH or engine socket this is.
    fn find(&self, socket: &Path) -> Option<(MachineId, usize, String)> {
        let machines = self.driver.machines();
        let mut state = self.lock();
        let disks: BTreeSet<usize> = machines.iter().map(|(_, _, disk)| disk.number).collect();
        state.booted.retain(|number, _| {
            let stays = disks.contains(number);
            if !stays {
                self.swarms.delete(&number.to_string());
            }
            stays
        });
        let mut found = None;
        for (id, machine, disk) in machines {
            let runs = machine == MachineState::Running;
            let address = disk.address.to_string();
            self.swarms.power(&disk.number.to_string(), id.machine.as_str(), &address, runs);
            if runs {
                state.booted.entry(disk.number).or_insert_with(Instant::now);
            } else {
                state.booted.remove(&disk.number);
            }
            let sockets = state.sockets.entry(id.clone()).or_insert_with(|| {
                let login = Login::new(&self.layout, &self.runtime, &self.store, &id);
                let access = login.access(None);
                [access.control, access.engine]
            });
            if sockets.iter().any(|own| own.as_os_str() == socket.as_os_str()) {
                let is_up = state.booted.get(&disk.number).is_some_and(|at| at.elapsed() >= BOOT);
                if is_up {
                    found = Some((id, disk.number, disk.certificate));
                }
            }
        }
        found
    }

    fn is_silent(&self, machine: &MachineId) -> bool {
        self.lock().silent.contains(machine.machine.as_str())
    }
}

impl Engines for World {
    fn answer(&self, socket: &Path, asked: Asked) -> Answering {
        let Some((id, disk, _)) = self.find(socket) else {
            return Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) });
        };
        if self.is_silent(&id) {
            return Box::pin(std::future::pending());
        }
        let (status, body) = match asked.request.as_str() {
            "GET /_ping" => (200, json!("OK")),
            request => self.swarms.answer(&disk.to_string(), request, &asked.body),
        };
        self.lock().requests.push(asked.request);
        let delay = self.lock().delays.get(&id).copied().unwrap_or_default();
        Box::pin(async move {
            tokio::time::sleep(REQUEST + delay).await;
            Ok((status, body))
        })
    }
}

impl Machines for World {
    fn obstacle(&self, access: &Access) -> Option<Obstacle> {
        match self.find(&access.control) {
            None => Some(Obstacle::Refused),
            Some((id, ..)) => self.is_silent(&id).then_some(Obstacle::NoAnswer),
        }
    }

    fn has_engine(&self, access: &Access) -> bool {
        self.obstacle(access).is_none()
    }

    fn run(&self, access: &Access, command: &Command) -> Running {
        let Some((id, disk, certificate)) = self.find(&access.control) else {
            return Box::pin(async { None });
        };
        if self.is_silent(&id) {
            return Box::pin(std::future::pending());
        }
        let stdout = match command.what() {
            "checking the engine's certificates" => certificate,
            "checking its clock and disk" => format!("{NOW}\nnone 40000000 0 40000000 0% /"),
            // The certificate of the machine's node.
            "`openssl`" => match self.swarms.role(&disk.to_string()) {
                Some(Role::Manager) => "OU = swarm-manager".into(),
                _ => "OU = swarm-worker".into(),
            },
            "`sh`" => match self.swarms.role(&disk.to_string()) {
                Some(_) => "there".into(),
                None => "absent".into(),
            },
            "looking for the engine"
            | "watching the engine start"
            | "reading /etc/docker/daemon.json"
            | "restarting the engine" => String::new(),
            other => panic!("the simulation does not know: {other}"),
        };
        Box::pin(async move {
            tokio::time::sleep(REQUEST).await;
            Some((0, stdout.into_bytes()))
        })
    }
}
