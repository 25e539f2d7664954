//! Creation and removal of clusters' networks and machines' files.

use std::{path::Path, time::Duration};

use fs_err as fs;
use ipnet::Ipv4Net;
use skep_context::{Context, break_if, deadline_after, poll_for, scaled};
use skep_model::ClusterName;
use skep_os::vm;
use skep_store::{Lock, StoreError};
use tokio_util::sync::CancellationToken;

use super::{
    DISKS, QemuDriver, Segment,
    addresses::{self, ALWAYS},
    monitor,
    power::{MachinePaths, end_by_force},
    process,
    record::{Cluster, Machine, Wire},
    template::{CONFIGURATION, OLDEST, TemplateError},
};
use crate::{
    MachineError, MachinePlan, Original, network_cards,
    record::{self, DesiredPower},
    storage, subnet,
};

/// The prefix of QEMU's MAC addresses.
const VENDOR: &str = "52:54:00";
/// How often to retry to quit QEMU.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// How long QEMU has to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Networks {
    pub(super) own: Option<Cluster>,
    /// Subnets that a new one must not overlap.
    pub(super) taken: Vec<subnet::Taken>,
    /// The loopback networks of the store's other clusters.
    pub(super) loopback: Vec<Ipv4Net>,
}

impl QemuDriver {
    /// Returns the cluster's network, and those in use: by the host, and by the store's other clusters of virtual
    /// machines.
    pub(super) fn networks(&self, cluster: &ClusterName) -> Result<Networks, StoreError> {
        let mut taken = self.host.routes();
        let (mut own, mut loopback) = (None, Vec::new());
        for (name, found) in self.storage.clusters::<Cluster>()? {
            if name == *cluster {
                own = Some(found);
                continue;
            }
            let by = format!("the cluster {name}");
            taken.push(subnet::Taken { subnet: found.subnet, by });
            loopback.push(found.host);
        }
        Ok(Networks { own, taken, loopback })
    }

    /// Chooses the subnet of a new cluster: the requested one, that of its bridge, or a free one.
    pub(super) fn choose_subnet(
        &self,
        wanted: Option<Ipv4Net>,
        mut taken: Vec<subnet::Taken>,
    ) -> Result<Ipv4Net, MachineError> {
        let mut own = None;
        if let Some(Segment::Bridge(name)) = &self.options.segment {
            // Machines on a bridge belong to its subnet, so that one is not a conflict.
            let by = format!("the host's route through {name}");
            own = taken.iter().position(|net| net.by == by).map(|at| taken.remove(at).subnet);
        }
        subnet::choose(wanted.or(own), &taken)
    }

    /// Chooses and records what the machines of a cluster share, unless it was chosen before.
    pub(super) async fn create_network(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
    ) -> Result<Ipv4Net, MachineError> {
        // Clusters that are created in parallel must not choose the same network.
        let _lock = self.lock().await?;
        let Networks { own, taken, loopback } = self.networks(cluster)?;
        let wanted = wanted.or(own.as_ref().map(|own| own.subnet));
        // A network without machines can be replaced.
        if let Some(own) = own.filter(|own| !self.is_elsewhere(own) || self.has_machines(cluster)) {
            let subnet = own.subnet;
            self.update_cluster_record(cluster, own)?;
            return Ok(subnet);
        }
        let subnet = self.choose_subnet(wanted, taken)?;
        let host = self.choose_host(cluster, &loopback)?;
        let segment = match &self.options.segment {
            Some(Segment::Bridge(name)) => Wire::Bridge { name: name.clone() },
            Some(Segment::Multicast) | None => self.choose_group(cluster)?,
        };
        let (binary, accel) = (self.options.binary.clone(), self.options.accel);
        let record = Cluster { subnet, host, segment, binary, accel };
        self.storage.write_cluster(cluster, &record)?;
        Ok(subnet)
    }

    /// Records the network for a copy of a cluster. The machines keep their addresses on a separate segment, and this
    /// host reaches them at other loopback addresses.
    pub(super) async fn copy_network(
        &self,
        cluster: &ClusterName,
        of: &Path,
    ) -> Result<(), MachineError> {
        let _lock = self.lock().await?;
        let path = self.storage.cluster_record_in(of);
        let known = record::read::<Cluster>(&path)?;
        let known =
            known.ok_or_else(|| no_network(cluster, format!("{} is missing", path.display())))?;
        if let Wire::Bridge { name } = &known.segment {
            let text = format!("its addresses are in use by other machines on the bridge {name}");
            return Err(no_network(cluster, text));
        }
        let host = self.choose_host(cluster, &self.networks(cluster)?.loopback)?;
        let copy = Cluster { host, segment: self.choose_group(cluster)?, ..known };
        Ok(self.storage.write_cluster(cluster, &copy)?)
    }

    /// Chooses a loopback network that no other cluster of the store has.
    fn choose_host(
        &self,
        cluster: &ClusterName,
        taken: &[Ipv4Net],
    ) -> Result<Ipv4Net, MachineError> {
        let candidates =
            addresses::host_networks(&self.store, cluster).filter(|net| !taken.contains(net));
        addresses::first_usable(candidates, &ALWAYS)
            .map_err(|(why, fix)| no_network(cluster, format!("{why}: {fix}")))
    }

    fn choose_group(&self, cluster: &ClusterName) -> Result<Wire, MachineError> {
        let table = addresses::udp_table(&self.host);
        let mut groups = addresses::multicast_groups(&self.store, cluster);
        let free = groups.find(|(group, port)| !addresses::is_group_taken(&table, *group, *port));
        let (group, port) = free.ok_or_else(|| {
            no_network(cluster, "all tried multicast groups are in use: choose another --name")
        })?;
        Ok(Wire::Multicast { group, port })
    }

    /// Whether the options request another segment than the network has.
    fn is_elsewhere(&self, own: &Cluster) -> bool {
        self.options.segment.as_ref().is_some_and(|wanted| *wanted != own.segment.choice())
    }

    pub(super) fn has_machines(&self, cluster: &ClusterName) -> bool {
        let machines = self.machines(cluster);
        // If machines cannot be listed, there may be some.
        machines.map_or(true, |machines| machines.iter().any(|paths| paths.files.record().exists()))
    }

    /// Updates the record of an existing cluster with the current options. Its machines cannot move to another segment.
    fn update_cluster_record(
        &self,
        cluster: &ClusterName,
        mut record: Cluster,
    ) -> Result<(), MachineError> {
        if let Some(wanted) = self.options.segment.as_ref().filter(|_| self.is_elsewhere(&record)) {
            return Err(MachineError::Host {
                action: format!("attach cluster {cluster} to the network {wanted}"),
                reason: format!(
                    "its machines use {}: omit --network, or choose another --name",
                    record.segment.choice()
                )
                .into(),
            });
        }
        let before = record.clone();
        record.binary = self.options.binary.clone().or(record.binary);
        record.accel = self.options.accel.or(record.accel);
        if record != before {
            self.storage.write_cluster(cluster, &record)?;
        }
        Ok(())
    }

    async fn lock(&self) -> Result<Lock, StoreError> {
        storage::lock(&self.storage.of_store("qemu.lock"), "").await
    }

    /// Creates a machine's files, unless it has been started before.
    pub(super) async fn create_files(
        &self,
        plan: &MachinePlan,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        let paths = &self.paths(&plan.id);
        let cluster = self.cluster(&plan.id.cluster)?;
        let known = paths.files.read::<Machine>()?;
        let known = known.filter(|record| record.wanted != DesiredPower::New);
        let mut config = self.configuration(plan, &cluster, known.as_ref())?;
        if known.is_some() {
            // The machine has applied its seed: QEMU only needs the file to start.
            if !paths.files.config().exists() {
                skep_store::write_private(&paths.files.config(), &config)?;
            }
            return Ok(());
        }
        if let Some(of) = &plan.copy_of {
            let copy = self.copy_files(paths, plan, of, context).await?;
            return Ok(paths.files.write(&Machine { yields: true, ..copy })?);
        }
        let image = {
            // Machines that are created in parallel share one build.
            let _lock = self.trial.lock().await;
            (self.os)()?.ensure_vm(context.events, context.cancel).await?
        };
        // Existing files were never used: the machine is incomplete, or has another seed.
        self.remove_machine(paths, "create").await?;
        skep_store::file::create_private_dir(paths.files.directory())?;
        pad_config_disk(&mut config, CONFIGURATION);
        let template = Box::pin(self.template(plan, &cluster, &image, context)).await?;
        match &template {
            None => {
                let disk = plan.size.disk.unwrap_or(vm::DEFAULT_DISK_BYTES);
                vm::make_data_disk(&paths.files.data(), disk, context.cancel).await?;
            }
            Some(template) => {
                vm::copy_disk(&template.data, &paths.files.data(), context.cancel).await?;
            }
        }
        skep_store::write_private(&paths.files.config(), &config)?;
        let [outer_mac, inner_mac] = self.macs(plan);
        Ok(paths.files.write(&Machine {
            wanted: DesiredPower::New,
            address: plan.address,
            outer_mac,
            inner_mac,
            image: image.digest,
            size: plan.size,
            publish: plan.publish.clone(),
            localhost: None,
            at_localhost: Vec::new(),
            mounts: plan.mounts.clone(),
            template: template.map(|template| template.digest),
            becoming: false,
            yields: false,
            is_isolated: false,
        })?)
    }

    /// Writes the mounts for a machine's next boot: to its seed, and to its record.
    pub(super) fn write_mounts(&self, plan: &MachinePlan) -> Result<(), MachineError> {
        let paths = self.paths(&plan.id);
        let record = Machine { mounts: plan.mounts.clone(), ..paths.record()? };
        let mut config =
            self.configuration(plan, &self.cluster(&plan.id.cluster)?, Some(&record))?;
        pad_config_disk(&mut config, CONFIGURATION);
        skep_store::write_private(&paths.files.config(), &config)?;
        Ok(paths.files.write(&record)?)
    }

    /// Returns the MAC addresses of a new machine. They depend on its address too, because a renamed copy has those of
    /// its former name.
    fn macs(&self, plan: &MachinePlan) -> [String; 2] {
        network_cards::mac_addresses(VENDOR, &format!("{} {}", self.store, plan.address), &plan.id)
    }

    /// Returns a machine's configuration disk. A copy keeps the MAC addresses of `known`, which other nodes know.
    pub(super) fn configuration(
        &self,
        plan: &MachinePlan,
        cluster: &Cluster,
        known: Option<&Machine>,
    ) -> Result<Vec<u8>, MachineError> {
        let macs = match known {
            Some(known) => [known.outer_mac.clone(), known.inner_mac.clone()],
            None => self.macs(plan),
        };
        network_cards::configuration_disk(plan, &addresses::OUTER, &macs, cluster.subnet)
    }

    /// Copies the files of another machine, with a new seed, and returns the copy's record. The copy resumes if the
    /// original is suspended, and boots if that is off.
    pub(super) async fn copy_files(
        &self,
        paths: &MachinePaths,
        plan: &MachinePlan,
        original: &Original,
        context: Context<'_>,
    ) -> Result<Machine, MachineError> {
        let of = &self.storage.files_in(&original.directory, DISKS);
        let refuse = |error: TemplateError| error.of(paths, "copy");
        let cluster = self.cluster(&plan.id.cluster)?;
        let known = of.read::<Machine>()?.ok_or_else(|| paths.id.missing())?;
        let mut config = self.configuration(plan, &cluster, Some(&known))?;
        let size = fs::metadata(of.config()).map_err(|error| refuse(error.into()))?.len();
        if !pad_config_disk(&mut config, usize::try_from(size).unwrap_or_default()) {
            return Err(paths.id.refuse("copy", "its configuration is larger than the original's"));
        }
        let suspended = MachinePaths { files: of.clone(), ..paths.clone() };
        let mut saved = suspended.saved();
        if original.shares_memory
            && saved.as_ref().is_some_and(|saved| saved.memory.is_none())
            && self.version(Some(&cluster), context.cancel).await?.is_at_least(OLDEST)
        {
            let launch = self.launch(&suspended, &cluster, &known, context).await?;
            let binary = self.binary(Some(&cluster));
            let shared = self.share_memory(&binary, &launch, context.cancel).await;
            saved = Some(shared.map_err(refuse)?);
        }
        self.remove_machine(paths, "copy").await?;
        skep_store::file::create_private_dir(paths.files.directory())?;
        vm::copy_disk(&of.data(), &paths.files.data(), context.cancel).await?;
        skep_store::write_private(&paths.files.config(), &config)?;
        if let Some(saved) = &saved {
            saved.link(&paths.files).map_err(|error| refuse(error.into()))?;
        }
        let (publish, becoming) = (plan.publish.clone(), saved.is_some());
        // The port of 127.0.0.1 stays with the original.
        Ok(Machine {
            wanted: DesiredPower::Off,
            publish,
            localhost: None,
            at_localhost: Vec::new(),
            becoming,
            is_isolated: original.is_isolated,
            ..known
        })
    }

    /// Ends a machine's QEMU and removes all its files.
    pub(super) async fn remove_machine(
        &self,
        paths: &MachinePaths,
        action: &'static str,
    ) -> Result<(), MachineError> {
        if matches!(process::is_alive(&paths.pid()), Ok(false)) {
            end_stray(paths, action).await?;
        }
        if let Some(process) = paths.process(action).await? {
            end_by_force(paths, &process, action).await?;
        }
        // Without its record the machine no longer exists, even if the rest cannot be removed.
        skep_store::file::remove(&paths.files.record())?;
        skep_store::file::remove_dir(paths.files.directory())?;
        skep_store::file::remove(&paths.control)?;
        Ok(skep_store::file::remove(&paths.monitor)?)
    }
}

/// Pads a configuration disk to the size that a saved machine expects. Returns `false` if it is larger.
fn pad_config_disk(disk: &mut Vec<u8>, size: usize) -> bool {
    let fits = disk.len() <= size;
    if fits {
        disk.resize(size, 0);
    }
    fits
}

fn no_network(cluster: &ClusterName, reason: impl Into<String>) -> MachineError {
    let action = format!("create the network of cluster {cluster}");
    MachineError::Host { action, reason: reason.into().into() }
}

/// Ends a QEMU whose files were deleted while it ran, so that only its monitor is left to find it.
async fn end_stray(paths: &MachinePaths, action: &'static str) -> Result<(), MachineError> {
    if monitor::status(&paths.monitor).await.is_err() {
        return Ok(());
    }
    // It holds no lock to wait for, so wait until its monitor stops responding.
    let uncancelled = CancellationToken::new();
    let end = deadline_after(scaled(EXIT_TIMEOUT));
    let polled = poll_for("the end of a stray QEMU", &uncancelled, RETRY_INTERVAL, end, || async {
        Ok::<_, MachineError>(break_if(monitor::quit(&paths.monitor).await.is_err()))
    });
    polled.await?.met().map_err(|()| {
        let socket = paths.monitor.display();
        paths.id.refuse(
            action,
            format!(
                "a QEMU process whose files were deleted responds at {socket} and does not exit"
            ),
        )
    })
}
