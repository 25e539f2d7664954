//! Finds the files that a Dockerfile copies from this host. Source: <https://docs.docker.com/reference/dockerfile/#copy>.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::{
    bases::read_dockerfile,
    build::Build,
    dockerfile::{find_needed_stages, split_instructions},
};
use crate::stack::{
    interpolate::{Environment, substitute_text},
    secret_sources::SecretSources,
};

/// One source of a `COPY` or `ADD` instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopiedPath {
    /// The value of `--from`. Without it, the source is in the build's context.
    pub from: Option<String>,
    /// A path that can have wildcards.
    pub pattern: String,
    /// The values of `--exclude`.
    pub excludes: Vec<String>,
    /// Its path in the image. It is relative if only the base image knows the working directory, and `None` in a stage
    /// before the last.
    pub destination: Option<PathBuf>,
}

impl Build {
    /// Returns what the stages copy that the build's result needs.
    #[doc(hidden)]
    pub fn list_copied_paths(&self) -> Vec<CopiedPath> {
        find_copied_paths(&read_dockerfile(self), &self.arguments, self.target())
    }

    /// Returns whether the build fills a directory of the image with a whole directory. A single file, such as the
    /// settings of a database, does not count.
    pub fn supplies_directory(&self, directory: &str) -> bool {
        self.list_copied_paths().iter().any(|copied| {
            copied.destination.as_deref() == Some(Path::new(directory))
                && (copied.from.is_some()
                    || Path::new(&self.context).join(&copied.pattern).is_dir())
        })
    }
}

fn find_copied_paths(
    text: &str,
    arguments: &BTreeMap<String, String>,
    target: Option<&str>,
) -> Vec<CopiedPath> {
    let needed = find_needed_stages(text, arguments, target);
    let none = BTreeMap::new();
    let secrets = SecretSources::default();
    let budget = Environment::new(&none, &secrets);
    // A word that cannot be expanded becomes empty, and so stands for the whole context.
    let expand = |word: &str, variables: &BTreeMap<String, String>| {
        let word = word.trim_matches(['"', '\'']);
        substitute_text(word, &budget.with_values(variables), &mut BTreeSet::new())
            .unwrap_or_default()
    };
    let mut variables = BTreeMap::new();
    let mut stage = None;
    let mut directory = PathBuf::new();
    let mut paths = Vec::new();
    for instruction in split_instructions(text) {
        let words = Vec::from_iter(instruction.iter().map(|(_, word)| *word));
        let Some((verb, words)) = words.split_first() else { continue };
        match verb.to_ascii_uppercase().as_str() {
            "FROM" => {
                stage = Some(stage.map_or(0, |earlier| earlier + 1));
                directory.clear();
            }
            "WORKDIR" => directory.push(expand(&words.join(" "), &variables)),
            verb @ ("ARG" | "ENV") => {
                for (name, default) in list_assignments(verb, words) {
                    let given = arguments.get(name).filter(|_| verb == "ARG").cloned();
                    let value = given.or_else(|| Some(expand(default?, &variables)));
                    variables.extend(value.map(|value| (name.to_owned(), value)));
                }
            }
            "COPY" | "ADD" if stage.is_some_and(|stage| needed.contains(&stage)) => {
                let (flags, operands) =
                    words.split_at(words.iter().take_while(|word| word.starts_with("--")).count());
                let list_values = |flag: &str| {
                    let values = flags.iter().filter_map(|word| word.strip_prefix(flag));
                    Vec::from_iter(values.map(|value| expand(value, &variables)))
                };
                let mut sources: Vec<String> = serde_json::from_str(&operands.join(" "))
                    .unwrap_or_else(|_| operands.iter().map(|word| (*word).to_owned()).collect());
                let destination = sources.pop().filter(|_| stage.as_ref() == needed.last());
                let destination = destination.map(|path| directory.join(expand(&path, &variables)));
                paths.extend(sources.iter().map(|source| CopiedPath {
                    from: list_values("--from=").pop(),
                    pattern: expand(source, &variables),
                    excludes: list_values("--exclude="),
                    destination: destination.clone(),
                }));
            }
            _ => {}
        }
    }
    paths
}

/// Returns the names that an `ARG` or `ENV` instruction declares, each with its value if it has one.
fn list_assignments<'t>(verb: &str, words: &[&'t str]) -> Vec<(&'t str, Option<&'t str>)> {
    let split = |word: &&'t str| {
        word.split_once('=').map_or((*word, None), |(name, value)| (name, Some(value)))
    };
    match *words {
        [name, value] if verb == "ENV" && !name.contains('=') => vec![(name, Some(value))],
        _ => words.iter().map(split).collect(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_sources_of_the_needed_stages_are_found() {
        let text = "ARG LIB=lib\r\nFROM a AS dev\r\nCOPY . .\r\nFROM a AS build\nARG LIB\nARG APP=app\nENV WEB web\n\
            copy --chown=1 $LIB ${APP}/*.py \\\n $WEB /\nRUN <<E\nCOPY no /\nE\n\
            FROM a\nADD [\"a b\", \"/\"]\nCOPY --from=build /out /\n";
        let list = |target| {
            let paths = find_copied_paths(text, &[("APP".into(), "src".into())].into(), target);
            Vec::from_iter(
                paths.iter().map(|one| [one.from.as_deref().unwrap_or(""), &one.pattern].concat()),
            )
        };
        assert_eq!(list(None), ["lib", "src/*.py", "web", "a b", "build/out"]);
        assert_eq!(list(Some("dev")), ["."]);
    }

    #[test]
    fn only_the_last_stage_has_destinations() {
        let text = "FROM a AS build\nWORKDIR /src\nCOPY . /data\nFROM a\nCOPY a b\nWORKDIR /srv\n\
            WORKDIR www\nCOPY --from=build /out .\nCOPY c /etc/\n";
        let found = find_copied_paths(text, &BTreeMap::new(), None).into_iter();
        let expected = [None, Some("b"), Some("/srv/www"), Some("/etc")];
        assert_eq!(
            Vec::from_iter(found.map(|copied| copied.destination)),
            expected.map(|path| path.map(PathBuf::from))
        );
    }

    proptest! {
        #[test]
        fn a_last_copy_is_found_after_any_text(
            text in r#"(FROM |ARG |ENV |COPY |--from=|--exclude=|\$\{|[aü= \n\[\]",$}]){0,30}"#,
        ) {
            let paths = find_copied_paths(&format!("{text}\nFROM b\nCOPY x /"), &BTreeMap::new(), None);
            prop_assert_eq!(paths.last().map(|one| one.pattern.as_str()), Some("x"));
        }
    }
}
