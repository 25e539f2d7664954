//! Checks whether an sshd responds, without a login.

use std::{io, net::SocketAddr, path::PathBuf, pin::Pin, time::Duration};

use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader},
    net::TcpStream,
    time::timeout,
};

use skep_process::{ProcessError, Program};
use tokio_util::sync::CancellationToken;

use crate::{
    Access, GuestError, KnownHosts, SshConfig, access::jump_arguments, login::Login,
    obstacle::Obstacle,
};

/// Maximum length of the first line, in bytes; RFC 4253, section 4.2, allows 255 for the banner.
const LINE: u64 = 255;

/// Timeout for the jump hosts.
const JUMP_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for an exchange of keys, including the start of a proxy.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(40);

/// Returns the key that a host shows to `ssh`. Unlike `ssh-keyscan`, this takes the route of a login, and opens only one
/// connection.
pub(crate) async fn read_host_key(
    login: &Login,
    cancel: &CancellationToken,
) -> Result<String, GuestError> {
    let directory =
        tempfile::tempdir().map_err(GuestError::local("create", "a temporary directory"))?;
    let known_hosts = directory.path().join("known_hosts");
    // A machine may have no key yet, and an empty path would enable the user's configuration.
    let key = if login.reads_configuration() { PathBuf::new() } else { "/dev/null".into() };
    let stranger = login.with(Access { key, known_hosts, ..login.access.clone() });
    // `ssh` uses the first value of a setting.
    let ssh = Program::new("ssh")
        .args(["-oStrictHostKeyChecking=accept-new", "-oPreferredAuthentications=none"])
        .args(stranger.options_with_control("none")?)
        .args(stranger.destination())
        .arg("true")
        .deadline(skep_context::scaled(HANDSHAKE_TIMEOUT));
    let machine = login.machine.clone();
    let obstacle = match Box::pin(ssh.run_any(cancel)).await {
        Ok((_, output)) => Obstacle::from_ssh(&String::from_utf8_lossy(&output.stderr)),
        Err(ProcessError::Deadline { .. }) => Obstacle::NoAnswer,
        Err(ProcessError::Cancelled { .. }) => {
            return Err(GuestError::Cancelled { machine, what: "reading its host key".into() });
        }
        Err(source) => return Err(GuestError::Ssh { machine, source }),
    };
    let key = KnownHosts::read(&stranger.known_hosts)?.list_keys().into_iter().next();
    key.ok_or(GuestError::Unreachable { machine, address: login.address(), obstacle, waited: None })
}

/// Probes a host with `ssh`, if the user's configuration does not lead straight to its address. Returns `None` for
/// other hosts.
#[doc(hidden)]
pub async fn probe_configured(access: &Access) -> Option<Result<(), Obstacle>> {
    // The caller cancels by dropping this.
    let cancel = CancellationToken::new();
    let login = &Login::from(access);
    login.route.as_ref()?;
    let has_name = login.hostname().is_some_and(|name| name != login.host.to_string());
    if !has_name && !SshConfig::of_login(login, &cancel).await.is_indirect() {
        return None;
    }
    Some(match read_host_key(login, &cancel).await {
        Ok(_) => Ok(()),
        Err(GuestError::Unreachable { obstacle, .. }) => Err(obstacle),
        Err(error) => Err(Obstacle::Ssh(error.to_string())),
    })
}

/// As [`probe_sshd`], but on the route of a login.
pub(crate) async fn probe_way(access: &Access, patience: Duration) -> Result<(), Obstacle> {
    // The erased type keeps callers below the compiler's recursion limit.
    let configured: Pin<Box<dyn Future<Output = _> + Send>> = Box::pin(probe_configured(access));
    if let Some(result) = configured.await {
        return result;
    }
    match &access.jump {
        None => probe_sshd(access.address(), patience).await,
        Some(jump) => probe_through(jump, access.address(), patience).await.map(drop),
    }
}

/// Probes from the last jump host (in the format of `ssh -J`). Returns the banner.
///
/// # Errors
/// The obstacle, also of jump hosts.
pub async fn probe_through(
    jump: &str,
    address: SocketAddr,
    patience: Duration,
) -> Result<String, Obstacle> {
    // Allow additional time for the logins to the jump hosts.
    let program = Program::new("ssh").args(jump_arguments(jump, &address.to_string()));
    let program = program.deadline(patience + skep_context::scaled(JUMP_TIMEOUT));
    // The caller cancels by dropping this.
    let ended = program.run_any(&CancellationToken::new()).await;
    let (_, output) = ended.map_err(|error| Obstacle::Ssh(error.to_string()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    match text.lines().next().map(str::trim) {
        Some(line) if line.starts_with("SSH-2.0-") => Ok(line.to_owned()),
        Some(line) => Err(Obstacle::NotSsh(line.to_owned())),
        None => Err(Obstacle::from_ssh(&String::from_utf8_lossy(&output.stderr))),
    }
}

/// Connects to `address` and reads the banner (RFC 4253, section 4.2), with the timeout `patience`
/// for each of the two steps.
///
/// An sshd counts a probe as a client that left without a login, which OpenSSH 9.8 and later
/// penalize if frequent (`PerSourcePenalties`): probe until it responds, then log in.
pub(crate) async fn probe_sshd(address: SocketAddr, patience: Duration) -> Result<(), Obstacle> {
    let stream = match timeout(patience, TcpStream::connect(address)).await {
        Err(_) => return Err(Obstacle::NoAnswer),
        Ok(Err(error)) => return Err(Obstacle::from_connect(&error)),
        Ok(Ok(stream)) => stream,
    };
    let mut line = Vec::new();
    let mut reader = BufReader::new(stream.take(LINE));
    let read: io::Result<usize> = match timeout(patience, reader.read_until(b'\n', &mut line)).await
    {
        Err(_) => return Err(Obstacle::NoBanner),
        Ok(read) => read,
    };
    if line.starts_with(b"SSH-2.0-") {
        Ok(())
    } else if read.is_err() || line.is_empty() {
        Err(Obstacle::NoBanner)
    } else {
        Err(Obstacle::NotSsh(String::from_utf8_lossy(&line).trim().to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncWriteExt, net::TcpListener};

    use super::*;

    async fn answer(with: &'static [u8]) -> Result<(), Obstacle> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(with).await.unwrap();
        });
        let result = probe_sshd(address, Duration::from_secs(5)).await;
        server.await.unwrap();
        result
    }

    #[tokio::test]
    async fn only_a_banner_is_an_sshd() {
        assert_eq!(answer(b"SSH-2.0-OpenSSH_9.2\r\n").await, Ok(()));
        assert_eq!(answer(b"").await, Err(Obstacle::NoBanner));
        assert_eq!(
            answer(b"HTTP/1.1 400 Bad Request\r\n").await,
            Err(Obstacle::NotSsh("HTTP/1.1 400 Bad Request".into()))
        );
    }

    #[tokio::test]
    async fn a_silent_port_and_a_closed_one_differ() {
        // The port is closed first, because the child of another test could keep a dropped listener open.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        let patience = Duration::from_millis(50);
        assert_eq!(probe_sshd(address, patience).await, Err(Obstacle::Refused));
        let _listener = socket.listen(1).unwrap();
        assert_eq!(probe_sshd(address, patience).await, Err(Obstacle::NoBanner));
    }
}
