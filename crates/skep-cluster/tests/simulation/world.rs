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
use skep_machine::{
    Login, MachineId,
    fake::{Disk, FakeDriver},
};
use skep_model::{MachineName, MachineState};
use skep_swarm::fake::FakeSwarms;
use tempfile::TempDir;
use tokio::time::Instant;

use crate::{
    effect::{Effect, EffectKind, compare_nodes},
    guest::{Guest, NOW},
    images,
};

/// The duration of an engine's request.
const REQUEST_TIME: Duration = Duration::from_millis(5);

/// Time until a machine that was switched on accepts logins.
const BOOT_TIME: Duration = Duration::from_secs(2);

/// A store on a simulated host.
pub(crate) struct Bench {
    pub(crate) world: Arc<World>,
    pub(crate) home: Home,
    pub(crate) directory: TempDir,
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
    /// The machines by the number of their disk, which is also their host in the swarms.
    machines: BTreeMap<String, Machine>,
    /// Until when machines do not respond.
    silent: BTreeMap<MachineId, Instant>,
    /// The additional response time of engines.
    delays: BTreeMap<MachineId, Duration>,
    /// All requests to engines so far.
    requests: Vec<String>,
    effects: Vec<Effect>,
    /// The services that have run on no node after one of the effects.
    outages: BTreeSet<String>,
}

struct Machine {
    id: MachineId,
    address: String,
    state: MachineState,
    /// When it got this state.
    since: Instant,
    /// Its SSH and engine sockets.
    sockets: [PathBuf; 2],
    guest: Guest,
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
        driver.allow_reconfiguration();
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
        let observer = Arc::downgrade(&world);
        world.driver.on_change(move || observer.upgrade().unwrap().follow_driver());
        Self {
            home,
            directory,
            _engines: skep_engine::memory::install(world.clone()),
            _machines: skep_guest::fake::install(world.clone()),
            world,
        }
    }
}

impl World {
    /// Stops a machine from responding for some time.
    pub(crate) fn silence(&self, machine: &MachineId, time: Duration) {
        self.lock().silent.insert(machine.clone(), Instant::now() + time);
    }

    /// Delays the responses of a machine's engine.
    pub(crate) fn delay(&self, machine: &MachineId, time: Duration) {
        self.lock().delays.insert(machine.clone(), time);
    }

    /// Changes the system of a machine from outside.
    pub(crate) fn damage(&self, name: &MachineName, damage: impl FnOnce(&mut Guest)) {
        let mut state = self.lock();
        let mut machines = state.machines.iter_mut();
        let (host, machine) = machines.find(|(_, one)| one.id.machine == *name).unwrap();
        damage(&mut machine.guest);
        self.power_engine(host, machine, !machine.guest.has_crashed_engine);
    }

    /// Returns how often engines have received a request, such as `GET /nodes`.
    pub(crate) fn count(&self, request: &str) -> usize {
        self.lock().requests.iter().filter(|one| *one == request).count()
    }

    /// Returns the name of the machine with this disk, if the disk exists.
    pub(crate) fn name_of(&self, host: &str) -> Option<MachineName> {
        Some(self.lock().machines.get(host)?.id.machine.clone())
    }

    /// Returns the changes since the last call.
    pub(crate) fn take_effects(&self) -> Vec<Effect> {
        std::mem::take(&mut self.lock().effects)
    }

    /// Returns the services that have run on no node at some time since the last call.
    pub(crate) fn take_outages(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.lock().outages)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, effects: Vec<Effect>) {
        let services = self.swarms.count_nodes_of_services().into_iter();
        let mut state = self.lock();
        state.effects.extend(effects);
        state.outages.extend(services.filter(|(_, nodes)| *nodes == 0).map(|(name, _)| name));
    }

    fn power_engine(&self, host: &str, machine: &Machine, is_on: bool) {
        self.swarms.power(host, machine.id.machine.as_str(), &machine.address, is_on);
    }

    /// Tells the guests and the swarms which machines exist, and which run.
    fn follow_driver(&self) {
        let (found, mut state, mut effects) = (self.driver.machines(), self.lock(), Vec::new());
        state.machines.retain(|host, machine| {
            let stays = found.iter().any(|(.., disk)| disk.number.to_string() == *host);
            if !stays {
                self.swarms.delete(host);
                effects.push(machine.effect(EffectKind::Removed));
            }
            stays
        });
        for (id, now, disk) in found {
            let host = disk.number.to_string();
            let had_disk = state.machines.contains_key(&host);
            let machine =
                state.machines.entry(host.clone()).or_insert_with(|| self.new_machine(id, disk));
            let was = std::mem::replace(&mut machine.state, now);
            if !was.exists() && now.exists() {
                let kind = if had_disk { EffectKind::Rebuilt } else { EffectKind::Created };
                effects.push(machine.effect(kind));
            }
            let runs = now == MachineState::Running;
            if runs != (was == MachineState::Running) {
                machine.since = Instant::now();
                machine.guest.start_engine();
                let is_broken = self
                    .driver
                    .system(&machine.id)
                    .is_some_and(|own| own == crate::history::BROKEN_SYSTEM);
                machine.guest.has_crashed_engine = is_broken;
                self.power_engine(&host, machine, runs && !is_broken);
                let kind = if runs { EffectKind::Started } else { EffectKind::Stopped };
                effects.push(machine.effect(kind));
            }
        }
        drop(state);
        self.note(effects);
    }

    fn new_machine(&self, id: MachineId, disk: Disk) -> Machine {
        let access = Login::new(&self.layout, &self.runtime, &self.store, &id).access(None);
        let anchors = self.driver.seed(&id).unwrap().certificates;
        Machine {
            id,
            address: disk.address.to_string(),
            state: MachineState::Absent,
            since: Instant::now(),
            sockets: [access.control, access.engine],
            guest: Guest::new(disk.certificate, anchors.iter().map(|one| &one.certificate)),
        }
    }

    /// Returns the host of the machine whose SSH or engine socket this is, or why it does not respond.
    fn find(&self, socket: &Path) -> Result<String, Obstacle> {
        let state = self.lock();
        let mut machines = state.machines.iter().filter(|(_, machine)| {
            machine.state == MachineState::Running && machine.since.elapsed() >= BOOT_TIME
        });
        let (host, machine) = machines
            .find(|(_, one)| one.sockets.iter().any(|own| own.as_os_str() == socket.as_os_str()))
            .ok_or(Obstacle::Refused)?;
        let is_silent = state.silent.get(&machine.id).is_some_and(|end| Instant::now() < *end);
        if is_silent { Err(Obstacle::NoAnswer) } else { Ok(host.clone()) }
    }

    fn runs_engine(&self, host: &str) -> bool {
        !self.lock().machines[host].guest.has_crashed_engine
    }

    /// Answers a request about a swarm, and notes what it has changed.
    fn ask_swarm(&self, host: &str, Asked { request, body }: &Asked) -> (u16, Value) {
        if request.starts_with("GET ") {
            return self.swarms.answer(host, request, body);
        }
        let before = self.swarms.node_specs();
        let (status, answer) = self.swarms.answer(host, request, body);
        let own = |kind| vec![self.lock().machines[host].effect(kind)];
        self.note(match request.split('?').next().unwrap_or_default() {
            _ if status >= 400 => Vec::new(),
            "POST /swarm/init" => own(EffectKind::Initialized),
            "POST /swarm/join" => own(EffectKind::Joined),
            "POST /swarm/leave" => own(EffectKind::Left),
            _ => compare_nodes(&before, &self.swarms.node_specs()),
        });
        (status, answer)
    }
}

impl Machine {
    fn effect(&self, kind: EffectKind) -> Effect {
        Effect { machine: self.id.machine.to_string(), kind }
    }
}

impl Engines for World {
    fn answer(&self, socket: &Path, asked: Asked) -> Answering {
        let host = match self.find(socket) {
            Ok(host) if self.runs_engine(&host) => host,
            Err(Obstacle::NoAnswer) => return Box::pin(std::future::pending()),
            _ => return Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) }),
        };
        let (status, body) = match asked.request.split('?').next().unwrap_or_default() {
            "GET /_ping" => (200, json!("OK")),
            "GET /info" => {
                let (status, mut info) = self.ask_swarm(&host, &asked);
                info["Architecture"] = "x86_64".into();
                (status, info)
            }
            request if request.contains(" /images/") => {
                let mut state = self.lock();
                images::answer(request, &mut state.machines.get_mut(&host).unwrap().guest.has_image)
            }
            _ => self.ask_swarm(&host, &asked),
        };
        let mut state = self.lock();
        state.requests.push(asked.request);
        let delay = state.delays.get(&state.machines[&host].id).copied().unwrap_or_default();
        Box::pin(async move {
            tokio::time::sleep(REQUEST_TIME + delay).await;
            Ok((status, body))
        })
    }
}

impl Machines for World {
    fn obstacle(&self, access: &Access) -> Option<Obstacle> {
        self.find(&access.control).err()
    }

    fn has_engine(&self, access: &Access) -> bool {
        self.find(&access.control).is_ok_and(|host| self.runs_engine(&host))
    }

    fn run(&self, access: &Access, command: &Command) -> Running {
        let host = match self.find(&access.control) {
            Ok(host) => host,
            Err(Obstacle::NoAnswer) => return Box::pin(std::future::pending()),
            Err(_) => return Box::pin(async { None }),
        };
        let (mut state, mut effects) = (self.lock(), Vec::new());
        let machine = state.machines.get_mut(&host).unwrap();
        let lag = machine.guest.clock_lag;
        let output = machine.guest.run(command, self.swarms.role(&host));
        effects
            .extend((machine.guest.clock_lag != lag).then(|| machine.effect(EffectKind::ClockSet)));
        if output.restarts_engine {
            self.power_engine(&host, machine, false);
            machine.guest.start_engine();
            self.power_engine(&host, machine, true);
            effects.push(machine.effect(EffectKind::EngineRestarted));
        }
        drop(state);
        self.note(effects);
        Box::pin(async move {
            tokio::time::sleep(REQUEST_TIME).await;
            Some((output.code, output.archive.unwrap_or(output.stdout.into_bytes())))
        })
    }
}
