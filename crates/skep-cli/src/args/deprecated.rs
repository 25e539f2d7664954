//! Command lines of earlier releases that mean something else now.

use std::ffi::OsString;

use skep_model::ClusterName;

use super::{Cli, Command, service::Service};

/// `skep service probe -n 4` sent four requests once; `-n` is the cluster everywhere now. Where there is no cluster of
/// that name it still does, and what to write instead is returned.
pub(crate) fn migrate_probe_requests(
    cli: &mut Cli,
    args: &[OsString],
    exists: impl Fn(&Cli, &ClusterName) -> bool,
) -> Option<String> {
    let name = cli.global.name.clone()?;
    let requests = name.as_str().parse().ok().filter(|requests| *requests > 0)?;
    let is_long = |arg: &OsString| {
        arg.to_str().is_some_and(|arg| arg.starts_with("--name") || arg.starts_with("--cluster"))
    };
    if args.iter().any(is_long) || exists(cli, &name) {
        return None;
    }
    let Command::Service(Service::Probe(probe)) = &mut cli.command else { return None };
    probe.requests = requests;
    cli.global.name = None;
    Some(format!("`-n {requests}` is deprecated here: use --requests {requests}"))
}

/// In `skep service run web -t`, the `-t` belongs to the task's command, although `run` has such a flag. Returns the
/// arguments with `--` before such a word. `parse` reads a part of the command line.
pub(crate) fn separate_run_command(
    args: &[OsString],
    parse: impl Fn(&[OsString]) -> Option<Cli>,
) -> Vec<OsString> {
    let is_flag_of_run = |word: &str| match word.strip_prefix("--") {
        Some(long) => {
            matches!(long.split('=').next(), Some("interactive" | "tty" | "env" | "detach"))
        }
        None => word.starts_with('-') && word.contains(['i', 't', 'e', 'd']),
    };
    let ends_with_service = |words: &[OsString]| {
        let command = parse(words).map(|cli| cli.command);
        matches!(command, Some(Command::Service(Service::Run(run))) if run.command.is_empty())
    };
    let words = args.iter().enumerate().take_while(|(_, word)| *word != "--");
    let first = words.skip_while(|(_, word)| *word != "run").find(|(index, word)| {
        word.to_str().is_some_and(is_flag_of_run) && ends_with_service(&args[..*index])
    });
    let mut args = args.to_vec();
    if let Some((index, _)) = first {
        args.insert(index, "--".into());
    }
    args
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[test]
    fn the_flags_of_run_end_at_the_service() {
        for (line, tty, command) in [
            ("web -t", false, "-t"),
            ("web --timeout 5s --env=a -n lab", false, "--env=a -n lab"),
            ("web -- -t", false, "-t"),
            ("-it -e A web -e", true, "-e"),
            ("-t web ls -d", true, "ls -d"),
        ] {
            let args =
                Vec::from_iter(format!("skep service run {line}").split(' ').map(OsString::from));
            let args = separate_run_command(&args, |words| Cli::try_parse_from(words).ok());
            let Command::Service(Service::Run(run)) = Cli::try_parse_from(args).unwrap().command
            else {
                panic!("{line}")
            };
            assert_eq!((run.tty, run.command.join(" ")), (tty, command.into()), "{line}");
        }
    }
}
