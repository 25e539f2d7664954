//! The `skep` command: arguments, input and output, signals, and nothing else.
//!
//! ```
//! let reference = skep_cli::reference::markdown();
//! assert!(reference.contains("skep up"));
//! ```
//!
//! [`run`] reads the command line ([`args`]) and the environment ([`context`]), runs one command
//! and converts its result to output and an exit code ([`failure`]). Standard output is data;
//! progress ([`progress`]), summaries and errors go to standard error.
//!
//! Except for [`run`], the items of this library exist for its tests and examples, and can change in any release.
//!
//! **Never here:** decisions about machines, guests, engines or swarms. Anything useful to other
//! programs belongs in one of the crates below.
//!
//! **Start reading** at [`run`].

mod advice;
pub mod args;
mod commands;
mod completion;
pub mod context;
pub mod input;
pub mod log;
mod ports;
pub mod reference;
mod suggestions;
mod timeouts;

use std::{
    ffi::OsString,
    io::{self, IsTerminal as _, Write as _},
    mem::ManuallyDrop,
    panic,
    process::ExitCode,
    time::Instant,
};

use clap::{CommandFactory, FromArgMatches, error::ErrorKind};
use skep_model::{ClusterName, Event, Events};
use skep_store::Layout;
pub use skep_terminal::{failure, filters, persona, progress, screens, table, visible};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::{
    args::{
        Cli, Command, Outline,
        machine::{DockerMachine, Machine},
        typed::Typed,
        variables::without_empty_variables,
    },
    context::{Context, use_colors},
    failure::{Exit, Failure},
    persona::Persona,
    progress::{Display, Look, Mode, Progress, docker_machine, show, terminal_size},
};

/// Runs the command in `args`, which begins with the program's name, and returns the exit code.
pub fn run(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    explain_panics();
    let args: Vec<OsString> = args.into_iter().collect();
    if let [_, verb, shell, words @ ..] = args.as_slice()
        && verb == completion::VERB
    {
        // The shell may have closed the pipe already.
        let _ = io::stdout().write_all(completion::complete_words(shell, words).as_bytes());
        return exit_code(Exit::Done);
    }
    // Before the command line is read, because some defaults depend on it.
    let scaled = timeouts::apply_variable();
    if let [_, verb, words @ ..] = args.as_slice()
        && verb == context::PORTS_VERB
    {
        return exit_code(ports::open(words).map_or_else(|failure| failure.exit, |()| Exit::Done));
    }
    let logged = log::apply_variables();
    let persona = args.first().map(|program| Persona::of_program(program)).unwrap_or_default();
    let mut cli = match parse_command_line(persona, &args) {
        Ok(cli) => cli,
        Err(error) if persona == Persona::DockerMachine && is_unknown_verb(&error) => {
            let _ = writeln!(io::stderr(), "{}", visible::text(&unknown_verb(&error)));
            return exit_code(Exit::Failed);
        }
        Err(mut error) => {
            suggestions::keep_near(&mut error);
            if persona == Persona::Skep {
                suggestions::name_nouns(&mut error, &args);
            }
            // Requested help and versions go to standard output; other messages are usage errors.
            print_usage(&error);
            return if error.use_stderr() { exit_code(Exit::Usage) } else { exit_code(Exit::Done) };
        }
    };
    let deprecated = args::deprecated::migrate_probe_requests(&mut cli, &args, cluster_exists);
    let mut warnings = args::repeated::describe_dropped_values(&cli.global.typed.command, &args);
    warnings.extend(deprecated);
    let terminal = io::stderr().is_terminal() && !context::is_dumb_terminal();
    let colors = use_colors(cli.global.color, terminal);
    let json = cli.global.progress == Progress::Json;
    let completed = scaled.and(logged).and_then(|()| cli.global.complete());
    let command_line = command_line(persona, &args);
    match completed
        .and_then(|()| run_command(cli, persona, command_line, warnings, terminal, colors))
    {
        Ok(code) => code,
        Err(failure) => {
            tracing::info!("the command has failed with exit code {}", failure.exit as u8);
            // If standard error is closed, the exit code still shows it.
            let text = if json { failure.to_json() } else { failure.render(persona, colors) };
            let _ = io::stderr().lock().write_all(text.as_bytes());
            exit_code(failure.exit)
        }
    }
}

/// Adds to the message of a panic what its reader can do about it.
fn explain_panics() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        print(info);
        let _ = writeln!(io::stderr(), "  fix: {}", failure::REPORT);
    }));
}

/// Whether the command line's store has a cluster.
fn cluster_exists(cli: &Cli, name: &ClusterName) -> bool {
    let mut global = cli.global.clone();
    global.name = None;
    // Ignore environment errors here; the command reports them.
    let _ = global.complete();
    global.root().is_some_and(|root| Layout::new(root).cluster(name).directory().exists())
}

/// Prints clap's message, in color unless it contains control characters from the command line or
/// the environment.
fn print_usage(error: &clap::Error) {
    let said = error.render();
    let plain = visible::without_colors(&said.ansi().to_string());
    match visible::text(&plain) {
        std::borrow::Cow::Borrowed(_) => drop(error.print()),
        std::borrow::Cow::Owned(shown) => drop(io::stderr().lock().write_all(shown.as_bytes())),
    }
}

/// Parses the command line, as skep or docker-machine.
fn parse_command_line(persona: Persona, args: &[OsString]) -> Result<Cli, clap::Error> {
    if persona == Persona::Skep {
        let parse = |args: &[OsString]| parse_with_docker_rules::<Cli>(args, Outline::command);
        let args = args::deprecated::separate_run_command(args, |words| Some(parse(words).ok()?.0));
        let (mut cli, typed) = parse(&args)?;
        cli.global.typed = typed;
        return Ok(cli);
    }
    let (DockerMachine { mut global, old, verb }, typed) =
        parse_with_docker_rules(args, DockerMachine::command)?;
    global.typed = typed;
    global.home = global.home.or_else(|| context::docker_machine_store(old.storage_path));
    let verb = match verb {
        _ if old.version => Machine::Version { machine: Vec::new() },
        Some(verb) => verb,
        None => {
            // Treated like requested help.
            let asked = [OsString::from(persona.name()), "-h".into()];
            parse_with_docker_rules::<DockerMachine>(&asked, DockerMachine::command)?;
            return Err(clap::Error::new(ErrorKind::MissingSubcommand));
        }
    };
    Ok(Cli { global, command: Command::Machine(verb) })
}

/// As [`Parser::try_parse_from`](clap::Parser::try_parse_from), with docker's rules, and without
/// empty environment variables, which count as unset. `outline` is a definition of `T` that may defer its verbs.
fn parse_with_docker_rules<T: CommandFactory + FromArgMatches>(
    args: &[OsString],
    outline: fn() -> clap::Command,
) -> Result<(T, Typed), clap::Error> {
    let command = || without_empty_variables(T::command());
    let outline = || without_empty_variables(outline());
    // Freeing the tree would take a tenth of a short command.
    let matches_of = |tree: clap::Command| ManuallyDrop::new(tree).try_get_matches_from_mut(args);
    // Each reading of the whole tree takes as long as a short command.
    if let Some(words) = args::help::help_target(args) {
        let tree = if words.is_empty() { outline() } else { command() };
        match matches_of(args::help::arrange_one(tree, &words)) {
            Err(error) if error.kind() == ErrorKind::DisplayHelp => return Err(error),
            _ => {}
        }
    }
    let mut matches = match matches_of(args::docker::reads_named(outline(), args)) {
        Ok(matches) => matches,
        Err(error) if error.kind() == ErrorKind::DisplayVersion => return Err(error),
        Err(error) => {
            let shown = args::help::arrange(command());
            let plain = shown.clone().try_get_matches_from(args).err();
            let plain = plain.filter(|plain| plain.kind() == error.kind());
            let other = || args::docker::with_docker_rules(shown).try_get_matches_from(args).err();
            return Err(plain.or_else(other).unwrap_or(error));
        }
    };
    timeouts::apply_option(&matches);
    log::note_command(&matches);
    let typed = Typed::read(&matches);
    let parsed =
        T::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command()))?;
    Ok((parsed, typed))
}

fn is_unknown_verb(error: &clap::Error) -> bool {
    error.kind() == ErrorKind::InvalidSubcommand
}

/// docker-machine's message for an unknown command.
fn unknown_verb(error: &clap::Error) -> String {
    use clap::error::{ContextKind, ContextValue};
    let verb = match error.get(ContextKind::InvalidSubcommand) {
        Some(ContextValue::String(verb)) => verb.as_str(),
        _ => "",
    };
    format!(
        "docker-machine: '{verb}' is not a docker-machine command. See 'docker-machine --help'."
    )
}

fn exit_code(exit: Exit) -> ExitCode {
    ExitCode::from(exit as u8)
}

/// The command line for messages, with the program's name instead of its path.
fn command_line(persona: Persona, args: &[OsString]) -> String {
    let words = args.iter().skip(1).map(|arg| arg.to_string_lossy().into_owned());
    std::iter::once(persona.name().to_owned()).chain(words).collect::<Vec<_>>().join(" ")
}

fn run_command(
    cli: Cli,
    persona: Persona,
    command_line: String,
    warnings: Vec<String>,
    terminal: bool,
    colors: bool,
) -> Result<ExitCode, Failure> {
    let look = Look { colors, size: || terminal_size(io::stderr()) };
    // docker-machine prints steps on standard output, among its messages and in their order.
    let on_stdout = persona == Persona::DockerMachine
        && cli.global.progress == Progress::Auto
        && commands::tells_steps(&cli.command);
    let mode = match cli.global.progress.mode(terminal) {
        Mode::Live | Mode::Plain if persona == Persona::DockerMachine && !on_stdout => Mode::None,
        // The live view would draw over the logs.
        Mode::Live if matches!(&cli.command, Command::Up(up) if up.watch) => Mode::Plain,
        Mode::Live if log::is_on_stderr() => Mode::Plain,
        mode => mode,
    };
    let mut display = Display::new(mode, look, io::stderr(), Instant::now())
        .with_advice(|text, advice| advice::append_advice(text, advice, Persona::Skep));
    if let Some(root) = cli.global.root() {
        display = display.with_times(Layout::new(root).times());
    }
    let shown = show(display)?;
    let events = if on_stdout { print_as_docker_machine() } else { shown.events() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let cancel = CancellationToken::new();
    let mut context =
        Context::new(persona, cli.global, events, cancel.clone(), command_line, Some(&cli.command));
    context.display = shown.control();
    for text in warnings {
        context.events.warn("", text);
    }
    let ended = runtime.block_on(async {
        let command = Box::pin(commands::run(&context, cli.command));
        tokio::select! {
            biased;
            ended = timeouts::run_within(context.global.typed.timeout, &cancel, command) => ended,
            () = handle_signals(&cancel) => Err(Failure::new(Exit::Interrupted, "interrupted twice")
                .with_fix("run the command again to resume")),
        }
    });
    // A blocked thread (a lock, a slow disk) must not keep an interrupted command alive.
    runtime.shutdown_background();
    for notice in skep_store::kept::notices() {
        context.events.warn("", notice);
    }
    shown.finish();
    let _ = io::stderr().lock().write_all(context.closing().as_bytes());
    ended.map(|()| context.exit_code.into_inner().into())
}

/// Returns events that are printed on standard output. Only warnings about the swarm go to standard error.
fn print_as_docker_machine() -> Events {
    let waits = docker_machine::SwarmWaits::default();
    Events::new(move |event| {
        let line = docker_machine::event_line(&progress::append_advice(&event, |text, advice| {
            advice::append_advice(text, advice, Persona::DockerMachine)
        }));
        // A closed stream must not stop the work.
        let _ = match (waits.note(&event), event) {
            (false, _) => io::stdout().write_all(line.as_bytes()),
            (true, Event::Warning { .. }) => io::stderr().write_all(line.as_bytes()),
            (true, _) => Ok(()),
        };
    })
}

/// The first signal requests a clean shutdown, the second exits immediately.
async fn handle_signals(cancel: &CancellationToken) {
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return std::future::pending().await;
    };
    // SIGHUP: the terminal was closed, or its connection lost. Check for `nohup` before installing a handler.
    let outlives_terminal = skep_process::platform::is_hangup_ignored().await;
    let mut hangup = if outlives_terminal { None } else { signal(SignalKind::hangup()).ok() };
    let hung_up = async |hangup: &mut Option<Signal>| match hangup {
        Some(hangup) => hangup.recv().await,
        None => std::future::pending().await,
    };
    for _ in 0..2 {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hung_up(&mut hangup) => {}
        }
        cancel.cancel();
    }
}
