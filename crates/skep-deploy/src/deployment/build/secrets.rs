//! Finds the secrets that a build would copy into its image, where a web server may serve them.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use skep_access::ClusterError;
use skep_model::{Events, Reason};
use skep_service::stack::{Build, CopiedPath, SecretKind};

use crate::{
    deployment::Deployment,
    tree::{Patterns, list_ignore_files, resolve_links},
};

/// The lines that an ignore file lacks, each with the kind of its file.
type MissingLines = BTreeMap<String, SecretKind>;

impl Deployment {
    /// Warns of the secret files that the builds would copy.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] instead, if one of them is not an env file.
    #[doc(hidden)]
    pub fn check_build_secrets(&self, events: &Events) -> Result<(), ClusterError> {
        let mut found = BTreeMap::<PathBuf, (&str, MissingLines)>::new();
        let files = self.workflow.secret_files.iter().chain(self.options.secret_files.iter());
        let files = Vec::from_iter(files.map(|(path, kind)| (resolve_links(path), *kind)));
        for (service, build) in &self.workflow.builds {
            for copied in build.list_copied_paths() {
                let Some(context) = find_context(build, &copied) else { continue };
                let Some(directory) = context.directory().map(resolve_links) else { continue };
                let ignored = Patterns::of_build(&context)?;
                for (path, kind) in &files {
                    let Ok(relative) = path.strip_prefix(&directory) else { continue };
                    if !ignored.matches(relative) && is_copied(relative, &copied) {
                        let entry = found.entry(choose_ignore_file(&context));
                        let (_, lines) = entry.or_insert((service, MissingLines::new()));
                        let known = lines.entry(escape_pattern(relative)).or_insert(*kind);
                        *known = (*known).max(*kind);
                    }
                }
            }
        }
        for (ignore_file, (service, lines)) in found {
            let names = Vec::from_iter(lines.keys().map(String::as_str)).join(", ");
            let text = format!("the build of {service} would copy secrets into its image: {names}");
            let quoted = Vec::from_iter(lines.keys().map(|line| format!("`{line}`"))).join(", ");
            let noun = if lines.len() == 1 { "line" } else { "lines" };
            let fix = format!("add the {noun} {quoted} at the end of {}", ignore_file.display());
            if lines.values().any(|kind| *kind == SecretKind::Secret) {
                return Err(ClusterError::refusal(text, fix));
            }
            events.warn("", Reason::new(text, fix.into()));
        }
        Ok(())
    }
}

/// Returns the context from which an instruction copies, as a build. Returns `None` for a stage or an image.
fn find_context(build: &Build, copied: &CopiedPath) -> Option<Build> {
    let Some(from) = &copied.from else { return Some(build.clone()) };
    let mut other = Build::default();
    other.context = build.list_contexts().find(|(name, _)| name == from)?.1.into();
    Some(other)
}

fn is_copied(relative: &Path, CopiedPath { pattern, excludes, .. }: &CopiedPath) -> bool {
    let is_whole = pattern.split('/').all(|part| matches!(part, "" | "." | ".."));
    // The prefix keeps a `#` or a `!` from having its meaning in an ignore file. The builder reports invalid patterns.
    let matches = |pattern: &str, path| {
        Patterns::parse([format!("./{pattern}")]).is_ok_and(|one| one.matches(path))
    };
    let below = relative.strip_prefix(pattern.trim_start_matches("./")).unwrap_or(relative);
    (is_whole || matches(pattern, relative)) && !excludes.iter().any(|one| matches(one, below))
}

/// Returns the ignore file that counts, or else the one to create.
fn choose_ignore_file(build: &Build) -> PathBuf {
    let mut files = list_ignore_files(build);
    files.iter().find(|path| path.is_file()).cloned().or_else(|| files.pop()).unwrap_or_default()
}

/// Returns the pattern that matches exactly one path.
fn escape_pattern(relative: &Path) -> String {
    let text = relative.to_string_lossy();
    let escape = |(place, one): (usize, char)| {
        let is_special = "*?[\\".contains(one) || place == 0 && "#!".contains(one);
        is_special.then_some('\\').into_iter().chain([one])
    };
    text.char_indices().flat_map(escape).collect()
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        sync::{Arc, Mutex},
    };

    use skep_model::Event;
    use skep_service::stack::{ComposeFile, LoadOptions, Project};

    use super::*;

    /// Returns the refusal or the warning for a project with a secret and an env file.
    fn check(instruction: &str, ignored: &str, secret: &str) -> String {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("keys")).unwrap();
        let dockerfile = format!("FROM a\n{instruction}");
        let files = [
            ("Dockerfile", &*dockerfile),
            (".dockerignore", ignored),
            ("a.env", "A=1"),
            (secret, "a"),
        ];
        for (name, text) in files {
            fs::write(root.path().join(name), text).unwrap();
        }
        let text = format!(
            "services: {{web: {{build: {{additional_contexts: [more=keys]}}, env_file: a.env}}}}\nsecrets: {{a: {{file: '{secret}'}}}}"
        );
        let files = [ComposeFile { name: "c.yaml".into(), text }];
        let (project, workflow) = Project::load_with_workflow(
            "s",
            &files,
            root.path(),
            &BTreeMap::new(),
            LoadOptions::default(),
        )
        .unwrap();
        let deployment = Deployment::new(project, workflow);
        let warned = Arc::new(Mutex::new(String::new()));
        let sink = warned.clone();
        let events = Events::new(move |event| {
            if let Event::Warning { text, .. } = event {
                *sink.lock().unwrap() = format!("warning{}", &text[text.find(':').unwrap()..]);
            }
        });
        match deployment.check_build_secrets(&events) {
            Ok(()) => warned.lock().unwrap().clone(),
            Err(error) => format!("refusal: {}", error.to_string().split_once(": ").unwrap().1),
        }
    }

    #[test]
    fn only_files_that_an_instruction_copies_are_named() {
        for (instruction, ignored, expected) in [
            ("COPY . .", "", "refusal: a.env, keys/db.txt"),
            ("COPY . .", "keys", "warning: a.env"),
            ("COPY . .", "*\n!keys/*.txt", "refusal: keys/db.txt"),
            ("COPY . .", "keys/db.txt\r\n*.env\r\n", ""),
            ("ADD ./k*/ /", "", "refusal: keys/db.txt"),
            ("COPY --exclude=*.txt keys /", "", ""),
            ("COPY app *.txt /", "", ""),
            ("COPY --from=other . /", "", ""),
            ("COPY --from=more . /", "keys", "refusal: db.txt"),
            ("COPY . .\nFROM b", "", ""),
        ] {
            assert_eq!(
                check(instruction, ignored, "keys/db.txt"),
                expected,
                "{instruction}, {ignored}"
            );
        }
    }

    #[test]
    fn the_advised_line_excludes_a_file_of_any_name() {
        for name in ["#1", "!a", "a[1]*.txt", "ключ {a}"] {
            let refusal = check("COPY . .", "a.env", name);
            let line = refusal.strip_prefix("refusal: ").unwrap();
            assert_eq!(check("COPY . .", &format!("a.env\n{line}"), name), "", "{line}");
        }
    }
}
