//! docker-machine's commands: `skep machine …`, and `docker-machine …` under that name.
//!
//! The output is the same under both names, except for the stream of messages: see
//! [`Persona`](crate::persona::Persona).

pub(super) mod console;
mod create;
pub(super) mod env;
mod flags;
pub(super) mod info;
mod inspect;
pub(crate) mod lookup;
mod ls;
pub(super) mod maintenance;
mod power;
pub(super) mod remote;
pub(super) mod selection;

use skep_cluster::{
    machines::power::Power::{Again, Cut, Off, On},
    plan::MachineAction,
};

use crate::{args::machine::Machine, context::Context, failure::Failure};

/// Whether a command changes machines and therefore reports progress.
pub(super) fn is_mutating(verb: &Machine) -> bool {
    matches!(
        verb,
        Machine::Create(_)
            | Machine::Import { .. }
            | Machine::Kill(_)
            | Machine::Provision(_)
            | Machine::RegenerateCerts { .. }
            | Machine::Restart(_)
            | Machine::Rm { .. }
            | Machine::Start(_)
            | Machine::Stop(_)
            | Machine::Upgrade(_)
    )
}

pub(super) async fn run(context: &Context, verb: Machine) -> Result<(), Failure> {
    context.selection.needs_no_engine()?;
    match verb {
        Machine::Active { timeout } => info::print_active(context, timeout).await,
        Machine::Config { machine, swarm } => info::print_config(context, &machine, swarm).await,
        Machine::Create(args) => Box::pin(create::create_machine(context, *args)).await,
        Machine::Env(args) => env::print_env(context, &args).await,
        Machine::Inspect { machines, format } => {
            inspect::inspect_machines(context, &machines, format.as_deref()).await
        }
        Machine::Ip { machines } => info::print_ip(context, &machines).await,
        Machine::Kill(args) => power::switch(context, &args.switch, Cut, args.force).await,
        Machine::Ls(args) => ls::list_machines(context, &args).await,
        Machine::Mount { source, mountpoint, unmount } => {
            remote::mount(context, &source, mountpoint.as_deref(), unmount).await
        }
        Machine::Provision(args) => {
            maintenance::run_action(context, &args.switch, MachineAction::Provision, args.force)
                .await
        }
        Machine::RegenerateCerts { machines, force, client_certs, dry } => {
            maintenance::regenerate_certs(context, &machines, force, client_certs, dry).await
        }
        Machine::Restart(args) => power::switch(context, &args.switch, Again, args.force).await,
        Machine::Rm { machines, force, dry, .. } if dry.dry_run => {
            maintenance::preview_action(context, &machines, MachineAction::Remove, force).await
        }
        Machine::Rm { machines, force, yes, .. } => {
            maintenance::remove_machines(context, &machines, force, yes).await
        }
        Machine::Scp(args) => remote::scp(context, &args).await,
        Machine::Ssh(args) => remote::ssh(context, &args).await,
        Machine::Start(args) => power::switch(context, &args, On, false).await,
        Machine::Status { machine } => info::print_status(context, &machine).await,
        Machine::Stop(args) => power::switch(context, &args.switch, Off, args.force).await,
        Machine::Upgrade(args) => {
            maintenance::run_action(context, &args.switch, MachineAction::Upgrade, args.force).await
        }
        Machine::Url { machine } => info::print_url(context, &machine).await,
        Machine::Version { machine } => info::print_version(context, &machine).await,
        Machine::Import { from, machines, renamed, dry_run } => {
            maintenance::import_machines(context, from.as_deref(), &machines, &renamed, dry_run)
                .await
        }
    }
}
