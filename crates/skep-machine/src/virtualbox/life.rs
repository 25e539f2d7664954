//! Starts and stops machines.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::try_join_all;
use skep_context::{Context, scaled};
use skep_model::{ClusterName, MachineState};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{
    VirtualBoxDriver,
    arguments::{forward, free_port, is_free, rejoin},
    parse::{self, Power, Vm},
    program::Call,
    record::{BOOT2DOCKER_ISO, Cluster, Machine},
};
use crate::{
    Built, Inventory, MachineError, MachineId, console,
    record::Wanted,
    shelf::Files,
    shutdown::await_shutdown,
    vbox_error::{Cause, VBoxError},
};

/// Interval between presses of the power button, which a guest ignores while it boots.
const PRESS: Duration = Duration::from_secs(5);
/// Interval between checks of a machine's state.
const POLL: Duration = Duration::from_millis(250);
/// Time limit for a change of state.
const SETTLE: Duration = Duration::from_secs(60);

/// A machine's name and the paths of its files.
#[derive(Debug, Clone)]
pub(super) struct Place {
    pub(super) id: MachineId,
    pub(super) files: Files,
}

impl Place {
    pub(super) fn refuse_vbox(&self, action: &'static str, error: VBoxError) -> MachineError {
        VirtualBoxDriver::refuse(&format!("{action} machine {}", self.id), error)
    }

    /// Reads the record of a machine that must exist and be complete.
    pub(super) fn record(&self) -> Result<Machine, MachineError> {
        let record = self.files.read()?.filter(|record: &Machine| record.wanted != Wanted::Made);
        record.ok_or_else(|| self.id.missing())
    }

    /// Records the requested power state before it is applied. A machine that was never started
    /// stays new when it is stopped: `create` may still replace its seed.
    fn note(&self, record: &mut Machine, wanted: Wanted) -> Result<(), MachineError> {
        if record.wanted != wanted && (record.wanted, wanted) != (Wanted::New, Wanted::Off) {
            record.wanted = wanted;
            self.files.write(record)?;
        }
        Ok(())
    }
}

pub(super) fn state_of(power: Power, wanted: Wanted) -> MachineState {
    match power {
        Power::Running | Power::Changing => MachineState::Running,
        // A start resumes it.
        Power::Saved => MachineState::Saved,
        Power::Off | Power::Paused => MachineState::Stopped,
        Power::Aborted if wanted == Wanted::Off => MachineState::Stopped,
        Power::Aborted | Power::Stuck | Power::Inaccessible => MachineState::Failed,
    }
}

impl VirtualBoxDriver {
    /// Returns all machines in VirtualBox, including those of other programs.
    pub(super) async fn vms(&self, cancel: &CancellationToken) -> Result<Vec<Vm>, VBoxError> {
        let text = self.vbox.run(Call::new(["list", "vms"]), cancel).await?;
        let all = parse::listed(&text).map(|uuid| self.vm(uuid, cancel));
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
        let uuids: Vec<&str> = text.lines().filter(is_named).flat_map(parse::listed).collect();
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
            vm.settings = parse::settings(&text).unwrap_or_default().to_owned();
        }
        Ok(Some(vm))
    }

    /// Returns a machine that must exist: it may have been removed in VirtualBox's window.
    async fn look(
        &self,
        place: &Place,
        record: &Machine,
        action: &'static str,
        cancel: &CancellationToken,
    ) -> Result<Vm, MachineError> {
        let found = self.vm(&record.uuid, cancel).await;
        found.map_err(|error| place.refuse_vbox(action, error))?.ok_or_else(|| place.id.missing())
    }

    /// Returns the same machine after a pending change of its state.
    async fn settled(
        &self,
        place: &Place,
        record: &Machine,
        action: &'static str,
        cancel: &CancellationToken,
    ) -> Result<Vm, MachineError> {
        let settled = async {
            loop {
                let vm = self.look(place, record, action, cancel).await?;
                if vm.power != Power::Changing {
                    return Ok(vm);
                }
                tokio::time::sleep(scaled(POLL)).await;
            }
        };
        let late =
            || place.id.refuse(action, "VirtualBox does not finish its current operation on it");
        tokio::time::timeout(scaled(SETTLE), settled).await.map_err(|_| late())?
    }

    /// Starts a machine, or resumes a paused one.
    pub(super) async fn power_on(
        &self,
        place: &Place,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        if cancel.is_cancelled() {
            return Err(MachineError::Cancelled);
        }
        let refuse = |error| place.refuse_vbox("start", error);
        let mut record = place.record()?;
        let vm = self.settled(place, &record, "start", cancel).await?;
        match vm.power {
            Power::Running => return place.note(&mut record, Wanted::On),
            Power::Paused => {
                place.note(&mut record, Wanted::On)?;
                let call = Call::new(["controlvm", &record.uuid, "resume"]);
                return self.vbox.run(call, cancel).await.map(drop).map_err(refuse);
            }
            Power::Inaccessible => {
                let reason = format!(
                    "VirtualBox cannot read its settings {}: remove and recreate the machine",
                    vm.settings
                );
                return Err(place.id.refuse("start", reason));
            }
            Power::Stuck => self.end(place, &record.uuid, "start", cancel).await?,
            Power::Off | Power::Saved | Power::Aborted | Power::Changing => {}
        }
        if !record.is_adopted {
            self.repair_machine(place, &mut record, &vm, cancel).await?;
        }
        let console = console::begin(&place.files.console());
        console.map_err(|error| place.id.refuse("start", error))?;
        place.note(&mut record, Wanted::On)?;
        let call = Call::new(["startvm", &record.uuid, "--type", &record.ui]).long();
        match self.vbox.run(call, cancel).await {
            Ok(_) => Ok(()),
            // Another command, or the user, may have started it.
            Err(error) if error.cause() == Some(Cause::Locked) => {
                let vm = self.look(place, &record, "start", cancel).await?;
                if vm.power == Power::Running { Ok(()) } else { Err(refuse(error)) }
            }
            Err(error) => Err(refuse(error)),
        }
    }

    /// Repairs outdated settings: the network, and the forwarded port if it is not free.
    async fn repair_machine(
        &self,
        place: &Place,
        record: &mut Machine,
        vm: &Vm,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let refuse = |error| place.refuse_vbox("start", error);
        let network = self.repair_network(&place.id.cluster, cancel).await?;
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
        let [delete, add] = forward(version, &record.uuid, port);
        // The rule may be missing.
        let _ = self.vbox.run(delete, cancel).await;
        self.vbox.run(add, cancel).await.map_err(refuse)?;
        record.ssh_port = (port != 0).then_some(port);
        Ok(place.files.write(record)?)
    }

    /// Shuts the guest down, or powers the machine off if that takes too long.
    pub(super) async fn power_off(
        &self,
        place: &Place,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        let cancel = context.cancel;
        let mut record = place.record()?;
        let vm = self.settled(place, &record, "stop", cancel).await?;
        place.note(&mut record, Wanted::Off)?;
        match vm.power {
            Power::Off | Power::Saved | Power::Aborted | Power::Inaccessible => return Ok(()),
            Power::Paused => {
                // A paused machine ignores the power button.
                let call = Call::new(["controlvm", &record.uuid, "resume"]);
                let _ = self.vbox.run(call, cancel).await;
            }
            // VirtualBox rejects its power button.
            Power::Stuck => return self.end(place, &record.uuid, "stop", cancel).await,
            Power::Running | Power::Changing => {}
        }
        let asked = self.ask_until_off(place, &record, cancel);
        match await_shutdown(&place.id.machine, context, asked).await {
            Some(done) => done,
            None => self.end(place, &record.uuid, "stop", cancel).await,
        }
    }

    /// Presses the power button repeatedly until the machine is off.
    async fn ask_until_off(
        &self,
        place: &Place,
        record: &Machine,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        loop {
            let call = Call::new(["controlvm", &record.uuid, "acpipowerbutton"]);
            if let Err(error) = self.vbox.run(call, cancel).await {
                // It may have stopped since the last check.
                let vm = self.look(place, record, "stop", cancel).await?;
                if vm.power.is_on() {
                    return Err(place.refuse_vbox("stop", error));
                }
            }
            let pressed = Instant::now();
            while pressed.elapsed() < scaled(PRESS) {
                let asked = Instant::now();
                let listed = self.list_running(cancel).await;
                if !listed.map_err(|error| place.refuse_vbox("stop", error))?.contains(&record.uuid)
                {
                    let power = self.look(place, record, "stop", cancel).await?.power;
                    if !power.is_on() && power != Power::Changing {
                        return Ok(());
                    }
                }
                // The guest needs the processors to shut down.
                tokio::time::sleep(scaled(POLL).max(2 * asked.elapsed())).await;
            }
        }
    }

    pub(super) async fn cut_off(
        &self,
        place: &Place,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let mut record = place.record()?;
        let vm = self.look(place, &record, "kill", cancel).await?;
        place.note(&mut record, Wanted::Off)?;
        if vm.power == Power::Saved {
            let call = Call::new(["discardstate", &record.uuid]);
            let discarded = self.vbox.run(call, cancel).await;
            return discarded.map(drop).map_err(|error| place.refuse_vbox("kill", error));
        }
        self.end(place, &record.uuid, "kill", cancel).await
    }

    /// Powers off the machine with a UUID. Succeeds if it does not run or exist.
    pub(super) async fn end(
        &self,
        place: &Place,
        uuid: &str,
        action: &'static str,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let refuse = |error| place.refuse_vbox(action, error);
        let ended = async {
            loop {
                let vm = self.vm(uuid, cancel).await.map_err(refuse)?;
                match vm.map(|vm| vm.power) {
                    Some(power) if power.is_on() => {
                        let call = Call::new(["controlvm", uuid, "poweroff"]);
                        if let Err(error) = self.vbox.run(call, cancel).await {
                            // It may have stopped since the last check.
                            let vm = self.vm(uuid, cancel).await.map_err(refuse)?;
                            if vm.is_some_and(|vm| vm.power.is_on()) {
                                return Err(refuse(error));
                            }
                        }
                    }
                    Some(Power::Changing) => tokio::time::sleep(scaled(POLL)).await,
                    _ => return Ok(()),
                }
            }
        };
        let late = || place.id.refuse(action, "VirtualBox does not power it off");
        tokio::time::timeout(scaled(SETTLE), ended).await.map_err(|_| late())?
    }

    /// Returns the machines of a cluster that VirtualBox still has, as they were created.
    pub(super) async fn look_through(
        &self,
        cluster: &ClusterName,
        cancel: &CancellationToken,
    ) -> Result<Option<Inventory>, MachineError> {
        let Some(network) = self.shelf.read_cluster::<Cluster>(cluster)? else { return Ok(None) };
        let mut machines = BTreeMap::new();
        for place in self.machines(cluster)? {
            let record = place.files.read::<Machine>()?;
            let Some(record) = record.filter(|record| record.wanted != Wanted::Made) else {
                continue;
            };
            if record.is_adopted || place.files.other(BOOT2DOCKER_ISO).exists() {
                let text =
                    "its options are only in the cluster's record, because it runs boot2docker";
                return Err(place.id.refuse("reconstruct", text));
            }
            let refuse = |error| place.refuse_vbox("inspect", error);
            if let Some(vm) = self.vm(&record.uuid, cancel).await.map_err(refuse)? {
                let (address, size) = (record.address, vm.size);
                machines.insert(place.id.machine, Built { address, size, mounts: Vec::new() });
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
        assert_eq!(state_of(Power::Aborted, Wanted::On), MachineState::Failed);
        assert_eq!(state_of(Power::Aborted, Wanted::Off), MachineState::Stopped);
        assert_eq!(state_of(Power::Paused, Wanted::On), MachineState::Stopped);
        assert_eq!(state_of(Power::Saved, Wanted::On), MachineState::Saved);
        assert_eq!(state_of(Power::Changing, Wanted::On), MachineState::Running);
        assert_eq!(state_of(Power::Stuck, Wanted::On), MachineState::Failed);
    }
}
