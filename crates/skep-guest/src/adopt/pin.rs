//! Pins a host's key on first contact.
//!
//! An existing host has its own key, which no seed contains. The key of the first contact is
//! trusted (`ssh-keyscan`) and stored in the machine's own file. From then on, no other key is
//! accepted.

use std::{
    ops::ControlFlow,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_context::{Context, poll_for};
use skep_process::{ProcessError, Program};
use ssh_key::{HashAlg, PublicKey};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::AdoptError;
use crate::{Access, Guest, GuestError, known_hosts_line, obstacle::Obstacle, probe::probe_way};

/// The requested key types, best first: `ssh` uses them in the order of the file.
const KINDS: [&str; 3] = ["ssh-ed25519", "ecdsa-sha2-", "ssh-rsa"];

/// Timeout for each key, in seconds.
const EACH: u64 = 10;

/// Timeout for the connection, and again for the banner.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// Retry interval for an unresponsive host.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Waits for the host's sshd, up to the context's deadline plus the current attempt, and returns the lines that pin
/// its keys, for the file [`Access::known_hosts`]. Writes nothing.
///
/// # Errors
/// [`GuestError::Unreachable`] in [`AdoptError::Guest`]; [`AdoptError::NoHostKey`],
/// [`AdoptError::Scan`].
pub async fn pin(access: &Access, context: Context<'_>) -> Result<String, AdoptError> {
    let step = context.events.step(&access.machine, "reading its host key");
    let pinned = async {
        wait_for_sshd(access, context).await?;
        let keys = scan_keys(access, context.cancel).await?;
        if keys.is_empty() {
            return Err(AdoptError::NoHostKey {
                machine: access.machine.clone(),
                address: access.address(),
                reason: "ssh-keyscan found no ed25519, ecdsa or rsa key; see the host's sshd log"
                    .into(),
            });
        }
        step.progress(keys.iter().map(|key| fingerprint(key)).collect::<Vec<_>>().join(", "));
        Ok(keys.iter().map(|key| known_hosts_line(access.host, access.port, key)).collect())
    };
    let pinned = pinned.await;
    step.end_with(pinned)
}

/// The keys of the host `name` in a user's `known_hosts` file, as lines that pin them for `access`; empty if there are
/// none.
///
/// # Errors
/// [`AdoptError::Scan`], [`GuestError::Cancelled`].
pub async fn known_keys(
    file: &Path,
    name: &str,
    access: &Access,
    cancel: &CancellationToken,
) -> Result<String, AdoptError> {
    let name = match access.port {
        22 => name.to_owned(),
        port => format!("[{name}]:{port}"),
    };
    // Names in the file may be hashed.
    let program = Program::new("ssh-keygen").args(["-F", &name, "-f"]).arg(file);
    match program.deadline(Duration::from_secs(EACH)).run_any(cancel).await {
        Ok((_, output)) => {
            let keys = parse_keyscan(&String::from_utf8_lossy(&output.stdout)).into_iter();
            Ok(keys.map(|key| known_hosts_line(access.host, access.port, &key)).collect())
        }
        Err(error) => Err(scan_error(access, error)),
    }
}

/// Returns the fingerprint of the first key that lines of a `known_hosts` file pin: `ED25519 SHA256:…`.
pub fn describe_pin(lines: &str) -> String {
    fingerprint(parse_keyscan(lines).first().map_or("", String::as_str))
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
    let pinned: Vec<_> = pinned.lines().filter_map(|line| line.split_once(' ')).collect();
    let Some((_, pinned)) = pinned.first() else { return error.into() };
    // Without the new key, the original error stays.
    let shown = scan_keys(access, cancel).await.unwrap_or_default();
    let kind = |key: &str| key.split(' ').next().unwrap_or_default().to_owned();
    let same = shown.iter().find(|key| kind(key) == kind(pinned)).or(shown.first());
    let Some(shown) = same else { return error.into() };
    AdoptError::HostKeyChanged {
        machine: access.machine.clone(),
        address: access.address(),
        pinned: fingerprint(pinned),
        shown: fingerprint(shown),
        file: access.known_hosts.clone(),
    }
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

/// The keys of a host, best first: `ssh-ed25519 AAAA…`.
async fn scan_keys(access: &Access, cancel: &CancellationToken) -> Result<Vec<String>, AdoptError> {
    if access.jump.is_some() {
        return scan_through(access, cancel).await;
    }
    let program = Program::new("ssh-keyscan")
        .args(["-T", &EACH.to_string(), "-t", "ed25519,ecdsa,rsa"])
        .args(["-p", &access.port.to_string(), "--", &access.host.to_string()])
        .deadline(Duration::from_secs(EACH * 4));
    match program.run_any(cancel).await {
        // Ignore the status: it is an error if any key type is missing.
        Ok((_, output)) => Ok(parse_keyscan(&String::from_utf8_lossy(&output.stdout))),
        Err(error) => Err(scan_error(access, error)),
    }
}

/// Why the host's keys were not read.
fn scan_error(access: &Access, error: ProcessError) -> AdoptError {
    match error {
        ProcessError::Cancelled { .. } => Guest::cancelled(access, "reading its host key").into(),
        source => AdoptError::Scan { machine: access.machine.clone(), source },
    }
}

/// The key of a host behind jump hosts, which `ssh-keyscan` does not support. A login without keys
/// and passwords stores it.
async fn scan_through(
    access: &Access,
    cancel: &CancellationToken,
) -> Result<Vec<String>, AdoptError> {
    let mut seen = access.control.clone().into_os_string();
    seen.push(".seen");
    let seen = PathBuf::from(seen);
    let program = Program::new("ssh")
        .args(access.first_sight(&seen)?)
        .deadline(Duration::from_secs(EACH * 4));
    let ended = program.run_any(cancel).await;
    let text = skep_read::text(&seen, skep_read::limit::KEY).unwrap_or_default();
    // The file may not exist.
    let _ = fs_err::remove_file(&seen);
    match ended {
        Ok(_) => Ok(parse_keyscan(&text)),
        Err(error) => Err(scan_error(access, error)),
    }
}

/// Parses the output of `ssh-keyscan`: `HOST KIND KEY`, or `[HOST]:PORT KIND KEY`.
fn parse_keyscan(text: &str) -> Vec<String> {
    let key = |line: &str| {
        let mut words = line.split_whitespace();
        let (_, kind, key) = (words.next()?, words.next()?, words.next()?);
        let place = KINDS.iter().position(|known| kind.starts_with(known))?;
        let key = format!("{kind} {key}");
        PublicKey::from_openssh(&key).ok().map(|_| (place, key))
    };
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let mut keys: Vec<_> = lines.filter_map(key).collect();
    keys.sort();
    keys.dedup();
    keys.into_iter().map(|(_, key)| key).collect()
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
        assert_eq!(parse_keyscan(&text), [ED25519, ecdsa]);
        assert!(parse_keyscan("").is_empty());
        insta::assert_snapshot!(fingerprint(ED25519), @"ED25519 SHA256:T7SvZ2cslqpPj6nKzitCBHHlpVF3r3MvLwmFL0fk0IE");
        assert!(fingerprint(ecdsa).starts_with("ECDSA SHA256:"));
    }

    #[test]
    fn an_empty_file_pins_nothing() {
        assert!(!is_pin("") && !is_pin("\n# later\n"));
        assert!(is_pin(&known_hosts_line("10.0.0.2".parse().unwrap(), 22, ED25519)));
    }
}
