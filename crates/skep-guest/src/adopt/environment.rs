//! The variables of an engine's environment. They are in a private file, because proxies can have
//! passwords.
//!
//! The format, `KEY="VALUE"`, is the same for shells and for systemd's `EnvironmentFile=`
//! (systemd.exec(5)).

use super::system::unquote_value;

/// The file's text for variables `KEY=VALUE`.
pub(super) fn format_variables(env: &[String]) -> String {
    let line = |variable: &String| {
        let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
        let mut line = format!("{name}=\"");
        for c in value.chars() {
            if "\"\\$`".contains(c) {
                line.push('\\');
            }
            line.push(c);
        }
        line + "\"\n"
    };
    env.iter().map(line).collect()
}

/// The variables in the file's text.
pub(super) fn parse_variables(text: &str) -> Vec<String> {
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| format!("{name}={}", unquote_value(value))).collect()
}

const BLOCK: [&str; 2] = ["# skep: the engine's environment", "# skep: end"];

/// Adds a block that exports the variables of the file `path` to a shell script, or replaces or
/// removes the existing one.
pub(super) fn with_block(text: &str, path: Option<&str>) -> String {
    let mut inside = false;
    let mut lines: Vec<String> = Vec::new();
    for line in text.lines() {
        if line == BLOCK[0] {
            inside = true;
        } else if line == BLOCK[1] && inside {
            inside = false;
        } else if !inside {
            lines.push(line.to_owned());
        }
    }
    if let Some(path) = path {
        lines.push(BLOCK[0].into());
        // Other users, who also run this script (`/etc/init.d/docker status`), cannot read it.
        lines.push(format!("if [ -r {path} ]; then set -a; . {path}; set +a; fi"));
        lines.push(BLOCK[1].into());
    }
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// The variables in a block of an earlier release.
pub(super) fn in_block(text: &str) -> Vec<String> {
    let inside = text.lines().skip_while(|line| *line != BLOCK[0]).skip(1);
    let inside = inside.take_while(|line| *line != BLOCK[1]);
    let variable = |line: &str| {
        let word = line.strip_prefix("export ")?;
        let quoted = word.strip_prefix('\'').and_then(|word| word.strip_suffix('\''));
        Some(quoted.map_or_else(|| word.to_owned(), |word| word.replace(r"'\''", "'")))
    };
    inside.filter_map(variable).collect()
}

#[cfg(test)]
mod tests {
    use skep_process::Program;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test]
    async fn a_shell_exports_the_variables() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("environment");
        let env = ["A=it's 50% of $HOME `id` \"\\".to_owned(), "NO_PROXY=a b".to_owned()];
        let text = format_variables(&env);
        assert_eq!(parse_variables(&text), env);
        std::fs::write(&path, text).unwrap();
        let script = with_block("X=1\n", path.to_str()) + "env | grep -e ^A= -e ^NO_PROXY= -e ^X=";
        let sh = Program::new("sh").args(["-euc", &script]).env_remove("NO_PROXY");
        let text = sh.run(&CancellationToken::new()).await.unwrap().text();
        let mut lines: Vec<_> = text.lines().collect();
        lines.sort_unstable();
        assert_eq!(lines, env);
    }

    #[test]
    fn a_block_is_replaced_and_removed() {
        let with = with_block("X=1\n", Some("/e"));
        assert_eq!(with_block(&with, Some("/e")), with);
        assert_eq!(with_block(&with, None), "X=1\n");
    }

    #[test]
    fn variables_of_an_earlier_release_are_read() {
        let text = "X=1\n# skep: the engine's environment\nexport 'A=b'\\''c'\n# skep: end\n";
        assert_eq!(in_block(text), ["A=b'c"]);
        assert_eq!(with_block(text, None), "X=1\n");
    }
}
