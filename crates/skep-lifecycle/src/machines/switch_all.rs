//! Stopping or suspending a whole cluster, and resuming it.
//!
//! This does not protect the quorum, because all machines stop and start together.

use skep_access::{
    Cluster, ClusterError, ClusterRecord, MachineRecord,
    state::{readiness::NodeWait, status::states, survey::Survey},
    store::{locks, marks},
};
use skep_context::Context;
use skep_machine::MachineId;
use skep_model::{Advice, MachineState};

use crate::{
    guard::survey_after_role_changes,
    machines::{
        clone_secrets::renew_secrets,
        gone::{clear_returned, list_gone},
        incomplete,
        pruned::recreate_if_pruned,
        switch::{Power, all_at_once, check_node, run_as_step, switch_power},
    },
};

/// How a cluster is put on standby.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StandbyMode {
    /// All machines are off.
    Stopped,
    /// All machines are suspended: they keep their memory, and resume from there.
    Suspended,
}

/// Stops or suspends a cluster. The caller holds the locks.
pub async fn stop_all(
    cluster: &Cluster,
    how: StandbyMode,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    put_to_rest(cluster, how, context).await?;
    incomplete::clear_marks(cluster, &cluster.record().machines)
}

/// Checks whether a cluster's driver supports this.
///
/// # Errors
/// [`ClusterError::Guarded`] if it cannot suspend machines.
pub fn can_rest(record: &ClusterRecord, how: StandbyMode) -> Result<(), ClusterError> {
    if how == StandbyMode::Stopped || record.driver.features().suspends {
        return Ok(());
    }
    let reason = format!(
        "driver {} cannot suspend machines: stop them instead, which stops their tasks",
        record.driver
    );
    let fix = Advice::StopCluster(record.name.clone());
    Err(ClusterError::Guarded { reason: reason.into(), fix })
}

/// As [`stop_all`], without counting the machines as used.
pub(crate) async fn put_to_rest(
    cluster: &Cluster,
    how: StandbyMode,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let record = cluster.record();
    let home = cluster.home();
    if how == StandbyMode::Suspended {
        let step = context.events.step("", "suspending");
        let ids: Vec<MachineId> = record.machines.iter().map(|one| cluster.id(one)).collect();
        let driver = home.provider(record.driver);
        return Ok(step.end_with(driver.suspend(&ids, context).await)?);
    }
    // Saved now, because machines that are off cannot be queried for their roles.
    let names: Vec<_> = record.machines.iter().map(|machine| machine.name.clone()).collect();
    if let Ok((survey, _)) = survey_after_role_changes(cluster, &names, context.cancel).await {
        survey.save_in(home, &record.name, |_| {})?;
        clear_returned(cluster, &survey)?;
    }
    let all: Vec<_> = record.machines.iter().collect();
    let driver = home.provider(record.driver);
    let stop = |machine| {
        switch_power(cluster, machine, Power::Off, MachineState::Running, driver.as_ref(), context)
    };
    all_at_once(&all, context, stop).await
}

/// As [`start_all`], for a cluster that was just restored or cloned, whose locks did not exist before.
pub(crate) async fn lock_and_start_all(
    cluster: &Cluster,
    context: Context<'_>,
) -> Result<bool, ClusterError> {
    let record = cluster.record();
    let home = cluster.home();
    let _lock = locks::lock_cluster(home, &record.name, context).await?;
    let _locks =
        locks::lock_machines(home, &record.name, record.machines.iter().map(|one| &one.name))?;
    start_all(cluster, context).await
}

/// Starts or resumes a cluster, and returns whether any machine was not running. The caller holds the locks.
pub async fn start_all(cluster: &Cluster, context: Context<'_>) -> Result<bool, ClusterError> {
    let record = cluster.record();
    let home = cluster.home();
    let mut found = states(cluster).await?;
    let gone = list_gone(cluster)?;
    found.retain(|(machine, _)| !gone.contains(&machine.name));
    for name in &gone {
        context.events.warn(name, "it is not started, because the swarm has continued without it");
    }
    for (machine, _) in found.iter().filter(|(_, state)| !state.exists()) {
        Box::pin(recreate_if_pruned(cluster, &machine.name, context)).await?;
    }
    let rested = found.iter().any(|(_, state)| *state != MachineState::Running);
    // A machine that was saved in VirtualBox's window needs its clock set, which requires a login.
    let is_suspended = |state| state == MachineState::Saved && record.driver.features().suspends;
    let of = |saved: bool| {
        let chosen = found.iter().filter(|(_, state)| is_suspended(*state) == saved);
        chosen.map(|(machine, _)| machine).collect::<Vec<_>>()
    };
    // Suspended machines resume with running engines: only the others are waited for.
    let saved = of(true);
    let others = of(false);
    let driver = home.provider(record.driver);
    let resume = async |machine: &MachineRecord| {
        let id = cluster.id(machine);
        Ok(run_as_step(context.events, machine, "starting", driver.start(&id, context)).await?)
    };
    all_at_once(&saved, context, resume).await?;
    let state_of = |machine: &MachineRecord| {
        let own = found.iter().find(|(one, _)| one.name == machine.name);
        own.map_or(MachineState::Absent, |(_, state)| *state)
    };
    let start = |machine| {
        switch_power(cluster, machine, Power::On, state_of(machine), driver.as_ref(), context)
    };
    all_at_once(&others, context, start).await?;
    all_at_once(&others, context, |machine| check_node(cluster, machine, context)).await?;
    if record.machines.iter().any(|machine| machine.role.is_some()) {
        let step = context.events.step("", "waiting for all nodes to be ready");
        step.end_with(members_ready(cluster, context).await)?;
        renew_secrets(cluster, None, context).await?;
    }
    marks::restoration(home.layout().cluster(&record.name).directory()).clear()?;
    incomplete::clear_marks(cluster, &record.machines)?;
    Ok(rested)
}

/// Waits for the nodes of all machines that are still in the swarm.
async fn members_ready(cluster: &Cluster, context: Context<'_>) -> Result<(), ClusterError> {
    let gone = list_gone(cluster)?;
    let members = cluster.record().machines.iter().filter(|machine| machine.role.is_some());
    let members =
        Vec::from_iter(members.map(|one| one.name.clone()).filter(|name| !gone.contains(name)));
    let waited = NodeWait::new(cluster, &members, context).require_members().await;
    if !waited.as_ref().is_ok_and(Survey::has_leader) {
        // If no machine is a manager, this error says why, for example that they are locked.
        cluster.manager(context.cancel).await?;
    }
    waited.map(drop)
}

/// Earlier name of [`StandbyMode`].
#[doc(hidden)]
#[deprecated(note = "use `StandbyMode`")]
pub use self::StandbyMode as Rest;
