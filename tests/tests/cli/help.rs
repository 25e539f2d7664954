//! Snapshots of all help texts.

use std::collections::BTreeSet;

use skep_cli::args::help;
use skep_tests::Lab;

/// All commands.
const COMMANDS: &[&str] = &[
    "",
    "up",
    "down",
    "stop",
    "start",
    "suspend",
    "resume",
    "clone",
    "upgrade",
    "backup",
    "backup ls",
    "backup now",
    "backup restore",
    "snapshot",
    "snapshot ls",
    "snapshot restore",
    "snapshot rm",
    "snapshot save",
    "status",
    "ls",
    "use",
    "ssh",
    "logs",
    "doctor",
    "support",
    "env",
    "shell-init",
    "version",
    "completions",
    "man",
    "machine",
    "machine active",
    "machine config",
    "machine create",
    "machine inspect",
    "machine ls",
    "machine mount",
    "machine provision",
    "machine regenerate-certs",
    "machine rm",
    "machine scp",
    "machine status",
    "machine upgrade",
    "machine url",
    "machine version",
    "machine import",
    "machine ip",
    "machine ssh",
    "machine start",
    "machine stop",
    "machine restart",
    "machine kill",
    "machine env",
    "cert",
    "cert install",
    "cert ls",
    "cert verify",
    "cert rm",
    "cert revoke",
    "swarm",
    "swarm init",
    "swarm join",
    "swarm join-token",
    "swarm leave",
    "swarm status",
    "swarm unlock",
    "swarm unlock-key",
    "swarm update",
    "swarm ca",
    "swarm backup",
    "swarm restore",
    "swarm recover",
    "node",
    "node ls",
    "node inspect",
    "node ps",
    "node update",
    "node drain",
    "node activate",
    "node promote",
    "node demote",
    "node replace",
    "node rm",
    "service",
    "service create",
    "service ls",
    "service inspect",
    "service ps",
    "service scale",
    "service update",
    "service rollback",
    "service rebalance",
    "service watch",
    "service logs",
    "service exec",
    "service restart",
    "service run",
    "service cp",
    "service forward",
    "service probe",
    "service rm",
    "secret",
    "secret create",
    "secret ls",
    "secret inspect",
    "secret rm",
    "secret edit",
    "secret encrypt",
    "secret decrypt",
    "secret recipients",
    "config",
    "config create",
    "config ls",
    "config inspect",
    "config rm",
    "network",
    "network create",
    "network ls",
    "network inspect",
    "network connect",
    "network disconnect",
    "network prune",
    "network rm",
    "stack",
    "stack deploy",
    "stack config",
    "stack ls",
    "stack ps",
    "stack services",
    "stack logs",
    "stack history",
    "stack rollback",
    "stack rm",
    "job",
    "job ls",
    "volume",
    "volume ls",
    "volume inspect",
    "volume rm",
    "volume prune",
    "volume copy",
    "volume move",
    "volume export",
    "volume import",
    "image",
    "top",
    "requests",
    "alert",
    "alert test",
    "ui",
    "dashboard",
    "plan",
    "file",
    "file init",
    "file show",
    "file validate",
    "file schema",
    "image load",
    "image ls",
    "image pull",
    "image rm",
    "image prune",
    "registry",
    "registry create",
    "registry ls",
    "registry push",
    "registry rm",
    "os",
    "os build",
    "os ls",
    "os versions",
    "os export",
    "os import",
    "os rm",
];

#[test]
fn every_command_says_how_it_is_used() {
    let lab = Lab::without_machines();
    for command in COMMANDS {
        let words = command.split_whitespace().chain(["-h"]);
        let ran = lab.bare(words).succeeds();
        assert_eq!(ran.stderr, "", "help is data: {ran}");
        assert!(!ran.stdout.contains("Global options:"), "`{command}` repeats the global options");
        let name = format!("skep {command}").trim_end().replace([' ', '-'], "_");
        // The last line is the same everywhere.
        let own = ran.stdout.trim_end().strip_suffix(help::POINTER);
        insta::assert_snapshot!(name, own.expect("help ends with where more is").trim_end());
    }
    let all = lab.bare(["up", "--help"]).succeeds();
    let (_, global) =
        all.stdout.split_once("\nGlobal options:\n").expect("--help has the global options");
    insta::assert_snapshot!("global_options", global.trim_end());
    assert!(!lab.store().exists(), "help made a store");
}

#[test]
fn no_command_is_forgotten_here() {
    let lab = Lab::without_machines();
    let is_group =
        |name: &&str| !name.contains(' ') && COMMANDS.contains(&format!("{name} ls").as_str());
    for group in COMMANDS.iter().copied().filter(is_group).chain(["", "swarm"]) {
        let ran = lab.bare(group.split_whitespace().chain(["-h"])).succeeds();
        let listed = ran.stdout.lines().skip(3).take_while(|line| *line != "Options:");
        // A text too long for its line continues on the next, indented.
        let first = |line: &'_ str| Some(line.strip_prefix("  ")?.split(' ').next()?.to_owned());
        let names: BTreeSet<_> = listed
            .filter_map(first)
            .filter(|name| !["", "help"].contains(&name.as_str()))
            .collect();
        let with_snapshot: BTreeSet<_> = COMMANDS
            .iter()
            .map(|command| command.rsplit_once(' ').unwrap_or(("", command)))
            .filter(|(parent, name)| *parent == group && !name.is_empty())
            .map(|(_, name)| name.to_owned())
            .collect();
        assert_eq!(names, with_snapshot, "each command of `{group}` needs a snapshot of its help");
    }
}

#[test]
fn the_version_is_the_packages() {
    let ran = Lab::without_machines().bare(["--version"]).succeeds();
    assert_eq!(ran.text(), format!("skep {}", env!("CARGO_PKG_VERSION")));
}

#[test]
fn the_clients_version_is_printed_if_no_engine_responds() {
    let lab = Lab::without_machines();
    let version = |words: &[&str]| {
        let words = ["version", "--engine", "unix:///nowhere"].iter().chain(words);
        lab.bare(words.copied()).exits(1).says("/nowhere").stdout
    };
    assert!(version(&[]).contains(env!("CARGO_PKG_VERSION")));
    let client = version(&["--format", "{{.Client.Version}}"]);
    assert_eq!(client.trim_end(), env!("CARGO_PKG_VERSION"));
}

#[test]
fn completions_and_the_manual_are_data() {
    let lab = Lab::without_machines();
    for shell in ["bash", "zsh", "fish", "powershell", "elvish"] {
        let ran = lab.bare(["completions", shell]).succeeds();
        assert!(ran.stdout.contains("skep") && ran.stderr.is_empty(), "{ran}");
    }
    let pages = lab.files().join("man");
    lab.bare(["man", "--dir", pages.to_str().unwrap()]).succeeds().prints_nothing();
    for command in COMMANDS {
        let page = format!("skep {command}").trim().replace(' ', "-") + ".1";
        assert!(pages.join(&page).is_file(), "there is no {page}");
    }
    let manual = lab.bare(["man"]).succeeds();
    assert!(manual.stdout.contains(".TH skep"), "{manual}");
}
