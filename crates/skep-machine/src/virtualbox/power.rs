//! Starts and stops machines.

use std::{collections::BTreeMap, ops::ControlFlow, time::Duration};

use futures_util::future::try_join_all;
use skep_context::{Context, break_if, deadline_after, poll_for, scaled};
use skep_model::{ClusterName, MachineState};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{
    VirtualBoxDriver,
    arguments::{free_port, is_free, rejoin, replace_ssh_forward},
    parse::{self, Power, Vm},
    program::Call,
    record::{BOOT2DOCKER_ISO, Cluster, Machine},
};
use crate::{
    Built, Inventory, MachineError, MachineId, console,
    record::DesiredPower,
    shutdown::await_shutdown,
    storage::MachineFiles,
    vbox_error::{Cause, VBoxError},
};

/// Interval between presses of the power button, which a guest ignores while it boots.
const POWER_BUTTON_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between checks of a machine's state.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time limit for a change of state.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// A machine's name and the paths of its files.
#[derive(Debug, Clone)]
pub(super) struct MachinePaths {
    pub(super) id: MachineId,
    pub(super) files: MachineFiles,
}

impl MachinePaths {
    pub(super) fn refuse_vbox(&self, action: &'static str, error: VBoxError) -> MachineError {
        VirtualBoxDriver::refuse(&format!("{action} machine {}", self.id), error)
    }

    /// Reads the record of a machine that must exist and be complete.
    pub(super) fn record(&self) -> Result<Machine, MachineError> {
        let record =
            self.files.read()?.filter(|record: &Machine| record.wanted != DesiredPower::Made);
        record.ok_or_else(|| self.id.missing())
    }

    /// Records the requested power state before it is applied. A machine that was never started
    /// stays new when it is stopped: `create` may still replace its seed.
    fn record_desired_power(
        &self,
        record: &mut Machine,
        wanted: DesiredPower,
    ) -> Result<(), MachineError> {
        if record.wanted != wanted
            && (record.wanted, wanted) != (DesiredPower::New, DesiredPower::Off)
        {
            record.wanted = wanted;
            self.files.write(record)?;
        }
        Ok(())
    }
}

pub(super) fn state_of(power: Power, wanted: DesiredPower) -> MachineState {
    match power {
        Power::Running | Power::Changing => MachineState::Running,
        // A start resumes it.
        Power::Saved => MachineState::Saved,
        Power::Off | Power::Paused => MachineState::Stopped,
        Power::Aborted if wanted == DesiredPower::Off => MachineState::Stopped,
        Power::Aborted | Power::Stuck | Power::Inaccessible => MachineState::Failed,
    }
}

impl VirtualBoxDriver {
    /// Returns all machines in VirtualBox, including those of other programs.
    pub(super) async fn vms(&self, cancel: &CancellationToken) -> Result<Vec<Vm>, VBoxError> {
        let text = self.vbox.run(Call::new(["list", "vms"]), cancel).await?;
        let all = parse::listed_uuids(&text).map(|uuid| self.vm(uuid, cancel));
        // One may have been removed in the meantime.
        Ok(try_join_all(all).await?.into_iter().flatten().collect())
    }

    /// Returns the machines with one of these names, and those whose name VirtualBox cannot read.
    pub(super) async fn vms_named(
        &self,
        names: &[String],
        cancel: &CancellationToken,
    ) -> Result<Vec<Vm>, VBoxError> {
        let text = self.vbox.run(Call::new(["list", "vms"]), cancel).await?;
        let is_named = |line: &&str| {
            line.starts_with("\"<")
                || names.iter().any(|name| line.starts_with(&format!("\"{name}\"")))
        };
        let uuids: Vec<&str> =
            text.lines().filter(is_named).flat_map(parse::listed_uuids).collect();
        let all = try_join_all(uuids.into_iter().map(|uuid| self.vm(uuid, cancel))).await?;
        Ok(all.into_iter().flatten().collect())
    }

    /// Finds a machine by its UUID or name.
    pub(super) async fn vm(
        &self,
        which: &str,
        cancel: &CancellationToken,
    ) -> Result<Option<Vm>, VBoxError> {
        let call = Call::new(["showvminfo", which, "--machinereadable"]);
        let found = match self.vbox.run(call, cancel).await {
            Ok(text) => parse::showvminfo(&text),
            Err(error) if error.cause() == Some(Cause::NoSuchMachine) => return Ok(None),
            Err(error) => return Err(error),
        };
        let Some(mut vm) = found else { return Err(VBoxError::unclear(which)) };
        if vm.power == Power::Inaccessible {
            let text = self.vbox.run(Call::new(["showvminfo", which]), cancel).await?;
            vm.settings = parse::settings_file(&text).unwrap_or_default().to_owned();
        }
        Ok(Some(vm))
    }

    /// Returns a machine that must exist: it may have been removed in VirtualBox's window.
    async fn require_vm(
        &self,
        paths: &MachinePaths,
        record: &Machine,
        action: &'static str,
        cancel: &CancellationToken,
    ) -> Result<Vm, MachineError> {
        let found = self.vm(&record.uuid, cancel).await;
        found.map_err(|error| paths.refuse_vbox(action, error))?.ok_or_else(|| paths.id.missing())
    }

    /// Returns the same machine after a pending change of its state.
    async fn wait_until_settled(
        &self,
        paths: &MachinePaths,
        record: &Machine,
        action: &'static str,
        cancel: &CancellationToken,
    ) -> Result<Vm, MachineError> {
        let end = deadline_after(scaled(SETTLE_TIMEOUT));
        let polled = poll_for("a settled machine", cancel, POLL_INTERVAL, end, || async {
            let vm = self.require_vm(paths, record, action, cancel).await?;
            Ok::<_, MachineError>(match vm.power {
                Power::Changing => {
                    ControlFlow::Continue("VirtualBox does not finish its current operation on it")
                }
                _ => ControlFlow::Break(vm),
            })
        });
        polled.await?.met().map_err(|reason| paths.id.refuse(action, reason))
    }

    /// Starts a machine, or resumes a paused one.
    pub(super) async fn power_on(
        &self,
        paths: &MachinePaths,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        if cancel.is_cancelled() {
            return Err(MachineError::Cancelled);
        }
        let refuse = |error| paths.refuse_vbox("start", error);
        let mut record = paths.record()?;
        let vm = self.wait_until_settled(paths, &record, "start", cancel).await?;
        match vm.power {
            Power::Running => return paths.record_desired_power(&mut record, DesiredPower::On),
            Power::Paused => {
                paths.record_desired_power(&mut record, DesiredPower::On)?;
                let call = Call::new(["controlvm", &record.uuid, "resume"]);
                return self.vbox.run(call, cancel).await.map(drop).map_err(refuse);
            }
            Power::Inaccessible => {
                let reason = format!(
                    "VirtualBox cannot read its settings {}: remove and recreate the machine",
                    vm.settings
                );
                return Err(paths.id.refuse("start", reason));
            }
            Power::Stuck => self.power_off_vm(paths, &record.uuid, "start", cancel).await?,
            Power::Off | Power::Saved | Power::Aborted | Power::Changing => {}
        }
        if !record.is_adopted {
            self.repair_machine(paths, &mut record, &vm, cancel).await?;
        }
        let console = console::truncate_for_start(&paths.files.console());
        console.map_err(|error| paths.id.refuse("start", error))?;
        paths.record_desired_power(&mut record, DesiredPower::On)?;
        let call = Call::new(["startvm", &record.uuid, "--type", &record.ui]).long();
        match self.vbox.run(call, cancel).await {
            Ok(_) => Ok(()),
            // Another command, or the user, may have started it.
            Err(error) if error.cause() == Some(Cause::Locked) => {
                let vm = self.require_vm(paths, &record, "start", cancel).await?;
                if vm.power == Power::Running { Ok(()) } else { Err(refuse(error)) }
            }
            Err(error) => Err(refuse(error)),
        }
    }

    /// Repairs outdated settings: the network, and the forwarded port if it is not free.
    async fn repair_machine(
        &self,
        paths: &MachinePaths,
        record: &mut Machine,
        vm: &Vm,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let refuse = |error| paths.refuse_vbox("start", error);
        let network = self.repair_network(&paths.id.cluster, cancel).await?;
        if vm.power == Power::Saved {
            // VirtualBox cannot change it before it has resumed.
            return Ok(());
        }
        let version = self.vbox.find(cancel).await.map_err(refuse)?.version;
        if vm.host_only.as_deref() != Some(network.wire.name()) {
            let call = rejoin(version, &record.uuid, &network.wire);
            self.vbox.run(call, cancel).await.map_err(refuse)?;
        }
        if record.ssh_port.is_none_or(is_free) {
            return Ok(());
        }
        let port = free_port();
        let [delete, add] = replace_ssh_forward(version, &record.uuid, port);
        // The rule may be missing.
        let _ = self.vbox.run(delete, cancel).await;
        self.vbox.run(add, cancel).await.map_err(refuse)?;
        record.ssh_port = (port != 0).then_some(port);
        Ok(paths.files.write(record)?)
    }

    /// Shuts the guest down, or powers the machine off if that takes too long.
    pub(super) async fn power_off(
        &self,
        paths: &MachinePaths,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        let cancel = context.cancel;
        let mut record = paths.record()?;
        let vm = self.wait_until_settled(paths, &record, "stop", cancel).await?;
        paths.record_desired_power(&mut record, DesiredPower::Off)?;
        match vm.power {
            Power::Off | Power::Saved | Power::Aborted | Power::Inaccessible => return Ok(()),
            Power::Paused => {
                // A paused machine ignores the power button.
                let call = Call::new(["controlvm", &record.uuid, "resume"]);
                let _ = self.vbox.run(call, cancel).await;
            }
            // VirtualBox rejects its power button.
            Power::Stuck => return self.power_off_vm(paths, &record.uuid, "stop", cancel).await,
            Power::Running | Power::Changing => {}
        }
        let asked = self.press_power_until_off(paths, &record, cancel);
        match await_shutdown(&paths.id.machine, context, asked).await {
            Some(done) => done,
            None => self.power_off_vm(paths, &record.uuid, "stop", cancel).await,
        }
    }

    /// Presses the power button repeatedly until the machine is off.
    async fn press_power_until_off(
        &self,
        paths: &MachinePaths,
        record: &Machine,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        loop {
            let asked = Instant::now();
            let call = Call::new(["controlvm", &record.uuid, "acpipowerbutton"]);
            if let Err(error) = self.vbox.run(call, cancel).await {
                // It may have stopped since the last check.
                let vm = self.require_vm(paths, record, "stop", cancel).await?;
                if vm.power.is_on() {
                    return Err(paths.refuse_vbox("stop", error));
                }
            }
            // The guest needs the processors to shut down, so a slow VirtualBox is asked less often.
            let interval = POLL_INTERVAL.max(2 * asked.elapsed());
            let end = deadline_after(scaled(POWER_BUTTON_INTERVAL));
            let polled = poll_for("a shutdown", cancel, interval, end, || async {
                let listed = self.list_running(cancel).await;
                if listed.map_err(|error| paths.refuse_vbox("stop", error))?.contains(&record.uuid)
                {
                    return Ok(ControlFlow::Continue(()));
                }
                let power = self.require_vm(paths, record, "stop", cancel).await?.power;
                Ok::<_, MachineError>(break_if(!power.is_on() && power != Power::Changing))
            });
            if polled.await?.met().is_ok() {
                return Ok(());
            }
        }
    }

    pub(super) async fn force_off(
        &self,
        paths: &MachinePaths,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let mut record = paths.record()?;
        let vm = self.require_vm(paths, &record, "kill", cancel).await?;
        paths.record_desired_power(&mut record, DesiredPower::Off)?;
        if vm.power == Power::Saved {
            let call = Call::new(["discardstate", &record.uuid]);
            let discarded = self.vbox.run(call, cancel).await;
            return discarded.map(drop).map_err(|error| paths.refuse_vbox("kill", error));
        }
        self.power_off_vm(paths, &record.uuid, "kill", cancel).await
    }

    /// Powers off the machine with a UUID. Succeeds if it does not run or exist.
    pub(super) async fn power_off_vm(
        &self,
        paths: &MachinePaths,
        uuid: &str,
        action: &'static str,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let refuse = |error| paths.refuse_vbox(action, error);
        let read_power = || async {
            self.vm(uuid, cancel).await.map(|vm| vm.map(|vm| vm.power)).map_err(refuse)
        };
        let end = deadline_after(scaled(SETTLE_TIMEOUT));
        let polled = poll_for("a machine without power", cancel, POLL_INTERVAL, end, || async {
            let mut power = read_power().await?;
            if power.is_some_and(|power| power.is_on()) {
                let cut = self.vbox.run(Call::new(["controlvm", uuid, "poweroff"]), cancel).await;
                power = read_power().await?;
                // The call also fails for a machine that has stopped since the last check.
                if power.is_some_and(|power| power.is_on()) {
                    cut.map_err(refuse)?;
                }
            }
            Ok::<_, MachineError>(break_if(
                power.is_none_or(|power| !power.is_on() && power != Power::Changing),
            ))
        });
        polled
            .await?
            .met()
            .map_err(|()| paths.id.refuse(action, "VirtualBox does not power it off"))
    }

    /// Returns the machines of a cluster that VirtualBox still has, as they were created.
    pub(super) async fn read_inventory(
        &self,
        cluster: &ClusterName,
        cancel: &CancellationToken,
    ) -> Result<Option<Inventory>, MachineError> {
        let Some(network) = self.storage.read_cluster::<Cluster>(cluster)? else { return Ok(None) };
        let mut machines = BTreeMap::new();
        for paths in self.machines(cluster)? {
            let record = paths.files.read::<Machine>()?;
            let Some(record) = record.filter(|record| record.wanted != DesiredPower::Made) else {
                continue;
            };
            if record.is_adopted || paths.files.other(BOOT2DOCKER_ISO).exists() {
                let text =
                    "its options are only in the cluster's record, because it runs boot2docker";
                return Err(paths.id.refuse("reconstruct", text));
            }
            let refuse = |error| paths.refuse_vbox("inspect", error);
            if let Some(vm) = self.vm(&record.uuid, cancel).await.map_err(refuse)? {
                let (address, size) = (record.address, vm.size);
                machines.insert(paths.id.machine, Built { address, size, mounts: Vec::new() });
            }
        }
        let found = Inventory { subnet: network.subnet, publish: Vec::new(), machines };
        Ok(Some(found).filter(|found| !found.machines.is_empty()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_ended_by_itself_has_failed() {
        assert_eq!(state_of(Power::Aborted, DesiredPower::On), MachineState::Failed);
        assert_eq!(state_of(Power::Aborted, DesiredPower::Off), MachineState::Stopped);
        assert_eq!(state_of(Power::Paused, DesiredPower::On), MachineState::Stopped);
        assert_eq!(state_of(Power::Saved, DesiredPower::On), MachineState::Saved);
        assert_eq!(state_of(Power::Changing, DesiredPower::On), MachineState::Running);
        assert_eq!(state_of(Power::Stuck, DesiredPower::On), MachineState::Failed);
    }
}
