//! Existing hosts, reached over SSH: docker-machine's `generic`.
//!
//! The driver creates and removes no hosts. It only records which host a machine is (`ssh.json` in
//! the machine's directory), and checks whether its sshd responds. `skep-cluster` configures the
//! host.

pub(crate) mod options;
mod probe;

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use futures_util::future::join_all;
use skep_context::{Context, scaled};
use skep_guest::{Guest, Obstacle};
use skep_model::{Advice, Check, ClusterName, MachineName, MachineState, Reason, Setting};
use skep_store::{Layout, Resource};

pub use self::options::Host;
use self::probe::{ProbeResult, probe_host};
use crate::{
    DriverOptions, Login, MachineError, MachineId, MachinePlan, Reach, Request, Work,
    record::Record,
    roles::{Discovery, Lifecycle, Networking, PowerControl, Suspension},
    storage::{DriverStorage, of_machine, resource_owner},
};

/// Kind of resource in the journal.
const KIND: &str = "host";

/// Timeout for the connection, and again for the banner, when only the state is queried.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The same for commands that need the host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

const SWITCH_ON: &str = "switch it on, and check that its sshd can be reached";
const LOG_IN: &str = "log in to it to do this";

/// The `ssh` driver.
#[derive(Debug)]
pub struct SshDriver {
    storage: DriverStorage,
    /// The directory of the store's sockets, and the store's ID.
    masters: Option<(PathBuf, String)>,
}

/// `ssh.json`.
impl Record for Host {}

impl SshDriver {
    /// Creates a driver for the machines of a store.
    pub fn new(layout: Layout) -> Self {
        Self { storage: DriverStorage::new(layout, "ssh"), masters: None }
    }

    /// Checks hosts through their open connections, because a firewall may limit new ones. The arguments are those of
    /// [`Login::new`].
    #[doc(hidden)]
    #[must_use]
    pub fn with_masters(self, sockets: &Path, store: &str) -> Self {
        Self { masters: Some((sockets.into(), store.into())), ..self }
    }

    /// Returns whether a host's sshd responds.
    async fn responds(&self, id: &MachineId, host: &Host, patience: Duration) -> bool {
        if let Some((sockets, store)) = &self.masters {
            let access = Login::new(&self.storage.layout, sockets, store, id).access(None);
            if Guest::is_connected(&access, patience).await {
                return true;
            }
        }
        let pin = self.storage.layout.cluster(&id.cluster).machine(&id.machine).known_hosts();
        match probe_host(host, pin, patience).await {
            ProbeResult::Banner(_) => true,
            ProbeResult::NotSsh(line) => Obstacle::NotSsh(line).is_penalty(),
            ProbeResult::Closed(_) => false,
        }
    }

    /// Records which host a machine is that another store has added.
    ///
    /// # Errors
    /// [`MachineError::Store`].
    pub fn record_host(
        &self,
        id: &MachineId,
        host: &Host,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        self.storage.adopt(id, &of_machine(KIND, id), host, work)
    }

    /// Rejects a power operation, which is up to the host's owner.
    fn refuse(&self, id: &MachineId, action: &'static str, fix: &str) -> Result<(), MachineError> {
        self.storage.load::<Host>(id)?;
        Err(MachineError::Unsupported {
            driver: "generic",
            action,
            fix: format!("{id} is an existing host: {fix}"),
        })
    }
}

fn check_sshd(host: &Host, answer: ProbeResult) -> Check {
    let what = format!("SSH on {}", host.sshd());
    match answer {
        ProbeResult::Banner(banner) => Check::pass(what, banner),
        ProbeResult::Closed(reason) => {
            let fix = "check that the host is on and its sshd runs; {} sets another port";
            Check::fail(what, reason, Advice::set(fix, [Setting::SshPort]))
        }
        ProbeResult::NotSsh(said) if Obstacle::NotSsh(said.clone()).is_penalty() => {
            let fix = "its sshd blocks this host temporarily after failed logins: try again in a \
                       minute";
            Check::fail(what, format!("{said:?}"), fix)
        }
        ProbeResult::NotSsh(said) => {
            let found =
                if said.is_empty() { "it sends no banner".into() } else { format!("{said:?}") };
            let fix = "another program uses this port: {} sets the port of the host's sshd";
            let fix = Advice::set(fix, [Setting::SshPort]);
            Check::fail(what, format!("no SSH banner: {found}"), fix)
        }
    }
}

#[async_trait]
impl Lifecycle for SshDriver {
    async fn preflight(&self, request: &Request, context: Context<'_>) -> Vec<Check> {
        let DriverOptions::Ssh(Some(host)) = &request.options else {
            return vec![Check::fail("host", "missing host", Advice::NameHost)];
        };
        // A connection to 0.0.0.0 would reach this host itself.
        if host.address.is_unspecified() || host.address.is_broadcast() {
            let fix = "set the address of the host";
            return vec![Check::fail(
                "host",
                format!("{} is not a host address", host.address),
                fix,
            )];
        }
        let probe = probe_host(host, PathBuf::new(), scaled(CONNECT_TIMEOUT));
        let answer = context.cancel.run_until_cancelled(probe).await;
        answer.map(|answer| check_sshd(host, answer)).into_iter().collect()
    }

    /// Records which host the machine is.
    async fn create(&self, plan: &MachinePlan, work: Work<'_>) -> Result<(), MachineError> {
        let DriverOptions::Ssh(Some(host)) = &plan.options else {
            let advice = Advice::set_instead("choose one with {}", [Setting::SshHost]);
            return Err(plan.id.refuse_for("create", Reason::new("missing host", advice)));
        };
        if work.context.cancel.is_cancelled() {
            return Err(MachineError::Cancelled);
        }
        self.record_host(&plan.id, host, work)
    }

    /// Removes the record. The host remains unchanged.
    async fn remove(&self, id: &MachineId, work: Work<'_>) -> Result<(), MachineError> {
        self.storage.forget(id, &of_machine(KIND, id), work)
    }

    async fn remove_resource(
        &self,
        cluster: &ClusterName,
        found: &Resource,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        match resource_owner(cluster, found) {
            Some(id) if found.kind == KIND => self.storage.forget(&id, found, work),
            // A resource of another driver, or an invalid name.
            _ => Ok(work.journal.gone(found)?),
        }
    }
}

#[async_trait]
impl PowerControl for SshDriver {
    /// Succeeds if the host responds. Other hosts cannot be started from here.
    async fn start(
        &self,
        id: &MachineId,
        Context { cancel, .. }: Context<'_>,
    ) -> Result<(), MachineError> {
        let host = self.storage.load::<Host>(id)?;
        match cancel.run_until_cancelled(self.responds(id, &host, scaled(CONNECT_TIMEOUT))).await {
            None => Err(MachineError::Cancelled),
            Some(true) => Ok(()),
            Some(false) => self.refuse(id, "start", SWITCH_ON),
        }
    }

    async fn stop(&self, id: &MachineId, _: Context<'_>) -> Result<(), MachineError> {
        self.refuse(id, "stop", LOG_IN)
    }

    async fn kill(&self, id: &MachineId, _: Context<'_>) -> Result<(), MachineError> {
        self.refuse(id, "kill", LOG_IN)
    }

    /// Returns `Running` for hosts whose sshd responds within seconds.
    async fn states(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError> {
        let each = self.storage.recorded(cluster)?.into_iter().map(|id| async move {
            let state = match self.storage.load::<Host>(&id) {
                Err(_) => MachineState::Failed,
                Ok(host) if self.responds(&id, &host, scaled(PROBE_TIMEOUT)).await => {
                    MachineState::Running
                }
                Ok(_) => MachineState::Stopped,
            };
            (id.machine, state)
        });
        Ok(join_all(each).await.into_iter().collect())
    }
}

impl Networking for SshDriver {
    fn reach(
        &self,
        id: &MachineId,
        _: Ipv4Addr,
        options: &DriverOptions,
    ) -> Result<Reach, MachineError> {
        let host = match options {
            DriverOptions::Ssh(Some(host)) => host.clone(),
            _ => self.storage.load(id)?,
        };
        Ok(Reach { host: host.address.into(), ssh: host.ssh_port, engine: host.engine_port })
    }
}

#[async_trait]
impl Discovery for SshDriver {
    fn resource(&self, id: &MachineId) -> Resource {
        of_machine(KIND, id)
    }

    async fn resources(&self, cluster: &ClusterName) -> Result<Vec<Resource>, MachineError> {
        Ok(self.storage.recorded(cluster)?.iter().map(|id| of_machine(KIND, id)).collect())
    }

    fn configured(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, DriverOptions>, MachineError> {
        let host = |id: MachineId| {
            let host = self.storage.load(&id)?;
            Ok((id.machine, DriverOptions::Ssh(Some(host))))
        };
        self.storage.recorded(cluster)?.into_iter().map(host).collect()
    }
}

impl Suspension for SshDriver {}

#[cfg(test)]
mod tests;
