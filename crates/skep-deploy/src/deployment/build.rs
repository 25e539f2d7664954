//! Builds images, with the user's docker CLI if there is one.
//!
//! A build's result has a tag with a digest of its files' names, sizes and times. So a preview knows whether the last build
//! is current, without building.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    os::unix::fs::MetadataExt as _,
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::try_join_all;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_engine::Engine;
use skep_machine::HostEngine;
use skep_model::Span;
use skep_process::{ProcessError, Program};
use skep_read::limit;
use skep_service::stack::{Build, local_repository};
use tokio_util::sync::CancellationToken;

use crate::{
    images::{FoundImage, connect_to_host, is_same_architecture, short_digest},
    tree::{Patterns, append_entry, stream_archive, walk_tree},
};

const BUILD_TIMEOUT: Duration = Duration::from_secs(6 * 60 * 60);

/// The number of lines of a failed build that its error has.
const SHOWN: usize = 25;

/// The name of the Dockerfile in a context that skep packs.
const PACKED_DOCKERFILE: &str = ".dockerfile";

/// The build of one service.
#[derive(Debug, Clone)]
pub(super) struct ImageBuild {
    service: String,
    build: Build,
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
            return Some(Self { engine, options: host.docker_options().ok() });
        }
        let engine = access?.manager.clone();
        let options = engine
            .socket()
            .exists()
            .then(|| vec![format!("--host=unix://{}", engine.socket().display())]);
        Some(Self { engine, options })
    }

    fn docker(&self) -> Option<Program> {
        // These may select another engine.
        let docker =
            Program::new("docker").env_remove("DOCKER_TLS_VERIFY").env_remove("DOCKER_CONTEXT");
        Some(docker.args(self.options.as_ref()?))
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
    let mut built = BTreeMap::new();
    let mut due = Vec::new();
    for build in builds {
        if let Some(Builder { engine, .. }) = &builder
            && let Some(image) =
                FoundImage::find(engine, &build.name_result().await?, cancel).await?
        {
            built.insert(build.service.clone(), image);
        } else {
            due.push(build.clone());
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

    /// Runs the builds: in parallel with BuildKit, else one after the other.
    pub async fn run(&self, context: Context<'_>) -> Result<(), ClusterError> {
        let builder =
            self.builder.as_ref().ok_or_else(|| ClusterError::request("no engine can build"))?;
        // In parallel, the classic builder runs common steps twice, and its next build picks either result.
        let has_buildkit = match builder.docker().filter(|_| self.builds.len() > 1) {
            Some(docker) => docker.args(["buildx", "version"]).run(context.cancel).await.is_ok(),
            None => false,
        };
        for builds in self.builds.chunks(if has_buildkit { self.builds.len() } else { 1 }) {
            try_join_all(builds.iter().map(|build| build.run(builder, context))).await?;
        }
        Ok(())
    }
}

impl ImageBuild {
    pub(super) fn new(service: &str, build: &Build) -> Self {
        Self { service: service.into(), build: build.clone(), name: Arc::default() }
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
        let digest = tokio::task::spawn_blocking(move || digest_inputs(&build, &ignored)).await;
        let digest = digest.map_err(|panic| self.to_error([panic.to_string()]))?;
        Ok(self.name.get_or_init(|| self.name_prefix() + &digest).clone())
    }

    fn to_error(&self, output: impl IntoIterator<Item = String>) -> ClusterError {
        ClusterError::Build { service: self.service.clone(), output: Vec::from_iter(output) }
    }

    async fn run(
        &self,
        builder: &Builder,
        Context { events, cancel, .. }: Context<'_>,
    ) -> Result<(), ClusterError> {
        let step = events.step(&self.service, "building");
        let name = self.name_result().await?;
        let tags: Vec<_> =
            [&name].into_iter().chain(&self.build.tags).map(String::as_str).collect();
        let built = match self.run_with_cli(builder, &tags, &step, cancel).await {
            Ok(false) => self.run_with_api(&builder.engine, &tags, cancel).await,
            built => built.map(drop),
        };
        if let Err(ClusterError::Build { .. }) = built {
            step.failed("the builder has failed");
            return built;
        }
        step.end_with(built)?;
        let prefix = self.name_prefix();
        let repository = format!("{}:", local_repository(&self.service));
        // A node needs earlier images for rollbacks.
        let is_node = builder.engine.swarm_status().is_none_or(|status| status != "inactive")
            && builder.engine.info(cancel).await?.swarm.local_node_state != "inactive";
        for image in builder.engine.images(cancel).await? {
            let is_old = !is_node
                && !image.repo_tags.contains(&name)
                && image.repo_tags.iter().any(|tag| tag.starts_with(&prefix));
            for tag in image.repo_tags.iter().filter(|tag| **tag != name) {
                if tag.starts_with(&prefix)
                    || is_old && tag.starts_with(&repository) && !tag.contains(":build-")
                {
                    // One that a container uses stays until the next build.
                    let _ = builder.engine.remove_image(tag, false, cancel).await;
                }
            }
        }
        Ok(())
    }

    /// Returns `false` without a docker CLI.
    async fn run_with_cli(
        &self,
        builder: &Builder,
        tags: &[&str],
        step: &Span,
        cancel: &CancellationToken,
    ) -> Result<bool, ClusterError> {
        let Some(docker) = builder.docker() else { return Ok(false) };
        let build = &self.build;
        let mut docker = docker
            .args(["build", "--force-rm"])
            .env("BUILDX_DEFAULT_LOAD", "1")
            .deadline(BUILD_TIMEOUT);
        let options = tags
            .iter()
            .map(|tag| ("tag", *tag))
            .chain(build.options.iter().map(|(name, value)| (*name, value.as_str())));
        docker = docker.args(options.map(|(name, value)| format!("--{name}={value}")));
        docker = match &build.inline {
            Some(text) => docker.arg("--file=-").stdin(text.as_str()),
            None => docker
                .arg("--file")
                .arg(build.directory().unwrap_or(Path::new("")).join(&build.dockerfile)),
        };
        for (name, value) in &build.arguments {
            // Values may be secret, so they are in the environment, unless they would affect docker itself.
            docker = match name.as_str() {
                "PATH" | "HOME" | "TMPDIR" | "LD_LIBRARY_PATH" | "DOCKER_HOST"
                | "DOCKER_CONFIG" => docker.arg(format!("--build-arg={name}={value}")),
                _ => docker.arg(format!("--build-arg={name}")).env(name, value),
            };
        }
        let mut files = Vec::new();
        for (id, data) in &build.secrets {
            let file = tempfile::NamedTempFile::new()
                .and_then(|mut file| io::Write::write_all(&mut file, data.expose()).map(|()| file));
            let file = file.map_err(|source| ClusterError::Local {
                action: format!("pass on secret {id}"),
                source,
            })?;
            docker = docker.arg(format!("--secret=id={id},src={}", file.path().display()));
            files.push(file);
        }
        let mut last = VecDeque::new();
        let ran = docker.args(["--", &build.context]).run_with(cancel, |line| {
            if !line.trim().is_empty() {
                step.progress(line);
                last.push_back(line.to_owned());
                last.drain(..last.len().saturating_sub(SHOWN));
            }
        });
        match ran.await {
            Ok(_) => Ok(true),
            Err(ProcessError::NotFound { .. }) => Ok(false),
            Err(ProcessError::Cancelled { .. }) => Err(ClusterError::Cancelled),
            Err(ProcessError::Failed { .. }) => Err(self.to_error(last)),
            Err(error) => Err(self.to_error([error.to_string()])),
        }
    }

    async fn run_with_api(
        &self,
        engine: &Engine,
        tags: &[&str],
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let build = &self.build;
        let needs_cli =
            |what: &str| self.to_error([format!("{what} needs the docker CLI on this host")]);
        let directory = build.directory().ok_or_else(|| needs_cli("a URL as context"))?.to_owned();
        if !build.secrets.is_empty() {
            return Err(needs_cli("a secret"));
        }
        let mut query: Vec<_> = tags.iter().map(|tag| ("t", *tag)).collect();
        let mut labels = BTreeMap::new();
        for (option, value) in &build.options {
            match *option {
                "target" | "pull" => query.push((option, value)),
                "no-cache" => query.push(("nocache", value)),
                "network" => query.push(("networkmode", value)),
                "add-host" => query.push(("extrahosts", value)),
                "label" => labels.extend([value.split_once('=').unwrap_or((value, ""))]),
                "cache-from" | "cache-to" => {}
                other => return Err(needs_cli(&format!("`{other}`"))),
            }
        }
        let arguments = json!(build.arguments).to_string();
        let labels = json!(labels).to_string();
        query.extend([
            ("buildargs", &*arguments),
            ("labels", &labels),
            ("dockerfile", PACKED_DOCKERFILE),
            ("forcerm", "1"),
        ]);
        let path = directory.join(&build.dockerfile);
        let ignored = Patterns::of_build(build)?;
        let dockerfile = match &build.inline {
            Some(text) => text.clone().into_bytes(),
            None => skep_read::bytes(&path, limit::COMPOSE_FILE)
                .map_err(ClusterError::of_file("read", &path))?,
        };
        let context = stream_archive(move |archive| {
            for entry in walk_tree(&directory, &ignored) {
                let (name, entry) = entry?;
                append_entry(archive, entry.path(), &name)?;
            }
            // The builder removes these two from the context if they are ignored.
            let own = format!("{PACKED_DOCKERFILE}\n.dockerignore\n").into_bytes();
            for (name, content) in [(PACKED_DOCKERFILE, dockerfile), (".dockerignore", own)] {
                let mut header = tar::Header::new_gnu();
                header.set_size(content.len() as u64);
                archive.append_data(&mut header, name, content.as_slice())?;
            }
            Ok(())
        });
        engine.build_image(context, &query, cancel).await.map_err(|error| match error.api() {
            Some((_, message)) => self.to_error(message.lines().map(Into::into)),
            None => error.into(),
        })
    }
}

/// Returns a digest of a build's settings and files. It skips what it cannot read, which the builder may not need.
fn digest_inputs(build: &Build, ignored: &Patterns) -> String {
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
    let Some(directory) = build.directory() else { return short_digest(digest.finalize()) };
    let none = Patterns::default();
    let dockerfile = directory.join(&build.dockerfile);
    let others = build.options.iter().filter(|(option, _)| *option == "build-context");
    let others = others.filter_map(|(_, value)| Some((Path::new(value.split_once('=')?.1), &none)));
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
