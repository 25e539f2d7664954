//! Virtual machines, each run by a QEMU process without privileges.
//!
//! Each machine has one process, one directory, and two ports at a loopback address, for SSH and the engine. Each
//! cluster has one small file. No skep process keeps running: the next command finds QEMU by the lock it holds
//! (`process`), and controls it through its monitor (`monitor`).
//!
//! - Network: `addresses`, `ports` (published ports), `signal` (the guest's signal for further ones), `bridge`
//! - Power: `life` (states, powering off), `starting`, `template`, `swarm_template` and `suspend` (starting from memory)
//! - Files: `making` (creation and removal), `record`, `saved`, `sharing` (memory for several copies)
//! - QEMU: `program` (version and features), `arguments`, `devices`, `qmp`, `failure` (its messages)
//! - Guest: `control` (commands on a serial port)
//! - Host: `preflight`, `accel` and `trial` (whether hardware acceleration works), `capacity` and `boots`
//!   (free processor time), `priority` (of copies)
//!
//! `docs/qemu.md` describes the design.

mod accel;
mod addresses;
mod arguments;
mod boots;
mod bridge;
mod capacity;
mod control;
mod devices;
mod failure;
#[cfg(test)]
mod fake;
mod kvmclock;
mod life;
mod making;
mod monitor;
pub(crate) mod options;
mod ports;
mod preflight;
mod priority;
mod process;
mod program;
mod qmp;
mod record;
mod saved;
mod sharing;
mod signal;
mod starting;
mod suspend;
mod swarm_template;
mod template;
mod trial;

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fmt, io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    thread,
};

use async_trait::async_trait;
use futures_util::future::join_all;
use ipnet::Ipv4Net;
use skep_context::{Context, cancellable};
use skep_model::{
    Advice, Check, ClusterName, Events, MachineName, MachineState, Port, Reason, Size, Verdict,
};
use skep_os::{Entry, VmImage};
use skep_process::ProcessError;
use skep_store::{Layout, Resource, StoreError};
use tokio::sync::{Mutex, OnceCell};
use tokio_util::sync::CancellationToken;

use self::{
    accel::{Host, NATIVE, Native},
    life::Place,
    program::Qemu,
    record::{Cluster, Machine},
    saved::After,
};
pub use self::{
    options::{Accel, OptionError, Options, Segment},
    record::guest_systems,
    saved::SAVED,
};
use crate::{
    Built, DriverOptions, GuestSystems, Inventory, MachineError, MachineId, MachinePlan, Reach,
    Request, Work, console,
    host::HostRoot,
    identity,
    roles::{Discovery, Lifecycle, Networking, PowerControl, Suspension, SwarmTemplates},
    shelf::{
        self, Shelf,
        kind::{MACHINE, NETWORK},
        of_machine,
    },
};

/// The file in the store's root with the results of accelerator trials.
const ACCEL: &str = "accel.json";
/// How many emulated machines a processor can run. An idle swarm node takes a twentieth of a processor, and is busy for
/// a second now and then. With more machines, nodes do not respond to each other in time, and the swarm's reaction
/// causes more work, without end.
const EMULATED: usize = 6;
/// The file in a machine's directory that names the directory of its sockets.
const SOCKETS: &str = "sockets";
/// The driver's name, also that of its files in a store.
const NAME: &str = "qemu";
/// The extension of disk files.
const DISKS: &str = "img";

/// The `qemu` driver.
pub struct QemuDriver {
    host: HostRoot,
    shelf: Shelf,
    sockets: PathBuf,
    store: String,
    os: GuestSystems,
    options: Options,
    /// Set by [`QemuDriver::on_ports`].
    on_ports: Vec<OsString>,
    qemu: OnceCell<Qemu>,
    /// Held during trials and builds, so that machines that are created or started in parallel share the results.
    trial: Mutex<Failures>,
    /// Held by the machine that boots next.
    boots: Mutex<boots::Boots>,
}

/// Failures that are not repeated for each machine. They are not stored, because a later command can succeed.
#[derive(Debug, Default)]
struct Failures {
    /// Hardware acceleration that is unavailable for a temporary reason.
    native: Option<Native>,
    /// The dependencies of templates that could not be created.
    templates: Vec<Vec<String>>,
}

impl fmt::Debug for QemuDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QemuDriver")
            .field("root", &self.shelf.layout.root())
            .finish_non_exhaustive()
    }
}

impl QemuDriver {
    /// Creates a driver for the store at `layout` with the ID `store`. `root` is the host's root directory, `sockets` a
    /// directory with a short path that only this user can enter, and `os` returns the builder of guest systems. Reads
    /// and changes nothing yet.
    pub fn new(
        root: impl Into<PathBuf>,
        layout: &Layout,
        sockets: &Path,
        store: impl Into<String>,
        os: GuestSystems,
        options: Options,
    ) -> Self {
        let (host, qemu, trial) = (HostRoot::new(root), OnceCell::new(), Mutex::default());
        let (shelf, sockets) = (Shelf::new(layout.clone(), NAME), sockets.to_owned());
        let (on_ports, boots) = (Vec::new(), Mutex::default());
        Self {
            host,
            shelf,
            sockets,
            store: store.into(),
            os,
            options,
            on_ports,
            qemu,
            trial,
            boots,
        }
    }

    /// Returns the paths of a machine's files and sockets, whether or not it exists.
    fn place(&self, id: &MachineId) -> Place {
        let files = self.shelf.files(id, DISKS);
        let socket = |directory: &Path, end| identity::socket(directory, &self.store, id, end);
        // A service or another session may have started the machine with another directory for sockets in its
        // environment.
        let noted =
            skep_read::text(files.other(SOCKETS), skep_read::limit::RECORD).ok().map(PathBuf::from);
        let noted = noted.filter(|directory| socket(directory, "qmp").exists());
        let directory = noted.as_deref().unwrap_or(&self.sockets);
        Place {
            id: id.clone(),
            monitor: socket(directory, "qmp"),
            control: socket(directory, "ctl"),
            files,
        }
    }

    /// Reads the record of a cluster, which must have been prepared.
    fn cluster(&self, cluster: &ClusterName) -> Result<Cluster, MachineError> {
        self.shelf.cluster(cluster)
    }

    fn binary(&self, cluster: Option<&Cluster>) -> PathBuf {
        let chosen = self.options.binary.clone();
        chosen.or_else(|| cluster?.binary.clone()).unwrap_or_else(program::usual)
    }

    /// Returns the requested accelerator; `None` for the fastest that works.
    fn asked(&self, cluster: Option<&Cluster>) -> Option<Accel> {
        self.options.accel.or_else(|| cluster?.accel)
    }

    /// Chooses what executes the instructions of machines with this guest system. Hardware acceleration is only used,
    /// requested or not, if their kernel has booted with it. `events` receives the step and the result of a trial.
    async fn accel(
        &self,
        cluster: Option<&Cluster>,
        guest: &VmImage,
        events: Option<&Events>,
        cancel: &CancellationToken,
    ) -> Result<Accel, MachineError> {
        let asked = self.asked(cluster);
        if let Some(other) = asked.filter(|asked| *asked != NATIVE) {
            return Ok(other);
        }
        let native = match accel::closed(&self.host) {
            Some(closed) => closed,
            None => self.tried(asked, cluster, guest, events, cancel).await?,
        };
        match (native, asked) {
            (Native::Fails { why, fix }, Some(accel)) => Err(MachineError::Acceleration {
                accel: accel.name(),
                why,
                fix: format!("{fix}; or choose --accel tcg"),
            }),
            (native, _) => Ok(native.choose(asked)),
        }
    }

    /// Returns QEMU's version and features, queried once.
    async fn version(
        &self,
        cluster: Option<&Cluster>,
        cancel: &CancellationToken,
    ) -> Result<&Qemu, MachineError> {
        let binary = self.binary(cluster);
        let asked = self.qemu.get_or_try_init(|| Qemu::ask(&binary, cancel));
        asked.await.map_err(not_asked)
    }

    /// Returns whether hardware acceleration works with a guest system's kernel, from an earlier trial or a new one. A
    /// failed trial is repeated for users who request the accelerator by name.
    async fn tried(
        &self,
        asked: Option<Accel>,
        cluster: Option<&Cluster>,
        guest: &VmImage,
        events: Option<&Events>,
        cancel: &CancellationToken,
    ) -> Result<Native, MachineError> {
        let binary = self.binary(cluster);
        let version = &self.version(cluster, cancel).await?.version;
        let host =
            Host { root: &self.host, record: self.shelf.of_store(ACCEL), binary: &binary, version };

        let mut failures = self.trial.lock().await;
        // Read under the lock: the start of another machine may have tried it meanwhile.
        match host.known(guest).or_else(|| failures.native.clone()) {
            Some(native) if asked.is_none() || native == Native::Works => return Ok(native),
            _ => {}
        }
        let step = events
            .map(|events| events.step("", format!("testing the guest's kernel with {NATIVE}")));
        let native = host.try_kernel_for(asked, guest, cancel).await.map_err(not_asked)?;
        if native.is_temporary() {
            failures.native = Some(native.clone());
        } else {
            host.remember(guest, &native)?;
        }
        let (Some(events), Some(step)) = (events, step) else { return Ok(native) };
        step.done();
        let check = native.check(asked);
        if check.verdict == Verdict::Warn {
            events.warn("", check.reason());
        }
        Ok(native)
    }

    /// Returns the guest system of a machine's disk, which may be older than the current one.
    fn image_of(&self, place: &Place, record: &Machine) -> Result<VmImage, MachineError> {
        let os = (self.os)()?;
        if os.vm_digest() == record.image
            && let Some(image) = os.cached_vm()?
        {
            return Ok(image);
        }
        let mut built = skep_os::cache::list(os.cache())?.into_iter();
        let found = built.find_map(|entry| match entry {
            Entry::Vm(image) if image.digest == record.image => Some(image),
            _ => None,
        });
        found.ok_or_else(|| {
            let digest = record.image.get(..12).unwrap_or(&record.image);
            let text =
                format!("its guest system {digest} is missing from {}", os.cache().display());
            // This release can build its own guest system again, but not older ones.
            let again = os.vm_digest() == record.image;
            let advice = if again { Advice::BuildImage } else { Advice::RestoreImage };
            place.id.refuse_for("start", Reason::new(text, advice))
        })
    }

    /// Returns the number of running machines of a cluster.
    fn alive(&self, cluster: &ClusterName) -> Result<usize, StoreError> {
        let is_alive = |place: &&Place| process::is_alive(&place.pid()).unwrap_or(false);
        Ok(self.machines(cluster)?.iter().filter(is_alive).count())
    }

    /// Returns the number of running machines in this store, and counts all machines of the cluster `wakes`, which is
    /// about to start.
    fn running(&self, wakes: Option<&ClusterName>) -> Result<usize, StoreError> {
        let clusters = self.shelf.clusters::<Cluster>()?.into_iter();
        let running = |(cluster, _)| match wakes == Some(&cluster) {
            true => Ok(self.machines(&cluster)?.len()),
            false => self.alive(&cluster),
        };
        clusters.map(running).sum()
    }

    /// Returns the places of a cluster's machines. Some may be incomplete, or belong to another driver.
    fn machines(&self, cluster: &ClusterName) -> Result<Vec<Place>, StoreError> {
        Ok(self.shelf.machines(cluster)?.iter().map(|id| self.place(id)).collect())
    }
}

fn processors() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

fn not_asked(error: ProcessError) -> MachineError {
    match error {
        ProcessError::Cancelled { .. } => MachineError::Cancelled,
        error => MachineError::Host {
            action: "check QEMU's features".into(),
            reason: format!("{error}: {}", program::how_to_install()).into(),
        },
    }
}

#[async_trait]
impl Lifecycle for QemuDriver {
    async fn preflight(&self, request: &Request, context: Context<'_>) -> Vec<Check> {
        let looked =
            context.cancel.run_until_cancelled(preflight::look(self, request, context.cancel));
        let mut checks = looked.await.unwrap_or_default();
        checks.extend(crate::openssh::check_ssh(context.cancel).await);
        checks
    }

    async fn prepare(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
        work: Work<'_>,
    ) -> Result<Option<Ipv4Net>, MachineError> {
        let context = work.context;
        let known = self.shelf.read_cluster::<Cluster>(cluster)?;
        let machines = self.machines(cluster)?;
        let own =
            machines.iter().find_map(|place| self.image_of(place, &place.record().ok()?).ok());
        // In a cluster with machines, a missing guest system is built when a machine is added.
        let guest = match own {
            Some(guest) => Some(guest),
            None if !self.has_machines(cluster) => {
                Some((self.os)()?.ensure_vm(context.events, context.cancel).await?)
            }
            None => None,
        };
        // Before the journal has an entry: a cluster without its requested accelerator must leave nothing behind.
        if let Some(guest) = guest {
            self.accel(known.as_ref(), &guest, Some(context.events), context.cancel).await?;
        }
        let made = self.make_network(cluster, wanted);
        work.make(&shelf::network(cluster), made).await.map(Some)
    }

    async fn create(&self, plan: &MachinePlan, work: Work<'_>) -> Result<(), MachineError> {
        let made = Box::pin(self.make(plan, work.context));
        work.make(&of_machine(MACHINE, &plan.id), made).await
    }

    async fn resize(
        &self,
        id: &MachineId,
        size: Size,
        context: Context<'_>,
    ) -> Result<bool, MachineError> {
        cancellable(context.cancel, async {
            let place = self.place(id);
            let mut record = place.record()?;
            record.size = size.or(record.size);
            place.files.write(&record)?;
            Ok(place.process("resize")?.is_some())
        })
        .await
    }

    async fn remove(&self, id: &MachineId, work: Work<'_>) -> Result<(), MachineError> {
        work.remove(&of_machine(MACHINE, id), self.clear(&self.place(id), "remove")).await
    }

    async fn remove_resource(
        &self,
        cluster: &ClusterName,
        resource: &Resource,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        match (resource.kind.as_str(), shelf::owner(cluster, resource)) {
            (MACHINE, Some(id)) => {
                work.remove(resource, self.clear(&self.place(&id), "remove")).await
            }
            (NETWORK, _) if resource.name == cluster.as_str() => {
                let path = self.shelf.cluster_record(cluster);
                work.remove(resource, async { Ok(skep_store::file::remove(&path)?) }).await
            }
            _ => Ok(work.journal.gone(resource)?),
        }
    }
}

#[async_trait]
impl PowerControl for QemuDriver {
    async fn start(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        Box::pin(self.power_on(&self.place(id), context)).await.map(drop)
    }

    async fn stop(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        cancellable(context.cancel, self.power_off(&self.place(id), context)).await
    }

    async fn kill(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        cancellable(context.cancel, self.cut_off(&self.place(id))).await
    }

    async fn states(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError> {
        let machines = self.machines(cluster)?;
        let states = join_all(machines.iter().map(Place::state)).await;
        let found = machines.into_iter().zip(states);
        Ok(found.filter_map(|(place, state)| Some((place.id.machine, state?))).collect())
    }

    async fn console(&self, id: &MachineId) -> Result<String, MachineError> {
        let place = self.place(id);
        place.record()?;
        let refuse = |error: io::Error| place.id.refuse("read the console of", error);
        console::bound(&place.files.console()).map_err(refuse)?;
        let mut text = console::tail(&place.files.console()).map_err(refuse)?;
        if let Ok(status) = monitor::status(&place.monitor).await
            && let Some(why) = life::held(status)
        {
            text.push_str(&format!("(QEMU holds the machine: {why}.)\n"));
        }
        Ok(text)
    }
}

#[async_trait]
impl Networking for QemuDriver {
    fn reach(
        &self,
        id: &MachineId,
        address: Ipv4Addr,
        _: &DriverOptions,
    ) -> Result<Reach, MachineError> {
        Ok(addresses::reach(self.cluster(&id.cluster)?.host, address))
    }

    async fn publish(
        &self,
        id: &MachineId,
        ports: &[Port],
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        cancellable(context.cancel, self.forward(&self.place(id), ports)).await
    }

    async fn forward_localhost(
        &self,
        id: &MachineId,
        port: Option<u16>,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        cancellable(work.context.cancel, self.forward_loopback(&self.place(id), port)).await
    }
}

#[async_trait]
impl Discovery for QemuDriver {
    fn resource(&self, id: &MachineId) -> Resource {
        of_machine(MACHINE, id)
    }

    async fn resources(&self, cluster: &ClusterName) -> Result<Vec<Resource>, MachineError> {
        Ok(self.shelf.resources(cluster, &self.shelf.made(cluster)?))
    }

    async fn inventory(&self, cluster: &ClusterName) -> Result<Option<Inventory>, MachineError> {
        let Some(network) = self.shelf.read_cluster::<Cluster>(cluster)? else { return Ok(None) };
        let mut inventory =
            Inventory { subnet: network.subnet, publish: Vec::new(), machines: BTreeMap::new() };
        for place in self.machines(cluster)? {
            // A directory without a record is not a machine yet.
            let Some(machine) = place.files.read::<Machine>()? else { continue };
            let Machine { address, size, mounts, publish, .. } = machine;
            for port in publish {
                if !inventory.publish.contains(&port) {
                    inventory.publish.push(port);
                }
            }
            inventory.machines.insert(place.id.machine, Built { address, size, mounts });
        }
        Ok(Some(inventory).filter(|all| !all.machines.is_empty()))
    }
}

#[async_trait]
impl Suspension for QemuDriver {
    async fn suspend(&self, ids: &[MachineId], context: Context<'_>) -> Result<(), MachineError> {
        Box::pin(self.save_all(ids, After::Ended, context.cancel)).await
    }

    async fn hold(&self, ids: &[MachineId], context: Context<'_>) -> Result<(), MachineError> {
        Box::pin(self.save_all(ids, After::Held, context.cancel)).await
    }

    async fn can_resume(
        &self,
        cluster: &ClusterName,
        of: &Path,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        cancellable(context.cancel, self.look_at_saved(cluster, of, context.cancel)).await
    }

    async fn prepare_copy(
        &self,
        cluster: &ClusterName,
        of: &Path,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        work.make(&shelf::network(cluster), self.copy_network(cluster, of)).await
    }

    async fn has_capacity(&self, cluster: &ClusterName, context: Context<'_>) -> bool {
        self.can_run(cluster, context.cancel).await
    }

    fn swarm_templates(&self) -> Option<&dyn SwarmTemplates> {
        Some(self)
    }
}

#[cfg(test)]
mod tests;
