//! `cargo xtask tidy`: project rules that the compiler's lints cannot express.
//!
//! A rule is a pure function from the [`Tree`] to its [`Finding`]s, which have a place, a reason
//! and a fix. Each rule has a test with a violation.

mod advice;
mod arrows;
mod circles;
mod docs;
mod documents;
mod features;
mod hosts;
mod links;
mod negations;
mod optional;
mod packages;
mod reading;
mod sources;
mod thin;
pub(crate) mod tree;
mod unknown;
mod words;

use std::{fmt, path::PathBuf};

use anyhow::{Result, bail};

use self::tree::Tree;
use crate::run::Work;

/// Options of `cargo xtask tidy`.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Only count phrases of our dialect in these directories
    #[arg(long, value_name = "DIRECTORY", num_args = 1..)]
    phrases: Vec<PathBuf>,
}

/// A violation of a rule.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    /// Path from the checkout's root.
    path: String,
    /// The line, from 1.
    line: usize,
    rule: &'static str,
    /// The problem, and the reason for the rule.
    reason: String,
    fix: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, line, rule, reason, fix } = self;
        write!(f, "{path}:{line}: {rule}: {reason}\n    fix: {fix}")
    }
}

/// Checks all rules, and prints the violations.
pub(crate) async fn perform(work: &Work, options: &Options) -> Result<()> {
    if !options.phrases.is_empty() {
        return words::count(&options.phrases);
    }
    let tree = Tree::read(&work.root)?;
    let mut findings = Vec::new();
    findings.extend(advice::check(&tree));
    findings.extend(arrows::check(&tree));
    findings.extend(circles::check(&tree));
    findings.extend(docs::check(&tree));
    findings.extend(features::check(work).await?);
    findings.extend(negations::check(&tree));
    findings.extend(optional::check(&tree));
    findings.extend(sources::check(&tree));
    findings.extend(thin::check(&tree));
    findings.extend(reading::check(&tree));
    findings.extend(unknown::check(&tree));
    findings.extend(documents::check(&tree));
    findings.extend(links::check(&tree));
    findings.extend(words::check(&tree));
    findings.extend(packages::check(&tree));
    findings.extend(hosts::check(&tree, &hosts::Private::of_this_machine(&work.root)));
    findings.sort();
    for finding in &findings {
        println!("   {finding}");
    }
    if !findings.is_empty() {
        bail!("{} violations", findings.len());
    }
    println!("   {} files checked", tree.files.len());
    Ok(())
}
