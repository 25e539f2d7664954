//! `include`: adds the objects of other projects, each with its own directory and variables.

use std::{collections::BTreeMap, path::PathBuf, rc::Rc};

use super::{
    Loader, MAX_DEPTH, SECTIONS, list_later_resets, merge_in_order, paths::anchor_project,
};
use crate::stack::{
    dotenv,
    fault::Fault,
    merge::{MergeRules, merge_nodes},
    normalize::LoadContext,
    reader::{Cursor, no_explanation},
    resets::Resets,
    yaml::{Content, Node},
};

/// What an inclusion counts besides its files, in bytes: it has its own copy of the variables.
const INCLUSION_SIZE: usize = 64 << 10;

/// A project that was loaded. Projects that include each other name the same ones many times.
#[derive(Debug)]
pub(super) struct Included {
    inputs: Inputs,
    project: Option<Node>,
}

/// What the objects of an included project depend on.
#[derive(Debug, PartialEq, Eq)]
struct Inputs {
    files: Vec<*const Node>,
    directory: PathBuf,
    resets: Resets,
    variables: BTreeMap<String, String>,
}

impl Loader {
    /// Replaces the `include` of a file with the objects that it names. The file's own objects override them.
    pub(super) fn include_projects(
        &mut self,
        file: &mut Node,
        resets: &Resets,
        context: &LoadContext<'_>,
    ) {
        let Some(include) = file.take("include") else { return };
        let mut all = Node::map(&file.place, Vec::new());
        for item in context.cursor(&include.value, "include").items().unwrap_or_default() {
            if let Some(project) = self.load_project(&item, resets, context) {
                add_objects(&mut all, project, context);
            }
        }
        for section in all.entries_mut() {
            for included in section.value.entries_mut() {
                // The reader rejects a section that is not a mapping.
                let own = file.slot(&section.key, &section.place);
                let own = own.and_then(|own| own.slot(&included.key, &included.place));
                let Some(own) = own.filter(|own| !own.is_equivalent(&included.value)) else {
                    continue;
                };
                let over = std::mem::replace(own, included.value.clone());
                let mut path = vec![section.key.clone(), "*".to_owned()];
                merge_nodes(own, over, &mut path, MergeRules::Compose);
            }
        }
    }

    fn load_project(
        &mut self,
        item: &Cursor<'_>,
        resets: &Resets,
        context: &LoadContext<'_>,
    ) -> Option<Node> {
        self.count_copy(INCLUSION_SIZE, item)?;
        let (paths, directory, env_files) = match item.node.content {
            Content::Scalar { .. } => (Some(item.clone()), None, None),
            _ => {
                let mut fields = item.fields()?;
                let taken = (
                    fields.take("path"),
                    fields.take("project_directory"),
                    fields.take("env_file"),
                );
                fields.end(no_explanation);
                taken
            }
        };
        let files = paths.iter().flat_map(list_values).map(|path| self.read_file(&path, context));
        let files: Vec<_> = files.collect::<Option<_>>()?;
        let (_, first) = files.first().or_else(|| item.report("missing `path`, the file", ""))?;
        let resolve = |cursor: &Cursor<'_>| Some(PathBuf::from(context.absolute(&cursor.text()?)));
        let directory = directory.as_ref().map_or_else(|| Some(first.clone()), resolve)?;
        let env_files: Vec<_> = match env_files {
            Some(cursor) => list_values(&cursor).iter().filter_map(resolve).collect(),
            None => Some(directory.join(dotenv::DEFAULT_NAME))
                .into_iter()
                .filter(|path| path.is_file())
                .collect(),
        };
        let variables = dotenv::read_variables(&context.variables, &env_files, &mut self.warnings);
        let variables = variables.map_err(|fault| context.faults.add(fault)).ok()?;
        let files: Vec<_> = files.into_iter().map(|(file, _)| file).collect();
        let pointers = files.iter().map(Rc::as_ptr).collect();
        let inputs = Inputs { files: pointers, directory, resets: resets.clone(), variables };
        if let Some(known) = self.included.iter().find(|known| known.inputs == inputs) {
            let project = known.project.clone()?;
            return self.count_copy(project.estimate_size(), item).map(|()| project);
        }
        let inner = context.for_directory(&inputs.directory, &inputs.variables);
        let loaded = files.iter().zip(list_later_resets(&files, resets).0);
        let loaded =
            loaded.map_while(|(file, later)| self.load_included(file, &later, item, &inner));
        let mut project = merge_in_order(loaded, context);
        project.iter_mut().for_each(|project| anchor_project(project, &inner));
        self.included.push(Included { inputs, project: project.clone() });
        project
    }

    fn load_included(
        &mut self,
        file: &Rc<Node>,
        later: &Resets,
        item: &Cursor<'_>,
        context: &LoadContext<'_>,
    ) -> Option<Node> {
        if let Some(start) = self.including.iter().position(|outer| Rc::ptr_eq(outer, file)) {
            let circle = self.including[start..].iter().chain([file]);
            let names: Vec<_> = circle.map(|file| &*file.place.file).collect();
            return item.report(format!("circular reference: {}", names.join(" includes ")), "");
        }
        if self.including.len() == MAX_DEPTH {
            return item.report(format!("more than {MAX_DEPTH} levels of `include`"), "");
        }
        self.count_copy(file.estimate_size(), item)?;
        self.including.push(file.clone());
        let loaded = self.load_file(None, file, later, context);
        self.including.pop();
        loaded
    }
}

/// The items of a list, or a single value.
fn list_values<'n>(cursor: &Cursor<'n>) -> Vec<Cursor<'n>> {
    match cursor.node.content {
        Content::Scalar { .. } => vec![cursor.clone()],
        _ => cursor.items().unwrap_or_default(),
    }
}

/// Adds the objects of a project to those of others. Two of the same name must be equal.
fn add_objects(file: &mut Node, mut project: Node, context: &LoadContext<'_>) {
    for section in SECTIONS.into_iter().filter_map(|name| project.take(name)) {
        let members = context.cursor(&section.value, &section.key).members();
        for (new, cursor) in members.unwrap_or_default() {
            let Some(own) = file.slot(&section.key, &section.place) else { return };
            match own.entry(&new.key) {
                Some(known) if known.value.is_equivalent(&new.value) => {}
                Some(known) => {
                    let fault =
                        Fault::at(&known.place, format!("{} defines it differently", new.place));
                    let fix = "rename one of them, or override it with `path: [FILE, OVERRIDE]` in `include`";
                    context.faults.add(fault.of(cursor.path).with_fix(fix));
                }
                None => {
                    if let Some(slot) = own.slot(&new.key, &new.place) {
                        *slot = new.value.clone();
                    }
                }
            }
        }
    }
}
