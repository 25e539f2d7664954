//! Creation of individual machines.

mod first_login;

use std::time::Duration;

use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home, MachineRecord,
    certificates::trust,
    drivers::{self, choose_as_step, require_passed},
    engine_options,
    error::conflict::Conflict,
    store::{
        journal, locks,
        marks::{self, Nothing, Verb},
    },
};
use skep_context::{Context, scaled};
use skep_machine::{
    DriverKind, DriverOptions, MachineId, Provider, Request, System, Work, subnet::MAX_MACHINES,
    virtualbox,
};
use skep_model::{Advice, ClusterName, Events, MachineState, Reason};
use skep_pki::Anchor;
use skep_store::{Journal, Lock};
use tokio_util::sync::CancellationToken;

use self::first_login::{CheckedLogin, FirstLogin, check_login, first_login};
use super::{
    adopt::{self, Allowed},
    incomplete::{Incomplete, check_name},
    placement::{place_for, record_for},
    provision::MachineProvisioner,
    remove,
    request::{NewMachine, Stage},
    ssh_routes::prepare_access,
};
use crate::machines::unfinished;

/// Timeout for removing an incomplete machine: a user who has interrupted a command is waiting.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);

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
    let replaced = validate_request(home, &machine, cancel).await?;
    let CheckedLogin { is_logged_in, host_keys } =
        Box::pin(check_login(home, &machine, context)).await?;
    // Read once, before anything changes: the key that was checked is the key that is stored.
    let entry = first_login(&machine, is_logged_in, cancel).await?;
    on_stage(Stage::Looking);
    let (name, asked) =
        Box::pin(choose_driver_and_cluster(home, &machine, is_logged_in, context)).await?;
    on_stage(Stage::Making);

    for incomplete in replaced {
        Box::pin(incomplete.remove(context)).await?;
    }
    let (lock, record, own) =
        Box::pin(lock_and_record(home, &machine, name, &asked, context)).await?;
    let id = MachineId { cluster: record.name.clone(), machine: own.name.clone() };
    let driver = home.provider(asked);
    let prepared = Box::pin(prepare_shared(home, record, &own, driver.as_ref(), context)).await;
    // From here on, other commands may change the cluster and create machines in it.
    drop(lock);

    let provision = async |cluster: &Cluster| {
        let journal = Journal::open(&home.layout().cluster(&id.cluster).journal())?;
        if let FirstLogin::Key(key) = &entry {
            cluster.login(&own).store_key(key, None)?;
        }
        if let Some(lines) = &host_keys {
            let files = home.layout().cluster(&id.cluster);
            let access = prepare_access(home, &id.cluster, &machine, files.directory())?;
            // This also closes the connection that an earlier machine of this name may have left.
            skep_guest::Guest::take_over_visit(&access, cancel).await?;
            skep_store::kept::write(&cluster.files(&own.name).known_hosts(), lines.as_bytes())?;
        }
        let authority = home.authority()?;
        let allowed = Allowed {
            install_engine: machine.install_engine,
            take_over: machine.force,
            ..Allowed::default()
        };
        let provisioner = MachineProvisioner {
            cluster,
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
            adopt::authorize_key(cluster, &own, key.as_deref(), context).await?;
        }
        provisioner.finish(&own, MachineState::Absent).await?;
        if !machine.publish.is_empty() {
            driver.publish_at_localhost(&id, &machine.publish, context).await?;
        }
        on_stage(Stage::Ready);
        Ok(())
    };
    let made = async {
        // Held until the mark is cleared: another command could take the machine for incomplete.
        let (cluster, _lock) = prepared?;
        Box::pin(provision(&cluster)).await?;
        marks::creation(home, &id.cluster, &id.machine).clear()?;
        Ok(cluster)
    };
    let error = match made.await {
        Err(error) => error,
        made => return made,
    };
    Box::pin(undo_creation(home, &id, driver.as_ref(), events)).await;
    Err(if cancel.is_cancelled() { ClusterError::Cancelled } else { error })
}

/// Takes the cluster's lock, and records the machine before it is created, so that `rm` and `down` know it.
async fn lock_and_record(
    home: &Home,
    machine: &NewMachine,
    mut name: ClusterName,
    asked: &DriverOptions,
    context: Context<'_>,
) -> Result<(Lock, ClusterRecord, MachineRecord), ClusterError> {
    let kind = asked.kind();
    loop {
        let lock = locks::lock_cluster(home, &name, context).await?;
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
            let before = Cluster::new(home, record.clone());
            let own = add_to_record(&mut record, machine, asked)?;
            before.save_chosen_engine(
                &own.name,
                home.engine_version.or(before.read_first_engine()?),
            )?;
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
    validate_request(home, machine, context.cancel).await?;
    let is_logged_in = Box::pin(check_login(home, machine, context)).await?.is_logged_in;
    first_login(machine, is_logged_in, context.cancel).await?;
    let (cluster, options) =
        Box::pin(choose_driver_and_cluster(home, machine, is_logged_in, context)).await?;
    Ok((cluster, options.kind()))
}

/// Checks a machine's name and engine options. Returns the machines that it replaces.
async fn validate_request(
    home: &Home,
    machine: &NewMachine,
    cancel: &CancellationToken,
) -> Result<Vec<Incomplete>, ClusterError> {
    let replaced = Incomplete::named(home, &machine.name)?;
    for incomplete in &replaced {
        incomplete.refuse_used(cancel).await?;
    }
    // The drivers that `auto` selects run skep's own guest.
    let system = machine.driver.as_ref().map_or(System::Skep, |one| one.features().system);
    if system == System::Skep {
        engine_options::daemon_json(&machine.engine)?;
    } else if home.engine_version.is_some() {
        return Err(ClusterError::request("only skep's own guest system has a choice of engines"));
    }
    if system.has_login() {
        engine_options::check(&machine.engine)?;
    }
    Ok(replaced)
}

/// Chooses the driver and the cluster, and checks whether the machine can be created there.
async fn choose_driver_and_cluster(
    home: &Home,
    machine: &NewMachine,
    is_logged_in: bool,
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
    add_to_record(&mut record, machine, &asked)?;
    let checks = match checked {
        Some(checks) => checks,
        None if is_logged_in => Vec::new(),
        None => {
            let request = request(Some(&record), &name, asked.clone());
            home.provider(kind).preflight(&request, context).await
        }
    };
    let checks = require_passed(kind, checks, context.cancel)?;
    if fresh {
        drivers::emit_warnings(&checks, context.events);
    }
    Ok((name, asked))
}

fn add_to_record(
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
        address: asked.login().map(|host| host.address),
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
        DriverOptions::Virtualbox(Some(options)) => options.network(),
        _ => None,
    }
}

/// Creates what the cluster's machines share, and takes the new machine's lock. The caller holds the cluster's.
async fn prepare_shared(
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
    if let Ok(_all) = locks::lock_machines(home, &name, others) {
        journal::complete(driver, &name, work).await?;
    }
    record.subnet = driver.prepare(&name, record.subnet.or(host_only(&own.options)), work).await?;
    record.save(home)?;
    home.authority()?;
    // While the cluster's lock is held, so that no `up` or `down` can start in between.
    let machine_lock = locks::lock_machine(home, &name, &own.name)?;
    Ok((Cluster::new(home, record), machine_lock))
}

/// Removes an incomplete machine. This is not interrupted together with `create`, but has a timeout.
async fn undo_creation(home: &Home, id: &MachineId, driver: &dyn Provider, events: &Events) {
    let machine = &id.machine;
    let cancel = CancellationToken::new();
    let context = Context::new(events, &cancel).within(scaled(CLEANUP_TIMEOUT));
    let step = events.step(machine, "removing its remains");
    let undone =
        tokio::time::timeout(scaled(CLEANUP_TIMEOUT), remove::take_out(home, id, driver, context));
    let reason = match undone.await {
        Ok(Ok(())) => return step.done(),
        Ok(Err(error)) => error.to_string(),
        Err(_elapsed) => {
            format!("it was not removed within {} s", scaled(CLEANUP_TIMEOUT).as_secs())
        }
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
