//! Adds the options that selected this command's store, engine, cluster and file to the commands in advice, because users
//! follow it literally.

use std::sync::OnceLock;

use skep_environment::selection::{is_implied, worked_on};
use skep_model::ClusterName;

static TYPED: OnceLock<Selectors> = OnceLock::new();

/// Commands that do not take `--name`.
const ABOUT_NONE: [&str; 5] = ["use", "ls", "os", "doctor", "file"];

/// Commands with subcommands.
const GROUPS: [&str; 18] = [
    "alert", "backup", "cert", "config", "file", "image", "job", "machine", "network", "node",
    "os", "registry", "secret", "service", "snapshot", "stack", "swarm", "volume",
];

/// Commands that work through any manager's engine.
const WITH_ENGINE: [&str; 8] =
    ["config", "network", "node", "requests", "secret", "service", "stack", "top"];

/// The options of `up` that a cluster file does not conflict with.
const BESIDE_FILE: [&str; 8] = [
    "--name",
    "--new-swarm",
    "--yes",
    "--dry-run",
    "--timeout",
    "--skip-down-hosts",
    "--pull",
    "--allow-second-writer",
];

/// ` --name NAME`, or an empty text for the default cluster.
pub fn name_option(name: &ClusterName) -> String {
    if is_implied(name) { String::new() } else { format!(" --name {name}") }
}

/// The values of selecting options, quoted for a shell. Those from the environment also apply to the next command.
#[derive(Debug, Clone, Default)]
pub struct Selectors {
    pub home: Option<String>,
    pub engine: Option<String>,
    pub file: Option<String>,
    /// ` --name NAME`, or empty.
    pub cluster: String,
}

impl Selectors {
    /// Stores the running command's options.
    pub fn note(self) {
        // Fails only if it is already set to the same value.
        let _ = TYPED.set(self);
    }

    pub(super) fn of_this_command() -> Self {
        let cluster = worked_on().as_ref().map(name_option).unwrap_or_default();
        Self { cluster, ..TYPED.get().cloned().unwrap_or_default() }
    }

    /// Completes the commands in a text, which are quoted with backticks.
    pub fn add_to(&self, text: &str) -> String {
        let complete = |(place, part): (usize, &str)| match part.strip_prefix("skep ") {
            Some(command) if place % 2 == 1 => self.add_to_command(command),
            _ => part.to_owned(),
        };
        text.split('`').enumerate().map(complete).collect::<Vec<_>>().join("`")
    }

    /// Completes one command, which is given without the program's name.
    pub fn add_to_command(&self, command: &str) -> String {
        let words: Vec<&str> = command.split(' ').collect();
        let noun = words[0];
        let has = |flag: &str| words.contains(&flag);
        let creates_service = words.starts_with(&["service", "create"]);
        // Only machines and snapshots have the form CLUSTER/NAME. For these nouns, a slash belongs to a file or an image.
        let takes_paths = ["cert", "image", "registry", "volume"].contains(&noun)
            || WITH_ENGINE.contains(&noun)
            || words.starts_with(&["swarm", "restore"])
            || words.starts_with(&["swarm", "backup"]);
        let is_named = |word: &&str| match *word {
            "--name" => !creates_service,
            "--cluster" | "-n" | "--engine" => true,
            word => word.contains('/') && !takes_paths,
        };
        let mut options = String::new();
        if !words.iter().any(is_named) && !ABOUT_NONE.contains(&noun) {
            options = match &self.engine {
                Some(engine) if WITH_ENGINE.contains(&noun) => format!(" --engine {engine}"),
                // There, `--name` is the service's name.
                _ if creates_service => self.cluster.replace("--name", "--cluster"),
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
