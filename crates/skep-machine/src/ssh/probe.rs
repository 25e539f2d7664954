//! Checks a host's sshd: opens a TCP connection and reads the first line.

use std::{io, net::SocketAddr, path::PathBuf, time::Duration};

use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader},
    net::TcpStream,
    time::timeout,
};

use skep_guest::{
    Access, Obstacle,
    probe::{probe_configured, probe_through},
};

use super::Host;

/// Maximum length of the first line, in bytes; RFC 4253, section 4.2, allows 255 for the banner.
const LINE: u64 = 255;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ProbeResult {
    /// The banner of an sshd: `SSH-2.0-OpenSSH_9.2p1`.
    Banner(String),
    /// The first line of another server, or an empty string.
    NotSsh(String),
    /// The reason why there is no connection.
    Closed(String),
}

/// Checks a host's sshd on the same route as a login. `known_hosts` is the machine's pin, or empty for a new host.
pub(super) async fn probe_host(
    host: &Host,
    known_hosts: PathBuf,
    patience: Duration,
) -> ProbeResult {
    let access = Access {
        machine: host.address.to_string(),
        host: host.address.into(),
        port: host.ssh_port,
        user: host.user.clone(),
        jump: host.jump.clone(),
        key: PathBuf::new(),
        known_hosts,
        control: PathBuf::new(),
        engine: PathBuf::new(),
    };
    match probe_configured(&access).await {
        Some(Ok(())) => return ProbeResult::Banner("SSH-2.0".into()),
        Some(Err(obstacle)) => return ProbeResult::Closed(obstacle.to_string()),
        None => {}
    }
    match &host.jump {
        None => read_banner(host.sshd(), patience).await,
        Some(jump) => match probe_through(jump, host.sshd(), patience).await {
            Ok(banner) => ProbeResult::Banner(banner),
            Err(Obstacle::NotSsh(line)) => ProbeResult::NotSsh(line),
            Err(obstacle) => ProbeResult::Closed(format!("{obstacle}, through {jump}")),
        },
    }
}

/// Connects to `address` and reads the banner. `patience` limits each of the two steps.
async fn read_banner(address: SocketAddr, patience: Duration) -> ProbeResult {
    let stream = match timeout(patience, TcpStream::connect(address)).await {
        Err(_) => {
            return ProbeResult::Closed(format!("no answer within {} s", patience.as_secs_f32()));
        }
        Ok(Err(error)) => return ProbeResult::Closed(describe_error(&error)),
        Ok(Ok(stream)) => stream,
    };
    let mut line = Vec::new();
    let mut reader = BufReader::new(stream.take(LINE));
    // After a hangup or a timeout, only the received part counts.
    let _ = timeout(patience, reader.read_until(b'\n', &mut line)).await;
    let line = String::from_utf8_lossy(&line).trim().to_owned();
    if line.starts_with("SSH-2.0-") { ProbeResult::Banner(line) } else { ProbeResult::NotSsh(line) }
}

fn describe_error(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "TCP refused".into(),
        io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => "no route".into(),
        io::ErrorKind::TimedOut => "no answer".into(),
        _ => error.to_string(),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use tokio::{io::AsyncWriteExt, net::TcpListener};

    use super::*;

    /// Starts a server on loopback that sends `line` to each client.
    pub(in crate::ssh) async fn greeter(line: &'static [u8]) -> SocketAddr {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                // The client may hang up early.
                let _ = stream.write_all(line).await;
            }
        });
        address
    }

    /// Returns a loopback port on which no process listens. It remains bound, so that no other
    /// process can take it.
    pub(in crate::ssh) async fn closed() -> SocketAddr {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        std::mem::forget(socket);
        address
    }

    #[tokio::test]
    async fn only_a_banner_is_an_sshd() {
        let patience = Duration::from_secs(20);
        let ssh = greeter(b"SSH-2.0-OpenSSH_9.2\r\n").await;
        assert_eq!(
            read_banner(ssh, patience).await,
            ProbeResult::Banner("SSH-2.0-OpenSSH_9.2".into())
        );
        let web = greeter(b"HTTP/1.1 400 Bad Request\r\n").await;
        assert_eq!(
            read_banner(web, patience).await,
            ProbeResult::NotSsh("HTTP/1.1 400 Bad Request".into())
        );
        let silent = greeter(b"").await;
        assert_eq!(read_banner(silent, patience).await, ProbeResult::NotSsh(String::new()));
        assert_eq!(
            read_banner(closed().await, patience).await,
            ProbeResult::Closed("TCP refused".into())
        );
    }
}
