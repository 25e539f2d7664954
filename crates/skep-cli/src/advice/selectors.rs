//! Adds the options that selected this command's store, engine, cluster and file to the commands in advice, because users
//! follow it literally.

use std::sync::OnceLock;

use skep_environment::selection::{is_implied, worked_on};
use skep_model::ClusterName;

use crate::args::{Command, Global};

static TYPED: OnceLock<Selectors> = OnceLock::new();

/// Commands that do not take `--name`.
const ABOUT_NONE: [&str; 5] = ["use", "ls", "os", "doctor", "file"];

/// Commands with subcommands.
const GROUPS: [&str; 15] = [
    "cert", "config", "file", "image", "machine", "network", "node", "os", "registry", "secret",
    "service", "snapshot", "stack", "swarm", "volume",
];

/// Commands that work through any manager's engine.
const WITH_ENGINE: [&str; 6] = ["config", "network", "node", "secret", "service", "stack"];

/// The options of `up` that a cluster file does not conflict with.
const BESIDE_FILE: [&str; 5] = ["--name", "--new-swarm", "--yes", "--dry-run", "--timeout"];

/// ` --name NAME`, or an empty text for the default cluster.
pub(crate) fn name_option(name: &ClusterName) -> String {
    if is_implied(name) { String::new() } else { format!(" --name {name}") }
}

/// The values of selecting options, quoted for a shell. Those from the environment also apply to the next command.
#[derive(Debug, Clone, Default)]
pub(crate) struct Selectors {
    home: Option<String>,
    engine: Option<String>,
    file: Option<String>,
    /// ` --name NAME`, or empty.
    cluster: String,
}

impl Selectors {
    /// Stores the running command's options.
    pub(crate) fn note(global: &Global, command: &Command) {
        let quote = |text: &str| shlex::try_quote(text).ok().map(String::from);
        let file = match command {
            Command::Up(up) => up.which.file.as_ref(),
            Command::Plan(plan) => plan.which.file.as_ref(),
            _ => None,
        };
        let home = global
            .home
            .as_ref()
            .filter(|home| Some(*home) != skep_environment::path("SKEP_HOME").as_ref());
        // Fails only if it is already set to the same value.
        let _ = TYPED.set(Self {
            home: home.and_then(|home| quote(&home.to_string_lossy())),
            engine: global.engine.as_deref().filter(|_| global.engine_is_typed).and_then(quote),
            file: file.and_then(|file| quote(&file.to_string_lossy())),
            cluster: String::new(),
        });
    }

    pub(super) fn of_this_command() -> Self {
        let cluster = worked_on().as_ref().map(name_option).unwrap_or_default();
        Self { cluster, ..TYPED.get().cloned().unwrap_or_default() }
    }

    /// Completes the commands in a text, which are quoted with backticks.
    pub(super) fn add_to(&self, text: &str) -> String {
        let complete = |(place, part): (usize, &str)| match part.strip_prefix("skep ") {
            Some(command) if place % 2 == 1 => self.add_to_command(command),
            _ => part.to_owned(),
        };
        text.split('`').enumerate().map(complete).collect::<Vec<_>>().join("`")
    }

    fn add_to_command(&self, command: &str) -> String {
        let words: Vec<&str> = command.split(' ').collect();
        let noun = words[0];
        let has = |flag: &str| words.contains(&flag);
        let is_named = |word: &&str| {
            ["--name", "--cluster", "-n", "--engine"].contains(word) || word.contains('/')
        };
        let mut options = String::new();
        if !words.iter().any(is_named) && !ABOUT_NONE.contains(&noun) {
            options = match &self.engine {
                Some(engine) if WITH_ENGINE.contains(&noun) => format!(" --engine {engine}"),
                // There, `--name` is the service's name.
                _ if noun == "service" => self.cluster.replace("--name", "--cluster"),
                _ => self.cluster.clone(),
            };
        }
        let fits_file = |word: &&str| {
            *word != "OTHER" && (!word.starts_with('-') || BESIDE_FILE.contains(word))
        };
        let takes_file = ["up", "plan"].contains(&noun) && words.iter().all(fits_file);
        if let Some(file) = self.file.as_ref().filter(|_| takes_file) {
            options += &format!(" --file {file}");
        }
        if let Some(home) = self.home.as_ref().filter(|_| !has("--home")) {
            options += &format!(" --home {home}");
        }
        let (verbs, rest) =
            words.split_at(if GROUPS.contains(&noun) { words.len().min(2) } else { 1 });
        let rest: String = rest.iter().map(|word| format!(" {word}")).collect();
        format!("skep {}{options}{rest}", verbs.join(" "))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn commands_name_the_cluster_that_is_worked_on() {
        let lab = Selectors { cluster: " --name lab".into(), ..Selectors::default() };
        assert_eq!(
            lab.add_to(
                "`up` fails: `skep machine rm worker1` removes it, `skep up` resumes; see `skep ls`"
            ),
            "`up` fails: `skep machine rm --name lab worker1` removes it, `skep up --name lab` resumes; \
             see `skep ls`"
        );
        assert_eq!(lab.add_to("`skep service rm web`"), "`skep service rm --cluster lab web`");
        for own in ["`skep up --name other`", "`skep machine rm other/worker1`", "skep up"] {
            assert_eq!(lab.add_to(own), own);
        }
        assert_eq!(Selectors::default().add_to("`skep up`"), "`skep up`");
    }

    #[test]
    fn every_selector_reaches_the_commands_that_take_it() {
        let of_file = Selectors {
            home: Some("'/a store'".into()),
            file: Some("prod.toml".into()),
            cluster: " --name lab".into(),
            engine: None,
        };
        let of_engine = Selectors { engine: Some("ssh://me@host".into()), ..Selectors::default() };
        for (selectors, advice, expected) in [
            (&of_file, "up", "up --name lab --file prod.toml --home '/a store'"),
            (&of_file, "up --name lab", "up --file prod.toml --home '/a store' --name lab"),
            (&of_file, "up --workers 2", "up --name lab --home '/a store' --workers 2"),
            (&of_file, "plan", "plan --name lab --file prod.toml --home '/a store'"),
            (&of_file, "os ls", "os ls --home '/a store'"),
            (&of_file, "service ps web", "service ps --cluster lab --home '/a store' web"),
            (&of_engine, "stack rm shop", "stack rm --engine ssh://me@host shop"),
            (&of_engine, "node rm --engine other a", "node rm --engine other a"),
            (&of_engine, "image ls", "image ls"),
        ] {
            let command = selectors.add_to_command(advice);
            assert_eq!(command, format!("skep {expected}"));
            Cli::try_parse_from(shlex::split(&command).unwrap()).unwrap();
        }
    }
}
