//! Reads how systemd starts the engine, and removes the options in `daemon.json` from its command
//! line.
//!
//! An engine's option can be on its command line or in `daemon.json`, not in both. Distributions'
//! units pass systemd's socket (`-H fd://`), and docker-machine's also TLS files and labels. So a
//! drop-in repeats their command without these flags.
//!
//! Source: the output of `systemctl cat`, in the format of systemd.unit(5) and systemd.service(5).

use serde_json::{Map, Value};

use super::flags;

/// The name of skep's drop-in, which sorts after others.
pub(crate) const DROP_IN: &str = "/etc/systemd/system/docker.service.d/90-skep.conf";

/// The engine's unit without skep's drop-in.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unit {
    /// The command line, with joined lines.
    pub command: Option<String>,
    /// The addresses on it, except systemd's socket.
    pub hosts: Vec<String>,
    /// The command line without any address.
    pub bare: String,
}

/// The sources of the engine's environment variables in its unit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct UnitVariables {
    pub(super) files: Vec<String>,
    /// Those in the drop-in of an earlier skep, `KEY=VALUE`.
    pub(super) own: Vec<String>,
}

impl UnitVariables {
    /// As [`Unit::parse`].
    pub(super) fn parse(text: &str) -> Self {
        let (own, others) = split_drop_in(text);
        let files = others.iter().filter_map(|line| line.strip_prefix("EnvironmentFile="));
        Self {
            files: files.map(|file| file.trim_start_matches('-').to_owned()).collect(),
            own: own
                .iter()
                .filter_map(|line| line.strip_prefix("Environment="))
                .map(unquote_word)
                .collect(),
        }
    }
}

/// Returns the joined lines of skep's drop-in, and those of the other files. Each file follows a line with its path.
fn split_drop_in(text: &str) -> (Vec<String>, Vec<String>) {
    let (mut own, mut others, mut is_own) = (Vec::new(), Vec::new(), false);
    for line in text.replace("\\\n", " ").lines() {
        if let Some(path) = line.strip_prefix("# /") {
            is_own = DROP_IN.strip_prefix('/') == Some(path.trim());
        }
        if is_own { &mut own } else { &mut others }.push(line.trim().to_owned());
    }
    (own, others)
}

impl Unit {
    /// Parses the output of `systemctl cat docker.service`.
    pub(crate) fn parse(text: &str) -> Self {
        let (_, lines) = split_drop_in(text);
        let command = lines.iter().rev().find_map(|line| line.strip_prefix("ExecStart="));
        // An empty value resets all previous ones.
        let command =
            command.map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
        let addresses = Map::from_iter([("hosts".to_owned(), Value::Null)]);
        let (hosts, bare) = flags::remove(command.as_deref().unwrap_or_default(), &addresses);
        let hosts = hosts.into_iter().map(|(_, host)| host);
        let hosts = hosts.filter(|host| !host.is_empty() && !host.starts_with("fd://")).collect();
        Self { command, hosts, bare }
    }

    /// The text of skep's drop-in, for an engine whose `daemon.json` has `options`, and whose
    /// environment variables are in the file `variables`; `None` if it would be empty.
    pub(crate) fn drop_in(
        &self,
        options: &Map<String, Value>,
        variables: Option<&str>,
    ) -> Option<String> {
        let mut lines = Vec::new();
        if let Some(command) = &self.command {
            let (removed, rest) = flags::remove(command, options);
            if !removed.is_empty() {
                // A changed line would restart the engines of existing machines.
                lines.push(
                    "# daemon.json has the addresses: an engine refuses them in two places.".into(),
                );
                lines.push("ExecStart=".to_owned());
                lines.push(format!("ExecStart={rest}"));
            }
        }
        lines.extend(variables.map(|path| format!("EnvironmentFile=-{path}")));
        if lines.is_empty() {
            return None;
        }
        Some(format!("# Written by skep.\n[Service]\n{}\n", lines.join("\n")))
    }
}

/// Unquotes a word for systemd, with escaped specifiers.
fn unquote_word(word: &str) -> String {
    let word = word.trim();
    let word = word.strip_prefix('"').and_then(|word| word.strip_suffix('"')).unwrap_or(word);
    let mut chars = word.chars();
    let mut text = String::new();
    while let Some(c) = chars.next() {
        text.extend(if c == '\\' || c == '%' { chars.next() } else { Some(c) });
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const DEBIAN: &str = "# /lib/systemd/system/docker.service\n[Service]\nType=notify\n\
        EnvironmentFile=-/etc/default/docker\n\
        ExecStart=/usr/sbin/dockerd -H fd:// --containerd=/run/containerd/containerd.sock $DOCKER_OPTS\n";

    fn options(value: &Value) -> Map<String, Value> {
        value.as_object().unwrap().clone()
    }

    #[test]
    fn systemds_socket_is_taken_off_the_command() {
        let unit = Unit::parse(DEBIAN);
        assert_eq!(UnitVariables::parse(DEBIAN).files, ["/etc/default/docker"]);
        let hosts = options(&json!({"hosts": ["fd://"]}));
        insta::assert_snapshot!(unit.drop_in(&hosts, None).unwrap(), @r"
        # Written by skep.
        [Service]
        # daemon.json has the addresses: an engine refuses them in two places.
        ExecStart=
        ExecStart=/usr/sbin/dockerd --containerd=/run/containerd/containerd.sock $DOCKER_OPTS
        ");
        let fedora = "# /usr/lib/systemd/system/docker.service\n[Service]\nExecStart=/usr/bin/dockerd \\\n          --host=fd:// \\\n          --exec-opt native.cgroupdriver=systemd \\\n          $OPTIONS\n";
        let unit = Unit::parse(fedora);
        assert_eq!(unit.bare, "/usr/bin/dockerd --exec-opt native.cgroupdriver=systemd $OPTIONS");
    }

    /// The drop-in of docker-machine 0.16.
    #[test]
    fn options_in_daemon_json_are_taken_off_the_command_of_docker_machine() {
        let machine = format!(
            "{DEBIAN}\n# /etc/systemd/system/docker.service.d/10-machine.conf\n[Service]\nExecStart=\n\
             ExecStart=/usr/bin/dockerd -H tcp://0.0.0.0:2376 -H unix:///var/run/docker.sock \
             --storage-driver overlay2 --tlsverify --tlscacert /etc/docker/ca.pem \
             --tlscert /etc/docker/server.pem --tlskey /etc/docker/server-key.pem \
             --label provider=generic --insecure-registry 10.0.0.0/8 \nEnvironment=\n"
        );
        let unit = Unit::parse(&machine);
        assert_eq!(unit.hosts, ["tcp://0.0.0.0:2376", "unix:///var/run/docker.sock"]);
        let options = options(&json!({
            "hosts": [], "tlsverify": true, "tlscacert": "a", "tlscert": "b", "tlskey": "c",
            "storage-driver": "overlay2", "labels": ["provider=generic"]
        }));
        let drop_in = unit.drop_in(&options, None).unwrap();
        let last = drop_in.lines().last().unwrap();
        assert_eq!(last, "ExecStart=/usr/bin/dockerd --insecure-registry 10.0.0.0/8");
    }

    #[test]
    fn skeps_own_drop_in_is_not_read_and_those_of_others_are() {
        let others = format!(
            "{DEBIAN}\n# /etc/systemd/system/docker.service.d/10-machine.conf\n[Service]\nExecStart=\n\
             ExecStart=/usr/sbin/dockerd -H unix:///run/docker.sock --host tcp://0.0.0.0:2376 --debug\n"
        );
        let unit = Unit::parse(&others);
        assert_eq!(unit.hosts, ["unix:///run/docker.sock", "tcp://0.0.0.0:2376"]);
        assert_eq!(unit.bare, "/usr/sbin/dockerd --debug");
        let hosts = options(&json!({"hosts": []}));
        let drop_in = unit.drop_in(&hosts, Some("/etc/skep/environment")).unwrap();
        let all = format!("{others}\n# {DROP_IN}\n{drop_in}");
        assert_eq!(Unit::parse(&all), unit);
        assert_eq!(UnitVariables::parse(&all), UnitVariables::parse(&others));
    }

    #[test]
    fn variables_of_an_earlier_release_are_read() {
        let text = format!("# {DROP_IN}\n[Service]\nEnvironment=\"NO_PROXY=a \\\"b\\\" 50%%\"\n");
        assert_eq!(UnitVariables::parse(&text).own, ["NO_PROXY=a \"b\" 50%"]);
    }

    #[test]
    fn a_command_without_addresses_needs_no_drop_in() {
        let unit = Unit::parse("# /x\n[Service]\nExecStart=/usr/bin/dockerd\n");
        let hosts = options(&json!({"hosts": []}));
        assert_eq!(unit.drop_in(&hosts, None), None);
        let with_variables = unit.drop_in(&hosts, Some("/e")).unwrap();
        assert_eq!(with_variables, "# Written by skep.\n[Service]\nEnvironmentFile=-/e\n");
        assert_eq!(Unit::parse(""), Unit::default());
    }
}
