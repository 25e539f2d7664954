//! Flags are alike in all commands.

use std::os::unix::net::UnixListener;

use clap::{Arg, Command, CommandFactory as _};
use skep_cli::args::{Cli, tree::all_commands};
use skep_tests::Lab;

/// Returns the commands that can be run, each with its name: `node ls`.
pub(crate) fn list_commands() -> Vec<(String, Command)> {
    let all = all_commands(Cli::command()).into_iter().filter(|(_, one)| !one.has_subcommands());
    all.map(|(path, one)| (path.replacen("skep ", "", 1), one)).collect()
}

fn find_long<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    let has_name =
        |arg: &&Arg| arg.get_long_and_visible_aliases().is_some_and(|all| all.contains(&name));
    command.get_arguments().find(has_name)
}

fn find_short(command: &Command, letter: char) -> Option<&Arg> {
    let has_letter =
        |arg: &&Arg| arg.get_short_and_visible_aliases().is_some_and(|all| all.contains(&letter));
    command.get_arguments().find(has_letter)
}

#[test]
fn short_and_long_forms_come_together() {
    let pairs = [('y', "yes"), ('q', "quiet"), ('d', "detach"), ('f', "force"), ('a', "all")];
    for (name, command) in list_commands() {
        for arg in command.get_arguments().filter(|arg| arg.get_short().is_some()) {
            assert!(arg.get_long().is_some(), "{name}: {arg} has no long form");
        }
        for (short, long) in pairs {
            let of_long = find_long(&command, long);
            // The other letters have several meanings, and `service update` has exactly docker's flags.
            if "yq".contains(short)
                || of_long.is_some() && (&*name, long) != ("service update", "force")
            {
                assert!(find_short(&command, short) == of_long, "{name}: -{short} is not --{long}");
            }
        }
    }
}

#[test]
fn every_confirmation_is_skipped_with_yes() {
    let asking = "up, down, upgrade, snapshot restore, machine rm, machine regenerate-certs, swarm restore, \
        swarm recover, network prune, volume prune, image prune, registry rm";
    for (name, command) in list_commands() {
        let mut helps = command.get_arguments().filter_map(Arg::get_help);
        let asks = asking.split(", ").any(|one| one == name)
            || helps.any(|help| help.to_string().contains("confirmation"));
        assert_eq!(find_long(&command, "yes").is_some(), asks, "{name}");
    }
}

#[test]
fn equal_verbs_have_equal_flags_and_aliases() {
    for (name, command) in list_commands() {
        let (flags, alias): (&[&str], _) = match command.get_name() {
            "ls" => (&["format", "quiet"], Some("list")),
            "ps" | "services" | "versions" | "history" => (&["format", "quiet"], None),
            "inspect" => (&["format"], None),
            "rm" => (&[], Some("remove")),
            _ => continue,
        };
        for flag in flags {
            assert!(find_long(&command, flag).is_some(), "{name} lacks --{flag}");
        }
        // docker-machine rejects these aliases.
        if let Some(alias) = alias.filter(|_| !name.starts_with("machine ")) {
            assert!(command.get_all_aliases().any(|one| one == alias), "{name} lacks {alias}");
        }
    }
}

#[test]
fn every_command_that_waits_has_a_timeout() {
    // These nouns, verbs and commands only read, send single requests, or run until the user ends them.
    let exempt = "file, secret, config, network, ls, ps, inspect, status, logs, env, ssh, version, versions, plan, ui, \
        use, doctor, support, shell-init, completions, man, machine ip, machine url, machine mount, machine scp, \
        cert verify, service exec, service forward, service rm, stack services, stack history, os rm, \
        top, requests, alert";
    for (name, command) in list_commands() {
        let is_exempt =
            exempt.split(", ").any(|one| one == name || name.split(' ').any(|word| word == one));
        assert!(is_exempt || find_long(&command, "timeout").is_some(), "{name} lacks --timeout");
    }
}

#[test]
fn a_timeout_ends_the_wait_for_a_silent_engine() {
    let lab = Lab::without_machines();
    let socket = lab.runtime().join("silent.sock");
    let _silent = UnixListener::bind(&socket).unwrap();
    for words in ["node promote a", "swarm ca --rotate", "volume move a b"] {
        let run = lab.bare(words.split(' ')).args(["--timeout", "200ms"]);
        let run = run.env("SKEP_ENGINE", format!("unix://{}", socket.display()));
        run.exits(5).says("timed out after 200ms").says("with a longer --timeout");
    }
}
