//! For flags of `service create` and `service update`, the docker CLI and skep must send the same
//! request, or both must refuse.
//!
//! `cargo xtask differences` runs all commands. `conformance/fixtures/refused.txt` lists services that the
//! engine rejects; a test on real machines verifies the list.

use std::{collections::BTreeSet, path::Path};

use skep_tests::{
    Lab, Run,
    conformance::{DockerCli, Recording},
    flags::{self, Verb, lines},
};

/// The oldest major version of the docker CLI with the same flags.
const OLDEST: u32 = 26;

pub(crate) fn a_new_service_is_what_docker_would_make() {
    compare(Verb::Create);
}

pub(crate) fn an_update_is_what_docker_would_send() {
    compare(Verb::Update);
}

#[expect(clippy::print_stdout, reason = "the counts are what `cargo xtask differences` shows")]
fn compare(verb: Verb) {
    let help = docker().args(["service", verb.name(), "--help"]).succeeds().stdout;
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/conformance/fixtures");
    let recording = Recording::read(&fixtures.join("recorded.json"));
    let lab = Lab::without_machines();
    env_files(&lab);
    let docker = DockerCli { program: "docker".into(), before: Vec::new() };
    let twins =
        flags::run(&docker, &lines(verb, &help, every_line()), &recording.answers, lab.files());
    let refused: BTreeSet<_> =
        include_str!("../conformance/fixtures/refused.txt").lines().map(str::to_owned).collect();
    let counts = flags::count(&twins, &refused);
    println!("service {}: {counts}", verb.name());
    assert!(counts.undocumented.is_empty(), "{}", counts.undocumented.join("\n"));
}

#[expect(clippy::disallowed_methods, reason = "a test program is configured by its environment")]
fn every_line() -> bool {
    std::env::var_os("SKEP_EVERY_LINE").is_some()
}

fn docker() -> Run {
    Run::program("docker").env("DOCKER_API_VERSION", "1.45")
}

/// Whether the installed docker CLI has the flags that skep has.
pub(crate) fn is_cli_recent() -> bool {
    let ran = docker().args(["--version"]).ends();
    let major = ran.text().strip_prefix("Docker version ").and_then(|rest| rest.split('.').next());
    major.and_then(|major| major.parse().ok()).is_some_and(|major: u32| major >= OLDEST)
}

/// Files for `--env-file`.
fn env_files(lab: &Lab) {
    lab.file("good.env", "A=1\n# no\nB=2\nHOME\n");
    lab.file("odd.env", "  A= 1 \n\nB\nC=a=b # no\r\n\tD=1\n");
    lab.file("blank.env", "A=1\nB C=2\n");
    lab.file("nameless.env", "=2\n");
    lab.file("latin.env", b"A=1\nB=\xe9\n");
    lab.file("bom.env", "\u{feff}A=1\n");
    lab.file("long.env", format!("A={}\n", "x".repeat(70_000)));
}
