//! Stacks: services and their dependencies, from Compose files.
//!
//! Files become a [`Project`]: the desired objects, as the JSON that docker's `stack deploy` sends,
//! with every mistake at its line. A [`Plan`] is the difference to the swarm's current state;
//! [`Stacks::apply`] applies it, and [`Stacks::prune`] removes obsolete services. Values in a plan
//! are shown without secrets: see [`mask_secrets`].
//!
//! Labels and names are those of the docker CLI (`cli/compose/convert`), so that each tool can
//! manage the other's stacks.
//!
//! **Start reading** at [`Project::load`], then [`Stacks::plan`].

mod apply;
mod compose_rules;
mod config;
mod container_keys;
mod deploy;
mod dotenv;
mod fault;
mod gossip;
mod handover;
mod hints;
mod input;
mod interpolate;
mod last_wins;
mod leaks;
mod loader;
mod logins;
mod merge;
mod mounts;
mod normalize;
mod objects;
mod options;
mod order;
mod overlap;
mod oversights;
mod plan;
mod profiles;
mod project;
mod reader;
mod resets;
mod schema;
mod secret_sources;
mod secret_values;
mod service;
mod unsupported;
mod workflow;
mod yaml;

#[doc(hidden)]
pub use self::service::backup::{DUMP_LABEL, RESTORE_LABEL};
#[doc(hidden)]
pub use self::{
    fault::DecryptionError,
    handover::Handover,
    input::StackInput,
    secret_sources::{CommandOutputs, SecretFiles, SecretKind, SecretSources, has_encrypted_name},
    workflow::CopiedPath,
};
pub use crate::{
    change::{Change, PAUSED, PREVIOUS_IMAGE_LABEL},
    mask::mask_secrets,
};
pub use apply::Deployed;
pub use config::{Variables, config, config_with, config_with_options};
pub use dotenv::collect_variables;
pub use fault::{Fault, Obstacle, Place, StackError};
pub use leaks::PUBLIC_FILES_KEY;
pub use loader::ComposeFile;
pub use logins::ANONYMOUS_AUTH;
pub use objects::{Data, Network, Object, Volume};
pub use options::{LoadOptions, Rules, Unsupported};
pub use plan::{Action, LocalImage, Plan, ResolveImage, Step, TaskEffect};
#[doc(hidden)]
pub use plan::{Release, update_unattended};
pub use project::{Project, check_name};
pub use service::StackService;
pub use workflow::{
    Build, Condition, NO_REGISTRY, ServiceImage, WatchAction, WatchRule, Workflow, local_repository,
};

use std::collections::{BTreeMap, HashMap};

use skep_engine::Engine;

use crate::{Services, api::Id};

#[doc(hidden)]
#[deprecated(note = "use `ComposeFile`")]
pub type Source = ComposeFile;

#[doc(hidden)]
#[deprecated(note = "use `StackService`")]
pub type Wanted = StackService;

/// Operations on stacks, through one manager's engine.
#[derive(Debug, Clone)]
pub struct Stacks {
    services: Services,
    logins: logins::Logins,
    /// Whether obsolete services may be removed before others are created.
    prunes: bool,
    /// Whether plans have the values of variables and arguments.
    shows_values: bool,
    /// By service.
    local_images: BTreeMap<String, LocalImage>,
}

impl Stacks {
    /// Creates a client for the swarm of `engine`, which must be a manager's. Sends no request.
    pub fn new(engine: &Engine) -> Self {
        Self {
            services: Services::new(engine),
            logins: logins::Logins::default(),
            prunes: false,
            shows_values: false,
            local_images: BTreeMap::new(),
        }
    }

    /// Sets whether a plan may reuse the published ports of obsolete services. [`Stacks::apply`]
    /// then removes these services before it creates others. Without it, their ports are
    /// [obstacles](StackError::Obstacles).
    #[must_use]
    pub fn with_pruning(self, prunes: bool) -> Self {
        Self { prunes, ..self }
    }

    /// Sets whether plans have the values of variables and arguments. Values from encrypted files stay concealed.
    #[must_use]
    pub fn with_shown_values(self, shows_values: bool) -> Self {
        Self { shows_values, ..self }
    }

    /// Sets what the caller knows about the images of services, by their names.
    #[must_use]
    pub fn with_local_images(self, local_images: BTreeMap<String, LocalImage>) -> Self {
        Self { local_images, ..self }
    }

    /// As [`Services::with_node_engines`].
    #[doc(hidden)]
    #[must_use]
    pub fn with_node_engines(self, engines: HashMap<Id, Engine>) -> Self {
        Self { services: self.services.with_node_engines(engines), ..self }
    }

    /// Returns the same client, whose manager answers each query once while `observation` lasts.
    #[doc(hidden)]
    #[must_use]
    pub fn observed(&self, observation: &skep_engine::Observation) -> Self {
        let mut stacks = self.clone();
        stacks.services.engine = self.services.engine.observed(observation);
        stacks
    }
}
#[doc(hidden)]
pub use self::service::public::PUBLIC_LABEL;

/// docker's label with the name of an object's stack.
pub const NAMESPACE_LABEL: &str = skep_api::NAMESPACE_LABEL;

/// docker's label with a service's image as written in the file, without the digest.
pub(crate) const IMAGE_LABEL: &str = "com.docker.stack.image";

/// The default network of services.
const DEFAULT_NETWORK: &str = "default";

/// The name in the swarm for `name` in a stack's file.
fn scoped_name(stack: &str, name: &str) -> String {
    format!("{stack}_{name}")
}
