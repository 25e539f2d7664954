//! Turns Compose files, with those that they extend and include, into one tree without variables and short forms.

mod extends;
mod include;
mod paths;

use std::{
    collections::{BTreeSet, HashMap},
    path::PathBuf,
    rc::Rc,
};

use skep_model::{Advice, Reason};
use skep_read::limit;

pub(super) use self::paths::{is_url, named_service};
use super::{
    compose_rules, container_keys,
    dotenv::suggest_default_file,
    fault::{Fault, StackError},
    hints::add_hint,
    interpolate::{Unset, describe_unset, interpolate_node},
    leaks::{PUBLIC_FILES_KEY, list_leaks},
    merge::{MergeRules, merge_nodes},
    normalize::{self, LoadContext},
    options::{Rules, Unsupported},
    oversights,
    profiles::select_services,
    reader::Cursor,
    resets::Resets,
    schema::find_unknown_keys,
    unsupported::leave_out,
    yaml::{self, Content, Entry, Node},
};

/// The sections of a Compose file whose members have names.
const SECTIONS: [&str; 5] = ["services", "networks", "volumes", "secrets", "configs"];

/// Maximum length of a chain of `extends` or `include`.
const MAX_DEPTH: usize = 32;

/// Maximum size of the values that `extends` and `include` copy, in bytes. A few short files can double it at each level.
const MAX_COPIED: usize = 128 << 20;

/// A Compose file.
#[derive(Debug, Clone)]
pub struct ComposeFile {
    /// The name in messages.
    pub name: String,
    pub text: String,
}

/// Loads the files of one stack. Errors go to the context's faults.
#[derive(Debug, Default)]
pub(super) struct Loader {
    pub(super) warnings: Vec<String>,
    pub(super) leaks: Vec<Reason>,
    pub(super) public_files: BTreeSet<PathBuf>,
    /// Keys that the Compose specification does not have.
    unknown_keys: Vec<Fault>,
    /// The errors of each service, which only count if its profile is active.
    of_services: Vec<(String, Vec<Fault>)>,
    unset: Unset,
    env_file_hint: Option<String>,
    /// The files that others name, as they are written, by their canonical paths.
    files: HashMap<PathBuf, Rc<Node>>,
    /// The files that include the current one.
    including: Vec<Rc<Node>>,
    included: Vec<include::Included>,
    /// Bytes.
    copied: usize,
}

impl Loader {
    /// Merges the files. `stack` is compared with their `name`.
    pub(super) fn merge_files(
        &mut self,
        stack: Option<&str>,
        sources: &[ComposeFile],
        context: &LoadContext<'_>,
    ) -> Option<Node> {
        let parse = |source: &ComposeFile| {
            let file = yaml::parse(&source.name, &source.text);
            file.map(Rc::new).map_err(|fault| context.faults.add(fault)).ok()
        };
        let files: Vec<_> = sources.iter().filter_map(parse).collect();
        let (later, all) = list_later_resets(&files, &Resets::default());
        let loaded = files.iter().zip(&later);
        let loaded = loaded.filter_map(|(file, later)| self.load_file(stack, file, later, context));
        let mut whole = merge_in_order(loaded, context);
        let mut omitted = BTreeSet::new();
        if let Some(whole) = &mut whole {
            for service in whole.members_mut("services") {
                normalize::fold_files(&mut service.value);
            }
            container_keys::networks_of_nodes(whole);
            if !context.keeps_variables || context.options.unsupported == Unsupported::Ignored {
                omitted = select_services(whole, context);
            }
            self.unknown_keys = find_unknown_keys(whole);
            oversights::note_extensions(whole, context.faults);
            if context.options.rules == Rules::Compose {
                compose_rules::convert_project(whole, context);
            }
            leave_out(whole, context);
            self.leaks = list_leaks(whole, &self.unset, context.secrets);
            if context.keeps_variables {
                all.restore_in(whole);
            }
        }
        // A limit is reported once, perhaps for an omitted service, and affects the others as well.
        let keeps_all = self.is_exhausted() || context.is_exhausted();
        for (service, faults) in std::mem::take(&mut self.of_services) {
            let counts = |fault: &Fault| {
                keeps_all || !omitted.contains(&service) || fault.path.contains(".profiles")
            };
            faults.into_iter().filter(counts).for_each(|fault| context.faults.add(fault));
        }
        self.env_file_hint = suggest_default_file(context.directory, &self.unset);
        self.warnings.extend(describe_unset(&self.unset).chain(self.env_file_hint.clone()));
        whole
    }

    /// Returns whether the rules accept the unknown keys, and adds them to the warnings. Only those of `docker compose` do
    /// not. With the others, a key is an error where a deployment reads it.
    pub(super) fn accept_unknown_keys(&mut self, rules: Rules) -> bool {
        self.warnings.extend(self.unknown_keys.iter().map(|key| match &key.fix {
            Advice::Words(fix) if !fix.is_empty() => format!("{key}; {fix}"),
            _ => key.to_string(),
        }));
        rules == Rules::Stack || self.unknown_keys.is_empty()
    }

    /// Returns whether the line of an error refers to a variable that is not set.
    pub(super) fn lacks_variable(&self, fault: &Fault) -> bool {
        self.unset.iter().any(|(_, place)| *place == fault.place)
    }

    /// Sorts errors by line. Keeps only the first one of each value, because others are consequences.
    pub(super) fn into_error(self, faults: Vec<Fault>, sources: &[ComposeFile]) -> StackError {
        let mut faults = [self.unknown_keys, faults].concat();
        let mut seen = BTreeSet::new();
        faults.retain(|fault| {
            let subject = if fault.path.is_empty() { &fault.problem } else { &fault.path };
            seen.insert((fault.place.clone(), subject.clone()))
        });
        for fault in &mut faults {
            for (name, _) in self.unset.iter().filter(|(_, place)| *place == fault.place) {
                let cause = format!("the variable {name} is not set");
                if !fault.problem.starts_with(&cause) {
                    fault.problem.push_str(&format!("; {cause}"));
                }
                if let Some(hint) = &self.env_file_hint {
                    fault.fix = hint.clone().into();
                }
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

    /// `later` are the tags of the files that override it. With its variables, a file keeps `extends` and `include`, because their paths may depend on them.
    fn load_file(
        &mut self,
        stack: Option<&str>,
        file: &Rc<Node>,
        later: &Resets,
        context: &LoadContext<'_>,
    ) -> Option<Node> {
        oversights::note_top_level_extensions(file, context.faults);
        let mut node = Node::clone(file);
        let resets = Resets::take_from(&mut node).and(later);
        later.apply_to(&mut node);
        let Content::Map(entries) = &mut node.content else {
            let problem = format!("a Compose file must be a mapping, not {}", file.kind());
            return context.cursor(file, "").report(problem, "start with `services:`");
        };
        entries.retain(|entry| self.check_section(stack, entry, context));
        for Entry { key, value, .. } in entries {
            if key != "services" || !matches!(value.content, Content::Map(_)) {
                self.interpolate(value, key, context);
                value
                    .entries_mut()
                    .iter_mut()
                    .for_each(|one| normalize::normalize_object(&mut one.value));
                continue;
            }
            for service in value.entries_mut() {
                let before = context.faults.count();
                self.interpolate(&mut service.value, &format!("services.{}", service.key), context);
                if context.keeps_variables || service.value.get("extends").is_none() {
                    expand_service(&mut service.value, &service.key, context);
                } else {
                    self.extend_service(service, file, &resets, context);
                }
                self.of_services.push((service.key.clone(), context.faults.take_after(before)));
            }
        }
        if !context.keeps_variables {
            self.include_projects(&mut node, &resets, context);
        }
        Some(node)
    }

    /// Returns whether a key at the top level has content for the stack.
    fn check_section(
        &mut self,
        stack: Option<&str>,
        entry: &Entry,
        context: &LoadContext<'_>,
    ) -> bool {
        let Entry { key, place, value } = entry;
        match key.as_str() {
            key if key == "include" || SECTIONS.contains(&key) => return !value.is_null(),
            "version" | "name" if context.options.omits_harmless_notes => {}
            "version" => self.warnings.push(format!("{place}: `version` is obsolete; remove it")),
            "name" => {
                if let Some(stack) = stack.filter(|_| context.options.rules == Rules::Stack)
                    && !matches!(&value.content, Content::Scalar { text, .. } if text == stack)
                {
                    self.warnings
                        .push(format!("{place}: `name` has no effect: the stack is {stack}"));
                }
            }
            // Only the key `models` of a service has an effect, which is reported there.
            "models" => {}
            PUBLIC_FILES_KEY => {
                let paths = context.cursor(value, key).texts().unwrap_or_default();
                self.public_files.extend(paths.iter().map(|path| context.absolute(path).into()));
            }
            key if key.starts_with("x-") => {}
            key => {
                let fault = Fault::at(place, format!("unknown section `{key}`")).of(key);
                context
                    .faults
                    .add(fault.with_fix("use services, networks, volumes, secrets or configs"));
            }
        }
        false
    }

    fn interpolate(&mut self, node: &mut Node, path: &str, context: &LoadContext<'_>) {
        if !context.keeps_variables {
            let mut faults = Vec::new();
            interpolate_node(node, path, &context.variables, &mut self.unset, &mut faults);
            faults.into_iter().for_each(|fault| context.faults.add(fault));
        }
    }

    /// Returns the file whose path is at `cursor`, and its directory. Each file is read once.
    fn read_file(
        &mut self,
        cursor: &Cursor<'_>,
        context: &LoadContext<'_>,
    ) -> Option<(Rc<Node>, PathBuf)> {
        let written = cursor.text()?;
        if paths::is_url(&written) {
            return cursor.report("only local files are supported", "download the file");
        }
        let name = context.absolute(&written);
        let unreadable = |error| cursor.report_unreadable::<()>(&name, &error);
        let path = PathBuf::from(&name);
        let canonical = path.canonicalize().map_err(unreadable).ok()?;
        if !self.files.contains_key(&canonical) {
            let text = skep_read::text(&path, limit::COMPOSE_FILE).map_err(unreadable).ok()?;
            self.count_copy(text.len(), cursor)?;
            let file = yaml::parse(&name, &text).map_err(|fault| context.faults.add(fault)).ok()?;
            self.count_copy(file.estimate_size(), cursor)?;
            self.files.insert(canonical.clone(), Rc::new(file));
        }
        Some((self.files[&canonical].clone(), path.parent()?.to_owned()))
    }

    /// Counts copied bytes. Fails above the limit, which is reported once.
    fn count_copy(&mut self, bytes: usize, cursor: &Cursor<'_>) -> Option<()> {
        if self.is_exhausted() {
            return None;
        }
        self.copied += bytes;
        if self.is_exhausted() {
            let problem =
                format!("`extends` and `include` exceed the limit of {} MiB", MAX_COPIED >> 20);
            return cursor.report(problem, "");
        }
        Some(())
    }

    fn is_exhausted(&self) -> bool {
        self.copied > MAX_COPIED
    }
}

/// Returns for each file the tags of those after it and `outer`; and the tags of all.
fn list_later_resets(files: &[Rc<Node>], outer: &Resets) -> (Vec<Resets>, Resets) {
    let mut all = outer.clone();
    let mut later = Vec::new();
    for file in files.iter().rev() {
        later.insert(0, all.clone());
        all = all.and(&Resets::take_from(&mut Node::clone(file)));
    }
    (later, all)
}

fn merge_in_order(files: impl Iterator<Item = Node>, context: &LoadContext<'_>) -> Option<Node> {
    let rules = MergeRules::Files.under(context.options.rules);
    files.reduce(|mut whole, file| {
        merge_nodes(&mut whole, file, &mut Vec::new(), rules);
        whole
    })
}

/// Converts a service's keys of single containers, and its short forms.
fn expand_service(service: &mut Node, name: &str, context: &LoadContext<'_>) {
    let path = format!("services.{name}");
    container_keys::convert_service(service, &path, context);
    normalize::normalize_service(service, &path, context);
}
