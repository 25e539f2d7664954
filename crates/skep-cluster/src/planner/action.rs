//! Plans of commands that name an action instead of a desired state, such as a restart.

use skep_context::Context;
use skep_model::{ClusterName, MachineName, MachineState};
use skep_service::drain::DrainPlan;

use super::step::{DELETES_DISK, MOVES_TASKS};
use crate::{
    Cluster, ClusterError, MachineRecord,
    guard::{Cleared, Loss, guard},
    images::plan_for_drain,
    machines::{
        power::Power,
        standby::{Rest, can_rest},
    },
    state::status::states,
};

/// An action on existing machines. [`change::machines`](crate::change::machines()) runs it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MachineAction {
    Power(Power),
    Provision,
    Upgrade,
    /// With `client`, the store's client certificate is replaced as well.
    RenewCertificates {
        client: bool,
    },
    Remove,
}

/// An action on all machines of a cluster, which needs no quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterAction {
    Start,
    Rest(Rest),
    Remove,
}

/// The steps of a [`Change`](crate::change::Change).
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ActionPlan {
    /// `None` for changes of nodes, which work with any swarm.
    pub cluster: Option<ClusterName>,
    /// Each step, such as `~ stop worker1`, and its consequence, if any.
    pub steps: Vec<(String, &'static str)>,
    /// The services that lose tasks.
    pub effects: DrainPlan,
}

impl ActionPlan {
    pub(crate) fn of(
        cluster: &ClusterName,
        steps: impl IntoIterator<Item = (String, &'static str)>,
    ) -> Self {
        Self { cluster: Some(cluster.clone()), steps: Vec::from_iter(steps), ..Self::default() }
    }

    /// Queries no driver, because a forced removal also works without one.
    pub(crate) async fn of_removal(
        cluster: &Cluster,
        cleared: &mut Cleared,
        context: Context<'_>,
    ) -> Self {
        let record = cluster.record();
        // A swarm that cannot list its tasks does not prevent the removal.
        let effects = cleared.effects(record, context.cancel).await.unwrap_or_default();
        let is_last = cleared.machines.len() == record.machines.len();
        let step = |name| MachineAction::Remove.step(name, MachineState::Absent, is_last);
        let copies = plan_for_drain(cluster, &cleared.nodes(), context).await.unwrap_or_default();
        let steps = copies.into_iter().chain(cleared.machines.iter().filter_map(step));
        Self { effects, ..Self::of(&record.name, steps) }
    }
}

impl MachineAction {
    /// Returns how the swarm loses the machines, if at all.
    pub fn loss(self) -> Option<Loss> {
        match self {
            Self::Power(power) => power.loss(),
            Self::Remove => Some(Loss::Remove),
            Self::Provision | Self::Upgrade | Self::RenewCertificates { .. } => Some(Loss::Restart),
        }
    }

    /// Returns the plan for these machines. Changes nothing.
    ///
    /// # Errors
    /// As [`guard`], which the action itself has to pass.
    pub async fn plan(
        self,
        cluster: &Cluster,
        names: &[String],
        force: bool,
        context: Context<'_>,
    ) -> Result<ActionPlan, ClusterError> {
        let names = cluster.machine_names(names)?;
        if self.loss() == Some(Loss::Stop) {
            can_stop(cluster)?;
        }
        let (mut effects, mut copies) = (DrainPlan::default(), Vec::new());
        if let Some(loss) = self.loss() {
            let mut cleared = guard(cluster, &names, loss, force, context).await?;
            if loss != Loss::Restart {
                effects =
                    cleared.effects(cluster.record(), context.cancel).await.unwrap_or_default();
            }
            if matches!(self, Self::Remove | Self::Power(Power::Off)) {
                copies =
                    plan_for_drain(cluster, &cleared.nodes(), context).await.unwrap_or_default();
            }
        }
        let is_last = names.len() == cluster.record().machines.len();
        let step = |(machine, state): (MachineRecord, _)| {
            self.step(&machine.name, state, is_last).filter(|_| names.contains(&machine.name))
        };
        let steps = copies.into_iter().chain(states(cluster).await?.into_iter().filter_map(step));
        Ok(ActionPlan { effects, ..ActionPlan::of(&cluster.record().name, steps) })
    }

    /// Returns the step for a machine, unless its state makes it unnecessary. With `is_last`, no node remains for tasks.
    fn step(
        self,
        name: &MachineName,
        state: MachineState,
        is_last: bool,
    ) -> Option<(String, &'static str)> {
        const RESTARTS: &str = "restarts its engine, if necessary";
        let runs = state == MachineState::Running;
        let (stopped, removed) = match is_last {
            true => ("its services stop", "its disk is deleted"),
            false => (MOVES_TASKS, DELETES_DISK),
        };
        Some(match self {
            Self::Power(Power::On) if runs => return None,
            Self::Power(Power::On) => (format!("+ start {name}"), ""),
            Self::Power(Power::Off | Power::Cut) if !runs => return None,
            Self::Power(Power::Off) => (format!("~ stop {name}"), stopped),
            Self::Power(Power::Cut) => (format!("~ power off {name}"), stopped),
            Self::Power(Power::Again) => (format!("~ restart {name}"), "its tasks restart or move"),
            Self::Provision => (format!("~ provision {name}"), RESTARTS),
            Self::Upgrade => (format!("~ upgrade the engine of {name}"), RESTARTS),
            Self::RenewCertificates { .. } => {
                (format!("~ renew the certificates of {name}'s engine"), "restarts its engine")
            }
            Self::Remove => (format!("- remove {name}"), removed),
        })
    }
}

fn can_stop(cluster: &Cluster) -> Result<(), ClusterError> {
    if cluster.record().driver.features().makes_machines {
        return Ok(());
    }
    Err(ClusterError::Guarded { reason: "existing hosts cannot be stopped".into(), fix: "".into() })
}

impl ClusterAction {
    /// Returns the plan for a cluster. Changes nothing.
    ///
    /// # Errors
    /// As [`can_rest`] and [`states`].
    pub async fn plan(self, cluster: &Cluster) -> Result<ActionPlan, ClusterError> {
        if let Self::Rest(how) = self {
            can_rest(cluster.record(), how)?;
            can_stop(cluster)?;
        }
        let step = |(MachineRecord { name, .. }, state)| match self {
            Self::Start => MachineAction::Power(Power::On).step(&name, state, true),
            Self::Rest(Rest::Stopped) => MachineAction::Power(Power::Off).step(&name, state, true),
            Self::Rest(Rest::Suspended) => {
                (state == MachineState::Running).then(|| (format!("~ suspend {name}"), ""))
            }
            Self::Remove => MachineAction::Remove.step(&name, state, true),
        };
        Ok(ActionPlan::of(
            &cluster.record().name,
            states(cluster).await?.into_iter().filter_map(step),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_is_in_the_wanted_state_has_no_step() {
        use MachineState::{Running, Stopped};
        let name: MachineName = "worker1".parse().unwrap();
        let step =
            |action: MachineAction, state| action.step(&name, state, false).map(|(step, _)| step);
        let [start, stop] = [Power::On, Power::Off].map(MachineAction::Power);
        assert_eq!(step(start, Running), None);
        assert_eq!(step(stop, Stopped), None);
        assert_eq!(step(stop, Running).unwrap(), "~ stop worker1");
        assert_eq!(step(MachineAction::Remove, Stopped).unwrap(), "- remove worker1");
    }
}
