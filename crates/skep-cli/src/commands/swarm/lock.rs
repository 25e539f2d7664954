//! `skep swarm unlock` and `unlock-key`.

use secrecy::{ExposeSecret as _, SecretString};
use skep_cluster::{Cluster, change, state::survey::survey};
use skep_swarm::{Cause, LocalNodeState, Swarm, Unlocked};
use skep_terminal::reports::quorum::explain_unlocking;

use super::connect_member;
use crate::{
    advice::name_option,
    args::DryRun,
    commands::{dry_run, print_text},
    context::Context,
    failure::Failure,
    input,
};

/// docker's instructions for a key.
pub(super) fn unlock_text(key: &SecretString) -> String {
    format!(
        "To unlock a swarm manager after it restarts, run the `docker swarm unlock`\n\
         command and provide the following key:\n\n    {}\n\n\
         Remember to store this key in a password manager, since without it you\n\
         will not be able to restart the manager.\n",
        key.expose_secret()
    )
}

pub(super) async fn unlock_key(
    context: &Context,
    rotate: Option<DryRun>,
    quiet: bool,
) -> Result<(), Failure> {
    let swarm = Swarm::new(&context.manager().await?);
    if let Some(dry) = rotate {
        let rotation = change::rotate_unlock_key(&swarm, context.operation());
        let Some(()) = dry_run::execute(context, dry, rotation).await? else { return Ok(()) };
        if !quiet {
            print_text("Successfully rotated manager unlock key.\n\n")?;
        }
    }
    // The only command that prints the key, on request.
    match swarm.unlock_key(&context.cancel).await? {
        None => Err(Failure::failed("no unlock key is set")
            .with_fix("`skep swarm update --autolock` sets one, and locks managers that restart")),
        Some(key) if quiet => print_text(&format!("{}\n", key.expose_secret())),
        Some(key) => print_text(&unlock_text(&key)),
    }
}

/// A locked node with its name; the node of `--engine` has none.
type Target = (Option<String>, Swarm);

pub(super) async fn unlock_nodes(
    context: &Context,
    names: &[String],
    dry: DryRun,
) -> Result<(), Failure> {
    let is_engine = context.global.engine.is_some() && names.is_empty();
    let cluster = if is_engine { None } else { Some(super::cluster_of(context, names)?) };
    let targets = locked_nodes(context, cluster.as_ref(), names).await?;
    // As docker does: do not prompt for an unneeded key.
    let key = if dry.dry_run { SecretString::default() } else { read_key(context).await? };
    let unlock = match &cluster {
        Some(cluster) => change::unlock_machines(cluster, &targets, key, context.operation()),
        None => change::unlock_nodes(&targets, key, context.operation()),
    };
    let Some(ended) = dry_run::execute(context, dry, unlock).await? else { return Ok(()) };
    let (mut failed, mut waiting) = (Vec::new(), false);
    let of = targets.len();
    for ((name, _), ended) in targets.into_iter().zip(ended) {
        match (name, ended) {
            (Some(name), Ok(Unlocked::Ready)) => print_text(&format!("{name} is unlocked.\n"))?,
            (Some(name), Ok(Unlocked::Waiting)) => {
                waiting = true;
                print_text(&format!("{name} is unlocked and waiting for the other managers.\n"))?;
            }
            (None, Ok(unlocked)) => waiting |= unlocked == Unlocked::Waiting,
            // Another client has already unlocked it.
            (Some(name), Err(error)) if error.cause() == Some(Cause::NotLocked) => {
                print_text(&format!("{name} is unlocked.\n"))?;
            }
            (name, Err(error)) => failed.push((name, error)),
        }
    }
    if waiting {
        context.say(
            "A majority of the managers is needed to elect a leader: unlock or start the \
                     others.",
        );
    }
    explain_unlocking(failed, of)
}

/// The locked nodes to unlock.
async fn locked_nodes(
    context: &Context,
    cluster: Option<&Cluster>,
    names: &[String],
) -> Result<Vec<Target>, Failure> {
    let Some(cluster) = cluster else {
        let swarm = Swarm::new(&context.manager().await?);
        return match swarm.local(&context.cancel).await?.state {
            LocalNodeState::Locked => Ok(vec![(None, swarm)]),
            state => Err(not_locked("", state)),
        };
    };
    if !names.is_empty() {
        return named_nodes(context, cluster, names).await;
    }
    let mut targets = Vec::new();
    let found = survey(cluster, &context.cancel).await?;
    for name in found.locked() {
        if let Some(engine) = found.engine(&name) {
            targets.push((Some(name.to_string()), Swarm::new(engine)));
        }
    }
    if targets.is_empty() {
        let name = &cluster.record().name;
        let text = format!("no machine of cluster {name} is locked");
        return Err(Failure::failed(text).with_fix(format!(
            "`skep status{}` shows the state of each machine",
            name_option(name)
        )));
    }
    Ok(targets)
}

/// The locked ones of the named nodes.
async fn named_nodes(
    context: &Context,
    cluster: &Cluster,
    names: &[String],
) -> Result<Vec<Target>, Failure> {
    let mut targets = Vec::new();
    for name in names {
        let swarm = connect_member(context, cluster, cluster.machine(name)?).await?;
        match swarm.local(&context.cancel).await?.state {
            LocalNodeState::Locked => targets.push((Some(name.clone()), swarm)),
            // Unlocked nodes do not prevent unlocking others.
            LocalNodeState::Active if names.len() > 1 => {
                context.events.warn(name, "swarm is not locked");
            }
            state => return Err(not_locked(&format!("{name}: "), state)),
        }
    }
    if targets.is_empty() {
        return Err(not_locked("", LocalNodeState::Active));
    }
    Ok(targets)
}

/// In docker's words.
fn not_locked(before: &str, state: LocalNodeState) -> Failure {
    let text = match state {
        LocalNodeState::Inactive => "this node is not part of a swarm",
        _ => "swarm is not locked",
    };
    Failure::failed(format!("{before}{text}"))
}

/// Reads the key from a line of standard input, without echo on a terminal.
async fn read_key(context: &Context) -> Result<SecretString, Failure> {
    let line = input::read_hidden("Enter unlock key: ", &context.cancel).await?;
    let key = line.expose_secret().trim();
    if key.is_empty() {
        return Err(Failure::usage("no unlock key given; nothing was changed")
            .with_fix("type the key, or pass it on standard input: `skep swarm unlock < FILE`"));
    }
    Ok(SecretString::from(key))
}
