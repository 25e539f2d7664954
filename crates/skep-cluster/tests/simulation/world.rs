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
    fake::{Machines, Running, input_of, words_of},
};
use skep_machine::{
    Login, MachineId,
    fake::{Disk, FakeDriver},
};
use skep_model::{MachineName, MachineState};
use skep_swarm::fake::{FakeSwarms, RunningTask};
use tempfile::TempDir;
use tokio::time::Instant;

use crate::{
    broken_log,
    effect::{Effect, EffectKind, compare_nodes},
    guest::{Guest, NOW, Output},
    images,
    ledger::Ledger,
    manager_files::ManagerFiles,
    repository::Repository,
    volumes::Log,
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
    /// The times at which requests and commands have arrived.
    arrivals: BTreeSet<Instant>,
    effects: Vec<Effect>,
    /// The services that have run on no node after one of the effects.
    outages: BTreeSet<String>,
    /// The number of queries to engines until one gets no answer.
    miss: Option<usize>,
    /// The start of the next request that an engine answers with an error.
    failing: Option<&'static str>,
    ledger: Ledger,
    manager_files: ManagerFiles,
    repository: Repository,
    observer: Option<TaskObserver>,
}

type TaskObserver = Box<dyn FnMut(&[RunningTask]) + Send>;

struct Machine {
    id: MachineId,
    address: String,
    state: MachineState,
    has_booted: bool,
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

    /// Lets an engine miss a query, after so many others. Returns whether the previous one was still to come.
    pub(crate) fn miss_query(&self, after: Option<usize>) -> bool {
        std::mem::replace(&mut self.lock().miss, after).is_some()
    }

    /// Lets the next request fail that begins with `start`.
    pub(crate) fn fail_request(&self, start: &'static str) {
        self.lock().failing = Some(start);
    }

    pub(crate) fn fill_disk(&self, id: &MachineId, is_full: bool) {
        for machine in self.lock().machines.values_mut().filter(|one| one.id == *id) {
            machine.guest.has_full_disk = is_full;
        }
    }

    /// Lets the tasks of a machine fail.
    pub(crate) fn crash_tasks(&self, name: &MachineName) {
        let hosts = Vec::from_iter(self.lock().machines.keys().cloned());
        let host = hosts.iter().find(|host| self.name_of(host).as_ref() == Some(name)).unwrap();
        self.swarms.crash_tasks(host);
    }

    /// Whether the store has the state of a swarm that is being recovered.
    pub(crate) fn has_stored_state(&self) -> bool {
        let cluster = self.layout.cluster(&"demo".parse().unwrap());
        cluster.directory().join("recovery.tar.gz").exists()
    }

    /// Reads or changes what is known about the data.
    pub(crate) fn with_ledger<T>(&self, visit: impl FnOnce(&mut Ledger) -> T) -> T {
        visit(&mut self.lock().ledger)
    }

    /// Returns the volumes of all nodes, as `NODE:NAME`.
    pub(crate) fn list_volumes(&self) -> BTreeSet<String> {
        let (state, mut all) = (self.lock(), BTreeSet::new());
        for (host, Machine { id, guest, .. }) in &state.machines {
            let names = guest.volumes.names().iter().filter(|_| self.swarms.is_listed(host));
            all.extend(names.map(|name| format!("{}:{name}", id.machine)));
        }
        all
    }

    /// Returns the content of a volume on the machine with this disk.
    pub(crate) fn read_volume(&self, host: &str, name: &str) -> Log {
        self.lock().machines.get_mut(host).unwrap().guest.volumes.open(name).clone()
    }

    /// Saves the state of the first manager and the volumes of all machines, as the backup job does. Returns the volumes.
    pub(crate) fn take_off_site_backup(&self) -> BTreeMap<String, Log> {
        let (swarm, managers) = self.swarms.manager_hosts().pop_first().unwrap();
        let host = managers
            .into_iter()
            .filter(|host| self.name_of(host).is_some())
            .min_by_key(|host| self.name_of(host));
        let copy = self.swarms.read_state(&host.unwrap()).unwrap();
        let nodes = self.swarms.node_specs();
        let State { machines, manager_files, repository, .. } = &mut *self.lock();
        let disks =
            machines.values_mut().map(|one| (one.id.machine.as_str(), &mut one.guest.volumes));
        repository.save(swarm, manager_files.pack(copy), &nodes, disks.collect())
    }

    /// Passes the running tasks to `observer` before and after each request.
    pub(crate) fn observe_tasks(&self, observer: impl FnMut(&[RunningTask]) + Send + 'static) {
        self.lock().observer = Some(Box::new(observer));
    }

    /// Lets the tasks that run write, and checks the data. Returns the tasks.
    pub(crate) fn follow_tasks(&self) -> Vec<RunningTask> {
        let tasks = self.swarms.running_tasks();
        let State { machines, ledger, observer, .. } = &mut *self.lock();
        if let Some(observer) = observer {
            observer(&tasks);
        }
        machines.values_mut().for_each(|one| one.guest.volumes.remove_anonymous(&tasks));
        ledger.check_disks(
            &machines.values().map(|one| (one.id.machine.as_str(), &one.guest.volumes)),
        );
        for task in &tasks {
            let Machine { id, guest, .. } = machines.get_mut(&task.host).unwrap();
            ledger.write(task, id.machine.as_str(), &mut guest.volumes);
        }
        tasks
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

    /// Returns how many requests have begun with one of these texts.
    pub(crate) fn count_all(&self, starts: &[&str]) -> usize {
        self.lock()
            .requests
            .iter()
            .filter(|one| starts.iter().any(|start| one.starts_with(start)))
            .count()
    }

    /// Returns the number of waves since the last call. All answers take the same simulated time, so requests and commands
    /// arrive together unless one has waited for the other.
    pub(crate) fn take_waves(&self) -> usize {
        std::mem::take(&mut self.lock().arrivals).len()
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
        self.follow_tasks();
        let services = self.swarms.count_nodes_of_services().into_iter();
        let mut state = self.lock();
        state.effects.extend(effects);
        state.outages.extend(services.filter(|(_, nodes)| *nodes == 0).map(|(name, _)| name));
    }

    fn power_engine(&self, host: &str, machine: &Machine, is_on: bool) {
        let runs_node = is_on && !machine.guest.has_broken_log;
        self.swarms.power(host, machine.id.machine.as_str(), &machine.address, runs_node);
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
                machine.has_booted = false;
            }
            let runs = now == MachineState::Running;
            if runs && !std::mem::replace(&mut machine.has_booted, true) {
                // A machine that is created around its disk reads a new seed, too.
                let anchors = self.driver.seed(&machine.id).unwrap().certificates;
                machine.guest.set_roots(anchors.iter().map(|one| &one.certificate));
            }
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
        Machine {
            id,
            address: disk.address.to_string(),
            state: MachineState::Absent,
            has_booted: false,
            since: Instant::now(),
            sockets: [access.control, access.engine],
            guest: Guest::new(disk.certificate),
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
        if self.lock().machines[host].guest.has_broken_log {
            if request != "POST /swarm/leave?force=true" {
                return broken_log::answer(request);
            }
            self.damage(&self.name_of(host).unwrap(), |guest| guest.has_broken_log = false);
        }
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
        if asked.request.starts_with("GET ") {
            let miss = &mut self.lock().miss;
            if miss.take_if(|left| *left == 0).is_some() {
                return Box::pin(std::future::pending());
            }
            *miss = miss.map(|left| left - 1);
        }
        let mut tasks = self.follow_tasks();
        tasks.retain(|task| task.host == host);
        let fails =
            self.lock().failing.take_if(|start| asked.request.starts_with(*start)).is_some();
        let (status, body) = match asked.request.split('?').next().unwrap_or_default() {
            _ if fails => (500, json!({"message": "input/output error"})),
            "GET /_ping" => (200, json!("OK")),
            "GET /info" => {
                let (status, mut info) = self.ask_swarm(&host, &asked);
                info["Architecture"] = "x86_64".into();
                info["SystemTime"] = "2027-01-01T00:00:00Z".into();
                (status, info)
            }
            // A plan compares a secret by an update with an outdated version. No simulated secret changes.
            _ if asked.request.starts_with("POST /secrets/")
                && asked.request.ends_with("/update?version=1") =>
            {
                (500, json!({"message": "update out of sequence"}))
            }
            request if request.contains(" /images/") => {
                let mut state = self.lock();
                images::answer(request, &mut state.machines.get_mut(&host).unwrap().guest.has_image)
            }
            _ => {
                let own = self
                    .lock()
                    .machines
                    .get_mut(&host)
                    .unwrap()
                    .guest
                    .volumes
                    .answer(&asked, &tasks);
                own.unwrap_or_else(|| self.ask_swarm(&host, &asked))
            }
        };
        let mut state = self.lock();
        state.requests.push(asked.request);
        state.arrivals.insert(Instant::now());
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

    fn answers_before_input(&self, command: &Command) -> bool {
        command.what() == "locking the cluster"
    }

    fn run(&self, access: &Access, command: &Command) -> Running {
        let host = match self.find(&access.control) {
            Ok(host) => host,
            Err(Obstacle::NoAnswer) => return Box::pin(std::future::pending()),
            Err(_) => return Box::pin(async { None }),
        };
        self.follow_tasks();
        let (mut state, mut effects) = (self.lock(), Vec::new());
        state.arrivals.insert(Instant::now());
        let State { machines, manager_files, repository, .. } = &mut *state;
        let machine = machines.get_mut(&host).unwrap();
        let lag = machine.guest.clock_lag;
        let output = match command.what() {
            "reading the swarm's state" => {
                let archive = self.swarms.read_state(&host).map(|copy| manager_files.pack(copy));
                Output { archive, ..Output::default() }
            }
            "writing the swarm's state" => {
                self.swarms.write_state(&host, manager_files.unpack(input_of(command)));
                Output::default()
            }
            "`openssl`" if machine.guest.has_broken_log => {
                let mut swarms = self.swarms.manager_hosts().into_iter();
                let (id, _) = swarms.find(|(_, hosts)| hosts.contains(&host)).unwrap();
                Output { stdout: format!("O = {id}, OU = swarm-manager"), ..Output::default() }
            }
            what => match repository.read(what, words_of(command)) {
                archive @ Some(_) => Output { archive, ..Output::default() },
                None => machine.guest.run(command, self.swarms.role(&host)),
            },
        };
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
