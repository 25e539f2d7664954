//! `skep swarm …`: membership and settings of the swarm, for manual use instead of `up`.

mod authority;
mod init;
mod lock;
pub(super) mod recovery;
mod settings;
mod status;

use secrecy::ExposeSecret as _;
use serde_json::json;
use skep_cluster::{
    Cluster, ClusterError, MachineRecord,
    change::{self, JoinRequest},
    connect::engines::swarm_part,
    plan::Operation,
};
use skep_model::Role;
use skep_swarm::{LocalNodeState, LocalState, Swarm as Member, options::MANAGER_PORT};

use super::{dry_run, print_json_with, print_text};
use crate::{
    args::{
        DryRun, Format,
        swarm::{JoinArgs, Swarm},
    },
    context::Context,
    failure::{Exit, Failure},
};

pub(super) async fn run(context: &Context, command: Swarm) -> Result<(), Failure> {
    match command {
        Swarm::Init(args) => init::init_swarm(context, &args).await,
        Swarm::Join(args) => join_swarm(context, &args).await,
        Swarm::JoinToken { role, rotate, quiet, format, dry } => {
            join_token(context, role, rotate.then_some(dry), quiet, format).await
        }
        Swarm::Leave { machines, force, dry } => leave_swarm(context, &machines, force, dry).await,
        Swarm::Status(listing) => status::print_status(context, listing).await,
        Swarm::Unlock { machines, dry } => lock::unlock_nodes(context, &machines, dry).await,
        Swarm::UnlockKey { rotate, quiet, dry } => {
            lock::unlock_key(context, rotate.then_some(dry), quiet).await
        }
        Swarm::Update { autolock, settings, dry } => {
            settings::update_swarm(context, autolock, &settings, dry).await
        }
        Swarm::Backup(args) => Box::pin(recovery::back_up_swarm(context, &args)).await,
        Swarm::Restore(args) => Box::pin(recovery::restore_swarm(context, &args)).await,
        Swarm::Recover(args) => Box::pin(recovery::recover_swarm(context, &args)).await,
        Swarm::Ca(args) => authority::run(context, &args).await,
    }
}

/// The named machines, with their cluster.
fn cluster_of(context: &Context, names: &[String]) -> Result<Cluster, Failure> {
    let cluster = match names.first() {
        Some(machine) => context.selection.cluster_of(machine)?,
        None => context.cluster()?,
    };
    // Resolve all names before changing anything.
    for name in names {
        cluster.machine(name)?;
    }
    Ok(cluster)
}

async fn connect_member(
    context: &Context,
    cluster: &Cluster,
    machine: &MachineRecord,
) -> Result<Member, ClusterError> {
    Ok(Member::new(&cluster.engine(machine, &context.cancel).await?))
}

async fn join_swarm(context: &Context, args: &JoinArgs) -> Result<(), Failure> {
    check_addresses(args)?;
    let cluster = cluster_of(context, &args.machines)?;
    let role = if args.manager { Role::Manager } else { Role::Worker };
    let mut request = JoinRequest::new(role);
    request.availability = args.availability.clone();
    request.advertise.clone_from(&args.advertise_addr);
    request.data_path.clone_from(&args.data_path_addr);
    request.listen.clone_from(&args.listen_addr);
    let join = change::join_swarm(&cluster, &args.machines, &request, context.operation());
    let line = |operation: &Operation, is_new| match operation {
        Operation::JoinSwarm { machine, .. } if is_new => {
            Some(format!("{machine} joined the swarm as a {role}."))
        }
        Operation::JoinSwarm { machine, .. } => Some(format!("{machine} is in the swarm already.")),
        _ => None,
    };
    if dry_run::execute_and_print(context, args.dry, join, line).await?.is_none() || !args.manager {
        return Ok(());
    }
    let mut workers = Vec::new();
    for name in &args.machines {
        let local = swarm_part(&cluster, name, &context.cancel).await?;
        workers.extend(
            (local.state == LocalNodeState::Active && !local.is_manager).then_some(name.as_str()),
        );
    }
    if workers.is_empty() {
        return Ok(());
    }
    let workers = workers.join(" ");
    Err(Failure::new(Exit::NotConverged, format!("in the swarm as workers: {workers}"))
        .with_fix(format!("promote them with `skep node promote {workers}`")))
}

fn check_addresses(args: &JoinArgs) -> Result<(), Failure> {
    for (flag, address) in [
        ("--advertise-addr", &args.advertise_addr),
        ("--data-path-addr", &args.data_path_addr),
        ("--listen-addr", &args.listen_addr),
    ] {
        let ip = address.as_ref().and_then(skep_swarm::NodeAddress::ip);
        if args.machines.len() > 1 && ip.is_some_and(|ip| !ip.is_unspecified()) {
            return Err(Failure::usage(format!(
                "{flag}: several machines cannot share an address: name one machine, or an \
                 interface that all of them have"
            )));
        }
    }
    Ok(())
}

async fn join_token(
    context: &Context,
    role: Role,
    rotate: Option<DryRun>,
    quiet: bool,
    format: Format,
) -> Result<(), Failure> {
    let swarm = Member::new(&context.manager().await?);
    let tokens = match rotate {
        Some(dry) => {
            let rotation = change::rotate_join_token(&swarm, role, context.operation());
            let Some(tokens) = dry_run::execute(context, dry, rotation).await? else {
                return Ok(());
            };
            tokens
        }
        None => swarm.tokens(&context.cancel).await?,
    };
    warn_of_rotation(context, &swarm).await?;
    // The only command that prints the token, on request.
    let token = tokens.of(role).expose_secret();
    if quiet {
        return print_text(&format!("{token}\n"));
    }
    let rotated = if rotate.is_some() {
        format!("Successfully rotated {role} join token.\n\n")
    } else {
        String::new()
    };
    let local = swarm.local(&context.cancel).await?;
    if format == Format::Json {
        let address = manager_address(&local);
        return print_json_with(json!({ "role": role, "token": token, "address": address }));
    }
    print_text(&format!(
        "{rotated}To add a {role} to this swarm, run the following command:\n\n    \
         docker swarm join --token {token} {}\n\n",
        manager_address(&local),
    ))
}

async fn warn_of_rotation(context: &Context, swarm: &Member) -> Result<(), Failure> {
    let warn = |text: &str| context.events.warn("", text.to_owned());
    match swarm.is_rotating_ca(&context.cancel).await {
        Ok(false) => {}
        Ok(true) => warn("the swarm's CA is being rotated: this token only works until that ends"),
        Err(error) if context.cancel.is_cancelled() => return Err(error.into()),
        Err(error) => {
            warn(&format!("it is unknown whether a CA rotation replaces this token: {error}"));
        }
    }
    Ok(())
}

/// A manager's address for other nodes: the advertised one, else the machine's with the default
/// port.
fn manager_address(local: &LocalState) -> String {
    let own = local.managers.iter().find(|manager| Some(&manager.node) == local.node.as_ref());
    own.map_or_else(|| format!("{}:{MANAGER_PORT}", local.address), |own| own.address.clone())
}

async fn leave_swarm(
    context: &Context,
    names: &[String],
    force: bool,
    dry: DryRun,
) -> Result<(), Failure> {
    let cluster = cluster_of(context, names)?;
    let leave = change::leave_swarm(&cluster, names, force, context.operation());
    let line = |operation: &Operation, was_node| match operation {
        Operation::LeaveSwarm { machine } if was_node => Some(format!("{machine} left the swarm.")),
        Operation::LeaveSwarm { machine } => Some(format!("{machine} is in no swarm.")),
        _ => None,
    };
    dry_run::execute_and_print(context, dry, leave, line).await.map(drop)
}
