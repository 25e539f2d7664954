//! Operations on one machine that consist of several others, and scripts.

use std::time::Duration;

use skep_access::{Cluster, ClusterError, MachineRecord, store::edit::update_record};
use skep_context::{Context, scaled};
use skep_deploy::{
    images::{ImageCopy, copy_image, plan_copies_for_services},
    node_program::equip_machines,
};
use skep_guest::Command;
use skep_lifecycle::{
    machines::{
        NewMachine,
        create::create,
        provision::{is_down, machine_plan, revive_engine},
        switch::{Power, switch_and_check},
    },
    restarts::RestartOptions,
};
use skep_machine::{MachinePlan, Work};
use skep_model::{Advice, MachineName, MachineState, Mount, Reason, Size};
use skep_service::{Services, api::Id};
use skep_store::Journal;

use super::Run;
use crate::{
    operation::{Operation, Order, Phase},
    state::Script,
};

/// The time limit for logging in to a machine whose engine does not respond.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(15);

/// Saves a script from standard input and runs it, in any language.
const RUN: &str = r#"
umask 077
directory=$(mktemp -d)
trap 'rm -rf -- "$directory"' EXIT
cat >"$directory/$1"
chmod 700 "$directory/$1"
umask 022
cd /
"$directory/$1"
"#;

impl Run<'_> {
    pub(super) async fn create_machine(&self, new: &NewMachine) -> Result<Cluster, ClusterError> {
        let home = self.executor.place()?.0;
        let context = self.executor.context;
        let cluster = Box::pin(create(home, new.clone(), &self.executor.on_stage, context)).await?;
        let copies =
            match plan_copies_for_services(&cluster, std::slice::from_ref(&new.name), &[], context)
                .await
            {
                Err(error) if error.is_cancelled() => return Err(error),
                Err(ClusterError::NoManager { .. }) => Vec::new(),
                // The machine is usable without them.
                Err(error) => {
                    let text = format!("images that services use cannot be copied: {error}");
                    context.events.warn("", Reason::about(text, &error));
                    Vec::new()
                }
                Ok(copies) => copies,
            };
        Box::pin(equip_machines(&cluster, std::slice::from_ref(&new.name), context)).await;
        for ImageCopy { image, from, to } in copies {
            copy_image(&cluster, &image, &from, &to, true, context).await?;
        }
        Ok(cluster)
    }

    /// Restarts an engine that does not respond, or a machine that accepts no login and is down for its swarm.
    pub(super) async fn revive(&self, name: &MachineName) -> Result<(), ClusterError> {
        let cluster = self.executor.open_cluster()?;
        let context = self.executor.context;
        let machine = cluster.machine(name.as_str())?;
        let guest =
            tokio::time::timeout(scaled(LOGIN_TIMEOUT), cluster.guest(machine, context.cancel))
                .await;
        if guest.is_ok_and(|guest| guest.is_ok()) {
            return revive_engine(&cluster, machine, context).await;
        }
        // If only this host cannot reach the machine, its tasks still run.
        if is_down(&cluster, machine, context.cancel).await {
            return self.restart(name, false).await;
        }
        let text = "SSH login fails, but the swarm does not report it as down: left unchanged";
        context.events.warn(name, Reason::new(text, Advice::RestartMachine(name.clone())));
        Ok(())
    }

    async fn restart(&self, machine: &MachineName, drain: bool) -> Result<(), ClusterError> {
        let machine = machine.clone();
        let from = MachineState::Running;
        let restart = Operation::Power { machine, power: Power::Again, from, is_last: false };
        self.run_nested(Phase::new(
            Order::Rolling(RestartOptions { drain, certain: true }),
            [restart],
        ))
        .await
    }

    /// Changes the size of a machine, which is drained first if it must be restarted.
    pub(super) async fn resize(&self, name: &MachineName, to: Size) -> Result<(), ClusterError> {
        let cluster = self.executor.open_cluster()?;
        let context = self.executor.context;
        let home = cluster.home();
        let record = cluster.record();
        let machine = cluster.machine(name.as_str())?;
        if home.provider(record.driver).resize(&cluster.id(machine), to, context).await? {
            self.restart(name, can_drain(&cluster, machine, context).await).await?;
        }
        // Recorded last, so that an interrupted change is repeated.
        update_record(home, &record.name, context, |record| {
            let own = record.machines.iter_mut().find(|own| own.name == *name);
            own.into_iter().for_each(|own| own.size = to);
        })
        .await
    }

    pub(super) async fn remount(
        &self,
        name: &MachineName,
        mounts: &[Mount],
    ) -> Result<(), ClusterError> {
        let cluster = self.executor.open_cluster()?;
        let context = self.executor.context;
        let home = cluster.home();
        let record = cluster.record();
        let machine = cluster.machine(name.as_str())?;
        let plan = MachinePlan {
            mounts: mounts.to_vec(),
            ..machine_plan(&cluster, machine, &home.authority()?)?
        };
        let journal = Journal::open(&home.layout().cluster(&record.name).journal())?;
        switch_and_check(&cluster, name, Power::Off, MachineState::Running, context).await?;
        let driver = home.provider(record.driver);
        let step = context.events.step(name, "changing its mounts");
        step.end_with(driver.remount(&plan, Work { journal: &journal, context }).await)?;
        update_record(home, &record.name, context, |record| {
            let own = record.machines.iter_mut().find(|own| own.name == *name);
            own.into_iter().for_each(|own| own.mounts = Some(mounts.to_vec()));
        })
        .await?;
        switch_and_check(&cluster, name, Power::On, MachineState::Stopped, context).await
    }

    /// Runs a script, and records that it has finished.
    pub(super) async fn run_script(
        &self,
        name: &MachineName,
        script: &Script,
        text: &[u8],
    ) -> Result<(), ClusterError> {
        let cluster = self.executor.open_cluster()?;
        let context = self.executor.context;
        let guest = cluster.guest(cluster.machine(name.as_str())?, context.cancel).await?;
        let what = format!("running {}", script.name);
        let step = context.events.step(name, what.as_str());
        // With Windows line endings the kernel looks for the interpreter `/bin/sh\r`.
        let text = skep_read::plain(text.to_vec());
        let command = Command::script(what, RUN).arg(&script.name).stdin(text).as_root();
        let command = command.exact_deadline(context.timeout);
        let ran = guest.run_with(&command, context.cancel, |line| step.show_output(line)).await;
        step.end_with(ran)?;
        update_record(cluster.home(), &cluster.record().name, context, |record| {
            let own = record.machines.iter_mut().find(|own| own.name == *name);
            own.into_iter().for_each(|own| own.script = Some(script.digest.clone()));
        })
        .await
    }
}

/// Returns whether other nodes can take all tasks of a machine. Otherwise they start again with the machine, such as
/// those of a database with a local volume.
async fn can_drain(cluster: &Cluster, machine: &MachineRecord, context: Context<'_>) -> bool {
    // If that is unknown, the tasks stay with their data.
    let planned = async {
        let (engine, _) = cluster.manager(context.cancel).await.ok()?;
        let node = Id::new(machine.node.as_ref()?.as_str());
        let planned = Services::new(&engine).before_drain(&[node], context.cancel).await;
        Some(planned.ok()?.0.unplaceable.is_empty())
    };
    planned.await.unwrap_or(false)
}
