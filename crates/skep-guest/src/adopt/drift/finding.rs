//! The changes of a host that concern skep, each with its repair.

use std::fmt;

use skep_model::Hint;

use crate::{
    GuestError, Obstacle,
    adopt::{Init, daemon::DAEMON},
    command::quote,
};

/// A difference between a host and what skep relies on. Its text follows the host's name.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finding {
    LoginRejected {
        user: String,
    },
    AccountExpired {
        user: String,
    },
    /// The login succeeds, and then runs no command.
    PasswordExpired {
        user: String,
    },
    /// Its node is ready, so the host is on.
    SshSilent {
        port: u16,
    },
    /// Its sshd turns this host away for a while.
    LoginBlocked,
    HostKeyChanged,
    /// `message` is that of `sudo`.
    SudoRefused {
        user: String,
        message: String,
    },

    /// The engine would refuse its `daemon.json` with this message.
    InvalidSettings {
        message: String,
    },
    /// `setting` includes its file.
    SwarmExcluded {
        setting: String,
    },
    /// The engine has ended for another reason.
    EngineFailed {
        message: String,
    },
    /// The engine uses the directory `data`, and its node is still in the default one.
    DataLeftBehind {
        data: String,
        init: Init,
    },
    /// The file system at `target` belongs below the engine's data.
    DiskUnmounted {
        target: String,
        init: Init,
    },
    NotStartedAtBoot,
    /// `daemon.json` has other values than skep has written.
    SettingsOverridden {
        keys: Vec<String>,
    },
    /// `setting` keeps the engine from writing its packet rules.
    RulesDisabled {
        setting: String,
        init: Init,
    },
    /// A file turns IP forwarding off.
    ForwardingDisabled {
        file: String,
    },
    /// `chain` is `inet TABLE CHAIN`.
    ForwardingDropped {
        chain: String,
    },
    ModuleDisabled {
        module: String,
        file: String,
    },
    /// Another program listens on a port of the proxy.
    PortTaken {
        port: u16,
    },

    Renamed {
        name: String,
    },
    ForwardingOff,
    /// An engine has ended while it removed overlay networks, which the next one cannot create (moby/libnetwork#1765).
    InterfacesLeft {
        names: Vec<String>,
    },
    EngineRemoved,
    FilesLost,
    SettingsLost {
        keys: Vec<String>,
    },
    /// skep has written options with which the engine has not started.
    SettingsUnfinished,
    RulesFlushed,
}

/// A repair of what is skep's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Repair {
    Name,
    Forwarding,
    Interfaces,
    /// Repeats the setup of the host, which installs the engine and writes skep's files.
    Setup,
    /// An engine only writes its packet rules at its start.
    Restart,
}

/// Who can undo a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Remedy {
    Skep(Repair),
    /// The host's admin, with this advice.
    Admin(String),
}

impl Finding {
    /// Returns the change that explains why `user` cannot run a command as root.
    pub fn of_error(error: &GuestError, user: &str) -> Option<Self> {
        let user = user.to_owned();
        match error {
            GuestError::Unreachable { obstacle: Obstacle::KeyRejected, .. } => {
                Some(Self::LoginRejected { user })
            }
            GuestError::Unreachable { obstacle: Obstacle::HostKeyDiffers, .. } => {
                Some(Self::HostKeyChanged)
            }
            GuestError::Unreachable { obstacle, .. } if obstacle.is_expiry() => {
                Some(Self::AccountExpired { user })
            }
            GuestError::Unreachable {
                address,
                obstacle: Obstacle::Refused | Obstacle::NoAnswer,
                ..
            } => Some(Self::SshSilent { port: address.port() }),
            GuestError::Unreachable { obstacle, .. } => {
                obstacle.is_penalty().then_some(Self::LoginBlocked)
            }
            GuestError::Failed { stderr, .. } if stderr.contains("Password change required") => {
                Some(Self::PasswordExpired { user })
            }
            GuestError::Failed { stderr, .. } => {
                // sudo still works if it cannot resolve the host's name.
                let mut lines = stderr.lines().filter(|line| !line.contains("unable to resolve"));
                let message = skep_pki::printable(lines.find(|line| line.contains("sudo"))?);
                Some(Self::SudoRefused { user, message })
            }
            _ => None,
        }
    }

    /// Returns how to undo it on the host `name`.
    pub fn remedy(&self, name: &str) -> Remedy {
        let run = |command: String| format!("run on {name}: {command}");
        let restart = |init: &Init| init.restart_command();
        Remedy::Admin(match self {
            Self::Renamed { .. } => return Remedy::Skep(Repair::Name),
            Self::ForwardingOff => return Remedy::Skep(Repair::Forwarding),
            Self::InterfacesLeft { .. } => return Remedy::Skep(Repair::Interfaces),
            Self::EngineRemoved
            | Self::FilesLost
            | Self::SettingsLost { .. }
            | Self::SettingsUnfinished => {
                return Remedy::Skep(Repair::Setup);
            }
            Self::RulesFlushed => return Remedy::Skep(Repair::Restart),
            Self::LoginRejected { .. } => format!(
                "authorize your key on {name}, or name another user in the cluster file or in ~/.ssh/config"
            ),
            Self::AccountExpired { user } => format!(
                "as root on {name}, run `chage -E -1 {user}`, or name another user in the cluster file or in ~/.ssh/config"
            ),
            Self::PasswordExpired { user } => format!("as root on {name}, run `passwd {user}`"),
            Self::SshSilent { .. } => {
                "name its new port in the cluster file or in ~/.ssh/config, or check its sshd and its firewall".into()
            }
            Self::LoginBlocked => "wait ten minutes at most, and run the command again".into(),
            Self::HostKeyChanged => Hint::PinNewHostKey.words().into(),
            Self::SudoRefused { user, message } if message.contains("have a tty") => format!(
                "as root on {name}, add the line `Defaults:{user} !requiretty` at the end of /etc/sudoers"
            ),
            Self::SudoRefused { user, .. } => format!(
                "as root on {name}, add the line `{user} ALL=(ALL) NOPASSWD: ALL` to a file in /etc/sudoers.d"
            ),
            Self::InvalidSettings { .. } => format!("correct that file on {name}"),
            Self::SwarmExcluded { .. } => format!("remove that setting on {name}"),
            Self::EngineFailed { .. } => format!("correct that on {name}, usually in {DAEMON}"),
            Self::DataLeftBehind { init, .. } => format!(
                "undo the change of `data-root` or `userns-remap` in {DAEMON}, and {}",
                run(restart(init))
            ),
            Self::DiskUnmounted { target, init } => {
                run(format!("sudo mount {} && {}", quote(target), restart(init)))
            }
            Self::NotStartedAtBoot => run("sudo systemctl enable docker".into()),
            Self::SettingsOverridden { .. } => format!(
                "remove those keys from that file on {name}, or give the node the same values in the cluster file"
            ),
            Self::RulesDisabled { init, .. } => {
                format!("remove that setting, and {}", run(restart(init)))
            }
            Self::ForwardingDisabled { file } => run(format!(
                "sudo sed -i '/^ *net.ipv4.*forward/s/= *0/= 1/' {} && sudo sysctl -w net.ipv4.ip_forward=1",
                quote(file)
            )),
            Self::ForwardingDropped { chain } => format!(
                "change that policy in /etc/nftables.conf, and {}",
                run(format!("sudo nft chain {chain} '{{ policy accept; }}'"))
            ),
            Self::ModuleDisabled { module, file } => {
                run(format!(r"sudo sed -i '/^install\s*{module}\s/d' {}", quote(file)))
            }
            Self::PortTaken { port } => {
                format!("stop and disable the program that `sudo ss -ltnp sport = {port}` shows on {name}")
            }
        })
    }

    /// Returns whether the host answers, but runs no command for skep.
    pub fn prevents_login(&self) -> bool {
        matches!(
            self,
            Self::LoginRejected { .. }
                | Self::AccountExpired { .. }
                | Self::PasswordExpired { .. }
                | Self::LoginBlocked
                | Self::HostKeyChanged
        )
    }

    /// Returns whether the engine will not start.
    pub fn prevents_start(&self) -> bool {
        matches!(self, Self::InvalidSettings { .. } | Self::SwarmExcluded { .. })
    }

    /// Returns whether the engine runs without its volumes and its node.
    pub fn hides_data(&self) -> bool {
        matches!(self, Self::DataLeftBehind { .. } | Self::DiskUnmounted { .. })
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |keys: &[String]| format!("`{}`", keys.join("`, `"));
        f.write_str(&match self {
            Self::LoginRejected { user } => format!("SSH login as {user} fails: key rejected"),
            Self::AccountExpired { user } => format!("the account of {user} has expired"),
            Self::PasswordExpired { user } => format!("the password of {user} has expired"),
            Self::SshSilent { port } => {
                format!("SSH does not respond on port {port}, but its node is ready")
            }
            Self::LoginBlocked => "its sshd blocks this computer after failed logins".into(),
            Self::HostKeyChanged => "its host key differs from the pinned one".into(),
            Self::SudoRefused { user, message } => format!("{user} cannot run commands as root ({message})"),
            Self::InvalidSettings { message } => {
                format!("its engine cannot start with {DAEMON}: {message}")
            }
            Self::SwarmExcluded { setting } => {
                format!("its engine cannot start as a node with {setting}")
            }
            Self::EngineFailed { message } => format!("its engine has failed to start: {message}"),
            Self::DataLeftBehind { data, .. } => {
                format!("its engine uses {data}, but its node and its volumes are in /var/lib/docker")
            }
            Self::DiskUnmounted { target, .. } => {
                format!("the disk for its engine's data is not mounted at {target}, although /etc/fstab lists it")
            }
            Self::NotStartedAtBoot => "docker.service does not start at boot".into(),
            Self::SettingsOverridden { keys } => {
                format!("{DAEMON} has other values for {} than skep has set", list(keys))
            }
            Self::RulesDisabled { setting, .. } => {
                format!("Docker's packet rules are missing because of {setting}")
            }
            Self::ForwardingDisabled { file } => {
                format!("{file} turns off net.ipv4.ip_forward, which containers need")
            }
            Self::ForwardingDropped { chain } => {
                format!("the nftables chain `{chain}` drops all traffic of containers")
            }
            Self::ModuleDisabled { module, file } => {
                format!("{file} disables the kernel module {module}, which Docker needs")
            }
            Self::PortTaken { port } => {
                format!("another program listens on port {port}, which the proxy needs")
            }
            Self::Renamed { name } => format!("its host name has changed to {name}"),
            Self::ForwardingOff => "IP forwarding is off".into(),
            Self::InterfacesLeft { names } => {
                format!("an earlier engine has left {}, so an overlay network cannot start", names.join(", "))
            }
            Self::EngineRemoved => "its engine is not installed".into(),
            Self::FilesLost => "skep's files in /etc are missing or out of date".into(),
            Self::SettingsLost { keys } => format!("{DAEMON} has lost {}", list(keys)),
            Self::SettingsUnfinished => "its engine has not started with skep's last options".into(),
            Self::RulesFlushed => "Docker's packet rules are missing".into(),
        })
    }
}
