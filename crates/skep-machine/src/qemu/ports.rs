//! Forwarded ports: published ones at a machine's host address, and one of 127.0.0.1.

use std::io;

use skep_model::Port;

use super::{
    QemuDriver,
    addresses::{self, ALWAYS},
    failure::parse_forwards,
    life::{Place, port_error},
    monitor, signal,
};
use crate::{MachineError, localhost};

const ACTION: &str = "publish a port of";

impl QemuDriver {
    /// Forwards `ports` to a machine: now if it runs, and after each start.
    pub(super) async fn forward(&self, place: &Place, ports: &[Port]) -> Result<(), MachineError> {
        let mut record = place.record()?;
        self.note_program(&place.id, &place.files.other(signal::SCRIPT))?;
        let host = addresses::host_address(self.cluster(&place.id.cluster)?.host, record.address);
        let is_running = place.process(ACTION)?.is_some();
        // A running QEMU knows its forwarded ports. The record may lack some after an interrupted
        // command.
        let present = if is_running {
            parse_forwards(&ask(place, "info usernet".into()).await?, host)
        } else {
            record.publish.clone()
        };
        for &port in ports {
            check(place, host, port, &present)?;
            if present.contains(&port) {
                continue;
            }
            if let Err(error) = addresses::is_free(host, port.host, port.protocol) {
                return Err(port_error(&self.host, place, host, port, &error));
            }
        }
        for port in ports {
            if is_running && !present.contains(port) {
                let rule = addresses::forward(host, port);
                let said = ask(place, format!("hostfwd_add {} {rule}", monitor::OUTER)).await?;
                if !said.is_empty() {
                    let error = io::Error::other(said);
                    return Err(port_error(&self.host, place, host, *port, &error));
                }
            }
            if !record.publish.contains(port) {
                record.publish.push(*port);
                place.files.write(&record)?;
            }
        }
        Ok(())
    }

    /// Forwards a port of 127.0.0.1 to the same port of a machine, now if it runs, and after each
    /// start. Replaces the previous one; `None` only removes it.
    pub(super) async fn forward_loopback(
        &self,
        place: &Place,
        port: Option<u16>,
    ) -> Result<(), MachineError> {
        let mut record = place.record()?;
        let taken = port.map_or(Ok(()), |port| localhost::is_free(&place.id, port));
        if record.localhost == port && (port.is_none() || taken.is_err()) {
            return Ok(());
        }
        taken?;
        if place.process(ACTION)?.is_some() {
            if let Some(port) = record.localhost.filter(|_| record.localhost != port) {
                let command = format!("hostfwd_remove {} tcp:127.0.0.1:{port}", monitor::OUTER);
                ask(place, command).await?;
            }
            if let Some(port) = port {
                let rule = addresses::forward_localhost(port);
                let said = ask(place, format!("hostfwd_add {} {rule}", monitor::OUTER)).await?;
                if !said.is_empty() {
                    return Err(place.id.refuse(ACTION, said));
                }
            }
        }
        record.localhost = port;
        Ok(place.files.write(&record)?)
    }
}

/// Returns the output of a command of QEMU's human monitor.
async fn ask(place: &Place, command: String) -> Result<String, MachineError> {
    let said = monitor::human(&place.monitor, command).await;
    said.map(|said| said.trim().to_owned()).map_err(|error| place.id.refuse(ACTION, error))
}

/// Refuses reserved ports, and those that are already forwarded to another port of the machine.
fn check(
    place: &Place,
    host: std::net::Ipv4Addr,
    port: Port,
    present: &[Port],
) -> Result<(), MachineError> {
    let refuse = |reason: String| MachineError::Port {
        machine: place.id.machine.clone(),
        address: host.into(),
        port,
        reason,
        free: addresses::free_instead(host, port),
    };
    if addresses::is_reserved(port.host, port.protocol) && !ALWAYS.contains(&port) {
        return Err(refuse("the machine's SSH server or engine uses it".into()));
    }
    let at_same = |other: &&Port| other.host == port.host && other.protocol == port.protocol;
    match present.iter().find(at_same) {
        Some(other) if other.machine != port.machine => {
            Err(refuse(format!("it is already forwarded to the machine's port {}", other.machine)))
        }
        _ => Ok(()),
    }
}
