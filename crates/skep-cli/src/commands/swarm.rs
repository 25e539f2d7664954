//! `skep swarm …`: membership and settings of the swarm, for manual use instead of `up`.

mod authority;
mod init;
mod lock;
mod settings;
mod status;

use secrecy::ExposeSecret as _;
use serde_json::json;
use skep_cluster::{
    Cluster, ClusterError, MachineRecord, guard::guard_leaving, state::survey::remember,
};
use skep_model::Role;
use skep_swarm::{JoinOptions, LocalNodeState, LocalState, Swarm as Member, options::MANAGER_PORT};

use super::{joining, print, print_json_with};
use crate::{
    args::{
        Format,
        swarm::{JoinArgs, Swarm},
    },
    cluster_name::name_option,
    context::Context,
    failure::{Exit, Failure},
};

pub(super) async fn run(context: &Context, command: Swarm) -> Result<(), Failure> {
    match command {
        Swarm::Init(args) => init::init(context, &args).await,
        Swarm::Join(args) => join(context, &args).await,
        Swarm::JoinToken { role, rotate, quiet, format } => {
            join_token(context, role, rotate, quiet, format).await
        }
        Swarm::Leave { machines, force } => leave(context, &machines, force).await,
        Swarm::Status(listing) => status::status(context, listing).await,
        Swarm::Unlock { machines } => lock::unlock(context, &machines).await,
        Swarm::UnlockKey { rotate, quiet } => lock::unlock_key(context, rotate, quiet).await,
        Swarm::Update { autolock, settings } => {
            settings::update(context, autolock, &settings).await
        }
        Swarm::Ca(args) => authority::ca(context, &args).await,
    }
}

/// The named machines, with their cluster.
fn named(context: &Context, names: &[String]) -> Result<Cluster, Failure> {
    let cluster = match names.first() {
        Some(machine) => context.cluster_of(machine)?,
        None => context.cluster()?,
    };
    // Resolve all names before changing anything.
    for name in names {
        cluster.machine(name)?;
    }
    Ok(cluster)
}

async fn member(
    context: &Context,
    cluster: &Cluster,
    machine: &MachineRecord,
) -> Result<Member, ClusterError> {
    Ok(Member::new(&cluster.engine(machine, &context.cancel).await?))
}

async fn join(context: &Context, args: &JoinArgs) -> Result<(), Failure> {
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
    let cluster = named(context, &args.machines)?;
    let (engine, leader) = cluster.manager(&context.cancel).await?;
    let swarm = Member::new(&engine);
    let remote = std::net::SocketAddr::new(cluster.address(leader)?, MANAGER_PORT);
    let tokens = swarm.tokens(&context.cancel).await?;
    let nodes: Vec<_> =
        swarm.nodes(&context.cancel).await?.into_iter().map(|node| node.id).collect();
    let role = if args.manager { Role::Manager } else { Role::Worker };
    // The swarm assigns tasks to a node as soon as it has joined.
    let names = args.machines.iter().map(|name| Ok(cluster.machine(name)?.name.clone()));
    let names: Vec<_> = names.collect::<Result<_, ClusterError>>()?;
    joining::copy_images(&cluster, &names, context.operation()).await?;
    let (mut workers, mut changed) = (Vec::new(), 0);
    let joining = async {
        for name in &args.machines {
            let machine = cluster.machine(name)?;
            let member = member(context, &cluster, machine).await?;
            let mut options =
                JoinOptions::new(remote, tokens.of(role).clone(), cluster.address(machine)?);
            options.availability = args.availability.clone();
            options.addresses = options.addresses.with(
                args.advertise_addr.as_ref(),
                args.data_path_addr.as_ref(),
                args.listen_addr.as_ref(),
            );
            options.members = Some(nodes.clone());
            let joined = member.join(&options, &context.cancel).await?;
            changed += usize::from(!joined.already);
            print(&match joined.already {
                true => format!("{} is in the swarm already.\n", machine.name),
                false => format!("{} joined the swarm as a {role}.\n", machine.name),
            })?;
            if joined.already && args.manager && !member.local(&context.cancel).await?.is_manager {
                workers.push(machine.name.as_str());
            }
            let (own, operation) = (&joined.node, context.operation());
            cluster.replace_former_nodes(&swarm, &machine.name, own, operation).await?;
        }
        Ok::<_, Failure>(remember(&cluster, &context.cancel).await?)
    };
    joining.await.map_err(|failure| Failure::partly(failure, changed))?;
    if workers.is_empty() {
        return Ok(());
    }
    let workers = workers.join(" ");
    Err(Failure::new(Exit::NotConverged, format!("in the swarm as workers: {workers}"))
        .with_fix(format!("promote them with `skep node promote {workers}`")))
}

async fn join_token(
    context: &Context,
    role: Role,
    rotate: bool,
    quiet: bool,
    format: Format,
) -> Result<(), Failure> {
    let swarm = Member::new(&context.manager().await?);
    let tokens = match rotate {
        true => swarm.rotate(role, &context.cancel).await?,
        false => swarm.tokens(&context.cancel).await?,
    };
    // The only command that prints the token, on request.
    let token = tokens.of(role).expose_secret();
    if quiet {
        return print(&format!("{token}\n"));
    }
    let rotated =
        if rotate { format!("Successfully rotated {role} join token.\n\n") } else { String::new() };
    let local = swarm.local(&context.cancel).await?;
    if format == Format::Json {
        let address = manager_address(&local);
        return print_json_with(json!({ "role": role, "token": token, "address": address }));
    }
    print(&format!(
        "{rotated}To add a {role} to this swarm, run the following command:\n\n    \
         docker swarm join --token {token} {}\n\n",
        manager_address(&local),
    ))
}

/// A manager's address for other nodes: the advertised one, else the machine's with the default
/// port.
fn manager_address(local: &LocalState) -> String {
    let own = local.managers.iter().find(|manager| Some(&manager.node) == local.node.as_ref());
    own.map_or_else(|| format!("{}:{MANAGER_PORT}", local.address), |own| own.address.clone())
}

async fn leave(context: &Context, names: &[String], force: bool) -> Result<(), Failure> {
    let cluster = named(context, names)?;
    let mut members = Vec::new();
    for name in names {
        let machine = cluster.machine(name)?;
        let member = member(context, &cluster, machine).await?;
        let local = member.local(&context.cancel).await?;
        members.push((machine, member, local));
    }
    // The engine lets a node in state `error` leave without --force, even if it has the only copy
    // of the swarm's state.
    for (machine, _, local) in &members {
        if local.state != LocalNodeState::Active && local.may_be_manager() && !force {
            return Err(keeps(&cluster, machine, local));
        }
    }
    guard_leaving(&cluster, &cluster.machine_names(names)?, force, context.operation()).await?;
    let mut changed = 0;
    for (machine, member, _) in members {
        let left = member.leave(force, &context.cancel).await;
        let left = left.map_err(|error| Failure::partly(error, changed))?;
        changed += usize::from(left);
        print(&match left {
            true => format!("{} left the swarm.\n", machine.name),
            false => format!("{} is in no swarm.\n", machine.name),
        })?;
    }
    Ok(())
}

/// The error for a node that may have the latest state of its swarm.
fn keeps(cluster: &Cluster, machine: &MachineRecord, local: &LocalState) -> Failure {
    let (name, option) = (&machine.name, name_option(&cluster.record().name));
    let (is, first) = match local.state {
        LocalNodeState::Locked => (
            "is locked, so it is a manager".to_owned(),
            format!("unlock it with `skep swarm unlock{option} {name}`"),
        ),
        state => {
            let error = match local.problem().as_str() {
                "" => String::new(),
                error => format!(": {error}"),
            };
            (
                format!("may be a manager (state {state}{error})"),
                format!("`skep status{option}` shows details"),
            )
        }
    };
    Failure::new(
        Exit::Preflight,
        format!("{name} {is}; its copy of the swarm's state would be lost"),
    )
    .with_fix(format!("{first}, or use --force to proceed anyway"))
}
