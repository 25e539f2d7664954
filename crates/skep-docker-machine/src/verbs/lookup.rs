//! A machine's address, URL and driver name, as docker-machine shows them.

use skep_cluster::{
    Cluster, ClusterError, MachineRecord,
    connect::environment::{self, EngineAccess},
    state::status::states,
};
use skep_machine::DriverKind;
use skep_model::MachineState;
use skep_terminal::{failure::Failure, persona::Persona, session::Session};

/// One machine with its cluster, found by its name.
#[derive(Debug, Clone)]
pub struct ClusterMachine {
    pub cluster: Cluster,
    pub machine: MachineRecord,
}

impl ClusterMachine {
    /// Finds a machine by name.
    ///
    /// # Errors
    /// A [`Failure`] if it does not exist.
    pub(crate) fn of(session: Session<'_>, name: &str) -> Result<Self, Failure> {
        let cluster = session.selection.cluster_of(name)?;
        let machine = cluster.machine(name)?.clone();
        Ok(Self { cluster, machine })
    }

    /// Its address for this host; for driver `none`, the host in its URL.
    ///
    /// # Errors
    /// [`ClusterError`] while it has none.
    pub(crate) fn address(&self) -> Result<String, ClusterError> {
        environment::host(&self.cluster, &self.machine)
    }

    /// The address for `ip`. docker-machine's scripts pass it to `docker swarm init` and `join`
    /// inside machines, so it is the address for other machines, if that differs from the one for
    /// this host.
    pub(crate) fn address_for_scripts(&self) -> Result<String, ClusterError> {
        if self.cluster.forwards_ports() {
            return Ok(self.cluster.address(&self.machine)?.to_string());
        }
        self.address()
    }

    /// Its engine's URL: `tcp://192.168.99.100:2376`.
    pub(crate) fn url(&self) -> Result<String, ClusterError> {
        environment::url(&self.cluster, &self.machine)
    }

    /// The docker CLI's connection options.
    pub(crate) fn access(&self) -> Result<EngineAccess, ClusterError> {
        environment::engine_access(&self.cluster, &self.machine)
    }

    /// The machine's state, as reported by its driver.
    ///
    /// # Errors
    /// [`ClusterError`] if the driver cannot be queried.
    pub(crate) async fn state(&self) -> Result<MachineState, ClusterError> {
        let states = states(&self.cluster).await?;
        let own = states.into_iter().find(|(machine, _)| machine.name == self.machine.name);
        Ok(own.map_or(MachineState::Absent, |(_, state)| state))
    }
}

/// docker-machine's name for a driver.
pub(crate) fn driver_name(persona: Persona, driver: DriverKind) -> String {
    match (persona, driver) {
        (Persona::DockerMachine, DriverKind::Ssh) => "generic".to_owned(),
        _ => driver.to_string(),
    }
}
