//! Names of existing objects, from the store or a manager that responds quickly.

use std::{ffi::OsString, time::Duration};

use clap::{Arg, ArgMatches, Command};
use clap_complete::engine::CompletionCandidate;
use skep_cluster::{Cluster, connect::find::everything, snapshots};
use skep_docker_machine::shell::Shell;
use skep_model::{Events, natural};
use skep_service::{Services, find::Named, objects::ObjectKind, stack::Stacks};
use tokio_util::sync::CancellationToken;

use crate::{
    args::Global,
    context::{self, Context},
    persona::Persona,
};

/// Timeout for querying a swarm, so that completion never hangs on a dead manager.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// The kind of object that an argument names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Cluster,
    Config,
    /// Of any machine.
    Driver,
    /// Drivers that create a cluster's machines.
    ClusterDriver,
    Image,
    Machine,
    /// `MACHINE:PATH`
    MachinePath,
    Network,
    Node,
    Secret,
    Service,
    /// `SERVICE=REPLICAS`
    ServiceCount,
    Shell,
    Snapshot,
    Stack,
}

/// The placeholder of an argument's value.
pub(super) fn value_placeholder(arg: &Arg) -> String {
    let name = arg.get_value_names().and_then(<[_]>::first);
    name.map_or_else(|| arg.get_id().as_str().to_uppercase(), ToString::to_string)
}

impl Kind {
    /// Derives the kind from the placeholder: `MACHINE` always is a machine. `path` contains the
    /// parent commands: the `NAME` of `secret rm` is an existing secret, that of `secret create` a
    /// new one.
    pub(super) fn of(path: &[&str], arg: &Arg) -> Option<Self> {
        let (group, verb) = match path {
            [] => ("", ""),
            [verb] => ("", *verb),
            [group, verb, ..] => (*group, *verb),
        };
        Some(match value_placeholder(arg).as_str() {
            "CLUSTER" => Self::Cluster,
            "CONFIG" => Self::Config,
            "DRIVER" if ["up", "doctor"].contains(&verb) => Self::ClusterDriver,
            "DRIVER" if ["", "machine"].contains(&group) => Self::Driver,
            "IMAGE" | "IMAGE|FILE" | "IMAGE [COMMAND]" => Self::Image,
            "MACHINE" | "MACHINES" => Self::Machine,
            "SOURCE" | "DESTINATION" => Self::MachinePath,
            "NETWORK" => Self::Network,
            "NODE" | "NODES" => Self::Node,
            "SECRET" => Self::Secret,
            "SERVICE" | "SERVICES" | "SERVICE|TASK" => Self::Service,
            "SERVICE=REPLICAS" => Self::ServiceCount,
            "SHELL" => Self::Shell,
            "STACK" | "STACKS" => Self::Stack,
            "NAME" | "NAMES" if arg.is_positional() && !["create", "save"].contains(&verb) => {
                match group {
                    "config" => Self::Config,
                    "network" => Self::Network,
                    "secret" => Self::Secret,
                    "snapshot" => Self::Snapshot,
                    _ => return None,
                }
            }
            _ => return None,
        })
    }
}

/// The store, cluster and engine to query, selected by the incomplete command line and the
/// environment.
pub(super) struct Names {
    context: Context,
}

impl Names {
    pub(super) fn new(command: &Command, words: &[OsString]) -> Self {
        let matches = command.clone().ignore_errors(true).try_get_matches_from(words);
        let matches = matches.unwrap_or_default();
        let mut global = global_options(&matches);
        if command.get_name() == Persona::DockerMachine.name() {
            let named = option_value(&matches, "storage_path");
            global.home = global.home.or_else(|| context::docker_machine_store(named));
        }
        // Ignore invalid variables, because errors cannot be shown here.
        let _ = global.complete();
        let (events, cancel) = (Events::none(), CancellationToken::new());
        Self { context: Context::new(Persona::Skep, global, events, cancel, String::new(), None) }
    }

    /// All names of a kind in natural order; empty on errors.
    pub(super) fn all(&self, kind: Kind) -> Vec<CompletionCandidate> {
        let plain = |names: Vec<String>| names.into_iter().map(CompletionCandidate::new).collect();
        match kind {
            Kind::ClusterDriver => plain(to_strings(["auto", "container", "qemu", "virtualbox"])),
            Kind::Driver => {
                plain(to_strings(["auto", "container", "qemu", "virtualbox", "ssh", "none"]))
            }
            Kind::Shell => plain(to_strings(Shell::ALL.map(Shell::name))),
            Kind::Cluster => {
                plain(to_strings(self.clusters().iter().map(|one| &one.record().name)))
            }
            Kind::Machine => self.machines(""),
            Kind::MachinePath => self.machines(":"),
            Kind::Snapshot => plain(self.snapshots().unwrap_or_default()),
            Kind::Node if self.context.global.engine.is_none() => self.machines(""),
            _ => {
                let mut names = self.of_swarm(kind).unwrap_or_default();
                names.sort_by(|one, other| natural(one, other));
                names.dedup();
                if kind == Kind::ServiceCount {
                    names.iter_mut().for_each(|name| name.push('='));
                }
                plain(names)
            }
        }
    }

    /// The clusters of the store, if it exists.
    fn clusters(&self) -> Vec<Cluster> {
        let home = self.context.selection.existing_home();
        home.and_then(|home| everything(&home).ok()).unwrap_or_default().clusters
    }

    /// All machines with their clusters.
    fn machines(&self, end: &str) -> Vec<CompletionCandidate> {
        let wanted = self.context.global.name.as_ref();
        let clusters = self.clusters().into_iter();
        let clusters = clusters.filter(|one| wanted.is_none_or(|name| *name == one.record().name));
        let machines = clusters.flat_map(|cluster| {
            let record = cluster.record().clone();
            record.machines.into_iter().map(move |machine| {
                let help = format!("cluster {}", record.name);
                CompletionCandidate::new(format!("{}{end}", machine.name)).help(Some(help.into()))
            })
        });
        machines.collect()
    }

    fn snapshots(&self) -> Option<Vec<String>> {
        let home = self.context.selection.existing_home()?;
        let cluster = self.context.selection.cluster_name(&home).ok()?;
        let found = snapshots::list(&home, &cluster).ok()?;
        Some(found.into_iter().map(|snapshot| snapshot.name).collect())
    }

    /// Names that only a manager can list.
    fn of_swarm(&self, kind: Kind) -> Option<Vec<String>> {
        if self.context.global.engine.is_none() {
            self.context.selection.existing_home()?;
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        // A shell cannot show an error while it completes a word.
        let asked = async { tokio::time::timeout(QUERY_TIMEOUT, self.ask(kind)).await.ok()? };
        let names = runtime.block_on(asked);
        runtime.shutdown_background();
        names
    }

    async fn ask(&self, kind: Kind) -> Option<Vec<String>> {
        let cancel = &self.context.cancel;
        // Without an answer, there is nothing to offer.
        let engine = self.context.manager().await.ok()?;
        let services = Services::new(&engine);
        Some(match kind {
            Kind::Config => {
                names_of(&services.objects(ObjectKind::Config, &[], cancel).await.ok()?)
            }
            Kind::Secret => {
                names_of(&services.objects(ObjectKind::Secret, &[], cancel).await.ok()?)
            }
            Kind::Network => names_of(&services.networks(&[], cancel).await.ok()?),
            Kind::Service | Kind::ServiceCount => names_of(&services.list(cancel).await.ok()?),
            Kind::Stack => Stacks::new(&engine).list(cancel).await.ok()?.into_keys().collect(),
            Kind::Node => {
                let nodes = services.nodes(cancel).await.ok()?;
                nodes.into_iter().map(|node| node.hostname).collect()
            }
            Kind::Image => {
                let images = engine.images(cancel).await.ok()?;
                let names = images.into_iter().flat_map(|image| image.repo_tags);
                names.filter(|name| !name.starts_with("<none>")).collect()
            }
            _ => Vec::new(),
        })
    }
}

fn to_strings(all: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
    all.into_iter().map(|one| one.to_string()).collect()
}

fn names_of(all: &[impl Named]) -> Vec<String> {
    all.iter().map(|one| one.name().to_owned()).collect()
}

/// The global options in the words so far.
fn global_options(matches: &ArgMatches) -> Global {
    Global {
        name: option_value(matches, "cluster"),
        engine: option_value(matches, "engine"),
        home: option_value(matches, "home"),
        ..Global::default()
    }
}

/// An option's value, at any position.
fn option_value<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, id: &str) -> Option<T> {
    let below = matches.subcommand().and_then(|(_, below)| option_value(below, id));
    below.or_else(|| matches.try_get_one::<T>(id).ok().flatten().cloned())
}
