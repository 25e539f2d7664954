//! The environment for the terms of the contract.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use ipnet::Ipv4Net;
use skep_context::Context;
use skep_guest::{Access, Guest, KeyPair, known_hosts_line};
use skep_machine::{
    DriverKind, DriverOptions, MachineError, MachineId, MachinePlan, Provider, Reach, Request,
    Work, subnet,
};
use skep_model::{ClusterName, Events, MachineState, Mount, Size, Verdict};
use skep_os::Seed;
use skep_store::{Journal, Resource};
use skep_tests::evidence::{Evidence, Source};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

/// Time limit for a login to a machine that shares the host's kernel.
const PATIENCE: Duration = Duration::from_secs(60);

/// Changes to machines without the driver.
pub(crate) trait World: std::fmt::Debug {
    /// Removes a machine.
    fn lose(&self, id: &MachineId);
    /// Kills a running machine like a power failure, and waits for its end.
    fn cut_power(&self, id: &MachineId);
    /// Disconnects a machine from its network. Only for terms that need it.
    fn unplug(&self, _: &MachineId) {
        panic!("this driver's terms do not ask for it")
    }
    /// Removes a cluster's unused network.
    fn remove_network(&self, _: &ClusterName) {
        panic!("this driver's terms do not ask for it")
    }
    /// Truncates the memory of a suspended machine. Only for terms that need it.
    fn cut_memory_short(&self, _: &MachineId) {
        panic!("this driver's terms do not ask for it")
    }
    /// Removes the memory state that a new machine should start from. Only for terms that need it.
    fn forget_beginning(&self, _: &MachineId) {
        panic!("this driver's terms do not ask for it")
    }
    /// Makes a running machine look like one whose process is exiting, until [`World::cut_power`] ends the process. Only
    /// for terms that need it.
    fn begin_exit(&self, _: &MachineId) {
        panic!("this driver's terms do not ask for it")
    }
    /// Where a failed term finds the logs of its machines.
    fn logs(&self) -> Option<Source> {
        None
    }
    /// Removes all objects of the bench's drivers, in any state.
    fn clear(&self);
}

/// Names that other programs on this host can use, too.
pub(crate) trait SharedNames: std::fmt::Debug {
    /// Creates an object with this kind and name, without labels.
    fn plant(&self, resource: &Resource);
    /// Whether an object with this kind and name exists.
    fn has(&self, resource: &Resource) -> bool;
    /// Removes such an object.
    fn uproot(&self, resource: &Resource);
    /// A driver for another store on this host.
    fn stranger(&self) -> Arc<dyn Provider>;
}

/// A driver and its environment. Dropping it removes all objects that the term created.
#[derive(Debug)]
pub(crate) struct Bench {
    pub(crate) driver: Arc<dyn Provider>,
    pub(crate) journal: Journal,
    pub(crate) events: Events,
    pub(crate) cancel: CancellationToken,
    pub(crate) cluster: ClusterName,
    name: String,
    world: Option<Box<dyn World>>,
    names: Option<Box<dyn SharedNames>>,
    patience: Duration,
    options: DriverOptions,
    files: TempDir,
    evidence: Option<Evidence>,
}

impl Bench {
    /// `name` must be unique, because cluster names contain it.
    pub(crate) fn new(name: String, driver: Arc<dyn Provider>) -> Self {
        let files = tempfile::Builder::new().prefix("skt").tempdir_in("/tmp").unwrap();
        let journal = Journal::open(&files.path().join("journal")).unwrap();
        Self {
            driver,
            journal,
            events: Events::none(),
            cancel: CancellationToken::new(),
            cluster: name.parse().unwrap(),
            name,
            world: None,
            names: None,
            patience: PATIENCE,
            options: DriverOptions::Container,
            files,
            evidence: None,
        }
    }

    /// Enables changes from outside.
    pub(crate) fn with_world(mut self, world: impl World + 'static) -> Self {
        self.evidence = world.logs().map(|source| Evidence::watch(&self.name, source));
        if let Some(evidence) = &self.evidence {
            skep_cli::log::start("debug", Some(&evidence.log())).unwrap();
        }
        self.world = Some(Box::new(world));
        self
    }

    /// Enables objects with shared names.
    pub(crate) fn with_names(mut self, names: impl SharedNames + 'static) -> Self {
        self.names = Some(Box::new(names));
        self
    }

    /// Sets the time limit for a login.
    pub(crate) fn with_patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Selects another driver than `container`, whose options the fake also uses.
    pub(crate) fn with_driver(mut self, kind: DriverKind) -> Self {
        self.options = kind.into();
        self
    }

    /// The name of a second cluster.
    pub(crate) fn other_cluster(&self) -> ClusterName {
        format!("{}-other", self.name).parse().unwrap()
    }

    /// Changes from outside. Panics for terms that did not require them.
    pub(crate) fn world(&self) -> &dyn World {
        self.world.as_deref().unwrap()
    }

    /// Objects with shared names. Panics for terms that did not require them.
    pub(crate) fn names(&self) -> &dyn SharedNames {
        self.names.as_deref().unwrap()
    }

    /// Waits for a login over SSH. The caller closes the connection.
    pub(crate) async fn logged_in(&self, access: &Access) -> Guest {
        let events = Events::none();
        let context = Context::new(&events, &self.cancel).within(self.patience);
        Guest::wait(access, context).await.unwrap()
    }

    /// The Unix time in seconds.
    pub(crate) fn now(&self) -> u64 {
        now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs()
    }

    pub(crate) fn files(&self) -> &Path {
        self.files.path()
    }

    pub(crate) fn work(&self) -> Work<'_> {
        Work { journal: &self.journal, context: self.context() }
    }

    pub(crate) fn context(&self) -> Context<'_> {
        Context::new(&self.events, &self.cancel)
    }

    /// A context with another cancellation token.
    pub(crate) fn work_ended_by<'a>(&'a self, cancel: &'a CancellationToken) -> Work<'a> {
        Work { context: self.work().context.ended_by(cancel), ..self.work() }
    }

    /// Creates the objects that the cluster's machines share.
    pub(crate) async fn prepare(&self) -> Ipv4Net {
        self.driver.prepare(&self.cluster, None, self.work()).await.unwrap().expect("a network")
    }

    pub(crate) fn id(&self, machine: &str) -> MachineId {
        MachineId { cluster: self.cluster.clone(), machine: machine.parse().unwrap() }
    }

    /// A machine's plan, and its credentials. Each call generates new keys.
    pub(crate) fn plan(
        &self,
        network: Ipv4Net,
        machine: &str,
        place: usize,
    ) -> (MachinePlan, Access) {
        let address = subnet::machine_address(network, place).unwrap();
        let (login, host) =
            (KeyPair::generate("login").unwrap(), KeyPair::generate("host").unwrap());
        let reach = self.driver.reach(&self.id(machine), address, &self.options).unwrap();
        let access = self.access(machine, reach, &login, &host);
        let seed = Seed::new(machine.parse().unwrap(), login.public, host.private);
        let plan = MachinePlan {
            id: self.id(machine),
            address,
            seed,
            written: now(),
            size: Size::default(),
            publish: Vec::new(),
            mounts: Vec::new(),
            options: self.options.clone(),
            copy_of: None,
        };
        (plan, access)
    }

    fn access(&self, machine: &str, reach: Reach, login: &KeyPair, host: &KeyPair) -> Access {
        use secrecy::ExposeSecret as _;
        let directory = tempfile::tempdir_in(self.files()).unwrap().keep();
        let write = |name: &str, text: &str| {
            let path = directory.join(name);
            skep_store::write_private(&path, text.as_bytes()).unwrap();
            path
        };
        Access {
            machine: machine.into(),
            host: reach.host,
            port: reach.ssh,
            user: "docker".into(),
            key: write("id", login.private.expose_secret()),
            known_hosts: write("pin", &known_hosts_line(reach.host, reach.ssh, &host.public)),
            control: directory.join("ctl"),
            engine: directory.join("eng"),
            jump: None,
        }
    }

    /// Whether the driver can suspend machines.
    pub(crate) fn suspends(&self) -> bool {
        self.options.features().suspends
    }

    /// Whether the driver can mount directories of this host.
    pub(crate) async fn has_directories(&self, mount: &Mount) -> bool {
        let request = Request {
            cluster: self.cluster.clone(),
            new_machines: 1,
            subnet: None,
            new_network: false,
            size: Size::default(),
            publish: Vec::new(),
            mounts: vec![mount.clone()],
            options: self.options.clone(),
        };
        let without = Request { mounts: Vec::new(), ..request.clone() };
        let failed = async |request| {
            let checks = self.driver.preflight(&request, self.context()).await;
            checks.iter().filter(|check| check.verdict == Verdict::Fail).count()
        };
        failed(request).await == failed(without).await
    }

    /// Creates a stopped machine.
    pub(crate) async fn made(&self, machine: &str) -> MachinePlan {
        let network = self.prepare().await;
        let (plan, _) = self.plan(network, machine, 0);
        self.driver.create(&plan, self.work()).await.unwrap();
        plan
    }

    /// Creates a running machine.
    pub(crate) async fn running(&self, machine: &str) -> MachinePlan {
        let plan = self.made(machine).await;
        self.driver.start(&plan.id, self.context()).await.unwrap();
        plan
    }

    pub(crate) async fn state(&self, id: &MachineId) -> MachineState {
        let states = self.driver.states(&id.cluster).await.unwrap();
        states.get(&id.machine).copied().unwrap_or(MachineState::Absent)
    }

    pub(crate) async fn resources(&self) -> Vec<Resource> {
        self.driver.resources(&self.cluster).await.unwrap()
    }

    pub(crate) async fn remove(&self, id: &MachineId) -> Result<(), MachineError> {
        self.driver.remove(id, self.work()).await
    }

    /// Removes all objects that the driver lists or the journal announced, as `skep down` does.
    pub(crate) async fn tear_down(&self) {
        let mut all = self.resources().await;
        all.extend(self.journal.outstanding().unwrap());
        for resource in all {
            self.driver.remove_resource(&self.cluster, &resource, self.work()).await.unwrap();
        }
    }

    /// Asserts that no objects exist, and that the journal agrees.
    pub(crate) async fn is_empty(&self) {
        assert_eq!(self.resources().await, []);
        assert_eq!(self.journal.outstanding().unwrap(), []);
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        if let Some(world) = &self.world {
            world.clear();
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "a test program may look at the clock")]
fn now() -> SystemTime {
    SystemTime::now()
}
