//! `include`: adds the objects of other projects, each with its own directory and variables.

use std::{path::PathBuf, rc::Rc};

use super::{Loader, MAX_DEPTH, SECTIONS, merge_in_order, paths::anchor_project};
use crate::stack::{
    dotenv,
    fault::Fault,
    normalize::LoadContext,
    reader::{Cursor, no_explanation},
    yaml::{Content, Node},
};

/// What an inclusion counts besides its files, in bytes: it has its own copy of the variables.
const INCLUSION_SIZE: usize = 64 << 10;

impl Loader {
    /// Replaces the `include` of a file with the objects that it names.
    pub(super) fn include_projects(&mut self, file: &mut Node, context: &LoadContext<'_>) {
        let Some(include) = file.take("include") else { return };
        for item in context.cursor(&include.value, "include").items().unwrap_or_default() {
            if let Some(project) = self.load_project(&item, context) {
                add_objects(file, project, context);
            }
        }
    }

    fn load_project(&mut self, item: &Cursor<'_>, context: &LoadContext<'_>) -> Option<Node> {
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
        let inner = context.for_directory(&directory, &variables);
        let loaded = files.iter().map_while(|(file, _)| self.load_included(file, item, &inner));
        let mut project = merge_in_order(loaded)?;
        anchor_project(&mut project, &inner);
        Some(project)
    }

    fn load_included(
        &mut self,
        file: &Rc<Node>,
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
        let loaded = self.load_file(None, file, context);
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

/// Adds the objects of a project to a file. Two of the same name must be equal.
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
                // The reader rejects a section that is not a mapping.
                None => {
                    if let Some(slot) = own.slot(&new.key, &new.place) {
                        *slot = new.value.clone();
                    }
                }
            }
        }
    }
}
