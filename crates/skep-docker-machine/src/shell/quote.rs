//! Quotes text as one word of a shell, in docker-machine's style (`"text"`) where the shell allows
//! it.

use super::Shell;

/// Quotes `text` as one word of `shell`. It must not contain control characters.
pub(super) fn quote_word(shell: Shell, text: &str) -> String {
    match shell {
        Shell::Sh | Shell::Bash | Shell::Zsh => quote_posix(text),
        // A backslash escapes special characters in double quotes.
        Shell::Fish => double_quote(text, '\\', |c| matches!(c, '"' | '$' | '\\')),
        Shell::Nu | Shell::Emacs => double_quote(text, '\\', |c| matches!(c, '"' | '\\')),
        // PowerShell treats typographic quotes like ASCII quotes.
        Shell::PowerShell => double_quote(text, '`', |c| {
            matches!(c, '"' | '$' | '`' | '\u{201c}' | '\u{201d}' | '\u{201e}')
        }),
        Shell::Tcsh => quote_tcsh(text),
        Shell::Cmd => quote_cmd(text),
    }
}

fn double_quote(text: &str, escape: char, special: impl Fn(char) -> bool) -> String {
    let mut word = String::from('"');
    for c in text.chars() {
        if special(c) {
            word.push(escape);
        }
        word.push(c);
    }
    word.push('"');
    word
}

/// Uses double quotes. Users write `eval $(…)` without quotes around it, which reduces several
/// spaces to one. An empty `""` between two spaces prevents that.
fn quote_posix(text: &str) -> String {
    let word = double_quote(text, '\\', |c| matches!(c, '"' | '$' | '\\' | '`'));
    let mut apart = String::new();
    for c in word.chars() {
        if c == ' ' && apart.ends_with(' ') {
            apart.push_str("\"\"");
        }
        apart.push(c);
    }
    apart
}

/// Uses double quotes if they contain no special characters, else single quotes, in which only the
/// history character is special. A single quote is written outside them.
fn quote_tcsh(text: &str) -> String {
    if !text.contains(['"', '$', '`', '\\', '!']) {
        return format!("\"{text}\"");
    }
    let mut word = String::from('\'');
    for c in text.chars() {
        match c {
            '\'' => word.push_str(r"'\''"),
            '!' => word.push_str(r"\!"),
            c => word.push(c),
        }
    }
    word.push('\'');
    word
}

/// Unquoted, as in docker-machine. If a character would end the command, quotes enclose the whole
/// `NAME=value`.
fn quote_cmd(text: &str) -> String {
    if text.contains(['&', '|', '<', '>', '^', '(', ')']) {
        format!("\"{text}\"")
    } else {
        text.to_owned()
    }
}
