//! What precedes a command: its cluster's own file is selected, and a cluster of existing hosts is added to the store or
//! refreshed.

use std::{
    io::{self, IsTerminal as _},
    path::PathBuf,
};

use skep_cluster::{
    Cluster, ClusterError, ClusterSpec, Home,
    file::{ClusterFile, UserEnvironment},
    hosts::{self, ExistingCluster},
    team::{self, SharedLock},
};
use skep_machine::DriverKind;
use skep_model::ClusterName;

use super::confirmation::ask_yes_no;
use crate::{
    args::{Command, file::File},
    cluster_name::{find_file, name_option, select_file},
    context::{Context, variable_path, variables},
    failure::{Failure, one_line},
    persona::Persona,
};

pub(super) async fn prepare_store(context: &Context, command: &Command) -> Result<(), Failure> {
    if let Some(name) = &context.global.name {
        select_file(name, || context.existing_home());
    }
    let is_local = context.global.engine_is_typed || context.persona == Persona::DockerMachine;
    if is_local || !uses_cluster(command) {
        return Ok(());
    }
    let typed = typed_file(command);
    // The command reports an invalid file.
    let file = typed.clone().or_else(find_file).and_then(|path| ClusterFile::read(path).ok());
    let of_file = file.as_ref().and_then(|file| file.content().name.clone());
    let typed_name = context.global.typed_name().or(typed.and(of_file.as_ref())).cloned();
    let Some(name) = typed_name.or_else(|| context.peek_cluster_name()) else { return Ok(()) };
    let file = file.filter(|file| {
        file.content().driver == Some(DriverKind::Ssh) && of_file.is_none_or(|own| own == name)
    });
    let home = if file.is_some() { Some(context.home()?) } else { context.existing_home() };
    let Some(home) = home else { return Ok(()) };
    match (Cluster::open(&home, &name), &file) {
        (Ok(cluster), _) => {
            if let Some(known_hosts) = file.as_ref().and_then(ClusterFile::known_hosts) {
                hosts::update_pins(&cluster, &known_hosts, &context.cancel).await?;
            }
            team::refresh_store(&home, &name, context.operation()).await?;
            let Some(file) = &file else { return Ok(()) };
            // The refresh may have added hosts, or deleted the cluster.
            let Ok(refreshed) = Cluster::open(&home, &name) else { return Ok(()) };
            use_own_logins(context, &refreshed, file).await
        }
        (Err(ClusterError::NoCluster { .. }), Some(file)) => {
            attach_cluster(context, &home, &name, file, command).await
        }
        (Err(_), _) => Ok(()),
    }
}

/// Replaces the logins of hosts that a colleague has added.
async fn use_own_logins(
    context: &Context,
    cluster: &Cluster,
    file: &ClusterFile,
) -> Result<(), Failure> {
    if hosts::list_foreign_logins(cluster).is_empty() {
        return Ok(());
    }
    // The command reports a host that it cannot reach, and `up` an invalid one.
    let Ok(spec) = read_hosts(context, file).await else { return Ok(()) };
    Ok(hosts::replace_logins(cluster, &spec, context.operation()).await?)
}

fn uses_cluster(command: &Command) -> bool {
    match command {
        Command::File(File::Validate(_) | File::Init { from_cluster: true, .. }) => true,
        Command::File(_)
        | Command::Os(_)
        | Command::Doctor(_)
        | Command::ShellInit { .. }
        | Command::Completions { .. }
        | Command::Man { .. }
        | Command::Stack(crate::args::stack::Stack::Config { .. }) => false,
        _ => true,
    }
}

/// The file of `--file`.
fn typed_file(command: &Command) -> Option<PathBuf> {
    match command {
        Command::Up(up) => up.which.file.clone(),
        Command::Plan(plan) => plan.which.file.clone(),
        Command::Upgrade(upgrade) => upgrade.which.file.clone(),
        Command::File(File::Validate(which)) => which.file.clone(),
        _ => None,
    }
}

/// The hosts of a file, as the user's `ssh` knows them.
pub(super) async fn read_hosts(
    context: &Context,
    file: &ClusterFile,
) -> Result<ClusterSpec, ClusterError> {
    let variables = variables();
    let home_directory = variable_path("HOME");
    let environment =
        UserEnvironment { variables: &variables, home_directory: home_directory.as_deref() };
    file.to_hosts(environment, context.operation()).await
}

/// The user's `~/.ssh/known_hosts`.
pub(super) fn own_known_hosts() -> Option<PathBuf> {
    skep_environment::in_home(".ssh/known_hosts")
}

/// Adds the cluster to the store if the file's hosts are that cluster already.
async fn attach_cluster(
    context: &Context,
    home: &Home,
    name: &ClusterName,
    file: &ClusterFile,
    command: &Command,
) -> Result<(), Failure> {
    let found = async {
        let spec = read_hosts(context, file).await?;
        hosts::find_cluster(home, name, &spec, own_known_hosts().as_deref(), context.operation())
            .await
    };
    let existing = match found.await {
        Ok(Some(existing)) => existing,
        Ok(None) => return Ok(()),
        Err(error @ (ClusterError::Guarded { .. } | ClusterError::Host(_))) => {
            return Err(error.into());
        }
        Err(error) if error.is_cancelled() => return Err(error.into()),
        // These check the hosts themselves, and list the problems of all.
        Err(_) if matches!(command, Command::Up(_) | Command::Plan(_) | Command::File(_)) => {
            return Ok(());
        }
        Err(error) => {
            let text = format!("cannot ask the hosts for cluster {name}: {}", one_line(&error));
            context.events.warn("", text);
            return Ok(());
        }
    };
    if let Err(failure) = confirm_keys(context, name, file, &existing).await {
        existing.abandon().await?;
        return Err(failure);
    }
    Ok(existing.attach(context.operation()).await?)
}

/// Asks about host keys that no file confirms. Without a terminal, none is trusted.
async fn confirm_keys(
    context: &Context,
    name: &ClusterName,
    file: &ClusterFile,
    existing: &ExistingCluster,
) -> Result<(), Failure> {
    let unverified = existing.unverified().iter();
    let keys = Vec::from_iter(
        unverified.map(|keys| format!("{} has {}", keys.machine, keys.fingerprint())),
    );
    let question = format!("{}\nTrust these keys of cluster {name}? [y/N] ", keys.join("\n"));
    if keys.is_empty()
        || io::stdin().is_terminal() && ask_yes_no(context, &question).await? == Some(true)
    {
        return Ok(());
    }
    let text = format!("the hosts are cluster {name}, but nothing confirms their keys");
    Err(Failure::preflight(text).listing(keys).with_fix(format!(
        "add `known-hosts = \"skep.{name}.known_hosts\"` at the top of {}, run `skep file pin{}`, and commit both",
        file.path().display(),
        name_option(name)
    )))
}

/// Takes the lock of the command's cluster, if that is shared: for changes without the executor.
pub(super) async fn lock_cluster(context: &Context) -> Result<Option<SharedLock>, Failure> {
    let Some(cluster) = context.own_cluster()? else { return Ok(None) };
    Ok(team::lock_hosts(cluster.home(), &cluster.record().name, context.operation()).await?)
}
