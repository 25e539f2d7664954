//! Runs the stages of a replacement, with the operations that other changes have too.

use skep_access::{
    ClusterError,
    store::{
        locks,
        network::{NetworkSettings, PrivateAddresses},
    },
    team,
};
use skep_lifecycle::network::state::Upcoming;
use skep_recovery::replacement::{Replacement, Stage};

use super::Run;
use crate::{
    operation::{Operation, Order, Phase, list_recovery_phases},
    state::Script,
};

impl Run<'_> {
    pub(super) async fn replace_nodes(
        &self,
        replacement: &Replacement,
        stage: Stage,
    ) -> Result<(), ClusterError> {
        let executor = self.executor;
        let context = executor.context;
        let cluster = &executor.open_cluster()?;
        match stage {
            Stage::Machines => Box::pin(self.prepare_successors(replacement)).await,
            Stage::Data => Box::pin(replacement.supply_data(cluster, context)).await,
            Stage::Swarm => {
                // The firewall must admit the successors before they join.
                executor.try_to_update_firewall(Upcoming::default()).await?;
                let recovery = Box::pin(replacement.plan_recovery(cluster, context)).await?;
                let phases = recovery.map(list_recovery_phases).unwrap_or_default();
                executor.run_holding(&phases, super::HeldLocks::default(), self.observer).await
            }
            Stage::Handover => Box::pin(replacement.hand_over(cluster, context)).await,
            Stage::Retirement => {
                replacement.share_histories(cluster, context).await;
                let mut names = replacement.list_leaving();
                names.retain(|name| cluster.record().machine(name.as_str()).is_some());
                let removal = (!names.is_empty()).then_some(Operation::RemoveMachines {
                    names,
                    is_last: false,
                    is_forced: false,
                });
                self.run_nested(Phase::new(Order::Sequence, removal)).await
            }
            _ => {
                // A restored swarm may publish other ports, and the old machines lose their access.
                executor.try_to_update_firewall(Upcoming::default()).await?;
                if NetworkSettings::load(cluster.home(), &cluster.record().name)?.is_untested {
                    self.run_nested(Operation::ConfigureOverlay { replaces_ingress: false }.into())
                        .await?;
                }
                Box::pin(replacement.resume_services(cluster, context)).await
            }
        }
    }

    /// The locks are outputs, so that they last until the change ends.
    async fn prepare_successors(&self, replacement: &Replacement) -> Result<(), ClusterError> {
        let executor = self.executor;
        let (home, name) = executor.place()?;
        executor.add_output(locks::plan(home, name)?);
        replacement.prepare_machines(&executor.open_cluster()?, executor.context).await?;
        // If all hosts were lost, none has granted the lock so far.
        executor.add_output(team::lock_hosts(home, name, executor.context).await?);
        executor.add_output(replacement.report().clone());
        let cluster = executor.open_cluster()?;
        let spec = replacement.request().spec();
        let newcomers = replacement.list_newcomers();
        let scripts =
            spec.named().iter().filter(|node| newcomers.contains(&node.name)).filter_map(|node| {
                let path = node.script.as_ref()?;
                let text = spec.scripts.get(path)?.clone();
                let script = Script::new(path, &text);
                let has_run = cluster.record().machine(node.name.as_str())?.script.is_some();
                (!has_run).then(|| Operation::RunScript {
                    machine: node.name.clone(),
                    script,
                    text,
                })
            });
        self.run_nested(Phase::new(Order::Parallel, scripts)).await?;
        if !cluster.record().driver.is_public() || newcomers.is_empty() {
            return Ok(());
        }
        let mut settings = NetworkSettings::load(home, name)?;
        settings.is_untested |= settings.has_overlay_options();
        let mut addresses: PrivateAddresses = spec.private_addresses.clone();
        addresses.retain(|machine, _| newcomers.contains(machine));
        // It refuses an engine or a kernel that cannot exchange encrypted traffic with the others.
        self.run_nested(
            Operation::ConfigureNetwork {
                settings,
                addresses,
                newcomers,
                is_upkeep: false,
                encrypts_by_default: false,
            }
            .into(),
        )
        .await
    }
}
