//! The CLI must not take locks, or read or write records and journals: a sequence that it has is one that the dashboard
//! and programs lack.

use super::{Finding, tree::Tree};

const COMMAND_LINE: &str = "crates/skep-cli/src/";

/// The names through which code reaches locks, records, marks and journals.
const SIGNS: [&str; 11] = [
    "locks::",
    "lock_hosts",
    " Lock::",
    "skep_store::Lock",
    ".lock_",
    "ClusterRecord",
    ".layout().cluster(",
    "marks::",
    "Mark::",
    "Journal",
    "journal",
];

/// Checks the CLI's code, except comments and tests.
pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    let files = tree.rust().filter(|file| file.path.starts_with(COMMAND_LINE));
    let findings = files.flat_map(|file| {
        let lines = file.code().filter(|(_, line)| SIGNS.iter().any(|sign| line.contains(sign)));
        lines.map(|(line, _)| Finding {
            path: file.path.clone(),
            line,
            rule: "thin-cli",
            reason: "locks, records and journals belong to a change, not to a front end".into(),
            fix: "move this to skep-cluster, behind `Change::submit`".into(),
        })
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use super::{super::tree::tree, *};

    #[test]
    fn locks_records_and_journals_are_only_refused_in_the_cli() {
        let text = "fn a() { locks::cluster(home); }\n\
                    fn b() { ClusterRecord::load(home, name); }\n\
                    fn c() { files.journal(); }\n\
                    fn d() { stdout().lock(); OnceLock::new(); State::Locked; cluster.record().name; }\n";
        let files = [("crates/skep-cli/src/a.rs", text), ("crates/skep-cluster/src/a.rs", text)];
        let found = check(&tree(&files)).into_iter().map(|one| (one.path, one.line));
        let expected = [1, 2, 3].map(|line| ("crates/skep-cli/src/a.rs".to_owned(), line));
        assert_eq!(Vec::from_iter(found), expected);
    }
}
