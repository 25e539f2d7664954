//! Finds the images that a Dockerfile uses. Source: <https://docs.docker.com/reference/dockerfile/>.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use crate::{
    spec::image::with_tag,
    stack::{
        interpolate::{Environment, substitute_text},
        secret_sources::SecretSources,
    },
};

/// A word with its position in the file.
pub(super) type Word<'t> = (usize, &'t str);

/// An image or a stage that an instruction uses.
pub(super) struct Reference {
    /// Its position in the text.
    pub(super) span: Range<usize>,
    pub(super) name: String,
    /// Whether it is an earlier stage or `scratch`, and so in no registry.
    pub(super) is_stage: bool,
}

/// A `FROM` instruction with those that follow it.
struct Stage {
    name: Option<String>,
    references: Vec<Reference>,
}

impl Stage {
    fn is_called(&self, name: &str) -> bool {
        self.name.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(name))
    }
}

/// Returns the references of `FROM`, `COPY --from` and `RUN --mount`. `arguments` are those of the build.
pub(super) fn find_references(text: &str, arguments: &BTreeMap<String, String>) -> Vec<Reference> {
    parse_stages(text, arguments).into_iter().flat_map(|stage| stage.references).collect()
}

/// Returns the names that occur only in stages that `target`, or else the last stage, does not need.
pub(super) fn find_unneeded_names(
    text: &str,
    arguments: &BTreeMap<String, String>,
    target: Option<&str>,
) -> BTreeSet<String> {
    let needed = find_needed_stages(text, arguments, target);
    let mut used = BTreeSet::new();
    let mut unused = BTreeSet::new();
    for (place, stage) in parse_stages(text, arguments).iter().enumerate() {
        let names = if needed.contains(&place) { &mut used } else { &mut unused };
        names.extend(stage.references.iter().map(|one| with_tag(&one.name)));
    }
    &unused - &used
}

/// Returns the numbers of the stages that `target`, or else the last stage, needs. The first stage is 0.
pub(super) fn find_needed_stages(
    text: &str,
    arguments: &BTreeMap<String, String>,
    target: Option<&str>,
) -> BTreeSet<usize> {
    let stages = parse_stages(text, arguments);
    let last = stages.iter().rposition(|stage| target.is_none_or(|name| stage.is_called(name)));
    let mut needed = BTreeSet::from_iter(last);
    // A stage only refers to earlier ones.
    for (place, stage) in stages.iter().enumerate().rev() {
        if !needed.contains(&place) {
            continue;
        }
        for Reference { name, .. } in &stage.references {
            let earlier = stages[..place].iter().rposition(|other| other.is_called(name));
            needed.extend(earlier.or_else(|| name.parse().ok()));
        }
    }
    needed
}

fn parse_stages(text: &str, arguments: &BTreeMap<String, String>) -> Vec<Stage> {
    let none = BTreeMap::new();
    let secrets = SecretSources::default();
    let budget = Environment::new(&none, &secrets);
    let expand = |word: &str, variables: &BTreeMap<String, String>| {
        let word = word.trim_matches(['"', '\'']);
        substitute_text(word, &budget.with_values(variables), &mut BTreeSet::new()).ok()
    };
    // Only those before the first stage count in the name of an image.
    let mut variables = BTreeMap::new();
    let mut stages: Vec<Stage> = Vec::new();
    for words in split_instructions(text) {
        let Some(((_, verb), words)) = words.split_first() else { continue };
        let (flags, operands) =
            words.split_at(words.iter().take_while(|(_, word)| word.starts_with("--")).count());
        let mut found = Vec::new();
        let mut new_stage = None;
        match verb.to_ascii_uppercase().as_str() {
            "ARG" if stages.is_empty() => {
                for (_, word) in words {
                    let (name, default) = word.split_once('=').unwrap_or((word, ""));
                    let value =
                        arguments.get(name).cloned().or_else(|| expand(default, &variables));
                    variables.insert(name.to_owned(), value.unwrap_or_default());
                }
            }
            "FROM" => {
                found.extend(operands.first().copied());
                let name = operands.get(2).map(|(_, name)| (*name).to_owned());
                new_stage = Some(Stage { name, references: Vec::new() });
            }
            _ => found.extend(flags.iter().filter_map(find_source)),
        }
        let mut references = Vec::new();
        for (at, word) in found {
            let Some(name) = expand(word, &variables) else { continue };
            let is_stage = name.eq_ignore_ascii_case("scratch")
                || stages.iter().any(|stage| stage.is_called(&name))
                || name.parse::<u32>().is_ok();
            references.push(Reference { span: at..at + word.len(), name, is_stage });
        }
        // Only now, because `FROM node AS node` refers to the image.
        stages.extend(new_stage);
        if let Some(stage) = stages.last_mut() {
            stage.references.extend(references);
        }
    }
    stages
}

/// Returns the value of `from` in a flag.
fn find_source<'t>(&(at, flag): &Word<'t>) -> Option<Word<'t>> {
    let starts = ["--from=", "--mount=from=", ",from="];
    let start = starts.iter().find_map(|start| Some(flag.find(start)? + start.len()))?;
    Some((at + start, flag[start..].split(',').next()?))
}

/// Returns the words of each instruction, without comments and the contents of here-documents.
pub(super) fn split_instructions(text: &str) -> Vec<Vec<Word<'_>>> {
    let place = |word: &str| word.as_ptr().addr() - text.as_ptr().addr();
    let mut lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let mut instructions = Vec::new();
    let mut words = Vec::new();
    while let Some(line) = lines.next() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let continued = line.strip_suffix('\\');
        words.extend(continued.unwrap_or(line).split_whitespace().map(|word| (place(word), word)));
        if continued.is_none() {
            for end in words.iter().filter_map(|(_, word)| find_document_end(word)) {
                lines.find(|line| *line == end);
            }
            instructions.push(std::mem::take(&mut words));
        }
    }
    instructions
}

/// Returns the `EOF` of `<<EOF`, `<<-EOF` and `<<"EOF"`.
fn find_document_end(word: &str) -> Option<&str> {
    let end = word.strip_prefix("<<")?.trim_start_matches('-').trim_matches(['"', '\'']);
    Some(end).filter(|end| end.starts_with(|first: char| first.is_alphabetic() || first == '_'))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn images_are_found_in_every_instruction_that_names_one() {
        let text = "\u{feff}ARG OWNER=shop TAG\r\nARG BASE=\"$OWNER/base\"\r\n# FROM comment\r\n\
            from --platform=$BUILDPLATFORM \\\r\n # note\r\n ${BASE}:${TAG:-1} AS first\r\n\
            ARG OWNER=other\nRUN <<-'SQL' psql --from=no\nFROM users\nSQL\n\
            COPY --link --from=tools /a /b\nRUN --mount=type=bind,from=cache:2,target=/c true\nFROM $OWNER";
        let found = find_references(text, &BTreeMap::from([("TAG".into(), "3".into())]));
        let found: Vec<_> =
            found.iter().map(|one| (&text[one.span.clone()], one.name.as_str())).collect();
        let wanted = [
            ("${BASE}:${TAG:-1}", "shop/base:3"),
            ("tools", "tools"),
            ("cache:2", "cache:2"),
            ("$OWNER", "shop"),
        ];
        assert_eq!(found, wanted);
    }

    proptest! {
        #[test]
        fn positions_are_in_order_and_within_any_text(
            text in r"(FROM |ARG |COPY --from=|RUN --mount=|,from=|<<E|[aü= \n\\$#E]){0,30}",
        ) {
            let mut end = 0;
            for Reference { span, .. } in find_references(&text, &BTreeMap::new()) {
                prop_assert!(span.start >= end && text.get(span.clone()).is_some());
                end = span.end;
            }
        }

        #[test]
        fn the_last_stage_is_always_needed(text in r"(\nFROM [a-c0-9]( AS [a-c])?|\nCOPY --from=[a-c0-9]){0,12}") {
            let text = format!("{text}\nFROM b");
            prop_assert!(!find_unneeded_names(&text, &BTreeMap::new(), None).contains("b:latest"));
        }
    }
}
