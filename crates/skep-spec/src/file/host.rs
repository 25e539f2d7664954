//! An existing host in a cluster file: `ann@192.0.2.10`, `192.0.2.10:2222`, or a name that `ssh` knows.

use std::{
    fmt,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    str::FromStr,
};

use skep_access::ClusterError;
use skep_guest::{
    KnownHosts, Route, SshConfig,
    adopt::{self, NoAddress},
};
use skep_machine::ssh;
use tokio_util::sync::CancellationToken;

const SSH: u16 = 22;
const ENGINE: u16 = 2376;

/// A host that accepts logins over SSH.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// At an address.
    At(ssh::Host),
    /// By a name that `ssh` knows: `[USER@]NAME[:PORT]`.
    Named(String),
}

/// A host as the user's SSH configuration describes it.
#[derive(Debug, Clone)]
pub(crate) struct ResolvedHost {
    pub(crate) host: ssh::Host,
    pub(crate) route: Option<Route>,
    pub(crate) keys: Vec<PathBuf>,
}

impl Address {
    /// Returns the host, and the private keys that `ssh` would try first: those of `~/.ssh/config`, unchanged, so they
    /// may begin with `~`. Names are resolved with the settings of `ssh` and this host's resolver.
    ///
    /// # Errors
    /// [`ClusterError::Request`] if the name has no address that a node can use, or needs a `ProxyCommand`.
    pub async fn resolve(
        &self,
        cancel: &CancellationToken,
    ) -> Result<(ssh::Host, Vec<PathBuf>), ClusterError> {
        let ResolvedHost { host, route, keys } = self.resolve_route(None, cancel).await?;
        if route.is_some_and(|route| route.proxy.is_some()) {
            let text = format!("{self}: ssh uses a ProxyCommand: use ProxyJump, or a cluster file");
            return Err(ClusterError::request(text));
        }
        Ok((host, keys))
    }

    /// As [`Address::resolve`], and returns the route of a name. `known_hosts` is the file of the pinned keys.
    pub(crate) async fn resolve_route(
        &self,
        known_hosts: Option<&Path>,
        cancel: &CancellationToken,
    ) -> Result<ResolvedHost, ClusterError> {
        let name = match self {
            Self::At(host) => {
                return Ok(ResolvedHost { host: host.clone(), route: None, keys: Vec::new() });
            }
            Self::Named(name) => name,
        };
        let refuse =
            |why: String| ClusterError::Request { reason: format!("{name}: {why}").into() };
        let config =
            SshConfig::read(name, cancel).await.map_err(|error| refuse(error.to_string()))?;
        let host = ssh::Host {
            address: Box::pin(find_address(&config, known_hosts, cancel)).await.map_err(refuse)?,
            ssh_port: read_port(&config),
            engine_port: ENGINE,
            user: config.value("user").unwrap_or_default().into(),
            jump: config.jump().map(str::to_owned),
        };
        let keys = config.values("identityfile").map(PathBuf::from).collect();
        Ok(ResolvedHost { host, route: Some(config.to_route()), keys })
    }
}

fn read_port(config: &SshConfig) -> u16 {
    config.value("port").and_then(|port| port.parse().ok()).unwrap_or(SSH)
}

/// Returns the address of a host among the nodes. If only `ssh` can reach its name, the address is beside its pinned key,
/// or the host is asked.
async fn find_address(
    config: &SshConfig,
    known_hosts: Option<&Path>,
    cancel: &CancellationToken,
) -> Result<Ipv4Addr, String> {
    let route = config.to_route();
    let hostname = route.hostname.unwrap_or_default();
    let alias = route.alias;
    let missing = format!("no IPv4 address found for {hostname}");
    let fix = "set HostName to its address in ~/.ssh/config";
    match adopt::resolve(&hostname).await {
        Ok(address) if !address.is_loopback() || route.proxy.is_none() => return Ok(address),
        Err(NoAddress::Silent | NoAddress::Unresolved(_)) if !config.is_indirect() => {
            return Err(format!("{missing}: {fix}"));
        }
        _ => {}
    }
    // The login reports an unreadable file.
    let pinned = known_hosts.and_then(|file| KnownHosts::read(file).ok()).unwrap_or_default();
    if let Some(address) = pinned.find_address(&KnownHosts::name_host(&alias, read_port(config))) {
        return Ok(address);
    }
    match config.query_address(cancel).await {
        Ok(address) => {
            address.ok_or_else(|| format!("{missing}, and the host reports none: {fix}"))
        }
        Err(obstacle) => Err(format!(
            "{missing}, and the host cannot be asked ({obstacle}): log in once with `ssh {alias}`, or {fix}"
        )),
    }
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
}
