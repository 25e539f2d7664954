//! A preview has the refusals and the exit codes of its command.

use clap::{Command, CommandFactory as _};
use skep_cli::args::Cli;
use skep_tests::{Lab, certificates::Root, images::archive};

const CASES: &str = include_str!("../../fixtures/refusals.txt");

const COMPOSE: &str = "services:\n  work:\n    image: ping:latest\n";
const EXTERNAL_NETWORK: &str = "    networks: [out]\nnetworks:\n  out: {external: true}\n";

/// Returns the commands with `--dry-run` below `command`, such as `node rm`.
fn list_previewed(command: &Command) -> Vec<String> {
    let mut all = Vec::new();
    for one in command.get_subcommands().filter(|one| !one.is_hide_set()) {
        let name = one.get_name();
        all.extend(
            one.get_arguments()
                .any(|own| own.get_long() == Some("dry-run"))
                .then(|| name.to_owned()),
        );
        all.extend(list_previewed(one).into_iter().map(|below| format!("{name} {below}")));
    }
    all
}

/// Replaces `$PING` in a case.
fn insert_image_id(lab: &Lab, line: &str) -> String {
    if !line.contains("$PING") {
        return line.to_owned();
    }
    let id = lab.skep("ssh manager1 docker image inspect --format {{.Id}} ping:latest").succeeds();
    line.replace("$PING", id.text())
}

/// Needs a cluster with one manager, and leaves it without a swarm.
pub(crate) fn refuse_what_their_commands_refuse(lab: &Lab) {
    let lines = CASES.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut untested = list_previewed(&Cli::command());
    assert!(untested.contains(&"node rm".to_owned()), "{untested:?}");
    untested.retain(|name| {
        !lines.clone().any(|line| format!("{line} ").starts_with(&format!("{name} ")))
    });
    assert!(untested.is_empty(), "add a refusal of these to fixtures/refusals.txt: {untested:?}");

    lab.file("empty", "");
    lab.file("root.pem", Root::new("Previews").pem());
    lab.file("compose.yaml", COMPOSE);
    lab.file("external.yaml", format!("{COMPOSE}{EXTERNAL_NETWORK}"));
    fs_err::copy(archive("ping-latest"), lab.files().join("archive.tar")).unwrap();
    let mut wrong = Vec::new();
    for line in lines {
        let line = &insert_image_id(lab, line);
        let skep = |words: &str| lab.skep(words).directory(lab.files());
        if let Some(words) = line.strip_prefix("> ") {
            skep(words).succeeds();
            continue;
        }
        if let Some(case) = line.strip_prefix("? ") {
            let (words, warning) = case.split_once(" => ").unwrap();
            let preview = skep(words).args(["--dry-run"]).succeeds();
            assert!(preview.stderr.contains(warning), "{preview}");
            continue;
        }
        let preview = skep(line).args(["--dry-run"]).ends();
        let run = skep(line).ends();
        // The parser's own refusals prove nothing.
        let is_misspelled = run.stderr.contains("try '--help'");
        if run.code == Some(0) || run.code != preview.code || is_misspelled {
            wrong.push(format!("{preview}\n{run}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}
