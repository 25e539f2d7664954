//! `! skep … | grep TEXT` also succeeds if skep crashes, so no test may use that form.

use super::{Finding, tree::Tree};

/// skep, and the functions of sessions that run it.
const COMMANDS: [&str; 4] = ["skep ", "ann ", "bob ", "prod "];

pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    let files = tree.files.iter().filter(|file| file.path.starts_with("tests/"));
    let findings = files.flat_map(|file| {
        file.lines().filter(|(_, text)| negates_pipeline(text)).map(|(line, _)| Finding {
            path: file.path.clone(),
            line,
            rule: "negation",
            reason: "a negated pipeline also succeeds if skep fails".into(),
            fix: "write `omits PATTERN COMMAND`".into(),
        })
    });
    findings.collect()
}

fn negates_pipeline(line: &str) -> bool {
    line.split("! ").skip(1).any(|rest| {
        let pipeline = rest.split(';').next().and_then(|rest| rest.split("&&").next());
        COMMANDS.iter().any(|command| rest.starts_with(command))
            && pipeline.is_some_and(|pipeline| pipeline.contains(" | "))
    })
}

#[cfg(test)]
mod tests {
    use super::{super::tree::tree, *};

    #[test]
    fn only_negated_pipelines_are_found() {
        let text = "$ skep up && ! skep ls | grep lab\n\
                    $ ! ann plan 2>&1 | grep ufw\n\
                    $ ! skep up && skep ls | grep lab\n\
                    $ omits lab skep ls\n";
        let found = check(&tree(&[("tests/a.md", text)]));
        assert_eq!(Vec::from_iter(found.iter().map(|finding| finding.line)), [1, 2]);
    }
}
