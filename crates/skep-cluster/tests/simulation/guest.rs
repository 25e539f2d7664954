//! The system of a simulated machine: what skep's commands read and change in it.

use std::{collections::BTreeMap, io::Read as _};

use skep_guest::{
    Command,
    certificate::SYSTEM_DIRECTORY,
    fake::{input_of, words_of},
};
use skep_model::Role;
use skep_pki::CaCertificate;

use crate::volumes::Volumes;

/// The time at which the simulation begins, in seconds since 1970.
pub(crate) const NOW: u64 = 1_700_000_000;

#[derive(Default)]
pub(crate) struct Guest {
    /// The engine's certificate.
    certificate: String,
    /// The system's additional CA certificates, by path.
    roots: BTreeMap<String, String>,
    daemon_json: String,
    /// The history of each stack.
    revisions: BTreeMap<String, String>,
    /// The line of its firewall's script that has the rules.
    pub(crate) firewall: Option<String>,
    /// The record of a shared cluster.
    shared_state: String,
    has_registry: bool,
    is_restart_due: bool,
    /// The process ID of the engine.
    process: usize,
    pub(crate) has_crashed_engine: bool,
    pub(crate) has_broken_log: bool,
    pub(crate) is_cut_off: bool,
    pub(crate) has_stale_certificate: bool,
    pub(crate) has_image: bool,
    pub(crate) has_full_disk: bool,
    pub(crate) volumes: Volumes,
    /// How far its clock is behind, in seconds.
    pub(crate) clock_lag: u64,
}

/// The result of a command.
#[derive(Default)]
pub(crate) struct Output {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    /// Instead of text.
    pub(crate) archive: Option<Vec<u8>>,
    pub(crate) restarts_engine: bool,
}

impl Guest {
    pub(crate) fn new(certificate: String) -> Self {
        Self { certificate, ..Self::default() }
    }

    pub(crate) fn set_roots<'a>(&mut self, roots: impl Iterator<Item = &'a CaCertificate>) {
        let roots = roots.map(|root| (root_path(&root.file_name()), root.pem().to_owned()));
        self.roots = roots.collect();
    }

    pub(crate) fn start_engine(&mut self) {
        (self.is_restart_due, self.has_crashed_engine) = (false, false);
        self.process += 1;
    }

    /// Runs a command. `role` is the one in the certificate of the machine's node.
    pub(crate) fn run(&mut self, command: &Command, role: Option<Role>) -> Output {
        let needs_space = [
            "writing volume ",
            "downloading volume ",
            "writing revisions",
            "installing the firewall",
            "saving the swarm's state",
        ];
        if self.has_full_disk && needs_space.iter().any(|one| command.what().starts_with(one)) {
            return Output { code: 2, ..Output::default() };
        }
        if let Some(output) = self.volumes.run(command) {
            return output;
        }
        let mut output = Output::default();
        let restart = if self.is_restart_due { "@ restart\n" } else { "" };
        let input = || String::from_utf8_lossy(input_of(command)).into_owned();
        match command.what() {
            "checking its clock and disk" => {
                output.stdout = format!("{}\nnone 40000000 0 40000000 0% /", NOW - self.clock_lag);
            }
            "`date`" => self.clock_lag = 0,
            "`openssl`" if role == Some(Role::Manager) || self.has_stale_certificate => {
                output.stdout = "OU = swarm-manager".into();
            }
            "`openssl`" => output.stdout = "OU = swarm-worker".into(),
            "`sh`" => output.stdout = if role.is_some() { "there" } else { "absent" }.into(),

            "checking the running engine" => output.stdout = self.process.to_string(),
            "checking when the engine started" => output.stdout = restart.into(),
            "looking for a connection to the managers" => output.code = self.is_cut_off.into(),
            "looking for the engine" => output.code = self.has_crashed_engine.into(),
            "restarting the engine" | "upgrading docker" => output.restarts_engine = true,
            "reading /etc/docker/daemon.json" => output.stdout.clone_from(&self.daemon_json),
            "writing /etc/docker/daemon.json" => self.daemon_json = input(),
            "changing the engine's settings" => {
                (self.daemon_json, output.restarts_engine) = (input(), true);
            }

            "checking the engine's certificates" => {
                output.stdout = format!("{restart}{}", self.certificate);
            }
            "writing to /var/lib/skep/seed/tls" => {
                self.certificate = unpack(command).remove("server-cert.pem").unwrap();
                self.is_restart_due = true;
            }
            "checking the CA certificates" => {
                let roots = self.roots.iter().map(|(path, pem)| format!("@ {path} yes\n{pem}"));
                output.stdout = roots.chain([restart.to_owned()]).collect();
            }
            "copying CA certificates" => {
                let files = unpack(command).into_iter();
                self.roots.extend(files.map(|(name, pem)| (root_path(&name), pem)));
            }
            "removing CA certificates" => {
                self.roots.retain(|path, _| !words_of(command).contains(path));
            }
            "updating the system's root certificates" => self.is_restart_due = true,

            "reading revisions" => {
                let wanted = words_of(command).last().unwrap();
                let files = self
                    .revisions
                    .iter()
                    .filter(|(stack, _)| wanted.is_empty() || *stack == wanted);
                output.stdout.extend(files.flat_map(|(_, history)| [history.as_str(), "\n"]));
            }
            "writing revisions" => {
                let stack = words_of(command).iter().nth_back(1).unwrap();
                self.revisions.insert(stack.clone(), input());
            }

            "writing the cluster's state" => self.shared_state = input(),
            "reading the cluster's state" => output.stdout = self.describe_sharing(),
            "locking the cluster" => {
                output.stdout = format!("locked \n{}\0", self.describe_sharing());
            }
            "checking the overlay network" => output.stdout = "checked".into(),

            "inspecting its network" => output
                .stdout
                .extend(self.firewall.iter().map(|line| format!("firewall {line}\nloaded"))),
            "installing the firewall" => self.firewall = input().lines().nth(1).map(Into::into),
            "removing the firewall" => self.firewall = None,
            "`test`" => output.code = (!self.has_registry).into(),
            "starting the registry" => self.has_registry = true,
            "removing the registry" => self.has_registry = false,

            // Nothing listens on the swarm's port after a node has left.
            "`grep`" => output.code = 1,
            "`cat`"
            | "checking the kernel"
            | "reading the engine's log limit"
            | "looking for the node program"
            | "saving the swarm's state"
            | "comparing the swarm's state"
            | "waiting for a Raft snapshot"
            | "redirecting to the remaining manager"
            | "diagnosing: the engine"
            | "watching the engine start"
            | "reading the registry's configuration"
            | "listing the registry's images"
            | "checking the engine's support for mirrors"
            | "configuring the engine for the registry"
            | "isolating the copy"
            | "ending the isolation"
            | "running setup.sh" => {}
            other => panic!("the simulation does not know: {other}"),
        }
        output
    }

    /// Returns the groups of the user, the owner of the host, and the state of its cluster.
    fn describe_sharing(&self) -> String {
        let owner = r#"{"store": "", "cluster": "demo", "machine": ""}"#;
        format!("docker\0{owner}\0{}", self.shared_state)
    }
}

fn root_path(name: &str) -> String {
    format!("{SYSTEM_DIRECTORY}/{name}")
}

/// Returns the files of the archive that is a command's input.
fn unpack(command: &Command) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(input_of(command)).entries().unwrap() {
        let (mut entry, mut text) = (entry.unwrap(), String::new());
        entry.read_to_string(&mut text).unwrap();
        files.insert(entry.path().unwrap().display().to_string(), text);
    }
    files
}
