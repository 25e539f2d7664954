//! Forwards ports of this host into a network that only a command reaches, such as that of an engine in a virtual
//! machine.
//!
//! A relay is an `ssh` in the background. It outlives this program, and ends with its command.

use std::{
    net::{Ipv4Addr, SocketAddrV4},
    path::PathBuf,
    time::Duration,
};

use openssh_mux_client::{Connection, ForwardType, Socket};
use skep_context::scaled;
use skep_process::Program;
use tokio_util::sync::CancellationToken;

use crate::{GuestError, command::quote, master};

/// Timeout for the command to start, and for the login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// A shell script for skep's guest system that serves one relay on its standard input and output. It listens on no
/// port, so the right to start it is the only credential.
pub const SERVER: &str = "mkdir -p /run/sshd && ssh-keygen -q -t ed25519 -N '' -f /run/key && passwd -qd docker >&2 \
    && exec /usr/sbin/sshd -i -f /dev/null -h /run/key -o PermitEmptyPasswords=yes -o LoginGraceTime=0";

/// A relay, whether it runs or not. Callers must not start or stop one concurrently.
#[derive(Debug, Clone)]
pub struct Relay {
    control: PathBuf,
}

impl Relay {
    /// Returns the relay with this control socket, which belongs in a directory of mode 0700.
    pub fn new(control: PathBuf) -> Self {
        Self { control }
    }

    /// Returns whether it runs.
    pub async fn is_running(&self) -> bool {
        master::query_pid(&self.control).await.is_some()
    }

    /// Starts it without forwarded ports. `command` connects its standard input and output to a [`SERVER`].
    ///
    /// # Errors
    /// [`GuestError::Ssh`], [`GuestError::Local`].
    pub async fn start(&self, command: &[String]) -> Result<(), GuestError> {
        master::remove_if_present(&self.control)?;
        let words: Vec<_> = command.iter().map(|word| quote(word)).collect();
        let escape = |text: &str| text.replace('%', "%%");
        let ssh = Program::new("ssh")
            .args(["-F", "none", "-f", "-N", "-T", "-oControlMaster=yes", "-oControlPersist=yes"])
            .args(["-S", &escape(&self.control.to_string_lossy())])
            .arg(format!("-oProxyCommand={}", escape(&words.join(" "))))
            // The command has authenticated both ends.
            .args(["-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null"])
            .args(["-oBatchMode=yes", "-oPreferredAuthentications=none", "-oLogLevel=error"])
            .args(["-oKexAlgorithms=curve25519-sha256", "-oCiphers=aes128-gcm@openssh.com"])
            .arg(format!("-oServerAliveInterval={}", scaled(LOGIN_TIMEOUT).as_secs()))
            .arg("docker@relay")
            // ssh passes the command to the user's shell, which may quote differently.
            .env("SHELL", "/bin/sh")
            .deadline(scaled(LOGIN_TIMEOUT));
        // Callers cancel by dropping the future.
        let started = ssh.run(&CancellationToken::new()).await;
        started.map(drop).map_err(|source| GuestError::Ssh { machine: "relay".into(), source })
    }

    /// Stops it, if it runs.
    ///
    /// # Errors
    /// [`GuestError::Local`].
    pub async fn stop(&self) -> Result<(), GuestError> {
        if let Some(process) = master::query_pid(&self.control).await {
            master::terminate_master(&self.control, process).await;
        }
        master::remove_if_present(&self.control)
    }

    /// Forwards a TCP port of 127.0.0.1 to `target`. Returns `false` if the port is unavailable.
    pub async fn forward(&self, port: u16, target: SocketAddrV4) -> bool {
        let Ok(mut relay) = Connection::connect(&self.control).await else { return false };
        let [from, to] = name_ends(port, target);
        relay.request_port_forward(ForwardType::Local, &from, &to).await.is_ok()
    }

    /// Closes such a port, if it is open.
    pub async fn close(&self, port: u16, target: SocketAddrV4) {
        let Ok(mut relay) = Connection::connect(&self.control).await else { return };
        let [from, to] = name_ends(port, target);
        let _ = relay.close_port_forward(ForwardType::Local, &from, &to).await;
    }
}

fn name_ends(port: u16, target: SocketAddrV4) -> [Socket<'static>; 2] {
    [SocketAddrV4::new(Ipv4Addr::LOCALHOST, port), target]
        .map(|end| Socket::TcpSocket { port: end.port().into(), host: end.ip().to_string().into() })
}
