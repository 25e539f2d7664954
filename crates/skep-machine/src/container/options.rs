//! Features of the `container` driver, which has no options, and its socket.

use std::path::PathBuf;

use skep_engine::EndpointError;

use crate::features::{Features, System};

/// The name of the check for IPVS.
pub const IPVS: &str = "IPVS in the kernel";

/// The name of the check for ESP, which only encrypted networks need.
pub const ESP: &str = "ESP in the kernel";

/// The Unix socket of the host's engine, or the reason why the configured engine cannot be used.
/// The driver returns that error only when it needs the engine.
pub type Socket = Result<PathBuf, EndpointError>;

pub(crate) const FEATURES: Features = Features {
    makes_machines: true,
    sizes_disks: false,
    forwards_ports: false,
    suspends: false,
    system: System::Skep,
};
