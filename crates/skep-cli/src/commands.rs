//! The commands: each calls the libraries and prints the result.

mod alert;
mod backup;
mod cert;
mod clone;
mod clusters;
mod confirmation;
mod console;
mod dashboard;
mod doctor;
mod dry_run;
mod encrypted;
mod file;
mod image;
mod inspect;
mod job;
mod keys;
mod lifecycle;
mod live;
mod machine_options;
mod mistaken;
mod network;
mod node;
mod objects;
mod os;
mod registry;
mod replacement;
mod requests;
mod service;
mod snapshot;
mod stack;
mod standby;
mod status;
mod support;
mod swarm;
mod team;
mod top;
mod ui;
mod upgrade;
mod version;
mod volume;
mod watch;

use std::io::{self, IsTerminal as _, Write as _};

use clap::CommandFactory;
use skep_cluster::{Cluster, Home, machines::standby::StandbyMode};
use skep_docker_machine::{shell, verbs};
use skep_model::ClusterName;
use skep_process::Program;
use skep_terminal::session::to_document;

use crate::{
    advice::note_command,
    args::{Cli, Command, format::TemplateListing},
    context::{self, Context},
    failure::Failure,
    screens::list::List,
    visible,
};

/// Runs one command.
///
/// # Errors
/// A [`Failure`] with the exit code.
pub(crate) async fn run(context: &Context, command: Command) -> Result<(), Failure> {
    note_command(&context.selection.options().command_line, &context.global, &command);
    Box::pin(team::prepare_store(context, &command)).await?;
    match Box::pin(dispatch(context, command)).await {
        Ok(()) => Ok(()),
        Err(failure) => Err(Box::pin(mistaken::explain_names(context, failure)).await),
    }
}

async fn dispatch(context: &Context, command: Command) -> Result<(), Failure> {
    match command {
        Command::Up(args) if args.watch => Box::pin(watch::run(context, &args)).await,
        Command::Up(args) => lifecycle::up(context, args).await,
        Command::Plan(args) => file::show_plan(context, &args).await,
        Command::File(command) => file::run(context, command).await,
        Command::Down(args) => lifecycle::down(context, &args).await,
        Command::Stop(dry) => standby::stop_cluster(context, StandbyMode::Stopped, dry).await,
        Command::Backup(verb) => Box::pin(backup::run(context, verb)).await,
        Command::Snapshot(command) => snapshot::run(context, command).await,
        Command::Clone(args) => clone::run(context, args).await,
        Command::Suspend(dry) => standby::stop_cluster(context, StandbyMode::Suspended, dry).await,
        Command::Start(args) | Command::Resume(args) => {
            standby::start_cluster(context, &args).await
        }
        Command::Status(args) => status::run(context, args).await,
        Command::Upgrade(args) => Box::pin(upgrade::run(context, &args)).await,
        Command::Top(args) => Box::pin(top::run(context, &args)).await,
        Command::Requests(args) => Box::pin(requests::run(context, &args)).await,
        Command::Ui => ui::run(context).await,
        Command::Dashboard(args) => dashboard::run(context, &args).await,
        Command::Ls(listing) => clusters::ls(context, listing).await,
        Command::Use { chosen } => clusters::set_default(context, &chosen),
        Command::Ssh(args) => verbs::ssh(context.session(), &args).await,
        Command::Logs { machine } => verbs::logs(context.session(), machine.as_deref()).await,
        Command::Doctor(args) => doctor::run(context, &args).await,
        Command::Env(args) => verbs::print_env(context.session(), &args).await,
        Command::ShellInit { shell } => verbs::shell_init(context.session(), shell.as_deref()),
        Command::Machine(verb) => verbs::run(context.session(), verb).await,
        Command::Cert(command) => cert::run(context, command).await,
        Command::Swarm(command) => swarm::run(context, command).await,
        Command::Node(command) => node::run(context, command).await,
        Command::Service(command) => Box::pin(service::run(context, command)).await,
        Command::Secret(command) => objects::run_secret(context, command).await,
        Command::Config(command) => objects::run_config(context, command).await,
        Command::Alert(verb) => Box::pin(alert::run(context, verb)).await,
        Command::Job(verb) => job::run(context, verb).await,
        Command::Network(command) => network::run(context, command).await,
        Command::Stack(command) => Box::pin(stack::run(context, command)).await,
        Command::Volume(verb) => Box::pin(volume::run(context, verb)).await,
        Command::Registry(command) => registry::run(context, command).await,
        Command::Image(command) => image::run(context, command).await,
        Command::Version { format } => version::run(context, &format.unwrap_or_default()).await,
        Command::Os(command) => os::run(context, command).await,
        Command::Support(args) => support::create_archive(context, &args).await,
        Command::Completions { shell } => hand_on(&completion_script(shell)),
        Command::Man { dir: Some(dir) } => {
            std::fs::create_dir_all(&dir)?;
            Ok(clap_mangen::generate_to(Cli::command(), dir)?)
        }
        Command::Man { dir: None } => {
            let mut text = Vec::new();
            clap_mangen::Man::new(Cli::command()).render(&mut text)?;
            hand_on(&String::from_utf8_lossy(&text))
        }
    }
}

/// A completion function that queries skep, or a static script for shells without support for one.
fn completion_script(shell: clap_complete::Shell) -> String {
    let own = shell.to_string().parse().ok();
    let another = context::has_other_docker_machine();
    own.and_then(|own| shell::completion_function(own, another)).unwrap_or_else(|| {
        let mut text = Vec::new();
        clap_complete::generate(shell, &mut Cli::command(), "skep", &mut text);
        String::from_utf8_lossy(&text).into_owned()
    })
}

/// Whether docker-machine's progress goes to standard output. It does not if the command prints
/// data there.
pub(crate) fn tells_steps(command: &Command) -> bool {
    matches!(command, Command::Machine(verb) if verbs::is_mutating(verb))
}

/// This program, to run other commands on the same store and cluster.
fn this_program(home: &Home, cluster: Option<&Cluster>) -> io::Result<Program> {
    let skep = Program::new(std::env::current_exe()?).env("SKEP_HOME", &home.settings().root);
    Ok(match cluster {
        Some(cluster) => with_cluster(skep, &cluster.record().name),
        None => skep,
    })
}

/// Selects a cluster. An inherited SKEP_ENGINE would take precedence.
fn with_cluster(skep: Program, name: &ClusterName) -> Program {
    skep.env("SKEP_CLUSTER", name.as_str()).env_remove("SKEP_ENGINE")
}

/// Prints text to standard output. Control characters are escaped, even if it is not a terminal.
pub(crate) fn print_text(text: &str) -> Result<(), Failure> {
    write_stdout(visible::text(text).as_bytes())
}

/// Prints data for other programs to standard output: template output, shell commands. Unchanged,
/// except on a terminal, where control characters are escaped.
pub(crate) fn hand_on(text: &str) -> Result<(), Failure> {
    if io::stdout().is_terminal() { print_text(text) } else { write_stdout(text.as_bytes()) }
}

/// A closed pipe (`| head`) is not an error.
fn write_stdout(bytes: &[u8]) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => Err(Failure::failed(format!("cannot write to standard output: {error}"))),
        Ok(()) => Ok(()),
    }
}

/// Prints one item per line, for `-q`.
pub(crate) fn print_lines(
    items: impl IntoIterator<Item = impl std::fmt::Display>,
) -> Result<(), Failure> {
    print_text(&items.into_iter().map(|item| format!("{item}\n")).collect::<String>())
}

/// Prints a list that docker has, too: a JSON document for `json`, else lines in docker's formats.
pub(crate) fn print_list<Row>(
    list: &List,
    how: &TemplateListing,
    rows: &[Row],
    fields: impl FnMut(&Row) -> serde_json::Value,
    json: impl FnMut(&Row) -> serde_json::Value,
) -> Result<(), Failure> {
    let lines: Vec<_> = rows.iter().map(fields).collect();
    match list.text(&how.format, how.quiet, &lines)? {
        Some(text) => hand_on(&text),
        None => print_json(list.name, rows.iter().map(json).collect::<Vec<_>>()),
    }
}

/// Prints a JSON document with its schema and a list under `name`.
pub(crate) fn print_json(name: &str, list: impl serde::Serialize) -> Result<(), Failure> {
    print_json_with(serde_json::json!({ name: list }))
}

/// Prints a JSON object with `schema` as its first key.
pub(crate) fn print_json_with(fields: serde_json::Value) -> Result<(), Failure> {
    print_text(&to_document(fields))
}

#[cfg(test)]
mod tests {
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test]
    async fn an_inherited_engine_does_not_replace_the_selected_cluster() {
        let inherited = Program::new("env").env("SKEP_ENGINE", "unix:///nowhere");
        let program = with_cluster(inherited, &"lab".parse().unwrap());
        let seen = program.run(&CancellationToken::new()).await.unwrap().text();
        assert!(seen.contains("SKEP_CLUSTER=lab") && !seen.contains("SKEP_ENGINE"), "{seen}");
    }
}
