//! `cargo xtask check`: the quick stages, with the tests that the current changes can affect.
//!
//! Cargo compiles only the changed crates and their users, so clippy needs no selection.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use skep_process::Program;

use crate::{
    run::Work,
    stages::{self, Selection},
};

/// Lines of a test and its crates.
const LONG_TESTS: &str = include_str!("../../tests/long.txt");

/// Options of `cargo xtask check`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Test the changes since this commit [default: the upstream branch, or HEAD]
    #[arg(long, value_name = "COMMIT")]
    since: Option<String>,
}

/// Runs the quick stages.
pub(crate) async fn perform(work: &Work, options: &Options) -> Result<()> {
    let since = match &options.since {
        Some(since) => since,
        None if git(work, &["rev-parse", "@{upstream}"]).await.is_ok() => "@{upstream}",
        None => "HEAD",
    };
    let paths = changed_paths(work, since).await?;
    println!("changed files since {since}: {}", paths.len());
    let long = select_long_tests(LONG_TESTS, &paths);
    if !long.is_empty() {
        println!("long tests of the changed crates, which `cargo xtask test` does not run:");
    }
    long.iter().for_each(|name| println!("   cargo xtask e2e {name}"));
    stages::perform(work, &stages::Options::quick(select_tests(&paths))).await
}

/// The files that this branch has changed, added or removed, committed or not.
async fn changed_paths(work: &Work, since: &str) -> Result<Vec<String>> {
    let base = git(work, &["merge-base", "--end-of-options", "HEAD", since]).await?;
    // A file that moves between crates changes both.
    let changed = git(work, &["diff", "-z", "--name-only", "--no-renames", base.trim()]).await?;
    let added = git(work, &["ls-files", "-z", "--others", "--exclude-standard"]).await?;
    let paths = changed.split_terminator('\0').chain(added.split_terminator('\0'));
    Ok(paths.map(str::to_owned).collect())
}

async fn git(work: &Work, args: &[&str]) -> Result<String> {
    let (status, output) = work.ask(Program::new("git").args(args).directory(&work.root)).await?;
    if !status.success() {
        bail!(
            "`git {}` failed: {}\n  fix: name a commit with --since, or run `cargo xtask test unit`",
            args.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(output.text())
}

/// Selects the tests of the packages that contain or read these files, and of their users.
fn select_tests(paths: &[String]) -> Selection {
    let mut filters = BTreeSet::new();
    for path in paths {
        let package = match path.split('/').collect::<Vec<_>>()[..] {
            // A manifest can also add or remove its crate.
            [.., "Cargo.toml"] => return Selection::All,
            ["crates", name, _, ..] => name,
            // The installer's tests read it.
            ["xtask", "src", "dist", "install.sh"] => return Selection::All,
            ["xtask", ..] => "xtask",
            ["tests" | ".github", ..] => "skep-tests",
            // Its tests compare the pages with the command line.
            ["docs", ..] => "skep-cli",
            [name] if name.ends_with(".md") => "skep-cli",
            _ => return Selection::All,
        };
        filters.insert(format!("rdeps(={package})"));
    }
    if filters.is_empty() {
        return Selection::Nothing;
    }
    Selection::Filter(Vec::from_iter(filters).join(" | "))
}

/// Selects the long tests that belong to the crates of these files.
fn select_long_tests<'a>(list: &'a str, paths: &[String]) -> Vec<&'a str> {
    let is_changed =
        |name: &str| paths.iter().any(|path| path.starts_with(&format!("crates/skep-{name}/")));
    let tests =
        list.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' '));
    tests
        .filter(|(_, crates)| crates.split_whitespace().any(is_changed))
        .map(|(test, _)| test)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn selected(paths: &[&str]) -> Selection {
        select_tests(&paths.iter().map(|path| (*path).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn a_file_selects_its_package_and_the_users() {
        let paths = ["crates/skep-os/guest/init", "crates/skep-os/README.md", "docs/cli.md"];
        let filter = "rdeps(=skep-cli) | rdeps(=skep-os)";
        assert_eq!(selected(&paths), Selection::Filter(filter.into()));
        assert_eq!(selected(&["xtask/src/run.rs"]), Selection::Filter("rdeps(=xtask)".into()));
        assert_eq!(selected(&[]), Selection::Nothing);
    }

    #[test]
    fn shared_and_unknown_files_select_everything() {
        for path in ["Cargo.lock", "crates/gone/Cargo.toml", ".config/nextest.toml", "new/file"] {
            assert_eq!(selected(&["docs/cli.md", path]), Selection::All, "{path}");
        }
    }

    #[test]
    fn a_crate_selects_its_long_tests() {
        let list = "# for os\na::one  os guest\nb::two  machine\n";
        assert_eq!(select_long_tests(list, &["crates/skep-os/src/lib.rs".into()]), ["a::one"]);
        assert_eq!(select_long_tests(list, &["docs/machine.md".into()]), [""; 0]);
        let crates = Work::new().unwrap().root.join("crates");
        for line in LONG_TESTS.lines().filter(|line| !line.starts_with('#')) {
            let names = Vec::from_iter(line.split_whitespace().skip(1));
            let exists = |name: &&str| crates.join(format!("skep-{name}")).is_dir();
            assert!(!names.is_empty() && names.iter().all(exists), "{line}");
        }
    }

    #[tokio::test]
    async fn committed_moved_and_new_files_are_changes() {
        let checkout = tempfile::tempdir().unwrap();
        let mut work = Work::new().unwrap();
        work.root = checkout.path().to_owned();
        let script = "git init -q; git config user.name a; git config user.email a@example.org
            git config commit.gpgsign false; echo ignored >.gitignore; echo 1 >kept; echo 2 >old
            git add .; git commit -qm first; git mv old moved; git commit -qm second";
        let setup = Program::new("sh").args(["-ec", script]).directory(&work.root);
        setup.run(&work.cancel).await.unwrap();
        assert_eq!(changed_paths(&work, "HEAD").await.unwrap(), [""; 0]);
        for name in ["kept", "ignored", "größe 1"] {
            fs::write(work.root.join(name), "changed").unwrap();
        }
        let paths = changed_paths(&work, "HEAD~").await.unwrap();
        assert_eq!(paths, ["kept", "moved", "old", "größe 1"]);
        let error = changed_paths(&work, "nowhere").await.unwrap_err().to_string();
        assert!(error.contains("nowhere") && error.contains("fix: "), "{error}");
    }
}
