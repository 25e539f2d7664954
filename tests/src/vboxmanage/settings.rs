//! Behavior of a fake VirtualBox: `settings.json` in its directory.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};

/// Behavior of a fake VirtualBox. Tests write it through [`super::Script`].
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Output of `--version`.
    pub version: String,
    /// Whether the kernel modules are loaded. Without them, machines cannot start, and host-only
    /// interfaces cannot be created.
    pub modules: bool,
    /// Whether each call prints the warning of Debian's wrapper, on standard output.
    pub warning: bool,
    /// Whether human-readable output is in Russian. VirtualBox's own settings decide that, not the environment.
    pub russian: bool,
    /// Whether the host is a Mac, with host-only networks instead of interfaces.
    pub mac: bool,
    /// Whether the CPU supports virtualization.
    pub vtx: bool,
    /// The file with allowed ranges for host-only interfaces; without the file, 192.168.56.0/21.
    pub networks_conf: PathBuf,
    /// Durations of calls in milliseconds, by `VERB SUBCOMMAND`, `VERB`, or `*` for all others.
    pub delays: BTreeMap<String, u64>,
    /// Simulated errors.
    pub failures: Vec<Failure>,
    /// Whether guests react to the power button.
    pub obeys_the_button: bool,
    /// The implementation of machines.
    pub guests: Guests,
}

/// The implementation of running machines.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Guests {
    /// Only a state.
    #[default]
    Nothing,
    /// A container of skep's guest system on the host's engine, with the seed from the machine's
    /// configuration disk.
    Containers {
        /// The guest system's image in the engine.
        image: String,
        /// A label `NAME=VALUE` for all created objects.
        label: String,
    },
}

/// A simulated error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Calls whose command line starts with these words.
    pub call: String,
    /// Number of occurrences; `None` means always.
    pub times: Option<u32>,
    /// The effect.
    pub how: Fault,
}

/// The effect of a simulated error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Fault {
    /// The call hangs.
    Hang,
    /// `The object is not ready`, status 1.
    NotReady,
    /// The same after a delay, as on a slow host.
    NotReadyAfter(Duration),
    /// Prints these lines on standard error with status 1, without running the command.
    Says(String),
    /// Prints these lines on standard error with status 1, after running the command.
    DoesAndSays(String),
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            version: "7.2.22_Debianr175245".into(),
            modules: true,
            warning: false,
            russian: false,
            mac: false,
            vtx: true,
            networks_conf: PathBuf::from("/nonexistent/networks.conf"),
            delays: BTreeMap::new(),
            failures: Vec::new(),
            obeys_the_button: true,
            guests: Guests::Nothing,
        }
    }
}

impl Settings {
    /// The major version: `7`.
    pub(super) fn major(&self) -> u32 {
        self.version.split('.').next().and_then(|word| word.parse().ok()).unwrap_or(7)
    }

    /// The duration of the call, in milliseconds.
    pub(super) fn delay(&self, words: &[String]) -> u64 {
        let verb = words.first().cloned().unwrap_or_default();
        let both = words.iter().take(2).cloned().collect::<Vec<_>>().join(" ");
        let keys = [both.as_str(), verb.as_str(), "*"];
        keys.iter().find_map(|key| self.delays.get(*key)).copied().unwrap_or(0)
    }
}
