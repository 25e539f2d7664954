//! What precedes a command: its cluster's file and store are selected, and a cluster of existing hosts is added to the store or
//! refreshed.

use std::{
    io::{self, IsTerminal as _},
    path::Path,
};

use skep_cluster::{
    change::{Consent, Question},
    file::{self, ClusterFile},
    hosts,
};
use skep_environment::selection::{Attachment, SelectionError};
use skep_model::ClusterName;

use super::confirmation::{ask_yes_no, with_questions};
use crate::args::node::Node;
use crate::{
    advice::name_option,
    args::{Command, file::File, objects::Secret},
    context::Context,
    failure::{Failure, one_line},
    persona::Persona,
};

pub(super) async fn prepare_store(context: &Context, command: &Command) -> Result<(), Failure> {
    let is_local = context.global.engine_is_typed || context.persona == Persona::DockerMachine;
    if !is_local && uses_cluster(command) {
        match context.selection.select_store(typed_file(command), context.operation()).await {
            Ok(Some(attachment)) => attach_cluster(context, &attachment, command).await?,
            Ok(None) => {}
            Err(SelectionError::Cluster(_))
                if matches!(command, Command::Ls(_) | Command::Version { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    context.selection.select_own_file();
    Ok(())
}

async fn attach_cluster(
    context: &Context,
    Attachment { home, name, file }: &Attachment,
    command: &Command,
) -> Result<(), Failure> {
    let file = file.as_ref();
    let ask = async |question| confirm_keys(context, name, file, question).await;
    let attach = async |consent| {
        hosts::attach(home, name, file, context.selection.user(), &consent, context.operation())
            .await
    };
    // These check the hosts themselves, and list the problems of all.
    let checks_hosts = matches!(command, Command::Up(_) | Command::Plan(_) | Command::File(_));
    let attached = with_questions(Consent::default(), ask, attach).await?;
    // A replacement asks again, without the hosts that it replaces.
    if matches!(command, Command::Node(Node::Replace(_))) && !home.has_cluster(name) {
        return Ok(());
    }
    if let Some(error) = attached?.filter(|_| !checks_hosts) {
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
        | Command::Secret(Secret::File(_))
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
fn typed_file(command: &Command) -> Option<&Path> {
    match command {
        Command::Up(up) => up.which.file.as_deref(),
        Command::Plan(plan) => plan.which.file.as_deref(),
        Command::Upgrade(upgrade) => upgrade.which.file.as_deref(),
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
