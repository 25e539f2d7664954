//! Runs the commands of documents. Blocks marked as `console` contain lines `$ COMMAND`, each
//! followed by lines of its output.
//!
//! The output must contain each line, with any spacing between words; `…` matches any text. A
//! command must fail if, and only if, a line starts with "error", and must never panic.

use std::fmt::Write as _;

use crate::run::has_panicked;

/// A section of a document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chapter {
    pub title: String,
    pub blocks: Vec<Block>,
}

/// Commands that run in sequence.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Block {
    /// Words after `console`: `docker`, `mesh`.
    pub kind: String,
    pub steps: Vec<Step>,
}

/// A command with expected lines of its output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub command: String,
    pub shown: Vec<String>,
}

/// A command's output and exit status.
#[derive(Debug, Clone, PartialEq)]
pub struct Ended {
    pub output: String,
    pub status: i32,
    pub seconds: f64,
}

/// The chapters of a document that have commands.
pub fn chapters(text: &str) -> Vec<Chapter> {
    let mut chapters: Vec<Chapter> = Vec::new();
    let mut block: Option<Block> = None;
    for line in text.lines() {
        let Some(open) = &mut block else {
            if let Some(title) = line.strip_prefix("## ") {
                chapters.push(Chapter { title: title.into(), blocks: Vec::new() });
            } else if let Some(kind) = line.strip_prefix("```console") {
                block = Some(Block { kind: kind.trim().into(), steps: Vec::new() });
            }
            continue;
        };
        if line == "```" {
            if let Some(chapter) = chapters.last_mut() {
                chapter.blocks.extend(block.take());
            }
        } else if let Some(command) = line.strip_prefix("$ ") {
            open.steps.push(Step { command: command.into(), shown: Vec::new() });
        } else if let Some(step) = open.steps.last_mut() {
            step.shown.push(line.into());
        }
    }
    chapters.retain(|chapter| !chapter.blocks.is_empty());
    chapters
}

impl Step {
    /// Whether the command is expected to fail.
    fn fails(&self) -> bool {
        self.shown.iter().any(|line| line.to_lowercase().starts_with("error"))
    }

    /// Differences from the document; empty if there are none.
    pub fn wrong(&self, ended: &Ended) -> Option<String> {
        let mut wrong = String::new();
        if (ended.status != 0) != self.fails() {
            let _ = writeln!(wrong, "it ended with {}", ended.status);
        }
        if has_panicked(&ended.output) {
            let _ = writeln!(wrong, "it panicked");
        }
        let printed: Vec<String> = ended.output.lines().map(words).collect();
        for shown in &self.shown {
            if !printed.iter().any(|line| matches(&words(shown), line)) {
                let _ = writeln!(wrong, "it did not print: {shown}");
            }
        }
        let of = format!("$ {}\n{}", self.command, ended.output);
        (!wrong.is_empty()).then(|| format!("{wrong}{of}"))
    }
}

fn words(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Whether a line matches, with `…` for any text.
fn matches(shown: &str, line: &str) -> bool {
    let mut parts = shown.split('…').map(str::trim);
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = line.strip_prefix(first) else { return false };
    let parts: Vec<&str> = parts.collect();
    let Some((last, middle)) = parts.split_last() else { return rest.is_empty() };
    for part in middle {
        match rest.find(part) {
            Some(at) => rest = &rest[at + part.len()..],
            None => return false,
        }
    }
    rest.ends_with(last)
}

/// A `bash` script that runs all steps in one session; [`parse_output`] parses its output.
pub fn script(steps: &[Step]) -> String {
    let mut script = "exec 2>&1\n".to_owned();
    for step in steps {
        let expected = if step.fails() { "-ne" } else { "-eq" };
        let _ =
            writeln!(script, "echo \"{MARK} $EPOCHREALTIME\"\n{}\nstep_status=$?", step.command);
        let _ = writeln!(script, "echo \"{MARK} $step_status $EPOCHREALTIME\"");
        // The cluster stays as the failed step has left it.
        let _ = writeln!(script, "[ $step_status {expected} 0 ] || exit");
    }
    script
}

const MARK: &str = "@@@";

/// The output of each step of a [`script`], as far as it ran.
pub fn parse_output(output: &str) -> Vec<Ended> {
    let mut ended = Vec::new();
    let (mut begun, mut text) = (0.0, String::new());
    for line in output.split_inclusive('\n') {
        // The last line may lack a line break.
        let Some((before, marked)) = line.split_once(MARK) else {
            text.push_str(line);
            continue;
        };
        text.push_str(before);
        let numbers: Vec<f64> =
            marked.split_whitespace().filter_map(|word| word.parse().ok()).collect();
        match numbers.as_slice() {
            [status, now] => ended.push(Ended {
                output: std::mem::take(&mut text),
                status: *status as i32,
                seconds: now - begun,
            }),
            [now] => {
                begun = *now;
                text.clear();
            }
            _ => text.push_str(marked),
        }
    }
    ended
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Bees\n\n## One\n```console\n$ echo 'a  b c'\na b …\n$ false\nerror: x\n```\n\n## Two\nNothing.\n\
                        ## Three\n```console docker\n$ printf here\n```\n";

    #[test]
    fn commands_are_run_and_compared_with_what_is_shown() {
        let chapters = chapters(TEXT);
        assert_eq!(chapters.iter().map(|one| &*one.title).collect::<Vec<_>>(), ["One", "Three"]);
        assert_eq!(chapters[1].blocks[0].kind, "docker");
        let steps = &chapters[0].blocks[0].steps;
        let ran = crate::Run::program("bash").args(["-c", &script(steps)]).ends();
        let ended = parse_output(&ran.stdout);
        assert_eq!((ended.len(), ended[0].output.as_str()), (2, "a  b c\n"));
        assert_eq!(steps[0].wrong(&ended[0]), None);
        // This command fails as expected, but prints no error.
        assert_eq!(
            steps[1].wrong(&ended[1]).unwrap().lines().next(),
            Some("it did not print: error: x")
        );
        assert!(steps[0].wrong(&ended[1]).unwrap().starts_with("it ended with 1"));
    }

    #[test]
    fn a_panic_is_not_the_expected_failure() {
        let step = Step { command: "! skep up".into(), shown: Vec::new() };
        let output = "thread 'main' (7) panicked at src/lib.rs:1:1:\n".into();
        let wrong = step.wrong(&Ended { output, status: 0, seconds: 0.0 });
        assert!(wrong.unwrap().starts_with("it panicked"));
    }

    #[test]
    fn anything_may_be_left_out() {
        assert!(matches("a … c", "a b c") && matches("… c", "a b c") && matches("a …", "a b c"));
        assert!(matches("a …", "a") && matches("tcp://…:2376 …", "tcp://h:2376 x"));
        assert!(!matches("a … d", "a b c") && !matches("a", "a b") && !matches("b …", "a b"));
    }
}
