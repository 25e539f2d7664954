//! Puts a new machine in the place of an old one. The new machine keeps the name, the role and the last known node of the
//! old one, and joins no swarm here. Each function can be repeated after an interruption.

use skep_access::{
    Cluster, ClusterError, MachineRecord,
    store::{marks, network::closed_engine_port},
};
use skep_context::Context;
use skep_guest::Guest;
use skep_machine::{DriverOptions, MachineError, Work, ssh::SshDriver};
use skep_model::{MachineName, MachineState, Role};
use skep_store::{Journal, file, kept};

use super::{
    adopt::{self, Allowed, REPLACED_SUFFIX},
    provision::MachineProvisioner,
    ssh_routes::prepare_access,
    unknown_host::VisitedHost,
    visit::copy_key,
};

/// Returns the name under which [`set_aside`] records a host.
///
/// # Errors
/// [`ClusterError::Request`] if the name becomes too long.
pub fn name_replaced(name: &MachineName) -> Result<MachineName, ClusterError> {
    let longer = format!("{name}{REPLACED_SUFFIX}").parse();
    longer.map_err(|_| ClusterError::request(format!("the name {name} is too long for a move")))
}

fn open_journal(cluster: &Cluster) -> Result<Journal, ClusterError> {
    Ok(Journal::open(&cluster.home().layout().cluster(&cluster.record().name).journal())?)
}

fn save_machine(cluster: &Cluster, machine: &MachineRecord) -> Result<Cluster, ClusterError> {
    let mut record = cluster.record().clone();
    for own in record.machines.iter_mut().filter(|own| own.name == machine.name) {
        own.clone_from(machine);
    }
    record.save(cluster.home())?;
    Ok(Cluster::new(cluster.home(), record))
}

/// Records a host and its node under a second name, so that a new host can get the first. The host does not change.
///
/// # Errors
/// [`ClusterError::Store`], [`ClusterError::Machine`].
pub fn set_aside(
    cluster: &Cluster,
    name: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let mut record = cluster.record().clone();
    let machine = cluster.machine(name.as_str())?;
    let old =
        MachineRecord { name: name_replaced(name)?, place: record.free_place(), ..machine.clone() };
    let Some(host) = old.options.login() else { return Ok(()) };
    if record.machine(old.name.as_str()).is_some() {
        return Ok(());
    }
    let [from, to] = [name, &old.name].map(|name| cluster.files(name).directory().to_owned());
    for path in file::names(&from)?.into_iter().filter(|path| from.join(path).is_file()) {
        let source = from.join(&path);
        let bytes = skep_read::bytes(&source, skep_read::limit::RECORD);
        file::write_private(
            &to.join(path),
            &bytes.map_err(ClusterError::of_file("read", &source))?,
        )?;
    }
    let work = Work { journal: &open_journal(cluster)?, context };
    SshDriver::new(home.layout().clone()).record_host(&cluster.id(&old), host, work)?;
    for own in record.machines.iter_mut().filter(|own| own.name == *name) {
        own.node = None;
        // A second manager would double the chance to lose the quorum while the volumes move.
        own.role = Some(Role::Worker);
    }
    record.machines.push(old);
    Ok(record.save(home)?)
}

/// Undoes [`set_aside`]: the visited old host is the machine of its name again. Returns the cluster with the new record.
///
/// # Errors
/// [`ClusterError::Store`], [`ClusterError::Machine`].
pub async fn return_host(
    cluster: &Cluster,
    visited: &VisitedHost,
    context: Context<'_>,
) -> Result<Cluster, ClusterError> {
    let name = &visited.host.name;
    let aside = name_replaced(name)?;
    let old = MachineRecord { name: name.clone(), ..cluster.machine(aside.as_str())?.clone() };
    visited.share_keys(cluster.home())?;
    forget_machine(&record_login(cluster, &old, visited, context).await?, &aside, context).await?;
    Cluster::open(cluster.home(), &cluster.record().name)
}

/// Gives the store the login of a visited host, as that of `machine`. Returns the cluster with the new record.
pub(super) async fn record_login(
    cluster: &Cluster,
    machine: &MachineRecord,
    visited: &VisitedHost,
    context: Context<'_>,
) -> Result<Cluster, ClusterError> {
    let home = cluster.home();
    let name = &cluster.record().name;
    let files = cluster.files(&machine.name);
    let access =
        prepare_access(home, name, &visited.host, home.layout().cluster(name).directory())?;
    Guest::take_over_visit(&access, context.cancel).await?;
    kept::write(&files.known_hosts(), visited.keys.lines.as_bytes())?;
    copy_key(&visited.host, &files)?;
    let work = Work { journal: &open_journal(cluster)?, context };
    SshDriver::new(home.layout().clone()).record_host(
        &cluster.id(machine),
        &visited.login,
        work,
    )?;
    marks::foreign_login(&files).clear()?;
    let options = DriverOptions::Ssh(Some(visited.login.clone()));
    save_machine(cluster, &MachineRecord { options, ..machine.clone() })
}

/// Adopts a visited host as the machine of its name, and adds its key to the team's file. The former host does not change.
///
/// # Errors
/// Those of an adoption; [`ClusterError::Local`] if the team's file cannot be written.
pub async fn replace_host(
    cluster: &Cluster,
    visited: &VisitedHost,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let mut machine = cluster.machine(visited.host.name.as_str())?.clone();
    let files = cluster.files(&machine.name);
    let has_port = !closed_engine_port(&files).is_set();
    visited.share_keys(cluster.home())?;
    file::remove_dir(files.directory())?;
    if !has_port {
        closed_engine_port(&files).set(marks::Nothing {})?;
    }
    machine.address = Some(visited.login.address);
    machine.script = None;
    let cluster = &record_login(cluster, &machine, visited, context).await?;
    let machine = cluster.machine(machine.name.as_str())?;
    let driver = cluster.home().provider(machine.options.clone());
    let provisioner = MachineProvisioner {
        cluster,
        driver: driver.as_ref(),
        authority: &cluster.home().authority()?,
        journal: &open_journal(cluster)?,
        allowed: Allowed { install_engine: true, ..Allowed::default() },
        context,
    };
    let has_key = files.ssh_key().exists();
    provisioner.make(machine, MachineState::Absent).await?;
    if !has_key {
        adopt::authorize_key(cluster, machine, visited.host.key.as_deref(), context).await?;
    }
    Box::pin(provisioner.finish(machine, MachineState::Absent)).await.map(drop)
}

/// Deletes a local machine with its disk, or makes the driver forget an existing host.
async fn remove_from_driver(
    cluster: &Cluster,
    machine: &MachineRecord,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    Guest::forget(&cluster.login(machine).access(None), context.cancel).await?;
    let work = Work { journal: &open_journal(cluster)?, context };
    let driver = cluster.home().provider(cluster.record().driver);
    match driver.remove(&cluster.id(machine), work).await {
        Ok(()) | Err(MachineError::NoSuchMachine { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Deletes what is left of a local machine, and creates an empty one.
///
/// # Errors
/// Those of the driver, and of the wait for the machine.
pub async fn recreate_machine(
    cluster: &Cluster,
    name: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let machine = MachineRecord { script: None, ..cluster.machine(name.as_str())?.clone() };
    remove_from_driver(cluster, &machine, context).await?;
    marks::gone(&cluster.files(name)).clear()?;
    let cluster = &save_machine(cluster, &machine)?;
    let record = cluster.record();
    let driver = cluster.home().provider(machine.options.clone());
    let journal = &open_journal(cluster)?;
    // The network of a cluster can be deleted together with its last machine.
    driver.prepare(&record.name, record.subnet, Work { journal, context }).await?;
    let provisioner = MachineProvisioner {
        cluster,
        driver: driver.as_ref(),
        authority: &cluster.home().authority()?,
        journal,
        allowed: Allowed::default(),
        context,
    };
    Box::pin(provisioner.start_and_configure(&machine, MachineState::Absent)).await.map(drop)
}

/// Removes a lost machine from the store, without a request to it or to its swarm.
///
/// # Errors
/// Those of the driver; [`ClusterError::Store`].
pub async fn forget_machine(
    cluster: &Cluster,
    name: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let mut record = cluster.record().clone();
    let Some(machine) = cluster.record().machine(name.as_str()) else { return Ok(()) };
    remove_from_driver(cluster, machine, context).await?;
    file::remove_dir(cluster.files(name).directory())?;
    record.machines.retain(|one| one.name != *name);
    record.registry.take_if(|registry| registry.machine == *name);
    Ok(record.save(cluster.home())?)
}
