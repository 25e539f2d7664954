//! Obstacles to a login, which a wait reports at its deadline.

use std::{fmt, io};

/// The text of [`Obstacle::Ssh`] for a revoked key.
const REVOKED: &str = "the host key is revoked";

/// The text of [`Obstacle::Ssh`] for a user whom PAM turns away.
const EXPIRED: &str = "the account has expired";

/// The furthest stage that a login has reached, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// The host is up, but the port is closed.
    Refused,
    /// No response to the connection attempt.
    NoAnswer,
    /// There is no route to the address.
    NoRoute,
    /// The connection failed for another reason. Contains the system's message.
    Connection(String),
    /// Connected, but the other side sent no banner, or closed the connection first.
    NoBanner,
    /// The server does not speak SSH, or rejects the connection. Contains its first line.
    NotSsh(String),
    /// The machine's host key differs from the pinned one.
    HostKeyDiffers,
    /// The `known_hosts` file has no key for the address.
    HostKeyUnknown,
    /// The private key is unusable. Contains ssh's message.
    KeyUnusable(String),
    /// The machine rejects the key.
    KeyRejected,
    /// `ssh` failed for another reason. Contains its message.
    Ssh(String),
}

impl Obstacle {
    /// The obstacle behind a failed connection attempt.
    pub(crate) fn from_connect(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Obstacle::Refused,
            io::ErrorKind::TimedOut => Obstacle::NoAnswer,
            io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => Obstacle::NoRoute,
            _ => Obstacle::Connection(error.to_string()),
        }
    }

    /// The obstacle behind `ssh`'s error output.
    pub(crate) fn from_ssh(stderr: &str) -> Self {
        let has = |text: &str| stderr.contains(text);
        let line = |text: &str| stderr.lines().find(|line| line.contains(text)).map(str::trim);
        // Check for an unreadable key first, because it also causes a rejected login.
        let unusable = ["Permissions 0", "Load key", "Identity file", "no such identity"];
        if let Some(text) = unusable.iter().find_map(|text| line(text)) {
            return Obstacle::KeyUnusable(text.to_owned());
        }
        if has("REVOKED HOST KEY") || has("revoked by file") {
            Obstacle::Ssh(REVOKED.into())
        } else if has("Your account has expired") {
            Obstacle::Ssh(EXPIRED.into())
        } else if has("IDENTIFICATION HAS CHANGED") {
            Obstacle::HostKeyDiffers
        } else if has("host key is known for") {
            Obstacle::HostKeyUnknown
        } else if has("Host key verification failed") {
            Obstacle::HostKeyDiffers
        } else if let Some(text) =
            line("Permission denied (").filter(|text| !text.contains("publickey"))
        {
            Obstacle::Ssh(text.to_owned())
        } else if has("Permission denied (") || has("Too many authentication failures") {
            Obstacle::KeyRejected
        } else if has("Connection refused") {
            Obstacle::Refused
        } else if has("timed out") {
            Obstacle::NoAnswer
        } else if has("No route to host") || has("Network is unreachable") {
            Obstacle::NoRoute
        } else {
            Self::quote_ssh(stderr)
        }
    }

    /// Returns the last line of `ssh`'s error output that names a cause.
    pub(crate) fn quote_ssh(stderr: &str) -> Self {
        let mut lines = stderr.lines().rev().map(str::trim).filter(|line| !line.is_empty());
        // These lines follow the message of a proxy or of the configuration's parser.
        let sequels = ["UNKNOWN port", "kex_exchange_identification", "bad configuration options"];
        let cause = lines.clone().find(|line| !sequels.iter().any(|text| line.contains(text)));
        let line = cause.or_else(|| lines.next()).unwrap_or("it exited without a message");
        Obstacle::Ssh(skep_pki::printable(line))
    }

    /// Returns whether another key or another user could succeed.
    pub(crate) fn is_about_identity(&self) -> bool {
        matches!(self, Obstacle::KeyRejected | Obstacle::KeyUnusable(_)) || self.is_expiry()
    }

    pub(crate) fn is_expiry(&self) -> bool {
        matches!(self, Obstacle::Ssh(text) if text == EXPIRED)
    }

    /// Returns whether the sshd blocks this host for a while after failed logins (`PerSourcePenalties` of OpenSSH 9.8).
    #[doc(hidden)]
    pub fn is_penalty(&self) -> bool {
        matches!(self, Obstacle::NotSsh(line) if line.starts_with("Not allowed at this time"))
    }

    /// Whether the obstacle is permanent until something is changed.
    pub(crate) fn is_final(&self) -> bool {
        match self {
            Obstacle::HostKeyDiffers | Obstacle::HostKeyUnknown | Obstacle::KeyUnusable(_) => true,
            Obstacle::Ssh(text) => text == REVOKED || text == EXPIRED,
            Obstacle::Refused
            | Obstacle::NoAnswer
            | Obstacle::NoRoute
            | Obstacle::Connection(_)
            | Obstacle::NoBanner
            | Obstacle::NotSsh(_)
            | Obstacle::KeyRejected => false,
        }
    }

    /// The fix.
    pub fn hint(&self) -> &'static str {
        match self {
            Obstacle::Refused => {
                "the machine's sshd is not running (yet), or a firewall rejects the connection"
            }
            Obstacle::NoAnswer => "the machine is off, or a firewall drops the packets",
            Obstacle::NoRoute => "the machine is off, or its network is unreachable from this host",
            Obstacle::Connection(_) => "check this host's network",
            Obstacle::NoBanner => "the machine is still starting, or another program uses the port",
            Obstacle::NotSsh(_) => {
                "another program uses the port, or the sshd blocks this host temporarily"
            }
            Obstacle::HostKeyDiffers => {
                "another machine responds at this address; if the machine was reinstalled, remove \
                 and recreate it"
            }
            Obstacle::HostKeyUnknown => "the machine's known_hosts file was changed or removed",
            Obstacle::KeyUnusable(_) => "the private key must be owned by you and have mode 0600",
            Obstacle::KeyRejected => {
                "the machine's authorized_keys lacks this key or has another owner, or the key needs `ssh-add`"
            }
            Obstacle::Ssh(text) if text == REVOKED => "give the host new keys, and pin them",
            Obstacle::Ssh(text) if text == EXPIRED => "ask the host's admin to extend it",
            Obstacle::Ssh(text) if text.contains("Permission denied (") => {
                "the host must accept a login without a password or a one-time code"
            }
            Obstacle::Ssh(_) => {
                "see sshd's log in the machine, and your SSH configuration for an existing host"
            }
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Refused => f.write_str("TCP refused"),
            Obstacle::NoAnswer => f.write_str("no response to TCP"),
            Obstacle::NoRoute => f.write_str("no route to the machine"),
            Obstacle::Connection(text) => write!(f, "TCP failed: {text}"),
            Obstacle::NoBanner => f.write_str("no SSH banner"),
            Obstacle::NotSsh(line) => write!(f, "no SSH banner but {line:?}"),
            Obstacle::HostKeyDiffers => f.write_str("host key differs from the pinned one"),
            Obstacle::HostKeyUnknown => f.write_str("no host key is pinned for the address"),
            Obstacle::KeyUnusable(text) => write!(f, "private key is unusable: {text}"),
            Obstacle::KeyRejected => f.write_str("key rejected"),
            Obstacle::Ssh(text) => write!(f, "ssh: {text}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_ssh_says_is_understood() {
        let cases = [
            (
                "@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @\nHost key verification failed.",
                Obstacle::HostKeyDiffers,
            ),
            (
                "No ED25519 host key is known for [127.0.0.1]:1 and you have requested strict checking.\r\nHost key verification failed.",
                Obstacle::HostKeyUnknown,
            ),
            ("docker@10.0.0.2: Permission denied (publickey).\r\n", Obstacle::KeyRejected),
            (
                "Permissions 0644 for '/k' are too open.\nLoad key \"/k\": bad permissions\ndocker@h: Permission denied (publickey).",
                Obstacle::KeyUnusable("Permissions 0644 for '/k' are too open.".into()),
            ),
            ("ssh: connect to host 10.0.0.2 port 22: Connection refused\r\n", Obstacle::Refused),
            ("ssh: connect to host 10.0.0.2 port 22: No route to host", Obstacle::NoRoute),
            ("Connection timed out during banner exchange", Obstacle::NoAnswer),
            (
                "kex_exchange_identification: x\r\nConnection closed by 10.0.0.2 port 22\r\n",
                Obstacle::Ssh("Connection closed by 10.0.0.2 port 22".into()),
            ),
            (
                "Your account has expired; please contact your system administrator.\nConnection closed by 10.0.0.2 port 22",
                Obstacle::Ssh(EXPIRED.into()),
            ),
            ("", Obstacle::Ssh("it exited without a message".into())),
        ];
        for (stderr, obstacle) in cases {
            assert_eq!(Obstacle::from_ssh(stderr), obstacle, "{stderr}");
        }
    }
}
