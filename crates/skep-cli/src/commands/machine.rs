//! docker-machine's commands: `skep machine …`, and `docker-machine …` under that name.
//!
//! The output is the same under both names, except for the stream of messages: see
//! [`Persona`](crate::persona::Persona).

pub(super) mod console;
mod create;
pub(crate) mod facts;
mod flags;
mod inspect;
pub(super) mod keep;
mod ls;
pub(super) mod named;
mod power;
pub(super) mod remote;
pub(super) mod where_is;

use skep_cluster::{
    machines::power::Power::{Again, Cut, Off, On},
    plan::MachineAction,
};

use crate::{args::machine::Machine, context::Context, failure::Failure};

/// Whether a command changes machines and therefore reports progress.
pub(super) fn changes(verb: &Machine) -> bool {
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
    context.needs_no_engine()?;
    match verb {
        Machine::Active { timeout } => where_is::active(context, timeout).await,
        Machine::Config { machine, swarm } => where_is::config(context, &machine, swarm).await,
        Machine::Create(args) => Box::pin(create::create(context, *args)).await,
        Machine::Env(args) => super::env::env(context, &args).await,
        Machine::Inspect { machines, format } => {
            inspect::inspect(context, &machines, format.as_deref()).await
        }
        Machine::Ip { machines } => where_is::ip(context, &machines).await,
        Machine::Kill(args) => power::switch(context, &args.switch, Cut, args.force).await,
        Machine::Ls(args) => ls::ls(context, &args).await,
        Machine::Mount { source, mountpoint, unmount } => {
            remote::mount(context, &source, mountpoint.as_deref(), unmount).await
        }
        Machine::Provision(args) => {
            keep::change(context, &args.switch, MachineAction::Provision, args.force).await
        }
        Machine::RegenerateCerts { machines, force, client_certs, dry } => {
            keep::regenerate(context, &machines, force, client_certs, dry).await
        }
        Machine::Restart(args) => power::switch(context, &args.switch, Again, args.force).await,
        Machine::Rm { machines, force, dry, .. } if dry.dry_run => {
            keep::preview(context, &machines, MachineAction::Remove, force).await
        }
        Machine::Rm { machines, force, yes, .. } => keep::rm(context, &machines, force, yes).await,
        Machine::Scp(args) => remote::scp(context, &args).await,
        Machine::Ssh(args) => remote::ssh(context, &args).await,
        Machine::Start(args) => power::switch(context, &args, On, false).await,
        Machine::Status { machine } => where_is::status(context, &machine).await,
        Machine::Stop(args) => power::switch(context, &args.switch, Off, args.force).await,
        Machine::Upgrade(args) => {
            keep::change(context, &args.switch, MachineAction::Upgrade, args.force).await
        }
        Machine::Url { machine } => where_is::url(context, &machine).await,
        Machine::Version { machine } => where_is::version(context, &machine).await,
        Machine::Import { from, machines, renamed, dry_run } => {
            keep::import(context, from.as_deref(), &machines, &renamed, dry_run).await
        }
    }
}
