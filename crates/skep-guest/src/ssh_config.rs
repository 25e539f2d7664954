//! The user's SSH configuration for one host, as `ssh -G` evaluates it.

use std::{net::Ipv4Addr, path::Path, time::Duration};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::digest::{SHA256, digest};
use skep_context::scaled;
use skep_process::{ProcessError, Program};
use tokio_util::sync::CancellationToken;

use crate::{
    Access, KnownHosts, Obstacle, Route, check_jump,
    command::for_login_shell,
    login::{Login, UNATTENDED},
};

/// The configuration can run commands, with `Match exec`.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Prints candidates for the host's address, best first. `ip route get` only reads the routing table.
const LIST_ADDRESSES: &str = r#"
PATH=$PATH:/usr/sbin:/sbin
set -- ${SSH_CONNECTION:-}
printf '\naddress %s\n' "${3:-}"
ip -4 route get 192.0.2.1 2>/dev/null | sed -n 's/.* src \([0-9.]*\).*/address \1/p'
ip -4 -o address show scope global | sed -n '/: docker\|: br-/d; s/.* inet \([0-9.]*\).*/address \1/p'
"#;

/// The settings of `ssh` for a destination.
#[derive(Debug, Clone, Default)]
pub struct SshConfig {
    alias: String,
    /// The arguments that name the host, its user and its port.
    destination: Vec<String>,
    /// One setting per line, with its name in lower case.
    text: String,
}

impl SshConfig {
    /// Evaluates the configuration for `[USER@]NAME[:PORT]`, without connecting.
    ///
    /// # Errors
    /// The error of `ssh`, for example for an invalid configuration.
    pub async fn read(name: &str, cancel: &CancellationToken) -> Result<Self, ProcessError> {
        let (user, place) =
            name.rsplit_once('@').map_or((None, name), |(user, place)| (Some(user), place));
        let (alias, port) =
            place.split_once(':').map_or((place, None), |(alias, port)| (alias, Some(port)));
        let mut destination = Vec::from_iter(user.map(|user| format!("-l{user}")));
        destination.extend(port.map(|port| format!("-p{port}")));
        destination.extend(["--".into(), alias.into()]);
        let ssh = Program::new("ssh").arg("-G").args(&destination).deadline(scaled(READ_TIMEOUT));
        Ok(Self { alias: alias.into(), destination, text: ssh.run(cancel).await?.text() })
    }

    /// Returns the settings for a host with an alias, and none for other machines.
    pub async fn of_host(access: &Access, cancel: &CancellationToken) -> Self {
        Self::of_login(&access.into(), cancel).await
    }

    pub(crate) async fn of_login(login: &Login, cancel: &CancellationToken) -> Self {
        let Some(Route { alias, .. }) = &login.route else { return Self::default() };
        let name = format!("{}@{alias}:{}", login.user, login.port);
        // The login reports an invalid configuration.
        Box::pin(Self::read(&name, cancel)).await.unwrap_or_default()
    }

    /// Returns all values of a setting, such as `identityfile`.
    pub fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let values =
            self.text.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix(' '));
        values.filter(|value| *value != "none")
    }

    /// Returns the value of a setting.
    pub fn value<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.values(name).next()
    }

    /// Returns whether `ssh` needs more than a plain TCP connection to reach the host.
    pub fn is_indirect(&self) -> bool {
        let names = ["proxycommand", "proxyjump", "bindaddress", "bindinterface"];
        names.iter().any(|name| self.value(name).is_some())
    }

    /// Returns the jump hosts, if [`Access::jump`] can hold them. Others count as a proxy.
    pub fn jump(&self) -> Option<&str> {
        self.value("proxyjump").filter(|jump| check_jump(jump).is_ok())
    }

    /// Returns whether `ssh` would ask before it trusts the host, because its files have no key for it. `home` replaces
    /// the `~` that older versions of `ssh` leave in their paths.
    pub fn asks_for_key(&self, access: &Access, home: &Path) -> bool {
        let hostname = self.value("hostname").unwrap_or(&self.alias);
        let name = self
            .value("hostkeyalias")
            .map_or_else(|| KnownHosts::name_host(hostname, access.port), Into::into);
        let names = [name];
        let lists = self.values("userknownhostsfile").chain(self.values("globalknownhostsfile"));
        let paths = lists
            .flat_map(str::split_whitespace)
            .map(|path| home.join(path.trim_start_matches("~/")));
        let mut files = paths.filter_map(|path| KnownHosts::read(&path).ok());
        matches!(self.value("stricthostkeychecking"), Some("ask" | "true"))
            && self.value("knownhostscommand").is_none()
            && !files
                .any(|file| file.has_authority(&names) || !file.pin_keys(&names, access).is_empty())
    }

    /// Returns the route to the host.
    pub fn to_route(&self) -> Route {
        let hostname = self.value("hostname").unwrap_or(&self.alias);
        let proxy = self
            .value("proxycommand")
            .or(self.value("proxyjump"))
            .filter(|_| self.jump().is_none());
        let proxy = proxy.map(|command| command.replace("%n", &self.alias));
        // A command can contain a token, so only its digest is stored.
        let proxy =
            proxy.map(|command| digest(&SHA256, format!("{hostname} {command}").as_bytes()));
        Route {
            alias: self.alias.clone(),
            hostname: Some(hostname.to_owned()).filter(|name| !name.contains(' ')),
            proxy: proxy.map(|digest| URL_SAFE_NO_PAD.encode(&digest.as_ref()[..9])),
            user: None,
        }
    }

    /// Returns the option that moves an algorithm to the front of the list `name`, if that list allows it.
    pub(crate) fn prefer_algorithm(&self, name: &str, algorithm: &str) -> Option<String> {
        let mut allowed = Vec::from_iter(self.value(name)?.split(','));
        let place = allowed.iter().position(|one| *one == algorithm)?;
        allowed[..=place].rotate_right(1);
        Some(format!("-o{name}={}", allowed.join(",")))
    }

    /// Asks the host for its IPv4 address. The login trusts the keys that the user's own `ssh` trusts.
    ///
    /// # Errors
    /// Why the login has failed.
    pub async fn query_address(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Option<Ipv4Addr>, Obstacle> {
        let ssh = Program::new("ssh")
            .args(UNATTENDED)
            .args(["-T", "-oBatchMode=yes", "-oControlMaster=no", "-oClearAllForwardings=yes"])
            .args(&self.destination)
            .arg(for_login_shell(LIST_ADDRESSES))
            .deadline(scaled(LOGIN_TIMEOUT));
        let (status, output) =
            ssh.run_any(cancel).await.map_err(|error| Obstacle::Ssh(error.to_string()))?;
        if !status.success() {
            return Err(Obstacle::quote_ssh(&String::from_utf8_lossy(&output.stderr)));
        }
        let text = output.text();
        let mut addresses =
            text.lines().filter_map(|line| line.strip_prefix("address ")?.parse::<Ipv4Addr>().ok());
        Ok(addresses.find(|address| !address.is_loopback()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(text: &str) -> SshConfig {
        SshConfig { alias: "web1".into(), text: text.into(), ..SshConfig::default() }
    }

    #[test]
    fn an_algorithm_is_only_preferred_if_the_user_allows_it() {
        let config = config("ciphers a,b,c\n");
        assert_eq!(config.prefer_algorithm("ciphers", "c").unwrap(), "-ociphers=c,a,b");
        assert_eq!(config.prefer_algorithm("ciphers", "d"), None);
    }

    #[test]
    fn a_route_tells_proxies_apart_without_their_commands() {
        let route = config("hostname 10.0.0.5\nproxycommand tunnel --token secret\n").to_route();
        assert_ne!(route, config("hostname 10.0.0.5\nproxycommand other\n").to_route());
        let text = route.to_json();
        assert!(!text.contains("secret"), "{text}");
        let first = config("hostname localhost\nproxycommand tunnel %n\n");
        let second = SshConfig { alias: "web2".into(), ..first.clone() };
        assert_ne!(first.to_route().proxy, second.to_route().proxy);
    }
}
