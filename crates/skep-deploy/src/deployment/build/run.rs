//! The two ways to run a build: the docker CLI, and the engine's classic builder.

use std::{
    collections::{BTreeMap, VecDeque},
    ffi::OsStr,
    fs, io,
    os::unix::ffi::OsStrExt as _,
    path::Path,
    time::Duration,
};

use serde_json::json;
use skep_access::{ClusterError, connect::hosts::Uplink};
use skep_model::Span;
use skep_process::{ProcessError, Program, platform::find_memory_directory};
use skep_read::limit;
use skep_service::stack::Build;
use tempfile::{NamedTempFile, TempDir};
use tokio_util::sync::CancellationToken;

use super::{Builder, DockerCli, ImageBuild};
use crate::tree::{
    Patterns, append_entry, check_ignore_file, list_ignore_files, stream_archive, walk_tree,
};

const BUILD_TIMEOUT: Duration = Duration::from_secs(6 * 60 * 60);

/// The number of lines of a failed build that its error has.
const SHOWN: usize = 25;

/// The name of the Dockerfile in a context that skep packs.
const PACKED_DOCKERFILE: &str = ".dockerfile";

impl ImageBuild {
    pub(super) async fn run_with_cli(
        &self,
        builder: &Builder,
        cli: &DockerCli,
        tags: &[&str],
        step: &Span,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let build = &self.build;
        check_ignore_file(build)?;
        let platform = builder.choose_platform(build).map(|name| format!("--platform={name}"));
        for image in &build.pulls {
            let pull = cli.docker.clone().arg("pull").args(&platform).args(["--", image]);
            self.run_docker(pull, step, cancel).await?;
        }
        // The classic builder gets the whole context each time, and BuildKit only the files that have changed.
        let is_distant = builder.engine.find_resource::<Uplink>().is_some();
        // A builder in a container keeps its results to itself.
        let mut docker = cli
            .docker
            .clone()
            .args(["build", "--force-rm"])
            .args(cli.has_buildx.then_some("--load"))
            .args((is_distant && !cli.has_buildx).then_some("--compress"))
            .args(&platform);
        let options = tags.iter().map(|tag| ("tag", *tag)).chain(self.list_options());
        docker = docker.args(options.map(|(name, value)| format!("--{name}={value}")));
        let mut copy = None;
        docker = match self.compose_dockerfile().await? {
            Some(text) if build.inline.is_some() => docker.arg("--file=-").stdin(text.as_str()),
            Some(text) => {
                let unwritten =
                    |source| ClusterError::Local { action: "copy the Dockerfile".into(), source };
                let directory = copy.insert(write_dockerfile(&text, build).map_err(unwritten)?);
                docker.arg("--file").arg(directory.path().join("Dockerfile"))
            }
            None => docker
                .arg("--file")
                .arg(build.directory().unwrap_or(Path::new("")).join(&build.dockerfile)),
        };
        for (name, value) in &build.arguments {
            // Values may be secret, so they are in the environment.
            docker = match affects_docker(name, value) {
                true => docker.arg(format!("--build-arg={name}={value}")),
                false => docker.arg(format!("--build-arg={name}")).env(name, value),
            };
        }
        let mut files = Vec::new();
        for (index, (id, data)) in build.secrets.iter().enumerate() {
            let file = match (data.is_memory_only(), find_memory_directory()) {
                (false, _) => NamedTempFile::new(),
                (true, Some(directory)) => NamedTempFile::new_in(directory),
                (true, None) => {
                    let name = format!("SKEP_BUILD_SECRET_{index}");
                    docker = docker
                        .arg(format!("--secret=id={id},env={name}"))
                        .env(name, OsStr::from_bytes(data.expose()));
                    continue;
                }
            };
            let file = file
                .and_then(|mut file| io::Write::write_all(&mut file, data.expose()).map(|()| file));
            let file = file.map_err(|source| ClusterError::Local {
                action: format!("pass on secret {id}"),
                source,
            })?;
            docker = docker.arg(format!("--secret=id={id},src={}", file.path().display()));
            files.push(file);
        }
        self.run_docker(docker.args(["--", &build.context]), step, cancel).await
    }

    /// Shows the output as progress, and its end in an error.
    async fn run_docker(
        &self,
        docker: Program,
        step: &Span,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let mut last = VecDeque::new();
        let ran = docker.deadline(BUILD_TIMEOUT).run_with(cancel, |line| {
            if !line.trim().is_empty() {
                step.show_output(line);
                last.push_back(line.to_owned());
                last.drain(..last.len().saturating_sub(SHOWN));
            }
        });
        match ran.await {
            Ok(_) => Ok(()),
            Err(ProcessError::Cancelled { .. }) => Err(ClusterError::Cancelled),
            Err(ProcessError::Failed { .. }) => Err(self.to_error(last)),
            Err(error) => Err(self.to_error([error.to_string()])),
        }
    }

    pub(super) async fn run_with_api(
        &self,
        builder: &Builder,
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
        query.extend(builder.choose_platform(build).map(|platform| ("platform", platform)));
        for (option, value) in self.list_options() {
            match option {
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
        let dockerfile = match self.compose_dockerfile().await? {
            Some(text) => text.into_bytes(),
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
        let built = async {
            for image in &build.pulls {
                builder.engine.pull_image(image, cancel).await?;
            }
            builder.engine.build_image(context, &query, cancel).await
        };
        built.await.map_err(|error| match error.api() {
            Some((_, message)) => self.to_error(message.lines().map(Into::into)),
            None => error.into(),
        })
    }

    fn list_options(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.build.options.iter().map(|(name, value)| (*name, value.as_str()))
    }
}

/// Whether the docker CLI would take a build argument in its environment as a setting of its own. The address of a proxy
/// with a password still goes there.
fn affects_docker(name: &str, value: &str) -> bool {
    let is_proxy = ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"]
        .contains(&&*name.to_ascii_uppercase());
    let own = [
        "PATH",
        "HOME",
        "TMPDIR",
        "LD_LIBRARY_PATH",
        "DOCKER_HOST",
        "DOCKER_CONFIG",
        "DOCKER_BUILDKIT",
    ];
    own.contains(&name) || is_proxy && !value.contains('@')
}

/// Returns a directory with a `Dockerfile`, and the ignore file that belongs to the original.
fn write_dockerfile(text: &str, build: &Build) -> io::Result<TempDir> {
    let directory = TempDir::new()?;
    fs::write(directory.path().join("Dockerfile"), text)?;
    if let Some(own) = list_ignore_files(build).first().filter(|path| path.is_file()) {
        let patterns = skep_read::bytes(own, limit::COMPOSE_FILE)?;
        fs::write(directory.path().join("Dockerfile.dockerignore"), patterns)?;
    }
    Ok(directory)
}
