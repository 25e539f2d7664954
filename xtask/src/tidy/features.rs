//! Builds share their crates only if these have the same features. Cargo compiles a crate again, with all that
//! use it, for a build that selects fewer packages and therefore fewer features. The manifests of xtask and of
//! the tests name the features that their builds would lack.

use std::collections::BTreeSet;

use anyhow::{Result, bail};

use super::Finding;
use crate::run::Work;

/// A build, as the options that select it in `cargo tree`.
type Selection = &'static [&'static str];

const SKEP: Selection = &["--workspace", "--edges", "normal,build"];
const TESTS: Selection = &["--workspace", "--edges", "normal,build,dev"];
const XTASK: Selection = &["--package", "xtask", "--edges", "normal,build"];

/// Compares the builds of `cargo xtask`, `skep` and the tests, which follow each other.
pub(super) async fn check(work: &Work) -> Result<Vec<Finding>> {
    let (xtask, skep, tests) = tokio::try_join!(
        resolve_features(work, XTASK),
        resolve_features(work, SKEP),
        resolve_features(work, TESTS)
    )?;
    let mut findings = find_rebuilt("xtask/Cargo.toml", &xtask, &skep);
    findings.extend(find_rebuilt("tests/Cargo.toml", &skep, &tests));
    Ok(findings)
}

/// The crates of a build with their features: `memchr v2.8.3|alloc,std`.
async fn resolve_features(work: &Work, selection: Selection) -> Result<BTreeSet<String>> {
    let shown = ["--prefix", "none", "--format", "{p}|{f}"];
    let tree = work.cargo(["tree", "--locked", "--color", "never"]).args(selection).args(shown);
    let (status, output) = work.ask(tree).await?;
    if !status.success() {
        bail!(
            "`cargo tree` ended with {status}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    // A star marks a crate whose dependencies were listed before.
    Ok(output.text().lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}

/// Crates of the first build that the next one compiles again.
fn find_rebuilt(manifest: &str, first: &BTreeSet<String>, next: &BTreeSet<String>) -> Vec<Finding> {
    let again = first.difference(next).filter_map(|line| {
        let (package, features) = line.split_once('|')?;
        let mut others =
            next.iter().filter_map(|other| other.strip_prefix(package)?.strip_prefix('|'));
        let needed = others.next_back()?;
        Some(Finding {
            path: manifest.to_owned(),
            line: 1,
            rule: "features",
            reason: format!("the next build compiles {package} again: {features} becomes {needed}"),
            fix: "add the missing features to the list for `cfg(unix)`".into(),
        })
    });
    again.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_with_other_features_is_found() {
        let build = |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect();
        let first = build(&["memchr v2.8.3|alloc,std", "syn v2.0.1|full", "xtask v0.1.0|"]);
        let next = build(&["memchr v2.8.3|alloc,default,std", "syn v2.0.1|full"]);
        let found = find_rebuilt("xtask/Cargo.toml", &first, &next);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(
            found[0].reason.contains("memchr v2.8.3 again: alloc,std becomes alloc,default,std")
        );
        assert!(find_rebuilt("xtask/Cargo.toml", &next, &next).is_empty());
    }
}
