//! Forwarded ports: published ones at a machine's host address, and those of 127.0.0.1.

use std::{io, net::Ipv4Addr};

use skep_model::{Events, Port};

use super::{
    QemuDriver,
    addresses::{self, ALWAYS},
    failure::parse_forwards,
    monitor,
    power::{MachinePaths, port_error},
    signal,
};
use crate::{MachineError, localhost};

const ACTION: &str = "publish a port of";

impl QemuDriver {
    /// Forwards `ports` to a machine: now if it runs, and after each start.
    pub(super) async fn forward(
        &self,
        paths: &MachinePaths,
        ports: &[Port],
    ) -> Result<(), MachineError> {
        let mut record = paths.record()?;
        self.note_program(&paths.id, &paths.files.other(signal::SCRIPT))?;
        let host = addresses::host_address(self.cluster(&paths.id.cluster)?.host, record.address);
        let is_running = paths.process(ACTION).await?.is_some();
        // A running QEMU knows its forwarded ports. The record may lack some after an interrupted
        // command.
        let present = if is_running {
            parse_forwards(&run_hmp(paths, "info usernet".into()).await?, host)
        } else {
            record.publish.clone()
        };
        for &port in ports {
            check_port(paths, host, port, &present)?;
            if present.contains(&port) {
                continue;
            }
            if let Err(error) = addresses::is_free(host, port.host, port.protocol) {
                return Err(port_error(&self.host, paths, host, port, &error));
            }
        }
        for port in ports {
            if is_running && !present.contains(port) {
                let rule = addresses::format_forward(host, port);
                let said = run_hmp(paths, format!("hostfwd_add {} {rule}", monitor::OUTER)).await?;
                if !said.is_empty() {
                    let error = io::Error::other(said);
                    return Err(port_error(&self.host, paths, host, *port, &error));
                }
            }
            if !record.publish.contains(port) {
                record.publish.push(*port);
                paths.files.write(&record)?;
            }
        }
        Ok(())
    }

    /// Forwards the free ones among `ports` of 127.0.0.1 to a running machine, now and after each start.
    pub(super) async fn forward_from_localhost(
        &self,
        paths: &MachinePaths,
        ports: &[Port],
        events: &Events,
    ) -> Result<(), MachineError> {
        let mut record = paths.record()?;
        let present =
            parse_forwards(&run_hmp(paths, "info usernet".into()).await?, Ipv4Addr::LOCALHOST);
        for port in ports {
            if !record.at_localhost.contains(port) {
                record.at_localhost.push(*port);
                paths.files.write(&record)?;
            }
            if present.contains(port) || !localhost::can_publish(*port, events) {
                continue;
            }
            let rule = addresses::format_forward(Ipv4Addr::LOCALHOST, port);
            let said = run_hmp(paths, format!("hostfwd_add {} {rule}", monitor::OUTER)).await?;
            if !said.is_empty() {
                return Err(paths.id.refuse(ACTION, said));
            }
        }
        Ok(())
    }

    /// Returns the `ports` of 127.0.0.1 that a running machine was never given, or that were taken then and are free now.
    pub(super) fn list_unforwarded(
        paths: &MachinePaths,
        ports: &[Port],
    ) -> Result<Vec<Port>, MachineError> {
        let given = paths.record()?.at_localhost;
        let is_due = |port: &Port| !given.contains(port) || localhost::try_bind(*port).is_ok();
        Ok(ports.iter().copied().filter(is_due).collect())
    }

    /// Forwards a port of 127.0.0.1 to the same port of a machine, now if it runs, and after each
    /// start. Replaces the previous one; `None` only removes it.
    pub(super) async fn forward_loopback(
        &self,
        paths: &MachinePaths,
        port: Option<u16>,
    ) -> Result<(), MachineError> {
        let mut record = paths.record()?;
        let taken = port.map_or(Ok(()), |port| localhost::is_free(&paths.id, port));
        if record.localhost == port && (port.is_none() || taken.is_err()) {
            return Ok(());
        }
        taken?;
        if paths.process(ACTION).await?.is_some() {
            if let Some(port) = record.localhost.filter(|_| record.localhost != port) {
                let command = format!("hostfwd_remove {} tcp:127.0.0.1:{port}", monitor::OUTER);
                run_hmp(paths, command).await?;
            }
            if let Some(port) = port {
                let rule = addresses::forward_localhost(port);
                let said = run_hmp(paths, format!("hostfwd_add {} {rule}", monitor::OUTER)).await?;
                if !said.is_empty() {
                    return Err(paths.id.refuse(ACTION, said));
                }
            }
        }
        record.localhost = port;
        Ok(paths.files.write(&record)?)
    }
}

/// Returns the output of a command of QEMU's human monitor.
async fn run_hmp(paths: &MachinePaths, command: String) -> Result<String, MachineError> {
    let said = monitor::run_hmp(&paths.monitor, command).await;
    said.map(|said| said.trim().to_owned()).map_err(|error| paths.id.refuse(ACTION, error))
}

/// Refuses reserved ports, and those that are already forwarded to another port of the machine.
fn check_port(
    paths: &MachinePaths,
    host: Ipv4Addr,
    port: Port,
    present: &[Port],
) -> Result<(), MachineError> {
    let refuse = |reason: String| MachineError::Port {
        machine: paths.id.machine.clone(),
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
