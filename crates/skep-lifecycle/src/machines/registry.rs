//! Sets a cluster's registry up, and connects machines to it.

use futures_util::future::join_all;
use skep_access::{
    Cluster, ClusterError, ClusterRecord, MachineRecord,
    connect::answers::{Answer, all},
    store::{
        marks::{self, Nothing},
        record::Registry,
    },
};
use skep_context::Context;
use skep_guest::{
    Guest,
    registry::{self, Pushed, Upstream},
};
use skep_machine::{System, Work};
use skep_model::{Advice, MachineState, Reason, Role};
use skep_store::Journal;
use tokio_util::sync::CancellationToken;

/// The default port of a registry.
const PORT: u16 = 5000;

/// A request for a registry. Omitted values stay unchanged, or get a default.
#[derive(Debug, Clone, Default)]
pub struct RegistryRequest {
    pub port: Option<u16>,
    pub machine: Option<String>,
    /// The registry that provides images that were not pushed. They are then cached.
    pub upstream: Option<Upstream>,
}

#[doc(hidden)]
#[deprecated(note = "use `RegistryRequest`")]
pub type Wanted = RegistryRequest;

/// Creates a registry, or connects all machines to it again. The caller holds the cluster's lock.
pub async fn create_registry(
    cluster: &Cluster,
    wanted: &RegistryRequest,
    context: Context<'_>,
) -> Result<Registry, ClusterError> {
    let home = cluster.home();
    let name = &cluster.record().name;
    let registry = choose(cluster.record(), wanted)?;
    let holder = cluster.machine(registry.machine.as_str())?;
    let driver = home.provider(cluster.record().driver);
    let journal = Journal::open(&home.layout().cluster(name).journal())?;
    let work = Work { journal: &journal, context };
    driver.forward_localhost(&cluster.id(holder), Some(registry.port), work).await?;
    let mut record = cluster.record().clone();
    let mark = marks::registry(home.layout().cluster(name).directory());
    mark.set(Nothing {})?;
    record.registry = Some(registry.clone());
    record.save(home)?;
    let cluster = Cluster::new(home, record);
    let step = context.events.step(&registry.machine, "starting the registry");
    let served = async {
        let guest = cluster.guest(holder, context.cancel).await?;
        // Only the machine has the login for an upstream that was set earlier.
        let there = registry::upstream(&guest, context.cancel).await?;
        let there = there.filter(|there| Some(&there.url) == registry.upstream.as_ref());
        let upstream = wanted.upstream.clone().or(there).or_else(|| upstream_of(&registry));
        registry::serve(&guest, registry.port, upstream.as_ref(), context.cancel).await?;
        Ok::<_, ClusterError>(
            registry::mirror(&guest, Some(&registry.mirror()), context.cancel).await?,
        )
    };
    step.end_with(served.await)?;
    let others = cluster.record().machines.iter().filter(|one| one.name != registry.machine);
    let cluster = &cluster;
    let own = &registry;
    on_each(cluster, others, "connecting to the registry", context, async |machine, guest| {
        forward_to_registry(cluster, own, machine, &guest, context.cancel).await
    })
    .await?;
    mark.clear()?;
    Ok(registry)
}

/// Returns the upstream of a registry, without its login.
fn upstream_of(registry: &Registry) -> Option<Upstream> {
    registry.upstream.clone().map(|url| Upstream { url, login: None })
}

/// Removes a registry, and returns whether there was one. The caller holds the cluster's lock.
pub async fn remove_registry(
    cluster: &Cluster,
    context: Context<'_>,
) -> Result<bool, ClusterError> {
    let home = cluster.home();
    let name = &cluster.record().name;
    let Some(own) = cluster.record().registry.clone() else { return Ok(false) };
    let driver = home.provider(cluster.record().driver);
    let journal = Journal::open(&home.layout().cluster(name).journal())?;
    let mark = marks::registry(home.layout().cluster(name).directory());
    match mark.set(Nothing {}) {
        // A full disk must not prevent the removal, which works without this mark.
        Err(error) if error.is_disk_full() => {}
        written => written?,
    }
    if let Some(holder) = cluster.record().machine(own.machine.as_str()) {
        let work = Work { journal: &journal, context };
        driver.forward_localhost(&cluster.id(holder), None, work).await?;
    }
    let all = cluster.record().machines.iter();
    on_each(cluster, all, "removing the registry", context, async |_, guest| {
        registry::mirror(&guest, None, context.cancel).await?;
        Ok(registry::remove(&guest, context.cancel).await?)
    })
    .await?;
    let mut record = cluster.record().clone();
    record.registry = None;
    record.save(home)?;
    mark.clear()?;
    Ok(true)
}

/// Returns the images that were pushed to a cluster's registry; none without a registry.
///
/// # Errors
/// As [`Cluster::guest`].
pub async fn list(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<Vec<Pushed>, ClusterError> {
    let Some(own) = &cluster.record().registry else { return Ok(Vec::new()) };
    let guest = cluster.guest(cluster.machine(own.machine.as_str())?, cancel).await?;
    Ok(registry::list(&guest, cancel).await?)
}

/// Connects a machine that was just started to its cluster's registry, or starts the registry if it is on this machine.
pub(crate) async fn attach_machine(
    cluster: &Cluster,
    machine: &MachineRecord,
    guest: &Guest,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let Some(own) = &cluster.record().registry else { return Ok(()) };
    let cancel = context.cancel;
    if registry::is_there(guest, cancel).await? {
        return Ok(());
    }
    let step = context.events.step(&machine.name, "connecting to the registry");
    let brought = async {
        if machine.name == own.machine {
            // Its images were deleted with the previous machine of this name.
            registry::serve(guest, own.port, upstream_of(own).as_ref(), cancel).await?;
        } else {
            forward_to_registry(cluster, own, machine, guest, cancel).await?;
        }
        Ok::<_, ClusterError>(registry::mirror(guest, Some(&own.mirror()), cancel).await?)
    };
    step.end_with(brought.await)
}

async fn forward_to_registry(
    cluster: &Cluster,
    own: &Registry,
    machine: &MachineRecord,
    guest: &Guest,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    debug_assert_ne!(machine.name, own.machine);
    let holder = cluster.cluster_address(cluster.machine(own.machine.as_str())?)?;
    registry::forward_to(guest, holder, own.port, cancel).await?;
    Ok(registry::mirror(guest, Some(&own.mirror()), cancel).await?)
}

/// Returns the registry that [`create_registry`] would create, or the existing one.
///
/// # Errors
/// [`ClusterError::Request`], [`ClusterError::NoMachine`] if it is impossible.
pub fn choose(record: &ClusterRecord, wanted: &RegistryRequest) -> Result<Registry, ClusterError> {
    let refuse = |text: String| Err(ClusterError::Request { reason: text.into() });
    if let Some(other) = record.machines.iter().find(|one| one.system() != System::Skep) {
        return refuse(format!(
            "{} does not run skep's guest system, which includes the registry: run your own \
             registry and use its name in image names",
            other.name
        ));
    }
    let managers = record.machines.iter().filter(|one| one.role == Some(Role::Manager));
    let Some(first) = managers.chain(&record.machines).next() else {
        return refuse(format!("cluster {} has no machines", record.name));
    };
    let named = match &wanted.machine {
        None => None,
        Some(name) => Some(record.machine(name).ok_or_else(|| ClusterError::NoMachine {
            cluster: record.name.clone(),
            machine: name.clone(),
            known: record.machines.iter().map(|one| one.name.clone()).collect(),
        })?),
    };
    let upstream = wanted.upstream.as_ref().map(|upstream| upstream.url.clone());
    let Some(own) = &record.registry else {
        let machine = named.unwrap_or(first).name.clone();
        return Ok(Registry { machine, port: wanted.port.unwrap_or(PORT), upstream });
    };
    let other_place = named.is_some_and(|machine| machine.name != own.machine);
    if other_place || wanted.port.is_some_and(|port| port != own.port) {
        let text = format!("a registry already runs at {}, on {}", own.address(), own.machine);
        return Err(ClusterError::Request { reason: Reason::new(text, Advice::RemoveRegistry) });
    }
    Ok(Registry { upstream: upstream.or_else(|| own.upstream.clone()), ..own.clone() })
}

/// Runs `work` on machines in parallel. Fails for machines that are off.
async fn on_each<'a, F: Future<Output = Result<(), ClusterError>>>(
    cluster: &Cluster,
    machines: impl Iterator<Item = &'a MachineRecord>,
    what: &str,
    context: Context<'_>,
    work: impl Fn(&'a MachineRecord, Guest) -> F,
) -> Result<(), ClusterError> {
    let states = cluster.query_states().await?;
    let states = &states;
    let work = &work;
    let each = machines.map(|machine| async move {
        let step = context.events.step(&machine.name, what);
        let done = async {
            let state = states.get(&machine.name).copied().unwrap_or(MachineState::Absent);
            if state != MachineState::Running {
                return Err(ClusterError::Off { state });
            }
            work(machine, cluster.guest(machine, context.cancel).await?).await
        };
        Answer { machine: machine.name.clone(), result: step.end_with(done.await) }
    });
    all(join_all(each).await).map(drop)
}
