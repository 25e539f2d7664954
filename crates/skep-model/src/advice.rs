//! How to fix an error.
//!
//! A library reports an error with an [`Advice`] on how to fix it; the program converts that to its
//! own commands. So no library names a command line.

use std::{borrow::Cow, fmt};

use serde::Serialize;

use crate::{ClusterName, MachineName, Port, Role};

/// How to fix an error. The program that shows it chooses the commands.
///
/// Advice that destroys a swarm or data must say so, because users follow it literally.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum Advice {
    /// Advice in plain text, without a command of this program; may be empty.
    Words(Cow<'static, str>),
    /// Each of them.
    All(Vec<Advice>),
    /// Follow all of these, then retry; or force the command.
    First(Vec<Advice>),
    /// A text about settings, with `{}` in place of each.
    Set(Cow<'static, str>, Vec<Setting>),
    /// The same, as a continuation of the previous sentence.
    SetInstead(Cow<'static, str>, Vec<Setting>),

    /// Create the missing cluster.
    MakeCluster(ClusterName),
    /// Resume the creation of a cluster.
    GoOnMaking(ClusterName),
    /// Resume the removal of a cluster, or restore it.
    GoOnRemoving(ClusterName),
    /// Create another cluster, because the driver of this one cannot change.
    OtherDriver(String),
    /// Keep the cluster's network, or create another cluster.
    OtherSubnet,
    /// Keep the machines' size, or create another cluster.
    OtherSize,
    /// Remove the whole cluster instead of all its machines.
    RemoveCluster(ClusterName),
    /// Let machines of a cluster rejoin its swarm.
    JoinAgain(ClusterName),
    /// Stop the machines of a cluster.
    StopCluster(ClusterName),
    /// Name the cluster.
    NameCluster,
    /// Check the status of a cluster.
    LookAt(ClusterName),
    /// Open a port on every machine of a cluster.
    Publish {
        /// The cluster.
        cluster: ClusterName,
        /// The machines' port.
        port: Port,
    },

    /// Log in to the registry of an image, and pull the image on all machines.
    PullImage(String),

    /// List the machines.
    ListMachines,
    /// Choose another name, or remove the machine of a cluster that has it.
    OtherMachine(ClusterName, MachineName),
    /// Remove a machine.
    RemoveMachine(MachineName),
    /// Recreate a lost machine, or remove its remains.
    MakeAgain(MachineName),
    /// Remove and recreate a machine whose disk is lost.
    Replace,
    /// Rebuild the machines' guest system.
    BuildImage,
    /// Restore a machine's guest system; remove the machine only if that fails.
    RestoreImage,
    /// Recreate a file of the machine or its cluster.
    WriteAgain,
    /// Do this first, then resume the creation of a cluster.
    ThenUp(String, ClusterName),
    /// Continue with these options.
    UpWith(String),
    /// Restart a machine, which stops its tasks.
    RestartMachine(MachineName),
    /// Start machines.
    Start(Vec<MachineName>),
    /// Keep the number of machines of a role, or remove machines by name.
    KeepMachines(Role, usize),
    /// Add existing hosts one by one, and join them into a swarm.
    TakeHosts(String),
    /// Join individually created machines into a swarm.
    JoinSingles,
    /// Name the host for a machine.
    NameHost,
    /// Name the engine for a machine.
    NameEngine,
    /// Take over a host from another owner, or from one of this program's machines.
    TakeOver(Option<MachineName>),
    /// Add a host over SSH.
    TakeOverSsh,
    /// Use boot2docker, which can mount directories, or copy the files.
    CopyFiles,
    /// Create it without boot2docker.
    WithoutBoot2docker,
    /// Run the preflight of a driver.
    Diagnose(Option<&'static str>),

    /// Restore the CA's certificates from a backup.
    RestoreAuthority,
    /// Renew the machines' certificates after the CA was replaced.
    RenewCertificates,
    /// Remove a guest system.
    RemoveImage(String),
    /// List the guest systems.
    ListImages,

    /// Unlock a swarm's managers.
    Unlock(ClusterName),
    /// Store a swarm's unlock key, which its managers need after a restart.
    NoteUnlockKey,
    /// Promote another node first.
    Promote,
    /// Activate a drained node.
    Activate,
    /// Remove a node from its swarm.
    RemoveNode {
        /// The node.
        node: MachineName,
        /// Whether the removal must be forced, because the node is not down.
        force: bool,
    },

    /// Show the tasks of a service.
    ShowTasks,
    /// Restart a service, which gives its anonymous volumes names, or call them scratch.
    KeepVolumes(String),
    /// Pin a service to the copy of its data on one node, and restart it.
    ChooseCopy {
        /// The label of the pin, with its value.
        label: String,
        /// One of the nodes with a copy.
        node: String,
        /// The service.
        service: String,
    },
    /// Add the directories of a service to the backups, or exclude them.
    SaveDirectories {
        /// The label that lists them, quoted for a shell.
        label: String,
        /// The service.
        service: String,
    },
    /// Let the backups pause this service for its files, or list the volumes that its dump replaces.
    SaveFiles(String),
    /// Mount the disk of a missing directory, or restore it. Its path is quoted for a shell.
    RestoreDirectory(String),
    /// Remove a service.
    RemoveService(String),
    /// Remove a stack, or rename the conflicting object.
    RemoveStack(String),
    /// Create a secret or config.
    MakeObject {
        /// `secret`, `config`.
        kind: String,
        /// Its name.
        name: String,
    },
    /// Create a registry for the cluster.
    MakeRegistry,
    /// Remove a cluster's registry first.
    RemoveRegistry,
    /// Copy an image to the nodes that is in no registry.
    LoadImage,
    /// Use virtual machines, or publish ports without the routing mesh.
    UseVirtualMachines,
}

/// A setting at creation. The program knows its flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Setting {
    /// The cluster's name.
    Cluster,
    Managers,
    /// An option of a registry.
    Port,
    Driver,
    Disk,
    /// A directory of this host for machines.
    Mount,
    /// Keep machines that fail to start.
    KeepFailed,
    Subnet,
    Publish,
    InstallEngine,
    SshHost,
    SshKey,
    SshPort,
    SshUser,
    /// docker-machine's options for a driver.
    VirtualboxBoot2docker,
    VirtualboxHostOnlyCidr,
    VirtualboxHostOnlyNic,
    VirtualboxNatNic,
    VirtualboxNoVtxCheck,
    VirtualboxPromiscuous,
    VirtualboxShare,
    VirtualboxUi,
    /// The path of docker-machine's store.
    ImportFrom,
}

impl Advice {
    /// A text about settings.
    pub fn set(text: impl Into<Cow<'static, str>>, settings: impl Into<Vec<Setting>>) -> Self {
        Advice::Set(text.into(), settings.into())
    }

    /// A text about settings that continues the previous sentence.
    pub fn set_instead(
        text: impl Into<Cow<'static, str>>,
        settings: impl Into<Vec<Setting>>,
    ) -> Self {
        Advice::SetInstead(text.into(), settings.into())
    }

    /// The text, if it contains no commands; may be empty.
    pub fn words(&self) -> Option<&str> {
        match self {
            Advice::Words(words) => Some(words),
            _ => None,
        }
    }

    /// Whether the advice is empty.
    pub fn is_empty(&self) -> bool {
        self.words().is_some_and(str::is_empty)
    }
}

impl From<&'static str> for Advice {
    fn from(words: &'static str) -> Self {
        Advice::Words(words.into())
    }
}

impl From<String> for Advice {
    fn from(words: String) -> Self {
        Advice::Words(words.into())
    }
}

/// An error that has advice.
pub trait Advise: fmt::Display {
    /// The advice, which is not part of the error's text.
    fn advice(&self) -> Option<Advice> {
        None
    }
}

impl Advise for &str {}

/// An error with its advice. It has no `Display`, so that the advice is not lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reason {
    /// The error.
    pub text: String,
    /// The advice, unless the text contains it. Boxed to keep errors small.
    pub advice: Option<Box<Advice>>,
}

impl Reason {
    /// Creates a reason with advice.
    pub fn new(text: impl Into<String>, advice: Advice) -> Self {
        Self { text: text.into(), advice: (!advice.is_empty()).then(|| Box::new(advice)) }
    }

    /// Converts an error with its advice.
    pub fn of(error: &impl Advise) -> Self {
        // Without the reasons that an error lists, which are shown separately.
        Self::about(format!("{error:#}"), error)
    }

    /// Replaces an error's text, but keeps its advice.
    pub fn about(text: impl Into<String>, error: &impl Advise) -> Self {
        Self { text: text.into(), advice: error.advice().map(Box::new) }
    }

    /// Both together.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let advice = match (self.advice, other.advice) {
            (Some(one), Some(other)) => Some(Box::new(Advice::All(vec![*one, *other]))),
            (one, other) => one.or(other),
        };
        Self { text: format!("{}; {}", self.text, other.text), advice }
    }

    /// The advice.
    pub fn advice(&self) -> Option<Advice> {
        self.advice.as_deref().cloned()
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Self { text, advice: None }
    }
}
