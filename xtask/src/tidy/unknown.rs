//! Unknown is not empty: a function that turns a failed query into nothing says why that is right.

use super::{
    Finding,
    tree::{File, Tree},
};

const DISCARDS: [&str; 2] = [".await.ok()", ".await.unwrap_or_default()"];

pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    tree.rust().flat_map(check_file).collect()
}

fn check_file(file: &File) -> Vec<Finding> {
    let discards = file.code().filter(|(_, text)| DISCARDS.iter().any(|one| text.contains(one)));
    let has_comment = |line: usize| {
        let above: Vec<_> = file.lines().take(line).map(|(_, text)| text.trim_start()).collect();
        let mut in_function = above.iter().rev().take_while(|text| !text.contains("fn "));
        in_function.any(|text| text.starts_with("// "))
    };
    let unexplained = discards.filter(|(line, _)| !has_comment(*line));
    unexplained
        .map(|(line, _)| Finding {
            path: file.path.clone(),
            line,
            rule: "unknown-as-empty",
            reason: "a failed query becomes nothing, which callers take for an answer".into(),
            fix: "return the error, or say in a comment why nothing is the truth".into(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{super::tree::tree, *};

    #[test]
    fn a_discarded_error_needs_a_comment_in_its_function() {
        let text =
            "fn a() {\n    // A hint.\n    b().await.ok()\n}\nfn c() {\n    b().await.ok()\n}\n";
        let found = check(&tree(&[("crates/a/src/b.rs", text)]));
        assert_eq!(Vec::from_iter(found.iter().map(|finding| finding.line)), [6]);
    }
}
