//! Finds the secrets that a build would copy into its image, where a web server may serve them.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use skep_access::ClusterError;
use skep_model::Reason;
use skep_service::stack::{Build, CopiedPath, PUBLIC_FILES_KEY};
use tokio_util::sync::CancellationToken;

use crate::{
    deployment::Deployment,
    ownership::{find_repository, has_committed},
    tree::{Patterns, list_ignore_files, resolve_links},
};

impl Deployment {
    /// Returns the secret files that the builds would copy. A `.git` is one if its history has another.
    ///
    /// # Errors
    /// [`ClusterError::Local`] for an unreadable ignore file.
    pub async fn list_copied_secrets(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Vec<Reason>, ClusterError> {
        let mut files = Vec::from_iter(self.list_secret_files().into_keys());
        let mut repositories = BTreeMap::<&Path, Vec<&Path>>::new();
        for (top, path) in files.iter().filter_map(|path| Some((find_repository(path)?, path))) {
            repositories.entry(top).or_default().push(path);
        }
        let mut histories = Vec::new();
        for (top, paths) in repositories {
            let history = [top.join(".git")];
            // A history that git cannot read may have the secrets.
            if !self.is_public_file(&history[0])
                && !self.describe_copied(&history)?.is_empty()
                && has_committed(top, &paths, cancel).await.unwrap_or(true)
            {
                histories.extend(history);
            }
        }
        files.extend(histories);
        self.describe_copied(&files)
    }

    /// Returns a reason for each ignore file that lacks some of the `files`.
    fn describe_copied(&self, files: &[PathBuf]) -> Result<Vec<Reason>, ClusterError> {
        let mut found = BTreeMap::<PathBuf, (&str, BTreeSet<String>)>::new();
        for (service, build) in &self.workflow.builds {
            for copied in build.list_copied_paths() {
                let Some(context) = find_context(build, &copied) else { continue };
                let Some(directory) = context.directory().map(resolve_links) else { continue };
                let ignored = Patterns::of_build(&context)?;
                for path in files {
                    let Ok(relative) = path.strip_prefix(&directory) else { continue };
                    if !ignored.matches(relative) && is_copied(relative, &copied) {
                        let entry = found.entry(choose_ignore_file(&context));
                        entry
                            .or_insert((service, BTreeSet::new()))
                            .1
                            .insert(escape_pattern(relative));
                    }
                }
            }
        }
        let describe = |(ignore_file, (service, lines)): (PathBuf, (&str, BTreeSet<String>))| {
            let names = Vec::from_iter(lines.iter().map(String::as_str)).join(", ");
            let text = format!("the build of {service} would copy secrets into its image: {names}");
            let quoted = Vec::from_iter(lines.iter().map(|line| format!("`{line}`"))).join(", ");
            let noun = if lines.len() == 1 { "line" } else { "lines" };
            let fix = format!(
                "add the {noun} {quoted} at the end of {}, and replace the secrets that were deployed; list a file without \
                 secrets under `{PUBLIC_FILES_KEY}` instead",
                ignore_file.display()
            );
            Reason::new(text, fix.into())
        };
        Ok(found.into_iter().map(describe).collect())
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
    use std::fs;

    use skep_service::stack::{ComposeFile, LoadOptions, Project};

    use super::*;

    /// Returns the copied files of a project with a secret and three env files, of which one is public.
    fn check(instruction: &str, ignored: &str, secret: &str) -> String {
        check_after("", instruction, ignored, secret)
    }

    /// The same, after a shell script has run in the project.
    fn check_after(script: &str, instruction: &str, ignored: &str, secret: &str) -> String {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("keys")).unwrap();
        let dockerfile = format!("FROM a\n{instruction}");
        let files = [
            ("Dockerfile", &*dockerfile),
            (".dockerignore", ignored),
            ("a.env", "A=1"),
            ("public.env", "B=1"),
            (".env", "C=1"),
            (secret, "a"),
        ];
        for (name, text) in files {
            fs::write(root.path().join(name), text).unwrap();
        }
        let text = format!(
            "services: {{web: {{build: {{additional_contexts: [more=keys]}}, env_file: [a.env, public.env]}}}}\nx-skep-public-files: [public.env]\nsecrets: {{a: {{file: '{secret}'}}}}"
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
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let leaks = runtime.block_on(async {
            let cancel = &CancellationToken::new();
            let shell =
                skep_process::Program::new("sh").args(["-ec", script]).directory(root.path());
            shell.run(cancel).await.unwrap();
            deployment.list_copied_secrets(cancel).await.unwrap()
        });
        leaks.iter().map(|leak| leak.text.split_once(": ").unwrap().1).collect()
    }

    #[test]
    fn only_files_that_an_instruction_copies_are_named() {
        for (instruction, ignored, expected) in [
            ("COPY . .", "", ".env, a.env, keys/db.txt"),
            ("COPY . .", "keys", ".env, a.env"),
            ("COPY . .", "*\n!keys/*.txt", "keys/db.txt"),
            ("COPY . .", "keys/db.txt\r\n*.env\r\n", ""),
            ("ADD ./k*/ /", "", "keys/db.txt"),
            ("COPY --exclude=*.txt keys /", "", ""),
            ("COPY app *.txt /", "", ""),
            ("COPY --from=other . /", "", ""),
            ("COPY --from=more . /", "keys", "db.txt"),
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
    fn a_history_is_secret_if_it_has_had_a_secret() {
        for (committed, ignored, expected) in [
            ("Dockerfile", "", ""),
            ("keys", "", ".git"),
            ("a.env", "", ".git"),
            ("keys", ".git", ""),
        ] {
            let script = format!(
                "git init; git add {committed}; git -c user.name=a -c user.email=a@example.com commit -m a; git rm -r --cached {committed}"
            );
            let ignored = format!("keys\n*.env\n{ignored}");
            assert_eq!(
                check_after(&script, "COPY . .", &ignored, "keys/db.txt"),
                expected,
                "{committed}"
            );
        }
    }

    #[test]
    fn the_advised_line_excludes_a_file_of_any_name() {
        for name in ["#1", "!a", "a[1]*.txt", "ключ {a}"] {
            let line = check("COPY . .", "*.env", name);
            assert!(!line.is_empty());
            assert_eq!(check("COPY . .", &format!("*.env\n{line}"), name), "", "{line}");
        }
    }
}
