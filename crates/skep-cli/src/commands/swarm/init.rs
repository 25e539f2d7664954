//! `skep swarm init`

use std::sync::atomic::{AtomicUsize, Ordering};

use skep_cluster::{
    Cluster, ClusterError, MachineRecord,
    change::{self, Initialized},
    network::pools::choose_pools,
    recovery::read_node_addresses,
};
use skep_model::Role;
use skep_swarm::InitOptions;

use super::{lock::unlock_text, settings};
use crate::{
    args::swarm::InitArgs,
    commands::print_text,
    context::Context,
    failure::{Exit, Failure, cannot_be_asked},
};

pub(super) async fn init_swarm(context: &Context, args: &InitArgs) -> Result<(), Failure> {
    let mut settings = settings::read(&args.settings)?;
    settings.autolock = args.autolock.then_some(true);
    settings.check()?;
    skep_swarm::pool::check(&args.default_addr_pool, args.default_addr_pool_mask_length, &[])
        .map_err(skep_swarm::SwarmError::from)?;
    let names: Vec<String> = args.machine.iter().cloned().collect();
    let cluster = super::cluster_of(context, &names)?;
    let mut machines = cluster.record().machines.iter();
    let machine = match &args.machine {
        Some(name) => cluster.machine(name)?,
        None => machines
            .find(|machine| machine.role == Some(Role::Manager))
            .ok_or_else(|| Failure::usage("the cluster has no manager: name a machine"))?,
    };
    let mut options = to_options(context, args, &cluster, machine).await?;
    options.settings = settings;
    let init =
        change::init_swarm(&cluster, &machine.name, &options, args.force, context.operation());
    let refuse = |error| match error {
        ClusterError::NotManager { .. } => cannot_be_asked(error, Exit::Preflight),
        error => error.into(),
    };
    if args.dry.dry_run {
        return context.session().show_plan(&init.plan().await.map_err(refuse)?);
    }
    let done = AtomicUsize::new(0);
    let ended = init.execute_with(|_, _| _ = done.fetch_add(1, Ordering::Relaxed)).await;
    let done = done.into_inner();
    if ended.is_err() && done > 0 && options.settings.autolock == Some(true) {
        context.events.warn(
            "",
            "the swarm locks its managers: note the key that `skep swarm unlock-key` prints",
        );
    }
    let initialized = ended.map_err(|error| Failure::partly(refuse(error), done))?;
    print_result(context, args, initialized)
}

/// All options except the settings.
async fn to_options(
    context: &Context,
    args: &InitArgs,
    cluster: &Cluster,
    machine: &MachineRecord,
) -> Result<InitOptions, Failure> {
    let mut options = InitOptions::new(cluster.address(machine)?);
    options.availability = args.availability.clone();
    if args.force_new_cluster && args.advertise_addr.is_none() {
        options.addresses = read_node_addresses(cluster, machine, &context.cancel).await?;
    }
    options.addresses = options.addresses.with(
        args.advertise_addr.as_ref(),
        args.data_path_addr.as_ref(),
        args.listen_addr.as_ref(),
    );
    options.data_path_port = args.data_path_port.filter(|port| *port > 0);
    options.pools =
        Box::pin(choose_pools(cluster, &args.default_addr_pool, &context.cancel)).await.0;
    options.subnet_size = args.default_addr_pool_mask_length;
    options.force_new_cluster = args.force_new_cluster;
    Ok(options)
}

fn print_result(
    context: &Context,
    args: &InitArgs,
    initialized: Initialized,
) -> Result<(), Failure> {
    let how = if initialized.existed { "is a manager already" } else { "is now a manager" };
    if args.force_new_cluster {
        context.say(
            "It is the only manager now. Managers that return still belong to the old swarm; `skep \
             status` shows them.",
        );
    } else {
        context.say("Add machines with `skep swarm join MACHINE…`; use --manager for managers.");
    }
    print_text(&format!("Swarm initialized: current node ({}) {how}.\n", initialized.node))?;
    if initialized.has_other_settings {
        let text = "the swarm exists already and keeps its settings";
        return Err(Failure::new(Exit::NotConverged, text)
            .with_fix("change settings with `skep swarm update`"));
    }
    initialized.unlock_key.map_or(Ok(()), |key| print_text(&format!("\n{}", unlock_text(&key))))
}
