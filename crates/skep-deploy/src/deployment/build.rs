//! Builds images, with the user's docker CLI if there is one.
//!
//! A build's result has a tag with a digest of its files' names, sizes and times. So a preview knows whether the last build
//! is current, without building. The digest covers those of the builds that it is based on.

mod run;
mod secrets;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    os::unix::fs::MetadataExt as _,
    path::Path,
    sync::{Arc, OnceLock},
};

use futures_util::future::try_join_all;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_engine::Engine;
use skep_machine::HostEngine;
use skep_process::{ProcessError, Program};
use skep_read::limit;
use skep_service::stack::{Build, NO_REGISTRY, local_repository};
use tokio_util::sync::CancellationToken;

use crate::{
    images::{FoundImage, connect_to_host, is_same_architecture, short_digest},
    tree::{Patterns, walk_tree},
};

/// The build of one service.
#[derive(Debug, Clone)]
pub(super) struct ImageBuild {
    service: String,
    build: Build,
    /// The builds whose results it uses.
    bases: Vec<Arc<ImageBuild>>,
    /// The length of its longest chain of bases.
    depth: usize,
    /// The name of its result, for the files as they were when it was first needed.
    name: Arc<OnceLock<String>>,
}

/// Builds, with the engine for them.
#[derive(Debug, Clone)]
pub struct ImageBuilds {
    /// `None` before there is a machine.
    builder: Option<Builder>,
    builds: Vec<ImageBuild>,
}

/// The engine that builds.
#[derive(Debug, Clone)]
pub(crate) struct Builder {
    engine: Engine,
    /// The options with which the docker CLI reaches it.
    options: Option<Vec<String>>,
    /// Its processor, if that is known.
    architecture: Option<String>,
}

/// The docker CLI, directed at a builder.
struct DockerCli {
    docker: Program,
    has_buildx: bool,
}

impl Builder {
    /// Chooses this host's engine if it has the processor of a node, else the manager's.
    pub(super) async fn choose(
        host: &HostEngine,
        access: Option<&SwarmAccess>,
        cancel: &CancellationToken,
    ) -> Option<Self> {
        // The manager builds just as well if this engine does not respond.
        if let Ok(Some(engine)) = connect_to_host(host, cancel).await
            && let Ok(info) = engine.info(cancel).await
            && access.is_none_or(|access| {
                access.nodes.iter().any(|node| {
                    is_same_architecture(&node.platform.architecture, &info.architecture)
                })
            })
        {
            return Some(Self {
                engine,
                options: host.docker_options().ok(),
                architecture: Some(info.architecture),
            });
        }
        // The docker CLI changes the engine's images without an observation's knowledge.
        let engine = access?.manager.unobserved();
        let options = engine
            .socket()
            .exists()
            .then(|| vec![format!("--host=unix://{}", engine.socket().display())]);
        Some(Self { engine, options, architecture: None })
    }

    fn docker(&self) -> Option<Program> {
        // These may select another engine.
        let docker =
            Program::new("docker").env_remove("DOCKER_TLS_VERIFY").env_remove("DOCKER_CONTEXT");
        Some(docker.env_remove("DOCKER_DEFAULT_PLATFORM").args(self.options.as_ref()?))
    }

    /// Asks `docker build` itself, because its builder also depends on variables and on the engine.
    async fn find_cli(&self, cancel: &CancellationToken) -> Option<DockerCli> {
        let docker = self.docker()?;
        let mut has_buildx = false;
        let help = docker.clone().args(["build", "--help"]);
        match help.run_with(cancel, |line| has_buildx |= line.contains("--load")).await {
            Err(ProcessError::NotFound { .. }) => None,
            // The build reports other errors.
            _ => Some(DockerCli { docker, has_buildx }),
        }
    }

    /// Returns the platform to build for: the service's, else its own, which a node has. That is also an engine's default.
    fn choose_platform<'a>(&self, build: &'a Build) -> Option<&'a str> {
        let is_own =
            |name| self.architecture.as_ref().is_some_and(|own| is_same_architecture(own, name));
        let own = [("amd64", "linux/amd64"), ("arm64", "linux/arm64")]
            .into_iter()
            .find(|(name, _)| is_own(name));
        build.platform.as_deref().or(own.map(|(_, platform)| platform))
    }
}

/// Returns the images of the builds that are current, by service, and the other builds.
pub(super) async fn find_built(
    builds: &[ImageBuild],
    host: &HostEngine,
    access: Option<&SwarmAccess>,
    cancel: &CancellationToken,
) -> Result<(BTreeMap<String, FoundImage>, Option<ImageBuilds>), ClusterError> {
    let builder =
        if builds.is_empty() { None } else { Builder::choose(host, access, cancel).await };
    let mut lookups = Vec::new();
    if let Some(Builder { engine, .. }) = &builder {
        for build in builds {
            let name = build.name_result().await?;
            lookups.push(async move { FoundImage::find(engine, &name, cancel).await });
        }
    }
    let mut images = try_join_all(lookups).await?.into_iter();
    let mut built = BTreeMap::new();
    let mut due = Vec::new();
    for build in builds {
        match images.next().flatten() {
            Some(image) => drop(built.insert(build.service.clone(), image)),
            None => due.push(build.clone()),
        }
    }
    Ok((built, (!due.is_empty()).then(|| ImageBuilds::new(builder, due))))
}

impl ImageBuilds {
    pub(super) fn new(builder: Option<Builder>, builds: Vec<ImageBuild>) -> Self {
        Self { builder, builds }
    }

    /// Returns the services whose images are built.
    pub fn services(&self) -> Vec<&str> {
        self.builds.iter().map(|build| build.service.as_str()).collect()
    }

    /// Runs the builds, each after its bases: in parallel with BuildKit, else one after the other.
    pub async fn run(&self, context: Context<'_>) -> Result<(), ClusterError> {
        let builder =
            self.builder.as_ref().ok_or_else(|| ClusterError::request("no engine can build"))?;
        let cli = builder.find_cli(context.cancel).await;
        let has_buildx = cli.as_ref().is_some_and(|cli| cli.has_buildx);
        let mut sorted = Vec::from_iter(&self.builds);
        sorted.sort_by_key(|build| build.depth);
        // In parallel, the classic builder runs common steps twice, and its next build picks either result.
        for builds in sorted.chunk_by(|one, other| has_buildx && one.depth == other.depth) {
            try_join_all(builds.iter().map(|build| build.run(builder, cli.as_ref(), context)))
                .await?;
        }
        Ok(())
    }
}

impl ImageBuild {
    /// Returns the builds of a stack, by the names of their services. A base that is not among them counts as an existing
    /// image. Builds in a circle, which no file has, are omitted.
    pub(super) fn list(builds: &BTreeMap<String, Build>) -> Vec<Self> {
        let mut known: BTreeMap<&String, Arc<Self>> = BTreeMap::new();
        while let Some((service, build)) = builds.iter().find(|(service, build)| {
            let is_missing = |name| builds.contains_key(name) && !known.contains_key(name);
            is_missing(*service) && !build.bases.iter().any(is_missing)
        }) {
            let bases =
                Vec::from_iter(build.bases.iter().filter_map(|one| known.get(one).cloned()));
            let own = Self {
                service: service.clone(),
                build: build.clone(),
                depth: bases.iter().map(|base| base.depth + 1).max().unwrap_or(0),
                bases,
                name: Arc::default(),
            };
            known.insert(service, Arc::new(own));
        }
        known.into_values().map(Arc::unwrap_or_clone).collect()
    }

    /// Returns the beginning of the names of all its results. Other directories may have a service of the same name.
    fn name_prefix(&self) -> String {
        format!(
            "{}:build-{:.6}-",
            local_repository(&self.service),
            short_digest(format!("{} {}", self.service, self.build.context))
        )
    }

    async fn name_result(&self) -> Result<String, ClusterError> {
        if let Some(name) = self.name.get() {
            return Ok(name.clone());
        }
        let build = self.build.clone();
        let ignored = Patterns::of_build(&self.build)?;
        let bases = Vec::from_iter(self.name_bases().await?.into_values());
        let digest =
            tokio::task::spawn_blocking(move || digest_inputs(&build, &bases, &ignored)).await;
        let digest = digest.map_err(|panic| self.to_error([panic.to_string()]))?;
        Ok(self.name.get_or_init(|| self.name_prefix() + &digest).clone())
    }

    /// Returns the names of the results of its bases, by service.
    async fn name_bases(&self) -> Result<BTreeMap<&str, String>, ClusterError> {
        let mut names = BTreeMap::new();
        for base in &self.bases {
            names.insert(base.service.as_str(), Box::pin(base.name_result()).await?);
        }
        Ok(names)
    }

    fn to_error(&self, output: impl IntoIterator<Item = String>) -> ClusterError {
        ClusterError::Build { service: self.service.clone(), output: Vec::from_iter(output) }
    }

    async fn run(
        &self,
        builder: &Builder,
        cli: Option<&DockerCli>,
        Context { events, cancel, .. }: Context<'_>,
    ) -> Result<(), ClusterError> {
        let step = events.step(&self.service, "building");
        let name = self.name_result().await?;
        let tags: Vec<_> =
            [&name].into_iter().chain(&self.build.tags).map(String::as_str).collect();
        let built = match cli {
            Some(cli) => self.run_with_cli(builder, cli, &tags, &step, cancel).await,
            None => self.run_with_api(builder, &tags, cancel).await,
        };
        if let Err(ClusterError::Build { .. }) = built {
            step.failed("the builder has failed");
            return built;
        }
        step.end_with(built)?;
        let is_node = builder.engine.swarm_status().is_none_or(|status| status != "inactive")
            && builder.engine.info(cancel).await?.swarm.local_node_state != "inactive";
        for image in builder.engine.images(cancel).await? {
            for tag in self.list_obsolete_tags(&image.repo_tags, &name, is_node) {
                // One that a container uses stays until the next build.
                let _ = builder.engine.remove_image(tag, false, cancel).await;
            }
        }
        Ok(())
    }

    /// Returns the `tags` of an image that earlier builds and their transfers have left, after the build of `result`. A node
    /// keeps those of transfers, for rollbacks.
    fn list_obsolete_tags<'t>(
        &self,
        tags: &'t [String],
        result: &str,
        is_node: bool,
    ) -> Vec<&'t str> {
        let prefix = self.name_prefix();
        let repository = format!("{}:", local_repository(&self.service));
        let is_of_transfer =
            |tag: &String| tag.starts_with(NO_REGISTRY) && !tag.contains(":build-");
        let is_earlier = |tag: &String| tag.starts_with(&prefix) && tag != result;
        // In containerd's store, even a build from the cache has a new ID, and takes the tag from the one before.
        let is_old = tags.iter().all(is_of_transfer)
            || tags.iter().any(is_earlier) && tags.iter().all(|tag| tag != result);
        let is_obsolete = |tag: &&String| {
            is_earlier(tag)
                || !is_node && is_old && is_of_transfer(tag) && tag.starts_with(&repository)
        };
        tags.iter().filter(is_obsolete).map(String::as_str).collect()
    }

    /// Returns the text of the Dockerfile if the builder cannot read it from its file.
    async fn compose_dockerfile(&self) -> Result<Option<String>, ClusterError> {
        let build = &self.build;
        if build.service_contexts.is_empty() {
            return Ok(build.inline.clone());
        }
        let text = match (&build.inline, build.directory()) {
            (Some(text), _) => text.clone(),
            (None, Some(directory)) => {
                let path = directory.join(&build.dockerfile);
                skep_read::text(&path, limit::COMPOSE_FILE)
                    .map_err(ClusterError::of_file("read", &path))?
            }
            (None, None) => {
                return Err(self.to_error(["`service:` needs a local Dockerfile".into()]));
            }
        };
        let results = self.name_bases().await?;
        Ok(Some(
            build.insert_images(&text, |one| {
                results.get(&*one.service).unwrap_or(&one.image).clone()
            }),
        ))
    }
}

/// Returns a digest of a build's settings and files. It skips what it cannot read, which the builder may not need.
fn digest_inputs(build: &Build, bases: &[String], ignored: &Patterns) -> String {
    let mut digest = Sha256::new();
    digest.update(
        json!([
            build.dockerfile.to_string_lossy(),
            build.inline,
            build.tags,
            build.arguments,
            build.options
        ])
        .to_string(),
    );
    // This host's own platform adds nothing, so that the results of earlier releases stay current.
    let is_foreign = |platform: &&String| {
        platform
            .split('/')
            .nth(1)
            .is_none_or(|name| !is_same_architecture(name, std::env::consts::ARCH))
    };
    let contexts = build.service_contexts.iter().flat_map(|(name, one)| [name, &one.image]);
    for text in bases
        .iter()
        .chain(contexts)
        .chain(&build.pulls)
        .chain(build.platform.as_ref().filter(is_foreign))
    {
        digest.update(format!("{text}\0"));
    }
    let Some(directory) = build.directory() else { return short_digest(digest.finalize()) };
    let none = Patterns::default();
    let dockerfile = directory.join(&build.dockerfile);
    let others = build.list_contexts().map(|(_, source)| (Path::new(source), &none));
    for (root, ignored) in [(directory, ignored), (&dockerfile, &none)].into_iter().chain(others) {
        for (name, entry) in walk_tree(root, ignored).flatten() {
            digest.update(name.as_os_str().as_encoded_bytes());
            // The time of a directory also changes with ignored files.
            if let Some(file) = entry.metadata().ok().filter(|one| !one.is_dir()) {
                digest.update(format!("\0{} {} {}\0", file.len(), file.ctime(), file.ctime_nsec()));
            }
        }
    }
    short_digest(digest.finalize())
}
