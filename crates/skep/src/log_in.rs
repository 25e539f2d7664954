//! Logs in to a host over SSH, with the user's key and known hosts.

use std::{future::IntoFuture, path::PathBuf, pin::Pin, time::Duration};

use sha2::{Digest as _, Sha256};
use skep_context::Context;
use skep_guest::{
    Access, Guest, GuestError,
    adopt::{self, AdoptError},
};
use skep_model::Events;
use tokio_util::sync::CancellationToken;

use crate::environment;

/// A login to a host. Await it for the [`Guest`].
#[derive(Debug, Clone)]
pub struct LogIn {
    destination: String,
    key: Option<PathBuf>,
    known_hosts: Option<PathBuf>,
    timeout: Duration,
}

/// Logs in to `[USER@]HOST[:PORT]`.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// # let cancel = Default::default();
/// let guest = skep::log_in("admin@192.0.2.7").key("/keys/admin").await?;
/// let kernel = guest.run(&skep::guest::Command::new("uname").arg("-r"), &cancel).await?;
/// println!("{}", kernel.text());
/// # Ok(())
/// # }
/// ```
///
/// The host must be in the user's `known_hosts`, and the key must have no passphrase. The user's SSH configuration and
/// agent are not used. The connection stays open for ten minutes, so the next login is fast;
/// [`Guest::log_out`] closes it.
pub fn log_in(destination: impl Into<String>) -> LogIn {
    let key = None;
    let known_hosts = None;
    let timeout = Duration::from_secs(20);
    LogIn { destination: destination.into(), key, known_hosts, timeout }
}

impl LogIn {
    /// The private key; by default the first one in `~/.ssh`, as for `ssh`.
    #[must_use]
    pub fn key(self, file: impl Into<PathBuf>) -> Self {
        Self { key: Some(file.into()), ..self }
    }

    /// Another file than `~/.ssh/known_hosts`.
    #[must_use]
    pub fn known_hosts(self, file: impl Into<PathBuf>) -> Self {
        Self { known_hosts: Some(file.into()), ..self }
    }

    /// How long to wait for a host that is starting; 20 seconds by default.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    async fn connect(self) -> Result<Guest, AdoptError> {
        let cancel = CancellationToken::new();
        let refuse =
            |reason: String| GuestError::BadHost { host: self.destination.clone(), reason };
        let place = Place::parse(&self.destination)
            .ok_or_else(|| refuse("use [USER@]HOST[:PORT]".to_owned()))?;
        let user = place.user.or_else(|| environment::variable("USER"));
        let user = user.ok_or_else(|| refuse("it has no user".to_owned()))?;
        let host = match place.host.parse() {
            Ok(address) => address,
            Err(_) => {
                let found = adopt::resolve(&place.host).await;
                found.map_err(|error| refuse(error.to_string()))?.into()
            }
        };
        let ssh = environment::in_home(".ssh");
        let key = self.key.or_else(|| adopt::own_key(ssh.as_deref()?));
        let key = key.ok_or_else(|| refuse("no private key found in ~/.ssh".to_owned()))?;
        let known_hosts = self.known_hosts.or_else(|| Some(ssh?.join("known_hosts")));
        let directory =
            directory_of(&format!("{user}@{}:{} {}", place.host, place.port, key.display()));
        skep_store::file::create_own_dir(&directory).map_err(|error| refuse(error.to_string()))?;
        let access = Access {
            machine: place.host.clone(),
            host,
            port: place.port,
            user,
            key: std::path::absolute(&key).unwrap_or(key),
            known_hosts: directory.join("known"),
            control: directory.join("ssh"),
            engine: directory.join("sock"),
            jump: None,
        };
        let known = known_hosts.unwrap_or_default();
        let pinned = adopt::known_keys(&known, &place.host, &access, &cancel).await?;
        if pinned.is_empty() {
            let file = known.display();
            return Err(refuse(format!("its key is not in {file}: log in with `ssh` once")).into());
        }
        skep_store::write_private(&access.known_hosts, pinned.as_bytes())
            .map_err(|error| refuse(error.to_string()))?;
        let events = Events::none();
        let context = Context::new(&events, &cancel).within(self.timeout);
        match Guest::wait(&access, context).await {
            Ok(guest) => Ok(guest),
            Err(error) => Err(adopt::explain(&access, &pinned, error, &cancel).await),
        }
    }
}

impl IntoFuture for LogIn {
    type Output = Result<Guest, AdoptError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.connect())
    }
}

/// The directory for the sockets of a login. Its path is short, because a socket's path has a limited length.
fn directory_of(login: &str) -> PathBuf {
    let digest = Sha256::digest(login);
    let name: String = digest[..6].iter().map(|byte| format!("{byte:02x}")).collect();
    environment::runtime_dir().join(name)
}

#[derive(Debug, PartialEq, Eq)]
struct Place {
    user: Option<String>,
    host: String,
    port: u16,
}

impl Place {
    fn parse(text: &str) -> Option<Self> {
        let (user, rest) = match text.rsplit_once('@') {
            Some((user, rest)) => (Some(user.to_owned()), rest),
            None => (None, text),
        };
        let (host, port) = match rest.strip_prefix('[') {
            Some(rest) => rest.split_once(']')?,
            None if rest.matches(':').count() == 1 => rest.split_at(rest.find(':')?),
            None => (rest, ""),
        };
        let port = match port.strip_prefix(':') {
            Some(port) => port.parse().ok()?,
            None if port.is_empty() => 22,
            None => return None,
        };
        let is_host = |c: char| c.is_ascii_alphanumeric() || ".-_:%".contains(c);
        let is_valid = host.chars().all(is_host) && !host.is_empty() && !host.starts_with('-');
        is_valid.then(|| Self { user, host: host.to_owned(), port })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_is_read_as_ssh_reads_it() {
        let read = |text| {
            let Place { user, host, port } = Place::parse(text)?;
            Some(format!("{} {host} {port}", user.unwrap_or_default()))
        };
        assert_eq!(read("root@192.0.2.7").unwrap(), "root 192.0.2.7 22");
        assert_eq!(read("build:2222").unwrap(), " build 2222");
        assert_eq!(read("a@b@c.example").unwrap(), "a@b c.example 22");
        assert_eq!(read("me@[::1]:23").unwrap(), "me ::1 23");
        assert_eq!(read("::1").unwrap(), " ::1 22");
        for text in
            ["", "me@", "-oProxyCommand=x", "a b", "host:ssh", "host:99999", "[::1", "[::1]x"]
        {
            assert_eq!(Place::parse(text), None, "{text}");
        }
    }

    #[tokio::test]
    async fn a_host_that_is_not_known_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let key = directory.path().join("key");
        let known = directory.path().join("known_hosts");
        std::fs::write(&known, "").unwrap();
        let error = log_in("me@127.0.0.1:1").key(key).known_hosts(known).await.unwrap_err();
        assert!(error.to_string().contains("log in with `ssh` once"), "{error}");
    }
}
