//! Flags of an engine's command line that are keys of `daemon.json`, too.
//!
//! An engine does not start if an option is set in both places. Source of the names: dockerd's
//! reference, "Daemon configuration file".

use serde_json::{Map, Value};

/// The flag for a key, which is singular where `daemon.json` has the plural.
pub(super) fn flag_name(key: &str) -> &str {
    match key {
        "insecure-registries" => "insecure-registry",
        "authorization-plugins"
        | "cdi-spec-dirs"
        | "default-address-pools"
        | "default-ulimits"
        | "dns-opts"
        | "exec-opts"
        | "hosts"
        | "labels"
        | "log-opts"
        | "node-generic-resources"
        | "registry-mirrors"
        | "storage-opts" => key.trim_end_matches('s'),
        _ => key,
    }
}

/// Removes the flags for `options`, keys of `daemon.json`, from a command line. Returns the keys of
/// removed flags with their values, and the remaining command line.
pub(super) fn remove<'o>(
    command: &str,
    options: &'o Map<String, Value>,
) -> (Vec<(&'o str, String)>, String) {
    let (mut removed, mut rest) = (Vec::new(), Vec::new());
    let mut words = split_words(command).into_iter();
    while let Some(word) = words.next() {
        let (flag, value) = match word.strip_prefix("-H").filter(|value| !value.is_empty()) {
            Some(value) => ("-H", Some(value.trim_start_matches('='))),
            None => word.split_once('=').map_or((word, None), |(flag, value)| (flag, Some(value))),
        };
        let Some((key, option)) = options.iter().find(|(key, _)| is_flag(flag, key)) else {
            rest.push(word);
            continue;
        };
        let value = match value {
            Some(value) => value,
            None if option.is_boolean() => "true",
            None => words.next().unwrap_or_default(),
        };
        removed.push((key.as_str(), value.trim_matches(['"', '\'']).to_owned()));
    }
    (removed, rest.join(" "))
}

fn is_flag(flag: &str, key: &str) -> bool {
    let short = match key {
        "bridge" => "-b",
        "debug" => "-D",
        "group" => "-G",
        "hosts" => "-H",
        "log-level" => "-l",
        "pidfile" => "-p",
        "storage-driver" => "-s",
        _ => "",
    };
    flag == short
        || flag.strip_prefix('-').is_some_and(|flag| flag.trim_start_matches('-') == flag_name(key))
}

/// The words of a command line, with their quotes.
fn split_words(command: &str) -> Vec<&str> {
    let mut quote = None;
    let words = command.split(|c: char| {
        match quote {
            None if c == '"' || c == '\'' => quote = Some(c),
            Some(open) if open == c => quote = None,
            _ => {}
        }
        quote.is_none() && c.is_whitespace()
    });
    words.filter(|word| !word.is_empty()).collect()
}

/// The flags in a file of shell variables, `DOCKER_OPTS="--debug"`, as a command line.
pub(super) fn in_variables(text: &str) -> String {
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "_ ".contains(c));
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let values = lines.map(|line| match line.split_once('=') {
        Some((name, value)) if is_name(name) => value,
        _ => line,
    });
    values.collect::<Vec<_>>().join(" ").replace(['"', '\'', '\\'], " ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn flags_with_a_key_are_removed_with_their_values() {
        let options =
            json!({"tlsverify": true, "tlskey": "k", "labels": [], "storage-driver": "x"});
        let command = "dockerd --tlsverify --tlskey /k -s overlay2 --label 'a=b c' --label=d=e --tls --mtu 9 $OPTIONS";
        let (removed, rest) = remove(command, options.as_object().unwrap());
        assert_eq!(rest, "dockerd --tls --mtu 9 $OPTIONS");
        let removed: Vec<_> = removed.iter().map(|(key, value)| (*key, value.as_str())).collect();
        let labels = [("labels", "a=b c"), ("labels", "d=e")];
        let others = [("tlsverify", "true"), ("tlskey", "/k"), ("storage-driver", "overlay2")];
        assert_eq!(removed, [others.as_slice(), &labels].concat());
    }

    #[test]
    fn flags_are_found_in_files_of_variables() {
        let fedora = "# --debug\nOPTIONS=\"--selinux-enabled \\\n  --log-driver=journald \\\n\"\n";
        let words = in_variables(fedora);
        assert_eq!(
            words.split_whitespace().collect::<Vec<_>>(),
            ["--selinux-enabled", "--log-driver=journald"]
        );
        assert_eq!(in_variables("export DOCKER_OPTS='-H x'"), " -H x ");
    }
}
