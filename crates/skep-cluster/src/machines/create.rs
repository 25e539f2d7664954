//! Creation of individual machines.

use std::{path::PathBuf, time::Duration};

use secrecy::SecretString;
use skep_context::Context;
use skep_guest::{Access, GuestError, Obstacle, adopt::introduce::try_login};
use skep_machine::{
    DriverKind, DriverOptions, Provider, Request, System, Work, subnet::MAX_MACHINES, virtualbox,
};
use skep_model::{Advice, Check, ClusterName, Events, MachineName, MachineState, Reason, Setting};
use skep_pki::Anchor;
use skep_store::{Journal, Lock};
use tokio_util::sync::CancellationToken;

use super::{
    half_made,
    new::{NewMachine, Stage},
    remove,
};
use crate::{
    Cluster, ClusterError, ClusterRecord, Home, MachineRecord,
    certificates::trust,
    connect::find::everything,
    drivers::{self, choose_as_step, passed},
    machines::{
        adopt::{self, Allowed},
        provision::MachineProvisioner,
    },
    recovery::unfinished,
    spec::{Conflict, engine_options},
    store::{
        journal, locks,
        marks::{self, Nothing, Verb},
    },
};

/// Timeout for removing an incomplete machine: a user who has interrupted a command is waiting.
const UNDO: Duration = Duration::from_secs(60);

/// Creates a machine, and waits until its engine responds. `on_stage` receives each stage as it begins.
///
/// Machines can be created in parallel, also in one cluster and by several processes.
///
/// # Errors
/// [`ClusterError::Conflict`], [`ClusterError::MachineExists`] and [`ClusterError::Preflight`]
/// before anything changes. After a later error the incomplete machine is removed; a warning says
/// if that fails.
pub async fn create(
    home: &Home,
    machine: NewMachine,
    on_stage: impl Fn(Stage),
    context: Context<'_>,
) -> Result<Cluster, ClusterError> {
    let Context { events, cancel, .. } = context;
    half_made::keep_used(home, &machine.name, context).await?;
    // Read once, before anything changes: the key that was checked is the key that is stored.
    let entry = validate(home, &machine, cancel).await?;
    on_stage(Stage::Looking);
    let (name, asked) = Box::pin(look(home, &machine, context)).await?;
    on_stage(Stage::Making);

    Box::pin(half_made::remove_left(home, &machine.name, context)).await?;
    let (lock, record, own) = Box::pin(enter(home, &machine, name, &asked, context)).await?;
    let name = record.name.clone();
    let driver = home.provider(asked);
    let prepare = prepare(home, record, &own, driver.as_ref(), context);
    let prepared = Box::pin(prepare).await;
    let (cluster, machine_lock) = match prepared {
        Ok(prepared) => prepared,
        Err(error) => {
            drop(lock);
            Box::pin(undo(home, &name, &own.name, driver.as_ref(), events)).await;
            return Err(error);
        }
    };
    // From here on, other commands may change the cluster and create machines in it.
    drop(lock);

    let bring = async {
        let journal = Journal::open(&home.layout().cluster(&name).journal())?;
        if let FirstLogin::Key(key) = &entry {
            cluster.login(&own).bring(key, None)?;
        }
        let authority = home.authority()?;
        let allowed = Allowed {
            install_engine: machine.install_engine,
            take_over: machine.force,
            ..Allowed::default()
        };
        let provisioner = MachineProvisioner {
            cluster: &cluster,
            driver: driver.as_ref(),
            authority: &authority,
            journal: &journal,
            allowed,
            context,
        };
        if !own.system().has_login() {
            return provisioner.create(&own).await;
        }
        provisioner.make(&own, MachineState::Absent).await?;
        on_stage(Stage::Waiting);
        if let FirstLogin::Agent(key) = &entry {
            adopt::introduce(&cluster, &own, key.as_deref(), context).await?;
        }
        provisioner.finish(&own, MachineState::Absent).await?;
        on_stage(Stage::Ready);
        Ok(())
    };
    let made = Box::pin(bring).await;
    // Before the machine's lock is released: another command could take the machine for incomplete.
    let made = made.and_then(|()| Ok(marks::creation(home, &name, &own.name).clear()?));
    drop(machine_lock);
    match made {
        Ok(()) => Ok(cluster),
        Err(error) => {
            Box::pin(undo(home, &name, &own.name, driver.as_ref(), events)).await;
            Err(if cancel.is_cancelled() { ClusterError::Cancelled } else { error })
        }
    }
}

/// Takes the cluster's lock, and records the machine before it is created, so that `rm` and `down` know it.
async fn enter(
    home: &Home,
    machine: &NewMachine,
    mut name: ClusterName,
    asked: &DriverOptions,
    context: Context<'_>,
) -> Result<(Lock, ClusterRecord, MachineRecord), ClusterError> {
    let kind = asked.kind();
    loop {
        let lock = locks::cluster(home, &name, context).await?;
        let of_another =
            |record: ClusterRecord| record.driver != kind && !record.machines.is_empty();
        if machine.cluster.is_none() && ClusterRecord::load(home, &name)?.is_some_and(of_another) {
            // Another command has created this cluster with another driver since it was chosen.
            drop(lock);
            name = place_for(home, kind, &machine.default_cluster)?;
            continue;
        }
        let entered = (|| {
            // Another command may have created the machine meanwhile.
            check_name(home, &machine.name)?;
            let mut record = record_for(home, &name, kind)?;
            trust::note_before(home, &record)?;
            let own = add(&mut record, machine, asked)?;
            if let Some(begun) = unfinished::load(home, &name)
                && begun.verb == Verb::Down
            {
                if record.machines.len() > 1 {
                    return Err(Conflict::Removal { cluster: name.clone() }.into());
                }
                unfinished::end(home, &name)?;
            }
            // The mark before the record: a recorded machine without a mark counts as complete.
            marks::creation(home, &name, &own.name).set(Nothing {})?;
            record.save(home)?;
            Ok((record, own))
        })();
        if entered.is_err() && matches!(ClusterRecord::load(home, &name), Ok(None)) {
            // Nothing must remain of a cluster that was not created.
            skep_store::file::remove_dir_at_once(home.layout().cluster(&name).directory())?;
        }
        return entered.map(|(record, own)| (lock, record, own));
    }
}

/// Returns the cluster for a new machine of a driver if the user names none: the default cluster if
/// it does not exist yet or has that driver, otherwise the first of `DRIVER`, `DRIVER-2`,
/// `DRIVER-3`, ... for which the same is true.
///
/// # Errors
/// [`ClusterError::Store`] if a record cannot be read.
pub fn place_for(
    home: &Home,
    driver: DriverKind,
    default: &ClusterName,
) -> Result<ClusterName, ClusterError> {
    let numbered = (1..).map(|number| match number {
        1 => driver.to_string(),
        _ => format!("{driver}-{number}"),
    });
    let named = numbered.filter_map(|name| name.parse::<ClusterName>().ok());
    for name in std::iter::once(default.clone()).chain(named) {
        match ClusterRecord::load(home, &name)? {
            Some(record) if record.driver != driver => {}
            _ => return Ok(name),
        }
    }
    Ok(default.clone())
}

/// Refuses a name that a machine of any cluster has, unless that machine is the remains of an
/// interrupted `create`. Skips records that cannot be read, which are up to other commands.
///
/// # Errors
/// [`ClusterError::MachineExists`]; [`ClusterError::Store`] if the clusters cannot be listed.
pub fn check_name(home: &Home, name: &MachineName) -> Result<(), ClusterError> {
    let all = everything(home)?;
    let has_it = |cluster: &&Cluster| {
        let cluster = cluster.record();
        cluster.machine(name.as_str()).is_some() && !half_made::is_left(home, &cluster.name, name)
    };
    match all.clusters.iter().find(has_it) {
        None => Ok(()),
        Some(cluster) => Err(ClusterError::MachineExists {
            machine: name.clone(),
            cluster: cluster.record().name.clone(),
        }),
    }
}

/// Checks whether a machine can be created, as [`create`] does before it changes anything. Returns its cluster and
/// driver.
///
/// # Errors
/// Those of [`create`] before it changes anything.
pub async fn can_take(
    home: &Home,
    machine: &NewMachine,
    context: Context<'_>,
) -> Result<(ClusterName, DriverKind), ClusterError> {
    validate(home, machine, context.cancel).await?;
    let (cluster, options) = Box::pin(look(home, machine, context)).await?;
    Ok((cluster, options.kind()))
}

/// Checks a machine's name, engine options and key.
async fn validate(
    home: &Home,
    machine: &NewMachine,
    cancel: &CancellationToken,
) -> Result<FirstLogin, ClusterError> {
    check_name(home, &machine.name)?;
    // The drivers that `auto` selects run skep's own guest.
    let system = machine.driver.as_ref().map_or(System::Skep, |one| one.features().system);
    if system == System::Skep {
        engine_options::daemon_json(&machine.engine)?;
    }
    if system.has_login() {
        engine_options::check(&machine.engine)?;
    }
    first_login(machine, cancel).await
}

/// The first login to a machine, which does not have skep's key yet.
enum FirstLogin {
    /// None is needed: the key is in the machine's seed.
    Seed,
    /// With a private key, which is copied to the store.
    Key(SecretString),
    /// With the user's `ssh`, which uses the keys of its agent or the one in this file.
    Agent(Option<PathBuf>),
}

/// Determines how the first login works, before anything changes.
async fn first_login(
    machine: &NewMachine,
    cancel: &CancellationToken,
) -> Result<FirstLogin, ClusterError> {
    let refuse = |found: String, fix: String| ClusterError::Preflight {
        driver: DriverKind::Ssh.to_string(),
        checks: vec![Check::fail("SSH key", found, Advice::set(fix, [Setting::SshKey]))],
    };
    const NAME: &str = "set a private key that the host accepts with {}, or as `key` in the file";
    let (why, fix) = match &machine.key {
        None => {
            let why =
                "no key is given or found in ~/.ssh, and the host accepts no key of your SSH agent";
            (why.to_owned(), format!("add a key to the agent with `ssh-add`, or {NAME}"))
        }
        Some(path) => {
            let text = skep_read::text(path, skep_read::limit::KEY).map_err(|error| {
                let why = match error.kind() {
                    std::io::ErrorKind::NotFound => "file not found".into(),
                    _ => error.to_string(),
                };
                refuse(format!("{}: {why}", path.display()), NAME.into())
            })?;
            let Err(why) = skep_guest::check_private_key(&text) else {
                return Ok(FirstLogin::Key(SecretString::from(text)));
            };
            let is_locked = why.contains("passphrase");
            let path = path.display();
            let why = format!("{path}: {why}, and the host accepts no key of your SSH agent");
            let add = format!("add it to the agent with `ssh-add {path}`, or {NAME}");
            (why, if is_locked { add } else { NAME.to_owned() })
        }
    };
    let Some(DriverOptions::Ssh(Some(host))) = &machine.driver else {
        return match machine.key {
            None => Ok(FirstLogin::Seed),
            Some(_) => Err(refuse(why, fix)),
        };
    };
    let way = Access {
        machine: machine.name.to_string(),
        host: host.address.into(),
        port: host.ssh_port,
        user: host.user.clone(),
        known_hosts: "/dev/null".into(),
        jump: host.jump.clone(),
        key: PathBuf::new(),
        control: PathBuf::new(),
        engine: PathBuf::new(),
    };
    match try_login(&way, machine.key.as_deref(), cancel).await {
        Err(GuestError::Cancelled { .. }) => Err(ClusterError::Cancelled),
        Err(GuestError::Unreachable {
            obstacle: Obstacle::KeyRejected | Obstacle::KeyUnusable(_) | Obstacle::Ssh(_),
            ..
        }) => Err(refuse(why, fix)),
        // The driver reports why a host does not respond.
        Ok(()) | Err(_) => Ok(FirstLogin::Agent(machine.key.clone())),
    }
}

/// Chooses the driver and the cluster, and checks whether the machine can be created there.
async fn look(
    home: &Home,
    machine: &NewMachine,
    context: Context<'_>,
) -> Result<(ClusterName, DriverOptions), ClusterError> {
    let place = machine.cluster.as_ref().unwrap_or(&machine.default_cluster);
    let there = ClusterRecord::load(home, place)?;
    let asked = match (&machine.driver, &there) {
        (Some(asked), _) => Some(asked.clone()),
        // An existing cluster determines the driver. A default cluster only does if its driver creates machines.
        (None, Some(record))
            if machine.cluster.is_some() || record.driver.features().makes_machines =>
        {
            Some(record.driver.into())
        }
        (None, _) => None,
    };
    let request = |record: Option<&ClusterRecord>, name: &ClusterName, options: DriverOptions| {
        let there = record.map_or(Default::default(), |record| record.size);
        Request {
            cluster: name.clone(),
            new_machines: 1,
            subnet: record.and_then(|record| record.subnet).or(host_only(&options)),
            new_network: record.is_none_or(|record| record.subnet.is_none()),
            size: machine.size.or(there),
            publish: machine.publish.clone(),
            mounts: record.map_or(Vec::new(), |record| record.mounts.clone()),
            options,
        }
    };
    let (asked, checked) = match asked {
        Some(asked) => (asked, None),
        None => {
            let request = request(None, place, DriverOptions::Container);
            let (kind, checks) = choose_as_step(home, &request, context).await?;
            (kind.into(), Some(checks))
        }
    };
    let kind = asked.kind();
    let name = match &machine.cluster {
        Some(name) => name.clone(),
        None => place_for(home, kind, &machine.default_cluster)?,
    };
    let mut record = record_for(home, &name, kind)?;
    let fresh = record.machines.is_empty();
    // Only checks that the record can take the machine: the result is not saved.
    add(&mut record, machine, &asked)?;
    let checks = match checked {
        Some(checks) => checks,
        None => {
            let request = request(Some(&record), &name, asked.clone());
            home.provider(kind).preflight(&request, context).await
        }
    };
    let checks = passed(kind, checks, context.cancel)?;
    if fresh {
        drivers::warn(&checks, context.events);
    }
    Ok((name, asked))
}

/// Returns the cluster's record, or a new one if there is none, or one of another driver without machines.
pub(crate) fn record_for(
    home: &Home,
    name: &ClusterName,
    kind: DriverKind,
) -> Result<ClusterRecord, ClusterError> {
    match ClusterRecord::load(home, name)? {
        Some(ClusterRecord { driver, machines, .. }) if driver != kind && !machines.is_empty() => {
            Err(Conflict::OtherDriver { cluster: name.clone(), driver, asked: kind }.into())
        }
        Some(record) if record.driver == kind => Ok(record),
        _ => Ok(ClusterRecord::new(name.clone(), kind)),
    }
}

fn add(
    record: &mut ClusterRecord,
    machine: &NewMachine,
    asked: &DriverOptions,
) -> Result<MachineRecord, Conflict> {
    if record.machines.len() >= MAX_MACHINES {
        return Err(Conflict::Full { cluster: record.name.clone() });
    }
    if let (Some(there), Some(asked)) = (record.subnet, host_only(asked))
        && there != asked
        && asked != virtualbox::Options::default().host_only.trunc()
    {
        return Err(Conflict::OtherNetwork { cluster: record.name.clone(), network: there });
    }
    record.add_publish(&machine.publish)?;
    for anchor in Anchor::all_for(&machine.ca_certificates, None) {
        record.add_for_all(&anchor);
    }
    let own = MachineRecord {
        address: match asked {
            DriverOptions::Ssh(Some(host)) => Some(host.address),
            _ => None,
        },
        size: machine.size,
        engine: machine.engine.clone(),
        ..MachineRecord::new(machine.name.clone(), None, record.free_place(), asked.clone())
    };
    record.machines.push(own.clone());
    Ok(own)
}

/// Returns the host-only network in VirtualBox's options.
fn host_only(options: &DriverOptions) -> Option<ipnet::Ipv4Net> {
    match options {
        DriverOptions::Virtualbox(Some(options)) => Some(options.host_only.trunc()),
        _ => None,
    }
}

/// Creates what the cluster's machines share, and takes the new machine's lock. The caller holds the cluster's.
async fn prepare(
    home: &Home,
    mut record: ClusterRecord,
    own: &MachineRecord,
    driver: &dyn Provider,
    context: Context<'_>,
) -> Result<(Cluster, Lock), ClusterError> {
    let name = record.name.clone();
    let journal = Journal::open(&home.layout().cluster(&name).journal())?;
    let work = Work { journal: &journal, context };
    let others = record.machines.iter().map(|machine| &machine.name);
    // Resources whose creation is uncertain are leftovers, unless another command is creating them.
    if let Ok(_all) = locks::machines(home, &name, others) {
        journal::complete(driver, &name, work).await?;
    }
    record.subnet = driver.prepare(&name, record.subnet.or(host_only(&own.options)), work).await?;
    record.save(home)?;
    home.authority()?;
    // While the cluster's lock is held, so that no `up` or `down` can start in between.
    let machine_lock = locks::machine(home, &name, &own.name)?;
    Ok((Cluster::new(home, record), machine_lock))
}

/// Removes an incomplete machine. This is not interrupted together with `create`, but has a timeout.
async fn undo(
    home: &Home,
    cluster: &ClusterName,
    machine: &MachineName,
    driver: &dyn Provider,
    events: &Events,
) {
    let cancel = CancellationToken::new();
    let context = Context::new(events, &cancel).within(UNDO);
    let step = events.step(machine, "removing its remains");
    let undone =
        tokio::time::timeout(UNDO, remove::take_out(home, cluster, machine, driver, context));
    let reason = match undone.await {
        Ok(Ok(())) => return step.done(),
        Ok(Err(error)) => error.to_string(),
        Err(_elapsed) => format!("it was not removed within {} s", UNDO.as_secs()),
    };
    step.failed(reason.as_str());
    events.warn(
        machine,
        Reason::new(
            format!("some of its parts may remain ({reason})"),
            Advice::RemoveMachine(machine.clone()),
        ),
    );
}
