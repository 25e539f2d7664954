//! The steps of a plan, and their costs.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Write as _},
};

use serde::Serialize;
use skep_access::swarms::format_names;
use skep_deploy::rollout::StackChange;
use skep_machine::DriverKind;
use skep_model::{MachineName, Port, Role, Size};
use skep_service::stack::TaskEffect;
use skep_spec::file::Availability;

// Consequences that single changes share with steps.
pub(super) const RESTARTS_ENGINES: &str =
    "restarts the engines in groups, so that services stay available";
pub(super) const MOVES_TASKS: &str = "its tasks move to other nodes";
pub(super) const MOVES_CONSTRAINED: &str = "tasks whose constraints no longer match move";
pub(super) const DELETES_DISK: &str = "its tasks move to other nodes, then its disk is deleted";
pub(crate) const NEEDS_HOST: &str = "it is an existing host, which you must switch on";
pub(crate) const RELEASES_HOST: &str = "its engine and containers restart, and its data stays";

/// A change of a cluster.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "step", rename_all = "kebab-case")]
pub enum Step {
    /// The managers of the old swarm are permanently lost.
    NewSwarm,
    Make {
        machine: MachineName,
        role: Role,
    },
    Start {
        machine: MachineName,
    },
    /// Its engine does not respond.
    Revive {
        machine: MachineName,
    },
    /// It runs, but is not a node.
    Join {
        machine: MachineName,
        role: Role,
    },
    /// Renews the certificate of its engine.
    Renew {
        machine: MachineName,
    },
    /// The swarm still lists former nodes of it.
    ForgetFormer {
        machine: MachineName,
    },
    Publish {
        port: Port,
    },
    Trust {
        fingerprint: String,
        subject: String,
    },
    Distrust {
        fingerprint: String,
        subject: String,
    },
    /// Runs a script in it.
    Run {
        machine: MachineName,
        script: String,
    },
    /// Changes these settings of its engine.
    Configure {
        machine: MachineName,
        keys: BTreeSet<String>,
    },
    Promote {
        machine: MachineName,
    },
    Resize {
        machine: MachineName,
        from: Size,
        to: Size,
        #[serde(skip)]
        driver: Option<DriverKind>,
    },
    Availability {
        machine: MachineName,
        to: Availability,
    },
    Labels {
        machine: MachineName,
        set: BTreeMap<String, String>,
        unset: BTreeSet<String>,
    },
    Set {
        name: &'static str,
        to: String,
    },
    MakeRegistry,
    RemoveRegistry,
    Image {
        image: String,
        machines: Vec<MachineName>,
    },
    /// Changes objects of the stack: `create service shop_web`, `update service shop_web: Env: "N=1" → "N=2"`.
    Stack {
        stack: String,
        changes: Vec<String>,
    },
    RemoveStack {
        stack: String,
    },
    Demote {
        machine: MachineName,
    },
    Remove {
        machine: MachineName,
        role: Role,
    },
}

/// The effect of a step on running tasks, machines and data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cost {
    /// None of them is affected.
    Nothing,
    /// Tasks are replaced, or moved to other nodes.
    Tasks,
    /// A machine or an engine restarts.
    Restart,
    /// A machine or data is deleted.
    Loss,
}

impl Step {
    /// Returns the cost of the step.
    pub fn cost(&self) -> Cost {
        match self {
            Self::Make { .. }
            | Self::Start { .. }
            | Self::Revive { .. }
            | Self::Join { .. }
            | Self::ForgetFormer { .. }
            | Self::Run { .. }
            | Self::Publish { .. }
            | Self::Promote { .. }
            | Self::Demote { .. }
            | Self::Labels { .. }
            | Self::Set { .. }
            | Self::MakeRegistry
            | Self::Image { .. }
            | Self::Availability { to: Availability::Active | Availability::Pause, .. } => {
                Cost::Nothing
            }
            Self::Resize { driver: Some(DriverKind::Container), .. } => Cost::Nothing,
            Self::Availability { .. } | Self::NewSwarm => Cost::Tasks,
            Self::Stack { changes, .. } => match find_effect(changes) {
                TaskEffect::Keeps => Cost::Nothing,
                _ => Cost::Tasks,
            },
            Self::Trust { .. }
            | Self::Distrust { .. }
            | Self::Renew { .. }
            | Self::Configure { .. }
            | Self::Resize { .. } => Cost::Restart,
            Self::RemoveRegistry | Self::RemoveStack { .. } | Self::Remove { .. } => Cost::Loss,
        }
    }

    /// Returns whether the step needs all machines to be started and joined.
    pub(crate) fn is_about_machines(&self) -> bool {
        matches!(
            self,
            Self::NewSwarm
                | Self::Make { .. }
                | Self::Start { .. }
                | Self::Revive { .. }
                | Self::Join { .. }
                | Self::Publish { .. }
                | Self::Trust { .. }
                | Self::Distrust { .. }
        )
    }

    /// Returns its line in a plan, such as `+ start worker1`, and its consequence.
    pub fn to_line(&self) -> (String, &'static str) {
        let sign = match self {
            Self::Make { .. }
            | Self::Start { .. }
            | Self::Publish { .. }
            | Self::Trust { .. }
            | Self::MakeRegistry
            | Self::Image { .. } => '+',
            Self::Remove { .. }
            | Self::RemoveRegistry
            | Self::RemoveStack { .. }
            | Self::Distrust { .. } => '-',
            _ => '~',
        };
        (format!("{sign} {self}"), self.consequence())
    }

    /// As [`Step::to_line`], for a stack whose changes have this effect.
    pub(crate) fn to_line_with(&self, effect: TaskEffect) -> (String, &'static str) {
        (format!("~ {self}"), if effect == TaskEffect::Keeps { "" } else { effect.as_str() })
    }

    /// Describes the effect on running tasks; empty if there is none.
    pub fn consequence(&self) -> &'static str {
        match self {
            Self::Trust { .. }
            | Self::Distrust { .. }
            | Self::Renew { .. }
            | Self::Configure { .. } => RESTARTS_ENGINES,
            Self::Resize { driver: Some(DriverKind::Container), .. } => "in place",
            Self::Resize { .. } => {
                "restarts the machine; its tasks move first if other nodes can take them"
            }
            Self::Availability { to: Availability::Drain, .. } => MOVES_TASKS,
            Self::Labels { .. } => MOVES_CONSTRAINED,
            Self::Stack { changes, .. } if self.cost() == Cost::Tasks => {
                find_effect(changes).as_str()
            }
            Self::NewSwarm => "all tasks of the old swarm stop",
            Self::RemoveRegistry => "its images are deleted",
            Self::RemoveStack { .. } => "its services stop",
            Self::Remove { .. } => DELETES_DISK,
            _ => "",
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NewSwarm => {
                f.write_str("create a new swarm, because the old one's managers are lost")
            }
            Self::Make { machine, role } => write!(f, "create {machine}, a {role}"),
            Self::Start { machine } => write!(f, "start {machine}"),
            Self::Revive { machine } => write!(
                f,
                "restart {machine}, because its engine does not \
                                                   respond"
            ),
            Self::Join { machine, role } => write!(f, "join {machine} to the swarm, as a {role}"),
            Self::Renew { machine } => {
                write!(f, "renew the certificates of {machine}'s engine")
            }
            Self::ForgetFormer { machine } => {
                write!(f, "remove {machine}'s stale node entry")
            }
            Self::Run { machine, script } => write!(f, "run {script} in {machine}"),
            Self::Configure { machine, keys } => {
                let keys: Vec<_> = keys.iter().map(String::as_str).collect();
                write!(f, "set {} of {machine}'s engine", keys.join(", "))
            }
            Self::Publish { port } => write!(f, "open port {port}"),
            Self::Trust { subject, .. } => write!(f, "trust {subject}"),
            Self::Distrust { subject, .. } => write!(f, "stop trusting {subject}"),
            Self::Promote { machine } => write!(f, "promote {machine} to manager"),
            Self::Demote { machine } => write!(f, "demote {machine} to worker"),
            Self::Resize { machine, from, to, .. } => {
                write!(f, "resize {machine}: {}", describe_resize(*from, *to))
            }
            Self::Availability { machine, to } => {
                let to = skep_swarm::Availability::from(*to);
                write!(f, "set {machine} to {to}")
            }
            Self::Labels { machine, set, unset } => {
                write!(f, "label {machine}")?;
                set.iter().try_for_each(|(key, value)| write!(f, " {key}={value}"))?;
                unset.iter().try_for_each(|key| write!(f, " -{key}"))
            }
            Self::Set { name, to } => write!(f, "set the swarm's {name} to {to}"),
            Self::MakeRegistry => f.write_str("create a registry"),
            Self::RemoveRegistry => f.write_str("remove the registry"),
            Self::Image { image, machines } => {
                write!(f, "load {image} onto {}", format_names(machines))
            }
            Self::Stack { stack, changes } => {
                write!(f, "stack {stack}: {}", changes.join(", "))
            }
            Self::RemoveStack { stack } => write!(f, "remove stack {stack}"),
            Self::Remove { machine, .. } => write!(f, "remove {machine}"),
        }
    }
}

/// Returns the most that the changes of a stack do to running tasks. A [`Preview`](crate::plan::Preview) knows that without
/// the texts.
fn find_effect(changes: &[String]) -> TaskEffect {
    changes.iter().map(|text| StackChange::parse(text).effect).max().unwrap_or(TaskEffect::Keeps)
}

/// `2G of memory (1G now), 2 processors`
fn describe_resize(from: Size, to: Size) -> String {
    let mut text = String::new();
    let mut add = |what: &str, from: Option<String>, to: Option<String>| {
        let Some(to) = to.filter(|to| Some(to) != from.as_ref()) else { return };
        let between = if text.is_empty() { "" } else { ", " };
        let now = from.map(|from| format!(" ({from} now)")).unwrap_or_default();
        let _ = write!(text, "{between}{to} {what}{now}");
    };
    let bytes = |bytes: Option<u64>| bytes.map(|bytes| skep_model::Bytes(bytes).to_string());
    add("of memory", bytes(from.memory), bytes(to.memory));
    let cpus = |cpus: Option<u32>| cpus.map(|cpus| cpus.to_string());
    add("processors", cpus(from.cpus), cpus(to.cpus));
    add("of disk", bytes(from.disk), bytes(to.disk));
    text
}
