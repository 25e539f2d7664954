//! Creates and starts machines, provisions them, and joins them into one swarm: each as soon as
//! possible.

use std::{collections::BTreeMap, convert::Infallible, net::SocketAddr, time::Duration};

use futures_util::future::join_all;
use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home, MachineFailure, MachineRecord,
    certificates::trust::{self, MachineSelection},
    store::{existing, journal, marks},
};
use skep_context::{Context, Polled, break_if, deadline_after, poll_for, scaled};
use skep_lifecycle::{
    machines::{
        adopt::Allowed,
        clone_secrets,
        engine_versions::choose_engines,
        provision::{MachineProvisioner, Provisioned},
        unfinished,
    },
    restarts,
};
use skep_machine::{MachineError, Provider, Work};
use skep_model::{ClusterName, MachineName, MachineState, Role};
use skep_pki::AnchorName;
use skep_spec::ClusterSpec;
use skep_store::Journal;
use skep_swarm::NodeId;
use tokio::net::TcpStream;

use super::{
    failed_machines,
    local_encryption::check_new_engine,
    membership::Membership,
    template::{SwarmTemplate, TemplateCopy},
};
use crate::{
    observe::{
        current_and_desired, down_hosts::list_skipped_hosts, find_publishing_machine, is_omitted,
    },
    operation::{Assembly, Step},
};

/// The interval of connection attempts, and the time limit for all endpoints.
const ENDPOINT_INTERVAL: Duration = Duration::from_millis(50);
const ENDPOINTS_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of `up`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub record: ClusterRecord,
    pub created: Vec<MachineName>,
    /// Existing machines that were off.
    pub started: Vec<MachineName>,
    /// Whether this completed an interrupted command.
    pub resumed: bool,
    /// Machines that became nodes of the swarm, new ones included.
    pub joined: Vec<MachineName>,
}

impl Report {
    /// Returns the report of a command that has changed no machine.
    pub(crate) fn unchanged(record: ClusterRecord) -> Self {
        let none = Vec::new();
        Self { record, created: none.clone(), started: none.clone(), resumed: false, joined: none }
    }
}

/// Creates and starts all machines of a cluster, as nodes of one swarm. The caller holds all locks.
pub(super) async fn assemble_cluster(
    home: &Home,
    name: &ClusterName,
    assembly: &Assembly,
    context: Context<'_>,
) -> Result<Report, ClusterError> {
    if let Some(mut record) = ClusterRecord::load(home, name)? {
        trust::note_before(home, &record)?;
        let before = record.clone();
        record_steps(&mut record, assembly);
        if record != before {
            record.save(home)?;
        }
    }
    let assembled = Box::pin(prepare_and_assemble(home, name, assembly, context)).await;
    // The next command must find the cluster, even if this one failed.
    if assembly.spec.of_file.is_some()
        && let Some(mut record) = ClusterRecord::load(home, name)?
        && record.of_file != assembly.spec.of_file
    {
        record.of_file.clone_from(&assembly.spec.of_file);
        record.save(home)?;
    }
    assembled
}

/// Records the steps that a spec does not imply: certificates to remove, and the current configuration of machines that
/// are created again. Machines get all changes of certificates at once, because they restart the engines.
fn record_steps(record: &mut ClusterRecord, Assembly { spec, steps, survey, .. }: &Assembly) {
    for step in steps {
        if let Step::Distrust { fingerprint, .. } = step {
            record.remove_anchors(
                &[AnchorName { registry: None, fingerprint: fingerprint.clone() }],
                MachineSelection::All,
            );
        }
        if let Step::Make { machine, .. } = step
            && survey.part(machine).is_some()
            && let Some(node) = spec.named().iter().find(|node| node.name == *machine)
            && let Some(there) = record.machines.iter_mut().find(|one| one.name == *machine)
        {
            let role = there.role;
            node.shape(there);
            // Its role in the swarm stays until a separate step changes that.
            there.role = role.or(there.role);
            there.script = None;
        }
    }
}

async fn prepare_and_assemble(
    home: &Home,
    name: &ClusterName,
    Assembly { spec, survey: found, steps, is_new, .. }: &Assembly,
    context: Context<'_>,
) -> Result<Report, ClusterError> {
    let files = home.layout().cluster(name);
    // Another command may have changed the cluster before the locks were taken.
    let (before, mut record) = current_and_desired(home, name, spec, found).await?;
    let journal = Journal::open(&files.journal())?;
    let work = Work { journal: &journal, context };
    if !before.machines.is_empty() {
        journal::complete(home.provider(before.driver).as_ref(), name, work).await?;
        // Machines whose creation was still in progress exist now.
        (_, record) = current_and_desired(home, name, spec, found).await?;
        existing::remove_remains(home, &before, &record, spec.subnet, work).await?;
    }
    let target = Cluster::new(home, record.clone());
    for (machine, version) in
        choose_engines(home, &before, &record, &spec.engine_versions, context).await?
    {
        if let Some(version) = version.filter(|_| record.driver.has_open_network()) {
            Box::pin(check_new_engine(&machine, version, found, context.cancel)).await?;
        }
        target.save_chosen_engine(&machine, version)?;
    }
    let home = &home.clone().with_engine_version(target.read_first_engine()?);
    let driver = home.provider(spec.driver_options(record.driver));
    // Recorded first, because `down` looks for what the record names.
    record.save(home)?;
    let resumes = unfinished::load(home, name).is_some();
    let lost_swarm = unfinished::has_lost_swarm(home, name);
    // A host returns without skep, so no later command would clear the mark of an attempt to start it.
    let only_awaits_hosts = record.driver.adopts_hosts()
        && found.has_leader()
        && steps.iter().all(|step| matches!(step, Step::Start { .. }));
    if !only_awaits_hosts {
        unfinished::begin_up(home, name, lost_swarm)?;
    }
    let prepared = driver.prepare(name, record.subnet.or(spec.subnet), work).await;
    let is_refused =
        matches!(prepared, Err(MachineError::Acceleration { .. } | MachineError::Foreign { .. }));
    if *is_new && is_refused {
        // A preflight without a guest system cannot detect this. Nothing was created.
        skep_store::file::remove_dir_at_once(files.directory())?;
    }
    // Recorded again, because all addresses depend on the network.
    record.subnet = prepared?;
    record.save(home)?;
    let dropped = before.machines.iter().filter(|one| record.machine(one.name.as_str()).is_none());
    let dropped: Vec<NodeId> = dropped.filter_map(|machine| machine.node.clone()).collect();
    let cluster = Cluster::new(home, record);
    let driver = driver.as_ref();
    let template = SwarmTemplate::of(&cluster, spec, driver, work).await?;
    let has_leader = found.has_leader();
    let skipped = &list_skipped_hosts(spec, cluster.record(), found);
    let parts = Parts { spec, steps, has_leader, skipped, driver, dropped: &dropped, work };
    let report = match &template {
        None => assemble_swarm(&cluster, None, parts).await?,
        Some(template) => Box::pin(assemble_new(&cluster, template, parts)).await?,
    };
    if let Some(first) = find_publishing_machine(spec, &report.record) {
        driver.publish_at_localhost(&cluster.id(first), &spec.publish, context).await?;
    }
    unfinished::end(home, name)?;
    marks::restoration(files.directory()).clear()?;
    Ok(Report { resumed: resumes, ..report })
}

/// The arguments of [`assemble_swarm`].
#[derive(Clone, Copy)]
struct Parts<'a> {
    spec: &'a ClusterSpec,
    steps: &'a [Step],
    /// Whether the swarm had a leader when the steps were planned.
    has_leader: bool,
    /// The hosts that are down, and are left out.
    skipped: &'a [MachineName],
    driver: &'a dyn Provider,
    /// The nodes of machines that the cluster no longer has.
    dropped: &'a [NodeId],
    work: Work<'a>,
}

/// Starts a new cluster from the nearest template, after saving one if necessary.
async fn assemble_new(
    cluster: &Cluster,
    template: &SwarmTemplate<'_>,
    parts: Parts<'_>,
) -> Result<Report, ClusterError> {
    let from = async |copy: TemplateCopy<'_>| {
        let parts = Parts { dropped: copy.dropped(), ..parts };
        let report = assemble_swarm(&copy.cluster, Some(&copy), parts).await?;
        copy.until_renamed().await.map(|()| report)
    };
    if let Some(copy) = template.copy().await? {
        return from(copy).await;
    }
    let first = assemble_swarm(cluster, None, parts).await?;
    if !template.save(&first.record).await? {
        return Ok(first);
    }
    let name = &first.record.name;
    if parts.driver.disks(name).await?.is_empty()
        && let Some(copy) = template.copy().await?
    {
        return from(copy).await;
    }
    // The swarm was not saved, and its machines may be suspended.
    let repaired = assemble_swarm(&Cluster::open(cluster.home(), name)?, None, parts).await?;
    Ok(Report { record: repaired.record, ..first })
}

/// Starts the machines of a prepared cluster, and joins them. With a template, those that have a node on record are
/// new copies of its machines.
async fn assemble_swarm(
    cluster: &Cluster,
    template: Option<&TemplateCopy<'_>>,
    Parts { spec, steps, has_leader, skipped, driver, dropped, work }: Parts<'_>,
) -> Result<Report, ClusterError> {
    let Work { journal, context } = work;
    let home = cluster.home();
    let name = &cluster.record().name;
    let cancel = context.cancel;
    let authority = home.authority()?;
    let (mut states, disks) = match template {
        Some(_) => Default::default(),
        None => (driver.states(name).await?, driver.disks(name).await?),
    };
    // An individually created machine that was switched off stays off. So does one that is about to be removed,
    // unless the quorum may need it.
    let is_idle = |one: &&MachineRecord| {
        let is_on = states.get(&one.name) == Some(&MachineState::Running);
        let is_single = one.role.is_none() && one.node.is_none();
        !is_on && (is_single || has_leader && is_omitted(spec, one)) || skipped.contains(&one.name)
    };
    let (idle, machines): (Vec<_>, Vec<_>) = cluster.record().machines.iter().partition(is_idle);
    states.retain(|name, _| idle.iter().all(|one| one.name != *name));
    context.events.announce_steps(&list_unplanned(&machines, &states, steps));
    // A machine of which only the disk is left returns with its swarm state.
    let has_state = |name: &MachineName| states.contains_key(name) || disks.contains(name);
    let existed = machines.iter().map(|machine| machine.name.clone()).filter(has_state);
    let membership = Membership::new(cluster, existed, spec, context);
    idle.iter().for_each(|machine| membership.gave_up(machine));
    let provisioner = MachineProvisioner {
        cluster,
        driver,
        authority: &authority,
        journal,
        allowed: Allowed::default(),
        context,
    };
    let bring = |machine| {
        let provisioner = &provisioner;
        let membership = &membership;
        let machine: &MachineRecord = machine;
        let state = states.get(&machine.name).copied().unwrap_or(MachineState::Absent);
        async move {
            let mut due = None;
            let joined = async {
                if let Some(template) = template.filter(|_| machine.node.is_some())
                    && template.start(machine).await?
                {
                    // Also for workers: it proves their new keys, and a first login during the rotation of the CA
                    // takes seconds.
                    let resume = membership.resume(machine, provisioner.connect(machine).await?);
                    return provisioner.waiter(machine).while_it_runs(resume).await?;
                }
                if template.is_some() && machine.node.is_none() {
                    // Emulated machines that start together spend their processor time on timers.
                    membership.until_nodes_arrive().await;
                }
                let Provisioned { engine, restart_due } =
                    provisioner.start_and_configure(machine, state).await?;
                // The plan names no restart of a machine that it removes.
                due = (restart_due && !is_omitted(spec, machine)).then(|| machine.name.clone());
                let join = membership.join(machine, engine);
                provisioner.waiter(machine).while_it_runs(join).await??;
                // The machine is complete, even if the `machine create` that began it was killed.
                Ok(marks::creation(home, name, &machine.name).clear()?)
            };
            let joined = joined.await;
            if joined.is_err() {
                membership.gave_up(machine);
            }
            let failed = |error| MachineFailure { machine: machine.name.clone(), error };
            (due, joined.map_err(failed))
        }
    };
    let (due, joined): (Vec<_>, Vec<_>) =
        join_all(machines.iter().copied().map(bring)).await.into_iter().unzip();
    let due: Vec<MachineName> = due.into_iter().flatten().collect();
    let mut failures: Vec<_> = joined.into_iter().filter_map(Result::err).collect();
    if cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    let is_copy = |failure: &MachineFailure| {
        cluster.machine(failure.machine.as_str()).is_ok_and(|one| one.node.is_some())
    };
    if let Some(template) = template.filter(|_| failures.iter().any(is_copy)) {
        template.discard();
    }
    if spec.remove_failed {
        failed_machines::remove_new(cluster, driver, &disks, &membership, &failures, work).await;
    }
    if let Some(doubt) = membership.doubt() {
        // All machines that waited for a swarm failed for this reason, which is reported once.
        failures.retain(|failure| !matches!(failure.error, ClusterError::NoSwarm { .. }));
        return Err(ClusterError::NoSwarm {
            cluster: name.clone(),
            doubt,
            untouched: false,
            failures,
        });
    }
    let record = record_nodes(cluster, spec, &membership)?;
    if unfinished::has_lost_swarm(home, name) {
        // From now on there is a new swarm to protect.
        unfinished::begin_up(home, name, false)?;
    }
    restarts::try_to_restore(cluster, context).await;
    // All nodes must be up, because the order of restarts depends on where services run.
    for answer in restarts::engines(cluster, &due, false, context).await? {
        let machine = answer.machine;
        failures.extend(answer.result.err().map(|error| MachineFailure { machine, error }));
    }
    // Without a leader, the plan could not list the stale nodes. Those of a template are none of the user's.
    let announce = |machines: Vec<MachineName>| {
        let found = machines.into_iter().map(|machine| Step::ForgetFormer { machine });
        let new = found.filter(|step| !has_leader && template.is_none() && !steps.contains(step));
        context.events.announce_steps(&Vec::from_iter(new.map(|step| step.to_line().0)));
    };
    let ready = membership.until_ready(&failures, dropped, announce);
    let (manager, engine) = membership.manager().unzip();
    match manager.and_then(|name| cluster.record().machine(name.as_str())) {
        None => ready.await?,
        // The queried manager may be switched off in the meantime.
        Some(asked) => match provisioner.waiter(asked).while_it_runs(ready).await {
            Ok(ready) => ready?,
            Err(error) => {
                let machine = asked.name.clone();
                let error = error.into();
                failures.push(MachineFailure { machine, error });
            }
        },
    }
    if failures.is_empty() {
        wait_for_endpoints(cluster, &machines, context).await;
        clone_secrets::renew_secrets(cluster, engine, context).await?;
        let with = |wanted: fn(Option<&MachineState>) -> bool| {
            let names = machines.iter().map(|machine| &machine.name);
            names.filter(|name| wanted(states.get(*name))).cloned().collect()
        };
        Ok(Report {
            created: with(|state| state.is_none()),
            started: with(|state| state.is_some_and(|state| *state != MachineState::Running)),
            resumed: false,
            joined: membership.newcomers(),
            record,
        })
    } else {
        Err(ClusterError::Partly { failures, of: machines.len() })
    }
}

/// Returns the steps for machines that have stopped or disappeared since the plan was made.
fn list_unplanned(
    machines: &[&MachineRecord],
    states: &BTreeMap<MachineName, MachineState>,
    steps: &[Step],
) -> Vec<String> {
    let is_planned = |name: &MachineName| {
        steps.iter().any(|step| matches!(step, Step::Make { machine, .. } | Step::Start { machine } if machine == name))
    };
    let step = |one: &&MachineRecord| match (states.get(&one.name), one.name.clone()) {
        (Some(MachineState::Running), _) => None,
        (Some(_), machine) => Some(Step::Start { machine }),
        (None, machine) => Some(Step::Make { machine, role: one.role.unwrap_or(Role::Worker) }),
    };
    machines
        .iter()
        .filter(|one| !is_planned(&one.name))
        .filter_map(step)
        .map(|step| step.to_line().0)
        .collect()
}

/// Waits briefly for the engines' endpoints with TLS, which open after the engines start, because users connect to them
/// next. A closed one is a warning: a firewall may close it, and skep itself only needs SSH.
async fn wait_for_endpoints(cluster: &Cluster, machines: &[&MachineRecord], context: Context<'_>) {
    let end = deadline_after(scaled(ENDPOINTS_TIMEOUT));
    let answers = async |machine: &MachineRecord| {
        // A port on loopback is forwarded: it accepts connections at once, and one would start an emulated endpoint.
        let Some(reach) = cluster.reach(machine).ok().filter(|reach| !reach.host.is_loopback())
        else {
            return;
        };
        let address = SocketAddr::new(reach.host, reach.engine);
        let polled = poll_for("a TLS port", context.cancel, ENDPOINT_INTERVAL, end, || async {
            let connected = tokio::time::timeout_at(end, TcpStream::connect(address));
            Ok::<_, Infallible>(break_if(matches!(
                context.cancel.run_until_cancelled(connected).await,
                Some(Ok(Ok(_)))
            )))
        });
        if let Ok(Polled::Late(())) = polled.await {
            let text = format!(
                "its engine accepts no connection at {address}, which the docker CLI may need"
            );
            context.events.warn(&machine.name, text);
        }
    };
    join_all(Vec::from_iter(
        machines.iter().copied().filter(|one| cluster.has_engine_port(one)).map(answers),
    ))
    .await;
}

/// Records the node of each machine, so that its entry in the swarm's list is known when it leaves or is removed.
fn record_nodes(
    cluster: &Cluster,
    spec: &ClusterSpec,
    membership: &Membership<'_>,
) -> Result<ClusterRecord, ClusterError> {
    let mut record = cluster.record().clone();
    let (swarm, members) = membership.members();
    record.swarm = swarm.or(record.swarm);
    let newcomers = membership.newcomers();
    for machine in &mut record.machines {
        if newcomers.contains(&machine.name) {
            machine.role = spec.role_of(machine);
        }
        if let Some(node) = members.get(&machine.name) {
            machine.node = Some(node.clone());
        }
    }
    if record != *cluster.record() {
        record.save(cluster.home())?;
    }
    Ok(record)
}
