//! The keys of Compose files that no object of a swarm stores: `build`, `depends_on` and `develop`.

mod bases;
mod build;
mod copies;
mod dependencies;
mod dockerfile;
mod graph;
mod watch;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

pub(super) use self::{
    bases::resolve_bases,
    dependencies::{resolve_dependencies, sort_into_waves},
};
pub use self::{
    build::{Build, ServiceImage},
    copies::CopiedPath,
    dependencies::Condition,
    watch::{WatchAction, WatchRule},
};
use super::{
    normalize::{LoadContext, scalar_text},
    reader::{Cursor, Fields},
    secret_sources::SecretFiles,
};

/// The registry in the names of images that skep sends to nodes. Nodes ask an image's registry before each task, and
/// port 0 refuses at once.
pub const NO_REGISTRY: &str = "localhost:0";

/// How a stack gets from its files into a swarm. Services have their names in the swarm.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Workflow {
    pub builds: BTreeMap<String, Build>,
    /// For each service, those that it waits for. They form no cycle.
    pub dependencies: BTreeMap<String, BTreeMap<String, Condition>>,
    pub watches: BTreeMap<String, Vec<WatchRule>>,
    /// The directory at which relative paths start.
    pub directory: PathBuf,
    /// The paths in the files that are relative or below `directory`, and so belong to this host. All are absolute.
    pub paths: BTreeSet<PathBuf>,
    /// The services whose tags are looked up in each deployment.
    #[doc(hidden)]
    pub always_pulled: BTreeSet<String>,
    /// The unencrypted files that were read as secrets or env files.
    #[doc(hidden)]
    pub secret_files: SecretFiles,
    /// The files that may be in images and in git all the same.
    pub public_files: BTreeSet<PathBuf>,
    /// The empty values, and those for development, that must not reach existing hosts.
    pub leaks: Vec<skep_model::Reason>,
    pub(super) dependency_options: dependencies::DependencyOptions,
}

impl Workflow {
    /// Returns whether others wait for a service to complete, and all of them continue if it fails.
    #[doc(hidden)]
    pub fn is_optional_job(&self, name: &str) -> bool {
        let mut waiting =
            self.dependencies.iter().filter(|(_, all)| all.contains_key(name)).peekable();
        let optional = &self.dependency_options.optional;
        waiting.peek().is_some()
            && waiting.all(|(own, all)| {
                all[name] == Condition::Completed && optional.contains(&(own.clone(), name.into()))
            })
    }
}

/// Collects a workflow while the services are parsed.
#[derive(Debug, Default)]
pub(super) struct WorkflowReader {
    pub(super) workflow: Workflow,
}

impl WorkflowReader {
    /// Takes the keys of the service `name`. One without an `image` gets that of its build.
    pub(super) fn read_service(
        &mut self,
        name: &str,
        image: &mut String,
        service: &Cursor<'_>,
        fields: &mut Fields<'_>,
        secrets: &BTreeMap<String, super::Object>,
        context: &LoadContext<'_>,
    ) {
        let (build, develop) = (fields.take("build"), fields.take("develop"));
        let rules = develop.filter(|_| context.options.watches);
        let rules = rules.and_then(|cursor| watch::parse_rules(&cursor, build.is_some(), context));
        let rules = rules.unwrap_or_default();
        let written = |key| service.node.get(key).and_then(scalar_text);
        let is_demanded = build.is_some() && written("pull_policy") == Some("build");
        if is_demanded {
            fields.take("pull_policy");
        }
        let is_built = image.is_empty()
            || is_demanded
            || context.options.builds_all
            || rules.iter().any(|rule| rule.action == WatchAction::Rebuild);
        let is_pulled = !(is_built && build.is_some()) && written("pull_policy") == Some("always");
        if is_pulled {
            fields.take("pull_policy");
            self.workflow.always_pulled.insert(name.to_owned());
        }
        self.workflow.watches.extend((!rules.is_empty()).then(|| (name.to_owned(), rules)));
        let Some(cursor) = build else { return };
        if !is_built {
            return cursor.note("a service with an `image` is only built on request");
        }
        let platform = written("platform").filter(|text| !text.is_empty());
        let build = build::parse_build(&cursor, image, platform, secrets, context);
        self.workflow.builds.extend(build.map(|build| (name.to_owned(), build)));
        if image.is_empty() {
            *image = local_repository(name);
        }
    }
}

/// Returns the repository for the images of a service that no registry has: `localhost:0/shop_web`.
pub fn local_repository(service: &str) -> String {
    let lower = service.to_ascii_lowercase();
    let name = format!("{NO_REGISTRY}/{lower}");
    if crate::spec::image::is_name(&name) {
        return name;
    }
    let words = lower.split(|one: char| !one.is_ascii_alphanumeric());
    format!("{NO_REGISTRY}/{}", words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-"))
}
