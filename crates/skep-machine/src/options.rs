//! The drivers, their options, and the features of their machines.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{
    MachineError, container::options as container, features::Features, none::options as none,
    qemu::options as qemu, ssh::options as ssh, virtualbox::options as virtualbox,
};

/// The name of a driver, as in commands, cluster files and records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DriverKind {
    Container,
    Qemu,
    Virtualbox,
    /// [`ssh`](mod@crate::ssh); docker-machine calls it `generic`.
    Ssh,
    None,
}

/// A driver with its options for a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DriverOptions {
    /// For [`container`](mod@crate::container), which has no options.
    Container,
    /// For [`qemu`](mod@crate::qemu). They apply to all machines of a cluster, and its record contains them.
    Qemu(qemu::Options),
    /// For [`virtualbox`](mod@crate::virtualbox). `None` stands for the default options, on a free network.
    Virtualbox(Option<Box<virtualbox::Options>>),
    /// For [`ssh`](mod@crate::ssh). Required to create a machine.
    Ssh(Option<ssh::Host>),
    /// For [`none`](mod@crate::none). Required to create a machine.
    None(Option<none::EngineUrl>),
}

impl DriverKind {
    /// Returns whether other users of this computer can read the traffic between its machines.
    pub fn has_open_network(self) -> bool {
        self == Self::Qemu
    }

    /// Returns whether strangers can reach its machines. They then need a firewall and public certificates, and publish
    /// no port that a Compose file binds to 127.0.0.1.
    pub fn is_public(self) -> bool {
        match self {
            Self::Ssh => true,
            Self::Container | Self::Qemu | Self::Virtualbox | Self::None => false,
        }
    }

    /// Returns whether several users and projects manage one of its clusters. The machines then keep the cluster's
    /// record and lock, and identify the cluster.
    pub fn is_shared(self) -> bool {
        match self {
            Self::Ssh => true,
            Self::Container | Self::Qemu | Self::Virtualbox | Self::None => false,
        }
    }

    /// Returns whether its machines are existing hosts with a login. skep configures and releases such a host, but
    /// never starts or deletes it.
    pub fn adopts_hosts(self) -> bool {
        match self {
            Self::Ssh => true,
            Self::Container | Self::Qemu | Self::Virtualbox | Self::None => false,
        }
    }

    /// Returns whether the memory and processors of existing machines can change.
    pub fn can_resize(self) -> bool {
        match self {
            DriverKind::Container | DriverKind::Qemu => true,
            DriverKind::Virtualbox | DriverKind::Ssh | DriverKind::None => false,
        }
    }

    /// Returns whether its machines can mount directories of this host.
    pub fn can_mount(self) -> bool {
        matches!(self, DriverKind::Container | DriverKind::Qemu)
    }

    /// Returns the features of machines with the driver's default options.
    pub fn features(self) -> Features {
        DriverOptions::from(self).features()
    }
}

impl DriverOptions {
    /// Returns the driver.
    pub fn kind(&self) -> DriverKind {
        match self {
            DriverOptions::Container => DriverKind::Container,
            DriverOptions::Qemu(_) => DriverKind::Qemu,
            DriverOptions::Virtualbox(_) => DriverKind::Virtualbox,
            DriverOptions::Ssh(_) => DriverKind::Ssh,
            DriverOptions::None(_) => DriverKind::None,
        }
    }

    /// Returns the login of an existing host.
    pub fn login(&self) -> Option<&ssh::Host> {
        match self {
            DriverOptions::Ssh(host) => host.as_ref(),
            _ => None,
        }
    }

    /// Returns the features of machines with these options.
    pub fn features(&self) -> Features {
        match self {
            DriverOptions::Container => container::FEATURES,
            DriverOptions::Qemu(_) => qemu::FEATURES,
            DriverOptions::Virtualbox(options) => virtualbox::machine_features(options.as_deref()),
            DriverOptions::Ssh(_) => ssh::FEATURES,
            DriverOptions::None(_) => none::FEATURES,
        }
    }
}

impl From<DriverKind> for DriverOptions {
    fn from(kind: DriverKind) -> Self {
        match kind {
            DriverKind::Container => DriverOptions::Container,
            DriverKind::Qemu => DriverOptions::Qemu(qemu::Options::default()),
            DriverKind::Virtualbox => DriverOptions::Virtualbox(None),
            DriverKind::Ssh => DriverOptions::Ssh(None),
            DriverKind::None => DriverOptions::None(None),
        }
    }
}

impl fmt::Display for DriverKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            DriverKind::Container => "container",
            DriverKind::Qemu => "qemu",
            DriverKind::Virtualbox => "virtualbox",
            DriverKind::Ssh => "ssh",
            DriverKind::None => "none",
        })
    }
}

impl FromStr for DriverKind {
    type Err = MachineError;

    fn from_str(text: &str) -> Result<Self, MachineError> {
        match text {
            "container" => Ok(DriverKind::Container),
            "qemu" => Ok(DriverKind::Qemu),
            "virtualbox" => Ok(DriverKind::Virtualbox),
            "ssh" | "generic" => Ok(DriverKind::Ssh),
            "none" => Ok(DriverKind::None),
            _ => Err(MachineError::UnknownDriver { name: text.into() }),
        }
    }
}
