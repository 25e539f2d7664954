//! `extends`: a service that is based on another one, in the same file or in another.

use std::{
    path::{Path, PathBuf},
    rc::Rc,
};

use super::{Loader, MAX_DEPTH, expand_service, paths::anchor_service};
use crate::stack::{
    merge::{MergeRules, merge_nodes},
    normalize::{LoadContext, scalar_text},
    options::Rules,
    reader::no_explanation,
    resets::Resets,
    yaml::{Content, Entry, Node},
};

/// One service in a chain of `extends`.
struct Layer {
    name: String,
    /// Its own keys, without variables.
    service: Node,
    file: Rc<Node>,
    /// The start of its relative paths.
    directory: PathBuf,
}

impl Loader {
    /// Merges a service of `file` into its bases. `resets` are the tags of that file and of later ones.
    pub(super) fn extend_service(
        &mut self,
        own: &mut Entry,
        file: &Rc<Node>,
        resets: &Resets,
        context: &LoadContext<'_>,
    ) {
        let empty = Node::map(&own.value.place, Vec::new());
        let mut chain = vec![Layer {
            name: own.key.clone(),
            service: std::mem::replace(&mut own.value, empty),
            file: file.clone(),
            directory: context.directory.to_owned(),
        }];
        let mut resets = resets.of_service(&own.key);
        while let Some(mut base) = self.find_base(&mut chain, context) {
            let own = Resets::take_from(&mut base.service);
            resets.apply_to(&mut base.service);
            resets = resets.and(&own);
            chain.push(base);
        }
        // The `environment` of any layer takes precedence over the env files of all.
        let (mut env_files, mut others) = (Vec::new(), Vec::new());
        let mut beside_base = None;
        for Layer { name, mut service, directory, .. } in chain.into_iter().rev() {
            let inner = context.for_directory(&directory, context.environment);
            if let Some(Entry { place, value, .. }) = service.take("env_file") {
                let mut variables = Node::map(&place, vec![("env_file", value)]);
                expand_service(&mut variables, &name, &inner);
                env_files.push(variables);
            }
            expand_service(&mut service, &name, &inner);
            let is_elsewhere = directory != context.directory;
            match service.get("build").filter(|build| !build.is_null()) {
                Some(build) if scalar_text(build).is_some() || build.get("context").is_some() => {
                    beside_base = None;
                }
                Some(_) if is_elsewhere => beside_base = Some(inner.absolute(".")),
                _ => {}
            }
            if is_elsewhere {
                anchor_service(&mut service, &inner);
            }
            others.push(service);
        }
        let mut path = vec!["services".to_owned(), "*".to_owned()];
        let rules = MergeRules::Extends.under(context.options.rules);
        for layer in env_files.into_iter().chain(others) {
            merge_nodes(&mut own.value, layer, &mut path, rules);
        }
        if let Some(directory) = beside_base.filter(|_| context.options.rules == Rules::Stack) {
            choose_context(own, &directory, context);
        }
    }

    /// Takes `extends` from the last layer, and returns the service that it names.
    fn find_base(&mut self, chain: &mut [Layer], context: &LoadContext<'_>) -> Option<Layer> {
        let extends = chain.last_mut()?.service.take("extends")?.value;
        if extends.is_null() || self.is_exhausted() {
            return None;
        }
        let last = chain.last()?;
        let cursor = context.cursor(&extends, format!("services.{}.extends", last.name));
        let (name, path) = match extends.content {
            Content::Scalar { .. } => (cursor.text()?, None),
            _ => {
                let mut fields = cursor.fields()?;
                let (name, path) = (fields.take("service"), fields.take_word("file"));
                fields.end(no_explanation);
                (name.or_else(|| cursor.report("missing `service`", ""))?.text()?, path)
            }
        };
        let (file, directory) = match path {
            Some(path) => {
                self.read_file(&path, &context.for_directory(&last.directory, context.environment))?
            }
            None => (last.file.clone(), last.directory.clone()),
        };
        if chain.iter().any(|layer| layer.name == name && Rc::ptr_eq(&layer.file, &file)) {
            let names: Vec<_> = chain.iter().map(|layer| &*layer.name).chain([&*name]).collect();
            return cursor.report(format!("circular reference: {}", names.join(" extends ")), "");
        }
        if chain.len() > MAX_DEPTH {
            return cursor.report(format!("more than {MAX_DEPTH} levels of `extends`"), "");
        }
        let Some(base) = file.get("services").and_then(|services| services.get(&name)) else {
            return cursor.report(format!("service `{name}` not found in {}", file.place.file), "");
        };
        let path = format!("services.{name}");
        if !base.is_null() {
            context.cursor(base, &path).members()?;
        }
        self.count_copy(base.estimate_size(), &cursor)?;
        let mut service = base.clone();
        self.interpolate(&mut service, &path, context);
        Some(Layer { name, service, file, directory })
    }
}

/// Decides where a `build` starts that an extended file in the directory `beside_base` has without a `context`. Files
/// exist for both readings: that directory, and the stack's, as for `docker compose`. The Dockerfile tells them apart.
fn choose_context(service: &mut Entry, beside_base: &str, context: &LoadContext<'_>) {
    let path = format!("services.{}.build", service.key);
    let Some(build) = service.value.get_mut("build") else { return };
    let usual = context.directory.join(build.get("context").and_then(scalar_text).unwrap_or("."));
    let dockerfile = build.get("dockerfile").and_then(scalar_text).unwrap_or("Dockerfile");
    let is_inline = build.get("dockerfile_inline").is_some();
    let fits = |directory: &Path| is_inline || directory.join(dockerfile).is_file();
    if usual == Path::new(beside_base) || !fits(beside_base.as_ref()) {
        return;
    }
    let place = build.place.clone();
    if fits(&usual) {
        let text =
            format!("it does not start at {beside_base}, although that fits too: set `context`");
        context.cursor(build, path).note(text);
    } else if let Some(slot) = build.slot("context", &place) {
        *slot = Node::text(&place, beside_base);
    }
}
