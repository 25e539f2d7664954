//! Converts files to a stack and validates it without a swarm.

mod names;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use super::{
    DEFAULT_NETWORK,
    compose_rules::name_project,
    fault::{Fault, StackError},
    loader::{ComposeFile, Loader},
    normalize::LoadContext,
    objects::{self, Network, Object},
    options::{LoadOptions, Unsupported},
    reader::{Cursor, Faults},
    secret_sources::SecretSources,
    service::{self, Declared, StackService},
    workflow::{Workflow, WorkflowReader, resolve_bases, resolve_dependencies},
    yaml::{Content, Entry, Node},
};

/// A stack as described by its files.
#[derive(Debug, Clone, PartialEq)]
pub struct Project {
    pub stack: String,
    /// The networks that its services use.
    pub networks: Vec<Network>,
    pub secrets: Vec<Object>,
    pub configs: Vec<Object>,
    pub services: Vec<StackService>,
    /// Warnings: valid, but perhaps unintended.
    pub warnings: Vec<String>,
}

impl Project {
    /// Reads and merges Compose files. Later files take precedence. Relative paths start at
    /// `directory`, which must be absolute; `environment` contains the variables. Its
    /// `COMPOSE_PROFILES` selects profiles. Also reads extended and included files, env files, secrets and configs.
    ///
    /// # Errors
    /// [`StackError::Name`]; [`StackError::Files`] with all errors. Its list is empty if there are
    /// no sources.
    pub fn load(
        stack: &str,
        sources: &[ComposeFile],
        directory: &Path,
        environment: &BTreeMap<String, String>,
    ) -> Result<Self, StackError> {
        Self::load_with(stack, sources, directory, environment, Unsupported::Refused)
    }

    /// As [`Project::load`], with a choice for unsupported keys.
    ///
    /// # Errors
    /// As [`Project::load`].
    pub fn load_with(
        stack: &str,
        sources: &[ComposeFile],
        directory: &Path,
        environment: &BTreeMap<String, String>,
        unsupported: Unsupported,
    ) -> Result<Self, StackError> {
        Self::read(
            stack,
            sources,
            directory,
            environment,
            unsupported.into(),
            &SecretSources::default(),
            None,
        )
    }

    /// As [`Project::load`], for a caller that builds images and orders the deployment. A service without an `image` has
    /// its [`local_repository`](super::local_repository) there.
    ///
    /// # Errors
    /// As [`Project::load`].
    pub fn load_with_workflow(
        stack: &str,
        sources: &[ComposeFile],
        directory: &Path,
        environment: &BTreeMap<String, String>,
        options: LoadOptions,
    ) -> Result<(Self, Workflow), StackError> {
        let mut reader = WorkflowReader::default();
        let project = Self::read(
            stack,
            sources,
            directory,
            environment,
            options,
            &SecretSources::default(),
            Some(&mut reader),
        )?;
        Ok((project, reader.workflow))
    }

    pub(super) fn read(
        stack: &str,
        sources: &[ComposeFile],
        directory: &Path,
        environment: &BTreeMap<String, String>,
        options: LoadOptions,
        secrets: &SecretSources,
        mut reader: Option<&mut WorkflowReader>,
    ) -> Result<Self, StackError> {
        check_name(stack)?;
        let faults = Faults::default();
        let environment = name_project(Some(stack), environment, options.rules);
        let context = LoadContext::new(directory, &environment, &faults, options, secrets);
        let mut loader = Loader::default();
        let whole = loader.merge_files(Some(stack), sources, &context);
        if let Some(WorkflowReader { workflow }) = &mut reader {
            workflow.leaks = std::mem::take(&mut loader.leaks);
            workflow.public_files = std::mem::take(&mut loader.public_files);
        }
        let project = whole.map(|whole| parse_project(stack, &whole, &context, reader));
        let (faults, notes) = faults.into_parts(&secrets.values);
        loader.warnings.extend(notes);
        let is_accepted = loader.accept_unknown_keys(options.rules);
        match project {
            Some(project) if faults.is_empty() && is_accepted => {
                Ok(Project { warnings: loader.warnings, ..project })
            }
            _ => Err(loader.into_error(faults, sources)),
        }
    }
}

/// Checks a stack's name, which becomes the prefix of its objects.
///
/// # Errors
/// [`StackError::Name`].
pub fn check_name(name: &str) -> Result<(), StackError> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    let first = name.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric());
    if first && name.bytes().all(legal) && name.len() <= 63 {
        return Ok(());
    }
    Err(StackError::Name { name: name.into() })
}

fn parse_project(
    stack: &str,
    whole: &Node,
    context: &LoadContext<'_>,
    mut reader: Option<&mut WorkflowReader>,
) -> Project {
    let mut declared = Declared::default();
    for (entry, cursor) in section_entries(whole, "networks", context) {
        declared
            .networks
            .insert(entry.key.clone(), objects::parse_network(stack, &entry.key, Some(&cursor)));
    }
    for (entry, cursor) in section_entries(whole, "volumes", context) {
        declared
            .volumes
            .insert(entry.key.clone(), objects::parse_volume(stack, &entry.key, &cursor));
    }
    for (name, secret) in [("secrets", true), ("configs", false)] {
        for (entry, cursor) in section_entries(whole, name, context) {
            let object = objects::parse_object(stack, &entry.key, &cursor, secret, context);
            let all = if secret { &mut declared.secrets } else { &mut declared.configs };
            // Register names of invalid objects, too, so that their references are not reported as
            // errors.
            let place = cursor.place().clone();
            let unknown = || Object {
                name: entry.key.clone(),
                create: None,
                data: None,
                origin: String::new(),
                place,
            };
            all.insert(entry.key.clone(), object.unwrap_or_else(unknown));
        }
    }
    let mut used = BTreeSet::new();
    let mut parsed = Vec::new();
    for (entry, cursor) in section_entries(whole, "services", context) {
        let service = service::parse_service(
            stack,
            &entry.key,
            &cursor,
            &declared,
            context,
            &mut used,
            reader.as_deref_mut(),
        );
        parsed.extend(service.map(|service| (entry.key.as_str(), cursor, service)));
    }
    if let Some(WorkflowReader { workflow }) = reader {
        let images = parsed.iter().map(|(key, cursor, one)| (*key, cursor, one.image.as_str()));
        resolve_bases(stack, &images.collect::<Vec<_>>(), &mut workflow.builds);
        let specs =
            parsed.iter_mut().map(|(key, cursor, service)| (*key, &*cursor, &mut service.spec));
        (workflow.dependencies, workflow.dependency_options) =
            resolve_dependencies(stack, specs.collect(), context.options.rules);
        (workflow.directory, workflow.paths) = (context.absolute(".").into(), context.paths.take());
        workflow.secret_files = context.secrets.files.take();
    }
    let mut services: Vec<_> = parsed.into_iter().map(|(.., service)| service).collect();
    let is_empty = |name| whole.get(name).is_none();
    if ["services", "secrets", "configs"].into_iter().all(is_empty) {
        let fault = Fault::at(&whole.place, "no services defined")
            .with_fix("add at least one service under `services:`");
        context.faults.add(fault);
    }
    services.sort_by(|one, other| one.name.cmp(&other.name));
    let network = |key: &String| match declared.networks.get(key) {
        Some(network) => Some(network.clone()),
        None if key == DEFAULT_NETWORK => Some(objects::parse_network(stack, key, None)),
        None => None,
    };
    let networks: BTreeMap<_, _> =
        used.iter().filter_map(|key| Some((key.clone(), network(key)?))).collect();
    names::check(stack, whole, &networks, &declared, context);
    let mut networks: Vec<_> = networks.into_values().collect();
    networks.sort_by(|one, other| one.name.cmp(&other.name));
    Project {
        stack: stack.to_owned(),
        networks,
        secrets: declared.secrets.into_values().collect(),
        configs: declared.configs.into_values().collect(),
        services,
        warnings: Vec::new(),
    }
}

fn section_entries<'n>(
    whole: &'n Node,
    name: &str,
    context: &LoadContext<'n>,
) -> Vec<(&'n Entry, Cursor<'n>)> {
    whole.get(name).and_then(|node| context.cursor(node, name).members()).unwrap_or_default()
}
