//! Reads verbs and flags from a docker CLI's `--help`.

/// Command groups that skep also has, and a single command.
const GROUPS: [&str; 8] =
    ["config", "network", "node", "secret", "service", "stack", "swarm", "version"];

/// All verbs, aliases and flags: `service ls`, `service list`, `service ls --filter`, `service ls
/// -f`. `help` returns the output of `docker WORDS --help`.
pub fn verbs_and_flags(help: impl Fn(&str) -> String) -> Vec<String> {
    let mut all = Vec::new();
    for group in GROUPS {
        let text = help(group);
        let verbs: Vec<_> = section_lines(&text, "Commands:")
            .filter_map(|line| Some(format!("{group} {}", line.split_whitespace().next()?)))
            .collect();
        if verbs.is_empty() {
            all.push(group.to_owned());
            all.extend(parse_flags(group, &text));
        }
        for verb in verbs {
            let text = help(&verb);
            let aliases = section_lines(&text, "Aliases:").flat_map(|line| line.split(','));
            let aliases = aliases.filter_map(|alias| alias.trim().strip_prefix("docker "));
            let aliases = aliases.filter(|alias| *alias != verb).map(str::to_owned);
            all.push(verb.clone());
            all.extend(aliases);
            all.extend(parse_flags(&verb, &text));
        }
    }
    all
}

/// The lines between a title and the next empty line.
fn section_lines<'a>(text: &'a str, title: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().skip_while(move |line| *line != title).skip(1).take_while(|line| !line.is_empty())
}

/// `  -f, --filter filter   Filter output`
fn parse_flags(verb: &str, text: &str) -> Vec<String> {
    // Continuation lines have a deeper indentation.
    let begins = |line: &&str| line.starts_with("  -") || line.starts_with("      --");
    let words = section_lines(text, "Options:").filter(begins).flat_map(|line| {
        let flags = line.split_whitespace().take(2);
        flags.take_while(|word| word.starts_with('-')).map(|word| word.trim_end_matches(','))
    });
    words.filter(|word| word.len() > 1).map(|word| format!("{verb} {word}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verb_has_aliases_and_flags() {
        let help = |words: &str| {
            match words {
            "node" => "Usage:  docker node COMMAND\n\nCommands:\n  ls      List nodes\n\nRun it".into(),
            "node ls" => "Usage:  docker node ls [OPTIONS]\n\nAliases:\n  docker node ls, docker node list\n\n\
                Options:\n  -f, --filter filter   Filter output based\n                        --replicas)\n      \
                --format string   Format\n"
                .into(),
            _ => String::new(),
        }
        };
        let spoken: Vec<_> =
            verbs_and_flags(help).into_iter().filter(|words| words.starts_with("node")).collect();
        let expected =
            ["node ls", "node list", "node ls -f", "node ls --filter", "node ls --format"];
        assert_eq!(spoken, expected);
    }
}
