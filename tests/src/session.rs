//! A user's shell, which follows [documents](crate::document).

use std::path::PathBuf;

use crate::{
    Lab, Run,
    document::{chapters, parse_output, script},
    run,
};

/// `await COMMAND` repeats a command until it succeeds. `kill_at TEXT ARGUMENTS` kills skep when it prints a text.
/// `omits PATTERN COMMAND` requires that a command succeeds, and that no line of its standard output matches.
const FUNCTIONS: &str = r#"
trap 'kill $(jobs -p) 2>/dev/null' EXIT
await() {
    local end=$((SECONDS + 180))
    until eval "$*" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || { eval "$*"; return; }
        sleep 0.1
    done
}
kill_at() {
    coproc { exec skep "${@:2}" 2>&1; }
    local pid=$COPROC_PID
    grep -m 1 -- "$1" <&"${COPROC[0]}" && kill -KILL $pid && ! wait $pid 2>/dev/null
}
omits() {
    local output status
    output=$("${@:2}")
    status=$?
    [ -z "$output" ] || printf '%s\n' "$output"
    [ $status = 0 ] || return $status
    grep -E -- "$1" <<<"$output" | sed 's/^/unexpected: /'
    [ "${PIPESTATUS[0]}" = 1 ]
}
"#;

/// A directory of a lab, with `skep` on the `PATH`.
#[derive(Debug)]
pub struct Session<'a> {
    lab: &'a Lab,
    directory: PathBuf,
    prelude: String,
}

impl<'a> Session<'a> {
    /// Creates the directory. Each chapter runs in a new `bash`, after `prelude`.
    pub fn new(lab: &'a Lab, directory: &str, prelude: &str) -> Self {
        let (directory, programs) = (lab.files().join(directory), lab.files().join("bin"));
        [&directory, &programs].iter().for_each(|path| fs_err::create_dir_all(path).unwrap());
        fs_err::os::unix::fs::symlink(run::skep(), programs.join("skep")).unwrap();
        Self {
            lab,
            directory,
            prelude: format!("PATH='{}':$PATH\n{FUNCTIONS}{prelude}", programs.display()),
        }
    }

    /// Writes the blocks that begin with `# FILE`, then runs the commands and checks their output.
    pub fn follow(&self, document: &str) {
        for block in document.split("```").skip(1).step_by(2) {
            let content = block.split_once('\n').unwrap().1;
            if let Some((name, _)) =
                content.strip_prefix("# ").and_then(|rest| rest.split_once('\n'))
            {
                fs_err::write(self.directory.join(name), content).unwrap();
            }
        }
        for chapter in chapters(document) {
            let steps: Vec<_> = chapter.blocks.into_iter().flat_map(|block| block.steps).collect();
            let typed = format!("{}\n{}", self.prelude, script(&steps));
            let bash = Run::program("bash")
                .args(["-c", &typed])
                .directory(&self.directory)
                .within(run::SCRIPT_TIMEOUT);
            let ran = self.lab.select_in(bash).ends();
            let ended = parse_output(&ran.stdout);
            let wrong: String =
                steps.iter().zip(&ended).filter_map(|(step, ended)| step.wrong(ended)).collect();
            assert!(wrong.is_empty(), "== {}\n{wrong}", chapter.title);
            assert_eq!(ended.len(), steps.len(), "== {}\n{}", chapter.title, ran.stdout);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_only_omitted_by_a_command_that_succeeds() {
        for (line, holds) in [
            ("omits 'wasp|ant' echo bee", true),
            ("omits . true", true),
            ("omits bee eval 'echo bee >&2'", true),
            ("omits 'wasp|bee' echo bee", false),
            ("omits wasp false", false),
            ("omits wasp sh -c 'kill -SEGV $$'", false),
            ("omits wasp no-such-program", false),
            ("omits '(' echo bee", false),
        ] {
            let ran = Run::program("bash").args(["-c", &format!("{FUNCTIONS}{line}")]).ends();
            assert_eq!(ran.code == Some(0), holds, "{line}: {ran}");
        }
    }
}
