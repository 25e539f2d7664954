//! Published ports at this host's 127.0.0.1: rules of a machine's NAT card, which VirtualBox keeps.

use skep_context::Context;
use skep_model::Port;
use tokio_util::sync::CancellationToken;

use super::{VirtualBoxDriver, power::MachinePaths, program::Call};
use crate::{MachineError, localhost};

const ACTION: &str = "publish a port of";

impl VirtualBoxDriver {
    /// Forwards the free ones among `ports` of 127.0.0.1 to a running machine.
    pub(super) async fn forward_from_localhost(
        &self,
        paths: &MachinePaths,
        ports: &[Port],
        Context { events, cancel, .. }: Context<'_>,
    ) -> Result<(), MachineError> {
        let uuid = paths.record()?.uuid;
        for port in self.list_unforwarded(paths, ports, cancel).await? {
            // VirtualBox accepts a rule for a port that is taken, and forwards nothing.
            if localhost::can_publish(port, events) {
                self.vbox
                    .run(Call::new(["controlvm", &uuid, "natpf1", &format_rule(port)]), cancel)
                    .await
                    .map_err(|error| paths.refuse_vbox(ACTION, error))?;
            }
        }
        Ok(())
    }

    /// Returns the `ports` of 127.0.0.1 that are not forwarded to a machine.
    pub(super) async fn list_unforwarded(
        &self,
        paths: &MachinePaths,
        ports: &[Port],
        cancel: &CancellationToken,
    ) -> Result<Vec<Port>, MachineError> {
        let uuid = paths.record()?.uuid;
        let settings = self
            .vbox
            .run(Call::new(["showvminfo", &uuid, "--machinereadable"]), cancel)
            .await
            .map_err(|error| paths.refuse_vbox(ACTION, error))?;
        Ok(ports.iter().copied().filter(|port| !settings.contains(&format_rule(*port))).collect())
    }
}

fn format_rule(Port { host, machine, protocol }: Port) -> String {
    format!("skep-{protocol}-{host},{protocol},127.0.0.1,{host},,{machine}")
}
