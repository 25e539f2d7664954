//! Which engine a machine is created with: the requested one, or else that of its cluster's first machine. A machine
//! whose disk exists keeps its own.

use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home, engine_versions::EngineVersions,
    error::UpgradeError, state::survey::Survey,
};
use skep_context::Context;
use skep_model::{EngineVersion, MachineName};

/// Returns the engines of the machines that are created between two records. Changes nothing of the cluster.
pub async fn choose_engines(
    home: &Home,
    before: &ClusterRecord,
    target: &ClusterRecord,
    wanted: &EngineVersions,
    context: Context<'_>,
) -> Result<Vec<(MachineName, Option<EngineVersion>)>, ClusterError> {
    Cluster::new(home, target.clone()).machines(wanted.list_machines())?;
    if !target.driver.features().makes_machines {
        return Ok(Vec::new());
    }
    let first = Cluster::new(home, before.clone()).read_first_engine()?;
    let disks = match wanted.is_empty() || before.machines.is_empty() {
        true => Default::default(),
        false => home.provider(before.driver).disks(&before.name).await?,
    };
    let mut chosen = Vec::new();
    for machine in &target.machines {
        let version = match wanted.of(&machine.name) {
            _ if disks.contains(&machine.name) => continue,
            None if before.machine(machine.name.as_str()).is_some() => continue,
            Some(wanted) if !first.is_some_and(|first| wanted.includes(first)) => {
                Some(home.os()?.choose_engine(wanted, context.events, context.cancel).await?)
            }
            _ => first,
        };
        chosen.push((machine.name.clone(), version));
    }
    Ok(chosen)
}

/// Returns an error if an engine that responds has another version than the desired one.
pub fn check_engines(
    survey: &Survey,
    wanted: &EngineVersions,
    untouched: bool,
) -> Result<(), UpgradeError> {
    let differing = survey.parts.iter().find_map(|(machine, _)| {
        let found = EngineVersion::of_release(survey.engine(machine)?.release())?;
        let wanted = wanted.of(machine)?;
        (!wanted.includes(found)).then(|| UpgradeError::Due {
            machine: machine.clone(),
            found,
            wanted,
            untouched,
        })
    });
    differing.map_or(Ok(()), Err)
}
