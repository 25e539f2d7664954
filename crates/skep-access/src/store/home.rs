//! A store, and its inputs from the environment.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::{Instant, SystemTime},
};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use skep_machine::{
    DriverOptions, HostEngine, Login, MachineId, Provider, container,
    none::NoneDriver,
    qemu::QemuDriver,
    ssh::SshDriver,
    virtualbox::{self, VirtualBoxDriver},
};
use skep_model::ClusterName;
use skep_os::{Builder, OsError, Prebuilt, Source};
use skep_pki::{
    Authority,
    store::{AUTHORITY_KEY, load_or_create},
};
use skep_store::{Damage, Layout, Lock, StoreError, file::create_own_dir};

use super::{answers::SharedAnswers, pool::HostPool, user_ssh::UserSsh};
use crate::ClusterError;

/// The end of a lock holder's description, for commands that only open ports.
const OPENING: &str = ", opening published ports";

/// The directory of the inner stores.
const NAMESAKES: &str = "namesakes";

/// The newest schema of `store.json` that this program supports.
const SCHEMA: u64 = 1;

/// The environment, clock and process, which only the binary reads.
#[derive(Debug, Clone)]
pub struct Settings {
    pub root: PathBuf,
    /// The user's own directory for sockets, with a short path; created if missing.
    pub runtime: PathBuf,
    /// The root directory of the host, whose apt configuration is read: `/`, except in tests.
    pub host_root: PathBuf,
    /// The unix socket of the host's Docker Engine, or why there is none.
    pub docker_socket: container::Socket,
    /// When the command started.
    pub now: SystemTime,
    /// The name of this process for others: `process 4711, skep up`.
    pub holder: String,
}

/// An existing store, and the settings that it is used with.
#[derive(Debug, Clone)]
pub struct Home {
    layout: Layout,
    settings: Settings,
    store: String,
    engine: Arc<HostEngine>,
    given: Option<Arc<dyn Provider>>,
    on_ports: Vec<OsString>,
    prebuilt: Option<Arc<Prebuilt>>,
    builds: bool,
    pub engine_version: Option<skep_model::EngineVersion>,
    opened: Instant,
    user: String,
    known_hosts: Option<PathBuf>,
    /// Whether the engines of new hosts get a TLS port, instead of what their cluster says.
    #[doc(hidden)]
    pub engine_port: Option<bool>,
    /// Whether new hosts are those of a desired state, instead of machines that are created individually.
    pub adopts_nodes: bool,
    /// The user's SSH settings for the hosts that the store gets.
    #[doc(hidden)]
    pub user_ssh: Arc<UserSsh>,
    /// Files with the program for the nodes, at most one for each processor, which count before skep's own.
    pub node_programs: Vec<PathBuf>,
    pub(crate) pool: HostPool,
    /// The answers of the observation that this value is part of.
    pub(crate) answers: Weak<SharedAnswers>,
}

#[derive(Serialize, Deserialize)]
struct StoreRecord {
    schema: u64,
    id: String,
}

#[derive(Serialize, Deserialize)]
struct Chosen {
    schema: u64,
    cluster: ClusterName,
}

impl Home {
    /// Opens the store at the settings' root, or creates it.
    pub fn open(settings: Settings) -> Result<Self, StoreError> {
        create_own_dir(&settings.runtime)?;
        let layout = Layout::new(&settings.root);
        let path = layout.store_record();
        let store = match skep_store::read_json::<StoreRecord>(&path, SCHEMA)? {
            Some(record) => {
                if !path.exists() {
                    // Its second copy was read, but users look for the ID in the first.
                    skep_store::write_record(&path, &record)?;
                }
                record.id
            }
            None => {
                // Two first commands in parallel must use the same ID.
                let _lock = Lock::acquire(&layout.root().join("lock"), &settings.holder, |_| {})?;
                match skep_store::read_json::<StoreRecord>(&path, SCHEMA)? {
                    Some(record) => record.id,
                    // With a new ID, the existing resources of the clusters could not be found or removed.
                    None if has_entries(&layout.clusters()) => {
                        return Err(StoreError::Damaged { path, reason: Damage::Gone });
                    }
                    None => {
                        let id = fresh_id(&settings);
                        skep_store::write_record(
                            &path,
                            &StoreRecord { schema: SCHEMA, id: id.clone() },
                        )?;
                        id
                    }
                }
            }
        };
        Ok(Self {
            layout,
            engine: Arc::new(HostEngine::new(settings.docker_socket.clone())),
            settings,
            store,
            given: None,
            on_ports: Vec::new(),
            prebuilt: None,
            builds: false,
            engine_version: None,
            opened: Instant::now(),
            user: "another user".into(),
            known_hosts: None,
            engine_port: None,
            adopts_nodes: false,
            user_ssh: Arc::default(),
            node_programs: Vec::new(),
            pool: HostPool::default(),
            answers: Weak::new(),
        })
    }

    /// Sets the program, with its first arguments, that a machine starts on this host when its engine publishes
    /// further ports; `Cluster::publish_from` is for that program. See
    /// [`QemuDriver::on_ports`] for the arguments that follow.
    #[must_use]
    pub fn on_ports(self, program: Vec<OsString>) -> Self {
        Self { on_ports: program, ..self }
    }

    /// Replaces the engine of the settings with one that has the user's certificates and proxies.
    #[must_use]
    pub fn with_engine(self, engine: HostEngine) -> Self {
        Self { engine: Arc::new(engine), ..self }
    }

    /// Uses the open connections of another value, for a command that opens its store several times.
    #[doc(hidden)]
    #[must_use]
    pub fn with_connections_of(self, other: &Self) -> Self {
        Self { pool: other.pool.clone(), ..self }
    }

    /// Returns the engine that the user's docker CLI uses.
    pub fn engine(&self) -> &HostEngine {
        &self.engine
    }

    /// Uses the caller's driver for all options: another driver, or [`skep_machine::fake`] in a test.
    #[must_use]
    pub fn with_provider(self, driver: Arc<dyn Provider>) -> Self {
        Self { given: Some(driver), ..self }
    }

    /// Prefers the guest systems of a release to a local build.
    #[must_use]
    pub fn with_prebuilt(self, prebuilt: Option<Prebuilt>) -> Self {
        Self { prebuilt: prebuilt.map(Arc::new), ..self }
    }

    /// Builds a missing guest system from the host's own packages.
    #[must_use]
    pub fn with_build(self) -> Self {
        Self { builds: true, ..self }
    }

    /// Gives individually created machines and [`os`](Self::os) this engine: a result of [`Builder::choose_engine`].
    #[must_use]
    pub fn with_engine_version(self, engine_version: Option<skep_model::EngineVersion>) -> Self {
        Self { engine_version, ..self }
    }

    /// Names the store's user to the other users of a [shared](crate::team) cluster: `ann@laptop`.
    #[must_use]
    pub fn with_user(self, user: String) -> Self {
        Self { user, ..self }
    }

    /// Returns the name of [`with_user`](Self::with_user).
    #[doc(hidden)]
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Takes the keys of existing hosts from a `known_hosts` file, and trusts none at first sight.
    #[must_use]
    pub fn with_known_hosts(self, known_hosts: Option<PathBuf>) -> Self {
        Self { known_hosts, ..self }
    }

    /// Returns the file of [`with_known_hosts`](Self::with_known_hosts).
    pub fn known_hosts(&self) -> Option<&Path> {
        self.known_hosts.as_deref()
    }

    /// Returns the paths of the store.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Returns the settings that it was opened with.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the current time, by the clock of the settings.
    pub fn now(&self) -> SystemTime {
        self.settings.now + self.opened.elapsed()
    }

    /// Returns the ID of the store, which no other store has.
    pub fn id(&self) -> &str {
        &self.store
    }

    /// Returns the names of the store's clusters, in order.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn clusters(&self) -> Result<Vec<ClusterName>, StoreError> {
        self.layout.cluster_names()
    }

    /// Returns this store and those in it. A store has one cluster of each name, so a second one of that name gets such an
    /// inner store.
    ///
    /// # Errors
    /// As [`Home::open`].
    #[doc(hidden)]
    pub fn list_stores(&self) -> Result<Vec<Self>, StoreError> {
        let directory = self.layout.root().join(NAMESAKES);
        let names = skep_store::file::names(&directory)?;
        let roots = names.iter().filter(|name| name.parse::<usize>().is_ok());
        let inner = roots.map(|name| self.open_at(directory.join(name)));
        std::iter::once(Ok(self.clone())).chain(inner).collect()
    }

    /// Returns the first of [these stores](Self::list_stores) that has no cluster `name`, or creates one.
    ///
    /// # Errors
    /// As [`Home::open`].
    #[doc(hidden)]
    pub fn open_vacant_store(&self, name: &ClusterName) -> Result<Self, StoreError> {
        let mut store = self.clone();
        let mut number = 1;
        while store.has_cluster(name) {
            number += 1;
            store = self.open_at(self.layout.root().join(NAMESAKES).join(number.to_string()))?;
        }
        Ok(store)
    }

    /// Returns the number of an [inner store](Self::list_stores), or `None` for the user's own.
    pub(crate) fn inner_number(&self) -> Option<usize> {
        let root = self.layout.root();
        let number = root.file_name()?.to_str()?.parse().ok()?;
        root.parent()?.ends_with(NAMESAKES).then_some(number)
    }

    /// Opens the user's own store, which is this one unless it is an inner store.
    fn open_outer(&self) -> Result<Self, StoreError> {
        match self.inner_number().and(self.layout.root().ancestors().nth(2)) {
            Some(root) => self.open_at(root.to_owned()),
            None => Ok(self.clone()),
        }
    }

    /// Returns whether the store has a cluster, even a damaged one.
    #[doc(hidden)]
    pub fn has_cluster(&self, name: &ClusterName) -> bool {
        let files = self.layout.cluster(name);
        files.record().exists() || has_entries(&files.machines())
    }

    fn open_at(&self, root: PathBuf) -> Result<Self, StoreError> {
        let Self { layout, settings, store, .. } =
            Self::open(Settings { root, ..self.settings.clone() })?;
        Ok(Self { layout, settings, store, ..self.clone() })
    }

    /// Returns the default cluster, if one was selected and still exists.
    pub fn chosen(&self) -> Option<ClusterName> {
        // An unreadable selection counts as none, because the user can easily repeat it.
        let outer = self.open_outer().ok()?;
        let name = skep_store::read_json::<Chosen>(&outer.layout.chosen(), SCHEMA).ok()??.cluster;
        let has_record = |store: &Self| store.layout.cluster(&name).record().exists();
        (has_record(&outer) || outer.list_stores().ok()?.iter().any(has_record)).then_some(name)
    }

    /// Selects the default cluster.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn choose(&self, cluster: &ClusterName) -> Result<(), StoreError> {
        let chosen = Chosen { schema: SCHEMA, cluster: cluster.clone() };
        skep_store::write_json(&self.open_outer()?.layout.chosen(), &chosen)
    }

    /// Returns the CA that issues the certificates of the engines' TCP endpoints. It is created with the store's first
    /// cluster. Renews the client certificate if necessary.
    ///
    /// # Errors
    /// [`ClusterError::AuthorityLost`] if machines trust a CA that no longer exists, because a new one would lock out
    /// all users without a message. [`ClusterError::Pki`].
    pub fn authority(&self) -> Result<Authority, ClusterError> {
        let directory = self.layout.certs();
        let has_key = || directory.join(AUTHORITY_KEY).exists();
        if !has_key() {
            skep_pki::store::restore_key(&directory)?;
            // A machine's files are written after the CA that has signed them.
            let trusts_one = |name: &ClusterName| self.layout.cluster(name).machines().exists();
            if let Some(cluster) = self.clusters()?.into_iter().find(trusts_one)
                // It may have been restored, or another command may have created both: first the CA, then the machine.
                && !has_key()
            {
                return Err(ClusterError::AuthorityLost { directory, cluster });
            }
        }
        Ok(load_or_create(&self.layout, &self.settings.holder, self.settings.now)?)
    }

    /// Locks a cluster for the only command that changes it.
    ///
    /// # Errors
    /// [`StoreError::Locked`] if another command holds the lock.
    pub fn lock(&self, cluster: &ClusterName) -> Result<Lock, StoreError> {
        let path = self.layout.cluster(cluster).lock();
        let holder = &self.settings.holder;
        let take = || Lock::try_acquire(&path, &format!("cluster {cluster}"), holder);
        match take() {
            // A machine has started that command, which ends soon.
            Err(StoreError::Locked { holder: other, .. }) if other.ends_with(OPENING) => {
                drop(Lock::acquire(&path, holder, |_| {})?);
                take()
            }
            taken => taken,
        }
    }

    /// Returns the store for a command that only opens ports: others wait for it instead of failing.
    pub(crate) fn opening_ports(&self) -> Self {
        let holder = format!("{}{OPENING}", self.settings.holder);
        Self { settings: Settings { holder, ..self.settings.clone() }, ..self.clone() }
    }

    /// Returns the guest system for new machines: see [`Builder::of_host`].
    ///
    /// # Errors
    /// [`OsError`] if there is none for this host.
    pub fn os(&self) -> Result<Builder, OsError> {
        let source = Source::detect(&self.settings.host_root);
        let os = match self.builds {
            true => Builder::new(self.layout.os(), source?),
            false => Builder::of_host(&self.layout.os(), source, self.prebuilt.clone())?,
        };
        Ok(self.engine_version.into_iter().fold(os, Builder::with_engine))
    }

    /// Returns the driver for options. The driver `qemu` stores its options with the clusters that it prepares; other
    /// drivers get theirs with each machine.
    pub fn provider(&self, options: impl Into<DriverOptions>) -> Arc<dyn Provider> {
        if let Some(given) = &self.given {
            return given.clone();
        }
        let home = self.clone();
        let os = Box::new(move || home.os());
        let root = self.settings.host_root.clone();
        match options.into() {
            #[cfg(not(feature = "container"))]
            DriverOptions::Container => {
                Arc::new(skep_machine::missing::MissingDriver(skep_machine::DriverKind::Container))
            }
            #[cfg(feature = "container")]
            DriverOptions::Container => {
                let socket = self.settings.docker_socket.clone();
                let driver = container::ContainerDriver::new(root, socket, &self.store, os);
                let driver = driver.with_store(self.layout.clone(), self.settings.runtime.clone());
                Arc::new(driver.with_engine(self.engine().clone()))
            }
            DriverOptions::Qemu(options) => {
                let layout = &self.layout;
                let runtime = &self.settings.runtime;
                let driver = QemuDriver::new(root, layout, runtime, &self.store, os, options);
                Arc::new(driver.on_ports(self.on_ports.clone()))
            }
            DriverOptions::Virtualbox(_) => {
                let host = virtualbox::Host {
                    root,
                    os: virtualbox::Os::here(),
                    runtime: self.settings.runtime.clone(),
                    holder: self.settings.holder.clone(),
                };
                Arc::new(VirtualBoxDriver::new(self.layout.clone(), &self.store, os, host))
            }
            DriverOptions::Ssh(_) => Arc::new(
                SshDriver::new(self.layout.clone())
                    .with_masters(&self.settings.runtime, &self.store),
            ),
            DriverOptions::None(_) => Arc::new(NoneDriver::new(self.layout.clone())),
        }
    }

    /// Returns the login of a machine.
    pub fn login(&self, id: &MachineId) -> Login {
        Login::new(&self.layout, &self.settings.runtime, &self.store, id)
    }
}

fn has_entries(directory: &Path) -> bool {
    fs_err::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some())
}

/// Returns an ID that no other store has: a digest of path, time and process.
pub(crate) fn fresh_id(settings: &Settings) -> String {
    let seed = format!("{:?} {:?} {}", settings.root, settings.now, settings.holder);
    Sha256::digest(seed)[..6].iter().map(|byte| format!("{byte:02x}")).collect()
}
