//! Pins a host's key on first contact.
//!
//! An existing host has its own key, which no seed contains. The key of the first contact is
//! trusted and stored in the machine's own file. From then on, no other key is
//! accepted.

use std::{ops::ControlFlow, path::Path, time::Duration};

use skep_context::{Context, poll_for};
use ssh_key::{HashAlg, PublicKey};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::AdoptError;
use crate::{
    Access, Guest, GuestError, KnownHosts, known_hosts_line,
    obstacle::Obstacle,
    probe::{probe_way, read_host_key},
};

/// Timeout for the connection, and again for the banner.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// Retry interval for an unresponsive host.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Waits for the host's sshd, up to the context's deadline plus the current attempt, and returns the line that pins
/// its key, for the file [`Access::known_hosts`]. Writes nothing.
///
/// # Errors
/// [`GuestError::Unreachable`] in [`AdoptError::Guest`]; [`AdoptError::Scan`].
pub async fn pin(access: &Access, context: Context<'_>) -> Result<String, AdoptError> {
    let step = context.events.step(&access.machine, "reading its host key");
    let pinned = async {
        let key = wait_for_key(access, context).await.map_err(|error| match error {
            GuestError::Ssh { machine, source } => AdoptError::Scan { machine, source },
            error => error.into(),
        })?;
        step.progress(fingerprint(&key));
        Ok(known_hosts_line(access.host, access.port, &key))
    };
    let pinned = pinned.await;
    step.end_with(pinned)
}

/// The keys of the host `name` in a user's `known_hosts` file, as lines that pin them for `access`; empty if there are
/// none. Revoked keys are left out.
///
/// # Errors
/// [`GuestError::Local`], [`GuestError::Cancelled`].
pub async fn known_keys(
    file: &Path,
    name: &str,
    access: &Access,
    cancel: &CancellationToken,
) -> Result<String, AdoptError> {
    let read = cancel.run_until_cancelled(async { KnownHosts::read(file) }).await;
    let known = read.ok_or_else(|| Guest::cancelled(access, "reading its host key"))??;
    Ok(known.pin_keys(&[KnownHosts::name_host(name, access.port)], access))
}

/// Returns the fingerprint of the first key that lines of a `known_hosts` file pin: `ED25519 SHA256:…`.
pub fn describe_pin(lines: &str) -> String {
    fingerprint(KnownHosts::parse(lines).list_keys().first().map_or("", String::as_str))
}

/// Whether a `known_hosts` file contains a key.
pub fn is_pin(text: &str) -> bool {
    text.lines().any(|line| !line.trim().is_empty() && !line.starts_with('#'))
}

/// Explains a failed login: if the host's key differs from `pinned` (the text of
/// [`Access::known_hosts`]), names both.
pub async fn explain(
    access: &Access,
    pinned: &str,
    error: GuestError,
    cancel: &CancellationToken,
) -> AdoptError {
    let differs =
        matches!(&error, GuestError::Unreachable { obstacle: Obstacle::HostKeyDiffers, .. });
    if !differs {
        return error.into();
    }
    // Without the new key, the original error stays.
    let login = &access.into();
    let known = crate::rejections::find(login).map(|one| one.shown_key).unwrap_or_default();
    let Ok(shown) = known.get_or_try_init(|| Box::pin(read_host_key(login, cancel))).await else {
        return error.into();
    };
    let pinned = KnownHosts::parse(pinned).list_keys();
    let same = pinned.iter().find(|key| key.split(' ').next() == shown.split(' ').next());
    let Some(pinned) = same.or(pinned.first()) else { return error.into() };
    AdoptError::HostKeyChanged {
        machine: access.machine.clone(),
        address: access.address(),
        pinned: fingerprint(pinned),
        shown: fingerprint(shown),
        file: access.known_hosts.clone(),
    }
}

async fn wait_for_key(access: &Access, context: Context<'_>) -> Result<String, GuestError> {
    // A firewall may count a probe as a connection. A local port may accept connections while its machine boots.
    if !access.host.is_loopback() {
        match Box::pin(read_host_key(&access.into(), context.cancel)).await {
            Err(GuestError::Unreachable { .. }) if !context.timeout.is_zero() => {}
            read => return read,
        }
    }
    wait_for_sshd(access, context).await?;
    Box::pin(read_host_key(&access.into(), context.cancel)).await
}

async fn wait_for_sshd(access: &Access, context: Context<'_>) -> Result<(), GuestError> {
    let (begin, cancel) = (Instant::now(), context.cancel);
    let polled = poll_for("sshd", cancel, RETRY_INTERVAL, context.deadline(), async || {
        let answer = cancel
            .run_until_cancelled(probe_way(access, skep_context::scaled(CONNECT_TIMEOUT)))
            .await;
        let cancelled = || Guest::cancelled(access, "reading its host key");
        Ok(match answer.ok_or_else(cancelled)? {
            Ok(()) => ControlFlow::Break(()),
            Err(obstacle) => ControlFlow::Continue(obstacle),
        })
    });
    let unreachable = |obstacle| Guest::unreachable(access, obstacle, Some(begin.elapsed()));
    polled.await?.met().map_err(unreachable)
}

/// A key's fingerprint in the format of `ssh-keygen -l`: `ED25519 SHA256:…`.
fn fingerprint(key: &str) -> String {
    match PublicKey::from_openssh(key) {
        Ok(read) => {
            let kind = key.split(' ').next().unwrap_or_default();
            let kind = kind.trim_start_matches("ssh-").split("-sha2").next().unwrap_or_default();
            format!("{} {}", kind.to_uppercase(), read.fingerprint(HashAlg::Sha256))
        }
        Err(_) => "that cannot be read".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ED25519: &str =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJdD7y3aLq454yWBdwLWbieU1ebz9/cu7/QEXn9OIeZJ";

    #[test]
    fn the_best_key_comes_first_and_junk_is_left_out() {
        let ecdsa = "ecdsa-sha2-nistp256 AAAAE2VjZHNhLXNoYTItbmlzdHAyNTYAAAAIbmlzdHAyNTYAAABBBHwf2HMM5TRXvo2SQJjsNkiDD5KqiiNjrGVv3UUh+mMT5RHxiRtOnlqvjhQtBq0VpmpCV/PwUdhOig4vkbqAcEc=";
        let text = format!(
            "# 10.0.0.2:22 SSH-2.0-OpenSSH_9.2\n[10.0.0.2]:2222 {ecdsa}\n10.0.0.2 {ED25519}\n\
             10.0.0.2 ssh-ed25519 junk\n10.0.0.2 {ED25519}\nwrite_hostkey: no\n"
        );
        assert_eq!(KnownHosts::parse(text).list_keys(), [ED25519, ecdsa]);
        insta::assert_snapshot!(fingerprint(ED25519), @"ED25519 SHA256:T7SvZ2cslqpPj6nKzitCBHHlpVF3r3MvLwmFL0fk0IE");
        assert!(fingerprint(ecdsa).starts_with("ECDSA SHA256:"));
    }

    #[test]
    fn an_empty_file_pins_nothing() {
        assert!(!is_pin("") && !is_pin("\n# later\n"));
        assert!(is_pin(&known_hosts_line("10.0.0.2".parse().unwrap(), 22, ED25519)));
    }
}
