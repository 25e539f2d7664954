//! One reading of a cluster, which all parts of a plan or a report share.
//!
//! A host may be 100 ms away, so the time of a command is mostly the number of questions that wait for each other. During an
//! [`Observation`], each question is asked once, and the usual ones are asked together at its start. An observation has no
//! time limit. It ends when its value is dropped, which must happen before a change, a wait or a question to the user.

use std::{collections::BTreeMap, fmt, sync::Arc};

use futures_util::{FutureExt as _, future::join_all};
use serde::de::IgnoredAny;
use skep_context::scaled;
use skep_guest::{Command, Guest, Output};
use skep_machine::{MachineError, Provider};
use skep_model::{ClusterName, MachineName, MachineState, Role};
use tokio_util::sync::CancellationToken;

use super::reach::CONNECT_TIMEOUT;
use crate::{
    Cluster, Home,
    store::answers::{SharedAnswers, ask_once},
};

/// The path and the parameters of a query to an engine.
type Query = (&'static str, &'static [(&'static str, &'static str)]);

const INFO: Query = ("/info", &[]);
const NODES: Query = ("/nodes", &[]);
const SWARM: Query = ("/swarm", &[]);
const SERVICES: Query = ("/services", &[("status", "true")]);
const SPECIFICATIONS: Query = ("/services", &[]);
const TASKS: Query = ("/tasks", &[]);
const RUNNING_TASKS: Query = ("/tasks", &[("filters", r#"{"desired-state":["running"]}"#)]);
const NETWORKS: Query = ("/networks", &[]);
const SECRETS: Query = ("/secrets", &[]);
const CONFIGS: Query = ("/configs", &[]);
const CONTAINERS: Query = ("/containers/json", &[("all", "1")]);
const RUNNING_CONTAINERS: Query = ("/containers/json", &[]);
const VOLUMES: Query = ("/volumes", &[]);

/// The queries that readers are about to send, by the engines that get them. One that is missing here only costs its reader
/// a round trip.
#[derive(Debug, Clone, Copy)]
pub struct Queries {
    nodes: &'static [Query],
    managers: &'static [Query],
    /// The queries for the first manager, which answers for the swarm unless it is down.
    swarm: &'static [Query],
}

impl Queries {
    /// The queries that find a manager and the nodes.
    pub const ACCESS: Self = Self { nodes: &[], managers: &[], swarm: &[INFO, NODES] };

    /// The queries for the health of services.
    pub const SERVICES: Self = Self { nodes: &[], managers: &[], swarm: &[INFO, NODES, SERVICES] };

    /// The queries for the addresses of services.
    pub const URLS: Self =
        Self { nodes: &[], managers: &[], swarm: &[INFO, SERVICES, RUNNING_TASKS] };

    /// The queries for the memberships of all machines.
    pub const MACHINES: Self = Self { nodes: &[INFO], managers: &[NODES], swarm: &[] };

    /// The queries for the ports of hosts and services.
    pub const NETWORK: Self = Self {
        nodes: &[RUNNING_CONTAINERS],
        managers: &[],
        swarm: &[INFO, NODES, SWARM, SERVICES],
    };

    /// The queries for the objects of stacks.
    pub const OBJECTS: Self = Self {
        nodes: &[],
        managers: &[],
        swarm: &[NODES, SERVICES, SPECIFICATIONS, NETWORKS, SECRETS, CONFIGS],
    };

    /// The queries for the data of all nodes.
    pub const DATA: Self =
        Self { nodes: &[INFO, CONTAINERS, VOLUMES], managers: &[], swarm: &[SERVICES, TASKS] };
}

/// An observation, which lasts until this value is dropped.
#[must_use = "the observation ends when it is dropped"]
pub struct Observation(Arc<SharedAnswers>);

impl fmt::Debug for Observation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observation").finish_non_exhaustive()
    }
}

impl Observation {
    /// Begins an observation, or joins the one that `home` is part of.
    pub fn begin(home: &Home) -> Self {
        Self(home.answers.upgrade().unwrap_or_default())
    }

    /// As [`begin`](Self::begin), for a swarm that may have no cluster.
    pub(super) fn begin_for(cluster: Option<&Cluster>) -> Self {
        cluster.map_or_else(|| Self(Arc::default()), |cluster| Self::begin(cluster.home()))
    }

    /// Returns a store whose clusters share their answers. After the observation, it behaves like any other store.
    pub fn include_store(&self, home: &Home) -> Home {
        let mut home = home.clone();
        home.answers = Arc::downgrade(&self.0);
        home
    }

    /// Returns a cluster that shares its answers.
    pub fn include(&self, cluster: &Cluster) -> Cluster {
        cluster.with_home(self.include_store(cluster.home()))
    }

    /// Returns the part of the observation that has the responses of engines.
    pub fn responses(&self) -> &skep_engine::Observation {
        &self.0.responses
    }

    /// Sends queries to the engines of existing hosts before their readers need them. It only uses open connections, and
    /// leaves a login or an error to the reader.
    pub fn ask_early(&self, cluster: &Cluster, queries: Queries) {
        let machines = &cluster.record().machines;
        let first = machines.iter().find(|machine| machine.role == Some(Role::Manager));
        for machine in machines {
            let Some(engine) = cluster.find_pooled(machine) else { continue };
            let is_manager = machine.role == Some(Role::Manager);
            let is_first = first.is_some_and(|first| first.name == machine.name);
            let mut own = queries.nodes.to_vec();
            own.extend(queries.managers.iter().filter(|_| is_manager));
            own.extend(queries.swarm.iter().filter(|_| is_first));
            let engine = engine.observed(self.responses());
            self.0.spawn(async move {
                let cancel = &CancellationToken::new();
                let ask =
                    |(path, query): &Query| engine.get_json::<IgnoredAny>(path, query, cancel);
                let ping = engine.reconnect(scaled(CONNECT_TIMEOUT), cancel);
                let _ = tokio::join!(ping, join_all(own.iter().map(ask)));
            });
        }
    }

    /// Starts one script with these commands on each existing host, before [their readers](Cluster::run_query) need them.
    /// The commands must suit [`Guest::run_batch`]. Like [`ask_early`](Self::ask_early), it only uses open connections.
    pub fn run_early(&self, cluster: &Cluster, commands: impl IntoIterator<Item = Command>) {
        let commands = Vec::from_iter(commands);
        for machine in &cluster.record().machines {
            let id = cluster.id(machine);
            let mut own = Vec::new();
            for command in &commands {
                let is_new = !own.contains(command) && self.0.find_script(&id, command).is_none();
                own.extend(is_new.then(|| command.clone()));
            }
            if own.is_empty() || cluster.find_pooled(machine).is_none() {
                continue;
            }
            let Ok(access) = cluster.access(machine) else { continue };
            let outputs = run_batch(Guest::over(&access), own.clone()).boxed().shared();
            for (place, command) in own.into_iter().enumerate() {
                let output = outputs.clone().map(move |all| all.get(place)?.clone());
                self.0.add_script(id.clone(), command, output.boxed().shared());
            }
            let cluster = self.include(cluster);
            let machine = machine.clone();
            self.0.spawn(async move {
                let cancel = CancellationToken::new();
                // Readers also check the login.
                let _ = tokio::join!(outputs, cluster.guest(&machine, &cancel));
            });
        }
    }
}

async fn run_batch(guest: Guest, commands: Vec<Command>) -> Vec<Option<Output>> {
    // Without an output, each reader runs its command alone, and reports that error.
    guest.run_batch(&commands, &CancellationToken::new()).await.unwrap_or_default()
}

impl Home {
    /// Discards the answers of the store's observation, for a wait that needs new ones.
    pub(crate) fn renew_observation(&self) {
        self.answers.upgrade().inspect(|answers| answers.renew());
    }

    /// Returns the states of a cluster's machines, which `driver` reports once in an observation.
    pub(crate) async fn query_states(
        &self,
        driver: &dyn Provider,
        name: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError> {
        let slot = self.answers.upgrade().map(|answers| answers.states.open(name.clone()));
        ask_once(slot, driver.states(name)).await
    }
}

impl Cluster {
    /// Returns the states of the machines, as their driver reports them.
    ///
    /// # Errors
    /// [`MachineError`] if the driver does not respond.
    #[doc(hidden)]
    pub async fn query_states(&self) -> Result<BTreeMap<MachineName, MachineState>, MachineError> {
        let record = self.record();
        self.home().query_states(&*self.home().provider(record.driver), &record.name).await
    }
}
