//! Gives the overlay networks of a stack the encryption and the MTU of their cluster, and checks that their names are free.
//! An isolated copy refuses the network `host`.

use serde_json::Value;
use skep_access::{
    Cluster, ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
    store::{
        marks,
        network::{ENCRYPTED_OPTION, MTU_OPTION},
    },
};
use skep_service::{
    Kind, OWN_STACKS,
    api::raw_spec::uses_host_network,
    stack::{Action, Plan, Project},
};
use tokio_util::sync::CancellationToken;

use crate::overlay::{list_overlays, read_settings};

/// Checks that an isolated copy can keep all services of a project from the world.
///
/// # Errors
/// [`ClusterError::Guarded`] for a service in the network `host`, whose traffic no rule can tell from the engine's.
pub fn check_isolable(project: &Project) -> Result<(), ClusterError> {
    let unisolable = project.services.iter().find(|service| uses_host_network(&service.spec));
    match unisolable.filter(|_| !OWN_STACKS.contains(&&*project.stack)) {
        Some(service) => Err(refuse_unisolable(&service.name)),
        None => Ok(()),
    }
}

pub(super) fn refuse_unisolable(service: &str) -> ClusterError {
    ClusterError::refusal(
        format!("cannot isolate {service} in this copy, because it uses a network of its host"),
        "leave that service out of the copy, or restore with --allow-outgoing",
    )
}

pub(super) fn is_isolated(cluster: &Cluster) -> bool {
    marks::isolation(cluster.home(), &cluster.record().name).is_set()
}

/// Existing networks keep their options, so that older stacks can still be deployed. A revision `is_restored` with the
/// options of today, which it cannot tell from those of its own time.
pub(super) async fn add_options(
    project: &mut Project,
    access: &SwarmAccess,
    is_restored: bool,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let Some(cluster) = &access.cluster else { return Ok(()) };
    let settings = read_settings(cluster, &access.manager, cancel).await?;
    if settings.keys.encrypt.is_none() && settings.keys.mtu.is_none() {
        return Ok(());
    }
    let existing = list_overlays(&access.manager, cancel).await?;
    for network in &mut project.networks {
        let Some(create) = &mut network.create else { continue };
        let Some(known) = existing.iter().find(|one| one["Name"] == *network.name) else {
            settings.add_options(create);
            continue;
        };
        for name in [ENCRYPTED_OPTION, MTU_OPTION] {
            if let Some(options) = create["Options"].as_object_mut().filter(|_| is_restored) {
                options.remove(name);
            }
            if create["Options"][name].is_null() && !known["Options"][name].is_null() {
                create["Options"][name] = known["Options"][name].clone();
            }
        }
    }
    Ok(())
}

/// Refuses a new network if a node has a local one of that name, as Compose creates it. That node would reject each task.
pub(super) async fn check_names(
    plan: &Plan,
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let new = plan
        .steps
        .iter()
        .filter(|step| step.kind == Kind::Network && step.action == Action::Create);
    let new = Vec::from_iter(new.map(|step| step.name.as_str()));
    if new.is_empty() || access.nodes.len() < 2 {
        return Ok(());
    }
    let list = async |node: &NodeEngine| {
        Ok(node.engine.get_json::<Vec<Value>>("/networks", &[], cancel).await?)
    };
    // On a node that does not answer, the error of a task names the network.
    for (node, networks) in access.ask_nodes(cancel, list).await?.answered {
        for network in networks.iter().filter(|one| one["Scope"] == "local") {
            let Some(name) = network["Name"].as_str().filter(|name| new.contains(name)) else {
                continue;
            };
            let text = format!(
                "{} has a local network {name}, whose name stack {} needs",
                node.name, plan.stack
            );
            let compose = network["Labels"]["com.docker.compose.project"].as_str();
            return Err(ClusterError::refusal(text, advise_on_network(name, compose, &node.name)));
        }
    }
    Ok(())
}

/// Returns the fix for a local network that is in the way. `compose` is its project, if Compose has created it.
pub fn advise_on_network(name: &str, compose: Option<&str>, host: &str) -> String {
    match compose {
        Some(project) => {
            format!("run `docker compose -p {project} down` on {host}, which keeps the volumes")
        }
        None => format!(
            "run `docker network rm {name}` on {host}, or give the stack's network another `name`"
        ),
    }
}
