//! Keeps the encrypted networks of local machines from engines that cannot exchange their traffic. Swarm would drop it in
//! silence.

use skep_access::{Cluster, ClusterError, state::survey::Survey};
use skep_deploy::overlay::has_encrypted_ingress;
use skep_lifecycle::network::encryption::are_compatible;
use skep_model::{EngineVersion, MachineName};
use tokio_util::sync::CancellationToken;

/// Returns whether a new swarm of the cluster's machines is encrypted: they need that, and all have one engine.
pub(super) fn should_encrypt(cluster: &Cluster) -> Result<bool, ClusterError> {
    let record = cluster.record();
    if !record.driver.has_open_network() {
        return Ok(false);
    }
    let engines = record.machines.iter().map(|machine| cluster.read_chosen_engine(&machine.name));
    Ok(engines.collect::<Result<Vec<_>, _>>()?.windows(2).all(|pair| pair[0] == pair[1]))
}

/// Refuses the engine of a new machine if it does not fit those of an encrypted swarm.
pub(super) async fn check_new_engine(
    machine: &MachineName,
    version: EngineVersion,
    survey: &Survey,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    for (name, _) in &survey.parts {
        if let Some(engine) = survey.engine(name)
            && let Some(other) = EngineVersion::of_release(engine.release())
            && !are_compatible(version, other)
            && has_encrypted_ingress(engine, cancel).await?
        {
            return Err(ClusterError::refusal(
                format!(
                    "Engine {version} of {machine} cannot exchange encrypted traffic with Engine {other} of {name}"
                ),
                "choose another version, or create a new cluster with both, which is not encrypted",
            ));
        }
    }
    Ok(())
}
