//! Converts a cluster file, with the files that it names, to a spec.

mod alerts;
mod backup;
mod checkout;
mod credentials;
pub(crate) mod encrypted;
pub(crate) mod hosts;
mod logins;
mod proxy;
mod scheduler;
mod secret_files;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use skep_access::{Cluster, ClusterError, ClusterRecord, Home, engine_versions::EngineVersions};
use skep_context::Context;
use skep_deploy::deployment::Deployment;
use skep_machine::DriverKind;
use skep_model::ClusterName;
use skep_pki::{CaCertificate, CaCertificates, MAX_FILE, Purpose};
use skep_read::limit;
use skep_service::{
    routes::PROXY_STACK,
    stack::{ComposeFile, LoadOptions, Rules, StackInput, Unsupported, Variables},
};

use crate::{
    Certificates, ClusterSpec, cluster,
    file::{
        Document, File, FileError, WrittenRules, WrittenStack, list_addresses, list_engine_versions,
    },
    resolve_mounts,
    secrets::Keyring,
    user::UserEnvironment,
};

/// Maximum size of a provisioning script.
const MAX_SCRIPT: u64 = 1 << 20;

/// A cluster file with its path, at which its relative paths start.
#[derive(Debug, Clone)]
pub struct ClusterFile {
    path: PathBuf,
    document: Document,
    /// The parts of `document` that released methods lend.
    content: File,
    engine_versions: EngineVersions,
    options: LoadOptions,
    pulls: bool,
    keyring: Option<Keyring>,
    host_cache: Option<hosts::HostCache>,
    /// The stacks that [`without_stacks`](Self::without_stacks) has removed.
    later_stacks: Vec<String>,
}

impl ClusterFile {
    /// Reads and parses a file, but not those that it names.
    ///
    /// # Errors
    /// [`ClusterError::Request`] if it is unreadable or invalid, with the position of the error.
    pub fn read(path: impl Into<PathBuf>) -> Result<Self, ClusterError> {
        let path = path.into();
        let text = skep_read::text(&path, limit::RECORD).map_err(unreadable(&path))?;
        let invalid = |error| refuse(format!("{}: {error}", path.display()));
        let document = Document::parse(&text).map_err(invalid)?;
        let engine_versions =
            list_engine_versions(&document.node, &document.machine).map_err(invalid)?;
        Ok(Self {
            path,
            content: document.clone().into(),
            document,
            engine_versions,
            options: LoadOptions::default(),
            pulls: false,
            keyring: None,
            host_cache: None,
            later_stacks: Vec::new(),
        })
    }

    /// Builds also the services that have an `image`, in all stacks.
    #[must_use]
    pub fn with_all_builds(mut self, builds_all: bool) -> Self {
        self.options.builds_all = builds_all;
        self
    }

    /// Looks up the tags of all services in their registries, so that those that have moved are deployed.
    #[must_use]
    pub fn with_pulls(mut self, pulls: bool) -> Self {
        self.pulls = pulls;
        self
    }

    /// Omits the warnings about Compose keys without which a service works the same.
    #[must_use]
    pub fn without_harmless_notes(mut self) -> Self {
        self.options.omits_harmless_notes = true;
        self
    }

    /// Reads also the rules for a [`FileWatcher`](skep_deploy::watch::FileWatcher).
    #[must_use]
    pub fn with_watch_rules(mut self, watches: bool) -> Self {
        self.options.watches = watches;
        self
    }

    /// Returns this file, and the Compose files and env files of its stacks.
    pub fn list_files(&self) -> Vec<PathBuf> {
        let named = self
            .document
            .stack
            .values()
            .flat_map(|stack| stack.compose.iter().chain(&stack.env_file));
        named.map(|path| self.directory().join(path)).chain([self.path.clone()]).collect()
    }

    /// Returns the path as it was given.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the settings as they are written.
    pub fn content(&self) -> &File {
        &self.content
    }

    /// Returns the values of `engine-version`, which [`File`] does not have.
    pub fn engine_versions(&self) -> &EngineVersions {
        &self.engine_versions
    }

    /// Returns the value of `protect`, which is true for existing hosts by default.
    pub fn protects(&self) -> Option<bool> {
        self.document.protect.or(self
            .document
            .driver
            .is_some_and(DriverKind::is_public)
            .then_some(true))
    }

    /// Returns the path of `known-hosts`.
    pub fn known_hosts(&self) -> Option<PathBuf> {
        Some(self.directory().join(self.document.known_hosts.as_ref()?))
    }

    /// Returns the part of [`to_spec`](Self::to_spec) that logins to existing hosts need: the nodes with their addresses and
    /// keys. Reads no other file.
    ///
    /// # Errors
    /// [`ClusterError::Request`] for an unknown host.
    pub async fn to_hosts(
        &self,
        environment: UserEnvironment<'_>,
        context: Context<'_>,
    ) -> Result<ClusterSpec, ClusterError> {
        let mut nodes =
            self.document.list_nodes(None).map_err(|error| refuse(error.to_string()))?;
        for node in &mut nodes {
            node.key = node.key.as_ref().map(|path| self.locate_file(path, environment));
        }
        let user_ssh = self.resolve_hosts(&mut nodes, environment.home_directory, context).await?;
        Ok(ClusterSpec {
            driver: self.document.driver,
            nodes: cluster::Nodes::Exactly(nodes),
            known_hosts: self.known_hosts(),
            user_ssh,
            ..ClusterSpec::default()
        })
    }

    /// Returns the file as text in which each node has all its settings. `record` is the cluster, if it exists.
    ///
    /// # Errors
    /// As [`File::nodes_for`].
    pub fn to_expanded_text(&self, record: Option<&ClusterRecord>) -> Result<String, FileError> {
        self.document.to_expanded_text(record)
    }

    /// Returns the Compose files of a stack as one, with its variables, profiles and rules.
    ///
    /// # Errors
    /// [`ClusterError::Request`] for an unknown stack or an unreadable file; [`ClusterError::Stack`] for invalid content.
    pub fn merge_stack(
        &self,
        name: &str,
        environment: &BTreeMap<String, String>,
        treatment: Variables,
        context: Context<'_>,
    ) -> Result<String, ClusterError> {
        let unknown = || refuse(format!("{} has no stack {name}", self.path.display()));
        let stack = self.document.stack.get(name).ok_or_else(unknown)?;
        let access =
            self.secret_access(UserEnvironment { variables: environment, home_directory: None });
        access.merge_stack(Some(name), &self.read_input(stack, environment)?, treatment, context)
    }

    /// Returns the desired state of the cluster `name`, with the certificates, Compose files and scripts that the
    /// file names. Decrypts secrets and runs their commands if the file allows that, and changes nothing.
    ///
    /// A file without nodes keeps those in the cluster's record. If that may be lost, call
    /// [`rebuild`](skep_access::rebuild::rebuild) first.
    ///
    /// # Errors
    /// [`ClusterError::Request`] for an unreadable file, an invalid node or an unknown host;
    /// [`ClusterError::Certificates`] and [`ClusterError::Stack`] for invalid content.
    pub async fn to_spec(
        &self,
        home: &Home,
        name: &ClusterName,
        environment: UserEnvironment<'_>,
        context: Context<'_>,
    ) -> Result<ClusterSpec, ClusterError> {
        let file = &self.document;
        let invalid = |error: FileError| refuse(error.to_string());
        let record = ClusterRecord::load(home, name).ok().flatten();
        let has_nodes =
            |record: &ClusterRecord| record.machines.iter().any(|one| one.role.is_some());
        let keeps_nodes = file.node.is_empty() && record.as_ref().is_some_and(has_nodes);
        let certificates = match &file.ca_certificates {
            None => Certificates::default(),
            Some(paths) => {
                let paths = paths.iter().map(|path| self.locate_file(path, environment));
                Certificates::Exactly(read_certificates(paths, home, context)?)
            }
        };
        let drivers = [file.driver, record.as_ref().map(|record| record.driver)];
        let is_public = drivers.into_iter().flatten().any(DriverKind::is_public);
        let mut deployments = Box::pin(self.read_stacks(is_public, environment, context)).await?;
        for (deployment, stack) in deployments.iter_mut().zip(file.stack.values()) {
            if stack.registry_auth {
                credentials::add_credentials(deployment, environment, context).await?;
            }
        }
        if let Some(mut backups) = self.read_backup_stack(environment, context.events)? {
            if file.backup.as_ref().is_some_and(|table| table.registry_auth) {
                credentials::add_credentials(&mut backups, environment, context).await?;
            }
            deployments.push(backups);
        }
        deployments.extend(self.read_alerts_stack(name, environment)?);
        let mut publish = file.publish.clone();
        let recorded = record.as_ref().map_or(&[][..], |record| &record.publish);
        let local = (!is_public).then_some(proxy::LocalPorts { of_file: &mut publish, recorded });
        let mut checkout = self.read_checkout(context.cancel).await?;
        checkout.source.uses_proxy = file.proxy.is_some() || proxy::has_routes(&deployments);
        let cluster = record.clone().map(|record| Cluster::new(home, record));
        // Default settings must not replace those of another project.
        let leaves_proxy = match cluster.filter(|_| local.is_none() && file.proxy.is_none()) {
            Some(cluster) if cluster.record().stacks.iter().any(|stack| stack == PROXY_STACK) => {
                self.find_ownership(&cluster, &checkout, context.cancel)
                    .await?
                    .keeps_proxy_settings()
            }
            _ => false,
        };
        if checkout.source.uses_proxy && !leaves_proxy {
            let locate = |path: &Path| self.locate_file(path, environment);
            proxy::add_proxy(file, &locate, &mut deployments, local)?;
        }
        let cluster = record.clone().map(|record| Cluster::new(home, record));
        Box::pin(self.add_scheduler(&mut deployments, &mut checkout, cluster, context.cancel))
            .await?;
        let mut nodes = file.list_nodes(record.as_ref()).map_err(invalid)?;
        let mut scripts = BTreeMap::new();
        for node in &mut nodes {
            node.key = node.key.as_ref().map(|path| self.locate_file(path, environment));
            node.script = node.script.as_ref().map(|path| self.directory().join(path));
            if let Some(path) = node.script.as_ref().filter(|path| !scripts.contains_key(*path)) {
                let script = skep_read::bytes(path, MAX_SCRIPT).map_err(unreadable(path))?;
                scripts.insert(path.clone(), script);
            }
            resolve_mounts(self.directory(), node.mounts.iter_mut().flatten())?;
        }
        if is_public {
            self.share_secret_files(&mut deployments, &nodes, environment);
        }
        let user_ssh = self.resolve_hosts(&mut nodes, environment.home_directory, context).await?;
        checkout.source.machines = nodes.iter().map(|node| node.name.clone()).collect();
        let checkout = Arc::new(checkout);
        for Deployment { options, .. } in &mut deployments {
            options.checkout = Some(checkout.clone());
            options.rolls_back = file.auto_rollback.unwrap_or(true);
        }
        Ok(ClusterSpec {
            protects: self.protects(),
            later_stacks: self.later_stacks.clone(),
            network: file.network.unwrap_or_default().into(),
            private_addresses: list_addresses(&file.node).map_err(invalid)?,
            checkout: Some(checkout),
            driver: file.driver,
            subnet: file.subnet,
            engine_versions: self.engine_versions.clone(),
            nodes: match keeps_nodes {
                true => cluster::Nodes::Including(nodes),
                false => cluster::Nodes::Exactly(nodes),
            },
            publish,
            certificates,
            swarm: file.swarm.clone(),
            registry: file.registry,
            images: file.images.iter().map(|image| self.resolve_image(image)).collect(),
            stacks: Some(deployments.iter().map(|one| one.project.clone()).collect()),
            deployments,
            scripts,
            of_file: file.name.clone().filter(|of_file| of_file != name),
            remove_failed: true,
            known_hosts: self.known_hosts(),
            user_ssh,
            ..ClusterSpec::default()
        })
    }

    fn directory(&self) -> &Path {
        parent_directory(&self.path)
    }

    /// Returns the path of a key or a certificate, which is often outside of the project. `~/` is the user's home, unless
    /// the project has such a directory.
    fn locate_file(&self, path: &Path, user: UserEnvironment<'_>) -> PathBuf {
        let beside = self.directory().join(path);
        match user.home_directory.zip(path.strip_prefix("~").ok()) {
            Some((home, below)) if !beside.exists() => home.join(below),
            _ => beside,
        }
    }

    /// Returns the path of an archive beside the file; other texts are names of images.
    fn resolve_image(&self, image: &str) -> String {
        let path = self.directory().join(image);
        if path.is_file() { path.display().to_string() } else { image.to_owned() }
    }

    async fn read_stacks(
        &self,
        is_public: bool,
        user: UserEnvironment<'_>,
        context: Context<'_>,
    ) -> Result<Vec<Deployment>, ClusterError> {
        let access = self.secret_access(user);
        let mut deployments = Vec::new();
        for (name, stack) in &self.document.stack {
            let mut input = self.read_input(stack, user.variables)?;
            input.options.has_private_nodes &= !is_public;
            let (project, mut workflow) = access.load_stack(name, &input, context).await?;
            if self.pulls {
                workflow.always_pulled =
                    project.services.iter().map(|one| one.name.clone()).collect();
            }
            let mut deployment = Deployment::new(project, workflow);
            deployment.pins_volumes = stack.pin_volumes.unwrap_or(true);
            deployment.options.copies_binds = stack.copy_binds;
            deployments.push(deployment);
        }
        Ok(deployments)
    }

    fn read_input(
        &self,
        stack: &WrittenStack,
        variables: &BTreeMap<String, String>,
    ) -> Result<StackInput, ClusterError> {
        let paths: Vec<_> = stack.compose.iter().map(|one| self.directory().join(one)).collect();
        let files = paths.iter().map(|path| read_compose_file(path)).collect::<Result<_, _>>()?;
        // Relative paths of all Compose files start at the first one.
        let directory = paths.first().map_or(Path::new("."), |first| parent_directory(first));
        let directory = std::path::absolute(directory)
            .map_err(|error| refuse(format!("cannot determine the current directory: {error}")))?;
        let mut options = self.options;
        options.builds_all |= stack.build;
        options.has_private_nodes = !self.document.driver.is_some_and(DriverKind::is_public);
        options.unsupported = match stack.ignore_unsupported {
            true => Unsupported::Ignored,
            false => Unsupported::Refused,
        };
        options.rules = match stack.rules {
            WrittenRules::Stack => Rules::Stack,
            WrittenRules::Compose => Rules::Compose,
        };
        let mut input = StackInput::default();
        input.files = files;
        input.directory = directory;
        input.environment.clone_from(variables);
        input.env_files = stack.env_file.iter().map(|one| self.directory().join(one)).collect();
        input.profiles.clone_from(&stack.profiles);
        input.options = options;
        Ok(input)
    }
}

fn read_certificates(
    paths: impl Iterator<Item = PathBuf>,
    home: &Home,
    context: Context<'_>,
) -> Result<Vec<CaCertificate>, ClusterError> {
    let mut files = Vec::new();
    for path in paths {
        let bytes = skep_read::bytes(&path, MAX_FILE).map_err(unreadable(&path))?;
        files.push((path.display().to_string(), bytes));
    }
    let files = files.iter().map(|(name, bytes)| (name.as_str(), bytes.as_slice()));
    let read = CaCertificates::read(files, Purpose::System, home.settings().now);
    let read = read.map_err(ClusterError::Certificates)?;
    read.notes.iter().for_each(|note| context.events.warn("", note.to_string()));
    Ok(read.certificates)
}

fn parent_directory(file: &Path) -> &Path {
    file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub(super) fn read_compose_file(path: &Path) -> Result<ComposeFile, ClusterError> {
    let text = skep_read::bytes(path, limit::COMPOSE_FILE).and_then(skep_read::utf8);
    Ok(ComposeFile { name: path.display().to_string(), text: text.map_err(unreadable(path))? })
}

fn refuse(text: String) -> ClusterError {
    ClusterError::Request { reason: text.into() }
}

fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> ClusterError {
    move |error| refuse(format!("cannot read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests;
