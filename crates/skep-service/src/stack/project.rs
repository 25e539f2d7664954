//! Converts files to a stack and validates it without a swarm.

mod names;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use super::{
    DEFAULT_NETWORK,
    fault::{Fault, Place, StackError},
    hints::add_hint,
    interpolate::interpolate,
    merge::merge,
    normal::{self, Unsupported, World},
    objects::{self, Network, Object},
    reader::{Faults, Spot},
    service::{self, Declared, StackService},
    single,
    unsupported::{leave_out, top_key},
    yaml::{self, Content, Entry, Node},
};

use crate::Kind;

/// The sections of a Compose file whose members have names.
const SECTIONS: [&str; 5] = ["services", "networks", "volumes", "secrets", "configs"];

/// A Compose file.
#[derive(Debug, Clone)]
pub struct ComposeFile {
    /// The name in messages.
    pub name: String,
    pub text: String,
}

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
    /// `directory`, which must be absolute; `environment` contains the variables. Also reads env
    /// files, secrets and configs.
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
        check_name(stack)?;
        let faults = Faults::default();
        let world = World::new(directory, environment, &faults, unsupported);
        let (mut unset, mut warnings) = (Unset::new(), Vec::new());
        let whole = merged(Some(stack), sources, &world, Some(&mut unset), &mut warnings);
        let project = whole.map(|whole| read(stack, &whole, &world));
        let (faults, notes) = faults.into_parts();
        warnings.extend(notes);
        match project {
            Some(project) if faults.is_empty() => Ok(Project { warnings, ..project }),
            _ => Err(faulty(faults, &unset, sources)),
        }
    }
}

/// Unset variables, each with the place of a reference.
pub(super) type Unset = BTreeSet<(String, Place)>;

/// Merges the files, and collects errors. If `unset` is `None`, variables are not replaced.
pub(super) fn merged(
    stack: Option<&str>,
    sources: &[ComposeFile],
    world: &World<'_>,
    mut unset: Option<&mut Unset>,
    warnings: &mut Vec<String>,
) -> Option<Node> {
    let mut whole: Option<Node> = None;
    for source in sources {
        match file(stack, source, world, unset.as_deref_mut(), warnings) {
            Ok(node) => match &mut whole {
                Some(whole) => merge(whole, node, &mut Vec::new()),
                None => whole = Some(node),
            },
            Err(fault) => world.faults.add(fault),
        }
    }
    if let Some(whole) = &mut whole {
        single::networks_of_nodes(whole);
        leave_out(whole, world);
    }
    let names: BTreeSet<_> =
        unset.iter().flat_map(|unset| unset.iter()).map(|(name, _)| name).collect();
    warnings.extend(names.into_iter().map(|name| {
        format!("the variable {name} is not set and is replaced by an empty string; write ${{{name}:-}} to hide this warning")
    }));
    whole
}

/// The errors, sorted by line. Only the first one of each value, because others are consequences.
pub(super) fn faulty(mut faults: Vec<Fault>, unset: &Unset, sources: &[ComposeFile]) -> StackError {
    let mut seen = BTreeSet::new();
    faults.retain(|fault| {
        fault.path.is_empty() || seen.insert((fault.place.clone(), fault.path.clone()))
    });
    for fault in &mut faults {
        for (name, _) in unset.iter().filter(|(_, place)| *place == fault.place) {
            fault.problem.push_str(&format!("; the variable {name} is not set"));
        }
    }
    for source in sources {
        let lines: Vec<_> = source.text.lines().collect();
        let own = faults.iter_mut().filter(|fault| *fault.place.file == source.name);
        own.for_each(|fault| add_hint(fault, &lines));
    }
    faults.sort_by(|one, other| one.place.cmp(&other.place));
    StackError::Files { faults }
}

impl Project {
    /// The services that use a secret or config, given by its name in the swarm.
    pub(super) fn users_of(&self, kind: Kind, name: &str) -> Vec<&str> {
        let (list, key) = match kind {
            Kind::Secret => ("Secrets", "SecretName"),
            _ => ("Configs", "ConfigName"),
        };
        let is_used = |wanted: &&StackService| {
            let all = wanted.spec["TaskTemplate"]["ContainerSpec"][list].as_array();
            all.into_iter().flatten().any(|one| one[key] == name)
        };
        self.services.iter().filter(is_used).map(|wanted| wanted.name.as_str()).collect()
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

/// One file with variables substituted and short forms expanded.
fn file(
    stack: Option<&str>,
    source: &ComposeFile,
    world: &World<'_>,
    mut unset: Option<&mut Unset>,
    warnings: &mut Vec<String>,
) -> Result<Node, Fault> {
    let mut node = yaml::parse(&source.name, &source.text)?;
    let Content::Map(entries) = &mut node.content else {
        return Err(Fault::at(
            &node.place,
            format!("a Compose file must be a mapping, not {}", node.kind()),
        )
        .with_fix("start with `services:`"));
    };
    entries.retain(|entry| {
        let known = SECTIONS.contains(&entry.key.as_str());
        if entry.key == "version" {
            warnings.push(format!("{}: `version` is obsolete; remove it", entry.place));
        } else if entry.key == "name" {
            // Ignore a `name` with variables, which is meant for another program.
            if let Some(stack) = stack
                && !matches!(&entry.value.content, Content::Scalar { text, .. } if text == stack)
            {
                let place = &entry.place;
                warnings.push(format!("{place}: `name` has no effect: the stack is {stack}"));
            }
        } else if !known && !entry.key.starts_with("x-") {
            let (problem, fix) = match top_key(&entry.key) {
                Some((problem, fix)) => (problem.to_owned(), fix),
                None => {
                    let problem = format!("unknown section `{}`", entry.key);
                    (problem, "use services, networks, volumes, secrets or configs")
                }
            };
            let fault = Fault::at(&entry.place, problem).of(entry.key.as_str()).with_fix(fix);
            world.faults.add(fault);
        }
        known && !entry.value.is_null()
    });
    for Entry { key, value, .. } in entries {
        let mut found = Vec::new();
        if let Some(unset) = unset.as_deref_mut() {
            interpolate(value, key, &world.variables, unset, &mut found);
        }
        found.into_iter().for_each(|fault| world.faults.add(fault));
        let Content::Map(members) = &mut value.content else { continue };
        for member in members {
            match key.as_str() {
                "services" => {
                    let path = format!("services.{}", member.key);
                    single::service(&mut member.value, &path, world);
                    normal::service(&mut member.value, &path, world);
                }
                _ => normal::object(&mut member.value),
            }
        }
    }
    Ok(node)
}

fn read(stack: &str, whole: &Node, world: &World<'_>) -> Project {
    let mut declared = Declared::default();
    for (entry, spot) in section(whole, "networks", world) {
        declared
            .networks
            .insert(entry.key.clone(), objects::network(stack, &entry.key, Some(&spot)));
    }
    for (entry, spot) in section(whole, "volumes", world) {
        declared.volumes.insert(entry.key.clone(), objects::volume(stack, &entry.key, &spot));
    }
    for (name, secret) in [("secrets", true), ("configs", false)] {
        for (entry, spot) in section(whole, name, world) {
            let object = objects::object(stack, &entry.key, &spot, secret, world);
            let all = if secret { &mut declared.secrets } else { &mut declared.configs };
            // Register names of invalid objects, too, so that their references are not reported as
            // errors.
            let place = spot.place().clone();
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
    let mut services = Vec::new();
    for (entry, spot) in section(whole, "services", world) {
        services.extend(service::service(stack, &entry.key, &spot, &declared, world, &mut used));
    }
    let is_empty = |name| whole.get(name).is_none();
    if ["services", "secrets", "configs"].into_iter().all(is_empty) {
        let fault = Fault::at(&whole.place, "no services defined")
            .with_fix("add at least one service under `services:`");
        world.faults.add(fault);
    }
    services.sort_by(|one, other| one.name.cmp(&other.name));
    let network = |key: &String| match declared.networks.get(key) {
        Some(network) => Some(network.clone()),
        None if key == DEFAULT_NETWORK => Some(objects::network(stack, key, None)),
        None => None,
    };
    let networks: BTreeMap<_, _> =
        used.iter().filter_map(|key| Some((key.clone(), network(key)?))).collect();
    names::check(stack, whole, &networks, &declared, world);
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

fn section<'n>(whole: &'n Node, name: &str, world: &World<'n>) -> Vec<(&'n Entry, Spot<'n>)> {
    let spot = |node| Spot { node, path: name.to_owned(), faults: world.faults };
    whole.get(name).and_then(|node| spot(node).members()).unwrap_or_default()
}
