//! Runs the same commands with the docker CLI and skep, on the same responses.

use std::{fmt::Write as _, path::Path};

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::{Ran, Run, host::indent_lines, replay::Answers, run};

pub mod templates;

/// Arguments for both `docker` and `skep`. For a new screen, add a line and repeat the recording.
pub const COMMANDS: [&str; 67] = [
    "service ls",
    "service ls -q",
    "service ls --filter mode=global",
    "service ls --filter name=web",
    "service ls --filter label=tier=front",
    "service ls --filter name=nothing-of-that-name",
    "service ps web9",
    "service ps web10 web9",
    "service ps web9 no-such-service",
    "service ps no-such-service nor-this",
    "service ps odd-ports",
    "service ps own-port",
    "service ps everywhere",
    "service ps nowhere",
    "service ps idle",
    "service ps failing",
    "service ps failing --no-trunc",
    "service ps failing -q",
    "service ps missing",
    "service ps missing --no-trunc",
    "service ps no-image",
    "service ps job",
    "service ps job-everywhere",
    "service ps job-failing",
    "service ps updated",
    "service ps paused",
    "service ps rolled-back --no-resolve",
    "service ps everywhere --no-resolve",
    "service ps updated --filter desired-state=running",
    "service ps web10 --filter node=manager1",
    "service ps web10 --filter node=self",
    "service inspect full",
    "service inspect web10 job no-such-service",
    "service inspect no-such-service",
    "service inspect --pretty full",
    "service inspect --pretty some-limits",
    "service inspect --pretty web10",
    "service inspect --pretty odd-ports",
    "service inspect --pretty own-port",
    "service inspect --pretty everywhere",
    "service inspect --pretty nowhere",
    "service inspect --pretty spread",
    "service inspect --pretty few",
    "service inspect --pretty job",
    "service inspect --pretty job-everywhere",
    "service inspect --pretty updated",
    "service inspect --pretty paused",
    "service inspect --pretty rolled-back web9",
    "service inspect --pretty web9 no-such-service",
    "node ls",
    "node ls -q",
    "node ps",
    "node ps worker2",
    "node ps manager1 --no-trunc",
    "node ps worker1 --filter desired-state=running",
    "node inspect worker1",
    "node inspect --pretty manager1",
    "node inspect --pretty worker1 worker2",
    "stack ls",
    "stack services shop",
    "stack services shop -q",
    "stack services shop --filter name=shop_front",
    "stack services no-such-stack",
    "stack ps shop",
    "stack ps shop --no-resolve --no-trunc",
    "stack ps shop -q",
    "stack ps no-such-stack",
];

/// [`COMMANDS`], and those with templates.
pub fn commands() -> impl Iterator<Item = &'static str> {
    COMMANDS.iter().chain(templates::LISTS).chain(templates::OBJECTS).copied()
}

/// Commands with intentional differences, listed in `docs/differences.md`.
pub const DIFFERENT: [&str; 1] = ["node ps manager1 worker1"];

/// Splits a command into arguments, with support for single quotes.
fn split(words: &str) -> impl Iterator<Item = &str> {
    words.split('\'').enumerate().flat_map(|(place, part)| match place % 2 {
        0 => part.split_whitespace().collect(),
        _ => vec![part],
    })
}

/// A docker CLI: the program, and arguments before its own.
#[derive(Debug, Clone)]
pub struct DockerCli {
    pub program: String,
    /// The first arguments.
    pub before: Vec<String>,
}

impl DockerCli {
    /// The docker CLI of a guest system, which only needs the host's kernel. `rootfs` is the
    /// guest's archive, `directory` the place to extract it.
    ///
    /// # Panics
    /// If the archive does not contain it.
    pub fn of_guest(rootfs: &Path, directory: &Path) -> Self {
        fs_err::create_dir_all(directory).expect("a directory can be made");
        let wanted = [
            "*usr/bin/docker",
            "*/ld-linux*",
            "*/libc.so*",
            "*/libresolv.so*",
            "*/libdl.so*",
            "*/libpthread.so*",
        ];
        Run::program("tar")
            .args(["-xf".as_ref(), rootfs.as_os_str(), "-C".as_ref(), directory.as_os_str()])
            .args(["--wildcards"])
            .args(wanted)
            .succeeds();
        let libraries = fs_err::read_dir(directory.join("usr/lib")).expect("there are libraries");
        let libraries = libraries
            .filter_map(|entry| Some(entry.ok()?.path()))
            .find(|path| path.join("libc.so.6").exists())
            .expect("the guest has a C library");
        let loader = fs_err::read_dir(&libraries).expect("there are libraries");
        let loader = loader
            .filter_map(|entry| Some(entry.ok()?.path()))
            .find(|path| path.display().to_string().contains("/ld-linux"))
            .expect("the guest has a loader");
        let text = |path: &Path| path.display().to_string();
        Self {
            program: text(&loader),
            before: vec![
                "--library-path".into(),
                text(&libraries),
                text(&directory.join("usr/bin/docker")),
            ],
        }
    }

    /// Runs the docker CLI with the engine at `url`. `config` is an empty directory for its
    /// settings.
    pub fn run(&self, words: &str, url: &str, config: &Path) -> Run {
        Run::program(&self.program)
            .args(&self.before)
            .args(split(words))
            .env("DOCKER_HOST", url)
            .env("DOCKER_CONFIG", config)
            .env("HOME", config)
    }
}

/// Runs skep with the engine at `url`, optionally at a fixed time.
pub fn skep(words: &str, url: &str, home: &Path, now: Option<Timestamp>) -> Run {
    let run = Run::program(run::skep())
        .args(split(words))
        .env("SKEP_ENGINE", url)
        .env("SKEP_HOME", home)
        .env("HOME", home);
    match now {
        Some(now) => run.env("SKEP_NOW", now.to_string()),
        None => run,
    }
}

/// A command's output, for comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Screen {
    /// The arguments.
    pub words: String,
    pub stdout: String,
    pub succeeded: bool,
}

impl Screen {
    /// Standard output.
    pub fn of(words: &str, ran: Ran) -> Self {
        Self { words: words.into(), stdout: ran.stdout, succeeded: ran.code == Some(0) }
    }
}

/// The differences between two screens; empty if they are equal.
pub fn difference(docker: &Screen, skep: &Screen) -> Option<String> {
    if docker == skep {
        return None;
    }
    let mut text = format!("{}: docker (-) and skep (+) differ", docker.words);
    if docker.succeeded != skep.succeeded {
        let _ =
            write!(text, "\n  docker succeeded: {}, skep: {}", docker.succeeded, skep.succeeded);
    }
    let (ours, theirs): (Vec<_>, Vec<_>) =
        (skep.stdout.lines().collect(), docker.stdout.lines().collect());
    for place in 0..ours.len().max(theirs.len()) {
        let (ours, theirs) = (ours.get(place), theirs.get(place));
        if ours != theirs {
            for (sign, line) in [('-', theirs), ('+', ours)] {
                if let Some(line) = line {
                    let _ = write!(text, "\n  {sign} {line:?}");
                }
            }
        }
    }
    Some(text)
}

/// Reports all differences.
///
/// # Panics
/// If there is a difference.
#[track_caller]
pub fn none_differ(differences: &[String]) {
    assert!(differences.is_empty(), "{} differ:{}", differences.len(), indent_lines(differences));
}

/// Recorded responses of a swarm, with the docker CLI's output at that time.
#[derive(Debug, Clone)]
pub struct Recording {
    pub now: Timestamp,
    pub answers: Answers,
    pub screens: Vec<Screen>,
}

impl Recording {
    /// Reads a recording.
    ///
    /// # Panics
    /// If the format is invalid.
    pub fn read(path: &Path) -> Self {
        let text = fs_err::read_to_string(path).expect("a recording can be read");
        let value: Value = serde_json::from_str(&text).expect("a recording is JSON");
        let text = |value: &Value| value.as_str().expect("it is a text").to_owned();
        let screen = |screen: &Value| Screen {
            words: text(&screen["words"]),
            stdout: text(&screen["stdout"]),
            succeeded: screen["succeeded"] == true,
        };
        Self {
            now: text(&value["now"]).parse().expect("it is a time"),
            answers: Answers::from_json(&value["answers"]),
            screens: value["screens"].as_array().expect("a list").iter().map(screen).collect(),
        }
    }

    /// Writes the recording, with a line for each response and screen.
    ///
    /// # Panics
    /// If the file cannot be written.
    pub fn write(&self, path: &Path) {
        let line = |screen: &Screen| {
            json!({"words": screen.words, "succeeded": screen.succeeded, "stdout": screen.stdout})
                .to_string()
        };
        let screens: Vec<_> = self.screens.iter().map(line).collect();
        let answers = self.answers.to_json();
        let answers = answers.as_object().into_iter().flatten();
        let answers: Vec<_> =
            answers.map(|(request, answer)| format!("{}: {answer}", json!(request))).collect();
        let text = format!(
            "{{\n\"now\": \"{}\",\n\"screens\": [\n{}\n],\n\"answers\": {{\n{}\n}}\n}}\n",
            self.now,
            screens.join(",\n"),
            answers.join(",\n")
        );
        fs_err::write(path, text).expect("a recording can be written");
    }
}
