//! Runs a command in a task's container on any machine.

use std::{ffi::OsString, io::IsTerminal as _};

use skep_docker_machine::verbs::{ClusterMachine, machine_access};
use skep_guest::{Command, command::quote};
use skep_machine::System;
use skep_service::Services;
use skep_terminal::session::Console as _;

use super::change::resolve_variables;
use crate::{
    args::service::ExecArgs,
    context::Context,
    failure::{Exit, Failure},
};

/// The default command: nearly every image has this shell.
const SHELL: &str = "sh";

/// Saves its input in a private file, and prints the path. Variables may be secret, so they are not in a command line.
const SAVE_VARIABLES: &str = r#"file=$(mktemp); cat >"$file"; echo "$file""#;

/// Runs its arguments with the file `$0` as descriptor 3, and removes the file.
const PASS_VARIABLES: &str = r#"exec 3<"$0"; rm "$0"; exec "$@""#;

/// Runs its arguments with access to the engine. A colleague only joins the engine's group with their first change.
const REACH_ENGINE: &str = r#"[ -w /var/run/docker.sock ] || set -- sudo -n "$@"; exec "$@""#;

pub(super) fn not_running(task: &str) -> Failure {
    let service = task.split('.').next().unwrap_or(task);
    Failure::new(Exit::NotConverged, format!("{task} has no running task"))
        .with_fix(format!("`skep service ps {service}` shows the reason"))
}

pub(super) async fn exec_in_task(context: &Context, args: &ExecArgs) -> Result<(), Failure> {
    let argv = way_into(context, args).await?;
    context.become_program(&argv, "apt install openssh-client")
}

/// The `ssh` command line that runs a command in a task's container; by default a shell.
pub(in crate::commands) async fn way_into(
    context: &Context,
    args: &ExecArgs,
) -> Result<Vec<OsString>, Failure> {
    let (task, variables) = (&args.task, resolve_variables(context, &args.env)?);
    if variables.iter().any(|variable| variable.contains('\n')) {
        return Err(Failure::usage("a value of --env has several lines"));
    }
    if context.global.engine.is_some() {
        return Err(Failure::usage("--engine gives no access to the swarm's nodes")
            .with_fix("run `docker exec -it CONTAINER sh` on the task's node"));
    }
    let cluster = context.cluster()?;
    let services = Services::new(&context.manager().await?);
    let running =
        services.running(task, &context.cancel).await?.ok_or_else(|| not_running(task))?;
    let mut machines = cluster.record().machines.iter();
    let Some(machine) = machines.find(|own| own.node.as_ref() == Some(&running.node)) else {
        let text =
            format!("{task} runs on node {}, which is not a machine of this cluster", running.node);
        return Err(Failure::failed(text));
    };
    let found = ClusterMachine { machine: machine.clone(), cluster };
    let access = machine_access(context.session(), &found).await?;
    let terminal = args.tty
        || !args.interactive && std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let mut words = begin_exec(context, &found, &variables).await?;
    words.extend((args.interactive || !args.tty).then(|| "-i".into()));
    words.extend(terminal.then(|| "-t".into()));
    words.extend(args.user.iter().map(|user| format!("--user={user}")));
    words.extend(args.workdir.iter().map(|path| format!("--workdir={path}")));
    words.push(running.container);
    words.extend(args.command.iter().cloned().chain(args.command.is_empty().then(|| SHELL.into())));
    let words: Vec<OsString> = words.iter().map(|word| quote(word).into()).collect();
    Ok(access.interactive(terminal && std::io::stdin().is_terminal(), &words)?)
}

/// The first words of the command, which pass it the variables.
async fn begin_exec(
    context: &Context,
    found: &ClusterMachine,
    variables: &[String],
) -> Result<Vec<String>, Failure> {
    let mut words: Vec<String> = vec!["docker".into(), "exec".into()];
    if !variables.is_empty() {
        let save =
            Command::script("passing the variables", SAVE_VARIABLES).stdin(variables.join("\n"));
        let saved = found
            .cluster
            .guest(&found.machine, &context.cancel)
            .await?
            .run(&save, &context.cancel)
            .await?;
        words.splice(..0, ["sh".into(), "-c".into(), PASS_VARIABLES.into(), saved.text()]);
        words.push("--env-file=/dev/fd/3".into());
    }
    if found.machine.system() == System::Found {
        words.splice(..0, ["sh", "-c", REACH_ENGINE, "sh"].map(String::from));
    }
    Ok(words)
}
