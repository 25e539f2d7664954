//! A command for a machine, and its quoting for the machine's shell.

use std::time::Duration;

use skep_context::scaled;

use crate::exclusive;

/// Grace period in seconds for a command on the machine after the client's deadline, and again
/// after SIGTERM.
const GRACE: u64 = 5;

/// The index of a script's text among its command's words.
const SCRIPT: usize = 2;

/// A command for a machine.
///
/// Pass secrets through its standard input, because other users of the machine can see its
/// arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    what: String,
    words: Vec<String>,
    stdin: Vec<u8>,
    deadline: Duration,
    root: bool,
    exclusive: bool,
}

impl Command {
    /// A program by name or path, with empty input and a deadline of one minute.
    pub fn new(program: impl Into<String>) -> Self {
        let program = program.into();
        Self {
            what: format!("`{program}`"),
            words: vec![program],
            stdin: Vec::new(),
            deadline: scaled(Duration::from_secs(60)),
            root: false,
            exclusive: false,
        }
    }

    /// A POSIX shell script, which stops at the first failing command (`sh -eu`). `what` describes
    /// it in messages: `updating the system's roots`. Arguments become `$1`, `$2`, …
    pub fn script(what: impl Into<String>, text: impl Into<String>) -> Self {
        let script = Self::new("sh").args(["-euc".into(), text.into(), "sh".into()]);
        Self { what: what.into(), ..script }
    }

    /// A script that changes the machine as root: it first waits up to a minute for all others,
    /// including those that outlived a killed skep. Then its own deadline starts.
    ///
    /// File descriptor 9 holds the lock: start processes that outlive the script with `9>&-`.
    pub(crate) fn exclusive(what: impl Into<String>, text: impl Into<String>) -> Self {
        Self { exclusive: true, ..Self::script(what, text).as_root() }
    }

    /// An exclusive script that installs packages. Its function `steadily` runs a command to its
    /// end, even if skep no longer reads its output. Before that, it completes an interrupted
    /// installation.
    pub fn packages(what: impl Into<String>, text: &str) -> Self {
        Self::exclusive(what, format!("{}{text}", exclusive::STEADILY))
    }

    /// Adds an argument, which is passed on unchanged.
    #[must_use]
    pub fn arg(mut self, arg: impl Into<String>) -> Self {
        self.words.push(arg.into());
        self
    }

    /// Adds arguments.
    #[must_use]
    pub fn args<A: Into<String>>(mut self, args: impl IntoIterator<Item = A>) -> Self {
        self.words.extend(args.into_iter().map(Into::into));
        self
    }

    /// Sets the command's standard input.
    #[must_use]
    pub fn stdin(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        self.stdin = bytes.into();
        self
    }

    /// Sets the command's deadline. The machine stops the command soon after it, even without a
    /// client. It is [`scaled`] on a slow host.
    #[must_use]
    pub fn deadline(self, deadline: Duration) -> Self {
        self.exact_deadline(scaled(deadline))
    }

    /// As [`Command::deadline`], for a time that the user has chosen: it is not scaled.
    #[must_use]
    pub fn exact_deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Runs the command as root, with `sudo -n` if the login user is not root.
    #[must_use]
    pub fn as_root(mut self) -> Self {
        self.root = true;
        self
    }

    /// The description in messages.
    pub fn what(&self) -> &str {
        &self.what
    }

    /// The program and its arguments.
    pub(crate) fn words(&self) -> &[String] {
        &self.words
    }

    pub(crate) fn input(&self) -> &[u8] {
        &self.stdin
    }

    /// The deadline, including the time to wait for the lock.
    pub(crate) fn time(&self) -> Duration {
        if self.exclusive { self.deadline + exclusive::LOCK_TIMEOUT } else { self.deadline }
    }

    /// The command line for the login shell of `user`, which may not be a POSIX shell.
    pub(crate) fn line(&self, user: &str) -> String {
        for_login_shell(&self.text(user))
    }

    /// The shell script that runs the command.
    ///
    /// SSH cannot stop a command that it started, so `timeout` does. The shell remains to convert a
    /// signal into a status (128 + the signal), so that a session without a status always means a
    /// lost connection.
    ///
    /// In older busyboxes `timeout` does not support `-k`. skep's own guest does, so it needs no
    /// check.
    fn text(&self, user: &str) -> String {
        let sudo = if self.root && user != "root" { "sudo -n " } else { "" };
        let seconds = self.time().as_secs() + GRACE;
        let mut words: Vec<String> = self.words.iter().map(|word| quote(word)).collect();
        if let Some(script) = words.get_mut(SCRIPT).filter(|_| self.exclusive) {
            *script = quote(&format!("{}{}", exclusive::LOCK, self.words[SCRIPT]));
        }
        let words = words.join(" ");
        format!(
            "t='timeout -k {GRACE}'; [ -d /var/lib/skep/seed ] || $t 9 true >/dev/null 2>&1 || \
             t=timeout; {sudo}$t {seconds} {words}; exit $?"
        )
    }
}

/// The command line that runs a script of a POSIX shell from any login shell.
///
/// fish and csh read backslashes, `!` and line breaks in quotes differently, so `printf` decodes them.
pub(crate) fn for_login_shell(script: &str) -> String {
    let plain = |byte: u8| byte == b' ' || byte.is_ascii_graphic() && !b"'\"\\!$`%".contains(&byte);
    let encode = |byte| match plain(byte) {
        true => char::from(byte).to_string(),
        false => format!("\\{byte:03o}"),
    };
    let encoded: String = script.bytes().map(encode).collect();
    format!("exec sh -c 'eval \"$(printf \"{encoded}\")\"'")
}

/// Quotes a word for a POSIX shell.
pub fn quote(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:@%+,".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use proptest::prelude::*;
    use skep_process::Program;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[test]
    fn a_line_says_who_and_how_long() {
        const HEAD: &str = "t='timeout -k 5'; [ -d /var/lib/skep/seed ] || $t 9 true >/dev/null 2>&1 || \
            t=timeout; ";
        let line = |command: &Command, user| {
            let line = command.text(user);
            line.strip_prefix(HEAD).map(str::to_owned).unwrap_or(line)
        };
        let command = Command::new("id").arg("a b").deadline(Duration::from_secs(7));
        assert_eq!(line(&command, "docker"), "$t 12 id 'a b'; exit $?");
        let command = command.as_root();
        assert_eq!(line(&command, "docker"), "sudo -n $t 12 id 'a b'; exit $?");
        assert_eq!(line(&command, "root"), "$t 12 id 'a b'; exit $?");
        let script = Command::script("greeting", "echo $1").arg("it's");
        assert_eq!(line(&script, "root"), r"$t 65 sh -euc 'echo $1' sh 'it'\''s'; exit $?");
        assert_eq!(script.what(), "greeting");
    }

    /// A stand-in for a busybox of before 2021.
    #[tokio::test]
    async fn a_timeout_that_knows_no_second_signal_will_do() {
        let home = tempfile::tempdir().unwrap();
        let old = home.path().join("timeout");
        let text = "#!/bin/sh\ncase $1 in -*) echo usage; exit 1 ;; esac\nshift\nexec \"$@\"\n";
        skep_process::script::write_script(&old, text).unwrap();
        let line = Command::script("leaving", "echo here; exit 7").line("root");
        let path = format!("{}:/usr/bin:/bin", home.path().display());
        let program = Program::new("sh").arg("-c").arg(line).env("PATH", path);
        let (status, output) = program.run_any(&CancellationToken::new()).await.unwrap();
        assert_eq!((status.code(), output.text().as_str()), (Some(7), "here"));
    }

    #[tokio::test]
    async fn every_login_shell_passes_on_the_same_words() {
        let home = tempfile::tempdir().unwrap();
        let words = ["it's", "a\\b\\\\", "\\'", "!!", "one\ntwo\n", "$HOME `id` 100%", "\"ü\"", ""];
        let line = Command::new("printf").arg("%s\\0").args(words).line("root");
        for shell in ["sh", "bash", "zsh", "fish", "tcsh", "csh"] {
            // Not every host has all of them.
            if !Path::new("/usr/bin").join(shell).exists() {
                continue;
            }
            let program = Program::new(shell).arg("-c").arg(&line).env("HOME", home.path());
            let output = program.run(&CancellationToken::new()).await.unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            assert_eq!(text.split_terminator('\0').collect::<Vec<_>>(), words, "{shell}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]

        /// A shell passes any words to the program unchanged.
        #[test]
        fn a_shell_undoes_the_quoting(words in prop::collection::vec("[^\0]{0,12}", 1..4)) {
            let line = Command::new("printf").arg("%s\\0").args(words.clone()).line("root");
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let program = Program::new("sh").arg("-c").arg(line);
            let output = runtime.block_on(program.run(&CancellationToken::new())).unwrap();
            let expected: Vec<u8> =
                words.iter().flat_map(|word| [word.as_bytes(), b"\0"].concat()).collect();
            prop_assert_eq!(output.stdout, expected);
        }
    }
}
