//! Changes of a swarm's members and settings. Those that take a [`Swarm`] also work with other machines than skep's.

use std::future::ready;

use secrecy::SecretString;
use skep_access::{Cluster, ClusterError, store::network::NetworkSettings};
use skep_context::Context;
use skep_deploy::images::plan_copies_for_services;
use skep_model::{MachineName, Reason, Role};
use skep_service::api::Service;
use skep_swarm::{CaRotation, InitOptions, Swarm, SwarmError, SwarmUpdate, Tokens, Unlocked};

use super::planned::Change;
use crate::{
    executor::{Claim, Executor, swarm::Initialized},
    operation::{JoinRequest, Operation, Order, Phase},
};

/// Initializes a swarm on a machine. It is refused if another machine is in a swarm, or may be. A new cluster of an
/// existing swarm is refused while other managers run, unless forced.
pub fn init_swarm<'a>(
    cluster: &Cluster,
    machine: &MachineName,
    options: &InitOptions,
    force: bool,
    context: Context<'a>,
) -> Change<'a, Initialized> {
    let operation =
        Operation::InitSwarm { machine: machine.clone(), options: Box::new(options.clone()) };
    let executor = Executor::of_cluster(cluster, context).with_force(force);
    if options.force_new_cluster {
        return Change::of_phase(executor, operation);
    }
    let cluster = cluster.clone();
    Change::new(executor, move || ready(add_overlay(&cluster, operation.clone().into(), true)))
}

/// Returns `joins`, followed by the configuration and the test of the overlay networks if the cluster has settings for them.
fn add_overlay(
    cluster: &Cluster,
    joins: Phase,
    replaces_ingress: bool,
) -> Result<Vec<Phase>, ClusterError> {
    let mut phases = vec![joins];
    if NetworkSettings::load(cluster.home(), &cluster.record().name)?.has_overlay_options() {
        phases.push(Operation::ConfigureOverlay { replaces_ingress }.into());
    }
    Ok(phases)
}

/// Joins machines to the cluster's swarm, one after the other. They first get the images that services use and no
/// registry has, because the swarm assigns tasks to a node as soon as it has joined.
pub fn join_swarm<'a>(
    cluster: &'a Cluster,
    names: &'a [String],
    request: &'a JoinRequest,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::of_cluster(cluster, context), move || async move {
        let names = cluster.machine_names(names)?;
        cluster.manager(context.cancel).await?;
        let copies = match plan_copies_for_services(cluster, &names, &[], context).await {
            Err(error) if !error.is_cancelled() => {
                let text = format!("images that services use cannot be copied: {error}");
                context.events.warn("", Reason::about(text, &error));
                Vec::new()
            }
            planned => planned?,
        };
        let copies = copies.into_iter().map(|copy| Operation::copy_image(copy, true));
        let joins = names
            .into_iter()
            .map(|machine| Operation::JoinSwarm { machine, request: request.clone() });
        add_overlay(cluster, Phase::new(Order::Sequence, copies.chain(joins)), false)
    })
    .claiming(Claim {
        locks: request.locks(),
        machines: cluster.machine_names(names).unwrap_or_default(),
    })
}

/// Makes machines leave their swarm. Unless forced, it is refused if the swarm would lose its quorum or its state.
pub fn leave_swarm<'a>(
    cluster: &'a Cluster,
    names: &'a [String],
    force: bool,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::of_cluster(cluster, context).with_force(force), move || async move {
        let leaves = cluster
            .machine_names(names)?
            .into_iter()
            .map(|machine| Operation::LeaveSwarm { machine });
        Ok(vec![Phase::new(Order::Sequence, leaves)])
    })
}

/// Unlocks nodes, each given with the name of its machine if it has one. Results in the outcome for each.
pub fn unlock_nodes<'a>(
    nodes: &[(Option<String>, Swarm)],
    key: SecretString,
    context: Context<'a>,
) -> Change<'a, Vec<Result<Unlocked, SwarmError>>> {
    Change::of_phase(
        Executor::without_cluster(context),
        Operation::UnlockNodes { nodes: nodes.to_vec(), key },
    )
}

/// As [`unlock_nodes`], for machines of a cluster. It also waits until their nodes are ready, if they have a quorum.
pub fn unlock_machines<'a>(
    cluster: &'a Cluster,
    nodes: &[(Option<String>, Swarm)],
    key: SecretString,
    context: Context<'a>,
) -> Change<'a, Vec<Result<Unlocked, SwarmError>>> {
    Change::of_phase(
        Executor::without_cluster(context).unlocking(cluster),
        Operation::UnlockNodes { nodes: nodes.to_vec(), key },
    )
}

fn change_swarm<'a, T: 'static>(
    swarm: &Swarm,
    phase: impl Into<Phase>,
    context: Context<'a>,
) -> Change<'a, T> {
    Change::of_phase(Executor::without_cluster(context).with_swarm(swarm), phase)
}

/// Changes a swarm's settings. Results in whether it locks its managers from now on.
pub fn update_swarm<'a>(
    swarm: &Swarm,
    update: &SwarmUpdate,
    context: Context<'a>,
) -> Change<'a, bool> {
    let time = |time| humantime::format_duration(time).to_string();
    let urls = update
        .external_cas
        .as_ref()
        .map(|all| Vec::from_iter(all.iter().map(|ca| ca.url.as_str())).join(", "));
    let changes = [
        ("autolock", update.autolock.map(|on| on.to_string())),
        ("certificate-expiry", update.cert_expiry.map(time)),
        ("heartbeat", update.dispatcher_heartbeat.map(time)),
        ("external CAs", urls),
        ("max-snapshots", update.max_snapshots.map(|count| count.to_string())),
        ("snapshot-interval", update.snapshot_interval.map(|count| count.to_string())),
        ("task-history", update.task_history_limit.map(|count| count.to_string())),
    ];
    let changes = changes.into_iter().filter_map(|(name, to)| Some((name, to?))).collect();
    change_swarm(swarm, Operation::UpdateSwarm { update: update.clone(), changes }, context)
}

/// Begins the rotation of a swarm's root CA. [`Swarm::until_rotated`] waits for its end.
pub fn rotate_ca<'a>(swarm: &Swarm, rotation: &CaRotation, context: Context<'a>) -> Change<'a, ()> {
    change_swarm(swarm, Operation::RotateCa(rotation.clone()), context)
}

/// Replaces the join token of a role. Results in the current tokens.
pub fn rotate_join_token<'a>(
    swarm: &Swarm,
    role: Role,
    context: Context<'a>,
) -> Change<'a, Tokens> {
    change_swarm(swarm, Operation::RotateJoinToken(role), context)
}

/// Replaces the unlock key of a swarm that locks its managers.
pub fn rotate_unlock_key<'a>(swarm: &Swarm, context: Context<'a>) -> Change<'a, ()> {
    change_swarm(swarm, Operation::RotateUnlockKey, context)
}

/// Removes services, one after the other.
pub fn remove_services<'a>(
    swarm: &Swarm,
    services: &[Service],
    context: Context<'a>,
) -> Change<'a, ()> {
    let remove = |one: &Service| Operation::RemoveService {
        id: one.id.clone(),
        name: one.spec.name.clone(),
    };
    change_swarm(swarm, Phase::new(Order::Sequence, services.iter().map(remove)), context)
}
