//! Lints shell scripts with ShellCheck, and JavaScript with ESLint.

use std::time::Duration;

use anyhow::Result;
use skep_process::Program;

use crate::{run::Work, setup, tidy::tree::Tree};

/// Scripts that are not linted, one path per line. The list only shrinks.
const EXEMPT: &str = include_str!("scripts/exempt.txt");

const LINT_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Language {
    Shell,
    JavaScript,
}

/// Runs each linter on the files of its language, and installs it first if it has any.
pub(crate) async fn lint_scripts(work: &Work) -> Result<()> {
    let tree = Tree::read(&work.root)?;
    let linters = [
        (Language::Shell, "shellcheck", &["--"][..]),
        (
            Language::JavaScript,
            "eslint",
            &["--no-eslintrc", "--format=unix", "--config", "xtask/src/scripts/eslint.json"],
        ),
    ];
    for (language, linter, args) in linters {
        let files = tree
            .files
            .iter()
            .filter(|file| detect_language(&file.path, &file.text) == Some(language));
        let paths: Vec<_> = files.map(|file| file.path.as_str()).collect();
        if paths.is_empty() {
            println!("   no files for {linter}");
            continue;
        }
        setup::install_program(work, linter).await?;
        // Debian's ESLint finds its modules there with any build of Node.js.
        let program = Program::new(linter).env("NODE_PATH", "/usr/share/nodejs");
        let program = program.args(args.iter().copied().chain(paths)).directory(&work.root);
        work.shown(program, LINT_TIMEOUT, |_| {}).await?;
    }
    Ok(())
}

/// Returns the language of a file to lint, from its name or its first line.
fn detect_language(path: &str, text: &str) -> Option<Language> {
    if EXEMPT.lines().any(|exempt| exempt == path) {
        return None;
    }
    let first = text.lines().next().and_then(|line| line.strip_prefix("#!")).unwrap_or_default();
    let is_shell = |word: &str| ["sh", "bash", "dash", "ksh"].contains(&word);
    match path.rsplit_once('.').map(|(_, ending)| ending) {
        Some("js" | "mjs" | "cjs") => Some(Language::JavaScript),
        Some("sh" | "bash") => Some(Language::Shell),
        _ => first.split(['/', ' ']).any(is_shell).then_some(Language::Shell),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_found_by_name_or_first_line_unless_exempt() {
        assert_eq!(detect_language("a/new.sh", ""), Some(Language::Shell));
        assert_eq!(detect_language("a.d/run", "#!/usr/bin/env bash\n"), Some(Language::Shell));
        assert_eq!(detect_language("page/new.js", ""), Some(Language::JavaScript));
        assert_eq!(detect_language("src/lib.rs", "#![deny(warnings)]\n"), None);
        assert_eq!(detect_language(".ci/run", "#!/usr/bin/env bash\n"), None);
    }
}
