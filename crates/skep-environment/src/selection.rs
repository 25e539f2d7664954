//! Chooses the store, the cluster, the file and the machines of a command.
//!
//! The command line comes first, then `SKEP_CLUSTER`, the nearest cluster file, the user's default, and the only cluster.
//! A command that deletes something is refused if two of these disagree.

mod cluster;
mod defaults;
mod error;
mod file;
mod machines;
mod store;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Once, OnceLock},
};

use skep_cluster::{
    Home,
    change::Consent,
    file::{HostCache, UserEnvironment},
};
use skep_model::{ClusterName, Events};

pub use self::{
    defaults::{cluster_here, default_cluster, find_file, is_implied, worked_on},
    error::{Notice, SelectionError},
    file::SelectedFile,
    store::Attachment,
};
use crate::{path, variables};

/// What the command line and its variables select.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The cluster.
    pub name: Option<ClusterName>,
    /// Whether the name comes from `SKEP_CLUSTER`.
    pub named_by_environment: bool,
    /// An engine to use instead of a cluster.
    pub engine: Option<String>,
    /// Whether the engine was named on the command line.
    pub engine_is_typed: bool,
    /// The store's directory; `None` without a home directory.
    pub root: Option<PathBuf>,
    /// The command line, which others see while they wait for a lock.
    pub command_line: String,
    /// Whether the command deletes or replaces something of its cluster.
    pub deletes: bool,
    /// Whether services may start without data that they had.
    pub accepts_data_loss: bool,
    /// Whether a machine's name may belong to any cluster, as for docker-machine, which has none.
    pub ignores_clusters: bool,
}

/// The choices of one command.
#[derive(Debug)]
pub struct Selection {
    options: Options,
    events: Events,
    describe: fn(&Notice) -> String,
    prepare: fn(Home) -> Home,
    /// Completed when the user has been told what the environment selects.
    shown: Once,
    /// The cluster that was compared with the command's file, and its store unless that is the user's own.
    selected: OnceLock<(ClusterName, Option<PathBuf>)>,
    /// The variables and the home directory, for the files that a cluster file names.
    user: OnceLock<(BTreeMap<String, String>, Option<PathBuf>)>,
    hosts: HostCache,
    /// The store as it was first opened, which keeps the command's connections.
    first_home: OnceLock<Home>,
}

impl Selection {
    /// `events` receives each notice as a warning in the words of `describe`. `prepare` completes each store that is opened.
    pub fn new(
        options: Options,
        events: Events,
        describe: fn(&Notice) -> String,
        prepare: fn(Home) -> Home,
    ) -> Self {
        Self {
            options,
            events,
            describe,
            prepare,
            shown: Once::new(),
            selected: OnceLock::new(),
            user: OnceLock::new(),
            hosts: HostCache::default(),
            first_home: OnceLock::new(),
        }
    }

    /// What the command line and its variables select.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// The cluster that the environment selects, if the command line has none.
    pub fn of_environment(&self) -> Option<&ClusterName> {
        self.options.name.as_ref().filter(|_| self.options.named_by_environment)
    }

    fn typed_name(&self) -> Option<&ClusterName> {
        self.options.name.as_ref().filter(|_| !self.options.named_by_environment)
    }

    /// The consent of a command that names what it changes, and so asks nothing more.
    pub fn consent(&self) -> Consent {
        let consent = Consent::given().named(self.typed_name().is_some());
        consent.accepting_data_loss(self.options.accepts_data_loss)
    }

    /// The variables and the home directory, for the files that a cluster file names.
    pub fn user(&self) -> UserEnvironment<'_> {
        let (variables, home_directory) = self.user.get_or_init(|| (variables(), path("HOME")));
        UserEnvironment { variables, home_directory: home_directory.as_deref() }
    }

    fn warn(&self, notice: &Notice) {
        self.events.warn("", (self.describe)(notice));
    }

    fn warn_once(&self, notice: &Notice) {
        self.shown.call_once(|| self.warn(notice));
    }
}
