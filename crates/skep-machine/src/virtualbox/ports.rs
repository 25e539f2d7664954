//! Published ports at this host's 127.0.0.1: rules of a machine's NAT card, which VirtualBox keeps.

use skep_context::Context;
use skep_model::Port;

use super::{VirtualBoxDriver, power::MachinePaths, program::Call};
use crate::{MachineError, localhost};

impl VirtualBoxDriver {
    /// Forwards the free ones among `ports` of 127.0.0.1 to a running machine.
    pub(super) async fn forward_from_localhost(
        &self,
        paths: &MachinePaths,
        ports: &[Port],
        Context { events, cancel, .. }: Context<'_>,
    ) -> Result<(), MachineError> {
        let uuid = paths.record()?.uuid;
        let refuse = |error| paths.refuse_vbox("publish a port of", error);
        let settings = self
            .vbox
            .run(Call::new(["showvminfo", &uuid, "--machinereadable"]), cancel)
            .await
            .map_err(refuse)?;
        for port @ Port { host, machine, protocol } in ports {
            let rule = format!("skep-{protocol}-{host},{protocol},127.0.0.1,{host},,{machine}");
            // VirtualBox accepts a rule for a port that is taken, and forwards nothing.
            if !settings.contains(&rule) && localhost::can_publish(*port, events) {
                self.vbox
                    .run(Call::new(["controlvm", &uuid, "natpf1", &rule]), cancel)
                    .await
                    .map_err(refuse)?;
            }
        }
        Ok(())
    }
}
