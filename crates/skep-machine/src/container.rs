//! Machines as containers on the host's Docker Engine, each with its own engine and SSH server.
//!
//! Each machine has a container, a volume (its engine's data) and an address. Each cluster has a bridge network.
//! This host reaches machines at their addresses on the bridge. If the engine runs in a virtual machine or on another
//! host, it reaches them at ports of 127.0.0.1 instead: see `forwards` and `relay`.
//!
//! `objects` defines the resources and their labels, `privileges` the privileges of containers.
//! `image` imports the guest system into the engine.

mod api;
mod attach;
mod create;
mod engine_host;
mod forwards;
mod image;
mod inventory;
mod kernel;
mod local_port;
mod network;
mod objects;
pub(crate) mod options;
mod own_container;
mod preflight;
mod privileges;
mod proxies;
mod relay;
mod removal;
mod replace;
mod states;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
    net::{Ipv4Addr, SocketAddrV4},
    path::PathBuf,
    time::Duration,
};

use async_trait::async_trait;
use bollard::{
    Docker,
    models::{ContainerSummary, ContainerUpdateBody},
    query_parameters::{
        KillContainerOptions, ListContainersOptions, ListVolumesOptions, LogsOptions,
        StartContainerOptions, StopContainerOptions,
    },
};
use futures_util::StreamExt;
use ipnet::Ipv4Net;
use skep_context::{Context, cancellable, scaled};
use skep_engine::{Engine, EngineError};
use skep_model::{Check, ClusterName, MachineName, MachineState, Port, Size};
use skep_store::Resource;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

use self::{
    api::{api_error, is_status},
    privileges::Privileges,
};
pub use self::{
    image::{GuestImage, images, remove_image},
    options::{ESP, IPVS, Socket},
};
use crate::{
    DriverOptions, GuestSystems, HostEngine, Inventory, MachineError, MachineId, MachinePlan,
    Reach, Request, Work,
    host::HostRoot,
    roles::{Discovery, Lifecycle, Networking, PowerControl, Suspension, SystemReplacement},
    shutdown::SHUTDOWN_TIMEOUT,
};

/// Timeout for a connection to a forwarded port.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the creation or removal of a container.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between checks whether the engine has finished the request of an interrupted command.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The `container` driver.
pub struct ContainerDriver {
    host: HostRoot,
    host_engine: HostEngine,
    relays: Option<relay::RelayStore>,
    privileges: OnceCell<Privileges>,
    store: String,
    os: GuestSystems,
    engine: OnceCell<Engine>,
    client: OnceCell<Docker>,
    image: OnceCell<()>,
    own_container: OnceCell<Option<String>>,
}

impl fmt::Debug for ContainerDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContainerDriver").field("engine", &self.host_engine).finish_non_exhaustive()
    }
}

impl ContainerDriver {
    /// Creates a driver for the store with the ID `store`, on the engine at `socket`. `os` creates
    /// the builder of guest systems, and `root` is the host's root directory. Sends no request.
    pub fn new(
        root: impl Into<PathBuf>,
        socket: Socket,
        store: impl Into<String>,
        os: GuestSystems,
    ) -> Self {
        let (host, store) = (HostRoot::new(root), store.into());
        let (host_engine, relays) = (HostEngine::new(socket), None);
        let (engine, client, image, own_container, privileges) = Default::default();
        Self {
            host,
            host_engine,
            relays,
            privileges,
            store,
            os,
            engine,
            client,
            image,
            own_container,
        }
    }

    /// Replaces the engine with one that has the user's certificates and proxies.
    #[must_use]
    pub fn with_engine(self, host_engine: HostEngine) -> Self {
        Self { host_engine, ..self }
    }

    async fn engine(&self) -> Result<&Engine, EngineError> {
        // A separate token, because the connection is shared, and outlives the first operation.
        let connect = async || Box::pin(self.host_engine.connect(&CancellationToken::new())).await;
        self.engine.get_or_try_init(connect).await
    }

    /// Returns bollard's client of the engine.
    async fn client(&self) -> Result<&Docker, EngineError> {
        let engine = self.engine().await?;
        self.client.get_or_try_init(async || api::typed_client(engine)).await
    }

    /// Finds the container of a machine by its labels.
    async fn find(&self, id: &MachineId) -> Result<Option<ContainerSummary>, EngineError> {
        let mut filters = objects::cluster_filter(&self.store, &id.cluster);
        let machine = format!("{}={}", objects::MACHINE_LABEL, id.machine);
        filters.entry("label".into()).or_default().push(machine);
        Ok(self.containers(filters).await?.into_iter().next())
    }

    /// Lists containers, whether they run or not.
    async fn containers(
        &self,
        filters: HashMap<String, Vec<String>>,
    ) -> Result<Vec<ContainerSummary>, EngineError> {
        let options =
            ListContainersOptions { all: true, filters: Some(filters), ..Default::default() };
        let found = self.client().await?.list_containers(Some(options)).await;
        found.map_err(api_error("list containers"))
    }

    /// Lists the containers of a cluster's machines.
    async fn list_machines(
        &self,
        cluster: &ClusterName,
    ) -> Result<Vec<ContainerSummary>, MachineError> {
        let mut filters = objects::cluster_filter(&self.store, cluster);
        filters.entry("label".into()).or_default().push(objects::MACHINE_LABEL.into());
        self.containers(filters).await.map_err(|source| MachineError::Shared {
            action: format!("list the machines of cluster {cluster}"),
            source,
        })
    }

    /// Returns the container ID of a machine that must exist.
    async fn must_find(
        &self,
        id: &MachineId,
        action: &'static str,
    ) -> Result<String, MachineError> {
        let found = self.must_look(id, action).await?;
        found.id.ok_or_else(|| id.missing())
    }

    /// Returns the container of a machine that must exist, and is not being removed.
    async fn must_look(
        &self,
        id: &MachineId,
        action: &'static str,
    ) -> Result<ContainerSummary, MachineError> {
        let found = self.find(id).await.map_err(|source| engine_error(id, action, source))?;
        let found = found.filter(|container| !removal::is_leaving(container));
        found.ok_or_else(|| id.missing())
    }
}

#[async_trait]
impl Lifecycle for ContainerDriver {
    async fn preflight(&self, request: &Request, context: Context<'_>) -> Vec<Check> {
        let looked = context.cancel.run_until_cancelled(async {
            let mut checks = Box::pin(preflight::run_checks(self, request)).await;
            checks.extend(crate::openssh::check_ssh(context.cancel).await);
            if request.new_network {
                checks.extend(self.check_name_conflict(&request.cluster).await);
            }
            checks
        });
        // `None` means cancelled, which the next step reports.
        looked.await.unwrap_or_default()
    }

    async fn prepare(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
        work: Work<'_>,
    ) -> Result<Option<Ipv4Net>, MachineError> {
        // If there are machines already, the creation of a new one ensures the image.
        if self.states(cluster).await?.is_empty() {
            image::ensure(self, work).await?;
        }
        let subnet = Box::pin(self.prepare_network(cluster, wanted, work)).await?;
        self.choose_route(cluster, subnet).await?;
        Ok(Some(subnet))
    }

    async fn create(&self, plan: &MachinePlan, work: Work<'_>) -> Result<(), MachineError> {
        let made =
            cancellable(work.context.cancel, Box::pin(self.create_container(plan, None, work)))
                .await;
        if let Err(MachineError::Foreign { resource, .. }) = &made {
            // The existing resource has another owner, so nothing was created.
            work.journal.gone(resource)?;
        }
        made?;
        self.forward_machine(&plan.id.cluster, plan.address, &plan.publish, work.context.events)
            .await
    }

    async fn resize(
        &self,
        id: &MachineId,
        size: Size,
        context: Context<'_>,
    ) -> Result<bool, MachineError> {
        cancellable(context.cancel, async {
            let container = self.must_find(id, "resize").await?;
            let docker = self.docker(id, "resize").await?;
            let memory = size.memory.and_then(|bytes| i64::try_from(bytes).ok());
            let update = ContainerUpdateBody {
                memory,
                // The engine rejects a limit with swap that is less than the memory. Twice the
                // memory is its own default.
                memory_swap: memory.map(|bytes| bytes.saturating_mul(2)),
                nano_cpus: size.cpus.map(|cpus| i64::from(cpus) * 1_000_000_000),
                ..Default::default()
            };
            let updated = docker.update_container(&container, update).await;
            updated.map_err(|error| {
                engine_error(id, "resize", api_error("update the container")(error))
            })?;
            Ok(false)
        })
        .await
    }

    async fn remount(&self, plan: &MachinePlan, work: Work<'_>) -> Result<(), MachineError> {
        cancellable(work.context.cancel, Box::pin(self.replace_container(plan, None, work))).await
    }

    fn system_replacement(&self) -> Option<&dyn SystemReplacement> {
        Some(self)
    }

    async fn remove(&self, id: &MachineId, work: Work<'_>) -> Result<(), MachineError> {
        let (container, volume) = (objects::container(id), objects::volume(id));
        cancellable(work.context.cancel, async {
            let refuse = |source| engine_error(id, "remove", source);
            let found = self.list(&id.cluster).await.map_err(refuse)?;
            let own = |resource: &Resource| *resource == container || *resource == volume;
            self.remove_labelled(own, found, work.journal).await?;
            self.close_forwards(&id.cluster).await
        })
        .await?;
        work.journal.gone(&container)?;
        Ok(work.journal.gone(&volume)?)
    }

    async fn remove_resource(
        &self,
        cluster: &ClusterName,
        resource: &Resource,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        let shared = |source| MachineError::Shared { action: format!("remove {resource}"), source };
        cancellable(work.context.cancel, async {
            if resource.kind == objects::kind::NETWORK {
                self.remove_relay(cluster).await?;
            }
            // Resources without this store's labels remain.
            let found = self.list(cluster).await.map_err(shared)?;
            self.remove_labelled(|other| other == resource, found, work.journal).await
        })
        .await?;
        Ok(work.journal.gone(resource)?)
    }
}

#[async_trait]
impl PowerControl for ContainerDriver {
    async fn start(
        &self,
        id: &MachineId,
        Context { cancel, events, .. }: Context<'_>,
    ) -> Result<(), MachineError> {
        let start = Box::pin(async {
            let found = self.must_look(id, "start").await?;
            let docker = self.docker(id, "start").await?;
            let container = found.id.clone().unwrap_or_default();
            self.restore(id, &found).await?;
            let started = docker.start_container(&container, None::<StartContainerOptions>).await;
            let started = match started {
                Err(error) if is_status(&error, 409) => {
                    // It was paused outside skep, or its removal has just begun.
                    let unpaused = docker.unpause_container(&container).await;
                    if unpaused.is_err() {
                        self.must_look(id, "start").await?;
                    }
                    unpaused.map_err(|_| error)
                }
                Err(error) if is_status(&error, 404) => {
                    self.must_look(id, "start").await?;
                    Err(error)
                }
                other => other,
            };
            started.map_err(|error| engine_error(id, "start", api_error("start")(error)))?;
            self.find_saved_files(id).iter().try_for_each(|path| skep_store::file::remove(path))?;
            self.change_forwards(&id.cluster, events, |_| {}).await
        });
        cancellable(cancel, start).await
    }

    async fn stop(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        cancellable(context.cancel, async {
            let container = self.must_find(id, "stop").await?;
            let docker = self.docker(id, "stop").await?;
            let seconds = scaled(SHUTDOWN_TIMEOUT).as_secs().try_into().ok();
            let options = StopContainerOptions { t: seconds, ..Default::default() };
            let stopped = docker.stop_container(&container, Some(options)).await;
            stopped.map_err(|error| engine_error(id, "stop", api_error("stop")(error)))?;
            self.change_forwards(&id.cluster, context.events, |_| {}).await
        })
        .await
    }

    async fn kill(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        cancellable(context.cancel, async {
            let container = self.must_find(id, "kill").await?;
            let docker = self.docker(id, "kill").await?;
            match docker.kill_container(&container, None::<KillContainerOptions>).await {
                // It is not running.
                Err(error) if is_status(&error, 409) => Ok(()),
                other => other.map_err(|error| engine_error(id, "kill", api_error("kill")(error))),
            }?;
            self.change_forwards(&id.cluster, context.events, |_| {}).await
        })
        .await
    }

    async fn states(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError> {
        Box::pin(self.read_states(cluster)).await
    }

    async fn console(&self, id: &MachineId) -> Result<String, MachineError> {
        let container = self.must_find(id, "read the console of").await?;
        let docker = self.docker(id, "read the console of").await?;
        let options =
            LogsOptions { stdout: true, stderr: true, tail: "40".into(), ..Default::default() };
        let mut text = String::new();
        let mut logs = std::pin::pin!(docker.logs(&container, Some(options)));
        while let Some(chunk) = logs.next().await {
            let chunk = chunk.map_err(|error| {
                engine_error(id, "read the console of", api_error("logs")(error))
            })?;
            text.push_str(&chunk.to_string());
        }
        Ok(text)
    }
}

#[async_trait]
impl Networking for ContainerDriver {
    fn reach(
        &self,
        id: &MachineId,
        address: Ipv4Addr,
        _: &DriverOptions,
    ) -> Result<Reach, MachineError> {
        Ok(self.read_forwards(&id.cluster)?.reach(address))
    }

    fn is_relayed(&self, cluster: &ClusterName) -> bool {
        self.read_forwards(cluster).is_ok_and(|forwards| forwards.block.is_some())
    }

    fn find_relayed_port(&self, cluster: &ClusterName, target: SocketAddrV4) -> Option<u16> {
        self.read_forwards(cluster).ok()?.find_port(target)
    }

    async fn reconnect(&self, cluster: &ClusterName) -> Result<(), MachineError> {
        self.restore_relay(cluster).await
    }

    /// Opens TCP ports at 127.0.0.1, which lead to the cluster's first machine.
    async fn publish(
        &self,
        id: &MachineId,
        ports: &[Port],
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        cancellable(context.cancel, async {
            let machine = self.must_look(id, "publish ports of").await?;
            // Containers of the first releases have no label with their address.
            let Some(own) = attach::labeled_address(&machine) else { return Ok(()) };
            self.forward_machine(&id.cluster, own.addr(), ports, context.events).await
        })
        .await
    }

    async fn list_unpublished(
        &self,
        id: &MachineId,
        ports: &[Port],
    ) -> Result<Vec<Port>, MachineError> {
        let missing = self.read_forwards(&id.cluster)?.list_missing(ports);
        if missing.is_empty() || self.relays.is_none() {
            return Ok(Vec::new());
        }
        let machine = self.must_look(id, "list the ports of").await?;
        Ok(attach::labeled_address(&machine).map(|_| missing).unwrap_or_default())
    }

    async fn forward_localhost(
        &self,
        id: &MachineId,
        port: Option<u16>,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        cancellable(work.context.cancel, Box::pin(self.forward_local_port(id, port, work.journal)))
            .await
    }
}

#[async_trait]
impl Discovery for ContainerDriver {
    fn resource(&self, id: &MachineId) -> Resource {
        objects::container(id)
    }

    async fn resources(&self, cluster: &ClusterName) -> Result<Vec<Resource>, MachineError> {
        let found = self.list(cluster).await.map_err(|source| MachineError::Shared {
            action: format!("list what cluster {cluster} has"),
            source,
        })?;
        Ok(found.into_iter().map(|found| found.resource).collect())
    }

    /// Returns the machines that have a volume, with which a lost container is recreated.
    async fn disks(&self, cluster: &ClusterName) -> Result<BTreeSet<MachineName>, MachineError> {
        let action = format!("list the disks of cluster {cluster}");
        let shared = |source| MachineError::Shared { action: action.clone(), source };
        let docker = self.client().await.map_err(shared)?;
        let filters = Some(objects::cluster_filter(&self.store, cluster));
        let found = docker.list_volumes(Some(ListVolumesOptions { filters })).await;
        let found = found.map_err(|error| shared(api_error("list volumes")(error)))?;
        let machine =
            |labels: &HashMap<String, String>| labels.get(objects::MACHINE_LABEL)?.parse().ok();
        let volumes = found.volumes.unwrap_or_default();
        Ok(volumes.iter().filter_map(|volume| machine(&volume.labels)).collect())
    }

    async fn inventory(&self, cluster: &ClusterName) -> Result<Option<Inventory>, MachineError> {
        self.read_inventory(cluster).await.map_err(|source| MachineError::Shared {
            action: format!("inspect the machines of cluster {cluster}"),
            source,
        })
    }
}

impl Suspension for ContainerDriver {}

impl ContainerDriver {
    async fn docker(&self, id: &MachineId, action: &'static str) -> Result<&Docker, MachineError> {
        self.client().await.map_err(|source| engine_error(id, action, source))
    }
}

fn engine_error(id: &MachineId, action: &'static str, source: EngineError) -> MachineError {
    MachineError::Engine { machine: id.machine.clone(), action, source }
}
