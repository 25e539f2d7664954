//! Ports of this host's 127.0.0.1 that are forwarded to machines.

use std::{
    io,
    net::{Ipv4Addr, TcpListener, UdpSocket},
};

use skep_model::{Events, Port, Protocol};

use crate::{MachineError, MachineId};

/// Number of ports to try for a suggestion.
const TRIED: usize = 1000;

/// Checks whether a TCP port of 127.0.0.1 is free.
///
/// # Errors
/// [`MachineError::Localhost`], with the next free port.
pub(crate) fn is_free(id: &MachineId, port: u16) -> Result<(), MachineError> {
    let bind = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map(drop);
    bind(port).map_err(|error| MachineError::Localhost {
        machine: id.machine.clone(),
        port,
        reason: error.to_string(),
        free: (port.max(1023)..u16::MAX)
            .map(|port| port + 1)
            .take(TRIED)
            .find(|&port| bind(port).is_ok()),
    })
}

/// Checks whether the host's side of a port is free.
pub(crate) fn try_bind(port: Port) -> io::Result<()> {
    let address = (Ipv4Addr::LOCALHOST, port.host);
    match port.protocol {
        Protocol::Tcp => TcpListener::bind(address).map(drop),
        Protocol::Udp => UdpSocket::bind(address).map(drop),
    }
}

/// Returns whether a port can be published at 127.0.0.1, and warns if not.
pub(crate) fn can_publish(port: Port, events: &Events) -> bool {
    let warn = |error: &_| {
        events.warn("", format!("cannot publish port {} at 127.0.0.1: {error}", port.host));
    };
    try_bind(port).inspect_err(warn).is_ok()
}
