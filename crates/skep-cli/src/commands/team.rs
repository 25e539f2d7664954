//! What precedes a command: its cluster's file and store are selected, and a cluster of existing hosts is added to the store or
//! refreshed.

use std::{
    io::{self, IsTerminal as _},
    path::PathBuf,
};

use skep_cluster::{
    Home,
    change::{Consent, Question},
    file::{self, ClusterFile},
    hosts,
};
use skep_machine::DriverKind;
use skep_model::ClusterName;

use super::confirmation::{ask_yes_no, with_questions};
use crate::{
    args::{Command, file::File},
    cluster_name::{find_file, find_own_file, name_option, select_file},
    context::Context,
    failure::{Failure, one_line},
    persona::Persona,
};

pub(super) async fn prepare_store(context: &Context, command: &Command) -> Result<(), Failure> {
    let is_local = context.global.engine_is_typed || context.persona == Persona::DockerMachine;
    if !is_local && uses_cluster(command) {
        open_cluster(context, command).await?;
    }
    // A colleague's store only learns from the hosts which file the cluster is from.
    if let Some(name) = &context.global.name {
        select_file(find_own_file(name, || context.existing_home()));
    }
    Ok(())
}

async fn open_cluster(context: &Context, command: &Command) -> Result<(), Failure> {
    // The command reports an invalid file.
    let read = |path: Option<PathBuf>| ClusterFile::read(path?).ok();
    let typed = typed_file(command);
    let of_typed = read(typed.clone()).and_then(|file| file.content().name.clone());
    let name =
        context.global.typed_name().cloned().or(of_typed).or_else(|| context.peek_cluster_name());
    let Some(name) = name else { return Ok(()) };
    let own = || find_own_file(&name, || context.existing_home());
    let file = read(typed.or_else(|| {
        if context.global.name.is_some() {
            own().or_else(find_file)
        } else {
            find_file().or_else(own)
        }
    }));
    let has_hosts =
        file.as_ref().is_some_and(|file| file.content().driver == Some(DriverKind::Ssh));
    let Some(home) = (if has_hosts { Some(context.home()?) } else { context.existing_home() })
    else {
        return Ok(());
    };
    let store = match &file {
        Some(file) => {
            Box::pin(hosts::select_store(&home, &name, file, context.user(), context.operation()))
                .await
        }
        None => hosts::find_store(&home, &name),
    };
    let store = match store {
        Ok(store) => store,
        // A command that needs the cluster meets this again.
        Err(_) if hosts::find_store(&home, &name).is_err() && !has_hosts => return Ok(()),
        Err(_) if matches!(command, Command::Ls(_) | Command::Version { .. }) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    context.select_store(&name, &home, &store);
    attach_cluster(context, &store, &name, file.as_ref(), command).await
}

async fn attach_cluster(
    context: &Context,
    home: &Home,
    name: &ClusterName,
    file: Option<&ClusterFile>,
    command: &Command,
) -> Result<(), Failure> {
    let ask = async |question| confirm_keys(context, name, file, question).await;
    let attach = async |consent| {
        hosts::attach(home, name, file, context.user(), &consent, context.operation()).await
    };
    // These check the hosts themselves, and list the problems of all.
    let checks_hosts = matches!(command, Command::Up(_) | Command::Plan(_) | Command::File(_));
    if let Some(error) =
        with_questions(Consent::default(), ask, attach).await??.filter(|_| !checks_hosts)
    {
        context
            .events
            .warn("", format!("cannot ask the hosts for cluster {name}: {}", one_line(&error)));
    }
    Ok(())
}

fn uses_cluster(command: &Command) -> bool {
    match command {
        Command::File(File::Init { from_cluster: true, .. }) => true,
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
        _ => None,
    }
}

/// Asks about host keys that no file confirms. Without a terminal, none is trusted.
async fn confirm_keys(
    context: &Context,
    name: &ClusterName,
    file: Option<&ClusterFile>,
    question: Question,
) -> Result<bool, Failure> {
    let keys = question.host_keys.iter();
    let keys =
        Vec::from_iter(keys.map(|keys| format!("{} has {}", keys.machine, keys.fingerprint())));
    let question = format!("{}\nTrust these keys of cluster {name}? [y/N] ", keys.join("\n"));
    if io::stdin().is_terminal() && ask_yes_no(context, &question).await? == Some(true) {
        return Ok(true);
    }
    let text = format!("the hosts are cluster {name}, but nothing confirms their keys");
    Err(Failure::preflight(text).listing(keys).with_fix(format!(
        "add `known-hosts = \"skep.{name}.known_hosts\"` at the top of {}, run `skep file pin{}`, and commit both",
        file.map_or(file::NAME.as_ref(), ClusterFile::path).display(),
        name_option(name)
    )))
}
