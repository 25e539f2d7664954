//! An existing host in a cluster file: `ann@192.0.2.10`, `192.0.2.10:2222`, or a name that `ssh` knows.

use std::{fmt, net::Ipv4Addr, path::PathBuf, str::FromStr, time::Duration};

use skep_access::ClusterError;
use skep_guest::check_jump;
use skep_machine::ssh;
use skep_process::Program;
use tokio_util::sync::CancellationToken;

const SSH: u16 = 22;
const ENGINE: u16 = 2376;

/// The time limit for `ssh`, and for the resolver.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// A host that accepts logins over SSH.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// At an address.
    At(ssh::Host),
    /// By a name that `ssh` knows: `[USER@]NAME[:PORT]`.
    Named(String),
}

/// The settings of `ssh` for a name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct SshConfig {
    host: String,
    user: String,
    port: u16,
    keys: Vec<PathBuf>,
    jump: Option<String>,
    command: Option<String>,
}

impl Address {
    /// Returns the host, and the private keys that `ssh` would try first: those of `~/.ssh/config`, unchanged, so they
    /// may begin with `~`. Names are resolved with the settings of `ssh` and this host's resolver.
    ///
    /// # Errors
    /// [`ClusterError::Request`] if the name has no address that a node can use.
    pub async fn resolve(
        &self,
        cancel: &CancellationToken,
    ) -> Result<(ssh::Host, Vec<PathBuf>), ClusterError> {
        let name = match self {
            Self::At(host) => return Ok((host.clone(), Vec::new())),
            Self::Named(name) => name,
        };
        let refuse =
            |why: String| ClusterError::Request { reason: format!("{name}: {why}").into() };
        let program = Program::new("ssh").args(ssh_config_arguments(name)).deadline(LOOKUP_TIMEOUT);
        let output = program.run(cancel).await.map_err(|error| refuse(error.to_string()))?;
        let known = parse_ssh_config(&output.text());
        if let Some(command) = &known.command {
            let text = format!("ssh uses ProxyCommand `{command}`: use ProxyJump instead");
            return Err(refuse(text));
        }
        if let Some(jump) = &known.jump {
            check_jump(jump).map_err(|error| refuse(error.to_string()))?;
        }
        let host = &known.host;
        let found = tokio::time::timeout(
            LOOKUP_TIMEOUT,
            tokio::net::lookup_host((host.as_str(), known.port)),
        );
        // A host without an address is refused below.
        let found = found.await.ok().and_then(Result::ok).into_iter().flatten();
        let address = found.map(|address| address.ip()).find_map(|address| match address {
            std::net::IpAddr::V4(address) => Some(address),
            std::net::IpAddr::V6(_) => None,
        });
        let Some(address) = address else {
            let text = format!(
                "no IPv4 address found for {host}: set HostName to its address in ~/.ssh/config"
            );
            return Err(refuse(text));
        };
        let SshConfig { user, port, keys, jump, .. } = known;
        Ok((ssh::Host { address, ssh_port: port, engine_port: ENGINE, user, jump }, keys))
    }
}

/// Returns the arguments with which `ssh` prints its settings for a name, without connecting.
fn ssh_config_arguments(name: &str) -> Vec<String> {
    let (user, place) = match name.split_once('@') {
        Some((user, place)) => (Some(user), place),
        None => (None, name),
    };
    let (host, port) = match place.split_once(':') {
        Some((host, port)) => (host, Some(port)),
        None => (place, None),
    };
    let mut words = vec!["-G".to_owned()];
    words.extend(user.map(|user| format!("-l{user}")));
    words.extend(port.map(|port| format!("-p{port}")));
    words.extend(["--".into(), host.into()]);
    words
}

/// Parses the output of `ssh -G`, which has a setting per line.
fn parse_ssh_config(text: &str) -> SshConfig {
    let mut known = SshConfig { port: SSH, ..SshConfig::default() };
    for line in text.lines() {
        let Some((key, value)) = line.split_once(' ') else { continue };
        let some = || Some(value.to_owned()).filter(|value| value != "none");
        match key {
            "hostname" => known.host = value.into(),
            "user" => known.user = value.into(),
            "port" => known.port = value.parse().unwrap_or(SSH),
            "identityfile" => known.keys.push(value.into()),
            "proxyjump" => known.jump = some(),
            "proxycommand" => known.command = some(),
            _ => {}
        }
    }
    known
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || {
            Err(format!(
                "invalid host `{text}`: use [USER@]ADDRESS[:PORT], with an IPv4 address or a name \
                 that ssh knows"
            ))
        };
        let (user, place) = text.split_once('@').unwrap_or(("root", text));
        let (host, port) = match place.split_once(':') {
            Some((host, port)) => match port.parse() {
                Ok(port) => (host, port),
                Err(_) => return wrong(),
            },
            None => (place, SSH),
        };
        if skep_guest::check_user(user).is_err() {
            return wrong();
        }
        if let Ok(address) = host.parse::<Ipv4Addr>() {
            let host = ssh::Host {
                address,
                ssh_port: port,
                engine_port: ENGINE,
                user: user.into(),
                jump: None,
            };
            return Ok(Self::At(host));
        }
        let plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let is_name =
            host.starts_with(|c: char| c.is_ascii_alphanumeric()) && host.chars().all(plain);
        // An incomplete address is not a name.
        let is_number = host.chars().all(|c| c.is_ascii_digit() || c == '.');
        if is_name && !is_number { Ok(Self::Named(text.into())) } else { wrong() }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(name) => f.write_str(name),
            Self::At(ssh::Host { address, ssh_port, user, .. }) => {
                write!(f, "{user}@{address}")?;
                if *ssh_port == SSH { Ok(()) } else { write!(f, ":{ssh_port}") }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_written_as_for_ssh() {
        let read = |text: &str| text.parse::<Address>().map(|host| host.to_string());
        assert_eq!(read("192.0.2.1").unwrap(), "root@192.0.2.1");
        assert_eq!(read("ann@192.0.2.1:2222").unwrap(), "ann@192.0.2.1:2222");
        for name in ["web1", "ann@host.example", "db:2222"] {
            assert_eq!(name.parse(), Ok(Address::Named(name.into())));
        }
        for wrong in ["", "@192.0.2.1", "192.0.2.1:x", "192.0.2", "-oProxyCommand=x", "a b", "a@-x"]
        {
            assert!(read(wrong).unwrap_err().contains("invalid host"), "{wrong}");
        }
    }

    #[test]
    fn what_ssh_knows_is_taken_over() {
        assert_eq!(ssh_config_arguments("ann@web1:2222"), ["-G", "-lann", "-p2222", "--", "web1"]);
        assert_eq!(ssh_config_arguments("web1"), ["-G", "--", "web1"]);
        let known = parse_ssh_config(
            "host web1\nuser ann\nhostname 192.0.2.7\nport 2222\nidentityfile ~/.ssh/web\n\
             identityfile ~/.ssh/id_rsa\nproxyjump bastion\nproxycommand none\n",
        );
        let keys = ["~/.ssh/web", "~/.ssh/id_rsa"].map(PathBuf::from).into();
        let jump = Some("bastion".into());
        let expected = SshConfig {
            host: "192.0.2.7".into(),
            user: "ann".into(),
            port: 2222,
            keys,
            jump,
            command: None,
        };
        assert_eq!(known, expected);
    }
}
