//! What an upgrade replaces: the guest system of a machine that skep has created, or the packages of a host.

use skep_access::{Cluster, ClusterError, MachineRecord};
use skep_context::Context;
use skep_machine::{MachineError, Provider, System, Work, roles::SystemReplacement};
use skep_model::{EngineVersion, MachineState};
use skep_os::OsError;
use skep_store::Journal;

use crate::machines::{
    maintenance::upgrade_engine,
    provision::machine_plan,
    switch::{Power, switch_and_check},
};

/// A guest system by its driver's name for it, or a list of packages, with its engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SystemVersion {
    pub(crate) system: String,
    /// `None` if it is only known afterwards.
    pub engine: Option<EngineVersion>,
}

fn open_driver(cluster: &Cluster, engine: Option<EngineVersion>) -> std::sync::Arc<dyn Provider> {
    cluster.home().clone().with_engine_version(engine).provider(cluster.record().driver)
}

fn require_replacement(driver: &dyn Provider) -> Result<&dyn SystemReplacement, ClusterError> {
    driver
        .system_replacement()
        .ok_or_else(|| ClusterError::refusal("the driver cannot replace guest systems", ""))
}

fn open_journal(cluster: &Cluster) -> Result<Journal, ClusterError> {
    Ok(Journal::open(&cluster.home().layout().cluster(&cluster.record().name).journal())?)
}

/// Returns this program's guest system with an engine.
pub(super) fn find_guest_system(
    cluster: &Cluster,
    engine: Option<EngineVersion>,
) -> Result<SystemVersion, ClusterError> {
    Ok(SystemVersion {
        system: require_replacement(&*open_driver(cluster, engine))?.current_system()?,
        engine,
    })
}

pub(super) async fn read_guest_system(
    cluster: &Cluster,
    machine: &MachineRecord,
) -> Result<String, ClusterError> {
    Ok(require_replacement(&*open_driver(cluster, None))?.system_of(&cluster.id(machine)).await?)
}

/// Builds or downloads the guest system with an engine.
pub async fn prepare_guest_system(
    cluster: &Cluster,
    engine: Option<EngineVersion>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let driver = open_driver(cluster, engine);
    let journal = open_journal(cluster)?;
    match require_replacement(&*driver)?.prepare_system(Work { journal: &journal, context }).await {
        Err(MachineError::Os(OsError::Preflight(check))) => Err(ClusterError::Preflight {
            driver: cluster.record().driver.to_string(),
            checks: vec![check],
        }),
        prepared => Ok(prepared?),
    }
}

/// Gives a machine in any state a system, and waits until its engine responds.
pub(super) async fn install_system(
    cluster: &Cluster,
    machine: &MachineRecord,
    to: &SystemVersion,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let name = &machine.name;
    if machine.system() == System::Found {
        return upgrade_engine(cluster, name, &to.system, context).await;
    }
    let driver = open_driver(cluster, to.engine);
    let journal = open_journal(cluster)?;
    let plan = machine_plan(cluster, machine, &cluster.home().authority()?)?;
    if let Some(state) = driver.states(&plan.id.cluster).await?.remove(name) {
        switch_and_check(cluster, name, Power::Off, state, context).await?;
    }
    cluster.save_chosen_engine(name, to.engine)?;
    let step = context.events.step(name, "replacing its guest system");
    step.end_with(
        require_replacement(&*driver)?
            .replace_system(&plan, &to.system, Work { journal: &journal, context })
            .await,
    )?;
    switch_and_check(cluster, name, Power::On, MachineState::Stopped, context).await
}
