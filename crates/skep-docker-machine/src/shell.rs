//! Output of `skep env` and `skep shell-init`: text for a shell to evaluate.
//!
//! The format is that of docker-machine's `env` command, with each value quoted for any path;
//! `docs/differences.md` lists the differences.
//!
//! Pure functions: the caller passes the environment, the name of the parent process, and the
//! program's name.

mod completion;
mod init;
mod quote;

use std::{fmt, fmt::Write as _, str::FromStr};

#[doc(hidden)]
pub use completion::completion_function;
pub use init::shell_init;

/// A shell, or a program with its own syntax.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Shell {
    /// Any POSIX shell: sh, dash, ash, ksh.
    Sh,
    Bash,
    Zsh,
    Fish,
    /// Tcsh and csh.
    Tcsh,
    PowerShell,
    /// The Windows command interpreter.
    Cmd,
    Nu,
    Emacs,
}

impl Shell {
    /// All shells, in the order for messages.
    pub const ALL: [Shell; 9] = [
        Shell::Bash,
        Shell::Zsh,
        Shell::Fish,
        Shell::PowerShell,
        Shell::Cmd,
        Shell::Tcsh,
        Shell::Nu,
        Shell::Sh,
        Shell::Emacs,
    ];

    /// The name for `--shell`.
    pub fn name(self) -> &'static str {
        match self {
            Shell::Sh => "sh",
            Shell::Bash => "bash",
            Shell::Zsh => "zsh",
            Shell::Fish => "fish",
            Shell::Tcsh => "tcsh",
            Shell::PowerShell => "powershell",
            Shell::Cmd => "cmd",
            Shell::Nu => "nu",
            Shell::Emacs => "emacs",
        }
    }

    /// The shell that evaluates the output: the parent process if it is a shell, because `eval`
    /// runs there, else the login shell.
    ///
    /// `parent` is the parent process's name (`fish`, `-bash`, `/bin/zsh`), `login` the value of
    /// `$SHELL`. Without `parent`, only `$SHELL` counts, as in docker-machine.
    ///
    /// # Errors
    /// [`UnknownShell`] with the value of `$SHELL`, empty if it is unset.
    pub fn detect(parent: Option<&str>, login: Option<&str>) -> Result<Self, UnknownShell> {
        if let Some(shell) = parent.and_then(|parent| program_name(parent).parse().ok()) {
            return Ok(shell);
        }
        program_name(login.unwrap_or_default()).parse()
    }
}

/// A program's name without its path, and without the hyphen of login shells.
fn program_name(program: &str) -> &str {
    let file = program.rsplit(['/', '\\']).next().unwrap_or_default();
    file.strip_prefix('-').unwrap_or(file)
}

impl fmt::Display for Shell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// An unknown shell.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{}; choose a shell with --shell {}",
    if .name.is_empty() { "unknown shell".into() } else { format!("unsupported shell `{}`", .name) },
    Shell::ALL.map(Shell::name).join("|")
)]
#[non_exhaustive]
pub struct UnknownShell {
    pub name: String,
}

impl FromStr for Shell {
    type Err = UnknownShell;

    fn from_str(name: &str) -> Result<Self, UnknownShell> {
        let lower = name.to_ascii_lowercase();
        match lower.strip_suffix(".exe").unwrap_or(&lower) {
            "sh" | "dash" | "ash" | "busybox" | "ksh" | "mksh" | "yash" => Ok(Shell::Sh),
            "bash" => Ok(Shell::Bash),
            "zsh" => Ok(Shell::Zsh),
            "fish" => Ok(Shell::Fish),
            "tcsh" | "csh" => Ok(Shell::Tcsh),
            "powershell" | "pwsh" => Ok(Shell::PowerShell),
            "cmd" => Ok(Shell::Cmd),
            "nu" | "nushell" => Ok(Shell::Nu),
            "emacs" => Ok(Shell::Emacs),
            _ => Err(UnknownShell { name: name.to_owned() }),
        }
    }
}

/// A variable to set or unset.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Setting {
    pub name: String,
    /// Its value; `None` unsets it.
    pub value: Option<String>,
}

/// The variables that connect `docker` to a machine's engine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Endpoint {
    /// The engine's address: `tcp://172.28.0.2:2376`.
    pub host: String,
    /// The directory with `ca.pem`, `cert.pem` and `key.pem`.
    pub cert_path: String,
    pub machine: String,
}

impl Endpoint {
    /// The endpoint of `machine`, whose engine is at `host`.
    pub fn new(machine: &str, host: &str, cert_path: &str) -> Self {
        Self { host: host.into(), cert_path: cert_path.into(), machine: machine.into() }
    }

    /// The variables to set, including `no_proxy` (see [`no_proxy`]) if given.
    pub fn settings(&self, no_proxy: Option<Setting>) -> Vec<Setting> {
        let set = |name: &str, value: &str| Setting {
            name: name.to_owned(),
            value: Some(value.to_owned()),
        };
        // An empty value turns off the TLS of another machine; an `unset` would break `eval` without quotes. The path of
        // the certificates stays, because skep recognizes its own variables by it.
        let verifies = if self.host.starts_with("ssh://") { "" } else { "1" };
        let mut settings = vec![
            set("DOCKER_TLS_VERIFY", verifies),
            set("DOCKER_HOST", &self.host),
            set("DOCKER_CERT_PATH", &self.cert_path),
            set("DOCKER_MACHINE_NAME", &self.machine),
        ];
        settings.extend(no_proxy);
        settings
    }

    /// All variables of [`Endpoint::settings`], unset.
    pub fn unset(no_proxy: Option<Setting>) -> Vec<Setting> {
        let all = Self::default().settings(no_proxy).into_iter();
        all.map(|setting| Setting { value: None, ..setting }).collect()
    }
}

/// Adds `address` to the proxy exceptions, unless it is already there.
///
/// `lower` and `upper` are the values of `no_proxy` and `NO_PROXY`; the first non-empty one is
/// extended, as in docker-machine.
pub fn no_proxy(lower: Option<&str>, upper: Option<&str>, address: &str) -> Setting {
    let (name, held) = match (lower, upper) {
        (Some(held), _) if !held.is_empty() => ("no_proxy", held),
        (_, upper) => ("NO_PROXY", upper.unwrap_or_default()),
    };
    let value = if held.is_empty() {
        address.to_owned()
    } else if held.split(',').any(|entry| entry.trim() == address) {
        held.to_owned()
    } else {
        format!("{held},{address}")
    };
    Setting { name: name.to_owned(), value: Some(value) }
}

/// A value with a character that shells cannot represent in a line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the value of {name} contains the control character {character:?}, which cannot be passed to a \
     shell safely; choose another path with SKEP_HOME"
)]
#[non_exhaustive]
pub struct UnquotableValue {
    pub name: String,
    pub character: char,
}

/// The commands for `shell` to apply `settings`, with a comment on how to evaluate them.
///
/// `command_line` is the command as it was typed, for that comment: `skep env --shell fish web1`.
///
/// # Errors
/// [`UnquotableValue`] if a value has a control character.
pub fn env(
    shell: Shell,
    settings: &[Setting],
    command_line: &str,
) -> Result<String, UnquotableValue> {
    let mut text = String::new();
    for setting in settings {
        let control = setting.value.iter().flat_map(|value| value.chars()).find(|c| c.is_control());
        if let Some(character) = control {
            return Err(UnquotableValue { name: setting.name.clone(), character });
        }
        write_setting(&mut text, shell, setting);
    }
    if shell == Shell::Nu {
        text = format!("{{\n{text}}}\n");
    }
    // Input must not end the comment.
    let command_line: String =
        command_line.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    write_hint(&mut text, shell, &command_line);
    Ok(text)
}

#[expect(clippy::unwrap_used, reason = "writing to a String cannot fail")]
fn write_setting(text: &mut String, shell: Shell, Setting { name, value }: &Setting) {
    let quoted = value.as_ref().map(|value| quote::quote_word(shell, value));
    match (shell, quoted) {
        (Shell::Sh | Shell::Bash | Shell::Zsh, Some(v)) => writeln!(text, "export {name}={v}"),
        (Shell::Sh | Shell::Bash | Shell::Zsh, None) => writeln!(text, "unset {name}"),
        (Shell::Fish, Some(v)) => writeln!(text, "set -gx {name} {v};"),
        (Shell::Fish, None) => writeln!(text, "set -e {name};"),
        (Shell::Tcsh, Some(v)) => writeln!(text, "setenv {name} {v};"),
        (Shell::Tcsh, None) => writeln!(text, "unsetenv {name};"),
        (Shell::PowerShell, Some(v)) => writeln!(text, "$Env:{name} = {v}"),
        (Shell::PowerShell, None) => writeln!(text, r"Remove-Item Env:\\{name}"),
        (Shell::Cmd, Some(v)) if v.starts_with('"') => writeln!(text, "SET \"{name}={}", &v[1..]),
        (Shell::Cmd, v) => writeln!(text, "SET {name}={}", v.unwrap_or_default()),
        // Nushell loads a record instead of evaluating text. An empty value counts as unset for
        // docker.
        (Shell::Nu, v) => writeln!(text, "  {name}: {}", v.unwrap_or_else(|| "\"\"".into())),
        (Shell::Emacs, v) => {
            writeln!(text, "(setenv \"{name}\" {})", v.unwrap_or_else(|| "nil".into()))
        }
    }
    .unwrap();
}

fn write_hint(text: &mut String, shell: Shell, command: &str) {
    let (comment, how) = match shell {
        Shell::Sh | Shell::Bash | Shell::Zsh => ("#", format!("eval $({command})")),
        Shell::Fish => ("#", format!("eval ({command})")),
        // `:` is a command, so quote its arguments to prevent expansion.
        Shell::Tcsh => (":", quote::quote_word(shell, &format!("eval \"`{command}`\""))),
        Shell::PowerShell => ("#", format!("& {command} | Invoke-Expression")),
        Shell::Cmd => ("REM", format!("\t@FOR /f \"tokens=*\" %i IN ('{command}') DO @%i")),
        Shell::Nu => ("#", format!("load-env ({command} | from nuon)")),
        Shell::Emacs => (
            ";;",
            format!(
                "(with-temp-buffer (shell-command {} (current-buffer)) (eval-buffer))",
                quote::quote_word(shell, command)
            ),
        ),
    };
    // docker-machine's line ends with a space.
    text.push_str(&format!(
        "{comment} Run this command to configure your shell: \n{comment} {how}\n"
    ));
}

#[cfg(test)]
mod tests;
